//! Sends a node's messages: to other nodes over the network, to itself by a function call.
//!
//! The function call matters: a node that leads a shard gets many requests from its own client.
//!
//! **See also:** `psdb::internal::transport::Dialer`, which sends to other nodes.

use std::sync::Arc;

use bytes::Bytes;
use psdb::Address;
use psdb::env::Env;
use psdb::internal::transport::{BoxFuture, Dialer, Message, Transport, TransportError};

use super::local::LocalNode;
use crate::serve::MessageTarget as _;

/// A transport that does not use the network for messages of a node to itself.
#[derive(Debug)]
pub(super) struct Loopback {
    env: Env,
    local: Arc<LocalNode>,
    dialer: Dialer,
}

impl Loopback {
    pub(super) fn new(env: Env, local: Arc<LocalNode>, dialer: Dialer) -> Loopback {
        Loopback { env, local, dialer }
    }

    async fn call_self(&self, to: Address, message: Message) -> Result<Bytes, TransportError> {
        let timeout = message.timeout;

        let answer = match self.local.clone().handle(&to, message) {
            Ok(answer) => answer,
            Err(reason) => return Err(TransportError::NotSent { to, reason }),
        };
        // In a task of its own, since the work must continue if the sender gives up.
        let answer = self.env.spawn(answer).keep_running();

        let reason = match self.env.timeout(timeout, answer).await {
            Ok(Ok(Ok(body))) => return Ok(body),
            Ok(Ok(Err(reason))) => reason,
            Ok(Err(stopped)) => stopped.to_string(),
            Err(_elapsed) => format!("{} ms have passed", timeout.as_millis()),
        };
        Err(TransportError::NoReply { to, reason })
    }
}

impl Transport for Loopback {
    fn call(&self, to: &Address, message: Message) -> BoxFuture<'_, Result<Bytes, TransportError>> {
        if *to == self.local.entry().peer {
            Box::pin(self.call_self(to.clone(), message))
        } else {
            self.dialer.call(to, message)
        }
    }

    fn until_closed(&self, to: &Address) -> BoxFuture<'_, ()> {
        self.dialer.until_closed(to)
    }
}
