//! Collects the problems of nodes for the command `status`.
//!
//! Every few seconds each worker reports its problems and its clock to the leading master. What the
//! leader knows of the other masters comes from their group (`Group::peer_statuses`). Nothing of
//! this is replicated, since a new leader gets the same reports soon.
//!
//! The leader also compares the clocks (`env::wall_clock`), and permits new rules for applying
//! entries when all workers understand them (`raft::state::level`).
//!
//! **See also:** `master/health.rs`, which decides which workers are alive.

use std::time::Duration;

use futures_util::future::join3;

use super::Core;
use crate::env::Instant;
use crate::env::wall_clock::{is_wrong, usual};
use crate::metadata::Metadata;
use crate::protocol::{
    Condition, FilesCheck, Finding, NodeCheck, NodeProblem, Symptom, WorkerStatus,
};
use crate::raft::{BASE_LEVEL, LogHome, check_storage};
use crate::sorted::{Sort as _, SortedMap};
use crate::types::NodeId;

/// After this time a worker's report is forgotten.
const REPORT_LIFETIME: Duration = Duration::from_secs(15);

/// The last report of each worker, by the worker's name.
pub(super) type Conditions = SortedMap<String, Report>;

/// What a worker has reported.
#[derive(Debug)]
pub(super) struct Report {
    /// When it arrived.
    at: Instant,
    /// How far the worker's clock is ahead of this master's.
    ahead_millis: i64,
    problems: Vec<String>,
    /// The highest level of a group that the worker understands.
    level: u32,
}

impl Core {
    /// Notes what a worker reports of itself.
    pub(super) fn note_condition(&self, condition: Condition, metadata: &Metadata) {
        let at = self.env.instant();
        let now = self.env.now();
        let ahead_millis = condition.time.0.wrapping_sub(now.0) as i64;
        let Condition { name, problems, level, .. } = condition;
        let report = Report { at, ahead_millis, problems, level };

        let mut conditions = self.conditions.lock();
        conditions.retain(|_, known| at.elapsed_since(known.at) < REPORT_LIFETIME);
        conditions.insert(name, report);
        drop(conditions);
        self.permit_common_level(metadata);
    }

    /// Permits the highest level that all workers understand.
    pub(super) fn permit_common_level(&self, metadata: &Metadata) {
        // A worker that is down counts, too: it has to understand the entries that it gets when it
        // is back. One that runs reports in a moment.
        let levels = metadata.workers().map(|worker| {
            let assumed = if worker.status == WorkerStatus::Alive { 0 } else { BASE_LEVEL };
            self.reported_level(&worker.name).unwrap_or(assumed)
        });
        if let Some(common) = levels.min() {
            self.permitted.allow_only(common.max(self.group.level()));
        }
    }

    /// The highest level that a worker understands, if it has reported that.
    pub(super) fn reported_level(&self, worker: &str) -> Option<u32> {
        self.conditions.lock().get(worker).map(|report| report.level)
    }

    /// Checks this master for a client that waits for `timeout`.
    pub(super) async fn check(&self, home: &LogHome, timeout: Duration) -> NodeCheck {
        let time = NodeCheck::time_within(timeout);
        let measured = FilesCheck::of(&self.directory, time);
        let (storage, replica, (files, keys)) =
            join3(check_storage(home, time), self.group.check(time), measured).await;
        let full = self.group.is_disk_full().then(disk_full);
        let problems = storage.or(keys).into_iter().chain(full).chain(self.repairs.findings());
        let problems = problems.map(String::from).collect();
        NodeCheck { name: self.options.name.clone(), replicas: vec![replica], problems, files }
    }

    /// The problems of all nodes, sorted by node.
    pub(super) async fn problems(&self) -> Vec<NodeProblem> {
        let mut damaged = self.group.findings_of_peers().await;
        let own = self.repairs.finding(self.group.id());
        damaged.extend(own.map(|finding| (self.group.node(), finding.into())));
        let (now, metadata) = (self.env.instant(), self.group.state());

        // How far each node's clock is ahead of this master's.
        let names = self.admission.names();
        let masters = self
            .group
            .peer_statuses()
            .into_iter()
            .filter_map(|(node, known)| Some((names.get(&node)?.clone(), known.ahead_millis)));
        let mut clocks: SortedMap<String, i64> = masters.collect();
        clocks.insert(self.options.name.clone(), 0);

        let peer_statuses =
            self.group.peer_statuses().into_iter().filter(|(_, it)| it.peer_status.is_full);
        let own = self.group.is_disk_full().then_some(&self.options.name);
        let full = peer_statuses.filter_map(|(node, _)| names.get(&node)).chain(own);
        let problem = String::from(disk_full());
        let mut problems: Vec<_> =
            full.map(|node| NodeProblem { node: node.clone(), problem: problem.clone() }).collect();
        for (name, report) in &*self.conditions.lock() {
            // A worker that the masters refuse sends reports, too.
            let is_member = metadata.worker(NodeId::from_name(name)).is_some();
            if is_member && now.elapsed_since(report.at) < REPORT_LIFETIME {
                clocks.insert(name.clone(), report.ahead_millis);
                let is_old = report.level < self.group.level();
                let old = is_old.then(|| Symptom::OldRelease.finding("the cluster needs").into());
                let reported = report.problems.iter().cloned().chain(old);
                problems
                    .extend(reported.map(|problem| NodeProblem { node: name.clone(), problem }));
            }
        }
        let named =
            |(node, problem)| Some(NodeProblem { node: names.get(&node)?.clone(), problem });
        problems.extend(damaged.into_iter().filter_map(named));
        problems.extend(self.older_members());
        problems.extend(wrong_clocks(&clocks));
        problems.extend(too_few_replicas(&metadata));
        let lost = metadata.workers().filter(|it| metadata.check_not_lost(&it.name).is_err());
        problems.extend(lost.map(|worker| NodeProblem {
            node: worker.name.clone(),
            problem: Symptom::GivenUp.finding("in a recovery, and cannot return").into(),
        }));
        // The master and the worker of one node may report the same.
        problems.dedup();
        problems.sort_small_by(|a, b| a.node.cmp(&b.node));
        problems
    }
}

/// The shards that have not got all their replicas back after a recovery, by their first worker.
fn too_few_replicas(metadata: &Metadata) -> Vec<NodeProblem> {
    let mut short: SortedMap<&str, Vec<String>> = SortedMap::new();
    for (shard, placement) in &metadata.map().shards {
        let first = placement.replicas.keys().next().and_then(|node| metadata.worker(*node));
        if let Some(worker) = first.filter(|_| metadata.lacks_replicas(placement)) {
            short.entry(&worker.name).or_default().push(shard.to_string());
        }
    }
    let problem = |(worker, shards): (&str, Vec<String>)| {
        let finding = Symptom::TooFewReplicas.finding(format!("(shards {})", shards.join(", ")));
        NodeProblem { node: worker.to_owned(), problem: finding.into() }
    };
    short.into_iter().map(problem).collect()
}

fn disk_full() -> Finding {
    Symptom::DiskFull.finding("and has little room for the metadata")
}

/// The nodes whose clocks differ from most others.
fn wrong_clocks(clocks: &SortedMap<String, i64>) -> Vec<NodeProblem> {
    let usual = usual(clocks.values().copied().collect());
    let wrong = clocks.iter().filter(|(_, ahead)| is_wrong(*ahead - usual));
    wrong
        .map(|(node, ahead)| {
            let seconds = ahead.abs_diff(usual) / 1_000;
            let side = if *ahead > usual { "ahead of" } else { "behind" };
            let problem =
                Symptom::WrongClock.finding(format!("{seconds} s {side} the others: set it right"));
            NodeProblem { node: node.clone(), problem: problem.into() }
        })
        .collect()
}

#[cfg(test)]
mod tests {
    //! Proves that a clock counts as wrong when it differs from most others.

    use super::*;

    fn wrong(clocks: &[(&str, i64)]) -> Vec<String> {
        let clocks = clocks.iter().map(|(name, ahead)| ((*name).to_owned(), *ahead)).collect();
        wrong_clocks(&clocks).into_iter().map(|p| format!("{}: {}", p.node, p.problem)).collect()
    }

    #[test]
    fn the_odd_clock_is_named() {
        assert!(wrong(&[("a", 0), ("b", 4_000), ("c", -900)]).is_empty());
        assert_eq!(
            wrong(&[("a", 0), ("b", 3_600_000), ("c", 0)]),
            ["b: its clock is 3600 s ahead of the others: set it right"]
        );
        // The leader's own clock differs from all others.
        assert_eq!(
            wrong(&[("a", 0), ("b", 7_000), ("c", 7_100)]),
            ["a: its clock is 7 s behind the others: set it right"]
        );
    }
}
