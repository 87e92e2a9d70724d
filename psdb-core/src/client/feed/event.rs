//! What a reader of a feed gets.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use super::token::Token;
use crate::client::Document;
use crate::protocol::Stamp;
use crate::types::{DocumentId, Error, ShardId, Timestamp, Value};

/// What has happened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum EventKind {
    /// A document was inserted.
    Insert,
    /// A document was updated or replaced.
    Update,
    /// A document was deleted.
    Delete,
    /// A document was deleted because its time had passed.
    Expire,
    /// All documents were deleted.
    Clear,
    /// The document is in the snapshot with which the feed begins.
    Snapshot,
    /// The snapshot is complete.
    Ready,
    /// A document matches the live query, and did not before.
    Enter,
    /// A document has changed, and still matches the live query.
    Change,
    /// A document no longer matches the live query, or was deleted.
    Leave,
}

/// The name of one write or one transaction, for [`crate::Database::undo`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChangeId {
    /// Of a transaction, the first one.
    pub(super) shard: ShardId,
    pub(super) stamp: Stamp,
}

/// What has happened to one document, or to the whole database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// What has happened.
    pub kind: EventKind,
    /// The document; `None` for [`EventKind::Clear`] and [`EventKind::Ready`].
    pub id: Option<DocumentId>,
    /// The document before, if there was one.
    pub before: Option<Document>,
    /// The document afterwards, if there is one.
    pub after: Option<Document>,
    /// When it happened, by the clock of the shard's leader. In a snapshot, when that was taken.
    pub time: Timestamp,
    /// The write or the transaction; `None` in a snapshot.
    pub change: Option<ChangeId>,
    /// Whether its transaction has also written to other databases.
    pub(super) crosses_databases: bool,
}

/// The events of one write, of one whole transaction, or of a piece of a snapshot.
#[derive(Clone, Debug)]
pub struct FeedBatch {
    /// The events. There are none if only the token has advanced.
    pub events: Vec<Event>,
    pub(super) token: Option<Token>,
}

impl FeedBatch {
    /// The place after these events, for [`super::Watch::after`]; `None` inside a snapshot.
    pub fn token(&self) -> Option<String> {
        self.token.as_ref().map(Token::to_text)
    }
}

impl EventKind {
    /// All kinds.
    pub const ALL: [EventKind; 10] = [
        EventKind::Insert,
        EventKind::Update,
        EventKind::Delete,
        EventKind::Expire,
        EventKind::Clear,
        EventKind::Snapshot,
        EventKind::Ready,
        EventKind::Enter,
        EventKind::Change,
        EventKind::Leave,
    ];

    /// Its name in JSON and in commands, such as `insert`.
    pub fn as_str(self) -> &'static str {
        match self {
            EventKind::Insert => "insert",
            EventKind::Update => "update",
            EventKind::Delete => "delete",
            EventKind::Expire => "expire",
            EventKind::Clear => "clear",
            EventKind::Snapshot => "snapshot",
            EventKind::Ready => "ready",
            EventKind::Enter => "enter",
            EventKind::Change => "change",
            EventKind::Leave => "leave",
        }
    }
}

impl FromStr for EventKind {
    type Err = Error;

    fn from_str(text: &str) -> Result<EventKind, Error> {
        let found =
            EventKind::ALL.into_iter().find(|kind| kind.as_str().eq_ignore_ascii_case(text));
        found.ok_or_else(|| Error::InvalidRequest {
            reason: format!("'{text:.60}' is no kind of event, such as insert, update or delete"),
        })
    }
}

impl fmt::Display for ChangeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}-{:x}", self.shard, self.stamp.count, self.stamp.tag)
    }
}

impl FromStr for ChangeId {
    type Err = Error;

    fn from_str(text: &str) -> Result<ChangeId, Error> {
        let read = || {
            let (shard, stamp) = text.trim().split_once('-')?;
            let (count, tag) = stamp.split_once('-')?;
            let stamp =
                Stamp { count: count.parse().ok()?, tag: u64::from_str_radix(tag, 16).ok()? };
            Some(ChangeId { shard: ShardId(shard.parse().ok()?), stamp })
        };
        read().ok_or_else(|| Error::InvalidRequest {
            reason: format!(
                "'{text:.60}' is no change; events name theirs, such as 3-41-1a2b3c4d5e6"
            ),
        })
    }
}

impl Event {
    /// An event without a document.
    pub(super) fn bare(kind: EventKind, time: Timestamp) -> Event {
        Event {
            kind,
            id: None,
            before: None,
            after: None,
            time,
            change: None,
            crosses_databases: false,
        }
    }

    /// All its fields as one line of JSON.
    pub fn to_json(&self) -> String {
        let Event { kind, id, before, after, time, change, .. } = self;
        let [id, before, after, change] = [
            id.as_ref().map(|id| Value::from(id.as_str()).to_json()),
            before.as_ref().map(Document::to_json),
            after.as_ref().map(Document::to_json),
            change.map(|change| format!("\"{change}\"")),
        ]
        .map(|json| json.unwrap_or_else(|| "null".into()));
        let kind = kind.as_str();
        format!(
            "{{\"kind\": \"{kind}\", \"id\": {id}, \"before\": {before}, \"after\": {after}, \
             \"time\": \"{time}\", \"change\": {change}}}"
        )
    }
}
