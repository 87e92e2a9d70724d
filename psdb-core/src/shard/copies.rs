//! Estimates how many pages are copied when documents are written or deleted.
//!
//! Documents that are far apart share no leaf. So each stored document that is changed copies a
//! leaf of the documents, and each document one for each of its index entries. A feed also stores
//! the document. New documents are taken to be neighbours, except claims, whose ids are hashes.
//!
//! In a command each document counts as an average one of its database. A leader that chooses the
//! documents of a step also counts their own index entries ([`PageBudget`]).
//!
//! **See also:** `raft::group::space::pacing`, which needs these numbers while a disk has little
//! space.

use super::database::Database;
use super::{Command, DatabaseView, Expiring, Shard};
use crate::codec::EncodedDocument;
use crate::protocol::{Commit, TransactionPart, WriteOp};
use crate::storage::PAGE_BYTES;
use crate::types::DatabaseId;

/// The leaves of an index usually have more entries than this.
const ENTRIES_PER_LEAF: u64 = 64;

/// How many documents a command writes or deletes at most.
#[derive(Clone, Copy, Default)]
struct Touched {
    all: u64,
    /// Those that are not inserted.
    stored: u64,
}

impl Touched {
    fn stored(documents: u64) -> Touched {
        Touched { all: documents, stored: documents }
    }

    fn by<'m>(mutations: impl Iterator<Item = &'m WriteOp>) -> Touched {
        mutations.fold(Touched::default(), |sum, mutation| {
            let is_new = matches!(mutation, WriteOp::Insert { .. } | WriteOp::Restore { .. });
            Touched { all: sum.all + 1, stored: sum.stored + u64::from(!is_new) }
        })
    }

    fn by_commits(commits: &[Commit]) -> Touched {
        Touched::by(commits.iter().flat_map(|commit| &commit.mutations))
    }
}

impl Command {
    /// How many documents it writes or deletes at most.
    pub(super) fn rewrites(&self) -> usize {
        self.touched().map_or(0, |(_, touched)| touched.all as usize)
    }

    /// The leader counts the documents of a transaction before its vote.
    fn touched(&self) -> Option<(DatabaseId, Touched)> {
        match self {
            Command::Write { database, operations } => {
                Some((*database, Touched::by(operations.iter())))
            }
            Command::Commit(all) => Some((all.database, Touched::by_commits(&all.commits))),
            Command::Expire { database, documents: Expiring::First(most), .. } => {
                Some((*database, Touched::stored(u64::from(*most))))
            }
            Command::Expire { database, documents: Expiring::Among(ids), .. } => {
                Some((*database, Touched::stored(ids.len() as u64)))
            }
            Command::Migrate(batch) => {
                let new = (batch.documents.len() + batch.claims.len()) as u64;
                let stored = batch.deleted.len() as u64;
                Some((batch.database, Touched { all: new + stored, stored }))
            }
            Command::Transit(step) => match &**step {
                crate::protocol::TransitStep::Receive { database, documents, deleted, .. } => {
                    let (new, stored) = (documents.len() as u64, deleted.len() as u64);
                    Some((*database, Touched { all: new + stored, stored }))
                }
                _ => None,
            },
            _ => None,
        }
    }
}

impl Shard {
    /// About how many pages a command copies.
    pub(super) fn pages_for_command(&self, command: &Command) -> u64 {
        command.touched().map_or(0, |(database, touched)| self.pages_for(database, touched))
    }

    /// About how many pages the writes of a transaction copy.
    pub(crate) fn pages_for_part(&self, part: &TransactionPart) -> u64 {
        let writes = part.writes.iter();
        writes.map(|it| self.pages_for(it.database, Touched::by_commits(&it.commits))).sum()
    }

    /// For how many stored documents of a database `pages` pages are enough: from 1 to `most`.
    pub(crate) fn documents_for(&self, database: DatabaseId, pages: u64, most: usize) -> usize {
        let mut documents = most.max(1);
        while documents > 1 && self.pages_for(database, Touched::stored(documents as u64)) > pages {
            documents = documents * 3 / 4;
        }
        documents
    }

    fn pages_for(&self, database: DatabaseId, touched: Touched) -> u64 {
        self.databases.get(&database).map_or(0, |open| open.pages_for(touched))
    }
}

/// The pages that a step may still copy.
pub(crate) struct PageBudget<'v> {
    database: &'v Database,
    /// `None` if they are enough for the whole database.
    left: Option<u64>,
}

impl DatabaseView {
    pub(crate) fn page_budget(&self, pages: u64) -> PageBudget<'_> {
        let database = self.database();
        let all = database.pages_for(Touched::stored(database.totals.documents));
        PageBudget { database, left: (all > pages).then_some(pages) }
    }
}

impl PageBudget<'_> {
    pub(crate) fn is_endless(&self) -> bool {
        self.left.is_none()
    }

    pub(crate) fn is_spent(&self) -> bool {
        self.left == Some(0)
    }

    /// Counts a stored document that the step changes or deletes.
    pub(crate) fn spend(&mut self, document: &EncodedDocument) {
        let Some(left) = &mut self.left else { return };
        let mut pages = 1;
        for index in &self.database.indexes {
            index.fields.visit_entries("", document.root(), &mut Vec::new(), |_, _| pages += 1);
        }
        *left = left.saturating_sub(pages);
    }
}

impl Database {
    fn pages_for(&self, touched: Touched) -> u64 {
        let average = |total: u64| total.div_ceil(self.totals.documents.max(1));
        let scattered = if self.id.is_hidden() { touched.all } else { touched.stored };

        // No tree copies more leaves than it has.
        let leaves = scattered.min(1 + self.totals.bytes / (PAGE_BYTES as u64 / 4));
        let entries = self.indexes.iter().map(|index| index.entries);
        let indexed = entries.map(|it| (average(it) * touched.all).min(1 + it / ENTRIES_PER_LEAF));
        let recorded = (average(self.totals.bytes) * touched.stored).min(self.totals.bytes);
        let recorded = if self.feed.is_some() { recorded.div_ceil(PAGE_BYTES as u64) } else { 0 };
        leaves + indexed.sum::<u64>() + recorded
    }
}
