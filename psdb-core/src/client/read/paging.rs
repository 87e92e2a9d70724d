//! Queries that are read page by page. No node keeps any state between two pages.
//!
//! Each page comes with a token for the next one ([`super::page_token`]), which any client can send
//! to any node of the cluster. Results are in the order of the query. So a document that does not
//! change is on exactly one page. If its sort key changes between two pages, it may be on both or
//! on none.
//!
//! ```text
//! find(..).page_size(100) ─► 100 results, token ─► .page(token) ─► 100 results, token ─► ...
//! ```
//!
//! **Not supported:** the same state of the documents for all pages. Use a
//! [`crate::client::Cursor`] for it.

use std::future::{Future, IntoFuture};
use std::pin::Pin;

use super::cursor::{Item, Merge};
use super::find::{Find, Select};
use super::page_token::{LIFETIME, PageToken, fingerprint};
use crate::client::document::{Document, FromDocument};
use crate::protocol::{After, Query, SkippedDocuments};
use crate::query::search::ScoredWords;
use crate::query::{Bindings, Program, Purpose, QuerySpec, compile_query, query_may_score};
use crate::transport::BoxFuture;
use crate::types::{Error, PlantedBug, Result, Timestamp, Value, is_planted};

/// The most bytes of results on one page. A page that reaches this ends early.
const PAGE_BYTES: usize = 16 << 20;

/// One page of a query's results.
#[derive(Clone, Debug, PartialEq)]
pub struct ResultPage<T> {
    /// The results, in the query's order. There may be fewer than requested, or none, even if more
    /// pages follow.
    pub results: Vec<T>,
    /// The token for the next page ([`FindPage::page`]); `None` on the last page. It is valid for
    /// an hour.
    pub next_token: Option<String>,
    /// The documents that [`crate::Database::skip_errors`] has left out while this page was read.
    /// Those behind its end count again on a later page.
    pub skipped: SkippedDocuments,
}

/// A request for one page of a query's results, which are read as `U`; await it for its
/// [`ResultPage`].
#[must_use = "a page is read when this is awaited"]
pub struct FindPage<T = Document, U = T> {
    find: Find<T>,
    size: u64,
    token: Option<String>,
    result: fn(Item) -> Result<U>,
}

impl<T> ResultPage<T> {
    /// The same page with each result converted by `make`.
    pub fn map<U>(self, make: impl FnMut(T) -> U) -> ResultPage<U> {
        let results = self.results.into_iter().map(make).collect();
        ResultPage { results, next_token: self.next_token, skipped: self.skipped }
    }
}

impl<T: FromDocument> Find<T> {
    /// Reads one page of at most this number of results, instead of all results. It is the first
    /// page; [`FindPage::page`] selects a later one.
    ///
    /// Without a sort, or if an index has its order, a page costs as much as its own results. With
    /// any other sort, each page reads all documents that the filter matches.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let users = cluster.client().create_database("users").await?;
    /// users.insert_many((0..5).map(|n| json!({"n": n}))).await?;
    /// let query = || users.find_all().sort("lambda d: d['n']").page_size(2);
    /// let mut page = query().await?;
    /// let mut sizes = vec![page.results.len()];
    /// while let Some(token) = page.next_token {
    ///     page = query().page(token).await?;
    ///     sizes.push(page.results.len());
    /// }
    /// assert_eq!(sizes, [2, 2, 1]);
    /// assert!(query().page("made up").await.is_err());
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn page_size(self, results: u64) -> FindPage<T> {
        let result = |item: Item| T::from_document(item.into_document()?);
        FindPage { find: self, size: results, token: None, result }
    }
}

impl Select {
    /// Reads one page of values instead of all, as [`Find::page_size`] does.
    pub fn page_size(self, results: u64) -> FindPage<Document, Value> {
        FindPage { find: self.find, size: results, token: None, result: Item::into_value }
    }
}

impl<T: FromDocument, U> FindPage<T, U> {
    /// Selects the page after the one that had this token. The query must be the same; only the
    /// size of the page may differ.
    ///
    /// Awaiting it returns [`Error::InvalidPageToken`] with the reason if the token has expired, is
    /// from another query or database, or was not made by this cluster.
    pub fn page(self, token: impl Into<String>) -> Self {
        self.after(Some(token.into()))
    }

    /// As [`FindPage::page`] with a token; without one this selects the first page.
    pub fn after(mut self, token: Option<String>) -> Self {
        self.token = token;
        self
    }

    async fn read(self) -> Result<ResultPage<U>> {
        let page = read_items(self.find.untyped(), self.size, self.token).await?;
        let ResultPage { results, next_token, skipped } = page;
        let results = results.into_iter().map(self.result).collect::<Result<_>>()?;
        Ok(ResultPage { results, next_token, skipped })
    }
}

impl<T: FromDocument + Send + 'static, U: Send + 'static> IntoFuture for FindPage<T, U> {
    type Output = Result<ResultPage<U>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.read())
    }
}

#[inline(never)]
fn read_items(
    mut find: Find<Document>,
    size: u64,
    token: Option<String>,
) -> BoxFuture<'static, Result<ResultPage<Item>>> {
    Box::pin(async move {
        if size == 0 {
            return Err(Error::InvalidRequest {
                reason: "a page of 0 results; ask for 1 or more".into(),
            });
        }

        let (router, mut sent) = (find.database.router().clone(), find.spec.clone());
        if query_may_score(&sent) {
            sent.parameters.set_statistics(Value::Null);
        }
        let programs = compile_query(&mut sent, router.programs(), router.env().now())?;
        if programs[Purpose::Key as usize].as_ref().is_some_and(Program::is_approximate) {
            let reason = "a sort with candidates=N has no pages, since each could have other \
                          candidates; use a limit";
            return Err(Error::InvalidRequest { reason: reason.into() });
        }
        let bindings = Bindings::of(&programs);
        let has_scores = !ScoredWords::of(programs.iter().flatten())?.is_empty();
        let mut now = bindings.uses_now().then(|| router.env().now());
        let deadline = router.deadline(find.database.timeout());
        let key = router.page_key(deadline).await?;
        let name = find.database.name().to_owned();
        let database = router.route(&name, deadline).await?.first_id;

        // Begin after the last result of the page before.
        let QuerySpec { skip, limit, .. } = find.spec;
        let query = fingerprint(&Query::of(sent), &bindings, skip, limit);
        let (mut after, mut left, mut statistics) = (None, limit, None);
        if let Some(text) = &token {
            let token = PageToken::open(text, &key, router.env().now(), database, query)?;
            (after, find.spec.skip, left) = (Some(token.after), 0, token.left);
            now = token.now;
            statistics = token.statistics.filter(|_| !is_planted(PlantedBug::StatisticsPerPage));
        }
        if let Some(now) = now {
            find.spec.parameters.set_now(now);
        }
        match &statistics {
            Some(weights) => find.spec.parameters.set_statistics(weights.clone()),
            None if has_scores => statistics = Some(find.fetch_statistics().await?),
            None => {}
        }

        // Request one more result, to know whether there is a next page.
        let wanted = left.map_or(size, |left| left.min(size));
        find.spec.limit = Some(wanted.saturating_add(1));
        let mut merge = find.merge(after, true).await?;
        let (items, more) = take_page(&mut merge, wanted).await?;
        if router.route(&name, deadline).await?.first_id != database {
            // The database was deleted and created again since the token was checked.
            return Err(Error::DatabaseNotFound { name });
        }

        // Make the token for the next page.
        let left = left.map(|left| left.saturating_sub(items.len() as u64));
        let last = items.last().map(|(key, item)| After { key: key.clone(), id: item.id().into() });
        let next_token = match last.filter(|_| more && left != Some(0)) {
            Some(after) => {
                let expires_at = Timestamp(router.env().now().0 + LIFETIME.as_millis() as u64);
                Some(
                    PageToken { expires_at, database, query, after, left, now, statistics }
                        .seal(&key)?,
                )
            }
            None => None,
        };

        let skipped = merge.skipped();
        let results = items.into_iter().map(|(_, item)| item).collect();
        Ok(ResultPage { results, next_token, skipped })
    })
}

/// Results with their sort keys.
type Items = Vec<(Option<Value>, Item)>;

/// Takes `wanted` results, or fewer if they reach [`PAGE_BYTES`]; returns also whether more follow.
async fn take_page(merge: &mut Merge, wanted: u64) -> Result<(Items, bool)> {
    let mut items = Vec::new();
    let mut bytes = 0;
    while let Some((key, item)) = merge.next().await? {
        let size = item.size();
        let full = items.len() as u64 >= wanted || bytes + size > PAGE_BYTES;
        if full && !items.is_empty() {
            merge.end();
            return Ok((items, true));
        }
        if wanted == 0 {
            break;
        }
        bytes += size;
        items.push((key, item));
    }
    Ok((items, false))
}
