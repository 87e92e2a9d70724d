//! The record of a row on its way to a window.
//!
//! ```text
//! key        | keys of the partition | keys of the order | place |
//! value      | end of the partition u32 | end of the order u32 | arguments | body of the row |
//! argument   a record with the value for one column, and its key if that is compared
//! its value  nothing for null | 0, i64 | 1, f64 | 2, any value as in a message
//! ```

use super::Windowing;
use crate::codec::document::Builder;
use crate::codec::{ObjectRef, wire};
use crate::query::Meter;
use crate::query::eval::code::FieldName;
use crate::query::pipeline::job::{Flow, Place, Stop};
use crate::query::pipeline::numbers::{Number, number};
use crate::query::pipeline::row::{Row, damaged, is_large, with_only};
use crate::query::pipeline::segment::{End, Kind, Measure};
use crate::query::program::Computed;
use crate::query::spill::{Record, Records, Sorter, append};
use crate::types::{Result, Value};

const INT: u8 = 0;
const FLOAT: u8 = 1;
const OTHER: u8 = 2;

/// Makes the records of a window.
#[derive(Default)]
pub(in crate::query::pipeline) struct Recorder {
    /// The only fields of the rows that are needed, if that is known.
    kept: Option<Vec<FieldName>>,
    builder: Builder,
    key: Vec<u8>,
    /// The value, up to the row.
    head: Vec<u8>,
    /// The key and the value of one argument.
    argument: [Vec<u8>; 2],
}

/// A record that is being read.
#[derive(Clone, Copy)]
pub(super) struct WindowRecord<'r> {
    pub(super) partition: &'r [u8],
    /// Equal for ties.
    pub(super) order: &'r [u8],
    /// The arguments and the row.
    rest: &'r [u8],
}

impl Recorder {
    pub(in crate::query::pipeline) fn new(end: &End) -> Recorder {
        let End::Window(window) = end else { return Recorder::default() };
        let field = |name: &String| FieldName::new(name.as_str().into());
        let kept = window.kept.as_ref().map(|names| names.iter().map(field).collect());
        Recorder { kept, ..Recorder::default() }
    }

    /// Adds a row. An exception of a function is returned after the row is added, without a value
    /// for that function.
    #[inline(never)]
    pub(in crate::query::pipeline) fn add(
        &mut self,
        window: &Windowing,
        (place, row): (Place<'_>, Row<'_>),
        sorter: &mut Sorter,
        meter: &Meter,
    ) -> Flow {
        let Recorder { kept, builder, key, head, argument } = self;
        let fields = row.fields()?;
        key.clear();
        head.clear();
        for call in &window.partition {
            call.write_identity(row.value, meter, key)?;
        }
        head.extend_from_slice(&(key.len() as u32).to_le_bytes());
        for sort in &window.order {
            sort.write(row.value, meter, key)?;
        }
        head.extend_from_slice(&(key.len() as u32).to_le_bytes());
        place.write(key);

        let mut raised = None;
        for column in &window.columns {
            argument.iter_mut().for_each(Vec::clear);
            match write_argument(&column.measure, row, meter, argument) {
                Ok(()) => {}
                Err(Stop::Raised(exception)) => raised = raised.or(Some(exception)),
                failed => return failed,
            }
            append(head, &argument[0], &[&argument[1]]);
        }

        let body = match kept {
            Some(kept) => with_only(fields, kept, builder)?.body,
            None => fields.body,
        };
        meter.copied(key.len() + head.len() + body.len())?;
        sorter.push(key, &[head, body])?;
        raised.map_or(Ok(()), |raised| Err(Stop::Raised(raised)))
    }
}

impl<'r> WindowRecord<'r> {
    #[inline]
    pub(super) fn of(record: Record<'r>) -> Result<WindowRecord<'r>> {
        let read = || {
            let (partition, rest) = record.value.split_first_chunk()?;
            let (order, rest) = rest.split_first_chunk()?;
            let keys = record.key.get(..u32::from_le_bytes(*order) as usize)?;
            let (partition, order) =
                keys.split_at_checked(u32::from_le_bytes(*partition) as usize)?;
            Some(WindowRecord { partition, order, rest })
        };
        read().ok_or_else(damaged)
    }

    /// The argument for the column at this position.
    #[inline]
    pub(super) fn argument(self, column: usize) -> Result<Record<'r>> {
        Record::first(self.behind(column)?).ok_or_else(damaged)
    }

    /// The row, in a window with this many columns.
    #[inline]
    pub(super) fn row(self, columns: usize) -> Result<ObjectRef<'r>> {
        Ok(ObjectRef { body: self.behind(columns)? })
    }

    #[inline]
    fn behind(self, arguments: usize) -> Result<&'r [u8]> {
        let skip = |rest: &'r [u8], _| Some(&rest[Record::first(rest)?.bytes.len()..]);
        (0..arguments).try_fold(self.rest, skip).ok_or_else(damaged)
    }
}

/// Checks the rows of records that have come from another process.
pub(in crate::query::pipeline) fn check(window: &Windowing, mut records: Records) -> Result<()> {
    while let Some(record) = records.take() {
        ObjectRef::check(WindowRecord::of(record)?.row(window.columns.len())?.body)?;
    }
    Ok(())
}

/// The value in the value of an argument.
#[inline]
pub(super) fn decode(bytes: &[u8]) -> Result<Value> {
    let Some((tag, rest)) = bytes.split_first() else { return Ok(Value::Null) };
    match (*tag, rest.first_chunk()) {
        (INT, Some(number)) => Ok(Value::Int(i64::from_le_bytes(*number).into())),
        (FLOAT, Some(number)) => Ok(Value::Float(f64::from_le_bytes(*number))),
        _ => wire::read_bare(rest).map(|(value, _)| value).ok_or_else(damaged),
    }
}

#[inline]
fn encode(value: &Value, out: &mut Vec<u8>) {
    let (tag, bytes) = match value {
        Value::Int(number) if let Ok(number) = i64::try_from(*number) => {
            (INT, number.to_le_bytes())
        }
        Value::Float(number) => (FLOAT, number.to_le_bytes()),
        _ => {
            out.push(OTHER);
            return wire::append_bare(value, out);
        }
    };
    out.push(tag);
    out.extend_from_slice(&bytes);
}

/// Writes what a column needs of a row. The value stays empty unless this succeeds.
#[inline]
fn write_argument(
    measure: &Measure,
    row: Row<'_>,
    meter: &Meter,
    [key, out]: &mut [Vec<u8>; 2],
) -> Flow {
    if measure.kind == Kind::Count || !measure.write_order(row.value, meter, key)? {
        return Ok(());
    }
    let computed = match &measure.value {
        Some(call) => match call.program().part_of(row.value) {
            Some(field) => Some(Computed::Part(field)).filter(|it| !it.is_null()),
            None => call.present(row.value, meter)?,
        },
        None => Some(Computed::Part(row.value)),
    };
    let Some(computed) = computed else { return Ok(()) };

    let value = match measure.kind {
        Kind::Sum | Kind::Average | Kind::Stddev | Kind::Percentile(_) => {
            match number(computed, measure)? {
                // A sum of these never leaves 128 bits, so each can be subtracted again.
                Number::Int(number) if !is_large(number) => Value::Int(number),
                number => Value::Float(number.float()),
            }
        }
        Kind::Min | Kind::Max => {
            computed.write_key(key);
            computed.into_value()
        }
        Kind::CountDistinct => {
            computed.write_identity(key);
            Value::Int(1)
        }
        Kind::Count | Kind::CountValues => Value::Int(1),
        Kind::Collect | Kind::Top(_) => computed.into_value(),
    };
    encode(&value, out);
    Ok(())
}
