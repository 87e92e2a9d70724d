//! Checks and compiles the steps of a pipeline, and cuts them into segments.
//!
//! **See also:** `client::pipeline`, which decides how each join finds its documents.

use std::collections::VecDeque;
use std::sync::Arc;

use super::named_fields::named_by;
use super::segment::{Action, Call, End, Grouping, Joining, Key, Kind, Label, Measure, Segment};
use super::spec::{Function, Join, PipelineSpec, SortKey, Step, Summary};
use crate::env::Env;
use crate::query::bindings::{size_bytes, used_by};
use crate::query::lambda::value_in;
use crate::query::syntax::explicit::{Role, explicit};
use crate::query::syntax::known::Known;
use crate::query::{Lambda, Parameters, PlanTree, Programs, lambda};
use crate::types::{Error, FieldPath, Result, Value, read_field_path, validate_database_name};

/// The most steps of a pipeline.
pub(super) const MAX_STEPS: usize = 64;
/// The most aggregates of one step.
pub(super) const MAX_AGGREGATES: usize = 64;
/// The most lambdas of a pipeline.
pub(super) const MAX_LAMBDAS: usize = 256;
/// The most bytes of all its lambdas, with the values of their parameters.
const MAX_LAMBDA_BYTES: usize = 16 << 20;
/// The most bytes of the name of a field that a step sets.
const MAX_NAME_BYTES: usize = 1 << 10;

/// The compiled steps of a pipeline that are not part of a segment yet.
#[derive(Clone)]
#[doc(hidden)]
pub struct Plan {
    pub steps: VecDeque<(Label, Planned)>,
    pub strict: bool,
    /// Whether the shards can say which fields their rows had.
    pub asks_for_fields: bool,
}

/// A compiled step. A sample is a shuffle and a limit.
#[derive(Clone)]
#[doc(hidden)]
pub enum Planned {
    Action(Action),
    End(End),
    Skip(u64),
    Limit(u64),
    Insert(String),
}

/// Compiles the lambdas of one pipeline.
struct Compiler<'c> {
    programs: &'c Programs,
    shared: &'c Parameters,
    /// The shared parameters that a lambda uses.
    used: Vec<&'c str>,
    lambdas: usize,
    bytes: usize,
    /// The only fields that the results have, and the number of the group step that makes them.
    fields: Option<(Vec<String>, u8)>,
    /// Where the results have times.
    row: Known,
}

impl Plan {
    /// Compiles a pipeline. `env` has the time for `now`, and the seeds that are missing.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] and [`Error::InvalidQuery`], which name the step.
    pub fn new(spec: &PipelineSpec, programs: &Programs, env: &Env) -> Result<Plan> {
        let PipelineSpec { steps, strict, parameters } = spec;
        let mut shared = parameters.clone();
        shared.set_now(env.now());
        let shared = &shared;
        if steps.len() > MAX_STEPS {
            return Err(refused(format!("{} steps, the limit is {MAX_STEPS}", steps.len())));
        }
        // The callers of `Database::group` know nothing of steps.
        let is_named = !steps.iter().any(|it| matches!(it, Step::Group(it) if it.keeps_nulls));

        let mut compiler = Compiler {
            programs,
            shared,
            used: Vec::new(),
            lambdas: 0,
            bytes: 0,
            fields: None,
            row: Known::Data,
        };
        let mut planned = VecDeque::new();
        for (step, number) in steps.iter().zip(1..) {
            let prefix = if is_named {
                format!("step {number} ({}): ", kind_of(step))
            } else {
                String::new()
            };
            let label = Label { number, prefix };
            if let Some((_, Planned::Insert(_))) = planned.back() {
                return Err(label.name(refused("no step can follow 'into'".into())));
            }
            let compiled = compiler.step(step, number, env).map_err(|error| {
                // A misspelt parameter explains an unknown name, so it is reported first.
                let texts: Vec<_> = steps.iter().flat_map(lambdas_of).map(Lambda::text).collect();
                shared.check_used_by(&texts).err().unwrap_or_else(|| label.name(error))
            })?;
            planned.push_back((label.clone(), compiled));
            if let Step::Sample { size, .. } = step {
                planned.push_back((label, Planned::Limit(*size)));
            }
        }
        shared.check_used(|name| compiler.used.contains(&name))?;
        Ok(Plan { steps: planned, strict: *strict, asks_for_fields: false })
    }

    /// Takes the next steps that run together. A join that looks up can only be the first of them.
    pub fn next_segment(&mut self, is_on_shards: bool) -> Segment {
        let mut steps = Vec::new();
        let mut end = None;
        while end.is_none()
            && let Some((label, step)) = self.steps.pop_front()
        {
            let fits = |action: &Action| match action {
                Action::Join(join) if is_on_shards => !join.is_in_client,
                Action::Join(join) => !join.looks_up || steps.is_empty(),
                _ => true,
            };
            match step {
                Planned::Action(action) if fits(&action) => steps.push((label, action)),
                Planned::End(last) => end = Some((label, last)),
                step => {
                    self.steps.push_front((label, step));
                    break;
                }
            }
        }

        let last = || steps.last().map(|(label, _): &(Label, _)| label.clone()).unwrap_or_default();
        let end = end.unwrap_or_else(|| (last(), End::Pass));
        // A group needs all records, however few of its results are needed.
        let limit = if matches!(end.1, End::Group(_)) { None } else { self.needed() };
        let mut segment = Segment { steps, end, limit, strict: self.strict, named: None };
        segment.named = (self.asks_for_fields || !is_on_shards).then(|| segment.named_fields());
        segment
    }

    /// How many results the next steps need, if they only skip and limit.
    fn needed(&self) -> Option<u64> {
        let (mut skipped, mut needed) = (0_u64, None::<u64>);
        for (_, step) in &self.steps {
            match step {
                Planned::Skip(count) => skipped = skipped.saturating_add(*count),
                Planned::Limit(count) => {
                    needed = Some(skipped.saturating_add(*count).min(needed.unwrap_or(u64::MAX)));
                }
                _ => break,
            }
        }
        needed
    }
}

impl Compiler<'_> {
    fn step(&mut self, step: &Step, number: u8, env: &Env) -> Result<Planned> {
        let action = match step {
            Step::Filter(filter) => Action::Filter(self.call(filter, false)?.0),
            Step::Select(value) => Action::Select(self.making(value, None, |value| value)?),
            Step::Set { name, value } => {
                Action::Set(name.clone(), self.making(value, Some(name), |value| value)?)
            }
            Step::Unnest { list, name } => {
                Action::Unnest(name.clone(), self.making(list, name.as_deref(), Known::item)?)
            }
            Step::Join(join) => Action::Join(Box::new(self.join(join)?)),
            Step::Group(summary) => {
                return Ok(Planned::End(End::Group(self.group(summary, number)?)));
            }
            Step::Sort(keys) => return Ok(Planned::End(End::Sort(self.keys(keys)?))),
            Step::Skip(count) => return Ok(Planned::Skip(*count)),
            Step::Limit(count) => return Ok(Planned::Limit(*count)),
            Step::Sample { seed, .. } => {
                return Ok(Planned::End(End::Shuffle(seed.unwrap_or_else(|| env.random_u64()))));
            }
            Step::InsertInto(database) => {
                return validate_database_name(database)
                    .map(|()| Planned::Insert(database.clone()));
            }
        };

        match &action {
            Action::Filter(_) => {}
            Action::Select(_) | Action::Unnest(None, _) => self.fields = None,
            Action::Set(name, _) | Action::Unnest(Some(name), _) => self.add_field(name)?,
            Action::Join(join) => self.add_field(&join.name)?,
        }
        Ok(Planned::Action(action))
    }

    fn add_field(&mut self, name: &str) -> Result<()> {
        if name.len() > MAX_NAME_BYTES {
            return Err(refused(format!(
                "a name has {} bytes, the limit is {MAX_NAME_BYTES}",
                name.len()
            )));
        }
        self.fields.iter_mut().for_each(|(names, _)| names.push(name.to_owned()));
        Ok(())
    }

    /// Compiles a lambda from whose value a step makes the field `name`, or else its results.
    fn making(
        &mut self,
        lambda: &Lambda,
        name: Option<&str>,
        made: fn(Known) -> Known,
    ) -> Result<Call> {
        let (call, value) = self.call(lambda, false)?;
        self.row = match name {
            Some(name) => self.row.clone().with_field(name, made(value)),
            None => made(value),
        };
        Ok(call)
    }

    /// Compiles a lambda, and returns what is known of its values. `is_key` if they are compared.
    fn call(&mut self, lambda: &Lambda, is_key: bool) -> Result<(Call, Known)> {
        self.lambdas += 1;
        if self.lambdas > MAX_LAMBDAS {
            return Err(refused(format!("the pipeline has more than {MAX_LAMBDAS} lambdas")));
        }
        let (own, shared) = (&lambda.parameters, self.shared.values()?);
        let program = self.programs.bind(&lambda.text, own.values()?, shared)?;
        let names = shared.iter().map(|(name, _)| name.as_str());
        self.used.extend(names.filter(|name| program.uses(name) && !own.has(name)));

        let values = used_by(Some(&program));
        self.bytes += lambda.text.len() + size_bytes(&values);
        if self.bytes > MAX_LAMBDA_BYTES {
            let what = "the lambdas of the pipeline with their parameters";
            return Err(refused(format!("{what} have more than {MAX_LAMBDA_BYTES} bytes")));
        }

        if let Some((names, group)) = &self.fields
            && let Some(field) = program.fields().find(|it| !names.iter().any(|name| name == it))
        {
            return Err(refused(format!(
                "there is no field '{field}' after the group in step {group}, only '{}'; put this \
                 step before the group, or add an aggregate",
                names.join("', '")
            )));
        }

        let value = |name: &str| value_in(&values, name);
        let role = if is_key { Role::Key } else { Role::Query };
        let sent = explicit(&lambda.text, &value, &self.row, role)?;
        let (values, changed, known) = (sent.parameters(values), sent.changed, sent.result);
        let program =
            changed.as_ref().map_or(Ok(program), |it| self.programs.bind(it, &values, &[]))?;
        let named = named_by(program.code(), lambda.has_defaults);
        let text = changed.unwrap_or_else(|| lambda.text.clone());
        Ok((Call { text, values, program: Some(program), named }, known.passed_on()))
    }

    fn keys(&mut self, keys: &[SortKey]) -> Result<Vec<Key>> {
        if keys.is_empty() {
            return Err(refused("there is no key to sort by".into()));
        }
        keys.iter()
            .map(|it| Ok(Key { call: self.call(&it.key, true)?.0, descending: it.descending }))
            .collect()
    }

    fn join(&mut self, join: &Join) -> Result<Joining> {
        let Join { database, key, field, name, left } = join;
        validate_database_name(database)?;
        if FieldPath::is_lambda(field) {
            return Err(refused("the other side of a join is a field, not a lambda".into()));
        }
        let (key, _) = self.call(key, false)?;
        self.row = self.row.clone().with_field(name, Known::Data);

        let fields = self.fields.take();
        let read = lambda(format!("lambda d: {}", field_of(&read_field_path(field)?)));
        let read = self.call(&read, false);
        self.fields = fields;
        Ok(Joining {
            database: database.clone(),
            path: field.clone(),
            key,
            field: read?.0,
            name: name.clone(),
            left: *left,
            others: 0,
            is_in_client: false,
            looks_up: false,
            documents: Vec::new(),
            table: Arc::default(),
        })
    }

    fn group(&mut self, summary: &Summary, number: u8) -> Result<Grouping> {
        let Summary { keys, aggregates, keeps_nulls } = summary;
        if keys.is_empty() && aggregates.is_empty() {
            return Err(refused("a group needs a key or an aggregate".into()));
        }
        if aggregates.len() > MAX_AGGREGATES {
            return Err(refused(format!(
                "{} aggregates, the limit is {MAX_AGGREGATES}",
                aggregates.len()
            )));
        }

        let mut grouping =
            Grouping { keys: Vec::new(), measures: Vec::new(), keeps_nulls: *keeps_nulls };
        let mut row = Known::Data;
        for (name, key) in keys {
            let (call, known) = self.call(key, true)?;
            grouping.keys.push((name.clone(), call));
            row = row.with_field(name, known);
        }
        for (name, function) in aggregates {
            let (kind, value, by) = parts_of(function);
            if matches!(kind, Kind::Percentile(percent) if !(0.0..=100.0).contains(&percent)) {
                return Err(refused(format!("the percentile '{name}' is not from 0 to 100")));
            }
            let by = if let Kind::Top(_) = kind { self.keys(by)? } else { Vec::new() };
            let is_key = matches!(kind, Kind::Min | Kind::Max | Kind::CountDistinct);
            let (value, known) = value.map(|value| self.call(value, is_key)).transpose()?.unzip();
            let known = known.unwrap_or_else(|| self.row.clone());
            row = match kind {
                Kind::Min | Kind::Max => row.with_field(name, known),
                Kind::Collect | Kind::Top(_) => row.with_field(name, Known::list(known)),
                _ => row,
            };
            grouping.measures.push(Measure { name: name.clone(), kind, value, by });
        }

        (self.fields, self.row) = (Some((Vec::new(), number)), row);
        for name in keys.iter().map(|(name, _)| name).chain(aggregates.iter().map(|(name, _)| name))
        {
            if self.fields.iter().any(|(names, _)| names.contains(name)) {
                return Err(refused(format!("two fields of the groups have the name '{name}'")));
            }
            self.add_field(name)?;
        }
        Ok(grouping)
    }
}

impl Joining {
    /// The filter for the other documents that have one of these keys.
    pub(super) fn having(&self, keys: Vec<Value>) -> Lambda {
        let values = vec![("keys".to_owned(), Value::Array(keys))];
        Lambda::with_values(&format!("{} in keys", self.field.text), values)
    }
}

impl Planned {
    /// Its first lambda with the values of its parameters, if it is a filter.
    pub fn filter(&self) -> Option<Lambda> {
        let Planned::Action(Action::Filter(call)) = self else { return None };
        Some(Lambda::with_values(&call.text, call.values.clone()))
    }

    /// The step as `explain` shows it.
    pub fn tree(&self) -> PlanTree {
        let text = |call: &Call| call.program().text().to_owned();
        let keys = |keys: &[Key]| {
            let key =
                |key: &Key| text(&key.call) + if key.descending { ", largest first" } else { "" };
            keys.iter().map(key).collect::<Vec<_>>().join(", then by ")
        };
        let (step, text) = match self {
            Planned::Action(Action::Filter(call)) => ("filter", format!("filter {}", text(call))),
            Planned::Action(Action::Select(call)) => ("select", format!("select {}", text(call))),
            Planned::Action(Action::Set(name, call)) => {
                ("set", format!("set {name} to {}", text(call)))
            }
            Planned::Action(Action::Unnest(name, call)) => {
                let name = name.as_ref().map(|name| format!(" as {name}")).unwrap_or_default();
                ("unnest", format!("unnest {}{name}", text(call)))
            }
            Planned::Action(Action::Join(join)) => {
                let Joining { database, path, key, .. } = &**join;
                let left = if join.left { "left " } else { "" };
                let how = if join.looks_up { "looked up in batches" } else { "all in memory" };
                ("join", format!("{left}join {database} ({how}) where {path} == {}", text(key)))
            }
            Planned::End(End::Sort(by)) => ("sort", format!("sort by {}", keys(by))),
            Planned::End(End::Shuffle(seed)) => {
                ("sample", format!("random order with seed {seed}"))
            }
            Planned::End(End::Group(Grouping { keys, measures, .. })) => {
                let keys: Vec<_> = keys.iter().map(|(_, call)| text(call)).collect();
                let by = if keys.is_empty() {
                    "all".to_owned()
                } else {
                    format!("by {}", keys.join(" and "))
                };
                let names: Vec<_> = measures.iter().map(|measure| measure.name.as_str()).collect();
                let with = if names.is_empty() { "" } else { " for " };
                ("group", format!("group {by}{with}{}", names.join(", ")))
            }
            Planned::End(End::Pass) => ("pass", String::new()),
            Planned::Skip(count) => ("skip", format!("skip {count}")),
            Planned::Limit(count) => ("limit", format!("first {count}")),
            Planned::Insert(database) => ("insert", format!("insert into {database}")),
        };
        PlanTree::new(step, text)
    }
}

/// The expression that reads a field of `d`.
fn field_of(path: &FieldPath) -> String {
    let names = path.names().map(|name| Value::from(name).to_json());
    names.fold("d".to_owned(), |read, name| format!("{read}[{name}]"))
}

fn parts_of(function: &Function) -> (Kind, Option<&Lambda>, &[SortKey]) {
    let (kind, value) = match function {
        Function::Count => return (Kind::Count, None, &[]),
        Function::Top { size, by, of } => return (Kind::Top(*size), of.as_ref(), by),
        Function::CountValues(value) => (Kind::CountValues, value),
        Function::CountDistinct(value) => (Kind::CountDistinct, value),
        Function::Sum(value) => (Kind::Sum, value),
        Function::Average(value) => (Kind::Average, value),
        Function::Min(value) => (Kind::Min, value),
        Function::Max(value) => (Kind::Max, value),
        Function::Percentile(percent, value) => (Kind::Percentile(*percent), value),
        Function::Stddev(value) => (Kind::Stddev, value),
        Function::Collect(value) => (Kind::Collect, value),
    };
    (kind, Some(value), &[])
}

fn lambdas_of(step: &Step) -> Vec<&Lambda> {
    match step {
        Step::Filter(one)
        | Step::Select(one)
        | Step::Set { value: one, .. }
        | Step::Unnest { list: one, .. }
        | Step::Join(Join { key: one, .. }) => vec![one],
        Step::Sort(keys) => keys.iter().map(|sort| &sort.key).collect(),
        Step::Group(Summary { keys, aggregates, .. }) => {
            let mut all: Vec<_> = keys.iter().map(|(_, key)| key).collect();
            for (_, value, by) in aggregates.iter().map(|(_, function)| parts_of(function)) {
                all.extend(value.into_iter().chain(by.iter().map(|sort| &sort.key)));
            }
            all
        }
        Step::Skip(_) | Step::Limit(_) | Step::Sample { .. } | Step::InsertInto(_) => Vec::new(),
    }
}

fn kind_of(step: &Step) -> &'static str {
    match step {
        Step::Filter(_) => "filter",
        Step::Select(_) => "select",
        Step::Set { .. } => "set",
        Step::Unnest { .. } => "unnest",
        Step::Join(_) => "join",
        Step::Group(_) => "group",
        Step::Sort(_) => "sort",
        Step::Skip(_) => "skip",
        Step::Limit(_) => "limit",
        Step::Sample { .. } => "sample",
        Step::InsertInto(_) => "into",
    }
}

fn refused(reason: String) -> Error {
    Error::InvalidRequest { reason }
}
