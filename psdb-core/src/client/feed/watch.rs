//! Begins to follow a feed: from now, from a token, from a time, or from a snapshot.
//!
//! **See also:** `reader`, which returns the batches.

use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};

use super::FeedPlace;
use super::place::Place;
use super::reader::{Feed, SnapshotScan};
use super::source::{FeedSource, States, moment_lost};
use super::token::Token;
use crate::client::route::reader_memory::Reservation;
use crate::client::{Database, Snapshot};
use crate::protocol::{ReadFilter, SNAPSHOT_PAGE_BYTES, Stamp, Wanted, shard_calls};
use crate::query::{Arguments, Lambda, Purpose};
use crate::types::{Error, Result, ShardId, Timestamp};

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
    ///
    /// If it raises, the feed ends with [`Error::LambdaRaised`]. [`Feed::token`] is then behind
    /// that change.
    pub fn filter(self, filter: impl Into<Lambda>) -> Watch {
        Watch { filter: Some(filter.into()), ..self }
    }

    /// Evaluates the filter as Python does, as [`crate::client::Find::strict`] does.
    pub fn strict(self) -> Watch {
        Watch { is_strict: true, ..self }
    }

    /// Begins after a token of this database, from any client and with any filter. The token of a
    /// snapshot keeps the value of `now`.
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
        let uses_now = wanted.filter().is_some_and(|filter| filter.bindings.uses_now());
        if uses_now && self.is_live {
            let reason = "a live query cannot use the current time, because documents would enter \
                          and leave without a change; pass a fixed time as a parameter";
            return Err(Error::InvalidRequest { reason: reason.into() });
        }
        let now = (uses_now && matches!(self.start, Start::Snapshot)).then_some(now);
        match resumed {
            Some(token) => self.resume(Token { now: token.now.or(now), ..token }, &wanted).await,
            None => self.begin(wanted, now).await,
        }
    }

    fn compile(&mut self, now: Timestamp) -> Result<Wanted> {
        let Some(filter) = self.filter.take() else { return Ok(Wanted::All) };
        let router = self.database.router();
        let mut arguments = Arguments::default();
        let mut text = arguments.take(Purpose::Filter, filter);
        let texts = [Some(&mut text), None, None];
        let bindings = arguments.check(router.programs(), texts, now)?;
        Ok(Wanted::Matching(ReadFilter::new(text, bindings, self.is_strict)))
    }

    async fn begin(&self, wanted: Wanted, now: Option<Timestamp>) -> Result<Feed> {
        let router = self.database.router();
        let deadline = router.deadline(self.database.timeout());
        let (mut source, states, snapshot) = loop {
            let (source, states, moment) = FeedSource::at_moment(&self.database).await?;
            if !matches!(self.start, Start::Snapshot) {
                break (source, states, None);
            }
            // Each shard has a page here, and the next one is on its way.
            let reserved = source.reserve(2 * SNAPSHOT_PAGE_BYTES * states.len()).await?;
            match self.scan(&moment, &wanted, reserved).await {
                // A replica is gone, and its state too.
                Err(lost) if lost.is_unavailable() && !router.has_passed(deadline) => {}
                scan => break (source, states, Some(scan?)),
            }
        };

        let mut token = Token { now, ..source.end_of(&states) };
        if let Start::Since(time) = self.start {
            let time = outside_clearings(&states, time);
            token.stamps = source.locate(&states, time).await?;
            token.since = Some((time, states.values().map(|state| state.last().count).collect()));
        }

        source.wanted = wanted;
        source.is_live = self.is_live;
        Ok(Feed::new(source, states.into_keys().collect(), token, snapshot))
    }

    /// Begins to read the documents of a snapshot.
    async fn scan(
        &self,
        moment: &Snapshot,
        wanted: &Wanted,
        reserved: Reservation,
    ) -> Result<SnapshotScan> {
        let documents = moment.database(self.database.name());
        let find = match wanted {
            Wanted::Matching(it) => documents.find(it.bindings.lambda(Purpose::Filter, &it.text)),
            _ => documents.find_all(),
        };
        let mut find = if self.is_strict { find.strict() } else { find };
        find.is_feed_snapshot = true;
        let time = self.database.router().env().now();
        let cursor = FeedSource::in_turn(&self.database, find.into_future()).await;
        Ok(SnapshotScan { cursor: cursor.map_err(moment_lost)?.without_rerun(), time, reserved })
    }

    async fn resume(&self, token: Token, wanted: &Wanted) -> Result<Feed> {
        let (database, token) = (&self.database, &token);
        database.check_feeds()?;
        token.check_name(database.name())?;
        let deadline = database.router().deadline(database.timeout());
        let resumed = database.router().with_route(database.name(), deadline, |route| async move {
            let mut source = FeedSource::new(database, route.info.id, token.feed);
            source.wanted = wanted.clone();
            source.is_live = self.is_live;
            let (source, shards) = source.at_token(&route, token);

            // Each shard checks the token. They come first, because they tell if the route is old.
            let check = |(shard, stamp): (&ShardId, &Stamp)| {
                let request = source.request(*stamp, Wanted::Skip(Timestamp(0)), Duration::ZERO);
                let call = shard_calls::ReadFeed { request: request.into() };
                database.router().ask_shard(*shard, call, deadline)
            };
            let checks: Vec<_> = shards.iter().zip(&token.stamps).map(check).collect();
            match FeedSource::in_turn(database, try_join_all(checks)).await {
                // The token may be of a layout that this client does not know yet.
                Err(refusal @ (Error::FeedGap { .. } | Error::FeedOff { .. })) => {
                    let present = database.router().fetch_route(database.name(), deadline).await;
                    let is_old = present.is_ok_and(|present| present.info.id != route.info.id);
                    Err(if is_old { Error::Resharded } else { source.named(refusal) })
                }
                // A former layout was deleted with its database, which the present shards say, too.
                Err(Error::DatabaseGone { .. }) => {
                    Err(Error::DatabaseGone { database: route.info.id })
                }
                Err(error) => Err(error.not_applied()),
                Ok(_) if shards.len() != token.stamps.len() => Err(Error::feed_replaced()),
                Ok(_) => Ok(Feed::new(source, shards, token.clone(), None)),
            }
        });
        resumed.await
    }
}

impl IntoFuture for Watch {
    type Output = Result<Feed>;
    type IntoFuture = BoxFuture<'static, Result<Feed>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

#[inline(never)]
fn token_of_now(database: Database) -> BoxFuture<'static, Result<String>> {
    Box::pin(async move {
        let (source, states, _) = FeedSource::at_moment(&database).await?;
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
