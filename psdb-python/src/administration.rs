//! `Administration`: the state of a cluster, and changes of its nodes.

use psdb::client::Problem;
use psdb::{Address, ShardId};
use pyo3::prelude::*;
use serde_json::json;

use crate::call::Call;
use crate::client::Client;
use crate::reply::data;

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Administration(Client);

#[pymethods]
impl Administration {
    #[new]
    fn new(client: &Client) -> Administration {
        Administration(client.clone())
    }

    fn status(&self, py: Python<'_>) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let status = client.status().await?;

            let masters = status.masters.iter().map(
                |it| json!({"name": it.name, "address": it.address.as_str(), "leads": it.leads}),
            );
            let workers = status.workers.iter().map(|it| {
                json!({
                    "name": it.name,
                    "address": it.address.as_str(),
                    "status": it.status.as_str(),
                    "draining": it.draining,
                    "zone": it.zone,
                    "shards": it.shards,
                    "leaders": it.leaders,
                    "documents": it.documents,
                    "bytes": it.bytes,
                })
            });

            // A shard knows its workers by their addresses, and the other methods take names.
            let name = |address: &Address| {
                let worker = status.workers.iter().find(|worker| worker.address == *address);
                worker.map_or(address.as_str(), |worker| &worker.name).to_owned()
            };
            let shards = status.shards.iter().map(|it| {
                json!({
                    "id": it.shard.0,
                    "leader": it.leader.as_ref().map(name),
                    "replicas": it.replicas.iter().map(name).collect::<Vec<_>>(),
                    "moving": it.moving.as_ref().map(|(from, to)| [name(from), name(to)]),
                    "documents": it.documents,
                    "bytes": it.bytes,
                })
            });

            let disks = status.disks.iter().map(|it| {
                json!({
                    "name": it.name,
                    "bytes": it.bytes,
                    "page_bytes": it.page_bytes,
                    "compressed_bytes": it.compressed_bytes,
                    "encrypted": it.is_encrypted,
                    "rotating": it.is_rotating,
                })
            });

            let said = |it: &Problem| {
                let kind = it.kind().as_str();
                json!({"kind": kind, "problem": it.to_string(), "advice": it.advice()})
            };
            Ok(data!({
                "healthy": status.is_healthy(),
                "problems": status.problems.iter().map(said).collect::<Vec<_>>(),
                "warnings": status.warnings.iter().map(said).collect::<Vec<_>>(),
                "masters": masters.collect::<Vec<_>>(),
                "workers": workers.collect::<Vec<_>>(),
                "shards": shards.collect::<Vec<_>>(),
                "disks": disks.collect::<Vec<_>>(),
                "backup_age": status.backup_age.map(|age| age.as_secs_f64()),
            }))
        })
    }

    fn compact(&self, py: Python<'_>) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let workers = client.compact().await?;
            Ok(data!(workers))
        })
    }

    fn grow_cluster(&self, py: Python<'_>, shards: u32) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.grow_cluster(shards).await?.into()))
    }

    fn add_master(&self, py: Python<'_>, name: String, address: String) -> PyResult<Call> {
        self.0.call(py, async move |it| Ok(it.add_master(&name, address.into()).await?.into()))
    }

    fn remove_master(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.remove_master(&name).await?.into()))
    }

    fn drain_worker(&self, py: Python<'_>, name: String, draining: bool) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.drain_worker(&name, draining).await?.into()))
    }

    fn remove_worker(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.remove_worker(&name).await?.into()))
    }

    fn move_shard(&self, py: Python<'_>, shard: u32, from: String, to: String) -> PyResult<Call> {
        self.0.call(py, async move |it| Ok(it.move_shard(ShardId(shard), &from, &to).await?.into()))
    }

    fn move_leader(&self, py: Python<'_>, shard: Option<u32>, to: String) -> PyResult<Call> {
        self.0.call(py, async move |it| Ok(it.move_leader(shard.map(ShardId), &to).await?.into()))
    }
}
