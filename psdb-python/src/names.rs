//! The names of fields as Python strings. Most documents have the same few, so they are kept.
//!
//! A kept string needs no allocation, knows its hash, and is shared by all dicts of a result.

use psdb::internal::codec::are_equal;
use psdb::internal::codec::key::head;
use pyo3::prelude::*;
use pyo3::types::PyString;

use crate::mutex::Mutex;

const SLOTS: usize = 1_024;
/// Longer names are rather data than a schema.
const LONGEST_BYTES: usize = 64;

type Slot = Option<(Box<[u8]>, Py<PyString>)>;

/// It is locked only with the GIL, and is empty while a [`Names`] has its slots.
static KEPT: Mutex<Vec<Slot>> = Mutex::new(Vec::new());

/// The kept names, for one result. It holds no lock, since making an object can run any Python
/// code. A name replaces the one in its slot.
#[derive(Default)]
pub(crate) struct Names(Vec<Slot>);

impl Names {
    /// The string with this UTF-8.
    pub(crate) fn string<'py>(
        &mut self,
        py: Python<'py>,
        name: &[u8],
    ) -> PyResult<Bound<'py, PyString>> {
        if name.len() > LONGEST_BYTES {
            return PyString::from_bytes(py, name);
        }
        if self.0.is_empty() {
            self.0 = std::mem::take(&mut KEPT.lock());
            self.0.resize_with(SLOTS, || None);
        }

        let string = match &mut self.0[slot_of(name)] {
            Some((kept, string)) if are_equal(kept, name) => string,
            slot => &mut slot.insert((name.into(), PyString::from_bytes(py, name)?.unbind())).1,
        };
        Ok(string.bind(py).clone())
    }
}

/// A hash of the length and of both ends.
fn slot_of(name: &[u8]) -> usize {
    let ends = head(name) ^ head(&name[name.len().saturating_sub(8)..]).rotate_left(29);
    let hash = (ends ^ name.len() as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (hash >> (u64::BITS - SLOTS.ilog2())) as usize
}

impl Drop for Names {
    fn drop(&mut self) {
        if !self.0.is_empty() {
            std::mem::swap(&mut self.0, &mut KEPT.lock());
        }
    }
}
