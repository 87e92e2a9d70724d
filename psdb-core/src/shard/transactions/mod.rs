//! What a shard does for transactions while it applies entries.
//!
//! ```text
//! Prepare   test the reads, draft the writes ─┬─ the only shard: store the documents
//!                                             └─ else: an intent, which locks ─► Finish
//! Inquire   an intent, or the mark of a committed one ─► yes;  else raise the floor ─► no
//! ```
//! A yes is `Response::Changed` or `Response::Ordered`, and a no is `Response::Refused`.
//!
//! Invariants:
//! 1. Nothing that an intent has read or writes is changed while the intent exists.
//! 2. An intent has final documents, so `Finish` cannot be refused.
//! 3. After a no to `Inquire`, that attempt never gets a yes.
//! 4. `Prepare` never waits for a lock, so there are no deadlocks.

mod conflict;
mod intent;
mod log_tail;
mod order;
mod receipts;
mod recent;
mod stored;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::database::Effect;
use super::feed::Origin;
use super::write::Bodies;
use super::{Response, Shard};
use crate::codec::EncodedDocument;
use crate::protocol::{
    Cause, Commit, DatabaseNote, FeedOrder, Reads, Receipt, Seen, TransactionId, TransactionLock,
    TransactionPart, Votes, Writes,
};
use crate::raft::{Position, StateError};
use crate::storage::Store;
use crate::types::{DatabaseId, Error, Feature, LogIndex, PlantedBug, ShardId, is_planted};
use conflict::{Change, KEPT_BYTES};
use intent::{Effects, StoredIntent, changes_of};

pub(crate) use conflict::ReadSet;
pub(crate) use intent::{Intent, Intents};
pub use log_tail::PartialTransaction;
pub(crate) use log_tail::{Comparison, LogTail, Settlement};
pub(crate) use receipts::Known;
pub(super) use receipts::{drop_notes, has_forgotten_names, known_name, skip_time};
pub(crate) use recent::Recent;
pub use stored::{PreparedWrites, committed_transactions, prepared_writes};

/// The most bytes of the intents of a shard, unless there is only one.
const MAX_PREPARED_BYTES: usize = 64 << 20;
/// A yes, or the answer to a step without a vote.
const DONE: Response = Response::Changed { removed: 0 };

/// A step of a transaction, as the log has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum TransactionStep {
    /// Votes on a part.
    Prepare {
        /// The part.
        part: TransactionPart,
        /// The entry up to which the leader has tested the reads. It must be the one before this.
        tested: LogIndex,
    },
    /// Votes no. It is logged, so that a second message of the request gets no other vote.
    Refuse(Error),
    /// Applies or drops an intent, if there is one.
    Finish {
        /// The attempt.
        id: TransactionId,
        /// Whether to apply it.
        commits: bool,
        /// See [`crate::protocol::TransactionRequest::Finish`].
        #[serde(default)]
        votes: Votes,
    },
    /// Returns the vote on an attempt. If the shard has not voted yet, it votes no.
    Inquire {
        /// The attempt.
        id: TransactionId,
        /// The entry up to which it has checked this shard.
        since: LogIndex,
    },
    /// Forgets committed attempts that all their shards have finished.
    Forget(Vec<TransactionId>),
    /// Makes sure that an idempotency key has an outcome.
    Settle(u64),
    /// Applies an intent that gets a place in a feed, if there is one.
    FinishAt {
        /// The attempt.
        id: TransactionId,
        /// The orders of all votes, joined.
        order: FeedOrder,
        /// See [`crate::protocol::TransactionRequest::Finish`].
        #[serde(default)]
        votes: Votes,
    },
}

impl TransactionStep {
    /// Applies or drops an intent while no query runs, so without the votes.
    pub(crate) fn finish(id: TransactionId, commits: bool) -> TransactionStep {
        TransactionStep::Finish { id, commits, votes: Votes::default() }
    }
}

/// The transactions of a shard.
#[derive(Default)]
pub(super) struct Transactions {
    pub(super) intents: Intents,
    /// The attempts that are applied here, while these other shards may still ask for them.
    committed: BTreeMap<TransactionId, Vec<ShardId>>,
    /// The places in feeds that intents have proposed, and those that committed attempts have.
    orders: BTreeMap<TransactionId, FeedOrder>,
    /// The votes on all transactions that are applied here.
    pub(super) needs: Arc<Votes>,
    /// A part that has checked this shard only up to an earlier entry gets a no.
    floor: LogIndex,
    /// Whether the tree is outdated.
    is_changed: bool,
    pub(super) recent: Recent,
}

impl Transactions {
    /// The lock that forbids a change.
    fn lock_on(&self, change: &Change) -> Option<TransactionLock> {
        let intent = self.intents.iter().find(|intent| intent.locks(change))?;
        Some(TransactionLock { database: Some(change.database), key: change.key, ..intent.lock() })
    }

    /// Whether an intent forbids an effect.
    pub(super) fn locks(&self, database: DatabaseId, effect: &Effect) -> bool {
        let mut room = KEPT_BYTES;
        !self.intents.is_empty() && self.lock_on(&Change::of(database, effect, &mut room)).is_some()
    }

    /// A lock on any document of a database.
    pub(super) fn lock_in(&self, database: DatabaseId) -> Option<TransactionLock> {
        self.lock_on(&Change::of_all(database))
    }

    /// Refuses the parts that have checked this shard before the entry `index`.
    pub(super) fn raise_floor(&mut self, index: LogIndex) {
        self.floor = self.floor.max(index);
        self.is_changed = true;
    }

    /// Drops what all intents read and write in a database, and so their locks on it.
    pub(super) fn release(&mut self, database: DatabaseId) {
        for intent in Arc::make_mut(&mut self.intents) {
            *intent = Arc::new(intent.without(database));
            self.is_changed = true;
        }
    }

    fn intent_named(&self, name: u64) -> Option<&Arc<Intent>> {
        self.intents.iter().find(|intent| intent.has_name(name))
    }
}

fn no(reason: &str) -> Response {
    Response::Refused(Error::conflict(reason))
}

impl Shard {
    /// The attempts that are applied here, each with the shards that may not have finished it.
    pub(crate) fn committed_transactions(&self) -> Vec<(TransactionId, Vec<ShardId>)> {
        self.transactions.committed.iter().map(|(id, others)| (*id, others.clone())).collect()
    }

    pub(super) fn step(
        &mut self,
        trees: &mut Store,
        at: Position,
        step: TransactionStep,
    ) -> Result<Response, StateError> {
        let all = &mut self.transactions;
        match step {
            TransactionStep::Prepare { part, tested } => self.prepare(trees, at, part, tested),
            TransactionStep::Refuse(error) => Ok(Response::Refused(error)),
            TransactionStep::Finish { id, commits, votes } => {
                self.finish(trees, at, (id, &votes), commits.then(FeedOrder::default))
            }
            TransactionStep::FinishAt { id, order, votes } => {
                self.finish(trees, at, (id, &votes), Some(order))
            }
            TransactionStep::Inquire { id, since } => {
                let is_prepared = all.intents.iter().any(|intent| intent.stored.id == id);
                if is_prepared || all.committed.contains_key(&id) {
                    return Ok(all.orders.get(&id).cloned().map_or(DONE, Response::Ordered));
                }
                if !is_planted(PlantedBug::FloorNotRaised) {
                    all.raise_floor(at.index.min(LogIndex(since.0.saturating_add(1))));
                }
                Ok(no("a shard has not voted in time"))
            }
            TransactionStep::Forget(ids) => {
                for id in &ids {
                    if all.committed.remove(id).is_some() {
                        all.orders.remove(id);
                    }
                }
                all.is_changed = true;
                Ok(DONE)
            }
            TransactionStep::Settle(name) => {
                if let Some(intent) = all.intent_named(name) {
                    return Ok(Response::PutOff(intent.lock()));
                }
                if receipts::get(trees, name)? == Known::Nothing {
                    receipts::put(trees, name, None, (at.time, self.level))?;
                }
                Ok(DONE)
            }
        }
    }

    fn prepare(
        &mut self,
        trees: &mut Store,
        at: Position,
        TransactionPart { id, seen, writes, receipt, others, patience }: TransactionPart,
        tested: LogIndex,
    ) -> Result<Response, StateError> {
        let all = &self.transactions;
        if let Some(Receipt { name, .. }) = &receipt {
            match receipts::get(trees, *name)? {
                Known::Committed(_) => return Ok(Response::Refused(Error::TransactionApplied)),
                Known::Aborted => {
                    let reason = "its name has the outcome 'aborted'; use a new name".into();
                    return Ok(Response::Refused(Error::TransactionEnded { reason }));
                }
                Known::Nothing if all.intent_named(*name).is_some() => {
                    return Ok(no("another attempt with its name is being committed"));
                }
                Known::Nothing => {}
            }
        }

        if all.orders.contains_key(&id) {
            return Ok(no("its number is in use"));
        }

        // This no is final, so that no other message of the request gets a yes after the fence.
        let read = seen.reads.iter().map(|it| it.database);
        let mut databases = read.chain(writes.iter().map(|it| it.database));
        match databases.clone().try_for_each(|database| self.check_serves(database)) {
            Ok(()) => {}
            Err(left) if left.is_resharded() => return Ok(Response::Refused(left)),
            Err(_) => return Ok(no("one of its databases is switching to other shards")),
        }
        if let Err(refusal) = databases.try_for_each(|it| self.check_accepts_writes(it))
            && !is_planted(PlantedBug::MovedSourceVotes)
        {
            return Ok(Response::Refused(refusal));
        }

        // Test the reads against what the leader could not see.
        if !is_tested(&seen, tested, at.index) && !is_planted(PlantedBug::TestedIndexIgnored) {
            return Ok(Response::PutOff(TransactionLock {
                record: LogIndex(0),
                database: None,
                key: None,
            }));
        }
        if !others.is_empty() && !(all.floor..at.index).contains(&seen.since) {
            return Ok(no("a shard has given up waiting for it"));
        }
        let reads = ReadSet::new(seen.reads);
        if !all.recent.is_unchanged_in(&reads, at.index)
            || all.intents.iter().any(|intent| intent.writes(&reads))
        {
            return Ok(Response::Refused(Error::changed_meanwhile()));
        }
        if let Some(gone) =
            reads.reads().iter().find(|it| !self.databases.contains_key(&it.database))
        {
            return Ok(Response::Refused(Error::DatabaseGone { database: gone.database }));
        }

        let effects = match self.draft_all(trees, at, writes)? {
            Ok(effects) => effects,
            Err(refusal) => return Ok(Response::Refused(refusal)),
        };
        let all = &mut self.transactions;
        if !all.intents.is_empty()
            && changes_of(&effects).iter().any(|it| all.lock_on(it).is_some())
        {
            return Ok(no("another transaction is being committed on its documents"));
        }
        if others.is_empty() {
            let written: Vec<_> = effects.iter().map(|(database, _)| *database).collect();
            let level = self.level;
            let origin = |database| Origin {
                crosses_databases: order::crosses(written.iter().copied(), database, level),
                ..Origin::local(Cause::Write, at)
            };
            return self.store_part(trees, at, effects, receipt.as_ref(), &origin);
        }

        let mut writes = Vec::new();
        for (database, effects) in &effects {
            let bytes = |effect: &Effect| effect.after.as_ref().map(|after| after.bytes().clone());
            writes.extend(effects.iter().map(|it| (*database, it.id.clone(), bytes(it))));
        }
        let reads = reads.into_reads();
        let stored = StoredIntent { id, index: at.index, others, patience, receipt, reads, writes };
        let intent = Intent::new(stored, &effects);
        let bytes: usize = all.intents.iter().map(|intent| intent.size_bytes()).sum();
        if bytes > 0 && bytes + intent.size_bytes() > MAX_PREPARED_BYTES {
            return Ok(no("too many large transactions are being committed"));
        }
        Arc::make_mut(&mut all.intents).push(Arc::new(intent));
        all.is_changed = true;
        self.propose_order(at, id, &effects)
    }

    /// Turns writes into final documents, or returns why one is refused.
    fn draft_all(
        &mut self,
        trees: &mut Store,
        at: Position,
        writes: Vec<Writes>,
    ) -> Result<Result<Effects, Error>, StateError> {
        let mut all = Effects::new();
        for Writes { database, commits, claimed } in writes {
            let drafted = self.writing(trees, at, database, Bodies::Foreign, |open, context| {
                context.claimed = claimed;
                let mut effects = Vec::with_capacity(commits.len());
                for commit in commits {
                    if let Err(refusal) = open.draft(context, commit, &mut effects)?.into_written()
                    {
                        return Ok(Err(refusal));
                    }
                }
                Ok(Ok(effects))
            });
            let effects = match drafted?.flatten() {
                Ok(effects) => effects,
                Err(refusal) => return Ok(Err(refusal)),
            };
            if has_repeated_id(&effects) || all.iter().any(|(known, _)| *known == database) {
                let reason = "a transaction has two commits for one document".into();
                return Ok(Err(Error::InvalidRequest { reason }));
            }
            all.extend((!effects.is_empty()).then_some((database, effects)));
        }
        Ok(Ok(all))
    }

    /// Applies an intent at a place in the feeds, or with `None` drops it.
    fn finish(
        &mut self,
        trees: &mut Store,
        at: Position,
        (id, votes): (TransactionId, &Votes),
        order: Option<FeedOrder>,
    ) -> Result<Response, StateError> {
        let all = &mut self.transactions;
        let Some(place) = all.intents.iter().position(|intent| intent.stored.id == id) else {
            return Ok(DONE);
        };
        let intent = Arc::make_mut(&mut all.intents).remove(place);
        all.is_changed = true;
        let Some(order) = self.settle_order(at, id, order)? else { return Ok(DONE) };

        if !votes.is_empty() {
            Arc::make_mut(&mut self.transactions.needs).join(votes);
        }
        let StoredIntent { others, writes, receipt, .. } = &intent.stored;
        if !is_planted(PlantedBug::CommitForgotten) {
            self.transactions
                .committed
                .insert(id, others.iter().map(|(shard, _)| *shard).collect());
        }
        let mut effects = Effects::new();
        for writes in writes.chunk_by(|a, b| a.0 == b.0) {
            // A database is not closed while an intent writes to it.
            let Some(database) = self.databases.get(&writes[0].0) else { continue };
            let mut of_database = Vec::with_capacity(writes.len());
            for (_, id, after) in writes {
                let after = after.clone().map(EncodedDocument::from_verified);
                of_database.push(Effect {
                    id: id.clone(),
                    before: database.get(trees, id)?,
                    after,
                });
            }
            effects.push((database.id, of_database));
        }
        let level = self.level;
        let origin = |database| order::origin(id, &order, database, level);
        self.store_part(trees, at, effects, receipt.as_ref(), &origin)
    }

    /// Stores final documents with their index entries, and a receipt if there is one.
    pub(super) fn store_part(
        &mut self,
        trees: &mut Store,
        at: Position,
        effects: Effects,
        receipt: Option<&Receipt>,
        origin: &dyn Fn(DatabaseId) -> Origin,
    ) -> Result<Response, StateError> {
        for (database, effects) in effects {
            let _is_open =
                self.writing(trees, at, database, Bodies::Foreign, |open, context| {
                    let mut changes = open.new_index_changes();
                    open.store_all(context, (&effects, &origin(database)), &mut changes)?;
                    open.end_writes(context, &mut changes)
                })?;
        }

        let Some(Receipt { name, note }) = receipt else { return Ok(DONE) };
        match DatabaseNote::decode(note).filter(|_| Feature::DatabaseReceipts.exists_at(self.level))
        {
            Some(note) => {
                let is_open = self.databases.contains_key(&note.database);
                receipts::put_in_database(trees, *name, (note, is_open), (at.time, self.level))?;
            }
            None => receipts::put(trees, *name, Some(note), (at.time, self.level))?,
        }
        Ok(DONE)
    }

    /// The lock for which plain commits have to wait. A locked id counts also in a commit that
    /// would be refused, because the refusal may not be true any more.
    pub(super) fn lock_against(
        &mut self,
        trees: &mut Store,
        at: Position,
        (database, commits): (DatabaseId, &[Commit]),
        bodies: Bodies,
    ) -> Result<Option<TransactionLock>, StateError> {
        if self.transactions.lock_in(database).is_none() || is_planted(PlantedBug::LockIgnored) {
            return Ok(None);
        }
        let mut effects = Vec::new();
        let _is_open = self.writing(trees, at, database, bodies, |open, context| {
            let mut draft = |commit: &Commit| open.draft(context, commit.clone(), &mut effects);
            commits.iter().try_for_each(|commit| draft(commit).map(drop))
        })?;

        // Each was drafted alone, so the documents of an id that comes twice are not the true ones.
        let all = &self.transactions;
        let has_filters = all.intents.iter().any(|intent| intent.has_filters(database));
        let mut room = if has_filters && !has_repeated_id(&effects) { KEPT_BYTES } else { 0 };
        Ok(effects.iter().find_map(|effect| all.lock_on(&Change::of(database, effect, &mut room))))
    }
}

/// Whether the leader has tested the reads of a vote in the entry `index` against all before it.
fn is_tested(seen: &Seen, tested: LogIndex, index: LogIndex) -> bool {
    seen.reads.is_empty() || tested.0.saturating_add(1) == index.0
}

fn has_repeated_id(effects: &[Effect]) -> bool {
    let keys = effects.iter().map(|effect| crate::protocol::key_of(&effect.id));
    effects.len() > 1 && Reads::of_keys(DatabaseId(0), keys.collect()).keys.len() < effects.len()
}
