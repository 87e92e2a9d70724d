//! `worker`, `master` and `shard`: change the members of the cluster and the placement of replicas.
//!
//! The masters store a change and then complete it by themselves. `worker drain` and `shard move`
//! ask them for its progress until it is complete:
//!
//! ```text
//! change ─► the masters store it ─► ask, show progress, wait ─► complete
//!                                    └─ Ctrl-C or a failure: the change is still in effect
//! ```
//!
//! **See also:** [`confirm`](crate::shell::confirm), which asks before a node is removed.

use std::time::Duration;

use psdb::internal::protocol::{ShardInfo, WorkerInfo, WorkerStatus};
use psdb::{Address, Client, Error, ShardId};

use super::{Done, Runner};
use crate::command::MemberChange;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::counted;

/// The time between two questions for the progress of a change.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// For how many of these intervals a move may lack a majority. The masters may still cancel it.
const BLOCKED_INTERVALS: u32 = 8;

impl Runner {
    pub(super) async fn change_members(&mut self, change: MemberChange) -> Done {
        match change {
            MemberChange::DrainWorker { worker, wait } => self.drain(&worker, wait).await,
            MemberChange::UndrainWorker { worker } => {
                self.client().drain_worker(&worker, false).await?;
                let text = format!("Worker '{worker}' may hold replicas again");
                self.output.answer("worker", &text, member("worker", &worker))
            }
            MemberChange::RemoveWorker { worker, .. } => {
                self.client().remove_worker(&worker).await?;
                let text = format!("Worker '{worker}' removed");
                self.output.answer("worker", &text, member("worker", &worker))
            }
            MemberChange::FinishUpgrade { .. } => {
                self.client().finish_upgrade().await?;
                let text = "The upgrade is finished; no node can go back any more";
                self.output.answer("upgrade", text, Vec::new())
            }
            MemberChange::AddMaster { master, address } => {
                self.client().add_master(&master, address.as_str().into()).await?;
                let text = format!("Master '{master}' added");
                let mut fields = member("master", &master);
                fields.push(("address", Json::text(address)));
                self.output.answer("master", &text, fields)
            }
            MemberChange::RemoveMaster { master, .. } => {
                self.client().remove_master(&master).await?;
                let text = format!("Master '{master}' removed; its name is used up");
                self.output.answer("master", &text, member("master", &master))
            }
            MemberChange::GrowCluster { shards, .. } => {
                self.output.progress("the workers start the new shards");
                let grown = self.client().grow_cluster(shards).await;
                self.output.clear_progress();
                grown?;
                let text = format!(
                    "The cluster has {}. Databases keep theirs until 'reshard'",
                    counted(shards.into(), "shards")
                );
                self.output.answer("shard", &text, vec![("shards", u64::from(shards).into())])
            }
            MemberChange::MoveShard { shard, from, to, wait } => {
                self.move_shard(ShardId(shard), &from, &to, wait).await
            }
            MemberChange::MoveLeader { shard, to } => {
                self.client().move_leader(shard.map(ShardId), &to).await?;
                let Some(shard) = shard else {
                    let text = format!("Master '{to}' leads the masters");
                    return self.output.answer("master", &text, member("master", &to));
                };
                let text = format!("Worker '{to}' leads shard {shard}");
                let fields = vec![("shard", u64::from(shard).into()), ("to", Json::text(&to))];
                self.output.answer("shard", &text, fields)
            }
        }
    }

    async fn drain(&mut self, worker: &str, wait: bool) -> Done {
        self.client().drain_worker(worker, true).await?;
        let mut drain = Drain::gather(&self.client(), worker).await.map_err(still_in_effect)?;
        let total = counted(drain.replicas, "replicas");
        let mut last_reported = None;

        while wait && !drain.is_complete() {
            if last_reported.is_none()
                && let Some(obstacle) = &drain.obstacle
            {
                self.output.note(obstacle);
            }
            if last_reported != Some(drain.replicas) {
                last_reported = Some(drain.replicas);
                let progress = format!("worker '{worker}': {} of {total} left", drain.replicas);
                self.output.detail(&progress);
                self.output.progress(&format!("{progress}; Ctrl-C stops only the waiting"));
            }
            tokio::time::sleep(PROGRESS_INTERVAL).await;
            drain = Drain::gather(&self.client(), worker).await.map_err(still_in_effect)?;
        }
        self.output.clear_progress();

        let text = if drain.is_complete() {
            format!("Worker '{worker}' holds no replicas; it is safe to stop")
        } else {
            format!("Worker '{worker}' is draining, {} left", counted(drain.replicas, "replicas"))
        };
        let mut fields = member("worker", worker);
        fields.push(("shards", drain.replicas.into()));
        fields.push(("safe_to_stop", Json::Bool(drain.is_complete())));
        self.output.answer("worker", &text, fields)
    }

    async fn move_shard(&mut self, shard: ShardId, from: &str, to: &str, wait: bool) -> Done {
        // Report a wrong name before the move begins.
        let workers = self.client().workers().await?;
        for name in [from, to] {
            find_worker(&workers, name)?;
        }

        self.client().move_shard(shard, from, to).await?;
        self.output.progress(&format!(
            "shard {shard} moves from '{from}' to '{to}'; Ctrl-C stops only the waiting"
        ));
        if wait {
            await_move(&self.client(), shard, from, to).await.map_err(still_in_effect)?;
        }
        self.output.clear_progress();

        let done = if wait { "moved" } else { "is moving" };
        let text = format!("Shard {shard} {done} from '{from}' to '{to}'");
        let fields = vec![
            ("shard", u64::from(shard.0).into()),
            ("from", Json::text(from)),
            ("to", Json::text(to)),
            ("moved", Json::Bool(wait)),
        ];
        self.output.answer("shard", &text, fields)
    }
}

/// The progress of a drain.
struct Drain {
    /// How many replicas the worker still has.
    replicas: u64,
    /// Whether a replica still moves to the worker. Such a move began before the drain.
    is_receiving: bool,
    /// Why the worker cannot become empty now.
    obstacle: Option<String>,
}

impl Drain {
    async fn gather(client: &Client, name: &str) -> psdb::Result<Drain> {
        let workers = client.workers().await?;
        let shards = client.shards().await?;
        let worker = find_worker(&workers, name)?;
        if !worker.draining {
            return Err(Error::NotReady {
                what: format!("draining worker '{name}'"),
                reason: "the drain was taken back by 'undrain'".to_owned(),
            });
        }

        let moves_here =
            |shard: &ShardInfo| shard.moving.as_ref().is_some_and(|m| m.1 == worker.address);
        Ok(Drain {
            replicas: worker.shards,
            is_receiving: shards.iter().any(moves_here),
            obstacle: obstacle(&workers, &shards, name),
        })
    }

    fn is_complete(&self) -> bool {
        self.replicas == 0 && !self.is_receiving
    }
}

/// Returns why the worker `leaving` cannot become empty now; `None` if it can.
fn obstacle(workers: &[WorkerInfo], shards: &[ShardInfo], leaving: &str) -> Option<String> {
    // A worker has at most one replica of a shard, so each replica needs a worker of its own.
    let can_receive = |worker: &&WorkerInfo| {
        worker.name != leaving && !worker.draining && worker.status != WorkerStatus::Dead
    };
    let others = workers.iter().filter(can_receive).count();
    let needed = shards.iter().map(|shard| shard.replicas.len()).max().unwrap_or(0);
    if others < needed {
        return Some(format!(
            "note: a shard has {} and needs as many workers, but the cluster has {others} without \
             '{leaving}': add one, or cancel the drain with 'worker undrain {leaving}'",
            counted(needed as u64, "replicas")
        ));
    }

    // If a shard has a replica on a dead worker, that one is replaced before another one moves.
    let address = &find_worker(workers, leaving).ok()?.address;
    let shares_a_shard = |worker: &&WorkerInfo| {
        let held = shards.iter().filter(|shard| shard.replicas.contains(&worker.address));
        held.into_iter().any(|shard| shard.replicas.contains(address))
    };
    let dead = workers.iter().filter(|worker| worker.status == WorkerStatus::Dead);
    let dead = dead.filter(|worker| worker.name != leaving).find(shares_a_shard)?;
    Some(format!(
        "note: worker '{}' is dead; shards that have a replica there and one on '{leaving}' wait \
         until it is back or replaced",
        dead.name
    ))
}

/// How far a move is.
enum Move {
    Done,
    Running,
    /// These workers are dead, and no majority is left without them.
    Blocked(Vec<String>),
}

/// Waits until a move is complete.
///
/// # Errors
///
/// [`Error::NotReady`] if the masters have cancelled the move; [`Error::Unavailable`] if it cannot
/// go on, because the shard has lost its majority.
async fn await_move(client: &Client, shard: ShardId, from: &str, to: &str) -> psdb::Result<()> {
    let mut blocked = 0;
    loop {
        match progress(client, shard, from, to).await? {
            Move::Done => return Ok(()),
            Move::Running => blocked = 0,
            Move::Blocked(_) if blocked < BLOCKED_INTERVALS => blocked += 1,
            Move::Blocked(dead) => {
                let dead = dead.join(" and ");
                let reason = format!(
                    "there is no answer from {dead}, so no majority of its replicas runs, and the \
                     move waits"
                );
                let (what, outcome) = (format!("shard {shard}"), psdb::Outcome::Unknown);
                return Err(Error::Unavailable { what, reason, outcome });
            }
        }
        tokio::time::sleep(PROGRESS_INTERVAL).await;
    }
}

async fn progress(client: &Client, shard: ShardId, from: &str, to: &str) -> psdb::Result<Move> {
    // Ask for the workers each time: one may have restarted with another address.
    let workers = client.workers().await?;
    let shards = client.shards().await?;
    let address = |name| find_worker(&workers, name).map(|worker| worker.address.clone());
    let source: Address = address(from)?;
    let target: Address = address(to)?;
    let missing = || Error::InvalidRequest { reason: format!("there is no shard {shard}") };
    let found = shards.iter().find(|info| info.shard == shard).ok_or_else(missing)?;

    if found.moving.as_ref().is_some_and(|(from, to)| *from == source && *to == target) {
        let is_needed =
            |worker: &&WorkerInfo| found.replicas.contains(&worker.address) || worker.name == to;
        let dead = workers.iter().filter(is_needed).filter(|it| it.status == WorkerStatus::Dead);
        // The shard needs a majority of its old replicas, and later of its new ones.
        let blocks = |without: &str| {
            2 * dead.clone().filter(|worker| worker.name != without).count() >= found.replicas.len()
        };
        if !(blocks(to) || blocks(from)) {
            return Ok(Move::Running);
        }
        return Ok(Move::Blocked(dead.map(|worker| format!("worker '{}'", worker.name)).collect()));
    }
    if found.replicas.contains(&target) && !found.replicas.contains(&source) {
        return Ok(Move::Done);
    }
    Err(Error::NotReady {
        what: format!("moving a replica of shard {shard} from '{from}' to '{to}'"),
        reason: format!(
            "the masters gave it up; is '{to}' alive and not draining, and are the shard's other \
             replicas there?"
        ),
    })
}

fn find_worker<'a>(workers: &'a [WorkerInfo], name: &str) -> psdb::Result<&'a WorkerInfo> {
    let missing = || Error::NodeNotFound { name: name.to_owned() };
    workers.iter().find(|worker| worker.name == name).ok_or_else(missing)
}

/// The failure of a question for progress. The change itself goes on.
fn still_in_effect(error: Error) -> Failure {
    let hint = "the change is still in effect; 'workers' and 'shards' show its progress";
    Failure::of_progress(error, hint)
}

/// The fields of an answer about one node.
fn member(role: &'static str, name: &str) -> Vec<(&'static str, Json)> {
    vec![(role, Json::text(name))]
}
