//! Whether the state of a replica can be trusted.
//!
//! ```text
//! healthy ─ a read finds a damaged page ─► damaged ── an entry or a checkpoint needs it ──► halted
//!   └───────────────────── its digest differs from that of a majority ─────────────────────┘
//! ```
//! A *damaged* replica still applies entries, and what it can read is right. A *halted* one applies
//! none and answers no request. Both keep their log and their vote. A new page file makes them
//! healthy again.
//!
//! Invariant: damage in a page file that was replaced, which an old reader finds, does not count.
//!
//! **See also:** `raft::repair`, which acts on this.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::storage::Store;
use crate::types::Error;

/// How usable a replica is. A lower grade is better.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Grade {
    Whole,
    Damaged,
    Halted,
}

/// What is wrong with a replica.
#[derive(Clone, Debug)]
pub(crate) struct Damage {
    /// The first error. It names the file.
    pub(crate) error: Error,
    pub(crate) grade: Grade,
    /// Whether no better replica can lead, so that this one has to serve what it can.
    pub(crate) is_last_resort: bool,
}

#[derive(Default)]
struct Record {
    /// Counts the page files that the replica has had.
    file: u64,
    damage: Option<Damage>,
}

/// The integrity of one replica.
#[derive(Default)]
pub(crate) struct Integrity {
    record: watch::Sender<Record>,
    /// A copy for requests, which then need no lock.
    is_damaged: AtomicBool,
}

impl Integrity {
    /// Returns what is wrong; `None` if the replica is healthy.
    pub(crate) fn damage(&self) -> Option<Damage> {
        let is_damaged = self.is_damaged.load(Ordering::SeqCst);
        is_damaged.then(|| self.record.borrow().damage.clone()).flatten()
    }

    pub(crate) fn grade(&self) -> Grade {
        self.damage().map_or(Grade::Whole, |damage| damage.grade)
    }

    /// Returns whether the replica has got another page file since its start.
    pub(crate) fn has_new_file(&self) -> bool {
        self.record.borrow().file > 1
    }

    /// Waits until the replica is damaged, or until it is not.
    pub(crate) async fn until(&self, is_damaged: bool) {
        let mut record = self.record.subscribe();
        // The sender lives in `self`.
        let _open = record.wait_for(|record| record.damage.is_some() == is_damaged).await.is_ok();
    }

    /// Notes that the replica has this page file now, and is healthy.
    pub(super) fn begin_file(self: &Arc<Self>, trees: &Store) {
        let mut file = 0;
        self.change(|record| {
            *record = Record { file: record.file + 1, damage: None };
            file = record.file;
        });
        let integrity = self.clone();
        trees.on_damage(move |error| {
            integrity.change(|record| {
                if record.file == file {
                    record.worsen(error.clone().into(), Grade::Damaged);
                }
            });
        });
    }

    /// Notes that the replica applies no entries any more.
    pub(super) fn halt(&self, error: Error) {
        self.change(|record| record.worsen(error, Grade::Halted));
    }

    /// Notes that a scrub has found no damage any more. A halted replica stays so.
    pub(crate) fn acquit(&self) {
        self.change(|record| drop(record.damage.take_if(|it| it.grade == Grade::Damaged)));
    }

    pub(crate) fn set_last_resort(&self, is_last_resort: bool) {
        self.change(|record| {
            if let Some(damage) = &mut record.damage {
                damage.is_last_resort = is_last_resort;
            }
        });
    }

    fn change(&self, change: impl FnOnce(&mut Record)) {
        self.record.send_modify(|record| {
            change(record);
            self.is_damaged.store(record.damage.is_some(), Ordering::SeqCst);
        });
    }
}

impl Record {
    fn worsen(&mut self, error: Error, grade: Grade) {
        let damage = self.damage.get_or_insert(Damage { error, grade, is_last_resort: false });
        damage.grade = damage.grade.max(grade);
    }
}
