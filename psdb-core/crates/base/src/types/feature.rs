//! The features that need all nodes of a group, each with the level from which it exists.
//!
//! A group serves writes from [`Feature::Base`] on. The features below it are only rules by which
//! state machines apply the entries of old logs.
//!
//! Invariant: no other code compares a level with a number. Nodes ask `Group::supports`, and
//! clients `RouterCore::supports`.
//!
//! **See also:** `raft::state::level` for how a group gets a level.

use super::Error;

/// Something that nodes of earlier releases do not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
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
    /// The masters keep the content of a write with its idempotency key.
    KeyContents,
    /// The masters delete a database by its id.
    DeletionById,
    /// A receipt can belong to a database, and is then removed with it.
    DatabaseReceipts,
    /// The log has the jumps of the clock, which then make no session or receipt older.
    ClockJumps,
    /// The options of a request are in its envelope.
    Envelopes,
    /// A shard can continue from one replica, and then get its other replicas back.
    ShardRecovery,
    /// A record of a feed says whether its transaction has also written to other databases.
    CrossDatabaseMarks,
    /// A token of a feed can have the value of `now`.
    TokensWithNow,
    /// A place in a wait queue needs repeated requests, and can be for the matches of a filter.
    PolledQueues,
    /// The numbers of an expiry can be seconds.
    ExpiryUnits,
    /// A shard says which fields the rows of a pipeline had, and groups by the equality of `==`.
    NamedFields,
    /// A page of a feed can end at a record that its reader names.
    BoundedFeedPages,
    /// A change can require that its document is missing.
    MissingDocuments,
    /// A replica that does not lead can answer lookups.
    ReplicaLookups,
    /// Page files have version 2, with compressed pages and packed arrays of floats.
    Compression,
    /// A database can change its shards, and a cluster can get more of them.
    Resharding,
    /// The masters remember the last backup.
    LastBackup,
    /// A database can migrate to another cluster.
    Migration,
    /// Lambdas have `relativedelta`.
    Months,
    /// A shard runs its part of a window step.
    Windows,
    /// Lambdas have the module `search`, and there are text indexes and vector indexes.
    Search,
    /// An expiry refuses writes whose time it cannot read unambiguously.
    CheckedExpiry,
    /// The first user makes users required, unless they were made optional before, and the last
    /// administrator stays.
    FirstUser,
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
            | Feature::KeyContents
            | Feature::DeletionById
            | Feature::DatabaseReceipts
            | Feature::ClockJumps
            | Feature::Envelopes
            | Feature::ShardRecovery
            | Feature::CrossDatabaseMarks
            | Feature::TokensWithNow
            | Feature::PolledQueues
            | Feature::ExpiryUnits
            | Feature::NamedFields
            | Feature::BoundedFeedPages
            | Feature::MissingDocuments
            | Feature::ReplicaLookups
            | Feature::Compression
            | Feature::Resharding
            | Feature::LastBackup
            | Feature::Migration
            | Feature::Months
            | Feature::Windows
            | Feature::Search => 5,
            Feature::CheckedExpiry | Feature::FirstUser | Feature::Base => 6,
        }
    }

    /// Whether a group of this level has it.
    pub fn exists_at(self, level: u32) -> bool {
        level >= self.level()
    }

    /// Its name in the error of a request that has to wait for it.
    pub fn what(self) -> &'static str {
        match self {
            Feature::FeedCuts => "dropping single changes of a feed",
            Feature::KeyContents => "reserving an idempotency key",
            Feature::DeletionById => "deleting a database by its id",
            Feature::DatabaseReceipts => "a receipt that belongs to a database",
            Feature::ExpiryUnits => "an expiry in seconds",
            Feature::MissingDocuments => "an insertion that returns its document",
            Feature::Resharding => "changing shards",
            Feature::Migration => "a migration",
            Feature::Months => "an index or a rule with relativedelta",
            Feature::Windows => "a window step",
            Feature::Search => "search by words or vectors",
            _ => "this request",
        }
    }
}

impl Error {
    /// The refusal of `what`, because `node` lacks [`Feature::Base`].
    #[doc(hidden)]
    pub fn too_old(what: &str, node: &str) -> Error {
        let reason = format!(
            "{node} has an earlier release; stop all nodes, and start all with this release"
        );
        Error::NotReady { what: what.into(), reason }
    }
}
