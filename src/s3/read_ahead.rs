//! Reads objects in ranges, and keeps the last range of the objects that were read last.
//!
//! A restore opens a file for each block, and reads a header and then a record. Without this, each
//! block would take three requests.
//!
//! Invariant: all bytes that a file returns belong to the version that was opened.

use std::collections::VecDeque;
use std::io;

use bytes::Bytes;
use object_store::{Error, GetOptions};
use tokio::sync::{Mutex, Semaphore};

use super::bucket::{Bucket, Version, explain};

/// The size of a first range. It doubles while an object is read in order.
const FIRST_RANGE_BYTES: usize = 1 << 20;
const MAX_RANGE_BYTES: usize = 8 << 20;
const KEPT_BYTES: usize = 64 << 20;
const KEPT_RANGES: usize = 256;
const REQUESTS_AT_ONCE: usize = 4;

/// The ranges that a disk has read.
pub(super) struct ReadAhead {
    /// At most one for each object; the newest is the first.
    ranges: Mutex<VecDeque<Range>>,
    turns: Semaphore,
}

struct Range {
    name: String,
    version: Version,
    start: u64,
    bytes: Bytes,
}

impl ReadAhead {
    pub(super) fn new() -> ReadAhead {
        ReadAhead { ranges: Mutex::default(), turns: Semaphore::new(REQUESTS_AT_ONCE) }
    }

    /// The version of an object that was read a short time ago.
    pub(super) async fn version(&self, name: &str) -> Option<Version> {
        let ranges = self.ranges.lock().await;
        ranges.iter().find(|range| range.name == name).map(|range| range.version.clone())
    }

    pub(super) async fn forget(&self, name: &str) {
        self.ranges.lock().await.retain(|range| range.name != name);
    }

    pub(super) async fn forget_all(&self) {
        self.ranges.lock().await.clear();
    }

    /// Returns at least one byte from `offset` on, which must be within the object.
    pub(super) async fn read(
        &self,
        bucket: &Bucket,
        (name, version): (&str, &Version),
        offset: u64,
    ) -> io::Result<Bytes> {
        let mut wanted = FIRST_RANGE_BYTES;
        let is_same = |range: &&Range| range.name == name && range.version.etag == version.etag;
        if let Some(Range { start, bytes, .. }) = self.ranges.lock().await.iter().find(is_same) {
            let end = start + bytes.len() as u64;
            if (*start..end).contains(&offset) {
                return Ok(bytes.slice((offset - start) as usize..));
            }
            if offset == end {
                wanted = (2 * bytes.len()).min(MAX_RANGE_BYTES);
            }
        }

        // The reader of a record comes back to its header, which may be just before `offset`.
        let start = offset.saturating_sub(size_of::<u64>() as u64);
        let end = version.len.min(start + wanted.max(FIRST_RANGE_BYTES) as u64);
        let bytes = self.fetch(bucket, (name, version), start..end).await?;

        let mut ranges = self.ranges.lock().await;
        ranges.retain(|range| range.name != name);
        let (name, version) = (name.to_owned(), version.clone());
        ranges.push_front(Range { name, version, start, bytes: bytes.clone() });
        ranges.truncate(KEPT_RANGES);
        while ranges.iter().map(|range| range.bytes.len()).sum::<usize>() > KEPT_BYTES {
            ranges.pop_back();
        }
        Ok(bytes.slice((offset - start) as usize..))
    }

    async fn fetch(
        &self,
        bucket: &Bucket,
        (name, version): (&str, &Version),
        range: std::ops::Range<u64>,
    ) -> io::Result<Bytes> {
        let _turn = self.turns.acquire().await.expect("the semaphore is never closed");
        let len = range.end - range.start;
        let if_match = Some(version.etag.clone());
        let options = GetOptions { if_match, range: Some(range.into()), ..GetOptions::default() };
        let get = async { bucket.store.get_opts(&bucket.key(name), options).await?.bytes().await };
        match get.await {
            Ok(bytes) if bytes.len() as u64 == len => Ok(bytes),
            Ok(_) => Err(io::Error::other("the server sent another range than was requested")),
            Err(Error::Precondition { .. } | Error::NotFound { .. }) => Err(io::Error::other(
                format!("another process has changed or removed {name}; run the command again"),
            )),
            Err(error) => Err(explain(error)),
        }
    }
}
