//! Checks whether transactions are strictly serializable: whether each took effect at one moment
//! between its start and its end.
//!
//! Three things are judged beyond [`super::check`]:
//!
//! - **Real time.** A run that began after another one ended must be after it. Record a plain read
//!   or write as a run of its own.
//! - **Runs that did not commit.** They too must have read one state, which existed while they ran.
//! - **Filters.** For each version that matches a filter and was not found, the run was before its
//!   writer, or after the one that replaced it. When the other links exclude one of the two, the
//!   other becomes a link. That is repeated until nothing more follows.
//!
//! To delete an id and insert it again, give each of its documents a key of its own, and record a
//! deletion as the write of a value that no filter matches. A read that finds no document is then a
//! [`Search`] for that id.
//!
//! Every anomaly that is reported is real. One that only shows when several open choices about
//! filters are tried together is not found.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug};

use super::graph::{Graph, Link};
use super::versions::{OutsideRead, Readers, Version, Versions};
use super::{End, Transaction};

/// One attempt of a transaction, or a plain read or write. `F` describes a filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Run<K, V, F> {
    /// What it read and wrote by key, and how it ended.
    pub transaction: Transaction<K, V>,
    /// Its queries.
    pub searches: Vec<Search<K, F>>,
    /// A moment before its first request. Moments are numbers that grow with real time.
    pub began: u64,
    /// A moment after its last answer. It has no meaning if the outcome is unknown.
    pub ended: u64,
}

/// A query and its result. Record the contents that it returned as reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search<K, F> {
    /// What it asked for.
    pub filter: F,
    /// All keys that it found. Keys that the same run writes are not judged.
    pub found: Vec<K>,
}

/// What kind of contradiction was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// A list has a value twice that was appended once.
    AppliedTwice,
    /// A read that no order explains at all; see [`super::Kind::Impossible`].
    Impossible,
    /// Aborted read: a write was read although it was reported as not applied.
    G1a,
    /// Intermediate read: a run has read what another one replaced before it committed.
    G1b,
    /// Two transactions have read the same version, and both have replaced it.
    LostUpdate,
    /// Dirty write: transactions overwrite each other in a circle.
    G0,
    /// Circular information: transactions have read each other's writes.
    G1c,
    /// A run has read one thing before a transaction, and another thing after it.
    ReadSkew,
    /// Readers have seen independent writes in different orders.
    LongFork,
    /// Transactions have each replaced what another one has read.
    WriteSkew,
    /// A run has not seen a write that ended before it began.
    StaleRead,
    /// Only an order against real time explains the answers. For example, a later write was seen
    /// without an earlier one.
    Reordered,
    /// No order explains what filters have not found. Write skew by filters is of this kind.
    Phantom,
}

impl Kind {
    /// The usual name, such as `G1a` or `lost update`.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::AppliedTwice => "applied twice",
            Kind::Impossible => "impossible read",
            Kind::G1a => "G1a",
            Kind::G1b => "G1b",
            Kind::LostUpdate => "lost update",
            Kind::G0 => "G0",
            Kind::G1c => "G1c",
            Kind::ReadSkew => "read skew",
            Kind::LongFork => "long fork",
            Kind::WriteSkew => "write skew",
            Kind::StaleRead => "stale read",
            Kind::Reordered => "against real time",
            Kind::Phantom => "phantom",
        }
    }
}

/// Why the runs are not strictly serializable.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Anomaly {
    /// Its kind.
    pub kind: Kind,
    /// The runs that prove it, by their places in the history.
    pub runs: Vec<usize>,
    /// One sentence for each link, or for the read.
    pub reasons: Vec<String>,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.as_str(), self.reasons.join("; "))
    }
}

/// Checks runs, in any order. `matches` says whether a filter finds a key that has these values:
/// those of a list, or the one of a register. A key that was never written matches no filter.
///
/// Time and memory grow with the square of the number of runs. Some thousand are fine.
///
/// # Errors
///
/// The first anomaly.
///
/// # Panics
///
/// When a value was written twice to the same key, since a read of it would say nothing.
///
/// # Examples
///
/// Two guests find no booking of a room, and both book it:
///
/// ```
/// use psdb_core::testing::serializability::strict::{Kind, Run, Search, check};
/// use psdb_core::testing::serializability::{End, Step, Transaction};
///
/// let books = |guest| Run {
///     searches: vec![Search { filter: "room 7", found: vec![] }],
///     transaction: Transaction { steps: vec![Step::Write(guest, "room 7")], end: End::Committed },
///     began: 1,
///     ended: 2,
/// };
/// let is_booked = |room: &&str, _guest: &&str, booked: &[&str]| booked == [*room];
/// let anomaly = check(&[books("ada"), books("bob")], is_booked).unwrap_err();
/// assert_eq!(anomaly.kind, Kind::Phantom);
/// ```
pub fn check<K, V, F>(
    runs: &[Run<K, V, F>],
    matches: impl Fn(&F, &K, &[V]) -> bool,
) -> Result<(), Anomaly>
where
    K: Ord + Debug,
    V: Ord + Debug,
    F: Debug,
{
    let versions = Versions::new(runs.iter().map(|run| &run.transaction).collect(), Readers::All);
    check_applied_once(&versions)?;
    versions.check_reads().map_err(|anomaly| named(anomaly, &[]))?;
    check_replaced_once(&versions)?;

    let mut graph = Graph::new(runs.len());
    versions.link_lists(&mut graph);
    versions.link_registers(&mut graph);
    check_cycles(&graph)?;

    let times = runs.iter().map(|run| {
        (run.began, (run.transaction.end != End::Unknown).then_some(run.ended.max(run.began)))
    });
    link_real_time(&times.collect::<Vec<_>>(), &mut graph);
    check_cycles(&graph)?;

    let known = versions.known();
    let mut misses = Vec::new();
    for (number, run) in runs.iter().enumerate() {
        for Search { filter, found } in &run.searches {
            let missed = known.iter().filter(|Version { key, values, .. }| {
                matches(filter, key, values)
                    && !found.contains(key)
                    && !versions.writes(number, key)
            });
            misses.extend(missed.map(|Version { key, writer, next, .. }| Miss {
                reader: number,
                writer: *writer,
                next: *next,
                filter,
                key,
            }));
        }
    }
    while link_misses(&mut misses, &mut graph) {
        check_cycles(&graph)?;
    }
    Ok(())
}

/// A version that matches a filter, and was not found by it.
struct Miss<'a> {
    reader: usize,
    writer: usize,
    /// The transaction that replaced the version.
    next: Option<usize>,
    filter: &'a dyn Debug,
    key: &'a dyn Debug,
}

fn check_applied_once<K: Ord + Debug, V: Ord + Debug>(
    versions: &Versions<'_, K, V>,
) -> Result<(), Anomaly> {
    for OutsideRead { transaction, key, values } in versions.reads() {
        let mut seen = BTreeSet::new();
        if let Some(value) = values.iter().find(|value| !seen.insert(*value)) {
            let reasons =
                vec![format!("transaction {transaction} read {value:?} twice in {key:?}")];
            return Err(Anomaly { kind: Kind::AppliedTwice, runs: vec![transaction], reasons });
        }
    }
    Ok(())
}

fn check_replaced_once<K: Ord + Debug, V: Ord + Debug>(
    versions: &Versions<'_, K, V>,
) -> Result<(), Anomaly> {
    let mut replaced_by = BTreeMap::new();
    for OutsideRead { transaction, key, values } in versions.replaced() {
        let first = *replaced_by.entry((key, values.last())).or_insert(transaction);
        if first != transaction {
            let reasons = vec![format!(
                "transactions {first} and {transaction} both read {values:?} from {key:?}, and \
                 both wrote to it"
            )];
            return Err(Anomaly {
                kind: Kind::LostUpdate,
                runs: vec![first, transaction],
                reasons,
            });
        }
    }
    Ok(())
}

/// Links each run with those that ended last before it began. The earlier ones follow from that.
fn link_real_time(times: &[(u64, Option<u64>)], graph: &mut Graph) {
    // At equal moments the starts come first, so these runs overlap.
    let mut events = BTreeSet::new();
    for (run, (began, ended)) in times.iter().enumerate() {
        events.insert((*began, false, run));
        events.extend(ended.map(|ended| (ended, true, run)));
    }

    let mut latest: Vec<(usize, u64)> = Vec::new();
    for (moment, is_end, run) in events {
        if is_end {
            latest.retain(|(_, ended)| *ended >= times[run].0);
            latest.push((run, moment));
        } else {
            for (earlier, ended) in &latest {
                graph.link(*earlier, run, Link::RealTime, &format!("at {ended} and {moment}"));
            }
        }
    }
}

/// Removes the misses for which the graph leaves at most one explanation, and links it. Returns
/// whether there is a new link.
fn link_misses(misses: &mut Vec<Miss<'_>>, graph: &mut Graph) -> bool {
    let order = graph.order();
    let mut has_linked = false;
    misses.retain(|&Miss { reader, writer, next, filter, key }| {
        let (from, to, link) = match next {
            _ if order.is_before(reader, writer) => return false,
            Some(next) if order.is_before(next, reader) => return false,
            Some(next) if order.is_before(reader, next) => (reader, writer, Link::NotYetFound),
            Some(next) if order.is_before(writer, reader) => (next, reader, Link::NoLongerFound),
            Some(_) => return true,
            None => (reader, writer, Link::NotYetFound),
        };
        let detail = format!("{filter:?} did not find {key:?} as transaction {writer} wrote it");
        graph.link(from, to, link, &detail);
        has_linked = true;
        false
    });
    has_linked
}

fn check_cycles(graph: &Graph) -> Result<(), Anomaly> {
    graph.cycle().map_or(Ok(()), |cycle| Err(named(cycle.anomaly(), &cycle.links())))
}

/// Names an anomaly more exactly, by the links of its cycle.
fn named(anomaly: super::Anomaly, links: &[Link]) -> Anomaly {
    let count = |link: Link| links.iter().filter(|other| **other == link).count();
    let mut neighbours = links.iter().zip(links.iter().cycle().skip(1));
    let is_skew = neighbours.any(|pair| pair == (&Link::ReadWrite, &Link::ReadWrite));
    let in_time = count(Link::RealTime);
    let is_stale = count(Link::ReadWrite) == 1 && in_time + 1 == links.len();

    let kind = match anomaly.kind {
        _ if count(Link::NotYetFound) + count(Link::NoLongerFound) > 0 => Kind::Phantom,
        _ if in_time > 0 && is_stale => Kind::StaleRead,
        _ if in_time > 0 => Kind::Reordered,
        super::Kind::Impossible => Kind::Impossible,
        super::Kind::G0 => Kind::G0,
        super::Kind::G1a => Kind::G1a,
        super::Kind::G1b => Kind::G1b,
        super::Kind::G1c => Kind::G1c,
        super::Kind::GSingle => Kind::ReadSkew,
        super::Kind::G2 if is_skew => Kind::WriteSkew,
        super::Kind::G2 => Kind::LongFork,
    };
    Anomaly { kind, runs: anomaly.transactions, reasons: anomaly.reasons }
}
