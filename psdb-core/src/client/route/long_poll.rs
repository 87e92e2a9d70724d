//! Long polling: waits for answers that take long.
//!
//! A worker answers every message within some seconds. If the result is not ready, the answer is
//! [`ShardResponse::Working`], and the client asks the same replica again until the result is there
//! or the deadline has passed. So a replica that is silent for [`SILENCE_TIMEOUT`] counts as
//! failed, however long the query may take:
//!
//! ```text
//! the first page     the query starts again, on a replica that answers
//! a further page     an error: only that replica had the rest of the results
//! ```
//! The replica continues with its snapshot even if another replica becomes the leader meanwhile.
//! The answer is still correct: it shows a state of some moment after the query began.
//!
//! **See also:** `router` finds replicas and leaders; `worker::read::long_poll` is the other half.

use std::time::Duration;

use super::router::RouterCore;
use crate::env::Instant;
use crate::protocol::shard_calls::ShardCall;
use crate::protocol::{ShardEnvelope, ShardRequest, ShardResponse};
use crate::transport::BoxFuture;
use crate::transport::leader_caller::ATTEMPT;
use crate::types::{Address, Error, Outcome, Result, ShardId};

/// How long a replica may be silent before the client gives it up. Some attempts may be lost within
/// this time. Workers keep an answer for longer.
pub(crate) const SILENCE_TIMEOUT: Duration = ATTEMPT.saturating_mul(3);

/// How often a query begins again, without getting further, because it has met a damaged page.
pub(crate) const DAMAGED_REPLICAS: u32 = 2;

/// The answer of one replica of a shard.
pub(crate) struct ReplicaAnswer {
    pub(crate) response: ShardResponse,
    /// How old the replica's state was when the query began.
    pub(crate) age: Duration,
    /// The replica that answered, and that has the next pages.
    pub(crate) at: Address,
}

impl RouterCore {
    /// Asks the leader of a shard, and waits for the response.
    pub(crate) async fn ask_shard<C: ShardCall>(
        &self,
        shard: ShardId,
        call: C,
        deadline: Instant,
    ) -> Result<C::Response> {
        C::response(shard, self.ask(shard, &call.into(), deadline).await?.response)
    }

    /// Asks the leader of a shard, or any replica for a stale read, and waits for the answer.
    #[inline(never)]
    pub(crate) fn ask<'a>(
        &'a self,
        shard: ShardId,
        request: &'a ShardEnvelope,
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ReplicaAnswer>> {
        Box::pin(async move {
            let max_age = request.options.max_age;
            let mut damages = 0;
            loop {
                let begun = self.env().instant();
                let answer = match max_age {
                    Some(_) => self.ask_any_replica(shard, request, deadline).await?,
                    None => self.ask_leader(shard, request, deadline).await?,
                };
                let (ShardResponse::Working { cursor }, Some((_, handle))) =
                    (&answer.response, request.request.query())
                else {
                    return Ok(answer);
                };

                match self.ask_next_page(shard, &answer.at, (handle, *cursor), deadline).await {
                    // A count is as old as the state that was counted, so the time of counting is
                    // added. The age of a cursor is that at its beginning.
                    Ok(response @ ShardResponse::Count { .. }) if max_age.is_some() => {
                        let age = answer.age + self.env().instant().elapsed_since(begun);
                        return Ok(ReplicaAnswer { response, age, ..answer });
                    }
                    Ok(response) => return Ok(ReplicaAnswer { response, ..answer }),
                    // The replica is gone, and its partial result too: start again on another one.
                    Err(
                        Error::Unavailable { .. }
                        | Error::Fenced { .. }
                        | Error::CursorExpired { .. },
                    ) if !self.has_passed(deadline) => {}
                    Err(Error::Corrupt { .. }) if damages < DAMAGED_REPLICAS => damages += 1,
                    Err(error) => return Err(error),
                }
            }
        })
    }

    /// Requests the next page of a query from the replica that runs it, and waits for the page.
    #[inline(never)]
    pub(crate) fn ask_next_page<'a>(
        &'a self,
        shard: ShardId,
        at: &'a Address,
        (handle, mut cursor): (u64, u64),
        deadline: Instant,
    ) -> BoxFuture<'a, Result<ShardResponse>> {
        Box::pin(async move {
            let timeout = self.time_left(deadline);
            let mut last_answer_at = self.env().instant();
            loop {
                let request = ShardRequest::NextPage { handle, cursor }.into();
                match self.ask_replica(shard, at, &request, deadline).await {
                    Ok(ShardResponse::Working { cursor: next }) if !self.has_passed(deadline) => {
                        cursor = next;
                        last_answer_at = self.env().instant();
                    }
                    Ok(ShardResponse::Working { .. }) => break,
                    // The replica answered recently. So it did not fail: the deadline was too
                    // short.
                    Err(Error::Unavailable { .. } | Error::Fenced { .. })
                        if self.has_passed(deadline)
                            && self.env().instant().elapsed_since(last_answer_at) < ATTEMPT =>
                    {
                        break;
                    }
                    answer => return answer,
                }
            }
            Err(Error::DeadlineExceeded {
                what: format!("shard {shard}"),
                after: timeout,
                outcome: Outcome::NotApplied,
            })
        })
    }
}
