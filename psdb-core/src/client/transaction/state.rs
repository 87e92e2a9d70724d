//! What one attempt of a transaction has read and will write.
//!
//! Invariant: its memory is bounded. Writes have limits, reads become coarser when there are too
//! many, and documents that were read are kept only while there is room.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::own_values::OwnValues;
use crate::client::route::map_cache::Route;
use crate::codec::EncodedDocument;
use crate::env::Instant;
use crate::protocol::{Commit, Expected, Reads, Seen, WriteOp, key_of};
use crate::sorted::SortedMap;
use crate::types::{DatabaseId, DocumentId, Error, Limits, Result, ShardId};

/// The most bytes of documents that are kept so that they need not be read again.
const KNOWN_BYTES: usize = 4 << 20;
/// As how many bytes the place of a document in a map counts.
const ENTRY_BYTES: usize = 128;

/// A document of any database.
pub(super) type Key = (DatabaseId, DocumentId);
/// Documents by shard and database.
pub(super) type Touched = SortedMap<ShardId, Vec<Reads>>;

/// How an attempt has ended.
#[derive(Clone)]
pub(super) enum End {
    /// By its caller, without a change.
    Aborted,
    /// Before its commit, without a change.
    Failed(Error),
    /// By its commit, which has no answer yet.
    Committing,
    /// By its commit, with this result.
    Committed(Result<()>),
}

/// What the transaction makes of one document.
#[derive(Clone)]
pub(super) struct Write {
    pub(super) shard: ShardId,
    /// The stored document that it has read.
    pub(super) before: Option<EncodedDocument>,
    /// The document as the transaction shows it. The commit sets its times again.
    pub(super) after: Option<EncodedDocument>,
    pub(super) origin: Origin,
}

/// Where the metadata of a written document comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// From the stored document, with the next version.
    Stored,
    /// It is a new document.
    Inserted,
    /// The caller has given it.
    Restored,
}

impl Write {
    fn size_bytes(&self) -> usize {
        let size =
            |document: &Option<EncodedDocument>| document.as_ref().map(|it| it.bytes().len());
        size(&self.before).max(size(&self.after)).unwrap_or(0)
    }

    /// The commit that has this effect; `None` if there is no effect.
    pub(super) fn commit(&self, id: &DocumentId, is_undo: bool) -> Option<Commit> {
        let body = |document: &EncodedDocument| document.without_metadata().into_bytes();
        let (id, if_version) = (|| id.clone(), None);
        let new = self.after.as_ref().map(|after| match self.origin {
            Origin::Stored => WriteOp::Replace { id: id(), body: body(after), if_version },
            Origin::Inserted => WriteOp::Insert { id: id(), body: body(after) },
            Origin::Restored => WriteOp::Restore { document: after.bytes().clone() },
        });
        let is_deleted = self.before.is_some() && (new.is_none() || self.origin != Origin::Stored);
        let deletion = is_deleted.then(|| WriteOp::Delete { id: id(), if_version });
        let mutations: Vec<_> = deletion.into_iter().chain(new).collect();
        let conditions = if is_undo { vec![Expected::Undone(id())] } else { Vec::new() };
        (!mutations.is_empty()).then_some(Commit { conditions, mutations })
    }
}

/// One attempt.
#[derive(Default)]
pub(super) struct AttemptState {
    pub(super) end: Option<End>,
    /// Whether it has taken its holds.
    pub(super) has_begun: bool,
    /// When it began, or got its holds.
    pub(super) began: Option<Instant>,
    /// What earlier attempts have touched; after the end, also what this one has.
    pub(super) touched: Touched,
    /// The shards on which it may have a hold.
    pub(super) held: Vec<ShardId>,
    /// Its databases. A name means one database for the whole attempt.
    pub(super) routes: SortedMap<String, Arc<Route>>,
    pub(super) seen: SortedMap<ShardId, Seen>,
    known: BTreeMap<Key, Option<EncodedDocument>>,
    known_bytes: usize,
    /// Without the boxes, a node would be too large for the fast path of common allocators.
    pub(super) writes: BTreeMap<Key, Box<Write>>,
    /// The commits of [`Transaction::insert_unread`](super::Transaction::insert_unread).
    pub(super) unread: Vec<(ShardId, DatabaseId, Commit)>,
    written_bytes: usize,
    /// How many of the writes are claims. They do not count for the limits.
    claims: usize,
    /// Whether the claims of all writes are taken already.
    pub(super) has_all_claims: bool,
    /// Whether its writes give documents fields that they had earlier.
    pub(super) is_undo: bool,
    /// For the unique indexes in which it has looked up values, by database and identity.
    pub(super) own_values: SortedMap<(DatabaseId, u64), OwnValues>,
}

impl AttemptState {
    /// The document as the transaction shows it, if that is known without a request.
    pub(super) fn get(&self, key: &Key) -> Option<&Option<EncodedDocument>> {
        let written = self.writes.get(key).map(|write| &write.after);
        written.or_else(|| self.known.get(key))
    }

    /// What it has written to the database `name`.
    pub(super) fn writes_to(&self, name: &str) -> impl Iterator<Item = (&DocumentId, &Write)> {
        self.routes.get(name).map(|route| route.info.id).into_iter().flat_map(|database| {
            let writes = self.writes.range((database, DocumentId::from(""))..);
            writes
                .take_while(move |(key, _)| key.0 == database)
                .map(|(key, write)| (&key.1, &**write))
        })
    }

    /// Keeps a document that was read, if there is room.
    pub(super) fn remember(&mut self, key: Key, document: Option<&EncodedDocument>) {
        let bytes = ENTRY_BYTES + key.1.as_str().len() + document.map_or(0, |it| it.bytes().len());
        if self.known_bytes + bytes <= KNOWN_BYTES {
            self.known_bytes += bytes;
            self.known.insert(key, document.cloned());
        }
    }

    /// Adds a write. If the document was written before, the first `before` stays.
    pub(super) fn put(&mut self, key: Key, mut write: Write) {
        if let Some(earlier) = self.take_back(&key) {
            write.before = earlier.before;
        }
        if key.0.is_hidden() {
            self.claims += 1;
        } else {
            self.written_bytes += write.size_bytes();
        }
        self.writes.insert(key, Box::new(write));
    }

    /// Removes a write. Each new write of a document begins with this.
    pub(super) fn take_back(&mut self, key: &Key) -> Option<Write> {
        self.has_all_claims = false;
        for (_, values) in self.own_values.iter_mut().filter(|(index, _)| index.0 == key.0) {
            values.note_change(&key.1);
        }
        let write = self.writes.remove(key)?;
        if key.0.is_hidden() {
            self.claims -= 1;
        } else {
            self.written_bytes -= write.size_bytes();
        }
        Some(*write)
    }

    /// Checks the limits, if there were this many more documents with this many more bytes.
    pub(super) fn check_limits(&self, documents: usize, bytes: usize) -> Result<()> {
        let (documents, bytes) =
            (self.writes.len() - self.claims + documents, self.written_bytes + bytes);
        let limit = if documents > Limits::TRANSACTION_DOCUMENTS {
            format!("{} documents", Limits::TRANSACTION_DOCUMENTS)
        } else if documents > 1 && bytes > Limits::TRANSACTION_BYTES {
            format!("{} MiB", Limits::TRANSACTION_BYTES >> 20)
        } else {
            return Ok(());
        };
        let limit = format!("it writes more than the limit of {limit}; divide it");
        Err(Error::TransactionLimit { limit })
    }

    /// About how many bytes it takes.
    pub(super) fn size_bytes(&self) -> usize {
        let reads = self.seen.values().map(|seen| &seen.reads).chain(self.touched.values());
        let reads = reads.flatten().map(Reads::size_bytes);
        let writes =
            2 * self.written_bytes + self.writes.len() * ENTRY_BYTES * (1 + self.own_values.len());
        reads.sum::<usize>() + self.known_bytes + writes
    }

    /// Ends the attempt and frees its documents. Returns the shards on which it may have a hold.
    pub(super) fn finish(&mut self, end: End) -> Vec<ShardId> {
        let AttemptState { mut touched, held, seen, writes, began, .. } = std::mem::take(self);
        self.began = began;
        if let End::Failed(Error::TransactionConflict { .. })
        | End::Committed(Err(Error::TransactionConflict { .. })) = end
        {
            for (shard, seen) in seen {
                seen.reads.iter().for_each(|reads| add(touched.entry(shard).or_default(), reads));
            }
            for ((database, id), write) in writes {
                let written = Reads::of_keys(database, vec![key_of(&id)]);
                add(touched.entry(write.shard).or_default(), &written);
            }
            self.touched = touched;
        }
        self.end = Some(end);
        held
    }
}

/// Adds reads to those of their database.
pub(super) fn add(all: &mut Vec<Reads>, more: &Reads) {
    let at = all.iter().position(|reads| reads.database == more.database).unwrap_or(all.len());
    if at == all.len() {
        all.push(Reads { database: more.database, ..Reads::default() });
    }
    all[at].add(more);
}
