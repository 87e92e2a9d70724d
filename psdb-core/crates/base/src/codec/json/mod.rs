//! JSON: a strict reader and a writer.

mod reader;
mod writer;

use crate::types::{Result, Value};

pub(crate) use reader::read_document;
pub(crate) use writer::write;

impl Value {
    /// Reads one JSON value, with the same strict rules as for documents.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidDocument`] with line and column.
    pub fn from_json(text: &str) -> Result<Value> {
        reader::read_value(text)
    }

    /// This value as one line of JSON. NaN and infinities become `null`, since JSON does not have
    /// them.
    pub fn to_json(&self) -> String {
        let mut text = String::new();
        writer::write_value(self, &mut text);
        text
    }
}
