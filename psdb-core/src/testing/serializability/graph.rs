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
    /// The first one ended before the second one began.
    RealTime,
    /// A filter of the first one did not find what the second one wrote.
    NotYetFound,
    /// A filter of the second one did not find what the first one replaced.
    NoLongerFound,
}

/// Transactions of which each must be before the next, and the last before the first.
pub(super) struct Cycle<'a> {
    kind: Kind,
    hops: Vec<Hop<'a>>,
}

impl Cycle<'_> {
    /// Its links, in order.
    pub(super) fn links(&self) -> Vec<Link> {
        self.hops.iter().map(|hop| hop.link).collect()
    }

    pub(super) fn anomaly(&self) -> Anomaly {
        let transactions = self.hops.iter().map(|hop| hop.from).collect();
        let reasons = self.hops.iter().map(|hop| hop.reason.to_owned()).collect();
        Anomaly { kind: self.kind, transactions, reasons }
    }
}

/// For each transaction, one bit for each other one that must be after it.
pub(super) struct Order(Vec<Vec<u64>>);

impl Order {
    pub(super) fn is_before(&self, first: usize, second: usize) -> bool {
        self.0[first][second / 64] & (1 << (second % 64)) != 0
    }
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
    pub(super) fn link(&mut self, from: usize, to: usize, link: Link, detail: &str) {
        if from == to {
            return;
        }
        self.links[from].entry((to, link)).or_insert_with(|| {
            let what = match link {
                Link::WriteWrite => "wrote before",
                Link::WriteRead => "was read by",
                Link::ReadWrite => "read before the write of",
                Link::RealTime => "ended before the start of",
                Link::NotYetFound => "searched before the write of",
                Link::NoLongerFound => "wrote before the search of",
            };
            format!("transaction {from} {what} transaction {to} ({detail})")
        });
    }

    /// Returns a cycle of the lowest kind.
    pub(super) fn cycle(&self) -> Option<Cycle<'_>> {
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
            if let Some(hops) = cycles.min_by_key(Vec::len) {
                return Some(Cycle { kind, hops });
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
                    shortest =
                        Some([vec![Hop { from: *from, link: *link, reason }], back].concat());
                }
            }
        }
        if let Some(hops) = shortest {
            return Some(Cycle { kind: Kind::GSingle, hops });
        }

        let cycles =
            in_cycles.iter().filter_map(|from| self.path(*from, *from, |a, b, _| within(a, b)));
        cycles.min_by_key(Vec::len).map(|hops| Cycle { kind: Kind::G2, hops })
    }

    /// What follows from all links together. The graph must have no cycle.
    pub(super) fn order(&self) -> Order {
        let words = self.links.len().div_ceil(64);
        let mut after: Vec<Vec<u64>> = vec![Vec::new(); self.links.len()];
        for from in self.post_order() {
            let mut all = vec![0; words];
            for (to, _) in self.links[from].keys() {
                all[to / 64] |= 1 << (to % 64);
                for (word, more) in all.iter_mut().zip(&after[*to]) {
                    *word |= more;
                }
            }
            after[from] = all;
        }
        Order(after)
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
                came_from.insert(*next, Hop { from: at, link: *link, reason });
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
        let mut parts = vec![usize::MAX; self.links.len()];
        for start in self.post_order().into_iter().rev() {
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

    /// The order in which a depth-first search leaves the transactions.
    fn post_order(&self) -> Vec<usize> {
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
        left
    }
}

/// A transaction of a path, and why it is before the next one.
#[derive(Clone, Copy)]
struct Hop<'a> {
    from: usize,
    link: Link,
    reason: &'a str,
}

fn walk_back<'a>(came_from: &BTreeMap<usize, Hop<'a>>, from: usize, to: usize) -> Vec<Hop<'a>> {
    let mut path = Vec::new();
    let mut at = to;
    while path.is_empty() || at != from {
        let hop = came_from[&at];
        path.push(hop);
        at = hop.from;
    }
    path.reverse();
    path
}
