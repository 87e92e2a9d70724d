//! Answers the requests of clients and masters for the shards on this worker.
//!
//! A write is first checked as far as possible without the state, and refused if it is not valid.
//! Then it is proposed, and the rest is decided when its entry is applied. A read waits for the
//! read barrier and then reads a snapshot.
//!
//! **See also:** `shard` applies writes, `queries` runs queries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Core;
use crate::codec::{EncodedDocument, frame};
use crate::protocol::{
    IndexDefinition, MasterResponse, Ownable as _, Reply, ShardRequest, ShardResponse, WriteOp,
    WriteReceipt,
};
use crate::raft::{Applied, Group, ProposeError, Reconfigured, SCOPES_LEVEL, ScopedId};
use crate::shard::{Command, DatabaseView, Response, Shard};
use crate::transport::{Message, Service};
use crate::types::{
    DatabaseId, DocumentId, Error, Limits, NodeId, Result, ShardId, validate_document_id,
};

/// How long the request to a replica to start an election may take.
const TAKE_OVER_TIMEOUT: Duration = Duration::from_millis(500);
/// What only newer replicas can store.
const QUOTED_NAMES: &str = "an index on a lambda or on a field whose name needs quotes";
/// The most operations in one write request.
const WRITE_OPERATIONS: usize = 10_000;
/// After how many bytes the answer to [`ShardRequest::GetFirst`] ends.
const FIRST_BYTES: usize = 1 << 20;
/// The most bytes of documents for a [`ShardRequest::Get`], which may name one id many times. No
/// message between processes is longer.
const GET_BYTES: usize = 64 << 20;

pub(super) type Answer<T> = std::result::Result<T, ProposeError>;

impl Core {
    /// The answer to a message for a master: the address of one of the masters.
    pub(super) fn not_a_master(&self) -> Bytes {
        let masters = self.masters.read();
        let any = (!masters.is_empty()).then(|| {
            let chosen = self.env.random_below(masters.len() as u64) as usize;
            masters[chosen].clone()
        });
        frame::encode(&Reply::<MasterResponse>::NotLeader(any))
    }

    /// Answers one request to a shard.
    pub(super) async fn shard_message(self: &Arc<Self>, message: &Message) -> Bytes {
        let Some(shard) = message.group.shard() else {
            return frame::encode(&Reply::<ShardResponse>::NotHere);
        };
        let Some(replica) = self.replicas.get(shard) else {
            // If there are other replicas, the client should ask them (`NotHere`).
            let only_replica_error = self.replicas.only_replica_error(shard);
            return frame::encode(
                &only_replica_error.map_or(Reply::<ShardResponse>::NotHere, Reply::Failed),
            );
        };
        let reply = match frame::decode(&message.body) {
            Ok(request) => self.answer(shard, &replica, request, message.timeout).await,
            Err(error) => Err(Error::InvalidRequest { reason: error.to_string() }.into()),
        };
        frame::encode(&match reply {
            Ok(response) => Reply::Done(response),
            Err(ProposeError::NotLeader(leader)) => Reply::NotLeader(leader),
            Err(ProposeError::Failed(error)) => Reply::Failed(error),
        })
    }

    /// Large futures are boxed, because that of every request is as large as the largest one here.
    async fn answer(
        self: &Arc<Self>,
        shard: ShardId,
        replica: &Group<Shard>,
        request: ShardRequest,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let (owner, request) = request.split_owner();
        let owner = owner.unwrap_or_default();
        let scoped = |id, database| ScopedId::new(id, owner, Some(database));
        if owner.has_key
            && let ShardRequest::Write { database, .. } | ShardRequest::Change { database, .. } =
                &request
        {
            Box::pin(admit_key(replica, *database)).await?;
        }

        match request {
            ShardRequest::OpenDatabase { database, indexes } => {
                check_quoted_names(replica, &indexes, timeout).await?;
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
                self.to_build.notify_one();
                answer
            }
            ShardRequest::Write { request, database, operations } => {
                if operations.iter().any(WriteOp::is_restore) {
                    let what = "storing documents with their versions and times";
                    check_rules(replica, what, timeout).await?;
                }
                let request = Some(scoped(request, database));
                if let Err(refusal) = check_operations(&operations) {
                    return written(replica.answered_in_scope(request, refusal, timeout).await?);
                }
                let command = Command::Write { database, operations };
                written(replica.propose_checked(request, &command, timeout).await?)
            }
            ShardRequest::Change { request, database, change } => {
                let to = (scoped(request, database), database);
                Box::pin(self.change(shard, replica, to, change, timeout)).await
            }
            request @ (ShardRequest::Get { .. }
            | ShardRequest::GetFirst { .. }
            | ShardRequest::Indexes { .. }
            | ShardRequest::Stats { .. }) => {
                replica.read_barrier(timeout).await?;
                self.read(replica, request).await
            }
            ShardRequest::ReadIndex => {
                // `status` asks this, and a new shard is ready only with all its features.
                Box::pin(replica.finish_raise()).await;
                replica.read_barrier(timeout).await?;
                Ok(ShardResponse::ReadIndex(replica.applied()))
            }
            ShardRequest::Stale { max_age, request } => {
                Box::pin(self.stale(shard, replica, max_age, *request, timeout)).await
            }
            ShardRequest::Query { .. }
            | ShardRequest::Group { .. }
            | ShardRequest::Select { .. }
            | ShardRequest::Explain { .. }
            | ShardRequest::Count { .. } => {
                Box::pin(self.query(shard, replica, request, timeout)).await
            }
            ShardRequest::NextPage { handle, cursor } => {
                Box::pin(self.next_page(shard, (handle, cursor), Vec::new(), timeout)).await
            }
            ShardRequest::CloseCursor { handle } => {
                self.cursors.close(handle);
                Ok(ShardResponse::CursorClosed)
            }
            ShardRequest::Reconfigure { epoch, members } => {
                self.replicas.admit(shard, epoch, &members)?;
                let reconfigured = Box::pin(replica.reconfigure(&members, timeout));
                let Reconfigured { done, behind } = reconfigured.await?;
                Ok(ShardResponse::Reconfigured { done, behind })
            }
            ShardRequest::HandOver { to } => Box::pin(self.hand_over(replica, to)).await,
            ShardRequest::TakeOver => {
                replica.elect().await?;
                Ok(ShardResponse::HandedOver)
            }
            ShardRequest::IndexBefore { age } => {
                replica.read_barrier(timeout).await?;
                Ok(ShardResponse::ReadIndex(replica.index_before(age)))
            }
            ShardRequest::Snapshot { handle, databases, saved } => {
                self.snapshot(shard, replica, handle, &databases, &saved, timeout).await
            }
            ShardRequest::NextBlocks { handle, cursor, known } => {
                Box::pin(self.next_page(shard, (handle, cursor), known, timeout)).await
            }
            // The owner was taken off above.
            ShardRequest::Owned { .. } => Err(Error::unexpected_response("a client").into()),
        }
    }

    /// Reads from a state that is at most `max_age` old.
    async fn stale(
        self: &Arc<Self>,
        shard: ShardId,
        replica: &Group<Shard>,
        max_age: Duration,
        request: ShardRequest,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let (response, age) = match request {
            request @ (ShardRequest::Query { .. }
            | ShardRequest::Group { .. }
            | ShardRequest::Count { .. }) => {
                self.stale_query(shard, replica, request, max_age, timeout).await?
            }
            request => {
                if request == ShardRequest::ReadIndex {
                    check_rules(replica, QUOTED_NAMES, timeout).await?;
                }
                let age = self.fresh_within(shard, replica, max_age, timeout).await?;
                (self.read(replica, request).await?, age)
            }
        };
        Ok(ShardResponse::Stale { age, response: Box::new(response) })
    }

    /// Reads from the current state of this replica.
    async fn read(&self, replica: &Group<Shard>, request: ShardRequest) -> Answer<ShardResponse> {
        let state = replica.state();
        match request {
            ShardRequest::Get { database, ids } => {
                let count = ids.len();
                match self.get(replica, state.database(database)?, ids, GET_BYTES).await? {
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
            ShardRequest::GetFirst { database, ids } => {
                self.get(replica, state.database(database)?, ids, FIRST_BYTES).await
            }
            ShardRequest::Stats { database } => {
                Ok(ShardResponse::Stats(state.database(database)?.stats()))
            }
            ShardRequest::Indexes { database } => {
                Ok(ShardResponse::Indexes(replica.look(|shard| shard.indexes(database)).1?))
            }
            ShardRequest::ReadIndex => Ok(ShardResponse::ReadIndex(replica.applied())),
            _ => Err(Error::InvalidRequest { reason: "this is no simple read".into() }.into()),
        }
    }

    /// Reads documents by their ids, until they have `limit` bytes together.
    async fn get(
        &self,
        replica: &Group<Shard>,
        view: DatabaseView,
        ids: Vec<DocumentId>,
        limit: usize,
    ) -> Answer<ShardResponse> {
        let read = move || {
            let mut documents = Vec::with_capacity(ids.len());
            let mut bytes = 0;
            for id in &ids {
                let found = view.get(id)?.map(|found| found.bytes().clone());
                bytes += found.as_ref().map_or(0, Bytes::len);
                documents.push(found);
                if bytes >= limit {
                    break;
                }
            }
            Ok(ShardResponse::Documents(documents))
        };

        // If no page has to be read from disk, the work is shorter than a change of threads.
        if replica.reads_may_wait() { self.env.blocking(read).await } else { read() }
    }

    /// Makes another member of a shard's group the leader.
    async fn hand_over(&self, replica: &Group<Shard>, to: NodeId) -> Answer<ShardResponse> {
        let members = replica.status().voters;
        let address = members.get(&to).cloned().ok_or_else(|| Error::NotReady {
            what: "handing a shard over".into(),
            reason: format!("replica {to} is not a voter of its group"),
        })?;
        let message = Message {
            service: Service::Shard,
            group: replica.id(),
            timeout: TAKE_OVER_TIMEOUT,
            body: frame::encode(&ShardRequest::TakeOver),
        };
        let take_over = || async {
            if let Err(error) = self.transport.call(&address, message).await {
                tracing::debug!(%address, %error, "could not ask a replica to take over");
            }
        };
        replica.hand_over(to, take_over).await?;
        Ok(ShardResponse::HandedOver)
    }
}

/// Prepares a write with an idempotency key.
async fn admit_key(replica: &Group<Shard>, database: DatabaseId) -> Result<()> {
    // A new shard keeps the keys of different owners apart from its first write on.
    if replica.level() < SCOPES_LEVEL {
        replica.finish_raise().await;
    }

    // The client has the id of a deleted database, and the key may have an answer from there. It
    // has to learn that, since the write is for the database that has this name now.
    if replica.look(|shard| shard.has_closed(database)).1 {
        return Err(Error::DatabaseGone { database });
    }
    Ok(())
}

async fn database_changed(
    replica: &Group<Shard>,
    command: &Command,
    timeout: Duration,
) -> Answer<ShardResponse> {
    match replica.propose(None, command, timeout).await?.response {
        Response::Changed { removed } => Ok(ShardResponse::DatabaseChanged { removed }),
        Response::Refused(error) => Err(error.into()),
        Response::Written(_) => Err(Error::unexpected_response("a shard").into()),
    }
}

/// Returns an error for indexes that some replicas could read differently
/// (`client::admin::quoted_fields`).
async fn check_quoted_names(
    replica: &Group<Shard>,
    indexes: &[IndexDefinition],
    timeout: Duration,
) -> Answer<()> {
    if indexes.iter().any(IndexDefinition::needs_new_nodes) {
        check_rules(replica, QUOTED_NAMES, timeout).await
    } else {
        Ok(())
    }
}

/// Returns an error if a member of the group may be of the first release, which does not know
/// `what`. A new group needs a moment to find that out.
async fn check_rules(replica: &Group<Shard>, what: &str, timeout: Duration) -> Answer<()> {
    Box::pin(replica.reach_level(1, timeout)).await.map_err(|obstacle| obstacle.refusal(what))
}

/// Sets the indexes of a database, unless it has these or later ones already.
async fn ensure_indexes(
    replica: &Group<Shard>,
    database: DatabaseId,
    version: u64,
    definitions: Vec<IndexDefinition>,
    timeout: Duration,
) -> Answer<ShardResponse> {
    replica.read_barrier(timeout).await?;
    let has_them = |shard: &Shard| shard.has_indexes(database, version, &definitions);
    if !replica.look(has_them).1? {
        check_quoted_names(replica, &definitions, timeout).await?;
        let command = Command::SetIndexes { database, version, definitions };
        database_changed(replica, &command, timeout).await?;
    }
    Ok(ShardResponse::Indexes(replica.look(|shard| shard.indexes(database)).1?))
}

fn written(applied: Applied<Response>) -> Answer<ShardResponse> {
    match applied.response {
        Response::Written(results) => Ok(ShardResponse::Written(WriteReceipt {
            term: applied.term,
            index: applied.index,
            results,
        })),
        Response::Refused(error) => Err(error.into()),
        Response::Changed { .. } => Err(Error::unexpected_response("a shard").into()),
    }
}

/// Checks the size of an encoded document.
pub(super) fn check_size(body: &Bytes) -> Result<()> {
    let limit = Limits::DEFAULT.document_bytes;
    if body.len() <= limit {
        return Ok(());
    }
    let reason = format!("it has {} bytes, the limit is {limit}", body.len());
    Err(Error::InvalidDocument { reason })
}

/// Checks a write before it is proposed, as far as this is possible without the state. This replica
/// relies on the check of the bodies when it applies the write (`shard::write`).
fn check_operations(operations: &[WriteOp]) -> Result<()> {
    if operations.len() > WRITE_OPERATIONS {
        return Err(Error::InvalidRequest {
            reason: format!(
                "{} operations in one write; the limit is {WRITE_OPERATIONS}",
                operations.len()
            ),
        });
    }

    for operation in operations {
        let (id, body) = match operation {
            WriteOp::Insert { id, body } | WriteOp::Replace { id, body, .. } => (id, Some(body)),
            WriteOp::Update { id, patch, .. } => (id, Some(patch)),
            WriteOp::Delete { id, .. } => (id, None),
            // Its shard checks it when it reads the id.
            WriteOp::Restore { .. } => continue,
        };
        validate_document_id(id.as_str())?;
        let Some(body) = body else { continue };
        check_size(body)?;
        EncodedDocument::check(body)?;
    }
    Ok(())
}
