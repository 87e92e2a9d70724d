//! `Feeds`: switches and opens the feed of a database, and uses it for history, undo and copies.

use std::time::Duration;

use psdb::client::{FeedPlace, Retention, UndoReport};
use psdb::{Result, Timestamp};
use pyo3::prelude::*;

use crate::call::{Answer, Call};
use crate::client::Client;
use crate::failure::refused;
use crate::feed_reader::FeedReader;
use crate::input::{Id, Seconds};
use crate::reply::{Reply, data};
use crate::rows::{Rows, RowsOrigin};
use crate::specs::Text;

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Feeds {
    client: Client,
    name: String,
}

/// A time or a token as the shell reads it, or how long ago it was.
#[derive(FromPyObject)]
enum Time {
    Text(String),
    Ago(Duration),
}

#[pymethods]
impl Feeds {
    #[new]
    fn new(client: &Client, name: String) -> Feeds {
        Feeds { client: client.clone(), name }
    }

    fn enable(&self, py: Python<'_>, age: Option<Seconds>, bytes: Option<u64>) -> PyResult<Call> {
        self.call(py, async move |database, _| {
            database.adjust_feed(age.map(|age| age.0), bytes).await?;
            Ok(().into())
        })
    }

    fn disable(&self, py: Python<'_>) -> PyResult<Call> {
        self.call(py, async move |database, _| Ok(database.disable_feed().await?.into()))
    }

    fn info(&self, py: Python<'_>) -> PyResult<Call> {
        self.call(py, async move |database, _| {
            let Some(info) = database.feed_info().await? else { return Ok(Reply::NONE) };
            let Retention { age, bytes } = info.retention;
            Ok(data!({
                "retention": {"age": age.as_secs_f64(), "bytes": bytes},
                "changes": info.changes,
                "bytes": info.bytes,
                "since": info.since.to_string(),
            }))
        })
    }

    fn token(&self, py: Python<'_>) -> PyResult<Call> {
        self.call(py, async move |database, _| Ok(database.feed_token().await?.as_str().into()))
    }

    /// Returns a `FeedReader`. A live query has a filter.
    fn watch(
        &self,
        py: Python<'_>,
        filter: Option<Text>,
        is_live: bool,
        after: Option<String>,
        since: Option<Time>,
        snapshot: bool,
        strict: bool,
    ) -> PyResult<Call> {
        let client = self.client.clone();
        let (process, opened) = client.opened(py)?;
        let client_closed = opened.closed.subscribe();
        self.call(py, async move |database, now| {
            let watch = match filter {
                Some(filter) if is_live => database.live(filter.0),
                Some(filter) => database.watch().filter(filter.0),
                None => database.watch(),
            };
            let watch = match (after, since, snapshot) {
                (None, None, false) => watch,
                (Some(token), None, false) => watch.after(token),
                (None, Some(time), false) => watch.starting_at(time.at(now)?),
                (None, None, true) => watch.snapshot(),
                _ => return Err(refused("give only one of after, since and snapshot").into()),
            };
            let feed = if strict { watch.strict() } else { watch }.await?;
            Ok(Reply::object(FeedReader::new(process, client, client_closed, feed)))
        })
    }

    fn history(&self, py: Python<'_>, id: Id) -> PyResult<Call> {
        let client = self.client.clone();
        let (process, _) = client.opened(py)?;
        self.call(py, async move |database, _| {
            Rows::first(process, client, RowsOrigin::History(database.history(&id.0).await?)).await
        })
    }

    fn plan_undo(
        &self,
        py: Python<'_>,
        change: Option<String>,
        since: Option<Time>,
        until: Option<Time>,
        id: Option<Id>,
        kind: Option<String>,
    ) -> PyResult<Call> {
        self.call(py, async move |database, now| {
            let mut undo = match (change, since) {
                (Some(change), None) => database.undo(change.parse()?),
                (None, Some(time)) => database.undo_from(time.at(now)?),
                _ => return Err(refused("give either the change of an event, or since").into()),
            };
            if let Some(time) = until {
                undo = undo.up_to(time.at(now)?);
            }
            if let Some(id) = id {
                undo = undo.document(id.0);
            }
            if let Some(kind) = kind {
                undo = undo.kind(kind.parse()?);
            }
            report(&undo.plan().await?)
        })
    }

    fn apply_undo(&self, py: Python<'_>, plan: String) -> PyResult<Call> {
        self.call(py, async move |database, _| report(&database.apply_undo(&plan).await?))
    }

    fn copy_at(
        &self,
        py: Python<'_>,
        time: Time,
        name: String,
        constraints: bool,
    ) -> PyResult<Call> {
        self.call(py, async move |database, now| {
            let place = time.at(now)?;
            let documents = if constraints {
                database.copy_with_constraints(place, &name).await?
            } else {
                database.copy_as_of(place, &name).await?
            };
            Ok(documents.into())
        })
    }
}

impl Feeds {
    /// A call that does `work` with the database and the present time.
    fn call<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(psdb::Database, Timestamp) -> F,
    ) -> PyResult<Call>
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        self.client.call(py, |client| work(client.database(&self.name), client.now()))
    }
}

impl Time {
    fn at(&self, now: Timestamp) -> Result<FeedPlace> {
        match self {
            Time::Text(text) => psdb::internal::duration::parse_place(text, now),
            Time::Ago(age) => Ok(FeedPlace::ago(*age, now)),
        }
    }
}

fn report(report: &UndoReport) -> Answer {
    let examples = report.examples.iter().map(|(id, action)| (id.as_str(), action.as_str()));
    let conflicts = report.conflict_examples.iter().map(|(id, why)| (id.as_str(), why.as_str()));
    Ok(data!({
        "plan": report.plan,
        "inserted": report.inserted,
        "replaced": report.replaced,
        "deleted": report.deleted,
        "unchanged": report.unchanged,
        "conflicts": report.conflicts,
        "examples": examples.collect::<serde_json::Value>(),
        "conflict_examples": conflicts.collect::<serde_json::Value>(),
        "note": report.note,
    }))
}
