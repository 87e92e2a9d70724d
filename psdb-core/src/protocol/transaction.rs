//! The messages of transactions and snapshots.
//!
//! ```text
//! Read ... Read ─► Prepare on each shard, all at once ─► the last yes commits ─► Finish
//!                  └─ one shard: applied at once         leaders decide the rest with Inquire
//! Pin on each shard ─► Read on each ─► reads from the pinned states ─► Unpin
//! ```
//!
//! **See also:** `shard_calls` for the requests;
//! `docs/internals/decisions/0036-votes-are-the-decision.md`.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{
    Commit, Envelope, FeedOrder, ShardEnvelope, ShardRequest, ShardResponse, TransactionRequest,
};
use crate::codec::{digest, frame, wire};
use crate::query::{Bindings, Purpose, search};
use crate::types::{DatabaseId, DocumentId, Error, LogIndex, ShardId};

/// A filter with more bytes counts as a read of the whole database.
const FILTER_BYTES: usize = 16 << 10;
/// So do more filters than these on one shard.
const MAX_FILTERS: usize = 64;
/// And more ids than these.
const MAX_KEYS: usize = 20_000;

/// The longest time for which a client has its turn in a wait queue.
pub(crate) const MAX_HOLD: Duration = Duration::from_secs(2);

/// The random number of one attempt of a transaction. Only its client and the nodes know it.
pub type TransactionId = u128;

/// The hash of an id. Two ids with one hash can only cause a needless conflict.
pub(crate) fn key_of(id: &DocumentId) -> u64 {
    digest::hash(id.as_str().as_bytes())
}

/// The filter of a query.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReadFilter {
    /// The lambda.
    pub text: String,
    /// The values of its parameters.
    pub bindings: Bindings,
    /// Whether its query is strict. It is evaluated as in Python then.
    pub strict: bool,
    /// Whether a missing field is unknown. In the entries of levels below 6 it raises, and a
    /// document on which a filter raises does not match, unless that is strict.
    #[serde(default)]
    pub has_unknown: bool,
}

/// Some documents of one database on one shard, whether they exist or not.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Reads {
    /// The database.
    pub database: DatabaseId,
    /// The hashes of ids, sorted.
    pub keys: Vec<u64>,
    /// The documents that these filters match.
    pub filters: Vec<ReadFilter>,
    /// Whether all documents are meant.
    pub is_whole: bool,
}

impl Reads {
    /// All documents of a database.
    pub(crate) fn whole(database: DatabaseId) -> Reads {
        Reads { database, is_whole: true, ..Reads::default() }
    }

    /// The documents with these hashes of their ids.
    pub(crate) fn of_keys(database: DatabaseId, mut keys: Vec<u64>) -> Reads {
        keys.sort_unstable();
        keys.dedup();
        Reads { database, keys, ..Reads::default() }
    }

    /// The documents that a filter matches, or all.
    pub(crate) fn of_filter(
        database: DatabaseId,
        filter: Option<&str>,
        bindings: &Bindings,
        strict: bool,
    ) -> Reads {
        let Some(text) = filter.filter(|text| text.len() + bindings.size_bytes() <= FILTER_BYTES)
        else {
            return Reads::whole(database);
        };
        let bindings = bindings.only(Purpose::Filter);
        let filters = vec![ReadFilter::new(text.to_owned(), bindings, strict)];
        let reads = Reads { database, filters, ..Reads::default() };
        // A replica stops at such a filter, so this build must not put one into its own log.
        if reads.lacks_stemmer() { Reads::whole(database) } else { reads }
    }

    /// Whether a filter needs the feature `stemmers`, and this build lacks that.
    pub(crate) fn lacks_stemmer(&self) -> bool {
        self.filters.iter().any(|filter| search::lacks_stemmer(&filter.text, &filter.bindings))
    }

    /// The documents that the answer to a request depends on; `None` if it is no read of documents.
    pub(crate) fn of_request(Envelope { request, options }: &ShardEnvelope) -> Option<Reads> {
        let (database, filter, strict) = match request {
            ShardRequest::Get { database, ids, .. } => {
                return Some(Reads::of_keys(*database, ids.iter().map(key_of).collect()));
            }
            // Every write changes these counts, so a transaction does not check them.
            ShardRequest::CountWords { database, .. } => {
                return Some(Reads::of_keys(*database, Vec::new()));
            }
            ShardRequest::Query { database, query, .. } => {
                (database, query.filter.as_ref(), query.strict)
            }
            ShardRequest::Pipeline { database, part, explain: false, .. } => {
                let ([filter, _], bindings, strict) = part.reads();
                return Some(Reads::of_filter(*database, filter, &bindings, strict));
            }
            ShardRequest::Count { database, filter, .. } => (database, filter.as_ref(), false),
            ShardRequest::Stats { database } | ShardRequest::FeedState { database } => {
                (database, None, false)
            }
            _ => return None,
        };
        Some(Reads::of_filter(*database, filter.map(String::as_str), &options.bindings, strict))
    }

    /// Adds documents of the same database. Too many count as all, so the size is bounded.
    pub(crate) fn add(&mut self, more: &Reads) {
        for key in &more.keys {
            if let Err(at) = self.keys.binary_search(key) {
                self.keys.insert(at, *key);
            }
        }
        for filter in &more.filters {
            if !self.filters.iter().any(|known| known.is_same(filter)) {
                self.filters.push(filter.clone());
            }
        }
        if self.is_whole || more.is_whole || !self.is_bounded() {
            *self = Reads::whole(self.database);
        }
    }

    /// Whether it is sorted and within the limits. It may have come over the network.
    pub(crate) fn is_bounded(&self) -> bool {
        let is_small = |filter: &ReadFilter| filter.size_bytes() <= FILTER_BYTES;
        self.keys.len() <= MAX_KEYS
            && self.keys.is_sorted()
            && self.filters.len() <= MAX_FILTERS
            && self.filters.iter().all(is_small)
    }

    /// Whether it has the document with this hash of its id, whatever its fields are.
    pub(crate) fn has_key(&self, key: u64) -> bool {
        self.is_whole || self.keys.binary_search(&key).is_ok()
    }

    /// Whether both name a document by its id, or one of them has all. Filters do not count.
    pub(crate) fn overlaps(&self, other: &Reads) -> bool {
        self.database == other.database
            && (self.is_whole || other.is_whole || self.keys.iter().any(|key| other.has_key(*key)))
    }

    /// Whether it has more documents than those that it names by their ids.
    pub(crate) fn is_wide(&self) -> bool {
        self.is_whole || !self.filters.is_empty()
    }

    /// At least the same documents, without filters.
    pub(crate) fn by_ids(&self) -> Reads {
        if self.filters.is_empty() { self.clone() } else { Reads::whole(self.database) }
    }

    /// About how many bytes it takes.
    pub(crate) fn size_bytes(&self) -> usize {
        32 + self.keys.len() * 8 + self.filters.iter().map(ReadFilter::size_bytes).sum::<usize>()
    }
}

impl ReadFilter {
    pub(crate) fn new(text: String, bindings: Bindings, strict: bool) -> ReadFilter {
        ReadFilter { text, bindings, strict, has_unknown: !strict }
    }

    fn size_bytes(&self) -> usize {
        self.text.len() + self.bindings.size_bytes()
    }

    /// Compares encoded forms, because lambdas can tell some equal values apart, such as 1 and 1.0.
    fn is_same(&self, other: &ReadFilter) -> bool {
        self == other && wire::encode(self) == wire::encode(other)
    }
}

/// What a transaction has read on one shard.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Seen {
    /// The entry up to which all of it is known to be unchanged.
    pub since: LogIndex,
    /// The documents, by database.
    pub reads: Vec<Reads>,
}

/// What a transaction writes to one database on one shard.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Writes {
    /// The database.
    pub database: DatabaseId,
    /// One commit for each document.
    pub commits: Vec<Commit>,
    /// The unique indexes whose claims the transaction takes, by the hashes of their definitions.
    pub claimed: Vec<u64>,
}

/// The idempotency key of a transaction, which one shard keeps with its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// The hash of the key. The leader makes it one of the user.
    pub name: u64,
    /// What a retry has to know.
    pub note: Bytes,
}

/// A [`Receipt::note`] that belongs to a database, and is removed with it.
///
/// Its frame has a version that no other note has.
#[derive(Serialize, Deserialize)]
pub(crate) struct DatabaseNote {
    /// The database. The shard that keeps the receipt is one of its shards.
    pub(crate) database: DatabaseId,
    /// What a retry gets.
    pub(crate) note: Bytes,
}

impl DatabaseNote {
    pub(crate) fn encode(&self) -> Bytes {
        frame::encode_as(frame::GROUP_VERSION, self)
    }

    /// Returns `None` for any other note.
    pub(crate) fn decode(note: &[u8]) -> Option<DatabaseNote> {
        frame::decode_as(frame::GROUP_VERSION, note).ok()
    }
}

/// The part of a transaction for one shard.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct TransactionPart {
    /// The attempt.
    pub id: TransactionId,
    /// What has to be unchanged.
    pub seen: Seen,
    /// What to write.
    pub writes: Vec<Writes>,
    /// The idempotency key, if this shard keeps it.
    pub receipt: Option<Receipt>,
    /// The other shards of the transaction, each with its [`Seen::since`].
    pub others: Vec<(ShardId, LogIndex)>,
    /// How long the leader leaves the decision to the client.
    pub patience: Duration,
}

impl TransactionPart {
    /// Its commits.
    pub(crate) fn commits(&self) -> impl Iterator<Item = &Commit> {
        self.writes.iter().flat_map(|writes| &writes.commits)
    }

    /// About how many bytes it takes.
    pub(crate) fn size_bytes(&self) -> usize {
        let reads = self.seen.reads.iter().map(Reads::size_bytes);
        let note = self.receipt.as_ref().map(|receipt| receipt.note.len());
        reads.chain(self.commits().map(Commit::size_bytes)).chain(note).sum()
    }
}

/// Why a command has to be proposed again. It has changed nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionLock {
    /// The entry that has prepared the transaction which is in the way; 0 if none is.
    pub record: LogIndex,
    /// The database, if documents are locked.
    pub database: Option<DatabaseId>,
    /// The hash of the locked id; `None` if the command needs all documents.
    pub key: Option<u64>,
}

/// The answer to a [`TransactionRequest`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TransactionResponse {
    /// The request was carried out.
    Done,
    /// The state that was read or is kept.
    Read {
        /// Its last entry.
        since: LogIndex,
        /// The answer to the read, if there was one.
        #[serde(deserialize_with = "crate::types::nested")]
        response: Option<Box<ShardResponse>>,
    },
    /// A vote, which is final.
    Voted {
        /// An entry that the shard has applied.
        index: LogIndex,
        /// The reason of a no.
        refusal: Option<Error>,
        /// The place in the feeds that a yes proposes.
        order: FeedOrder,
    },
    /// The note of the transaction with this idempotency key; `None` unless it is committed.
    Outcome(Option<Bytes>),
    /// The attempts that are prepared and not finished.
    Undecided(Vec<TransactionId>),
    /// The answer to [`TransactionRequest::HasForgotten`].
    HasForgotten(bool),
    /// Others are still before the caller of [`TransactionRequest::Queue`].
    Queued,
}

impl From<TransactionRequest> for ShardRequest {
    fn from(request: TransactionRequest) -> Self {
        ShardRequest::Transaction(Box::new(request))
    }
}
