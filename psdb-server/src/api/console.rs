//! `ConsoleService`: the caller's permissions, the activity of workers, and a dev cluster's faults.

use psdb::cluster::{NodeRole, NodeState};
use psdb::operations::Operation;
use psdb::proto::v1;
use psdb::proto::v1::cause_fault_request::Fault;
use psdb::proto::v1::console_service_server::ConsoleService;
use psdb::protocol::{Role, SlowQuery, WorkerActivity};
use psdb::{Cluster, DatabaseId, Error, Result};
use tonic::{Request, Response};

use super::{Answer, Api, failed};

#[tonic::async_trait]
impl ConsoleService for Api {
    async fn get_session(
        &self,
        request: Request<v1::GetSessionRequest>,
    ) -> Answer<v1::GetSessionResponse> {
        let client = self.admit(&request).await?;
        let session = if self.is_remote {
            client.session().await
        } else {
            self.access.session(&self.permit(&request).bearer).await
        };
        let (user, rights) = match session.map_err(failed)? {
            Some((user, rights)) => (Some(user), rights.iter().map(ToString::to_string).collect()),
            None => (None, [Role::Admin, Role::Cluster].map(|it| it.as_str().to_owned()).into()),
        };
        Ok(Response::new(v1::GetSessionResponse {
            user,
            rights,
            node: self.node.to_string(),
            version: env!("CARGO_PKG_VERSION").into(),
            dev: self.dev.is_some(),
        }))
    }

    async fn get_activity(
        &self,
        request: Request<v1::GetActivityRequest>,
    ) -> Answer<v1::GetActivityResponse> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let (workers, names) =
            tokio::try_join!(client.activity(), client.database_names()).map_err(failed)?;
        let mut readable = Vec::new();
        for (id, name) in names {
            if permit.may_see(Operation::Query.need(&name)).await {
                readable.push((id, name));
            }
        }
        Ok(Response::new(v1::GetActivityResponse {
            workers: workers.into_iter().map(|worker| encode(worker, &readable)).collect(),
            bucket_micros: WorkerActivity::BUCKET_MICROS.into(),
        }))
    }

    async fn list_faults(
        &self,
        request: Request<v1::ListFaultsRequest>,
    ) -> Answer<v1::ListFaultsResponse> {
        self.admit(&request).await?;
        let cluster = self.dev_cluster().map_err(failed)?;
        let all = cluster.nodes().await;
        let encode = |node: &NodeState| {
            let others = all.iter().map(|it| &it.name).filter(|name| **name != node.name);
            v1::DevNode {
                name: node.name.clone(),
                master: node.role != NodeRole::Worker,
                running: node.running,
                cut_from: others.filter(|to| cluster.is_cut(&node.name, to)).cloned().collect(),
            }
        };
        Ok(Response::new(v1::ListFaultsResponse { nodes: all.iter().map(encode).collect() }))
    }

    async fn cause_fault(
        &self,
        request: Request<v1::CauseFaultRequest>,
    ) -> Answer<v1::CauseFaultResponse> {
        self.admit(&request).await?;
        let cluster = self.dev_cluster().map_err(failed)?.clone();
        // A caller that goes away must not leave a node half started.
        let caused = tokio::spawn(cause(cluster, request.into_inner().fault)).await;
        caused.map_err(|stopped| tonic::Status::internal(stopped.to_string()))?.map_err(failed)?;
        Ok(Response::new(v1::CauseFaultResponse {}))
    }
}

impl Api {
    fn dev_cluster(&self) -> Result<&Cluster> {
        let reason = "only the cluster of 'psdb dev' or 'psdb-server dev' can have faults";
        self.dev.as_ref().ok_or_else(|| Error::InvalidRequest { reason: reason.into() })
    }
}

async fn cause(cluster: Cluster, fault: Option<Fault>) -> Result<()> {
    let reason = "name one of kill, restart, isolate and heal";
    match fault.ok_or_else(|| Error::InvalidRequest { reason: reason.into() })? {
        Fault::Kill(name) => cluster.crash(&name).await?,
        Fault::Restart(name) => cluster.restart(&name).await?,
        Fault::Isolate(name) => {
            let nodes = cluster.nodes().await;
            let names = nodes.iter().map(|node| node.name.as_str());
            let (named, others): (Vec<_>, Vec<_>) = names.partition(|it| *it == name);
            if named.is_empty() {
                return Err(Error::NodeNotFound { name });
            }
            cluster.partition(&named, &others);
        }
        Fault::Heal(_) => cluster.heal(),
    }
    Ok(())
}

/// Encodes the activity of a worker, with the slow queries of these databases.
fn encode(worker: WorkerActivity, databases: &[(DatabaseId, String)]) -> v1::WorkerActivity {
    let encode = |query: SlowQuery| {
        let (_, database) = databases.iter().find(|(id, _)| *id == query.database)?;
        let [filter, sort, select] = query.lambdas;
        Some(v1::SlowQuery {
            time: query.time.to_string(),
            database: database.clone(),
            shard: query.shard.0,
            took_millis: query.took.as_millis() as u64,
            filter,
            sort,
            select,
            plan: query.plan,
        })
    };
    v1::WorkerActivity {
        name: worker.name,
        uptime_millis: worker.uptime.as_millis() as u64,
        reads: worker.reads,
        writes: worker.writes,
        queries: worker.queries,
        slow_queries: worker.slow_queries.into_iter().filter_map(encode).collect(),
    }
}
