//! Finds, opens and checks the files of a backup's directory.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::documents::{DocumentFile, check_file};
use super::manifest::{Manifest, SavedBackup, SavedBlock};
use super::record::{corrupt, is_own_file, storage_error};
use crate::env::encryption::with_keyring;
use crate::env::{Disk, EncryptionKey, Env, OpenMode, Sharing};
use crate::sorted::{Sort as _, SortedMap, SortedSet};
use crate::storage::DataKeys;
use crate::types::{Error, PlantedBug, Result, ShardId, is_planted};

const LOCK: &str = "lock";
/// Has the number of the last backup that has written no documents, as text.
const LAST_EMPTY: &str = "backup-last-empty.psdb";
const LAST_EMPTY_DIGITS: usize = 20;
/// A file with fewer unused bytes than this is always used again.
const TOLERATED_UNUSED_BYTES: u64 = 1 << 20;

/// How the URLs of storage begin that PSDB cannot write to.
const OTHER_SCHEMES: [&str; 10] =
    ["gs:", "gcs:", "az:", "azure:", "abfs:", "abfss:", "r2:", "http:", "https:", "sftp:"];

/// A lock on a file. Dropping it releases the lock.
type Held = Box<dyn Send + Sync>;

/// The directory, while a backup is written to it. Only one process at a time can do that.
pub(crate) struct BackupDirectory {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    /// The number of the backup that is written.
    number: u64,
    /// What the last backup offers. Its files with documents are not checked yet.
    previous: Reusable,
    _lock: Held,
}

/// What a backup can use of the earlier ones.
#[derive(Default)]
pub(crate) struct Reusable {
    /// Blocks of the last backup whose manifest can be read.
    pub(crate) blocks: Vec<SavedBlock>,
    /// The files that are missing or damaged.
    pub(crate) damaged: Vec<PathBuf>,
}

impl BackupDirectory {
    /// Opens or creates the directory for the next backup of a cluster.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] when it has only other files, or backups of another cluster,
    /// [`Error::DirectoryInUse`], [`Error::NewerFormat`], [`Error::WrongKey`], [`Error::Storage`].
    pub(crate) fn open(
        disk: &Arc<dyn Disk>,
        path: &Path,
        cluster: u64,
        key: Option<&EncryptionKey>,
    ) -> Result<BackupDirectory> {
        let failed = |error: io::Error| storage_error("write to", path, &error);
        if has_other_scheme(path) && disk.list(path).is_err() {
            let advice = "it looks like a URL; name a directory, or s3://BUCKET/PATH with the \
                          address of the storage in AWS_ENDPOINT_URL";
            return refuse(path, advice);
        }
        disk.create_dir_all(path).map_err(failed)?;
        let names = disk.list(path).map_err(failed)?;
        let is_new = numbers(&names).next().is_none();
        if let Some(foreign) = names.iter().find(|name| is_new && !is_known(name)) {
            return refuse(path, &format!("it has other files, such as {foreign}; name a new one"));
        }

        // Locking writes a file.
        unlock(disk, path, key)?;
        let lock = lock(&**disk, path)?;

        // Another backup may have been completed before the lock was taken.
        let names = disk.list(path).map_err(failed)?;
        let keys = DataKeys::of(&**disk, path);
        // Keys without data may be the only copy of those of another directory.
        let is_used = keys.exist() || names.iter().any(|name| has_data(name));
        let keyring = keys.unlock_or_create(key, is_used)?;
        if let Some((key, keyring)) = key.zip(keyring.as_ref()) {
            keys.repair()?;
            keys.adopt(key, keyring)?;
        }
        let disk = with_keyring(disk, keyring.filter(|_| !is_planted(PlantedBug::PlainBackup)));

        let mut earlier: Vec<u64> = numbers(&names).collect();
        earlier.sort_small();
        let number = next_number(&*disk, path, &names)?;

        let mut previous = Reusable::default();
        for number in earlier.into_iter().rev() {
            match read_manifest(&*disk, path, number) {
                Ok(SavedBackup { manifest, .. }) if manifest.cluster == cluster => {
                    previous.blocks = manifest.blocks;
                    break;
                }
                Ok(_) => return refuse(path, "it has backups of another cluster; name a new one"),
                Err(error @ Error::Corrupt { .. }) => {
                    previous.note_damage(path.join(manifest_name(number)), &error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(BackupDirectory { disk, path: path.to_owned(), number, previous, _lock: lock })
    }

    /// The number of the backup that is written.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Reads the files of the last backup, and takes the blocks of those that have no damage.
    ///
    /// One damaged block excludes its whole file, because [`check_files`] reads all of it. A file
    /// that is mostly unused is left out too. Otherwise pruning could never free it.
    pub(crate) async fn take_reusable(&mut self, env: &Env) -> Reusable {
        let mut reusable = std::mem::take(&mut self.previous);
        for (path, blocks) in by_file(&self.path, std::mem::take(&mut reusable.blocks)) {
            let (disk, file) = (self.disk.clone(), path.clone());
            let check = move || check_file(&*disk, &file, &blocks).map(|bytes| (bytes, blocks));
            match env.blocking(check).await {
                Ok((bytes, blocks)) if is_mostly_unused(bytes, &blocks) => {}
                Ok((_, blocks)) => reusable.blocks.extend(blocks),
                Err(error) => reusable.note_damage(path, &error),
            }
        }
        // The new manifest has the blocks of a database in the order of their ids, too.
        reusable.blocks.sort_small_by(|one, other| one.last.cmp(&other.last));
        reusable
    }

    /// Opens the file for the documents of one shard. Also returns the blocks that it has.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub(crate) fn documents(&self, shard: ShardId) -> Result<(DocumentFile, Vec<SavedBlock>)> {
        let path = self.path.join(documents_name(self.number, shard));
        DocumentFile::open(self.disk.clone(), path, self.number, shard)
    }

    /// Writes the manifest. From then on the backup is complete.
    ///
    /// # Errors
    ///
    /// [`Error::Storage`].
    pub(crate) fn finish(&self, backup: &SavedBackup) -> Result<()> {
        let path = self.path.join(manifest_name(self.number));
        let unfinished = self.path.join(unfinished_name(self.number));
        let write = || {
            // Otherwise nothing would show that this manifest is lost.
            let names = self.disk.list(&self.path)?;
            if self.number > 1 && last_with_documents(&names) < Some(self.number) {
                self.note_empty(&names)?;
            }
            let file = self.disk.open(&unfinished, OpenMode::Create)?;
            file.write_at(&backup.encode(&*self.disk, &path), 0)?;
            file.sync()?;
            // The names of the files with documents have to be durable first.
            self.disk.sync_dir(&self.path)?;
            self.disk.rename(&unfinished, &path)?;
            self.disk.sync_dir(&self.path)
        };
        write().map_err(|error| storage_error("write", &path, &error))
    }

    /// Notes that this backup has no file with documents, unless another file has that name.
    fn note_empty(&self, names: &[String]) -> io::Result<()> {
        if names.iter().any(|name| name == LAST_EMPTY)
            && last_empty(&*self.disk, &self.path)?.is_none()
        {
            return Ok(());
        }
        let file = self.disk.open(&self.path.join(LAST_EMPTY), OpenMode::Create)?;
        file.write_at(format!("{:0LAST_EMPTY_DIGITS$}", self.number).as_bytes(), 0)?;
        file.sync()
    }
}

impl Reusable {
    fn note_damage(&mut self, path: PathBuf, error: &Error) {
        tracing::warn!(%error, "a backup cannot use a file of an earlier one");
        self.damaged.push(path);
    }
}

/// Returns whether the name of a directory of backups is meant as a URL of S3. Some libraries for
/// paths turn its two slashes into one, and some files of variables keep quotes.
pub fn is_s3_url(directory: &Path) -> bool {
    let name = directory.to_string_lossy().to_ascii_lowercase();
    let name = name.trim_start_matches([' ', '\t', '"', '\'']);
    ["s3:/", "s3a:/", "s3n:/"].iter().any(|scheme| name.starts_with(scheme))
}

/// Whether a path was a URL of other storage. It may have been made absolute since.
fn has_other_scheme(path: &Path) -> bool {
    path.iter().any(|part| OTHER_SCHEMES.iter().any(|scheme| part.eq_ignore_ascii_case(scheme)))
}

/// Whether `blocks` are less than a quarter of a file.
fn is_mostly_unused(file_bytes: u64, blocks: &[SavedBlock]) -> bool {
    let used: u64 = blocks.iter().map(|block| block.totals.bytes).sum();
    used < file_bytes / 4 && file_bytes - used > TOLERATED_UNUSED_BYTES
}

/// Returns the disk through which a directory is read.
///
/// # Errors
///
/// [`Error::WrongKey`], [`Error::Corrupt`], [`Error::Storage`].
pub(crate) fn unlock(
    disk: &Arc<dyn Disk>,
    path: &Path,
    key: Option<&EncryptionKey>,
) -> Result<Arc<dyn Disk>> {
    let has_data = match disk.list(path) {
        Ok(names) => names.iter().any(|name| has_data(name)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => false,
        Err(error) => return Err(storage_error("read", path, &error)),
    };
    Ok(with_keyring(disk, DataKeys::of(&**disk, path).unlock(key, has_data)?))
}

/// Keeps other backups and pruning out of a directory.
pub(super) fn lock(disk: &dyn Disk, path: &Path) -> Result<Held> {
    disk.lock(&path.join(LOCK)).map_err(|error| match error.kind() {
        io::ErrorKind::WouldBlock => Error::DirectoryInUse { path: path.display().to_string() },
        _ => storage_error("write to", path, &error),
    })
}

/// Reads what a backup has, and keeps it from being pruned until the second result is dropped. It
/// writes nothing, so the directory can be read-only.
///
/// # Errors
///
/// As [`read`], and [`Error::InvalidRequest`] without a `number` if a backup was begun after the
/// newest complete one.
pub(crate) fn hold(
    disk: &dyn Disk,
    path: &Path,
    number: Option<u64>,
) -> Result<(SavedBackup, Option<Held>)> {
    let backup = read(disk, path, number)?;
    if number.is_none() {
        check_is_newest(disk, path, backup.manifest.number)?;
    }
    let number = backup.manifest.number;
    let file = path.join(manifest_name(number));
    // Where files cannot be locked, backups cannot be pruned either.
    let held = disk.lock_existing(&file, Sharing::Shared);
    let is_taken = held.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock);
    if is_taken || !disk.exists(&file) {
        // `exists` does not tell a missing file from a disk that has failed.
        disk.list(path).map_err(|error| storage_error("read", path, &error))?;
        return refuse(path, &format!("backup {number} is being pruned"));
    }
    Ok((backup, held.ok()))
}

/// Checks that the files with these blocks of backup `number` exist. It reads none of them.
///
/// # Errors
///
/// [`Error::Corrupt`], [`Error::Storage`].
pub(crate) fn check_present(
    disk: &dyn Disk,
    path: &Path,
    number: u64,
    blocks: Vec<SavedBlock>,
) -> Result<()> {
    let names = disk.list(path).map_err(|error| storage_error("read", path, &error))?;
    let present: SortedSet<PathBuf> = names.iter().map(|name| path.join(name)).collect();
    match by_file(path, blocks).keys().find(|file| !present.contains(*file)) {
        Some(file) => Err(with_older(corrupt(file, 0, "the file is missing"), &names, number)),
        None => Ok(()),
    }
}

/// Names the backup before `number` in the error about its damage.
fn with_older(mut error: Error, names: &[String], number: u64) -> Error {
    if let Error::Corrupt { reason, .. } = &mut error
        && let Some(older) = numbers(names).filter(|it| *it < number).max()
    {
        *reason = format!("{reason}; to take the older backup {older}, add number={older}");
    }
    error
}

/// Reads every byte of all files that a backup uses.
///
/// # Errors
///
/// [`Error::Corrupt`] with the first damaged place, [`Error::Storage`].
pub(crate) fn check_files(disk: &dyn Disk, path: &Path, manifest: &Manifest) -> Result<()> {
    let files = by_file(path, manifest.blocks.clone());
    files.iter().try_for_each(|(path, blocks)| check_file(disk, path, blocks).map(drop))
}

/// Reads what a backup of a directory has: the backup with this number, or the newest one.
///
/// # Errors
///
/// [`Error::InvalidRequest`] when there is none, [`Error::Corrupt`], [`Error::NewerFormat`],
/// [`Error::Storage`].
pub(super) fn read(disk: &dyn Disk, path: &Path, number: Option<u64>) -> Result<SavedBackup> {
    let names = disk.list(path).map_err(|error| storage_error("read", path, &error))?;
    let known: Vec<u64> = numbers(&names).collect();
    match number.or_else(|| known.iter().copied().max()) {
        Some(number) if known.contains(&number) => {
            read_manifest(disk, path, number).map_err(|error| with_older(error, &names, number))
        }
        Some(number) => {
            let known: Vec<String> = known.iter().map(u64::to_string).collect();
            let known = if known.is_empty() { "none".into() } else { known.join(", ") };
            refuse(path, &format!("it has no backup {number}; there are: {known}"))
        }
        None if names.iter().any(|name| name.starts_with("documents-")) => {
            refuse(path, "its backup was interrupted; run the backup again to complete it")
        }
        None => refuse(path, "it has no backup"),
    }
}

/// Refuses to pass over a backup that was begun after the one that was `found`.
fn check_is_newest(disk: &dyn Disk, path: &Path, found: u64) -> Result<()> {
    let names = disk.list(path).map_err(|error| storage_error("read", path, &error))?;
    let Some(begun) = last_begun(disk, path, &names)?.filter(|begun| *begun > found) else {
        return Ok(());
    };
    let reason = format!(
        "its newest backup {begun} is not complete, or has lost its file {}; to take the older \
         backup {found}, add number={found}",
        manifest_name(begun)
    );
    refuse(path, &reason)
}

/// The number of the next backup. It continues one that was interrupted, unless that would
/// overwrite a file that no backup is known to have written.
fn next_number(disk: &dyn Disk, path: &Path, names: &[String]) -> Result<u64> {
    let after_complete = numbers(names).max().map_or(1, |last| last.saturating_add(1));
    let first = after_complete.max(last_begun(disk, path, names)?.unwrap_or(0));
    'numbers: for number in first..u64::MAX {
        let is_written = |name: &&String| {
            **name == unfinished_name(number) || documents_of(name).is_some_and(|it| it.0 == number)
        };
        for name in names.iter().filter(is_written) {
            if !is_own_file(disk, &path.join(name))? {
                continue 'numbers;
            }
        }
        return Ok(number);
    }
    refuse(path, "it has no number left for a backup; name a new one")
}

/// The last backup that has left another file than its manifest.
fn last_begun(disk: &dyn Disk, path: &Path, names: &[String]) -> Result<Option<u64>> {
    let mut empty = None;
    if names.iter().any(|name| name == LAST_EMPTY) {
        let read = last_empty(disk, path);
        empty = read.map_err(|error| storage_error("read", &path.join(LAST_EMPTY), &error))?;
    }
    Ok(last_with_documents(names).max(empty))
}

fn last_with_documents(names: &[String]) -> Option<u64> {
    names.iter().filter_map(|name| Some(documents_of(name)?.0)).max()
}

/// The number in the file [`LAST_EMPTY`]: 0 if a crash has torn it, and `None` if it is the file of
/// another program.
fn last_empty(disk: &dyn Disk, path: &Path) -> io::Result<Option<u64>> {
    let file = disk.open(&path.join(LAST_EMPTY), OpenMode::Read)?;
    let length = file.len()?;
    if length > LAST_EMPTY_DIGITS as u64 {
        return Ok(None);
    }
    let mut digits = vec![0; length as usize];
    file.read_exact_at(&mut digits, 0)?;

    let is_own = digits.iter().all(|digit| digit.is_ascii_digit() || *digit == 0);
    let whole = str::from_utf8(&digits).ok().filter(|text| text.len() == LAST_EMPTY_DIGITS);
    Ok(is_own.then(|| whole.and_then(|text| text.parse().ok()).unwrap_or(0)))
}

/// The file that has a block.
pub(crate) fn path_of(directory: &Path, block: &SavedBlock) -> PathBuf {
    directory.join(documents_name(block.backup, block.shard))
}

/// Groups blocks by their files.
fn by_file(directory: &Path, blocks: Vec<SavedBlock>) -> SortedMap<PathBuf, Vec<SavedBlock>> {
    let mut files: SortedMap<PathBuf, Vec<SavedBlock>> = SortedMap::new();
    for block in blocks {
        files.entry(path_of(directory, &block)).or_default().push(block);
    }
    files
}

pub(super) fn read_manifest(disk: &dyn Disk, directory: &Path, number: u64) -> Result<SavedBackup> {
    let path = directory.join(manifest_name(number));
    let file = disk.open(&path, OpenMode::Read);
    let file = file.map_err(|error| storage_error("read", &path, &error))?;
    let backup = SavedBackup::read(disk, &*file, &path)?;
    if backup.manifest.number != number {
        return Err(corrupt(&path, 0, &format!("it is backup {}", backup.manifest.number)));
    }
    Ok(backup)
}

pub(super) fn refuse<T>(path: &Path, reason: &str) -> Result<T> {
    let reason = format!("{} cannot be used: {reason}", path.display());
    Err(Error::InvalidRequest { reason })
}

pub(super) fn manifest_name(number: u64) -> String {
    format!("backup-{number:06}.psdb")
}

/// The name of a manifest until it is complete.
fn unfinished_name(number: u64) -> String {
    format!("backup-{number:06}.part")
}

fn documents_name(number: u64, shard: ShardId) -> String {
    format!("documents-{number:06}-{:05}.psdb", shard.0)
}

/// The backup and the shard of a file with documents; `None` for any other name.
pub(super) fn documents_of(name: &str) -> Option<(u64, ShardId)> {
    let (number, shard) =
        name.strip_prefix("documents-")?.strip_suffix(".psdb")?.split_once('-')?;
    let (number, shard) = (number.parse().ok()?, ShardId(shard.parse().ok()?));
    (documents_name(number, shard) == name).then_some((number, shard))
}

/// The numbers of the complete backups among the names of files.
pub(super) fn numbers(names: &[String]) -> impl Iterator<Item = u64> {
    let number = |name: &String| {
        let number = name.strip_prefix("backup-")?.strip_suffix(".psdb")?.parse().ok()?;
        (manifest_name(number) == *name).then_some(number)
    };
    names.iter().filter_map(number)
}

/// Whether a backup's directory can have a file of this name.
fn is_known(name: &str) -> bool {
    has_data(name) || name == LOCK || DataKeys::is_own_file(name) || is_of_system(name)
}

/// Whether a file of this name is a part of a backup.
fn has_data(name: &str) -> bool {
    let number = name.strip_prefix("backup-").and_then(|rest| rest.split_once('.')?.0.parse().ok());
    let is_manifest = number
        .is_some_and(|number| name == manifest_name(number) || name == unfinished_name(number));
    is_manifest || name == LAST_EMPTY || documents_of(name).is_some()
}

/// Whether a file system or a file manager adds this name to a directory by itself. Some file
/// systems do not keep the letter case.
fn is_of_system(name: &str) -> bool {
    const NAMES: &[&str] = &[
        // Linux.
        "lost+found",
        ".directory",
        ".trash",
        // macOS.
        ".ds_store",
        ".localized",
        "icon\r",
        ".apdisk",
        ".appledouble",
        ".documentrevisions-v100",
        ".fseventsd",
        ".spotlight-v100",
        ".temporaryitems",
        ".trashes",
        ".volumeicon.icns",
        // Windows.
        "desktop.ini",
        "thumbs.db",
        "ehthumbs.db",
        "$recycle.bin",
        "system volume information",
    ];
    // macOS keeps the attributes of a file in `._NAME`. Linux has a `.Trash-UID` for each user.
    const PREFIXES: &[&str] = &["._", ".trash-"];

    let name = name.to_ascii_lowercase();
    NAMES.contains(&name.as_str()) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    //! Proves that files which a system adds by itself do not prevent a backup.

    use super::*;

    #[test]
    fn files_of_the_system_are_known_and_files_of_users_are_not() {
        for name in [
            ".DS_Store",
            "._backup-000001.psdb",
            "desktop.ini",
            "Thumbs.db",
            "lost+found",
            ".directory",
            ".Trash-1000",
            "$RECYCLE.BIN",
        ] {
            for name in [name.to_owned(), name.to_lowercase(), name.to_uppercase()] {
                assert!(is_known(&name), "{name}");
            }
        }
        for name in [
            "letter.txt",
            ".profile",
            "g1.psdb",
            "directory",
            "thumbs.db.txt",
            "backup-old.part",
            "documents-2024.psdb",
        ] {
            assert!(!is_known(name), "{name}");
        }
    }
}
