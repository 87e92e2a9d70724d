//! Writes one object from its start to its end: with one request, or in parts if it is large.
//!
//! A backup writes the files of all shards at once. So the part that is not full yet waits in an
//! encrypted temporary file, and is in memory only while it is sent.
//!
//! Invariant: the last request has a condition, so it never replaces the object of another writer.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use http::HeaderValue;
use http::header::{IF_MATCH, IF_NONE_MATCH};
use object_store::{
    Attribute, Attributes, Error, GetOptions, MultipartUpload, PutMode, PutMultipartOptions,
    PutOptions, PutPayload, PutResult, UpdateVersion,
};
use psdb_core::internal::env::TemporaryFile;
use tokio::sync::SemaphorePermit;

use super::bucket::{Bucket, SENDING_BYTES, Version, etag, explain};
use super::http::{COMPLETE_IF, PIECE_BYTES};

/// The limit of S3.
const MAX_PARTS: usize = 10_000;
/// How many parts have one size before it doubles. From 8 to 128 MiB, that makes 484 GiB.
const PARTS_OF_ONE_SIZE: usize = 2_000;
/// The metadata of an object that has the id of its upload.
const UPLOAD_ID: Attribute = Attribute::Metadata(std::borrow::Cow::Borrowed("psdb-upload"));

/// An object that is being written. Dropping it leaves the bucket as it was.
pub(super) struct Upload {
    bucket: Arc<Bucket>,
    name: String,
    /// Tells our object from that of another writer.
    id: String,
    /// `None` before the first part, and after the last.
    parts: Option<Box<dyn MultipartUpload>>,
    sent_parts: usize,
    waiting: Option<TemporaryFile>,
    waiting_bytes: usize,
    len: u64,
}

impl Upload {
    pub(super) fn new(bucket: &Arc<Bucket>, name: &str) -> Upload {
        Upload {
            bucket: bucket.clone(),
            name: name.to_owned(),
            id: format!("{:016x}", bucket.env.random_u64()),
            parts: None,
            sent_parts: 0,
            waiting: None,
            waiting_bytes: 0,
            len: 0,
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    pub(super) async fn append(&mut self, mut data: &[u8]) -> io::Result<()> {
        while !data.is_empty() {
            let room =
                part_bytes(self.bucket.limits.part_bytes, self.sent_parts)? - self.waiting_bytes;
            if room == 0 {
                self.send_part().await?;
                continue;
            }

            let (now, later) = data.split_at(room.min(data.len()));
            let file = match self.waiting.take() {
                Some(file) => file,
                None => self.bucket.env.temporary_file().map_err(temporary_file_failed)?,
            };
            self.waiting.insert(file).append(now).map_err(temporary_file_failed)?;
            self.waiting_bytes += now.len();
            self.len += now.len() as u64;
            data = later;
        }
        Ok(())
    }

    /// Makes the object appear.
    pub(super) async fn finish(mut self) -> io::Result<Version> {
        let bucket = self.bucket.clone();
        let replaced = bucket.replaceable.lock().await.get(&self.name).cloned();
        let written = match self.sent_parts {
            0 => self.send_whole(replaced).await?,
            _ => self.complete(replaced).await?,
        };
        let etag = match written {
            Ok(written) => etag(written.e_tag)?,
            Err(error) => self.own_etag(error).await?,
        };

        self.parts = None;
        bucket.replaceable.lock().await.insert(self.name.clone(), etag.clone());
        Ok(Version { etag, len: self.len })
    }

    async fn send_whole(
        &mut self,
        replaced: Option<String>,
    ) -> io::Result<Result<PutResult, Error>> {
        let bucket = self.bucket.clone();
        let (payload, _memory) = self.take_waiting(&bucket).await?;
        let update = |etag| PutMode::Update(UpdateVersion { e_tag: Some(etag), version: None });
        let mode = replaced.map_or(PutMode::Create, update);
        let options = PutOptions { mode, attributes: self.attributes(), ..PutOptions::default() };
        Ok(bucket.store.put_opts(&bucket.key(&self.name), payload, options).await)
    }

    async fn complete(&mut self, replaced: Option<String>) -> io::Result<Result<PutResult, Error>> {
        self.send_part().await?;
        let condition = match replaced {
            Some(etag) => (IF_MATCH, etag.try_into().map_err(io::Error::other)?),
            None => (IF_NONE_MATCH, HeaderValue::from_static("*")),
        };
        self.bucket.check_leases().await?;
        let parts = self.parts.as_mut().expect("a part was just sent");
        Ok(COMPLETE_IF.scope(condition, parts.complete()).await)
    }

    async fn send_part(&mut self) -> io::Result<()> {
        let bucket = self.bucket.clone();
        let (payload, _memory) = self.take_waiting(&bucket).await?;
        let parts = match self.parts.take() {
            Some(parts) => parts,
            None => {
                let attributes = self.attributes();
                let options = PutMultipartOptions { attributes, ..PutMultipartOptions::default() };
                let key = bucket.key(&self.name);
                bucket.store.put_multipart_opts(&key, options).await.map_err(explain)?
            }
        };
        self.parts.insert(parts).put_part(payload).await.map_err(explain)?;
        self.sent_parts += 1;
        Ok(())
    }

    /// Reads the bytes that wait, as soon as there is memory for them and if they may be sent.
    async fn take_waiting<'b>(
        &mut self,
        bucket: &'b Bucket,
    ) -> io::Result<(PutPayload, SemaphorePermit<'b>)> {
        let len = std::mem::take(&mut self.waiting_bytes);
        let memory = bucket.sending.acquire_many(len.min(SENDING_BYTES) as u32).await;
        let memory = memory.expect("the semaphore is never closed");

        let mut bytes = vec![0; len];
        if let Some(file) = self.waiting.take() {
            file.read_at(&mut bytes, 0).map_err(temporary_file_failed)?;
        }
        bucket.check_leases().await?;
        let bytes = Bytes::from(bytes);
        Ok((bytes.chunks(PIECE_BYTES).map(|piece| bytes.slice_ref(piece)).collect(), memory))
    }

    /// Returns the ETag if the object was written in spite of `error`. When the response to a write
    /// is lost, its retry fails the condition, because of the first attempt.
    async fn own_etag(&self, error: Error) -> io::Result<String> {
        let head = GetOptions { head: true, ..GetOptions::default() };
        let found = self.bucket.store.get_opts(&self.bucket.key(&self.name), head).await;
        let Ok(found) = found else { return Err(explain(error)) };
        if found.attributes.get(&UPLOAD_ID).is_some_and(|id| id.as_ref() == self.id) {
            return etag(found.meta.e_tag);
        }
        if self.bucket.replaceable.lock().await.get(&self.name) == found.meta.e_tag.as_ref() {
            return Err(explain(error));
        }
        let reason = format!("another process has written {}; run the command again", self.name);
        Err(io::Error::other(reason))
    }

    fn attributes(&self) -> Attributes {
        [(UPLOAD_ID, self.id.clone())].into_iter().collect()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        // The server keeps the parts, and charges for them, until it is told otherwise.
        if let Some(mut parts) = self.parts.take() {
            self.bucket.clean_up(parts.abort());
        }
    }
}

/// The size of the part with this index, from 0.
pub(super) fn part_bytes(first_bytes: usize, index: usize) -> io::Result<usize> {
    if index >= MAX_PARTS {
        return Err(io::Error::other(format!(
            "the documents of this shard need more than the {MAX_PARTS} parts of an object; spread \
             them over more shards"
        )));
    }
    Ok(first_bytes << (index / PARTS_OF_ONE_SIZE))
}

fn temporary_file_failed(error: psdb_core::Error) -> io::Error {
    let reason = match error {
        psdb_core::Error::QueryLimit { limit } => limit,
        error => error.to_string(),
    };
    io::Error::other(format!("an upload needs a temporary file (see TMPDIR): {reason}"))
}
