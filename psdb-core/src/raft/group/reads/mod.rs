//! Linearizable reads: how a replica, or its reader, confirms that its state is not old.

pub(super) mod barrier;
mod report;
