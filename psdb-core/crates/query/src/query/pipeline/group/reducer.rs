//! Finishes groups from their sorted records, one group at a time.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use super::{AggregateState, HEAD, Head, Partial};
use crate::codec::document::Builder;
use crate::codec::wire;
use crate::query::pipeline::numbers::{interpolated, overflow, rank, unordered};
use crate::query::pipeline::row::{ROW_BYTES, Row, damaged};
use crate::query::pipeline::segment::{Grouping, Kind, Label};
use crate::query::spill::{Records, append};
use crate::query::{Sum, value_size};
use crate::types::{Error, Result, Value};

/// Turns the records of groups into rows.
pub struct Reducer {
    label: Label,
    grouping: Grouping,
    /// The keys of the group whose records are being read, with its heads so far.
    current: Option<(Vec<u8>, Head)>,
    /// What the records of each aggregate have added.
    items: Vec<Items>,
    /// The bytes of the lists of the group.
    listed_bytes: u64,
    builders: [Builder; 2],
}

/// What the records of one aggregate of one group add up to.
#[derive(Default)]
struct Items {
    /// How many values were read.
    count: u64,
    /// The last distinct value.
    last: Vec<u8>,
    /// The two numbers between which a percentile lies.
    around: [f64; 2],
    values: Vec<Value>,
}

impl Reducer {
    pub fn new(label: Label, grouping: Grouping) -> Reducer {
        let items = grouping.measures.iter().map(|_| Items::default()).collect();
        let builders = [Builder::default(), Builder::default()];
        // Without keys there is one group, also if there are no rows.
        let partials = grouping.measures.iter().map(|it| Partial::new(it.kind)).collect();
        let all = Head { first: Vec::new(), keys: Vec::new(), partials };
        let current = grouping.keys.is_empty().then(|| (Vec::new(), all));
        Reducer { label, grouping, current, items, listed_bytes: 0, builders }
    }

    /// Reads the next records, or with `None` ends. Returns the groups that are complete.
    pub fn reduce(&mut self, records: Option<Records>) -> Result<Records> {
        let mut out = Vec::new();
        let read = match records {
            Some(records) => self.read(records, &mut out),
            None => self.finish_group(&mut out),
        };
        read.map_err(|error| self.label.name(error))?;
        Ok(Records::new(out))
    }

    fn read(&mut self, mut records: Records, out: &mut Vec<u8>) -> Result<()> {
        while let Some(record) = records.take() {
            let rest = self.current.as_ref().and_then(|(keys, _)| record.key.strip_prefix(&**keys));
            match (rest, &mut self.current) {
                (Some([HEAD]), Some((_, head))) => {
                    let more: Head = decode(record.value)?;
                    if more.first < head.first {
                        (head.first, head.keys) = (more.first, more.keys);
                    }
                    let kinds = self.grouping.measures.iter().map(|measure| measure.kind);
                    for ((partial, more), kind) in
                        head.partials.iter_mut().zip(more.partials).zip(kinds)
                    {
                        partial.join(more, kind);
                    }
                }
                (Some([number, item @ ..]), _) => self.add_item(*number, item, record.value)?,
                _ => {
                    self.finish_group(out)?;
                    let keys = record.key.strip_suffix(&[HEAD]).ok_or_else(damaged)?;
                    self.current = Some((keys.to_vec(), decode(record.value)?));
                }
            }
        }
        Ok(())
    }

    fn add_item(&mut self, number: u8, item: &[u8], value: &[u8]) -> Result<()> {
        let at = usize::from(number).wrapping_sub(1);
        let (_, head) = self.current.as_ref().ok_or_else(damaged)?;
        let (Some(partial), Some(items)) = (head.partials.get(at), self.items.get_mut(at)) else {
            return Err(damaged());
        };

        let measure = &self.grouping.measures[at];
        match measure.kind {
            Kind::CountDistinct if items.last == item => {}
            Kind::CountDistinct => {
                items.count += 1;
                item.clone_into(&mut items.last);
            }
            Kind::Percentile(percent) => {
                let (bits, often) =
                    item.first_chunk().zip(value.first_chunk()).ok_or_else(damaged)?;
                let ranks = items.count..items.count + u64::from(u32::from_le_bytes(*often));
                let rank = rank(percent, partial.count);
                for (around, rank) in items.around.iter_mut().zip([rank as u64, rank as u64 + 1]) {
                    if ranks.contains(&rank) {
                        *around = unordered(u64::from_be_bytes(*bits));
                    }
                }
                items.count = ranks.end;
            }
            Kind::Top(size) if items.values.len() as u64 >= size => {}
            _ => {
                let value = decode(value)?;
                self.listed_bytes += value_size(&value);
                items.values.push(value);
                if self.listed_bytes > ROW_BYTES as u64 {
                    let limit = format!(
                        "the list{} takes more than {ROW_BYTES} bytes; narrow the query",
                        of_group(&head.keys)
                    );
                    return Err(Error::QueryLimit { limit });
                }
            }
        }
        Ok(())
    }

    fn finish_group(&mut self, out: &mut Vec<u8>) -> Result<()> {
        let Some((place, Head { keys, partials, .. })) = self.current.take() else { return Ok(()) };
        self.listed_bytes = 0;

        let mut values = Vec::with_capacity(partials.len());
        for ((measure, partial), items) in
            self.grouping.measures.iter().zip(partials).zip(&mut self.items)
        {
            let items = std::mem::take(items);
            let value = finish(measure.kind, partial, items);
            if matches!(value, Value::Float(number) if !number.is_finite()) {
                return Err(overflow(&of_group(&keys)));
            }
            values.push((measure.name.clone(), value));
        }

        let names = self.grouping.keys.iter().map(|(name, _)| name.clone());
        let group = Value::Object(names.zip(keys).chain(values).collect());
        let [encoded, wrapped] = &mut self.builders;
        Row::encode(&group, encoded)?.write(wrapped, |value| {
            append(out, &place, value);
            Ok(())
        })
    }
}

/// The value of an aggregate.
fn finish(kind: Kind, Partial { count, state }: Partial, items: Items) -> Value {
    match (kind, state) {
        (Kind::Count | Kind::CountValues, _) => count.into(),
        (Kind::CountDistinct, _) => items.count.into(),
        (Kind::Collect | Kind::Top(_), _) => Value::Array(items.values),
        (Kind::Sum, AggregateState::Sum(sum)) => sum.total(),
        (Kind::Average, AggregateState::Sum(sum)) if count > 0 => sum.average(count),
        (Kind::Stddev, AggregateState::Moments(sums)) if count > 1 => {
            Sum::deviation(&sums, count).into()
        }
        (Kind::Percentile(percent), _) if count > 0 => {
            Value::Float(interpolated(items.around, rank(percent, count)))
        }
        (_, AggregateState::Extreme(Some(best))) => best.value,
        _ => Value::Null,
    }
}

fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    wire::read_bare(bytes).map(|(value, _)| value).ok_or_else(damaged)
}

/// Names a group in a message, if it has keys.
fn of_group(keys: &[Value]) -> String {
    let keys: Vec<String> =
        keys.iter().map(|key| key.to_json().chars().take(40).collect()).collect();
    if keys.is_empty() { String::new() } else { format!(" for the group {}", keys.join(", ")) }
}
