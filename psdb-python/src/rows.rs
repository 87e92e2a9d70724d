//! `Rows`: the results of a query or a history, which Python fetches in batches.

use std::sync::Arc;

use futures_util::FutureExt as _;
use psdb::client::{Event, History};
use psdb::operations::{self, Row};
use psdb::{Error, Value};
use pyo3::prelude::*;
use tokio::sync::Mutex;

use crate::call::{Answer, Call};
use crate::client::Client;
use crate::process::{Local, Process};
use crate::reply::Reply;

/// A batch ends with this many results, or after this many bytes.
pub(crate) const BATCH_ROWS: usize = 256;
pub(crate) const BATCH_BYTES: usize = 1 << 20;

/// The results after a batch. Dropping them stops the query.
#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Rows {
    client: Client,
    rest: Local<Arc<Mutex<Rest>>>,
}

pub(crate) enum RowsOrigin {
    Query(Box<operations::Rows>),
    History(History),
}

struct Rest {
    rows: RowsOrigin,
    /// It came after the results of the last batch.
    error: Option<Error>,
}

#[pymethods]
impl Rows {
    /// Returns the next results, whether more may follow, the skipped documents, and notes.
    fn fetch(&self, py: Python<'_>) -> PyResult<Call> {
        let (process, rest) = self.rest.get(py, "this query")?;
        self.client.check_open(py)?;
        let rest = rest.clone();
        Ok(Call::new(process, async move {
            let mut rest = rest.lock().await;
            let (batch, has_more) = rest.batch().await?;
            let (skipped, notes) = rest.rows.remarks();
            Ok(Reply::List(vec![batch, Reply::Value(has_more.into()), skipped, notes]))
        }))
    }
}

impl Rows {
    /// As `fetch`, with the `Rows` of the further results or `None` in second place.
    pub(crate) async fn first(process: Process, client: Client, rows: RowsOrigin) -> Answer {
        let mut rest = Rest { rows, error: None };
        let (batch, has_more) = rest.batch().await?;
        let (skipped, notes) = rest.rows.remarks();
        let more =
            has_more.then(|| Rows { client, rest: process.local(Arc::new(Mutex::new(rest))) });
        Ok(Reply::List(vec![batch, more.map_or(Reply::NONE, Reply::object), skipped, notes]))
    }
}

impl Rest {
    /// Waits for one result, and adds those that need no waiting.
    async fn batch(&mut self) -> psdb::Result<(Reply, bool)> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        let mut batch = Vec::new();
        let mut bytes = 0;
        let mut next = Some(Ok(self.rows.next().await?));
        let has_more = loop {
            match next {
                None => break true,
                Some(Ok(None)) => break false,
                Some(Err(error)) => {
                    self.error = Some(error);
                    break true;
                }
                Some(Ok(Some((row, row_bytes)))) => {
                    bytes += row_bytes;
                    batch.push(row);
                }
            }
            let has_room = batch.len() < BATCH_ROWS && bytes < BATCH_BYTES;
            next = if has_room { self.rows.next().now_or_never() } else { None };
        };
        Ok((Reply::List(batch), has_more))
    }
}

impl RowsOrigin {
    /// Returns the next result with its size in bytes.
    async fn next(&mut self) -> psdb::Result<Option<(Reply, usize)>> {
        Ok(match self {
            RowsOrigin::Query(rows) => rows.next().await?.map(|row| {
                let bytes = match &row {
                    Row::Document(document) => document.encoded().bytes().len(),
                    Row::Value(value) => size_bytes(value),
                };
                (row.into(), bytes)
            }),
            RowsOrigin::History(history) => history.next().await.transpose()?.map(|event| {
                let bytes = event_bytes(&event);
                (event.into(), bytes)
            }),
        })
    }

    /// The skipped documents, and the notes.
    fn remarks(&self) -> (Reply, Reply) {
        match self {
            RowsOrigin::Query(rows) => {
                let notes = rows.notes().iter().map(|note| note.as_str().into());
                (rows.skipped().into(), Reply::List(notes.collect()))
            }
            RowsOrigin::History(_) => (Reply::NONE, Reply::List(Vec::new())),
        }
    }
}

impl From<Row> for Reply {
    fn from(row: Row) -> Reply {
        match row {
            Row::Document(document) => Reply::Document(document),
            Row::Value(value) => Reply::Value(value),
        }
    }
}

pub(crate) fn event_bytes(event: &Event) -> usize {
    event.before.iter().chain(&event.after).map(|it| it.encoded().bytes().len()).sum()
}

fn size_bytes(value: &Value) -> usize {
    size_of::<Value>()
        + match value {
            Value::String(text) => text.len(),
            Value::Array(items) => items.iter().map(size_bytes).sum(),
            Value::Object(fields) => fields.iter().map(|(k, v)| k.len() + size_bytes(v)).sum(),
            _ => 0,
        }
}
