//! The results of a pipeline.
//!
//! Invariants:
//! 1. An error of any step ends the results: they are never silently partial.
//! 2. A call of `next` that is dropped loses no result, since the work in progress belongs to the
//!    cursor. Dropping the cursor stops that work, in the client and on the shards.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::unfold;
use tokio::sync::Mutex;

use super::mistakes::MistakeSearch;
use super::stages::Stage;
use crate::client::ResultStream;
use crate::env::Env;
use crate::protocol::SkippedDocuments;
use crate::query::pipeline::{Report, value_of};
use crate::query::spill::Records;
use crate::transport::BoxFuture;
use crate::types::{Result, Value};

/// The results of a pipeline, in order. Dropping the cursor stops the pipeline.
pub struct PipelineCursor<V = Value> {
    results: Results,
    /// Converts a result into the type of the caller.
    read: fn(Value) -> Result<V>,
}

/// A page with the counts up to it. After the last page comes one without records, with the notes.
#[derive(Default)]
struct Page {
    records: Option<Records>,
    report: Report,
    notes: Vec<String>,
}

/// Reads the pages of the last stage.
struct Pager {
    last: Box<dyn Stage>,
    mistakes: MistakeSearch,
    /// What was reported before its stages began.
    before: Report,
    env: Env,
    /// That of each page.
    timeout: Duration,
    /// The next page, if the pipeline may have a mistake. That takes the place of its last page.
    ahead: Option<Page>,
}

/// The results of the last stage, page by page.
pub(in crate::client) struct Results {
    /// `None` at the end. The lock is never taken; it makes the cursor `Sync`.
    pages: Option<Mutex<ResultStream<Page>>>,
    page: Records,
    pub(super) report: Report,
    notes: Vec<String>,
    pub(in crate::client) age: Duration,
}

impl Pager {
    async fn next(&mut self) -> Result<Page> {
        let page = match self.ahead.take() {
            Some(page) => page,
            None => self.read().await?,
        };
        if self.mistakes.may_fail() && page.records.is_some() {
            self.ahead = Some(Box::pin(self.read()).await?);
        }
        Ok(page)
    }

    async fn read(&mut self) -> Result<Page> {
        // A page without results gives the next one no more time.
        let deadline = (self.env.instant() + self.timeout, self.timeout);
        let mut records = self.last.next(deadline).await?;
        while records.as_ref().is_some_and(Records::is_empty) {
            records = self.last.next(deadline).await?;
        }
        let mut report = self.before.clone();
        report.add_later(&self.last.report());
        if records.is_none() && self.mistakes.may_fail() {
            Box::pin(self.mistakes.check(&report)).await?;
        }
        let notes = if records.is_none() { self.mistakes.notes(&report) } else { Vec::new() };
        Ok(Page { records, report, notes })
    }
}

impl Results {
    pub(super) fn new(
        last: Box<dyn Stage>,
        (mistakes, before): (MistakeSearch, Report),
        (env, timeout): (Env, Duration),
        age: Duration,
    ) -> Results {
        let report = last.report();
        let pager = Pager { last, mistakes, before, env, timeout, ahead: None };
        let pages = unfold(pager, |mut pager| async move { Some((pager.next().await, pager)) });
        let pages = Some(Mutex::new(pages.boxed()));
        Results { pages, page: Records::default(), report, notes: Vec::new(), age }
    }

    /// Ends them with this page.
    pub(super) fn end_with(&mut self, page: Records) {
        (self.pages, self.page) = (None, page);
    }

    /// Reads the next page in place of this one. Returns false after the last.
    #[inline(never)]
    pub(super) fn turn_page(&mut self) -> BoxFuture<'_, Result<bool>> {
        Box::pin(async move {
            let Some(pages) = &mut self.pages else { return Ok(false) };
            let next = pages.get_mut().next().await.transpose();
            let next = next.inspect_err(|_| self.end_with(Records::default()))?;
            let Page { records, report, notes } = next.unwrap_or_default();
            (self.report, self.notes) = (report, notes);
            let Some(page) = records else {
                self.end_with(Records::default());
                return Ok(false);
            };
            self.page = page;
            Ok(true)
        })
    }

    /// The next records; `None` after the last.
    pub(super) async fn next_page(&mut self) -> Result<Option<Records>> {
        Ok(self.turn_page().await?.then(|| std::mem::take(&mut self.page)))
    }

    /// Adds its counts and notes to those of the pipeline around it.
    pub(super) fn add_to(&self, report: &mut Report) {
        report.add_inner(&self.report, &self.notes);
    }

    pub(in crate::client) async fn next(&mut self) -> Result<Option<Value>> {
        loop {
            if let Some(record) = self.page.take() {
                return value_of(record.value).map(Some);
            }
            if !self.turn_page().await? {
                return Ok(None);
            }
        }
    }

    pub(in crate::client) fn skipped(&self) -> SkippedDocuments {
        SkippedDocuments { count: self.report.skipped, first: self.report.first_skipped.clone() }
    }
}

impl<V> PipelineCursor<V> {
    pub(super) fn new(results: Results, read: fn(Value) -> Result<V>) -> PipelineCursor<V> {
        PipelineCursor { results, read }
    }

    /// The next result, `None` after the last.
    ///
    /// # Errors
    ///
    /// As [`crate::client::Cursor::next`], and [`crate::Error::QueryLimit`], which names the step.
    pub async fn next(&mut self) -> Option<Result<V>> {
        let result = self.results.next().await.transpose()?.and_then(self.read);
        Some(result.inspect_err(|_| self.results.end_with(Records::default())))
    }

    /// All results that are left.
    ///
    /// # Errors
    ///
    /// As [`PipelineCursor::next`].
    pub async fn try_collect<C: FromIterator<V>>(mut self) -> Result<C> {
        let mut values = Vec::new();
        while let Some(value) = self.next().await {
            values.push(value?);
        }
        Ok(values.into_iter().collect())
    }

    /// The results that are left, as a stream. It ends after an error.
    pub fn into_stream(self) -> ResultStream<V>
    where
        V: Send + 'static,
    {
        let next = |mut cursor: Self| async move { cursor.next().await.map(|next| (next, cursor)) };
        unfold(self, next).boxed()
    }

    /// How old the documents of its first step may have been. Zero, except with
    /// [`crate::Database::stale_ok`].
    pub fn age(&self) -> Duration {
        self.results.age
    }

    /// The results that [`crate::Database::skip_errors`] has left out; complete after the last
    /// result. One that comes from no document is named by the beginning of its JSON.
    pub fn skipped(&self) -> SkippedDocuments {
        self.results.skipped()
    }

    /// After the last result, what reading its files has shown, such as the delimiter of a table.
    pub fn notes(&self) -> &[String] {
        &self.results.notes
    }
}
