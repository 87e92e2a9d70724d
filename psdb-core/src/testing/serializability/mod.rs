//! Checks whether transactions are serializable: whether running them one after the other, in some
//! order, gives the same answers.
//!
//! Every value that is written must be unique for its key. Then a value that was read names the
//! transaction that wrote it, and the checker can say which transaction must be before which:
//!
//! ```text
//! ww   one overwrote, or appended after, what the other wrote
//! wr   one read what the other wrote
//! rw   one read what the other replaced later
//! ```
//!
//! A cycle of such links is an [`Anomaly`]. Its [`Kind`] follows Adya's names.
//!
//! Lists to which transactions append give the best evidence, because a list that was read contains
//! the order of all writes before it. The order of a register's writes is known only where a
//! transaction has read one value and then written the next.
//!
//! [`check`] ignores the order of real time: transactions may be serializable although a later one
//! does not see an earlier one. [`strict::check`] does not accept that. It also judges filters, and
//! the reads of transactions that did not commit.

mod graph;
pub mod strict;
mod versions;

#[cfg(test)]
mod tests;

use std::fmt::{self, Debug};

use graph::Graph;
use versions::{Readers, Versions};

/// A step of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step<K, V> {
    /// Appends a value to a list.
    Append(K, V),
    /// Reads a whole list.
    ReadList(K, Vec<V>),
    /// Replaces the value of a register.
    Write(K, V),
    /// Reads the value of a register; `None` before the first write.
    Read(K, Option<V>),
}

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// All of it was applied.
    Committed,
    /// Nothing of it was applied.
    Aborted,
    /// It is not known. It counts as committed if another transaction has read what it wrote.
    Unknown,
}

/// A transaction, with the answers that its client got.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction<K, V> {
    /// Its steps, in order.
    pub steps: Vec<Step<K, V>>,
    /// How it ended.
    pub end: End,
}

/// What kind of contradiction was found.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// A read that no order explains at all: a value that was never written, two lists with
    /// different orders, or a transaction that does not see its own write.
    Impossible,
    /// Dirty write: transactions overwrite each other in a circle.
    G0,
    /// Aborted read: a transaction has read what an aborted one wrote.
    G1a,
    /// Intermediate read: a transaction has read what another one replaced before it committed.
    G1b,
    /// Circular information: transactions have read each other's writes.
    G1c,
    /// Read skew: a cycle in which one transaction has read something before it was replaced.
    GSingle,
    /// Write skew: a cycle in which several transactions have done that.
    G2,
}

impl Kind {
    /// The usual name: `G0`, `G1a`, `G1b`, `G1c`, `G-single` or `G2`.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Impossible => "impossible read",
            Kind::G0 => "G0",
            Kind::G1a => "G1a",
            Kind::G1b => "G1b",
            Kind::G1c => "G1c",
            Kind::GSingle => "G-single",
            Kind::G2 => "G2",
        }
    }
}

/// Why the transactions are not serializable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// Its kind.
    pub kind: Kind,
    /// The transactions that prove it, by their places in the history. In a cycle, each one must be
    /// before the next, and the last before the first.
    pub transactions: Vec<usize>,
    /// One sentence for each link, or for the read.
    pub reasons: Vec<String>,
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.as_str(), self.reasons.join("; "))
    }
}

/// Checks transactions, in any order.
///
/// # Errors
///
/// The first anomaly, of the kind that is highest in the list of [`Kind`].
///
/// # Panics
///
/// When a value was written twice to the same key, since a read of it would say nothing.
///
/// # Examples
///
/// Two doctors are on duty. Each leaves, because the other one is still there:
///
/// ```
/// use psdb_core::testing::serializability::{End, Kind, Step, Transaction, check};
///
/// let leaves = |who, other| Transaction {
///     steps: vec![Step::Read(other, None), Step::Write(who, "off")],
///     end: End::Committed,
/// };
/// let anomaly = check(&[leaves("ada", "bob"), leaves("bob", "ada")]).unwrap_err();
/// assert_eq!(anomaly.kind, Kind::G2);
/// ```
pub fn check<K, V>(transactions: &[Transaction<K, V>]) -> Result<(), Anomaly>
where
    K: Ord + Clone + Debug,
    V: Ord + Clone + Debug,
{
    let versions = Versions::new(transactions.iter().collect(), Readers::Committed);
    versions.check_reads()?;
    let mut graph = Graph::new(transactions.len());
    versions.link_lists(&mut graph);
    versions.link_registers(&mut graph);
    graph.cycle().map_or(Ok(()), |cycle| Err(cycle.anomaly()))
}
