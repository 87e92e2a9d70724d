//! A directory of backups in a bucket of S3, as a [`Disk`]. The code of backups does not know the
//! difference, and each file is one object with the same name and the same bytes.
//!
//! ```text
//! disk ─► upload, read_ahead, lease ─► bucket ─► object_store ─► http ─► the server
//! ```
//! - `settings`: the URL, the variables and the credentials.
//! - `disk`: the calls of a disk and its files.
//! - `upload`: writes one object, in parts if it is large.
//! - `read_ahead`: turns small reads into few requests.
//! - `lease`: locks.
//! - `bucket`: the requests, and the thread that runs them.
//! - `http`: connections, timeouts, and errors without credentials.
//!
//! Invariants:
//! 1. An object appears whole or not at all.
//! 2. A writer replaces only the objects that it found when it took the lock, or wrote since. The
//!    server checks this, so it also holds for a writer that has lost its lock without knowing it.
//! 3. After one call has failed, all calls fail with its error. The code of backups takes a file
//!    that it cannot read for damaged or missing, and must not act on that during an outage. It
//!    also removes a file after a failed sync, and here that may be the object of another writer.
//! 4. No error and no `Debug` output has a credential.
//!
//! **Not supported:** data directories, writes in the middle of a file, proxies.
//!
//! **See also:** decision 0052.

mod bucket;
mod disk;
mod http;
mod lease;
mod read_ahead;
mod settings;
#[cfg(test)]
mod tests;
mod upload;

use std::path::Path;
use std::sync::Arc;

use psdb_core::internal::env::Disk;

use bucket::{Bucket, Limits};
use disk::S3Disk;
use settings::Variables;

/// Returns the disk of `url`, or a sentence that says what is wrong. It sends no request.
pub(crate) fn open(url: &Path, variables: Variables<'_>) -> Result<Arc<dyn Disk>, String> {
    let (name, prefix) = settings::parse_url(url)?;
    let store = settings::client(name, variables)?;
    let bucket = Bucket::new(Arc::new(store), prefix, Limits::default());
    let bucket = bucket.map_err(|error| format!("could not start the client of S3: {error}"))?;
    Ok(Arc::new(S3Disk::new(bucket)))
}
