//! The kinds of problems that `status` reports, each with its name and its advice.
//!
//! A kind is one row of a table, so there is no kind without advice.
//!
//! A client finds some problems itself. Others only a node can see: it sends a [`Finding`], which
//! is a sentence that begins with the words of its [`Symptom`]. These words identify the kind, and
//! a client can show a sentence that it does not know.
//!
//! Invariant: the name of a kind and the first words of a symptom never change.
//!
//! **See also:** `client::Problem`, which says where a problem is.

use std::fmt;

macro_rules! kinds {
    (
        found { $($found:ident $found_name:literal: $found_advice:literal,)* }
        reported { $($symptom:ident $name:literal, $opening:literal: $advice:literal,)* }
        found_later { $($later:ident $later_name:literal: $later_advice:literal,)* }
    ) => {
        /// The kind of a problem. Programs decide by the kind; the text of a problem may change.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum ProblemKind {
            $(#[doc = concat!("`", $found_name, "`: ", $found_advice, ".")] $found,)*
            $(#[doc = concat!("`", $name, "`: ", $advice, ".")] $symptom,)*
            $(#[doc = concat!("`", $later_name, "`: ", $later_advice, ".")] $later,)*
        }

        /// A kind of problem that a node reports.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Symptom {
            $(#[doc = concat!("Its sentence begins with `", $opening, "`.")] $symptom,)*
        }

        impl ProblemKind {
            /// All kinds of this release.
            pub const ALL: &[ProblemKind] = &[$(Self::$found,)* $(Self::$symptom,)* $(Self::$later,)*];

            /// Returns the name in JSON, gRPC and Python, such as `disk_full`.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$found => $found_name,)*
                    $(Self::$symptom => $name,)*
                    $(Self::$later => $later_name,)*
                }
            }

            /// Returns what an operator can do about it, in one sentence.
            pub fn advice(self) -> &'static str {
                match self {
                    $(Self::$found => $found_advice,)*
                    $(Self::$symptom => $advice,)*
                    $(Self::$later => $later_advice,)*
                }
            }

            /// The first words of each kind that a node reports.
            const OPENINGS: &[(&str, ProblemKind)] = &[$(($opening, Self::$symptom),)*];
        }

        impl Symptom {
            fn opening(self) -> &'static str {
                match self {
                    $(Self::$symptom => $opening,)*
                }
            }
        }
    };
}

kinds! {
    found {
        Unplaced "unplaced":
            "start as many workers as a shard has replicas",
        MasterDown "master_down":
            "start it; if its machine is lost, remove it and add a master with a new name",
        MastersAtRisk "masters_at_risk":
            "start the missing masters before you stop or restart another",
        NoMasterLeads "no_master_leads":
            "check the address and the network, and start masters until a majority runs; if a \
             majority is lost permanently, or is being recovered, see docs/recovery.md",
        WorkerDown "worker_down":
            "start it; if its machine is lost, start a worker with a new name and remove this one",
        Leaderless "leaderless":
            "if a majority of the replicas runs, wait for the election, and check the network \
             between their workers; 'shards' shows where they are",
        MajorityLost "majority_lost":
            "start workers until a majority of the replicas runs; if their disks are lost, run \
             'psdb-server recover --lost' on a worker that has one, or restore a backup; see \
             docs/recovery.md",
        ShardsAtRisk "shards_at_risk":
            "start the missing workers, or wait until their data is copied, before you stop \
             another worker",
        Unusable "replica_unusable":
            "look at its log, or move the replicas to another worker with 'shard move'",
        UnfinishedRestore "unfinished_restore":
            "if it does not run any more, repeat 'restore' with the same backup to complete it, or \
             delete what it has restored with 'restore --abandon'",
        UnfinishedConstraint "unfinished_constraint":
            "if the command that sets it does not run any more, repeat it, or drop the constraint",
        Unknown "unknown":
            "this client is older than that node: ask again with a client of the node's release",
    }
    reported {
        DiskFull "disk_full", "its disk is nearly full":
            "remove other files from that disk, enlarge it, or replace the node; on a worker, \
             deleting documents helps too; it catches up by itself when it has room",
        WritesRefused "writes_refused", "only deletions are accepted":
            "a majority of the replicas has to run and have room: start the missing workers, or \
             make room on the disks that are nearly full",
        IndexWaits "index_waits", "an index waits for space":
            "make room on the disks that are nearly full, or drop the index; it is built as soon \
             as there is room",
        SnapshotWaits "snapshot_waits", "a replica has no room to catch up":
            "free three times the size of that shard on its disk, or move the replica with 'shard \
             move'",
        Lagging "replicas_behind", "the replicas at":
            "look for a slow disk or network there, and stop no other worker until they have \
             caught up",
        WrongClock "wrong_clock", "its clock is":
            "set the clock of that machine, preferably with NTP",
        ExpiryBacklog "expiry_backlog", "expiry has a backlog":
            "set the clocks if one is wrong; otherwise wait until the leader has deleted them",
        StuckTransactions "stuck_transactions", "transactions cannot be decided":
            "start workers until every shard has a leader; each transaction is then completed or \
             undone",
        Damaged "damaged_replica", "a replica is damaged":
            "it is rebuilt by itself as soon as a healthy replica answers and its \
             disk has room for twice its size; otherwise see docs/recovery.md; check that disk",
        Disputed "replicas_differ", "its replica differs":
            "start all replicas of that group, so that a majority decides; if all of them run, \
             make a backup and see docs/recovery.md",
        UpgradeHeld "upgrade_held", "it holds the upgrade":
            "when all nodes run well with the new release, end the hold with 'upgrade \
             finish'",
        OldRelease "old_release", "its release is older than":
            "the upgrade is finished, so there is no rollback: start it with the new program",
        Certificate "certificate", "a certificate in":
            "replace that file with a valid certificate; the node reads it without a restart",
        Storage "storage_failed", "its disk takes no writes":
            "check that disk, and the data directory of the node; if its data is lost, replace the \
             node with one of a new name",
        KeysLost "keys_lost", "its data keys cannot be read":
            "put back the file 'data-keys' of its directory, or take a backup now: the node would \
             not start again",
        RecoveryWaits "recovery_waits", "its recovery of shards waits":
            "remove that cause; until then this worker runs no replica; see docs/recovery.md",
        TooFewReplicas "too_few_replicas", "its shards lack replicas":
            "start new workers under new names, until there are as many as a shard has replicas; \
             then wait until the data is copied",
        GivenUp "worker_given_up", "it was given up":
            "start a worker under a new name, and remove this one when it has no shards",
    }
    // Released kinds keep their numbers, so these cannot stand with the first ones.
    found_later {
        Unreachable "nodes_cut_off":
            "check the network, the firewall and the peer addresses between these nodes; until \
             then, stop no other node",
        OneReplica "one_replica":
            "a cluster keeps the number of replicas that it began with: make backups, or restore \
             one into a new cluster with --replicas 3",
    }
}

impl ProblemKind {
    /// Returns the kind of a sentence that a node has reported.
    pub(crate) fn of_sentence(sentence: &str) -> ProblemKind {
        let known = Self::OPENINGS.iter().find(|(words, _)| sentence.starts_with(words));
        known.map_or(Self::Unknown, |(_, kind)| *kind)
    }
}

/// A problem that a node reports, in one sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding(String);

impl Symptom {
    /// Returns the sentence that has the first words of this symptom, a space, and `rest`.
    pub fn finding(self, rest: impl fmt::Display) -> Finding {
        Finding(format!("{} {rest}", self.opening()))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<Finding> for String {
    fn from(finding: Finding) -> String {
        finding.0
    }
}

#[cfg(test)]
mod tests {
    //! Proves that no two kinds share a name or an advice, and that a sentence has its kind.

    use super::ProblemKind;

    #[test]
    fn the_first_words_of_a_sentence_are_its_kind() {
        for (sentence, kind) in [
            ("its disk is nearly full and takes nothing but deletions", "disk_full"),
            ("the replicas at w1:7 are far behind (shards 1)", "replicas_behind"),
            ("its clock is 7 s behind the others: set it right", "wrong_clock"),
            ("a certificate in w1.pem has expired", "certificate"),
            ("its fan is loud", "unknown"),
        ] {
            assert_eq!(ProblemKind::of_sentence(sentence).as_str(), kind);
        }
    }

    #[test]
    fn each_kind_has_a_name_and_an_advice_of_its_own() {
        for (at, kind) in ProblemKind::ALL.iter().enumerate() {
            assert!(!kind.advice().is_empty(), "{kind:?}");
            for other in &ProblemKind::ALL[..at] {
                assert_ne!(kind.as_str(), other.as_str());
                assert_ne!(kind.advice(), other.advice());
            }
        }
    }
}
