//! The features that need all nodes of a group, each with the level from which it exists.
//!
//! Invariant: no other code compares a level with a number. Nodes ask `Group::supports`, and
//! clients `RouterCore::supports`.
//!
//! **See also:** `raft::state::level` for how a group gets a level.

/// Something that nodes of earlier releases do not know.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Feature {
    /// Definitions of indexes have names in quotes, and lambdas.
    QuotedNames,
    /// Documents are stored with the versions and times that their sender chooses.
    Restore,
    /// The metadata has users.
    Users,
    /// A new index of more than one batch is built from sorted runs.
    SortedRuns,
    /// A request id belongs to its user and database.
    Scopes,
    /// Tokens are limited for each user.
    UserTokens,
    /// PSDB has databases of its own.
    OwnDatabases,
    /// Writes are commits, with conditions and a memo.
    Commits,
    /// Requests have the values of parameters apart from the texts of their lambdas.
    Bindings,
    /// Short reads on all shards of a worker share one request.
    Lookups,
    /// Transactions, and one moment over several shards.
    Transactions,
    /// Unique indexes, expiry and rules.
    Constraints,
    /// Lambdas compute with times, and have `now`, `math` and more of `re`.
    Functions,
    /// A majority goes on without the replicas whose disks are nearly full.
    FullMinority,
    /// Shards run the first steps of pipelines.
    Pipelines,
    /// One surviving master continues the group.
    Recovery,
    /// Fencing tokens can skip to a floor.
    TokenFloors,
    /// A claim to a lock can be withdrawn.
    Withdrawals,
    /// The change feed.
    Feed,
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
}

impl Feature {
    /// Why a feature waits although all nodes may have it.
    pub(crate) const HELD: &str = "the upgrade is held; 'upgrade finish' ends that";

    /// The level from which a group has it.
    pub(crate) fn level(self) -> u32 {
        match self {
            Feature::QuotedNames | Feature::Restore => 1,
            Feature::Users => 2,
            Feature::SortedRuns => 3,
            Feature::Scopes
            | Feature::UserTokens
            | Feature::OwnDatabases
            | Feature::Recovery
            | Feature::TokenFloors
            | Feature::Withdrawals
            | Feature::Feed
            | Feature::Commits
            | Feature::Bindings
            | Feature::Lookups
            | Feature::Transactions
            | Feature::Constraints
            | Feature::FullMinority
            | Feature::Functions
            | Feature::Pipelines => 4,
            Feature::FeedCuts
            | Feature::KeyContents
            | Feature::DeletionById
            | Feature::DatabaseReceipts
            | Feature::ClockJumps => 5,
        }
    }

    /// Whether a group of this level has it.
    pub(crate) fn exists_at(self, level: u32) -> bool {
        level >= self.level()
    }

    /// The first release that has it.
    pub(crate) fn release(self) -> &'static str {
        match self.level() {
            ..=3 => "0.1.1",
            4 => "0.1.2",
            _ => "0.1.3",
        }
    }

    /// Its name in the error of a request that has to wait for it.
    pub(crate) fn what(self) -> &'static str {
        match self {
            Feature::QuotedNames => "an index on a lambda or on a field whose name needs quotes",
            Feature::Restore => "storing documents with their versions and times",
            Feature::Users | Feature::UserTokens => "changing users",
            Feature::SortedRuns => "building an index from sorted runs",
            Feature::Scopes => "a request id that belongs to its user",
            Feature::OwnDatabases => "a database of PSDB's own",
            Feature::Bindings => "a lambda whose parameters do not fit into its text",
            Feature::Commits => "a write with a condition on more than the version",
            Feature::Lookups => "reading from several shards in one request",
            Feature::Pipelines => "a pipeline",
            Feature::Feed => "the change feed",
            Feature::Recovery => "a recovery from one master",
            Feature::FeedCuts => "dropping single changes of a feed",
            Feature::KeyContents => "reserving an idempotency key",
            Feature::DeletionById => "deleting a database by its id",
            Feature::DatabaseReceipts => "a receipt that belongs to a database",
            Feature::ClockJumps => "noting a jump of the clock",
            Feature::TokenFloors => "skipping fencing tokens",
            Feature::Withdrawals => "withdrawing a claim to a lock",
            Feature::FullMinority => "writing while one disk is nearly full",
            Feature::Transactions => "a transaction or a snapshot",
            Feature::Constraints => "a unique index, expiry or a rule",
            Feature::Functions => {
                "a lambda that computes with times, or uses now, math or more of re"
            }
        }
    }
}
