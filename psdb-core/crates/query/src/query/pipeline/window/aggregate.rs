//! The aggregate of a frame, which rows enter at one end and leave at the other.
//!
//! Sums are exact, so a number that leaves takes all of its effect with it. The other aggregates
//! keep values, within [`FRAME_BYTES`] for all frames of a step. A percentile or the distinct
//! values of a whole partition come from a sort that spills.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use super::record::{WindowRecord, decode};
use crate::env::Env;
use crate::query::pipeline::numbers::{interpolated, ordered, overflow, rank, unordered};
use crate::query::pipeline::row::damaged;
use crate::query::pipeline::segment::Kind;
use crate::query::spill::{Record, Sorter, Spool, SpoolReader};
use crate::query::{Meter, Sum};
use crate::types::{Result, Value};

/// The most bytes that the frames of one step keep.
pub(super) const FRAME_BYTES: usize = 64 << 20;
/// About how many bytes a kept value takes besides its own.
const ITEM_BYTES: usize = 64;
/// About how many bytes a number of a percentile takes.
const NUMBER_BYTES: usize = 32;

/// An aggregate of the rows that are in a frame.
pub(super) struct Aggregate {
    kind: Kind,
    /// Whether rows leave the frame.
    shrinks: bool,
    /// How many of the rows have a value.
    count: u64,
    /// About how many bytes it keeps.
    pub(super) bytes: usize,
    state: FrameState,
}

/// The key or the encoded value of a row.
type Owned = Box<[u8]>;

enum FrameState {
    Nothing,
    /// With the number of its floats.
    Sum(Sum, u64),
    /// The sum of the values, and that of their squares.
    Moments(Box<[Sum; 2]>),
    /// The rows behind which no better one has entered, with their positions. The best is first.
    Extreme(VecDeque<(u64, (Owned, Owned))>),
    /// The lower numbers and the higher ones, in the form of [`ordered`] and with their positions.
    Halves([BTreeSet<(u64, u64)>; 2]),
    /// How often each value is there.
    Distinct(HashMap<Owned, u64>),
    List(VecDeque<Owned>),
    /// By key and position.
    Top(BTreeMap<(Owned, u64), Owned>),
}

impl Aggregate {
    pub(super) fn new(kind: Kind, shrinks: bool) -> Aggregate {
        let state = match kind {
            Kind::Count | Kind::CountValues => FrameState::Nothing,
            Kind::Sum | Kind::Average => FrameState::Sum(Sum::default(), 0),
            Kind::Stddev => FrameState::Moments(Box::default()),
            Kind::Min | Kind::Max => FrameState::Extreme(VecDeque::new()),
            Kind::Percentile(_) => FrameState::Halves(Default::default()),
            Kind::CountDistinct => FrameState::Distinct(HashMap::new()),
            Kind::Collect => FrameState::List(VecDeque::new()),
            Kind::Top(_) => FrameState::Top(BTreeMap::new()),
        };
        Aggregate { kind, shrinks, count: 0, bytes: 0, state }
    }

    /// Adds the row at `position`, which has this argument.
    #[inline]
    pub(super) fn enter(&mut self, position: u64, argument: Record<'_>) -> Result<()> {
        let Record { key, value, .. } = argument;
        if value.is_empty() {
            return Ok(());
        }

        self.count += 1;
        match &mut self.state {
            FrameState::Nothing => {}
            FrameState::Sum(..) | FrameState::Moments(_) => self.add_number(value, 1)?,
            FrameState::Extreme(candidates) => {
                let beats =
                    |other: &[u8]| if self.kind == Kind::Max { key > other } else { key < other };
                while let Some((_, worse)) = candidates.pop_back_if(|(_, last)| beats(&last.0)) {
                    self.bytes -= item_bytes(&worse.0, &worse.1);
                }
                if self.shrinks || candidates.is_empty() {
                    candidates.push_back((position, (key.into(), value.into())));
                    self.bytes += item_bytes(key, value);
                }
            }
            FrameState::Halves([low, high]) => {
                let number = (ordered(float(value)?), position);
                let is_low = low.last().is_some_and(|last| number < *last);
                if is_low { low } else { high }.insert(number);
                self.bytes += NUMBER_BYTES;
            }

            FrameState::Distinct(counts) => match counts.get_mut(key) {
                Some(count) => *count += 1,
                None => {
                    counts.insert(key.into(), 1);
                    self.bytes += item_bytes(key, &[]);
                }
            },
            FrameState::List(values) => {
                values.push_back(value.into());
                self.bytes += item_bytes(&[], value);
            }
            FrameState::Top(rows) => {
                rows.insert((key.into(), position), value.into());
                self.bytes += item_bytes(key, value);
                if !self.shrinks
                    && matches!(self.kind, Kind::Top(size) if rows.len() as u64 > size)
                    && let Some(((key, _), value)) = rows.pop_last()
                {
                    self.bytes -= item_bytes(&key, &value);
                }
            }
        }
        Ok(())
    }

    /// Takes out the first row that is still there.
    #[inline]
    pub(super) fn leave(&mut self, position: u64, argument: Record<'_>) -> Result<()> {
        let Record { key, value, .. } = argument;
        if value.is_empty() {
            return Ok(());
        }

        self.count -= 1;
        match &mut self.state {
            FrameState::Nothing => {}
            FrameState::Sum(..) | FrameState::Moments(_) => self.add_number(value, -1)?,
            FrameState::Extreme(candidates) => {
                if candidates.pop_front_if(|first| first.0 == position).is_some() {
                    self.bytes -= item_bytes(key, value);
                }
            }
            FrameState::Halves([low, high]) => {
                let number = (ordered(float(value)?), position);
                if !low.remove(&number) {
                    high.remove(&number);
                }
                self.bytes -= NUMBER_BYTES;
            }
            FrameState::Distinct(counts) => match counts.get_mut(key) {
                Some(count @ 2..) => *count -= 1,
                _ => {
                    counts.remove(key);
                    self.bytes -= item_bytes(key, &[]);
                }
            },
            FrameState::List(values) => {
                values.pop_front();
                self.bytes -= item_bytes(&[], value);
            }
            FrameState::Top(rows) => {
                rows.remove(&(key.into(), position));
                self.bytes -= item_bytes(key, value);
            }
        }
        Ok(())
    }

    #[inline]
    pub(super) fn value(&mut self) -> Result<Value> {
        let count = self.count;
        let value = match (self.kind, &mut self.state) {
            (Kind::CountValues, _) => count.into(),
            (Kind::Sum, FrameState::Sum(sum, _)) => sum.total(),
            (Kind::Average, FrameState::Sum(sum, _)) if count > 0 => sum.average(count),
            (_, FrameState::Moments(sums)) if count > 1 => Sum::deviation(sums, count).into(),
            (_, FrameState::Extreme(best)) => decode(best.front().map_or(&[], |(_, it)| &it.1))?,
            (Kind::Percentile(percent), FrameState::Halves([low, high])) if count > 0 => {
                let rank = rank(percent, count);
                while low.len() > rank as usize + 1 {
                    high.extend(low.pop_last());
                }
                while low.len() <= rank as usize {
                    low.extend(high.pop_first());
                }
                let around =
                    [low.last(), high.first()].map(|it| it.map_or(0.0, |it| unordered(it.0)));
                Value::Float(interpolated(around, rank))
            }
            (_, FrameState::Distinct(counts)) => (counts.len() as u64).into(),
            (_, FrameState::List(values)) => list(values.iter())?,
            (Kind::Top(size), FrameState::Top(rows)) => list(rows.values().take(size as usize))?,
            _ => Value::Null,
        };
        match value {
            Value::Float(number) if !number.is_finite() => Err(overflow(" of a frame")),
            value => Ok(value),
        }
    }

    /// Adds a number to a sum or to the moments. With a `sign` of -1 it subtracts it.
    #[inline]
    fn add_number(&mut self, value: &[u8], sign: i8) -> Result<()> {
        match &mut self.state {
            FrameState::Sum(sum, floats) => match decode(value)? {
                Value::Int(number) => sum.add_int(number.wrapping_mul(sign.into())),
                Value::Float(number) => {
                    sum.add_float(number * f64::from(sign));
                    *floats = floats.wrapping_add_signed(sign.into());
                    if *floats == 0 {
                        sum.forget_floats();
                    }
                }
                _ => return Err(damaged()),
            },
            FrameState::Moments(sums) => {
                let number = float(value)?;
                sums[0].add_float(number * f64::from(sign));
                sums[1].add_product(number * f64::from(sign), number);
            }
            _ => {}
        }
        Ok(())
    }
}

/// A percentile or the number of distinct values of a whole partition, and the bytes that were
/// spilled for it. `column` is the position of its arguments.
pub(super) fn by_sorting(
    kind: Kind,
    (spool, column): (&Spool, usize),
    env: &Env,
    meter: &Meter,
) -> Result<(Value, u64)> {
    let (mut sorter, mut rows) = (Sorter::new(env, None), SpoolReader::default());
    for position in 0..spool.count() {
        let Record { key, value, .. } =
            WindowRecord::of(rows.at(spool, position)?)?.argument(column)?;
        meter.copied(key.len())?;
        match kind {
            _ if value.is_empty() => {}
            Kind::CountDistinct => sorter.push(key, &[])?,
            _ => sorter.push(&ordered(float(value)?).to_be_bytes(), &[])?,
        }
    }

    let count = sorter.count();
    let rank = if let Kind::Percentile(percent) = kind { Some(rank(percent, count)) } else { None };
    let (mut sorted, spilled) = sorter.finish()?.merge(rank.map(|it| it as u64 + 2), meter)?;
    let (mut position, mut distinct, mut last, mut around) = (0, 0_u64, Vec::new(), [0.0; 2]);
    while !sorted.is_finished() {
        let mut page = sorted.next_page()?;
        while let Some(Record { key, .. }) = page.take() {
            meter.copied(key.len())?;
            if key != last {
                distinct += 1;
                key.clone_into(&mut last);
            }
            if let Some(side) = rank.and_then(|rank| usize::checked_sub(position, rank as usize)) {
                around[side] =
                    unordered(u64::from_be_bytes(*key.first_chunk().ok_or_else(damaged)?));
            }
            position += 1;
        }
    }

    let value = match rank {
        None => distinct.into(),
        Some(_) if count == 0 => Value::Null,
        Some(rank) => Value::Float(interpolated(around, rank)),
    };
    Ok((value, spilled))
}

fn item_bytes(key: &[u8], value: &[u8]) -> usize {
    ITEM_BYTES + key.len() + value.len()
}

fn list<'v>(values: impl Iterator<Item = &'v Owned>) -> Result<Value> {
    Ok(Value::Array(values.map(|value| decode(value)).collect::<Result<_>>()?))
}

#[inline]
fn float(value: &[u8]) -> Result<f64> {
    match decode(value)? {
        Value::Int(number) => Ok(number as f64),
        Value::Float(number) => Ok(number),
        _ => Err(damaged()),
    }
}
