//! Linearizable reads: how a replica, or its reader, confirms that it still leads.

pub(super) mod barrier;
mod term_report;
