//! Chooses the disk of a directory of backups by its name: this machine, or a bucket of S3.

use std::path::Path;
use std::sync::Arc;

use psdb_core::Result;
use psdb_core::internal::backup::is_s3_url;
use psdb_core::internal::env::{Disk, RealDisk};

/// Returns the disk of a directory of backups, which is a path or `s3://BUCKET/PREFIX`.
///
/// Pass it to `on_disk` of one backup, restore, verification or pruning. Use a new one for the
/// next: after a request to S3 has failed permanently, all calls of its disk fail.
///
/// S3 needs the feature `s3`. The endpoint, the region and the credentials come from
/// `AWS_ENDPOINT_URL`, `AWS_REGION`, `AWS_ACCESS_KEY_ID` and the other variables of
/// `docs/backup.md`. This call sends no request.
///
/// # Errors
///
/// [`crate::Error::InvalidRequest`] when the URL or a variable is not valid, there are no
/// credentials, or the feature is off.
///
/// # Examples
///
/// ```no_run
/// # async fn example(client: psdb::Client) -> Result<(), psdb::Error> {
/// let url = "s3://backups/films";
/// let saved = client.backup_to(url).on_disk(psdb::backup_disk(url)?).await?;
/// let verified = psdb::Cluster::verify_backup(url).on_disk(psdb::backup_disk(url)?).await?;
/// assert_eq!(verified.number, saved.number);
/// # Ok(())
/// # }
/// ```
pub fn backup_disk(directory: impl AsRef<Path>) -> Result<Arc<dyn Disk>> {
    let directory = directory.as_ref();
    if !is_s3_url(directory) {
        return Ok(Arc::new(RealDisk::new()));
    }

    #[cfg(feature = "s3")]
    let disk = crate::s3::open(directory, &|name| std::env::var(name).ok());
    #[cfg(not(feature = "s3"))]
    let disk = Err("backups on S3 need the feature 's3' of the crate psdb".to_owned());
    disk.map_err(|reason| psdb_core::Error::InvalidRequest { reason })
}
