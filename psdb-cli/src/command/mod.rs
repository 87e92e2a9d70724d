//! The commands of the shell, as data.
//!
//! `parse` makes a [`Command`] from a line or from arguments, and `run` executes it. Documents,
//! names and lambdas are kept as written. Only the database checks them, so every client gets the
//! same errors.
//!
//! **See also:** [`offline`](crate::offline), which has the commands for a directory that no
//! process uses.

mod users;

use std::time::Duration;

use psdb::Timestamp;
use psdb::client::Expiry;

pub(crate) use users::User;

use crate::settings::Format;
use psdb::files::csv::ColumnType;
use psdb::files::form::Form;

/// A command of the shell.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    ReadAll {
        limit: Option<u64>,
        page: Option<Page>,
    },
    Query(Query),
    /// Shows how a query would be run, or with `analyze` runs it and shows what it did.
    Explain {
        query: Query,
        analyze: bool,
    },
    Count {
        filter: Option<Lambda>,
    },
    Distinct(Group),
    Group(Group),
    UpdateMany {
        filter: Lambda,
        patch: String,
    },
    DeleteMany {
        filter: Lambda,
        /// Do not ask for confirmation when all documents match.
        yes: bool,
    },
    Update(Change),
    Replace(Change),
    DeleteDocument {
        id: String,
        condition: Condition,
    },
    Begin,
    /// Begins a transaction that reads these databases, or all if there is no name.
    BeginReadOnly {
        databases: Vec<String>,
    },
    Commit,
    Abort,
    /// Runs a command that reads, and shows it one moment over all shards.
    Snapshot(Box<Command>),
    Import(Import),
    Export(Export),
    Backup(Backup),
    Workers,
    Masters,
    Shards,
    Status,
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

/// How answers are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Setting {
    Output(Format),
    Pager(bool),
    /// The largest number of rows in a table on a terminal.
    Rows(usize),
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
    },
    /// Restores the newest backup, or the one with a number: all databases, or only some.
    Restore {
        directory: String,
        number: Option<u64>,
        databases: Vec<String>,
    },
    /// Abandons a restore that is not complete.
    Abandon {
        yes: bool,
    },
    Verify(Verify),
}

/// A trial restore of a backup, which needs no database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Verify {
    pub(crate) directory: String,
    pub(crate) number: Option<u64>,
    /// The directory to restore into; `None` for memory.
    pub(crate) scratch: Option<String>,
    /// Lambdas that have to match every document of a database: its name, and the lambda.
    pub(crate) checks: Vec<(String, Lambda)>,
}

/// A lambda as the user wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Lambda {
    pub(crate) text: String,
    /// It had no quotes, so it goes to the end of the line.
    pub(crate) bare: bool,
}

/// A query for documents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Query {
    pub(crate) filter: Lambda,
    pub(crate) sort: Option<Lambda>,
    /// The largest key comes first.
    pub(crate) descending: bool,
    pub(crate) skip: u64,
    pub(crate) limit: Option<u64>,
    /// Computes the value to show in place of each document.
    pub(crate) select: Option<Lambda>,
    /// An exception in a lambda is an error.
    pub(crate) strict: bool,
    pub(crate) page: Option<Page>,
    /// The file that gets the results, instead of standard output.
    pub(crate) into: Option<String>,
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
        wait: bool,
    },
    /// Creates an index in which no two documents have the same value.
    CreateUnique {
        fields: Vec<String>,
        name: Option<String>,
        /// It is only for the documents that match this.
        condition: Option<Lambda>,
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
        /// Do not ask for confirmation.
        yes: bool,
    },
    DropExpiry,
    SetRule {
        name: String,
        lambda: Lambda,
    },
    DropRule {
        name: String,
    },
    /// Lists them, and the unique indexes.
    List,
}

/// A query that groups documents, or shows the different values of a lambda.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Group {
    pub(crate) key: Lambda,
    /// What to compute for each group. It is empty for the number of documents.
    pub(crate) columns: Vec<Column>,
    pub(crate) filter: Option<Lambda>,
    /// The name of the column to sort by, instead of the key.
    pub(crate) sort: Option<String>,
    pub(crate) descending: bool,
    pub(crate) limit: Option<u64>,
    /// An exception in a lambda is an error.
    pub(crate) strict: bool,
}

/// One value that is computed for each group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub(crate) function: Aggregate,
    /// The lambda that returns the arguments of the function. `count` has none.
    pub(crate) lambda: Option<Lambda>,
    /// The name that `as` gives.
    pub(crate) name: Option<String>,
}

impl Column {
    pub(crate) fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(self.function.name())
    }
}

/// A function that computes one value for a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Aggregate {
    Count,
    Sum,
    Average,
    Min,
    Max,
    Collect,
}

impl Aggregate {
    const ALL: [Aggregate; 6] = [
        Aggregate::Count,
        Aggregate::Sum,
        Aggregate::Average,
        Aggregate::Min,
        Aggregate::Max,
        Aggregate::Collect,
    ];

    /// The name in a command.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Aggregate::Count => "count",
            Aggregate::Sum => "sum",
            Aggregate::Average => "avg",
            Aggregate::Min => "min",
            Aggregate::Max => "max",
            Aggregate::Collect => "collect",
        }
    }

    /// The function with this name.
    pub(crate) fn named(name: &str) -> Option<Aggregate> {
        Aggregate::ALL.into_iter().find(|function| function.name() == name)
    }
}

/// A change of one document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Change {
    pub(crate) id: String,
    pub(crate) document: String,
    pub(crate) condition: Condition,
    /// Insert the document if there is none with this id.
    pub(crate) upsert: bool,
    /// The paths of the fields to remove.
    pub(crate) unset: Vec<String>,
}

/// What a document must have to be changed or deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Condition {
    pub(crate) version: Option<u64>,
    pub(crate) created_at: Option<Timestamp>,
}

/// An import of a file, or of standard input if its name is `-`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Import {
    pub(crate) file: String,
    /// The form, if the user names it.
    pub(crate) form: Option<Form>,
    /// The name of the encoding, if the user names it.
    pub(crate) encoding: Option<String>,
    /// The types of columns of a CSV file. `*` is every column that is not named.
    pub(crate) types: Vec<(String, ColumnType)>,
    /// Import the features of a GeoJSON file.
    pub(crate) features: bool,
    /// Store the documents in the order of their ids.
    pub(crate) sort: bool,
    /// The number of documents at the beginning that are left out.
    pub(crate) skip: u64,
    pub(crate) on_conflict: OnConflict,
    /// Keep the versions and times that the documents have.
    pub(crate) keep_metadata: bool,
    pub(crate) stop_on_error: bool,
    /// Only read the file, and show what would be imported.
    pub(crate) dry_run: bool,
}

/// What an import does with a document whose `_id` exists already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum OnConflict {
    /// Reports it.
    #[default]
    Error,
    /// Keeps the stored document.
    Skip,
    /// Replaces the stored document.
    Replace,
    /// Sets the fields of the stored document that the new one has.
    Merge,
}

/// An export to a file, or to standard output if its name is `-`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Export {
    pub(crate) file: String,
    /// The form, if the user names it.
    pub(crate) form: Option<Form>,
    /// Write CSV for people, not for `import`.
    pub(crate) for_spreadsheets: bool,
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
    /// Moves one replica of a shard from one worker to another.
    MoveShard { shard: u32, from: String, to: String, wait: bool },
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

impl Command {
    /// Whether the command creates or deletes a database. Completion then needs the new names.
    pub(crate) fn changes_databases(&self) -> bool {
        matches!(
            self,
            Command::Create { .. }
                | Command::Delete { .. }
                | Command::Backup(Backup::Restore { .. } | Backup::Abandon { .. })
        )
    }

    /// Whether other documents can be in use afterwards. Completion then needs their fields.
    pub(crate) fn changes_documents(&self) -> bool {
        match self {
            Command::Use { .. } | Command::Delete { .. } => true,
            _ => self.is_write() && !matches!(self, Command::Member(_) | Command::Lock(_)),
        }
    }

    /// Whether the command changes documents in a way that can be a part of a transaction.
    pub(crate) fn writes_documents(&self) -> bool {
        matches!(
            self,
            Command::Insert { .. }
                | Command::InsertAll { .. }
                | Command::UpsertBy { .. }
                | Command::UpdateMany { .. }
                | Command::DeleteMany { .. }
                | Command::Update(_)
                | Command::Replace(_)
                | Command::DeleteDocument { .. }
        )
    }

    /// Whether the command changes data or settings of the cluster.
    pub(crate) fn is_write(&self) -> bool {
        match self {
            Command::Create { .. }
            | Command::Configure { .. }
            | Command::Delete { .. }
            | Command::Clear { .. }
            | Command::Insert { .. }
            | Command::InsertAll { .. }
            | Command::UpsertBy { .. }
            | Command::Commit
            | Command::UpdateMany { .. }
            | Command::DeleteMany { .. }
            | Command::Update(_)
            | Command::Replace(_)
            | Command::DeleteDocument { .. }
            | Command::Import(_)
            | Command::Member(_) => true,
            Command::Index(index) => !matches!(index, Index::List),
            Command::Constraint(constraint) => !matches!(constraint, Constraint::List),
            Command::Lock(lock) => !matches!(lock, Lock::List),
            Command::Backup(backup) => {
                matches!(backup, Backup::Restore { .. } | Backup::Abandon { .. })
            }
            Command::User(user) => !matches!(user, User::List),
            Command::Use { .. }
            | Command::List
            | Command::Describe { .. }
            | Command::Read { .. }
            | Command::ReadBy { .. }
            | Command::ReadAll { .. }
            | Command::Query(_)
            | Command::Explain { .. }
            | Command::Count { .. }
            | Command::Distinct(_)
            | Command::Group(_)
            | Command::Begin
            | Command::BeginReadOnly { .. }
            | Command::Abort
            | Command::Snapshot(_)
            | Command::Export(_)
            | Command::Workers
            | Command::Masters
            | Command::Shards
            | Command::Status
            | Command::Fault(_)
            | Command::Set(_)
            | Command::Help { .. }
            | Command::Version
            | Command::Completion { .. }
            | Command::Man
            | Command::Exit => false,
        }
    }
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
