//! The memory and the disk that the imports of a node share.
//!
//! A source that has to be read twice, or from its end, is copied. The copy spills like a large
//! sort: into the node's directory, within its limit, and not into the reserve of the disk.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::FileError;
use super::parquet_copies::ParquetCopies;
use crate::Error;
use crate::env::Env;
use crate::internal::env::TemporaryFile;

/// The most memory for the shared strings, styles, names and merged cells of all workbooks.
pub(super) const WORKBOOK_BYTES: u64 = 512 << 20;
/// The part of a copy that is kept in memory.
const MEMORY_BYTES: usize = 16 << 20;
/// The largest source that is copied to be read from its end.
pub(super) const MAX_COPY_BYTES: u64 = 1 << 30;

/// Bytes that can be read in any order.
pub(super) trait Seekable: Read + Seek + Send {}

impl<T: Read + Seek + Send> Seekable for T {}

/// What imports may use together. Clones share it.
#[derive(Clone, Debug)]
pub struct ImportRoom {
    env: Env,
    workbooks: Arc<Semaphore>,
    /// Whether other users depend on this process, so that no file may choose how much it takes.
    pub(super) is_of_node: bool,
    pub(super) converted: Arc<ParquetCopies>,
}

impl Default for ImportRoom {
    fn default() -> ImportRoom {
        let room = ImportRoom::of(crate::encryption::client_env());
        ImportRoom { is_of_node: false, ..room }
    }
}

impl ImportRoom {
    /// The room of the node that has this environment.
    pub fn of(env: Env) -> ImportRoom {
        ImportRoom {
            env,
            workbooks: Arc::new(Semaphore::new(WORKBOOK_BYTES as usize)),
            is_of_node: true,
            converted: Arc::default(),
        }
    }

    /// The same room, whose imports read these copies in the place of their originals.
    #[must_use]
    pub fn with_copies(self, copies: ParquetCopies) -> ImportRoom {
        ImportRoom { converted: Arc::new(copies), ..self }
    }

    pub(super) fn copy(&self) -> SourceCopy {
        SourceCopy { env: self.env.clone(), first: Vec::new(), rest: None, len: 0, position: 0 }
    }

    /// Makes `bytes`, which begin with `magic`, readable in any order. `file` is where they come
    /// from, and serves unless it is compressed. `None` if a copy would be too large.
    pub(super) fn seekable(
        &self,
        bytes: Box<dyn Read + Send>,
        file: Option<File>,
        magic: [u8; 4],
    ) -> io::Result<Option<Box<dyn Seekable>>> {
        if let Some(mut file) = file
            && start_of(&mut file)? == magic
        {
            return Ok(Some(Box::new(BufReader::new(file))));
        }

        let mut copy = self.copy();
        if io::copy(&mut bytes.take(MAX_COPY_BYTES + 1), &mut copy)? > MAX_COPY_BYTES {
            return Ok(None);
        }
        Ok(Some(Box::new(BufReader::new(copy))))
    }

    /// Takes the memory of a workbook, until the result is dropped.
    pub(super) fn for_workbook(&self, bytes: u64) -> io::Result<OwnedSemaphorePermit> {
        let taken = self.workbooks.clone().try_acquire_many_owned(bytes.min(WORKBOOK_BYTES) as u32);
        taken.map_err(|_| {
            let waiting = bytes + WORKBOOK_BYTES - self.workbooks.available_permits() as u64;
            let what = "this node (bytes of workbooks)".into();
            let error = Error::Overloaded { what, waiting, limit: WORKBOOK_BYTES };
            io::Error::other(FileError::Database(error))
        })
    }
}

/// The bytes of a source. Writes go to the end, and reads begin at the start.
pub(super) struct SourceCopy {
    env: Env,
    first: Vec<u8>,
    rest: Option<TemporaryFile>,
    len: u64,
    position: u64,
}

impl Write for SourceCopy {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &self.rest {
            Some(file) => _ = file.append(bytes).map_err(failed)?,
            None if self.first.len() + bytes.len() <= MEMORY_BYTES => self.first.extend(bytes),
            None => {
                self.rest = Some(self.env.temporary_file().map_err(failed)?);
                return self.write(bytes);
            }
        }
        self.len += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Read for SourceCopy {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = match (self.position.checked_sub(self.first.len() as u64), &self.rest) {
            (None, _) => (&self.first[self.position as usize..]).read(buffer)?,
            (Some(offset), Some(file)) if self.position < self.len => {
                let read = (self.len - self.position).min(buffer.len() as u64) as usize;
                file.read_at(&mut buffer[..read], offset).map_err(failed)?;
                read
            }
            _ => 0,
        };
        self.position += read as u64;
        Ok(read)
    }
}

impl Seek for SourceCopy {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let position = match to {
            SeekFrom::Start(position) => Some(position),
            SeekFrom::End(distance) => self.len.checked_add_signed(distance),
            SeekFrom::Current(distance) => self.position.checked_add_signed(distance),
        };
        self.position = position.ok_or(io::ErrorKind::InvalidInput)?;
        Ok(self.position)
    }
}

/// The first bytes of a file. Its position stays.
fn start_of(file: &mut File) -> io::Result<[u8; 4]> {
    let position = file.stream_position()?;
    let mut start = [0; 4];
    file.rewind()?;
    file.read_exact(&mut start)?;
    file.seek(SeekFrom::Start(position))?;
    Ok(start)
}

/// The error of a temporary file speaks of queries.
#[expect(clippy::needless_pass_by_value, reason = "it is for `map_err`")]
fn failed(error: Error) -> io::Error {
    tracing::warn!(%error, "the source of an import cannot be copied");
    io::Error::other(
        "there is no room for a copy of it: the disk is nearly full or fails, or \
         --spill-disk-bytes is reached; import it in parts, or as NDJSON",
    )
}

#[cfg(test)]
mod tests {
    //! Proves that a copy has its bytes, and that imports stay within their room together.

    use super::*;
    use crate::env::SpillLimits;

    #[test]
    fn copies_spill_within_the_limit_of_their_node() {
        let env = Env::memory();
        env.set_spill_limits(SpillLimits { disk_bytes: 3 << 20, ..SpillLimits::default() });
        let room = ImportRoom::of(env.clone());
        let bytes: Vec<u8> = (0..MEMORY_BYTES + (2 << 20)).map(|at| (at % 251) as u8).collect();
        let fill =
            |copy: &mut SourceCopy| bytes.chunks(70_000).try_for_each(|it| copy.write_all(it));

        let mut copy = room.copy();
        fill(&mut copy).expect("there is room");
        let refused = fill(&mut room.copy()).expect_err("the first one has most of it");
        assert!(refused.to_string().contains("--spill-disk-bytes"), "{refused}");

        let mut read = Vec::new();
        copy.read_to_end(&mut read).expect("reads");
        copy.seek(SeekFrom::End(-5)).expect("seeks");
        copy.read_to_end(&mut read).expect("reads");
        assert!(read == [&bytes, &bytes[bytes.len() - 5..]].concat());
        drop(copy);
        assert_eq!(env.spilled_bytes(), 0);
    }

    #[test]
    fn workbooks_share_their_memory() {
        let room = ImportRoom::default();
        let first = room.for_workbook(WORKBOOK_BYTES - 10).expect("there is room");
        assert!(room.for_workbook(10).is_ok() && room.for_workbook(11).is_err());
        drop(first);
        assert!(room.for_workbook(WORKBOOK_BYTES).is_ok());
    }
}
