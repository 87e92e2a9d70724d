//! Answers the requests of clients and masters for the shards on this worker.
//!
//! A read waits for the read barrier and then reads a snapshot.
//!
//! **See also:** `read` and `write` for the steps of each.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Core;
use super::read::fast_path::run_fast;
use super::upkeep::expiry::Caller;
use super::write::intent_wait::still_locked;
use super::write::wait_queues::QueuePlace;
use crate::codec::EncodedDocument;
use crate::env::Instant;
use crate::protocol::{
    Definition, Envelope, Framed as _, MasterResponse, ReadFrom, Reads, Reply, ShardEnvelope,
    ShardRequest, ShardResponse, TransactionLock,
};
use crate::raft::{Group, NEWEST_LEVEL, ProposeError, Reconfigured};
use crate::shard::{Command, DatabaseView, Response, Shard, ShardView};
use crate::transport::{Found, Message};
use crate::types::{DatabaseId, DocumentId, Error, Feature, Outcome, ShardId};

/// After how many bytes the answer to a [`ShardRequest::Get`] ends, if it may end early.
pub(super) const FIRST_BYTES: usize = 1 << 20;
/// The most bytes of documents for a [`ShardRequest::Get`], which may name one id many times. No
/// message between processes is longer.
const GET_BYTES: usize = 64 << 20;

pub(super) type Answer<T> = Result<T, ProposeError>;

impl Core {
    /// The answer to a message for a master: the address of one of the masters.
    pub(super) fn not_a_master(&self) -> Bytes {
        let masters = self.upkeep.masters.read();
        let any = (!masters.is_empty()).then(|| {
            let chosen = self.env.random_below(masters.len() as u64) as usize;
            masters[chosen].clone()
        });
        Reply::<MasterResponse>::NotLeader(any).to_frame()
    }

    /// Answers one request to a shard.
    pub(super) async fn shard_message(self: &Arc<Self>, message: &Message) -> Bytes {
        let Some(shard) = message.group.shard() else {
            return Reply::<ShardResponse>::NotHere.to_frame();
        };
        let replica = match self.replicas.get(shard) {
            Some(replica) => replica,
            None => match Box::pin(self.first_replica(shard, message)).await {
                Ok(replica) => replica,
                Err(reply) => return reply.to_frame(),
            },
        };

        self.writes.local_writes.note_message();
        let request = || {
            let decoded = ShardEnvelope::from_frame(&message.body);
            decoded.map_err(|error| error.refusal())
        };
        self.reply((shard, &replica), &request, message.timeout).await.to_frame()
    }

    /// Answers the request that `request` returns. It is called once for each attempt.
    pub(super) async fn reply(
        self: &Arc<Self>,
        (shard, replica): (ShardId, &Group<Shard>),
        request: &(dyn Fn() -> Result<ShardEnvelope, Error> + Sync),
        whole_timeout: Duration,
    ) -> Reply<ShardResponse> {
        let begun = self.env.instant();
        let mut histogram = None;

        // A request that meets a lock or a fence has changed nothing, and begins again after it.
        let mut timeout = whole_timeout;
        let mut waiting: Option<(Instant, Vec<QueuePlace>)> = None;
        let reply = loop {
            let answer = match request() {
                Ok(envelope) => {
                    histogram = self.activity.of(&envelope.request);
                    self.answer(shard, replica, envelope, timeout).await
                }
                Err(error) => Err(error.into()),
            };
            let lock = match answer {
                Ok(response) => break Reply::Done(response),
                Err(ProposeError::NotLeader(leader)) => break Reply::NotLeader(leader),
                Err(ProposeError::Failed(error @ Error::Fenced { .. })) => {
                    let (until, _) = waiting
                        .get_or_insert_with(|| (self.intents.end_of_wait(timeout), Vec::new()));
                    Box::pin(self.await_fence(replica, *until)).await;
                    if self.env.instant() >= *until {
                        break Reply::Failed(error);
                    }
                    timeout = whole_timeout / 2;
                    continue;
                }
                Err(ProposeError::Failed(error)) if replica.can_get_around(&error) => {
                    break Reply::Failed(ask_again(shard, request().ok(), error));
                }
                Err(ProposeError::Failed(error)) => break Reply::Failed(error),
                Err(ProposeError::PutOff(lock)) => lock,
            };
            let (until, places) =
                waiting.get_or_insert_with(|| (self.intents.end_of_wait(timeout), Vec::new()));
            // A write of many documents may meet another lock each time.
            let lock = TransactionLock { key: lock.key.filter(|_| places.is_empty()), ..lock };
            match Box::pin(self.intents.after_lock(shard, replica, lock, *until)).await {
                Ok(hold) if self.env.instant() < *until => places.push(hold),
                _ => break Reply::Failed(still_locked(shard)),
            }
            timeout = whole_timeout / 2;
        };

        if let Some(histogram) = histogram.filter(|_| !matches!(reply, Reply::NotLeader(_))) {
            histogram.count(self.env.instant().elapsed_since(begun));
        }
        reply
    }

    /// Large futures are boxed, because that of every request is as large as the largest one here.
    async fn answer(
        self: &Arc<Self>,
        shard: ShardId,
        replica: &Group<Shard>,
        mut envelope: ShardEnvelope,
        mut timeout: Duration,
    ) -> Answer<ShardResponse> {
        match (envelope.options.max_age, envelope.options.read_from.take()) {
            (None, None) => {}
            (Some(max_age), None) => {
                return Box::pin(self.stale(shard, replica, max_age, envelope, timeout)).await;
            }
            (None, Some(from)) => {
                let read = self.read_from((shard, replica), from, Some(envelope), timeout);
                return Box::pin(read).await.map(ShardResponse::Transaction);
            }
            (Some(_), Some(_)) => {
                let reason = "a read of a transaction or a snapshot cannot be stale".into();
                return Err(Error::InvalidRequest { reason }.into());
            }
        }

        let (request, owner) = (&envelope.request, envelope.options.owner.unwrap_or_default());
        if !replica.supports(Feature::Base) && needs_base(request) {
            Box::pin(replica.require(Feature::Base, timeout)).await?;
        }
        // The client has the id of a deleted database, and the key may have an answer from there.
        // It has to learn that, since the write is for the database that has this name now.
        if owner.has_key
            && let Some(database) = request.written_database()
            && replica.look(|shard| shard.has_closed(database)).1
        {
            return Err(Error::DatabaseGone { database }.into());
        }
        if replica.has_deadlines() && request.written_database().is_some() {
            timeout = Box::pin(self.expiry.expire_before_write((shard, replica), request, timeout))
                .await?;
        }

        match envelope.request {
            ShardRequest::OpenDatabase { database, indexes } => {
                let command = Command::Open { database, indexes };
                database_changed(replica, &command, timeout).await
            }
            ShardRequest::ClearDatabase { database, token } => {
                let command = Command::Clear { database, token };
                database_changed(replica, &command, timeout).await
            }
            ShardRequest::CloseDatabase { database } => {
                database_changed(replica, &Command::Close { database }, timeout).await
            }
            ShardRequest::EnsureIndexes { database, version, definitions } => {
                let answer =
                    Box::pin(ensure_indexes(replica, database, version, definitions, timeout))
                        .await;
                self.upkeep.to_build.notify_one();
                answer
            }
            ShardRequest::Commit(request) => {
                self.commit((shard, replica), owner, request, timeout).await
            }
            ShardRequest::Level => {
                // A lower level may be outdated. And the client's next request is for the leader.
                if replica.level() < NEWEST_LEVEL || !replica.leads() {
                    Box::pin(replica.finish_raise()).await;
                    replica.read_barrier(timeout).await?;
                }
                Ok(ShardResponse::Level(replica.level()))
            }
            ShardRequest::Get { .. }
            | ShardRequest::Indexes { .. }
            | ShardRequest::FeedState { .. }
            | ShardRequest::Stats { .. } => {
                replica.read_barrier(timeout).await?;
                let (request, state) =
                    self.state_for((shard, replica), envelope, Caller::Plain, timeout).await?;
                self.read(replica, state, request).await
            }
            ShardRequest::StatsOf { databases } => {
                Box::pin(self.stats_of((shard, replica), databases, timeout)).await
            }
            ShardRequest::IndexRoom { database } => {
                Box::pin(super::upkeep::index_builder::check_room(replica, database, timeout)).await
            }
            ShardRequest::ReadIndex => {
                // `status` asks this, and a new shard is ready only with all its features.
                Box::pin(replica.finish_raise()).await;
                replica.read_barrier(timeout).await?;
                Ok(ShardResponse::ReadIndex(replica.applied()))
            }
            ShardRequest::Query { .. }
            | ShardRequest::Pipeline { .. }
            | ShardRequest::Explain { .. }
            | ShardRequest::CountWords { .. }
            | ShardRequest::Count { .. } => {
                Box::pin(self.query(shard, replica, envelope, timeout)).await
            }
            ShardRequest::Lookups(lookups) if lookups.asks_any_replica => {
                Box::pin(self.look_up_in_replicas(shard, lookups)).await
            }
            ShardRequest::Lookups(lookups) => Box::pin(self.look_up(shard, lookups, timeout)).await,
            ShardRequest::NextPage { handle, cursor } => {
                Box::pin(self.next_page(shard, (handle, cursor), Vec::new(), timeout)).await
            }
            ShardRequest::CloseCursor { handle } => {
                self.cursors.close(handle);
                Ok(ShardResponse::CursorClosed)
            }
            ShardRequest::KeepCursor { handle } => {
                // Its snapshot keeps old pages, which a nearly full disk needs.
                if replica.check_room().is_ok() {
                    self.cursors.renew(handle, shard);
                }
                Ok(ShardResponse::Done)
            }
            ShardRequest::Reconfigure { epoch, members } => {
                self.upkeep.recovery_fence.admit(epoch)?;
                self.replicas.admit(shard, epoch, &members)?;
                let reconfigured = Box::pin(replica.reconfigure(&members, timeout));
                let Reconfigured { done, behind } = reconfigured.await?;
                Ok(ShardResponse::Reconfigured { done, behind })
            }
            ShardRequest::HandOver { to } => {
                replica.pass_lead(Some(to)).await?;
                Ok(ShardResponse::Done)
            }
            ShardRequest::WhoLeads => Ok(ShardResponse::Leader(replica.who_leads(timeout).await)),
            ShardRequest::IndexBefore { age } => {
                replica.read_barrier(timeout).await?;
                Ok(ShardResponse::ReadIndex(replica.index_before(age)))
            }
            ShardRequest::Snapshot { handle, databases, saved } => {
                let running = self.cursors.begin(handle, shard)?;
                replica.read_barrier(timeout).await?;
                let reads = || databases.iter().copied().map(Reads::whole).collect();
                let (_, state) =
                    self.intents.state_without_intents(shard, replica, &reads, timeout).await?;
                self.snapshot(running, &state, &databases, &saved)
            }
            ShardRequest::Transaction(request) => {
                let sender = (owner, envelope.options.is_only_message);
                let answer = self.transaction((shard, replica), sender, *request, timeout);
                Box::pin(answer).await.map(ShardResponse::Transaction)
            }
            ShardRequest::Constraint { database, request } => {
                let answer = self.constraint((shard, replica), database, request, timeout);
                Box::pin(answer).await.map(ShardResponse::Constraint)
            }
            ShardRequest::Feed(request) => {
                let page =
                    Box::pin(self.reads.feeds.read((shard, replica), *request, timeout)).await?;
                Ok(ShardResponse::Feed(Box::new(page)))
            }
            ShardRequest::NextBlocks { handle, cursor, known } => {
                Box::pin(self.next_page(shard, (handle, cursor), known, timeout)).await
            }
            ShardRequest::Migrate(batch) => {
                database_changed(replica, &Command::Migrate(batch), timeout).await
            }
            ShardRequest::Transit(request) => {
                let response = Box::pin(self.transit(replica, *request, timeout)).await?;
                Ok(ShardResponse::Transit(Box::new(response)))
            }
        }
    }

    /// Returns the sizes of several databases, behind one read barrier.
    async fn stats_of(
        &self,
        place @ (_, replica): (ShardId, &Group<Shard>),
        databases: Vec<DatabaseId>,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        replica.read_barrier(timeout).await?;
        let mut all = Vec::new();
        for database in databases {
            let request = ShardRequest::Stats { database }.into();
            all.push(match self.state_for(place, request, Caller::Plain, timeout).await {
                Ok((_, state)) => state.served(database).ok().map(|view| view.stats()),
                Err(ProposeError::Failed(Error::DatabaseGone { .. })) => None,
                Err(ProposeError::Failed(left)) if left.is_resharded() => None,
                Err(error) => return Err(error),
            });
        }
        Ok(ShardResponse::StatsOf(all))
    }

    /// Reads from a state that is at most `max_age` old.
    async fn stale(
        self: &Arc<Self>,
        shard: ShardId,
        replica: &Group<Shard>,
        max_age: Duration,
        envelope: ShardEnvelope,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let (response, age) = match envelope.request {
            ShardRequest::Query { .. }
            | ShardRequest::Pipeline { .. }
            | ShardRequest::CountWords { .. }
            | ShardRequest::Count { .. } => {
                self.stale_query(shard, replica, envelope, max_age, timeout).await?
            }
            _ => {
                let age = self.fresh_within(shard, replica, max_age, timeout).await?;
                let (request, state) =
                    self.state_for((shard, replica), envelope, Caller::Earlier, timeout).await?;
                (self.read(replica, state, request).await?, age)
            }
        };
        Ok(ShardResponse::Stale { age, response: Box::new(response) })
    }

    /// The state for a simple read. The reads of several callers do not wait for each other: their
    /// request ends before the first locked document.
    async fn state_for(
        &self,
        place @ (_, replica): (ShardId, &Group<Shard>),
        mut envelope: ShardEnvelope,
        caller: Caller,
        timeout: Duration,
    ) -> Answer<(ShardRequest, ShardView)> {
        if let ShardRequest::Get { database, ids, may_end_early: true } = &mut envelope.request {
            let state = replica.whole_state()?;
            ids.truncate(
                ids.iter().take_while(|id| state.is_settled(*database, Some(id))).count().max(1),
            );
        }
        let (_, state) = self.expiry.state_to_read(place, &envelope, caller, timeout).await?;
        Ok((envelope.request, state))
    }

    /// Reads from a state of this replica.
    pub(super) async fn read(
        &self,
        replica: &Group<Shard>,
        state: ShardView,
        request: ShardRequest,
    ) -> Answer<ShardResponse> {
        match request {
            ShardRequest::Get { database, ids, may_end_early: false } => {
                let count = ids.len();
                match self.get(replica, state.readable(database)?, ids, GET_BYTES).await? {
                    ShardResponse::Documents(documents) if documents.len() < count => {
                        let reason = format!(
                            "{count} documents have more than the limit of {GET_BYTES} bytes; read \
                             fewer at once"
                        );
                        Err(Error::InvalidRequest { reason }.into())
                    }
                    documents => Ok(documents),
                }
            }
            ShardRequest::Get { database, ids, may_end_early: true } => {
                self.get(replica, state.readable(database)?, ids, FIRST_BYTES).await
            }
            ShardRequest::Stats { database } => {
                Ok(ShardResponse::Stats(state.served(database)?.stats()))
            }
            ShardRequest::FeedState { database } => {
                state.readable(database)?;
                Ok(ShardResponse::FeedState(state.feed(database)?.map(|feed| feed.state().into())))
            }
            ShardRequest::Indexes { database } => {
                let view = state.served(database)?;
                let mut indexes = replica.look(|shard| shard.indexes(database)).1?;
                view.count_unindexed(&mut indexes)?;
                Ok(ShardResponse::Indexes(indexes))
            }
            ShardRequest::ReadIndex => Ok(ShardResponse::ReadIndex(replica.applied())),
            _ => Err(Error::InvalidRequest { reason: "this is no simple read".into() }.into()),
        }
    }

    /// As [`first_documents`], on a blocking thread if that is needed.
    async fn get(
        &self,
        replica: &Group<Shard>,
        view: DatabaseView,
        ids: Vec<DocumentId>,
        limit: usize,
    ) -> Answer<ShardResponse> {
        let read = move || Ok(ShardResponse::Documents(first_documents(&view, &ids, limit)?));

        // If no page has to be read from disk, the work is shorter than a change of threads.
        match run_fast(replica, &read) {
            Some(answer) => answer,
            None => self.env.blocking(read).await,
        }
    }
}

/// Reads documents by their ids, until they have `limit` bytes together.
pub(super) fn first_documents(
    view: &DatabaseView,
    ids: &[DocumentId],
    limit: usize,
) -> Result<Vec<Found>, Error> {
    let mut documents = Vec::with_capacity(ids.len());
    let mut bytes = 0;
    for id in ids {
        let found = view.get(id)?.map(EncodedDocument::into_bytes);
        bytes += found.as_ref().map_or(0, Bytes::len);
        documents.push(found);
        if bytes >= limit {
            break;
        }
    }
    Ok(documents)
}

/// The error that makes a client get around a damaged page, which its request has met.
fn ask_again(shard: ShardId, request: Option<ShardEnvelope>, damage: Error) -> Error {
    let what = format!("shard {shard}");
    let Some(Envelope { request, options }) = request else {
        return damage;
    };
    let outcome = match request {
        // Only this replica has the state that these read, so the client has to begin again.
        ShardRequest::NextPage { .. } | ShardRequest::NextBlocks { .. } => return damage,
        _ if matches!(options.read_from, Some(ReadFrom::Pinned(_))) => {
            return Error::CursorExpired { what };
        }
        ShardRequest::Transaction(_) => Outcome::Unknown,
        request if request.written_database().is_some() => Outcome::Unknown,
        _ => Outcome::NotApplied,
    };
    Error::Unavailable { what, reason: damage.to_string(), outcome }
}

/// Whether a request may write an entry that only the rules of the base level apply correctly. A
/// read needs no level: it returns the same at each.
fn needs_base(request: &ShardRequest) -> bool {
    request.written_database().is_some()
        || matches!(
            request,
            ShardRequest::OpenDatabase { .. }
                | ShardRequest::EnsureIndexes { .. }
                | ShardRequest::Transaction(_)
                | ShardRequest::Transit(_)
                | ShardRequest::Migrate(_)
        )
}

pub(super) async fn database_changed(
    replica: &Group<Shard>,
    command: &Command,
    timeout: Duration,
) -> Answer<ShardResponse> {
    match replica.propose(None, command, timeout).await?.response {
        Response::Changed { removed } => Ok(ShardResponse::DatabaseChanged { removed }),
        Response::Refused(error) => Err(error.into()),
        Response::PutOff(lock) => Err(ProposeError::PutOff(lock)),
        Response::Written(_) | Response::Committed(_) | Response::Ordered(_) => {
            Err(Error::unexpected_response("a shard").into())
        }
    }
}

/// Sets the indexes of a database, unless it has these or later ones already.
async fn ensure_indexes(
    replica: &Group<Shard>,
    database: DatabaseId,
    version: u64,
    definitions: Vec<Definition>,
    timeout: Duration,
) -> Answer<ShardResponse> {
    replica.read_barrier(timeout).await?;
    let has_them = |shard: &Shard| shard.has_indexes(database, version, &definitions);
    if !replica.look(has_them).1? {
        let command = Command::SetIndexes { database, version, definitions };
        database_changed(replica, &command, timeout).await?;
    }
    Ok(ShardResponse::Indexes(replica.look(|shard| shard.indexes(database)).1?))
}
