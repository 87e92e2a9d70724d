//! Folders that `mongodump` wrote, and the indexes of their collections.
//!
//! ```text
//! dump/shop/users.bson             the documents of the collection `users`
//! dump/shop/users.metadata.json    its indexes
//! ```
//! Both may be packed with gzip. Each collection becomes a database with its name. The databases
//! `admin`, `config` and `local` of MongoDB, and collections that begin with `system.`, are left
//! out.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::{Limits, Value};

use super::{BsonDocuments, partial_filter};
use crate::duration::age;
use crate::files::document_reader::Record;
use crate::files::extended_json::plain;
use crate::files::source::{self, Remarks};
use crate::files::window::Window;

/// Databases that MongoDB needs for itself.
const OWN_DATABASES: [&str; 3] = ["admin", "config", "local"];

/// Options of a collection that are not imported, and what the user is told.
const OPTIONS: [(&str, &str); 3] = [
    ("validator", "its validator is left out; write it as a lambda with 'rule set NAME LAMBDA'"),
    ("capped", "it is not capped here, and grows without a limit"),
    ("expireAfterSeconds", "its documents do not expire here; see 'help expiry'"),
];

/// A collection, and what it becomes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Collection {
    /// The database for its documents; `None` is the current one.
    pub database: Option<String>,
    pub indexes: Vec<Index>,
    /// What is not the same here, for the user.
    pub remarks: Vec<String>,
    /// Whether its documents are not imported.
    pub is_left_out: bool,
}

/// An index to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Index {
    pub name: String,
    pub fields: Vec<String>,
    pub is_unique: bool,
    /// The lambda for the documents among which it is unique.
    pub condition: Option<String>,
    /// The command that deletes old documents as it does. Only the user runs it, because it may
    /// delete most of an old dump at once.
    pub expiry: Option<String>,
}

/// The collection `name` of a dump, with the text of its metadata.
pub(super) fn collection(database: &str, name: &str, metadata: &str) -> Collection {
    let mut collection = indexes(metadata);
    collection.is_left_out = OWN_DATABASES.contains(&database) || name.starts_with("system.");
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
    let allowed = name.chars().map(|c| if is_allowed(c) { c } else { '_' });
    collection.database = Some(allowed.take(Limits::DATABASE_NAME_BYTES).collect());
    collection
}

/// The indexes that a metadata text describes.
fn indexes(metadata: &str) -> Collection {
    let mut found = Collection::default();
    let Ok(metadata) = Value::from_json(metadata) else { return found };
    let metadata = plain(metadata);
    for (option, remark) in OPTIONS {
        let value = field(&metadata, "options").and_then(|options| field(options, option));
        found.remarks.extend(value.filter(|value| is_set(value)).map(|_| remark.to_owned()));
    }

    let Some(Value::Array(indexes)) = field(&metadata, "indexes") else { return found };
    for index in indexes {
        let (Some(Value::Object(key)), Some(Value::String(name))) =
            (field(index, "key"), field(index, "name"))
        else {
            continue;
        };
        let fields: Vec<String> = key.iter().map(|(field, _)| field.clone()).collect();
        if fields == ["_id"] {
            continue;
        }

        let is_ordered = key.iter().all(|(field, order)| {
            matches!(order, Value::Int(_) | Value::Float(_)) && !field.contains('$')
        });
        if !is_ordered {
            found
                .remarks
                .push(format!("the index '{name}' is left out: PSDB has no index of its kind"));
            continue;
        }
        let (index, differences) = ordered_index(index, name, fields);
        let remarks = differences.iter().map(|text| format!("the index '{name}' {text}"));
        found.remarks.extend(remarks);
        found.indexes.push(index);
    }
    // Of several on the same fields only the first is created, unless they have conditions.
    found.indexes.sort_by_key(|index| (!index.is_unique, index.condition.is_some()));
    found
}

/// An index on fields, and what is different about it here.
///
/// A unique index here refuses no more than in MongoDB. It is always sparse.
fn ordered_index(options: &Value, name: &str, fields: Vec<String>) -> (Index, Vec<String>) {
    let option = |name| field(options, name).filter(|value| is_set(value));
    let filter = option("partialFilterExpression");
    let mut index = Index { name: name.to_owned(), fields, ..Index::default() };
    let mut differences = Vec::new();

    match (option("unique"), filter) {
        (None, None) => {}
        (None, Some(_)) => differences.push("has all documents here".to_owned()),
        (Some(_), None) => index.is_unique = true,
        (Some(_), Some(filter)) => {
            index.condition = partial_filter::lambda(filter);
            index.is_unique = index.condition.is_some();
            if !index.is_unique {
                differences.push(format!(
                    "does not refuse equal values here: its filter {} was not translated; drop it, \
                     and use 'index create FIELD unique where LAMBDA'",
                    filter.to_json()
                ));
            }
        }
    }
    if index.is_unique && option("collation").is_some() {
        differences.push("compares strings exactly here, without its collation".to_owned());
    }

    if let Some(seconds) = field(options, "expireAfterSeconds") {
        // Expiry is for all documents, so with a filter it would delete too many.
        index.expiry = expiry_command(&index.fields, seconds).filter(|_| filter.is_none());
        if index.expiry.is_none() {
            differences.push("deletes no documents here, and no expiry does the same".to_owned());
        }
    }
    (index, differences)
}

/// The command for a TTL index. It reads the same in `psdb` and in a system shell.
fn expiry_command(fields: &[String], seconds: &Value) -> Option<String> {
    let [field] = fields else { return None };
    let after = match seconds {
        Value::Int(seconds) => Duration::from_secs(u64::try_from(*seconds).ok()?),
        Value::Float(seconds) => Duration::try_from_secs_f64(*seconds).ok()?,
        _ => return None,
    };
    if field.contains(|c: char| c == '\'' || c.is_control()) {
        return None;
    }

    let is_plain = field.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '_' | '.'));
    let quote = if is_plain { "" } else { "'" };
    let after = if after.is_zero() { String::new() } else { format!(" after={}", age(after)) };
    Some(format!("expiry set {quote}{field}{quote}{after}"))
}

fn is_set(value: &Value) -> bool {
    !matches!(value, Value::Bool(false) | Value::Int(0) | Value::Null)
}

fn field<'a>(value: &'a Value, name: &str) -> Option<&'a Value> {
    let Value::Object(fields) = value else { return None };
    fields.iter().find(|(field, _)| field == name).map(|(_, value)| value)
}

/// The collection of a single `.bson` file, with the indexes from the file beside it.
pub(crate) fn beside(file: &Path) -> Collection {
    indexes(&metadata_text(file))
}

/// The text of the metadata for a `.bson` file; empty if there is none.
fn metadata_text(file: &Path) -> String {
    let name = file.to_string_lossy();
    let Some((stem, packed)) = name.rsplit_once(".bson") else { return String::new() };
    let read = |ending: &str| -> io::Result<String> {
        let file = File::open(format!("{stem}.metadata.json{ending}"))?;
        let mut opened = source::open(Box::new(file), None, &Remarks::default())?;
        let mut text = String::new();
        opened.reader.read_to_string(&mut text)?;
        Ok(text)
    };
    read(packed).or_else(|_| read("")).unwrap_or_default()
}

/// Reads all collections of a folder, one after the other.
pub(crate) struct DumpFolder {
    files: VecDeque<(usize, PathBuf)>,
    current: Option<BsonDocuments>,
}

impl DumpFolder {
    /// Finds the collections of a folder, also one folder deeper.
    ///
    /// # Errors
    ///
    /// Errors of the operating system, and an error for a folder without collections.
    pub(crate) fn open(folder: &Path) -> io::Result<(DumpFolder, Vec<Collection>)> {
        let mut found = bson_files(folder)?;
        for inner in sorted(folder)?.into_iter().filter(|path| path.is_dir()) {
            found.extend(bson_files(&inner)?);
        }
        if found.is_empty() {
            return Err(io::Error::other("it is a folder without files of mongodump"));
        }

        let mut collections: Vec<Collection> = Vec::new();
        let mut files = VecDeque::new();
        for path in found {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let name = name.split(".bson").next().unwrap_or_default().to_owned();
            let parent = path.parent().and_then(Path::file_name).unwrap_or_default();
            let new = collection(&parent.to_string_lossy(), &name, &metadata_text(&path));
            if new.is_left_out {
                continue;
            }
            if collections.iter().any(|other| other.database == new.database) {
                return Err(io::Error::other(format!(
                    "two collections would become the database '{}'; import their folders one by one",
                    new.database.unwrap_or_default()
                )));
            }
            files.push_back((collections.len(), path));
            collections.push(new);
        }
        Ok((DumpFolder { files, current: None }, collections))
    }

    /// The next document of any collection; `None` at the end.
    pub(crate) fn next_record(&mut self) -> io::Result<Option<Record>> {
        loop {
            if let Some(documents) = &mut self.current
                && let Some(record) = documents.next_record()?
            {
                return Ok(Some(record));
            }
            let Some((collection, path)) = self.files.pop_front() else { return Ok(None) };
            let named = |error: io::Error| {
                io::Error::new(error.kind(), format!("{}: {error}", path.display()))
            };
            let file = File::open(&path).map_err(named)?;
            let opened = source::open(Box::new(file), None, &Remarks::default()).map_err(named)?;
            self.current = Some(BsonDocuments::file(Window::new(opened.reader), collection));
        }
    }
}

/// The files with documents in a folder, in the order of their names.
fn bson_files(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let is_bson = |path: &PathBuf| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        path.is_file() && (name.ends_with(".bson") || name.ends_with(".bson.gz"))
    };
    Ok(sorted(folder)?.into_iter().filter(is_bson).collect())
}

fn sorted(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(folder)?.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = entries.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}
