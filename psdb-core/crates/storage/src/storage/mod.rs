//! Durable and ordered bytes: the write-ahead log, the B+ tree and the data directory.
//!
//! Storage has streams, records, keys and values. It does not know documents, queries or Raft: only
//! the writer of a payload knows its meaning.
//!
//! - `memory_tree`: an ordered map in memory. A clone of it is a snapshot.
//! - `store`: several B+ trees in one page file, which may be larger than memory. It uses `page`
//!   (the format of pages), `pager` (the cache), `page_map` (where compressed pages are),
//!   `freelist`, `superblock` and `checkpoint`.
//! - `wal`: one log for many streams, with group commit.
//! - `directory`: which node a data directory belongs to. `headroom`: whether its disk has room.
//!   `leftovers`: the room that interrupted writes still take.
//! - `data_keys`: the keys of an encrypted directory. `encrypted_frame`, `small_file`: its notes.
//! - `error`: the errors of all these modules.
//!
//! Invariants:
//! 1. What was acknowledged is durable, and is there after any crash.
//! 2. After an I/O error nothing is retried: the log or the store is poisoned, and its owner
//!    reopens it.
//! 3. Damaged bytes are reported with file and offset. Their content is never guessed. They are cut
//!    off only if they can only be the unacknowledged end of a log that was not closed.

pub mod error;
pub mod memory_tree;
pub mod store;
pub mod wal;

mod checkpoint;
mod data_keys;
mod directory;
pub mod encrypted_frame;
mod foreign_files;
mod freelist;
mod headroom;
mod leftovers;
mod page;
mod page_map;
mod pager;
mod small_file;
mod superblock;

pub use data_keys::DataKeys;
pub use directory::{
    DirectoryKind, check_not_discarded, hold_directory, keyring_of, lock_existing, read_note,
    write_note,
};
pub use headroom::{Claim, DiskRoom, FileRoom, fits_above_floor};
pub use leftovers::cut_leftovers;
pub use memory_tree::{BPlusTree, NotAscending};
pub use page::image::{compress_as_pages, expand_pages};
pub use pager::without_waiting;
pub use wal::lock_directory;

pub use checkpoint::{Checkpoint, CheckpointStats};
pub use directory::{Directory, Identity};
pub use error::StorageError;
pub use page::{MAX_INLINE_BYTES, MAX_KEY_BYTES, PAGE_BYTES};
pub use pager::PageCache;
pub use store::{Direction, Draft, Estimate, Range, Snapshot, Store, StoreReport, Tree};
pub use superblock::MAX_NOTE_BYTES;
pub use wal::{Record, RecoveredStream, Wal, WalOptions, WalReport};

/// The name of this module in log lines and their filters: its path in `psdb-core`.
const LOG_TARGET: &str = "psdb_core::storage";

#[cfg(test)]
mod tests;
