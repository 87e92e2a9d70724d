//! Closes the open directories when the interpreter ends, after the last code that could use them.
//!
//! Nothing would be lost without this, but the next start would take longer. A handler of `atexit`
//! is too early: those that were registered before it run after it, such as `logging.shutdown`, and
//! so do destructors. So an object in `sys` closes the directories when it is destroyed, because
//! Python clears that module after those of the program.

use std::sync::Arc;
use std::time::Duration;

use pyo3::prelude::*;

use crate::connection::{Connection, directories};
use crate::mutex::Mutex;
use crate::process::Local;

/// How long the end of the program waits for a directory. Daemon threads are frozen by then, and
/// one of them may hold something that closing needs.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(30);

/// It has the connections once the interpreter is ending.
#[pyclass(frozen, module = "psdb._native")]
struct Closer(Mutex<Option<Vec<Arc<Connection>>>>);

pub(crate) fn watch(py: Python<'_>) -> PyResult<()> {
    let closer = Bound::new(py, Closer(Mutex::default()))?;
    py.import("atexit")?.call_method1("register", (closer.getattr("keep")?,))?;
    py.import("sys")?.setattr("_psdb_closer", closer)
}

#[pymethods]
impl Closer {
    /// Keeps the connections while Python drops the variables of the program. A dropped one would
    /// close in the background, and the process would not wait for that.
    fn keep(&self) {
        let open = directories();
        *self.0.lock() = Some(open);
    }
}

impl Drop for Closer {
    fn drop(&mut self) {
        let Some(_kept) = self.0.lock().take() else { return };
        for connection in directories() {
            let opened = connection.take();
            let Some((process, opened)) = opened.as_ref().and_then(Local::here) else { continue };
            let closing = async { tokio::time::timeout(CLOSE_TIMEOUT, opened.close()).await };
            let _next_start_recovers = process.block_on(closing);
        }
    }
}
