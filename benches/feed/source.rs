//! What the benchmark needs from an engine that has a feed.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;

use crate::in_etcd::InEtcd;
use crate::in_grpc::InGrpc;
use crate::in_mongo::InMongo;
use crate::in_psdb::InPsdb;
use crate::item::Item;

/// The inserted documents, as one reader receives them.
pub type Events = BoxStream<'static, Item>;

/// A cluster that runs.
pub trait FeedCluster: Send + Sync {
    /// The present end of the feed, in a form that only this engine reads.
    fn position(&self) -> BoxFuture<'_, String>;

    /// Makes a client. If it talks to one node only, `number` chooses that node.
    fn connect(&self, number: usize) -> BoxFuture<'_, Arc<dyn Caller>>;

    /// The processor time that all servers have used so far.
    fn cpu_time(&self) -> Duration;
}

/// A client with connections of its own.
pub trait Caller: Send + Sync {
    /// Returns when a majority has the document on disk.
    fn insert(&self, item: Item) -> BoxFuture<'_, ()>;

    /// Starts a reader after a position, or from now. Returns when the server has confirmed it.
    fn watch(&self, after: Option<String>) -> BoxFuture<'_, Events>;
}

/// The name of an engine.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Psdb,
    Grpc,
    Etcd,
    Mongo,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Psdb, Kind::Grpc, Kind::Etcd, Kind::Mongo];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Psdb => "psdb",
            Kind::Grpc => "grpc",
            Kind::Etcd => "etcd",
            Kind::Mongo => "mongodb",
        }
    }

    pub fn title(self) -> &'static str {
        match self {
            Kind::Psdb => "PSDB",
            Kind::Grpc => "PSDB, plain gRPC",
            Kind::Etcd => "etcd",
            Kind::Mongo => "MongoDB",
        }
    }

    pub fn is_rival(self) -> bool {
        matches!(self, Kind::Etcd | Kind::Mongo)
    }

    /// `server` is the program `psdb-server`.
    pub async fn start(self, server: &Path) -> Box<dyn FeedCluster> {
        match self {
            Kind::Psdb => Box::new(InPsdb::start(server).await),
            Kind::Grpc => Box::new(InGrpc(InPsdb::start(server).await)),
            Kind::Etcd => Box::new(InEtcd::start().await),
            Kind::Mongo => Box::new(InMongo::start().await),
        }
    }
}
