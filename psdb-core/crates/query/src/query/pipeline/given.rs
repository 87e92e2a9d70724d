//! Results that come from no database: values, a range of integers, and the documents of a file.
//!
//! The place of each is its position.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::fmt;

use super::row::Row;
use crate::codec::document::Builder;
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::spill::{PAGE_BYTES, Records, append};
use crate::types::{Error, Result, Value, counted};

/// The most results of one page.
const PAGE_RESULTS: u64 = 4_096;

/// The results of a first step that are still to come.
#[derive(Clone)]
pub enum Given {
    Values { records: Records, count: u64 },
    Range { next: i128, end: i128, step: i128, name: Option<String> },
}

/// Turns results into records, each with a higher place than the one before.
#[derive(Default)]
pub struct Numbering {
    count: u64,
    builders: [Builder; 2],
}

impl Given {
    pub(super) fn values(values: &[Value]) -> Result<Given> {
        let (mut numbering, mut out) = (Numbering::default(), Vec::new());
        values.iter().try_for_each(|value| numbering.add_value(value, &mut out))?;
        Ok(Given::Values { records: Records::new(out), count: numbering.count })
    }

    pub(super) fn range(bounds: [i64; 3], name: Option<String>) -> Result<Given> {
        let [next, end, step] = bounds.map(i128::from);
        if step == 0 {
            return Err(Error::InvalidRequest { reason: "the step of a range cannot be 0".into() });
        }
        Ok(Given::Range { next, end, step, name })
    }

    /// The next records, which are none after the last.
    pub fn next_page(&mut self, numbering: &mut Numbering) -> Result<Records> {
        match self {
            Given::Values { records, .. } => Ok(records.take_first(PAGE_RESULTS).0),
            Given::Range { next, end, step, name } => {
                let (mut out, last) = (Vec::new(), numbering.count + PAGE_RESULTS);
                while (*end - *next).signum() == step.signum()
                    && numbering.count < last
                    && out.len() < PAGE_BYTES
                {
                    let value = match name {
                        Some(name) => Value::Object(vec![(name.clone(), Value::Int(*next))]),
                        None => Value::Int(*next),
                    };
                    numbering.add_value(&value, &mut out)?;
                    *next += *step;
                }
                Ok(Records::new(out))
            }
        }
    }
}

impl fmt::Display for Given {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Given::Values { count, .. } => f.write_str(&counted(*count, "values")),
            Given::Range { next, end, step, .. } => write!(f, "range({next}, {end}, {step})"),
        }
    }
}

impl Numbering {
    pub fn records_of(&mut self, documents: &[EncodedDocument]) -> Result<Records> {
        let mut out = Vec::new();
        for document in documents {
            let row = Row::of(ValueRef::Object(document.root()));
            add(row, &mut self.count, &mut self.builders[0], &mut out)?;
        }
        Ok(Records::new(out))
    }

    fn add_value(&mut self, value: &Value, out: &mut Vec<u8>) -> Result<()> {
        let [encoded, wrapped] = &mut self.builders;
        add(Row::encode(value, encoded)?, &mut self.count, wrapped, out)
    }
}

fn add(row: Row<'_>, count: &mut u64, builder: &mut Builder, out: &mut Vec<u8>) -> Result<()> {
    *count += 1;
    row.write(builder, |value| {
        append(out, &count.to_be_bytes(), value);
        Ok(())
    })
}
