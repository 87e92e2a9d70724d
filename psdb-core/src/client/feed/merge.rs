//! Merges the records of all shards into whole transactions.
//!
//! | the next record of a shard | goes when |
//! |---|---|
//! | a write, or expiry | at once |
//! | a part of a transaction | each of its other shards shows its part, or cannot have one |
//! | a clearing | every shard shows a clearing, or has passed this one |
//!
//! All shards order transactions by the same stamps, so the lowest one can always go. Shards are
//! cleared one by one, and a transaction can be before that on one and after it on another. It then
//! goes in two halves, as the database has only the second.
//!
//! After a resharding the feeds of the former shards end. When all have, the reader goes on at the
//! beginning of the next feed.
//!
//! Invariants:
//! 1. The token is after exactly the records that were returned or filtered out. A call that fails
//!    passes none.
//! 2. At most two pages of each shard are in memory.
//! 3. Skipped documents are counted when their page arrives, and once. See [`Counted`].

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures_util::FutureExt as _;

use super::FeedBatch;
use super::source::FeedSource;
use super::token::Token;
use crate::client::route::feed_poll::{FeedPoll, Polled};
use crate::client::route::reader_memory::Reservation;
use crate::env::{Env, Instant};
use crate::protocol::{Cause, FeedPage, FeedRecord, SkippedDocuments, Stamp, Wanted};
use crate::types::{DatabaseId, DocumentId, PlantedBug, Result, ShardId, is_planted};

/// How long a shard waits for records, and the least time between two batches without events.
const WAIT: Duration = Duration::from_secs(1);
/// A batch with more bytes needs a reservation.
const SMALL_BATCH_BYTES: usize = 256 << 10;

/// A reader of all shards.
pub(super) struct Merge {
    source: FeedSource,
    lanes: Vec<Lane>,
    token: Token,
    /// What the filter has skipped since this was last taken.
    pub(super) skipped: SkippedDocuments,
    /// The exception of a change that the token has passed, if the reader does not skip errors.
    pub(super) raised: Option<(DocumentId, String)>,
    /// The memory of the last batch, if that is large.
    pub(super) reserved: Option<Reservation>,
    /// When the last batch was returned.
    returned: Instant,
    /// Whether the token has changed since then.
    has_advanced: bool,
}

/// The record after the token up to which the skipped documents of a shard are counted.
///
/// A page does not say where they are. So a reader that has lost it asks for pages that end there,
/// and does not count theirs.
pub(super) type Counted = (ShardId, Stamp);

/// The records of one shard.
struct Lane {
    shard: ShardId,
    polled: Arc<Polled>,
    /// The end of the last page whose skipped documents were counted.
    counted: Stamp,
    /// How many records of the page are passed.
    passed: usize,
    /// The next record; `None` after the last one of the page.
    head: Option<(Stamp, FeedRecord)>,
    /// Whether the other lanes wait for its first page.
    is_awaited: bool,
    /// Whether its feed has ended with a resharding, and has no more pages.
    has_ended: bool,
    /// The request for the next page.
    next: FeedPoll,
}

impl Merge {
    /// Begins to ask the shards for their records after a token. If it `awaits_all`, the first
    /// batch is the earliest of all shards.
    pub(super) fn new(
        source: FeedSource,
        shards: &[ShardId],
        (token, counted): (Token, &[Counted]),
        awaits_all: bool,
    ) -> Merge {
        let now = source.database.router().env().instant();
        let lane = |(shard, stamp): (&ShardId, &Stamp)| {
            let counted = counted.iter().find(|it| it.0 == *shard).map_or(*stamp, |it| it.1);
            Lane::empty(&source, (*shard, counted), *stamp, awaits_all)
        };
        Merge {
            lanes: shards.iter().zip(&token.stamps).map(lane).collect(),
            returned: now,
            source,
            token,
            skipped: SkippedDocuments::default(),
            raised: None,
            reserved: None,
            has_advanced: false,
        }
    }

    /// Waits for the next batch.
    pub(super) async fn next(&mut self) -> Result<FeedBatch> {
        let mut events = Vec::with_capacity(1);
        loop {
            if let Some(lanes) = self.choose() {
                let count = self.count_wanted(&lanes);
                self.reserved = None;
                self.reserved = self.reserve(&lanes[..count]).await?;
                for lane in &lanes[..count] {
                    let Lane { shard, polled, passed, .. } = &self.lanes[*lane];
                    self.source.unpack(*shard, &polled.page.records[*passed], &mut events).await?;
                }
                lanes.into_iter().try_for_each(|lane| self.pass(lane))?;
            } else if self.has_ended() {
                Box::pin(self.go_to_next_layout()).await?;
                // The caller gets the new token before any page of the new shards is lost.
                return Ok(FeedBatch { events, token: Some(self.token.clone()) });
            } else {
                Env::cooperate().await;
                poll_fn(|context| self.receive(context)).await?;
                if self.raised.is_none() && self.choose().is_some() {
                    continue;
                }
            }

            let now = self.source.database.router().env().instant();
            let is_due = self.has_advanced && now.elapsed_since(self.returned) >= WAIT;
            if !events.is_empty() || is_due || self.raised.is_some() {
                self.returned = now;
                self.has_advanced = false;
                return Ok(FeedBatch { events, token: Some(self.token.clone()) });
            }
        }
    }

    /// The id of the database whose feed it reads.
    pub(super) fn database(&self) -> DatabaseId {
        self.source.id
    }

    /// Where it reads now, if that is not in the database `known`.
    pub(super) fn layout_after(&self, known: DatabaseId) -> Option<(FeedSource, Vec<ShardId>)> {
        let shards = self.lanes.iter().map(|lane| lane.shard);
        (self.source.id != known).then(|| (self.source.clone(), shards.collect()))
    }

    fn has_ended(&self) -> bool {
        let mut ended = self.lanes.iter().map(|lane| lane.has_ended);
        if is_planted(PlantedBug::ReaderLeavesEarly) {
            ended.any(|it| it)
        } else {
            ended.all(|it| it)
        }
    }

    async fn go_to_next_layout(&mut self) -> Result<()> {
        let (source, shards, token) = self.source.after_resharding().await?;
        let token = Token { now: self.token.now, ..token };
        let skipped = std::mem::take(&mut self.skipped);
        *self = Merge { skipped, ..Merge::new(source, &shards, (token, &[]), true) };
        Ok(())
    }

    /// What another merge from the same token must not count.
    pub(super) fn counted(&self) -> Vec<Counted> {
        let ahead = self.lanes.iter().zip(&self.token.stamps).filter(|it| it.0.counted > *it.1);
        ahead.map(|(lane, _)| (lane.shard, lane.counted)).collect()
    }

    /// Reserves the memory for the next records of these lanes, if they are large.
    async fn reserve(&self, lanes: &[usize]) -> Result<Option<Reservation>> {
        let mut bytes = 0;
        for Lane { polled, passed, .. } in lanes.iter().map(|lane| &self.lanes[*lane]) {
            bytes += FeedRecord::length(&polled.page.records[*passed].1)?;
        }
        if bytes <= SMALL_BATCH_BYTES {
            return Ok(None);
        }
        Box::pin(self.source.reserve(bytes)).await.map(Some)
    }

    /// The lanes whose next records go together: the earliest ones that can go.
    fn choose(&self) -> Option<Vec<usize>> {
        if self.lanes.iter().any(|lane| lane.is_awaited) {
            return None;
        }
        let mut chosen = None;
        for (number, lane) in self.lanes.iter().enumerate() {
            let Some((stamp, record)) = &lane.head else { continue };
            if chosen.as_ref().is_some_and(|(time, _)| *time <= record.time) {
                continue;
            }
            let lanes = match &record.cause {
                Cause::Write | Cause::Expiry => Some(vec![number]),
                Cause::Part(shards) => self.parts_of(lane, *stamp, shards),
                Cause::Clear(token) => self.clearings_of(*token),
            };
            chosen = lanes.map(|lanes| (record.time, lanes)).or(chosen);
        }
        chosen.map(|(_, lanes)| lanes)
    }

    /// The lanes with the transaction that `first` shows; `None` while a part may still come.
    fn parts_of(&self, first: &Lane, stamp: Stamp, shards: &[ShardId]) -> Option<Vec<usize>> {
        let mut found = Vec::with_capacity(shards.len());
        for (number, lane) in self.lanes.iter().enumerate() {
            let Polled { page, asked, .. } = &*lane.polled;
            match &lane.head {
                Some((next, record))
                    if *next == stamp && matches!(record.cause, Cause::Part(_)) =>
                {
                    found.push(number);
                }
                _ if !shards.contains(&lane.shard) || is_planted(PlantedBug::FeedPartAlone) => {}
                Some((next, record))
                    if *next > stamp || matches!(record.cause, Cause::Clear(_)) => {}
                // All shards had voted before a part was stored. So only a client that breaks the
                // protocol can leave an idle shard without its part, and it must not stop readers.
                None if lane.has_ended
                    || page.end >= stamp
                    || page.is_idle && *asked > first.polled.received => {}
                _ => return None,
            }
        }
        Some(found)
    }

    /// The lanes with this clearing; `None` while a shard has not come so far. A shard skips a
    /// clearing if it hears of a later one first.
    fn clearings_of(&self, token: u64) -> Option<Vec<usize>> {
        let mut found = Vec::with_capacity(self.lanes.len());
        for (number, lane) in self.lanes.iter().enumerate() {
            let last = lane.polled.page.cleared;
            match lane.head.as_ref().map(|(_, record)| &record.cause) {
                Some(Cause::Clear(next)) if *next == token => found.push(number),
                Some(Cause::Clear(next)) if *next > token => {}
                _ if last.token >= token && last.stamp <= self.token.stamps[number] => {}
                _ if lane.has_ended || is_planted(PlantedBug::ClearNotAwaited) => {}
                _ => return None,
            }
        }
        Some(found)
    }

    /// How many of the chosen records become events.
    fn count_wanted(&self, lanes: &[usize]) -> usize {
        let Some((stamp, record)) = &self.lanes[lanes[0]].head else { return 0 };
        match &record.cause {
            Cause::Clear(_) => 1,
            _ if self.token.is_early(lanes[0], *stamp, record.time) => 0,
            _ => lanes.len(),
        }
    }

    /// Waits until a lane without records has its next page.
    fn receive(&mut self, context: &mut Context<'_>) -> Poll<Result<()>> {
        let mut received = Poll::Pending;
        for number in 0..self.lanes.len() {
            let lane = &mut self.lanes[number];
            if lane.head.is_some() || lane.has_ended {
                continue;
            }
            match lane.next.poll_unpin(context) {
                Poll::Pending => continue,
                Poll::Ready(Ok(page)) => self.begin_page(number, page)?,
                Poll::Ready(Err(end)) if end.is_resharded() => {
                    (lane.is_awaited, lane.has_ended) = (false, true);
                }
                Poll::Ready(Err(error)) => {
                    lane.is_awaited = false;
                    lane.next =
                        poll(&self.source, (lane.shard, lane.counted), lane.polled.page.end, WAIT);
                    return Poll::Ready(Err(self.source.named(error)));
                }
            }
            received = Poll::Ready(Ok(()));
        }
        received
    }

    /// Replaces the page of a lane by the next.
    fn begin_page(&mut self, number: usize, polled: Arc<Polled>) -> Result<()> {
        let (lane, page) = (&mut self.lanes[number], &polled.page);
        if page.skipped.count > 0 && page.end > lane.counted && self.source.database.skips_errors()
        {
            self.skipped.add(page.skipped.clone());
            lane.counted = page.end;
        }

        lane.passed = 0;
        lane.is_awaited = false;
        lane.next = poll(&self.source, (lane.shard, lane.counted), page.end, WAIT);
        lane.polled = polled;
        self.look_ahead(number)
    }

    /// Passes the next record of a lane.
    fn pass(&mut self, number: usize) -> Result<()> {
        let lane = &mut self.lanes[number];
        self.token.stamps[number] = lane.polled.page.records[lane.passed].0;
        self.has_advanced = true;
        lane.passed += 1;
        self.look_ahead(number)
    }

    /// Reads the next record of a lane. After the last one, passes what the filter has left out.
    fn look_ahead(&mut self, number: usize) -> Result<()> {
        let Lane { polled, passed, head, .. } = &mut self.lanes[number];
        if let Some((stamp, bytes)) = polled.page.records.get(*passed) {
            *head = Some((*stamp, FeedRecord::read(bytes.clone())?));
        } else {
            *head = None;
            let place = &mut self.token.stamps[number];
            self.has_advanced |= *place < polled.page.end;
            *place = polled.page.end.max(*place);
            if !self.source.database.skips_errors() {
                self.raised = self.raised.take().or_else(|| polled.page.skipped.first.clone());
            }
        }
        Ok(())
    }
}

impl Lane {
    /// A lane that asks for its first page.
    fn empty(
        source: &FeedSource,
        (shard, counted): Counted,
        start: Stamp,
        is_awaited: bool,
    ) -> Lane {
        let router = source.database.router();
        let page = FeedPage { end: start, ..FeedPage::default() };
        let polled = router.polled(page, router.env().instant());
        let wait = if is_awaited { Duration::ZERO } else { WAIT };
        let next = poll(source, (shard, counted), start, wait);
        Lane { shard, polled, counted, passed: 0, head: None, is_awaited, has_ended: false, next }
    }
}

fn poll(source: &FeedSource, (shard, counted): Counted, after: Stamp, wait: Duration) -> FeedPoll {
    let request = match source.wanted.clone() {
        Wanted::Matching(filter) if after < counted => {
            source.request(after, Wanted::MatchingUntil(filter, counted), Duration::ZERO)
        }
        wanted => source.request(after, wanted, wait),
    };
    source.database.router().core().poll_feed(shard, request, source.database.timeout())
}
