//! A runtime on one thread whose time is virtual: when every task waits, the clock jumps to the
//! moment at which the next one continues.
//!
//! So a minute of waiting takes no time, and the moments at which tasks continue do not depend on
//! the speed of the machine.

use std::future::Future;
use std::time::Duration;

use super::instant::{Elapsed, timeout};
use super::wake_order::Ordered;

/// Runs a future on the calling thread with virtual time, but not beyond `limit` of it.
///
/// # Errors
///
/// [`Elapsed`] after `limit`.
///
/// # Panics
///
/// When the caller is within a runtime, because a runtime cannot wait for another one.
pub fn run<F: Future>(limit: Duration, future: impl FnOnce() -> F) -> Result<F::Output, Elapsed> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .start_paused(true)
        .build()
        .expect("a runtime on the calling thread needs only a little memory");
    runtime.block_on(Ordered::new(Box::pin(async { timeout(limit, future()).await })))
}

/// The name of the calling thread, if it has one.
pub fn thread_name() -> Option<String> {
    std::thread::current().name().map(str::to_owned)
}

/// How many processors this process can use.
pub fn processors() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}
