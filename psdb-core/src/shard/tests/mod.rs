//! Tests of a shard as a whole: scripts, a model, and snapshots that travel.

mod constraints;
mod counting;
mod lost_log;
mod model;
mod outdated;
mod parallel;
mod runs;
mod scripts;
mod transfer;
mod transit;
