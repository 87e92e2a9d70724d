//! Replication with Raft. No other module uses the Raft library.
//!
//! Each replicated state in PSDB is a [`Group`] with a [`StateMachine`]: one group for the masters'
//! metadata, and one for each shard. A proposal moves from left to right in the first line. A
//! committed entry returns through the second line:
//!
//! ```text
//!   propose ─► proposer ─► engine ─► log::store ─► the process's WAL (one for all groups)
//!                            │  ▲
//!        engine::network ◄───┘  └──► applier ─► replica ─► StateMachine::apply
//!                 │                     │          │
//!                 │                checkpoints   trees of a page file
//!              Transport                │
//!                 └─ snapshot::transfer ◄── snapshot::tree_stream
//! ```
//!
//! Reads wait for the `read_barrier`. Then they use a view of the state, which costs O(1).
//!
//! Invariants, besides those of each part:
//! 1. A write is acknowledged only when it is durable on a quorum and applied here.
//! 2. A request with an id is applied only once.
//!
//! **Not supported:** leader leases.

mod account;
mod addresses;
mod clocks;
mod config;
mod election;
mod engine;
mod group;
mod heartbeats;
mod intake;
mod large_write;
mod log;
mod membership;
mod news;
mod offline;
mod pacing;
mod peers;
mod probation;
mod proposer;
mod raising;
mod read_barrier;
mod repair;
mod role_watch;
mod room;
pub(crate) mod snapshot;
mod start;
mod state;
mod status;
mod survivor;
#[cfg(test)]
mod tests;
mod witness;

pub use config::RaftConfig;
#[allow(unused_imports)]
pub(crate) use election::Abstention;
pub use engine::message::refuse;
pub(crate) use engine::message::voters_named_in;
pub use group::{Applied, Group, GroupOptions};
pub(crate) use group::{AppliedTogether, Commands};
pub use log::home::LogHome;
pub use membership::Reconfigured;
pub(crate) use membership::no_majority;
pub(crate) use news::News;
pub use offline::{Findings, Mended, Offline, Salvaged};
pub(crate) use pacing::Rewrites;
pub use proposer::ProposeError;
pub(crate) use raising::Obstacle;
pub(crate) use repair::at_start::Replacement;
pub(crate) use repair::register::SCRUB_PAUSE;
pub use repair::register::{RepairFigures, Repairs};
pub(crate) use state::level::{BASE as BASE_LEVEL, NEWEST as NEWEST_LEVEL, Permitted};
pub(crate) use state::scope::ScopedId;
pub(crate) use state::sessions::Recall;
pub use state::state_machine::{Inspector, Position, RESERVED_TREES, StateError, StateMachine};
pub use status::{GroupStatus, Role, StatusWatch};
pub(crate) use survivor::LogEnd;
