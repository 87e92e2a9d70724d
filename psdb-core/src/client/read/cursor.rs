//! The results of a query, merged from all shards of a database.
//!
//! Every shard returns its own results in order, page by page. The cursor always takes the smallest
//! of their next results. It requests the first page of all shards at once. It requests a further
//! page when half of the page before is read, so that it arrives while the other half is read. So a
//! slow reader slows down the shards, and at most one and a half pages of each are in memory.
//!
//! [`Merge`] does this for all kinds of rows. [`Cursor`] returns documents, and [`SelectedCursor`]
//! the values that a query selects.
//!
//! Invariants:
//! 1. Results come in the query's order, ties by `_id`; without an order, by `_id`.
//! 2. An error of any shard ends the cursor: results are never silently partial.
//! 3. A cursor that is dropped before its end stops its query on the shards.
//!
//! A replica may meet a damaged page in the middle of its results. Then the query runs again
//! (`returned`).
//!
//! **Not supported:** resuming after other errors. Pages with tokens can do that (`paging`).

use std::collections::VecDeque;
use std::marker::PhantomData;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::StreamExt as _;
use futures_util::stream::{BoxStream, unfold};

use super::own_writes::OwnWrites;
use super::returned::Returned;
use super::scatter::ShardAnswer;
use crate::client::document::FromDocument;
use crate::client::route::query_handle::QueryHandle;
use crate::client::route::router::Router;
use crate::codec::{EncodedDocument, frame};
use crate::env::Task;
use crate::protocol::shard_calls::{self, ShardCall as _};
use crate::protocol::{Page, Row, SkippedDocuments};
use crate::query::{BriefAnswer, Found, id_of, value_size};
use crate::transport::BoxFuture;
use crate::types::{Address, DocumentId, Error, Outcome, Result, ShardId, Value};

/// One result.
pub(crate) enum Item {
    Document(EncodedDocument),
    Selected(DocumentId, Value),
}

impl Item {
    /// The result of a query without `select`.
    pub(crate) fn into_document(self) -> Result<EncodedDocument> {
        match self {
            Item::Document(document) => Ok(document),
            Item::Selected(..) => Err(Error::unexpected_response("a shard")),
        }
    }

    /// The result of a query with `select`.
    pub(crate) fn into_value(self) -> Result<Value> {
        match self {
            Item::Selected(_, value) => Ok(value),
            Item::Document(_) => Err(Error::unexpected_response("a shard")),
        }
    }
}

/// One result with its sort key, if the query has an order.
type KeyedItem = (Option<Value>, Item);

/// The rest of one shard's results.
struct ShardResults {
    shard: ShardId,
    /// The replica that has the next pages; `None` if the shard has answered at once.
    at: Option<Address>,
    page: DecodedPage,
    /// The next page, once it was requested.
    next: Option<Task<Result<DecodedPage>>>,
    /// The next page is requested when at most this many results are left.
    prefetch_at: usize,
}

/// One shard's page of results.
#[derive(Default)]
struct DecodedPage {
    results: VecDeque<KeyedItem>,
    /// Names the next page, if there is one.
    cursor: Option<u64>,
    skipped: SkippedDocuments,
}

/// The merged results of all shards.
pub(crate) struct Merge {
    router: Arc<Router>,
    timeout: Duration,
    /// `None` when no shard works for the query.
    handle: Option<QueryHandle>,
    descending: bool,
    skip: u64,
    /// How many more results are returned; 0 when the query is over.
    left: u64,
    age: Duration,
    parts: Vec<ShardResults>,
    /// What the transaction has written. Then the last part has the results among these documents,
    /// and those of the shards are left out.
    own: Option<Arc<OwnWrites>>,
    /// `None` if the query cannot meet damage any more, or cannot run again.
    rerun: Option<Box<Rerun>>,
}

/// Starts a query.
pub(crate) type Start = Arc<dyn Fn() -> BoxFuture<'static, Result<Merge>> + Send + Sync>;

/// What a query needs to run again.
struct Rerun {
    start: Start,
    returned: Returned,
    /// The new run, until it has reached the end of `returned`.
    catching_up: Option<Task<Result<Merge>>>,
}

/// Runs a query again, up to the end of the results that were returned before it met `damage`.
async fn catch_up(start: Start, returned: Returned, damage: Error) -> Result<Merge> {
    let mut merge = start().await?;
    let mut again = Returned::default();
    while again.is_behind(&returned) {
        let Some((_, item)) = merge.next().await? else { break };
        item.add_to(&mut again);
    }
    returned.check_rerun(&again, &damage)?;
    Ok(merge)
}

/// Which of the results of the shards are returned, and in which order.
#[derive(Clone, Copy)]
pub(crate) struct Window {
    pub(crate) descending: bool,
    pub(crate) skip: u64,
    pub(crate) limit: Option<u64>,
}

/// The results of a query; read them with [`Cursor::next`] or [`Cursor::try_collect`]. Dropping the
/// cursor stops the query.
pub struct Cursor<T> {
    merge: Merge,
    _type: PhantomData<fn() -> T>,
}

/// The values that a query selects from its documents, in the order of the query. Dropping the
/// cursor stops the query.
pub struct SelectedCursor<V = Value> {
    merge: Merge,
    /// Converts a value into the type of the caller.
    read: fn(Value) -> Result<V>,
}

/// Results as a stream, for the combinators of `futures`.
pub type ResultStream<T> = BoxStream<'static, Result<T>>;

impl<T: FromDocument> Cursor<T> {
    pub(crate) fn new(merge: Merge) -> Cursor<T> {
        Cursor { merge, _type: PhantomData }
    }

    /// The same cursor, which never runs its query again. So it does not keep the
    /// consistent snapshot that it has begun in.
    pub(crate) fn without_rerun(mut self) -> Cursor<T> {
        self.merge.rerun = None;
        self
    }

    /// The next document, `None` after the last.
    ///
    /// # Errors
    ///
    /// [`crate::Error::CursorExpired`] when a worker with further results was restarted, or
    /// needed the room of a cursor that was not read, [`crate::Error::Unavailable`] with the shard
    /// that did not answer, [`crate::Error::DeadlineExceeded`] when the next results took longer
    /// than this client's timeout, [`crate::Error::LambdaRaised`],
    /// [`crate::Error::InvalidDocument`] when a document does not fit `T`.
    pub async fn next(&mut self) -> Option<Result<T>> {
        let next = self.merge.next().await.transpose()?;
        let document = next.and_then(|(_, item)| T::from_document(item.into_document()?));
        Some(document.inspect_err(|_| self.merge.end()))
    }

    /// All documents that are left.
    ///
    /// # Errors
    ///
    /// As [`Cursor::next`].
    pub async fn try_collect<C: FromIterator<T>>(mut self) -> Result<C> {
        let mut documents = Vec::with_capacity(self.merge.at_hand());
        while let Some(document) = self.next().await {
            documents.push(document?);
        }
        Ok(documents.into_iter().collect())
    }

    /// The documents that are left, as a stream. It ends after an error.
    ///
    /// # Examples
    ///
    /// ```
    /// use futures_util::TryStreamExt as _;
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_many([json!({"age": 36}), json!({"age": 17})]).await?;
    /// let ages = users.find_all().await?.into_stream().map_ok(|user| user.get("age"));
    /// assert_eq!(ages.try_collect::<Vec<_>>().await?.len(), 2);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn into_stream(self) -> ResultStream<T>
    where
        T: Send + 'static,
    {
        let next = |mut cursor: Self| async move { cursor.next().await.map(|next| (next, cursor)) };
        unfold(self, next).boxed()
    }

    /// How old the results may have been when the query began. Zero, except with
    /// [`crate::client::Database::stale_ok`].
    pub fn age(&self) -> Duration {
        self.merge.age
    }

    /// The documents that [`crate::Database::skip_errors`] has left out so far.
    pub fn skipped(&self) -> SkippedDocuments {
        self.merge.skipped()
    }
}

impl<V> SelectedCursor<V> {
    pub(crate) fn new(merge: Merge, read: fn(Value) -> Result<V>) -> SelectedCursor<V> {
        SelectedCursor { merge, read }
    }

    /// The next value, `None` after the last.
    ///
    /// # Errors
    ///
    /// As [`Cursor::next`].
    pub async fn next(&mut self) -> Option<Result<V>> {
        let next = self.merge.next().await.transpose()?;
        let value = next.and_then(|(_, item)| (self.read)(item.into_value()?));
        Some(value.inspect_err(|_| self.merge.end()))
    }

    /// All values that are left.
    ///
    /// # Errors
    ///
    /// As [`Cursor::next`].
    pub async fn try_collect<C: FromIterator<V>>(mut self) -> Result<C> {
        let mut values = Vec::with_capacity(self.merge.at_hand());
        while let Some(value) = self.next().await {
            values.push(value?);
        }
        Ok(values.into_iter().collect())
    }

    /// The values that are left, as a stream. It ends after an error.
    pub fn into_stream(self) -> ResultStream<V>
    where
        V: Send + 'static,
    {
        let next = |mut cursor: Self| async move { cursor.next().await.map(|next| (next, cursor)) };
        unfold(self, next).boxed()
    }

    /// How old the results may have been when the query began. Zero, except with
    /// [`crate::client::Database::stale_ok`].
    pub fn age(&self) -> Duration {
        self.merge.age
    }

    /// The documents that [`crate::Database::skip_errors`] has left out so far.
    pub fn skipped(&self) -> SkippedDocuments {
        self.merge.skipped()
    }
}

impl Merge {
    /// A merge without shards. `timeout` is that of each further page.
    pub(crate) fn new(router: Arc<Router>, timeout: Duration, window: Window) -> Merge {
        let Window { descending, skip, limit } = window;
        let left = limit.unwrap_or(u64::MAX);
        let parts = Vec::with_capacity(1);
        let age = Duration::ZERO;
        let (handle, own, rerun) = (None, None, None);
        Merge { router, timeout, handle, descending, skip, left, age, parts, own, rerun }
    }

    /// Makes the query run again if a further page meets damage. `start` is only called then.
    pub(crate) fn rerun_with(&mut self, start: impl FnOnce() -> Start) {
        if self.parts.iter().any(|part| part.page.cursor.is_some()) {
            let returned = Returned::default();
            self.rerun = Some(Box::new(Rerun { start: start(), returned, catching_up: None }));
        }
    }

    /// Adds all results of a shard. With `copies`, they keep no page of its tree in memory.
    pub(crate) fn add_all(&mut self, shard: ShardId, answer: BriefAnswer, copies: bool) {
        let item = |Found { key, document, selected }| match selected {
            Some(value) => (key, Item::Selected(id_of(&document).into(), value)),
            None if copies => (key, Item::Document(document.into_detached())),
            None => (key, Item::Document(document)),
        };
        let results = answer.found.into_iter().map(item).collect();
        let page =
            DecodedPage { results, cursor: None, skipped: SkippedDocuments::of(answer.skipped) };
        self.parts.push(ShardResults { shard, at: None, page, next: None, prefetch_at: 0 });
    }

    /// Adds the results among the documents that the transaction has written. Call this last.
    pub(crate) fn add_own(&mut self, answer: BriefAnswer, own: Arc<OwnWrites>) {
        self.add_all(ShardId::default(), answer, false);
        self.own = Some(own);
    }

    /// Adds the first pages of all shards, which work for the query `handle`.
    pub(crate) fn begin(
        &mut self,
        handle: QueryHandle,
        answers: Vec<ShardAnswer<Page>>,
    ) -> Result<()> {
        for ShardAnswer { shard, response: page, age, at } in answers {
            let (at, empty) = (Some(at), DecodedPage::default());
            let mut part = ShardResults { shard, at, page: empty, next: None, prefetch_at: 0 };
            part.set_page(DecodedPage::new(page, &self.router)?, &handle, &self.router);
            self.parts.push(part);
            self.age = self.age.max(age);
        }
        self.handle = Some(handle);
        Ok(())
    }

    /// The next row with its sort key. The query ends after the last row and after an error.
    pub(crate) async fn next(&mut self) -> Result<Option<KeyedItem>> {
        std::future::poll_fn(|context| self.poll_next(context)).await
    }

    /// Not an `async fn`, which every application would compile again. A box for each result would
    /// cost time.
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<KeyedItem>>> {
        let next = loop {
            let next = match ready!(self.poll_rerun(context)) {
                Ok(()) => ready!(self.advance(context)),
                Err(error) => Err(error),
            };
            let Some(rerun) = &mut self.rerun else { break next };
            match next {
                Err(damage @ Error::Corrupt { .. }) if rerun.returned.begin_rerun() => {
                    let again = catch_up(rerun.start.clone(), rerun.returned.clone(), damage);
                    rerun.catching_up = Some(self.router.env().spawn(again));
                }
                Ok(Some(next)) => {
                    next.1.add_to(&mut rerun.returned);
                    break Ok(Some(next));
                }
                next => break next,
            }
        };
        if !matches!(next, Ok(Some(_))) {
            self.end();
        }
        Poll::Ready(next)
    }

    /// Continues with the new run, if there is one, when it has caught up.
    fn poll_rerun(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        let Some(rerun) = &mut self.rerun else { return Poll::Ready(Ok(())) };
        let Some(task) = &mut rerun.catching_up else { return Poll::Ready(Ok(())) };
        let caught_up = ready!(task.poll_unpin(context));
        rerun.catching_up = None;

        let merge = caught_up.map_err(|stopped| Error::Internal {
            reason: format!("running a query again was stopped: {stopped}"),
            outcome: Outcome::NotApplied,
        })??;
        *self = Merge { rerun: self.rerun.take(), ..merge };
        Poll::Ready(Ok(()))
    }

    /// About how many results follow without a further page.
    fn at_hand(&self) -> usize {
        let results: usize = self.parts.iter().map(|part| part.page.results.len()).sum();
        (results as u64).saturating_sub(self.skip).min(self.left) as usize
    }

    pub(crate) fn skipped(&self) -> SkippedDocuments {
        merge_skipped(self.parts.iter().map(|part| part.page.skipped.clone()))
    }

    /// Stops the query on all shards.
    pub(crate) fn end(&mut self) {
        self.handle = None;
        self.rerun = None;
        self.left = 0;
    }

    fn advance(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<KeyedItem>>> {
        while self.left > 0 {
            ready!(self.refill(context))?;
            let Some((part, next)) = self.take_smallest() else { break };
            let is_replaced = |own: &Arc<OwnWrites>| own.after.knows(next.1.id());
            if part + 1 < self.parts.len() && self.own.as_ref().is_some_and(is_replaced) {
                continue;
            }
            if self.skip > 0 {
                self.skip -= 1;
                continue;
            }
            self.left -= 1;
            return Poll::Ready(Ok(Some(next)));
        }
        Poll::Ready(Ok(None))
    }

    /// Waits until the next result of every shard is here, unless the shard has no more. Requests
    /// further pages in time.
    fn refill(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        let Some(handle) = &self.handle else { return Poll::Ready(Ok(())) };
        for part in &mut self.parts {
            while part.page.results.len() <= part.prefetch_at
                && let (Some(cursor), Some(at)) = (part.page.cursor, &part.at)
            {
                let next = part.next.get_or_insert_with(|| {
                    fetch(&self.router, (part.shard, at), (handle.number(), cursor), self.timeout)
                });
                if !part.page.results.is_empty() {
                    break;
                }

                let page = ready!(next.poll_unpin(context)).map_err(|stopped| Error::Internal {
                    reason: format!("reading on in shard {} was stopped: {stopped}", part.shard),
                    outcome: Outcome::NotApplied,
                })?;
                part.set_page(page?, handle, &self.router);
            }
        }
        Poll::Ready(Ok(()))
    }

    /// The next result, and the position of its part.
    fn take_smallest(&mut self) -> Option<(usize, KeyedItem)> {
        let descending = self.descending;
        let with_results = self.parts.iter_mut().enumerate();
        let with_results = with_results.filter(|(_, part)| !part.page.results.is_empty());
        let smallest = with_results.min_by(|(_, a), (_, b)| {
            let (key_a, a) = &a.page.results[0];
            let (key_b, b) = &b.page.results[0];
            let by_key = match (key_a, key_b) {
                (Some(a), Some(b)) => a.total_cmp(b),
                _ => std::cmp::Ordering::Equal,
            };
            let by_key = if descending { by_key.reverse() } else { by_key };
            by_key.then_with(|| a.id().cmp(b.id()))
        });
        let (at, part) = smallest?;
        Some((at, part.page.results.pop_front()?))
    }
}

/// Requests the next page of a query from the replica that has it.
fn fetch(
    router: &Arc<Router>,
    (shard, at): (ShardId, &Address),
    place: (u64, u64),
    timeout: Duration,
) -> Task<Result<DecodedPage>> {
    let deadline = router.deadline(timeout);
    let router = router.clone();
    let at = at.clone();
    router.clone().env().spawn(async move {
        let message = router.ask_next_page(shard, &at, place, deadline).await?;
        DecodedPage::new(shard_calls::Find::response(shard, message)?, &router)
    })
}

impl ShardResults {
    fn set_page(&mut self, page: DecodedPage, handle: &QueryHandle, router: &Router) {
        if page.cursor.is_none() {
            handle.ended(self.shard);
        }

        // If queries run on the threads that serve all requests, prefetching a page of every shard
        // could block all these threads.
        let reads_ahead = !router.env().blocks_inline();
        self.prefetch_at = if reads_ahead { page.results.len() / 2 } else { 0 };
        (self.page, self.next) = (page, None);
    }
}

impl DecodedPage {
    fn new(page: Page, router: &Router) -> Result<DecodedPage> {
        let item = |(key, row)| {
            let item = match row {
                Row::Document(bytes) => Item::Document(router.received(bytes)?),
                Row::Selected(id, value) => Item::Selected(id, value),
            };
            Ok((key, item))
        };
        let results = page.rows.into_iter().map(item).collect::<Result<_>>()?;
        Ok(DecodedPage { results, cursor: page.cursor, skipped: page.skipped })
    }
}

impl Item {
    fn add_to(&self, returned: &mut Returned) {
        match self {
            Item::Document(document) => returned.add(document.bytes()),
            Item::Selected(id, value) => returned.add(&frame::encode(&(id, value))),
        }
    }

    /// The approximate size in bytes.
    pub(crate) fn size(&self) -> usize {
        match self {
            Item::Document(document) => document.bytes().len(),
            Item::Selected(_, value) => usize::try_from(value_size(value)).unwrap_or(usize::MAX),
        }
    }

    pub(crate) fn id(&self) -> &str {
        match self {
            Item::Document(document) => id_of(document),
            Item::Selected(id, _) => id.as_str(),
        }
    }
}

/// Adds up the skipped documents of several shards; of their first ones, the smallest `_id` stays.
pub(crate) fn merge_skipped(parts: impl Iterator<Item = SkippedDocuments>) -> SkippedDocuments {
    let mut sum = SkippedDocuments::default();
    parts.for_each(|part| sum.add(part));
    sum
}
