//! Which transaction wrote each value, and in which order the values of a key followed each other.
//!
//! The part of an answer that a transaction wrote itself says nothing about others. What remains is
//! its *outside* view: the last value that others had written.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use super::graph::{Graph, Link};
use super::{Anomaly, End, Kind, Step, Transaction};

/// Where a value was written.
struct Origin {
    transaction: usize,
    /// Whether the same transaction wrote nothing to the key later.
    is_last: bool,
}

/// Whose reads are judged.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Readers {
    Committed,
    All,
}

/// A read by a transaction that counts, without what it wrote itself.
pub(super) struct OutsideRead<'a, K, V> {
    pub(super) transaction: usize,
    pub(super) key: &'a K,
    /// The values of a list, or the value of a register; empty before the first write.
    pub(super) values: &'a [V],
}

/// What a key had after a transaction committed.
pub(super) struct Version<'a, K, V> {
    pub(super) key: &'a K,
    /// The values of a list, or the value of a register.
    pub(super) values: &'a [V],
    pub(super) writer: usize,
    /// The transaction that replaced it; `None` if it is the last one.
    pub(super) next: Option<usize>,
}

/// The committed transactions that have written to each key.
type Writers<'a, K> = BTreeMap<&'a K, BTreeSet<usize>>;

/// The values of all keys, and who wrote them.
pub(super) struct Versions<'a, K, V> {
    transactions: Vec<&'a Transaction<K, V>>,
    origins: BTreeMap<(&'a K, &'a V), Origin>,
    /// The transactions that are committed, as far as anybody can tell.
    committed: BTreeSet<usize>,
    /// The transactions whose reads are judged.
    readers: BTreeSet<usize>,
}

impl<'a, K: Ord + Debug, V: Ord + Debug> Versions<'a, K, V> {
    pub(super) fn new(
        transactions: Vec<&'a Transaction<K, V>>,
        readers: Readers,
    ) -> Versions<'a, K, V> {
        let mut origins = BTreeMap::new();
        for (number, transaction) in transactions.iter().copied().enumerate() {
            let mut written = BTreeSet::new();
            for step in transaction.steps.iter().rev() {
                let (Step::Append(key, value) | Step::Write(key, value)) = step else { continue };
                let origin = Origin { transaction: number, is_last: written.insert(key) };
                let earlier = origins.insert((key, value), origin);
                assert!(earlier.is_none(), "{value:?} was written twice to {key:?}");
            }
        }

        let all = 0..transactions.len();
        let committed: BTreeSet<usize> =
            all.clone().filter(|number| transactions[*number].end == End::Committed).collect();
        let judged = if readers == Readers::All { all.collect() } else { committed.clone() };
        let mut versions = Versions { transactions, origins, committed, readers: judged };

        let seen = versions.unknown_but_seen();
        versions.readers.extend(&seen);
        versions.committed.extend(seen);
        versions
    }

    /// The transactions with unknown outcomes whose writes were read by others.
    fn unknown_but_seen(&self) -> BTreeSet<usize> {
        let mut seen = BTreeSet::new();
        for OutsideRead { key, values, .. } in self.reads() {
            let origins = values.iter().filter_map(|value| self.origins.get(&(key, value)));
            let writers = origins.map(|origin| origin.transaction);
            seen.extend(writers.filter(|writer| self.transactions[*writer].end == End::Unknown));
        }
        seen
    }

    fn steps(&self, transaction: usize) -> &'a [Step<K, V>] {
        &self.transactions[transaction].steps
    }

    /// Whether a transaction wrote to a key, or tried to.
    pub(super) fn writes(&self, transaction: usize, key: &K) -> bool {
        self.steps(transaction)
            .iter()
            .any(|step| matches!(step, Step::Append(to, _) | Step::Write(to, _) if to == key))
    }

    /// Checks each read by itself.
    pub(super) fn check_reads(&self) -> Result<(), Anomaly> {
        self.check_own_writes()?;
        let reads = self.reads();
        for read in &reads {
            self.check_values(read)?;
        }
        self.check_orders(&reads)?;
        self.check_repeated_reads(&reads)
    }

    /// A transaction sees what it has written.
    fn check_own_writes(&self) -> Result<(), Anomaly> {
        for number in &self.readers {
            let steps = self.steps(*number);
            for (index, step) in steps.iter().enumerate() {
                let sees_all = match step {
                    Step::ReadList(key, values) => {
                        let own = own_appends(&steps[..index], key);
                        let is_own = |(value, own): (&V, &&V)| value == *own;
                        values.len() >= own.len()
                            && values.iter().rev().zip(own.iter().rev()).all(is_own)
                    }
                    Step::Read(key, value) => last_write(&steps[..index], key)
                        .is_none_or(|own| value.as_ref() == Some(own)),
                    Step::Append(..) | Step::Write(..) => true,
                };
                if !sees_all {
                    let reason =
                        format!("transaction {number} does not see its own write: {step:?}");
                    return Err(single(Kind::Impossible, vec![*number], reason));
                }
            }
        }
        Ok(())
    }

    /// All values that were read exist, and are those that a transaction left when it committed.
    fn check_values(&self, read: &OutsideRead<'_, K, V>) -> Result<(), Anomaly> {
        let OutsideRead { transaction, key, values } = read;
        for (index, value) in values.iter().enumerate() {
            let Some(origin) = self.origins.get(&(*key, value)) else {
                let reason = format!(
                    "transaction {transaction} read {value:?} from {key:?}, which was never written"
                );
                return Err(single(Kind::Impossible, vec![*transaction], reason));
            };

            let writer = origin.transaction;
            let both = || vec![writer, *transaction];
            if self.transactions[writer].end == End::Aborted {
                let reason = format!(
                    "transaction {transaction} read {value:?} from {key:?}, but transaction \
                     {writer}, which wrote it, was aborted"
                );
                return Err(single(Kind::G1a, both(), reason));
            }
            if index + 1 == values.len() && !origin.is_last && writer != *transaction {
                let reason = format!(
                    "transaction {transaction} read {value:?} from {key:?}, but transaction \
                     {writer} wrote more before it committed"
                );
                return Err(single(Kind::G1b, both(), reason));
            }
        }
        Ok(())
    }

    /// Each list begins with every shorter one of the same key.
    fn check_orders(&self, reads: &[OutsideRead<'_, K, V>]) -> Result<(), Anomaly> {
        let lists = self.longest_lists();
        for OutsideRead { transaction, key, values } in reads {
            let Some((longest, by)) = lists.get(key) else { continue };
            if !longest.starts_with(values) {
                let reason = format!(
                    "transactions {transaction} and {by} read {key:?} in different orders: \
                     {values:?} and {longest:?}"
                );
                return Err(single(Kind::Impossible, vec![*transaction, *by], reason));
            }
        }
        Ok(())
    }

    /// A register has only one value for one transaction. If there are two, another transaction
    /// wrote in between, whichever value is older.
    fn check_repeated_reads(&self, reads: &[OutsideRead<'_, K, V>]) -> Result<(), Anomaly> {
        let lists = self.longest_lists();
        let mut first: BTreeMap<(usize, &K), &[V]> = BTreeMap::new();
        for OutsideRead { transaction, key, values } in reads {
            let before = *first.entry((*transaction, *key)).or_insert(values);
            if before == *values || lists.contains_key(key) {
                continue;
            }
            let writer = values.iter().chain(before).find_map(|value| {
                let origin = self.origins.get(&(*key, value))?;
                (origin.transaction != *transaction).then_some(origin.transaction)
            });
            let reason = format!(
                "transaction {transaction} read {key:?} twice, and got {before:?} and {values:?}"
            );
            let involved = [Some(*transaction), writer].into_iter().flatten().collect();
            return Err(single(Kind::GSingle, involved, reason));
        }
        Ok(())
    }

    /// What the readers read, without what they wrote themselves before.
    pub(super) fn reads(&self) -> Vec<OutsideRead<'a, K, V>> {
        let mut reads = Vec::new();
        for number in &self.readers {
            let steps = self.steps(*number);
            for (index, step) in steps.iter().enumerate() {
                let (key, values) = match step {
                    Step::ReadList(key, values) => {
                        let own = own_appends(&steps[..index], key).len();
                        (key, &values[..values.len().saturating_sub(own)])
                    }
                    Step::Read(key, value) if last_write(&steps[..index], key).is_none() => {
                        (key, value.as_slice())
                    }
                    Step::Read(..) | Step::Append(..) | Step::Write(..) => continue,
                };
                reads.push(OutsideRead { transaction: *number, key, values });
            }
        }
        reads
    }

    /// The longest list that was read from each key, and by which transaction.
    fn longest_lists(&self) -> BTreeMap<&'a K, (&'a [V], usize)> {
        let mut longest: BTreeMap<&K, (&[V], usize)> = BTreeMap::new();
        for number in &self.readers {
            let steps = self.steps(*number);
            for (index, step) in steps.iter().enumerate() {
                let Step::ReadList(key, values) = step else { continue };
                let is_committed = self.committed.contains(number);
                let lost = if is_committed { 0 } else { own_appends(&steps[..index], key).len() };
                let values = &values[..values.len().saturating_sub(lost)];
                let known = longest.entry(key).or_insert((values, *number));
                if values.len() > known.0.len() {
                    *known = (values, *number);
                }
            }
        }
        longest
    }

    fn writers(&self) -> Writers<'a, K> {
        let mut writers = Writers::new();
        for ((key, _), origin) in &self.origins {
            if self.committed.contains(&origin.transaction) {
                writers.entry(*key).or_default().insert(origin.transaction);
            }
        }
        writers
    }

    /// The transaction that wrote a value that was read.
    fn writer(&self, key: &K, value: &V) -> usize {
        self.origins[&(key, value)].transaction
    }

    /// The transactions whose writes to a list are not in `values`, the longest one that was read.
    /// Lists only grow. So what they wrote comes after all of it.
    fn unread(&self, writers: &Writers<'_, K>, key: &K, values: &[V]) -> Vec<usize> {
        let read: BTreeSet<usize> = values.iter().map(|value| self.writer(key, value)).collect();
        let all = writers.get(key).into_iter().flatten();
        all.copied().filter(|writer| !read.contains(writer)).collect()
    }

    /// The reads of committed transactions that then wrote to the same key.
    pub(super) fn replaced(&self) -> Vec<OutsideRead<'a, K, V>> {
        let mut reads = self.reads();
        reads.retain(|OutsideRead { transaction, key, .. }| {
            self.committed.contains(transaction) && self.writes(*transaction, key)
        });
        reads
    }

    /// The versions of which it is known what they have, and what follows them.
    pub(super) fn known(&self) -> Vec<Version<'a, K, V>> {
        let mut contents: BTreeMap<(&K, usize), &[V]> = BTreeMap::new();
        let mut next: BTreeMap<(&K, usize), usize> = BTreeMap::new();
        for (key, (values, _)) in self.longest_lists() {
            for (index, value) in values.iter().enumerate() {
                let writer = self.writer(key, value);
                if self.origins[&(key, value)].is_last {
                    contents.insert((key, writer), &values[..=index]);
                }
                let later = values.get(index + 1).map(|value| self.writer(key, value));
                next.extend(later.filter(|later| *later != writer).map(|to| ((key, writer), to)));
            }
        }
        for writer in &self.committed {
            for step in self.steps(*writer) {
                let Step::Write(key, value) = step else { continue };
                contents.insert((key, *writer), std::slice::from_ref(value));
            }
        }
        for OutsideRead { transaction, key, values } in self.replaced() {
            next.extend(values.last().map(|last| ((key, self.writer(key, last)), transaction)));
        }

        // A version is the last one only if all others that may exist were replaced.
        let mut maybe_last: BTreeMap<&K, usize> = BTreeMap::new();
        for ((key, _), Origin { transaction, is_last }) in &self.origins {
            let may_exist = *is_last && self.transactions[*transaction].end != End::Aborted;
            if may_exist && !next.contains_key(&(*key, *transaction)) {
                *maybe_last.entry(*key).or_default() += 1;
            }
        }
        let versions = contents.into_iter().map(|((key, writer), values)| Version {
            key,
            values,
            writer,
            next: next.get(&(key, writer)).copied(),
        });
        versions.filter(|one| one.next.is_some() || maybe_last.get(one.key) == Some(&1)).collect()
    }

    /// Links the transactions that used lists.
    pub(super) fn link_lists(&self, graph: &mut Graph) {
        let lists = self.longest_lists();
        let writers = self.writers();

        for (key, (values, _)) in &lists {
            let name = format!("{key:?}");
            for pair in values.windows(2) {
                let [earlier, later] = [0, 1].map(|index| self.writer(key, &pair[index]));
                graph.link(earlier, later, Link::WriteWrite, &name);
            }
            if let Some(last) = values.last() {
                for later in self.unread(&writers, key, values) {
                    graph.link(self.writer(key, last), later, Link::WriteWrite, &name);
                }
            }
        }

        for OutsideRead { transaction, key, values } in self.reads() {
            let Some((longest, _)) = lists.get(key) else { continue };
            let name = format!("{key:?}");
            if let Some(last) = values.last() {
                graph.link(self.writer(key, last), transaction, Link::WriteRead, &name);
            }
            match longest.get(values.len()) {
                Some(next) => {
                    graph.link(transaction, self.writer(key, next), Link::ReadWrite, &name);
                }
                None => {
                    for later in self.unread(&writers, key, longest) {
                        graph.link(transaction, later, Link::ReadWrite, &name);
                    }
                }
            }
        }
    }

    /// Links the transactions that used registers.
    pub(super) fn link_registers(&self, graph: &mut Graph) {
        let lists = self.longest_lists();
        let writers = self.writers();
        let mut reads = self.reads();
        reads.retain(|read| !lists.contains_key(read.key));
        let nobody = BTreeSet::new();

        // Who replaced each value: those that read it and then wrote.
        let mut replaced: BTreeMap<(&K, &[V]), BTreeSet<usize>> = BTreeMap::new();
        for OutsideRead { transaction, key, values } in &reads {
            if writers.get(key).is_some_and(|writers| writers.contains(transaction)) {
                replaced.entry((*key, *values)).or_default().insert(*transaction);
            }
        }

        for OutsideRead { transaction, key, values } in &reads {
            let name = format!("{key:?}");
            let writer = values.first().map(|value| self.origins[&(*key, value)].transaction);
            let later = match writer {
                Some(_) => replaced.get(&(*key, *values)),
                // Every write is after the state without a value.
                None => writers.get(key),
            };
            for later in later.unwrap_or(&nobody) {
                graph.link(*transaction, *later, Link::ReadWrite, &name);
                if let Some(writer) = writer {
                    graph.link(writer, *later, Link::WriteWrite, &name);
                }
            }
            if let Some(writer) = writer {
                graph.link(writer, *transaction, Link::WriteRead, &name);
            }
        }
    }
}

/// The values that these steps append to a list, in order.
fn own_appends<'a, K: PartialEq, V>(steps: &'a [Step<K, V>], key: &K) -> Vec<&'a V> {
    let values = steps.iter().filter_map(|step| match step {
        Step::Append(to, value) if to == key => Some(value),
        _ => None,
    });
    values.collect()
}

/// The value that these steps leave in a register, if they write to it.
fn last_write<'a, K: PartialEq, V>(steps: &'a [Step<K, V>], key: &K) -> Option<&'a V> {
    steps.iter().rev().find_map(|step| match step {
        Step::Write(to, value) if to == key => Some(value),
        _ => None,
    })
}

fn single(kind: Kind, transactions: Vec<usize>, reason: String) -> Anomaly {
    Anomaly { kind, transactions, reasons: vec![reason] }
}
