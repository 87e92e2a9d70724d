//! Bugs that are put into PSDB on purpose, to prove that its tests find them.
//!
//! They exist only with the feature `planted-bugs`. There the environment variable
//! `PSDB_PLANTED_BUG` chooses one, and the code that it belongs to asks [`is_planted`]. Without the
//! feature this is always `false`, so the compiler removes the bugs.
//!
//! **See also:** `scripts/planted-bugs`, which looks for a seed that finds each of them.

/// A bug that tests must find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlantedBug {
    /// The log is written, but not synced.
    NoSync,
    /// A write is acknowledged although most replicas do not have it.
    NoMajority,
    /// A replica answers before its vote is durable.
    VoteNotSynced,
    /// A leader answers reads without asking whether it still leads.
    ReadWithoutMajority,
    /// Recovery loses the end of the log.
    LogCut,
    /// A damaged page is used.
    ChecksumIgnored,
    /// A write that is sent again is applied again.
    RetryAppliedTwice,
    /// The name of a new log file is not durable.
    DirectoryNotSynced,
    /// After a failed sync the log is synced once more, and goes on.
    FailedSyncRepeated,
    /// A snapshot lacks the last entry of each tree.
    SnapshotIncomplete,
    /// An old order to change the members of a group is followed.
    OldOrderFollowed,
    /// A query leaves out the shards that do not answer.
    QueryIncomplete,
    /// A write that may have been applied is reported as not applied.
    OutcomeDenied,
    /// A leader still leads after a restart, and answers reads before it has applied its log.
    LeaderAfterRestart,
    /// An update does not add the new index entries.
    IndexEntryForgotten,
    /// A lease that has ended can still be renewed and released.
    ExpiredLockValid,
    /// A planned change is applied to any document that has the version of the one that was read.
    ConditionByVersion,
    /// Each attempt of a claim with an idempotency key chooses its shard by itself.
    ClaimWithoutChoice,
    /// A computed change is refused because of changes that are only planned.
    ErrorBeforeEntry,
    /// A client uses the answer to a lookup although no majority has the term of its leader.
    LookupWithoutMajority,
    /// A transaction does not lock what it has read on shards that it does not write to.
    ReadShardsNotPrepared,
    /// A read does not wait for a prepared transaction that writes its documents.
    ReadsDoNotWait,
    /// The same, only for lookups.
    LookupsDoNotWait,
    /// A plain write does not wait for a prepared transaction.
    LockIgnored,
    /// A transaction does not check its other shards after a read.
    OtherShardsNotChecked,
    /// A snapshot does not check that the states of its shards were true at one moment.
    SnapshotNotChecked,
    /// A leader votes no without an entry, also if the request has got a yes before.
    VoteNotLogged,
    /// A filter is not tested against a document as it was before its change.
    OnlyAfterTested,
    /// The filters of a prepared transaction lock nothing.
    PreparedFiltersSkipped,
    /// A transaction commits although an entry came between its test and its own.
    TestedIndexIgnored,
    /// Reads count as unchanged although the list of recent changes begins after them.
    ShortListAccepted,
    /// A shard can vote yes after it has told another leader that it has not voted.
    FloorNotRaised,
    /// A shard forgets a transaction as soon as it has applied it.
    CommitForgotten,
    /// A checkpoint lacks the prepared transactions.
    RecordsNotStored,
    /// A backup that loses the snapshot of a shard takes a new one of that shard only.
    BackupRenewsOneShard,
    /// Documents expire by the clock of one replica, the leader, whatever the others show.
    ExpiryByOwnClock,
    /// A feed shows records that a prepared transaction may still come before.
    FeedAboveMark,
    /// Each part of a transaction keeps the stamp that its own shard has proposed.
    FeedOwnStamp,
    /// A write after a transaction can get a lower stamp.
    FeedCounterNotRaised,
    /// A reader whose records were dropped goes on with the oldest one that is kept.
    TrimWithoutGap,
    /// A reader does not wait for the other parts of a transaction.
    FeedPartAlone,
    /// Expiry leaves no record in the feed.
    ExpiryNotInFeed,
    /// A reader reports a clearing when the first shard has it.
    ClearNotAwaited,
    /// Only a replica that lacks very many entries is reported as behind.
    LagInEntries,
    /// A node with a damaged entry in its log does not start.
    DamagedLogStops,
    /// A client uses the answer of a replica although the log of another one is longer.
    LongerLogIgnored,
    /// The only member of a group applies an entry before it is durable.
    AppliedBeforeSync,
    /// A transaction of an embedded database reads although its earlier reads have changed.
    ReadAtOnceUnchecked,
    /// An embedded database applies a write, and then lets its client send it as a message.
    DeclinedWriteApplied,
    /// The old sectors of a moved page are free while the older superblock leads to them.
    SectorsReusedEarly,
    /// A changed chunk of the page map reaches only one of its two copies.
    ChunkInOneMap,
    /// Two pages get the sectors of each other.
    ImagesSwapped,
    /// A packed array has its floats rounded to 4 bytes.
    PackingRounds,
    /// The nonce of an entry is its place in the log.
    NonceRepeats,
    /// A directory opens with a wrong key, so its log looks damaged.
    WrongKeyAccepted,
    /// A sort of an encrypted node spills plain text.
    PlainSpill,
    /// The file of a snapshot is not encrypted.
    PlainSnapshot,
    /// A backup ignores its key.
    PlainBackup,
    /// A resharding switches although a transaction is still prepared on a former shard.
    FencePassesIntent,
    /// A fenced shard answers reads.
    FenceLetsReads,
    /// A write with an idempotency key does not ask the former shards of its database.
    RetrySkipsFormerShard,
    /// The target of a resharding lets documents expire during the copy.
    TargetExpires,
    /// A copied claim names the former shard of its owner.
    ClaimKeepsShard,
    /// The shard that keeps the outcome of a transaction changes when shards are added.
    KeyHomeChanges,
    /// A reader goes to the next feed when the first former shard has ended.
    ReaderLeavesEarly,
    /// A resharding switches although it was aborted.
    SwitchAfterAbort,
    /// The target of a resharding applies a batch that a later one has overtaken.
    OlderBatchApplied,
    /// The copy of a migration applies a batch whose turn is over.
    LateBatchArrives,
    /// A database that has migrated gives a transaction its vote.
    MovedSourceVotes,
    /// A migration copies no claims on unique values.
    ClaimsStayBehind,
    /// A migration is undone although the target has taken writes.
    UndoDropsWrites,
    /// An update leaves the postings of the old text.
    OldPostingStays,
    /// A block of postings loses one when it is split.
    FullBlockLosesOne,
    /// A text score has the statistics of only one shard.
    StatisticsOfOneShard,
    /// Each page of a query has new statistics.
    StatisticsPerPage,
    /// Equal scores or distances are in the order of the index, not of their ids.
    TieByCandidate,
    /// The filter of a search runs only on as many documents as its limit.
    FilterAfterLimit,
    /// The bound of a vector leaves out the error of its code.
    BoundWithoutError,
    /// An update keeps the code of the old vector.
    OldCodeStays,
    /// The products of a long vector are added in 32 bits.
    SumOverflows,
}

impl PlantedBug {
    /// All bugs.
    pub const ALL: [PlantedBug; 80] = [
        PlantedBug::NoSync,
        PlantedBug::NoMajority,
        PlantedBug::VoteNotSynced,
        PlantedBug::ReadWithoutMajority,
        PlantedBug::LogCut,
        PlantedBug::ChecksumIgnored,
        PlantedBug::RetryAppliedTwice,
        PlantedBug::DirectoryNotSynced,
        PlantedBug::FailedSyncRepeated,
        PlantedBug::SnapshotIncomplete,
        PlantedBug::OldOrderFollowed,
        PlantedBug::QueryIncomplete,
        PlantedBug::OutcomeDenied,
        PlantedBug::LeaderAfterRestart,
        PlantedBug::IndexEntryForgotten,
        PlantedBug::ExpiredLockValid,
        PlantedBug::ConditionByVersion,
        PlantedBug::ClaimWithoutChoice,
        PlantedBug::ErrorBeforeEntry,
        PlantedBug::LookupWithoutMajority,
        PlantedBug::LongerLogIgnored,
        PlantedBug::LagInEntries,
        PlantedBug::DamagedLogStops,
        PlantedBug::SectorsReusedEarly,
        PlantedBug::ChunkInOneMap,
        PlantedBug::ImagesSwapped,
        PlantedBug::PackingRounds,
        PlantedBug::NonceRepeats,
        PlantedBug::WrongKeyAccepted,
        PlantedBug::PlainSpill,
        PlantedBug::PlainSnapshot,
        PlantedBug::PlainBackup,
        PlantedBug::OldPostingStays,
        PlantedBug::FullBlockLosesOne,
        PlantedBug::StatisticsOfOneShard,
        PlantedBug::StatisticsPerPage,
        PlantedBug::TieByCandidate,
        PlantedBug::FilterAfterLimit,
        PlantedBug::BoundWithoutError,
        PlantedBug::OldCodeStays,
        PlantedBug::SumOverflows,
        PlantedBug::ReadShardsNotPrepared,
        PlantedBug::AppliedBeforeSync,
        PlantedBug::ReadAtOnceUnchecked,
        PlantedBug::DeclinedWriteApplied,
        PlantedBug::ReadsDoNotWait,
        PlantedBug::LookupsDoNotWait,
        PlantedBug::LockIgnored,
        PlantedBug::OtherShardsNotChecked,
        PlantedBug::SnapshotNotChecked,
        PlantedBug::VoteNotLogged,
        PlantedBug::OnlyAfterTested,
        PlantedBug::PreparedFiltersSkipped,
        PlantedBug::TestedIndexIgnored,
        PlantedBug::ShortListAccepted,
        PlantedBug::FloorNotRaised,
        PlantedBug::CommitForgotten,
        PlantedBug::RecordsNotStored,
        PlantedBug::BackupRenewsOneShard,
        PlantedBug::ExpiryByOwnClock,
        PlantedBug::FeedAboveMark,
        PlantedBug::FeedOwnStamp,
        PlantedBug::FeedCounterNotRaised,
        PlantedBug::TrimWithoutGap,
        PlantedBug::FeedPartAlone,
        PlantedBug::ExpiryNotInFeed,
        PlantedBug::ClearNotAwaited,
        PlantedBug::FencePassesIntent,
        PlantedBug::FenceLetsReads,
        PlantedBug::RetrySkipsFormerShard,
        PlantedBug::TargetExpires,
        PlantedBug::ClaimKeepsShard,
        PlantedBug::KeyHomeChanges,
        PlantedBug::ReaderLeavesEarly,
        PlantedBug::SwitchAfterAbort,
        PlantedBug::OlderBatchApplied,
        PlantedBug::LateBatchArrives,
        PlantedBug::MovedSourceVotes,
        PlantedBug::ClaimsStayBehind,
        PlantedBug::UndoDropsWrites,
    ];

    /// The name with which it is chosen.
    pub fn as_str(self) -> &'static str {
        match self {
            PlantedBug::NoSync => "no-sync",
            PlantedBug::NoMajority => "no-majority",
            PlantedBug::VoteNotSynced => "vote-not-synced",
            PlantedBug::ReadWithoutMajority => "read-without-majority",
            PlantedBug::LogCut => "log-cut",
            PlantedBug::ChecksumIgnored => "checksum-ignored",
            PlantedBug::RetryAppliedTwice => "retry-applied-twice",
            PlantedBug::DirectoryNotSynced => "directory-not-synced",
            PlantedBug::FailedSyncRepeated => "failed-sync-repeated",
            PlantedBug::SnapshotIncomplete => "snapshot-incomplete",
            PlantedBug::OldOrderFollowed => "old-order-followed",
            PlantedBug::QueryIncomplete => "query-incomplete",
            PlantedBug::OutcomeDenied => "outcome-denied",
            PlantedBug::LeaderAfterRestart => "leader-after-restart",
            PlantedBug::IndexEntryForgotten => "index-entry-forgotten",
            PlantedBug::ExpiredLockValid => "expired-lock-valid",
            PlantedBug::ConditionByVersion => "condition-by-version",
            PlantedBug::ClaimWithoutChoice => "claim-without-choice",
            PlantedBug::ErrorBeforeEntry => "error-before-entry",
            PlantedBug::LookupWithoutMajority => "lookup-without-majority",
            PlantedBug::LongerLogIgnored => "longer-log-ignored",
            PlantedBug::LagInEntries => "lag-in-entries",
            PlantedBug::DamagedLogStops => "damaged-log-stops",
            PlantedBug::SectorsReusedEarly => "sectors-reused-early",
            PlantedBug::ChunkInOneMap => "chunk-in-one-map",
            PlantedBug::ImagesSwapped => "images-swapped",
            PlantedBug::PackingRounds => "packing-rounds",
            PlantedBug::NonceRepeats => "nonce-repeats",
            PlantedBug::WrongKeyAccepted => "wrong-key-accepted",
            PlantedBug::PlainSpill => "plain-spill",
            PlantedBug::PlainSnapshot => "plain-snapshot",
            PlantedBug::PlainBackup => "plain-backup",
            PlantedBug::OldPostingStays => "old-posting-stays",
            PlantedBug::FullBlockLosesOne => "full-block-loses-one",
            PlantedBug::StatisticsOfOneShard => "statistics-of-one-shard",
            PlantedBug::StatisticsPerPage => "statistics-per-page",
            PlantedBug::TieByCandidate => "tie-by-candidate",
            PlantedBug::FilterAfterLimit => "filter-after-limit",
            PlantedBug::BoundWithoutError => "bound-without-error",
            PlantedBug::OldCodeStays => "old-code-stays",
            PlantedBug::SumOverflows => "sum-overflows",
            PlantedBug::ReadShardsNotPrepared => "read-shards-not-prepared",
            PlantedBug::AppliedBeforeSync => "applied-before-sync",
            PlantedBug::ReadAtOnceUnchecked => "read-at-once-unchecked",
            PlantedBug::DeclinedWriteApplied => "declined-write-applied",
            PlantedBug::ReadsDoNotWait => "reads-do-not-wait",
            PlantedBug::LookupsDoNotWait => "lookups-do-not-wait",
            PlantedBug::LockIgnored => "lock-ignored",
            PlantedBug::OtherShardsNotChecked => "other-shards-not-checked",
            PlantedBug::SnapshotNotChecked => "snapshot-not-checked",
            PlantedBug::VoteNotLogged => "vote-not-logged",
            PlantedBug::OnlyAfterTested => "only-after-tested",
            PlantedBug::PreparedFiltersSkipped => "prepared-filters-skipped",
            PlantedBug::TestedIndexIgnored => "tested-index-ignored",
            PlantedBug::ShortListAccepted => "short-list-accepted",
            PlantedBug::FloorNotRaised => "floor-not-raised",
            PlantedBug::CommitForgotten => "commit-forgotten",
            PlantedBug::RecordsNotStored => "records-not-stored",
            PlantedBug::BackupRenewsOneShard => "backup-renews-one-shard",
            PlantedBug::ExpiryByOwnClock => "expiry-by-own-clock",
            PlantedBug::FeedAboveMark => "feed-above-mark",
            PlantedBug::FeedOwnStamp => "feed-own-stamp",
            PlantedBug::FeedCounterNotRaised => "feed-counter-not-raised",
            PlantedBug::TrimWithoutGap => "trim-without-gap",
            PlantedBug::FeedPartAlone => "feed-part-alone",
            PlantedBug::ExpiryNotInFeed => "expiry-not-in-feed",
            PlantedBug::ClearNotAwaited => "clear-not-awaited",
            PlantedBug::FencePassesIntent => "fence-passes-intent",
            PlantedBug::FenceLetsReads => "fence-lets-reads",
            PlantedBug::RetrySkipsFormerShard => "retry-skips-former-shard",
            PlantedBug::TargetExpires => "target-expires",
            PlantedBug::ClaimKeepsShard => "claim-keeps-shard",
            PlantedBug::KeyHomeChanges => "key-home-changes",
            PlantedBug::ReaderLeavesEarly => "reader-leaves-early",
            PlantedBug::SwitchAfterAbort => "switch-after-abort",
            PlantedBug::OlderBatchApplied => "older-batch-applied",
            PlantedBug::LateBatchArrives => "late-batch-arrives",
            PlantedBug::MovedSourceVotes => "moved-source-votes",
            PlantedBug::ClaimsStayBehind => "claims-stay-behind",
            PlantedBug::UndoDropsWrites => "undo-drops-writes",
        }
    }
}

/// Whether this bug is in the program.
#[cfg(feature = "planted-bugs")]
pub fn is_planted(bug: PlantedBug) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<PlantedBug>> = std::sync::OnceLock::new();
    let chosen = CHOSEN.get_or_init(|| {
        let name = std::env::var("PSDB_PLANTED_BUG").ok()?;
        let found = PlantedBug::ALL.into_iter().find(|bug| bug.as_str() == name);
        assert!(found.is_some(), "PSDB_PLANTED_BUG: there is no bug '{name}'");
        found
    });
    *chosen == Some(bug)
}

/// Whether this bug is in the program: never.
#[cfg(not(feature = "planted-bugs"))]
#[inline]
pub const fn is_planted(_bug: PlantedBug) -> bool {
    false
}
