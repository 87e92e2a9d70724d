//! A segment: compiled steps that run together, on a shard or in the client.
//!
//! Its steps each work on one result at a time. Its end decides the order in which the results
//! leave it. Serializing leaves out the programs, and [`Segment::compile`] makes them again.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::job::Flow;
use super::join::Table;
use super::named_fields::{Names, Unseen};
use super::plan::{MAX_AGGREGATES, MAX_LAMBDAS, MAX_STEPS};
use super::row::write_identity;
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::eval::code::FieldName;
use crate::query::lambda::Named;
use crate::query::plan::field::Missing;
use crate::query::program::Computed;
use crate::query::spill::key;
use crate::query::{EvalError, Meter, Program, Programs};
use crate::types::{Error, Result};

/// Steps that run together.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Segment {
    pub(crate) steps: Vec<(Label, Action)>,
    pub end: (Label, End),
    /// How many of the first results the following steps need.
    pub limit: Option<u64>,
    pub(super) strict: bool,
    /// From level 5 on, where the envelope of its request has it: the fields that each step names.
    /// The groups of `Database::group` then also ignore the order of fields.
    #[serde(skip)]
    pub named: Option<Vec<Unseen>>,
}

/// Names a step in errors and in counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Label {
    /// Its position, from 1.
    pub number: u8,
    /// The beginning of its messages, such as `step 2 (sort): `.
    pub(crate) prefix: String,
}

/// A step on single results.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum Action {
    Filter(Call),
    Select(Call),
    Set(String, Call),
    Unnest(Option<String>, Call),
    Join(Box<Joining>),
}

/// What happens to the results of a segment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub enum End {
    /// They keep their order.
    Pass,
    Sort(Vec<Key>),
    /// They are sorted by a hash of their places, with this seed.
    Shuffle(u64),
    Group(Grouping),
}

/// A join.
#[derive(Clone, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Joining {
    pub database: String,
    /// The field of the other documents, as the user wrote it.
    pub path: String,
    pub(super) key: Call,
    /// Reads that field.
    pub(super) field: Call,
    pub(super) name: String,
    pub(super) left: bool,
    /// How many documents the other database has.
    pub others: u64,
    /// Whether it cannot run on the shards.
    pub is_in_client: bool,
    /// Whether the table gets only the documents that the next results need.
    pub looks_up: bool,
    /// The other documents, if they are sent to the shards.
    pub documents: Vec<Bytes>,
    #[serde(skip)]
    pub table: Arc<Table>,
}

/// A key to sort by.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Key {
    pub(super) call: Call,
    pub(super) descending: bool,
}

/// The keys and the aggregates of a group step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Grouping {
    pub(super) keys: Vec<(String, Call)>,
    pub(super) measures: Vec<Measure>,
    /// See [`super::Summary::of_aggregates`].
    pub(super) keeps_nulls: bool,
}

/// An aggregate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Measure {
    pub(super) name: String,
    pub(super) kind: Kind,
    /// The lambda of its values. Without one, the values are the results themselves.
    pub(super) value: Option<Call>,
    /// The order of [`Kind::Top`].
    pub(super) by: Vec<Key>,
}

/// The function of an aggregate.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Kind {
    Count,
    CountValues,
    CountDistinct,
    Sum,
    Average,
    Min,
    Max,
    Percentile(f64),
    Stddev,
    Collect,
    Top(u64),
}

/// A lambda with the values of its parameters.
#[derive(Clone, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Call {
    pub(super) text: String,
    pub(super) values: Vec<Named>,
    #[serde(skip)]
    pub(super) program: Option<Program>,
    /// The fields that it names. Only the client knows them.
    #[serde(skip)]
    pub(super) named: Vec<Names>,
}

impl Segment {
    /// Compiles a segment that has come in a message.
    pub(super) fn compile(&mut self, programs: &Programs, meter: &Meter) -> Result<()> {
        let measures = if let End::Group(group) = &self.end.1 { group.measures.len() } else { 0 };
        let steps = self.steps.len();
        let calls = self.calls();
        if steps > MAX_STEPS || measures > MAX_AGGREGATES || calls.len() > MAX_LAMBDAS {
            return Err(Error::InvalidRequest { reason: "the pipeline is too long".into() });
        }
        for call in calls {
            // Compiling cannot be cancelled, so look at the flag in between.
            meter.copied(1 << 20)?;
            call.program = Some(programs.bind(&call.text, &call.values, &[])?);
        }

        for (_, action) in &mut self.steps {
            let Action::Join(join) = action else { continue };
            let mut table = Table::default();
            for document in std::mem::take(&mut join.documents) {
                table.add(join, EncodedDocument::from_bytes(document)?)?;
            }
            join.table = Arc::new(table);
        }
        Ok(())
    }

    /// The fields that each of its steps names.
    pub(super) fn named_fields(&mut self) -> Vec<Unseen> {
        let of_step = |(label, action): &(Label, Action)| {
            Unseen::new(label.number, action.call().named.iter().cloned())
        };
        let mut all: Vec<_> = self.steps.iter().map(of_step).collect();
        if self.end.1 != End::Pass {
            let calls = self.end.1.calls().into_iter();
            all.push(Unseen::new(self.end.0.number, calls.flat_map(|call| call.named.clone())));
        }
        all
    }

    /// All its lambdas, in the order of their steps.
    pub(super) fn calls(&mut self) -> Vec<&mut Call> {
        let mut calls = Vec::new();
        for (_, action) in &mut self.steps {
            match action {
                Action::Filter(call)
                | Action::Select(call)
                | Action::Set(_, call)
                | Action::Unnest(_, call) => calls.push(call),
                Action::Join(join) => calls.extend([&mut join.key, &mut join.field]),
            }
        }
        calls.extend(self.end.1.calls());
        calls
    }

    /// The only fields of its rows that are read after the step at this position, if that is known.
    pub(super) fn fields_read_after(&self, position: usize) -> Option<Vec<FieldName>> {
        let later = self.steps[position + 1..].iter().map(|(_, action)| action);
        let mut calls = Vec::new();
        let mut is_replaced = false;
        for action in later {
            calls.push(action.call());
            is_replaced = matches!(action, Action::Select(_) | Action::Unnest(None, _));
            if is_replaced {
                break;
            }
        }

        if !is_replaced {
            let End::Group(group) = &self.end.1 else { return None };
            calls.extend(group.keys.iter().map(|(_, call)| call));
            for measure in group.measures.iter().filter(|measure| measure.kind != Kind::Count) {
                calls.push(measure.value.as_ref()?);
                calls.extend(measure.by.iter().map(|key| &key.call));
            }
        }

        let mut fields: Vec<FieldName> = Vec::new();
        for call in calls {
            let name = call.only_field()?;
            if !fields.iter().any(|field| *field.name == *name) {
                fields.push(FieldName::new(name.into()));
            }
        }
        Some(fields)
    }

    /// Its first step, if that is a filter.
    pub(super) fn filter(&self) -> Option<&Call> {
        if let Some((_, Action::Filter(call))) = self.steps.first() { Some(call) } else { None }
    }

    /// The first lambda that gets the documents which the filter has kept.
    pub(super) fn first_after_filter(&self) -> Option<&Call> {
        match (self.steps.get(usize::from(self.filter().is_some())), &self.end.1) {
            (Some((_, action)), _) => Some(action.call()),
            (None, End::Pass | End::Shuffle(_)) => None,
            (None, End::Sort(keys)) => keys.first().map(|key| &key.call),
            (None, End::Group(group)) => {
                let values = group.measures.iter().filter_map(|measure| {
                    measure.by.first().map(|key| &key.call).or(measure.value.as_ref())
                });
                group.keys.iter().map(|(_, call)| call).chain(values).next()
            }
        }
    }
}

impl End {
    fn calls(&mut self) -> Vec<&mut Call> {
        let mut calls = Vec::new();
        match self {
            End::Pass | End::Shuffle(_) => {}
            End::Sort(keys) => calls.extend(keys.iter_mut().map(|key| &mut key.call)),
            End::Group(group) => {
                calls.extend(group.keys.iter_mut().map(|(_, call)| call));
                for Measure { value, by, .. } in &mut group.measures {
                    calls.extend(value.iter_mut().chain(by.iter_mut().map(|key| &mut key.call)));
                }
            }
        }
        calls
    }
}

impl Action {
    /// The lambda that gets each result.
    pub(super) fn call(&self) -> &Call {
        match self {
            Action::Filter(call)
            | Action::Select(call)
            | Action::Set(_, call)
            | Action::Unnest(_, call) => call,
            Action::Join(join) => &join.key,
        }
    }
}

impl Label {
    /// The text of an exception in this step. It begins with the class, as that of a query does.
    pub(super) fn raised(&self, exception: &dyn fmt::Display) -> String {
        match self.prefix.strip_suffix(": ") {
            Some(step) => format!("{exception} in {step}"),
            None => exception.to_string(),
        }
    }

    /// Puts the name of the step in front of the text of an error that has no step yet.
    pub fn name(&self, error: Error) -> Error {
        error.in_step(&self.prefix)
    }
}

impl Call {
    pub(super) fn program(&self) -> &Program {
        self.program.as_ref().expect("a segment is compiled before it runs")
    }

    #[inline]
    pub(super) fn on<'r>(
        &self,
        row: ValueRef<'r>,
        meter: &Meter,
    ) -> Result<Computed<'r>, EvalError> {
        self.program().compute(row, meter)
    }

    /// Its value; `None` if that is null, or if the row lacks a field that the lambda names.
    #[inline]
    pub(super) fn present<'r>(
        &self,
        row: ValueRef<'r>,
        meter: &Meter,
    ) -> Flow<Option<Computed<'r>>> {
        meter.has_missed_field.set(false);
        match self.on(row, meter) {
            Ok(value) => Ok(Some(value).filter(|value| !value.is_null())),
            Err(EvalError::Raised(_)) if meter.has_missed_field.get() => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Appends the bytes by which its value is grouped.
    #[inline]
    pub(super) fn write_identity(
        &self,
        row: ValueRef<'_>,
        meter: &Meter,
        out: &mut Vec<u8>,
    ) -> Flow {
        match self.program().part_of(row) {
            Some(value) => write_identity(value, out),
            None => self.on(row, meter)?.write_identity(out),
        }
        Ok(())
    }

    /// Appends the bytes by which its value is sorted.
    #[inline]
    pub(super) fn write_key(&self, row: ValueRef<'_>, meter: &Meter, out: &mut Vec<u8>) -> Flow {
        match self.program().part_of(row) {
            Some(value) => key::of_ref(value, out),
            None => self.on(row, meter)?.write_key(out),
        }
        Ok(())
    }

    /// The only top-level field that it reads, if that is known.
    fn only_field(&self) -> Option<&str> {
        let field = self.program().field().filter(|field| field.missing != Missing::Unknown)?;
        field.path.names().next()
    }
}

impl Key {
    /// Turns the bytes of a value into those that sort it in the direction of this key.
    #[inline]
    pub(super) fn direct(&self, bytes: &mut [u8]) {
        if self.descending {
            key::invert(bytes);
        }
    }
}

impl PartialEq for Call {
    fn eq(&self, other: &Call) -> bool {
        self.text == other.text && self.values == other.values
    }
}

impl fmt::Debug for Call {
    /// Shows the text only. The values may be secrets of a user.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.text.fmt(f)
    }
}

impl PartialEq for Joining {
    fn eq(&self, other: &Joining) -> bool {
        (&self.key, &self.field, &self.name, self.left, &self.documents)
            == (&other.key, &other.field, &other.name, other.left, &other.documents)
    }
}

impl fmt::Debug for Joining {
    /// Shows no documents.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Joining").field("database", &self.database).finish_non_exhaustive()
    }
}
