//! The one public error of PSDB.
//!
//! It is plain data: the same value is returned in process, sent over a transport, and printed by
//! the shell. Every variant answers four questions: which canonical [`Code`] it has, whether
//! trying again may help, whether its write is known not to have been applied, and what the user
//! can do (its message).
//!
//! Invariants:
//! 1. An error has [`Outcome::NotApplied`] only where that is certain. A failure after a proposal
//!    entered a Raft log is [`Outcome::Unknown`].
//! 2. `code`, `outcome` and `is_retryable` match exhaustively, so that a new variant must decide.
//! 3. A new variant goes last, since its position is its number in messages and on disk.
//!
//! A reply that names another leader is not an error: the client follows it by itself.

mod internal;

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Address, DatabaseId, DocumentId, LogIndex, Timestamp};

/// What is wrong with a request that fails with [`Error::KeyReused`].
pub const KEY_REUSED: &str =
    "this request id was used for another write; give each write an id of its own";
/// How a node names a database whose name it does not reveal.
const THIS_DATABASE: &str = "this database";
const FENCED: &str = "it is switching to other shards";

/// A result with the public [`enum@Error`].
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// What is known about a failed write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The write was not applied and never will be.
    NotApplied,
    /// The write may have been applied, or may still be. Retry under the same request id, or read.
    Unknown,
}

impl Outcome {
    /// The name used in scripts and on the wire: `not_applied` or `unknown`.
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::NotApplied => "not_applied",
            Outcome::Unknown => "unknown",
        }
    }
}

/// The canonical class of an error, named as gRPC names it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Code {
    /// The request itself is wrong; it fails the same way every time.
    InvalidArgument,
    /// The named thing does not exist.
    NotFound,
    /// The named thing exists already.
    AlreadyExists,
    /// The state is not what the request required, such as a document's version.
    FailedPrecondition,
    /// A limit was reached.
    ResourceExhausted,
    /// No node that could answer was reached.
    Unavailable,
    /// Time ran out.
    DeadlineExceeded,
    /// The caller is not allowed to do this.
    PermissionDenied,
    /// Stored data is damaged.
    DataLoss,
    /// A bug in PSDB or a failure of its machine.
    Internal,
    /// The cluster does not know who is asking.
    Unauthenticated,
    /// A transaction met another write. It may succeed from its beginning.
    Aborted,
}

impl Code {
    /// The name used in scripts, such as `NOT_FOUND`.
    pub fn as_str(self) -> &'static str {
        match self {
            Code::InvalidArgument => "INVALID_ARGUMENT",
            Code::NotFound => "NOT_FOUND",
            Code::AlreadyExists => "ALREADY_EXISTS",
            Code::FailedPrecondition => "FAILED_PRECONDITION",
            Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
            Code::Unavailable => "UNAVAILABLE",
            Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
            Code::PermissionDenied => "PERMISSION_DENIED",
            Code::Unauthenticated => "UNAUTHENTICATED",
            Code::DataLoss => "DATA_LOSS",
            Code::Internal => "INTERNAL",
            Code::Aborted => "ABORTED",
        }
    }
}

/// Everything that can go wrong in PSDB, as its users see it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Error {
    /// The bytes are not a document that PSDB accepts. Correct the document; nothing was changed.
    #[error("invalid document: {reason}")]
    InvalidDocument {
        /// What is wrong with it, and where.
        reason: String,
    },
    /// The document contains a top-level field that only PSDB sets. Leave the field out.
    #[error("field {field:?} is reserved: PSDB sets it itself; leave it out")]
    ReservedField {
        /// The field's name.
        field: String,
    },
    /// A name breaks the rules for its kind. Choose another.
    #[error("invalid {kind} {name:?}: {reason}")]
    InvalidName {
        /// What the name is for, such as `database name`.
        kind: String,
        /// The requested name.
        name: String,
        /// The rule it breaks.
        reason: String,
    },
    /// An option of the request is wrong. The message says which one and why.
    #[error("invalid request: {reason}")]
    InvalidRequest {
        /// What is wrong.
        reason: String,
    },
    /// The lambda is not in PSDB's language. The column says where.
    #[error("invalid query: {message} (column {column}){}", hint.as_ref().map_or_default(|h| format!("; {h}")))]
    InvalidQuery {
        /// What is wrong.
        message: String,
        /// The character it is wrong at, from 1.
        column: u32,
        /// What to write instead, if that is known.
        hint: Option<String>,
    },
    /// The query cannot be answered, or exceeded a limit for one query: make it smaller, or narrow
    /// it down.
    #[error("query stopped: {limit}")]
    QueryLimit {
        /// Which limit, with its size, or what cannot be answered.
        limit: String,
    },
    /// The database refuses queries that look at every document. Create an index, or narrow the
    /// query down by a field that has one.
    #[error(
        "the query would look at every document, which the database denies (deny_full_scan); {advice}"
    )]
    FullScanDenied {
        /// What would help, such as an index to create.
        advice: String,
    },
    /// A lambda has raised an exception on a document. Correct the lambda or the document, or let
    /// the request skip errors.
    #[error("on document '{id}' the lambda raised {raised}")]
    LambdaRaised {
        /// The document.
        id: DocumentId,
        /// The class of the exception, its message, and the cure.
        raised: String,
    },
    /// Some documents were changed before the rest failed. See the cause. The same call again
    /// changes the documents that match at that time.
    #[error("{} {} changed, then: {cause}", super::counted(*.changed, "documents"), if *.changed == 1 { "was" } else { "were" })]
    PartlyDone {
        /// How many were certainly changed.
        changed: u64,
        /// Why the rest was not changed, or why that is not certain.
        #[serde(deserialize_with = "crate::types::nested")]
        cause: Box<Error>,
    },
    /// There is no such database. Create it, or check its name.
    #[error("database '{name}' does not exist")]
    DatabaseNotFound {
        /// The requested name.
        name: String,
    },
    /// The shard does not have this database open, because it was deleted. Look its name up again.
    #[error("database with id {database} does not exist (any more)")]
    DatabaseGone {
        /// The id that is not open.
        database: DatabaseId,
    },
    /// There is a database of that name already.
    #[error("database '{name}' already exists")]
    DatabaseExists {
        /// The requested name.
        name: String,
    },
    /// There is no document with that id.
    #[error("document '{id}' does not exist")]
    DocumentNotFound {
        /// The requested id.
        id: DocumentId,
    },
    /// There is a document with that id already.
    #[error("document '{id}' already exists")]
    DocumentExists {
        /// The requested id.
        id: DocumentId,
    },
    /// There is no such index.
    #[error("index '{name}' does not exist")]
    IndexNotFound {
        /// The requested name.
        name: String,
    },
    /// There is already an index of that name or on those fields. Use that one, or drop it first.
    #[error("there is an index '{name}' on {} already", fields.join(", "))]
    IndexExists {
        /// Its name.
        name: String,
        /// Its fields.
        fields: Vec<String>,
    },
    /// There is no such node.
    #[error("node '{name}' does not exist")]
    NodeNotFound {
        /// The requested name.
        name: String,
    },
    /// Another writer changed the document in the meantime. Read it again, and decide again.
    /// Both versions are equal if the document is another one, which was inserted under the same
    /// id.
    #[error("document '{id}' {}", other_version(*expected, *actual))]
    VersionConflict {
        /// The document.
        id: DocumentId,
        /// The version the request required.
        expected: u64,
        /// The version it has.
        actual: u64,
    },
    /// Another client held the lock until the wait was over. Wait longer, or try later.
    #[error(
        "lock '{name}' is held by '{holder}' with token {token}, whose lease ends in {left_millis} ms unless it is renewed"
    )]
    LockHeld {
        /// The lock.
        name: String,
        /// The name that its holder gave itself.
        holder: String,
        /// The holder's fencing token.
        token: u64,
        /// How long the holder's lease lasts if it is not renewed, in milliseconds.
        left_millis: u64,
    },
    /// The lease or the place in the queue is lost. Stop the work that the lock protected, and
    /// acquire the lock again.
    #[error("{}: {reason}", lost_lock(name, *token))]
    LockNotHeld {
        /// The lock.
        name: String,
        /// The token as given or granted; `None` for a claim that never got one.
        token: Option<u64>,
        /// Why it is lost, and who holds the lock now.
        reason: String,
    },
    /// There are too many locks, or too many clients wait for them. Release locks, or try later.
    #[error("too many {what}: the limit is {limit}")]
    LockLimit {
        /// What there is too much of, such as `locks`.
        what: String,
        /// The largest number that is allowed.
        limit: u64,
    },
    /// The state of the cluster does not allow this now. The reason says what has to happen first.
    #[error("{what} is not possible now: {reason}")]
    NotReady {
        /// What was requested.
        what: String,
        /// What has to happen first.
        reason: String,
    },
    /// No node that could serve the request was reached. Try again.
    #[error("{what} is unavailable: {reason}")]
    Unavailable {
        /// What should have answered, such as `shard 3` or `the master group`.
        what: String,
        /// Why, as far as it is known.
        reason: String,
        /// Whether a write may have been applied.
        outcome: Outcome,
    },
    /// The timeout of the request has passed. Try again, or allow more time.
    #[error("{what} did not answer within {} ms", after.as_millis())]
    DeadlineExceeded {
        /// What should have answered.
        what: String,
        /// How long the caller waited.
        after: Duration,
        /// Whether a write may have been applied.
        outcome: Outcome,
    },
    /// Too many requests wait already. Slow down and try again.
    #[error("{what} is overloaded: it has {waiting} already, the limit is {limit}")]
    Overloaded {
        /// What is overloaded.
        what: String,
        /// How many requests wait.
        waiting: u64,
        /// How many may wait.
        limit: u64,
    },
    /// A node's disk is nearly full, so the node accepts only deletions. Delete documents, make
    /// room on that disk, or enlarge it.
    #[error(
        "the disk of {path} is nearly full{}; delete documents, make room on the disk or enlarge it",
        left_on_disk(*free_bytes, *reserve_bytes)
    )]
    DiskFull {
        /// What is on that disk: a file or a directory, or a node.
        path: String,
        /// How much is free; 0 if it is another node's disk.
        free_bytes: u64,
        /// How much has to be free for a write to be accepted; 0 if it is another node's disk.
        reserve_bytes: u64,
    },
    /// A retry arrived after its group had forgotten the session. So it is not known whether the
    /// first attempt was applied. Read before you write again. A retry is safe for an hour after
    /// the first attempt, if it says how long ago that was.
    #[error(
        "this request is no longer known to {what}, so its outcome is unknown; read before writing \
         again. Retries are safe for an hour, if they say how long ago the first attempt was \
         (`first_sent_ago`; in gRPC `first_sent_millis_ago`)"
    )]
    SessionEvicted {
        /// Which group forgot it.
        what: String,
        /// The group's log index when it forgot; a request first sent after it is safe.
        horizon: LogIndex,
    },
    /// The cursor was not used for too long, or its node restarted. Run the query again.
    #[error("the query's cursor has expired on {what}; run the query again")]
    CursorExpired {
        /// The node or shard that kept it.
        what: String,
    },
    /// The token does not belong to this query. The reason says why, and what to do.
    #[error("the page token is refused: {reason}")]
    InvalidPageToken {
        /// Why it is refused, and what to do.
        reason: String,
    },
    /// Stored data is damaged. Restore this node from its peers or from a backup.
    #[error("corrupt data in {path}{}: {reason}", at_offset(*offset))]
    Corrupt {
        /// The damaged file.
        path: String,
        /// Where in the file, in bytes; 0 also if that is not known.
        offset: u64,
        /// What is wrong there.
        reason: String,
    },
    /// The operating system refused an operation, or storage stopped after such a refusal.
    #[error("storage failed: {reason}")]
    Storage {
        /// What failed, on which file.
        reason: String,
    },
    /// Another process has the data directory open. Stop that process first.
    #[error("data directory {path} cannot be used: another process uses it; wait or stop that one")]
    DirectoryInUse {
        /// The directory.
        path: String,
    },
    /// The data directory cannot be used by this node. It belongs to another node or cluster. Or it
    /// was wiped or restored, so that it lacks what its node has promised. Or a newer PSDB has
    /// written it. The reason names the solution.
    #[error("data directory {path} cannot be used: {reason}")]
    WrongIdentity {
        /// The directory, or the node that it belongs to.
        path: String,
        /// Why it cannot be used, and the solution.
        reason: String,
        /// Whether it is an older copy. Such a copy must never be used again, even if its node is
        /// removed.
        stale: bool,
    },
    /// The node is stopping. Try again: another node takes over.
    #[error("{node} is shutting down")]
    ShuttingDown {
        /// Which node.
        node: Address,
    },
    /// There is a bug in PSDB. Please report it.
    #[error("internal error: {reason}")]
    Internal {
        /// What went wrong.
        reason: String,
        /// Whether a write may have been applied.
        outcome: Outcome,
    },
    /// A newer PSDB has used the data directory, and this one cannot read its format. Use that
    /// version. Only the process that opens the directory gets this error; it is never sent.
    #[error("{path} was written by a newer PSDB ({reason}): use that version")]
    NewerFormat {
        /// The file or directory.
        path: String,
        /// What this version cannot read, with the versions of its format.
        reason: String,
    },
    /// The last attempt was refused, but an earlier one may have been applied. Send the request
    /// again under the same request id when the cause is gone, or read.
    #[error("{cause}; an earlier attempt may have been applied")]
    Unsettled {
        /// Why the last attempt was refused. Code and advice are those of this cause.
        #[serde(deserialize_with = "crate::types::nested")]
        cause: Box<Error>,
    },
    /// The cluster does not know who is asking. The reason says what is missing or wrong: TLS, a
    /// certificate, a password or a token.
    #[error("access refused: {reason}")]
    Unauthenticated {
        /// What is missing or wrong, and what to do.
        reason: String,
    },
    /// The user does not have the role that this request needs. It is not said whether the thing
    /// exists.
    #[error("{user} may not {action}")]
    PermissionDenied {
        /// Who asked.
        user: String,
        /// What the request would have done.
        action: String,
    },
    /// There is no user, or no token, of that name.
    #[error("{kind} '{name}' does not exist")]
    UserNotFound {
        /// `user` or `token`.
        kind: String,
        /// The name.
        name: String,
    },
    /// There is a user of that name already.
    #[error("user '{name}' exists already")]
    UserExists {
        /// The name.
        name: String,
    },
    /// The document was changed or deleted, and the answer was lost. The document that it had was
    /// too large to be kept for a retry. Do not send the change again.
    #[error(
        "document '{id}' was changed and had version {version} then, but the answer with its \
         content was lost; do not repeat the change"
    )]
    ContentLost {
        /// The document.
        id: DocumentId,
        /// Its version after the change.
        version: u64,
    },
    /// Another write came in between, and the transaction has ended without a change. Run it again
    /// from its beginning. `Client::transaction` does that by itself.
    #[error("the transaction was not applied: {reason}; run it again from its beginning")]
    TransactionConflict {
        /// What came in between.
        reason: String,
    },
    /// The transaction is too large or takes too long, and has ended without a change. Divide it.
    #[error("the transaction was not applied: {limit}")]
    TransactionLimit {
        /// Which limit, with its size.
        limit: String,
    },
    /// The transaction cannot be used any more. Begin a new one.
    #[error("the transaction has ended: {reason}")]
    TransactionEnded {
        /// How it has ended.
        reason: String,
    },
    /// An earlier transaction with this idempotency key was committed, so this one has changed
    /// nothing. The outcome is not [`Outcome::NotApplied`], which would invite the write again.
    #[error("a transaction with this name is committed already; it was not applied again")]
    TransactionApplied,
    /// Another document has this value of a unique index, or would get it in the same call. Use
    /// another value, or change that one.
    #[error("unique index '{index}': document '{owner}' and another would both have {value}")]
    UniqueViolation {
        /// The name of the index.
        index: String,
        /// The value as JSON, shortened if it is long. For several fields it is a list.
        value: String,
        /// The document that has it, or would get it first.
        owner: DocumentId,
    },
    /// A unique index was not created, because documents share values. Change or delete them.
    #[error("unique index '{index}' was not created: {}", duplicates(*count, examples))]
    Duplicates {
        /// The name of the index.
        index: String,
        /// How many documents have a value that another one has claimed.
        count: u64,
        /// The first of these values as JSON, each with documents that have it.
        examples: Vec<(String, Vec<DocumentId>)>,
    },
    /// The document would break a rule of its database. Correct the document.
    #[error("document '{id}' breaks the rule '{rule}': {reason}")]
    RuleViolated {
        /// The name of the rule.
        rule: String,
        /// The document.
        id: DocumentId,
        /// What the lambda of the rule has returned or raised.
        reason: String,
    },
    /// A rule was not set, because documents break it. Change or delete them.
    #[error("rule '{rule}' was not set: {}", violators(*count, examples, reason))]
    Violators {
        /// The name of the rule.
        rule: String,
        /// How many documents break it.
        count: u64,
        /// The first of them.
        examples: Vec<DocumentId>,
        /// What the lambda has returned or raised for the very first.
        reason: String,
    },
    /// There is no such rule.
    #[error("rule '{name}' does not exist")]
    RuleNotFound {
        /// The requested name.
        name: String,
    },
    /// The database has no feed. Switch it on.
    #[error(
        "the feed of database '{database}' is off; it has changes only from the time when it is switched on"
    )]
    FeedOff {
        /// The name of the database.
        database: String,
    },
    /// The feed does not have all the requested changes. Begin again with a snapshot.
    #[error("the feed lacks these changes: {reason}")]
    FeedGap {
        /// Why, and what to do.
        reason: String,
    },
    /// The text is no token or plan of this database. Use one exactly as it was returned.
    #[error("the token is refused: {reason}")]
    InvalidFeedToken {
        /// Why, and what to do.
        reason: String,
    },
    /// The feed does not have the documents that a clearing removes. Restore a backup.
    #[error(
        "the database was cleared at {time}, and neither undo nor a copy crosses a clear; choose a later time, or restore a backup"
    )]
    AcrossClear {
        /// When it was cleared.
        time: Timestamp,
    },
    /// The key of an encrypted directory or backup is wrong or missing, or a key was given for one
    /// that is not encrypted. Nothing was changed.
    #[error("{path} cannot be opened: {reason}")]
    WrongKey {
        /// The directory.
        path: String,
        /// Which of these it is.
        reason: String,
    },
    /// The database has migrated to another cluster. Connect to that one: a client never does so by
    /// itself.
    #[error(
        "{} this database is not possible now: it has moved to {address}",
        if *.is_read { "using" } else { "changing" }
    )]
    Moved {
        /// The address of that cluster.
        address: String,
        /// Whether a read was refused, and not a write.
        is_read: bool,
    },
    /// The database has other shards now. No attempt of the request was applied; send it again.
    #[error(
        "using the former shards of this database is not possible now: it was resharded; send the \
         request again"
    )]
    Resharded,
    /// The shards of the database hold its requests up while a resharding ends. Try again.
    #[error("{THIS_DATABASE} is unavailable: {FENCED}")]
    Fenced {
        /// Whether an earlier attempt may have been applied.
        outcome: Outcome,
    },
    /// A write gains a value of a unique index without its entry. A client repeats it as a
    /// transaction by itself.
    #[error("writing a new value of a unique index is not possible now: it needs a transaction")]
    Unclaimed,
    /// Another write has the idempotency key. Give each write a key of its own.
    #[error("invalid request: {KEY_REUSED}")]
    KeyReused,
    /// The node cannot decode the request. Upgrade it.
    #[error("invalid request: {reason}")]
    UnreadableRequest {
        /// What it does not know.
        reason: String,
    },
    /// The query has ended because its node stops, or because its client is gone. Run it again.
    #[error("query stopped: the query was cancelled")]
    Cancelled,
    /// A node has no room for more results, which all its queries share. Clients do not retry by
    /// themselves, because each retry would compute all results again.
    #[error(
        "query stopped: the cursors on {node} would keep {bytes} bytes of results, the limit is \
         {limit}; narrow the query or limit it, or try again when others have been read"
    )]
    NoRoomForResults {
        /// The name of the node.
        node: String,
        /// How many bytes it would keep.
        bytes: u64,
        /// How many it may keep.
        limit: u64,
    },
    /// The transaction has run out of time, and was not applied. Run it again with shorter pauses.
    #[error(
        "the transaction was not applied: it took more than {} seconds{}",
        limit.as_secs_f64(),
        after_conflicts(*conflicts)
    )]
    TransactionTimeout {
        /// The time that it had.
        limit: Duration,
        /// How many of its attempts have ended with a conflict.
        conflicts: u32,
    },
    /// A change that takes access away is stored, but some nodes may not enforce it yet. Stop them,
    /// or repair their network. Do not send the change again.
    #[error(
        "the change is stored, so do not repeat it, but it is not confirmed by '{}'. A node that \
         runs without contact to the others may allow the former access: stop it, or repair its \
         network until 'status' shows it again",
        nodes.join("', '")
    )]
    Unconfirmed {
        /// The names of these nodes.
        nodes: Vec<String>,
    },
    /// The user lacks a role for a database of a commit. A node does not reveal its name, so a
    /// client adds that, and returns [`Error::PermissionDenied`].
    #[error("{user} may not {verb} {THIS_DATABASE}")]
    CommitDenied {
        /// Who asked.
        user: String,
        /// What the role allows, such as `write to`.
        verb: String,
        /// Whether the role is that for reading.
        is_read: bool,
    },
}

/// The values that several documents have, for the text of an error.
fn duplicates(count: u64, examples: &[(String, Vec<DocumentId>)]) -> String {
    let shown = examples.iter().map(|(value, ids)| format!("{value} in {}", quoted(ids)));
    let shown = shown.collect::<Vec<_>>().join("; ");
    match count {
        1 => format!("1 document repeats the value of another: {shown}"),
        _ => format!("{count} documents repeat the value of another: {shown}"),
    }
}

/// The documents that break a rule, for the text of an error.
fn violators(count: u64, examples: &[DocumentId], reason: &str) -> String {
    let more = if count > examples.len() as u64 { ", ..." } else { "" };
    match count {
        1 => format!("1 document breaks it: {}; {reason}", quoted(examples)),
        _ => format!(
            "{count} documents break it: {}{more}; for the first, {reason}",
            quoted(examples)
        ),
    }
}

fn quoted(ids: &[DocumentId]) -> String {
    ids.iter().map(|id| format!("'{id}'")).collect::<Vec<_>>().join(", ")
}

/// How a document differs from the required one.
fn other_version(expected: u64, actual: u64) -> String {
    if expected == actual {
        "has another _created_at: it is not the document that was read".into()
    } else {
        format!("has version {actual}, not {expected}")
    }
}

/// The part of an error's text that says how much room is on the disk; empty if that is unknown.
fn left_on_disk(free_bytes: u64, reserve_bytes: u64) -> String {
    if reserve_bytes == 0 {
        return String::new();
    }
    format!(
        ": {free_bytes} bytes are free, {reserve_bytes} are needed with the reserve for deleting"
    )
}

/// How an error names a lease, or a place in a queue, that is lost.
fn lost_lock(name: &str, token: Option<u64>) -> String {
    token.map_or_else(
        || format!("the request for lock '{name}' is lost"),
        |token| format!("lock '{name}' is not held with token {token}"),
    )
}

/// The place of damage in the text of an error, if it is known.
fn at_offset(offset: u64) -> String {
    if offset == 0 { String::new() } else { format!(" at offset {offset}") }
}

fn after_conflicts(count: u32) -> String {
    match count {
        0 => String::new(),
        _ => format!(", after {}", super::counted(count.into(), "conflicts")),
    }
}

impl Error {
    /// The canonical class of this error.
    pub fn code(&self) -> Code {
        match self {
            // A query that exceeds a limit of its own would fail on an idle node too.
            Error::InvalidDocument { .. }
            | Error::ReservedField { .. }
            | Error::InvalidName { .. }
            | Error::InvalidRequest { .. }
            | Error::InvalidPageToken { .. }
            | Error::InvalidFeedToken { .. }
            | Error::TransactionLimit { .. }
            | Error::KeyReused
            | Error::UnreadableRequest { .. }
            | Error::QueryLimit { .. }
            | Error::InvalidQuery { .. } => Code::InvalidArgument,
            Error::TransactionConflict { .. } => Code::Aborted,
            Error::Overloaded { .. }
            | Error::DiskFull { .. }
            | Error::LockLimit { .. }
            | Error::NoRoomForResults { .. } => Code::ResourceExhausted,
            Error::DatabaseNotFound { .. }
            | Error::DatabaseGone { .. }
            | Error::DocumentNotFound { .. }
            | Error::IndexNotFound { .. }
            | Error::UserNotFound { .. }
            | Error::RuleNotFound { .. }
            | Error::NodeNotFound { .. } => Code::NotFound,
            Error::DatabaseExists { .. }
            | Error::DocumentExists { .. }
            | Error::UserExists { .. }
            | Error::TransactionApplied
            | Error::UniqueViolation { .. }
            | Error::IndexExists { .. } => Code::AlreadyExists,
            Error::Unauthenticated { .. } => Code::Unauthenticated,
            Error::PermissionDenied { .. } | Error::CommitDenied { .. } => Code::PermissionDenied,
            Error::PartlyDone { cause, .. } | Error::Unsettled { cause } => cause.code(),
            Error::LambdaRaised { .. }
            | Error::FullScanDenied { .. }
            | Error::VersionConflict { .. }
            | Error::LockHeld { .. }
            | Error::LockNotHeld { .. }
            | Error::NotReady { .. }
            | Error::ContentLost { .. }
            | Error::Unconfirmed { .. }
            | Error::CursorExpired { .. }
            | Error::DirectoryInUse { .. }
            | Error::WrongIdentity { .. }
            | Error::TransactionEnded { .. }
            | Error::Duplicates { .. }
            | Error::RuleViolated { .. }
            | Error::Violators { .. }
            | Error::FeedOff { .. }
            | Error::FeedGap { .. }
            | Error::AcrossClear { .. }
            | Error::WrongKey { .. }
            | Error::Moved { .. }
            | Error::Resharded
            | Error::Unclaimed
            | Error::NewerFormat { .. } => Code::FailedPrecondition,
            Error::Unavailable { .. }
            | Error::SessionEvicted { .. }
            | Error::Fenced { .. }
            | Error::Cancelled
            | Error::ShuttingDown { .. } => Code::Unavailable,
            // The cause of a transaction's timeout is often a shard that does not answer.
            Error::DeadlineExceeded { .. } | Error::TransactionTimeout { .. } => {
                Code::DeadlineExceeded
            }
            Error::Corrupt { .. } => Code::DataLoss,
            Error::Storage { .. } | Error::Internal { .. } => Code::Internal,
        }
    }

    /// What is known about the write that failed with this error.
    pub fn outcome(&self) -> Outcome {
        match self {
            Error::Unavailable { outcome, .. }
            | Error::DeadlineExceeded { outcome, .. }
            | Error::Fenced { outcome }
            | Error::Internal { outcome, .. } => *outcome,
            Error::PartlyDone { .. }
            | Error::Unsettled { .. }
            | Error::ContentLost { .. }
            | Error::Unconfirmed { .. }
            | Error::TransactionApplied
            | Error::SessionEvicted { .. }
            | Error::Storage { .. }
            | Error::Corrupt { .. }
            | Error::ShuttingDown { .. } => Outcome::Unknown,
            Error::InvalidDocument { .. }
            | Error::ReservedField { .. }
            | Error::InvalidName { .. }
            | Error::InvalidRequest { .. }
            | Error::InvalidQuery { .. }
            | Error::QueryLimit { .. }
            | Error::FullScanDenied { .. }
            | Error::LambdaRaised { .. }
            | Error::Overloaded { .. }
            | Error::DiskFull { .. }
            | Error::DatabaseNotFound { .. }
            | Error::DatabaseGone { .. }
            | Error::DocumentNotFound { .. }
            | Error::IndexNotFound { .. }
            | Error::NodeNotFound { .. }
            | Error::DatabaseExists { .. }
            | Error::DocumentExists { .. }
            | Error::IndexExists { .. }
            | Error::VersionConflict { .. }
            | Error::LockHeld { .. }
            | Error::LockNotHeld { .. }
            | Error::LockLimit { .. }
            | Error::NotReady { .. }
            | Error::CursorExpired { .. }
            | Error::InvalidPageToken { .. }
            | Error::DirectoryInUse { .. }
            | Error::WrongIdentity { .. }
            | Error::Unauthenticated { .. }
            | Error::PermissionDenied { .. }
            | Error::CommitDenied { .. }
            | Error::UserNotFound { .. }
            | Error::UserExists { .. }
            | Error::TransactionConflict { .. }
            | Error::TransactionLimit { .. }
            | Error::TransactionEnded { .. }
            | Error::UniqueViolation { .. }
            | Error::Duplicates { .. }
            | Error::RuleViolated { .. }
            | Error::Violators { .. }
            | Error::RuleNotFound { .. }
            | Error::FeedOff { .. }
            | Error::FeedGap { .. }
            | Error::AcrossClear { .. }
            | Error::WrongKey { .. }
            | Error::InvalidFeedToken { .. }
            | Error::Moved { .. }
            | Error::Resharded
            | Error::Unclaimed
            | Error::KeyReused
            | Error::UnreadableRequest { .. }
            | Error::Cancelled
            | Error::NoRoomForResults { .. }
            | Error::TransactionTimeout { .. }
            | Error::NewerFormat { .. } => Outcome::NotApplied,
        }
    }

    /// Whether the same request may succeed when it is simply tried again.
    pub fn is_retryable(&self) -> bool {
        match self {
            Error::Unavailable { .. }
            | Error::DeadlineExceeded { .. }
            | Error::Overloaded { .. }
            | Error::Fenced { .. }
            | Error::ShuttingDown { .. } => true,
            Error::Unsettled { cause } => cause.is_retryable(),
            Error::InvalidDocument { .. }
            | Error::ReservedField { .. }
            | Error::InvalidName { .. }
            | Error::InvalidRequest { .. }
            | Error::InvalidQuery { .. }
            | Error::QueryLimit { .. }
            | Error::FullScanDenied { .. }
            | Error::LambdaRaised { .. }
            | Error::PartlyDone { .. }
            | Error::DiskFull { .. }
            | Error::DatabaseNotFound { .. }
            | Error::DatabaseGone { .. }
            | Error::DocumentNotFound { .. }
            | Error::IndexNotFound { .. }
            | Error::NodeNotFound { .. }
            | Error::DatabaseExists { .. }
            | Error::DocumentExists { .. }
            | Error::IndexExists { .. }
            | Error::VersionConflict { .. }
            | Error::LockHeld { .. }
            | Error::LockNotHeld { .. }
            | Error::LockLimit { .. }
            | Error::NotReady { .. }
            | Error::ContentLost { .. }
            | Error::Unconfirmed { .. }
            | Error::SessionEvicted { .. }
            | Error::CursorExpired { .. }
            | Error::InvalidPageToken { .. }
            | Error::Corrupt { .. }
            | Error::Storage { .. }
            | Error::DirectoryInUse { .. }
            | Error::WrongIdentity { .. }
            | Error::NewerFormat { .. }
            | Error::Unauthenticated { .. }
            | Error::PermissionDenied { .. }
            | Error::CommitDenied { .. }
            | Error::UserNotFound { .. }
            | Error::UserExists { .. }
            | Error::TransactionConflict { .. }
            | Error::TransactionLimit { .. }
            | Error::TransactionEnded { .. }
            | Error::TransactionApplied
            | Error::UniqueViolation { .. }
            | Error::Duplicates { .. }
            | Error::RuleViolated { .. }
            | Error::Violators { .. }
            | Error::RuleNotFound { .. }
            | Error::FeedOff { .. }
            | Error::FeedGap { .. }
            | Error::AcrossClear { .. }
            | Error::WrongKey { .. }
            | Error::InvalidFeedToken { .. }
            | Error::Moved { .. }
            | Error::Resharded
            | Error::Unclaimed
            | Error::KeyReused
            | Error::UnreadableRequest { .. }
            | Error::Cancelled
            | Error::NoRoomForResults { .. }
            | Error::TransactionTimeout { .. }
            | Error::Internal { .. } => false,
        }
    }

    /// Whether the named database, document, index or node does not exist.
    pub fn is_not_found(&self) -> bool {
        self.code() == Code::NotFound
    }

    /// Whether a database, document or index of that name exists already, a document has another
    /// version, another one has its unique value, a transaction has met another write, or a lock
    /// belongs to another client.
    pub fn is_conflict(&self) -> bool {
        matches!(
            self,
            Error::DatabaseExists { .. }
                | Error::DocumentExists { .. }
                | Error::IndexExists { .. }
                | Error::VersionConflict { .. }
                | Error::UniqueViolation { .. }
                | Error::TransactionConflict { .. }
                | Error::LockHeld { .. }
                | Error::LockNotHeld { .. }
        )
    }

    /// The new address of a database that has refused a request because it has migrated to another
    /// cluster. A client never connects there by itself.
    pub fn new_address(&self) -> Option<&str> {
        match self {
            Error::Moved { address, .. } => Some(address),
            Error::Unsettled { cause } | Error::PartlyDone { cause, .. } => cause.new_address(),
            _ => None,
        }
    }

    /// Whether no node that could answer was reached in time.
    pub fn is_unavailable(&self) -> bool {
        matches!(self.code(), Code::Unavailable | Code::DeadlineExceeded)
    }
}
