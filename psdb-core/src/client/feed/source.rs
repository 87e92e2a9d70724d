//! Reads the records of a feed from its shards, and turns them into events.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};

use super::token::Token;
use super::{ChangeId, Event, EventKind};
use crate::client::database::shard_of;
use crate::client::route::map_cache::Route;
use crate::client::route::reader_memory::Reservation;
use crate::client::{Database, Document, FromDocument as _, Snapshot};
use crate::protocol::{
    Cause, Delta, FeedPage, FeedRecord, FeedRequest, FeedState, Stamp, Wanted, next_feed,
    shard_calls,
};
use crate::query::{BoundPrograms, Meter, Purpose, Skipped};
use crate::sorted::{SortedMap, SortedSet};
use crate::types::{DatabaseId, DocumentId, Error, Outcome, Result, ShardId, Timestamp};

/// The pause before another consistent snapshot, while only some shards have done a clearing.
const CLEARING_PAUSE: Duration = Duration::from_millis(50);

/// How far a time may be ahead of all clocks. More is a mistake, such as a missing time zone.
const MAX_AHEAD_MILLIS: u64 = 60_000;

/// The end of a sentence that says why earlier changes cannot be used.
const RESHARDING: &str = "the last resharding, at which history, undo and copies end";

/// The state of a feed on its shards.
pub(super) type States = SortedMap<ShardId, FeedState>;

/// One feed, and what a reader wants of it.
#[derive(Clone)]
pub(super) struct FeedSource {
    pub(super) database: Database,
    pub(super) id: DatabaseId,
    feed: u64,
    pub(super) wanted: Wanted,
    /// Whether events say how a document relates to the filter.
    pub(super) is_live: bool,
}

impl Database {
    /// Refuses a request about the feed that cannot work here.
    pub(super) fn check_feeds(&self) -> Result<()> {
        self.check_name()?;
        self.check_alone("using the change feed")
    }
}

impl FeedSource {
    /// Asks all shards, or only that of one document. Each answers from a snapshot of its own.
    #[inline(never)]
    pub(super) fn open<'a>(
        database: &'a Database,
        only: Option<&'a DocumentId>,
    ) -> BoxFuture<'a, Result<(FeedSource, States)>> {
        Box::pin(async move {
            database.check_feeds()?;
            let router = database.router();
            let deadline = router.deadline(database.timeout());
            let opened = router.with_route(database.name(), deadline, |route| async move {
                let shards = match only {
                    Some(id) => vec![shard_of(&route, id)?],
                    None => route.info.shards.clone(),
                };
                let id = route.info.id;
                let ask = |shard: &ShardId| {
                    router.ask_shard(*shard, shard_calls::FeedState { database: id }, deadline)
                };
                let states = try_join_all(shards.iter().map(ask)).await?;
                FeedSource::of(database, id, shards.into_iter().zip(states).collect())
            });
            let (mut source, states) = opened.await.map_err(Error::not_applied)?;
            source.wanted = only.cloned().map_or(Wanted::All, Wanted::Document);
            Ok((source, states))
        })
    }

    /// Asks all shards in one consistent snapshot, which is inside no transaction and no clearing.
    pub(super) async fn at_moment(database: &Database) -> Result<(FeedSource, States, Snapshot)> {
        database.check_feeds()?;
        let (router, name) = (database.router(), database.name());
        let deadline = router.deadline(database.timeout());
        loop {
            let snapshot = database.client().snapshot_of(vec![name.to_owned()]).await?;
            let info = &snapshot.route(name)?.info;
            let request = shard_calls::FeedState { database: info.id }.into();
            let asking =
                snapshot.cluster_snapshot().ask_all(&info.shards, &request, None, deadline);
            let answers = match FeedSource::in_turn(database, asking).await.map_err(moment_lost) {
                // A replica is gone, and its state too.
                Err(lost) if lost.is_unavailable() && !router.has_passed(deadline) => continue,
                answers => answers?,
            };
            let mut responses = Vec::new();
            for answer in answers {
                responses.push((answer.shard, answer.to::<shard_calls::FeedState>()?.response));
            }
            let (source, states) = FeedSource::of(database, info.id, responses)?;

            let clearings = || states.values().map(|state| state.cleared.token);
            if clearings().min() == clearings().max() {
                return Ok((source, states, snapshot));
            }
            if router.time_left(deadline) <= CLEARING_PAUSE {
                let (what, reason) = (format!("database '{name}'"), "it is being cleared".into());
                return Err(Error::Unavailable { what, reason, outcome: Outcome::NotApplied });
            }
            router.env().sleep(CLEARING_PAUSE).await;
        }
    }

    fn of(
        database: &Database,
        id: DatabaseId,
        responses: Vec<(ShardId, Option<Box<FeedState>>)>,
    ) -> Result<(FeedSource, States)> {
        let off = || Error::FeedOff { database: database.name().into() };
        let mut states = States::new();
        let mut feed = None;
        for (shard, state) in responses {
            // While it is switched off and on again, shards can have different feeds.
            let state = state.filter(|it| *feed.get_or_insert(it.settings.id) == it.settings.id);
            states.insert(shard, *state.ok_or_else(off)?);
        }
        Ok((FeedSource::new(database, id, feed.ok_or_else(off)?), states))
    }

    pub(super) fn new(database: &Database, id: DatabaseId, feed: u64) -> FeedSource {
        FeedSource { database: database.clone(), id, feed, wanted: Wanted::All, is_live: false }
    }

    /// The same reader on one layout of its database, with the shards in the order of a token.
    fn on(&self, layout: &Route, feed: u64) -> (FeedSource, Vec<ShardId>) {
        let shards: SortedSet<ShardId> = layout.info.shards.iter().copied().collect();
        (FeedSource { id: layout.info.id, feed, ..self.clone() }, shards.into_iter().collect())
    }

    /// The same reader on the layout that has the feed of `token`. If none has it, that is the
    /// present one, whose shards refuse the token.
    pub(super) fn at_token(&self, route: &Arc<Route>, token: &Token) -> (FeedSource, Vec<ShardId>) {
        self.on(former_with(route, token.feed).unwrap_or(route), token.feed)
    }

    /// The same reader at the beginning of the feed that follows this one after a resharding.
    pub(super) async fn after_resharding(&self) -> Result<(FeedSource, Vec<ShardId>, Token)> {
        let (router, name) = (self.database.router(), self.database.name());
        let deadline = router.deadline(self.database.timeout());
        let route = match router.known_route(name).filter(|route| route.info.id > self.id) {
            Some(route) => route,
            None => router.fetch_route(name, deadline).await.map_err(Error::not_applied)?,
        };
        let next = route.layouts().skip_while(|layout| layout.info.id != self.id).nth(1);
        let next = next.ok_or_else(Error::feed_replaced)?;
        let (source, shards) = self.on(next, next_feed(self.feed, next.info.id));
        let token = Token::new(name, source.feed, vec![Stamp::default(); shards.len()]);
        Ok((source, shards, token))
    }

    /// The route to its database, if this client knows of a resharding.
    fn resharded_route(&self) -> Option<Arc<Route>> {
        let route = self.database.router().known_route(self.database.name());
        route.filter(|route| !route.former.is_empty())
    }

    /// The refusal of a token of another feed, for a history, an undo or a copy.
    pub(super) fn other_feed(&self, token: &Token) -> Error {
        match self.resharded_route().filter(|route| former_with(route, token.feed).is_some()) {
            Some(_) => Error::FeedGap { reason: format!("the token is from before {RESHARDING}") },
            None => Error::feed_replaced(),
        }
    }

    /// What a refusal adds if the database may have been resharded after the place it is about.
    fn resharding_note(&self, states: &States) -> String {
        let is_whole = states.values().all(|state| state.floor == Stamp::default());
        let note = self.resharded_route().filter(|_| is_whole);
        note.map_or_default(|_| format!(". It begins with {RESHARDING}"))
    }

    /// The place after the last records of these states.
    pub(super) fn end_of(&self, states: &States) -> Token {
        Token::new(self.database.name(), self.feed, states.values().map(FeedState::last).collect())
    }

    pub(super) fn request(&self, stamp: Stamp, wanted: Wanted, wait: Duration) -> FeedRequest {
        let skips_errors = self.database.skips_errors();
        FeedRequest { database: self.id, feed: self.feed, stamp, wanted, wait, skips_errors }
    }

    /// Waits until this reader may take this many bytes.
    pub(super) async fn reserve(&self, bytes: usize) -> Result<Reservation> {
        let router = self.database.router();
        router.reader_memory.reserve(router.env(), bytes, self.database.timeout()).await
    }

    /// Does a part of a reader's start, in turn with those of other readers.
    pub(super) async fn in_turn<T>(database: &Database, work: impl Future<Output = T>) -> T {
        let router = database.router();
        router.reader_starts.in_turn(router.env(), database.timeout(), work).await
    }

    /// The error of a shard, with the name of the database.
    pub(super) fn named(&self, error: Error) -> Error {
        let name = self.database.name().to_owned();
        match error {
            Error::FeedOff { .. } => Error::FeedOff { database: name },
            Error::DatabaseGone { .. } => Error::DatabaseNotFound { name },
            error => error,
        }
    }

    /// Asks a shard, which does not wait for records.
    pub(super) async fn page(
        &self,
        shard: ShardId,
        stamp: Stamp,
        wanted: Wanted,
    ) -> Result<FeedPage> {
        let request = self.request(stamp, wanted, Duration::ZERO);
        let page = self.database.router().feed_page(shard, request, self.database.timeout());
        page.await.map_err(|error| self.named(error))
    }

    /// For each shard, the place before its first record that is not earlier than `time`.
    pub(super) async fn locate(&self, states: &States, time: Timestamp) -> Result<Vec<Stamp>> {
        if let Some(since) = states.values().map(|it| it.since).max().filter(|since| *since > time)
        {
            let note = self.resharding_note(states);
            let reason = format!(
                "it has all changes only from {since} on; use that time or a later one{note}"
            );
            return Err(Error::FeedGap { reason });
        }
        let now = self.database.router().env().now();
        let times =
            states.values().flat_map(|it| it.segments.iter().map(|it| it.1).chain([it.since]));
        if time.0.saturating_sub(times.fold(now, Timestamp::max).0) > MAX_AHEAD_MILLIS {
            let reason = format!(
                "the time is in the future; it is {now}, and a time without an offset is in UTC"
            );
            return Err(Error::InvalidRequest { reason });
        }

        let searches = states.iter().map(|(shard, state)| self.locate_on(*shard, state, time));
        try_join_all(searches.collect::<Vec<_>>()).await
    }

    async fn locate_on(&self, shard: ShardId, state: &FeedState, time: Timestamp) -> Result<Stamp> {
        let mut stamp = state.before(time);
        while stamp < state.last() {
            let page = self.page(shard, stamp, Wanted::Skip(time)).await?;
            stamp = page.end;
            if !page.is_full {
                break;
            }
        }
        Ok(stamp.min(state.last()))
    }

    /// Adds the events of a record that a page has. Fetches the rest of a large one.
    pub(super) async fn unpack(
        &self,
        shard: ShardId,
        (stamp, bytes): &(Stamp, Bytes),
        events: &mut Vec<Event>,
    ) -> Result<()> {
        let record = FeedRecord::read(bytes.clone())?;
        let deltas = match record.missing_bytes {
            0 => record.deltas(&|document| self.database.router().received(document))?,
            _ => Box::pin(self.large_deltas(shard, *stamp, bytes)).await?,
        };
        let first = match &record.cause {
            Cause::Part(shards) => shards.first().copied(),
            _ => None,
        };
        let change = Some(ChangeId { shard: first.unwrap_or(shard), stamp: *stamp });
        if let Cause::Clear(_) = record.cause {
            events.push(Event { change, ..Event::bare(EventKind::Clear, record.time) });
        }

        for Delta { documents: [before, after], misses } in deltas {
            let kind = match (&before, &after, misses) {
                (.., [true, _]) if self.is_live => EventKind::Enter,
                (.., [_, true]) if self.is_live => EventKind::Leave,
                _ if self.is_live => EventKind::Change,
                (None, ..) => EventKind::Insert,
                (_, Some(_), _) => EventKind::Update,
                _ if record.cause == Cause::Expiry => EventKind::Expire,
                _ => EventKind::Delete,
            };
            let before = before.map(Document::from_document).transpose()?;
            let after = after.map(Document::from_document).transpose()?;
            let id = after.as_ref().or(before.as_ref()).map(|document| document.id().clone());
            if !matches!(&self.wanted, Wanted::Document(only) if Some(only) != id.as_ref()) {
                events.push(Event {
                    kind,
                    id,
                    before,
                    after,
                    time: record.time,
                    change,
                    crosses_databases: record.crosses_databases(),
                });
            }
        }
        Ok(())
    }

    /// The record that begins with this piece.
    async fn whole(&self, shard: ShardId, stamp: Stamp, first: &[u8]) -> Result<FeedRecord> {
        let length = FeedRecord::length(first)?;
        let mut bytes = first.to_vec();
        let mut number = 0;
        while bytes.len() < length {
            number += 1;
            bytes.extend_from_slice(&self.piece(shard, stamp, number).await?);
        }
        FeedRecord::read(bytes.into())
    }

    async fn piece(&self, shard: ShardId, stamp: Stamp, number: u32) -> Result<Bytes> {
        let piece = self.page(shard, stamp, Wanted::Piece(number)).await?.records.pop();
        Ok(piece.ok_or_else(|| shard_calls::unexpected(shard))?.1)
    }

    /// The changes of a large record. Its pieces come as they are stored, so the filter runs again.
    async fn large_deltas(&self, shard: ShardId, stamp: Stamp, first: &[u8]) -> Result<Vec<Delta>> {
        let record = self.whole(shard, stamp, first).await?;
        let router = self.database.router().core();
        let Wanted::Matching(filter) = &self.wanted else {
            return record.deltas(&|document| router.received(document));
        };

        let programs = BoundPrograms::new(router.programs(), filter.bindings.clone());
        let (is_strict, filter) = (filter.strict, programs.compile(Purpose::Filter, &filter.text)?);
        let select = move |meter: Meter| {
            let meter = meter.of_feed(is_strict);
            let mut kept = Vec::new();
            for mut delta in record.deltas(&|document| router.received(document))? {
                if delta.test(&filter, &mut Skipped::default(), &meter)? {
                    kept.push(delta);
                }
            }
            Ok(kept)
        };
        self.database.router().compute(Arc::new(select)).await
    }
}

/// The former layout that has the feed with this id.
fn former_with(route: &Route, feed: u64) -> Option<&Arc<Route>> {
    let has_it = |layout: &&Arc<Route>| {
        layout.info.indexes.iter().any(|it| it.feed().is_some_and(|own| own.id == feed))
    };
    route.former.iter().map(|former| &former.route).find(has_it)
}

/// The error for a caller that has no cursor, when a worker has lost the state of its consistent
/// snapshot.
pub(super) fn moment_lost(error: Error) -> Error {
    let Error::CursorExpired { what } = error else { return error };
    let reason = "it has lost the moment that this call reads".into();
    Error::Unavailable { what, reason, outcome: Outcome::NotApplied }
}

/// The records of one shard after one stamp, up to another.
#[derive(Clone, Copy)]
pub(super) struct Span {
    pub(super) shard: ShardId,
    pub(super) after: Stamp,
    pub(super) last: Stamp,
}

impl Span {
    /// The records from one change on, on the shards that have it.
    pub(super) async fn all_from(
        source: &FeedSource,
        states: &States,
        change: ChangeId,
    ) -> Result<Vec<Span>> {
        let ChangeId { shard, stamp } = change;
        let unknown = || Error::FeedGap {
            reason: format!(
                "the change {change} is not of this database, or is no longer kept{}",
                source.resharding_note(states)
            ),
        };
        states.get(&shard).ok_or_else(unknown)?;
        let FeedRecord { time, cause, .. } = match source.piece(shard, stamp, 0).await {
            Err(Error::FeedGap { .. }) => return Err(unknown()),
            first => source.whole(shard, stamp, &first?).await?,
        };

        let mut spans = Vec::new();
        for shard in if let Cause::Part(shards) = cause { shards } else { vec![shard] } {
            let state = states.get(&shard).filter(|it| it.floor < stamp).ok_or_else(unknown)?;
            if state.cleared.stamp >= stamp {
                return Err(Error::AcrossClear { time: state.cleared.time });
            }
            spans.push(Span {
                shard,
                after: source.locate_on(shard, state, time).await?,
                last: state.last(),
            });
        }
        Ok(spans)
    }

    /// The records from a time on, unless they have a clearing.
    pub(super) async fn all_since(
        source: &FeedSource,
        states: &States,
        time: Timestamp,
    ) -> Result<Vec<Span>> {
        let starts = source.locate(states, time).await?;
        if let Some(time) = states.values().map(|it| it.cleared.time).max().filter(|it| *it >= time)
        {
            return Err(Error::AcrossClear { time });
        }
        let spans = states.iter().zip(starts);
        Ok(spans
            .map(|((shard, it), after)| Span { shard: *shard, after, last: it.last() })
            .collect())
    }

    /// Takes the events of the next page off the span; `None` at its end.
    pub(super) async fn next(&mut self, source: &FeedSource) -> Result<Option<Vec<Event>>> {
        if self.after >= self.last {
            return Ok(None);
        }
        let page = source.page(self.shard, self.after, source.wanted.clone()).await?;
        if page.end <= self.after {
            return Err(Error::feed_replaced());
        }

        let mut events = Vec::with_capacity(page.records.len());
        let count = page.records.partition_point(|(stamp, _)| *stamp <= self.last);
        for record in &page.records[..count] {
            source.unpack(self.shard, record, &mut events).await?;
        }
        self.after = page.end;
        Ok(Some(events))
    }
}
