//! Checks what the readers of a change feed received.
//!
//! | function | compares a reader with | proves that the feed is |
//! |---|---|---|
//! | [`check`] | the database in the end | ordered and unique; snapshot plus events equal the database |
//! | [`check_writes`] | the answers that writers got | complete, with whole transactions |
//! | [`check_resumed`] | a reader that was never interrupted | resumable, also with other filters |
//!
//! Keys and values have any type. A key must never have the same value twice, so put a new number
//! into each write. The order of independent writes to different keys is not judged.

mod resumed;
mod writes;

use std::collections::BTreeMap;
use std::fmt::{self, Debug};

pub use resumed::check_resumed;
pub use writes::{Effect, Write, check_writes};

use crate::client::{Document, EventKind, FeedBatch};
use crate::types::DocumentId;

/// What one reader received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading<K, V> {
    /// The documents before the first event.
    pub snapshot: Vec<(K, V)>,
    /// The events in their order. A batch is one write or one transaction.
    pub batches: Vec<Vec<Event<K, V>>>,
}

/// One event of a feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<K, V> {
    /// A document was inserted, changed or removed.
    Change {
        /// Its key.
        key: K,
        /// Its old value, unless it was inserted.
        before: Option<V>,
        /// Its new value, unless it was removed.
        after: Option<V>,
    },
    /// All documents were removed.
    Clear,
}

/// Which promise is broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Kind {
    /// An event does not follow the previous one of its key.
    Unordered,
    /// An event, or a key of the snapshot, arrived twice.
    Duplicate,
    /// An acknowledged write, or an event that another reader received, did not arrive.
    Missing,
    /// An event arrived although its write was refused, or the filter does not match it, or
    /// another reader did not receive it.
    Unexpected,
    /// A batch has only a part of a transaction.
    Torn,
    /// The snapshot and the events do not add up to the database.
    Diverged,
}

/// Why a feed is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// Its kind.
    pub kind: Kind,
    /// The events that prove it.
    pub reason: String,
}

impl<K, V> Default for Reading<K, V> {
    fn default() -> Self {
        Reading { snapshot: Vec::new(), batches: Vec::new() }
    }
}

impl Reading<DocumentId, Document> {
    /// Adds a batch of `watch` or `live`. A document that enters a live query counts as inserted,
    /// and one that leaves it as removed.
    pub fn record(&mut self, batch: &FeedBatch) {
        let mut events = Vec::new();
        for event in &batch.events {
            let before = event.before.clone().filter(|_| event.kind != EventKind::Enter);
            let after = event.after.clone().filter(|_| event.kind != EventKind::Leave);
            match (event.kind, event.id.clone()) {
                (EventKind::Clear, _) => events.push(Event::Clear),
                (EventKind::Snapshot, key) => self.snapshot.extend(key.zip(after)),
                (_, key) => events.extend(key.map(|key| Event::Change { key, before, after })),
            }
        }
        if !events.is_empty() {
            self.batches.push(events);
        }
    }
}

impl Kind {
    /// Its name in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Kind::Unordered => "unordered",
            Kind::Duplicate => "duplicate",
            Kind::Missing => "missing",
            Kind::Unexpected => "unexpected",
            Kind::Torn => "torn",
            Kind::Diverged => "diverged",
        }
    }

    fn because(self, reason: String) -> Result<(), Violation> {
        Err(Violation { kind: self, reason })
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.kind.as_str(), self.reason)
    }
}

impl std::error::Error for Violation {}

/// Checks that the events lead from the snapshot to `database`, one step after the other.
///
/// The reader has no filter and has read to the end. For a live query, `database` has the matching
/// documents.
///
/// # Errors
///
/// The first violation: [`Kind::Duplicate`], [`Kind::Unordered`] or [`Kind::Diverged`].
///
/// # Examples
///
/// ```
/// use psdb_core::testing::feed::{Event, Kind, Reading, check};
///
/// let sale = Event::Change { key: "lamps", before: Some(5), after: Some(4) };
/// let reading = Reading { snapshot: vec![("lamps", 5)], batches: vec![vec![sale]] };
///
/// assert_eq!(check(&reading, &[("lamps", 4)].into()), Ok(()));
/// assert_eq!(check(&reading, &[("lamps", 3)].into()).unwrap_err().kind, Kind::Diverged);
/// ```
pub fn check<K: Ord + Debug, V: PartialEq + Debug>(
    reading: &Reading<K, V>,
    database: &BTreeMap<K, V>,
) -> Result<(), Violation> {
    let mut copy = BTreeMap::new();
    for (key, value) in &reading.snapshot {
        if copy.insert(key, value).is_some() {
            return Kind::Duplicate.because(format!("the snapshot has {key:?} twice"));
        }
    }
    check_unique(reading.batches.iter().flatten())?;

    for event in reading.batches.iter().flatten() {
        let Event::Change { key, before, after } = event else {
            copy.clear();
            continue;
        };
        let last = match after {
            Some(after) => copy.insert(key, after),
            None => copy.remove(key),
        };
        if last != before.as_ref() {
            return Kind::Unordered.because(format!("{event:?} follows the value {last:?}"));
        }
    }

    for key in database.keys().chain(copy.keys().copied()) {
        let copied = copy.get(key).copied();
        let stored = database.get(key);
        if copied != stored {
            let reason = format!("{key:?} is {copied:?} in the feed, {stored:?} in the database");
            return Kind::Diverged.because(reason);
        }
    }
    Ok(())
}

fn check_unique<'a, K: Ord + Debug + 'a, V: PartialEq + Debug + 'a>(
    events: impl Iterator<Item = &'a Event<K, V>>,
) -> Result<(), Violation> {
    let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for event in events {
        let Event::Change { key, before, after } = event else { continue };
        let earlier = by_key.entry(key).or_default();
        if earlier.contains(&(before, after)) {
            return Kind::Duplicate.because(format!("{event:?} arrived twice"));
        }
        earlier.push((before, after));
    }
    Ok(())
}
