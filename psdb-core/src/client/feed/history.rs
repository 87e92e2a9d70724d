//! The changes of one document. Its shard searches all its records for them.

use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::BoxFuture;
use futures_util::{Stream, StreamExt, TryStreamExt as _, stream};

use super::source::{FeedSource, Span};
use super::{Event, EventKind};
use crate::client::{Database, ResultStream};
use crate::types::{DocumentId, Error, Result, Timestamp, validate_document_id};

/// How often a search begins, if the retention drops its first records meanwhile.
const ATTEMPTS: usize = 5;

/// The changes of one document, the oldest first.
pub struct History {
    events: ResultStream<Event>,
    since: Timestamp,
}

impl<T> Database<T> {
    /// The changes of a document that the feed has, also of a deleted one; linearizable.
    ///
    /// # Errors
    ///
    /// [`Error::FeedOff`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn history(&self, id: &DocumentId) -> Result<History> {
        History::open(&self.untyped(), id).await
    }
}

impl History {
    #[inline(never)]
    fn open<'a>(database: &'a Database, id: &'a DocumentId) -> BoxFuture<'a, Result<History>> {
        Box::pin(async move {
            validate_document_id(id.as_str())?;
            for _ in 1..ATTEMPTS {
                match History::attempt(database, id).await {
                    Err(Error::FeedGap { .. }) => {}
                    opened => return opened,
                }
            }
            History::attempt(database, id).await
        })
    }

    async fn attempt(database: &Database, id: &DocumentId) -> Result<History> {
        let (source, states) = FeedSource::open(database, Some(id)).await?;
        let (shard, state) = states.into_iter().next().expect("a document has a shard");
        let mut span = Span { shard, after: state.floor, last: state.last() };
        let first = span.next(&source).await?;
        let rest = stream::try_unfold((source, span), |(source, mut span)| async move {
            Ok::<_, Error>(span.next(&source).await?.map(|events| (events, (source, span))))
        });

        // A clearing is left out if the document is known to be absent before it.
        let mut may_exist = true;
        let pages = stream::iter(first.map(Ok)).chain(rest).map_ok(move |mut events| {
            events.retain(|event| {
                std::mem::replace(&mut may_exist, event.after.is_some())
                    || event.kind != EventKind::Clear
            });
            stream::iter(events.into_iter().map(Ok))
        });
        Ok(History { events: pages.try_flatten().fuse().boxed(), since: state.since })
    }

    /// The next change.
    pub async fn next(&mut self) -> Option<Result<Event>> {
        self.events.next().await
    }

    /// All changes that are left.
    ///
    /// # Errors
    ///
    /// As [`Database::history`], and [`Error::FeedGap`] if the retention drops them meanwhile.
    pub async fn try_collect(self) -> Result<Vec<Event>> {
        self.events.try_collect().await
    }

    /// It has all changes from this time on.
    pub fn since(&self) -> Timestamp {
        self.since
    }
}

impl Stream for History {
    type Item = Result<Event>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.events.poll_next_unpin(context)
    }
}

impl std::fmt::Debug for History {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("History").field("since", &self.since).finish_non_exhaustive()
    }
}
