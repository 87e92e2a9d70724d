//! The fields and types of the documents in a file, for `import --dry-run`.

use std::collections::HashMap;
use std::fmt::Write as _;

use psdb::codec::ValueRef;

use crate::output::Json;
use crate::output::simple::table;
use psdb::files::NewDocument;

/// The names of the types, in the order in which they are shown.
const TYPES: [&str; 7] = ["text", "integer", "number", "boolean", "null", "array", "object"];
/// The largest number of fields that are shown.
const MAX_FIELDS: usize = 1_000;

/// How many documents have each field, and with which types.
#[derive(Default)]
pub(super) struct Summary {
    documents: u64,
    /// The fields in the order in which they first appear, with a number for each of [`TYPES`].
    fields: Vec<(String, [u64; TYPES.len()])>,
    positions: HashMap<String, usize>,
}

impl Summary {
    pub(super) fn add(&mut self, (id, body): &NewDocument) {
        self.documents += 1;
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
            None => {
                self.fields.push((name.to_owned(), [0; TYPES.len()]));
                self.positions.insert(name.to_owned(), self.fields.len() - 1);
                self.fields.len() - 1
            }
        };
        self.fields[position].1[kind] += 1;
    }

    pub(super) fn documents(&self) -> u64 {
        self.documents
    }

    /// A table with a line for each field, after a line end. It is empty without fields.
    pub(super) fn table(&self) -> String {
        let row = |(name, counts): &(String, [u64; TYPES.len()])| {
            let total: u64 = counts.iter().sum();
            vec![name.clone(), types(counts), total.to_string()]
        };
        let rows: Vec<_> = self.fields.iter().map(row).collect();
        if rows.is_empty() {
            return String::new();
        }
        format!("\n{}", table(&["field", "type", "documents"], &rows))
    }

    pub(super) fn json(&self) -> Json {
        let field = |(name, counts): &(String, [u64; TYPES.len()])| {
            let types = TYPES.iter().zip(counts).filter(|(_, count)| **count > 0);
            Json::Object(vec![
                ("name", Json::text(name)),
                ("types", Json::List(types.map(|(kind, _)| Json::text(*kind)).collect())),
                ("documents", counts.iter().sum::<u64>().into()),
            ])
        };
        Json::List(self.fields.iter().map(field).collect())
    }
}

/// The types of a field. If it has more than one, each has its number of documents.
fn types(counts: &[u64]) -> String {
    let found: Vec<_> = TYPES.iter().zip(counts).filter(|(_, count)| **count > 0).collect();
    if let [(kind, _)] = found[..] {
        return (*kind).to_owned();
    }
    let mut text = String::new();
    for (kind, count) in found {
        let comma = if text.is_empty() { "" } else { ", " };
        // Writing to a String cannot fail.
        let _ = write!(text, "{comma}{kind} ({count})");
    }
    text
}
