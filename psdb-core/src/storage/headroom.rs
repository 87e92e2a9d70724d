//! Headroom: checks whether the disk has room for more data, and keeps a reserve for work that must
//! never stop.
//!
//! On a completely full disk nothing can be deleted, since deleting also writes to the log and to
//! new pages. So PSDB refuses whatever makes the data grow while there is still a reserve, before
//! it is proposed. Deleting and other work that makes room goes on. The reserve is 256 MiB, or a
//! sixteenth of a small disk.
//!
//! A page file may have pages in memory that are behind its end on disk. They will need room when
//! they are written. So each page file *claims* that room. Claimed room does not count as free, for
//! all nodes of this process that have their directory on the same disk.
//!
//! The check runs with every write, so an answer of the system is used for 50 ms, or until the log
//! has used an eighth of the reserve.
//!
//! **Not supported:** reserving space for one file only. Everything that fills the disk counts.
//! What other processes claim is not known here.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::StorageError;
use crate::env::lock::{Mutex, rank};
use crate::env::{Disk, Env, Instant};

/// How long an answer of the system is used.
const MAX_ANSWER_AGE: Duration = Duration::from_millis(50);
/// An answer is used until an eighth of the reserve is used up.
const REUSE_DIVISOR: u64 = 8;

/// Whether the disk of `dir` would have no more free space than its reserve after `bytes` more were
/// written, according to the system. Then optional files are not written.
pub(super) fn is_scarce(disk: &dyn Disk, dir: &Path, bytes: u64) -> bool {
    disk.space(dir)
        .is_ok_and(|space| space.free_bytes.saturating_sub(bytes) <= space.reserve_bytes())
}

/// Whether more than the *floor*, a quarter of the reserve, stays free and unclaimed after `bytes`
/// more are written. A replica that catches up may use the reserve down to there.
pub(crate) fn fits_above_floor(disk: &dyn Disk, dir: &Path, bytes: u64) -> bool {
    let bytes = bytes.saturating_add(disk.claimed().load(Ordering::Relaxed));
    let space = disk.space(dir).ok();
    space.is_none_or(|space| space.free_bytes.saturating_sub(bytes) > space.reserve_bytes() / 4)
}

/// An answer of the system, and when it was given.
#[derive(Clone, Debug)]
struct DiskAnswer {
    at: Instant,
    /// How many bytes were written or claimed at that time.
    used_bytes: u64,
    reserve_bytes: u64,
    answer: Result<(), StorageError>,
}

/// Watches the disk of one directory.
#[derive(Debug)]
pub(super) struct Headroom {
    env: Env,
    dir: PathBuf,
    /// The room that all page files on this disk claim.
    claimed: Arc<AtomicU64>,
    last: Mutex<Option<DiskAnswer>, rank::Headroom>,
}

/// The room that one page file will need and does not have yet.
#[derive(Debug)]
pub(crate) struct Claim {
    all: Arc<AtomicU64>,
    own: u64,
}

impl Claim {
    /// Claims `bytes` bytes, in place of what was claimed before.
    pub(crate) fn set(&mut self, bytes: u64) {
        if bytes != self.own {
            self.all.fetch_add(bytes, Ordering::Relaxed);
            self.all.fetch_sub(self.own, Ordering::Relaxed);
            self.own = bytes;
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Headroom {
    pub(super) fn new(env: &Env, dir: &Path) -> Headroom {
        let claimed = env.disk().claimed();
        let last = Mutex::default();
        Headroom { env: env.clone(), dir: dir.to_owned(), claimed, last }
    }

    /// See [`fits_above_floor`].
    pub(super) fn fits(&self, bytes: u64) -> bool {
        fits_above_floor(&**self.env.disk(), &self.dir, bytes)
    }

    /// Returns a claim of 0 bytes.
    pub(super) fn claim(&self) -> Claim {
        Claim { all: self.claimed.clone(), own: 0 }
    }

    /// Fails if the disk has no more free space than its reserve. `written` is the number of bytes
    /// that the log has written in total.
    ///
    /// # Errors
    ///
    /// [`StorageError::DiskFull`], or [`StorageError::Io`] when the system does not answer.
    pub(super) fn check(&self, written: u64) -> Result<(), StorageError> {
        let claimed = self.claimed.load(Ordering::Relaxed);
        let now = self.env.instant();
        let used_bytes = written + claimed;
        let is_fresh = |last: &&DiskAnswer| {
            let used = used_bytes.saturating_sub(last.used_bytes);
            now.elapsed_since(last.at) < MAX_ANSWER_AGE && used < last.reserve_bytes / REUSE_DIVISOR
        };

        let known = self.last.lock().as_ref().filter(is_fresh).map(|last| last.answer.clone());
        if let Some(known) = known {
            return known;
        }

        // No lock is held while the system answers, so several callers may ask at the same time.
        // They get the same answer.
        let (reserve_bytes, answer) = self.ask_system(claimed)?;

        *self.last.lock() =
            Some(DiskAnswer { at: now, used_bytes, reserve_bytes, answer: answer.clone() });
        answer
    }

    /// Asks the system for the free space. Returns the size of the reserve, and whether there is
    /// room.
    fn ask_system(&self, claimed: u64) -> Result<(u64, Result<(), StorageError>), StorageError> {
        let space = self.env.disk().space(&self.dir);
        let space = space
            .map_err(|error| StorageError::io("measure the free space of", &self.dir, error))?;

        let reserve_bytes = space.reserve_bytes();
        let path = self.dir.clone();
        let free_bytes = space.free_bytes.saturating_sub(claimed);
        let is_full = free_bytes <= reserve_bytes;
        let full = StorageError::DiskFull { path, free_bytes, reserve_bytes };
        Ok((reserve_bytes, if is_full { Err(full) } else { Ok(()) }))
    }
}

#[cfg(test)]
mod tests {
    //! Proves at which size growth is refused, and that an answer is not used for long.

    use super::*;
    use crate::env::{OpenMode, SimDisk};

    #[tokio::test(start_paused = true)]
    async fn growth_ends_before_the_disk_is_full() {
        let disk = SimDisk::new();
        let env = Env::simulated(1, disk.clone());
        let headroom = Headroom::new(&env, Path::new("/"));
        headroom.check(0).unwrap();

        disk.set_capacity(Some(16_000));
        let file = disk.open(Path::new("/f"), OpenMode::Create).unwrap();
        file.write_at(&[1; 14_999], 0).unwrap();
        env.sleep(MAX_ANSWER_AGE).await;
        headroom.check(0).unwrap();

        file.write_at(&[1], 14_999).unwrap();
        env.sleep(MAX_ANSWER_AGE).await;
        let error = headroom.check(0).unwrap_err().to_string();
        let expected = "the disk of / is nearly full: 1000 bytes are free, 1000 are kept back;";
        assert!(error.starts_with(expected), "{error}");

        file.set_len(0).unwrap();
        headroom.check(0).unwrap_err();
        headroom.check(1_000 / REUSE_DIVISOR).unwrap();

        let mut one = headroom.claim();
        let mut other = headroom.claim();
        one.set(9_000);
        other.set(5_999);
        headroom.check(0).unwrap();
        other.set(6_000);
        env.sleep(MAX_ANSWER_AGE).await;
        headroom.check(0).unwrap_err();
        drop(one);
        env.sleep(MAX_ANSWER_AGE).await;
        headroom.check(0).unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn nodes_on_one_disk_count_what_all_of_them_claim() {
        let disk = SimDisk::new();
        disk.set_capacity(Some(16_000));
        let env = Env::simulated(1, disk.clone());
        let nodes = [(); 3].map(|()| {
            let env = env.with_disk(env.disk().clone());
            Headroom::new(&env, Path::new("/"))
        });
        let mut claims = nodes.each_ref().map(Headroom::claim);
        for claim in &mut claims[..2] {
            claim.set(7_500);
        }
        for node in &nodes {
            node.check(0).unwrap_err();
        }
        let elsewhere = Env::simulated(1, SimDisk::new());
        Headroom::new(&elsewhere, Path::new("/")).check(0).unwrap();
        drop(claims);
        env.sleep(MAX_ANSWER_AGE).await;
        for node in &nodes {
            node.check(0).unwrap();
        }
    }
}
