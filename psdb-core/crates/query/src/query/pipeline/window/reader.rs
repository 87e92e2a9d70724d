//! Turns the sorted records of a window into its results, one partition at a time.
//!
//! It never waits for the network. It says when it needs input, and its caller fetches that.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::ops::Range;

use super::aggregate::{Aggregate, FRAME_BYTES, by_sorting};
use super::record::{WindowRecord, decode};
use super::{Column, Frame, Role, Windowing};
use crate::codec::document::Builder;
use crate::env::Env;
use crate::query::Meter;
use crate::query::pipeline::row::{Row, with_fields};
use crate::query::pipeline::segment::{Kind, Label};
use crate::query::spill::{Records, Spool, SpoolReader};
use crate::types::{Error, Result, Value};

/// About the size of a page of results. The next step works on one while this makes the next, and
/// they stay in the cache of the processor.
const PAGE_BYTES: usize = 256 << 10;

/// A window step that runs in the client.
pub struct WindowReader {
    label: Label,
    columns: Vec<Column>,
    names: Vec<String>,
    /// Whether a column has a rank.
    has_ranks: bool,
    env: Env,
    meter: Meter,
    input: Records,
    /// Whether there is no further input.
    has_ended: bool,
    /// The keys of the partition, and its records.
    partition: Vec<u8>,
    spool: Spool,
    /// Where the results are, once the partition is complete.
    walk: Option<Walk>,
    /// What the sorts of aggregates have written to disk.
    sorted_bytes: u64,
    builder: Builder,
}

/// What a [`WindowReader`] has, or needs.
pub enum WindowProgress {
    Output(Records),
    /// It needs [`WindowReader::feed`].
    NeedsInput,
    Finished,
}

/// The way through one partition.
#[derive(Default)]
struct Walk {
    /// That of the next result.
    position: u64,
    rows: SpoolReader,
    /// The keys of the current ties, the position of their first, and how many different keys there
    /// were.
    order: Vec<u8>,
    first_tie: u64,
    dense_rank: u64,
    /// The position behind the last of the ties, as far as a frame has needed it.
    ties_end: u64,
    ties: SpoolReader,
    slides: Vec<Slide>,
}

/// The state of one column.
struct Slide {
    /// The rows of which `value` is made.
    frame: Range<u64>,
    entering: SpoolReader,
    leaving: SpoolReader,
    aggregate: Aggregate,
    value: Value,
}

impl WindowReader {
    pub fn new(label: Label, window: Windowing, env: &Env, meter: Meter) -> WindowReader {
        WindowReader {
            label,
            names: window.columns.iter().map(|column| column.measure.name.clone()).collect(),
            has_ranks: window
                .columns
                .iter()
                .any(|it| matches!(it.role, Role::Rank | Role::DenseRank)),
            columns: window.columns,
            env: env.clone(),
            meter,
            input: Records::default(),
            has_ended: false,
            partition: Vec::new(),
            spool: Spool::new(env),
            walk: None,
            sorted_bytes: 0,
            builder: Builder::default(),
        }
    }

    pub fn spilled_bytes(&self) -> u64 {
        self.spool.spilled_bytes() + self.sorted_bytes
    }

    /// Gives it the next records, or `None` after the last.
    pub fn feed(&mut self, input: Option<Records>) {
        self.has_ended = input.is_none();
        self.input = input.unwrap_or_default();
    }

    /// Works until it has a page of results, or needs input. This blocks.
    pub fn advance(&mut self) -> Result<WindowProgress> {
        let mut out = Vec::new();
        self.fill(&mut out).map_err(|error| self.label.name(error))?;
        Ok(match (out.is_empty(), self.has_ended) {
            (false, _) => WindowProgress::Output(Records::new(out)),
            (true, false) => WindowProgress::NeedsInput,
            (true, true) => WindowProgress::Finished,
        })
    }

    fn fill(&mut self, out: &mut Vec<u8>) -> Result<()> {
        while out.len() < PAGE_BYTES {
            let mut walk = match self.walk.take() {
                Some(walk) => walk,
                None if self.collect()? => self.begin()?,
                None => break,
            };
            while walk.position < self.spool.count() && out.len() < PAGE_BYTES {
                self.write_result(&mut walk, out)?;
            }
            if walk.position < self.spool.count() {
                self.walk = Some(walk);
            } else {
                self.spool.clear();
            }
        }
        Ok(())
    }

    /// Moves the input of the partition into the spool. Returns whether that has all of it.
    fn collect(&mut self) -> Result<bool> {
        while let Some(record) = self.input.peek() {
            let partition = WindowRecord::of(record)?.partition;
            if self.spool.count() == 0 {
                partition.clone_into(&mut self.partition);
            } else if partition != self.partition {
                return Ok(true);
            }
            self.spool.push(record)?;
            self.input.take();
        }
        Ok(self.has_ended && self.spool.count() > 0)
    }

    fn begin(&mut self) -> Result<Walk> {
        self.spool.flush()?;
        let (count, mut walk) = (self.spool.count(), Walk::default());
        for (at, Column { measure, role }) in self.columns.iter().enumerate() {
            let frame = if let Role::Aggregate(frame) = role { *frame } else { Frame::RUNNING };
            let mut slide = Slide {
                frame: 0..0,
                entering: SpoolReader::default(),
                leaving: SpoolReader::default(),
                aggregate: Aggregate::new(measure.kind, frame.preceding < count - 1),
                value: Value::Null,
            };
            if matches!(measure.kind, Kind::Percentile(_) | Kind::CountDistinct)
                && frame.preceding.min(frame.following) >= count - 1
            {
                let (value, spilled) =
                    by_sorting(measure.kind, (&self.spool, at), &self.env, &self.meter)?;
                (slide.frame, slide.value) = (0..count, value);
                self.sorted_bytes += spilled;
            }
            walk.slides.push(slide);
        }
        Ok(walk)
    }

    fn write_result(&mut self, walk: &mut Walk, out: &mut Vec<u8>) -> Result<()> {
        let WindowReader { columns, spool, meter, .. } = &*self;
        let Walk { position, rows, order, first_tie, dense_rank, ties_end, ties, slides } = walk;
        let (at, count) = (*position, spool.count());
        *position += 1;
        let record = rows.at(spool, at)?;
        let current = WindowRecord::of(record)?;
        if self.has_ranks && (at == 0 || current.order != order.as_slice()) {
            current.order.clone_into(order);
            (*first_tie, *dense_rank) = (at, *dense_rank + 1);
        }

        let mut rows_of = |frame: Frame| {
            let mut end = count.min(frame.following.saturating_add(at + 1));
            if frame.with_ties {
                while *ties_end < count
                    && (*ties_end <= at
                        || WindowRecord::of(ties.at(spool, *ties_end)?)?.order == current.order)
                {
                    meter.copied(0)?;
                    *ties_end += 1;
                }
                end = end.max(*ties_end);
            }
            Ok::<_, Error>(at.saturating_sub(frame.preceding)..end)
        };

        let mut room = FRAME_BYTES;
        for (number, (column, slide)) in columns.iter().zip(&mut *slides).enumerate() {
            let source = (spool, number);
            match column.role {
                Role::RowNumber => slide.value = (at + 1).into(),
                Role::Rank => slide.value = (*first_tie + 1).into(),
                Role::DenseRank => slide.value = (*dense_rank).into(),
                Role::Ntile(buckets) => slide.value = bucket(at, count, buckets).into(),
                Role::Lag(rows) => slide.pick(at.checked_sub(rows), source)?,
                Role::Lead(rows) => {
                    slide.pick(at.checked_add(rows).filter(|it| *it < count), source)?;
                }
                Role::First(frame) => slide.pick(Some(rows_of(frame)?.start), source)?,
                Role::Last(frame) => slide.pick(Some(rows_of(frame)?.end - 1), source)?,
                Role::Aggregate(frame) if column.measure.kind == Kind::Count => {
                    let rows = rows_of(frame)?;
                    slide.value = (rows.end - rows.start).into();
                }
                Role::Aggregate(frame) => {
                    if !slide.move_to(rows_of(frame)?, source, room, meter)? {
                        return Err(too_large(&column.measure.name));
                    }
                    room = room.saturating_sub(slide.aggregate.bytes);
                }
            }
        }

        let row = current.row(columns.len())?;
        let row = with_fields(row, &self.names, |at| &slides[at].value, &mut self.builder)?;
        self.meter.copied(row.body.len())?;
        Row::append_object(out, record.key, row);
        Ok(())
    }
}

impl Slide {
    /// Takes the value of the row at a position, or null. `column` is that of its arguments.
    #[inline]
    fn pick(&mut self, position: Option<u64>, (spool, column): (&Spool, usize)) -> Result<()> {
        match position {
            None => self.value = Value::Null,
            Some(at) if self.frame == (at..at + 1) => {}
            Some(at) => {
                let argument = WindowRecord::of(self.entering.at(spool, at)?)?.argument(column)?;
                (self.frame, self.value) = (at..at + 1, decode(argument.value)?);
            }
        }
        Ok(())
    }

    /// Takes the aggregate of these rows. Returns false if that needs more bytes than `room`.
    #[inline]
    fn move_to(
        &mut self,
        frame: Range<u64>,
        (spool, column): (&Spool, usize),
        room: usize,
        meter: &Meter,
    ) -> Result<bool> {
        if frame == self.frame {
            return Ok(true);
        }
        // Leaving comes first, so that no sum has numbers that are never in one frame.
        for at in self.frame.start..frame.start {
            self.aggregate
                .leave(at, WindowRecord::of(self.leaving.at(spool, at)?)?.argument(column)?)?;
        }
        for at in self.frame.end..frame.end {
            let argument = WindowRecord::of(self.entering.at(spool, at)?)?.argument(column)?;
            meter.copied(argument.bytes.len())?;
            self.aggregate.enter(at, argument)?;
            if self.aggregate.bytes > room {
                return Ok(false);
            }
        }
        (self.frame, self.value) = (frame, self.aggregate.value()?);
        Ok(true)
    }
}

/// The bucket of the row at a position, from 1. The first buckets have one row more than the rest.
fn bucket(position: u64, rows: u64, buckets: u64) -> u64 {
    let (size, larger) = (rows / buckets, rows % buckets);
    match position.checked_sub(larger * (size + 1)) {
        None => position / (size + 1) + 1,
        Some(behind) => larger + behind / size + 1,
    }
}

fn too_large(name: &str) -> Error {
    let limit = format!(
        "the frame of '{name}' keeps more than {FRAME_BYTES} bytes of values; use a shorter frame, \
         or smaller partitions"
    );
    Error::QueryLimit { limit }
}
