//! The settings of a client.

use std::time::Duration;

/// How a client behaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientOptions {
    /// How long a call may take, retries included; 30 s. `update_many` and `delete_many` get this
    /// time again after each batch of documents.
    pub timeout: Duration,
    /// The most operations that one write to a shard has; 1,000.
    pub batch_operations: usize,
    /// The most bytes of documents that one write to a shard has, unless a single document is
    /// larger; 4 MiB.
    pub batch_bytes: usize,
}

impl Default for ClientOptions {
    fn default() -> Self {
        ClientOptions {
            timeout: Duration::from_secs(30),
            batch_operations: 1_000,
            batch_bytes: 4 << 20,
        }
    }
}
