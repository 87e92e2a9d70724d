//! Removes old backups of a directory, and the files that only they use.
//!
//! ```text
//! 1. lock the directory, so that no backup begins to use a file
//! 2. choose the backups, and read all files of the newest one
//! 3. remove their manifests, durably; one that a restore has locked stays
//! 4. remove the files with documents that no manifest names
//! ```
//! Invariants:
//! 1. After a crash at any step, each manifest that exists has all its files. The next call frees
//!    the rest.
//! 2. The newest backup stays, and so does the newest one that is not partial.
//! 3. The files of an interrupted backup stay, because the next one continues with them.

use std::io;
use std::path::Path;
use std::time::Duration;

use super::directory::{
    check_files, documents_of, lock, manifest_name, numbers, read, read_manifest, refuse,
};
use super::manifest::SavedBackup;
use super::record::{is_own_file, storage_error};
use crate::env::{Disk, OpenMode, Sharing};
use crate::sorted::{Sort as _, SortedSet};
use crate::types::{Error, Result, Timestamp};

/// Which backups stay. A backup stays if one of the two keeps it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Retention {
    /// How many of the newest ones.
    pub(crate) count: Option<u64>,
    /// Up to which age.
    pub(crate) age: Option<Duration>,
}

/// What pruning has done to a directory. The numbers of backups are in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PrunedBackups {
    /// The backups that were removed.
    pub removed: Vec<u64>,
    /// The backups that the directory still has.
    pub kept: Vec<u64>,
    /// Those of them that were kept only because they are being restored or verified.
    pub in_use: Vec<u64>,
    /// The size of all removed files, in bytes.
    pub freed_bytes: u64,
}

impl Retention {
    fn check(self) -> Result<()> {
        let reason = match self {
            Retention { count: None, age: None } => "pruning needs a number to keep, or an age",
            Retention { count: Some(0), .. } => "the newest backup always stays; keep at least 1",
            _ => return Ok(()),
        };
        Err(Error::InvalidRequest { reason: reason.into() })
    }

    /// Whether a backup that began at this time is too old to stay for its age.
    fn has_expired(self, began_at: Timestamp, now: Timestamp) -> bool {
        self.age.is_none_or(|age| Duration::from_millis(now.0.saturating_sub(began_at.0)) > age)
    }
}

/// Removes the backups that `retention` does not keep at the time `now`.
///
/// # Errors
///
/// [`Error::InvalidRequest`], [`Error::DirectoryInUse`], [`Error::Corrupt`] and
/// [`Error::NewerFormat`] before anything is removed; [`Error::Storage`].
pub(crate) fn prune(
    disk: &dyn Disk,
    path: &Path,
    retention: Retention,
    now: Timestamp,
) -> Result<PrunedBackups> {
    retention.check()?;
    // A directory without backups gets no lock file.
    read(disk, path, None)?;
    let _lock = lock(disk, path)?;
    let newest = read(disk, path, None)?.manifest;
    let names = disk.list(path).map_err(|error| storage_error("read", path, &error))?;
    let backups = choose(disk, path, &names, retention, now)?;
    if backups.iter().any(|(_, stays)| !stays) {
        // Otherwise the only backups that can be restored might be removed.
        check_files(disk, path, &newest)?;
    }

    // The newest backup is not durable yet if its process was killed before its last sync.
    let sync = || disk.sync_dir(path).map_err(|error| storage_error("write to", path, &error));
    sync()?;
    let mut pruned = PrunedBackups::default();
    for (number, stays) in backups {
        if stays {
            pruned.kept.push(number);
        } else if let Some(bytes) = remove_unless_read(disk, &path.join(manifest_name(number)))? {
            pruned.removed.push(number);
            pruned.freed_bytes += bytes;
        } else {
            pruned.kept.push(number);
            pruned.in_use.push(number);
        }
    }
    sync()?;

    let mut used = SortedSet::new();
    for number in &pruned.kept {
        let blocks = read_manifest(disk, path, *number)?.manifest.blocks;
        used.extend(blocks.iter().map(|block| (block.backup, block.shard)));
    }
    for name in &names {
        let file = path.join(name);
        if documents_of(name).is_some_and(|it| it.0 <= newest.number && !used.contains(&it))
            && is_own_file(disk, &file)?
        {
            pruned.freed_bytes += remove(disk, &file)?;
        }
    }
    sync()?;
    Ok(pruned)
}

/// The numbers of all backups among `names`, ascending, each with whether it stays.
fn choose(
    disk: &dyn Disk,
    path: &Path,
    names: &[String],
    retention: Retention,
    now: Timestamp,
) -> Result<Vec<(u64, bool)>> {
    let mut backups: Vec<(u64, bool)> = numbers(names).map(|number| (number, true)).collect();
    backups.sort_small();

    let mut has_users = false;
    let mut has_expired = false;
    for (newer, (number, stays)) in (0..).zip(backups.iter_mut().rev()) {
        let is_counted = newer < retention.count.unwrap_or(1);
        let name = manifest_name(*number);
        *stays = match read_manifest(disk, path, *number) {
            Ok(SavedBackup { manifest, is_partial, .. }) => {
                let is_last_with_users = !is_partial && !has_users;
                has_users |= !is_partial;
                has_expired = retention.has_expired(manifest.began_at, now);
                is_counted || !has_expired || is_last_with_users
            }
            // A damaged backup is at least as old as the one after it.
            Err(Error::Corrupt { .. })
                if !is_counted && has_expired && is_own_file(disk, &path.join(&name))? =>
            {
                false
            }
            Err(Error::Corrupt { .. }) => {
                let reason = format!("{name} is damaged, and may need any file; delete it first");
                return refuse(path, &reason);
            }
            Err(error) => return Err(error),
        };
    }
    Ok(backups)
}

/// As [`remove`]; `None` if a restore has locked the file.
fn remove_unless_read(disk: &dyn Disk, manifest: &Path) -> Result<Option<u64>> {
    match disk.lock_existing(manifest, Sharing::Exclusive) {
        Ok(_held) => remove(disk, manifest).map(Some),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(storage_error("lock", manifest, &error)),
    }
}

/// Removes a file, and returns its size in bytes.
fn remove(disk: &dyn Disk, path: &Path) -> Result<u64> {
    let bytes = disk.open(path, OpenMode::Read).and_then(|file| file.len());
    let removed = bytes.and_then(|bytes| disk.remove(path).map(|()| bytes));
    removed.map_err(|error| storage_error("remove", path, &error))
}
