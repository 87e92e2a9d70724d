//! The queue between the callers of the log and its writer.
//!
//! A submission is checked when it is pushed, against the state that the log will have when
//! everything before it is written. So a contradiction is refused at once, and the writer gets only
//! records that fit.
//!
//! An idle writer is *parked* here. Its task takes it when there is work, or a caller takes it
//! to write a brief batch itself. The writer and its next batch are always taken together.
//!
//! Invariants:
//! 1. Submissions leave the queue in the order in which they were pushed.
//! 2. Every completion is called exactly once, even when the writer is dropped.
//! 3. No completion is called while the queue's lock is held.
//!
//! **Not supported:** a limit. The callers limit how much they submit.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use tokio::sync::Notify;

use super::batch::MAX_RECORD_BYTES;
use super::record::Record;
use super::streams::Bounds;
use super::writer::Writer;
use crate::env::lending::is_thread_lent;
use crate::env::lock::{Condvar, Mutex, rank};
use crate::sorted::SortedMap;
use crate::storage::StorageError;

/// The most bytes of a slot or of a purge's note: 1 MiB, since every segment repeats them.
const MAX_SLOT_BYTES: usize = 1 << 20;
/// After this many submissions in a row, a stream probably has the log to itself.
const ONLY_STREAM_AFTER: u32 = 8;

type Callback = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// The callback of a submission. It gets the result, or [`StorageError::Closed`] when this is
/// dropped.
pub(super) struct Completion(Option<Callback>);

impl Completion {
    pub(super) fn new(callback: impl FnOnce(Result<(), StorageError>) + Send + 'static) -> Self {
        Completion(Some(Box::new(callback)))
    }

    pub(super) fn complete(mut self, result: Result<(), StorageError>) {
        if let Some(callback) = self.0.take() {
            callback(result);
        }
    }
}

impl Drop for Completion {
    fn drop(&mut self) {
        if let Some(callback) = self.0.take() {
            callback(Err(StorageError::Closed));
        }
    }
}

impl fmt::Debug for Completion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Completion")
    }
}

/// Records that are written together.
#[derive(Debug)]
pub(super) struct Submission {
    pub(super) records: Vec<Record>,
    /// `None` when no caller waits.
    pub(super) done: Option<Completion>,
    /// The encoded size of the records.
    pub(super) bytes: usize,
    /// Whether a caller waits for it that has lent its thread.
    pub(super) has_lender: bool,
    /// Whether its batch is written even without records, to test the disk.
    pub(super) is_probe: bool,
}

/// What the writer has to do next.
#[derive(Debug)]
pub(super) enum Work {
    /// Write these as one batch.
    Batch(Vec<Submission>),
    /// Maintain the files, after a batch that a caller has written.
    Maintain,
    /// Seal the log and stop.
    Close,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Open,
    /// New submissions are refused; those in the queue will be written.
    Closing,
    Closed,
    Poisoned,
}

struct QueueState {
    phase: Phase,
    parked: Option<Box<Writer>>,
    /// Whether the files need work before a caller may take the writer again.
    needs_maintenance: bool,
    waiting: VecDeque<Submission>,
    /// How many of the waiting submissions have a completion.
    awaited: usize,
    /// The encoded bytes of the waiting submissions.
    bytes: usize,
    /// The bounds that every stream will have when all waiting submissions are written.
    planned: SortedMap<u64, Bounds>,
    /// The callers that wait until the log is closed.
    closers: Vec<Completion>,
    /// Whether the writer waits on its blocking thread, not in its task.
    writer_blocks: bool,
    /// The stream of the last submission for which a caller has waited, and how many of these
    /// submissions in a row were for that stream.
    streak: (u64, u32),
}

/// The queue between submitters and the writer.
pub(super) struct Queue {
    state: Mutex<QueueState, rank::WalQueue>,
    /// Wakes the writer's task.
    task_wake: Notify,
    /// Wakes the writer while it waits on its blocking thread.
    thread_wake: Condvar,
    batch_bytes: usize,
}

impl Queue {
    pub(super) fn new(planned: SortedMap<u64, Bounds>, batch_bytes: usize) -> Queue {
        let state = QueueState {
            phase: Phase::Open,
            parked: None,
            needs_maintenance: false,
            waiting: VecDeque::new(),
            awaited: 0,
            bytes: 0,
            planned,
            closers: Vec::new(),
            writer_blocks: false,
            streak: (0, 0),
        };
        Queue {
            state: Mutex::new(state),
            task_wake: Notify::new(),
            thread_wake: Condvar::default(),
            batch_bytes,
        }
    }

    /// The encoded bytes in the queue.
    pub(super) fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// Whether the last submissions were all for this stream.
    pub(super) fn has_only(&self, stream: u64) -> bool {
        self.state.lock().streak_of(stream) >= ONLY_STREAM_AFTER
    }

    /// Queues records and calls `done` when they are durable. If they are refused, calls `done` at
    /// once.
    pub(super) fn push(&self, records: Vec<Record>, is_probe: bool, done: Completion) {
        let mut done = Some(done);
        if let Err(error) = self.admit(records, is_probe, &mut done)
            && let Some(done) = done
        {
            done.complete(Err(error));
        }
    }

    /// Queues records that no caller waits for.
    pub(super) fn push_lazy(&self, records: Vec<Record>) -> Result<(), StorageError> {
        self.admit(records, false, &mut None)
    }

    /// Checks and queues records. Takes `done` only if the records are queued.
    fn admit(
        &self,
        records: Vec<Record>,
        is_probe: bool,
        done: &mut Option<Completion>,
    ) -> Result<(), StorageError> {
        let bytes = checked_size(&records)?;
        let mut state = self.state.lock();
        match state.phase {
            Phase::Open => {}
            Phase::Closing | Phase::Closed => return Err(StorageError::Closed),
            Phase::Poisoned => return Err(StorageError::Poisoned),
        }
        state.plan(&records).map_err(|reason| StorageError::Refused { reason })?;

        if done.is_some() {
            state.extend_streak(&records);
        }
        let has_lender = done.is_some() && is_thread_lent();
        let submission = Submission { records, done: done.take(), bytes, has_lender, is_probe };
        state.awaited += usize::from(submission.done.is_some());
        state.bytes += bytes;
        state.waiting.push_back(submission);
        if state.has_batch(self.batch_bytes) {
            self.wake_writer(&state);
        }
        Ok(())
    }

    /// Takes the parked writer and its next batch, which ends with `records`. Returns `None`, and
    /// leaves `records` and `done`, unless that batch is brief and allowed.
    pub(super) fn take_writer(
        &self,
        records: &mut Vec<Record>,
        done: &mut Option<Completion>,
    ) -> Option<(Box<Writer>, Vec<Submission>)> {
        let bytes = checked_size(records).ok()?;
        let mut state = self.state.lock();
        let is_free = state.phase == Phase::Open && !state.needs_maintenance;
        let fits = state.bytes < self.batch_bytes;
        if !(is_free && fits && state.parked.as_ref()?.is_brief(state.bytes + bytes)) {
            return None;
        }
        state.plan(records).ok()?;
        state.extend_streak(records);

        let (records, done) = (std::mem::take(records), done.take());
        let mut batch = state.take(self.batch_bytes);
        batch.push(Submission { records, done, bytes, has_lender: true, is_probe: false });
        state.parked.take().zip(Some(batch))
    }

    /// Parks the writer. If the queue has ended, it is dropped.
    pub(super) fn park(&self, writer: Box<Writer>, needs_maintenance: bool) {
        let mut state = self.state.lock();
        if state.has_ended() {
            drop(state);
            return drop(writer);
        }
        (state.parked, state.needs_maintenance) = (Some(writer), needs_maintenance);
        if needs_maintenance || state.phase == Phase::Closing || state.has_batch(self.batch_bytes) {
            self.task_wake.notify_one();
        }
    }

    /// Asks the writer to finish what is queued and to seal the log.
    pub(super) fn close(&self, done: Completion) {
        let mut state = self.state.lock();
        let result = match state.phase {
            Phase::Open | Phase::Closing => {
                state.phase = Phase::Closing;
                state.closers.push(done);
                self.wake_writer(&state);
                return;
            }
            Phase::Closed => Ok(()),
            Phase::Poisoned => Err(StorageError::Poisoned),
        };
        drop(state);
        done.complete(result);
    }

    fn wake_writer(&self, state: &QueueState) {
        if state.writer_blocks {
            self.thread_wake.notify_one();
        } else {
            self.task_wake.notify_one();
        }
    }

    /// Waits until the writer is parked and has work. Only its task may call this.
    pub(super) async fn next(&self) -> (Box<Writer>, Work) {
        loop {
            if let Some(next) = self.state.lock().writer_with_work(self.batch_bytes) {
                return next;
            }
            self.task_wake.notified().await;
        }
    }

    /// Waits for work for at most `timeout`, and blocks the calling thread. Only the writer may
    /// call this.
    pub(super) fn next_within(&self, timeout: Duration) -> Option<Work> {
        let mut state = self.state.lock();
        let mut work = state.work(self.batch_bytes);
        if work.is_none() {
            state.writer_blocks = true;
            // This may return too early. That does no harm: the writer then waits in its task.
            self.thread_wake.wait_for(&mut state, timeout);
            state.writer_blocks = false;
            work = state.work(self.batch_bytes);
        }
        work
    }

    /// Ends the queue after the log was sealed.
    pub(super) fn closed(&self) {
        for done in self.end(Phase::Closed) {
            done.complete(Ok(()));
        }
    }

    /// Ends the queue after a failure. Returns the completions that must get the error.
    #[must_use = "callers wait for an answer"]
    pub(super) fn poison(&self) -> Vec<Completion> {
        self.end(Phase::Poisoned)
    }

    pub(super) fn is_poisoned(&self) -> bool {
        matches!(self.state.lock().phase, Phase::Poisoned)
    }

    fn end(&self, phase: Phase) -> Vec<Completion> {
        let mut state = self.state.lock();
        if state.has_ended() {
            return Vec::new();
        }
        state.phase = phase;
        state.awaited = 0;
        state.bytes = 0;

        let waiting = std::mem::take(&mut state.waiting);
        let waiting = waiting.into_iter().filter_map(|submission| submission.done);
        let completions = waiting.chain(std::mem::take(&mut state.closers)).collect();
        let writer = state.parked.take();
        drop(state);
        drop(writer);
        completions
    }
}

impl QueueState {
    fn has_ended(&self) -> bool {
        matches!(self.phase, Phase::Closed | Phase::Poisoned)
    }

    /// Counts a submission for which a caller waits.
    fn extend_streak(&mut self, records: &[Record]) {
        if let Some(stream) = records.first().map(Record::stream) {
            self.streak = (stream, self.streak_of(stream).saturating_add(1));
        }
    }

    fn streak_of(&self, stream: u64) -> u32 {
        if self.streak.0 == stream { self.streak.1 } else { 0 }
    }

    /// Applies `records` to the planned bounds: all of them, or none if one is refused.
    fn plan(&mut self, records: &[Record]) -> Result<(), String> {
        let mut before: Vec<(u64, Option<Bounds>)> = Vec::new();
        for record in records {
            let stream = record.stream();
            let known = self.planned.get(&stream).copied();
            before.push((stream, known));

            let mut bounds = known.unwrap_or_default();
            if let Err(reason) = bounds.admit(record) {
                // Undo the changes of the earlier records.
                for (stream, bounds) in before.into_iter().rev() {
                    match bounds {
                        Some(bounds) => self.planned.insert(stream, bounds),
                        None => self.planned.remove(&stream),
                    };
                }
                return Err(reason);
            }

            if let Record::Forget { .. } = record {
                self.planned.remove(&stream);
            } else {
                self.planned.insert(stream, bounds);
            }
        }
        Ok(())
    }

    /// Takes the parked writer, if it has work.
    fn writer_with_work(&mut self, batch_bytes: usize) -> Option<(Box<Writer>, Work)> {
        self.parked.as_ref()?;
        let maintenance = std::mem::take(&mut self.needs_maintenance).then_some(Work::Maintain);
        let work = maintenance.or_else(|| self.work(batch_bytes))?;
        self.parked.take().zip(Some(work))
    }

    /// Takes the next work off the queue, if there is any.
    fn work(&mut self, batch_bytes: usize) -> Option<Work> {
        let closing = self.phase == Phase::Closing;
        if self.has_batch(batch_bytes) || closing && !self.waiting.is_empty() {
            return Some(Work::Batch(self.take(batch_bytes)));
        }
        closing.then_some(Work::Close)
    }

    /// Whether a batch should be written now: a caller waits, or the queue holds a full batch.
    fn has_batch(&self, batch_bytes: usize) -> bool {
        self.awaited > 0 || self.bytes > batch_bytes
    }

    /// Takes the oldest submissions, at least one, until the batch is large enough.
    fn take(&mut self, batch_bytes: usize) -> Vec<Submission> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < batch_bytes.max(1) {
            let fits = |next: &mut Submission| bytes == 0 || bytes + next.bytes <= MAX_RECORD_BYTES;
            let Some(next) = self.waiting.pop_front_if(fits) else { break };
            bytes += next.bytes;
            batch.push(next);
        }
        self.bytes -= bytes;
        self.awaited -= batch.iter().filter(|submission| submission.done.is_some()).count();
        batch
    }
}

/// The encoded size of `records`; an error if they are too large for one batch.
fn checked_size(records: &[Record]) -> Result<usize, StorageError> {
    let too_large = |what, bytes: usize, limit: usize| {
        Err(StorageError::TooLarge { what, bytes: bytes as u64, limit: limit as u64 })
    };
    let mut total = 0;
    for record in records {
        if let Record::Slot { payload: bytes, .. } | Record::Purge { note: bytes, .. } = record
            && bytes.len() > MAX_SLOT_BYTES
        {
            return too_large("a slot or note of the log", bytes.len(), MAX_SLOT_BYTES);
        }
        total += record.encoded_len();
    }
    if total > MAX_RECORD_BYTES {
        return too_large("a submission to the log", total, MAX_RECORD_BYTES);
    }
    Ok(total)
}
