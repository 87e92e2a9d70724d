//! Which transaction must be before which, and the cycles in that.
//!
//! A cycle of a lower kind is also one of each higher kind, so the search begins with the fewest
//! kinds of links. It finds a shortest cycle of the first kind that has one.

use std::collections::{BTreeMap, VecDeque};

use super::{Anomaly, Kind};
use crate::sorted::SortedMap;

/// Why one transaction must be before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Link {
    /// The second one replaced what the first one wrote, or appended after it.
    WriteWrite,
    /// The second one read what the first one wrote.
    WriteRead,
    /// The second one replaced what the first one had read.
    ReadWrite,
}

/// The links from each transaction to others, each with its reason.
pub(super) struct Graph {
    links: Vec<SortedMap<(usize, Link), String>>,
}

impl Graph {
    pub(super) fn new(transactions: usize) -> Graph {
        Graph { links: vec![SortedMap::new(); transactions] }
    }

    /// Adds a link. One from a transaction to itself says nothing.
    pub(super) fn link(&mut self, from: usize, to: usize, link: Link, key: &str) {
        if from == to {
            return;
        }
        self.links[from].entry((to, link)).or_insert_with(|| {
            let what = match link {
                Link::WriteWrite => "wrote before",
                Link::WriteRead => "was read by",
                Link::ReadWrite => "read before the write of",
            };
            format!("transaction {from} {what} transaction {to} ({key})")
        });
    }

    /// Returns the anomaly of the lowest kind.
    pub(super) fn check(&self) -> Result<(), Anomaly> {
        let parts = self.parts();
        let within = |from: usize, to: usize| parts[from] == parts[to];
        let in_cycles = (0..self.links.len())
            .filter(|from| self.links[*from].keys().any(|(to, _)| within(*from, *to)));
        let in_cycles: Vec<usize> = in_cycles.collect();

        // A cycle of writes, then one with reads of what was written.
        for (kind, last) in [(Kind::G0, Link::WriteWrite), (Kind::G1c, Link::WriteRead)] {
            let cycles = in_cycles.iter().filter_map(|from| {
                self.path(*from, *from, |a, b, link| link <= last && within(a, b))
            });
            if let Some(cycle) = cycles.min_by_key(Vec::len) {
                return Err(anomaly(kind, cycle));
            }
        }

        // A cycle with one read of what was replaced later.
        let mut shortest: Option<Vec<Hop<'_>>> = None;
        for from in &in_cycles {
            for ((to, link), reason) in &self.links[*from] {
                if *link != Link::ReadWrite || !within(*from, *to) {
                    continue;
                }
                let others =
                    |a: usize, b: usize, link: Link| link != Link::ReadWrite && within(a, b);
                let Some(back) = self.path(*to, *from, others) else { continue };
                if shortest.as_ref().is_none_or(|shortest| back.len() + 1 < shortest.len()) {
                    shortest = Some([vec![(*from, reason.as_str())], back].concat());
                }
            }
        }
        if let Some(cycle) = shortest {
            return Err(anomaly(Kind::GSingle, cycle));
        }

        let cycles =
            in_cycles.iter().filter_map(|from| self.path(*from, *from, |a, b, _| within(a, b)));
        match cycles.min_by_key(Vec::len) {
            Some(cycle) => Err(anomaly(Kind::G2, cycle)),
            None => Ok(()),
        }
    }

    /// A shortest path of at least one link, over the links that are allowed.
    fn path(
        &self,
        from: usize,
        to: usize,
        is_allowed: impl Fn(usize, usize, Link) -> bool,
    ) -> Option<Vec<Hop<'_>>> {
        let mut came_from: BTreeMap<usize, Hop<'_>> = BTreeMap::new();
        let mut waiting = VecDeque::from([from]);
        while let Some(at) = waiting.pop_front() {
            for ((next, link), reason) in &self.links[at] {
                if !is_allowed(at, *next, *link) || came_from.contains_key(next) {
                    continue;
                }
                came_from.insert(*next, (at, reason));
                if *next == to {
                    return Some(walk_back(&came_from, from, to));
                }
                waiting.push_back(*next);
            }
        }
        None
    }

    /// The number of the strongly connected part of each transaction. Every cycle is within one.
    fn parts(&self) -> Vec<usize> {
        let mut backwards = vec![Vec::new(); self.links.len()];
        for (from, links) in self.links.iter().enumerate() {
            for (to, _) in links.keys() {
                backwards[*to].push(from);
            }
        }

        // Kosaraju's algorithm: the order in which a search leaves the transactions, and then a
        // search against the links, from the last one that was left.
        let mut left = Vec::new();
        let mut is_seen = vec![false; self.links.len()];
        for start in 0..self.links.len() {
            if std::mem::replace(&mut is_seen[start], true) {
                continue;
            }
            let mut stack = vec![(start, self.links[start].keys())];
            while let Some((at, next)) = stack.last_mut() {
                match next.next() {
                    Some((to, _)) if is_seen[*to] => {}
                    Some((to, _)) => {
                        is_seen[*to] = true;
                        stack.push((*to, self.links[*to].keys()));
                    }
                    None => {
                        left.push(*at);
                        stack.pop();
                    }
                }
            }
        }

        let mut parts = vec![usize::MAX; self.links.len()];
        for start in left.into_iter().rev() {
            let mut waiting = vec![start];
            while let Some(at) = waiting.pop() {
                if parts[at] == usize::MAX {
                    parts[at] = start;
                    waiting.extend(&backwards[at]);
                }
            }
        }
        parts
    }
}

/// A transaction of a path, and why it is before the next one.
type Hop<'a> = (usize, &'a str);

fn walk_back<'a>(came_from: &BTreeMap<usize, Hop<'a>>, from: usize, to: usize) -> Vec<Hop<'a>> {
    let mut path = Vec::new();
    let mut at = to;
    while path.is_empty() || at != from {
        let hop = came_from[&at];
        path.push(hop);
        at = hop.0;
    }
    path.reverse();
    path
}

fn anomaly(kind: Kind, cycle: Vec<Hop<'_>>) -> Anomaly {
    let transactions = cycle.iter().map(|(transaction, _)| *transaction).collect();
    let reasons = cycle.into_iter().map(|(_, reason)| reason.to_owned()).collect();
    Anomaly { kind, transactions, reasons }
}
