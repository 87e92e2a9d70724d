//! Proves which replicas move, by golden scripts, and that plans keep their bounds for any cluster.
//!
//! ```text
//! workers NAME[@ZONE][*CAPACITY][MARKS] ...  ! = may not hold replicas, ? = suspect, ~ = dead,
//!                                            + = has just joined
//! shard N NAME,NAME ... [FROM>TO]           where its replicas are, and which one moves
//! bytes N=MEBIBYTES ...                     how much data shards have
//! plan                                      prints the moves, applies them
//! next                                      prints the moves to begin now, begins them
//! courses                                   prints how the moves under way go on
//! leads N=NAME ...                          prints the next hand-over
//! counts                                    how many replicas each worker holds
//! ```

use std::collections::BTreeMap;
use std::fmt::Write as _;

use proptest::prelude::*;

use super::*;
use crate::master::placement::place_shards;
use crate::sharding::Move;
use crate::types::{Address, Epoch};

#[derive(Default)]
struct Script {
    names: BTreeMap<NodeId, String>,
    workers: BTreeMap<NodeId, Seat>,
    absence: Absence,
    shards: BTreeMap<ShardId, Placement>,
    bytes: SortedMap<ShardId, u64>,
}

const MARKS: [char; 4] = ['!', '?', '~', '+'];

fn seat(word: &str) -> (String, Seat) {
    let usable = !word.contains('!');
    let word = word.trim_end_matches(MARKS);
    let (word, capacity) = word.split_once('*').unwrap_or((word, "1"));
    let (name, zone) = word.split_once('@').map_or((word, None), |(n, z)| (n, Some(z.to_owned())));
    let traits = WorkerTraits { zone, capacity: capacity.parse().unwrap() };
    (name.to_owned(), Seat { traits, usable })
}

impl Script {
    fn run(&mut self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').collect();
        let mut out = String::new();
        match words[..] {
            ["workers", ..] => {
                self.workers.clear();
                self.absence = Absence::default();
                for word in &words[1..] {
                    let (name, seat) = seat(word);
                    let node = NodeId::from_name(&name);
                    self.names.insert(node, name);
                    self.workers.insert(node, seat);
                    let Absence { suspect, dead, new, .. } = &mut self.absence;
                    for (mark, absent) in [('?', suspect), ('~', dead), ('+', new)] {
                        absent.extend(word.contains(mark).then_some(node));
                    }
                }
            }
            ["shard", number, names, ..] => {
                let replicas = names
                    .split(',')
                    .map(|name| (NodeId::from_name(name), Address::from(name)))
                    .collect();
                let shard = ShardId(number.parse().unwrap());
                let mut placement = Placement::founded(replicas);
                if let Some((from, to)) = words.get(3).and_then(|word| word.split_once('>')) {
                    begin(&mut placement, NodeId::from_name(from), NodeId::from_name(to));
                }
                self.shards.insert(shard, placement);
            }
            ["bytes", ..] => {
                for word in &words[1..] {
                    let (shard, mebibytes) = word.split_once('=').unwrap();
                    let bytes = mebibytes.parse::<u64>().unwrap() << 20;
                    self.bytes.insert(ShardId(shard.parse().unwrap()), bytes);
                }
            }
            ["next"] => {
                let Script { workers, absence, shards, bytes, .. } = self;
                for planned in next_moves(workers, absence, shards, bytes) {
                    writeln!(out, "{}", self.describe(planned)).unwrap();
                    let placement = self.shards.get_mut(&planned.shard).unwrap();
                    begin(placement, planned.from, planned.to);
                }
            }
            ["courses"] => {
                for (shard, placement) in &self.shards {
                    let Some(moving) = &placement.moving else { continue };
                    let way = (moving.from, moving.to);
                    let course = course(&self.workers, &self.absence, (*shard, placement), way);
                    writeln!(out, "shard {shard}: {course:?}").unwrap();
                }
            }
            ["plan"] => {
                for planned in self.plan() {
                    writeln!(out, "{}", self.describe(planned)).unwrap();
                    apply(&mut self.shards, planned);
                }
                let again = self.plan();
                assert!(again.is_empty(), "planning again moves more: {again:?}");
            }
            ["leads", ..] => {
                let leaders = words[1..]
                    .iter()
                    .map(|word| {
                        let (shard, name) = word.split_once('=').unwrap();
                        (ShardId(shard.parse().unwrap()), NodeId::from_name(name))
                    })
                    .collect();
                match next_hand_over(&leaders, &self.shards, &self.workers) {
                    Some((shard, from, to)) => {
                        let from = &self.names[&from];
                        let to = &self.names[&to];
                        writeln!(out, "shard {shard}: {from} => {to}").unwrap();
                    }
                    None => writeln!(out, "even").unwrap(),
                }
            }
            ["counts"] => {
                for (node, held) in counts(&self.workers, &self.shards) {
                    let stored = stored(node, &self.shards, &self.bytes) >> 20;
                    let stored =
                        if stored == 0 { String::new() } else { format!(", {stored} MiB") };
                    writeln!(out, "{}: {held}{stored}", self.names[&node]).unwrap();
                }
            }
            _ => panic!("what is {line}?"),
        }
        out
    }

    fn plan(&self) -> Vec<PlannedMove> {
        plan_with_absence(&self.workers, &self.absence, &self.shards, &self.bytes)
    }

    fn describe(&self, planned: PlannedMove) -> String {
        let PlannedMove { shard, from, to, reason } = planned;
        format!("shard {shard}: {} -> {} ({reason:?})", self.names[&from], self.names[&to])
    }
}

fn begin(placement: &mut Placement, from: NodeId, to: NodeId) {
    let address = Address::from(to.to_string());
    placement.moving = Some(Move { from, to, address, birth: Epoch(1) });
}

fn apply(shards: &mut BTreeMap<ShardId, Placement>, planned: PlannedMove) {
    let placement = shards.get_mut(&planned.shard).unwrap();
    placement.replicas.remove(&planned.from).unwrap();
    let address = Address::from(planned.to.to_string());
    assert!(placement.replicas.insert(planned.to, address).is_none(), "two on one worker");
    placement.births.insert(planned.to, Epoch(1));
}

fn counts(
    workers: &BTreeMap<NodeId, Seat>,
    shards: &BTreeMap<ShardId, Placement>,
) -> BTreeMap<NodeId, usize> {
    let count = |node: &NodeId| shards.values().filter(|p| p.replicas.contains_key(node)).count();
    workers.keys().map(|node| (*node, count(node))).collect()
}

/// How many bytes a worker holds.
fn stored(
    node: NodeId,
    shards: &BTreeMap<ShardId, Placement>,
    bytes: &SortedMap<ShardId, u64>,
) -> u64 {
    let held = shards.iter().filter(|(_, placement)| placement.replicas.contains_key(&node));
    held.filter_map(|(shard, _)| bytes.get(shard)).sum()
}

#[test]
fn scripts_give_their_output() {
    psdb_golden::run_scripts("master/testscripts/rebalance", |commands| {
        let mut script = Script::default();
        commands.iter().map(|line| script.run(line)).collect()
    });
}

fn founded(
    count: u64,
    shards: u32,
    replicas: usize,
) -> (BTreeMap<NodeId, Seat>, BTreeMap<ShardId, Placement>) {
    let seat = Seat { traits: WorkerTraits::default(), usable: true };
    let nodes: Vec<_> = (0..count).map(|n| NodeId::from_name(&format!("worker-{n}"))).collect();
    let workers: Vec<_> =
        nodes.iter().map(|node| (*node, Address::from(node.to_string()))).collect();
    let mut placed = place_shards(shards, replicas, &workers, RingSpec::default()).unwrap();
    let seats = nodes.into_iter().map(|node| (node, seat.clone())).collect();
    // As the masters do when they found a cluster.
    for planned in plan_moves(&seats, &placed) {
        apply(&mut placed, planned);
    }
    (seats, placed)
}

proptest! {
    /// Adding one worker to N moves at most 1.5/(N+1) of the replicas, and no worker ends above
    /// ceil(1.25 x its fair share).
    #[test]
    fn a_joining_worker_takes_its_share_and_little_moves(
        count in 3_u64..12, shards in 4_u32..64, replicas in 1_usize..=3,
    ) {
        // With hardly more replicas than workers the two bounds contradict each other.
        prop_assume!(u64::from(shards) * replicas as u64 >= 3 * (count + 1));
        let (mut workers, mut placed) = founded(count, shards, replicas);
        prop_assert_eq!(plan_moves(&workers, &placed), vec![]);
        let newcomer = NodeId::from_name("newcomer");
        workers.insert(newcomer, Seat { traits: WorkerTraits::default(), usable: true });
        let moves = plan_moves(&workers, &placed);
        let all = f64::from(shards) * replicas as f64;
        let moved = moves.len() as f64;
        prop_assert!(moved <= 1.5 / (count + 1) as f64 * all, "{moved} of {all}");
        for planned in &moves {
            apply(&mut placed, *planned);
        }
        let most = *counts(&workers, &placed).values().max().unwrap();
        prop_assert!(most as f64 <= (1.25 * all / (count + 1) as f64).ceil());
        let share = (0.75 * all / (count + 1) as f64).floor() as usize;
        prop_assert!(counts(&workers, &placed)[&newcomer] >= share);
        prop_assert_eq!(plan_moves(&workers, &placed), vec![]);
    }

    /// Whatever the shards weigh: the data is spread better than before, the numbers of replicas
    /// keep their bounds, and the plan leaves nothing to do.
    #[test]
    fn data_is_levelled(
        count in 3_u64..8, replicas in 1_usize..=3,
        sizes in proptest::collection::vec(0_u64..4_000, 4..40),
    ) {
        let shards = sizes.len() as u32;
        prop_assume!(u64::from(shards) * replicas as u64 >= 3 * count);
        let (workers, mut placed) = founded(count, shards, replicas);
        let bytes: SortedMap<ShardId, u64> =
            (0..).map(ShardId).zip(sizes.iter().map(|mebibytes| mebibytes << 20)).collect();
        let fullest_first = |placed: &BTreeMap<ShardId, Placement>| {
            let stored = workers.keys().map(|node| stored(*node, placed, &bytes));
            let mut stored: Vec<u64> = stored.collect();
            stored.sort_by_key(|bytes| std::cmp::Reverse(*bytes));
            stored
        };

        let before = fullest_first(&placed);
        let plan = |placed: &BTreeMap<ShardId, Placement>| {
            plan_with_absence(&workers, &Absence::default(), placed, &bytes)
        };
        let moves = plan(&placed);
        for planned in &moves {
            apply(&mut placed, *planned);
        }
        let after = fullest_first(&placed);
        prop_assert!(moves.is_empty() || after < before, "{:?} after {:?}", after, before);

        let all = f64::from(shards) * replicas as f64 / count as f64;
        for held in counts(&workers, &placed).into_values() {
            prop_assert!(held as f64 <= (1.25 * all).ceil() && held as f64 >= (0.75 * all).floor());
        }
        prop_assert_eq!(plan(&placed), vec![]);
    }

    /// All replicas move off a worker that leaves, and no others do, as far as balance allows.
    #[test]
    fn a_leaving_worker_is_emptied(
        count in 4_u64..12, shards in 4_u32..64, replicas in 1_usize..=3, leaver in 0_u64..4,
    ) {
        let (mut workers, mut placed) = founded(count, shards, replicas);
        let leaver = NodeId::from_name(&format!("worker-{leaver}"));
        workers.get_mut(&leaver).unwrap().usable = false;
        let moves = plan_moves(&workers, &placed);
        for planned in &moves {
            apply(&mut placed, *planned);
        }
        prop_assert_eq!(counts(&workers, &placed)[&leaver], 0);
        prop_assert!(placed.values().all(|p| p.replicas.len() == replicas));
        let all = f64::from(shards) * replicas as f64;
        let most = *counts(&workers, &placed).values().max().unwrap();
        prop_assert!(most as f64 <= (1.25 * all / (count - 1) as f64).ceil());
        prop_assert_eq!(plan_moves(&workers, &placed), vec![]);
    }

    /// With as many zones as replicas and room in each, every shard has a replica in every zone.
    #[test]
    fn replicas_part_over_zones(per_zone in 1_u64..4, shards in 1_u32..32) {
        let (_, mut placed) = founded(3 * per_zone, shards, 3);
        let nodes = (0..3 * per_zone).map(|n| (n, NodeId::from_name(&format!("worker-{n}"))));
        let workers: BTreeMap<_, _> = nodes
            .map(|(n, node)| {
                let traits = WorkerTraits { zone: Some(format!("z{}", n % 3)), capacity: 1 };
                (node, Seat { traits, usable: true })
            })
            .collect();
        for _ in 0..100 {
            let moves = plan_moves(&workers, &placed);
            if moves.is_empty() {
                break;
            }
            for planned in moves {
                apply(&mut placed, planned);
            }
        }
        for (shard, placement) in &placed {
            let zones: BTreeSet<_> =
                placement.replicas.keys().map(|node| workers[node].traits.zone.clone()).collect();
            prop_assert_eq!(zones.len(), 3, "shard {} on {:?}", shard, placement.replicas);
        }
    }

    /// Whichever replicas and workers are missing: a replica that runs moves only if all others of
    /// its shard run. None moves to a worker that does not answer or has just joined. A move that
    /// begins is not cancelled at once. A shard that can be repaired is repaired, and no other move
    /// delays that.
    #[test]
    fn a_shard_that_lacks_a_member_is_repaired_and_not_touched_otherwise(
        count in 3_u64..9, shards in 1_u32..32, replicas in 1_usize..=5,
        health in proptest::collection::vec(0_u8..12, 9), broken in 0_u32..32,
    ) {
        prop_assume!(replicas as u64 <= count);
        let (mut workers, placed) = founded(count, shards, replicas);
        let mut absence = Absence::default();
        for ((node, seat), health) in workers.iter_mut().zip(health) {
            match health {
                0 => drop(absence.suspect.insert(*node)),
                1 => drop(absence.dead.insert(*node)),
                2 => {
                    absence.dead.insert(*node);
                    seat.usable = false;
                }
                3 => seat.usable = false,
                4 => drop(absence.new.insert(*node)),
                _ => {}
            }
        }
        if let Some(placement) = placed.get(&ShardId(broken)) {
            let first = placement.replicas.keys().next().expect("it has one");
            absence.unusable.insert((ShardId(broken), *first));
        }

        let next = next_moves(&workers, &absence, &placed, &SortedMap::new());
        for PlannedMove { shard, from, to, .. } in &next {
            let holders = &placed[shard].replicas;
            prop_assert!(absence.answers(*to) && !absence.new.contains(to) && workers[to].usable);
            let whole = holders.keys().all(|node| absence.runs(*shard, *node));
            prop_assert!(whole || !absence.runs(*shard, *from), "{from} of {shard} runs");
            let course = course(&workers, &absence, (*shard, &placed[shard]), (*from, *to));
            prop_assert_eq!(course, Course::Onward);
        }

        let can_take = |node: &NodeId| {
            workers[node].usable && absence.answers(*node) && !absence.new.contains(node)
        };
        let wanting = placed.iter().filter(|(shard, placement)| {
            let holders = &placement.replicas;
            holders.keys().any(|node| !workers[node].usable && absence.is_lost(**shard, *node))
                && absence.leaves_majority(**shard, holders.keys())
                && workers.keys().any(|node| !holders.contains_key(node) && can_take(node))
        });
        let repairs = next.iter().filter(|planned| absence.is_lost(planned.shard, planned.from));
        prop_assert_eq!(repairs.count(), wanting.count().min(MOVES_AT_ONCE));
    }
}
