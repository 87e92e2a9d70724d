//! Runs a segment in the client, on the records of the steps before it.
//!
//! It never waits for the network. It says what it needs next, and its caller fetches that.

use std::sync::Arc;

use super::job::{Job, Origin};
use super::join::{self, JOIN_BYTES, Table};
use super::report::Report;
use super::row::Row;
use super::segment::{Action, End, Joining, Label, Segment};
use crate::codec::EncodedDocument;
use crate::env::Env;
use crate::query::spill::{Records, Sorted};
use crate::query::{Lambda, Meter, value_size};
use crate::types::{Error, Result, Value};

/// The most keys of one lookup.
const LOOKUP_KEYS: usize = 1_000;
/// A lookup ends with the key with which it reaches this size.
const LOOKUP_BYTES: u64 = 256 << 10;

/// After these steps a runner returns between two rows. If it runs on its caller's thread, nothing
/// else could stop it.
const TURN_STEPS: u64 = 1_000_000;

/// A segment that runs in the client.
#[doc(hidden)]
pub struct Runner {
    segment: Segment,
    job: Job,
    meter: Meter,
    input: Records,
    /// Whether there is no further input.
    has_ended: bool,
    /// For how many of the next rows a join that looks up has all matches.
    covered: usize,
    /// The most keys of the next lookup.
    lookup_keys: usize,
    output: Sorted,
    is_finished: bool,
}

/// What a [`Runner`] has, or needs.
#[doc(hidden)]
pub enum Progress {
    /// Its next records, which may be none.
    Output(Records),
    /// It needs [`Runner::feed`].
    NeedsInput,
    /// It needs the documents that have these keys, with [`Runner::add_match`].
    NeedsMatches(Vec<Value>),
    Finished,
}

impl Runner {
    pub fn new(segment: Segment, env: &Env, meter: Meter) -> Runner {
        Runner {
            job: Job::new(&segment, env),
            segment,
            meter,
            input: Records::default(),
            has_ended: false,
            covered: 0,
            lookup_keys: LOOKUP_KEYS,
            output: Sorted::default(),
            is_finished: false,
        }
    }

    pub fn report(&self) -> Report {
        self.job.report()
    }

    /// Gives it the next records, or `None` after the last.
    pub fn feed(&mut self, input: Option<Records>) {
        self.has_ended = input.is_none();
        self.input = input.unwrap_or_default();
    }

    /// Works until it has records, or needs something. This blocks.
    pub fn advance(&mut self) -> Result<Progress> {
        let streams = self.segment.end.1 == End::Pass;
        let pause_at = self.meter.spent() + TURN_STEPS;
        loop {
            if !self.output.is_finished() {
                let page = self.output.next_page();
                return page.map(Progress::Output).map_err(|error| self.segment.end.0.name(error));
            }
            if self.is_finished || self.job.left() == Some(0) {
                return Ok(Progress::Finished);
            }

            while !(self.input.is_empty() || streams && self.job.has_enough()) {
                if self.meter.spent() >= pause_at {
                    return Ok(Progress::Output(Records::default()));
                }
                if self.covered == 0
                    && let Some(keys) = self.unknown_keys()?
                {
                    return Ok(Progress::NeedsMatches(keys));
                }
                self.covered = self.covered.saturating_sub(1);
                let Some(record) = self.input.take() else { break };
                Row::read(record.value, |row| {
                    self.job.push(
                        (&self.segment, 0),
                        (Origin::Record(record.key), row),
                        &self.meter,
                    )
                })?;
            }

            if streams || self.has_ended {
                let taken = self.job.take(&self.segment)?;
                self.output = self.job.merge(&self.segment, taken, &self.meter)?;
                self.is_finished = self.has_ended;
            }
            let is_over = self.has_ended || self.job.left() == Some(0);
            if self.output.is_finished() && self.input.is_empty() && !is_over {
                return Ok(Progress::NeedsInput);
            }
        }
    }

    /// The step that needs matches, its database, and the filter for the documents with these keys.
    pub fn lookup_of(&mut self, keys: Vec<Value>) -> Option<(Label, String, Lambda)> {
        let (label, join) = lookup(&mut self.segment)?;
        Some((label.clone(), join.database.clone(), join.having(keys)))
    }

    /// Adds a document that has one of the keys of [`Progress::NeedsMatches`]. Returns false if the
    /// matches take too much memory: then it will ask for fewer `keys`.
    pub fn add_match(&mut self, document: EncodedDocument, keys: usize) -> Result<bool> {
        let Some((label, join)) = lookup(&mut self.segment) else { return Ok(true) };
        let mut table = std::mem::take(&mut join.table);
        Arc::make_mut(&mut table).add(join, document).map_err(|error| label.name(error))?;
        if !table.is_too_large() {
            join.table = table;
            return Ok(true);
        }

        // The table is empty now, so a single key gets one more try with all of the memory.
        if self.lookup_keys == 0 {
            let limit = format!(
                "the documents of '{}' that match one key take more than {JOIN_BYTES} bytes; begin \
                 the pipeline with '{0}', and join in the other direction",
                join.database
            );
            return Err(label.name(Error::QueryLimit { limit }));
        }
        (self.lookup_keys, self.covered) = (keys / 4, 0);
        Ok(false)
    }

    /// The keys of the next rows that the table of a lookup does not know; `None` if there are
    /// none.
    fn unknown_keys(&mut self) -> Result<Option<Vec<Value>>> {
        let Some((label, join)) = lookup(&mut self.segment) else { return Ok(None) };
        let table = Arc::make_mut(&mut join.table);
        if table.bytes() > JOIN_BYTES / 2 || self.lookup_keys == 0 {
            *table = Table::default();
        }

        let (mut keys, mut bytes, mut key) = (Vec::new(), 0, Vec::new());
        let mut rows = self.input.clone();
        while keys.len() < self.lookup_keys.max(1)
            && bytes < LOOKUP_BYTES
            && let Some(record) = rows.take()
        {
            self.covered += 1;
            let look = |row: Row<'_>| {
                // The step evaluates the lambda again, and so gets its error.
                let Ok(Some(value)) = join.key.present(row.value, &self.meter) else {
                    return self.meter.copied(0);
                };
                key.clear();
                join::write_key(&value, &mut key);
                if table.matches(&key).is_none() {
                    table.matches_mut(&key);
                    let value = value.into_value();
                    bytes += value_size(&value);
                    keys.push(value);
                }
                Ok(())
            };
            Row::read(record.value, look).map_err(|error| label.name(error))?;
        }
        Ok(Some(keys).filter(|keys| !keys.is_empty()))
    }
}

/// The first step of a segment, if it is a join that looks up.
fn lookup(segment: &mut Segment) -> Option<(&Label, &mut Joining)> {
    match segment.steps.first_mut()? {
        (label, Action::Join(join)) if join.looks_up => Some((label, join)),
        _ => None,
    }
}
