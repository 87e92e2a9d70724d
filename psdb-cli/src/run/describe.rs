//! `describe`: the fields of the documents, with their types, how many documents have them, and
//! examples. Notes name the constraints of the database.
//!
//! The documents are read here, at most [`DOCUMENTS`] unless the user asks for more.

use super::{Done, Runner};
use crate::backend::Find;
use crate::fields::{Field, Fields, MAX_FIELDS};
use crate::output::Json;
use crate::output::simple::{grouped, table};
use psdb::files::columns;

/// The number of documents that are read.
const DOCUMENTS: u64 = 10_000;
/// The number of examples for each field.
const EXAMPLES: usize = 3;
/// The examples of a field are cut here, so that a row fits on a line of most terminals.
const EXAMPLES_CHARACTERS: usize = 40;

impl Runner {
    pub(super) async fn describe(&mut self, limit: Option<u64>) -> Done {
        let database = self.current()?;
        let limit = limit.unwrap_or(DOCUMENTS);
        // One more tells whether there are more.
        let find = Find { limit: Some(limit.saturating_add(1)), ..Find::default() };
        let mut cursor = self.documents().find(&database, find).await?;
        let mut fields = Fields::new(EXAMPLES);
        let mut has_more = false;
        while !has_more && let Some(document) = cursor.next().await? {
            has_more = fields.documents() == limit;
            if !has_more {
                fields.add(&columns::parse(&document));
            }
        }

        let documents = fields.documents();
        let all = fields.in_order();
        let rows: Vec<Vec<String>> = all.iter().map(|field| row(field, documents)).collect();
        let text = table(&["field", "types", "documents", "examples"], &rows);
        let objects = all.iter().map(|field| object(field, documents)).collect();
        self.output.answer("describe", &text, vec![("fields", Json::List(objects))])?;

        if has_more {
            let read = grouped(documents);
            self.output.note(&format!(
                "note: from the first {read} documents; 'describe limit N' reads more"
            ));
        }
        if fields.is_cut() {
            self.output.note(&format!("note: only the first {MAX_FIELDS} fields are shown"));
        }
        self.note_constraints(&database).await
    }
}

/// The types of a field. The most frequent one comes first.
fn types(field: &Field) -> Vec<&'static str> {
    let mut types: Vec<_> = field.types.iter().collect();
    types.sort_by_key(|(_, count)| std::cmp::Reverse(**count));
    types.into_iter().map(|(name, _)| *name).collect()
}

fn row(field: &Field, documents: u64) -> Vec<String> {
    let share = match field.documents * 100 / documents.max(1) {
        0 => "under 1 %".to_owned(),
        // A field that some documents do not have is never at 100 %.
        percent => format!("{percent} %"),
    };
    let mut examples = field.values.join(", ");
    if examples.chars().count() > EXAMPLES_CHARACTERS {
        examples = examples.chars().take(EXAMPLES_CHARACTERS - 1).chain(['\u{2026}']).collect();
    }
    vec![field.name(), types(field).join(", "), share, examples]
}

fn object(field: &Field, documents: u64) -> Json {
    let types = types(field).into_iter().map(Json::text).collect();
    let share = field.documents as f64 / documents.max(1) as f64;
    Json::Object(vec![
        ("field", Json::text(field.name())),
        ("types", Json::List(types)),
        ("documents", field.documents.into()),
        ("share", Json::Raw(format!("{share:.4}"))),
        ("examples", Json::List(field.values.iter().cloned().map(Json::Raw).collect())),
    ])
}
