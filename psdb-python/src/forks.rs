//! Tells the library about each `fork`, so that no child keeps a directory locked.
//!
//! The handlers are registered with the C library. Those of `os.register_at_fork` would miss a fork
//! by C code, as in uWSGI. They would also let other threads run Python code between the handler
//! and the fork.
//!
//! **Not supported:** a fork by C code in a Python without `ctypes`.

use std::sync::atomic::{AtomicU32, Ordering};

use psdb::Shared;
use pyo3::exceptions::PyOSError;
use pyo3::prelude::*;
use pyo3::types::{PyCFunction, PyDict};

/// The number of this process, if every fork runs the handlers; otherwise 0.
static PROCESS_ID: AtomicU32 = AtomicU32::new(0);

/// The number of this process. A request needs it several times, so it is kept if possible.
pub(crate) fn process_id() -> u32 {
    match PROCESS_ID.load(Ordering::Relaxed) {
        0 => std::process::id(),
        id => id,
    }
}

fn note_process_id() {
    PROCESS_ID.store(std::process::id(), Ordering::Relaxed);
}

pub(crate) fn watch(py: Python<'_>) -> PyResult<()> {
    if cfg!(not(unix)) {
        return Ok(());
    }
    let registered = register_with_c_library(py).map(|()| note_process_id());
    registered.or_else(|_no_ctypes| register_with_python(py))
}

/// Calls `pthread_atfork`, for which Rust has no safe function. The handlers stay valid, because
/// Python never unloads an extension.
fn register_with_c_library(py: Python<'_>) -> PyResult<()> {
    let ctypes = py.import("ctypes")?;
    let library = ctypes.call_method1("CDLL", (py.None(),))?;
    let pointer = |address: usize| ctypes.call_method1("c_void_p", (address,));
    let handler = |function: extern "C" fn()| pointer(function as usize);
    let (before, parent, child) = (handler(before)?, handler(in_parent)?, handler(in_child)?);

    // In glibc, `pthread_atfork` is linked into each program, and calls this function.
    let status = match library.get_item("__register_atfork") {
        Ok(register) => register.call1((before, parent, child, pointer(0)?))?,
        Err(_) => library.get_item("pthread_atfork")?.call1((before, parent, child))?,
    };
    match status.extract::<i32>()? {
        0 => Ok(()),
        code => Err(PyOSError::new_err(code)),
    }
}

fn register_with_python(py: Python<'_>) -> PyResult<()> {
    // Another thread that forks needs the GIL before it lets this one go on.
    let before = PyCFunction::new_closure(py, None, None, |arguments, _| {
        arguments.py().detach(Shared::before_fork);
    })?;
    let hooks = PyDict::new(py);
    hooks.set_item("before", before)?;
    for (when, hook) in [
        ("after_in_parent", Shared::after_fork_in_parent as fn()),
        ("after_in_child", Shared::after_fork_in_child),
    ] {
        hooks.set_item(when, PyCFunction::new_closure(py, None, None, move |_, _| hook())?)?;
    }
    py.import("os")?.call_method("register_at_fork", (), Some(&hooks)).map(drop)
}

extern "C" fn before() {
    Shared::before_fork();
}

extern "C" fn in_parent() {
    Shared::after_fork_in_parent();
}

extern "C" fn in_child() {
    note_process_id();
    Shared::after_fork_in_child();
}
