//! A snapshot of one shard, as a backup reads it.
//!
//! **See also:** `worker::backup`, which keeps the snapshot.

use std::sync::Arc;
use std::time::Duration;

use crate::client::moment::Moment;
use crate::client::route::query_handle::{QueryHandle, Responder};
use crate::client::route::router::Router;
use crate::env::Instant;
use crate::protocol::{DatabaseTotals, DocumentBlock, ShardRequest, ShardResponse};
use crate::types::{Address, DatabaseId, Error, Result, ShardId};

/// Some databases of one shard at one moment. Dropping it ends it on the shard, too.
pub(crate) struct ShardSnapshot {
    router: Arc<Router>,
    timeout: Duration,
    shard: ShardId,
    /// The replica that keeps it.
    at: Address,
    handle: QueryHandle,
    /// The cursor for the next blocks.
    cursor: Option<u64>,
    /// What it has of each database.
    pub(crate) totals: Vec<DatabaseTotals>,
    /// The moment that it shows is between these two.
    pub(crate) taken: (Instant, Instant),
}

impl ShardSnapshot {
    /// Takes a snapshot from a moment, or else from the leader of the shard. It leaves out the
    /// blocks of databases that still have their `saved` totals.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseGone`], [`Error::NotReady`] when the leader is of an earlier release,
    /// [`Error::Unavailable`].
    pub(crate) async fn take(
        router: &Arc<Router>,
        timeout: Duration,
        (shard, moment): (ShardId, Option<&Moment>),
        databases: Vec<DatabaseId>,
        saved: Vec<DatabaseTotals>,
    ) -> Result<ShardSnapshot> {
        let handle = QueryHandle::new(router.clone(), timeout);
        handle.begun(shard, Responder::Leader);
        let request = ShardRequest::Snapshot { handle: handle.number(), databases, saved };

        let asked_at = router.env().instant();
        let deadline = router.deadline(timeout);
        let answer = match moment {
            Some(moment) => {
                let answer = moment.ask(shard, request, Some(&handle), deadline).await;
                answer.map(|answer| (answer.at, answer.response))
            }
            None => {
                router.ask_leader(shard, &request, deadline).await.map(|it| (it.at, it.response))
            }
        };
        let (at, response) = answer.map_err(|error| match error {
            // A node of an earlier release does not know the request.
            Error::InvalidRequest { .. } => Error::NotReady {
                what: "a backup".into(),
                reason: format!(
                    "a worker of shard {shard} is of an older release; upgrade all workers first"
                ),
            },
            error => error,
        })?;
        let ShardResponse::Snapshot { totals, cursor } = response else {
            return Err(Error::unexpected_response(&format!("shard {shard}")));
        };

        handle.begun(shard, Responder::Replica(at.clone()));
        Ok(ShardSnapshot {
            router: router.clone(),
            timeout,
            shard,
            at,
            handle,
            cursor: Some(cursor),
            totals,
            taken: (asked_at, router.env().instant()),
        })
    }

    /// Which shard.
    pub(crate) fn shard(&self) -> ShardId {
        self.shard
    }

    /// The next blocks; `None` behind the last ones. Blocks with a digest in `known` come without
    /// their documents.
    ///
    /// # Errors
    ///
    /// [`Error::CursorExpired`] and [`Error::Unavailable`] when the snapshot is lost.
    pub(crate) async fn next(&mut self, known: Vec<u64>) -> Result<Option<Vec<DocumentBlock>>> {
        let Some(cursor) = self.cursor else { return Ok(None) };
        let handle = self.handle.number();
        let deadline = self.router.deadline(self.timeout);
        let request = ShardRequest::NextBlocks { handle, cursor, known };
        let mut response =
            self.router.ask_replica(self.shard, &self.at, &request, deadline).await?;
        if let ShardResponse::Working { cursor } = response {
            let place = (handle, cursor);
            response = self.router.ask_next_page(self.shard, &self.at, place, deadline).await?;
        }

        let ShardResponse::Blocks { blocks, cursor } = response else {
            return Err(Error::unexpected_response(&format!("shard {}", self.shard)));
        };
        self.cursor = cursor;
        if cursor.is_none() {
            self.handle.ended(self.shard);
        }
        Ok(Some(blocks))
    }
}
