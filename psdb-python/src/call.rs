//! `Call`: a request that has not begun. Python waits for it, or starts it for `asyncio`.
//!
//! Invariants:
//! 1. A panic ends the call with an error, and nothing else.
//! 2. Ctrl-C and cancellation drop the future, which stops the request as in Rust.

use std::any::Any;
use std::panic::AssertUnwindSafe;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, poll_immediate};
use psdb::{Error, Outcome};
use pyo3::prelude::*;

use crate::failure::{self, Failure};
use crate::mutex::Mutex;
use crate::process::{Local, Process};
use crate::reply::Reply;

/// How long Ctrl-C may go unnoticed.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

pub(crate) type Answer = Result<Reply, Failure>;

/// A request that runs once.
#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Call(Mutex<Option<Local<BoxFuture<'static, Answer>>>>);

impl Call {
    pub(crate) fn new(
        process: Process,
        work: impl Future<Output = Answer> + Send + 'static,
    ) -> Call {
        Call(Mutex::new(Some(process.local(work.boxed()))))
    }

    /// Takes the work out, and guards it against panics.
    pub(crate) fn take(
        &self,
        py: Python<'_>,
    ) -> PyResult<(Process, impl Future<Output = Answer> + Send + Unpin + use<>)> {
        let work = self.0.lock().take();
        let work = work.ok_or_else(|| failure::closed(py, "this call was made already"))?;
        let (process, work) = work.into_inner(py, "this call")?;
        let guarded = AssertUnwindSafe(work).catch_unwind();
        Ok((process, guarded.map(|ended| ended.unwrap_or_else(|panic| Err(panicked(&*panic))))))
    }
}

#[pymethods]
impl Call {
    /// Runs the request on this thread, without the GIL.
    fn wait<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyAny>> {
        let (process, work) = self.take(py)?;
        returned(py, wait(py, process, work)?)
    }
}

/// Runs a future on this thread, without the GIL, until it ends or a signal raises an exception.
pub(crate) fn wait<T: Send>(
    py: Python<'_>,
    process: Process,
    mut work: impl Future<Output = T> + Send + Unpin,
) -> PyResult<T> {
    loop {
        let a_while = async {
            // Most requests to an embedded database end in their first step, and need no timer.
            match poll_immediate(&mut work).await {
                Some(result) => Ok(result),
                None => tokio::time::timeout(SIGNAL_INTERVAL, &mut work).await,
            }
        };
        if let Ok(result) = py.detach(|| process.block_on(a_while)) {
            return Ok(result);
        }
        if let Err(interruption) = py.check_signals() {
            process.inside(|| drop(work));
            return Err(interruption);
        }
    }
}

/// What Python gets for an answer.
pub(crate) fn returned(py: Python<'_>, answer: Answer) -> PyResult<Bound<'_, PyAny>> {
    answer.map_err(|failure| failure.raised(py))?.into_python(py)
}

fn panicked(panic: &(dyn Any + Send)) -> Failure {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    Error::Internal { reason: format!("PSDB has panicked: {text}"), outcome: Outcome::Unknown }
        .into()
}

/// A call that panics, since no known request does. Release builds do not have it.
#[cfg(debug_assertions)]
#[pyfunction]
pub(crate) fn planted_panic(py: Python<'_>, message: String) -> PyResult<Call> {
    Ok(Call::new(Process::current(py)?, async move { panic!("{message}") }))
}
