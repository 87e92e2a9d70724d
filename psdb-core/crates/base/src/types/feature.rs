//! The features that need all nodes of a group, each with the level from which it exists.
//!
//! A group serves writes from [`Feature::Base`] on. The features below it are only rules by which
//! state machines apply the entries of old logs.
//!
//! Invariant: no other code compares a level with a number. A node asks `Group::supports`, or
//! refuses a request with `Group::require` until its group has the feature.
//!
//! **See also:** `raft::state::level` for how a group gets a level.

/// Something that nodes of earlier releases do not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A new index of more than one batch is built from sorted runs.
    SortedRuns,
    /// A request id belongs to its user and database.
    Scopes,
    /// Tokens are limited for each user.
    UserTokens,
    /// Writes are commits, with conditions and a memo.
    Commits,
    /// Lambdas compute with times, and have `now`, `math` and more of `re`.
    Functions,
    /// A lower retention drops the oldest records of a feed, and not only whole segments.
    FeedCuts,
    /// A receipt can belong to a database, and is then removed with it.
    DatabaseReceipts,
    /// The log has the jumps of the clock, which then make no session or receipt older.
    ClockJumps,
    /// A shard can continue from one replica, and then get its other replicas back.
    ShardRecovery,
    /// A record of a feed says whether its transaction has also written to other databases.
    CrossDatabaseMarks,
    /// Page files have version 2, with compressed pages and packed arrays of floats.
    Compression,
    /// An expiry refuses writes whose time it cannot read unambiguously.
    CheckedExpiry,
    /// The first user makes users required, unless they were made optional before, and the last
    /// administrator stays.
    FirstUser,
    /// A missing field is unknown in the lambda of an index, and an index lists the documents apart
    /// on which reading its paths raises.
    Unknown,
    /// A shard keeps the votes on the transactions that it has applied.
    Horizons,
    /// All that every running node has.
    Base,
}

impl Feature {
    /// The level from which a group has it.
    pub const fn level(self) -> u32 {
        match self {
            Feature::SortedRuns => 3,
            Feature::Scopes | Feature::UserTokens | Feature::Commits | Feature::Functions => 4,
            Feature::FeedCuts
            | Feature::DatabaseReceipts
            | Feature::ClockJumps
            | Feature::ShardRecovery
            | Feature::CrossDatabaseMarks
            | Feature::Compression => 5,
            Feature::CheckedExpiry
            | Feature::FirstUser
            | Feature::Unknown
            | Feature::Horizons
            | Feature::Base => 6,
        }
    }

    /// Whether a group of this level has it.
    pub fn exists_at(self, level: u32) -> bool {
        level >= self.level()
    }

    /// Its name in the error of a request that has to wait for it.
    pub fn what(self) -> &'static str {
        match self {
            Feature::ShardRecovery => "recovering a shard",
            _ => "this request",
        }
    }
}
