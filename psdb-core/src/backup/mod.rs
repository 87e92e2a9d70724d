//! The directory of a backup: its files, and how they are read and written.
//!
//! ```text
//! DIR/backup-000001.psdb             what backup 1 has: databases, and where their documents are
//! DIR/documents-000001-00003.psdb    documents of shard 3 that backup 1 has written
//! DIR/backup-000002.psdb             backup 2; most of its documents are in the files of backup 1
//! DIR/data-keys                      only if it is encrypted: see `storage::data_keys`
//! DIR/lock                           held while a backup is written, or backups are pruned
//! ```
//! A directory can have many backups of one cluster. Each is complete by itself, but a later one
//! writes only blocks of documents that no earlier one has.
//!
//! The disk can be object storage (`psdb::backup_disk`). So a file only grows at its end, and only
//! a file whose name ends in `.part` is renamed.
//!
//! - `manifest`: the content of `backup-N.psdb`.
//! - `documents`: the files with documents, block by block.
//! - `directory`: finds, opens and checks the files.
//! - `prune`: removes old backups.
//! - `record`: one checksummed part of a file.
//!
//! Invariants:
//! 1. `backup-N.psdb` exists only when everything that it names is durable. So a backup that was
//!    interrupted does not count, and the next one uses what it has written.
//! 2. A checksum covers every byte that a reader uses.
//! 3. A file that a manifest names never changes.
//! 4. A backup names a file of an earlier one only after it has read all of it without an error.
//! 5. A file is removed or overwritten only if its name and its content show that a backup has
//!    written it.
//!
//! **See also:** `client::backup::save` and `client::backup::restore`; `docs/internals/format.md`
//! describes every byte.

mod directory;
mod documents;
mod manifest;
mod prune;
mod record;
#[cfg(test)]
mod tests;

pub use directory::is_s3_url;
pub(crate) use directory::{
    BackupDirectory, Reusable, check_files, check_present, hold, path_of, unlock,
};
pub(crate) use documents::{DocumentFile, read_block};
pub(crate) use manifest::SavedBackup;
pub use manifest::{Manifest, SavedBlock, SavedDatabase};
pub use prune::PrunedBackups;
pub(crate) use prune::{Retention, prune};
