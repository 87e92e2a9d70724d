//! Waits for requests in programs without async.
//!
//! Every request of PSDB is a future. [`Wait::wait`] runs it on a runtime that belongs to the
//! process, and blocks the calling thread until it is done. The runtime has threads of its own, so
//! an embedded database works on while the program does something else.
//!
//! **Not supported:** calls from async code. They panic, because they would block its runtime.

use std::future::IntoFuture;
use std::sync::OnceLock;

use futures_util::{Stream, StreamExt as _};
use tokio::runtime::Runtime;

use super::fork;

static RUNTIMES: Runtimes = Runtimes { own: OnceLock::new(), of_child: OnceLock::new() };

/// A runtime for each generation of forks, since a child does not have the threads of its parent.
#[derive(Default)]
struct Runtimes {
    own: OnceLock<Runtime>,
    of_child: OnceLock<Box<Runtimes>>,
}

fn runtime() -> &'static Runtime {
    let runtimes = (0..fork::generation())
        .fold(&RUNTIMES, |runtimes, _| runtimes.of_child.get_or_init(Box::default));
    runtimes.own.get_or_init(|| Runtime::new().expect("the system can start threads"))
}

/// Waits for a request without async. It is implemented for everything that can be awaited.
pub trait Wait: IntoFuture + Sized {
    /// Blocks this thread until the result is there.
    ///
    /// # Panics
    ///
    /// In async code: write `.await` there.
    fn wait(self) -> Self::Output {
        runtime().block_on(self.into_future())
    }
}

impl<F: IntoFuture> Wait for F {}

/// Reads a stream without async.
///
/// # Panics
///
/// In async code, when the iterator is used.
pub fn each<S: Stream + Unpin>(mut stream: S) -> impl Iterator<Item = S::Item> {
    std::iter::from_fn(move || runtime().block_on(stream.next()))
}
