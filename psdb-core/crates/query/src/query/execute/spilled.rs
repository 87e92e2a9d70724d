//! The sorted results of a query, if they may be too many for the memory.
//!
//! Each result is a record of `query::spill`, with its sort key and its id as the key.

use crate::codec::document::Builder;
use crate::codec::{EncodedDocument, ObjectRef, wire};
use crate::query::execute::executor::{Found, id_of};
use crate::query::spill::{Records, Sorted, Sorter, key};
use crate::types::{Error, Result, Value};

/// The key of a result in the order of a query.
pub(super) fn place(value: Option<&Value>, descending: bool, id: &str) -> Vec<u8> {
    let mut place = Vec::with_capacity(32 + id.len());
    key::of_value(value.unwrap_or(&Value::Null), &mut place);
    if descending {
        key::invert(&mut place);
    }
    place.extend_from_slice(id.as_bytes());
    place
}

/// Adds a result. `values` are its sort key and its selected value.
pub(super) fn push(
    sorter: &mut Sorter,
    place: &[u8],
    values: &(Option<Value>, Option<Value>),
    document: ObjectRef<'_>,
) -> Result<()> {
    let mut encoded = Vec::new();
    wire::append_bare(values, &mut encoded);
    // Beside a selected value, only the id of the document is needed.
    let kept = if values.1.is_some() { id_of(document).as_bytes() } else { document.body };
    sorter.push(place, &[&encoded, kept])
}

/// The results that are not returned yet.
pub(super) struct SpilledResults {
    sorted: Sorted,
    page: Records,
}

impl SpilledResults {
    pub(super) fn new(sorted: Sorted) -> SpilledResults {
        SpilledResults { sorted, page: Records::default() }
    }

    pub(super) fn next(&mut self) -> Result<Option<Found>> {
        if self.page.is_empty() {
            self.page = self.sorted.next_page()?;
        }
        let Some(record) = self.page.take() else { return Ok(None) };
        let ((key, selected), kept): ((Option<Value>, Option<Value>), _) =
            wire::read_bare(record.value).ok_or_else(|| Error::unexpected_response("a sort"))?;

        let mut builder = Builder::default();
        let document = if selected.is_some() {
            builder.name("_id");
            builder.string(&String::from_utf8_lossy(kept));
            builder.root().expect("there is one name")
        } else {
            ObjectRef { body: kept }
        };
        Ok(Some(Found { key, document: EncodedDocument::copy_of(document), selected }))
    }

    pub(super) fn is_finished(&self) -> bool {
        self.page.is_empty() && self.sorted.is_finished()
    }

    pub(super) fn held_bytes(&self) -> u64 {
        self.sorted.held_bytes() + self.page.rest().len() as u64
    }
}
