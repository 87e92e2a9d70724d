//! A node's data directory: which node it belongs to, and the lock that lets only one process use
//! it.
//!
//! ```text
//! DIR/lock         held while the node runs
//! DIR/identity     framed: node name, directory number, incarnation, cluster
//! DIR/discarded    framed, only in an outdated copy: why the directory must not be used
//! DIR/masters      framed, on masters: see `master::admission::peer_records`
//! DIR/kept         zeros: reserved space, so that the node can start on a full disk
//! DIR/data-keys    only if it is encrypted: see `data_keys`
//! DIR/wal/ ...     what the node stores
//! ```
//! The *directory number* is drawn at random when the directory is made. A directory that was lost
//! and made again has another number. So the masters can tell a node that has lost its data from a
//! node that only restarted.
//!
//! The *incarnation* grows with every start. A directory that was restored from an old copy comes
//! back with an incarnation that was used before, and the masters notice that. The directory is
//! then marked as discarded. Without the mark, further starts would count up to an incarnation that
//! was not used yet. An embedded database does not count its starts, since its master would be
//! restored with it. That saves the syncs of this file.
//!
//! The cluster is noted when the node first joins one.
//!
//! Invariants:
//! 1. Identity and notes are replaced as a whole: written to another file, synced, renamed, and the
//!    folder is synced.
//! 2. No two processes have the directory open (as far as the file system's locks reach).
//! 3. If the key is wrong, or a file has a format that only newer builds read, nothing in the
//!    directory is changed.
//! 4. [`Directory::env`] reaches only the directory that was locked, whatever happens to its path.
//!
//! **See also:** `master::admission` and `metadata::workers`, which decide whether a master or a
//! worker with this identity may join.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::foreign_files::foreign_name;
use super::{DataKeys, StorageError, Store, Wal, encrypted_frame, small_file};
use crate::codec::frame;
use crate::env::disk::is_full;
use crate::env::encryption::Keyring;
use crate::env::lock::{Mutex, rank};
use crate::env::{Disk, Env, OpenMode};
use crate::storage::LOG_TARGET;
use crate::storage::headroom::is_scarce;
use crate::types::{Address, Error, Result};

pub(super) const LOCK: &str = "lock";
pub(super) const IDENTITY: &str = "identity";
pub(super) const LOG: &str = "wal";
pub(super) const PAGE_FILES: &str = "groups";
const DISCARDED: &str = "discarded";
pub(super) const START_RESERVE: &str = "kept";
/// The size of the reserved space: enough for a start, some deletions, and a checkpoint of each
/// group.
const START_RESERVE_BYTES: u64 = 1 << 20;
/// The first size of a reserve that grows with the data, and the size of its steps.
pub(super) const RESERVE_STEP_BYTES: u64 = 64 << 10;
/// What such a reserve has at least for each page file. The checkpoints after a deletion ask for
/// the room of whole pages, however small the file is.
const RESERVE_BYTES_PER_FILE: u64 = 96 << 10;
/// How long opening waits for the last process to release the directory.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_RETRY: Duration = Duration::from_millis(10);

/// The node and the cluster that a data directory belongs to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The node's name.
    pub node: String,
    /// Drawn at random when the directory was made.
    pub directory: u64,
    /// How often the node has started in this directory, this start included. An embedded database
    /// does not count all of them.
    pub incarnation: u64,
    /// The cluster that the node has joined.
    pub cluster: Option<u64>,
}

impl Identity {
    /// Reads the identity of the directory at `path`. `None` if no node has used it yet.
    ///
    /// # Errors
    ///
    /// [`Error::Corrupt`] when it is damaged, [`Error::NewerFormat`], [`Error::Storage`] when the
    /// disk refuses.
    pub fn read(env: &Env, path: &Path) -> Result<Option<Identity>> {
        Ok(read(&**env.disk(), path, IDENTITY)?)
    }
}

/// An open data directory.
#[derive(Clone)]
pub struct Directory {
    env: Env,
    path: PathBuf,
    kind: DirectoryKind,
    identity: Arc<Mutex<Identity, rank::Identity>>,
    lock: Arc<Mutex<Option<Box<dyn Send + Sync>>, rank::DirectoryLock>>,
    /// Held while a note is written, since a master and a worker may share the directory.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    /// After how many bytes of log the reserve may have to grow; see [`Reserve::due`].
    reserve_due: Arc<AtomicU64>,
}

/// What a directory is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DirectoryKind {
    /// A node of a cluster. It reserves all space for a start on a full disk at once.
    Node,
    /// An embedded database. Its reserve grows with its page files and with its data, until it is
    /// complete. See [`Directory::grow_reserve`].
    Embedded,
}

/// The state of the reserved space.
#[derive(Clone, Copy)]
enum Reserve {
    /// The disk had no room for it.
    Missing,
    /// It is enough for the present data.
    Growing,
    Complete,
}

impl Reserve {
    /// After how many bytes of log it is looked at again. A disk can get room without any write.
    fn due(self, logged_bytes: u64) -> u64 {
        match self {
            Reserve::Missing => 0,
            Reserve::Growing => logged_bytes + RESERVE_STEP_BYTES,
            Reserve::Complete => u64::MAX,
        }
    }
}

impl Directory {
    /// Opens or creates the directory of `node` at `path`, and counts this start.
    ///
    /// # Errors
    ///
    /// [`Error::DirectoryInUse`], [`Error::WrongIdentity`] when it belongs to another node,
    /// [`Error::Corrupt`] when its identity is damaged, [`Error::NewerFormat`] when a newer build
    /// has used it in a way that this one does not read, [`Error::Storage`] when the disk refuses.
    pub async fn open(env: &Env, path: &Path, node: &str) -> Result<Directory> {
        Directory::open_with(env, path, node, DirectoryKind::Node).await
    }

    /// The node and the cluster that the directory belongs to.
    pub fn identity(&self) -> Identity {
        self.identity.lock().clone()
    }

    /// The environment for everything that uses the files of the directory. Its disk
    /// [holds](Disk::hold_dir) the directory, so it never writes into another that has got the
    /// path, and its syncs fail when the directory was removed.
    pub fn env(&self) -> &Env {
        &self.env
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Lets this or another process open the directory again. Nothing may write to it after this.
    pub fn release(&self) {
        let lock = self.lock.lock().take();
        drop(lock);
    }

    /// Notes durably that the node belongs to `cluster`.
    ///
    /// # Errors
    ///
    /// [`Error::WrongIdentity`] when it belongs to another one, [`Error::Storage`].
    pub async fn join(&self, cluster: u64) -> Result<()> {
        let _write_guard = self.write_lock.lock().await;
        let mut identity = self.identity();
        match identity.cluster {
            Some(known) if known == cluster => return Ok(()),
            Some(known) => {
                return Err(unusable(
                    &self.path,
                    format!(
                        "it belongs to cluster {known:016x}, but the masters are of cluster \
                         {cluster:016x}; point the node to its own masters or use another directory"
                    ),
                ));
            }
            None => identity.cluster = Some(cluster),
        }

        self.write_locked(IDENTITY, &identity).await?;
        *self.identity.lock() = identity;
        Ok(())
    }

    /// Notes durably that the directory is an outdated copy and must not be used again, if that is
    /// what `refusal` says. Without this note, further starts would count up to the incarnation
    /// that the masters know of the original.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub async fn discard(&self, refusal: &Error) -> Result<()> {
        match refusal {
            Error::WrongIdentity { reason, stale: true, .. } => {
                self.write_note(DISCARDED, reason).await
            }
            _ => Ok(()),
        }
    }

    /// As [`Directory::write_note`]. The caller holds `write_lock`.
    async fn write_locked<T: Serialize>(&self, name: &'static str, note: &T) -> Result<()> {
        let env = self.env.clone();
        let path = self.path.clone();
        let bytes = frame::encode(note);
        let written = self.env.blocking(move || write(&env, &path, name, &bytes));
        let action = format!("write '{name}' in");
        written.await.map_err(|error| failed(&action, &self.path, &error))
    }
}

#[doc(hidden)]
impl Directory {
    /// As [`Directory::open`], for this kind of directory.
    pub async fn open_with(
        env: &Env,
        path: &Path,
        node: &str,
        kind: DirectoryKind,
    ) -> Result<Directory> {
        let env = &hold_directory(env, path).await?;
        let deadline = env.instant() + LOCK_TIMEOUT;
        let ((env, lock, identity), reserve) = loop {
            let task_env = env.clone();
            let place = path.to_owned();
            let name = node.to_owned();
            let opened = env.blocking(move || {
                let opened = open(&task_env, &place, &name, kind)?;
                Ok((opened, reserve_space(&task_env, &place, kind)))
            });
            match opened.await {
                // The last process may be about to release it.
                Err(Error::DirectoryInUse { .. }) if env.instant() < deadline => {
                    env.sleep(LOCK_RETRY).await;
                }
                opened => break opened?,
            }
        };

        env.spill_into(path);
        Ok(Directory {
            env,
            path: path.to_owned(),
            kind,
            identity: Arc::new(Mutex::new(identity)),
            lock: Arc::new(Mutex::new(Some(lock))),
            write_lock: Arc::default(),
            reserve_due: Arc::new(AtomicU64::new(reserve.due(0))),
        })
    }

    /// Whether this is an embedded database, whose master and only worker share the directory.
    pub fn is_embedded(&self) -> bool {
        self.kind == DirectoryKind::Embedded
    }

    /// Lets the reserve follow the data, now that the log has written `logged_bytes` since the
    /// start, and renews one that a start has used. Most calls do nothing.
    pub async fn grow_reserve(&self, logged_bytes: u64) {
        if logged_bytes >= self.reserve_due.load(Ordering::Relaxed) {
            self.grow_reserve_now(logged_bytes).await;
        }
    }

    /// As [`Directory::grow_reserve`], after a page file was added.
    pub async fn grow_reserve_now(&self, logged_bytes: u64) {
        if self.reserve_due.load(Ordering::Relaxed) == Reserve::Complete.due(logged_bytes) {
            return;
        }
        let env = self.env.clone();
        let path = self.path.clone();
        let kind = self.kind;
        let reserve = self.env.blocking(move || reserve_space(&env, &path, kind)).await;
        self.reserve_due.store(reserve.due(logged_bytes), Ordering::Relaxed);
    }

    /// Measures the files of the log and the page files.
    pub async fn data_bytes(&self) -> u64 {
        let (disk, path) = (self.env.disk().clone(), self.path.clone());
        self.env.blocking(move || data_bytes(&*disk, &path)).await
    }

    /// Whether its data are encrypted.
    pub fn is_encrypted(&self) -> bool {
        self.env.disk().keyring().is_some()
    }

    /// Whether a rotation has added a data key that not all data have yet.
    ///
    /// # Errors
    ///
    /// The file of the keys is lost or damaged, so the directory would not open again.
    pub async fn is_rotating(&self) -> Result<bool, StorageError> {
        let Some(keyring) = self.env.disk().keyring().cloned() else { return Ok(false) };
        let (disk, path) = (self.env.disk().clone(), self.path.clone());
        Ok(!self.env.blocking(move || DataKeys::of(&*disk, &path).is_settled(&keyring)).await?)
    }

    /// Reads the note `name` of the directory.
    pub async fn read_note<T>(&self, name: &'static str) -> Result<Option<T>>
    where
        T: DeserializeOwned + Send + 'static,
    {
        let disk = self.env.disk().clone();
        let path = self.path.clone();
        Ok(self.env.blocking(move || read(&*disk, &path, name)).await?)
    }

    /// Writes the note `name` durably, in place of the last one.
    pub async fn write_note<T: Serialize>(&self, name: &'static str, note: &T) -> Result<()> {
        let _write_guard = self.write_lock.lock().await;
        self.write_locked(name, note).await
    }

    /// Removes the note `name` durably.
    pub async fn remove_note(&self, name: &'static str) -> Result<()> {
        let disk = self.env.disk().clone();
        let path = self.path.clone();
        let remove = move || disk.remove(&path.join(name)).and_then(|()| disk.sync_dir(&path));
        let removed = self.env.blocking(remove).await;
        removed.map_err(|error| failed(&format!("remove '{name}' in"), &self.path, &error))
    }
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").field("path", &self.path).finish_non_exhaustive()
    }
}

type Opened = (Env, Box<dyn Send + Sync>, Identity);

/// The directory, and which process has it open, if that is known.
fn named_with_owner(path: &Path, refusal: &io::Error) -> String {
    match refusal.to_string().parse::<u32>() {
        Ok(process) if process == std::process::id() => {
            format!("{} (open in this process)", path.display())
        }
        Ok(process) => format!("{} (open in process {process})", path.display()),
        Err(_) => path.display().to_string(),
    }
}

/// Creates a directory if necessary, and returns an environment that holds it.
pub async fn hold_directory(env: &Env, path: &Path) -> Result<Env> {
    let task_env = env.clone();
    let path = path.to_owned();
    let hold = move || {
        task_env.disk().create_dir_all(&path).map_err(|error| failed("create", &path, &error))?;
        task_env.holding(&path).map_err(|error| failed("open", &path, &error))
    };
    env.blocking(hold).await
}

/// Locks the directory, checks that `node` may use it, and counts this start if that is needed.
fn open(env: &Env, path: &Path, node: &str, kind: DirectoryKind) -> Result<Opened> {
    if let Some(name) = foreign_name(&**env.disk(), path) {
        let reason = format!(
            "it has '{name}', which PSDB has not written and would overwrite; move that away, or \
             choose another directory"
        );
        return Err(unusable(path, reason));
    }

    // Locking writes a file.
    keyring_of(env, path)?;
    let lock = env.disk().lock(&path.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::DirectoryInUse { path: named_with_owner(path, &error) },
        _ => failed("lock", path, &error),
    })?;

    let keys = DataKeys::of(&**env.disk(), path);
    let env = &env.with_keyring(keys.unlock_or_create(env.key(), has_data(env, path))?);
    let disk = env.disk();

    // Nothing is changed in a directory that this build or this node must not use.
    check_formats(&**disk, path)?;
    check_not_discarded(env, path)?;

    let known: Option<Identity> = read(&**disk, path, IDENTITY)?;
    let mut identity = match known {
        Some(identity) if identity.node == node => identity,
        Some(identity) => {
            let reason = match (identity.node.as_str(), node) {
                (Address::EMBEDDED, _) => format!("it is an embedded database, not node '{node}'"),
                (owner, Address::EMBEDDED) => {
                    format!(
                        "it belongs to node '{owner}' of a cluster, and is no embedded database"
                    )
                }
                (owner, _) => format!("it belongs to node '{owner}', not to '{node}'"),
            };
            return Err(unusable(path, reason));
        }
        None => Identity {
            node: node.to_owned(),
            directory: env.random_u64(),
            incarnation: 0,
            cluster: None,
        },
    };

    if kind == DirectoryKind::Embedded && identity.cluster.is_some() {
        if is_exhausted(&**disk, path) {
            make_room(&**disk, path).map_err(|error| failed("make room in", path, &error))?;
        }
        return Ok((env.clone(), lock, identity));
    }
    identity.incarnation += 1;
    write_identity(env, path, &identity)
        .map_err(|error| failed("write the identity of", path, &error))?;
    Ok((env.clone(), lock, identity))
}

/// Checks the key of `env` for a directory, and changes nothing. See [`DataKeys::unlock`].
pub fn keyring_of(env: &Env, path: &Path) -> Result<Option<Arc<Keyring>>, StorageError> {
    DataKeys::of(&**env.disk(), path).unlock(env.key(), has_data(env, path))
}

/// One part is enough, since a damaged directory may have lost the others.
fn has_data(env: &Env, path: &Path) -> bool {
    [IDENTITY, LOG, PAGE_FILES].iter().any(|part| env.disk().exists(&path.join(part)))
}

/// Locks a directory that a node has used, without counting a start. Returns an environment that
/// holds it, and the lock.
///
/// # Errors
///
/// [`StorageError::NotDataDirectory`], [`StorageError::InUse`], [`StorageError::NewerFormat`],
/// [`StorageError::WrongKey`], [`StorageError::Io`].
pub fn lock_existing(env: &Env, path: &Path) -> Result<(Env, Box<dyn Send + Sync>), StorageError> {
    let env = env.holding(path).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => StorageError::NotDataDirectory { path: path.to_owned() },
        _ => StorageError::io("open", path, error),
    })?;
    let disk = &**env.disk();

    // Locking writes a file, which must not happen among the user's own files.
    if !has_data(&env, path) {
        return Err(StorageError::NotDataDirectory { path: path.to_owned() });
    }
    keyring_of(&env, path)?;

    let lock = disk.lock(&path.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => StorageError::InUse { path: path.to_owned() },
        _ => StorageError::io("lock", path, error),
    })?;
    let env = env.with_keyring(keyring_of(&env, path)?);
    check_formats(&**env.disk(), path)?;
    Ok((env, lock))
}

/// Reads the note `name` of a directory that the caller has locked.
pub fn read_note<T>(env: &Env, path: &Path, name: &str) -> Result<Option<T>>
where
    T: DeserializeOwned,
{
    Ok(read(&**env.disk(), path, name)?)
}

/// Writes the note `name` durably into a directory that the caller has locked.
pub fn write_note(env: &Env, path: &Path, name: &str, note: &impl Serialize) -> Result<()> {
    let written = write(env, path, name, &frame::encode(note));
    written.map_err(|error| failed(&format!("write '{name}' in"), path, &error))
}

/// Refuses a directory that was recognized as an outdated copy.
pub fn check_not_discarded(env: &Env, path: &Path) -> Result<()> {
    let Some(reason) = read_note(env, path, DISCARDED)? else { return Ok(()) };
    Err(Error::WrongIdentity { path: path.display().to_string(), reason, stale: true })
}

/// Writes the identity with its new incarnation. On a full disk it first makes room for that, and
/// for the first records of the log.
fn write_identity(env: &Env, path: &Path, identity: &Identity) -> io::Result<()> {
    let disk = &**env.disk();
    let bytes = frame::encode(identity);
    if !is_exhausted(disk, path) {
        match write(env, path, IDENTITY, &bytes) {
            Err(error) if is_full(&error) => {}
            written => return written,
        }
    }
    make_room(disk, path)?;
    write(env, path, IDENTITY, &bytes)
}

/// Frees the reserved space, and what interrupted writes have left.
fn make_room(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    tracing::warn!(target: LOG_TARGET,
        path = %path.display(),
        "the disk is full: the space reserved for a start is used, if any is left; make room on \
         the disk"
    );
    for folder in [path.join(PAGE_FILES), path.join(LOG)] {
        // An earlier owner may still write there.
        if let Ok(_lock) = disk.lock(&folder.join(LOCK)) {
            super::cut_leftovers(disk, &folder, RESERVE_STEP_BYTES);
        }
    }
    let reserve = path.join(START_RESERVE);
    if disk.exists(&reserve) { disk.remove(&reserve) } else { Ok(()) }
}

/// Whether a start needs the reserved space.
fn is_exhausted(disk: &dyn Disk, path: &Path) -> bool {
    disk.space(path).is_ok_and(|space| space.free_bytes < RESERVE_STEP_BYTES)
}

/// Reserves some space, so that the directory can be opened and documents can be deleted after the
/// disk has become full. Reserves nothing on a disk that has little space left, since it is needed
/// for other things then.
fn reserve_space(env: &Env, path: &Path, kind: DirectoryKind) -> Reserve {
    let disk = &**env.disk();
    let reserve = path.join(START_RESERVE);
    let is_endless = disk.space(path).is_ok_and(|space| space.total_bytes == u64::MAX);
    let present = file_bytes(disk, &reserve);
    if is_endless || present >= START_RESERVE_BYTES {
        return Reserve::Complete;
    }

    let wanted = match kind {
        DirectoryKind::Node => START_RESERVE_BYTES,
        DirectoryKind::Embedded => {
            let names = disk.list(&path.join(PAGE_FILES)).unwrap_or_default();
            let files = names.iter().filter(|name| *name != LOCK).count() as u64;
            let bytes = (data_bytes(disk, path) / 4).max(files * RESERVE_BYTES_PER_FILE);
            (bytes - bytes % RESERVE_STEP_BYTES).clamp(RESERVE_STEP_BYTES, START_RESERVE_BYTES)
        }
    };
    if present < wanted {
        if is_scarce(disk, path, wanted) {
            return Reserve::Missing;
        }
        // Not synced: a power loss may leave a shorter file, which does no other harm.
        let mode = if present == 0 { OpenMode::Create } else { OpenMode::Write };
        let filled =
            disk.open(&reserve, mode).and_then(|file| file.fill_with_zeros(present, wanted));
        if let Err(error) = filled {
            tracing::debug!(target: LOG_TARGET,
                path = %reserve.display(),
                %error,
                "could not reserve space for a start on a full disk"
            );
            return Reserve::Missing;
        }
    }
    if wanted == START_RESERVE_BYTES { Reserve::Complete } else { Reserve::Growing }
}

/// The size of the log and the page files, as far as it can be found out.
fn data_bytes(disk: &dyn Disk, path: &Path) -> u64 {
    let folder_bytes = |folder: &PathBuf| {
        let names = disk.list(folder).unwrap_or_default();
        names.iter().map(|name| file_bytes(disk, &folder.join(name))).sum::<u64>()
    };
    [path.join(LOG), path.join(PAGE_FILES)].iter().map(folder_bytes).sum()
}

/// The size of a file; 0 if it cannot be found out.
fn file_bytes(disk: &dyn Disk, path: &Path) -> u64 {
    disk.open(path, OpenMode::Read).and_then(|file| file.len()).unwrap_or(0)
}

/// Refuses a directory in which a file has a format that only newer builds read. Called before
/// anything in the directory is changed.
///
/// Files that cannot be read are ignored here. The code that opens them decides whether it can go
/// on without them.
fn check_formats(disk: &dyn Disk, path: &Path) -> Result<(), StorageError> {
    let groups = path.join(PAGE_FILES);
    let log = path.join(LOG);
    let names = |folder| disk.list(folder).unwrap_or_default().into_iter();

    let page_files = names(&groups).filter(|name| name.strip_suffix(".psdb").is_some());
    let page_files = page_files.map(|name| Store::check_version(disk, &groups.join(name)));
    // The version of a frame is checked before its content is decoded. Other files are not frames.
    let notes = names(path).filter(|name| name != START_RESERVE);
    let notes = notes.map(|name| read::<()>(disk, path, &name).map(drop));

    for checked in notes.chain(page_files).chain([Wal::check_version(disk, &log)]) {
        if let Err(StorageError::NewerFormat { .. } | StorageError::WrongKey { .. }) = checked {
            return checked;
        }
    }
    Ok(())
}

/// Reads a framed file of the directory. `None` if there is no such file.
fn read<T: DeserializeOwned>(
    disk: &dyn Disk,
    path: &Path,
    name: &str,
) -> Result<Option<T>, StorageError> {
    let path = path.join(name);
    let Some(stored) = small_file::read(disk, &path)? else { return Ok(None) };
    let bytes = encrypted_frame::decrypt(keyring_for(disk, name), name.as_bytes(), stored);
    let bytes = bytes.ok_or_else(|| StorageError::corrupt(&path, 0, "it cannot be decrypted"))?;
    frame::decode(&bytes).map(Some).map_err(|error| StorageError::frame(&path, 0, &error))
}

/// Replaces a framed file of the directory.
fn write(env: &Env, path: &Path, name: &str, bytes: &Bytes) -> io::Result<()> {
    let disk = &**env.disk();
    let stored = encrypted_frame::encrypt(keyring_for(disk, name), name.as_bytes(), bytes.clone());
    small_file::replace(disk, path, name, &stored)
}

/// The identity stays plain, because it is read before a directory is opened.
fn keyring_for<'a>(disk: &'a dyn Disk, name: &str) -> Option<&'a Keyring> {
    disk.keyring().filter(|_| name != IDENTITY).map(AsRef::as_ref)
}

fn unusable(path: &Path, reason: String) -> Error {
    Error::WrongIdentity { path: path.display().to_string(), reason, stale: false }
}

fn failed(action: &str, path: &Path, error: &io::Error) -> Error {
    Error::Storage { reason: format!("could not {action} {}: {error}", path.display()) }
}

#[cfg(test)]
mod tests {
    //! Proves that a master and a worker can share a directory.

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn a_master_and_a_worker_may_join_at_once() {
        let place = tempfile::tempdir().unwrap();
        for round in 0..100 {
            let path = place.path().join(round.to_string());
            let directory = Directory::open(&Env::real(), &path, "node-1").await.unwrap();
            let joining = [directory.clone(), directory.clone()]
                .map(|directory| tokio::spawn(async move { directory.join(7).await }));
            for joined in joining {
                joined.await.unwrap().unwrap();
            }
            assert_eq!(directory.identity().cluster, Some(7));
        }
    }
}
