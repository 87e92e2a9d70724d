//! Proves what the log promises:
//!
//! - `basics`: written records are found when the log is opened again; refused ones change nothing;
//!   lazy records; closing.
//! - `group_commit`: many callers share few syncs, and are answered in order.
//! - `at_once`: a caller writes a brief batch itself.
//! - `segments`: new segments, removed segments, and a crash during either.
//! - `trimming`: an idle log returns its space.
//! - `crash`: power loss at every sync and at every other operation, compared with a model.
//! - `damage`: flipped bytes, missing segments, forged batches.
//! - `repair`: what a damaged log still has, and how it becomes whole.
//! - `failure`: I/O errors at every operation poison the log and lose nothing.
//! - `reading`: entries are read while the log is being written.
//! - `golden`: scripts that show what recovery does.
//!
//! The tests simulate power loss. The simulated disk loses more than any real one.

mod at_once;
mod basics;
mod crash;
mod damage;
mod failure;
mod golden;
mod group_commit;
mod model;
mod reading;
mod repair;
mod segments;
mod trimming;

use std::collections::BTreeMap;
use std::future::Future;
use std::path::Path;

use bytes::Bytes;

use super::batch::{BatchReader, Found};
use super::end_mark::EndMark;
use super::segment::{HEADER_BYTES, SegmentHeader, file_name, number_of};
use super::{Record, RecoveredStream, Wal, WalOptions};
use crate::env::{Disk, Env, OpenMode, SimDisk};
use crate::storage::StorageError;

type Streams = BTreeMap<u64, RecoveredStream>;

/// Small segments: a few batches fill one.
const SMALL: WalOptions =
    WalOptions { segment_bytes: 600, batch_bytes: 4 << 20, log_bytes: 128 << 20 };

fn dir() -> &'static Path {
    Path::new("/wal")
}

/// Runs the future of a test on this thread, with simulated time.
fn run<T>(future: impl Future<Output = T>) -> T {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.enable_time().start_paused(true).build().unwrap().block_on(future)
}

fn env_on(disk: &SimDisk) -> Env {
    Env::simulated(1, disk.clone())
}

async fn open(disk: &SimDisk, options: WalOptions) -> Result<(Wal, Streams), StorageError> {
    Wal::open(&env_on(disk), dir(), options).await
}

/// Opens the log, drops it again, and returns what each stream holds.
async fn contents(disk: &SimDisk) -> Streams {
    open(disk, SMALL).await.unwrap().1
}

/// The offset at which the last batch of a segment ends. The rest of the file is unused.
fn used_bytes(disk: &SimDisk, number: u64) -> u64 {
    let file = disk.open(&dir().join(file_name(number)), OpenMode::Read).unwrap();
    let mut header = [0; HEADER_BYTES];
    file.read_exact_at(&mut header, 0).unwrap();
    let salt = SegmentHeader::decode(&header).unwrap().salt;

    let mut reader = BatchReader::new(&*file, salt).unwrap();
    let mut at = HEADER_BYTES as u64;
    while let Found::Batch(batch) = reader.read(at).unwrap() {
        at += batch.bytes.len() as u64;
    }
    at
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn append(stream: u64, index: u64, payload: &str) -> Record {
    Record::Append { stream, index, payload: bytes(payload) }
}

fn slot(stream: u64, slot: u8, payload: &str) -> Record {
    Record::Slot { stream, slot, payload: bytes(payload) }
}

fn purge(stream: u64, through: u64, note: &str) -> Record {
    Record::Purge { stream, through, note: bytes(note) }
}
