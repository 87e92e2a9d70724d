//! Snapshot files: a group's whole state at one log index, for another replica.
//!
//! ```text
//! | magic "PSDBSNAP" | meta length u32 | meta: framed SnapshotMeta | body ... |
//! | body length u64 | crc32 u32 |
//! ```
//! All numbers are little-endian. The crc covers all bytes before it. `tree_stream` writes the
//! body. Sender and receiver both write the file when a replica needs it, and remove it afterwards.
//! A node keeps its own state in the group's page file.
//!
//! Invariants:
//! 1. A `.part` file is a leftover of a crash and is removed, unless a transfer is under way.
//! 2. [`SnapshotFile::read_body`] reads the body only after it has verified the checksum of the
//!    whole file.
//!
//! **See also:** `network::snapshot_transfer`, which sends snapshots. The engine decides when.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::SnapshotMeta;
use crate::codec::frame;
use crate::env::{Disk, Env, File};
use crate::sorted::Sort as _;
use crate::storage::{Snapshot, StorageError};
use crate::types::GroupId;

const MAGIC: &[u8; 8] = b"PSDBSNAP";
const TRAILER_BYTES: u64 = 12;
const META_LIMIT_BYTES: u32 = 16 << 20;
const BUFFER_BYTES: usize = 64 << 10;

/// The content of a snapshot, as the engine gets it.
#[derive(Clone, Debug)]
pub(crate) enum SnapshotBody {
    /// This replica's snapshot: the trees at its last checkpoint. They are written to a file when
    /// the snapshot is sent.
    Kept(Snapshot),
    /// Another replica's snapshot, as it was received.
    Received(SnapshotFile),
}

/// One snapshot file.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    pub(crate) path: PathBuf,
    pub(crate) file: Arc<dyn File>,
    pub(crate) length: u64,
}

/// Removes an incomplete file when it is dropped, unless the file has got another name.
pub(crate) struct Temporary {
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) path: PathBuf,
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if self.disk.exists(&self.path)
            && let Err(error) = self.disk.remove(&self.path)
        {
            tracing::debug!(%error, "could not remove a temporary file; a restart will");
        }
    }
}

/// Returns the name of a group's page file.
pub(crate) fn page_file(group: GroupId) -> String {
    format!("g{}.psdb", group.0)
}

/// Returns the name of the file that says where a compaction of the page file continues.
pub(crate) fn walk_file(group: GroupId) -> String {
    format!("g{}-compaction", group.0)
}

/// Returns the group whose page file has this name.
pub(crate) fn group_of(name: &str) -> Option<GroupId> {
    let number = name.strip_prefix('g')?.strip_suffix(".psdb")?;
    number.parse().ok().map(GroupId)
}

/// Returns the groups that have a page file in `dir`.
pub(crate) fn groups_in(disk: &dyn Disk, dir: &Path) -> Result<Vec<GroupId>, StorageError> {
    let names = match disk.list(dir) {
        Ok(names) => names,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(StorageError::io("list", dir, error)),
    };
    let mut found: Vec<GroupId> = names.iter().filter_map(|name| group_of(name)).collect();
    found.sort_small();
    Ok(found)
}

/// Returns whether `group` has a page file in `dir`.
///
/// This looks at the names in the directory, so it also finds a file that cannot be opened.
pub(crate) fn has_page_file(
    disk: &dyn Disk,
    dir: &Path,
    group: GroupId,
) -> Result<bool, StorageError> {
    Ok(groups_in(disk, dir)?.contains(&group))
}

/// Removes all files of a replica that was removed. The log must have a durable record of that.
///
/// The page file is renamed first. From then on it is a leftover and not a replica, even if a crash
/// prevents the rest.
pub(crate) fn remove_given_up(
    disk: &dyn Disk,
    dir: &Path,
    group: GroupId,
) -> Result<(), StorageError> {
    let failed = |error| StorageError::io("remove files of a group in", dir, error);
    let walk = dir.join(walk_file(group));
    if disk.exists(&walk) {
        disk.remove(&walk).map_err(failed)?;
    }
    if has_page_file(disk, dir, group)? {
        let nameless = dir.join(format!("g{}-given-up.part", group.0));
        disk.rename(&dir.join(page_file(group)), &nameless).map_err(failed)?;
        disk.sync_dir(dir).map_err(failed)?;
    }
    remove_leftovers(disk, dir, group).map_err(failed)
}

/// Removes the incomplete files that a crash has left. The caller makes sure that no file of
/// `group` is being written.
pub(crate) fn remove_leftovers(disk: &dyn Disk, dir: &Path, group: GroupId) -> io::Result<()> {
    let prefix = format!("g{}-", group.0);
    for name in disk.list(dir)? {
        if name.strip_prefix(&prefix).is_some_and(|rest| rest.strip_suffix(".part").is_some()) {
            disk.remove(&dir.join(&name))?;
        }
    }
    Ok(())
}

/// Writes a snapshot to `path`. `body` writes its body. The file is not synced, since a restart
/// removes it.
pub(crate) fn write(
    env: &Env,
    path: &Path,
    meta: &SnapshotMeta,
    body: impl FnOnce(&mut dyn Write) -> io::Result<()>,
) -> io::Result<SnapshotFile> {
    let file = env.create_private_file(path)?;
    let mut sink = Sink::new(file.clone());

    let meta = frame::encode(meta);
    sink.write_all(MAGIC)?;
    sink.write_all(&(meta.len() as u32).to_le_bytes())?;
    sink.write_all(&meta)?;

    let start = sink.position();
    body(&mut sink)?;
    let length = sink.position() - start;

    sink.write_all(&length.to_le_bytes())?;
    let crc = sink.crc.clone().finalize();
    sink.write_all(&crc.to_le_bytes())?;
    sink.flush()?;
    Ok(SnapshotFile { path: path.to_owned(), file, length: sink.position() })
}

impl SnapshotFile {
    /// Reads at most `limit` bytes from `offset` on.
    pub(crate) fn chunk(&self, offset: u64, limit: usize) -> io::Result<bytes::Bytes> {
        let mut bytes = vec![0; self.length.saturating_sub(offset).min(limit as u64) as usize];
        self.file.read_exact_at(&mut bytes, offset)?;
        Ok(bytes.into())
    }

    /// Verifies the whole file, then reads it. Returns its meta data and what `load` returns for
    /// the body.
    ///
    /// # Errors
    ///
    /// `InvalidData` when the file is not a complete, undamaged snapshot.
    pub(crate) fn read_body<T>(
        &self,
        load: impl FnOnce(&mut dyn Read) -> T,
    ) -> io::Result<(SnapshotMeta, T)> {
        self.verify()?;
        let mut source =
            FilePartReader { file: &*self.file, at: 0, end: self.length - TRAILER_BYTES };
        let meta = read_meta(&mut source)?;
        let mut body = io::BufReader::with_capacity(BUFFER_BYTES, source);
        let value = load(&mut body);
        Ok((meta, value))
    }

    /// Verifies the whole file and returns its meta data.
    pub(crate) fn verified_meta(&self) -> io::Result<SnapshotMeta> {
        self.verify()?;
        read_meta(&mut FilePartReader {
            file: &*self.file,
            at: 0,
            end: self.length - TRAILER_BYTES,
        })
    }

    /// Reads the whole file once and verifies its checksum.
    fn verify(&self) -> io::Result<()> {
        let smallest = MAGIC.len() as u64 + 4 + TRAILER_BYTES;
        if self.length < smallest {
            return Err(damaged("the file is too short"));
        }

        let mut crc = crc32fast::Hasher::new();
        let mut source = FilePartReader { file: &*self.file, at: 0, end: self.length - 4 };
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            match source.read(&mut buffer)? {
                0 => break,
                n => crc.update(&buffer[..n]),
            }
        }

        let mut stored = [0; 4];
        FilePartReader { file: &*self.file, at: self.length - 4, end: self.length }
            .read_exact(&mut stored)?;
        if crc.finalize() != u32::from_le_bytes(stored) {
            return Err(damaged("the checksum does not match"));
        }
        Ok(())
    }
}

fn read_meta(source: &mut FilePartReader<'_>) -> io::Result<SnapshotMeta> {
    let mut magic = [0; 8];
    source.read_exact(&mut magic)?;
    if &magic != MAGIC {
        return Err(damaged("it does not begin like a snapshot"));
    }
    let mut length = [0; 4];
    source.read_exact(&mut length)?;
    let length = u32::from_le_bytes(length);
    if length > META_LIMIT_BYTES {
        return Err(damaged("its meta data is too long"));
    }
    let mut meta = vec![0; length as usize];
    source.read_exact(&mut meta)?;
    frame::decode(&meta).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

fn damaged(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("not a whole snapshot: {reason}"))
}

/// A buffered writer that keeps a checksum of everything written.
struct Sink {
    file: Arc<dyn File>,
    buffer: Vec<u8>,
    written: u64,
    crc: crc32fast::Hasher,
}

impl Sink {
    fn new(file: Arc<dyn File>) -> Sink {
        Sink {
            file,
            buffer: Vec::with_capacity(BUFFER_BYTES),
            written: 0,
            crc: crc32fast::Hasher::new(),
        }
    }

    fn position(&self) -> u64 {
        self.written + self.buffer.len() as u64
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.crc.update(bytes);
        self.buffer.extend_from_slice(bytes);
        if self.buffer.len() >= BUFFER_BYTES {
            self.flush()?;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.write_at(&self.buffer, self.written)?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }
}

/// A reader over a part of a file.
struct FilePartReader<'a> {
    file: &'a dyn File,
    at: u64,
    end: u64,
}

impl Read for FilePartReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = usize::try_from(self.end - self.at).unwrap_or(usize::MAX);
        let wanted = buffer.len().min(left);
        if wanted == 0 {
            return Ok(0);
        }
        let read = self.file.read_at(&mut buffer[..wanted], self.at)?;
        if read == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.at += read as u64;
        Ok(read)
    }
}
