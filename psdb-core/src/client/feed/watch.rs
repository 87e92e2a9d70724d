//! Follows a feed: from now, from a token, from a time, or from a snapshot.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};

use super::merge::Merge;
use super::place::Place;
use super::source::{Source, States, moment_lost};
use super::token::Token;
use super::{Event, EventKind, FeedBatch, FeedPlace};
use crate::client::{Cursor, Database, Document};
use crate::protocol::{ReadFilter, SkippedDocuments, Wanted};
use crate::query::{Arguments, Lambda, Purpose};
use crate::sorted::SortedSet;
use crate::types::{Error, Feature, GroupId, Result, ShardId, Timestamp};

/// A piece of a snapshot ends with the document with which it has this many bytes.
const PIECE_BYTES: usize = 256 << 10;

/// A feed about to be followed; await it.
#[must_use = "a feed begins when this is awaited"]
pub struct Watch {
    database: Database,
    filter: Option<Lambda>,
    is_strict: bool,
    is_live: bool,
    start: Start,
}

enum Start {
    Now,
    After(String),
    Since(Timestamp),
    Snapshot,
}

/// The changes of a database, as a [`Stream`] without an end.
///
/// After an error for which [`Error::is_retryable`] is true, it goes on where it was. It ends after
/// any other error, and after an error inside its snapshot.
pub struct Feed {
    batches: BoxStream<'static, (Result<FeedBatch>, SkippedDocuments)>,
    token: Option<Token>,
    skipped: SkippedDocuments,
}

/// What a feed reads from.
struct Reader {
    /// The documents that come first, and their time.
    snapshot: Option<(Cursor<Document>, Timestamp)>,
    merge: Merge,
}

impl<T> Database<T> {
    /// Follows the changes of this database. Add options such as [`Watch::after`], then await it.
    ///
    /// A transaction arrives whole. The changes of one document arrive in order, once. Independent
    /// writes on different shards arrive in any order.
    ///
    /// # Errors
    ///
    /// Awaiting it returns [`Error::FeedOff`], [`Error::FeedGap`], [`Error::InvalidFeedToken`],
    /// [`Error::InvalidQuery`], [`Error::DatabaseNotFound`] or [`Error::Unavailable`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use psdb_core::client::{EventKind, Retention};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let orders = Cluster::memory().await?.client().create_database("orders").await?;
    /// orders.enable_feed(Retention::default()).await?;
    /// let mut feed = orders.watch().await?;
    /// orders.insert_one(&json!({"item": "lamp"})).await?;
    /// let batch = feed.next().await.expect("a feed has no end")?;
    /// assert_eq!(batch.events[0].kind, EventKind::Insert);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn watch(&self) -> Watch {
        let database = self.untyped();
        Watch { database, filter: None, is_strict: false, is_live: false, start: Start::Now }
    }

    /// Follows a query: first the documents that match, then those that enter, change and leave.
    ///
    /// # Errors
    ///
    /// As [`Database::watch`].
    pub fn live(&self, filter: impl Into<Lambda>) -> Watch {
        Watch { is_live: true, ..self.watch().filter(filter).snapshot() }
    }

    /// The token of this moment: after each write that is acknowledged, and before each that begins
    /// later. Take it before a risky step, for [`Database::undo_from`], [`Database::copy_as_of`] or
    /// [`Watch::after`].
    ///
    /// # Errors
    ///
    /// [`Error::FeedOff`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub fn feed_token(&self) -> BoxFuture<'static, Result<String>> {
        token_of_now(self.untyped())
    }
}

impl Watch {
    /// Keeps the events in which a lambda matches the document before or after. The shards run it.
    pub fn filter(self, filter: impl Into<Lambda>) -> Watch {
        Watch { filter: Some(filter.into()), ..self }
    }

    /// Ends with [`Error::LambdaRaised`] if the filter raises. Otherwise that counts as no match.
    pub fn strict(self) -> Watch {
        Watch { is_strict: true, ..self }
    }

    /// Begins after a token of this database, from any client and with any filter. The token of a
    /// live query or a snapshot keeps the value of `now`.
    pub fn after(self, token: impl Into<String>) -> Watch {
        Watch { start: Start::After(token.into()), ..self }
    }

    /// Begins with the changes of a past time.
    pub fn since(self, time: Timestamp) -> Watch {
        Watch { start: Start::Since(time), ..self }
    }

    /// Begins after a token, or with all changes of the millisecond of a time.
    pub fn starting_at(self, place: FeedPlace) -> Watch {
        match place.into_place() {
            Place::Token(token) => self.after(token),
            Place::Whole(time)
            | Place::During(time)
            | Place::StartOf(time)
            | Place::Ago(time, _) => self.since(time),
        }
    }

    /// Begins with the present documents, and goes on exactly after their snapshot.
    pub fn snapshot(self) -> Watch {
        Watch { start: Start::Snapshot, ..self }
    }

    async fn run(mut self) -> Result<Feed> {
        let resumed = match &self.start {
            Start::After(token) => Some(Token::from_text(token)?),
            _ => None,
        };
        let now = resumed.as_ref().and_then(|token| token.now);
        let now = now.unwrap_or_else(|| self.database.router().env().now());
        let wanted = self.compile(now)?;
        let keeps_now = self.keeps_now(&wanted).await?;
        let mut reader = match resumed {
            Some(token) => self.resume(token, &wanted).await?,
            None => self.begin(wanted).await?,
        };
        if keeps_now {
            reader.merge.token.now = Some(now);
        }

        let token = reader.snapshot.is_none().then(|| reader.merge.token.clone());
        let batches = stream::unfold(Some(Box::new(reader)), |reader| async move {
            let mut reader = reader?;
            let batch = reader.next().await;
            let is_final = |error: &Error| !error.is_retryable() || reader.snapshot.is_some();
            let goes_on = !batch.as_ref().is_err_and(is_final);
            Some(((batch, reader.merge.skipped.clone()), goes_on.then_some(reader)))
        });
        Ok(Feed { batches: batches.fuse().boxed(), token, skipped: SkippedDocuments::default() })
    }

    fn compile(&mut self, now: Timestamp) -> Result<Wanted> {
        let Some(filter) = self.filter.take() else { return Ok(Wanted::All) };
        let router = self.database.router();
        let mut arguments = Arguments::default();
        let text = arguments.take(Purpose::Filter, filter);
        let texts = [Some(text.as_str()), None, None];
        let bindings = arguments.check(router.programs(), texts, now)?;
        Ok(Wanted::Matching(ReadFilter { text, bindings, strict: self.is_strict }))
    }

    /// Whether its tokens get the value of `now`. An older node could not read them.
    async fn keeps_now(&self, wanted: &Wanted) -> Result<bool> {
        let uses_now = matches!(wanted, Wanted::Matching(filter) if filter.bindings.uses_now());
        if !uses_now || !(self.is_live || matches!(self.start, Start::Snapshot)) {
            return Ok(false);
        }
        let router = self.database.router();
        let deadline = router.deadline(self.database.timeout());
        router.supports(GroupId::METADATA, Feature::TokensWithNow, deadline).await
    }

    async fn begin(&self, wanted: Wanted) -> Result<Reader> {
        let (mut source, states, cluster_snapshot) = Source::at_moment(&self.database).await?;
        let mut token = source.end_of(&states);
        let now = self.database.router().env().now();
        if let Start::Since(time) = self.start {
            let time = outside_clearings(&states, time);
            token.stamps = source.locate(&states, time).await?;
            token.since = Some((time, states.values().map(|state| state.last().count).collect()));
        }

        let mut snapshot = None;
        if let Start::Snapshot = self.start {
            let documents = cluster_snapshot.database(self.database.name());
            let find = match &wanted {
                Wanted::Matching(it) => {
                    documents.find(it.bindings.lambda(Purpose::Filter, &it.text))
                }
                _ => documents.find_all(),
            };
            let mut find = if self.is_strict { find.strict() } else { find };
            find.is_feed_snapshot = true;
            snapshot = Some((find.await.map_err(moment_lost)?.without_rerun(), now));
        }

        source.wanted = wanted;
        source.is_live = self.is_live;
        let shards: Vec<ShardId> = states.into_keys().collect();
        let merge = Merge::start(source.clone(), &shards, token).await;
        Ok(Reader { snapshot, merge: merge.map_err(|error| source.named(error))? })
    }

    async fn resume(&self, token: Token, wanted: &Wanted) -> Result<Reader> {
        let (database, token) = (&self.database, &token);
        database.check_feeds()?;
        token.check_name(database.name())?;
        let deadline = database.router().deadline(database.timeout());
        let merge = database.router().with_route(database.name(), deadline, |route| async move {
            let mut source = Source::new(database, route.info.id, token.feed);
            source.wanted = wanted.clone();
            source.is_live = self.is_live;
            let shards: SortedSet<ShardId> = route.info.shards.iter().copied().collect();
            let shards: Vec<ShardId> = shards.iter().copied().collect();
            match Merge::start(source.clone(), &shards, token.clone()).await {
                Err(off @ Error::FeedOff { .. }) => Err(source.named(off)),
                started => started,
            }
        });
        Ok(Reader { snapshot: None, merge: merge.await? })
    }
}

impl IntoFuture for Watch {
    type Output = Result<Feed>;
    type IntoFuture = BoxFuture<'static, Result<Feed>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Reader {
    async fn next(&mut self) -> Result<FeedBatch> {
        let Some((cursor, time)) = &mut self.snapshot else { return self.merge.next().await };
        let documents = Box::pin(next_piece(cursor)).await?;
        if documents.is_empty() {
            let events = vec![Event::bare(EventKind::Ready, *time)];
            self.merge.skipped.add(cursor.skipped());
            self.snapshot = None;
            return Ok(FeedBatch { events, token: Some(self.merge.token.clone()) });
        }

        let event = |document: Document| Event {
            id: Some(document.id().clone()),
            after: Some(document),
            ..Event::bare(EventKind::Snapshot, *time)
        };
        Ok(FeedBatch { events: documents.into_iter().map(event).collect(), token: None })
    }
}

#[inline(never)]
fn token_of_now(database: Database) -> BoxFuture<'static, Result<String>> {
    Box::pin(async move {
        let (source, states, _) = Source::at_moment(&database).await?;
        Ok(source.end_of(&states).to_text())
    })
}

/// `time`, or the beginning of a clearing that only some shards had done then.
fn outside_clearings(states: &States, mut time: Timestamp) -> Timestamp {
    let all = || states.values().flat_map(|state| &state.clearings).copied();
    loop {
        let open = all().filter(|(_, done)| *done >= time).map(|(token, _)| token).min();
        match all().filter(|(token, _)| Some(*token) == open).map(|(_, done)| done).min() {
            Some(begun) if begun < time => time = begun,
            _ => return time,
        }
    }
}

/// The next documents of a snapshot; none at its end.
pub(super) async fn next_piece(cursor: &mut Cursor<Document>) -> Result<Vec<Document>> {
    let mut documents = Vec::new();
    let mut bytes = 0;
    while bytes < PIECE_BYTES
        && let Some(document) = cursor.next().await.transpose()?
    {
        bytes += document.encoded().bytes().len();
        documents.push(document);
    }
    Ok(documents)
}

impl Feed {
    /// Waits for the next batch. If the future is dropped, no batch is lost.
    pub async fn next(&mut self) -> Option<Result<FeedBatch>> {
        StreamExt::next(self).await
    }

    /// The place after the last batch, or of the start; `None` until a snapshot is complete.
    pub fn token(&self) -> Option<String> {
        self.token.as_ref().map(Token::to_text)
    }

    /// The changes and documents on which the filter has raised so far.
    pub fn skipped(&self) -> SkippedDocuments {
        self.skipped.clone()
    }
}

impl Stream for Feed {
    type Item = Result<FeedBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Some((batch, skipped)) = ready!(self.batches.poll_next_unpin(context)) else {
            return Poll::Ready(None);
        };
        self.skipped = skipped;
        if let Ok(batch) = &batch {
            self.token.clone_from(&batch.token);
        }
        Poll::Ready(Some(batch))
    }
}

impl std::fmt::Debug for Feed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Feed").field("token", &self.token()).finish_non_exhaustive()
    }
}
