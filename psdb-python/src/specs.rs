//! Reads lambdas, queries, changes and pipelines from the tuples that the Python package makes.

use std::path::PathBuf;

use psdb::files::PipelineFile;
use psdb::operations::{Documents, Edit, Patch, PipelineSpec, QuerySpec, Returned, WriteSpec};
use psdb::query::pipeline::{
    Frame, Function, Join, SortKey, Step, Subpipeline, Summary, Window, WindowFunction,
};
use psdb::query::{Lambda, Parameters, lambda};
use psdb::{Result, Value};
use pyo3::prelude::*;
use pyo3::types::{PyString, PyTuple};

use crate::failure::{OrRaise as _, refused};
use crate::files::Options;
use crate::input::{Json, Plain};
use crate::known_texts::BoundText;

/// The text of a lambda and a dict with the values of its parameters, or a [`BoundText`].
pub(crate) struct Text(pub(crate) Lambda);

/// Filter, sort, descending, skip, limit, select, strict, parameters.
pub(crate) struct Query(pub(crate) QuerySpec);

/// Kind, fields, lambda, parameters, unset, upsert, version, time of creation, returned document.
pub(crate) struct Write(pub(crate) WriteSpec);

/// Steps, each a tuple that begins with its kind; strict; parameters; files, each with its name,
/// its paths and its options.
pub(crate) struct Steps(PipelineSpec, Vec<(String, PipelineFile)>);

/// Name, function, its lambda, its number, the order of `top`, and its frame in a window.
type Aggregate = (String, String, Option<Text>, f64, Vec<(Text, bool)>, Option<Bounds>);

/// How many results precede and follow, or `None` for all, and whether ties count.
type Bounds = (Option<u64>, Option<u64>, bool);

/// More than a pipeline has steps.
const MAX_DEPTH: usize = 64;

impl<'py> FromPyObject<'_, 'py> for Text {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Text> {
        let py = object.py();
        if let Ok(bound) = object.cast_exact::<BoundText>() {
            let mut text = unbound(bound.get().text().bind(py))?;
            for (name, value) in bound.get().parameters() {
                text = text.bind(name, &Plain::named(name, value.bind(py))?);
            }
            return Ok(Text(text));
        }
        let (text, values): (Bound<'_, PyString>, Plain) = object.extract()?;
        Ok(Text(named(values).fold(unbound(&text)?, |it, (name, value)| it.bind(&name, &value))))
    }
}

impl<'py> FromPyObject<'_, 'py> for Query {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Query> {
        let (filter, sort, descending, skip, limit, select, strict, values) = object.extract()?;
        let [filter, sort, select] = [filter, sort, select].map(|it: Option<Text>| Some(it?.0));
        let parameters = parameters(values);
        Ok(Query(QuerySpec { filter, sort, descending, skip, limit, select, strict, parameters }))
    }
}

impl<'py> FromPyObject<'_, 'py> for Write {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Write> {
        let (kind, fields, lambda, values, unset, upsert, if_version, Plain(created), returning) =
            object.extract()?;
        let py = object.py();
        Ok(Write(WriteSpec {
            edit: edit(kind, fields, lambda).or_raise(py)?,
            unset,
            upsert,
            if_version,
            if_created_at: created.into_typed().or_raise(py)?,
            returned: returned(returning).or_raise(py)?,
            parameters: parameters(values),
        }))
    }
}

impl<'py> FromPyObject<'_, 'py> for Steps {
    type Error = PyErr;

    fn extract(object: Borrowed<'_, 'py, PyAny>) -> PyResult<Steps> {
        let (listed, strict, values, files): (Bound<'_, PyAny>, _, _, Vec<_>) = object.extract()?;
        let file = |(name, paths, options): (String, Vec<PathBuf>, Options)| {
            let file = PipelineFile::new(&name, Some(paths), options.checked()?);
            Ok((name, file))
        };
        let files = files.into_iter().map(file).collect::<Result<_>>().or_raise(object.py())?;
        let steps = steps(&listed, 0)?;
        Ok(Steps(PipelineSpec { steps, strict, parameters: parameters(values) }, files))
    }
}

impl Steps {
    /// The pipeline, and documents that have its files.
    pub(crate) fn on(self, documents: Documents) -> (Documents, PipelineSpec) {
        (documents.with_files(self.1), self.0)
    }
}

/// The text of a lambda with another name for a parameter.
#[pyfunction]
pub(crate) fn renamed_text(text: &str, name: &str, to: &str) -> String {
    Lambda::renamed_text(text, name, to)
}

/// A text with the attribute `is_path` stands for a path, or else for a lambda of a model.
fn unbound(text: &Bound<'_, PyString>) -> PyResult<Lambda> {
    let plain = lambda(text.extract::<String>()?);
    if text.is_exact_instance_of::<PyString>() {
        return Ok(plain);
    }
    Ok(match text.getattr_opt("is_path")? {
        Some(is_path) if is_path.is_truthy()? => plain.for_path(),
        Some(_) => plain.of_model(),
        None => plain,
    })
}

fn edit(kind: &str, fields: Option<Json>, lambda: Option<String>) -> Result<Edit> {
    let patch = fields.map(|json| Patch::Json(json.0)).or(lambda.map(Patch::Lambda));
    match (kind, patch) {
        ("update", Some(patch)) => Ok(Edit::Update(patch)),
        ("replace", Some(patch)) => Ok(Edit::Replace(patch)),
        ("delete", None) => Ok(Edit::Delete),
        _ => Err(refused(format!("'{kind}' needs fields or a lambda"))),
    }
}

fn returned(name: Option<String>) -> Result<Returned> {
    match name.as_deref() {
        None => Ok(Returned::Nothing),
        Some("old") => Ok(Returned::Old),
        Some("new") => Ok(Returned::New),
        Some(other) => Err(refused(format!("returning is 'old' or 'new', not '{other}'"))),
    }
}

/// The steps of a pipeline that is within `depth` others.
fn steps(listed: &Bound<'_, PyAny>, depth: usize) -> PyResult<Vec<Step>> {
    if depth > MAX_DEPTH {
        let reason = format!("more than {MAX_DEPTH} pipelines are within each other");
        return Err(refused(reason)).or_raise(listed.py());
    }
    listed.extract::<Vec<Bound<'_, PyTuple>>>()?.iter().map(|it| step(it, depth)).collect()
}

fn step(step: &Bound<'_, PyTuple>, depth: usize) -> PyResult<Step> {
    let item = |position| step.get_item(position);
    let lambda = |position| item(position)?.extract::<Text>().map(|it| it.0);
    let text = |position| item(position)?.extract::<String>();
    let inner = || PyResult::Ok(Subpipeline::new(&text(1)?, steps(&item(2)?, depth + 1)?));
    Ok(match text(0)?.as_str() {
        "filter" => Step::Filter(lambda(1)?),
        "select" => Step::Select(lambda(1)?),
        "set" => Step::Set { name: text(1)?, value: lambda(2)? },
        "unnest" => Step::Unnest { list: lambda(1)?, name: item(2)?.extract()? },
        "join" => {
            let join = Join::new(&text(1)?, lambda(2)?).field(&text(3)?).named(&text(4)?);
            let more: Vec<(Text, String)> = item(7)?.extract()?;
            let mut join = more.into_iter().fold(join, |join, (key, it)| join.and(key.0, &it));
            (join.left, join.exists) = (item(5)?.extract()?, item(6)?.extract()?);
            Step::Join(join)
        }
        "window" => {
            let keys: Vec<Text> = item(1)?.extract()?;
            let mut window = Window::all().order(order(item(2)?.extract()?));
            window.partition = keys.into_iter().map(|key| key.0).collect();
            let functions = item(3)?.extract::<Vec<Aggregate>>()?.into_iter().map(function);
            window.functions = functions.collect::<Result<_>>().or_raise(step.py())?;
            Step::Window(window)
        }
        "union" => Step::Union(inner()?),
        "let" => Step::Let { name: text(3)?, value: inner()? },
        "values" => {
            Step::Values(item(1)?.extract::<Vec<Plain>>()?.into_iter().map(|it| it.0).collect())
        }
        "range" => {
            let (start, end, step) = item(1)?.extract()?;
            Step::Range { start, end, step, name: None }
        }
        "group" => {
            Step::Group(summary(item(1)?.extract()?, item(2)?.extract()?).or_raise(step.py())?)
        }
        "sort" => Step::Sort(order(item(1)?.extract()?)),
        "skip" => Step::Skip(item(1)?.extract()?),
        "limit" => Step::Limit(item(1)?.extract()?),
        "sample" => Step::Sample { size: item(1)?.extract()?, seed: item(2)?.extract()? },
        "into" => Step::InsertInto(text(1)?),
        other => return Err(refused(format!("there is no step '{other}'"))).or_raise(step.py()),
    })
}

fn summary(keys: Vec<(String, Text)>, aggregates: Vec<Aggregate>) -> Result<Summary> {
    let mut summary =
        keys.into_iter().fold(Summary::all(), |all, (name, key)| all.and_by(&name, key.0));
    for aggregate in aggregates {
        summary = match function(aggregate)? {
            (name, WindowFunction::Aggregate(function, Frame::PARTITION)) => {
                summary.with(&name, function)
            }
            (name, _) => return Err(refused(format!("'{name}' needs window(), not group()"))),
        };
    }
    Ok(summary)
}

fn function(
    (name, kind, value, number, by, bounds): Aggregate,
) -> Result<(String, WindowFunction)> {
    let (preceding, following, with_ties) = bounds.unwrap_or_default();
    let mut frame = Frame::rows(preceding.unwrap_or(u64::MAX), following.unwrap_or(u64::MAX));
    frame.with_ties = with_ties;
    let aggregate = |function| WindowFunction::Aggregate(function, frame);
    let function = match (kind.as_str(), value.map(|it| it.0)) {
        ("count", None) => aggregate(Function::Count),
        ("count", Some(value)) => aggregate(Function::CountValues(value)),
        ("count_distinct", Some(value)) => aggregate(Function::CountDistinct(value)),
        ("sum", Some(value)) => aggregate(Function::Sum(value)),
        ("average", Some(value)) => aggregate(Function::Average(value)),
        ("min", Some(value)) => aggregate(Function::Min(value)),
        ("max", Some(value)) => aggregate(Function::Max(value)),
        ("percentile", Some(value)) => aggregate(Function::Percentile(number, value)),
        ("stddev", Some(value)) => aggregate(Function::Stddev(value)),
        ("collect", Some(value)) => aggregate(Function::Collect(value)),
        ("top", of) => aggregate(Function::Top { size: number as u64, by: order(by), of }),
        ("first", Some(value)) => WindowFunction::First(value, frame),
        ("last", Some(value)) => WindowFunction::Last(value, frame),
        ("row_number" | "rank" | "dense_rank" | "ntile" | "lag" | "lead", _)
            if bounds.is_some() =>
        {
            return Err(refused(format!("'{kind}' cannot have a frame")));
        }
        ("row_number", None) => WindowFunction::RowNumber,
        ("rank", None) => WindowFunction::Rank,
        ("dense_rank", None) => WindowFunction::DenseRank,
        ("ntile", None) => WindowFunction::Ntile(number as u64),
        ("lag", Some(value)) => WindowFunction::Lag(value, number as u64),
        ("lead", Some(value)) => WindowFunction::Lead(value, number as u64),
        _ => return Err(refused(format!("'{kind}' needs a field or a lambda"))),
    };
    Ok((name, function))
}

fn order(keys: Vec<(Text, bool)>) -> Vec<SortKey> {
    keys.into_iter().map(|(key, descending)| SortKey { key: key.0, descending }).collect()
}

fn parameters(values: Plain) -> Parameters {
    let mut parameters = Parameters::default();
    for (name, value) in named(values) {
        parameters.set(&name, &value);
    }
    parameters
}

/// The items of a dict. `None` has none.
pub(crate) fn named(values: Plain) -> impl Iterator<Item = (String, Value)> {
    if let Value::Object(fields) = values.0 { fields } else { Vec::new() }.into_iter()
}
