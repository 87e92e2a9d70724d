//! Proves that a group gets a leader and keeps its writes when the longest log is on a replica
//! without a vote. The engine is called as release 0.1.2 calls it, whose leader removes itself.
//! Also proves that a replica of an earlier release stays without a vote.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ChangeMembers;
use tokio::sync::watch;

use crate::codec::wire;
use crate::env::{Env, SimDisk, Task};
use crate::raft::engine::Member;
use crate::raft::network::message::{RaftMessage, RaftReply, RaftRequest};
use crate::raft::{
    Group, GroupOptions, LogHome, Position, RaftConfig, StateError, StateMachine, refuse,
};
use crate::storage::{Snapshot, Store, WalOptions};
use crate::transport::in_process::Network;
use crate::transport::{BoxFuture, Handler, Message};
use crate::types::{Address, GroupId, NodeId};

const TIMEOUT: Duration = Duration::from_secs(15);
const LATENCY: Duration = Duration::from_millis(5);

/// The commands so far. No checkpoint is taken, so each start gets them from the log.
struct Commands(Vec<String>);

impl StateMachine for Commands {
    type Command = String;
    type Response = ();
    type View = Vec<String>;
    type Inspector = ();

    fn open(_trees: &Snapshot) -> Result<Commands, StateError> {
        Ok(Commands(Vec::new()))
    }

    fn apply(&mut self, _: &mut Store, _: Position, command: String) -> Result<(), StateError> {
        self.0.push(command);
        Ok(())
    }

    fn flush(&mut self, _trees: &mut Store) -> Result<(), StateError> {
        Ok(())
    }

    fn view(&self, _trees: &Store) -> Vec<String> {
        self.0.clone()
    }
}

/// Which messages do not arrive.
#[derive(Default)]
struct Losses {
    /// For some nodes, the last entry that they get.
    limits: BTreeMap<u64, u64>,
    /// The candidate whose requests for votes are lost.
    candidate: Option<NodeId>,
    /// The node whose status says that it lacks the newest level.
    older: Option<NodeId>,
}

struct Replica {
    group: Group<Commands>,
    home: LogHome,
    losses: watch::Receiver<Losses>,
}

impl Handler for Replica {
    fn handle(&self, message: Message) -> BoxFuture<'_, Bytes> {
        let RaftMessage { to, request } = wire::decode(&message.body).expect("decodes");
        let losses = self.losses.borrow();
        let is_lost = match request {
            RaftRequest::Append(append) => (append.entries.last().zip(losses.limits.get(&to.0)))
                .is_some_and(|(entry, limit)| entry.log_id.index > *limit),
            RaftRequest::Vote(vote) => vote.vote.leader_id.voted_for == losses.candidate,
            _ => false,
        };
        let is_older = losses.older == Some(to);
        Box::pin(async move {
            let reply =
                if is_lost { refuse("lost") } else { self.group.handle(&message.body).await };
            match wire::decode(&reply) {
                Ok(RaftReply::PeerStatus(mut peer_status)) if is_older => {
                    peer_status.level -= 1;
                    wire::encode(&RaftReply::PeerStatus(peer_status))
                }
                _ => reply,
            }
        })
    }
}

struct Nodes {
    env: Env,
    network: Network,
    losses: watch::Sender<Losses>,
    disks: BTreeMap<u64, SimDisk>,
    running: BTreeMap<u64, Arc<Replica>>,
}

fn address(node: u64) -> Address {
    Address::from(format!("node-{node}"))
}

impl Nodes {
    /// Starts a group in which node 1 leads and has acknowledged a write. The nodes of `new` that
    /// are not in `old` are learners.
    async fn found(old: &[u64], new: &[u64]) -> Nodes {
        let env = Env::simulated(4, SimDisk::volatile());
        let network = Network::new(env.clone());
        network.delay(LATENCY, LATENCY);
        let disks = old.iter().chain(new).map(|node| (*node, SimDisk::new())).collect();
        let losses = watch::Sender::default();
        let mut nodes = Nodes { env, network, losses, disks, running: BTreeMap::new() };
        for node in nodes.all() {
            nodes.start(node).await;
        }

        let voters = old.iter().map(|node| (NodeId(*node), address(*node))).collect();
        nodes.group(1).initialize(&voters).await.expect("founds");
        nodes.until("a leader", || nodes.group(1).leads()).await;
        nodes.group(1).propose(None, &"before".to_owned(), TIMEOUT).await.expect("writes");
        for node in new.iter().filter(|node| !old.contains(node)) {
            let member = Member::new(&address(*node));
            let raft = nodes.group(1).raft().library().expect("it has peers").clone();
            raft.add_learner(NodeId(*node), member, false).await.expect("adds");
        }
        let is_settled = || {
            let is_raised = nodes.group(1).level() == crate::raft::NEWEST_LEVEL;
            let matched = nodes.group(1).status().matched;
            is_raised && matched.values().all(|matched| matched.0 == nodes.end(1))
        };
        nodes.until("equal logs", is_settled).await;
        nodes
    }

    fn all(&self) -> Vec<u64> {
        self.disks.keys().copied().collect()
    }

    fn group(&self, node: u64) -> &Group<Commands> {
        &self.running[&node].group
    }

    fn end(&self, node: u64) -> u64 {
        self.group(node).status().last_log.0
    }

    fn leader(&self) -> Option<u64> {
        self.running.keys().copied().find(|node| self.group(*node).leads())
    }

    async fn start(&mut self, node: u64) {
        let env = self.env.with_disk(Arc::new(self.disks[&node].clone()));
        let home = LogHome::open(&env, Path::new("/data"), WalOptions::default()).await;
        let home = home.expect("opens");
        let config = RaftConfig::default();
        let options = GroupOptions { env, group: GroupId::METADATA, node: NodeId(node), config };
        let group = Group::start(options, &home, self.network.transport(address(node))).await;
        let losses = self.losses.subscribe();
        let replica = Arc::new(Replica { group: group.expect("starts"), home, losses });
        self.network.bind(address(node), replica.clone());
        self.running.insert(node, replica);
    }

    async fn crash(&mut self, nodes: &[u64]) {
        for node in nodes {
            self.network.unbind(&address(*node));
            self.disks[node].power_loss(*node);
        }
        for node in nodes {
            let replica = self.running.remove(node).expect("runs");
            replica.group.abandon().await;
            let _has_no_power = replica.home.close().await;
        }
    }

    async fn until(&self, what: &str, condition: impl Fn() -> bool) {
        let deadline = self.env.instant() + TIMEOUT;
        while !condition() {
            assert!(self.env.instant() < deadline, "{what}: not reached");
            self.env.sleep(LATENCY / 5).await;
        }
    }

    /// Lets node 1 write the joint configuration, and the final one as soon as that is committed.
    fn change_voters(&self, new: &[u64]) -> Task<()> {
        let raft = self.group(1).raft().library().expect("it has peers").clone();
        let change = ChangeMembers::ReplaceAllVoters(new.iter().copied().map(NodeId).collect());
        self.env.spawn(async move { drop(raft.change_membership(change, false).await) })
    }

    /// Lets node 1 remove itself. A write comes between its two entries. Only the nodes in
    /// `reached` get more than the first entry.
    async fn remove_leader(&self, new: &[u64], reached: &BTreeSet<u64>) {
        let joint = self.end(1) + 1;
        let others = self.all().into_iter().filter(|node| !reached.contains(node));
        self.losses.send_modify(|it| it.limits = others.map(|node| (node, joint)).collect());

        let _change = self.change_voters(new);
        self.until("the joint entry", || self.end(1) == joint).await;
        let leader = self.group(1).clone();
        let write = async move { drop(leader.propose(None, &"between".to_owned(), TIMEOUT).await) };
        let _write = self.env.spawn(write);
        let has_arrived = || reached.iter().chain([&1]).all(|node| self.end(*node) == joint + 2);
        self.until("the last entry", has_arrived).await;
    }

    /// Checks that a leader has all that was committed, and commits a new write.
    async fn check_recovery(mut self, committed: &[String], case: &str) {
        self.losses.send_modify(|losses| losses.limits.clear());
        self.until(case, || self.leader().is_some()).await;
        let leader = self.group(self.leader().expect("has just led"));
        leader.propose(None, &"after".to_owned(), TIMEOUT).await.expect(case);
        assert!(leader.state().starts_with(committed), "{case}: {:?}", leader.state());

        let running: Vec<u64> = self.running.keys().copied().collect();
        self.crash(&running).await;
    }
}

fn subsets(nodes: &[u64]) -> Vec<BTreeSet<u64>> {
    let subset = |mask: u32| {
        let chosen = nodes.iter().enumerate().filter(|(bit, _)| mask & (1 << *bit) != 0);
        chosen.map(|(_, node)| *node).collect()
    };
    (0..1 << nodes.len()).map(subset).collect()
}

#[tokio::test(start_paused = true)]
async fn a_group_recovers_whose_leader_has_removed_itself() {
    let changes: [(&[u64], &[u64]); 5] = [
        (&[1], &[2]),
        (&[1, 2], &[2]),
        (&[1, 2], &[2, 3]),
        (&[1, 2, 3], &[2, 3]),
        (&[1, 2, 3], &[2, 3, 4]),
    ];
    for (old, new) in changes {
        for reached in subsets(new) {
            for away in subsets(&[&[1][..], new].concat()) {
                let runs = |node: &&u64| !away.contains(*node);
                if [old, new].iter().any(|set| 2 * set.iter().filter(runs).count() <= set.len()) {
                    continue;
                }

                let mut nodes = Nodes::found(old, new).await;
                nodes.remove_leader(new, &reached).await;
                let committed = nodes.group(1).state();
                nodes.crash(&nodes.all()).await;
                for node in nodes.all().into_iter().filter(|node| !away.contains(node)) {
                    nodes.start(node).await;
                }
                let case = format!("{old:?} to {new:?}, known to {reached:?}, without {away:?}");
                nodes.check_recovery(&committed, &case).await;
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_successor_need_not_restart() {
    let mut nodes = Nodes::found(&[1], &[2]).await;
    nodes.remove_leader(&[2], &BTreeSet::new()).await;
    nodes.crash(&[1]).await;
    nodes.start(1).await;
    nodes.check_recovery(&["before".to_owned()], "a leader").await;
}

#[tokio::test(start_paused = true)]
async fn three_voters_do_without_a_removed_leader_that_never_stands() {
    let mut nodes = Nodes::found(&[1, 2, 3], &[2, 3, 4]).await;
    nodes.remove_leader(&[2, 3, 4], &BTreeSet::new()).await;
    nodes.crash(&nodes.all()).await;
    nodes.losses.send_modify(|losses| losses.candidate = Some(NodeId(1)));
    for node in nodes.all() {
        nodes.start(node).await;
    }
    nodes.check_recovery(&["before".to_owned()], "a leader").await;
}

/// The first leader alone has the joint entry. The next leader reaches only the learner.
#[tokio::test(start_paused = true)]
async fn a_group_recovers_whose_learner_has_the_longest_log() {
    let mut nodes = Nodes::found(&[1, 2, 3], &[1, 2, 4]).await;
    let end = nodes.end(1);
    nodes.losses.send_modify(|it| it.limits = [(2, end), (3, end), (4, end)].into());
    let _change = nodes.change_voters(&[1, 2, 4]);
    nodes.until("the joint entry", || nodes.end(1) > end).await;
    nodes.crash(&[1]).await;

    nodes.until("the second leader", || nodes.leader().is_some()).await;
    nodes.losses.send_modify(|it| it.limits = [(2, end), (3, end)].into());
    nodes.until("its entry", || nodes.end(4) > end).await;
    nodes.crash(&[nodes.leader().expect("leads")]).await;
    nodes.start(1).await;
    nodes.check_recovery(&["before".to_owned()], "a leader").await;
}

#[tokio::test(start_paused = true)]
async fn a_learner_gets_its_vote_only_when_it_understands_the_level() {
    let nodes = Nodes::found(&[1], &[1, 2]).await;
    let wanted = [1, 2].map(|node| (NodeId(node), address(node))).into();
    for (older, voters) in [(Some(NodeId(2)), 1), (None, 2)] {
        nodes.losses.send_modify(|losses| losses.older = older);
        for _ in 0..3 {
            nodes.group(1).reconfigure(&wanted, TIMEOUT).await.expect("leads");
        }
        assert_eq!(nodes.group(1).status().voters.len(), voters);
    }
    nodes.check_recovery(&["before".to_owned()], "a leader").await;
}
