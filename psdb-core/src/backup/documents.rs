//! A file with documents of one shard, block by block.
//!
//! Each block is one record, so a file that was cut by a crash can be used up to its last whole
//! block.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::manifest::SavedBlock;
use super::record::{self, corrupt, storage_error};
use crate::codec::EncodedDocument;
use crate::env::{Disk, File, OpenMode};
use crate::protocol::DatabaseTotals;
use crate::types::{DatabaseId, DocumentId, Result, ShardId};

#[derive(Serialize, Deserialize)]
struct StoredBlock {
    database: DatabaseId,
    documents: Vec<Bytes>,
}

/// The file in which a backup writes the documents of one shard. It is created with the first
/// block.
#[derive(Clone)]
pub(crate) struct DocumentFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Option<Arc<dyn File>>,
    backup: u64,
    end: u64,
}

impl DocumentFile {
    /// Opens the file if it exists. Returns the blocks that an interrupted backup has written to
    /// it, and removes what follows the last whole one.
    pub(super) fn open(
        disk: Arc<dyn Disk>,
        path: PathBuf,
        backup: u64,
        shard: ShardId,
    ) -> Result<(DocumentFile, Vec<SavedBlock>)> {
        if !disk.exists(&path) {
            return Ok((DocumentFile { disk, path, file: None, backup, end: 0 }, Vec::new()));
        }
        let failed = |error: io::Error| storage_error("write", &path, &error);
        let file = disk.open(&path, OpenMode::Write).map_err(failed)?;
        let length = file.len().map_err(failed)?;

        let mut end = 0;
        let mut found = Vec::new();
        while end < length {
            let Ok((block, next)) = record::read::<StoredBlock>(&*disk, &*file, &path, end) else {
                break;
            };
            let Some((totals, last)) = totals_of(&block) else { break };
            found.push(SavedBlock { totals, last, backup, shard, offset: end });
            end = next;
        }
        if end < length {
            file.set_len(end).map_err(failed)?;
        }
        Ok((DocumentFile { disk, path, file: Some(file), backup, end }, found))
    }

    /// Writes a block, and returns where it is.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Storage`].
    pub(crate) fn append(&mut self, database: DatabaseId, documents: Vec<Bytes>) -> Result<u64> {
        let record = record::encode(&StoredBlock { database, documents });
        let record = record::stored(&*self.disk, &self.path, self.end, record);
        let failed = |error: io::Error| storage_error("write", &self.path, &error);
        let file = match &self.file {
            Some(file) => file.clone(),
            None => self.disk.open(&self.path, OpenMode::Create).map_err(failed)?,
        };
        file.write_at(&record, self.end).map_err(failed)?;
        self.file = Some(file);
        let offset = self.end;
        self.end += record.len() as u64;
        Ok(offset)
    }

    /// Makes the file durable. If that fails, it removes the file.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Storage`].
    pub(crate) fn sync(&self) -> Result<()> {
        let synced = self.file.as_ref().map_or(Ok(()), |file| file.sync());
        synced.map_err(|error| {
            // The next backup could read blocks from the system's cache that never reach the disk.
            if let Err(error) = self.disk.remove(&self.path) {
                tracing::warn!(path = %self.path.display(), %error, "could not remove the file");
            }
            storage_error("write", &self.path, &error)
        })
    }

    /// The backup that writes it.
    pub(crate) fn backup(&self) -> u64 {
        self.backup
    }
}

/// Reads the documents of a block that a manifest names, and checks them.
///
/// # Errors
///
/// [`crate::Error::Corrupt`] when they are damaged, or others than the manifest names;
/// [`crate::Error::Storage`].
pub(crate) fn read_block(disk: &dyn Disk, path: &Path, saved: &SavedBlock) -> Result<Vec<Bytes>> {
    let file = open(disk, path)?;
    let (block, _) = record::read::<StoredBlock>(disk, &*file, path, saved.offset)?;
    check_block(path, &block, saved)?;
    Ok(block.documents)
}

/// Reads a whole file, and returns its length. `blocks` are those that a manifest names.
///
/// # Errors
///
/// As [`read_block`].
pub(super) fn check_file(disk: &dyn Disk, path: &Path, blocks: &[SavedBlock]) -> Result<u64> {
    let mut saved: BTreeMap<u64, &SavedBlock> =
        blocks.iter().map(|block| (block.offset, block)).collect();
    let file = open(disk, path)?;
    let length = file.len().map_err(|error| storage_error("read", path, &error))?;
    let mut offset = 0;
    while offset < length {
        let (block, next) = record::read::<StoredBlock>(disk, &*file, path, offset)?;
        if let Some(saved) = saved.remove(&offset) {
            check_block(path, &block, saved)?;
        }
        offset = next;
    }
    match saved.keys().next() {
        None => Ok(length),
        Some(missing) => Err(corrupt(path, *missing, "no block of documents begins here")),
    }
}

fn open(disk: &dyn Disk, path: &Path) -> Result<Arc<dyn File>> {
    disk.open(path, OpenMode::Read).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => corrupt(path, 0, "the file is missing"),
        _ => storage_error("read", path, &error),
    })
}

fn check_block(path: &Path, block: &StoredBlock, saved: &SavedBlock) -> Result<()> {
    match totals_of(block) {
        Some((totals, last)) if totals == saved.totals && last == saved.last => Ok(()),
        _ => Err(corrupt(path, saved.offset, "it has other documents than the backup names")),
    }
}

/// What a block has, and the id of its last document; `None` if it has no valid document.
fn totals_of(block: &StoredBlock) -> Option<(DatabaseTotals, DocumentId)> {
    let mut totals = DatabaseTotals::empty(block.database);
    block.documents.iter().for_each(|document| totals.add(document));
    let last = EncodedDocument::from_bytes(block.documents.last()?.clone()).ok()?;
    Some((totals, last.metadata().ok()?.id))
}
