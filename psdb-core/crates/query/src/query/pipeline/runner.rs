//! Runs a segment in the client, on the records of the steps before it.
//!
//! It never waits for the network. It says what it needs next, and its caller fetches that.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::collections::HashSet;
use std::sync::Arc;

use super::job::{Job, Origin};
use super::join::{JOIN_BYTES, Table};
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
    /// The keys of the last lookup. With several fields, its filter also finds other ones.
    asked: HashSet<Vec<u8>>,
    output: Sorted,
    is_finished: bool,
}

/// What a [`Runner`] has, or needs.
pub enum Progress {
    /// Its next records, which may be none.
    Output(Records),
    /// It needs [`Runner::feed`].
    NeedsInput,
    /// It needs these documents, with [`Runner::add_match`].
    NeedsMatches(Lookup),
    Finished,
}

/// The documents that a join asks for.
pub struct Lookup {
    pub label: Label,
    pub database: String,
    pub filter: Lambda,
}

impl Runner {
    pub fn new(segment: Segment, env: &Env, meter: Meter) -> Runner {
        Runner {
            job: Job::new(&segment, env),
            meter: meter.strict(segment.strict),
            segment,
            input: Records::default(),
            has_ended: false,
            covered: 0,
            lookup_keys: LOOKUP_KEYS,
            asked: HashSet::new(),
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
                    && let Some(lookup) = self.next_lookup()?
                {
                    return Ok(Progress::NeedsMatches(lookup));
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

    /// Adds a document of [`Progress::NeedsMatches`]. Returns false if the matches take too much
    /// memory: then it will ask for fewer keys. The caller names the step in an error.
    pub fn add_match(&mut self, document: EncodedDocument) -> Result<bool> {
        let Some((_, join)) = lookup(&mut self.segment) else { return Ok(true) };
        let key = join.key_of(&document)?;
        let Some(key) = key.filter(|key| self.asked.contains(key)) else { return Ok(true) };
        let mut table = std::mem::take(&mut join.table);
        Arc::make_mut(&mut table).add_under(&key, join, document);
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
            return Err(Error::QueryLimit { limit });
        }
        (self.lookup_keys, self.covered) = (self.asked.len() / 4, 0);
        Ok(false)
    }

    /// The lookup for the keys of the next rows that the table does not know, if there are any.
    fn next_lookup(&mut self) -> Result<Option<Lookup>> {
        let Some((label, join)) = lookup(&mut self.segment) else { return Ok(None) };
        let mut shared = std::mem::take(&mut join.table);
        let table = Arc::make_mut(&mut shared);
        if table.bytes() > JOIN_BYTES / 2 || self.lookup_keys == 0 {
            *table = Table::default();
        }

        self.asked.clear();
        let mut by_field = vec![Vec::new(); join.paths().count()];
        let (mut bytes, mut key, mut rows) = (0, Vec::new(), self.input.clone());
        while self.asked.len() < self.lookup_keys.max(1)
            && bytes < LOOKUP_BYTES
            && let Some(record) = rows.take()
        {
            self.covered += 1;
            let look = |row: Row<'_>| {
                key.clear();
                let mut values = Vec::new();
                // The step evaluates the lambdas again, and so gets their error.
                let Ok(true) =
                    join.write_key((row.value, &self.meter), &mut key, |_, it| values.push(it))
                else {
                    return self.meter.copied(0);
                };
                if table.matches(&key).is_none() {
                    table.matches_mut(&key);
                    self.asked.insert(key.clone());
                    for (all, value) in by_field.iter_mut().zip(values) {
                        let value: Value = value.into_value();
                        bytes += value_size(&value);
                        all.push(value);
                    }
                }
                Ok(())
            };
            Row::read(record.value, look).map_err(|error| label.name(error))?;
        }

        join.table = shared;
        Ok((!self.asked.is_empty()).then(|| Lookup {
            label: label.clone(),
            database: join.database.clone(),
            filter: join.having(by_field),
        }))
    }
}

/// The first step of a segment, if it is a join that looks up.
fn lookup(segment: &mut Segment) -> Option<(&Label, &mut Joining)> {
    match segment.steps.first_mut()? {
        (label, Action::Join(join)) if join.looks_up => Some((label, join)),
        _ => None,
    }
}
