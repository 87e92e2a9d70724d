//! Tells when an import stores another type in a field than the database has there, or than an
//! earlier file had. The text `17` and the number 17 would silently be two groups of a query.
//!
//! Both sides are samples, so the cost does not grow with the database, and hardly with the file.
//! The stored documents are read by the client of the import, so with the permissions of its user.
//! If that fails, there is no note.

use std::collections::HashMap;
use std::time::Duration;

use super::ImportEvent;
use super::report::ImportTally;
use crate::Client;
use crate::files::batches::DocumentBatch;
use crate::files::csv::notes::shown;
use crate::internal::codec::{EncodedDocument, RESERVED_FIELDS, ValueRef};
use crate::operations::{Documents, QuerySpec, Row};

/// How many documents are looked at: of the database, and of each file in each batch.
const SAMPLE_DOCUMENTS: usize = 100;
/// The sample of the database ends after this many bytes, or after this time.
const SAMPLE_BYTES: usize = 1 << 20;
const SAMPLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How many fields are compared, and the longest name of one.
const MAX_FIELDS: usize = 1_000;
const MAX_NAME_BYTES: usize = 1_000;
/// How many fields get a note.
const MAX_NOTES: usize = 5;
/// The types that differ. Integers are numbers, and null fits everywhere.
const TYPES: [&str; 5] = ["text", "numbers", "booleans", "arrays", "objects"];

/// The types that fields have so far.
#[derive(Default)]
pub(super) struct KnownTypes {
    /// For each of [`TYPES`], where the field had it first.
    fields: HashMap<String, [Option<Origin>; TYPES.len()]>,
    notes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Database,
    /// The file at this position.
    File(usize),
}

impl KnownTypes {
    /// The types of the first documents of a database.
    pub(super) async fn of(client: &Client, database: &str) -> KnownTypes {
        let mut known = KnownTypes::default();
        let sample = async {
            let query = QuerySpec { limit: Some(SAMPLE_DOCUMENTS as u64), ..QuerySpec::default() };
            let mut rows = Documents::new(client, database).find(query).await?;
            let mut bytes = 0;
            while bytes < SAMPLE_BYTES
                && let Some(Row::Document(document)) = rows.next().await?
            {
                known.add(document.encoded(), Origin::Database, |_, _, _| {});
                bytes += document.encoded().bytes().len();
            }
            Ok::<_, crate::Error>(())
        };
        let _only_for_notes = tokio::time::timeout(SAMPLE_TIMEOUT, Box::pin(sample)).await;
        known
    }

    /// Compares a batch with what is known, and adds its types.
    pub(super) fn compare(&mut self, batch: &DocumentBatch, report: &mut ImportTally<'_>) {
        if self.fields.is_empty() && report.files.is_empty() {
            return;
        }
        let mut seen: HashMap<usize, usize> = HashMap::new();
        let mut start = 0;
        for run in batch.files.chunk_by(|a, b| a == b) {
            let (file, seen) = (run[0], seen.entry(run[0]).or_default());
            let wanted = SAMPLE_DOCUMENTS.saturating_sub(*seen).min(run.len());
            for at in start..start + wanted {
                self.compare_one(&batch.documents[at].1, (file, batch.numbers[at]), report);
            }
            *seen += wanted;
            start += run.len();
        }
    }

    fn compare_one(
        &mut self,
        document: &EncodedDocument,
        (file, line): (usize, u64),
        report: &mut ImportTally<'_>,
    ) {
        let mut notes = self.notes;
        self.add(document, Origin::File(file), |name, new, (old, origin)| {
            notes += 1;
            let text = match notes {
                ..=MAX_NOTES => note(name, (new, line), (old, origin), report),
                _ if notes == MAX_NOTES + 1 => "more fields get another type".to_owned(),
                _ => return,
            };
            let text = match report.file(file) {
                Some(path) => format!("{}: {text}", path.display()),
                None => text,
            };
            report.send(ImportEvent::Note { database: None, text });
        });
        self.notes = notes;
    }

    /// Adds the types of a document. If a field has had only other types, and none from `origin`,
    /// it calls `differs` with the name, the new type, and an earlier one.
    fn add(
        &mut self,
        document: &EncodedDocument,
        origin: Origin,
        mut differs: impl FnMut(&str, usize, (usize, Origin)),
    ) {
        for (name, value) in document.root().iter() {
            let kind = match value {
                ValueRef::Null => continue,
                ValueRef::Str(_) => 0,
                ValueRef::Int(_) | ValueRef::Float(_) => 1,
                ValueRef::Bool(_) => 2,
                ValueRef::Array(_) => 3,
                ValueRef::Object(_) => 4,
            };
            let has_room = self.fields.len() < MAX_FIELDS && name.len() <= MAX_NAME_BYTES;
            if has_room && !self.fields.contains_key(name) && !RESERVED_FIELDS.contains(&name) {
                self.fields.insert(name.to_owned(), Default::default());
            }
            let Some(types) = self.fields.get_mut(name) else { continue };

            if types[kind].is_none() {
                let earlier = types.iter().enumerate().find_map(|(old, it)| Some((old, (*it)?)));
                if let Some(earlier) = earlier.filter(|_| !types.contains(&Some(origin))) {
                    differs(name, kind, earlier);
                }
                types[kind] = Some(origin);
            }
        }
    }
}

fn note(
    name: &str,
    (new, line): (usize, u64),
    (old, origin): (usize, Origin),
    report: &ImportTally<'_>,
) -> String {
    let (name, new, old) = (shown(name), TYPES[new], TYPES[old]);
    let others = match origin {
        Origin::Database => "stored documents have".to_owned(),
        Origin::File(file) => format!("{} has", report.file(file).unwrap_or_default().display()),
    };
    let advice = match (new, old) {
        ("numbers" | "booleans", "text") => format!("; in a table, --text {name} stores text"),
        _ => String::new(),
    };
    format!(
        "field {name} gets {new}, first in line {line}, but {others} {old} there, and values of \
         two types are never equal{advice}"
    )
}
