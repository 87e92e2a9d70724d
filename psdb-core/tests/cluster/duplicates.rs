//! Proves that a caller is not told "refused" about a request whose second copy was carried out.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use psdb_core::env::Env;
use psdb_core::internal::protocol::{Framed as _, Reply, ShardResponse};
use psdb_core::internal::transport::in_process::Network;
use psdb_core::internal::transport::{BoxFuture, Handler, Message, Service};
use psdb_core::internal::types::GroupId;
use tokio::sync::Mutex;

/// Gives its replies from the last to the first.
struct Node(Mutex<Vec<Reply<ShardResponse>>>);

impl Handler for Node {
    fn handle(&self, _: Message) -> BoxFuture<'_, Bytes> {
        Box::pin(async { self.0.lock().await.pop().expect("there are two copies").to_frame() })
    }
}

#[tokio::test]
async fn a_refusal_of_one_copy_does_not_hide_the_answer_to_the_other() {
    let done = || Reply::Done(ShardResponse::Level(7));
    for replies in [
        [Reply::NotLeader(None), done()],
        [done(), Reply::NotLeader(None)],
        [Reply::NotHere, done()],
    ] {
        let network = Network::new(Env::real());
        network.bind("node".into(), Arc::new(Node(Mutex::new(replies.into()))));
        network.duplicate_percent(100);

        let (service, timeout) = (Service::Shard, Duration::from_mins(1));
        let message = Message { service, group: GroupId(1), timeout, body: Bytes::new() };
        let reply = network.transport("client".into()).call(&"node".into(), message).await;
        assert_eq!(reply.unwrap(), done().to_frame());
    }
}
