//! The replicated state of one shard: the documents of its databases that belong to it, with their
//! indexes.
//!
//! ```text
//! Command ──▶ Shard::apply ──▶ Response        ShardView::database(id) ──▶ DatabaseView
//!               │ Open, Clear, Close, Commit,    an O(1) snapshot: a query's QuerySource,
//!               ▼ SetIndexes, FillIndex          reads by id, sizes
//!   in memory   databases: id ─▶ Database { indexes, totals }, closed ids
//!   in trees    documents, one tree per database; entries, one tree per index
//! ```
//!
//! Every replica applies the same commands in the same order, and must reach the same state. So
//! this module has no clock, no randomness and no network: the time comes with the entry. A commit
//! of documents takes these steps:
//!
//! 1. The shard checks that it still serves the database, and accepts writes to it. The command may
//!    have been proposed before the database began to move.
//! 2. If a prepared transaction locks what the commit touches, the command is *put off*, and
//!    changes nothing. `apply` cannot wait, since the entry that frees the lock comes later in the
//!    same log. The worker waits instead, and proposes again.
//! 3. The conditions are tested, and the mutations run on a draft of the documents. A refusal is a
//!    response, equal on all replicas. Only a failure of the replica itself is an `Err`.
//! 4. When the last mutation is accepted, the documents are stored. Their index entries, the totals
//!    and the feed change in the same entry, so no reader sees one without the others.
//!
//! Documents are in the trees of the group's page file, so they need not fit into memory
//! (`storage::Store`). A reader, a query with many pages of results, and the sender of a snapshot
//! each keep the state of one moment. Meanwhile `apply` copies only the pages that one of them
//! still uses (copy on write).
//!
//! - `command`: the commands and their answers.
//! - `database`: one database: its documents, its indexes and the totals over them.
//! - `write`: what a commit does to documents, and when it is refused. `conditions`: when its
//!   conditions hold. `just_deleted`: the time of creation of a document that is inserted again.
//! - `index`: one secondary index. `indexes`: all indexes of a database, and how they are built.
//!   `entry_changes`: changes of index entries, applied in batches. `runs`: the sorted entries of
//!   a large new index. `search_entries`, `search_changes`: reading and changing a search index.
//! - `rules`: what every written document must satisfy. `expiry`: deletes documents by a time.
//! - `feed`: the recent changes of a database, for readers outside.
//! - `closed_databases`: the ids that are never opened again, in bounded memory.
//! - `size`: the size of a document, as the limit counts it. `id_index`: the ids as an index on
//!   `_id`.
//! - `copies`: how many pages a change of documents copies.
//! - `transactions`: votes, locks and the test for conflicts.
//! - `transit`: a database that moves to other shards. `migration`: one that moves to another
//!   cluster.
//! - `unique`: the values that documents claim, and the hidden databases with the claims.
//! - `editor`, `unset`: the mutation that an edit leads to. They run before an entry is proposed.
//! - `lost_log`, `known_constraints`: continuing from a replica that may lack the end of the log.
//! - `view`: reading. `document_scan`: reading every document.
//! - `persistence`: the names and the content of the trees. `snapshot_check`: checks the trees that
//!   another replica has sent.
//!
//! Invariants:
//! 1. Every index has exactly the entries of the documents that it covers. When it is built, it
//!    covers all.
//! 2. The totals of a database are those of its documents.
//! 3. A database that was closed here is never opened here again. So a delayed command cannot
//!    restore a deleted database or write to it, however late it is.
//! 4. A refused command or commit changes nothing.
//! 5. `apply` runs no lambdas but those of indexes and rules, and the filters of transactions.

mod closed_databases;
mod command;
mod conditions;
mod copies;
mod database;
mod document_scan;
mod editor;
mod entry_changes;
mod expiry;
mod feed;
mod id_index;
mod index;
mod indexes;
mod just_deleted;
mod known_constraints;
mod lost_log;
mod migration;
mod persistence;
mod rules;
mod runs;
mod search_changes;
mod search_entries;
mod size;
mod snapshot_check;
#[cfg(test)]
mod tests;
mod transactions;
mod transit;
mod unique;
mod unset;
mod view;
mod write;

#[cfg(test)]
pub(crate) mod testing;

use std::sync::Arc;

use crate::codec::digest;
use crate::format::{self, Form};
use crate::protocol::{
    Commit, Commits, Committed, Definition, IndexStatus, Memo, Note, Returned, ShardStats, WriteOp,
};
use crate::raft::{Position, StateError, StateMachine};
use crate::sorted::SortedSet;
use crate::storage::{BPlusTree, Snapshot, Store};
use crate::types::{DatabaseId, Error, Outcome, PlantedBug, Result, Timestamp, is_planted};

use closed_databases::ClosedIds;
use database::Database;
use just_deleted::JustDeleted;
use transactions::Transactions;
use write::{Bodies, WriteContext};

pub use command::{Command, Response};
pub(crate) use conditions::{as_planned, holds, unchanged};
pub(crate) use editor::{Editor, Planned, with_times};
pub use expiry::Expiring;
pub(crate) use expiry::Lifetime;
pub(crate) use known_constraints::KnownConstraints;
pub use persistence::documents_tree;
pub(crate) use rules::Rule;
pub(crate) use size::check_sent;
pub use size::{body_size, check_body_size};
pub use snapshot_check::ShardInspector;
pub(crate) use transactions::{Comparison, Known, LogTail, ReadSet, Settlement};
pub use transactions::{
    PartialTransaction, PreparedWrites, TransactionStep, committed_transactions, prepared_writes,
};
pub(crate) use unique::{UniqueKey, claim_body, owner_in};
pub use view::{DatabaseView, DocumentsOf, ShardView};
pub(crate) use write::check_limits;

/// The replicated state of one shard: the part that is in memory, besides its trees.
#[derive(Default)]
pub struct Shard {
    databases: BPlusTree<DatabaseId, Arc<Database>>,
    closed: ClosedIds,
    just_deleted: JustDeleted,
    transactions: Transactions,
    /// The databases that have expiry.
    expiring: SortedSet<DatabaseId>,
    /// The databases whose feed is on.
    with_feed: SortedSet<DatabaseId>,
    /// The databases whose records in the trees are outdated, including closed ones.
    changed: SortedSet<DatabaseId>,
    /// Whether the closed ids in the trees are outdated.
    closed_changed: bool,
    /// How many shards the cluster had at first, if it has more now.
    key_homes: Option<u32>,
    /// The level of its group.
    level: u32,
}

impl Shard {
    /// Whether a database was closed here permanently.
    pub(crate) fn has_closed(&self, id: DatabaseId) -> bool {
        self.databases.get(&id).is_none() && self.closed.contains(id)
    }

    /// The size of one database.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseGone`] if it is not open here.
    pub fn stats(&self, id: DatabaseId) -> Result<ShardStats> {
        let database = self.databases.get(&id).ok_or(Error::DatabaseGone { database: id })?;
        Ok(database.stats())
    }

    /// The state of one database's indexes, in the order of their definitions.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseGone`] if it is not open here.
    pub fn indexes(&self, id: DatabaseId) -> Result<Vec<IndexStatus>> {
        let database = self.databases.get(&id).ok_or(Error::DatabaseGone { database: id })?;
        Ok(database.index_statuses())
    }

    /// Whether a database has these indexes, or later ones.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseGone`] if it is not open here.
    pub fn has_indexes(
        &self,
        id: DatabaseId,
        version: u64,
        definitions: &[Definition],
    ) -> Result<bool> {
        let database = self.databases.get(&id).ok_or(Error::DatabaseGone { database: id })?;
        let same = version == database.indexes_version && database.is_defined_by(definitions);
        Ok(same || version < database.indexes_version)
    }

    /// The definitions of each open database, with their version.
    pub(crate) fn definitions(&self) -> Vec<(DatabaseId, (u64, Vec<Definition>))> {
        let visible = self.databases.iter().filter(|(id, _)| !id.is_hidden());
        let defined = visible.map(|(id, database)| {
            let all = database.definitions().cloned().chain(database.without_entries()).collect();
            (*id, (database.indexes_version, all))
        });
        defined.collect()
    }

    /// The command that builds the next part of the first incomplete index, from at most
    /// `max_documents` documents; `None` if all indexes are complete.
    pub fn next_build(&self, max_documents: u32) -> Option<Command> {
        self.databases.iter().find_map(|(id, database)| {
            let (index, after) = database.index_to_build(self.level)?;
            Some(Command::FillIndex { database: *id, index, after, max_documents })
        })
    }

    /// Whether an index has to be built again, because its entries are those of an earlier level.
    pub(crate) fn has_outdated_index(&self) -> bool {
        let mut indexes = self.databases.iter().flat_map(|(_, database)| &database.indexes);
        indexes.any(|index| index.is_outdated_at(self.level))
    }

    /// The ids of the databases that are open here, in order.
    pub fn databases(&self) -> impl Iterator<Item = DatabaseId> {
        self.databases.iter().map(|(id, _)| *id).filter(|id| !id.is_hidden())
    }

    /// For each database with a unique index: how many claims it has here, and how many its
    /// documents here can need at most.
    pub(crate) fn claim_counts(&self) -> Vec<(DatabaseId, u64, u64)> {
        let counts = self.all().filter(|(id, _)| id.is_hidden()).filter_map(|(id, claims)| {
            let open = self.databases.get(&id.visible())?;
            let needed = open.stats().documents * open.unique.len() as u64;
            Some((open.id, claims.stats().documents, needed))
        });
        counts.collect()
    }

    /// The size of all databases together.
    pub fn totals(&self) -> ShardStats {
        self.databases.iter().fold(ShardStats::default(), |sum, (id, database)| {
            let stats = database.stats();
            ShardStats {
                documents: sum.documents + if id.is_hidden() { 0 } else { stats.documents },
                bytes: sum.bytes + stats.bytes,
            }
        })
    }

    /// A number that is equal on two replicas that have applied the same commands.
    ///
    /// It covers everything that a snapshot has: the closed ids, and of each database its id, the
    /// definitions and states of its indexes, its last clearing, and its totals with the digest of
    /// its documents. Every write updates the digest, so this function does not read the documents.
    /// `codec/digest.rs` specifies the hash. It finds replicas that differ because of a fault. It
    /// does not withstand an attacker who looks for collisions.
    pub fn hash(&self) -> u64 {
        let mut hasher = digest::Hasher::default();
        hasher.number(self.databases.len() as u64);
        for (id, database) in &self.databases {
            hasher.number(id.0);
            database.hash_into(&mut hasher);
        }
        self.closed.hash_into(&mut hasher);
        self.just_deleted.hash_into(&mut hasher);
        self.transactions.hash_into(&mut hasher);
        self.key_homes.iter().for_each(|shards| hasher.number((*shards).into()));
        hasher.finish()
    }

    fn all(&self) -> impl Iterator<Item = (DatabaseId, &Database)> {
        self.databases.iter().map(|(id, database)| (*id, &**database))
    }

    /// Notes whether a database has expiry and a feed, after its definitions may have changed.
    fn note_definitions(&mut self, id: DatabaseId) {
        let database = self.databases.get(&id);
        // The target of a resharding gets its deletions from the source.
        let expires = database.is_some_and(|it| {
            it.definitions().any(|it| it.expiry().is_some())
                && (!it.transit.is_arriving() || is_planted(PlantedBug::TargetExpires))
        });
        let has_feed = database.is_some_and(|it| it.feed.is_some());
        for (set, is_member) in [(&mut self.expiring, expires), (&mut self.with_feed, has_feed)] {
            if is_member {
                set.insert(id);
            } else {
                set.remove(&id);
            }
        }
    }

    fn open_database(&mut self, id: DatabaseId, indexes: Vec<Definition>) -> Response {
        if self.databases.contains_key(&id) {
            // Its indexes may have changed since. Only `SetIndexes` changes them.
            return Response::Changed { removed: 0 };
        }
        if self.closed.contains(id) {
            return Response::Refused(Error::DatabaseGone { database: id });
        }
        match Database::new(id, indexes, self.level) {
            Ok(database) => {
                self.changed.insert(id);
                self.databases.insert(id, Arc::new(database));
                self.note_definitions(id);
                Response::Changed { removed: 0 }
            }
            Err(error) => Response::Refused(error),
        }
    }

    fn close(&mut self, trees: &mut Store, id: DatabaseId) -> Result<Response, StateError> {
        let mut removed = 0;
        if let Some(database) = self.databases.remove(&id) {
            removed = database.stats().documents;
            database.drop_trees(trees)?;
            database.feed.iter().try_for_each(|feed| feed.remove(trees))?;
            transactions::drop_notes(trees, id)?;
            self.changed.insert(id);
        }
        self.note_definitions(id);
        self.closed.insert(id);
        self.closed_changed = true;
        Ok(Response::Changed { removed })
    }

    fn clear(
        &mut self,
        trees: &mut Store,
        at: Position,
        id: DatabaseId,
        token: u64,
    ) -> Result<Response, StateError> {
        self.change(id, |database| {
            // Its feed has to begin first.
            if database.transit.is_arriving() {
                return Ok(Response::Refused(Error::Fenced { outcome: Outcome::NotApplied }));
            }
            Ok(Response::Changed { removed: database.clear(trees, token, at)? })
        })
    }

    fn set_indexes(
        &mut self,
        trees: &mut Store,
        at: Position,
        id: DatabaseId,
        version: u64,
        definitions: Vec<Definition>,
    ) -> Result<Response, StateError> {
        // A transaction that was prepared without this feed has no place in it.
        if let Some(wanted) = definitions.iter().find_map(Definition::feed)
            && self.feed(id).is_none_or(|feed| feed.settings.id != wanted.id)
            && let Some(lock) = self.transactions.lock_in(id)
        {
            return Ok(Response::PutOff(lock));
        }

        let level = self.level;
        self.change(id, |database| {
            Ok(match database.set_indexes(trees, at, version, definitions, level)? {
                Ok(()) => Response::Changed { removed: 0 },
                Err(error) => Response::Refused(error),
            })
        })
    }

    fn commit(
        &mut self,
        trees: &mut Store,
        position @ Position { term, index, .. }: Position,
        Commits { database, commits, memo }: Commits,
        bodies: Bodies,
    ) -> Result<Response, StateError> {
        if let Err(refusal) = self.check_serves(database).and(self.check_accepts_writes(database)) {
            return Ok(Response::Refused(refusal));
        }
        if let Some(lock) = self.lock_against(trees, position, (database, &commits), bodies)? {
            return Ok(Response::PutOff(lock));
        }
        let written = self.writing(trees, position, database, bodies, |database, context| {
            if let Note::Change { returned, .. } = memo.note {
                context.returned = returned;
            }
            database.write(context, commits)
        });
        Ok(match written? {
            Ok((results, document)) => {
                Response::Committed(Box::new(Committed { term, index, results, memo, document }))
            }
            Err(gone) => Response::Refused(gone),
        })
    }

    /// Lets `act` write documents of a database, if it is open.
    fn writing<T>(
        &mut self,
        trees: &mut Store,
        position: Position,
        id: DatabaseId,
        bodies: Bodies,
        act: impl FnOnce(&mut Database, &mut WriteContext<'_>) -> Result<T, StateError>,
    ) -> Result<Result<T>, StateError> {
        let Some(database) = self.databases.get_mut(&id) else {
            return Ok(Err(Error::DatabaseGone { database: id }));
        };
        self.just_deleted.advance(position.time);
        let mut context = WriteContext {
            now: position.time,
            position,
            recent: &self.transactions.recent,
            level: self.level,
            bodies,
            returned: Returned::Nothing,
            claimed: Vec::new(),
            records: feed::NewRecords::default(),
            trees,
            just_deleted: &mut self.just_deleted,
        };
        let done = act(Arc::make_mut(database), &mut context);
        self.changed.insert(id);
        done.map(Ok)
    }

    /// Applies the write of an earlier release, and responds as that release does.
    fn write(
        &mut self,
        trees: &mut Store,
        position: Position,
        database: DatabaseId,
        operations: Vec<WriteOp>,
        bodies: Bodies,
    ) -> Result<Response, StateError> {
        let commits = operations.into_iter().map(Commit::of).collect();
        let commits = Commits { database, commits, memo: Memo::default() };
        Ok(match self.commit(trees, position, commits, bodies)? {
            Response::Committed(committed) => Response::Written(committed.into_receipt().results),
            refused => refused,
        })
    }

    /// Changes an open database in place. Refuses the command if the database is not open.
    ///
    /// The database is removed from the tree during the change. Otherwise there would be two
    /// references to it, so every write would copy it as if a snapshot used it.
    fn change(
        &mut self,
        id: DatabaseId,
        act: impl FnOnce(&mut Database) -> Result<Response, StateError>,
    ) -> Result<Response, StateError> {
        let Some(database) = self.databases.get_mut(&id) else {
            return Ok(Response::Refused(Error::DatabaseGone { database: id }));
        };
        let response = act(Arc::make_mut(database));
        self.changed.insert(id);
        response
    }
}

impl StateMachine for Shard {
    type Command = Command;
    type Response = Response;
    type View = ShardView;
    type Inspector = ShardInspector;

    const COMMAND_FORM: Form = format::SHARD_COMMAND;
    const RESPONSE_FORM: Form = format::SHARD_RESPONSE;

    fn digest(&self) -> Option<u64> {
        Some(self.hash())
    }

    fn grows(command: &Command) -> bool {
        command.grows()
    }

    fn stores(command: &Command) -> bool {
        command.stores()
    }

    fn rewrites(command: &Command) -> usize {
        command.rewrites()
    }

    fn pages_to_copy(&self, command: &Command) -> u64 {
        self.pages_for_command(command)
    }

    fn size_bytes(command: &Command) -> usize {
        command.size_bytes()
    }

    fn is_final(response: &Response) -> bool {
        match response {
            Response::Committed(committed) => committed.outdated().is_none(),
            Response::Refused(error) => !matches!(error, Error::Fenced { .. } | Error::Resharded),
            Response::PutOff(_) => false,
            _ => true,
        }
    }

    fn open(trees: &Snapshot) -> Result<Shard, StateError> {
        let mut shard = Shard {
            closed: persistence::read_closed(trees)?,
            just_deleted: persistence::read_just_deleted(trees)?,
            transactions: Transactions::open(trees)?,
            key_homes: transit::read_key_homes(trees)?,
            ..Shard::default()
        };
        for (id, database) in persistence::read_databases(trees)? {
            if shard.closed.remembers(id) {
                return Err(persistence::damaged(format!("database {id} is both open and closed")));
            }
            shard.databases.insert(id, Arc::new(database));
            shard.note_definitions(id);
        }
        Ok(shard)
    }

    fn raise(&mut self, level: u32, _time: Timestamp) {
        self.level = level;
    }

    fn skip_time(&mut self, trees: &mut Store, millis: u64) -> Result<(), StateError> {
        transactions::skip_time(trees, millis)
    }

    fn apply(
        &mut self,
        trees: &mut Store,
        position: Position,
        command: Command,
    ) -> Result<Response, StateError> {
        if command.lacks_stemmer() {
            return Err(StateError::NoStemmers);
        }

        // A fence ends also if a prepared transaction puts the definitions off.
        if let Command::SetIndexes { database, version, .. } = command {
            self.end_transit(trees, database, version)?;
        }

        // These commands may remove documents or claims that a prepared transaction has locked.
        let (documents, claims) = match command {
            Command::Clear { database, .. } => (Some(database), None),
            Command::Close { database } => (Some(database), Some(database)),
            Command::Open { database, .. } | Command::SetIndexes { database, .. } => {
                (None, Some(database))
            }
            _ => (None, None),
        };
        let mut locked = documents.into_iter().chain(claims.map(DatabaseId::hidden));
        if let Some(lock) = locked.find_map(|database| self.transactions.lock_in(database)) {
            return Ok(Response::PutOff(lock));
        }
        if let Some(database) = documents {
            self.transactions.recent.note_all(position, database);
        }

        let response = match command {
            Command::Transaction(step) => self.step(trees, position, *step),
            Command::Transit(step) => self.transit_step(trees, position, *step),
            Command::Migrate(batch) => self.migrate(trees, position, *batch),
            Command::Open { database, indexes } => Ok(self.open_database(database, indexes)),
            Command::Clear { database, token } => self.clear(trees, position, database, token),
            Command::Close { database } => self.close(trees, database),
            Command::SetIndexes { database, version, definitions } => {
                let response = self.set_indexes(trees, position, database, version, definitions);
                self.note_definitions(database);
                response
            }
            Command::Expire { database, now, documents } => {
                self.expire(trees, position, (database, now), documents)
            }
            Command::TrimFeeds { now } => self.trim_feeds(trees, now),
            Command::LogWasLost { existing, last, cleared } => {
                self.continue_after_loss(trees, position, (&existing, last), cleared)
            }
            Command::FillIndex { database, index, after, max_documents } => {
                let level = self.level;
                self.change(database, |database| {
                    database.fill_index(trees, &index, after.as_ref(), max_documents, level)?;
                    Ok(Response::Changed { removed: 0 })
                })
            }
            Command::Write { database, operations } => {
                self.write(trees, position, database, operations, Bodies::Foreign)
            }
            Command::Commit(commits) => self.commit(trees, position, *commits, Bodies::Foreign),
        }?;
        if let Some(database) = claims {
            self.keep_claims(trees, position, database)?;
        }
        Ok(response)
    }

    /// The proposer has checked the encoding of the bodies (`worker::write::commits`).
    fn apply_checked(
        &mut self,
        trees: &mut Store,
        position: Position,
        command: Command,
    ) -> Result<Response, StateError> {
        match command {
            Command::Write { database, operations } => {
                self.write(trees, position, database, operations, Bodies::Checked)
            }
            Command::Commit(commits) => self.commit(trees, position, *commits, Bodies::Checked),
            other => self.apply(trees, position, other),
        }
    }

    fn flush(&mut self, trees: &mut Store) -> Result<(), StateError> {
        for id in std::mem::take(&mut self.changed) {
            let database = self.databases.get(&id);
            persistence::write_database(
                trees,
                self.level,
                id,
                database.map(|database| &**database),
            )?;
        }
        if std::mem::take(&mut self.closed_changed) {
            persistence::write_closed(trees, &self.closed)?;
        }
        self.transactions.flush(trees, self.level)?;
        persistence::write_just_deleted(trees, &self.just_deleted)
    }

    fn rebuild(trees: &mut Store) -> Result<(), StateError> {
        let known = trees.snapshot();
        for (id, mut database) in persistence::read_definitions(&known)? {
            database.rebuild_indexes(trees, &known)?;
            persistence::write_database(trees, format::UNKNOWN_LEVEL, id, Some(&database))?;
        }
        feed::rebuild(trees, &known)
    }

    fn has_deadlines(&self) -> bool {
        !self.expiring.is_empty()
    }

    fn view(&self, trees: &Store) -> ShardView {
        ShardView::new(self, trees.snapshot())
    }
}
