//! Reads a shard, or one of its databases, as it was at one moment.
//!
//! A view shares the shard's pages, so creating and cloning it costs O(1). It shows the same
//! documents as long as it exists, whatever is written to the shard. Its pages are not overwritten
//! during that time, so the page file grows by those that are changed, each of them once.
//!
//! A view of a database caches the trees that it has looked up, with their upper pages. Its clones
//! share this cache, and the view of the shard keeps the first few for later reads.
//!
//! As a [`QuerySource`] it returns documents in a leaf without copying them. Such a document keeps
//! its page in memory, so a caller that keeps documents for long has to copy them. Documents are
//! not validated again: each was validated before it was stored, and the checksum of a page is
//! verified when the page is read.

use std::ops::{Bound, ControlFlow};
use std::sync::{Arc, OnceLock};

use super::closed_databases::ClosedIds;
use super::database::{Database, Totals};
use super::document_scan::visit_documents;
use super::feed::Feed;
use super::id_index;
use super::index::Index;
use super::search_entries::SearchEntries;
use super::transactions::{Intent, Intents, Known, Recent, has_forgotten_names, known_name};
use super::{Shard, UniqueKey};
use crate::codec::document::{EncodedDocument, ObjectRef};
use crate::codec::entry::id_in;
use crate::protocol::{
    DatabaseTotals, Definition, Horizon, IndexStatus, ShardStats, Votes, key_of,
};
use crate::query::search::OpenIndex;
use crate::query::{
    Direction, Documents, Entry, Estimate, Ids, LookAtDocuments, LookAtEntry, Part, QuerySource,
    SourceIndex,
};
use crate::storage::{self, BPlusTree, Range, Snapshot, StorageError, Tree};
use crate::types::{
    DatabaseId, DocumentId, Error, IndexName, LogIndex, PlantedBug, Result, is_planted,
};

/// How many views of databases the view of a shard keeps.
const KEPT_VIEWS: usize = 16;

/// An immutable snapshot of a shard. It has no lifetime and is cheap to clone.
#[derive(Clone)]
pub struct ShardView(Arc<ShardState>);

struct ShardState {
    databases: BPlusTree<DatabaseId, Arc<Database>>,
    closed: ClosedIds,
    intents: Intents,
    needs: Arc<Votes>,
    recent: Recent,
    trees: Snapshot,
    /// The views of the databases that were read first.
    views: [OnceLock<DatabaseView>; KEPT_VIEWS],
}

impl ShardView {
    pub(super) fn new(shard: &Shard, trees: Snapshot) -> ShardView {
        ShardView(Arc::new(ShardState {
            databases: shard.databases.clone(),
            closed: shard.closed.clone(),
            intents: shard.transactions.intents.clone(),
            needs: shard.transactions.needs.clone(),
            recent: shard.transactions.recent.clone(),
            trees,
            views: Default::default(),
        }))
    }

    /// Its trees. Those that copy what the shard keeps in memory are as of the last flush.
    pub fn trees(&self) -> &Snapshot {
        &self.0.trees
    }

    /// Its horizon, if its last entry is `applied`.
    pub(crate) fn horizon(&self, applied: LogIndex) -> Horizon {
        Horizon { applied, needs: Votes::clone(&self.0.needs) }
    }

    /// The transactions that are prepared and not finished. The view has none of their writes.
    pub(crate) fn intents(&self) -> &[Arc<Intent>] {
        &self.0.intents
    }

    /// Whether no prepared transaction writes to a database: to the document with this id, or to
    /// any.
    pub(crate) fn is_settled(&self, database: DatabaseId, id: Option<&DocumentId>) -> bool {
        !self.intents().iter().any(|intent| intent.writes_in(database, id.map(key_of)))
    }

    /// The recent changes of the replica, also those after this view.
    pub(crate) fn recent(&self) -> &Recent {
        &self.0.recent
    }

    /// The feed of a database; `None` if it is off.
    pub(crate) fn feed(&self, database: DatabaseId) -> Result<Option<&Feed>> {
        Ok(self.0.databases.get(&database).ok_or(Error::DatabaseGone { database })?.feed.as_ref())
    }

    /// What the shard knows of the idempotency key of a transaction.
    pub(crate) fn known_name(&self, name: u64) -> Result<Known> {
        known_name(&self.0.trees, name).map_err(|error| error.to_public())
    }

    /// Whether the shard has forgotten the idempotency key of any transaction.
    pub(crate) fn has_forgotten_names(&self) -> Result<bool> {
        has_forgotten_names(&self.0.trees).map_err(|error| error.to_public())
    }

    /// Whether a database has moved to other shards.
    pub(crate) fn has_left(&self, id: DatabaseId) -> bool {
        self.0.databases.get(&id).is_some_and(|database| database.transit.has_left())
    }

    /// Whether a database is open, and no migration makes it refuse writes.
    pub(crate) fn accepts_writes(&self, id: DatabaseId) -> bool {
        self.0.databases.get(&id).is_some_and(|it| it.check_accepts_writes().is_ok())
    }

    /// As [`ShardView::database`], for the request of a client. A resharding may refuse it.
    pub(crate) fn served(&self, id: DatabaseId) -> Result<DatabaseView> {
        let view = self.database(id)?;
        let transit = &view.database().transit;
        if !(is_planted(PlantedBug::FenceLetsReads) && transit.is_fenced_source()) {
            transit.check_serves()?;
        }
        Ok(view)
    }

    /// As [`ShardView::served`], for a read of documents or changes. A migration may refuse it.
    pub(crate) fn readable(&self, id: DatabaseId) -> Result<DatabaseView> {
        let view = self.served(id)?;
        if id.is_hidden() {
            self.check_accepts_reads(id)?;
        } else {
            view.database().check_accepts_reads()?;
        }
        Ok(view)
    }

    /// Refuses a read of a database that has moved to another cluster, or of its claims. One that
    /// is not open passes.
    pub(crate) fn check_accepts_reads(&self, id: DatabaseId) -> Result<()> {
        self.0.databases.get(&id.visible()).map_or(Ok(()), |it| it.check_accepts_reads())
    }

    /// One of its databases.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseGone`] if it is not open here.
    pub fn database(&self, id: DatabaseId) -> Result<DatabaseView> {
        let views = &self.0.views;
        if let Some(view) = views.iter().map_while(OnceLock::get).find(|view| view.id() == id) {
            return Ok(view.clone());
        }

        let database = self.0.databases.get(&id).ok_or(Error::DatabaseGone { database: id })?;
        let view = DatabaseView::new(id, Arc::clone(database), self.0.trees.clone());
        if let Some(free) = views.iter().find(|kept| kept.get().is_none()) {
            free.get_or_init(|| view.clone());
        }
        Ok(view)
    }

    /// The ids of the databases that are open here, in order.
    pub fn databases(&self) -> impl Iterator<Item = DatabaseId> {
        self.0.databases.iter().map(|(id, _)| *id).filter(|id| !id.is_hidden())
    }

    /// Reads everything and checks the invariants of the shard; for tests and repairs.
    ///
    /// # Errors
    ///
    /// A description of the first invariant that does not hold.
    pub fn check_invariants(&self) -> std::result::Result<(), String> {
        self.0.databases.check_invariants()?;
        for (id, database) in &self.0.databases {
            if self.0.closed.remembers(*id) {
                return Err(format!("database {id} is both open and closed"));
            }
            let checked = database.check_invariants(&self.0.trees);
            checked.map_err(|reason| format!("database {id}: {reason}"))?;
        }
        self.0.closed.check_invariants()
    }
}

/// An immutable snapshot of one database on one shard. It has no lifetime and is cheap to clone.
#[derive(Clone)]
pub struct DatabaseView(Arc<DatabaseState>);

struct DatabaseState {
    id: DatabaseId,
    database: Arc<Database>,
    trees: Snapshot,
    cache: LookupCache,
}

/// What a view has looked up already.
struct LookupCache {
    /// The indexes, as a query's planner needs them.
    descriptions: OnceLock<Arc<[SourceIndex]>>,
    documents: OnceLock<Tree>,
    /// The trees of the indexes, in the order of the database's indexes.
    indexes: Box<[OnceLock<Tree>]>,
}

impl DatabaseView {
    /// Adds to the status of each search index how many documents it has listed apart.
    pub(crate) fn count_unindexed(&self, statuses: &mut [IndexStatus]) -> Result<()> {
        for open in self.search_indexes()? {
            let is_its =
                |it: &&mut IndexStatus| it.definition.index_name() == Some(open.index.name());
            if let Some(status) = statuses.iter_mut().find(is_its) {
                status.unindexed = open.unindexed()?;
            }
        }
        Ok(())
    }

    fn new(id: DatabaseId, database: Arc<Database>, trees: Snapshot) -> DatabaseView {
        let indexes = database.indexes.iter().map(|_| OnceLock::new()).collect();
        let cache =
            LookupCache { descriptions: OnceLock::new(), documents: OnceLock::new(), indexes };
        DatabaseView(Arc::new(DatabaseState { id, database, trees, cache }))
    }

    /// The tree called `name`. The first call looks it up and puts it into `cached`.
    fn tree<'t>(&self, cached: &'t OnceLock<Tree>, name: &[u8]) -> Result<&'t Tree> {
        if let Some(tree) = cached.get() {
            return Ok(tree);
        }
        let tree = self.0.trees.tree(name)?;
        Ok(cached.get_or_init(|| tree))
    }

    /// The tree of an index; `None` if there is no such index.
    fn index_tree(&self, index: &IndexName) -> Option<(&Index, Result<&Tree>)> {
        let mut indexes = self.0.database.indexes.iter().zip(&self.0.cache.indexes);
        let (index, cached) = indexes.find(|(known, _)| known.name == *index)?;
        Some((index, self.tree(cached, &index.tree)))
    }

    pub(super) fn database(&self) -> &Database {
        &self.0.database
    }

    /// The id of the database.
    pub fn id(&self) -> DatabaseId {
        self.0.id
    }

    /// A copy of the document with this id, with its metadata; `None` if there is none.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`] or [`Error::Corrupt`] when a page cannot be read.
    pub fn get(&self, id: &DocumentId) -> Result<Option<EncodedDocument>> {
        let found = self.documents_tree()?.get(id.as_str().as_bytes())?;
        Ok(found.map(EncodedDocument::from_verified_stored))
    }

    /// How many documents it has, and how many bytes their encoded forms have in total.
    pub fn stats(&self) -> ShardStats {
        self.0.database.stats()
    }

    /// How many documents it has, their bytes, and the sum of their digests.
    pub fn totals(&self) -> DatabaseTotals {
        let Totals { documents, bytes, digest } = self.0.database.totals;
        DatabaseTotals { database: self.0.id, documents, bytes, digest }
    }

    /// Its unique indexes.
    pub(crate) fn unique(&self) -> Arc<[UniqueKey]> {
        self.0.database.unique.clone()
    }

    /// The definitions of its secondary indexes.
    pub fn definitions(&self) -> impl Iterator<Item = &Definition> {
        self.0.database.definitions()
    }

    /// The documents in the order of their ids; only those behind `after`, if it is given.
    pub fn documents(&self, after: Option<&DocumentId>) -> DocumentsOf {
        let after = after.map(|id| id.as_str().as_bytes());
        let low = after.map_or(Bound::Unbounded, Bound::Excluded);
        let tree = &self.0.database.documents_tree;
        let direction = storage::Direction::Ascending;
        DocumentsOf(self.0.trees.range(tree, low, Bound::Unbounded, direction))
    }

    /// The tree of the documents.
    fn documents_tree(&self) -> Result<&Tree> {
        self.tree(&self.0.cache.documents, &self.0.database.documents_tree)
    }

    /// The entries of an index within bounds; `None` if there is no such index.
    fn entries(
        &self,
        index: &IndexName,
        (low, high): (&[u8], &[u8]),
        direction: Direction,
    ) -> Result<Option<Entries>> {
        let direction = match direction {
            Direction::Ascending => storage::Direction::Ascending,
            Direction::Descending => storage::Direction::Descending,
        };
        let range = |tree: &Tree, low: &[u8], high: &[u8]| {
            tree.range(Bound::Included(low), Bound::Excluded(high), direction)
        };

        if id_index::is_named(index, &self.0.database.indexes) {
            let (low, high) = (id_index::position(low), id_index::position(high));
            return Ok(Some(Entries::OfIds(
                range(self.documents_tree()?, &low, &high),
                Vec::new(),
            )));
        }
        let Some((_, tree)) = self.index_tree(index) else { return Ok(None) };
        Ok(Some(Entries::OfIndex(range(tree?, low, high))))
    }
}

/// The entries of an index, one after the other.
enum Entries {
    /// They are in a tree.
    OfIndex(Range),
    /// They are made from the ids of the documents, in this memory.
    OfIds(Range, Vec<u8>),
}

/// The documents of a database, one after the other.
#[derive(Debug)]
pub struct DocumentsOf(Range);

impl Iterator for DocumentsOf {
    type Item = Result<EncodedDocument>;

    fn next(&mut self) -> Option<Self::Item> {
        let value = self.0.next_value().transpose()?;
        Some(value.map(EncodedDocument::from_verified_stored).map_err(Error::from))
    }
}

impl Entries {
    /// Calls `look` with the next entry. Returns `None` behind the last one.
    fn next<R>(&mut self, look: impl FnOnce(Entry<'_>) -> Result<R>) -> Result<Option<R>> {
        let without_id = |key: &[u8]| {
            let reason = format!("the index entry {key:02x?} ends with no id");
            Error::from(StorageError::Refused { reason })
        };
        let result = match self {
            Entries::OfIndex(range) => range.next_with(|key, value| match id_in(key, value) {
                Some(id) => look(Entry { key, id }),
                None => Err(without_id(key)),
            }),
            Entries::OfIds(range, entry) => range.next_key(|key| match std::str::from_utf8(key) {
                Ok(id) => {
                    id_index::write_entry(id, entry);
                    look(Entry { key: entry, id })
                }
                Err(_) => Err(without_id(key)),
            }),
        };
        result?.transpose()
    }

    /// How many entries the next leaf has. It is skipped.
    fn count_leaf(&mut self) -> Result<Option<u64>> {
        let (Entries::OfIndex(range) | Entries::OfIds(range, _)) = self;
        Ok(range.count_leaf()?)
    }
}

/// The document ids of the entries of an index, one after the other.
struct IdsOf(Entries);

impl Iterator for IdsOf {
    type Item = Result<DocumentId>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next(|entry| Ok(DocumentId::from(entry.id))).transpose()
    }
}

/// The documents after one id, up to another.
struct PartOfView {
    view: DatabaseView,
    after: Option<DocumentId>,
    last: Option<DocumentId>,
}

impl Part for PartOfView {
    fn visit(&self, look: &mut LookAtDocuments<'_>) -> Result<()> {
        let [after, last] =
            [&self.after, &self.last].map(|id| Some(id.as_ref()?.as_str().as_bytes()));
        let DatabaseState { database, trees, .. } = &*self.view.0;
        visit_documents(trees, &database.documents_tree, (after, last), look).map(|_| ())
    }

    fn last(&self) -> Option<&DocumentId> {
        self.last.as_ref()
    }
}

impl QuerySource for DatabaseView {
    fn documents<'a>(&'a self, after: Option<&DocumentId>) -> Documents<'a> {
        Box::new(self.documents(after))
    }

    fn visit(&self, look: &mut dyn FnMut(&[ObjectRef<'_>]) -> Result<()>) -> Result<()> {
        let tree = &self.0.database.documents_tree;
        visit_documents(&self.0.trees, tree, (None, None), |some| {
            look(some).map(ControlFlow::Continue)
        })
        .map(|_| ())
    }

    fn split(
        &self,
        after: Option<&DocumentId>,
        documents: u64,
        parts: usize,
    ) -> Result<Vec<Box<dyn Part>>> {
        let start = after.map_or(&[][..], |id| id.as_str().as_bytes());
        let (ends, is_to_end) = self.documents_tree()?.divide(start, documents, parts)?;
        let ends = ends.into_iter().map(|id| String::from_utf8(id).ok().map(DocumentId::from));
        // A key that is no id is damaged. A scan in one piece does not need it.
        let Some(ends) = ends.collect::<Option<Vec<_>>>() else { return Ok(Vec::new()) };

        let mut after = after.cloned();
        let part = |last: Option<DocumentId>| -> Box<dyn Part> {
            let after = std::mem::replace(&mut after, last.clone());
            Box::new(PartOfView { view: self.clone(), after, last })
        };
        Ok(ends.into_iter().map(Some).chain(is_to_end.then_some(None)).map(part).collect())
    }

    fn visit_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        direction: Direction,
        look: &mut LookAtEntry<'_>,
    ) -> Result<()> {
        let Some(mut entries) = self.entries(index, bounds, direction)? else { return Ok(()) };
        while let Some(ControlFlow::Continue(())) = entries.next(&mut *look)? {}
        Ok(())
    }

    fn index_ids<'a>(&'a self, index: &IndexName, bounds: (&[u8], &[u8])) -> Ids<'a> {
        match self.entries(index, bounds, Direction::Ascending) {
            Ok(entries) => Box::new(entries.into_iter().flat_map(IdsOf)),
            Err(error) => Box::new(std::iter::once(Err(error))),
        }
    }

    fn count_entries(
        &self,
        index: &IndexName,
        bounds: (&[u8], &[u8]),
        go_on: &mut dyn FnMut(u64) -> Result<()>,
    ) -> Result<u64> {
        let entries = self.entries(index, bounds, Direction::Ascending)?;
        let Some(mut entries) = entries else { return Ok(0) };
        let mut count = 0;
        while let Some(of_leaf) = entries.count_leaf()? {
            go_on(of_leaf)?;
            count += of_leaf;
        }
        Ok(count)
    }

    fn estimate_entries(&self, index: &IndexName, (low, high): (&[u8], &[u8])) -> Result<Estimate> {
        let mut ids = Vec::new();
        let found = if id_index::is_named(index, &self.0.database.indexes) {
            let (low, high) = (id_index::position(low), id_index::position(high));
            let take = |key: &[u8], _: &[u8]| {
                ids.extend(std::str::from_utf8(key).ok().map(DocumentId::from));
            };
            self.documents_tree()?.estimate(&low, &high, take)?
        } else {
            let Some((_, tree)) = self.index_tree(index) else { return Ok(Estimate::default()) };
            let take =
                |key: &[u8], value: &[u8]| ids.extend(id_in(key, value).map(DocumentId::from));
            tree?.estimate(low, high, take)?
        };
        // An entry without an id is damaged. A later scan of the entries reports it.
        let is_all = found.shown && ids.len() as u64 == found.entries;
        Ok(Estimate { entries: found.entries, ids: is_all.then_some(ids) })
    }

    fn document(&self, id: &str) -> Result<Option<EncodedDocument>> {
        let tree = self.documents_tree()?;
        Ok(tree.get_shared(id.as_bytes())?.map(EncodedDocument::from_verified_stored))
    }

    fn documents_at_hand(&self, ids: &[&str]) -> Vec<Option<EncodedDocument>> {
        let Ok(tree) = self.documents_tree() else { return Vec::new() };
        let keys: Vec<&[u8]> = ids.iter().map(|id| id.as_bytes()).collect();
        let found = tree.get_cached(&keys).into_iter();
        found.map(|found| found.map(EncodedDocument::from_verified_stored)).collect()
    }

    fn indexes(&self) -> Arc<[SourceIndex]> {
        let index = |index: &Index| SourceIndex {
            name: index.name.clone(),
            fields: Arc::clone(&index.fields),
            complete: index.is_ready(),
            cut: index.cuts > 0,
        };
        let own = &self.0.database.indexes;
        let listed = own.iter().filter(|index| index.definition.is_ordered());
        let all = || listed.map(index).chain(id_index::description(own)).collect();
        self.0.cache.descriptions.get_or_init(all).clone()
    }

    fn search_indexes(&self) -> Result<Vec<OpenIndex>> {
        let mut all = Vec::new();
        for (index, cached) in self.0.database.indexes.iter().zip(&self.0.cache.indexes) {
            if let Some(search) = index.search.clone().filter(|_| index.is_ready()) {
                let entries = Arc::new(SearchEntries(self.tree(cached, &index.tree)?.clone()));
                all.push(OpenIndex { index: search, entries });
            }
        }
        Ok(all)
    }

    fn count(&self) -> u64 {
        self.stats().documents
    }

    fn bytes(&self) -> u64 {
        self.stats().bytes
    }
}

#[cfg(test)]
mod tests {
    //! Proves that all ways to read a document return the same one, and which of them share its
    //! page.

    use super::super::testing::TestShard;
    use super::super::{Command, Response};
    use crate::codec::EncodedDocument;
    use crate::protocol::WriteOp;
    use crate::query::QuerySource;
    use crate::raft::Position;
    use crate::types::{DatabaseId, Limits, LogIndex, Term, Timestamp};

    #[test]
    fn get_returns_copies_and_a_source_shares_pages() {
        let mut shard = TestShard::default();
        let database = DatabaseId(1);
        let body = |bytes: usize| {
            let json = format!("{{\"text\": \"{}\"}}", "x".repeat(bytes));
            let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
            body.unwrap().bytes().clone()
        };
        let insert = |(id, bytes): (usize, usize)| WriteOp::Insert {
            id: format!("{id:03}").into(),
            body: body(bytes),
        };

        // Enough documents for branches, and some that are too long for a leaf.
        let sizes: Vec<usize> = (0..300).map(|n| if n % 50 == 7 { 30_000 } else { 700 }).collect();
        let operations = sizes.iter().copied().enumerate().map(insert).collect();
        let open = Command::Open { database, indexes: Vec::new() };
        for (index, command) in (1..).zip([open, Command::Write { database, operations }]) {
            let position = Position { term: Term(1), index: LogIndex(index), time: Timestamp(1) };
            let response = shard.apply(position, command).unwrap();
            assert!(!matches!(response, Response::Refused(_)));
        }

        let view = shard.database(database).unwrap();
        let scanned: Vec<_> = view.documents(None).map(Result::unwrap).collect();
        assert_eq!(scanned.len(), sizes.len());
        for (n, scanned) in scanned.iter().enumerate() {
            let id = format!("{n:03}").into();
            let got = view.get(&id).unwrap().expect("it was inserted");
            let shared = view.document(id.as_str()).unwrap().expect("it was inserted");
            assert_eq!((&got, &shared), (scanned, scanned));
            assert!(got.bytes().is_unique());
            assert_eq!(shared.bytes().is_unique(), sizes[n] > 2_000);
        }
        assert_eq!(view.document("300").unwrap(), None);
    }
}
