//! Answers the long polls of feeds, and drops their records when they are too old.
//!
//! An applied record is committed, so it is sent without the read barrier. Only an answer that says
//! what is *not* there needs the barrier: an empty page, and an error.
//!
//! Invariant: a waiting request keeps no view of the shard.
//!
//! **See also:** `shard::feed`, which keeps the records; `client::feed`, which merges them.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;

use super::cursors::Cursors;
use super::fast_path::run_fast;
use crate::env::{Env, Task, task};
use crate::protocol::{FeedPage, FeedRequest, SkippedDocuments, Wanted};
use crate::query::{BoundPrograms, Meter, Program, Programs, Purpose};
use crate::raft::{Group, ProposeError};
use crate::shard::{Command, Shard, ShardView};
use crate::types::{DatabaseId, Error, Result, ShardId};
use crate::worker::Worker;
use crate::worker::service::Answer;
use crate::worker::upkeep::replicas::Replicas;

/// The longest time for which a request waits for records, or searches them.
const MAX_WAIT: Duration = Duration::from_secs(1);
/// How long dropping old records may take.
const TRIM_TIMEOUT: Duration = Duration::from_secs(3);

/// What the feed of one database keeps on one shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FeedFigures {
    /// The shard.
    pub shard: ShardId,
    /// The database.
    pub database: DatabaseId,
    /// How many writes and transactions it keeps.
    pub changes: u64,
    /// How many bytes they have.
    pub bytes: u64,
    /// The age of the oldest one.
    pub age: Duration,
}

impl FeedFigures {
    /// The feeds on the shards that `worker` leads.
    pub fn of(worker: &Worker) -> Vec<FeedFigures> {
        let now = worker.core.env.now();
        let mut all = Vec::new();
        for (shard, replica) in worker.core.replicas.all().into_iter().filter(|it| it.1.leads()) {
            replica.look(|state| {
                all.extend(state.feeds().map(|(database, feed)| FeedFigures {
                    shard,
                    database,
                    changes: feed.records(),
                    bytes: feed.bytes(),
                    age: Duration::from_millis(
                        now.0.saturating_sub(feed.oldest().unwrap_or(now).0),
                    ),
                }));
            });
        }
        all
    }
}

/// The feeds of one worker.
pub(in crate::worker) struct Feeds {
    env: Env,
    programs: Programs,
    /// A slow filter takes turns with the queries.
    cursors: Arc<Cursors>,
}

impl Feeds {
    pub(in crate::worker) fn new(env: Env, programs: Programs, cursors: Arc<Cursors>) -> Feeds {
        Feeds { env, programs, cursors }
    }

    /// Returns the next records, and waits for them if there are none.
    pub(in crate::worker) async fn read(
        &self,
        place @ (_, replica): (ShardId, &Group<Shard>),
        request: FeedRequest,
        timeout: Duration,
    ) -> Answer<FeedPage> {
        let filter = match request.wanted.filter() {
            Some(filter) => {
                let programs = BoundPrograms::new(&self.programs, filter.bindings.clone());
                Some(programs.compile(Purpose::Filter, &filter.text)?)
            }
            None => None,
        };
        let begun = self.env.instant();
        let longest = MAX_WAIT.min(timeout / 3);
        let first = request.stamp;
        let mut request = Arc::new(request);
        let mut skipped = SkippedDocuments::default();
        let mut is_confirmed = false;

        loop {
            let passed = self.env.instant().elapsed_since(begun);
            let wait = request.wait.min(longest).saturating_sub(passed);
            if !is_confirmed && (wait.is_zero() || !replica.leads()) {
                replica.read_barrier(timeout.saturating_sub(passed)).await?;
                is_confirmed = true;
            }

            let (applied, state) = replica.whole_state_at()?;
            let notifier = state
                .feed(request.database)
                .ok()
                .flatten()
                .map(|feed| feed.notifier.after(applied));
            let has_left = state.has_left(request.database);
            let page = match self.page(place, state, &request, filter.as_ref()).await {
                Ok(page) => page,
                Err(error) if is_confirmed => return Err(ProposeError::Failed(error)),
                Err(_) => {
                    Arc::make_mut(&mut request).wait = Duration::ZERO;
                    continue;
                }
            };
            skipped.add(page.skipped);
            // The feed of a database that has left has an end. A reader gets its last page first.
            let is_at_end = has_left && page.is_idle;
            let wants_records = !matches!(request.wanted, Wanted::Skip(_));
            if is_at_end && wants_records && page.end == first {
                return Err(Error::Resharded.into());
            }
            let is_over =
                if page.is_full { passed >= longest } else { wait.is_zero() || is_at_end };
            let has_raised = skipped.count > 0 && !request.skips_errors;
            if is_over || has_raised || !page.records.is_empty() {
                return Ok(FeedPage { skipped, is_idle: page.is_idle && is_confirmed, ..page });
            }

            Arc::make_mut(&mut request).stamp = page.end;
            let Some(notifier) = notifier.filter(|_| !page.is_full) else {
                task::yield_now().await;
                continue;
            };
            let changed = async {
                // The notification comes while its entry is applied, before a view can show it.
                notifier.await;
                replica.watch().applied_after(applied).await
            };
            if !matches!(self.env.timeout(wait, changed).await, Ok(Some(()))) {
                Arc::make_mut(&mut request).wait = Duration::ZERO;
            }
        }
    }

    /// Reads a page: on this thread, unless it waits for the disk or its filter is slow.
    async fn page(
        &self,
        (shard, replica): (ShardId, &Group<Shard>),
        state: ShardView,
        request: &Arc<FeedRequest>,
        filter: Option<&Program>,
    ) -> Result<FeedPage> {
        state.check_accepts_reads(request.database)?;
        let (request, filter) = (request.clone(), filter.cloned());
        let strict = request.wanted.filter().is_some_and(|filter| filter.strict);
        let read = move |meter: Meter| match state.feed(request.database)? {
            Some(feed) => {
                feed.page(state.trees(), &request, filter.as_ref(), &meter.of_feed(strict))
            }
            // The client knows the name.
            None => Err(Error::FeedOff { database: String::new() }),
        };
        match run_fast(replica, || read(Meter::brief())) {
            None | Some(Err(Error::QueryLimit { .. })) => {
                let running = self.cursors.begin(self.env.random_u64(), shard)?;
                let stop = running.stop();
                self.cursors.in_turn(&running, move || read(Meter::new(Some(stop)))).await
            }
            Some(page) => page,
        }
    }

    /// Begins to drop old records on the shards that are led here, unless `task` still does.
    pub(in crate::worker) fn begin_trim(&self, replicas: &Replicas, task: &mut Option<Task<()>>) {
        if task.as_ref().is_some_and(|task| !task.is_finished()) {
            return;
        }
        let now = self.env.now();
        let mut due = replicas.all();
        due.retain(|_, replica| {
            replica.leads()
                && !replica.look(|shard| shard.feeds_to_trim(now)).1.is_empty()
                && replica.majority_shows(now) == Some(true)
        });
        *task = (!due.is_empty()).then(|| {
            self.env.spawn(async move {
                let command = Command::TrimFeeds { now };
                let trims = due.values().map(|it| it.propose(None, &command, TRIM_TIMEOUT));
                let _next_time = join_all(trims).await;
            })
        });
    }
}

/// Refuses a write to a database with a feed while the disk is nearly full. A deletion makes no
/// disk space there, because the feed keeps the document.
pub(in crate::worker) fn check_room(replica: &Group<Shard>, database: DatabaseId) -> Result<()> {
    match replica.check_room() {
        Err(_) if replica.look(|shard| shard.feed(database).is_none()).1 => Ok(()),
        Err(Error::DiskFull { path, free_bytes, reserve_bytes }) => {
            let path = format!(
                "{path} (where the feed of this database keeps deleted documents, until you lower \
                 its retention or switch it off)"
            );
            Err(Error::DiskFull { path, free_bytes, reserve_bytes })
        }
        checked => checked,
    }
}
