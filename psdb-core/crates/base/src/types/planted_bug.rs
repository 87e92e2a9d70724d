//! Bugs that are put into PSDB on purpose, to prove that its tests find them.
//!
//! They exist only with the feature `planted-bugs`. There the environment variable
//! `PSDB_PLANTED_BUG` chooses one, and the code that it belongs to asks [`is_planted`]. Without the
//! feature this is always `false`, so the compiler removes the bugs.
//!
//! **See also:** `scripts/planted-bugs`, which looks for a seed that finds each of them.

macro_rules! bugs {
    ($($(#[$doc:meta])* $bug:ident: $name:literal,)*) => {
        /// A bug that tests must find.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum PlantedBug {
            $($(#[$doc])* $bug,)*
        }

        /// Each bug, and the name with which it is chosen.
        #[cfg(feature = "planted-bugs")]
        const NAMES: &[(PlantedBug, &str)] = &[$((PlantedBug::$bug, $name),)*];
    };
}

// The script chooses the workload of a bug by its place in this list.
bugs! {
    /// The log is written, but not synced.
    NoSync: "no-sync",
    /// A write is acknowledged although most replicas do not have it.
    NoMajority: "no-majority",
    /// A replica answers before its vote is durable.
    VoteNotSynced: "vote-not-synced",
    /// A leader answers reads without asking whether it still leads.
    ReadWithoutMajority: "read-without-majority",
    /// Recovery loses the end of the log.
    LogCut: "log-cut",
    /// A damaged page is used.
    ChecksumIgnored: "checksum-ignored",
    /// The scrub takes no checkpoint for pages that a compaction has moved.
    ScrubMissesMoves: "scrub-misses-moves",
    /// A write that is sent again is applied again.
    RetryAppliedTwice: "retry-applied-twice",
    /// The name of a new log file is not durable.
    DirectoryNotSynced: "directory-not-synced",
    /// After a failed sync the log is synced once more, and goes on.
    FailedSyncRepeated: "failed-sync-repeated",
    /// A snapshot lacks the last entry of each tree.
    SnapshotIncomplete: "snapshot-incomplete",
    /// An old order to change the members of a group is followed.
    OldOrderFollowed: "old-order-followed",
    /// A query leaves out the shards that do not answer.
    QueryIncomplete: "query-incomplete",
    /// A write that may have been applied is reported as not applied.
    OutcomeDenied: "outcome-denied",
    /// A leader still leads after a restart, and answers reads before it has applied its log.
    LeaderAfterRestart: "leader-after-restart",
    /// An update does not add the new index entries.
    IndexEntryForgotten: "index-entry-forgotten",
    /// A lease that has ended can still be renewed and released.
    ExpiredLockValid: "expired-lock-valid",
    /// A planned change is applied to any document that has the version of the one that was read.
    ConditionByVersion: "condition-by-version",
    /// Each attempt of a claim with an idempotency key chooses its shard by itself.
    ClaimWithoutChoice: "claim-without-choice",
    /// A computed change is refused because of changes that are only planned.
    ErrorBeforeEntry: "error-before-entry",
    /// A client uses the answer to a lookup although no majority has the term of its leader.
    LookupWithoutMajority: "lookup-without-majority",
    /// A client uses the answer of a replica although the log of another one is longer.
    LongerLogIgnored: "longer-log-ignored",
    /// Only a replica that lacks very many entries is reported as behind.
    LagInEntries: "lag-in-entries",
    /// A node with a damaged entry in its log does not start.
    DamagedLogStops: "damaged-log-stops",
    /// The old sectors of a moved page are free while the older superblock leads to them.
    SectorsReusedEarly: "sectors-reused-early",
    /// A changed chunk of the page map reaches only one of its two copies.
    ChunkInOneMap: "chunk-in-one-map",
    /// Two pages get the sectors of each other.
    ImagesSwapped: "images-swapped",
    /// A packed array has its floats rounded to 4 bytes.
    PackingRounds: "packing-rounds",
    /// The nonce of an entry is its place in the log.
    NonceRepeats: "nonce-repeats",
    /// A directory opens with a wrong key, so its log looks damaged.
    WrongKeyAccepted: "wrong-key-accepted",
    /// A sort of an encrypted node spills plain text.
    PlainSpill: "plain-spill",
    /// The file of a snapshot is not encrypted.
    PlainSnapshot: "plain-snapshot",
    /// A backup ignores its key.
    PlainBackup: "plain-backup",
    /// An update leaves the postings of the old text.
    OldPostingStays: "old-posting-stays",
    /// A block of postings loses one when it is split.
    FullBlockLosesOne: "full-block-loses-one",
    /// A text score has the statistics of only one shard.
    StatisticsOfOneShard: "statistics-of-one-shard",
    /// Each page of a query has new statistics.
    StatisticsPerPage: "statistics-per-page",
    /// Equal scores or distances are in the order of the index, not of their ids.
    TieByCandidate: "tie-by-candidate",
    /// The filter of a search runs only on as many documents as its limit.
    FilterAfterLimit: "filter-after-limit",
    /// The bound of a vector leaves out the error of its code.
    BoundWithoutError: "bound-without-error",
    /// An update keeps the code of the old vector.
    OldCodeStays: "old-code-stays",
    /// The products of a long vector are added in 32 bits.
    SumOverflows: "sum-overflows",
    /// A transaction does not lock what it has read on shards that it does not write to.
    ReadShardsNotPrepared: "read-shards-not-prepared",
    /// The only member of a group applies an entry before it is durable.
    AppliedBeforeSync: "applied-before-sync",
    /// A transaction of an embedded database reads although its earlier reads have changed.
    ReadAtOnceUnchecked: "read-at-once-unchecked",
    /// An embedded database applies a write, and then lets its client send it as a message.
    DeclinedWriteApplied: "declined-write-applied",
    /// A read does not wait for a prepared transaction that writes its documents.
    ReadsDoNotWait: "reads-do-not-wait",
    /// The same, only for lookups.
    LookupsDoNotWait: "lookups-do-not-wait",
    /// A plain write does not wait for a prepared transaction.
    LockIgnored: "lock-ignored",
    /// A transaction does not check its other shards after a read.
    OtherShardsNotChecked: "other-shards-not-checked",
    /// A snapshot does not check that the states of its shards were true at one moment.
    SnapshotNotChecked: "snapshot-not-checked",
    /// A query does not check whether a shard was behind a transaction that another has applied.
    HorizonIgnored: "horizon-ignored",
    /// A leader votes no without an entry, also if the request has got a yes before.
    VoteNotLogged: "vote-not-logged",
    /// A filter is not tested against a document as it was before its change.
    OnlyAfterTested: "only-after-tested",
    /// The filters of a prepared transaction lock nothing.
    PreparedFiltersSkipped: "prepared-filters-skipped",
    /// A transaction commits although an entry came between its test and its own.
    TestedIndexIgnored: "tested-index-ignored",
    /// Reads count as unchanged although the list of recent changes begins after them.
    ShortListAccepted: "short-list-accepted",
    /// A shard can vote yes after it has told another leader that it has not voted.
    FloorNotRaised: "floor-not-raised",
    /// A shard forgets a transaction as soon as it has applied it.
    CommitForgotten: "commit-forgotten",
    /// A checkpoint lacks the prepared transactions.
    RecordsNotStored: "records-not-stored",
    /// A backup that loses the snapshot of a shard takes a new one of that shard only.
    BackupRenewsOneShard: "backup-renews-one-shard",
    /// Documents expire by the clock of one replica, the leader, whatever the others show.
    ExpiryByOwnClock: "expiry-by-own-clock",
    /// A feed shows records that a prepared transaction may still come before.
    FeedAboveMark: "feed-above-mark",
    /// Each part of a transaction keeps the stamp that its own shard has proposed.
    FeedOwnStamp: "feed-own-stamp",
    /// A write after a transaction can get a lower stamp.
    FeedCounterNotRaised: "feed-counter-not-raised",
    /// A reader whose records were dropped goes on with the oldest one that is kept.
    TrimWithoutGap: "trim-without-gap",
    /// A reader does not wait for the other parts of a transaction.
    FeedPartAlone: "feed-part-alone",
    /// Expiry leaves no record in the feed.
    ExpiryNotInFeed: "expiry-not-in-feed",
    /// A reader reports a clearing when the first shard has it.
    ClearNotAwaited: "clear-not-awaited",
    /// A resharding switches although a transaction is still prepared on a former shard.
    FencePassesIntent: "fence-passes-intent",
    /// A fenced shard answers reads.
    FenceLetsReads: "fence-lets-reads",
    /// A write with an idempotency key does not ask the former shards of its database.
    RetrySkipsFormerShard: "retry-skips-former-shard",
    /// The target of a resharding lets documents expire during the copy.
    TargetExpires: "target-expires",
    /// A copied claim names the former shard of its owner.
    ClaimKeepsShard: "claim-keeps-shard",
    /// The shard that keeps the outcome of a transaction changes when shards are added.
    KeyHomeChanges: "key-home-changes",
    /// A reader goes to the next feed when the first former shard has ended.
    ReaderLeavesEarly: "reader-leaves-early",
    /// A resharding switches although it was aborted.
    SwitchAfterAbort: "switch-after-abort",
    /// The target of a resharding applies a batch that a later one has overtaken.
    OlderBatchApplied: "older-batch-applied",
    /// The copy of a migration applies a batch whose turn is over.
    LateBatchArrives: "late-batch-arrives",
    /// A database that has migrated gives a transaction its vote.
    MovedSourceVotes: "moved-source-votes",
    /// A migration copies no claims on unique values.
    ClaimsStayBehind: "claims-stay-behind",
    /// A migration is undone although the target has taken writes.
    UndoDropsWrites: "undo-drops-writes",
}

/// Whether this bug is in the program.
#[cfg(feature = "planted-bugs")]
pub fn is_planted(bug: PlantedBug) -> bool {
    static CHOSEN: std::sync::OnceLock<Option<PlantedBug>> = std::sync::OnceLock::new();
    let chosen = CHOSEN.get_or_init(|| {
        let name = std::env::var("PSDB_PLANTED_BUG").ok()?;
        let found = NAMES.iter().find(|(_, known)| *known == name).map(|(bug, _)| *bug);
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
