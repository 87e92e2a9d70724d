//! Counts the core's own messages that this node receives: those of Raft, and the requests of
//! nodes and Rust clients. The receiver counts each message, so the sender does not.

use std::sync::atomic::{AtomicU64, Ordering};

use psdb::internal::transport::Service;

/// The number and total size of received messages, by service.
#[derive(Debug, Default)]
pub(crate) struct TrafficMetrics {
    raft: Flow,
    master: Flow,
    shard: Flow,
}

#[derive(Debug, Default)]
struct Flow {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl TrafficMetrics {
    /// Counts a message.
    pub(crate) fn count(&self, service: Service, bytes: usize) {
        let flow = match service {
            Service::Raft => &self.raft,
            Service::Master => &self.master,
            Service::Shard => &self.shard,
        };
        flow.messages.fetch_add(1, Ordering::Relaxed);
        flow.bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Each service with its number of messages and bytes.
    pub(super) fn totals(&self) -> [(&'static str, u64, u64); 3] {
        let flows = [("raft", &self.raft), ("master", &self.master), ("shard", &self.shard)];
        flows.map(|(name, flow)| {
            (name, flow.messages.load(Ordering::Relaxed), flow.bytes.load(Ordering::Relaxed))
        })
    }
}
