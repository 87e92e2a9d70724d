//! Pushes rows through the steps of a segment, into its end.
//!
//! A step calls the next one for each of its results, so no step holds more than one. The end makes
//! records, and a `Sorter` takes them. So even a single row with very many results needs no more
//! than the memory of a sort.

use super::group::Grouper;
use super::named_fields::{KeyKinds, Unseen};
use super::numbers::{Needed, wrong_type};
use super::report::Report;
use super::row::{Row, with_field};
use super::segment::{Action, Call, End, Joining, Label, Segment};
use super::window::Recorder;
use crate::codec::document::Builder;
use crate::codec::{ObjectRef, ValueRef};
use crate::env::Env;
use crate::query::eval::code::FieldName;
use crate::query::program::Computed;
use crate::query::spill::{Runs, Sorted, Sorter, key};
use crate::query::{EvalError, Meter, PyError, id_of};
use crate::types::{DocumentId, Error, Result};

/// The most results that `unnest` steps make of one row.
const UNNESTED_RESULTS: usize = 4_000_000;
/// The most bytes of these results.
const UNNESTED_BYTES: usize = 1 << 30;
/// A join may return these results, and one for each document of the other database.
const JOINED_RESULTS: u64 = 1_000_000;
/// It may also return these for each row that it gets.
const JOINED_PER_ROW: u64 = 100;
/// How many characters of a row without an id name it in a message.
const SHOWN_CHARS: usize = 60;

/// The state of a segment while it runs on some rows.
pub(super) struct Job {
    env: Env,
    steps: Vec<StepState>,
    shared: JobContext,
    /// How many more results are needed.
    left: Option<u64>,
}

struct StepState {
    /// Has the row that the step has made last.
    builder: Builder,
    /// Has the value that the step has computed last.
    computed: Builder,
    /// The only fields of its results that later steps read, if that is known.
    needed: Option<Vec<FieldName>>,
    /// How many results a join may still return, beyond those that any join may.
    credit: i64,
    /// What its rows have shown.
    unseen: Unseen,
}

/// What the steps share.
struct JobContext {
    report: Report,
    /// What the rows at the end of the segment have shown.
    unseen: Unseen,
    /// Whether the rows come in the order of their places.
    is_in_order: bool,
    /// The position of the row among the results of each `unnest` and `join` so far.
    positions: Vec<u32>,
    key: Vec<u8>,
    /// The results and bytes that `unnest` steps have made of the row.
    unnested: (usize, usize),
    builder: Builder,
    grouper: Grouper,
    recorder: Recorder,
    sorter: Sorter,
}

/// Where a row has entered a segment.
#[derive(Clone, Copy)]
pub(super) enum Origin<'o> {
    Document(ObjectRef<'o>),
    /// It had this place.
    Record(&'o [u8]),
}

/// The place of a row, which is written only if it is needed.
#[derive(Clone, Copy)]
pub(super) struct Place<'p> {
    origin: Origin<'p>,
    positions: &'p [u32],
    /// Whether the places of earlier rows are all smaller.
    pub(super) is_in_order: bool,
}

/// One row on its way through a segment.
struct Pass<'p> {
    segment: &'p Segment,
    origin: Origin<'p>,
    meter: &'p Meter,
    shared: &'p mut JobContext,
}

impl Job {
    pub(super) fn new(segment: &Segment, env: &Env) -> Job {
        let unseen = |position: usize| segment.named.get(position).cloned().unwrap_or_default();
        let state = |position| StepState {
            unseen: unseen(position),
            builder: Builder::default(),
            computed: Builder::default(),
            needed: segment.fields_read_after(position),
            credit: 0,
        };
        let shared = JobContext {
            report: Report::default(),
            unseen: unseen(segment.steps.len()),
            is_in_order: true,
            positions: Vec::new(),
            key: Vec::new(),
            unnested: (0, 0),
            builder: Builder::default(),
            grouper: Grouper::new(env.sort_memory_bytes()),
            recorder: Recorder::new(&segment.end.1),
            sorter: Sorter::new(env, segment.limit),
        };
        let steps = (0..segment.steps.len()).map(state).collect();
        Job { env: env.clone(), steps, shared, left: segment.limit }
    }

    /// Says whether the rows come in the order of their places. Those of an index do not.
    pub(super) fn in_order(mut self, is_in_order: bool) -> Job {
        self.shared.is_in_order = is_in_order;
        self
    }

    /// Runs the steps from the one at `first` on a row.
    #[inline]
    pub(super) fn push(
        &mut self,
        (segment, first): (&Segment, usize),
        (origin, row): (Origin<'_>, Row<'_>),
        meter: &Meter,
    ) -> Result<()> {
        self.shared.unnested = (0, 0);
        let mut pass = Pass { segment, origin, meter, shared: &mut self.shared };
        pass.run(&segment.steps[first..], &mut self.steps[first..], row)
    }

    /// Counts `count` documents in the group of the first of them. The segment has no other steps.
    pub(super) fn count_in_group(
        &mut self,
        segment: &Segment,
        (first, count): (ObjectRef<'_>, u64),
        meter: &Meter,
    ) -> Result<()> {
        self.shared.is_in_order = false;
        let origin = Origin::Document(first);
        let mut pass = Pass { segment, origin, meter, shared: &mut self.shared };
        let row = Row::of(ValueRef::Object(first));
        pass.end(row, Some(count)).map_err(|error| segment.end.0.name(error))
    }

    pub(super) fn report(&self) -> Report {
        let mut report = self.shared.report.clone();
        let all = self.steps.iter().map(|step| &step.unseen).chain([&self.shared.unseen]);
        all.filter(|unseen| unseen.step > 0).for_each(|unseen| report.add_unseen(unseen));
        report
    }

    pub(super) fn report_mut(&mut self) -> &mut Report {
        &mut self.shared.report
    }

    /// Whether there are enough results to pass them on, if no later row can come before them.
    pub(super) fn has_enough(&self) -> bool {
        self.shared.sorter.has_enough()
    }

    /// How many more results are needed after those that were taken.
    pub(super) fn left(&self) -> Option<u64> {
        self.left
    }

    /// Takes the results so far. Also returns how many of them are needed.
    pub(super) fn take(&mut self, segment: &Segment) -> Result<(Runs, Option<u64>)> {
        let JobContext { grouper, sorter, .. } = &mut self.shared;
        let needed = self.left;
        self.left = needed.map(|left| left.saturating_sub(sorter.count()));
        let mut sorter = std::mem::replace(sorter, Sorter::new(&self.env, self.left));
        let runs = grouper.flush(&mut sorter).and_then(|()| sorter.finish());
        Ok((runs.map_err(|error| segment.end.0.name(error))?, needed))
    }

    /// The first results of runs that were taken. Counts what was spilled for them.
    pub(super) fn merge(
        &mut self,
        segment: &Segment,
        (runs, needed): (Runs, Option<u64>),
        meter: &Meter,
    ) -> Result<Sorted> {
        let (sorted, spilled) = runs.merge(needed, meter).map_err(|it| segment.end.0.name(it))?;
        self.shared.report.spilled_bytes += spilled;
        Ok(sorted)
    }
}

impl Place<'_> {
    #[inline]
    pub(super) fn write(self, out: &mut Vec<u8>) {
        match self.origin {
            Origin::Document(document) => key::of_ref(ValueRef::Str(id_of(document)), out),
            Origin::Record(place) => out.extend_from_slice(place),
        }
        self.positions.iter().for_each(|position| out.extend_from_slice(&position.to_be_bytes()));
    }
}

impl Pass<'_> {
    fn run(
        &mut self,
        steps: &[(Label, Action)],
        states: &mut [StepState],
        row: Row<'_>,
    ) -> Result<()> {
        let (Some(((label, action), steps)), Some((state, states))) =
            (steps.split_first(), states.split_first_mut())
        else {
            return self.end(row, None).map_err(|error| self.segment.end.0.name(error));
        };

        state.unseen.look_at(row.value);
        let mut next = |pass: &mut Self, row: Row<'_>| {
            pass.shared.report.count(label.number, 1);
            pass.run(steps, states, row)
        };
        let outcome = match action {
            Action::Filter(call) => match call.program().is_true(row.value, self.meter) {
                Ok(true) => return next(self, row),
                Ok(false) => return Ok(()),
                Err(error) => Err(error.into()),
            },
            Action::Select(call) => self.select(call, row, state, &mut next),
            Action::Set(name, call) => self.set((name, call), row, state, &mut next),
            Action::Unnest(name, call) => {
                self.unnest((name.as_deref(), call), row, state, &mut next)
            }
            Action::Join(join) => self.join(join, row, state, &mut next),
        };
        match outcome {
            Ok(()) => Ok(()),
            Err(Stop::Raised(raised)) => self.skip(label, row, &raised, 1),
            Err(Stop::Failed(error)) => Err(label.name(*error)),
            Err(Stop::Later(error)) => Err(*error),
        }
    }

    fn select(
        &mut self,
        call: &Call,
        row: Row<'_>,
        state: &mut StepState,
        next: &mut Next<'_, Self>,
    ) -> Flow {
        let value = call.on(row.value, self.meter)?;
        next(self, Row::computed(&value, &mut state.computed)?).map_err(Stop::later)
    }

    fn set(
        &mut self,
        (name, call): (&str, &Call),
        row: Row<'_>,
        state: &mut StepState,
        next: &mut Next<'_, Self>,
    ) -> Flow {
        let value = call.on(row.value, self.meter)?;
        let value = Row::computed(&value, &mut state.computed)?.value;
        let object =
            with_field(row.fields()?, (name, value), state.needed.as_deref(), &mut state.builder)?;
        self.meter.copied(object.body.len())?;
        next(self, Row::of(ValueRef::Object(object))).map_err(Stop::later)
    }

    fn unnest(
        &mut self,
        (name, call): (Option<&str>, &Call),
        row: Row<'_>,
        state: &mut StepState,
        next: &mut Next<'_, Self>,
    ) -> Flow {
        let Some(list) = call.present(row.value, self.meter)? else { return Ok(()) };
        let list = Row::computed(&list, &mut state.computed)?;
        let ValueRef::Array(list) = list.value else {
            return Err(wrong_type(Needed::List, list.type_name(), Some(call)));
        };
        let named = name.map(|name| row.fields().map(|fields| (name, fields))).transpose()?;

        // Each result has a copy of the row, without the field that gets the element.
        let copied = match named.filter(|_| state.needed.is_none()) {
            Some((name, fields)) => match fields.get(name) {
                Some(ValueRef::Array(replaced)) => fields.body.len() - replaced.body.len(),
                _ => fields.body.len(),
            },
            None => 0,
        };
        let (results, bytes) = &mut self.shared.unnested;
        *results += list.len();
        *bytes =
            bytes.saturating_add(copied.saturating_mul(list.len())).saturating_add(list.body.len());
        if *results > UNNESTED_RESULTS || *bytes > UNNESTED_BYTES {
            return Err(self.exploded(row).into());
        }

        for (position, element) in (0..).zip(list.iter()) {
            let value = match named {
                Some((name, fields)) => {
                    let needed = state.needed.as_deref();
                    let object = with_field(fields, (name, element), needed, &mut state.builder)?;
                    self.meter.copied(object.body.len())?;
                    ValueRef::Object(object)
                }
                None => element,
            };
            self.at(position, value, next)?;
        }
        Ok(())
    }

    fn join(
        &mut self,
        join: &Joining,
        row: Row<'_>,
        state: &mut StepState,
        next: &mut Next<'_, Self>,
    ) -> Flow {
        self.shared.key.clear();
        let mut kinds = KeyKinds::default();
        let look = |at, value: Computed<'_>| kinds.add(at, value.kind());
        let has_key = join.write_key((row.value, self.meter), &mut self.shared.key, look)?;
        let matches = has_key.then(|| join.table.matches(&self.shared.key));
        let matches = matches.flatten().unwrap_or_default();
        state.unseen.key_kinds.join(kinds);
        state.unseen.has_matched |= !matches.is_empty();
        if let Some(exists) = join.exists {
            let is_kept = exists != matches.is_empty();
            return if is_kept { next(self, row).map_err(Stop::later) } else { Ok(()) };
        }

        let fields = row.fields()?;
        state.credit += JOINED_PER_ROW as i64 - matches.len() as i64;
        if state.credit < 0
            && state.credit.unsigned_abs() > JOINED_RESULTS.saturating_add(join.others)
        {
            let limit = format!(
                "the join multiplies its results: {} alone matches {} documents of '{}'; join on a \
                 field with more different values, or group first",
                self.shown(row),
                matches.len(),
                join.database
            );
            return Err(Error::QueryLimit { limit }.into());
        }

        let none = (join.left && matches.is_empty()).then_some(ValueRef::Null);
        let others = matches.iter().map(|other| ValueRef::Object(other.root())).chain(none);
        let unnested = self.shared.unnested;
        for (position, other) in (0..).zip(others) {
            let object = with_field(
                fields,
                (&join.name, other),
                state.needed.as_deref(),
                &mut state.builder,
            )?;
            self.meter.copied(object.body.len())?;
            self.shared.unnested = unnested;
            self.at(position, ValueRef::Object(object), next)?;
        }
        Ok(())
    }

    /// Passes on one of several results of a row.
    #[inline]
    fn at(&mut self, position: u32, value: ValueRef<'_>, next: &mut Next<'_, Self>) -> Flow {
        self.shared.positions.push(position);
        let passed = next(self, Row::of(value));
        self.shared.positions.pop();
        passed.map_err(Stop::later)
    }

    /// Gives a row to the end of the segment. With a `count`, it stands for as many documents.
    #[inline]
    fn end(&mut self, row: Row<'_>, count: Option<u64>) -> Result<()> {
        self.shared.unseen.look_at(row.value);
        match self.record(row, count) {
            Ok(()) => Ok(()),
            Err(Stop::Raised(raised)) => {
                self.skip(&self.segment.end.0, row, &raised, count.unwrap_or(1))
            }
            Err(Stop::Failed(error) | Stop::Later(error)) => Err(*error),
        }
    }

    #[inline]
    fn record(&mut self, row: Row<'_>, count: Option<u64>) -> Flow {
        let JobContext { is_in_order, positions, key, builder, grouper, recorder, sorter, .. } =
            &mut *self.shared;
        let place = Place { origin: self.origin, positions, is_in_order: *is_in_order };
        key.clear();
        match &self.segment.end.1 {
            End::Group(grouping) => {
                return grouper.add(grouping, (place, row, count), sorter, self.meter);
            }
            End::Window(window) => return recorder.add(window, (place, row), sorter, self.meter),
            End::Pass => self.meter.copied(0)?,
            End::Sort(keys) => {
                for sort in keys {
                    sort.write(row.value, self.meter, key)?;
                }
                self.meter.copied(key.len())?;
            }
            End::Shuffle(seed) => {
                self.meter.copied(0)?;
                place.write(key);
                let hash = shuffled(*seed, key);
                key.clear();
                key.extend_from_slice(&hash.to_be_bytes());
            }
        }

        if !sorter.wants(key) {
            return Ok(());
        }
        place.write(key);
        if !sorter.wants(key) {
            return Ok(());
        }
        Ok(row.write(builder, |value| {
            self.meter.copied(key.len() + value[1].len())?;
            sorter.push(key, value)
        })?)
    }

    /// Fails for a row on which a lambda has raised, or skips it and `count - 1` equal ones.
    #[cold]
    fn skip(&mut self, label: &Label, row: Row<'_>, raised: &PyError, count: u64) -> Result<()> {
        let is_first = match self.origin {
            Origin::Document(document) => self.shared.report.is_first(id_of(document)),
            Origin::Record(_) => self.shared.report.first_skipped.is_none(),
        };
        self.shared.report.skipped += count;
        if is_first || !self.meter.skips_errors() {
            let (id, raised) = (self.id(row), label.raised(raised));
            if !self.meter.skips_errors() {
                return Err(Error::LambdaRaised { id, raised });
            }
            self.shared.report.first_skipped = Some((id, raised));
        }
        Ok(())
    }

    /// The id of the document that a row comes from, or else the beginning of the row.
    fn id(&self, row: Row<'_>) -> DocumentId {
        match (self.origin, row.fields().ok().and_then(|fields| fields.get("_id"))) {
            (Origin::Document(document), _) => id_of(document).into(),
            (_, Some(ValueRef::Str(id))) if id.len() <= 512 => id.into(),
            _ => DocumentId::new(
                row.value.to_value().to_json().chars().take(SHOWN_CHARS).collect::<String>(),
            ),
        }
    }

    #[cold]
    fn exploded(&self, row: Row<'_>) -> Error {
        let limit = format!(
            "the lists of {} make more than {UNNESTED_RESULTS} results or {UNNESTED_BYTES} bytes; \
             shorten them, or select fewer fields before",
            self.shown(row)
        );
        Error::QueryLimit { limit }
    }

    fn shown(&self, row: Row<'_>) -> String {
        format!("'{}'", self.id(row).as_str())
    }
}

/// Passes a result to the next step.
type Next<'n, P> = dyn FnMut(&mut P, Row<'_>) -> Result<()> + 'n;

/// The outcome of a step on one row.
pub(super) type Flow<T = ()> = Result<T, Stop>;

/// Why a step does not finish a row. It is small, since every step returns it for every row.
pub(super) enum Stop {
    /// The row ends the pipeline, or is skipped.
    Raised(Box<PyError>),
    /// The pipeline ends.
    Failed(Box<Error>),
    /// The pipeline ends in a later step, which the error names already.
    Later(Box<Error>),
}

impl Stop {
    fn later(error: Error) -> Stop {
        Stop::Later(Box::new(error))
    }
}

impl From<EvalError> for Stop {
    fn from(error: EvalError) -> Stop {
        match error {
            EvalError::Raised(raised) | EvalError::Unknown(raised) => raised.into(),
            EvalError::Limit(limit) => Error::QueryLimit { limit }.into(),
            EvalError::Cancelled => Error::Cancelled.into(),
        }
    }
}

impl From<PyError> for Stop {
    fn from(raised: PyError) -> Stop {
        Stop::Raised(Box::new(raised))
    }
}

impl From<Error> for Stop {
    fn from(error: Error) -> Stop {
        Stop::Failed(Box::new(error))
    }
}

/// A hash of a place. It is the same on all machines, so that a seed repeats its sample.
fn shuffled(seed: u64, place: &[u8]) -> u64 {
    // The output function of SplitMix64 (Steele, Lea and Flood, 2014).
    let mix = |state: u64| {
        let state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let state = (state ^ (state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let state = (state ^ (state >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        state ^ (state >> 31)
    };
    place.chunks(8).fold(mix(seed), |state, chunk| mix(state ^ crate::codec::key::head(chunk)))
}
