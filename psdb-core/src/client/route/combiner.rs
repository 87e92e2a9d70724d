//! Combines the single reads, or the single writes, of a busy client into one request for each
//! place. A place is a database on one shard, or for lookups a whole database.
//!
//! ```text
//! a, b, c ─► open batch ─► waits for the answer to the batch before it ─► one request ─► a, b, c
//! ```
//! Most of the cost of a small request does not depend on its size. Waiting here adds little time,
//! because a leader also finishes one log entry before it begins the next. A client with few
//! requests sends each at once.
//!
//! Invariants:
//! 1. A batch is closed before it is sent. So it is sent after each of its calls began, and reads
//!    stay linearizable.
//! 2. A task of its own sends the batch, on the runtime of all its callers. So a caller that gives
//!    up, or a runtime that stops, does not affect the others.
//! 3. Nothing is sent for a caller that gave up while its batch was open. After that its request is
//!    repeated with the batch, because a request must not change under its id.
//!
//! **See also:** `single`, `lookup` and `write::commits` for the reads and writes themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::options::ClientOptions;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant, task};
use crate::sorted::SortedMap;
use crate::types::{DatabaseId, Error, Outcome, Result, ShardId};

/// A client is busy if at least this many other calls are under way.
const BUSY_CALLS: usize = 8;
/// How long a batch waits for the one before it. This matters if the shard is far away, or slow.
const MAX_WAIT: Duration = Duration::from_millis(5);
/// The most calls in a batch.
const MAX_CALLS: usize = 256;
/// The most bytes in a batch. It stays a small message for the transport.
const MAX_BYTES: usize = 48 << 10;
/// By how much a deadline may differ from that of the first call in its batch. The batch has the
/// earliest deadline of its calls.
const DEADLINE_SPREAD: Duration = Duration::from_millis(20);
/// A call with less time than this is sent at once.
const MIN_TIME: Duration = Duration::from_millis(250);

/// A database on one shard.
pub(crate) type Place = (ShardId, DatabaseId);

/// What one caller wants.
pub(crate) struct Call<Q, P = Place> {
    pub(crate) place: P,
    pub(crate) request: Q,
    pub(crate) bytes: usize,
    pub(crate) deadline: Instant,
}

/// Combines requests of the type `Q`, whose answers have the type `A`, for places of the type `P`.
pub(crate) struct Combiner<Q, A, P = Place> {
    env: Env,
    busy_calls: usize,
    max_calls: usize,
    max_bytes: usize,
    under_way: AtomicUsize,
    newest: NewestBatches<Q, A, P>,
}

/// The newest batch of each place, until it has ended.
type NewestBatches<Q, A, P> = Arc<Mutex<SortedMap<P, Batch<Q, A, P>>, rank::NewestBatches>>;

struct Batch<Q, A, P> {
    /// Closed when the batch is sent.
    queue: mpsc::UnboundedSender<Caller<Q, A, P>>,
    calls: usize,
    bytes: usize,
    deadline: Instant,
    runtime: task::RuntimeId,
    /// Closed when the batch has ended.
    ended: oneshot::Receiver<()>,
}

struct Caller<Q, A, P> {
    call: Call<Q, P>,
    answer: oneshot::Sender<Result<A>>,
}

/// What the task of a batch owns.
struct BatchTask<Q, A, P> {
    env: Env,
    place: P,
    queue: mpsc::UnboundedReceiver<Caller<Q, A, P>>,
    earlier_ended: Option<oneshot::Receiver<()>>,
    ended: oneshot::Sender<()>,
    newest: NewestBatches<Q, A, P>,
}

/// Counts a call until this is dropped.
pub(crate) struct UnderWay<'a> {
    calls: &'a AtomicUsize,
    /// Whether the client was busy when the call began.
    pub(crate) is_busy: bool,
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.calls.fetch_sub(1, Ordering::Relaxed);
    }
}

impl<Q: Send + 'static, A: Send + 'static, P: Copy + Ord + Send + 'static> Combiner<Q, A, P> {
    pub(crate) fn new(env: &Env, options: ClientOptions) -> Self {
        Combiner {
            env: env.clone(),
            busy_calls: BUSY_CALLS,
            max_calls: MAX_CALLS.min(options.batch_operations),
            max_bytes: MAX_BYTES.min(options.batch_bytes),
            under_way: AtomicUsize::new(0),
            newest: Arc::default(),
        }
    }

    /// The same combiner, which is busy if at least `calls` other calls are under way.
    pub(crate) fn busy_with(self, calls: usize) -> Self {
        Combiner { busy_calls: calls, ..self }
    }

    /// Counts a call as under way.
    pub(crate) fn begin(&self) -> UnderWay<'_> {
        let others = self.under_way.fetch_add(1, Ordering::Relaxed);
        UnderWay { calls: &self.under_way, is_busy: others >= self.busy_calls }
    }

    /// Answers a call, alone or with others. `send` sends requests to the place of the call, and
    /// returns an answer for each. It must do the same for all calls to this place.
    pub(crate) async fn call<F: Future<Output = Result<Vec<A>>> + Send + 'static>(
        &self,
        call: Call<Q, P>,
        send: impl FnOnce(Vec<Q>, Instant) -> F + Send + 'static,
    ) -> Result<A> {
        self.call_begun(&self.begin(), call, send).await
    }

    /// As [`Combiner::call`], for a call that is counted already.
    pub(crate) async fn call_begun<F: Future<Output = Result<Vec<A>>> + Send + 'static>(
        &self,
        under_way: &UnderWay<'_>,
        call: Call<Q, P>,
        send: impl FnOnce(Vec<Q>, Instant) -> F + Send + 'static,
    ) -> Result<A> {
        let deadline = call.deadline;
        let time = deadline.elapsed_since(self.env.instant());
        if !under_way.is_busy || time < MIN_TIME || call.bytes > self.max_bytes / 2 {
            return required(send(vec![call.request], deadline).await?.pop());
        }

        let (answer, answered) = oneshot::channel();
        if let Some(batch) = self.join(Caller { call, answer }) {
            self.env.spawn(batch.run(send)).detach();
        }
        answered.await.map_err(|_dropped| Error::Internal {
            reason: "a request to a shard was stopped".into(),
            outcome: Outcome::Unknown,
        })?
    }

    /// Adds a caller to the open batch, or else to a new one, whose task is returned.
    fn join(&self, mut caller: Caller<Q, A, P>) -> Option<BatchTask<Q, A, P>> {
        let Call { place, bytes, deadline, .. } = caller.call;
        let runtime = task::runtime_id();
        let is_alike = |batch: &Batch<Q, A, P>| {
            let spread = deadline.max(batch.deadline).elapsed_since(deadline.min(batch.deadline));
            batch.runtime == runtime && spread <= DEADLINE_SPREAD
        };
        let mut newest = self.newest.lock();

        if let Some(batch) = newest.get_mut(&place)
            && is_alike(batch)
            && batch.calls < self.max_calls
            && batch.bytes + bytes <= self.max_bytes
        {
            batch.calls += 1;
            batch.bytes += bytes;
            match batch.queue.send(caller) {
                Ok(()) => return None,
                Err(closed) => caller = closed.0,
            }
        }

        let (queue, queued) = mpsc::unbounded_channel();
        let (end, ended) = oneshot::channel();
        let _is_open = queue.send(caller);
        let earlier =
            newest.insert(place, Batch { queue, calls: 1, bytes, deadline, runtime, ended });

        // If calls that cannot share a batch take turns, waiting would gather nothing.
        let earlier = earlier.filter(|batch| batch.queue.is_closed() || is_alike(batch));
        Some(BatchTask {
            env: self.env.clone(),
            place,
            queue: queued,
            earlier_ended: earlier.map(|batch| batch.ended),
            ended: end,
            newest: self.newest.clone(),
        })
    }
}

impl<Q, A, P: Ord> BatchTask<Q, A, P> {
    async fn run<F: Future<Output = Result<Vec<A>>>>(
        mut self,
        send: impl FnOnce(Vec<Q>, Instant) -> F,
    ) {
        let callers = self.gather().await;
        send_and_answer(callers, send).await;

        // Forget this batch, unless a later one has replaced it.
        drop(self.ended);
        let mut newest = self.newest.lock();
        let has_ended = |batch: &mut Batch<Q, A, P>| {
            batch.ended.try_recv() == Err(oneshot::error::TryRecvError::Closed)
        };
        if newest.get_mut(&self.place).is_some_and(has_ended) {
            newest.remove(&self.place);
        }
    }

    /// Waits for more calls, and closes the batch. Returns the callers that still wait.
    async fn gather(&mut self) -> Vec<Caller<Q, A, P>> {
        if let Some(earlier) = self.earlier_ended.take() {
            let _ended_or_slow = self.env.timeout(MAX_WAIT, earlier).await;
        }
        // Callers that have just got an answer may be about to call again.
        task::yield_now().await;

        self.queue.close();
        let mut callers = Vec::new();
        while self.queue.recv_many(&mut callers, MAX_CALLS).await > 0 {}
        callers.retain(|caller| !caller.answer.is_closed());
        callers
    }
}

/// Sends the requests of the callers as one. Ends early if all of them give up.
async fn send_and_answer<Q, A, P, F: Future<Output = Result<Vec<A>>>>(
    callers: Vec<Caller<Q, A, P>>,
    send: impl FnOnce(Vec<Q>, Instant) -> F,
) {
    let Some(deadline) = callers.iter().map(|caller| caller.call.deadline).min() else { return };
    let (requests, mut waiting): (Vec<_>, Vec<_>) =
        callers.into_iter().map(|caller| (caller.call.request, caller.answer)).unzip();

    let all_gave_up = async {
        for caller in &mut waiting {
            caller.closed().await;
        }
    };
    let mut answers = tokio::select! {
        biased;
        () = all_gave_up => return,
        answers = send(requests, deadline) => answers.map(Vec::into_iter),
    };

    for caller in waiting {
        let _gave_up = caller.send(match &mut answers {
            Ok(answers) => required(answers.next()),
            Err(error) => Err(error.clone()),
        });
    }
}

fn required<A>(answer: Option<A>) -> Result<A> {
    answer.ok_or_else(|| Error::unexpected_response("a shard"))
}
