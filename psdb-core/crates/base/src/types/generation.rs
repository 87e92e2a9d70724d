//! The generation of a cluster: how often it was recovered from one surviving master.
//!
//! The lost masters may have used numbers that the survivor has never seen. So each generation has
//! a range of its own for the terms of the masters, the epochs of the map, the ids of databases,
//! clear tokens, and the versions of indexes and users. The upper half of such a number is its
//! generation. A shard that was recovered from one replica has generations of its own, for its
//! terms.
//!
//! **See also:** `master::recovery`.

use serde::{Deserialize, Serialize};

/// How often a cluster was recovered from one surviving master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Generation(pub u32);

impl Generation {
    /// The highest generation. The highest bit of a database's id has another meaning.
    pub const LAST: Generation = Generation(u32::MAX >> 1);

    /// The generation that has used `number`.
    pub fn of(number: u64) -> Generation {
        Generation((number >> 32) as u32)
    }

    /// The first number of its range.
    pub fn first(self) -> u64 {
        u64::from(self.0) << 32
    }
}
