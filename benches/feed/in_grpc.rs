//! PSDB's feed through the public gRPC services of a worker.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::proto::v1::feed_service_client::FeedServiceClient;
use psdb_benches::grpc;
use tonic::transport::Channel;

use crate::in_psdb::InPsdb;
use crate::item::{DATABASE, Item};
use crate::source::{Caller, Events, FeedCluster};

pub struct InGrpc(pub InPsdb);

impl FeedCluster for InGrpc {
    fn position(&self) -> BoxFuture<'_, String> {
        self.0.position()
    }

    fn connect(&self, number: usize) -> BoxFuture<'_, Arc<dyn Caller>> {
        let urls = &self.0.servers.worker_urls;
        Box::pin(
            async move { Arc::new(Worker(grpc::connect(&urls[number % urls.len()]).await)) as _ },
        )
    }

    fn cpu_time(&self) -> Duration {
        self.0.cpu_time()
    }
}

struct Worker(Channel);

impl Caller for Worker {
    fn insert(&self, item: Item) -> BoxFuture<'_, ()> {
        let mut client = DocumentServiceClient::new(self.0.clone());
        let request = v1::InsertDocumentRequest {
            database: DATABASE.to_owned(),
            document: item.to_json().into(),
            ..Default::default()
        };
        Box::pin(async move {
            client.insert_document(request).await.expect("an insert");
        })
    }

    fn watch(&self, after: Option<String>) -> BoxFuture<'_, Events> {
        let mut client = FeedServiceClient::new(self.0.clone());
        let request =
            v1::WatchRequest { database: DATABASE.to_owned(), after, ..Default::default() };
        Box::pin(async move {
            let mut answers = client.watch(request).await.expect("a reader").into_inner();
            let first = answers.next().await.expect("a confirmation");
            stream::iter([first])
                .chain(answers)
                .flat_map(|answer| stream::iter(answer.expect("an answer").batches))
                .flat_map(|batch| stream::iter(batch.events))
                .map(|event| Item::from_json(&event.after))
                .boxed()
        })
    }
}
