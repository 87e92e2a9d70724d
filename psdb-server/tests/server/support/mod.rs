//! What several tests of processes use: nodes as processes, waiting for a condition, and networks
//! that can be cut.

pub(super) mod certificates;
pub(super) mod deadline;
pub(crate) mod faults;
pub(super) mod namespaces;
pub(super) mod pace;
pub(super) mod processes;
pub(crate) mod small_disks;
pub(super) mod users;
pub(super) mod writers;
