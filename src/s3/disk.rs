//! The calls of a disk and its files, as far as backups use them.
//!
//! | call | on S3 |
//! |---|---|
//! | write at the end of a file | adds to an upload; that of an existing object begins with a copy |
//! | sync | finishes the upload |
//! | create `NAME.part`, and rename it | stays in memory, and is uploaded with its new name |
//! | lock | takes a lease |
//!
//! The disk has one directory, so only the last part of a path counts.

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use object_store::path::Path as ObjectPath;
use psdb_core::internal::env::{Disk, DiskStats, File, OpenMode, Sharing, Space};
use tokio::sync::Mutex;

use super::bucket::{Bucket, Version, explain};
use super::lease::{LEASES, Lease, Refusal};
use super::read_ahead::ReadAhead;
use super::upload::Upload;

/// The ending of a file that is renamed when it is complete.
const UNFINISHED: &str = ".part";

/// One directory of backups.
pub(super) struct S3Disk {
    bucket: Arc<Bucket>,
    reads: Arc<ReadAhead>,
    /// In the bucket, two writers could mix up their files of one name.
    unfinished: Mutex<BTreeMap<String, Arc<Object>>>,
}

/// An open file.
struct Object {
    bucket: Arc<Bucket>,
    reads: Arc<ReadAhead>,
    name: String,
    content: Mutex<Content>,
}

enum Content {
    Stored(Version),
    Uploading(Upload),
    /// It waits for its name.
    Unfinished(Vec<u8>),
    /// Its upload has failed.
    Lost,
}

impl S3Disk {
    pub(super) fn new(bucket: Bucket) -> S3Disk {
        let reads = Arc::new(ReadAhead::new());
        S3Disk { bucket: Arc::new(bucket), reads, unfinished: Mutex::default() }
    }

    fn object(&self, name: &str, content: Content) -> Arc<Object> {
        let (bucket, reads) = (self.bucket.clone(), self.reads.clone());
        Arc::new(Object { bucket, reads, name: name.to_owned(), content: Mutex::new(content) })
    }

    /// `None` if there is no such file.
    async fn open_object(&self, name: &str, mode: OpenMode) -> io::Result<Option<Arc<Object>>> {
        let content = match mode {
            OpenMode::Create if name.ends_with(UNFINISHED) => {
                let object = self.object(name, Content::Unfinished(Vec::new()));
                self.unfinished.lock().await.insert(name.to_owned(), object.clone());
                return Ok(Some(object));
            }
            OpenMode::Create => Some(Content::Uploading(Upload::new(&self.bucket, name))),
            OpenMode::Read | OpenMode::Write => match self.reads.version(name).await {
                Some(version) => Some(Content::Stored(version)),
                None => self.bucket.find(name).await?.map(Content::Stored),
            },
        };
        Ok(content.map(|content| self.object(name, content)))
    }

    /// Takes the lease of a writer, and notes which objects it may replace.
    async fn lock_directory(&self, name: &str) -> io::Result<Result<Lease, Refusal>> {
        let taken = Lease::take(&self.bucket, name, Sharing::Exclusive).await?;
        let Ok(lease) = &taken else { return Ok(taken) };
        lease.check_conditional_writes().await?;
        self.reads.forget_all().await;

        let found = self.bucket.list().await?.objects.into_iter();
        let found = found.filter_map(|it| Some((it.location.filename()?.to_owned(), it.e_tag?)));
        *self.bucket.replaceable.lock().await = found.collect();
        // After a long pause, the list could have the objects of the next writer.
        self.bucket.check_leases().await?;
        Ok(taken)
    }
}

impl Disk for S3Disk {
    fn create_dir_all(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, _path: &Path) -> io::Result<Vec<String>> {
        let listed = self.bucket.run(self.bucket.list())?;
        let keys = listed.objects.iter().map(|it| &it.location).chain(&listed.common_prefixes);
        // The consoles of providers show an empty object with the name of the prefix as a folder.
        let keys = keys.filter(|key| **key != self.bucket.prefix);
        let names = keys.filter_map(ObjectPath::filename).filter(|name| *name != LEASES);
        let mut names: Vec<String> = names.map(str::to_owned).collect();
        names.sort();
        Ok(names)
    }

    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        match self.bucket.run(self.open_object(name_of(path)?, mode))? {
            Some(object) => Ok(object),
            None => Err(ErrorKind::NotFound.into()),
        }
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let (from, to) = (name_of(from)?, name_of(to)?);
        self.bucket.run(async {
            let object = self.unfinished.lock().await.remove(from);
            let object = object.ok_or(ErrorKind::Unsupported)?;
            let Content::Unfinished(bytes) = &*object.content.lock().await else {
                return Err(ErrorKind::Unsupported.into());
            };

            let mut upload = Upload::new(&self.bucket, to);
            upload.append(bytes).await?;
            upload.finish().await?;
            self.reads.forget(to).await;
            Ok(())
        })
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let name = name_of(path)?;
        self.bucket.run(async {
            self.bucket.check_leases().await?;
            self.bucket.delete(&self.bucket.key(name)).await.map_err(explain)?;
            self.bucket.replaceable.lock().await.remove(name);
            self.reads.forget(name).await;
            Ok(())
        })
    }

    fn sync_dir(&self, _path: &Path) -> io::Result<()> {
        Ok(())
    }

    /// After a failure it returns `false`, and the next call reports the failure.
    fn exists(&self, path: &Path) -> bool {
        let found = name_of(path).and_then(|name| self.bucket.run(self.bucket.find(name)));
        matches!(found, Ok(Some(_)))
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send + Sync>> {
        held(self.bucket.run(self.lock_directory(name_of(path)?))?)
    }

    fn lock_existing(&self, path: &Path, sharing: Sharing) -> io::Result<Box<dyn Send + Sync>> {
        held(self.bucket.run(Lease::take(&self.bucket, name_of(path)?, sharing))?)
    }

    fn space(&self, _path: &Path) -> io::Result<Space> {
        Err(ErrorKind::Unsupported.into())
    }

    fn stats(&self) -> DiskStats {
        DiskStats::default()
    }
}

impl Object {
    /// Returns the upload that continues the file, or its first `len` bytes.
    async fn upload<'c>(&self, content: &'c mut Content, len: u64) -> io::Result<&'c mut Upload> {
        // An object cannot grow, so a new one replaces it.
        if let Content::Stored(version) = content {
            let mut upload = Upload::new(&self.bucket, &self.name);
            while upload.len() < len.min(version.len) {
                let mut bytes =
                    self.reads.read(&self.bucket, (&self.name, version), upload.len()).await?;
                bytes.truncate((len - upload.len()).try_into().unwrap_or(usize::MAX));
                upload.append(&bytes).await?;
            }
            *content = Content::Uploading(upload);
        }
        match content {
            Content::Uploading(upload) if upload.len() == len => Ok(upload),
            _ => Err(only_at_the_end()),
        }
    }
}

impl File for Object {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.bucket.run(async {
            let Content::Stored(version) = &*self.content.lock().await else {
                return Err(ErrorKind::Unsupported.into());
            };
            let wanted = version.len.saturating_sub(offset).min(buffer.len() as u64) as usize;
            let mut filled = 0;
            while filled < wanted {
                let at = offset + filled as u64;
                let bytes = self.reads.read(&self.bucket, (&self.name, version), at).await?;
                let len = bytes.len().min(wanted - filled);
                buffer[filled..][..len].copy_from_slice(&bytes[..len]);
                filled += len;
            }
            Ok(filled)
        })
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        if offset != self.len()? {
            return Err(only_at_the_end());
        }
        self.bucket.run(async {
            match &mut *self.content.lock().await {
                Content::Unfinished(bytes) => bytes.extend_from_slice(data),
                content => self.upload(content, offset).await?.append(data).await?,
            }
            Ok(())
        })
    }

    fn sync(&self) -> io::Result<()> {
        self.bucket.run(async {
            let mut content = self.content.lock().await;
            *content = match std::mem::replace(&mut *content, Content::Lost) {
                Content::Uploading(upload) => {
                    let version = upload.finish().await?;
                    self.reads.forget(&self.name).await;
                    Content::Stored(version)
                }
                unchanged => unchanged,
            };
            Ok(())
        })
    }

    fn len(&self) -> io::Result<u64> {
        self.bucket.run(async {
            match &*self.content.lock().await {
                Content::Stored(version) => Ok(version.len),
                Content::Uploading(upload) => Ok(upload.len()),
                Content::Unfinished(bytes) => Ok(bytes.len() as u64),
                Content::Lost => Err(io::Error::other("its upload has failed")),
            }
        })
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        if len == self.len()? {
            return Ok(());
        }
        self.bucket.run(async { self.upload(&mut *self.content.lock().await, len).await.map(drop) })
    }
}

impl fmt::Debug for S3Disk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("S3Disk").field("bucket", &self.bucket).finish_non_exhaustive()
    }
}

impl fmt::Debug for Object {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Object").field("name", &self.name).finish_non_exhaustive()
    }
}

fn name_of(path: &Path) -> io::Result<&str> {
    path.file_name().and_then(|name| name.to_str()).ok_or_else(|| ErrorKind::InvalidInput.into())
}

fn held(taken: Result<Lease, Refusal>) -> io::Result<Box<dyn Send + Sync>> {
    match taken {
        Ok(lease) => Ok(Box::new(lease)),
        Err(Refusal::Held) => Err(ErrorKind::WouldBlock.into()),
        Err(Refusal::ReadOnly) => Err(ErrorKind::PermissionDenied.into()),
    }
}

fn only_at_the_end() -> io::Error {
    io::Error::new(ErrorKind::Unsupported, "an object can be written only at its end")
}
