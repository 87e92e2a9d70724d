//! The content of one backup: its databases, where their documents are, and the users.
//!
//! ```text
//! head │ item │ item │ ...          each a record; the head has the number of items
//! ```
//! An item has a kind, such as `database`. A build that does not know a kind refuses the backup,
//! because a restore without that item would lose something.
//!
//! A cluster without users has no item `users`. An item `users` that is empty marks a partial
//! backup. A cluster whose fencing tokens still count from 1 has no item `tokens`. Constraints are
//! among the indexes of their databases.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::record::{self, corrupt, newer};
use crate::codec::wire;
use crate::env::{Disk, File};
use crate::format::{SAVED_BLOCKS, SAVED_DATABASE, SAVED_USERS, TOKEN_MARK};
use crate::protocol::{DatabaseTotals, Definition, SavedUsers, TokenMark};
use crate::query::search::NO_STEMMERS;
use crate::types::{DocumentId, Result, ShardId, Timestamp};

/// The most blocks in one item.
const BLOCKS_PER_ITEM: usize = 4_096;
const DATABASE: &str = "database";
const BLOCKS: &str = "blocks";
const USERS: &str = "users";
const TOKENS: &str = "tokens";
/// Items without content, which have made still earlier releases refuse a backup.
const CONSTRAINTS: &str = "constraints";
const SEARCH: &str = "search";

/// What a backup has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    /// Its number in the directory, from 1.
    pub number: u64,
    /// A number that is different for each cluster.
    pub cluster: u64,
    /// When it began, by the clock of the program that made it.
    pub began_at: Timestamp,
    /// Each shard is as it was at one moment. All these moments are within this time.
    pub spread: Duration,
    /// Its databases by name.
    pub databases: Vec<SavedDatabase>,
    /// The users of the cluster.
    pub users: SavedUsers,
    /// All documents, in blocks.
    pub blocks: Vec<SavedBlock>,
}

/// A backup as its file describes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SavedBackup {
    pub(crate) manifest: Manifest,
    /// Whether the users were left out, because the client was not allowed to read them.
    pub(crate) is_partial: bool,
    /// The last fencing token; `None` if it was below [`TokenMark::BEYOND_COUNTED`].
    pub(crate) tokens: Option<TokenMark>,
}

/// A database in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedDatabase {
    /// Its name.
    pub name: String,
    /// Its indexes and constraints.
    pub indexes: Vec<Definition>,
    /// How many shards had its documents.
    pub shards: u32,
    /// Whether queries that would look at every document are refused.
    pub deny_full_scan: bool,
    /// Its number, and what all its shards had.
    pub totals: DatabaseTotals,
}

/// Documents of one database that were stored together.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedBlock {
    /// What it has.
    pub totals: DatabaseTotals,
    /// The id of its last document.
    pub last: DocumentId,
    /// The backup that has written it.
    pub backup: u64,
    /// The shard that it was read from.
    pub shard: ShardId,
    /// Where it begins in the file of that backup and shard.
    pub offset: u64,
}

#[derive(Serialize, Deserialize)]
struct Head {
    number: u64,
    cluster: u64,
    began_at: Timestamp,
    spread: Duration,
    items: u64,
}

#[derive(Serialize, Deserialize)]
struct Item {
    kind: String,
    /// A frame, so that an unknown kind can be recognized without understanding its content.
    content: Bytes,
}

impl Manifest {
    /// What a restore has to read, in bytes.
    pub fn bytes(&self) -> u64 {
        self.databases.iter().map(|database| database.totals.bytes).sum()
    }

    /// How many documents it has.
    pub fn documents(&self) -> u64 {
        self.databases.iter().map(|database| database.totals.documents).sum()
    }
}

impl SavedBackup {
    /// The bytes of its file.
    pub(super) fn encode(&self, disk: &dyn Disk, path: &Path) -> Vec<u8> {
        let SavedBackup { manifest, is_partial, tokens } = self;
        let databases = manifest.databases.iter().map(|one| item(DATABASE, one));
        let blocks = manifest.blocks.chunks(BLOCKS_PER_ITEM).map(|some| item(BLOCKS, &some));
        let has_users = !manifest.users.users.is_empty();
        let users = (has_users || *is_partial).then(|| item(USERS, &manifest.users));
        let tokens = tokens.map(|mark| item(TOKENS, &mark));
        let items: Vec<Bytes> =
            tokens.into_iter().chain(databases).chain(users).chain(blocks).collect();

        let Manifest { number, cluster, began_at, spread, .. } = *manifest;
        let head = Head { number, cluster, began_at, spread, items: items.len() as u64 };
        let mut bytes = Vec::new();
        for record in [record::encode(&head)].into_iter().chain(items) {
            bytes.extend_from_slice(&record::stored(disk, path, bytes.len() as u64, record));
        }
        bytes
    }

    /// Reads the file of a backup.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Corrupt`] when any byte is damaged or missing,
    /// [`crate::Error::NewerFormat`] when a newer build has written it.
    pub(super) fn read(disk: &dyn Disk, file: &dyn File, path: &Path) -> Result<SavedBackup> {
        let (head, mut offset) = record::read::<Head>(disk, file, path, 0)?;
        let Head { number, cluster, began_at, spread, items } = head;
        let mut databases: Vec<SavedDatabase> = Vec::new();
        let mut users: Option<SavedUsers> = None;
        let mut blocks: Vec<SavedBlock> = Vec::new();
        let mut tokens = None;

        for _ in 0..items {
            let (Item { kind, content }, next) = record::read::<Item>(disk, file, path, offset)?;
            let unread = |error| record::unreadable(error, path, offset);
            match kind.as_str() {
                DATABASE => databases.push(SAVED_DATABASE.decode(&content).map_err(unread)?),
                USERS => users = Some(SAVED_USERS.decode(&content).map_err(unread)?),
                BLOCKS => {
                    blocks
                        .extend(SAVED_BLOCKS.decode::<Vec<SavedBlock>>(&content).map_err(unread)?);
                }
                TOKENS => tokens = Some(TOKEN_MARK.decode(&content).map_err(unread)?),
                CONSTRAINTS | SEARCH => {}
                _ => {
                    return Err(newer(path, &format!("it has items of the unknown kind {kind:?}")));
                }
            }
            offset = next;
        }

        let length = file.len().map_err(|error| record::storage_error("read", path, &error))?;
        if length != offset {
            return Err(corrupt(path, offset, "there are bytes behind the last record"));
        }

        if databases.iter().flat_map(|it| &it.indexes).any(Definition::lacks_stemmer) {
            return Err(newer(path, NO_STEMMERS));
        }

        let is_partial = users.as_ref().is_some_and(|saved| saved.users.is_empty());
        let users = users.unwrap_or_default();
        let manifest = Manifest { number, cluster, began_at, spread, databases, users, blocks };
        Ok(SavedBackup { manifest, is_partial, tokens })
    }
}

fn item<T: Serialize>(kind: &str, content: &T) -> Bytes {
    record::encode(&Item { kind: kind.into(), content: wire::encode(content) })
}
