//! etcd's watch over gRPC. The messages have only those fields of etcd's protocol that are used.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt as _, stream};
use http::uri::PathAndQuery;
use psdb_benches::Etcd;
use psdb_benches::grpc::{self, ETCD_PUT};
use tonic::transport::Channel;
use tonic::{Request, Streaming};
use tonic_prost::ProstCodec;

use crate::item::Item;
use crate::source::{Caller, Events, FeedCluster};

const WATCH: &str = "/etcdserverpb.Watch/Watch";
const MEMBERS: usize = 3;
const FROM_NOW: i64 = 0;
/// As both ends of a range, this means all keys.
const ALL_KEYS: Bytes = Bytes::from_static(&[0]);

pub struct InEtcd(Etcd);

impl InEtcd {
    pub async fn start() -> InEtcd {
        InEtcd(Etcd::start().await)
    }

    /// Member 0 is the leader, which is the first to know of a commit.
    async fn member(&self, number: usize) -> Member {
        Member(grpc::connect(&self.0.url((self.0.leader().await + number) % MEMBERS)).await)
    }
}

impl FeedCluster for InEtcd {
    fn position(&self) -> BoxFuture<'_, String> {
        Box::pin(async { self.member(0).await.open(FROM_NOW).await.0.revision.to_string() })
    }

    fn connect(&self, number: usize) -> BoxFuture<'_, Arc<dyn Caller>> {
        Box::pin(async move { Arc::new(self.member(number).await) as _ })
    }

    fn cpu_time(&self) -> Duration {
        self.0.cpu_time()
    }
}

struct Member(Channel);

impl Member {
    /// Returns the header of the confirmation, and the answers that follow it.
    async fn open(&self, start_revision: i64) -> (Header, Streaming<WatchResponse>) {
        let mut client = tonic::client::Grpc::new(self.0.clone());
        client.ready().await.expect("a connection");

        let create = Some(Create { key: ALL_KEYS, range_end: ALL_KEYS, start_revision });
        let request = Request::new(WatchRequest { create });
        let codec = ProstCodec::<WatchRequest, WatchResponse>::default();
        let opened =
            client.server_streaming(request, PathAndQuery::from_static(WATCH), codec).await;

        let mut answers = opened.expect("a reader").into_inner();
        let first = answers.message().await.expect("an answer").expect("a confirmation");
        assert!(first.created, "the first answer confirms the watch");
        (first.header.expect("a header"), answers)
    }
}

impl Caller for Member {
    fn insert(&self, item: Item) -> BoxFuture<'_, ()> {
        let value = item.to_json().into();
        Box::pin(async move {
            grpc::call(&self.0, ETCD_PUT, item.id, value).await;
        })
    }

    fn watch(&self, after: Option<String>) -> BoxFuture<'_, Events> {
        let start = after.map_or(FROM_NOW, |text| text.parse::<i64>().expect("a revision") + 1);
        Box::pin(async move {
            let (_, answers) = self.open(start).await;
            answers
                .flat_map(|answer| stream::iter(answer.expect("an answer").events))
                .map(|event| Item::from_json(&event.entry.expect("an entry").value))
                .boxed()
        })
    }
}

#[derive(prost::Message)]
struct WatchRequest {
    #[prost(message, optional, tag = "1")]
    create: Option<Create>,
}

#[derive(prost::Message)]
struct Create {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(int64, tag = "3")]
    start_revision: i64,
}

#[derive(prost::Message)]
struct WatchResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(bool, tag = "3")]
    created: bool,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(prost::Message)]
struct Header {
    #[prost(int64, tag = "3")]
    revision: i64,
}

#[derive(prost::Message)]
struct Event {
    #[prost(message, optional, tag = "2")]
    entry: Option<Entry>,
}

#[derive(prost::Message)]
struct Entry {
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}
