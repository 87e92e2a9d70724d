//! Deletes the documents whose time has passed, on the shards that this worker leads.
//!
//! | who | waits for the deletion of |
//! |---|---|
//! | a request by id | those of its documents that are due |
//! | a query | one batch, if any document of its database is due. Concurrent queries share it |
//! | a task that a heartbeat starts | batches, until nothing is due |
//!
//! So no read needs a filter. What is still due after a batch is the *backlog*, which queries can
//! see. On a shard without expiry a request pays one load of a flag, and there is no task.
//!
//! Invariant: a leader proposes a time only if a majority of its group has about the same.
//!
//! **See also:** `shard::expiry`, which applies the commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::replicas::Replicas;
use crate::codec::EncodedDocument;
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Task};
use crate::protocol::{
    Commit, CommitRequest, Finding, Reads, ShardEnvelope, ShardRequest, Symptom, Target, Work,
    key_of,
};
use crate::raft::{Group, ProposeError};
use crate::shard::{Command, DatabaseView, Expiring, Response, Shard};
use crate::sorted::{SortedMap, SortedSet};
use crate::transport::Found;
use crate::types::{
    DatabaseId, DocumentId, Error, Outcome, PlantedBug, Result, ShardId, Timestamp, is_planted,
};
use crate::worker::Worker;
use crate::worker::read::fast_path::run_fast;
use crate::worker::read::feed;
use crate::worker::service::Answer;
use crate::worker::write::intent_wait::{IndexedView, IntentWait, reads_of};
use crate::worker::write::many::documents_per_entry;
use crate::worker::write::wait_queues::WaitQueues;

/// The most documents of one batch.
const BATCH_DOCUMENTS: u32 = 1_000;
/// How long a batch may take when no client waits for it.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a request waits until a new leader knows the clocks of its group.
const CLOCKS_TIMEOUT: Duration = Duration::from_secs(2);
/// How often it checks that meanwhile.
const CLOCKS_INTERVAL: Duration = Duration::from_millis(20);

/// One database on one shard.
type Place = (ShardId, DatabaseId);

/// The task of each shard. Dropping it stops them.
pub(in crate::worker) type ExpiryTasks = SortedMap<ShardId, Task<()>>;

/// Expiry on one worker.
pub(in crate::worker) struct Expiry {
    env: Env,
    wait_queues: WaitQueues,
    intents: IntentWait,
    batches: Mutex<SortedMap<Place, Arc<Batches>>, rank::ExpiryBatches>,
    expired: AtomicU64,
}

/// The batches of one place. They take turns.
#[derive(Default)]
struct Batches {
    /// The number of the last one that has succeeded. It is locked during a batch.
    done: tokio::sync::Mutex<u64>,
    begun: AtomicU64,
    /// About how many documents the last one has left.
    backlog: AtomicU64,
}

/// Who meets documents that are due.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::worker) enum Caller {
    /// Their deletion waits in the wait queue, as other writes do.
    Plain,
    /// A transaction or a snapshot. The deletion does not wait, since the place in the queue may be
    /// its own.
    Holder,
    /// A read that may show an earlier time. Nothing is deleted for it.
    Earlier,
}

/// Expiry on the shards that a worker leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiryFigures {
    /// How many documents were deleted since the worker began.
    pub expired: u64,
    /// About how many are not deleted yet, although their time has passed.
    pub backlog: u64,
}

impl ExpiryFigures {
    /// Expiry on the shards that `worker` leads.
    pub fn of(worker: &Worker) -> ExpiryFigures {
        let expiry = &worker.core.expiry;
        ExpiryFigures {
            expired: expiry.expired.load(Ordering::Relaxed),
            backlog: expiry.backlog().0,
        }
    }
}

impl Expiry {
    pub(in crate::worker) fn new(env: Env, wait_queues: WaitQueues) -> Expiry {
        let intents = IntentWait::new(env.clone(), wait_queues.clone());
        Expiry { env, wait_queues, intents, batches: Mutex::default(), expired: AtomicU64::new(0) }
    }

    /// The backlog in words, if there is one.
    pub(in crate::worker) fn problem(&self) -> Option<Finding> {
        let (documents, shards) = self.backlog();
        let shards: Vec<String> = shards.iter().map(ToString::to_string).collect();
        (documents > 0).then(|| {
            Symptom::ExpiryBacklog.finding(format!(
                "of about {documents} (shards {}): reads may return these documents. Too many \
                 expire at once, transactions lock them, clocks differ, or a disk is full",
                shards.join(", ")
            ))
        })
    }

    /// The whole backlog, and the shards that have one.
    fn backlog(&self) -> (u64, SortedSet<ShardId>) {
        let (mut sum, mut shards) = (0, SortedSet::new());
        for ((shard, _), batches) in self.batches.lock().iter() {
            let backlog = batches.backlog.load(Ordering::Relaxed);
            if backlog > 0 {
                sum += backlog;
                shards.insert(*shard);
            }
        }
        (sum, shards)
    }

    /// The present time, if the shard has expiry. A read that cannot wait leaves documents that
    /// are due then to the path that can.
    pub(in crate::worker) fn now_for(&self, replica: &Group<Shard>) -> Option<Timestamp> {
        replica.has_deadlines().then(|| self.env.now())
    }

    /// What a transaction is that has read `reads` here and now sends `request`. After a conflict
    /// it has a place in the wait queue for its filters. It then keeps the time of its first
    /// query there, or else its own reads could delete what it has read in every attempt.
    pub(in crate::worker) fn caller_of(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        reads: &[Reads],
        request: &ShardEnvelope,
    ) -> Caller {
        let read = replica.has_deadlines().then(|| read_by(request)).flatten();
        let keeps_time = read.is_some_and(|(database, _)| {
            reads.iter().any(|it| it.database == database && it.is_wide())
                && self.wait_queues.has_wide_turn((shard, database))
        });
        if keeps_time { Caller::Earlier } else { Caller::Holder }
    }

    /// The state for a read: after the wait for intents, and without the due documents that the
    /// read may meet.
    pub(in crate::worker) async fn state_to_read(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        request: &ShardEnvelope,
        caller: Caller,
        timeout: Duration,
    ) -> Answer<IndexedView> {
        // A prepared transaction may write a document that is due, or make one live longer.
        let reads = || reads_of(request);
        let state = self.intents.state_without_intents(shard, replica, &reads, timeout).await?;
        let expires = replica.has_deadlines() && caller != Caller::Earlier;
        let Some((database, ids)) = expires.then(|| read_by(request)).flatten() else {
            return Ok(state);
        };

        let view = state.1.served(database)?;
        let Some(due) = Box::pin(self.find_due(replica, view, ids)).await? else {
            return Ok(state);
        };
        drop(state);
        Box::pin(self.delete_due((shard, database), replica, due, caller, timeout)).await?;
        Box::pin(self.intents.state_without_intents(shard, replica, &reads, timeout)).await
    }

    /// Deletes the due documents that a write may meet. Returns how much of `timeout` is left.
    pub(in crate::worker) async fn expire_before_write(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        request: &ShardRequest,
        timeout: Duration,
    ) -> Answer<Duration> {
        let begun = self.env.instant();
        if let Some((database, ids)) = written_by(request).filter(|_| replica.leads()) {
            // An acknowledged transaction may still be an intent, and its documents may be due.
            let reads = || match &ids {
                Some(ids) => vec![Reads::of_keys(database, ids.iter().map(key_of).collect())],
                None => vec![Reads::whole(database)],
            };
            drop(self.intents.state_without_intents(shard, replica, &reads, timeout).await?);
            self.expire((shard, database), replica, ids, Caller::Plain, timeout).await?;
        }
        Ok(timeout.saturating_sub(self.env.instant().elapsed_since(begun)))
    }

    /// Deletes those of these documents that are due, or without ids a batch.
    pub(in crate::worker) async fn expire(
        &self,
        place: Place,
        replica: &Group<Shard>,
        ids: Option<Vec<DocumentId>>,
        caller: Caller,
        timeout: Duration,
    ) -> Answer<()> {
        // The request itself finds out that its database is gone.
        let Ok(view) = replica.whole_state()?.served(place.1) else { return Ok(()) };
        match self.find_due(replica, view, ids).await? {
            Some(due) => self.delete_due(place, replica, due, caller, timeout).await.map(drop),
            None => Ok(()),
        }
    }

    /// About how many documents of a database are due.
    pub(in crate::worker) async fn count_due(
        &self,
        replica: &Group<Shard>,
        view: DatabaseView,
        now: Timestamp,
    ) -> Result<u64> {
        self.read_pages(replica, move || view.count_due(now)).await
    }

    /// Starts a task for each shard with expiry that is led here, unless it has one.
    pub(in crate::worker) fn begin_tasks(
        self: &Arc<Self>,
        replicas: &Replicas,
        tasks: &mut ExpiryTasks,
    ) {
        let mut led = replicas.all();
        led.retain(|_, replica| replica.has_deadlines() && replica.leads());
        tasks.retain(|_, task| !task.is_finished());
        self.batches.lock().retain(|(shard, _), _| led.contains_key(shard));

        for (shard, replica) in led {
            let expiry = self.clone();
            let work = async move {
                if let Err(error) = expiry.expire_all(shard, &replica).await {
                    tracing::debug!(%shard, %error, "documents expire later");
                }
            };
            tasks.entry(shard).or_insert_with(|| self.env.spawn(work));
        }
    }

    /// Deletes batches of all databases in turns, as long as one leaves a backlog that can shrink.
    async fn expire_all(&self, shard: ShardId, replica: &Group<Shard>) -> Answer<()> {
        loop {
            let (_, databases) = replica.look(Shard::expiring);
            let has_expiry = |place: &Place| place.0 != shard || databases.contains(&place.1);
            self.batches.lock().retain(|place, _| has_expiry(place));

            let begun = self.env.instant();
            let mut has_more = false;
            for place in databases.iter().map(|database| (shard, *database)) {
                let view = replica.whole_state()?.database(place.1)?;
                if let Some(due) = self.find_due(replica, view, None).await? {
                    has_more |=
                        self.delete_due(place, replica, due, Caller::Plain, BATCH_TIMEOUT).await?;
                } else {
                    self.batches_of(place).backlog.store(0, Ordering::Relaxed);
                }
            }
            if !has_more {
                return Ok(());
            }
            // Other writes get at least half of the shard's time.
            self.env.sleep(self.env.instant().elapsed_since(begun)).await;
        }
    }

    /// What is due among these documents, or among all.
    async fn find_due(
        &self,
        replica: &Group<Shard>,
        view: DatabaseView,
        ids: Option<Vec<DocumentId>>,
    ) -> Result<Option<Expiring>> {
        let now = self.env.now();
        let find = move || match &ids {
            Some(ids) => {
                let due = view.due_among(ids, now)?;
                Ok((!due.is_empty()).then_some(Expiring::Among(due)))
            }
            None => Ok(view.has_due(now)?.then_some(Expiring::First(BATCH_DOCUMENTS))),
        };
        self.read_pages(replica, find).await
    }

    /// Deletes documents that are due. Returns whether the next batch would delete more.
    async fn delete_due(
        &self,
        place: Place,
        replica: &Group<Shard>,
        documents: Expiring,
        caller: Caller,
        mut timeout: Duration,
    ) -> Answer<bool> {
        if caller == Caller::Plain {
            let ids = if let Expiring::Among(ids) = &documents { &ids[..] } else { &[] };
            timeout = self.wait_queues.on(place, ids.iter()).pass(&self.env, timeout).await;
        }
        if let Expiring::Among(ids) = &documents {
            for ids in ids.chunks(documents_per_entry(replica, place.1, ids.len())) {
                // Large documents need several entries.
                let mut left = ids.len() as u64;
                while left > 0 {
                    let documents = Expiring::Among(ids.to_vec());
                    let (_, removed) =
                        self.propose_expiry(place, replica, documents, timeout).await?;
                    left = if removed == 0 { 0 } else { left.saturating_sub(removed) };
                }
            }
            return Ok(false);
        }

        // A batch that begins after this call has a late enough time for it.
        let batches = self.batches_of(place);
        let earlier = batches.begun.load(Ordering::Relaxed);
        let mut done = batches.done.lock().await;
        if *done > earlier {
            return Ok(batches.backlog.load(Ordering::Relaxed) > 0);
        }
        let number = batches.begun.fetch_add(1, Ordering::Relaxed) + 1;
        let most = documents_per_entry(replica, place.1, BATCH_DOCUMENTS as usize);
        let view = replica.whole_state()?.database(place.1)?;
        let (now, pages) = (self.env.now(), replica.step_pages());
        let most = self.read_pages(replica, move || view.due_for_pages(now, most, pages)).await?;
        let batch = Expiring::First(most as u32);
        let (now, removed) = self.propose_expiry(place, replica, batch, timeout).await?;
        let view = replica.whole_state()?.database(place.1)?;
        let backlog = self.count_due(replica, view, now).await?;
        batches.backlog.store(backlog, Ordering::Relaxed);
        *done = number;
        Ok(removed > 0 && backlog > 0)
    }

    /// Proposes one deletion, unless the clocks differ or the disk has no space for it. Returns its
    /// time, and how many documents it has deleted.
    async fn propose_expiry(
        &self,
        (shard, database): Place,
        replica: &Group<Shard>,
        documents: Expiring,
        timeout: Duration,
    ) -> Answer<(Timestamp, u64)> {
        let deadline = self.env.instant() + CLOCKS_TIMEOUT.min(timeout / 2);
        let now = loop {
            let now = self.env.now();
            match replica.majority_shows(now) {
                _ if is_planted(PlantedBug::ExpiryByOwnClock) => break now,
                Some(true) => break now,
                Some(false) => return Ok((now, 0)),
                None if self.env.instant() < deadline => self.env.sleep(CLOCKS_INTERVAL).await,
                None => {
                    return Err(not_expired(shard, "its replicas have not told their time").into());
                }
            }
        };

        // A feed would keep the documents. It may use half of the reserve for them.
        if replica.is_disk_critical() && feed::check_room(replica, database).is_err() {
            return Ok((now, 0));
        }

        let command = Command::Expire { database, now, documents };
        match replica.propose(None, &command, timeout).await.map(|applied| applied.response) {
            Ok(Response::Changed { removed }) => {
                self.expired.fetch_add(removed, Ordering::Relaxed);
                Ok((now, removed))
            }
            // Reads go on without the deletion.
            Ok(_) | Err(ProposeError::Failed(Error::DiskFull { .. })) => Ok((now, 0)),
            // Whatever became of the deletion, the request that waits for it has changed nothing.
            Err(ProposeError::Failed(error)) if error.outcome() == Outcome::Unknown => {
                Err(not_expired(shard, &error.to_string()).into())
            }
            Err(error) => Err(error),
        }
    }

    fn batches_of(&self, place: Place) -> Arc<Batches> {
        self.batches.lock().entry(place).or_default().clone()
    }

    /// Runs a short read on this thread, unless it has to wait for the disk.
    async fn read_pages<T: Send + 'static>(
        &self,
        replica: &Group<Shard>,
        read: impl Fn() -> T + Send + 'static,
    ) -> T {
        match run_fast(replica, &read) {
            Some(found) => found,
            None => self.env.blocking(read).await,
        }
    }
}

/// Reads a document. `None` if it is due at `now` or cannot be read: the slow path answers then.
pub(in crate::worker) fn get_unless_due(
    view: &DatabaseView,
    id: &DocumentId,
    now: Option<Timestamp>,
) -> Option<Found> {
    let found = view.get(id).ok()?;
    let is_due = found.as_ref().zip(now).is_some_and(|(found, now)| view.is_due(found, now));
    (!is_due).then(|| found.map(EncodedDocument::into_bytes))
}

/// A database, and the ids of some of its documents unless all are meant.
type Documents = (DatabaseId, Option<Vec<DocumentId>>);

fn read_by(envelope: &ShardEnvelope) -> Option<Documents> {
    match &envelope.request {
        ShardRequest::Get { database, ids, .. } => Some((*database, Some(ids.clone()))),
        _ => Some((reads_of(envelope).first()?.database, None)),
    }
}

fn written_by(request: &ShardRequest) -> Option<Documents> {
    let ids = match request {
        ShardRequest::Commit(CommitRequest { work: Work::Commits { commits, .. }, .. }) => {
            Some(commits.iter().flat_map(Commit::ids).cloned().collect())
        }
        ShardRequest::Commit(CommitRequest { work: Work::Change { change, .. }, .. }) => {
            if let Target::Id(id) = &change.target {
                Some(vec![id.clone()])
            } else {
                None
            }
        }
        ShardRequest::Commit(CommitRequest { work: Work::Many(_), .. }) => None,
        _ => return None,
    };
    Some((request.written_database()?, ids))
}

fn not_expired(shard: ShardId, cause: &str) -> Error {
    Error::Unavailable {
        what: format!("shard {shard}"),
        reason: format!("it could not delete its expired documents first: {cause}"),
        outcome: Outcome::NotApplied,
    }
}
