//! Keeps the entries of a leader so small that a nearly full disk can apply them.
//!
//! A command that writes or removes values copies pages: up to one in each tree for each
//! value. A replica gets that disk space back only between entries (`state::give_back`). So an
//! entry should copy at most a *step*.
//!
//! | work | how it keeps to a step |
//! |---|---|
//! | that the leader can divide | its caller asks [`Group::step_pages`] |
//! | of many callers at once | they take turns here, so that one entry has a step of them |
//! | one larger command | it is refused, unless it fits above the floor of the disk |
//!
//! A command of up to a step is refused only if the log has no space for it, if readers keep the
//! pages that it needs, or if memory is full of pages that wait for space.
//!
//! Invariant: on a disk with plenty of free space, a command takes no turn and waits for nothing.
//!
//! **See also:** `group::space` for commands that make the state grow.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::raft::engine::members::group_name;
use crate::raft::group::{Group, Parts};
use crate::raft::state::give_back::{small_step_pages, step_pages};
use crate::raft::state::state_machine::StateMachine;
use crate::storage::{Claim, DiskRoom, PAGE_BYTES};
use crate::transport::BoxFuture;
use crate::types::{Error, Outcome, Result};

/// Into how many parts a step is divided among commands.
const PARTS: u32 = 128;
/// If the disk has this much space for each value, the pages of a command are not estimated.
const PLENTY_BYTES: u64 = 1 << 20;
/// A command of so few pages never counts as large. It may be the single writes of a busy client.
const FEW_PAGES: u64 = 64;
/// About what the log takes for a command besides its values.
const ENTRY_BYTES: u64 = 512;
/// How long a command waits for space in the log or in memory, and how often it asks.
const ROOM_TIMEOUT: Duration = Duration::from_secs(1);
const ROOM_PAUSE: Duration = Duration::from_millis(10);

/// The parts of a step that no command has taken.
pub(in crate::raft) struct Turns(Arc<Semaphore>);

impl Default for Turns {
    fn default() -> Turns {
        Turns(Arc::new(Semaphore::new(PARTS as usize)))
    }
}

/// The disk space reserved for a command. Its caller keeps this until the command is applied.
pub(crate) struct Turn {
    _parts: OwnedSemaphorePermit,
    _log: Claim,
    _pages: Claim,
}

/// The values that a command writes or removes.
#[derive(Clone, Copy)]
pub(crate) struct Rewrites {
    pub(crate) count: usize,
    /// The size of the command.
    pub(crate) size_bytes: usize,
}

impl<S: StateMachine> Group<S> {
    /// Returns how many pages the next entry should copy at most.
    pub(crate) fn step_pages(&self) -> u64 {
        let room = self.0.wal.room();
        let own = step_pages(room, self.0.applier.page_use());
        if self.0.any_member_lacks_room() { own.min(small_step_pages(room)) } else { own }
    }

    /// Waits until the disk has space for the pages that a command copies. `pages` estimates them.
    ///
    /// # Errors
    ///
    /// [`Error::DiskFull`], [`Error::DeadlineExceeded`]. Nothing was proposed.
    pub(crate) async fn take_turn(
        &self,
        rewrites: Rewrites,
        pages: impl FnOnce(&S) -> u64,
        timeout: Duration,
    ) -> Result<Option<Turn>> {
        if rewrites.count == 0 || self.0.has_plenty(rewrites) {
            return Ok(None);
        }
        let (_, pages) = self.look(pages);
        if pages == 0 {
            return Ok(None);
        }
        self.0.take_turn(rewrites, pages, timeout).await.map(Some)
    }
}

impl Parts {
    pub(in crate::raft::group) fn has_plenty(&self, rewrites: Rewrites) -> bool {
        let room = self.wal.room();
        let file_bytes = self.applier.page_use().all * PAGE_BYTES as u64;
        let most_bytes = file_bytes.min(PLENTY_BYTES.saturating_mul(rewrites.count as u64));
        room.surplus_bytes() > most_bytes.max(room.reserve_bytes)
    }

    fn take_turn(
        &self,
        rewrites: Rewrites,
        pages: u64,
        timeout: Duration,
    ) -> BoxFuture<'_, Result<Turn>> {
        Box::pin(async move {
            let env = &self.options.env;
            let step = step_pages(self.wal.room(), self.applier.page_use());
            let parts = pages.saturating_mul(PARTS.into()).div_ceil(step).clamp(1, PARTS.into());
            let turn = self.turns.0.clone().acquire_many_owned(parts as u32);
            let Ok(Ok(parts)) = env.timeout(timeout, turn).await else {
                let (what, outcome) = (group_name(self.options.group), Outcome::NotApplied);
                return Err(Error::DeadlineExceeded { what, after: timeout, outcome });
            };

            // Old segments go within a second. Until then the logs take a quarter of what is left.
            let log_bytes = 2 * rewrites.size_bytes as u64 + ENTRY_BYTES;
            let room = self.wal.room();
            if room.is_critical() {
                let millis = 4_000 * room.files * log_bytes / room.unused_bytes.max(1);
                env.sleep(Duration::from_millis(millis).min(timeout / 8)).await;
            }

            let pages = self.claim_pages(rewrites, pages, timeout).await?;
            let log = self.promise_log(log_bytes, timeout).await?;
            Ok(Turn { _parts: parts, _log: log, _pages: pages })
        })
    }

    /// Reserves space in the log. A checkpoint may have asked for all of it, so this waits a
    /// moment.
    async fn promise_log(&self, bytes: u64, timeout: Duration) -> Result<Claim> {
        let env = &self.options.env;
        let deadline = env.instant() + ROOM_TIMEOUT.min(timeout / 4);
        loop {
            if let Some(promise) = self.wal.promise_room(bytes) {
                return Ok(promise);
            }
            if env.instant() >= deadline {
                return Err(self.refusal(
                    self.wal.room(),
                    bytes,
                    "where the reserve is used up too",
                ));
            }
            env.sleep(ROOM_PAUSE).await;
        }
    }

    /// Claims the disk space for the pages that find no free place in the file.
    async fn claim_pages(
        &self,
        rewrites: Rewrites,
        pages: u64,
        timeout: Duration,
    ) -> Result<Claim> {
        let growth = || pages.saturating_sub(self.applier.page_use().available) * PAGE_BYTES as u64;
        let fits = || growth() == 0 || self.wal.fits(growth());
        let is_memory_full =
            || self.applier.waits_for_room() && self.applier.place().cache.is_too_dirty();

        // A compaction may move the pages that wait to free places, so this waits a moment.
        let env = &self.options.env;
        let deadline = env.instant() + ROOM_TIMEOUT.min(timeout / 4);
        while !fits() || is_memory_full() {
            if let Err(error) = self.applier.give_back().await {
                self.applier.note_error(&error);
            }
            self.applier.review_compaction();
            if !is_memory_full() || env.instant() >= deadline {
                break;
            }
            env.sleep(ROOM_PAUSE).await;
        }

        let room = self.wal.room();
        let is_large = rewrites.count > 1 && pages > small_step_pages(room).max(FEW_PAGES);
        let obstacle = if is_memory_full() {
            Some("where no more changes can wait in memory; clearing a database still works")
        } else if fits() {
            None
        } else if is_large {
            Some(
                "where this write would copy too many pages; write or delete fewer documents at once",
            )
        } else if self.applier.page_use().held > small_step_pages(room) {
            Some("where a query, a snapshot or a backup keeps deleted documents until it ends")
        } else {
            None
        };
        if let Some(obstacle) = obstacle {
            return Err(self.refusal(room, growth(), obstacle));
        }

        let claim = self.wal.claim_room();
        claim.set(if is_large { growth() } else { 0 });
        Ok(claim)
    }

    fn refusal(&self, room: DiskRoom, bytes: u64, obstacle: &str) -> Error {
        Error::DiskFull {
            path: format!("{} ({obstacle})", self.applier.place().dir.display()),
            free_bytes: room.free_bytes,
            reserve_bytes: room.reserve_bytes.max(bytes),
        }
    }
}
