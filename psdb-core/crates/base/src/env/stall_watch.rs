//! Keeps a runtime going while one of its threads waits for a disk that stalls.
//!
//! One idle thread of a runtime polls its timers and sockets, and the others sleep. If that thread
//! begins a task and blocks in it, no other takes its place: all timeouts and connections stop. So
//! a thread outside the runtime watches such work, and wakes an idle thread if it takes long.
//!
//! Invariant: the watching thread runs during each watched step, and ends soon after the last.
//!
//! **See also:** `lending`, whose callers sync the log on their own threads.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use tokio::runtime::{Handle, RuntimeFlavor};

/// The time between two checks. A step that is running at both has stalled.
const INTERVAL: Duration = Duration::from_millis(10);
/// After this many checks without a step, the watching thread ends.
const IDLE_LOOKS: u32 = 10;

/// Watches blocking steps that run one after the other.
#[derive(Debug, Default)]
pub struct StallWatch(Arc<Steps>);

#[derive(Debug, Default)]
struct Steps {
    /// Counts their beginnings and their ends, so it is odd during a step.
    count: AtomicU64,
    is_watched: AtomicBool,
}

/// A step that is watched until this is dropped.
pub struct WatchedStep<'a>(&'a Steps);

impl StallWatch {
    /// Begins a step that may block. Returns `None` if this thread does not belong to a runtime
    /// with other threads.
    pub fn begin(&self) -> Option<WatchedStep<'_>> {
        tokio::task::try_id()?;
        let runtime = Handle::current();
        if runtime.runtime_flavor() != RuntimeFlavor::MultiThread {
            return None;
        }

        self.0.count.fetch_add(1, SeqCst);
        if !self.0.is_watched.swap(true, SeqCst) {
            let steps = self.0.clone();
            let thread = std::thread::Builder::new().name("psdb-stalls".into());
            if thread.spawn(move || steps.watch(&runtime)).is_err() {
                self.0.is_watched.store(false, SeqCst);
            }
        }
        Some(WatchedStep(&self.0))
    }
}

impl Steps {
    fn watch(&self, runtime: &Handle) {
        let mut last = self.count.load(SeqCst);
        let mut idle_looks = 0;
        loop {
            std::thread::sleep(INTERVAL);
            let count = self.count.load(SeqCst);
            if count != std::mem::replace(&mut last, count) {
                idle_looks = 0;
            } else if !count.is_multiple_of(2) {
                // The thread that runs this task polls the timers and sockets afterwards.
                drop(runtime.spawn(async {}));
            } else if idle_looks < IDLE_LOOKS {
                idle_looks += 1;
            } else {
                // A step that has just begun may rely on this thread, or have started another.
                self.is_watched.store(false, SeqCst);
                if self.count.load(SeqCst) == count || self.is_watched.swap(true, SeqCst) {
                    return;
                }
            }
        }
    }
}

impl Drop for WatchedStep<'_> {
    fn drop(&mut self) {
        self.0.count.fetch_add(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    //! Proves that timers end while the thread that polled them blocks, also after the watching
    //! thread has ended once.

    use std::sync::mpsc;

    use super::*;
    use crate::env::{sleep, timeout};

    const PATIENCE: Duration = Duration::from_secs(20);

    #[test]
    fn a_timer_ends_during_a_stall() {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(2).enable_all().build().unwrap();
        let mut watch = StallWatch::default();

        for _ in 0..3 {
            let (begin, has_begun) = mpsc::channel();
            let (end, has_ended) = mpsc::channel();
            let stall = runtime.spawn(async move {
                // The thread that polls the timers goes on with this task.
                sleep(INTERVAL).await;
                let step = watch.begin();
                begin.send(()).unwrap();
                has_ended.recv_timeout(PATIENCE).unwrap();
                drop(step);
                watch
            });
            has_begun.recv().unwrap();
            runtime.block_on(async { sleep(INTERVAL).await });
            end.send(()).unwrap();
            watch = runtime.block_on(stall).unwrap();

            let thread_ends = async {
                while Arc::strong_count(&watch.0) > 1 {
                    sleep(INTERVAL).await;
                }
            };
            runtime.block_on(async { timeout(PATIENCE, thread_ends).await }).unwrap();
        }
    }
}
