//! Parts for tests of applications: simulations that repeat with a seed, and checkers that judge
//! what clients saw.
//!
//! ```text
//! simulation          runs a test once for each seed, in a world with virtual time and faults
//! linearizability     single objects: a register, a lock, or a model of your own
//! serializability     transactions: which anomaly their answers prove, also against real time
//! feed                a change feed: ordered, unique, complete, whole and resumable
//! register_workload   clients of a cluster whose answers the first of them judges
//! bank_workload       clients of a cluster whose transactions must keep a total
//! ```
//!
//! The checkers do not depend on PSDB. A test records what its clients asked and what they were
//! answered, from a cluster or from anything else.
//!
//! **See also:** `world` for what a test gets, and `cluster::invariants` for what must hold inside
//! a cluster.

pub mod bank_workload;
pub mod feed;
pub mod linearizability;
pub mod register_workload;
pub mod serializability;
pub mod simulation;
