//! Snapshots: read-only transactions of any length.
//!
//! **See also:** `cluster_snapshot`, which makes the states of the shards one consistent snapshot.

use std::sync::Arc;

use bytes::Bytes;

use super::cluster_snapshot::{ClusterSnapshot, by_shard, timed_out};
use super::database::shard_of;
use super::route::map_cache::Route;
use super::scope::Scope;
use super::{Client, Database};
use crate::env::{Instant, Task};
use crate::protocol::shard_calls::{self, ShardCall as _};
use crate::sorted::SortedMap;
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Error, Result, validate_database_name};

/// A consistent snapshot of some databases, over all shards. Clones share it.
///
/// It never has a conflict, and writers do not wait for it. Its shards keep the old pages until it
/// is dropped. If a node that keeps them restarts, reads fail with [`Error::CursorExpired`].
#[derive(Clone)]
pub struct Snapshot(Arc<SnapshotCore>);

struct SnapshotCore {
    client: Client,
    routes: SortedMap<String, Arc<Route>>,
    cluster_snapshot: Arc<ClusterSnapshot>,
    _keeps_alive: Task<()>,
}

impl std::fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Snapshot").field(&self.0.routes.keys().collect::<Vec<_>>()).finish()
    }
}

impl Client {
    /// Takes a snapshot of these databases: a transaction that only reads, for as long as you need.
    ///
    /// It has every write that was acknowledged before this call.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let client = Cluster::memory().await?.client();
    /// let orders = client.create_database("orders").await?;
    /// let before = client.snapshot(["orders"]).await?;
    /// orders.insert_one(&json!({"item": "lamp"})).await?;
    /// assert_eq!(before.database("orders").count_all().await?.count, 0);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn snapshot(
        &self,
        databases: impl IntoIterator<Item = impl AsRef<str>>,
    ) -> Result<Snapshot> {
        let names = databases.into_iter().map(|name| name.as_ref().to_owned()).collect();
        self.snapshot_of(names).await
    }

    #[inline(never)]
    pub(super) fn snapshot_of(&self, names: Vec<String>) -> BoxFuture<'_, Result<Snapshot>> {
        Box::pin(async move {
            let (router, deadline) = (&self.router, self.router.deadline(self.timeout));
            self.scope.check_alone("taking a snapshot")?;
            if names.is_empty() {
                return Err(Error::InvalidRequest {
                    reason: "name the databases of the snapshot".into(),
                });
            }
            let mut gone = None;
            loop {
                let mut routes = SortedMap::new();
                for name in &names {
                    validate_database_name(name)?;
                    let route = router.fresh_route(name, deadline).await?;
                    if Some(route.info.id) == gone {
                        return Err(Error::DatabaseNotFound { name: name.clone() });
                    }
                    routes.insert(name.clone(), route);
                }

                let databases = by_shard(&mut routes.values().map(|route| &route.info));
                match ClusterSnapshot::shared(router, &databases, deadline).await {
                    Ok(cluster_snapshot) => {
                        let task = router.env().spawn(cluster_snapshot.keep_alive());
                        let client = self.in_scope(Scope::Plain);
                        return Ok(Snapshot(Arc::new(SnapshotCore {
                            client,
                            routes,
                            cluster_snapshot,
                            _keeps_alive: task,
                        })));
                    }
                    // Another database may have its name now.
                    Err(Error::DatabaseGone { database }) => {
                        gone = Some(database);
                        for name in &names {
                            router.forget(name);
                        }
                    }
                    Err(left) if left.is_resharded() => {
                        for name in &names {
                            router.forget(name);
                        }
                        // Another of the old shards has not answered in time.
                        if router.has_passed(deadline) {
                            return Err(timed_out(self.timeout));
                        }
                    }
                    Err(error) => return Err(error),
                }
            }
        })
    }
}

impl Snapshot {
    pub(crate) fn is_same(&self, other: &Snapshot) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// One of its databases. Writes to it are refused.
    pub fn database(&self, name: &str) -> Database {
        self.client().database(name)
    }

    /// A client whose [`Client::database`] returns the databases of this snapshot.
    pub fn client(&self) -> Client {
        self.0.client.in_scope(Scope::Snapshot(self.clone()))
    }

    pub(super) fn cluster_snapshot(&self) -> &ClusterSnapshot {
        &self.0.cluster_snapshot
    }

    pub(super) fn route(&self, name: &str) -> Result<&Route> {
        let reason = || format!("database '{name}' was not named when the snapshot was taken");
        let route = self.0.routes.get(name).map(|route| &**route);
        route.ok_or_else(|| Error::InvalidRequest { reason: reason() })
    }

    /// Reads a document of the database `name`.
    pub(super) async fn get(
        &self,
        name: &str,
        id: &DocumentId,
        deadline: Instant,
    ) -> Result<Option<Bytes>> {
        let route = self.route(name)?;
        let (shard, database) = (shard_of(route, id)?, route.info.id);
        let request = shard_calls::Get { database, id: id.clone() }.into();
        let answer = self.cluster_snapshot().ask(shard, request, None, deadline).await?;
        shard_calls::Get::response(shard, answer.response)
    }
}
