//! Asks a shard for records of a feed. Readers of one client that wait at the same place share one
//! request.
//!
//! A request is a task, so it ends also if its reader is never polled again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, Shared, WeakShared};

use super::reader_memory::PageCharge;
use super::router::RouterCore;
use crate::env::Instant;
use crate::env::lock::{Mutex, rank};
use crate::env::task::{RuntimeId, runtime_id};
use crate::protocol::{
    FeedPage, FeedRequest, Framed as _, Reply, ShardRequest, ShardResponse, Stamp, Wanted,
    shard_calls,
};
use crate::transport::Service;
use crate::transport::leader_caller::ATTEMPT;
use crate::types::{DatabaseId, Error, GroupId, Outcome, Result, ShardId};

/// A page, with the times at which it was requested and received.
pub(crate) struct Polled {
    pub(crate) page: FeedPage,
    pub(crate) asked: Instant,
    pub(crate) received: Instant,
    _charge: PageCharge,
}

type Answer = BoxFuture<'static, Result<Arc<Polled>>>;
/// A request that is under way. It stops when its last clone is dropped.
pub(crate) type FeedPoll = Shared<Answer>;

/// The requests without a filter that are under way.
#[derive(Default)]
pub(super) struct SharedPolls(Mutex<Vec<SharedPoll>, rank::FeedPolls>);

struct SharedPoll {
    key: (Stamp, ShardId, DatabaseId, u64, Duration, RuntimeId),
    /// Whether it has its answer. The task has the only other reference.
    is_done: Arc<AtomicBool>,
    answer: WeakShared<Answer>,
}

impl RouterCore {
    /// Begins a request, or joins an equal one.
    pub(crate) fn poll_feed(
        self: &Arc<Self>,
        shard: ShardId,
        request: FeedRequest,
        timeout: Duration,
    ) -> FeedPoll {
        let key = (request.stamp, shard, request.database, request.feed, timeout, runtime_id());
        let may_share = request.wanted == Wanted::All && !request.wait.is_zero();
        if may_share {
            let mut all = self.polls.0.lock();
            all.retain(|it| {
                Arc::strong_count(&it.is_done) > 1 && !it.is_done.load(Ordering::SeqCst)
            });
            if let Some(poll) =
                all.iter().filter(|it| it.key == key).find_map(|it| it.answer.upgrade())
            {
                return poll;
            }
        }

        let is_done = Arc::new(AtomicBool::new(false));
        let (router, done) = (self.clone(), is_done.clone());
        let task = self.env().spawn(async move {
            let asked = router.env().instant();
            let page = router.feed_page(shard, request, timeout).await;
            done.store(true, Ordering::SeqCst);
            Ok(router.polled(page?, asked))
        });
        let stopped = move |_| {
            let (what, reason) = (format!("shard {shard}"), "the request was stopped".into());
            Err(Error::Unavailable { what, reason, outcome: Outcome::NotApplied })
        };
        let poll = task.map(move |answer| answer.unwrap_or_else(stopped)).boxed().shared();
        if let Some(answer) = poll.downgrade().filter(|_| may_share) {
            self.polls.0.lock().push(SharedPoll { key, is_done, answer });
        }
        poll
    }

    /// A page that has arrived now.
    pub(crate) fn polled(&self, page: FeedPage, asked: Instant) -> Arc<Polled> {
        let bytes =
            page.records.iter().map(|(_, record)| size_of::<(Stamp, Bytes)>() + record.len());
        let charge = self.reader_memory.charge(bytes.sum());
        Arc::new(Polled { page, asked, received: self.env().instant(), _charge: charge })
    }

    /// Returns a page. Only a known leader is asked to wait: the search for a leader would take the
    /// wait for a failure, and would learn wrong times from it.
    pub(crate) async fn feed_page(
        &self,
        shard: ShardId,
        request: FeedRequest,
        timeout: Duration,
    ) -> Result<FeedPage> {
        if let Some(leader) = self.known_leader(shard).filter(|_| !request.wait.is_zero()) {
            let body = ShardRequest::Feed(Box::new(request.clone())).to_frame();
            let group = GroupId::of_shard(shard);
            let reply = self.ask_node(&leader, Service::Shard, group, &body, ATTEMPT).await;
            if let Some(Reply::Done(ShardResponse::Feed(page))) = reply {
                return Ok(*page);
            }
        }

        let request = Box::new(FeedRequest { wait: Duration::ZERO, ..request });
        let page = self.ask_shard(shard, shard_calls::ReadFeed { request }, self.deadline(timeout));
        page.await.map_err(Error::not_applied)
    }
}
