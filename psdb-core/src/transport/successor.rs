//! Finds out that a group has another leader, while a request to the old one is still open.
//!
//! A node that is frozen or cut off closes no connection, so a request to it would wait for its
//! whole timeout. A request that takes unusually long therefore asks another replica who leads.
//! If that replica misses its leader too, it answers as soon as there is a new one.
//!
//! Invariants:
//! 1. All requests of a caller to one group share one question. So slow requests cause few further
//!    messages, and none while answers are slow in general.
//! 2. A request is not taken from a node that has only handed its lead over. That node finishes it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::leader_caller::Target;
use super::{BoxFuture, Message, Service, Transport};
use crate::env::lock::{Mutex, rank};
use crate::env::{Env, Instant};
use crate::protocol::{Framed, MasterRequest, MasterResponse, Reply, ShardRequest, ShardResponse};
use crate::sorted::SortedMap;
use crate::types::{Address, GroupId};

/// How long a request waits at least before it asks, and between two questions.
const PATIENCE: Duration = Duration::from_millis(500);
/// It waits this many times as long as the last answered request took, if that is longer.
const PATIENCE_FACTOR: u32 = 3;
/// How long another replica may take to name a leader.
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the old leader may take to say that it has handed over.
const CONFIRM_TIMEOUT: Duration = Duration::from_millis(50);

/// What one caller has asked about the leaders of groups.
#[derive(Debug)]
pub(super) struct Successors {
    env: Env,
    transport: Arc<dyn Transport>,
    last_answer_millis: AtomicU64,
    /// The lock of a group is held while its question is open.
    questions: Mutex<SortedMap<GroupId, Arc<tokio::sync::Mutex<Question>>>, rank::KnownLeaders>,
}

/// The last question about one group.
#[derive(Debug, Default)]
struct Question {
    /// How many there were. Each goes to the next replica.
    count: usize,
    ended_at: Option<Instant>,
    /// The node that was replaced, and the new leader.
    found: Option<(Address, Address)>,
}

impl Successors {
    pub(super) fn new(env: Env, transport: Arc<dyn Transport>) -> Successors {
        let last_answer_millis = AtomicU64::new(0);
        Successors { env, transport, last_answer_millis, questions: Mutex::default() }
    }

    /// Notes how long an answered request took.
    pub(super) fn note_answer(&self, took: Duration) {
        self.last_answer_millis.store(took.as_millis() as u64, Ordering::Relaxed);
    }

    /// Returns after which time a request is unusually slow.
    pub(super) fn patience(&self) -> Duration {
        let last = Duration::from_millis(self.last_answer_millis.load(Ordering::Relaxed));
        PATIENCE.max(last * PATIENCE_FACTOR)
    }

    /// Waits until another of the `candidates` leads instead of `silent`, and returns it. The
    /// request to `silent` was sent at `since`.
    pub(super) fn until_replaced<'a>(
        &'a self,
        target: Target<'a>,
        silent: &'a Address,
        candidates: &'a [Address],
        since: Instant,
    ) -> BoxFuture<'a, Address> {
        Box::pin(async move {
            let others: Vec<&Address> = candidates.iter().filter(|at| *at != silent).collect();
            let shared = self.questions.lock().entry(target.group).or_default().clone();
            loop {
                let mut question = shared.lock().await;
                let now = self.env.instant();
                let is_old = question.ended_at.is_none_or(|at| now.elapsed_since(at) >= PATIENCE);
                if is_old && !others.is_empty() {
                    question.count += 1;
                    let witness = others[question.count % others.len()];
                    let leader = self.successor(target, silent, witness).await;
                    let leader = leader.filter(|leader| others.contains(&leader));
                    question.found = leader.map(|leader| (silent.clone(), leader));
                    question.ended_at = Some(self.env.instant());
                }
                if let Some((replaced, leader)) = &question.found
                    && replaced == silent
                    && question.ended_at >= Some(since)
                {
                    return leader.clone();
                }
                drop(question);
                self.env.sleep(self.patience()).await;
            }
        })
    }

    /// Returns the leader that `witness` names, unless that is `silent`, or `silent` knows that it
    /// does not lead.
    async fn successor(
        &self,
        target: Target<'_>,
        silent: &Address,
        witness: &Address,
    ) -> Option<Address> {
        let named = self.who_leads(target, witness, ASK_TIMEOUT).await;
        let leader = named.filter(|leader| leader != silent)?;
        let own_view = self.who_leads(target, silent, CONFIRM_TIMEOUT).await;
        own_view.is_none_or(|believed| believed == *silent).then_some(leader)
    }

    /// Returns the leader that the node `to` names.
    async fn who_leads(
        &self,
        Target { service, group, .. }: Target<'_>,
        to: &Address,
        timeout: Duration,
    ) -> Option<Address> {
        let call = |body| self.transport.call(to, Message { service, group, timeout, body });
        if service == Service::Master {
            match Framed::from_frame(&call(MasterRequest::WhoLeads.to_frame()).await.ok()?) {
                Ok(Reply::Done(MasterResponse::Leader(leader))) => leader,
                _ => None,
            }
        } else {
            match Framed::from_frame(&call(ShardRequest::WhoLeads.to_frame()).await.ok()?) {
                Ok(Reply::Done(ShardResponse::Leader(leader))) => leader,
                _ => None,
            }
        }
    }
}
