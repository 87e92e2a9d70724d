//! `ClusterService`: lists the nodes and shards of the cluster, and changes them.
//!
//! A change such as a move continues after the answer. The lists show its progress.

use std::collections::BTreeMap;
use std::num::NonZeroU16;

use psdb::internal::protocol::{MasterInfo, ShardInfo, WorkerInfo};
use psdb::internal::transport::VERSION;
use psdb::internal::wire::{cluster, status};
use psdb::proto::v1;
use psdb::proto::v1::cluster_service_server::ClusterService;
use psdb::{Address, Client, Error, ShardId};
use tonic::{Request, Response};

use super::fields::failed_in;
use super::{Answer, Api, failed};

/// The release of each node, by its name.
type Releases = BTreeMap<String, Option<String>>;

#[tonic::async_trait]
impl ClusterService for Api {
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Answer<v1::GetStatusResponse> {
        let client = self.admit(&request).await?;
        // If both fail, the error of the status has the advice.
        let (status, releases) = tokio::join!(client.status(), client.releases());
        let status = status.map_err(failed)?;
        let releases = releases.map_err(failed)?;

        let finding = |problem: &psdb::client::Problem, warning| v1::Finding {
            kind: problem.kind().as_str().to_owned(),
            text: problem.to_string(),
            advice: problem.advice().to_owned(),
            warning,
        };
        let problems = status.problems.iter().map(|problem| finding(problem, false));
        let warnings = status.warnings.iter().map(|problem| finding(problem, true));
        let disks = status.disks.iter().map(|disk| v1::NodeDisk {
            name: disk.name.clone(),
            bytes: disk.bytes,
            page_bytes: disk.page_bytes,
            compressed_bytes: disk.compressed_bytes,
            encrypted: disk.is_encrypted,
            rotating: disk.is_rotating,
        });
        Ok(Response::new(v1::GetStatusResponse {
            masters: encode_masters(&status.masters, &releases),
            workers: encode_workers(&status.workers, &releases),
            shards: encode_shards(&status.shards, &status.workers),
            node: self.node.to_string(),
            version: VERSION.to_owned(),
            problems: status.problems.iter().map(ToString::to_string).collect(),
            warnings: status.warnings.iter().map(ToString::to_string).collect(),
            findings: problems.chain(warnings).collect(),
            disks: disks.collect(),
            backup_age_millis: status.backup_age.map(|age| age.as_millis() as u64),
        }))
    }

    async fn list_masters(
        &self,
        request: Request<v1::ListMastersRequest>,
    ) -> Answer<v1::ListMastersResponse> {
        let client = self.admit(&request).await?;
        let (masters, releases) =
            tokio::try_join!(client.masters(), client.releases()).map_err(failed)?;
        let masters = encode_masters(&masters, &releases);
        Ok(Response::new(v1::ListMastersResponse { masters }))
    }

    async fn list_workers(
        &self,
        request: Request<v1::ListWorkersRequest>,
    ) -> Answer<v1::ListWorkersResponse> {
        let client = self.admit(&request).await?;
        let (workers, releases) =
            tokio::try_join!(client.workers(), client.releases()).map_err(failed)?;
        let workers = encode_workers(&workers, &releases);
        Ok(Response::new(v1::ListWorkersResponse { workers }))
    }

    async fn list_shards(
        &self,
        request: Request<v1::ListShardsRequest>,
    ) -> Answer<v1::ListShardsResponse> {
        let client = self.admit(&request).await?;
        let (shards, workers) =
            tokio::try_join!(client.shards(), client.workers()).map_err(failed)?;
        let shards = encode_shards(&shards, &workers);
        Ok(Response::new(v1::ListShardsResponse { shards }))
    }

    async fn add_master(
        &self,
        request: Request<v1::AddMasterRequest>,
    ) -> Answer<v1::AddMasterResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        let address =
            node_address(request.address).map_err(|error| failed_in(&error, "address"))?;
        let added = client.add_master(&request.name, address).await;
        added.map_err(|error| failed_in(&error, "name"))?;
        Ok(Response::new(v1::AddMasterResponse {}))
    }

    async fn remove_master(
        &self,
        request: Request<v1::RemoveMasterRequest>,
    ) -> Answer<v1::RemoveMasterResponse> {
        let client = self.admit(&request).await?;
        let removed = client.remove_master(&request.into_inner().name).await;
        removed.map_err(|error| failed_in(&error, "name"))?;
        Ok(Response::new(v1::RemoveMasterResponse {}))
    }

    async fn drain_worker(
        &self,
        request: Request<v1::DrainWorkerRequest>,
    ) -> Answer<v1::DrainWorkerResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        client.drain_worker(&request.name, !request.cancel).await.map_err(failed)?;
        Ok(Response::new(v1::DrainWorkerResponse {}))
    }

    async fn remove_worker(
        &self,
        request: Request<v1::RemoveWorkerRequest>,
    ) -> Answer<v1::RemoveWorkerResponse> {
        let client = self.admit(&request).await?;
        client.remove_worker(&request.into_inner().name).await.map_err(failed)?;
        Ok(Response::new(v1::RemoveWorkerResponse {}))
    }

    async fn move_leader(
        &self,
        request: Request<v1::MoveLeaderRequest>,
    ) -> Answer<v1::MoveLeaderResponse> {
        let client = self.admit(&request).await?;
        let v1::MoveLeaderRequest { shard, to } = request.into_inner();
        match client.move_leader(shard.map(ShardId), &to).await {
            Ok(()) => Ok(Response::new(v1::MoveLeaderResponse {})),
            Err(error @ Error::InvalidRequest { .. }) => {
                let shards = client.shards().await.unwrap_or_default();
                let exists = shards.iter().any(|known| Some(known.shard.0) == shard);
                Err(status::from_error_in(&error, Some(if exists { "to" } else { "shard" })))
            }
            Err(error) => Err(failed(error)),
        }
    }

    async fn compact(&self, request: Request<v1::CompactRequest>) -> Answer<v1::CompactResponse> {
        let client = self.admit(&request).await?;
        let workers = client.compact().await.map_err(failed)?;
        let workers = workers.into_iter().map(|worker| v1::CompactedWorker {
            name: worker.name,
            bytes_before: worker.bytes_before,
            bytes_after: worker.bytes_after,
            note: worker.note,
        });
        Ok(Response::new(v1::CompactResponse { workers: workers.collect() }))
    }

    async fn grow_cluster(
        &self,
        request: Request<v1::GrowClusterRequest>,
    ) -> Answer<v1::GrowClusterResponse> {
        let client = self.admit(&request).await?;
        let grown = client.grow_cluster(request.get_ref().shards).await;
        grown.map_err(super::databases::failed_in_shards)?;
        Ok(Response::new(v1::GrowClusterResponse {}))
    }

    async fn move_shard(
        &self,
        request: Request<v1::MoveShardRequest>,
    ) -> Answer<v1::MoveShardResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        let shard = ShardId(request.shard);
        match client.move_shard(shard, &request.from, &request.to).await {
            Ok(()) => Ok(Response::new(v1::MoveShardResponse {})),
            Err(error @ Error::InvalidRequest { .. }) => {
                Err(status::from_error_in(&error, wrong_in_move(&client, &request).await))
            }
            Err(error) => Err(failed(error)),
        }
    }
}

/// Checks the form of an address. The masters would try to reach a wrong one until the deadline.
fn node_address(text: String) -> psdb::Result<Address> {
    let is_host = |host: &str| !host.is_empty() && !host.contains([' ', '/']);
    match text.rsplit_once(':') {
        Some((host, port)) if is_host(host) && port.parse::<NonZeroU16>().is_ok() => {
            Ok(Address::from(text))
        }
        _ => {
            let reason = format!("'{text}' is not the address of a node; write HOST:PORT");
            Err(Error::InvalidRequest { reason })
        }
    }
}

/// The field for which a move was refused, if the present placement of the shard shows it.
async fn wrong_in_move(client: &Client, request: &v1::MoveShardRequest) -> Option<&'static str> {
    let (shards, workers) = tokio::try_join!(client.shards(), client.workers()).ok()?;
    let shard = shards.iter().find(|shard| shard.shard.0 == request.shard);
    let Some(shard) = shard.filter(|shard| shard.moving.is_none()) else { return Some("shard") };

    let has_replica = |name: &str| {
        workers.iter().any(|worker| worker.name == name && shard.replicas.contains(&worker.address))
    };
    if has_replica(&request.from) { has_replica(&request.to).then_some("to") } else { Some("from") }
}

fn encode_masters(masters: &[MasterInfo], releases: &Releases) -> Vec<v1::Master> {
    let encode = |master: &MasterInfo| v1::Master {
        release: releases.get(&master.name).cloned().flatten(),
        ..cluster::from_master(master)
    };
    masters.iter().map(encode).collect()
}

fn encode_workers(workers: &[WorkerInfo], releases: &Releases) -> Vec<v1::Worker> {
    let encode = |worker: &WorkerInfo| v1::Worker {
        release: releases.get(&worker.name).cloned().flatten(),
        ..cluster::from_worker(worker)
    };
    workers.iter().map(encode).collect()
}

fn encode_shards(shards: &[ShardInfo], workers: &[WorkerInfo]) -> Vec<v1::Shard> {
    let name = |address: &Address| {
        // A new worker may have the address of an empty one that is not removed yet.
        let there = workers.iter().filter(|worker| worker.address == *address);
        there.max_by_key(|worker| worker.shards).map_or_else(String::new, |it| it.name.clone())
    };
    let encode = |shard: &ShardInfo| v1::Shard {
        leader_name: shard.leader.as_ref().map(name),
        replica_names: shard.replicas.iter().map(name).collect(),
        moving_from_name: shard.moving.as_ref().map(|(from, _)| name(from)),
        moving_to_name: shard.moving.as_ref().map(|(_, to)| name(to)),
        ..cluster::from_shard(shard)
    };
    shards.iter().map(encode).collect()
}
