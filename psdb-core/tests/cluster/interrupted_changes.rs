//! Proves that a change of members ends with a leader and loses no write, wherever a power cut
//! interrupts it.
//!
//! ```text
//! each change ─► each of its log entries ─► each set of nodes that has got the entry: power cut
//!                    ─► each set that stays away, and leaves a majority of the old voters and of
//!                       the new ones: the others start, have all writes, and take a new one
//! ```
//! Of sets that differ only in the names of their nodes, one is tried. If no node stays away, the
//! change must also reach its end.
//!
//! Larger groups are tried with a seeded sample of the power cuts. `PSDB_ALL_CHANGES=1` tries all.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use psdb_core::env::{Env, SimDisk, Task};
use psdb_core::internal::raft::GroupStatus;
use psdb_core::{Client, Cluster, Error, ShardId};

use crate::TIMEOUT;

const SHARD: ShardId = ShardId(0);
/// How long a group may take to answer after its nodes have started.
const RECOVERY: Duration = Duration::from_secs(15);
/// How often the logs are looked at.
const STEP: Duration = Duration::from_millis(1);
/// With this bandwidth an entry is on its way for several steps.
const BYTES_PER_SECOND: u64 = 20_000;
/// The sample has all power cuts of the smallest group, and one in this many of the others.
const SAMPLE: u64 = 12;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    MoveReplica,
    AddMaster,
    RemoveMaster,
}

/// A change of a group whose nodes have the numbers 1 to `voters`. Number 1 leads.
#[derive(Clone, Copy, Debug)]
struct Change {
    kind: Kind,
    voters: u32,
    /// The number of the node that leaves.
    leaving: Option<u32>,
}

/// Which nodes get an entry, besides the one that writes it.
#[derive(Clone, Copy, Debug)]
struct Reach {
    leaving: bool,
    joining: bool,
    staying: usize,
}

/// What a power cut has left.
struct Ruin {
    cluster: Cluster,
    disks: BTreeMap<String, SimDisk>,
    /// Where the log of each node of the group ends.
    ends: BTreeMap<String, u64>,
    acknowledged: Vec<String>,
}

impl Change {
    fn name(self, number: u32) -> String {
        let role = if self.kind == Kind::MoveReplica { "worker" } else { "master" };
        format!("{role}-{number}")
    }

    fn leaving(self) -> Option<String> {
        self.leaving.map(|number| self.name(number))
    }

    fn joining(self) -> Option<String> {
        (self.kind != Kind::RemoveMaster).then(|| self.name(self.voters + 1))
    }

    fn old_voters(self) -> BTreeSet<String> {
        (1..=self.voters).map(|number| self.name(number)).collect()
    }

    fn new_voters(self) -> BTreeSet<String> {
        let staying = self.old_voters().into_iter();
        let staying = staying.filter(|node| Some(node) != self.leaving().as_ref());
        staying.chain(self.joining()).collect()
    }

    fn reaches(self) -> Vec<Reach> {
        let choices = |exists: bool| if exists { vec![false, true] } else { vec![false] };
        let staying = self.old_voters().intersection(&self.new_voters()).count();
        let mut reaches = Vec::new();
        for leaving in choices(self.leaving.is_some()) {
            for joining in choices(self.joining().is_some()) {
                reaches.extend((0..=staying).map(|staying| Reach { leaving, joining, staying }));
            }
        }
        reaches
    }

    async fn statuses(self, cluster: &Cluster) -> BTreeMap<String, GroupStatus> {
        match self.kind {
            Kind::MoveReplica => cluster.shard_status(SHARD).await,
            Kind::AddMaster | Kind::RemoveMaster => cluster.master_status().await,
        }
    }

    async fn ends(self, cluster: &Cluster) -> BTreeMap<String, u64> {
        let statuses = self.statuses(cluster).await.into_iter();
        statuses.map(|(node, status)| (node, status.last_log.0)).collect()
    }

    async fn start_cluster(self) -> Cluster {
        let (masters, workers) =
            if self.kind == Kind::MoveReplica { (1, self.voters) } else { (self.voters, 1) };
        let builder = Cluster::builder().masters(masters).workers(workers).replicas(workers);
        let cluster = builder.shards(1).seed(u64::from(self.voters)).start().await.expect("starts");
        let client = cluster.client();
        client.create_database("notes").await.expect("creates");
        cluster.settle(TIMEOUT).await.expect("settles");

        let shard = (self.kind == Kind::MoveReplica).then_some(SHARD);
        client.move_leader(shard, &self.name(1)).await.expect("moves");
        if shard.is_some() {
            let joining = self.name(self.voters + 1);
            cluster.add_worker(&joining).await.expect("starts");
            crate::eventually(&cluster, "the new worker", || async {
                client.workers().await.expect("answers").iter().any(|it| it.name == joining)
            })
            .await;
        }
        cluster
    }

    /// Orders the change, and waits for its end.
    async fn carry_out(self, cluster: Cluster) -> Result<(), Error> {
        let joining = self.name(self.voters + 1);
        match (self.kind, self.leaving()) {
            (Kind::MoveReplica, Some(leaving)) => {
                cluster.client().move_shard(SHARD, &leaving, &joining).await?;
                self.finish(&cluster, &cluster.client()).await
            }
            (Kind::AddMaster, _) => cluster.add_master(&joining).await,
            _ => self.finish(&cluster, &cluster.client()).await,
        }
    }

    /// Waits for the end of a move. A change of the masters is ordered again.
    async fn finish(self, cluster: &Cluster, client: &Client) -> Result<(), Error> {
        let joining = self.name(self.voters + 1);
        match (self.kind, self.leaving()) {
            (Kind::AddMaster, _) => client.add_master(&joining, joining.as_str().into()).await,
            (Kind::RemoveMaster, Some(leaving)) => client.remove_master(&leaving).await,
            _ => {
                while client.shards().await?[0].moving.is_some() {
                    cluster.env().sleep(Duration::from_millis(100)).await;
                }
                Ok(())
            }
        }
    }

    /// Returns the voters as the masters report them.
    async fn reported_voters(self, client: &Client) -> Result<BTreeSet<String>, Error> {
        Ok(if self.kind == Kind::MoveReplica {
            client.shards().await?[0].replicas.iter().map(ToString::to_string).collect()
        } else {
            client.masters().await?.iter().map(|master| master.address.to_string()).collect()
        })
    }

    /// Writes something with this name to the group.
    async fn write(self, client: &Client, name: &str) -> Result<(), Error> {
        if self.kind == Kind::MoveReplica {
            client.database("notes").insert_json(&format!(r#"{{"_id": "{name}"}}"#)).await?;
        } else {
            client.create_database(name).await?;
        }
        Ok(())
    }

    async fn has(self, client: &Client, name: &str) -> Result<bool, Error> {
        if self.kind == Kind::MoveReplica {
            let filter = format!("lambda d: d['_id'] == '{name}'");
            return Ok(client.database("notes").count(filter.as_str()).await?.count == 1);
        }
        match client.get_database(name).await {
            Err(error) if error.is_not_found() => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Cuts the power when the nodes of `reach` have the change's entry with this `number`. Returns
    /// `None` if the change has fewer entries.
    async fn interrupt(self, number: u64, reach: Reach) -> Option<Ruin> {
        let cluster = self.start_cluster().await;
        let env = cluster.env();
        let acknowledged = Arc::new(Mutex::new(vec!["before".to_owned()]));
        self.write(&cluster.client(), "before").await.expect("writes");
        cluster.settle(TIMEOUT).await.expect("settles");
        let index = self.ends(&cluster).await.into_values().max().expect("one runs") + number;

        cluster.limit_bandwidth(BYTES_PER_SECOND);
        let change = env.spawn(self.carry_out(cluster.clone()));
        let mut writes: Vec<Task<()>> = Vec::new();
        let mut voters = self.voters as usize;
        let deadline = env.instant() + TIMEOUT;
        let writer = loop {
            let statuses = self.statuses(&cluster).await;
            if let Some((node, _)) = statuses.iter().find(|(_, it)| it.last_log.0 >= index) {
                break node.clone();
            }
            if change.is_finished() {
                change.await.expect("runs").expect("the change succeeds");
                return None;
            }

            // A write follows each entry that changes the number of voters.
            let newest = statuses.values().max_by_key(|it| it.last_log).expect("one runs");
            if std::mem::replace(&mut voters, newest.voters.len()) != voters {
                let name = format!("during{}", writes.len());
                let (client, acknowledged) = (cluster.client(), acknowledged.clone());
                writes.push(env.spawn(async move {
                    if self.write(&client, &name).await.is_ok() {
                        acknowledged.lock().push(name);
                    }
                }));
            }
            assert!(env.instant() < deadline, "{self:?} does not end");
            env.sleep(STEP).await;
        };

        let ends = self.cut_power(&cluster, (&writer, index), reach).await;
        drop((change, writes));
        cluster.heal();
        let mut disks = BTreeMap::new();
        for node in cluster.nodes().await {
            disks.insert(node.name.clone(), cluster.backup(&node.name).await.expect("copies"));
        }
        let acknowledged = acknowledged.lock().clone();
        Some(Ruin { cluster, disks, ends, acknowledged })
    }

    /// Stops the nodes outside of `reach` while the entry at `index` is on its way from `writer`,
    /// and all others when it has arrived. Returns where the logs end.
    async fn cut_power(
        self,
        cluster: &Cluster,
        (writer, index): (&String, u64),
        reach: Reach,
    ) -> BTreeMap<String, u64> {
        let (old, new) = (self.old_voters(), self.new_voters());
        let staying = old.intersection(&new).filter(|node| *node != writer).take(reach.staying);
        let reached: BTreeSet<String> = (staying.chain([writer]).cloned())
            .chain(self.leaving().filter(|_| reach.leaving))
            .chain(self.joining().filter(|_| reach.joining))
            .collect();

        let mut ends = self.ends(cluster).await;
        for node in old.union(&new).filter(|node| !reached.contains(*node)) {
            assert!(ends.get(node) < Some(&index), "the entry has reached {node} too early");
            cluster.crash(node).await.expect("crashes");
        }
        // The entry that removes a node never reaches that node.
        for _ in 0..300 {
            ends.extend(self.ends(cluster).await);
            if reached.iter().all(|node| ends.get(node) >= Some(&index)) {
                break;
            }
            cluster.env().sleep(STEP).await;
        }
        cluster.crash_all().await;
        ends
    }

    /// Returns the sets of nodes that may stay away.
    fn absences(self, ruin: &Ruin) -> Vec<BTreeSet<String>> {
        let (old, new) = (self.old_voters(), self.new_voters());
        let nodes: Vec<&String> = old.union(&new).collect();
        let mut distinct = BTreeMap::new();
        for mask in 0..1_u32 << nodes.len() {
            let chosen = nodes.iter().enumerate().filter(|(bit, _)| mask & (1 << *bit) != 0);
            let away: BTreeSet<String> = chosen.map(|(_, node)| (*node).clone()).collect();
            let runs = |node: &&String| !away.contains(*node) && ruin.disks.contains_key(*node);
            if [&old, &new].iter().all(|set| 2 * set.iter().filter(runs).count() > set.len()) {
                let part = |node: &String| {
                    (old.contains(node), new.contains(node), ruin.ends.get(node).copied())
                };
                let mut parts: Vec<_> = away.iter().map(part).collect();
                parts.sort_unstable();
                distinct.entry(parts).or_insert(away);
            }
        }
        distinct.into_values().collect()
    }

    /// Starts all nodes but those that are `away` from what the power cut has left.
    async fn recover(self, ruin: &Ruin, away: &BTreeSet<String>) -> Result<(), String> {
        let cluster = &ruin.cluster;
        // No message of an earlier run may arrive.
        cluster.env().sleep(TIMEOUT).await;
        for (node, disk) in ruin.disks.iter().filter(|(node, _)| !away.contains(*node)) {
            cluster.restore(node, disk).await.expect("restores");
            cluster.restart(node).await.map_err(|error| format!("{node}: {error}"))?;
        }

        let client = cluster.new_client().with_timeout(RECOVERY);
        self.write(&client, "after").await.map_err(|error| format!("no leader: {error}"))?;
        for name in &ruin.acknowledged {
            if !self.has(&client, name).await.map_err(|error| error.to_string())? {
                return Err(format!("the write '{name}' is lost"));
            }
        }

        if away.is_empty() {
            let finished = cluster.env().timeout(TIMEOUT, self.finish(cluster, &client)).await;
            finished.map_err(|_| "the change does not end")?.map_err(|error| error.to_string())?;
            let voters = self.reported_voters(&client).await.map_err(|error| error.to_string())?;
            if voters != self.new_voters() {
                return Err(format!("the change ends with {voters:?}"));
            }
        }
        Ok(())
    }
}

/// Tries the change for groups of several sizes.
async fn interrupt_everywhere(kind: Kind, sizes: &[u32], leaving: &[Option<u32>]) {
    let tries_all = std::env::var_os("PSDB_ALL_CHANGES").is_some();
    let dice = Env::simulated(51, SimDisk::volatile());
    let mut starts = 0;
    let mut failures = Vec::new();
    let changes = sizes.iter().flat_map(|&voters| {
        let possible = leaving.iter().filter(move |leaving| **leaving <= Some(voters));
        possible.map(move |&leaving| Change { kind, voters, leaving })
    });

    for change in changes {
        let is_smallest = change.voters == sizes[0];
        for reach in change.reaches() {
            for number in 1.. {
                if !tries_all && !is_smallest && dice.random_below(SAMPLE) != 0 {
                    continue;
                }
                let Some(ruin) = change.interrupt(number, reach).await else { break };
                for away in change.absences(&ruin) {
                    starts += 1;
                    if let Err(failure) = change.recover(&ruin, &away).await {
                        let ends = &ruin.ends;
                        failures.push(format!(
                            "{change:?}, entry {number}, logs {ends:?}, without {away:?}: {failure}"
                        ));
                    }
                    ruin.cluster.crash_all().await;
                }
            }
        }
    }
    println!("{kind:?}: {starts} starts");
    assert!(starts > 0, "no change was interrupted");
    assert!(failures.is_empty(), "{} of {starts} fail:\n{}", failures.len(), failures.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn a_move_of_a_replica_ends_with_a_leader() {
    interrupt_everywhere(Kind::MoveReplica, &[1, 2, 3, 5], &[Some(1), Some(2)]).await;
}

#[tokio::test(start_paused = true)]
async fn adding_a_master_ends_with_a_leader() {
    interrupt_everywhere(Kind::AddMaster, &[1, 2, 3, 5], &[None]).await;
}

/// To replace the only master or one of three, an operator removes one of two or of four.
#[tokio::test(start_paused = true)]
async fn removing_a_master_ends_with_a_leader() {
    interrupt_everywhere(Kind::RemoveMaster, &[2, 3, 4, 5], &[Some(1), Some(2)]).await;
}
