//! `ConsoleService`: the caller's permissions, the activity of workers, and a dev cluster's faults.

use std::sync::Arc;

use psdb::cluster::{NodeRole, NodeState};
use psdb::internal::protocol::{Role, SlowQuery, WorkerActivity};
use psdb::internal::types::DatabaseId;
use psdb::operations::Operation;
use psdb::proto::v1;
use psdb::proto::v1::cause_fault_request::Fault;
use psdb::proto::v1::console_service_server::ConsoleService;
use psdb::{Cluster, Error, Result};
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
            may_be_encrypted: client.may_be_encrypted().await,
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
        let nodes = self.dev_cluster().map_err(failed)?.list().await;
        Ok(Response::new(v1::ListFaultsResponse { nodes }))
    }

    async fn cause_fault(
        &self,
        request: Request<v1::CauseFaultRequest>,
    ) -> Answer<v1::CauseFaultResponse> {
        self.admit(&request).await?;
        let cluster = self.dev_cluster().map_err(failed)?;
        let reason = "name one of kill, restart, isolate and heal".into();
        let fault = request.into_inner().fault.ok_or(Error::InvalidRequest { reason });
        let fault = fault.map_err(failed)?;
        // A caller that goes away must not leave a node half started.
        let caused = tokio::spawn(async move { cluster.cause(fault).await }).await;
        caused.map_err(|stopped| tonic::Status::internal(stopped.to_string()))?.map_err(failed)?;
        Ok(Response::new(v1::CauseFaultResponse {}))
    }
}

impl Api {
    fn dev_cluster(&self) -> Result<Arc<dyn Faults>> {
        let reason = "only the cluster of 'psdb dev' or 'psdb-server dev' can have faults";
        self.dev.clone().ok_or_else(|| Error::InvalidRequest { reason: reason.into() })
    }
}

/// The faults of a dev cluster. Behind this trait, the compiler need not prove for each method of
/// [`Api`] that the whole engine is `Send`, which took half of its time for this crate.
#[tonic::async_trait]
pub(super) trait Faults: Send + Sync {
    async fn list(&self) -> Vec<v1::DevNode>;
    async fn cause(&self, fault: Fault) -> Result<()>;
}

#[tonic::async_trait]
impl Faults for Cluster {
    async fn list(&self) -> Vec<v1::DevNode> {
        let all = self.nodes().await;
        let encode = |node: &NodeState| {
            let others = all.iter().map(|it| &it.name).filter(|name| **name != node.name);
            v1::DevNode {
                name: node.name.clone(),
                master: node.role != NodeRole::Worker,
                running: node.running,
                cut_from: others.filter(|to| self.is_cut(&node.name, to)).cloned().collect(),
            }
        };
        all.iter().map(encode).collect()
    }

    async fn cause(&self, fault: Fault) -> Result<()> {
        match fault {
            Fault::Kill(name) => self.crash(&name).await?,
            Fault::Restart(name) => self.restart(&name).await?,
            Fault::Isolate(name) => {
                let nodes = self.nodes().await;
                let names = nodes.iter().map(|node| node.name.as_str());
                let (named, others): (Vec<_>, Vec<_>) = names.partition(|it| *it == name);
                if named.is_empty() {
                    return Err(Error::NodeNotFound { name });
                }
                self.partition(&named, &others);
            }
            Fault::Heal(_) => self.heal(),
        }
        Ok(())
    }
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
