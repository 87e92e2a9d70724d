//! What a worker does besides reads and writes: it keeps its replicas as the masters want them.
//!
//! A worker starts in this order:
//!
//! 1. If an operator has given up other workers (`stopped`), `survivor` first asks the masters
//!    whether the shards may continue here.
//! 2. `heartbeat` registers the worker, and gets the shard map. `recovery_fence` decides which
//!    masters it obeys.
//! 3. `replicas` starts, creates and removes replicas until they fit the map. A shard of an
//!    embedded database gets its replica with its first use (`unused`).
//! 4. Heartbeats go on, and each new map repeats step 3. `fence` refuses a change of members that
//!    comes from an older map.
//!
//! Meanwhile a leader builds indexes (`index_builder`) and deletes expired documents (`expiry`),
//! and `compaction` gives free space back to the disk. `constraint_audit` checks the files of a
//! stopped worker.

pub(super) mod compaction;
pub(super) mod constraint_audit;
pub(super) mod expiry;
pub(super) mod fence;
pub(super) mod heartbeat;
pub(super) mod index_builder;
pub(super) mod recovery_fence;
pub(super) mod replicas;
pub(super) mod stopped;
pub(super) mod survivor;
pub(super) mod unused;
