//! Reads that must not wait for the disk, because their thread serves many requests.
//!
//! Such a read gets pages from the cache, and from the memory of the operating system. At the first
//! other page it fails, and its caller starts again on a thread that may wait.

use std::cell::Cell;

thread_local! {
    static MODE: Cell<Mode> = const { Cell::new(Mode::MayWait) };
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    MayWait,
    AtOnce,
    /// A page was not in memory.
    Missed,
}

/// Restores the mode of the thread, also after a panic.
struct Restore(Mode);

impl Drop for Restore {
    fn drop(&mut self) {
        MODE.set(self.0);
    }
}

/// Returns the result of `read`, or `None` if it needs a page that is only on disk.
pub fn without_waiting<T>(read: impl FnOnce() -> T) -> Option<T> {
    let _restore = Restore(MODE.replace(Mode::AtOnce));
    let result = read();
    (MODE.get() == Mode::AtOnce).then_some(result)
}

/// Whether this thread may wait for the disk.
pub(super) fn may_wait() -> bool {
    MODE.get() == Mode::MayWait
}

/// Notes that a page was not in memory.
pub(super) fn note_miss() {
    MODE.set(Mode::Missed);
}
