//! The read barrier: one quorum round confirms the leader for all reads that wait.
//!
//! A linearizable read must see every write that was acknowledged before the read began. The leader
//! notes its commit index, checks with a quorum that it still leads, and waits until it has applied
//! that index (ReadIndex; Raft thesis, section 6.4). Reads that arrive during a round wait for the
//! *next* round, since the present one may have begun before them.
//!
//! A leader that restarts may lead again at once, in the same term. Its stored commit index may
//! then be old, because it is stored without waiting. So a read also waits until the leader has
//! applied the log that it started with. A leader always gets that log committed, except for
//! entries that were removed since.
//!
//! If a replica has the only vote, no other replica can acknowledge a write, and it has applied all
//! writes that it has acknowledged. So after one round has confirmed that it is the only voter, its
//! reads need no rounds. That ends when it proposes for the first time to give others a vote.
//!
//! Invariants:
//! 1. A read is released only by a round that began after the read arrived, or by the only voter.
//! 2. No read is released before the log that the replica started with is applied.
//! 3. At most [`RaftConfig::waiting_reads`] reads wait for the next round. Others are refused at
//!    once.
//!
//! **Not supported:** leader leases. Safety must not depend on clocks.
//!
//! **See also:** `report`, for reads whose client confirms the leader without a round.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use openraft::error::{CheckIsLeaderError, Fatal, RaftError};
use tokio::sync::{mpsc, oneshot};

use crate::env::{Env, Task, task};
use crate::raft::config::RaftConfig;
use crate::raft::engine::members::{group_name, leads};
use crate::raft::engine::{Raft, reason_of};
use crate::raft::log::store::LogStore;
use crate::raft::proposer::{Gate, NO_MAJORITY, ProposeError};
use crate::types::{Error, GroupId, NodeId, Outcome, PlantedBug, is_planted};

type ReadCaller = oneshot::Sender<Result<(), ProposeError>>;

/// The queue of reads that wait for a quorum round.
pub(crate) struct ReadBarrier {
    queue: mpsc::Sender<ReadCaller>,
    env: Env,
    group: GroupId,
    limit: usize,
    sole_voter: Arc<SoleVoter>,
    _task: Task<()>,
}

/// Whether this replica has the only vote in its group.
#[derive(Default)]
struct SoleVoter(AtomicU8);

impl SoleVoter {
    const UNKNOWN: u8 = 0;
    const YES: u8 = 1;
    /// Another replica may have a vote. This is permanent: a proposal may take effect long after
    /// its caller has given up.
    const NOT_ANY_MORE: u8 = 2;

    fn is_certain(&self) -> bool {
        self.0.load(Ordering::SeqCst) == SoleVoter::YES
    }

    /// Notes that a round has found no other voter, unless another one may have a vote by now.
    fn confirm(&self) {
        let _possible = self.0.compare_exchange(
            SoleVoter::UNKNOWN,
            SoleVoter::YES,
            Ordering::SeqCst,
            Ordering::SeqCst,
        );
    }

    /// Notes that another replica may get a vote.
    fn end(&self) {
        self.0.store(SoleVoter::NOT_ANY_MORE, Ordering::SeqCst);
    }
}

impl ReadBarrier {
    /// Starts the barrier. `recovered_end` is the last index that the log had when the replica
    /// started.
    pub(crate) fn start(
        env: &Env,
        group: GroupId,
        raft: Raft,
        (log, recovered_end): (LogStore, Option<u64>),
        config: &RaftConfig,
        gate: Gate,
    ) -> ReadBarrier {
        let limit = config.waiting_reads;
        let (queue, reads) = mpsc::channel(limit);
        let sole_voter = Arc::new(SoleVoter::default());
        let barrier_task = BarrierTask {
            env: env.clone(),
            group,
            raft,
            log,
            recovered_end,
            reads,
            round_timeout: config.election_max,
            gate,
            sole_voter: sole_voter.clone(),
        };
        let task = env.spawn(barrier_task.run());
        ReadBarrier { queue, env: env.clone(), group, limit, sole_voter, _task: task }
    }

    /// Makes all reads wait for a quorum from now on. Call this before another replica may get a
    /// vote.
    pub(crate) fn require_quorum_rounds(&self) {
        self.sole_voter.end();
    }

    /// Whether another replica may have a vote.
    pub(crate) fn needs_rounds(&self) -> bool {
        !self.sole_voter.is_certain()
    }

    /// Waits for a round that begins after this call.
    pub(crate) async fn wait(&self, timeout: Duration) -> Result<(), ProposeError> {
        if !self.needs_rounds() {
            return Ok(());
        }

        let (release, released) = oneshot::channel();
        let unavailable = || {
            ProposeError::Failed(Error::Unavailable {
                what: group_name(self.group),
                reason: "this replica has stopped".into(),
                outcome: Outcome::NotApplied,
            })
        };
        self.queue.try_send(release).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => ProposeError::Failed(Error::Overloaded {
                what: format!("{} (reads)", group_name(self.group)),
                waiting: self.limit as u64,
                limit: self.limit as u64,
            }),
            mpsc::error::TrySendError::Closed(_) => unavailable(),
        })?;

        match self.env.timeout(timeout, released).await {
            Ok(Ok(result)) => result,
            Ok(Err(_dropped)) => Err(unavailable()),
            Err(_elapsed) => Err(ProposeError::Failed(Error::DeadlineExceeded {
                what: group_name(self.group),
                after: timeout,
                outcome: Outcome::NotApplied,
            })),
        }
    }
}

/// The task that runs the quorum rounds.
struct BarrierTask {
    env: Env,
    group: GroupId,
    raft: Raft,
    log: LogStore,
    /// The last index that the log had when the replica started; `None` once that is applied.
    recovered_end: Option<u64>,
    reads: mpsc::Receiver<ReadCaller>,
    round_timeout: Duration,
    gate: Gate,
    sole_voter: Arc<SoleVoter>,
}

impl BarrierTask {
    async fn run(mut self) {
        let mut was_shared = false;
        while let Some(first) = self.reads.recv().await {
            if was_shared {
                // More reads may be about to arrive, which can use the same round.
                task::yield_now().await;
            }
            let _open = self.gate.clone().read_owned().await;
            let mut callers = vec![first];
            while let Ok(next) = self.reads.try_recv() {
                callers.push(next);
            }
            was_shared = callers.len() > 1;

            let result = self.run_round().await;
            for caller in callers {
                let _gave_up = caller.send(result.clone());
            }
        }
    }

    /// Checks with a quorum that this replica leads, and waits until it has applied the commit
    /// index.
    async fn run_round(&mut self) -> Result<(), ProposeError> {
        if is_planted(PlantedBug::ReadWithoutMajority) && leads(&self.raft) {
            return Ok(());
        }
        let confirmed = self.env.timeout(self.round_timeout, async {
            self.raft.confirm_lead().await?;
            if is_planted(PlantedBug::LeaderAfterRestart) {
                return Ok(());
            }
            self.wait_for_recovered_log().await.map_err(RaftError::Fatal)
        });
        let reason = match confirmed.await {
            Ok(Ok(())) => {
                self.recovered_end = None;
                if self.has_the_only_vote() {
                    self.sole_voter.confirm();
                }
                return Ok(());
            }
            Ok(Err(RaftError::APIError(CheckIsLeaderError::ForwardToLeader(forward)))) => {
                let leader = forward.leader_node.map(|member| member.address());
                return Err(ProposeError::NotLeader(leader));
            }
            Ok(Err(RaftError::APIError(CheckIsLeaderError::QuorumNotEnough(_)))) => {
                NO_MAJORITY.into()
            }
            Ok(Err(RaftError::Fatal(error))) => reason_of(&error),
            Err(_elapsed) => format!("no quorum answered within {:?}", self.round_timeout),
        };
        Err(ProposeError::Failed(Error::Unavailable {
            what: group_name(self.group),
            reason,
            outcome: Outcome::NotApplied,
        }))
    }

    fn has_the_only_vote(&self) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow();
        metrics.membership_config.membership().voter_ids().eq([metrics.id])
    }

    /// Waits until the log that the replica started with is applied, except for entries that were
    /// removed since.
    async fn wait_for_recovered_log(&self) -> Result<(), Fatal<NodeId>> {
        let Some(index) = self.recovered_end.min(self.log.last_index()) else { return Ok(()) };
        let mut metrics = self.raft.metrics();
        let applied = metrics.wait_for(|it| it.last_applied.is_some_and(|id| id.index >= index));
        applied.await.map(|_metrics| ()).map_err(|_stopped| Fatal::Stopped)
    }
}
