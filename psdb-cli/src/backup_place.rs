//! Finds the directory of backups that a command names: a path, or a URL of S3.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use psdb::EncryptionKey;
use psdb::env::Env;
use psdb::internal::backup::is_s3_url;
use psdb::internal::env::Disk;
use psdb::internal::storage::DataKeys;

use crate::failure::Failure;
use crate::settings::keys::KeySource;

/// A directory of backups, for one command.
pub(crate) struct BackupPlace<'a> {
    /// As the user has written it.
    name: &'a str,
    pub(crate) path: PathBuf,
    pub(crate) disk: Arc<dyn Disk>,
    pub(crate) is_encrypted: bool,
}

impl<'a> BackupPlace<'a> {
    /// Finds a directory that may not exist yet. A bucket has to answer.
    pub(crate) async fn find(name: &'a str) -> Result<BackupPlace<'a>, Failure> {
        let is_s3 = is_s3_url(Path::new(name));
        let path = if is_s3 { name.into() } else { absolute(name)? };
        let disk = psdb::backup_disk(&path)?;

        let (its_disk, its_path) = (disk.clone(), path.clone());
        let look = move || {
            // S3 says why it refuses a list, but not why it refuses to look for one object.
            if is_s3 {
                its_disk.list(&its_path)?;
            }
            Ok(DataKeys::of(&*its_disk, &its_path).exist())
        };
        let is_encrypted = Env::real().blocking(look).await;
        let is_encrypted = is_encrypted.map_err(|error| Failure::file("read", name, error))?;
        Ok(BackupPlace { name, path, disk, is_encrypted })
    }

    /// As [`BackupPlace::find`], for a directory that has to be there.
    pub(crate) async fn existing(name: &'a str) -> Result<BackupPlace<'a>, Failure> {
        if !is_s3_url(Path::new(name)) {
            fs::read_dir(name).map_err(|error| Failure::file("read", name, error))?;
        }
        BackupPlace::find(name).await
    }

    /// Returns its key, and asks for it if it needs one and none is given.
    pub(crate) async fn key(&self, source: &KeySource) -> Result<Option<EncryptionKey>, Failure> {
        source.key_for(Path::new(self.name), self.is_encrypted).await
    }
}

/// The path from the root, so that it does not depend on the directory of this process.
pub(crate) fn absolute(directory: &str) -> Result<PathBuf, Failure> {
    std::path::absolute(directory).map_err(|error| Failure::file("find", directory, error))
}
