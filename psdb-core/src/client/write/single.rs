//! Reads and writes one document by its id. A busy client sends several of them in one request.
//!
//! Invariant: a call has the same result with others as alone. So a write shares a request only
//! with writes that a shard would refuse for the same reasons. A read is repeated alone if the
//! shared request does not answer it.
//!
//! **See also:** `combiner`, which decides what is sent together, and when.

use std::sync::Arc;

use crate::client::route::combiner::{Call, Combiner, Place};
use crate::client::route::router::{Router, RouterCore};
use crate::client::{ClientOptions, NamedRequest, Updated};
use crate::codec::EncodedDocument;
use crate::env::{Env, Instant};
use crate::protocol::{ShardRequest, ShardResponse, WriteOp, WriteReceipt, Written};
use crate::transport::Found;
use crate::types::{DocumentId, Error, Result};

/// The combiners of one client.
pub(crate) struct Combiners {
    /// The answer is `None` for a read that has to be repeated alone.
    reads: Combiner<DocumentId, Option<Found>>,
    writes: Combiner<WriteOp, Result<Updated>>,
    /// Deletions have their own batches, because a shard with a full disk still accepts them.
    deletions: Combiner<WriteOp, Result<Updated>>,
}

impl Combiners {
    pub(crate) fn new(env: &Env, options: ClientOptions) -> Combiners {
        Combiners {
            reads: Combiner::new(env, options),
            writes: Combiner::new(env, options),
            deletions: Combiner::new(env, options),
        }
    }
}

impl Router {
    /// Reads a document from the leader of its shard.
    pub(crate) async fn read_single(
        &self,
        place: Place,
        id: &DocumentId,
        deadline: Instant,
    ) -> Result<Found> {
        let core = self.core();
        let call = Call { place, request: id.clone(), bytes: id.as_str().len(), deadline };
        let send = move |ids, deadline| read(core, place, ids, deadline);
        if let Some(found) = self.combiners.reads.call(call, send).await? {
            return Ok(found);
        }

        let mut alone = read(self.core(), place, vec![id.clone()], deadline).await?;
        alone.pop().flatten().ok_or_else(|| unexpected(place))
    }

    /// Reads the first of these documents from the leader of their shard: at least one, and about
    /// 1 MiB.
    pub(crate) async fn read_first(
        &self,
        place: Place,
        ids: Vec<DocumentId>,
        deadline: Instant,
    ) -> Result<Vec<Found>> {
        let Some(first) = ids.first().cloned() else { return Ok(Vec::new()) };
        let answers = read(self.core(), place, ids, deadline).await?;
        let found: Vec<Found> = answers.into_iter().map_while(|answer| answer).collect();
        if found.is_empty() {
            return Ok(vec![self.read_single(place, &first, deadline).await?]);
        }
        Ok(found)
    }

    /// Applies one operation. The inner error is the shard's answer to it.
    pub(crate) async fn write_single(
        &self,
        place: Place,
        operation: WriteOp,
        deadline: Instant,
        named: Option<NamedRequest>,
    ) -> Result<Result<Updated>> {
        let core = self.core();
        let send = move |operations, deadline| write(core, place, operations, deadline, named);
        let combiner = match &operation {
            // An idempotency key is the id of a whole request.
            _ if named.is_some() => None,
            WriteOp::Insert { body, .. }
            | WriteOp::Replace { body, .. }
            | WriteOp::Update { patch: body, .. } => {
                EncodedDocument::check(body).is_ok().then_some(&self.combiners.writes)
            }
            WriteOp::Delete { .. } => Some(&self.combiners.deletions),
            WriteOp::Restore { .. } => None,
        };

        let Some(combiner) = combiner else {
            return send(vec![operation], deadline).await?.pop().ok_or_else(|| unexpected(place));
        };
        let bytes = operation.size_bytes();
        combiner.call(Call { place, request: operation, bytes, deadline }, send).await
    }
}

/// Reads documents. If there are several, some may be left without an answer.
async fn read(
    router: Arc<RouterCore>,
    place @ (shard, database): Place,
    ids: Vec<DocumentId>,
    deadline: Instant,
) -> Result<Vec<Option<Found>>> {
    let count = ids.len();
    let request = match count {
        1 => ShardRequest::Get { database, ids },
        _ => ShardRequest::GetFirst { database, ids },
    };

    let answer = router.ask_leader(shard, &request, deadline).await;
    let documents = match answer.map(|answer| answer.response) {
        Ok(ShardResponse::Documents(documents)) if documents.len() <= count => documents,
        Ok(_) => return Err(unexpected(place)),
        // The leader may be of an earlier release, or one of the documents may be damaged.
        Err(error) if count > 1 && !error.is_retryable() => Vec::new(),
        Err(error) => return Err(error),
    };

    let mut documents = documents.into_iter();
    Ok((0..count).map(|_| documents.next()).collect())
}

async fn write(
    router: Arc<RouterCore>,
    (shard, database): Place,
    operations: Vec<WriteOp>,
    deadline: Instant,
    named: Option<NamedRequest>,
) -> Result<Vec<Result<Updated>>> {
    let name = named.map(|named| (named, 1));
    let WriteReceipt { term, index, results } =
        router.write(shard, database, operations, deadline, name).await?;
    let updated = |Written { version }| Updated { version, shard, term, index };
    Ok(results.into_iter().map(|result| result.map(updated)).collect())
}

fn unexpected((shard, _): Place) -> Error {
    Error::unexpected_response(&format!("shard {shard}"))
}
