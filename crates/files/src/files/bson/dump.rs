//! What the collections of a dump become: their databases, and their indexes.
//!
//! | collection | database |
//! |---|---|
//! | `shop.users` | `users` |
//! | `shop.users` and `blog.users` | `shop_users` and `blog_users` |
//! | `shop.fs.files` and `shop.fs_files` | `fs_files_2` and `fs_files` |
//! | `shop.café` | `cafu00e9` |
//!
//! Invariants: no two collections of a dump share a database. The user is told each name that
//! changes, and each collection that is left out.

use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;
use std::time::Duration;

use super::text_index::{self, TextIndex};
use super::{field, partial_filter};
use crate::duration::age;
use crate::files::document::stored_path;
use crate::files::extended_json::plain;
use crate::files::source::Remarks;
use crate::{Limits, Value};

/// How the collection with the documents of a time series begins.
pub(super) const BUCKETS: &str = "system.buckets.";

/// The longest name of a collection in MongoDB, with that of its database.
const NAME_CHARS: usize = 255;

/// Options of a collection that are not imported, and what the user is told.
const OPTIONS: [(&str, &str); 3] = [
    ("validator", "its validator is left out; write it as a lambda with 'rule set NAME LAMBDA'"),
    ("capped", "it is not capped here, and grows without a limit"),
    ("expireAfterSeconds", "its documents do not expire here; see 'help expiry'"),
];

/// A collection, and what it becomes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Collection {
    /// The database for its documents; `None` is the current one.
    pub(crate) database: Option<String>,
    pub(crate) indexes: Vec<DumpIndex>,
    /// MongoDB allows only one.
    pub(crate) text_index: Option<TextIndex>,
    /// What is not the same here, for the user.
    pub(crate) remarks: Vec<String>,
    /// Whether its documents are not imported.
    pub(crate) is_left_out: bool,
    /// Its name in MongoDB, if it is left out although it has documents of the user.
    pub(crate) lost: Option<String>,
}

/// An index to create.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DumpIndex {
    pub(crate) name: String,
    pub(crate) fields: Vec<String>,
    pub(crate) is_unique: bool,
    /// The lambda for the documents among which it is unique.
    pub(crate) condition: Option<String>,
    /// The command that deletes old documents as it does. Only the user runs it, because it may
    /// delete most of an old dump at once.
    pub(crate) expiry: Option<String>,
}

/// A collection as a dump lists it.
pub(super) struct Dumped {
    /// Its database in MongoDB. The oplog has none.
    pub(super) database: String,
    pub(super) name: String,
    pub(super) is_view: bool,
    /// Why it is not imported.
    left_out: Option<&'static str>,
    /// Whether it has documents of the user, which a view and the collections of MongoDB have not.
    has_user_documents: bool,
    /// What it becomes, still without a database.
    pub(super) collection: Collection,
}

impl Dumped {
    /// `metadata` is its JSON text, or empty.
    pub(super) fn new(database: String, mut name: String, metadata: &str) -> Dumped {
        let parsed = Value::from_json(metadata).map_or(Value::Null, plain);
        let mut collection = indexes(&parsed);
        if !metadata.is_empty() && !matches!(parsed, Value::Object(_)) {
            collection.remarks.push("its metadata is damaged, so it has no indexes here".into());
        }
        // The name of a file is cut if that of its collection is long.
        if let Some(Value::String(whole)) = field(&parsed, "collectionName")
            && name.contains('%')
        {
            name.clone_from(whole);
        }

        let has = |option| field(&parsed, "options").and_then(|all| field(all, option)).is_some();
        let is_series = has("timeseries") || name.starts_with(BUCKETS);
        let is_view = has("viewOn") && !is_series;
        let is_oplog = (database.is_empty() && name == "oplog")
            || (database == "local" && name.starts_with("oplog."));
        let left_out = if is_series {
            Some("it is a time series; write it with mongoexport, and import that file")
        } else if is_view {
            Some("it is a view, which has no documents of its own")
        } else if is_oplog {
            Some("it is the oplog, so writes during the dump may be missing")
        } else {
            name.starts_with("system.").then_some("MongoDB keeps it for itself")
        };
        let has_user_documents = is_series || left_out.is_none();
        Dumped { database, name, is_view, left_out, has_user_documents, collection }
    }

    /// The same collection, if the dump has only its metadata.
    pub(super) fn without_documents(self) -> Dumped {
        let left_out = self.left_out.or(Some("the dump has no file with its documents"));
        Dumped { left_out, ..self }
    }

    /// Its name in MongoDB, for the user.
    pub(super) fn full_name(&self) -> String {
        let name = self.name.strip_prefix(BUCKETS).unwrap_or(&self.name);
        let dot = if self.database.is_empty() { "" } else { "." };
        let whole = self.database.chars().chain(dot.chars()).chain(name.chars());
        whole.take(NAME_CHARS).collect::<String>().escape_debug().to_string()
    }
}

/// What the collections of a dump become, in the same order.
pub(super) fn collections(listed: &[Dumped], remarks: &Remarks) -> Vec<Collection> {
    let mut told = HashSet::new();
    let collection = |(dumped, database): (&Dumped, Option<String>)| {
        let name = dumped.full_name();
        let is_lost = dumped.left_out.is_some() && dumped.has_user_documents;
        let lost = is_lost.then(|| name.clone());
        match (dumped.left_out, &database) {
            // A time series is in a directory twice: as its metadata, and as its buckets.
            (Some(reason), _) if told.insert(name.clone()) => {
                remarks.add(format!("'{name}' is left out: {reason}"));
            }
            (_, Some(database)) if *database != dumped.name => {
                remarks.add(format!("the collection '{name}' becomes the database '{database}'"));
            }
            _ => {}
        }
        Collection { is_left_out: database.is_none(), lost, database, ..dumped.collection.clone() }
    };
    listed.iter().zip(database_names(listed)).map(collection).collect()
}

/// A name of its own for each collection that is imported. It does not depend on their order.
fn database_names(listed: &[Dumped]) -> Vec<Option<String>> {
    let imported = || listed.iter().enumerate().filter(|(_, dumped)| dumped.left_out.is_none());
    let mut owners: HashMap<String, HashSet<&str>> = HashMap::new();
    for (_, dumped) in imported() {
        owners.entry(valid_name(&dumped.name)).or_default().insert(&dumped.database);
    }
    let wish = |(at, dumped): (usize, &Dumped)| {
        let mut name = valid_name(&dumped.name);
        if owners[&name].len() > 1 {
            name = valid_name(&format!("{}_{name}", dumped.database));
        }
        (name != dumped.name, dumped.database.clone(), dumped.name.clone(), name, at)
    };
    // A collection whose name needs no change has the first choice.
    let mut wishes: Vec<_> = imported().map(wish).collect();
    wishes.sort();

    let mut names = vec![None; listed.len()];
    let mut taken = HashSet::new();
    let mut numbers = HashMap::new();
    for (.., wanted, at) in wishes {
        let mut name = wanted.clone();
        while !taken.insert(name.clone()) {
            let number = numbers.entry(wanted.clone()).or_insert(1_usize);
            *number += 1;
            let ending = format!("_{number}");
            let kept = wanted.len().min(Limits::DATABASE_NAME_BYTES - ending.len());
            name = format!("{}{ending}", &wanted[..kept]);
        }
        names[at] = Some(name);
    }
    names
}

/// A name with only the characters that a database may have. One that is not ASCII keeps its
/// number, so that such names also differ from dump to dump.
fn valid_name(name: &str) -> String {
    let mut valid = String::new();
    for c in name.chars().take(Limits::DATABASE_NAME_BYTES) {
        if c.is_ascii() {
            valid.push(if c.is_ascii_alphanumeric() || c == '-' { c } else { '_' });
        } else {
            let _ = write!(valid, "u{:04x}", u32::from(c));
        }
    }
    valid.truncate(Limits::DATABASE_NAME_BYTES);
    valid
}

/// The indexes that the metadata of a collection describes.
fn indexes(metadata: &Value) -> Collection {
    let mut found = Collection::default();
    for (option, remark) in OPTIONS {
        let value = field(metadata, "options").and_then(|options| field(options, option));
        found.remarks.extend(value.filter(|value| is_set(value)).map(|_| remark.to_owned()));
    }

    let Some(Value::Array(indexes)) = field(metadata, "indexes") else { return found };
    for index in indexes {
        let (Some(Value::Object(key)), Some(Value::String(name))) =
            (field(index, "key"), field(index, "name"))
        else {
            continue;
        };
        let fields: Vec<String> = key.iter().map(|(field, _)| stored_path(field)).collect();
        if fields == ["_id"] {
            continue;
        }

        let remark = |text: &String| format!("the index '{name}' {text}");
        if found.text_index.is_none()
            && let Some((index, differences)) = text_index::read(index, name)
        {
            found.remarks.extend(differences.iter().map(remark));
            found.text_index = Some(index);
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
        found.remarks.extend(differences.iter().map(remark));
        found.indexes.push(index);
    }
    // Of several on the same fields only the first is created, unless they have conditions.
    found.indexes.sort_by_key(|index| (!index.is_unique, index.condition.is_some()));
    found
}

/// An index on fields, and what is different about it here.
///
/// A unique index here refuses no more than in MongoDB. It is always sparse.
fn ordered_index(options: &Value, name: &str, fields: Vec<String>) -> (DumpIndex, Vec<String>) {
    let option = |name| field(options, name).filter(|value| is_set(value));
    let filter = option("partialFilterExpression");
    let mut index = DumpIndex { name: name.to_owned(), fields, ..DumpIndex::default() };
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
