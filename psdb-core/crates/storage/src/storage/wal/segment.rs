//! One file of the log: a header, a checkpoint, then batches.
//!
//! ```text
//! 00000007.log: | "PSDB-WAL" | version u32 | number u64 | salt u64 | first sequence u64
//!               | previous crc32 u32 | header crc32 u32 |  checkpoint batch | batch | ...
//! ```
//!
//! A segment is created under the name `00000007.log.tmp`. Its header and checkpoint are written at
//! once and synced. Then the file is renamed, and its directory is synced. So a crash during these
//! steps leaves either a `.tmp` file, which opening removes, or the whole segment. A file with the
//! name of a segment but without a valid header and checkpoint is damaged.
//!
//! The file may be longer than its batches: the rest is zeros, or old batches from when the file
//! was another segment. A clean close cuts the rest off.
//!
//! Invariants:
//! 1. No batch is appended before the segment's name is durable.
//! 2. After a new segment was created, nothing is appended to the one before it.
//!
//! **See also:** `preallocation`, which makes the files longer ahead of time.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::batch::{Chain, Salt};
use super::{WalOptions, preallocation};
use crate::env::{Disk, File, OpenMode};
use crate::storage::StorageError;
use crate::types::{PlantedBug, is_planted};

/// The size of a segment's header.
pub(super) const HEADER_BYTES: usize = 44;
const MAGIC: &[u8; 8] = b"PSDB-WAL";
/// The version of the segments that this build writes, the highest that it reads.
const VERSION: u32 = 1;

/// Work that is done only if the disk leaves time for it, between a write and its sync.
pub(super) type Meanwhile<'a> = Option<&'a mut dyn FnMut()>;

/// The fields of a segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentHeader {
    pub(super) number: u64,
    pub(super) salt: Salt,
    /// The sequence of the segment's checkpoint, and the checksum of the batch before it.
    pub(super) chain: Chain,
}

impl SegmentHeader {
    pub(super) fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
        bytes[12..20].copy_from_slice(&self.number.to_le_bytes());
        bytes[20..28].copy_from_slice(&self.salt.0.to_le_bytes());
        bytes[28..36].copy_from_slice(&self.chain.sequence.to_le_bytes());
        bytes[36..40].copy_from_slice(&self.chain.previous.to_le_bytes());
        let crc = crc32fast::hash(&bytes[..40]);
        bytes[40..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Decodes a header. The bytes may be anything.
    pub(super) fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<SegmentHeader, String> {
        if &bytes[..8] != MAGIC {
            return Err("it does not begin as a log segment does".into());
        }
        let u32_at = |at: usize| {
            u32::from_le_bytes(bytes[at..at + 4].try_into().expect("four bytes were taken"))
        };
        let u64_at = |at: usize| u64::from(u32_at(at)) | u64::from(u32_at(at + 4)) << 32;

        let stored = u32_at(40);
        let computed = crc32fast::hash(&bytes[..40]);
        if stored != computed {
            return Err(format!("header checksum {stored:#010x}, expected {computed:#010x}"));
        }
        if u32_at(8) != VERSION {
            return Err(format!("format version {}, this program knows {VERSION}", u32_at(8)));
        }
        let chain = Chain { sequence: u64_at(28), previous: u32_at(36) };
        Ok(SegmentHeader { number: u64_at(12), salt: Salt(u64_at(20)), chain })
    }
}

/// Returns an error if a newer version of PSDB has written the segment. The version number and the
/// header's checksum are at the same place in all versions. A damaged header is accepted here,
/// because it does not tell the version.
pub(super) fn check_version(file: &dyn File, path: &Path) -> Result<(), StorageError> {
    let mut bytes = [0; HEADER_BYTES];
    match file.read_exact_at(&mut bytes, 0) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
        read => read.map_err(|error| StorageError::io("read", path, error))?,
    }
    let (head, checksum) = bytes.split_at(HEADER_BYTES - 4);
    if !head.starts_with(MAGIC) || checksum != crc32fast::hash(head).to_le_bytes() {
        return Ok(());
    }
    let version = u32::from_le_bytes(head[8..12].try_into().expect("four bytes were taken"));
    StorageError::check_version(path, "log", version, VERSION)
}

/// The name of a segment's file.
pub(super) fn file_name(number: u64) -> String {
    format!("{number:08}.log")
}

/// The name of a segment's file while the segment is being created.
pub(super) fn unfinished_name(number: u64) -> String {
    format!("{number:08}.log.tmp")
}

/// The number of the segment whose file is called `name`; `None` if it is another file.
pub(super) fn number_of(name: &str) -> Option<u64> {
    let number = name.strip_suffix(".log")?.parse().ok()?;
    // The highest number is not allowed, so that every segment has a successor.
    (number != u64::MAX && file_name(number) == name).then_some(number)
}

/// Whether `name` is that of a segment.
pub(in crate::storage) fn is_segment(name: &str) -> bool {
    number_of(name).is_some()
}

/// Whether `name` is that of an unfinished segment.
pub(super) fn is_unfinished(name: &str) -> bool {
    name.strip_suffix(".tmp").and_then(number_of).is_some()
}

/// The segment that batches are appended to.
#[derive(Debug)]
pub(super) struct Segment {
    file: Arc<dyn File>,
    path: PathBuf,
    pub(super) number: u64,
    pub(super) salt: Salt,
    /// The offset of the next batch.
    pub(super) len: u64,
    /// Whether anything follows the checkpoint.
    pub(super) has_batches: bool,
}

impl Segment {
    /// Creates a segment from a header and a finished checkpoint batch. The segment and its name
    /// are durable when this returns.
    ///
    /// It is written into the file `spare`, if there is one. That file must have the segment's
    /// unfinished name.
    pub(super) fn create(
        disk: &dyn Disk,
        dir: &Path,
        header: SegmentHeader,
        checkpoint: &[u8],
        spare: Option<Arc<dyn File>>,
    ) -> Result<Segment, StorageError> {
        let path = dir.join(file_name(header.number));
        let unfinished = dir.join(unfinished_name(header.number));
        let failed = |action| {
            let path = &unfinished;
            move |error| StorageError::io(action, path, error)
        };

        let file = match spare {
            Some(spare) => spare,
            None => disk.open(&unfinished, OpenMode::Create).map_err(failed("create"))?,
        };
        let content = [&header.encode()[..], checkpoint].concat();
        file.write_at(&content, 0).map_err(failed("write"))?;
        file.sync().map_err(failed("sync"))?;
        disk.rename(&unfinished, &path).map_err(failed("rename"))?;
        if !is_planted(PlantedBug::DirectoryNotSynced) {
            disk.sync_dir(dir).map_err(|error| StorageError::io("sync", dir, error))?;
        }

        let len = content.len() as u64;
        let SegmentHeader { number, salt, .. } = header;
        Ok(Segment { file, path, number, salt, len, has_batches: false })
    }

    /// Continues an existing segment. Its last batch ends at `len`, and is not its checkpoint.
    pub(super) fn resume(
        file: Arc<dyn File>,
        path: PathBuf,
        header: SegmentHeader,
        len: u64,
    ) -> Segment {
        Segment { file, path, number: header.number, salt: header.salt, len, has_batches: true }
    }

    /// Cuts off what follows the batch `last`, and preallocates room for more. Writes that batch
    /// again, in case a failed sync has left it in memory only.
    pub(super) fn rewrite_end(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        options: WalOptions,
        last: &[u8],
    ) -> Result<(), StorageError> {
        let Segment { file, path, len: end, .. } = self;
        let failed = |action| move |error| StorageError::io(action, path, error);
        file.set_len(*end).map_err(failed("truncate"))?;
        let capacity = preallocation::capacity(self.number, options.segment_bytes);
        let prepared = capacity.min(end + preallocation::OPENING_BYTES);
        preallocation::extend(&**file, path, *end, preallocation::ahead(disk, dir, prepared))?;

        file.write_at(last, end - last.len() as u64).map_err(failed("write"))?;
        file.sync().map_err(failed("sync"))
    }

    /// Appends a finished batch and syncs it.
    pub(super) fn append(
        &mut self,
        batch: &[u8],
        meanwhile: Meanwhile<'_>,
    ) -> Result<(), StorageError> {
        let offset = self.len;
        self.put(batch)?;
        if let Some(work) = meanwhile
            && self.file.begin_sync(offset, batch.len())
        {
            work();
        }
        self.sync()?;
        self.check_name()
    }

    /// Fails if a new start would not find this segment.
    pub(super) fn check_name(&self) -> Result<(), StorageError> {
        if self.file.has_lost_name(&self.path) {
            let lost = io::Error::other("the file was removed or replaced while it was open");
            return Err(StorageError::io("write", &self.path, lost));
        }
        Ok(())
    }

    /// Writes zeros behind the batches, from `from` to below `to`, and syncs them. Writes fewer if
    /// the disk is full.
    pub(super) fn prepare(&self, from: u64, to: u64) -> Result<(), StorageError> {
        preallocation::extend(&*self.file, &self.path, from.max(self.len), to)?;
        self.sync()
    }

    /// Appends the batch that seals the log, and cuts off the rest of the file.
    pub(super) fn seal(&mut self, batch: &[u8]) -> Result<(), StorageError> {
        self.put(batch)?;
        let cut = self.file.set_len(self.len);
        cut.map_err(|error| StorageError::io("cut", &self.path, error))?;
        self.sync()
    }

    fn put(&mut self, batch: &[u8]) -> Result<(), StorageError> {
        let written = self.file.write_at(batch, self.len);
        written.map_err(|error| StorageError::io("write", &self.path, error))?;
        self.len += batch.len() as u64;
        self.has_batches = true;
        Ok(())
    }

    fn sync(&self) -> Result<(), StorageError> {
        if is_planted(PlantedBug::NoSync) {
            return Ok(());
        }
        let mut synced = self.file.sync();
        if is_planted(PlantedBug::FailedSyncRepeated) && synced.is_err() {
            synced = self.file.sync();
        }
        synced.map_err(|error| StorageError::io("sync", &self.path, error))
    }
}
