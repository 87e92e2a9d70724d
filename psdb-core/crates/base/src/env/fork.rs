//! Lets a process fork without `exec`, as Python's `multiprocessing` does.
//!
//! The child has the memory and the descriptors of its parent, but only one of its threads. A
//! program calls [`before`], and then [`after_in_parent`] or [`after_in_child`], on that thread.
//!
//! | the child inherits | the harm | the repair |
//! |---|---|---|
//! | lock files | they stay locked after the parent has died | it closes them |
//! | the table in which `parking_lot` lists waiting threads | it points into threads that are gone | no thread is in it during the fork |
//! | the count of spare threads | those in use never come back | it counts all as free |
//! | the runtime of `Wait` | it has no threads | each [`generation`] has its own |
//!
//! Random generators and ids belong to an `Env`, and the child makes a new one.
//!
//! **Not supported:** using or dropping in the child what the parent has opened.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::mem::ManuallyDrop;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
// tidy-allow(locks): it is held during a fork, so it must not use the table of `parking_lot`.
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use super::cores::Cores;

/// How long a fork waits for threads that wait for a lock.
const WAITERS_TIMEOUT: Duration = Duration::from_secs(2);

/// The open lock files. The place of one that was released is used again.
static LOCK_FILES: Mutex<Vec<Option<File>>> = Mutex::new(Vec::new());
/// How many threads may be in the table of `parking_lot`.
static WAITERS: AtomicUsize = AtomicUsize::new(0);
static IS_FORKING: AtomicBool = AtomicBool::new(false);
static GENERATION: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    /// Keeps other threads from opening a lock file while this one forks. It has no destructor, so
    /// a thread that is ending can fork too.
    static FORKING: ManuallyDrop<RefCell<Option<LockFiles>>> =
        const { ManuallyDrop::new(RefCell::new(None)) };
}

type LockFiles = MutexGuard<'static, Vec<Option<File>>>;

/// Call this right before a fork. It waits while another thread forks, so the caller must not hold
/// a lock that this thread needs until then, such as Python's GIL.
pub fn before() {
    FORKING.with(|held| {
        held.borrow_mut().get_or_insert_with(lock_files);
    });
    IS_FORKING.store(true, Ordering::SeqCst);
    let begun = Instant::now();
    while WAITERS.load(Ordering::SeqCst) > 0 && begun.elapsed() < WAITERS_TIMEOUT {
        thread::sleep(Duration::from_micros(100));
    }
}

/// Call this in the parent after a fork, also if that has failed.
pub fn after_in_parent() {
    if let Some(_held) = FORKING.with(|held| held.take()) {
        IS_FORKING.store(false, Ordering::SeqCst);
    }
}

/// Call this in the child after a fork. It never waits.
pub fn after_in_child() {
    if let Some(mut files) = FORKING.with(|held| held.take()).or_else(|| LOCK_FILES.try_lock().ok())
    {
        // Closing a copy of a descriptor leaves the parent's lock as it is.
        files.clear();
    }
    WAITERS.store(0, Ordering::SeqCst);
    IS_FORKING.store(false, Ordering::SeqCst);
    GENERATION.fetch_add(1, Ordering::Relaxed);
    Cores::free_all();
}

/// How many forks lie between the start of the program and this process.
#[inline]
pub fn generation() -> usize {
    GENERATION.load(Ordering::Relaxed)
}

/// Runs `wait`, which may wait in `parking_lot`. During a fork it returns `None` instead.
pub(super) fn unless_forking<T>(wait: impl FnOnce() -> T) -> Option<T> {
    WAITERS.fetch_add(1, Ordering::SeqCst);
    let result = (!IS_FORKING.load(Ordering::SeqCst)).then(wait);
    WAITERS.fetch_sub(1, Ordering::SeqCst);
    result
}

/// Takes a lock of `parking_lot`. During a fork it repeats `attempt` instead of calling `wait`.
#[inline]
pub(super) fn acquire<G>(attempt: impl Fn() -> Option<G>, wait: impl Fn() -> G) -> G {
    attempt().unwrap_or_else(|| acquire_contended(attempt, wait))
}

#[cold]
fn acquire_contended<G>(attempt: impl Fn() -> Option<G>, wait: impl Fn() -> G) -> G {
    loop {
        if let Some(guard) = unless_forking(&wait).or_else(&attempt) {
            return guard;
        }
        thread::yield_now();
    }
}

/// The lock of a file, which a forked child does not keep. Dropping it releases the lock.
pub(super) struct FileLock {
    place: usize,
    process: u32,
}

impl FileLock {
    /// Keeps the file that `lock` opens and locks.
    pub(super) fn take(lock: impl FnOnce() -> io::Result<File>) -> io::Result<FileLock> {
        let mut files = lock_files();
        let file = lock()?;
        let place = files.iter().position(Option::is_none).unwrap_or_else(|| {
            files.push(None);
            files.len() - 1
        });
        files[place] = Some(file);
        Ok(FileLock { place, process: std::process::id() })
    }
}

impl Drop for FileLock {
    fn drop(&mut self) {
        // A child must not release the lock of its parent.
        if self.process != std::process::id() {
            return;
        }
        if let Some(file) = lock_files()[self.place].take() {
            // Closing is not enough while a child has a copy, such as one that is about to `exec`.
            let _is_closed_anyway = file.unlock();
        }
    }
}

fn lock_files() -> LockFiles {
    LOCK_FILES.lock().unwrap_or_else(PoisonError::into_inner)
}
