//! The messages of the change feed.
//!
//! ```text
//! FeedState in a consistent snapshot ─► Read after that stamp ─► Read ...   (long polls)
//!                                        └─ a large record: Piece ...
//! ```
//! A worker keeps nothing for a reader between two requests.
//!
//! **See also:** `feed_record` for the bytes of a record, and
//! `docs/internals/decisions/0045-the-feed-is-part-of-the-shard.md`.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{ReadFilter, SkippedDocuments};
use crate::types::{DatabaseId, DocumentId, ShardId, Timestamp};

/// A page of the snapshot of a feed ends with the document with which it has this many bytes.
pub(crate) const SNAPSHOT_PAGE_BYTES: usize = 64 << 10;

/// The place of a record in the feed of one shard. All parts of a transaction have the same stamp.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp {
    /// Greater than that of every earlier change of the same documents.
    pub count: u64,
    /// The hash of the transaction, or else the time. It orders records with the same count, and
    /// differs from what a restored copy of the directory writes under that count.
    pub tag: u64,
}

/// The definition of a feed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedSettings {
    /// A random number, which is new each time that the feed is switched on.
    pub id: u64,
    /// For how long a record is kept.
    pub age_millis: u64,
    /// How many bytes all shards keep together.
    pub bytes: u64,
    /// How many shards the database has.
    pub shards: u64,
}

/// Where a transaction over several shards goes in the feeds. Each yes proposes an order, and the
/// transaction gets all of them joined. Below level 5 it is empty if no feed is on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedOrder {
    /// See [`Stamp::count`].
    pub count: u64,
    /// The time of its events.
    pub time: Timestamp,
    /// The feeds that get a part. A shard does not know its own number, and writes `None`.
    /// From level 5 on, a written database without a feed is listed with its hidden id.
    pub parts: Vec<(DatabaseId, Option<ShardId>)>,
}

impl FeedOrder {
    /// Adds what a shard has answered. The sequence of the answers does not matter.
    pub(crate) fn join(&mut self, shard: ShardId, other: &FeedOrder) {
        self.count = self.count.max(other.count);
        self.time = self.time.max(other.time);
        for (database, on) in &other.parts {
            let part = (*database, on.or(Some(shard)));
            if let Err(at) = self.parts.binary_search(&part) {
                self.parts.insert(at, part);
            }
        }
    }
}

/// The record of the last clearing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clearing {
    /// The token of the masters, which is equal on all shards; 0 if there was no clearing.
    pub token: u64,
    /// Its place; the lowest one if it came before the feed.
    pub stamp: Stamp,
    /// Its time; 0 if it came before the feed.
    pub time: Timestamp,
}

/// The feed of one shard, while no prepared transaction writes to its database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedState {
    /// Its definition.
    pub settings: FeedSettings,
    /// The last record that is no longer kept.
    pub floor: Stamp,
    /// All records from this time on are kept.
    pub since: Timestamp,
    /// For each segment, its last record and its latest time.
    pub segments: Vec<(Stamp, Timestamp)>,
    /// The last clearing.
    pub cleared: Clearing,
    /// The token and the time of each recent clearing.
    pub clearings: Vec<(u64, Timestamp)>,
    /// How many records it has.
    pub records: u64,
    /// How many bytes they have.
    pub bytes: u64,
}

impl FeedState {
    /// The last record.
    pub(crate) fn last(&self) -> Stamp {
        self.segments.last().map_or(self.floor, |(last, _)| *last)
    }

    /// A record up to which all are earlier than `time`.
    pub(crate) fn before(&self, time: Timestamp) -> Stamp {
        let earlier = self.segments.iter().take_while(|(_, latest)| *latest < time);
        earlier.last().map_or(self.floor, |(last, _)| *last)
    }
}

/// A request for records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FeedRequest {
    /// The database.
    pub database: DatabaseId,
    /// See [`FeedSettings::id`].
    pub feed: u64,
    /// A record, or the floor.
    pub stamp: Stamp,
    /// What to return.
    pub wanted: Wanted,
    /// How long to wait while there is nothing to return.
    pub wait: Duration,
    /// Whether a page goes on behind a record on which the filter raises. Otherwise such a record
    /// is the only one of its page.
    pub skips_errors: bool,
}

/// What a [`FeedRequest`] asks for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Wanted {
    /// The records after the stamp.
    All,
    /// Their changes in which the document matches before or after. A part of a transaction is
    /// returned also without changes, so that no reader stops in the middle of one.
    Matching(ReadFilter),
    /// Their changes of this document.
    Document(DocumentId),
    /// No records. The page ends before the first one that is not earlier than this time.
    Skip(Timestamp),
    /// This piece of the record with the stamp, from 0.
    Piece(u32),
    /// As `Matching`, but the page ends at the latest with this record.
    MatchingUntil(ReadFilter, Stamp),
}

impl Wanted {
    /// The filter that the changes have to match.
    pub(crate) fn filter(&self) -> Option<&ReadFilter> {
        match self {
            Wanted::Matching(filter) | Wanted::MatchingUntil(filter, _) => Some(filter),
            _ => None,
        }
    }
}

/// The answer to a [`FeedRequest`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPage {
    /// The records in order. Of a large one this is only the first piece, which is not filtered.
    pub records: Vec<(Stamp, Bytes)>,
    /// The last record that was looked at.
    pub end: Stamp,
    /// Whether the page has ended because of its size.
    pub is_full: bool,
    /// Whether the leader has confirmed that nothing is stored or prepared after `end`.
    pub is_idle: bool,
    /// The last clearing of the shard, also if it is after `end`.
    pub cleared: Clearing,
    /// The documents on which the filter raised.
    pub skipped: SkippedDocuments,
}
