//! The runtime of this process, and values that belong to it.
//!
//! A child of `fork` has the memory of its parent, but none of its threads. It gets a runtime of
//! its own. The values of the parent may hold locks that no thread will release, and dropping them
//! could change the parent's files. So the child leaks them.

use std::panic::resume_unwind;

use pyo3::prelude::*;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::JoinHandle;

use crate::mutex::Mutex;
use crate::{failure, forks};

/// It is locked only with the GIL, which a thread that forks has too.
static CURRENT: Mutex<Option<Process>> = Mutex::new(None);

/// A process with its runtime. The runtime is never stopped.
#[derive(Clone, Copy)]
pub(crate) struct Process {
    id: u32,
    runtime: &'static Runtime,
}

/// A value that only its process uses, and drops inside its runtime.
pub(crate) struct Local<T: Send> {
    process: Process,
    value: Option<T>,
}

impl Process {
    /// This process. The first call starts its runtime.
    pub(crate) fn current(_: Python<'_>) -> PyResult<Process> {
        let mut current = CURRENT.lock();
        if let Some(process) = current.filter(Process::is_current) {
            return Ok(process);
        }
        let start = || Builder::new_multi_thread().thread_name("psdb").enable_all().build();
        let runtime = with_thread_locals(start)?;
        let process = Process { id: forks::process_id(), runtime: Box::leak(Box::new(runtime)) };
        Ok(*current.insert(process))
    }

    pub(crate) fn is_current(&self) -> bool {
        self.id == forks::process_id()
    }

    pub(crate) fn local<T: Send>(self, value: T) -> Local<T> {
        Local { process: self, value: Some(value) }
    }

    /// Runs `work` in the context of the runtime, so that it can start tasks and timers.
    pub(crate) fn inside<T: Send>(self, work: impl FnOnce() -> T + Send) -> T {
        with_thread_locals(|| {
            let _inside = self.runtime.enter();
            work()
        })
    }

    pub(crate) fn block_on<T: Send>(self, work: impl Future<Output = T> + Send) -> T {
        with_thread_locals(|| self.runtime.block_on(work))
    }

    pub(crate) fn spawn<T: Send + 'static>(
        self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runtime.spawn(work)
    }
}

impl<T: Send> Local<T> {
    /// The value, unless this is a child of its process.
    pub(crate) fn here(&self) -> Option<(Process, &T)> {
        let value = self.value.as_ref().filter(|_| self.process.is_current())?;
        Some((self.process, value))
    }

    /// The value, or an exception that says that `what` has to be made again in a child.
    pub(crate) fn get(&self, py: Python<'_>, what: &str) -> PyResult<(Process, &T)> {
        self.here().ok_or_else(|| inherited(py, what))
    }

    /// As [`Local::get`]. The caller drops the value inside the runtime.
    pub(crate) fn into_inner(mut self, py: Python<'_>, what: &str) -> PyResult<(Process, T)> {
        let value = self.value.take_if(|_| self.process.is_current());
        value.map(|value| (self.process, value)).ok_or_else(|| inherited(py, what))
    }
}

impl<T: Send> Drop for Local<T> {
    fn drop(&mut self) {
        let Some(value) = self.value.take() else { return };
        if self.process.is_current() {
            self.process.inside(|| drop(value));
        } else {
            std::mem::forget(value);
        }
    }
}

/// Runs `work` on this thread, or on a new one if this one has lost its thread-local values.
///
/// The `exit` of C destroys those values before it calls its handlers. uWSGI ends the interpreter
/// in such a handler, so Python code still runs then.
fn with_thread_locals<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    if !Handle::try_current().is_err_and(|error| error.is_thread_local_destroyed()) {
        return work();
    }
    let ended = std::thread::scope(|scope| scope.spawn(work).join());
    ended.unwrap_or_else(|panic| resume_unwind(panic))
}

fn inherited(py: Python<'_>, what: &str) -> PyErr {
    failure::closed(py, format!("{what} belongs to the process before fork; make a new one here"))
}
