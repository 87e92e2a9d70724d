//! The replicated state of a group. Entries change it, and checkpoints write it to disk.

pub(super) mod applier;
pub(super) mod compactor;
pub(super) mod give_back;
pub(super) mod home_lock;
pub(super) mod integrity;
pub(super) mod label;
pub(super) mod level;
mod log_clock;
pub(super) mod machine;
pub(super) mod pacer;
pub(super) mod panic_guard;
pub(super) mod raft_state;
pub(super) mod replica;
pub(super) mod scope;
pub(super) mod sessions;
pub(super) mod spill_trees;
pub(super) mod state_machine;
pub(crate) mod tree_stream;
