//! Tasks of tokio that end with their owner.
//!
//! Dropping a [`Task`] aborts it. So a component leaves no running tasks behind when it is dropped.
//! [`Task::detach`] and [`Task::keep_running`] are for tasks that must continue. Tasks run on the
//! runtime of the caller.

use std::any::Any;
use std::fmt;
use std::future::Future;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use tokio::task::{JoinError, JoinHandle};

use super::wake_order::{Ordered, is_simulating};

/// A running task. Awaiting it returns its result.
#[must_use = "a task is aborted when its handle is dropped; detach it if that is not meant"]
pub struct Task<T> {
    handle: JoinHandle<Packed>,
    unpack: fn(Packed) -> T,
    aborts_on_drop: bool,
}

/// A result of any type. With it, the code of tokio's tasks is compiled once, and not for each
/// type. Packing `()` allocates nothing.
pub(super) type Packed = Box<dyn Any + Send>;

/// Blocking work with a result of any type.
pub(super) type PackedWork = Box<dyn FnOnce() -> Packed + Send>;

pub(super) fn pack<T: Send + 'static>(value: T) -> Packed {
    Box::new(value)
}

pub(super) fn unpack<T: 'static>(packed: Packed) -> T {
    *packed.downcast().expect("a result is unpacked as the type that was packed")
}

/// Starts a task on the current runtime.
///
/// # Panics
///
/// When called outside a tokio runtime.
pub fn spawn<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    Task::of_packed(Box::pin(future.map(pack)))
}

fn spawn_packed(future: BoxFuture<'static, Packed>) -> JoinHandle<Packed> {
    tokio::spawn(if is_simulating() { Box::pin(Ordered::new(future)) } else { future })
}

/// Whether a task can be started here.
pub(super) fn has_runtime() -> bool {
    tokio::runtime::Handle::try_current().is_ok()
}

/// Tells runtimes apart.
pub type RuntimeId = tokio::runtime::Id;

/// The runtime of the caller.
pub fn runtime_id() -> RuntimeId {
    tokio::runtime::Handle::current().id()
}

/// Lets all other tasks run that are ready.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

/// Whether the current thread is panicking.
pub fn is_panicking() -> bool {
    std::thread::panicking()
}

/// Runs `work` on tokio's blocking threads and waits for it.
pub(super) async fn blocking(work: PackedWork) -> Packed {
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and will drop the caller at this await.
        Err(_) => std::future::pending().await,
    }
}

/// Runs `future` within the caller's task. If it panics, returns the panic as an error.
pub async fn caught<F: Future + Unpin>(mut future: F) -> Result<F::Output, Box<dyn Any + Send>> {
    let step = move |context: &mut Context<'_>| {
        // After a panic the future is never used again, so its state does not matter.
        let polled = catch_unwind(AssertUnwindSafe(|| Pin::new(&mut future).poll(context)));
        polled.map_or_else(|panic| Poll::Ready(Err(panic)), |polled| polled.map(Ok))
    };
    std::future::poll_fn(step).await
}

impl<T: 'static> Task<T> {
    /// Starts a task whose result is a packed `T`.
    pub(super) fn of_packed(future: BoxFuture<'static, Packed>) -> Task<T> {
        Task { handle: spawn_packed(future), unpack, aborts_on_drop: true }
    }
}

impl<T> Task<T> {
    /// Stops the task at its next await.
    pub fn abort(&self) {
        self.handle.abort();
    }

    /// Whether the task has ended: with a result, by a panic, or aborted.
    pub fn is_finished(&self) -> bool {
        self.handle.is_finished()
    }

    /// Lets the task run to its end without an owner.
    pub fn detach(self) {
        drop(self.keep_running());
    }

    /// Lets the task continue when this handle is dropped. It can still be awaited or aborted.
    pub fn keep_running(mut self) -> Task<T> {
        self.aborts_on_drop = false;
        self
    }
}

impl<T> Future for Task<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.handle).poll(context).map_ok(self.unpack).map_err(TaskError)
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if self.aborts_on_drop {
            self.handle.abort();
        }
    }
}

impl<T> fmt::Debug for Task<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Task").field("finished", &self.is_finished()).finish_non_exhaustive()
    }
}

/// Why a task has no result: it panicked, or it was aborted.
#[derive(Debug, thiserror::Error)]
#[error("{}", if self.is_panic() { "the task panicked" } else { "the task was aborted" })]
pub struct TaskError(JoinError);

impl TaskError {
    /// Whether the task panicked; otherwise it was aborted.
    pub fn is_panic(&self) -> bool {
        self.0.is_panic()
    }

    /// The value of the panic; `None` if the task was aborted.
    pub fn into_panic(self) -> Option<Box<dyn Any + Send>> {
        self.0.try_into_panic().ok()
    }
}
