//! Adds rows to their groups, and turns the groups into records.

use std::cmp::Ordering;
use std::collections::HashMap;

use super::{AggregateState, Best, Extreme, HEAD, Head, Partial};
use crate::codec::{ValueRef, wire};
use crate::query::pipeline::job::{Flow, Place, Stop};
use crate::query::pipeline::numbers::{Number, number, ordered};
use crate::query::pipeline::row::Row;
use crate::query::pipeline::segment::{Grouping, Kind, Measure};
use crate::query::program::Computed;
use crate::query::spill::Sorter;
use crate::query::{Meter, value_size};
use crate::types::{Result, Value};

/// About how many bytes a group takes besides its values and aggregates.
const GROUP_BYTES: usize = 192;
/// About how many bytes an aggregate of a group takes besides its values.
const PARTIAL_BYTES: usize = 160;
/// About how many bytes a kept value takes besides its own.
const ITEM_BYTES: usize = 64;

/// About how many bytes a number of a percentile takes, in a list that has grown.
const NUMBER_BYTES: usize = 12;
/// Adding a number takes as long as copying these bytes.
const STEP_BYTES: usize = 64;

/// The groups that are in memory.
pub(in crate::query::pipeline) struct Grouper {
    memory_bytes: usize,
    bytes: usize,
    /// The position of each group among the heads, by its keys.
    positions: HashMap<Box<[u8]>, usize>,
    heads: Vec<Head>,
    /// The keys of the row, and behind them those of an item.
    key: Vec<u8>,
}

/// One row for one aggregate.
struct Adding<'a> {
    measure: &'a Measure,
    row: Row<'a>,
    place: Place<'a>,
    meter: &'a Meter,
}

impl Grouper {
    pub(in crate::query::pipeline) fn new(memory_bytes: usize) -> Grouper {
        Grouper {
            memory_bytes,
            bytes: 0,
            positions: HashMap::new(),
            heads: Vec::new(),
            key: Vec::new(),
        }
    }

    /// Adds a row. With a `count` it stands for as many. An exception of
    /// an aggregate is returned after the others have their values.
    #[inline]
    pub(in crate::query::pipeline) fn add(
        &mut self,
        grouping: &Grouping,
        (place, row, count): (Place<'_>, Row<'_>, Option<u64>),
        sorter: &mut Sorter,
        meter: &Meter,
    ) -> Flow {
        self.key.clear();
        for (_, call) in &grouping.keys {
            call.write_identity(row.value, meter, &mut self.key)?;
        }
        meter.copied(self.key.len() + STEP_BYTES * grouping.measures.len())?;
        let known = match grouping.keys.len() {
            0 => (!self.heads.is_empty()).then_some(0),
            _ => self.positions.get(self.key.as_slice()).copied(),
        };
        let position = match known {
            Some(position) if place.is_in_order => position,
            known => self.begin(grouping, (place, row), known, meter)?,
        };

        let keys_bytes = self.key.len();
        let mut raised = None;
        let partials = self.heads[position].partials.iter_mut();
        for ((measure, partial), number) in grouping.measures.iter().zip(partials).zip(1..) {
            if measure.kind == Kind::Count {
                partial.count += count.unwrap_or(1);
                continue;
            }
            if let Some(field) =
                measure.value.as_ref().and_then(|it| it.program().part_of(row.value))
                && let Some(bytes) = add_field(partial, measure.kind, field)
            {
                self.bytes += bytes;
                continue;
            }
            self.key.truncate(keys_bytes);
            self.key.push(number);
            match (Adding { measure, row, place, meter }).add(partial, &mut self.key, sorter) {
                Ok(bytes) => self.bytes = self.bytes.saturating_add_signed(bytes),
                Err(Stop::Raised(exception)) => raised = raised.or(Some(exception)),
                failed => return failed.map(drop),
            }
        }

        if self.bytes > self.memory_bytes {
            self.flush(sorter)?;
        }
        raised.map_or(Ok(()), |raised| Err(Stop::Raised(raised)))
    }

    /// Makes a row the first of its group, unless the group is `known` and has an earlier one.
    /// Returns the position of the group.
    #[inline(never)]
    fn begin(
        &mut self,
        grouping: &Grouping,
        (place, row): (Place<'_>, Row<'_>),
        known: Option<usize>,
        meter: &Meter,
    ) -> Flow<usize> {
        let mut first = Vec::new();
        place.write(&mut first);
        if let Some(position) = known.filter(|position| self.heads[*position].first < first) {
            return Ok(position);
        }

        let keys =
            grouping.keys.iter().map(|(_, call)| Ok(call.on(row.value, meter)?.into_value()));
        let keys: Vec<Value> = keys.collect::<Flow<_>>()?;
        if let Some(position) = known {
            let head = &mut self.heads[position];
            (head.first, head.keys) = (first, keys);
            return Ok(position);
        }

        let partials: Vec<_> = grouping.measures.iter().map(|it| Partial::new(it.kind)).collect();
        self.bytes += GROUP_BYTES + PARTIAL_BYTES * partials.len() + first.len() + self.key.len();
        self.bytes += keys.iter().map(value_size).sum::<u64>() as usize;
        self.positions.insert(self.key.as_slice().into(), self.heads.len());
        self.heads.push(Head { first, keys, partials });
        Ok(self.heads.len() - 1)
    }

    /// Turns all groups into records.
    #[inline(never)]
    pub(in crate::query::pipeline) fn flush(&mut self, sorter: &mut Sorter) -> Result<()> {
        let mut keys = vec![Box::default(); self.heads.len()];
        for (key, position) in self.positions.drain() {
            keys[position] = key;
        }
        self.bytes = 0;

        let mut value = Vec::new();
        for (keys, head) in keys.into_iter().zip(self.heads.drain(..)) {
            let mut push = |number: u8, item: &[u8], value: &[u8]| {
                self.key.clear();
                self.key.extend_from_slice(&keys);
                self.key.push(number);
                self.key.extend_from_slice(item);
                sorter.push(&self.key, &[value])
            };
            value.clear();
            wire::append_bare(&head, &mut value);
            push(HEAD, &[], &value)?;

            for (partial, number) in head.partials.into_iter().zip(1..) {
                match partial.state {
                    AggregateState::Numbers(mut numbers) => {
                        numbers.sort_unstable();
                        for same in numbers.chunk_by(u64::eq) {
                            push(
                                number,
                                &same[0].to_be_bytes(),
                                &(same.len() as u32).to_le_bytes(),
                            )?;
                        }
                    }
                    AggregateState::Distinct(values) => {
                        values.iter().try_for_each(|value| push(number, value, &[]))?;
                    }
                    AggregateState::Top(best) => {
                        best.rows.iter().try_for_each(|(key, value)| push(number, key, value))?;
                    }
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

impl<'a> Adding<'a> {
    /// The value for the aggregate; `None` if it is left out.
    #[inline]
    fn value(&self) -> Flow<Option<Computed<'a>>> {
        let Some(call) = &self.measure.value else {
            return Ok(Some(Computed::Part(self.row.value)));
        };
        call.present(self.row.value, self.meter)
    }

    /// Adds the row. `key` has the beginning of the aggregate's records. Returns by how many bytes
    /// the aggregate has grown.
    #[inline]
    fn add(&self, partial: &mut Partial, key: &mut Vec<u8>, sorter: &mut Sorter) -> Flow<isize> {
        let (kind, start) = (self.measure.kind, key.len());
        if let (Kind::Top(size), AggregateState::Top(best)) = (kind, &mut partial.state) {
            return self.add_to_top(best, size, key, start);
        }

        let Some(value) = self.value()? else { return Ok(0) };
        let mut grown = 0;
        match &mut partial.state {
            AggregateState::Sum(sum) => match number(value, self.measure)? {
                Number::Int(number) => sum.add_int(number),
                Number::Float(number) => sum.add_float(number),
            },
            AggregateState::Moments(sums) => {
                let number = number(value, self.measure)?.float();
                sums[0].add_float(number);
                sums[1].add_product(number, number);
            }
            AggregateState::Numbers(numbers) => {
                numbers.push(ordered(number(value, self.measure)?.float()));
                grown = NUMBER_BYTES;
            }
            AggregateState::Extreme(best) => {
                value.write_key(key);
                let rank = best.as_ref().map(|best| best.rank(&key[start..], kind));
                let is_time = matches!(&value, Computed::New(_, times) if !times.is_empty());
                let may_win = is_time || !self.place.is_in_order;
                if rank.is_none_or(|rank| rank.is_lt() || rank.is_eq() && may_win) {
                    let size = |best: &Option<Box<Extreme>>| {
                        best.as_ref().map_or(0, |it| it.key.len() + value_size(&it.value) as usize)
                    };
                    let (before, mut place) = (size(best), Vec::new());
                    self.place.write(&mut place);
                    let key = key[start..].to_vec();
                    Box::new(Extreme { key, value: value.into_value(), place }).compete(best, kind);
                    partial.count += 1;
                    return Ok(size(best) as isize - before as isize);
                }
            }
            AggregateState::Distinct(values) => {
                value.write_identity(key);
                if !values.contains(&key[start..]) {
                    values.insert(key[start..].into());
                    grown = ITEM_BYTES + key.len() - start;
                }
            }
            AggregateState::Nothing if kind == Kind::Collect => {
                self.place.write(key);
                sorter.push(key, &[&encoded(value)])?;
            }
            AggregateState::Nothing | AggregateState::Top(_) => {}
        }
        partial.count += 1;
        Ok(grown as isize)
    }

    fn add_to_top(
        &self,
        best: &mut Best,
        size: u64,
        key: &mut Vec<u8>,
        start: usize,
    ) -> Flow<isize> {
        if !self.measure.write_order(self.row.value, self.meter, key)? {
            return Ok(0);
        }
        // Computed for every row, so that the exceptions do not depend on the order of the rows.
        let Some(value) = self.value()? else { return Ok(0) };
        let is_wanted =
            |key: &[u8]| best.bound.as_deref().is_none_or(|bound| &key[start..] < bound);
        if !is_wanted(key) {
            return Ok(0);
        }
        self.place.write(key);
        if !is_wanted(key) {
            return Ok(0);
        }

        let bytes =
            |(key, value): &(Vec<u8>, Vec<u8>)| (ITEM_BYTES + key.len() + value.len()) as isize;
        let row = (key[start..].to_vec(), encoded(value));
        let mut grown = bytes(&row);
        best.rows.push(row);
        if best.rows.len() as u64 / 2 >= size {
            best.rows.sort_unstable();
            grown -= best.rows.drain(size as usize..).map(|row| bytes(&row)).sum::<isize>();
            best.bound = Some(best.rows.last().map_or_default(|(key, _)| key.clone()));
        }
        Ok(grown)
    }
}

/// The common cases of [`Adding::add`], for a field with a number. Returns by how many bytes the
/// aggregate has grown, or `None` for all other cases.
#[inline]
fn add_field(partial: &mut Partial, kind: Kind, field: ValueRef<'_>) -> Option<usize> {
    let mut grown = 0;
    match (&mut partial.state, field) {
        (AggregateState::Sum(sum), ValueRef::Int(number)) => sum.add_int(number),
        (AggregateState::Sum(sum), ValueRef::Float(number)) => sum.add_float(number),
        (AggregateState::Numbers(numbers), ValueRef::Float(number)) => {
            numbers.push(ordered(number));
            grown = NUMBER_BYTES;
        }
        (AggregateState::Extreme(Some(best)), _) => {
            let order = match (field, &best.value) {
                (ValueRef::Int(number), Value::Int(best)) => number.cmp(best),
                (ValueRef::Float(number), Value::Float(best)) => number.partial_cmp(best)?,
                _ => return None,
            };
            let worse = if kind == Kind::Max { Ordering::Less } else { Ordering::Greater };
            (order == worse).then_some(())?;
        }
        _ => return None,
    }
    partial.count += 1;
    Some(grown)
}

fn encoded(value: Computed<'_>) -> Vec<u8> {
    let mut bytes = Vec::new();
    wire::append_bare(&value.into_value(), &mut bytes);
    bytes
}
