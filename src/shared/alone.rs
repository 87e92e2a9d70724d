//! A directory on a system without Unix sockets. One process owns it, and others are refused.

use std::path::Path;

use psdb_core::env::Env;
use psdb_core::{Client, Cluster, EncryptionKey, Result};

use super::OpenOptions;

#[derive(Clone)]
pub(super) struct Place(Cluster);

impl Place {
    pub(super) async fn open(
        path: &Path,
        key: Option<EncryptionKey>,
        options: OpenOptions,
    ) -> Result<(Client, Env, Place)> {
        let env = key.into_iter().fold(Env::real(), Env::with_key);
        let cluster = match options.cache_bytes {
            Some(bytes) => Cluster::open_with_cache(env.clone(), path, bytes).await?,
            None => Cluster::open_in(env.clone(), path).await?,
        };
        Ok((cluster.client().with_timeout(options.client.timeout), env, Place(cluster)))
    }

    #[allow(clippy::unused_self, reason = "it has the methods of `place`")]
    pub(super) fn is_owner(&self) -> bool {
        true
    }

    pub(super) async fn close(&self, _: &Client, _: &Env) -> Result<()> {
        self.0.close().await
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a second opening is refused until the first is closed.

    use psdb_core::Error;

    use super::*;

    #[tokio::test]
    async fn a_directory_has_one_user_at_a_time() {
        let directory = tempfile::tempdir().expect("a directory");
        let open = || Place::open(directory.path(), None, OpenOptions::default());
        let (client, env, place) = open().await.expect("opens");
        client.create_database("notes").await.expect("creates");
        assert!(place.is_owner() && matches!(open().await, Err(Error::DirectoryInUse { .. })));

        place.close(&client, &env).await.expect("closes");
        open().await.expect("opens").0.get_database("notes").await.expect("it is kept");
    }
}
