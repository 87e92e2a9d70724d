//! The commands of the shell, as data.
//!
//! `parse` makes a [`Command`] from a line or from arguments, and `run` executes it. Documents,
//! names and lambdas are kept as written. Only the database checks them, so every client gets the
//! same errors.
//!
//! **See also:** [`offline`](crate::offline), which has the commands for a directory that no
//! process uses.

mod feed;
mod migration;
mod operation;
#[cfg(test)]
mod tests;
mod users;

use std::time::Duration;

use psdb::DocumentId;
use psdb::client::{Expiry, SearchKind, TimeUnit};
use psdb::operations::{GroupSpec, QuerySpec, WriteSpec};
use psdb::query::pipeline::PipelineSpec;

pub(crate) use feed::{Changes, Feed, Start, Undo, Watch};
pub(crate) use migration::{Migrate, MigrationTarget};
#[cfg(test)]
pub(crate) use tests::COMMANDS;
pub(crate) use users::User;

use crate::settings::Format;
use psdb::files::{ExportOptions, ImportOptions};

/// A command of the shell.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Command {
    Create {
        name: String,
        /// The fields of each index.
        indexes: Vec<Vec<String>>,
        shards: Option<u32>,
        deny_full_scan: bool,
    },
    /// Allows or refuses queries that look at every document.
    Configure {
        deny_full_scan: bool,
    },
    Index(Index),
    Constraint(Constraint),
    Reshard(Reshard),
    Migrate(Migrate),
    Use {
        name: String,
    },
    List,
    /// Shows the fields of the documents, from the first `limit` ones.
    Describe {
        limit: Option<u64>,
    },
    Delete {
        name: String,
        /// Do not ask for confirmation.
        yes: bool,
    },
    Clear {
        /// Do not ask for confirmation.
        yes: bool,
    },
    Insert {
        document: String,
    },
    /// Inserts all documents of a JSON array, or none.
    InsertAll {
        documents: String,
    },
    Read {
        id: String,
    },
    /// Shows the document that has a value of a unique index.
    ReadBy {
        index: String,
        value: String,
    },
    /// Changes the document that has the same value of a unique index, or inserts this one.
    UpsertBy {
        index: String,
        document: String,
    },
    /// `query`, or without a filter `readall`.
    Query(Query),
    /// Shows how a query would be run, or with `analyze` runs it and shows what it did.
    Explain {
        query: QuerySpec,
        analyze: bool,
    },
    Search(Search),
    ExplainSearch {
        search: Search,
        analyze: bool,
    },
    /// `from`.
    Pipeline(Pipeline),
    ExplainPipeline {
        pipeline: Pipeline,
        analyze: bool,
    },
    Count(QuerySpec),
    Distinct(GroupSpec),
    Group {
        spec: GroupSpec,
        /// The name of each aggregate. It is empty for a single one without `as`.
        names: Vec<String>,
    },
    /// `update`, `replace` or `delete_doc`.
    WriteOne {
        id: DocumentId,
        spec: WriteSpec,
    },
    /// `find_and_update` or `find_and_delete`.
    WriteFirst {
        query: QuerySpec,
        spec: WriteSpec,
    },
    /// `update_many` or `delete_many`.
    WriteAll {
        query: QuerySpec,
        spec: WriteSpec,
        /// Do not ask for confirmation when all documents would be deleted.
        yes: bool,
    },
    Begin,
    /// Begins a transaction that reads these databases, or all if there is no name.
    BeginReadOnly {
        databases: Vec<String>,
    },
    Commit,
    Abort,
    /// Runs a command that reads, on one snapshot of all shards.
    Snapshot(Box<Command>),
    /// Runs a command that reads, on any replica that is at most this old.
    Stale(Duration, Box<Command>),
    Feed(Feed),
    Watch(Watch),
    History {
        id: String,
    },
    Undo(Undo),
    /// Applies or continues the plan of an earlier `undo`.
    ApplyUndo {
        plan: String,
    },
    /// Creates a database with the documents that the current one had at a time or a token.
    Copy {
        name: String,
        time: String,
        with_constraints: bool,
    },
    Import(Import),
    Export(Export),
    Backup(Backup),
    Compact,
    Workers,
    Masters,
    Shards {
        /// Whether workers are shown by their names, and not by their addresses.
        by_name: bool,
    },
    Console {
        port: Option<u16>,
    },
    /// With `check`, the exit code says whether the cluster is healthy.
    Status {
        check: bool,
        /// How long to wait until it is; [`Duration::MAX`] for no limit.
        wait: Option<Duration>,
    },
    Lock(Lock),
    User(User),
    Member(MemberChange),
    Fault(Fault),
    /// Changes how answers are shown; `None` shows what is chosen.
    Set(Option<Setting>),
    Help {
        topic: Option<String>,
    },
    Version,
    /// Prints a script for the completion of a system shell.
    Completion {
        shell: SystemShell,
    },
    /// Prints the manual page.
    Man,
    Exit,
}

/// What `set` chooses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setting {
    Output(Format),
    Pager(bool),
    /// The largest number of rows in a table on a terminal.
    Rows(usize),
    SkipErrors(bool),
}

/// A system shell that can complete the commands of `psdb`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SystemShell {
    Bash,
    Zsh,
    Fish,
}

/// An action on a directory of backups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Backup {
    Write {
        directory: String,
        plain_text: bool,
    },
    /// Restores the newest backup, or the one with a number: all databases, or only some.
    Restore {
        directory: String,
        number: Option<u64>,
        shards: Option<u32>,
        databases: Vec<String>,
        plain_text: bool,
    },
    /// Abandons a restore that is not complete.
    Abandon {
        yes: bool,
    },
    Verify(Verify),
    Prune(Prune),
}

/// The removal of old backups, which needs no database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Prune {
    pub(crate) directory: String,
    /// How many of the newest backups stay.
    pub(crate) keep: Option<u64>,
    pub(crate) older_than: Option<Duration>,
    pub(crate) yes: bool,
}

/// A trial restore of a backup, which needs no database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verify {
    pub(crate) directory: String,
    pub(crate) number: Option<u64>,
    /// The directory to restore into; `None` for memory.
    pub(crate) scratch: Option<String>,
    /// Lambdas that have to match every document of a database: its name, and the lambda.
    pub(crate) checks: Vec<(String, String)>,
}

/// A query for documents, and where its results go.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Query {
    pub(crate) spec: QuerySpec,
    pub(crate) page: Option<Page>,
    /// The file that gets the results, instead of standard output.
    pub(crate) into: Option<Export>,
}

/// A search by words. The indexes decide the field and the language that are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Search {
    pub(crate) words: String,
    /// A path or a lambda.
    pub(crate) field: Option<String>,
    pub(crate) language: Option<String>,
    /// Whether one of the words is enough.
    pub(crate) any_word: bool,
    /// A lambda that the results have to match too.
    pub(crate) filter: Option<String>,
    pub(crate) select: Option<String>,
    pub(crate) skip: Option<u64>,
    pub(crate) limit: Option<u64>,
    /// The first of the words that may be meant as an option.
    pub(crate) like_option: Option<String>,
}

/// The steps after `from`, and where their results go.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Pipeline {
    pub(crate) source: PipelineOrigin,
    pub(crate) spec: PipelineSpec,
    /// The texts of all its lambdas, in their order.
    pub(crate) lambdas: Vec<String>,
    /// The files that it reads in place of databases.
    pub(crate) files: Vec<SourceFile>,
    /// The file that gets the results, instead of standard output.
    pub(crate) to: Option<Export>,
}

/// A file, a pattern or `-`, with the options for reading it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct SourceFile {
    pub(crate) name: String,
    pub(crate) options: ImportOptions,
}

/// The database that a pipeline reads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PipelineOrigin {
    pub(crate) database: String,
    /// The texts of the lambdas that get its documents as they are stored.
    pub(crate) lambdas: Vec<String>,
}

/// A request for one page of results.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Page {
    /// The largest number of results.
    pub(crate) size: u64,
    /// The token of the previous page; `None` for the first page.
    pub(crate) token: Option<String>,
}

/// An action on the indexes of the current database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Index {
    /// Creates an index. With `wait` the command returns when the index is built.
    Create {
        fields: Vec<String>,
        name: Option<String>,
        /// `None` for an ordinary index.
        kind: Option<SearchKind>,
        wait: bool,
    },
    /// Creates an index in which no two documents have the same value.
    CreateUnique {
        fields: Vec<String>,
        name: Option<String>,
        /// It is only for the documents that match this.
        condition: Option<String>,
    },
    List,
    Drop {
        name: String,
    },
}

/// An action on the expiry or the rules of the current database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Constraint {
    SetExpiry {
        expiry: Expiry,
        unit: Option<TimeUnit>,
        /// Do not ask for confirmation.
        yes: bool,
    },
    DropExpiry,
    SetRule {
        name: String,
        lambda: String,
    },
    DropRule {
        name: String,
    },
    /// Lists them, and the unique indexes.
    List,
}

/// An import of files, or of standard input if the only name is `-`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Import {
    /// At least one. Each is a file, a pattern, or several of these with spaces between them.
    pub(crate) files: Vec<String>,
    pub(crate) options: ImportOptions,
    /// Only read the file, and show what would be imported.
    pub(crate) dry_run: bool,
}

/// An export to a file, or to standard output if its name is `-`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Export {
    pub(crate) file: String,
    pub(crate) options: ExportOptions,
}

/// An action on locks. The database chooses the durations that are `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Lock {
    Acquire { name: String, ttl: Option<Duration>, wait: Option<Duration> },
    Renew { name: String, token: u64, ttl: Option<Duration> },
    Release { name: String, token: u64 },
    List,
}

/// A change of the members of the cluster, or of the placement of replicas. Nodes are given by
/// name.
///
/// With `wait` a command returns when the change is complete. Without `yes` it asks for
/// confirmation first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MemberChange {
    /// Moves all replicas off a worker.
    DrainWorker { worker: String, wait: bool },
    /// Allows replicas on a worker again.
    UndrainWorker { worker: String },
    /// Removes an empty worker from the cluster.
    RemoveWorker { worker: String, yes: bool },
    /// Adds a master that already runs.
    AddMaster { master: String, address: String },
    /// Removes a master permanently.
    RemoveMaster { master: String, yes: bool },
    /// Finishes an upgrade that is held. No rollback is possible after that.
    FinishUpgrade { yes: bool },
    /// Moves one replica of a shard from one worker to another.
    MoveShard { shard: u32, from: String, to: String, wait: bool },
    /// Makes a worker the leader of a shard, or a master that of the masters.
    MoveLeader { shard: Option<u32>, to: String },
    /// Adds shards until the cluster has this many.
    GrowCluster { shards: u32, yes: bool },
}

/// What `reshard` does with the database in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reshard {
    /// Shows the state of the last resharding.
    Show,
    /// Moves it to this many shards. With `wait` the command returns when that has ended.
    Begin {
        shards: u32,
        wait: bool,
    },
    /// Only estimates the space that this needs.
    Estimate {
        shards: u32,
    },
    Abort,
}

/// A fault that `psdb dev` causes in its cluster, or the end of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Stops a node as a crash does.
    Kill(String),
    /// Starts a killed node again.
    Restart(String),
    /// Freezes a node until `heal` or `restart`.
    Pause(String),
    /// Cuts the network between two sets of nodes.
    Partition(Vec<String>, Vec<String>),
    /// Ends all partitions, pauses and drops.
    Heal,
    /// Loses this percentage of all messages.
    Drop(u8),
}

impl Fault {
    /// The name of the command.
    pub(crate) fn name(&self) -> &'static str {
        match self {
            Fault::Kill(_) => "kill",
            Fault::Restart(_) => "restart",
            Fault::Pause(_) => "pause",
            Fault::Partition(..) => "partition",
            Fault::Heal => "heal",
            Fault::Drop(_) => "drop",
        }
    }
}
