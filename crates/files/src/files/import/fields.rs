//! Finds the fields and types of the documents in a file, for a dry run.

use std::collections::HashMap;

use crate::files::document::ImportedDocument;
use crate::internal::codec::{EncodedDocument, ValueRef};

/// The names of the types, in the order in which they are listed.
const TYPES: [&str; 7] = ["text", "integer", "number", "boolean", "null", "array", "object"];
/// The largest number of fields that are counted.
const MAX_FIELDS: usize = 1_000;
/// The most bytes in the names of these fields.
const MAX_NAME_BYTES: usize = 1 << 20;

/// A field of the documents of a source.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FieldTypes {
    /// The name of the field.
    pub name: String,
    /// The types that occur, each with its number of documents, in this order: `text`, `integer`,
    /// `number`, `boolean`, `null`, `array`, `object`.
    pub types: Vec<(&'static str, u64)>,
}

impl FieldTypes {
    /// The number of documents that have the field.
    pub fn documents(&self) -> u64 {
        self.types.iter().map(|(_, count)| count).sum()
    }
}

/// How many documents have each field, and with which types.
#[derive(Default)]
pub(super) struct FieldSurvey {
    /// The fields in the order in which they first appear, with a number for each of [`TYPES`].
    fields: Vec<(String, [u64; TYPES.len()])>,
    positions: HashMap<String, usize>,
    name_bytes: usize,
}

impl FieldSurvey {
    pub(super) fn add(&mut self, (id, body): &ImportedDocument) {
        debug_assert!(EncodedDocument::from_bytes(body.bytes().clone()).is_ok());
        // A document that keeps its metadata has its `_id` among the fields, too.
        if id.is_some() && body.get("_id").is_none() {
            self.count("_id", 0);
        }
        for (name, value) in body.root().iter() {
            let kind = match value {
                ValueRef::Str(_) => 0,
                ValueRef::Int(_) => 1,
                ValueRef::Float(_) => 2,
                ValueRef::Bool(_) => 3,
                ValueRef::Null => 4,
                ValueRef::Array(_) => 5,
                ValueRef::Object(_) => 6,
            };
            self.count(name, kind);
        }
    }

    fn count(&mut self, name: &str, kind: usize) {
        let position = match self.positions.get(name) {
            Some(position) => *position,
            None if self.fields.len() == MAX_FIELDS => return,
            None if self.name_bytes + name.len() > MAX_NAME_BYTES => return,
            None => {
                self.name_bytes += name.len();
                self.fields.push((name.to_owned(), [0; TYPES.len()]));
                self.positions.insert(name.to_owned(), self.fields.len() - 1);
                self.fields.len() - 1
            }
        };
        self.fields[position].1[kind] += 1;
    }

    pub(super) fn fields(self) -> Vec<FieldTypes> {
        let field = |(name, counts): (String, [u64; TYPES.len()])| {
            let types = TYPES.into_iter().zip(counts).filter(|(_, count)| *count > 0).collect();
            FieldTypes { name, types }
        };
        self.fields.into_iter().map(field).collect()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that long names do not fill the memory.

    use super::*;
    use crate::Limits;

    #[test]
    fn names_are_limited_by_their_bytes() {
        let mut survey = FieldSurvey::default();
        for number in 0..20 {
            let json = format!(r#"{{"{}{number}": 1, "n": 1}}"#, "x".repeat(100_000));
            let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
            survey.add(&(None, body.expect("it is valid")));
        }
        let fields = survey.fields();
        assert_eq!((fields.len(), fields[1].name.as_str(), fields[1].documents()), (11, "n", 20));
    }
}
