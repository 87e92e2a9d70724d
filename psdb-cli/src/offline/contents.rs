//! Which databases the shards of a data directory have, so that a user can choose one.
//!
//! The directory of a worker has no names of databases. So each database is described by the number
//! of its documents and by the fields of one of them. Hidden databases, in which shards keep the
//! values of unique indexes, are left out.

use std::collections::BTreeMap;

use psdb::Value;
use psdb::internal::codec::EncodedDocument;
use psdb::internal::shard::{ShardView, documents_tree};
use psdb::internal::storage::Snapshot;
use psdb::internal::types::DatabaseId;

use crate::output::simple::counted;

/// The largest number of fields that describe a database.
const FIELDS: usize = 8;
/// The largest number of characters that are shown of a field's name.
const FIELD_CHARACTERS: usize = 40;

/// The databases of the shards that were read.
#[derive(Default)]
pub(super) struct DirectoryContents(BTreeMap<DatabaseId, Content>);

#[derive(Default)]
struct Content {
    /// The documents in shards that are complete.
    documents: u64,
    /// Whether a damaged shard has documents too.
    has_more: bool,
    fields: Vec<String>,
}

impl DirectoryContents {
    /// Adds the databases of a complete shard.
    pub(super) fn add_shard(&mut self, shard: &ShardView) {
        let visible = shard.databases().filter(|id| !id.is_hidden());
        for database in visible.filter_map(|id| shard.database(id).ok()) {
            let content = self.0.entry(database.id()).or_default();
            content.documents += database.stats().documents;
            if let Some(Ok(document)) = database.documents(None).next() {
                content.take_fields(&document);
            }
        }
    }

    /// Adds the databases that have a readable document in the trees of a damaged shard.
    pub(super) fn add_trees(&mut self, trees: &Snapshot) {
        for name in trees.trees() {
            if let Some(database) = database_of(name).filter(|id| !id.is_hidden())
                && let Some(Ok((_, value))) = trees.iter(name).next()
            {
                let content = self.0.entry(database).or_default();
                content.has_more = true;
                if let Ok(document) = EncodedDocument::from_stored(value) {
                    content.take_fields(&document);
                }
            }
        }
    }

    pub(super) fn has(&self, database: DatabaseId) -> bool {
        self.0.contains_key(&database)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// One line for each database, in the order of their numbers.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(database, Content { documents, has_more, fields })| {
            let more = if *has_more { " and more in damaged files" } else { "" };
            let with = if fields.is_empty() { "" } else { ", with fields such as " };
            let fields = fields.join(", ");
            let documents = counted(*documents, "documents");
            format!("database {}: {documents}{more}{with}{fields}", database.0)
        })
    }
}

impl Content {
    /// Keeps the names of a document's fields, unless it has those of another document.
    fn take_fields(&mut self, document: &EncodedDocument) {
        if self.fields.is_empty()
            && let Value::Object(fields) = document.to_value()
        {
            // Fields such as `_id` are in all databases.
            let names = fields.iter().map(|(name, _)| name).filter(|name| !name.starts_with('_'));
            let names = names.map(|name| name.chars().take(FIELD_CHARACTERS).collect());
            self.fields = names.take(FIELDS).collect();
        }
    }
}

/// The database whose documents are in the tree with this name.
fn database_of(tree: &[u8]) -> Option<DatabaseId> {
    let (_, number) = std::str::from_utf8(tree).ok()?.rsplit_once('/')?;
    let database = DatabaseId(u64::from_str_radix(number, 16).ok()?);
    (documents_tree(database) == tree).then_some(database)
}
