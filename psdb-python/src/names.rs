//! The names of fields as Python strings. Most documents have the same few, so they are kept.
//!
//! A kept string needs no allocation, knows its hash, and is shared by all dicts of a result.

use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::mutex::Mutex;

const SLOTS: usize = 1_024;
/// Longer names are rather data than a schema.
const LONGEST_BYTES: usize = 64;

type Slot = Option<(Box<str>, Py<PyString>)>;

/// A name replaces the one in its slot. It is locked only with the GIL.
static KEPT: Mutex<[Slot; SLOTS]> = Mutex::new([const { None }; SLOTS]);

pub(crate) fn string<'py>(py: Python<'py>, name: &str) -> Bound<'py, PyString> {
    if name.len() > LONGEST_BYTES {
        return PyString::new(py, name);
    }
    let hash = name.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31) ^ usize::from(byte));
    match &mut KEPT.lock()[hash % SLOTS] {
        Some((kept, string)) if **kept == *name => string.bind(py).clone(),
        slot => slot.insert((name.into(), PyString::new(py, name).unbind())).1.bind(py).clone(),
    }
}
