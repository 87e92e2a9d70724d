//! `Documents`: reads and writes of the documents of one database.

use bytes::Bytes;
use psdb::client::{InsertManyError, Inserted};
use psdb::operations::QuerySpec;
use psdb::query::PlanTree;
use psdb::{Value, operations};
use pyo3::prelude::*;

use crate::call::{Answer, Call};
use crate::client::Client;
use crate::failure::Failure;
use crate::input::{Id, Json, Plain, Vector};
use crate::process::Process;
use crate::reply::{Reply, data};
use crate::rows::{Rows, RowsOrigin};
use crate::search::{self, Scored};
use crate::specs::{Query, Steps, Text, Write};

/// A batch of a stream ends with this many documents, or with the one that reaches these bytes.
const BATCH_DOCUMENTS: usize = 8_000;
const BATCH_BYTES: usize = 4 << 20;

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Documents {
    client: Client,
    name: String,
}

#[pymethods]
impl Documents {
    #[new]
    fn new(client: &Client, name: String) -> Documents {
        Documents { client: client.clone(), name }
    }

    fn insert(&self, py: Python<'_>, document: Json) -> PyResult<Call> {
        self.call(py, async move |it| Ok(it.insert(&document.0).await?.id.as_str().into()))
    }

    fn insert_many(
        &self,
        py: Python<'_>,
        documents: &Bound<'_, PyAny>,
        atomic: bool,
    ) -> PyResult<Call> {
        let mut texts = Vec::new();
        for (position, document) in documents.try_iter()?.enumerate() {
            py.check_signals()?;
            texts.push(Bytes::from(Json::read(&document?, Some(position))?.0));
        }
        self.call(py, async move |it| {
            if atomic {
                ids(Ok(it.insert_all_or_none(&texts).await?))
            } else {
                ids(it.insert_each(&texts).await)
            }
        })
    }

    /// Inserts the next documents of an iterator, of which `taken` were read before. Returns `None`
    /// if it has no more.
    fn insert_next(
        &self,
        py: Python<'_>,
        documents: &Bound<'_, PyAny>,
        taken: usize,
    ) -> PyResult<Option<Call>> {
        let (mut texts, mut bytes) = (Vec::new(), 0);
        let mut documents = documents.try_iter()?;
        while texts.len() < BATCH_DOCUMENTS
            && bytes < BATCH_BYTES
            && let Some(document) = documents.next()
        {
            py.check_signals()?;
            let text = Json::read(&document?, Some(taken + texts.len()))?.0;
            bytes += text.len();
            texts.push(Bytes::from(text));
        }
        let has_any = !texts.is_empty();
        has_any
            .then(|| self.call(py, async move |it| ids(it.insert_each(&texts).await)))
            .transpose()
    }

    fn get(&self, py: Python<'_>, id: Id) -> PyResult<Call> {
        self.call(py, async move |it| Ok(it.get(&id.0).await?.value.into()))
    }

    fn get_many(&self, py: Python<'_>, ids: Vec<Id>) -> PyResult<Call> {
        let ids: Vec<_> = ids.into_iter().map(|id| id.0).collect();
        self.call(py, async move |it| {
            let documents = it.database().get_many(&ids).await?;
            Ok(Reply::List(documents.into_iter().map(Reply::from).collect()))
        })
    }

    fn get_by(&self, py: Python<'_>, index: String, value: Plain) -> PyResult<Call> {
        self.call(py, async move |it| Ok(it.get_by(&index, &value.0).await?.into()))
    }

    fn upsert_by(&self, py: Python<'_>, index: String, fields: Json) -> PyResult<Call> {
        self.call(py, async move |it| Ok(it.upsert_by(&index, &fields.0).await?.id.as_str().into()))
    }

    fn write_one(&self, py: Python<'_>, id: Id, write: Write) -> PyResult<Call> {
        self.call(py, async move |it| Ok(it.write_one(&id.0, write.0).await?.1.into()))
    }

    fn write_first(&self, py: Python<'_>, query: Query, write: Write) -> PyResult<Call> {
        self.call(py, async move |it| Ok(it.write_first(query.0, write.0).await?.into()))
    }

    /// Returns how many documents were changed, and the skipped ones.
    fn write_all(&self, py: Python<'_>, query: Query, write: Write) -> PyResult<Call> {
        self.call(py, async move |it| {
            let done = it.write_all(query.0, write.0).await?;
            Ok(Reply::List(vec![done.changed.into(), done.skipped.into()]))
        })
    }

    /// Returns the count, and the skipped documents.
    fn count(&self, py: Python<'_>, query: Query) -> PyResult<Call> {
        self.call(py, async move |it| {
            let counted = it.count(query.0).await?.value;
            Ok(Reply::List(vec![counted.count.into(), counted.skipped.into()]))
        })
    }

    fn find(&self, py: Python<'_>, query: Query) -> PyResult<Call> {
        let ((process, it), client) = (self.documents(py)?, self.client.clone());
        Ok(Call::new(process, found(process, client, it, query.0)))
    }

    /// As `find`, by words. `scored` selects what is returned in a pair with the score.
    fn search(
        &self,
        py: Python<'_>,
        query: Query,
        scored: Option<Scored>,
        words: String,
        field: Option<Text>,
        language: Option<String>,
        any_word: bool,
    ) -> PyResult<Call> {
        let ((process, it), client) = (self.documents(py)?, self.client.clone());
        let work = async move {
            let field = field.map(|field| field.0.to_text()).transpose()?;
            let field = it.database().text_field(field.as_deref(), language.as_deref()).await?;
            let spec = search::by_words(query.0, scored, &field, &words, any_word)?;
            found(process, client, it, spec).await
        };
        Ok(Call::new(process, work))
    }

    /// As `search`, by a vector.
    fn nearest(
        &self,
        py: Python<'_>,
        query: Query,
        scored: Option<Scored>,
        field: Text,
        vector: Vector,
        metric: String,
        candidates: Option<u64>,
    ) -> PyResult<Call> {
        let ((process, it), client) = (self.documents(py)?, self.client.clone());
        let work = async move {
            let spec =
                search::by_vector(query.0, scored, &field.0, &vector.0, &metric, candidates)?;
            found(process, client, it, spec).await
        };
        Ok(Call::new(process, work))
    }

    /// Returns the first document or `None`. If documents were skipped, it returns a list of both.
    fn find_one(&self, py: Python<'_>, query: Query) -> PyResult<Call> {
        self.call(py, async move |it| {
            let mut rows = it.find(query.0).await?;
            let first = rows.next().await?.map_or(Reply::NONE, Reply::from);
            let skipped = rows.skipped();
            Ok(if skipped.count == 0 { first } else { Reply::List(vec![first, skipped.into()]) })
        })
    }

    fn pipeline(&self, py: Python<'_>, steps: Steps) -> PyResult<Call> {
        let ((process, it), client) = (self.documents(py)?, self.client.clone());
        let work = async move {
            let (it, spec) = steps.on(it);
            Rows::first(process, client, RowsOrigin::Query(it.pipeline(spec).await?.into())).await
        };
        Ok(Call::new(process, work))
    }

    /// Returns the results, the token of the next page, and the skipped documents.
    fn page(
        &self,
        py: Python<'_>,
        query: Query,
        size: u64,
        token: Option<String>,
    ) -> PyResult<Call> {
        self.call(py, async move |it| {
            let page = it.page(query.0, size, token).await?.value.map(Reply::from);
            let token = page.next_token.as_deref().map_or(Reply::NONE, Reply::from);
            Ok(Reply::List(vec![Reply::List(page.results), token, page.skipped.into()]))
        })
    }

    fn explain(&self, py: Python<'_>, query: Query, analyze: bool) -> PyResult<Call> {
        self.call(py, async move |it| Ok(plan(&it.explain(query.0, analyze).await?)))
    }

    fn explain_pipeline(&self, py: Python<'_>, steps: Steps, analyze: bool) -> PyResult<Call> {
        self.call(py, async move |it| {
            let (it, spec) = steps.on(it);
            Ok(plan(&it.explain_pipeline(spec, analyze).await?))
        })
    }

    fn describe(&self, py: Python<'_>, limit: u64, examples: usize) -> PyResult<Call> {
        self.call(py, async move |it| {
            let described = it.describe(limit, examples, &mut |_| {}).await?;
            let mut fields = Vec::new();
            for field in described.fields() {
                let examples = field.examples.iter().map(|json| example(json));
                fields.push(data!({
                    "name": field.name(),
                    "documents": field.documents,
                    "types": field.types(),
                    "examples": examples.collect::<Vec<_>>(),
                }));
            }
            Ok(Reply::List(fields))
        })
    }
}

impl Documents {
    fn documents(&self, py: Python<'_>) -> PyResult<(Process, operations::Documents)> {
        self.client.documents(py, &self.name)
    }

    fn call<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(operations::Documents) -> F,
    ) -> PyResult<Call>
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        let (process, documents) = self.documents(py)?;
        Ok(Call::new(process, work(documents)))
    }
}

/// The first results of a query.
async fn found(
    process: Process,
    client: Client,
    documents: operations::Documents,
    spec: QuerySpec,
) -> Answer {
    Rows::first(process, client, RowsOrigin::Query(documents.find(spec).await?.into())).await
}

/// The ids of inserted documents, or the first error with the result of each document.
fn ids(ended: Result<Vec<Inserted>, InsertManyError>) -> Answer {
    let id = |inserted: Inserted| Reply::from(inserted.id.as_str());
    let InsertManyError { error, results, .. } = match ended {
        Ok(inserted) => return Ok(Reply::List(inserted.into_iter().map(id).collect())),
        Err(failed) if failed.results.is_empty() => return Err(failed.error.into()),
        Err(failed) => failed,
    };
    let each = |result: psdb::Result<_>| result.map_or_else(|it| Reply::Exception(it.into()), id);
    Err(Failure::from(error).with("results", Reply::List(results.into_iter().map(each).collect())))
}

/// The text of a plan, and the same as data.
fn plan(tree: &PlanTree) -> Reply {
    fn step(tree: &PlanTree) -> Value {
        Value::Object(vec![
            ("step".into(), tree.step.as_str().into()),
            ("text".into(), tree.text.as_str().into()),
            ("facts".into(), Value::Object(tree.facts.clone())),
            ("inputs".into(), Value::Array(tree.inputs.iter().map(step).collect())),
        ])
    }
    Reply::List(vec![tree.to_string().as_str().into(), Reply::Value(step(tree))])
}

/// The value of an example. One that was cut stays a text.
fn example(json: &str) -> Value {
    serde_json::from_str(json).unwrap_or_else(|_| json.into())
}
