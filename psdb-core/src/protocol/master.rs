//! The requests that clients, workers and other masters send to the masters, and the answers.
//!
//! **See also:** `master`, which answers them; `metadata` for the state behind the answers.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::access::{AccessRequest, AccessResponse, Right};
use super::introduction::{Introduction, Stage};
use super::lock::{LockRequest, LockResponse};
use super::release::NodeRelease;
use super::shard_recovery::{RecoveryDecision, ShardRecovery};
use super::survey::{Recovery, WorkerSurvey};
use super::{CompactedWorker, IndexDefinition, NodeCheck, TokenMark, WorkerActivity};
use crate::codec::PageKey;
use crate::sharding::{RingSpec, ShardMap};
use crate::types::{
    Address, DatabaseId, Epoch, IndexName, LogIndex, NodeId, RequestId, ShardId, Term, Timestamp,
};

/// The state of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DatabaseState {
    /// Its shards are being opened.
    Creating,
    /// It can be used.
    Ready,
    /// Its documents are being removed. It can be used again afterwards.
    Clearing,
    /// It is being removed permanently.
    Deleting,
}

/// What a client needs to know to reach the documents of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DatabaseInfo {
    /// Its name.
    pub name: String,
    /// Its id, never reused.
    pub id: DatabaseId,
    /// Its state.
    pub state: DatabaseState,
    /// The shards that have its documents.
    pub shards: Vec<ShardId>,
    /// The parameters of the ring that distributes the documents over the shards.
    pub ring: RingSpec,
    /// Its secondary indexes.
    pub indexes: Vec<IndexDefinition>,
    /// Whether queries that would look at every document are refused.
    pub deny_full_scan: bool,
}

/// A worker's health, as the masters judge it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WorkerStatus {
    /// Its heartbeats arrive.
    Alive,
    /// No heartbeat for 3 s.
    Suspect,
    /// No heartbeat for 10 s.
    Dead,
}

impl WorkerStatus {
    /// The name used in scripts: `alive`, `suspect` or `dead`.
    pub fn as_str(self) -> &'static str {
        match self {
            WorkerStatus::Alive => "alive",
            WorkerStatus::Suspect => "suspect",
            WorkerStatus::Dead => "dead",
        }
    }
}

/// A worker's zone and capacity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerTraits {
    /// Its zone: machines that may fail together, such as a rack. The replicas of a shard are in
    /// different zones, if possible.
    pub zone: Option<String>,
    /// How many replicas it gets, compared with other workers. A worker with capacity 2 gets twice
    /// as many as a worker with capacity 1.
    pub capacity: u32,
}

impl Default for WorkerTraits {
    fn default() -> Self {
        WorkerTraits { zone: None, capacity: 1 }
    }
}

/// The size and the state of one replica of a shard, as its worker reports them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardLoad {
    /// How many documents it has, of all databases.
    pub documents: u64,
    /// How many bytes these have in encoded form.
    pub bytes: u64,
    /// Whether this replica leads.
    pub leads: bool,
    /// The replica's term.
    pub term: Term,
    /// The last entry that it has applied.
    pub applied: LogIndex,
    /// A hash of its state after that entry. It is equal on all replicas.
    pub hash: u64,
}

/// A worker's sign of life.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Heartbeat {
    /// The worker's name, unique in the cluster.
    pub name: String,
    /// Its peer address.
    pub address: Address,
    /// The random id of its data directory. It shows whether the directory was deleted and created
    /// again.
    pub directory: u64,
    /// Grows with every start of the worker.
    pub incarnation: u64,
    /// A random number of this start.
    pub start: u64,
    /// Its zone and capacity.
    pub traits: WorkerTraits,
    /// The epoch of the shard map that it has.
    pub epoch: Epoch,
    /// The size and the state of its replicas.
    pub shards: BTreeMap<ShardId, ShardLoad>,
}

/// The masters' answer to a heartbeat.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply {
    /// The cluster to which the worker now belongs.
    pub cluster: u64,
    /// The current shard map, if the worker has an older one.
    pub map: Option<ShardMap>,
    /// The present addresses of the masters.
    pub masters: Vec<Address>,
}

/// One worker, as the shell's command `workers` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WorkerInfo {
    /// Its name.
    pub name: String,
    /// Its number in Raft.
    pub node: NodeId,
    /// Its peer address.
    pub address: Address,
    /// Its health.
    pub status: WorkerStatus,
    /// Whether all its replicas are being moved to other workers.
    pub draining: bool,
    /// Its zone.
    pub zone: Option<String>,
    /// How many replicas it has.
    pub shards: u64,
    /// How many of them lead.
    pub leaders: u64,
    /// How many documents it has.
    pub documents: u64,
    /// How many bytes these have in encoded form.
    pub bytes: u64,
}

/// One master, as the shell's command `masters` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterInfo {
    /// Its name. Until it has introduced itself to the answering master, this is its number in
    /// Raft.
    pub name: String,
    /// Its number in Raft.
    pub node: NodeId,
    /// Its peer address.
    pub address: Address,
    /// Whether it leads.
    pub leads: bool,
    /// The term.
    pub term: Term,
    /// The last entry that it has, as far as the answering leader knows.
    pub matched: LogIndex,
}

/// One shard, as the shell's command `shards` shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardInfo {
    /// Which shard.
    pub shard: ShardId,
    /// The worker that leads it, if one has reported that.
    pub leader: Option<Address>,
    /// The workers that have its replicas.
    pub replicas: Vec<Address>,
    /// The move of a replica, if there is one: from this worker, to that worker.
    pub moving: Option<(Address, Address)>,
    /// How many entries of the log the new replica still lacks. `None` if no replica moves, or if
    /// the leader has not reported it yet.
    pub behind: Option<u64>,
    /// The highest reported term.
    pub term: Term,
    /// The last entry that its leader has applied.
    pub applied: LogIndex,
    /// A hash of the leader's state after that entry.
    pub hash: u64,
    /// How many databases have documents there.
    pub databases: u64,
    /// How many documents it has, as its leader reported.
    pub documents: u64,
    /// How many bytes these have in encoded form.
    pub bytes: u64,
}

/// A worker's report about itself, besides its heartbeats.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Condition {
    /// The worker's name.
    pub name: String,
    /// The time that its clock shows.
    pub time: Timestamp,
    /// Its problems, each in one sentence.
    pub problems: Vec<String>,
    /// The highest level of Raft groups that its build understands.
    pub level: u32,
}

/// A problem of a node, for its operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeProblem {
    /// The node's name.
    pub node: String,
    /// The problem, in one sentence.
    pub problem: String,
}

/// A request to the masters. Their leader answers it, and its answer is linearizable. Only an
/// introduction is answered by every master, and the question for its release by every node.
///
/// The masters store a hash of a request that has an idempotency key (`metadata::KeyContent`). So
/// such a variant keeps its position and its fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MasterRequest {
    /// Creates a database on the shards with the least load, and opens it there.
    CreateDatabase {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// Its name.
        name: String,
        /// Its indexes.
        indexes: Vec<IndexDefinition>,
        /// How many shards it gets. `None` for a quarter of the cluster's shards, at least 1.
        shards: Option<u32>,
        /// Whether queries that would look at every document are refused.
        deny_full_scan: bool,
    },
    /// Returns one database.
    GetDatabase {
        /// Its name.
        name: String,
    },
    /// Returns all databases of users.
    ListDatabases,
    /// Removes all documents of a database.
    ClearDatabase {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// Its name.
        name: String,
    },
    /// Removes a database permanently.
    DeleteDatabase {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// Its name.
        name: String,
    },
    /// Adds an index to a database. Its shards build it.
    CreateIndex {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// The database's name.
        database: String,
        /// The index.
        index: IndexDefinition,
    },
    /// Removes an index of a database.
    DropIndex {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// The database's name.
        database: String,
        /// The index's name.
        index: IndexName,
    },
    /// Changes how a database may be read.
    ConfigureDatabase {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// Its name.
        name: String,
        /// Whether queries that would look at every document are refused.
        deny_full_scan: bool,
    },
    /// Returns the key that signs page tokens.
    GetPageKey,
    /// Returns the shard map.
    GetMap,
    /// A worker's sign of life. The answer tells it which replicas it should have.
    Heartbeat(Heartbeat),
    /// Moves all replicas off a worker, or allows it to have replicas again.
    DrainWorker {
        /// Its name.
        worker: String,
        /// Whether its replicas must move.
        draining: bool,
    },
    /// Removes a worker that has no replicas.
    RemoveWorker {
        /// Its name.
        worker: String,
    },
    /// Moves one replica of a shard.
    MoveShard {
        /// The shard.
        shard: ShardId,
        /// The name of the worker that loses its replica.
        from: String,
        /// The name of the worker that gets a replica.
        to: String,
    },
    /// Adds a master. It must already run and wait for this.
    AddMaster {
        /// Its name.
        name: String,
        /// Its peer address.
        address: Address,
    },
    /// Removes a master from the group permanently.
    RemoveMaster {
        /// Its name.
        name: String,
    },
    /// Returns all workers.
    ListWorkers,
    /// Returns all masters.
    ListMasters,
    /// Returns all shards.
    ListShards,
    /// A request about locks.
    Lock(LockRequest),
    /// A master's first message to another master. Every master answers it for itself, at any time.
    Introduce(Introduction),
    /// A worker reports its problems and its clock.
    ReportCondition(Condition),
    /// Returns the problems of all nodes.
    ListProblems,
    /// Returns an index up to which everything had been applied `age` ago.
    IndexBefore {
        /// How long ago.
        age: Duration,
    },
    /// A request about users.
    Access(AccessRequest),
    /// A worker reports that a repair has dropped writes of its shards. Repeatable.
    ReportLostWrites {
        /// Its name.
        worker: String,
    },
    /// Returns the release of the node that is asked.
    GetRelease,
    /// Returns the databases that PSDB keeps for itself.
    ListOwnDatabases,
    /// Returns the level of the masters' group.
    GetLevel,
    /// Replaces all definitions of a database, if they are still the known ones. Returns the
    /// database as it is then.
    Redefine {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// The database's name.
        database: String,
        /// Its indexes and constraints, as the client has read them.
        known: Vec<IndexDefinition>,
        /// Those that it should have.
        wanted: Vec<IndexDefinition>,
    },
    /// Makes another node the leader of a shard, or of the masters.
    MoveLeader {
        /// The shard; `None` for the masters.
        shard: Option<ShardId>,
        /// The name of the worker or master that should lead.
        to: String,
    },
    /// As [`ShardRequest::WhoLeads`](super::ShardRequest::WhoLeads), for the masters.
    WhoLeads,
    /// A master asks a worker what it has, and which recovery it follows. The worker answers.
    Survey {
        /// The recovery that the worker should follow from now on, if it is free to.
        adopt: Option<Recovery>,
    },
    /// Ends the hold of an upgrade on all masters, and waits until they have the newest level.
    FinishUpgrade,
    /// Ends the hold of the master that is asked. It answers with the level that it understands.
    EndHold {
        /// Whether it only answers, and changes nothing.
        is_trial: bool,
    },
    /// Returns the last fencing token.
    GetTokenMark,
    /// Makes all later fencing tokens larger than a number. Repeatable.
    SkipTokens {
        /// The number.
        floor: u64,
        /// The database that is restored, if the permission for it has to be enough. The floor must
        /// not be ahead of the masters' clock then, so that its user cannot use up the tokens.
        database: Option<String>,
    },
    /// Ends a claim whose user has lost its permission, whether it waits or was just granted.
    /// Repeatable.
    WithdrawClaim {
        /// The id of the claim.
        request: RequestId,
        /// The lock.
        name: String,
    },
    /// Returns the permissions that name a database. A user without `cluster` gets only its own.
    RightsOn {
        /// The name of the database, which need not exist.
        database: String,
    },
    /// Asks a worker what it has answered since its start.
    GetActivity,
    /// Asks for the caller's user. A master knows none: the node that checks users fills it in.
    GetSession,
    /// Removes a database permanently, unless another one has its name now.
    DeleteDatabaseById {
        /// Makes a repeated request apply once.
        request: RequestId,
        /// Its name.
        name: String,
        /// Its id.
        id: DatabaseId,
    },
    /// Takes an idempotency key for a change that the client makes with several requests. It is
    /// refused if another write has the key.
    ReserveKey {
        /// The key.
        request: RequestId,
        /// The database that the change creates or administers.
        database: String,
        /// The hash of the change, with its target and its arguments.
        content: u64,
    },
    /// Makes the master that is asked check its disk and its replica.
    CheckMaster,
    /// The same for a worker.
    CheckWorker,
    /// A worker asks to continue the shards whose other workers are lost.
    RecoverShards(Box<ShardRecovery>),
    /// The leading master tells a worker that sends no heartbeats where the masters are.
    AnnounceMasters {
        /// The number of their cluster.
        cluster: u64,
        /// Their addresses.
        masters: Vec<Address>,
    },
    /// Makes the worker that is asked compact its files.
    Compact {
        /// A random number. A request that repeats it waits for the same compaction.
        id: u64,
    },
    /// Asks a worker whether its directory is encrypted.
    IsEncrypted,
    /// Gives the cluster this many shards, if it has fewer. Repeatable.
    GrowCluster {
        /// How many it should have.
        shards: u32,
    },
    /// Returns how many shards the cluster had at first.
    GetFirstShards,
    /// Begins to move a database to other shards, unless it has or gets that many.
    Reshard {
        /// Its name.
        name: String,
        /// Its id, so that a late message has no effect after a switch.
        id: DatabaseId,
        /// How many shards it should have.
        shards: u32,
    },
    /// Aborts the resharding of a database, if it has not switched.
    AbortResharding {
        /// Its name.
        name: String,
    },
    /// Returns the state of the last resharding of a database.
    GetResharding {
        /// Its name.
        name: String,
    },
    /// Returns a database with its former layouts.
    GetLayouts {
        /// Its name.
        name: String,
    },
    /// Notes that a backup of all databases is complete. Repeatable.
    NoteBackup {
        /// How long ago it began.
        age: Duration,
    },
    /// Returns how long ago the newest complete backup began.
    GetBackupAge,
    /// Asks a worker from which database each of its resharded ones was copied.
    SurveySources,
    /// Returns how many databases are in the migration of one, also those that the user may not
    /// see.
    GetMigrationSize {
        /// The name of the database.
        name: String,
    },
}

/// The answer to a [`MasterRequest`], inside a [`super::Reply`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum MasterResponse {
    /// The database that was created, found or changed.
    Database(DatabaseInfo),
    /// The key that signs page tokens.
    PageKey(PageKey),
    /// All databases, by name.
    Databases(Vec<DatabaseInfo>),
    /// The database was cleared.
    Cleared {
        /// How many documents were removed.
        removed: u64,
    },
    /// The database is deleted.
    Deleted,
    /// The shard map, and the present addresses of the masters.
    Map(ShardMap, Vec<Address>),
    /// The request was done, and there is nothing to return.
    Done,
    /// The answer to a heartbeat.
    Heartbeat(HeartbeatReply),
    /// All workers, by name.
    Workers(Vec<WorkerInfo>),
    /// All masters.
    Masters(Vec<MasterInfo>),
    /// All shards.
    Shards(Vec<ShardInfo>),
    /// The answer to a request about locks.
    Lock(LockResponse),
    /// The introduction was noted. Has the stage of the answering master.
    Introduced(Stage),
    /// The problems of nodes, by the names of the nodes.
    Problems(Vec<NodeProblem>),
    /// An index in the masters' log.
    Index(LogIndex),
    /// The highest level of Raft groups that all nodes of the cluster understand.
    Level(u32),
    /// The answer to a request about users.
    Access(AccessResponse),
    /// The release of the node that answers.
    Release(NodeRelease),
    /// The answer to [`MasterRequest::WhoLeads`].
    Leader(Option<Address>),
    /// What a worker has.
    Survey(Box<WorkerSurvey>),
    /// The last fencing token.
    TokenMark(TokenMark),
    /// Permissions, each with its user.
    Rights(Vec<(String, Right)>),
    /// What a worker has answered.
    Activity(Box<WorkerActivity>),
    /// The caller's user with its permissions, if it has one.
    Session(Option<(String, Vec<Right>)>),
    /// The answer to [`MasterRequest::ReserveKey`].
    KeyReserved {
        /// The database that was created last before the key was first reserved.
        last_database: DatabaseId,
    },
    /// What a node has found in its check.
    Checked(Box<NodeCheck>),
    /// The answer to [`MasterRequest::RecoverShards`].
    RecoveryDecided(Box<RecoveryDecision>),
    /// The answer to [`MasterRequest::Compact`]; `None` while the compaction goes on.
    Compacted(Option<CompactedWorker>),
    /// Whether the directory of a worker is encrypted.
    IsEncrypted(bool),
    /// A number of shards.
    ShardCount(u32),
    /// The state of a resharding.
    Resharding(super::Resharding),
    /// A database, and its former layouts from the oldest on.
    Layouts(DatabaseInfo, Vec<super::FormerLayout>),
    /// The answer to [`MasterRequest::GetBackupAge`]; `None` before the first backup.
    BackupAge(Option<Duration>),
    /// The target and the source of reshardings.
    Sources(Vec<(DatabaseId, DatabaseId)>),
    /// The answer to [`MasterRequest::GetMigrationSize`].
    MigrationSize(u64),
}
