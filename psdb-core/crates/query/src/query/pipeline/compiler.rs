//! Checks and compiles the steps of a pipeline.
//!
//! The value of a `let` is a parameter of the later steps, so it has to be known before they are
//! compiled. Compiling stops at the first one that is not known. The client runs that pipeline, and
//! compiles again. The statistics of text scores come in the same way.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::collections::VecDeque;
use std::sync::Arc;

use super::given::Given;
use super::named_fields::{named_by, only_fields_of};
use super::plan::{Branch, Plan, Planned};
use super::segment::{
    Action, Call, End, Grouping, JoinKey, Joining, Key, Kind, Label, Measure, StepError,
};
use super::spec::{
    Function, Join, PipelineSpec, SortKey, Step, Subpipeline, Summary, all_steps, are_given,
};
use super::window::{Column, Role as WindowRole, Window, WindowFunction, Windowing};
use crate::env::Env;
use crate::query::bindings::{size_bytes, used_by};
use crate::query::lambda::value_in;
use crate::query::search::{ScoredWords, may_score};
use crate::query::syntax::explicit::{Role, explicit_with};
use crate::query::syntax::known::Known;
use crate::query::syntax::parser::is_keyword;
use crate::query::{Lambda, Parameters, Program, Programs, lambda};
use crate::types::{
    Error, FieldPath, Result, Timestamp, Value, read_field_path, validate_database_name,
};

/// The most steps of a pipeline, with those of the pipelines within it.
pub(super) const MAX_STEPS: usize = 64;
/// The most aggregates of one step.
pub(super) const MAX_AGGREGATES: usize = 64;
/// The most lambdas of a pipeline.
pub(super) const MAX_LAMBDAS: usize = 256;
/// The most bytes of all its lambdas, with the values of their parameters.
const MAX_LAMBDA_BYTES: usize = 16 << 20;
/// The most bytes of the name of a field that a step sets.
const MAX_NAME_BYTES: usize = 1 << 10;

/// What compiling needs besides the steps.
pub struct Surroundings<'s> {
    pub programs: &'s Programs,
    /// It has the seeds that are missing.
    pub env: &'s Env,
    pub now: Timestamp,
    /// The database that the pipeline begins with.
    pub database: &'s str,
    /// The names that stand for files.
    pub files: &'s [&'s str],
    /// The results of [`Compiled::NeedsValue`] and [`Compiled::NeedsStatistics`] so far.
    pub values: &'s [Value],
}

/// How far a pipeline is compiled.
pub enum Compiled {
    Whole(Plan),
    /// The only result of this pipeline is needed, or the only field of that.
    NeedsValue {
        label: Label,
        branch: Branch,
        is_field: bool,
    },
    /// The weights of these scores in a database are needed.
    NeedsStatistics {
        database: String,
        scored: Vec<ScoredWords>,
    },
}

/// Compiles one pipeline, with those within it.
struct Compiler<'c> {
    spec: &'c PipelineSpec,
    surroundings: &'c Surroundings<'c>,
    /// The shared parameters that a lambda uses.
    used: Vec<String>,
    lambdas: usize,
    bytes: usize,
    /// How many values of the surroundings it has taken.
    values: usize,
    /// The first `let` without a value.
    missing: Option<Compiled>,
    /// The parameters of all lambdas, and the values of `let` so far.
    shared: Parameters,
    /// The values of `let` that have times.
    times: Vec<(String, Known)>,
    /// The only fields that the results have, and the number of the group step that makes them.
    fields: Option<(Vec<String>, u8)>,
    /// Where the results have times.
    row: Known,
    /// Whose documents the results are, if they are any.
    documents: Option<Documents>,
}

/// The stored documents of a database, with the fields that steps have set in them.
struct Documents {
    database: String,
    set: Vec<String>,
}

impl Compiled {
    /// Compiles a pipeline.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] and [`Error::InvalidQuery`], which name the step.
    pub fn of(spec: &PipelineSpec, surroundings: &Surroundings<'_>) -> Result<Compiled, StepError> {
        let steps = all_steps(&spec.steps).count();
        if steps > MAX_STEPS {
            return Err(refused(format!("{steps} steps, the limit is {MAX_STEPS}")).into());
        }
        spec.parameters.values()?;
        let mut shared = spec.parameters.clone();
        shared.set_now(surroundings.now);
        shared.set_statistics(Value::Null);
        let mut compiler = Compiler {
            spec,
            surroundings,
            used: Vec::new(),
            lambdas: 0,
            bytes: 0,
            values: 0,
            missing: None,
            shared,
            times: Vec::new(),
            fields: None,
            row: Known::Data,
            documents: None,
        };
        compiler.begin_with(surroundings.database);

        let plan = compiler.plan(&spec.steps, None).map_err(|error| {
            // A misspelt parameter explains an unknown name, so it is reported first.
            let lambdas = all_steps(&spec.steps).flat_map(lambdas_of);
            let texts: Vec<_> = lambdas.map(Lambda::text).collect();
            spec.parameters.check_used_by(&texts).err().map_or(error, StepError::from)
        })?;
        if let Some(missing) = compiler.missing {
            return Ok(missing);
        }
        spec.parameters.check_used(|name| compiler.used.iter().any(|used| used == name))?;
        Ok(Compiled::Whole(plan))
    }
}

impl Compiler<'_> {
    /// Compiles steps. `outer` is the step that has them, if there is one.
    fn plan(&mut self, steps: &[Step], outer: Option<&Label>) -> Result<Plan, StepError> {
        // The callers of `Database::group` know nothing of steps.
        let is_named = !steps.iter().any(|it| matches!(it, Step::Group(it) if it.is_command));
        let mut planned = VecDeque::new();
        for (step, number) in steps.iter().zip(1..) {
            let prefix = if is_named {
                let outer = outer.map_or("", |outer| &outer.prefix);
                format!("{outer}step {number} ({}): ", kind_of(step))
            } else {
                String::new()
            };
            let outermost = outer.map_or(number - 1, |outer| outer.outermost);
            let label = Label { number, prefix, outermost };
            let misplaced = match (step, planned.back()) {
                (_, Some((_, Planned::Insert(_)))) => Some("no step can follow 'into'"),
                (Step::InsertInto(_), _) if outer.is_some() => {
                    Some("a pipeline within a step cannot write")
                }
                (Step::Values(_) | Step::Range { .. }, _) if number > 1 => {
                    Some("it has to be the first step")
                }
                _ => None,
            };
            if let Some(reason) = misplaced {
                return Err(label.blame(refused(reason.into()).into()));
            }

            let compiled = self.step(step, &label).map_err(|error| label.blame(error))?;
            if self.missing.is_some() {
                break;
            }
            if let Step::Select(_)
            | Step::Unnest { name: None, .. }
            | Step::Group(_)
            | Step::Union(_)
            | Step::Values(_)
            | Step::Range { .. } = step
            {
                self.documents = None;
            }
            planned.extend(compiled.map(|compiled| (label.clone(), compiled)));
            if let Step::Sample { size, .. } = step {
                planned.push_back((label, Planned::Limit(*size)));
            }
        }
        let mut plan = Plan { steps: planned, strict: self.spec.strict };
        plan.narrow_windows();
        Ok(plan)
    }

    /// Compiles a step. A `let` leaves nothing to run.
    fn step(&mut self, step: &Step, label: &Label) -> Result<Option<Planned>, StepError> {
        Ok(Some(match step {
            Step::Group(summary) => Planned::End(End::Group(self.group(summary, label.number)?)),
            Step::Window(window) => Planned::End(End::Window(Box::new(self.window(window)?))),
            Step::Sort(keys) => Planned::End(End::Sort(self.keys(keys)?)),
            Step::Skip(count) => Planned::Skip(*count),
            Step::Limit(count) => Planned::Limit(*count),
            Step::Sample { seed, .. } => {
                let seed = seed.unwrap_or_else(|| self.surroundings.env.random_u64());
                Planned::End(End::Shuffle(seed))
            }
            Step::InsertInto(database) => {
                validate_database_name(database)?;
                Planned::Insert(database.clone())
            }

            Step::Values(values) => Planned::Given(Given::values(values)?),
            Step::Range { start, end, step, name } => {
                name.iter().try_for_each(|name| self.add_field(name))?;
                Planned::Given(Given::range([*start, *end, *step], name.clone())?)
            }
            Step::Union(inner) => {
                let (branch, row, _) = self.branch(inner, label)?;
                (self.fields, self.row) = (None, self.row.clone().or(row).passed_on());
                Planned::Union(Box::new(branch))
            }
            Step::Let { name, value } => return self.bind(name, value, label).map(|()| None),

            Step::Filter(filter) => {
                let (call, _) = self.call(filter, false)?;
                call.program().check_is_condition()?;
                Planned::Action(Action::Filter(call))
            }
            Step::Select(value) => {
                Planned::Action(Action::Select(self.making(value, None, |value| value)?))
            }
            Step::Set { name, value } => {
                let value = self.making(value, Some(name), |value| value)?;
                Planned::Action(Action::Set(name.clone(), value))
            }
            Step::Unnest { list, name } => {
                let list = self.making(list, name.as_deref(), Known::item)?;
                Planned::Action(Action::Unnest(name.clone(), list))
            }
            Step::Join(join) => Planned::Action(Action::Join(Box::new(self.join(join)?))),
        }))
    }

    /// Compiles a pipeline within a step. Returns what is known of its results, and their only
    /// field if a group has made just one.
    fn branch(
        &mut self,
        inner: &Subpipeline,
        label: &Label,
    ) -> Result<(Branch, Known, Option<String>), StepError> {
        if !are_given(&inner.steps) {
            self.check_source(&inner.database)?;
        }
        let scope = (self.shared.clone(), self.times.clone());
        let outer = (self.fields.take(), std::mem::replace(&mut self.row, Known::Data));
        let documents = self.documents.take();
        self.begin_with(&inner.database);
        let plan = self.plan(&inner.steps, Some(label))?;

        self.documents = documents;
        (self.shared, self.times) = scope;
        let fields = std::mem::replace(&mut self.fields, outer.0);
        let row = std::mem::replace(&mut self.row, outer.1);
        let only = fields.filter(|(names, _)| names.len() == 1).and_then(|mut it| it.0.pop());
        Ok((Branch { database: inner.database.clone(), plan }, row, only))
    }

    /// Makes the value of a `let` a parameter, or notes that it is missing.
    fn bind(&mut self, name: &str, inner: &Subpipeline, label: &Label) -> Result<(), StepError> {
        let is_word = name.chars().all(|c| c.is_alphanumeric() || c == '_');
        if !is_word || name.chars().next().is_none_or(char::is_numeric) || is_keyword(name) {
            return Err(refused(format!("'{name:.64}' is no name that a lambda can use")).into());
        }
        let (branch, row, field) = self.branch(inner, label)?;
        let Some(value) = self.surroundings.values.get(self.values) else {
            let (label, is_field) = (label.clone(), field.is_some());
            self.missing.get_or_insert(Compiled::NeedsValue { label, branch, is_field });
            return Ok(());
        };

        self.values += 1;
        self.shared.set_converted(name, Ok(value.clone()));
        let known = field.map_or_else(|| row.clone(), |field| row.field(&field));
        self.times.retain(|(other, _)| other != name);
        self.times.extend(known.has_time().then(|| (name.to_owned(), known)));
        Ok(())
    }

    /// Notes that the results are the documents of a database or a file.
    fn begin_with(&mut self, name: &str) {
        let is_stored = !self.surroundings.files.contains(&name);
        self.documents = is_stored.then(|| Documents { database: name.into(), set: Vec::new() });
    }

    /// The weights for the text scores of a lambda; null if it has none, or if they are missing.
    fn statistics(&mut self, program: &Program) -> Result<Value> {
        let scored = ScoredWords::of([program])?;
        if scored.is_empty() {
            return Ok(Value::Null);
        }
        let is_stored = |set: &[String], scored: &ScoredWords| {
            let fields =
                Program::compile(&scored.subject).ok().and_then(|it| only_fields_of(it.code()));
            set.is_empty() || fields.is_some_and(|read| read.iter().all(|it| !set.contains(it)))
        };
        let documents = self.documents.as_ref();
        let Some(documents) =
            documents.filter(|it| scored.iter().all(|one| is_stored(&it.set, one)))
        else {
            return Err(refused(
                "a text score needs texts as a database stores them; import a file first, and \
                 compute the score before any step that makes other texts or results"
                    .into(),
            ));
        };

        let Some(weights) = self.surroundings.values.get(self.values) else {
            let database = documents.database.clone();
            self.missing.get_or_insert(Compiled::NeedsStatistics { database, scored });
            return Ok(Value::Null);
        };
        self.values += 1;
        Ok(weights.clone())
    }

    fn check_source(&self, name: &str) -> Result<()> {
        if self.surroundings.files.contains(&name) { Ok(()) } else { validate_database_name(name) }
    }

    fn add_field(&mut self, name: &str) -> Result<()> {
        if name.len() > MAX_NAME_BYTES {
            return Err(refused(format!(
                "a name has {} bytes, the limit is {MAX_NAME_BYTES}",
                name.len()
            )));
        }
        self.fields.iter_mut().for_each(|(names, _)| names.push(name.to_owned()));
        self.documents.iter_mut().for_each(|documents| documents.set.push(name.to_owned()));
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
        match name {
            Some(name) => self.add_field(name)?,
            None => self.fields = None,
        }
        Ok(call)
    }

    /// Compiles a lambda, and returns what is known of its values. `is_key` if they are compared.
    fn call(&mut self, lambda: &Lambda, is_key: bool) -> Result<(Call, Known)> {
        self.lambdas += 1;
        if self.lambdas > MAX_LAMBDAS {
            return Err(refused(format!("the pipeline has more than {MAX_LAMBDAS} lambdas")));
        }
        let (own, programs) = (&lambda.parameters, self.surroundings.programs);
        if may_score(&lambda.text) {
            let program = programs.bind(&lambda.text, own.values()?, self.shared.values()?)?;
            let weights = self.statistics(&program)?;
            self.shared.set_statistics(weights);
        }
        let shared = self.shared.values()?;
        let program = programs.bind(&lambda.text, own.values()?, shared)?;
        program.check_methods(&lambda.text)?;
        let names = shared.iter().map(|(name, _)| name);
        self.used.extend(names.filter(|name| program.uses(name) && !own.has(name)).cloned());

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
        let is_used = |(name, _): &&(String, Known)| program.uses(name) && !own.has(name);
        let times: Vec<_> = self.times.iter().filter(is_used).cloned().collect();
        let sent = explicit_with(&lambda.text, (&value, &times), &self.row, role)?;
        let (values, changed, known) = (sent.parameters(values), sent.changed, sent.result);
        let program = changed.as_ref().map_or(Ok(program), |it| programs.bind(it, &values, &[]))?;
        let named = named_by(program.code(), lambda.expects);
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
        let Join { database, key, field, name, left, more_keys, exists } = join;
        self.check_source(database)?;
        if *left && exists.is_some() {
            return Err(refused("a semi join or an anti join cannot be a left join".into()));
        }
        let JoinKey { path, key, field } = self.join_key(key, field)?;
        let more_keys = more_keys.iter().map(|(key, field)| self.join_key(key, field));
        let more_keys = more_keys.collect::<Result<_>>()?;
        if exists.is_none() {
            self.row = self.row.clone().with_field(name, Known::Data);
            self.add_field(name)?;
        }
        Ok(Joining {
            database: database.clone(),
            path,
            key,
            field,
            name: name.clone(),
            left: *left,
            others: 0,
            is_in_client: false,
            looks_up: false,
            documents: Vec::new(),
            table: Arc::default(),
            more_keys,
            exists: *exists,
            skips_errors: false,
        })
    }

    fn join_key(&mut self, key: &Lambda, path: &str) -> Result<JoinKey> {
        if FieldPath::is_lambda(path) {
            return Err(refused("the other side of a join is a field, not a lambda".into()));
        }
        let (key, _) = self.call(key, false)?;

        // This lambda gets the other documents.
        let (fields, row) = (self.fields.take(), std::mem::replace(&mut self.row, Known::Data));
        let read = lambda(format!("lambda d: {}", field_of(&read_field_path(path)?)));
        let read = self.call(&read, false);
        (self.fields, self.row) = (fields, row);
        Ok(JoinKey { path: path.to_owned(), key, field: read?.0 })
    }

    fn window(&mut self, window: &Window) -> Result<Windowing> {
        let Window { partition, order, functions } = window;
        if functions.is_empty() {
            return Err(refused("a window needs a function".into()));
        }
        check_count(functions.len(), "functions")?;

        let partition = partition.iter().map(|key| Ok(self.call(key, true)?.0));
        let partition = partition.collect::<Result<_>>()?;
        let order = if order.is_empty() { Vec::new() } else { self.keys(order)? };
        let (mut columns, mut row) = (Vec::<Column>::new(), self.row.clone());
        for (name, function) in functions {
            if columns.iter().any(|column| column.measure.name == *name) {
                return Err(refused(format!("two functions have the name '{name}'")));
            }
            let (role, parts) = window_parts_of(function);
            if role == WindowRole::Ntile(0) {
                return Err(refused(format!("the ntile '{name}' needs at least one bucket")));
            }
            let (measure, known) = self.measure(name, parts)?;
            let is_one_value = measure.kind == Kind::Collect && !role.is_aggregate();
            row = row.with_field(name, if is_one_value { known.item() } else { known });
            columns.push(Column { measure, role });
        }

        self.row = row;
        functions.iter().try_for_each(|(name, _)| self.add_field(name))?;
        Ok(Windowing { partition, order, columns, kept: None })
    }

    /// Compiles an aggregate, and returns what is known of its value.
    fn measure(&mut self, name: &str, (kind, value, by): Parts<'_>) -> Result<(Measure, Known)> {
        if matches!(kind, Kind::Percentile(percent) if !(0.0..=100.0).contains(&percent)) {
            return Err(refused(format!("the percentile '{name}' is not from 0 to 100")));
        }
        let by = if let Kind::Top(_) = kind { self.keys(by)? } else { Vec::new() };
        let is_key = matches!(kind, Kind::Min | Kind::Max | Kind::CountDistinct);
        let (value, known) = value.map(|value| self.call(value, is_key)).transpose()?.unzip();
        let known = known.unwrap_or_else(|| self.row.clone());
        let known = match kind {
            Kind::Min | Kind::Max => known,
            Kind::Collect | Kind::Top(_) => Known::list(known),
            _ => Known::Data,
        };
        Ok((Measure { name: name.to_owned(), kind, value, by }, known))
    }

    fn group(&mut self, summary: &Summary, number: u8) -> Result<Grouping> {
        let Summary { keys, aggregates, is_command } = summary;
        if keys.is_empty() && aggregates.is_empty() {
            return Err(refused("a group needs a key or an aggregate".into()));
        }
        check_count(aggregates.len(), "aggregates")?;

        let mut grouping =
            Grouping { keys: Vec::new(), measures: Vec::new(), is_command: *is_command };
        let mut row = Known::Data;
        for (name, key) in keys {
            let (call, known) = self.call(key, true)?;
            grouping.keys.push((name.clone(), call));
            row = row.with_field(name, known);
        }
        for (name, function) in aggregates {
            let (measure, known) = self.measure(name, parts_of(function))?;
            row = row.with_field(name, known);
            grouping.measures.push(measure);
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

/// The expression that reads a field of `d`.
fn field_of(path: &FieldPath) -> String {
    let names = path.names().map(|name| Value::from(name).to_json());
    names.fold("d".to_owned(), |read, name| format!("{read}[{name}]"))
}

fn check_count(count: usize, what: &str) -> Result<()> {
    if count > MAX_AGGREGATES {
        return Err(refused(format!("{count} {what}, the limit is {MAX_AGGREGATES}")));
    }
    Ok(())
}

/// The kind of an aggregate, the lambda of its values, and its order.
type Parts<'f> = (Kind, Option<&'f Lambda>, &'f [SortKey]);

/// A function that picks one value needs of each row what `collect` needs, and a number nothing.
fn window_parts_of(function: &WindowFunction) -> (WindowRole, Parts<'_>) {
    let (role, value) = match function {
        WindowFunction::Aggregate(function, frame) => {
            return (WindowRole::Aggregate(*frame), parts_of(function));
        }
        WindowFunction::RowNumber => (WindowRole::RowNumber, None),
        WindowFunction::Rank => (WindowRole::Rank, None),
        WindowFunction::DenseRank => (WindowRole::DenseRank, None),
        WindowFunction::Ntile(buckets) => (WindowRole::Ntile(*buckets), None),
        WindowFunction::Lag(value, rows) => (WindowRole::Lag(*rows), Some(value)),
        WindowFunction::Lead(value, rows) => (WindowRole::Lead(*rows), Some(value)),
        WindowFunction::First(value, frame) => (WindowRole::First(*frame), Some(value)),
        WindowFunction::Last(value, frame) => (WindowRole::Last(*frame), Some(value)),
    };
    (role, (if value.is_some() { Kind::Collect } else { Kind::Count }, value, &[]))
}

fn parts_of(function: &Function) -> Parts<'_> {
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

/// The lambdas of a step, without those of a pipeline within it.
fn lambdas_of(step: &Step) -> Vec<&Lambda> {
    fn of_parts((_, value, by): Parts<'_>) -> impl Iterator<Item = &Lambda> {
        value.into_iter().chain(by.iter().map(|sort| &sort.key))
    }
    match step {
        Step::Filter(one)
        | Step::Select(one)
        | Step::Set { value: one, .. }
        | Step::Unnest { list: one, .. } => vec![one],
        Step::Join(join) => join.more_keys.iter().map(|it| &it.0).chain([&join.key]).collect(),
        Step::Sort(keys) => keys.iter().map(|sort| &sort.key).collect(),
        Step::Group(Summary { keys, aggregates, .. }) => {
            let values = aggregates.iter().flat_map(|(_, function)| of_parts(parts_of(function)));
            keys.iter().map(|(_, key)| key).chain(values).collect()
        }
        Step::Window(Window { partition, order, functions }) => {
            let values = functions.iter().flat_map(|(_, it)| of_parts(window_parts_of(it).1));
            partition.iter().chain(order.iter().map(|sort| &sort.key)).chain(values).collect()
        }
        Step::Skip(_)
        | Step::Limit(_)
        | Step::Sample { .. }
        | Step::InsertInto(_)
        | Step::Union(_)
        | Step::Let { .. }
        | Step::Values(_)
        | Step::Range { .. } => Vec::new(),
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
        Step::Window(_) => "window",
        Step::Union(_) => "union",
        Step::Let { .. } => "let",
        Step::Values(_) => "values",
        Step::Range { .. } => "range",
    }
}

fn refused(reason: String) -> Error {
    Error::InvalidRequest { reason }
}
