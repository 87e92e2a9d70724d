//! Bounds the memory that the feed readers of a client take together. A node has one client.
//!
//! | what | limit | beyond it |
//! |---|---|---|
//! | pages of records | [`PAGES_BYTES`] | the readers that were polled longest ago drop their pages, and fetch them again later |
//! | snapshots and large batches | [`RESERVED_BYTES`] | a reader waits before it fetches them |
//!
//! Invariant: no reader waits for the pages of another one, so a stalled reader delays none.

use std::any::Any;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::env::Env;
use crate::env::lock::{Mutex, rank};
use crate::types::{Error, Result};

const PAGES_BYTES: usize = 256 << 20;
const RESERVED_BYTES: usize = 512 << 20;

/// The memory of all readers.
pub(crate) struct ReaderMemory {
    pages_limit: usize,
    page_bytes: Arc<AtomicUsize>,
    readers: Mutex<Vec<Weak<Slot>>, rank::FeedReaders>,
    /// Counts the polls of all readers, to find the oldest.
    polls: AtomicU64,
    reserved_limit: usize,
    free_bytes: Arc<Semaphore>,
}

/// Where a reader leaves what owns its pages, between two polls.
#[derive(Default)]
pub(crate) struct Slot(Mutex<Option<Parked>, rank::IdleReader>);

struct Parked {
    owner: Box<dyn Any + Send>,
    /// A reader that waits for a page has to ask again when its request is dropped.
    waker: Waker,
    poll: u64,
}

/// Counts the bytes of a page until it is dropped.
pub(crate) struct PageCharge {
    all: Arc<AtomicUsize>,
    bytes: usize,
}

/// Memory that is reserved until this is dropped.
pub(crate) type Reservation = OwnedSemaphorePermit;

impl Default for ReaderMemory {
    fn default() -> ReaderMemory {
        ReaderMemory::new(PAGES_BYTES, RESERVED_BYTES)
    }
}

impl ReaderMemory {
    fn new(pages_limit: usize, reserved_limit: usize) -> ReaderMemory {
        ReaderMemory {
            pages_limit,
            page_bytes: Arc::default(),
            readers: Mutex::default(),
            polls: AtomicU64::new(0),
            reserved_limit,
            free_bytes: Arc::new(Semaphore::new(reserved_limit)),
        }
    }

    /// The slot of a new reader.
    pub(crate) fn add_reader(&self) -> Arc<Slot> {
        let slot = Arc::default();
        let mut readers = self.readers.lock();
        if readers.len() == readers.capacity() {
            readers.retain(|reader| reader.strong_count() > 0);
        }
        readers.push(Arc::downgrade(&slot));
        slot
    }

    /// Leaves `owner` in a slot. It is dropped there if its pages are needed.
    pub(crate) fn park(&self, slot: &Slot, owner: Box<dyn Any + Send>, waker: &Waker) {
        let poll = self.polls.fetch_add(1, Ordering::Relaxed);
        *slot.0.lock() = Some(Parked { owner, waker: waker.clone(), poll });
    }

    /// Counts a page that has arrived, and makes room for it.
    pub(crate) fn charge(&self, bytes: usize) -> PageCharge {
        if self.page_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > self.pages_limit {
            self.evict();
        }
        PageCharge { all: self.page_bytes.clone(), bytes }
    }

    /// Frees a quarter of the limit, so that the next pages need no search.
    fn evict(&self) {
        let readers: Vec<_> = self.readers.lock().iter().filter_map(Weak::upgrade).collect();
        let last_poll = |at: usize| Some((readers[at].0.lock().as_ref()?.poll, at));
        let mut idle: Vec<_> = (0..readers.len()).filter_map(last_poll).collect();
        idle.sort_unstable();

        for (_, at) in idle {
            if self.page_bytes.load(Ordering::Relaxed) <= self.pages_limit / 4 * 3 {
                return;
            }
            let parked = readers[at].0.lock().take();
            if let Some(Parked { owner, waker, .. }) = parked {
                drop(owner);
                waker.wake();
            }
        }
    }

    /// Reserves memory, at most all of it.
    ///
    /// # Errors
    ///
    /// [`Error::Overloaded`] if other readers keep it for longer than `timeout`.
    pub(crate) async fn reserve(
        &self,
        env: &Env,
        bytes: usize,
        timeout: Duration,
    ) -> Result<Reservation> {
        let bytes = bytes.min(self.reserved_limit) as u32;
        let reserved =
            env.timeout(timeout, self.free_bytes.clone().acquire_many_owned(bytes)).await;
        reserved.ok().and_then(Result::ok).ok_or_else(|| Error::Overloaded {
            what: "the readers of feeds (bytes of snapshots and large transactions)".into(),
            waiting: (self.reserved_limit - self.free_bytes.available_permits()) as u64,
            limit: self.reserved_limit as u64,
        })
    }
}

impl Slot {
    /// Takes out what its reader has left, unless it was dropped meanwhile.
    pub(crate) fn take(&self) -> Option<Box<dyn Any + Send>> {
        self.0.lock().take().map(|parked| parked.owner)
    }
}

impl Drop for PageCharge {
    fn drop(&mut self) {
        self.all.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    //! Proves both limits, and which readers lose their pages.

    use super::*;

    #[test]
    fn the_readers_that_were_polled_longest_ago_lose_their_pages() {
        let memory = ReaderMemory::new(1_000, 0);
        let slots: Vec<_> = (0..50).map(|_| memory.add_reader()).collect();
        for slot in &slots {
            memory.park(slot, Box::new(memory.charge(100)), Waker::noop());
            assert!(memory.page_bytes.load(Ordering::Relaxed) <= 1_000);

            let active = slots[0].take().expect("the active reader keeps its page");
            memory.park(&slots[0], active, Waker::noop());
        }
        assert!(slots[1..40].iter().all(|slot| slot.take().is_none()));
        drop(slots);
        assert_eq!(memory.page_bytes.load(Ordering::Relaxed), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_reservation_waits_for_others_until_its_timeout() {
        let (memory, env, timeout) =
            (ReaderMemory::new(0, 100), Env::memory(), Duration::from_secs(1));
        let all = memory.reserve(&env, 5_000, timeout).await.unwrap();
        let refused = memory.reserve(&env, 1, timeout).await.unwrap_err();
        assert!(matches!(refused, Error::Overloaded { waiting: 100, limit: 100, .. }), "{refused}");
        drop(all);
        drop(memory.reserve(&env, 1, timeout).await.unwrap());
    }
}
