//! One database on one shard: its indexes, and the totals over its documents.
//!
//! Documents and index entries are in trees of the shard's page file. All changes of documents go
//! through [`Database::store`] as an [`Effect`]. It updates the totals and notes the changes of
//! index entries. [`Database::apply_index_changes`] then changes the indexes, before the command
//! ends.
//!
//! Invariants: those of the module, checked by [`Database::check_invariants`].
//!
//! **See also:** `shard/write.rs` for versions and timestamps.

use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::entry_changes::EntryChanges;
use super::feed::{Feed, NewRecords, Origin};
use super::index::{Coverage, HAS_FUNCTIONS, HAS_UNKNOWN, Index, StoredIndex, hash_definition};
use super::persistence::{StoredDatabase, documents_tree};
use super::rules::{self, Rule};
use super::transit::Transit;
use super::unique::UniqueKey;
use crate::codec::digest::{self, Hasher};
use crate::codec::document::EncodedDocument;
use crate::protocol::{Cause, Definition, ShardStats};
use crate::raft::{Position, StateError};
use crate::storage::{Snapshot, Store};
use crate::types::{DatabaseId, DocumentId, Feature, Result};

/// The last clearing of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Cleared {
    pub(super) token: u64,
    /// How many documents it has removed. A repeated command returns this number again.
    pub(super) removed: u64,
}

/// The totals over some documents.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Totals {
    pub(super) documents: u64,
    /// The bytes of all encoded documents.
    pub(super) bytes: u64,
    /// The sum of the documents' hashes.
    pub(super) digest: u64,
}

impl std::fmt::Display for Totals {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Totals { documents, bytes, digest } = self;
        write!(f, "{documents} documents of {bytes} bytes with the digest {digest:016x}")
    }
}

impl Totals {
    /// Counts one more document.
    pub(super) fn add(&mut self, encoded: &[u8]) {
        self.documents += 1;
        self.bytes += encoded.len() as u64;
        self.digest = self.digest.wrapping_add(digest::hash(encoded));
    }

    /// Removes a counted document from the totals.
    fn subtract(&mut self, encoded: &[u8]) {
        // Wrong totals in a page file must not cause a panic, so the subtractions saturate.
        self.documents = self.documents.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(encoded.len() as u64);
        self.digest = self.digest.wrapping_sub(digest::hash(encoded));
    }
}

/// What a commit does to one document. `None` means that there is no document.
pub(super) struct Effect {
    pub(super) id: DocumentId,
    pub(super) before: Option<EncodedDocument>,
    pub(super) after: Option<EncodedDocument>,
}

/// One open database.
#[derive(Clone)]
pub(super) struct Database {
    pub(super) id: DatabaseId,
    /// The name of the tree with its documents.
    pub(super) documents_tree: Bytes,
    /// In the order of their definitions. They are cloned with the database, so there should be
    /// few.
    pub(super) indexes: Vec<Index>,
    /// In the order in which they are checked.
    pub(super) rules: Arc<[Rule]>,
    /// The unique ones among the indexes.
    pub(super) unique: Arc<[UniqueKey]>,
    /// The version of the definitions that the indexes have.
    pub(super) indexes_version: u64,
    /// The number of the next index.
    pub(super) next_index: u64,
    pub(super) cleared: Option<Cleared>,
    pub(super) totals: Totals,
    pub(super) feed: Option<Feed>,
    pub(super) transit: Transit,
    /// The mark of its migration.
    pub(super) migration: Option<Arc<Definition>>,
}

impl Database {
    /// An empty database. The error says what is wrong with the definitions of its indexes.
    pub(super) fn new(
        id: DatabaseId,
        definitions: Vec<Definition>,
        level: u32,
    ) -> Result<Database> {
        Definition::check_all(&definitions)?;
        let migration = migration_among(&definitions);
        let (rules, definitions) = rules::split(definitions);
        let mut database = Database {
            id,
            documents_tree: documents_tree(id),
            indexes: Vec::new(),
            rules,
            unique: UniqueKey::all(&mut definitions.iter()),
            indexes_version: 0,
            next_index: 0,
            cleared: None,
            totals: Totals::default(),
            feed: None,
            transit: Transit::default(),
            migration,
        };

        for definition in definitions {
            let index = database.new_index(definition, level);
            database.indexes.push(index);
        }
        Ok(database)
    }

    /// A new index without entries, with a tree of its own.
    pub(super) fn new_index(&mut self, definition: Definition, level: u32) -> Index {
        self.next_index += 1;
        let has_functions = Feature::Functions.exists_at(level) && definition.needs_functions();
        let has_unknown = Feature::Unknown.exists_at(level) && definition.may_raise();
        let bits = [(has_functions, HAS_FUNCTIONS), (has_unknown, HAS_UNKNOWN)];
        let number =
            bits.iter().filter(|it| it.0).fold(self.next_index, |number, it| number | it.1);
        let is_empty = self.totals.documents == 0;
        let coverage = if is_empty { Coverage::Ready } else { Coverage::Building { up_to: None } };
        Index::new(self.id, number, definition, coverage)
    }

    /// The database from its stored form. The error says what is wrong with it.
    pub(super) fn from_stored(
        id: DatabaseId,
        stored: StoredDatabase,
    ) -> std::result::Result<Database, String> {
        let definitions: Vec<_> =
            stored.indexes.iter().map(|index| index.definition.clone()).collect();
        Definition::check_all(&definitions).map_err(|error| error.to_string())?;

        let indexes = stored.indexes.into_iter().filter(|index| index.definition.has_entries());
        let StoredDatabase { indexes_version, next_index, cleared, totals, .. } = stored;
        Ok(Database {
            id,
            documents_tree: documents_tree(id),
            indexes: indexes.map(|index| Index::from_stored(id, index)).collect(),
            unique: UniqueKey::all(&mut definitions.iter()),
            migration: migration_among(&definitions),
            rules: rules::split(definitions).0,
            indexes_version,
            next_index,
            cleared,
            totals,
            feed: None,
            transit: Transit::default(),
        })
    }

    /// Its stored form.
    pub(super) fn to_stored(&self) -> StoredDatabase {
        let others = self.checks().cloned().map(StoredIndex::without_entries);
        StoredDatabase {
            indexes_version: self.indexes_version,
            next_index: self.next_index,
            indexes: self.indexes.iter().map(Index::to_stored).chain(others).collect(),
            cleared: self.cleared,
            totals: self.totals,
        }
    }

    pub(super) fn stats(&self) -> ShardStats {
        ShardStats { documents: self.totals.documents, bytes: self.totals.bytes }
    }

    pub(super) fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.indexes.iter().map(|index| index.definition.as_ref())
    }

    /// The definitions that may refuse a write and have no entries: its rules, and its migration.
    fn checks(&self) -> impl Iterator<Item = &Definition> {
        self.rules_without_entries().chain(self.migration.as_deref())
    }

    /// The definitions of its rules, its migration and its feed.
    pub(super) fn without_entries(&self) -> impl Iterator<Item = Definition> {
        let feed = self.feed.as_ref().map(|feed| Definition::Feed(feed.settings));
        self.checks().cloned().chain(feed)
    }

    /// Whether it has exactly these indexes and constraints.
    pub(super) fn is_defined_by(&self, definitions: &[Definition]) -> bool {
        let rules = definitions.iter().filter(|it| it.checks_documents() && !it.has_entries());
        self.definitions().eq(definitions.iter().filter(|it| it.has_entries()))
            && self.rules_without_entries().eq(rules)
            && self.migration == migration_among(definitions)
            && self.feed.as_ref().map(|feed| feed.settings)
                == definitions.iter().find_map(Definition::feed)
    }

    /// The document under `id`.
    pub(super) fn get(
        &self,
        trees: &Store,
        id: &DocumentId,
    ) -> std::result::Result<Option<EncodedDocument>, StateError> {
        let found = trees.get(&self.documents_tree, id.as_str().as_bytes())?;
        let document = found.map(EncodedDocument::from_stored).transpose();
        document.map_err(|error| StateError::Decode {
            what: "a stored document",
            reason: format!("document '{id}': {error}"),
        })
    }

    /// Stores an effect, and notes in `changes` how the index entries change.
    pub(super) fn store(
        &mut self,
        trees: &mut Store,
        Effect { id, before, after }: &Effect,
        changes: &mut [EntryChanges],
        level: u32,
    ) -> std::result::Result<(), StateError> {
        let key = id.as_str().as_bytes();
        if let Some(before) = before {
            self.totals.subtract(before.bytes());
        }
        if let Some(after) = after {
            let packed = Feature::Compression.exists_at(level).then(|| after.packed()).flatten();
            trees.insert(&self.documents_tree, key, packed.as_deref().unwrap_or(after.bytes()))?;
            self.totals.add(after.bytes());
        } else {
            trees.remove(&self.documents_tree, key)?;
        }

        for (index, changes) in self.indexes.iter_mut().zip(changes) {
            index.update(changes, id, before.as_ref(), after.as_ref());
        }
        Ok(())
    }

    /// An empty list of changes for each index.
    pub(super) fn new_index_changes(&self) -> Vec<EntryChanges> {
        self.indexes.iter().map(|_| EntryChanges::default()).collect()
    }

    /// Applies the noted changes of index entries. Every command that notes some calls this before
    /// it ends.
    pub(super) fn apply_index_changes(
        &mut self,
        trees: &mut Store,
        changes: &mut [EntryChanges],
    ) -> std::result::Result<(), StateError> {
        for (index, changes) in self.indexes.iter_mut().zip(changes) {
            index.apply_changes(trees, changes)?;
        }
        Ok(())
    }

    /// Removes all documents, unless this clearing or a later one was done before. Returns how many
    /// documents this clearing has removed.
    pub(super) fn clear(
        &mut self,
        trees: &mut Store,
        token: u64,
        at: Position,
    ) -> std::result::Result<u64, StateError> {
        match self.cleared {
            Some(last) if last.token == token => return Ok(last.removed),
            Some(last) if last.token > token => return Ok(0),
            _ => {}
        }

        let removed = self.stats().documents;
        self.drop_documents(trees)?;
        self.cleared = Some(Cleared { token, removed });
        if let Some(feed) = &mut self.feed {
            let mut record = NewRecords::default();
            feed.add(&mut record, &Origin::local(Cause::Clear(token), at), &[]);
            feed.store(trees, &mut record, at)?;
        }
        Ok(removed)
    }

    /// Removes all documents. The feed does not learn of it.
    pub(super) fn drop_documents(
        &mut self,
        trees: &mut Store,
    ) -> std::result::Result<(), StateError> {
        self.drop_trees(trees)?;
        for index in &mut self.indexes {
            // There are no documents, so the index is complete.
            index.reset(Coverage::Ready);
        }
        self.totals = Totals::default();
        Ok(())
    }

    /// Drops the trees of all documents and all index entries. Their pages are freed gradually.
    pub(super) fn drop_trees(&self, trees: &mut Store) -> std::result::Result<(), StateError> {
        trees.drop_tree(&self.documents_tree)?;
        self.drop_unsent(trees)?;
        for index in &self.indexes {
            index.drop_trees(trees)?;
        }
        Ok(())
    }

    pub(super) fn hash_into(&self, hasher: &mut Hasher) {
        hasher.number(self.indexes_version);
        hasher.number(self.indexes.len() as u64);
        for index in &self.indexes {
            index.hash_into(hasher);
        }
        for definition in self.checks() {
            hash_definition(definition, hasher);
        }
        hasher.number(u64::from(self.cleared.is_some()));
        hasher.number(self.cleared.map_or(0, |last| last.token));
        hasher.number(self.cleared.map_or(0, |last| last.removed));
        hasher.number(self.totals.documents);
        hasher.number(self.totals.bytes);
        hasher.number(self.totals.digest);
        if let Some(feed) = &self.feed {
            feed.hash_into(hasher);
        }
        self.transit
            .encode(crate::format::UNKNOWN_LEVEL)
            .iter()
            .for_each(|transit| hasher.bytes(transit));
    }

    /// Reads all documents and index entries and checks them against the totals and each other.
    pub(super) fn check_invariants(&self, trees: &Snapshot) -> std::result::Result<(), String> {
        let mut totals = Totals::default();
        let mut documents = Vec::new();
        for entry in trees.iter(&self.documents_tree) {
            let (key, value) = entry.map_err(|error| error.to_string())?;
            let document =
                EncodedDocument::from_stored(value).map_err(|error| error.to_string())?;
            let id = document.metadata().map_err(|error| format!("{key:?}: {error}"))?.id;
            if id.as_str().as_bytes() != &key[..] {
                return Err(format!("document {id} is stored as {key:?}"));
            }
            totals.add(document.bytes());
            documents.push(document);
        }

        if totals != self.totals {
            return Err(format!("there are {totals}, not {}", self.totals));
        }
        for index in &self.indexes {
            let checked = index.check(trees, &documents);
            checked.map_err(|reason| format!("index {}: {reason}", index.definition.name()))?;
        }
        Ok(())
    }
}

/// The definition of a migration among these.
pub(super) fn migration_among(definitions: &[Definition]) -> Option<Arc<Definition>> {
    definitions.iter().find(|it| it.migration().is_some()).cloned().map(Arc::new)
}
