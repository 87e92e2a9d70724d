//! Groups and their aggregates, in one pass and in bounded memory.
//!
//! A [`Grouper`] keeps groups in a hash table. When that is full, and at the end, it turns them
//! into records. A [`Reducer`] reads the sorted records of all groupers, and finishes one group at
//! a time.
//!
//! ```text
//! keys | 0                          the head: the keys, and a partial result for each aggregate
//! keys | aggregate | value          count_distinct: a value; percentile: a number and how often
//! keys | aggregate | order, place   collect and top: a value
//! ```
//! The heads of a group come first. So the reducer knows the number of values before it reads them
//! in order, and a median or a count of distinct values takes no memory.
//!
//! Invariant: joining heads is associative and commutative.

mod grouper;
mod reducer;

use std::cmp::Ordering;
use std::collections::HashSet;

use serde::{Deserialize, Serialize};

pub(super) use grouper::Grouper;
pub use reducer::Reducer;

use super::segment::Kind;
use crate::query::Sum;
use crate::types::Value;

/// Follows the keys in the record of a head. Aggregates have the numbers from 1.
const HEAD: u8 = 0;

/// A group, as far as its rows are known.
#[derive(Serialize, Deserialize)]
struct Head {
    /// The place of its first row.
    first: Vec<u8>,
    /// The keys of that row.
    keys: Vec<Value>,
    partials: Vec<Partial>,
}

/// An aggregate of the rows so far.
#[derive(Serialize, Deserialize)]
struct Partial {
    /// How many values it has.
    count: u64,
    state: AggregateState,
}

/// What an aggregate keeps. The parts that serde skips become records of their own.
#[derive(Serialize, Deserialize)]
enum AggregateState {
    Nothing,
    Sum(Sum),
    /// The sum of the values, and that of their squares.
    Moments(Box<[Sum; 2]>),
    Extreme(Option<Box<Extreme>>),
    /// In the form of [`ordered`].
    Numbers(#[serde(skip)] Vec<u64>),
    Distinct(#[serde(skip)] HashSet<Box<[u8]>>),
    Top(#[serde(skip)] Best),
}

/// The smallest or the largest value.
#[derive(Serialize, Deserialize)]
struct Extreme {
    key: Vec<u8>,
    value: Value,
    place: Vec<u8>,
}

/// The rows that may be among the first of a group: the key and the encoded value of each.
#[derive(Default)]
struct Best {
    rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// No key from this one on is needed.
    bound: Option<Vec<u8>>,
}

impl Partial {
    fn new(kind: Kind) -> Partial {
        let state = match kind {
            Kind::Count | Kind::CountValues | Kind::Collect => AggregateState::Nothing,
            Kind::Sum | Kind::Average => AggregateState::Sum(Sum::default()),
            Kind::Stddev => AggregateState::Moments(Box::default()),
            Kind::Min | Kind::Max => AggregateState::Extreme(None),
            Kind::Percentile(_) => AggregateState::Numbers(Vec::new()),
            Kind::CountDistinct => AggregateState::Distinct(HashSet::new()),
            Kind::Top(_) => AggregateState::Top(Best::default()),
        };
        Partial { count: 0, state }
    }

    /// Adds the same aggregate of other rows.
    fn join(&mut self, other: Partial, kind: Kind) {
        self.count = self.count.saturating_add(other.count);
        match (&mut self.state, other.state) {
            (AggregateState::Sum(sum), AggregateState::Sum(more)) => sum.join(&more),
            (AggregateState::Moments(sums), AggregateState::Moments(more)) => {
                sums.iter_mut().zip(&*more).for_each(|(sum, more)| sum.join(more));
            }
            (AggregateState::Extreme(best), AggregateState::Extreme(Some(other))) => {
                other.compete(best, kind);
            }
            _ => {}
        }
    }
}

impl Extreme {
    /// How a key compares with this one: `Less` if it is the better.
    #[inline]
    fn rank(&self, key: &[u8], kind: Kind) -> Ordering {
        let order = key.cmp(&self.key);
        if kind == Kind::Max { order.reverse() } else { order }
    }

    /// Takes the place of `best` if it is better. Of equal times with different offsets the smaller
    /// text wins, and of other equal values the first.
    fn compete(self: Box<Self>, best: &mut Option<Box<Extreme>>, kind: Kind) {
        let is_better = |best: &Extreme| {
            let by_value =
                best.rank(&self.key, kind).then_with(|| self.value.total_cmp(&best.value));
            by_value.then_with(|| self.place.cmp(&best.place)).is_lt()
        };
        if best.as_deref().is_none_or(is_better) {
            *best = Some(self);
        }
    }
}
