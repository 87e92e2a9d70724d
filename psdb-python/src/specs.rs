//! Reads lambdas, queries, changes and pipelines from the tuples that the Python package makes.

use psdb::operations::{Edit, Patch, PipelineSpec, QuerySpec, Returned, WriteSpec};
use psdb::query::pipeline::{Function, Join, SortKey, Step, Summary};
use psdb::query::{Lambda, Parameters, lambda};
use psdb::{Result, Value};
use pyo3::prelude::*;
use pyo3::types::{PyString, PyTuple};

use crate::failure::{OrRaise as _, refused};
use crate::input::{Json, Plain};
use crate::known_texts::BoundText;

/// The text of a lambda and a dict with the values of its parameters, or a [`BoundText`].
pub(crate) struct Text(pub(crate) Lambda);

/// Filter, sort, descending, skip, limit, select, strict, parameters.
pub(crate) struct Query(pub(crate) QuerySpec);

/// Kind, fields, lambda, parameters, unset, upsert, version, time of creation, returned document.
pub(crate) struct Write(pub(crate) WriteSpec);

/// Steps, each a tuple that begins with its kind; strict; parameters.
pub(crate) struct Steps(pub(crate) PipelineSpec);

/// Name, function, its lambda, its number, and the order of `top`.
type Aggregate = (String, String, Option<Text>, f64, Vec<(Text, bool)>);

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
        let (steps, strict, values): (Vec<Bound<'_, PyTuple>>, _, _) = object.extract()?;
        let steps = steps.iter().map(step).collect::<PyResult<_>>()?;
        Ok(Steps(PipelineSpec { steps, strict, parameters: parameters(values) }))
    }
}

/// The text of a lambda with another name for a parameter.
#[pyfunction]
pub(crate) fn renamed_text(text: &str, name: &str, to: &str) -> String {
    Lambda::renamed_text(text, name, to)
}

/// A text with the attribute `has_defaults` reads fields that its model allows to be missing.
fn unbound(text: &Bound<'_, PyString>) -> PyResult<Lambda> {
    let has_defaults = !text.is_exact_instance_of::<PyString>() && text.hasattr("has_defaults")?;
    let text = lambda(text.extract::<String>()?);
    Ok(if has_defaults { text.with_defaults() } else { text })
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

fn step(step: &Bound<'_, PyTuple>) -> PyResult<Step> {
    let item = |position| step.get_item(position);
    let lambda = |position| item(position)?.extract::<Text>().map(|it| it.0);
    let text = |position| item(position)?.extract::<String>();
    Ok(match text(0)?.as_str() {
        "filter" => Step::Filter(lambda(1)?),
        "select" => Step::Select(lambda(1)?),
        "set" => Step::Set { name: text(1)?, value: lambda(2)? },
        "unnest" => Step::Unnest { list: lambda(1)?, name: item(2)?.extract()? },
        "join" => {
            let join = Join::new(&text(1)?, lambda(2)?).field(&text(3)?).named(&text(4)?);
            Step::Join(if item(5)?.extract()? { join.left() } else { join })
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
    for (name, kind, value, number, by) in aggregates {
        let function = match (kind.as_str(), value.map(|it| it.0)) {
            ("count", None) => Function::Count,
            ("count", Some(value)) => Function::CountValues(value),
            ("count_distinct", Some(value)) => Function::CountDistinct(value),
            ("sum", Some(value)) => Function::Sum(value),
            ("average", Some(value)) => Function::Average(value),
            ("min", Some(value)) => Function::Min(value),
            ("max", Some(value)) => Function::Max(value),
            ("percentile", Some(value)) => Function::Percentile(number, value),
            ("stddev", Some(value)) => Function::Stddev(value),
            ("collect", Some(value)) => Function::Collect(value),
            ("top", of) => Function::Top { size: number as u64, by: order(by), of },
            _ => return Err(refused(format!("'{kind}' needs a field or a lambda"))),
        };
        summary = summary.with(&name, function);
    }
    Ok(summary)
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
fn named(values: Plain) -> impl Iterator<Item = (String, Value)> {
    if let Value::Object(fields) = values.0 { fields } else { Vec::new() }.into_iter()
}
