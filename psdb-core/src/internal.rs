//! What the programs and the tests of PSDB need beyond the API. It may change in any release.
//!
//! Each module here has all that the module of the same name offers to other crates.

pub use psdb_core_base::{codec, env, types};
pub use psdb_core_query::query;
pub use psdb_core_storage::storage;

pub mod backup {
    pub use crate::backup::*;
}

pub mod client {
    pub use crate::client::internal::*;
}

pub mod cluster {
    pub use crate::cluster::internal::*;
}

pub mod master {
    pub use crate::master::*;
}

pub mod metadata {
    pub use crate::metadata::*;
}

pub mod protocol {
    pub use crate::protocol::*;
}

pub mod raft {
    pub use crate::raft::*;
}

pub mod shard {
    pub use crate::shard::*;
}

pub mod sharding {
    pub use crate::sharding::internal::*;
}

pub mod transport {
    pub use crate::transport::*;
}

pub mod worker {
    pub use crate::worker::*;
}
