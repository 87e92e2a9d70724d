//! `ClusterService`: lists the nodes and shards of the cluster, and changes them.
//!
//! A change such as a move continues after the answer. The lists show its progress.

use std::collections::BTreeMap;

use psdb::proto::v1;
use psdb::proto::v1::cluster_service_server::ClusterService;
use psdb::protocol::{MasterInfo, Need, WorkerInfo};
use psdb::transport::VERSION;
use psdb::wire::cluster;
use psdb::{Address, ShardId};
use tonic::{Request, Response, Status};

use super::{Api, failed};

type Answer<T> = Result<Response<T>, Status>;
/// The release of each node, by its name.
type Releases = BTreeMap<String, Option<String>>;

#[tonic::async_trait]
impl ClusterService for Api {
    async fn get_status(
        &self,
        request: Request<v1::GetStatusRequest>,
    ) -> Answer<v1::GetStatusResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        let (status, releases) =
            tokio::try_join!(client.status(), client.releases()).map_err(failed)?;
        Ok(Response::new(v1::GetStatusResponse {
            masters: encode_masters(&status.masters, &releases),
            workers: encode_workers(&status.workers, &releases),
            shards: status.shards.iter().map(cluster::from_shard).collect(),
            node: self.node.to_string(),
            version: VERSION.to_owned(),
        }))
    }

    async fn list_masters(
        &self,
        request: Request<v1::ListMastersRequest>,
    ) -> Answer<v1::ListMastersResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        let (masters, releases) =
            tokio::try_join!(client.masters(), client.releases()).map_err(failed)?;
        let masters = encode_masters(&masters, &releases);
        Ok(Response::new(v1::ListMastersResponse { masters }))
    }

    async fn list_workers(
        &self,
        request: Request<v1::ListWorkersRequest>,
    ) -> Answer<v1::ListWorkersResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        let (workers, releases) =
            tokio::try_join!(client.workers(), client.releases()).map_err(failed)?;
        let workers = encode_workers(&workers, &releases);
        Ok(Response::new(v1::ListWorkersResponse { workers }))
    }

    async fn list_shards(
        &self,
        request: Request<v1::ListShardsRequest>,
    ) -> Answer<v1::ListShardsResponse> {
        let shards = self.client(&request, Need::Cluster).await?.shards().await.map_err(failed)?;
        let shards = shards.iter().map(cluster::from_shard).collect();
        Ok(Response::new(v1::ListShardsResponse { shards }))
    }

    async fn add_master(
        &self,
        request: Request<v1::AddMasterRequest>,
    ) -> Answer<v1::AddMasterResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        let request = request.into_inner();
        let address = Address::from(request.address);
        client.add_master(&request.name, address).await.map_err(failed)?;
        Ok(Response::new(v1::AddMasterResponse {}))
    }

    async fn remove_master(
        &self,
        request: Request<v1::RemoveMasterRequest>,
    ) -> Answer<v1::RemoveMasterResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        client.remove_master(&request.into_inner().name).await.map_err(failed)?;
        Ok(Response::new(v1::RemoveMasterResponse {}))
    }

    async fn drain_worker(
        &self,
        request: Request<v1::DrainWorkerRequest>,
    ) -> Answer<v1::DrainWorkerResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        let request = request.into_inner();
        client.drain_worker(&request.name, !request.cancel).await.map_err(failed)?;
        Ok(Response::new(v1::DrainWorkerResponse {}))
    }

    async fn remove_worker(
        &self,
        request: Request<v1::RemoveWorkerRequest>,
    ) -> Answer<v1::RemoveWorkerResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        client.remove_worker(&request.into_inner().name).await.map_err(failed)?;
        Ok(Response::new(v1::RemoveWorkerResponse {}))
    }

    async fn move_shard(
        &self,
        request: Request<v1::MoveShardRequest>,
    ) -> Answer<v1::MoveShardResponse> {
        let client = self.client(&request, Need::Cluster).await?;
        let request = request.into_inner();
        let shard = ShardId(request.shard);
        client.move_shard(shard, &request.from, &request.to).await.map_err(failed)?;
        Ok(Response::new(v1::MoveShardResponse {}))
    }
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
