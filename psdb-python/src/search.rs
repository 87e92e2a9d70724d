//! The queries of `search` and `nearest`, and the functions of `psdb.search` outside of lambdas.
//!
//! [`SearchField`] writes the filter and the order. A score is returned by a lambda that has the
//! body of the order beside the caller's selection, so it is the number by which PSDB has sorted.

use psdb::client::{Metric, SearchField};
use psdb::internal::codec::EncodedDocument;
use psdb::internal::query::EvalError;
use psdb::operations::QuerySpec;
use psdb::query::{Lambda, lambda};
use psdb::{Limits, Result, Timestamp, Value};
use pyo3::prelude::*;

use crate::failure::{OrRaise as _, invalid_value, refused};
use crate::input::{Json, Plain};
use crate::reply::Reply;
use crate::specs::named;

/// The names of the parameters in the lambdas of [`SearchField`].
const WORDS: &str = "search_words";
const VECTOR: &str = "search_vector";

/// The text and the parameters of the lambda whose result is returned in a pair with the score.
#[derive(FromPyObject)]
pub(crate) struct Scored(String, Plain);

/// Adds the words to the filter of a query, and orders it by BM25.
pub(crate) fn by_words(
    mut spec: QuerySpec,
    scored: Option<Scored>,
    field: &SearchField,
    words: &str,
    any_word: bool,
) -> Result<QuerySpec> {
    spec.filter = Some(field.matches(words, any_word, spec.filter.take())?);
    let score = field.bm25(words);
    let pair = scored.map(|scored| paired(scored, &score, WORDS, words.into()));
    Ok(QuerySpec { sort: Some(score), descending: true, select: pair.or(spec.select), ..spec })
}

/// Orders a query by the nearness of a field to a vector.
pub(crate) fn by_vector(
    spec: QuerySpec,
    scored: Option<Scored>,
    field: &Lambda,
    vector: &[f64],
    metric: &str,
    candidates: Option<u64>,
) -> Result<QuerySpec> {
    let metric = Metric::named(metric).ok_or_else(|| {
        refused(format!("the metric is 'cosine', 'dot' or 'distance', not '{metric:.40}'"))
    })?;
    let score = SearchField::new(&field.to_text()?)?.similarity(metric, vector, candidates);
    let numbers = || Value::Array(vector.iter().copied().map(Value::Float).collect());
    let pair = scored.map(|scored| paired(scored, &score, VECTOR, numbers()));
    let descending = metric.is_descending();
    Ok(QuerySpec { sort: Some(score), descending, select: pair.or(spec.select), ..spec })
}

/// Calls a function of the module `search`. The first argument can be as large as a document.
#[pyfunction]
pub(crate) fn search_function<'py>(
    py: Python<'py>,
    name: &str,
    first: Json,
    others: Vec<Plain>,
) -> PyResult<Bound<'py, PyAny>> {
    let names: Vec<_> = (0..others.len()).map(|at| format!("argument{at}")).collect();
    let call = lambda(format!("lambda d: search.{name}(d['first'], {})", names.join(", ")));
    let call = names.iter().zip(&others).fold(call, |call, (name, it)| call.bind(name, &it.0));
    let program = call.compile_at(Timestamp::default()).or_raise(py)?;

    let json = format!(r#"{{"first":{}}}"#, first.0);
    let document = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
    let document = document.map_err(|error| invalid_value(py, error.to_string()))?;
    match py.detach(|| program.evaluate(&document)) {
        Ok(value) => Reply::Value(value).into_python(py),
        Err(EvalError::Raised(error) | EvalError::Unknown(error)) => {
            Err(invalid_value(py, error.message))
        }
        Err(EvalError::Limit(reason)) => Err(refused(reason)).or_raise(py),
        Err(EvalError::Cancelled) => Err(psdb::Error::Cancelled).or_raise(py),
    }
}

/// The lambda that returns the selected value and the score, which has one parameter.
fn paired(Scored(selection, values): Scored, score: &Lambda, name: &str, value: Value) -> Lambda {
    fn parts(text: &str) -> (&str, &str) {
        text.trim_start_matches("lambda ").split_once(':').expect("a lambda has a colon")
    }

    // The names of the score must hide none that the selection uses.
    let parameter = format!("_{name}_");
    let text = Lambda::renamed_text(score.text(), parts(score.text()).0, "_scored_");
    let text = Lambda::renamed_text(&text, name, &parameter);
    let (document, body) = parts(&text);

    // The selection may end with a comment.
    let pair = lambda(format!("lambda {document}: [({selection}\n)({document}),{body}]"));
    named(values).fold(pair.bind(&parameter, &value), |pair, (name, it)| pair.bind(&name, &it))
}
