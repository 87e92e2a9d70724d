//! The calls that a client makes to the masters, each with the type of its response.
//!
//! A row has the fields of a request, its response type, and the message that carries that:
//!
//! ```text
//! Request { field: Type } -> Response { Message(pattern) => response }
//! ```
//! [`MasterRequest`], [`LockRequest`] and [`AccessRequest`] describe the requests.

use std::time::Duration;

use super::{
    AccessChange, AccessRequest, AccessResponse, AccessRules, DatabaseInfo, IndexDefinition,
    LockInfo, LockLease, LockRequest, LockResponse, MasterInfo, MasterRequest, MasterResponse,
    NodeProblem, Right, SavedUsers, ShardInfo, WorkerInfo,
};
use crate::sharding::ShardMap;
use crate::types::{Address, DatabaseId, Error, IndexName, LogIndex, RequestId, Result, ShardId};

/// A request to the masters.
pub(crate) trait MasterCall: Into<MasterRequest> + Send {
    type Response;

    /// Takes the response out of its message. Fails if the message answers another request.
    fn response(message: MasterResponse) -> Result<Self::Response>;
}

/// The state of a claim to a lock.
pub(crate) enum Claim {
    Granted(LockLease),
    Queued { ahead: u64 },
}

/// Defines the calls of one enum of requests, which is nested in the variant `$outer`, if any.
macro_rules! calls {
    ($requests:ident, $responses:ident, $outer:tt; $(
        $name:ident $(as $variant:ident)? { $($field:ident: $type:ty),* } -> $response:ty
            { $($message:pat => $value:expr),+ }
    )*) => {$(
        pub(crate) struct $name { $(pub(crate) $field: $type),* }

        impl From<$name> for MasterRequest {
            fn from($name { $($field),* }: $name) -> MasterRequest {
                calls!(@request $outer calls!(@variant $requests $($variant)? $name { $($field),* }))
            }
        }

        impl MasterCall for $name {
            type Response = $response;

            fn response(message: MasterResponse) -> Result<$response> {
                #[allow(clippy::enum_glob_use, reason = "the rows name the variants")]
                use $responses::*;
                match message {
                    $(calls!(@response $outer $message) => Ok($value),)+
                    _ => Err(Error::unexpected_response("the masters")),
                }
            }
        }
    )*};
    (@variant $requests:ident $variant:ident $($name:ident)? { $($field:ident),* }) => {
        $requests::$variant { $($field),* }
    };
    (@request [] $request:expr) => { $request };
    (@request [$outer:ident] $request:expr) => { MasterRequest::$outer($request) };
    (@response [] $message:pat) => { $message };
    (@response [$outer:ident] $message:pat) => { MasterResponse::$outer($message) };
}

calls! {
    MasterRequest, MasterResponse, [];

    CreateDatabase {
        request: RequestId, name: String, indexes: Vec<IndexDefinition>, shards: Option<u32>,
        deny_full_scan: bool
    } -> DatabaseInfo { Database(info) => info }
    GetDatabase { name: String } -> DatabaseInfo { Database(info) => info }
    ListDatabases {} -> Vec<DatabaseInfo> { Databases(all) => all }
    ListOwnDatabases {} -> Vec<DatabaseInfo> { Databases(all) => all }
    ClearDatabase { request: RequestId, name: String } -> u64 { Cleared { removed } => removed }
    DeleteDatabase { request: RequestId, name: String } -> () { Deleted => () }
    DeleteDatabaseById { request: RequestId, name: String, id: DatabaseId } -> () { Deleted => () }
    ConfigureDatabase { request: RequestId, name: String, deny_full_scan: bool }
        -> DatabaseInfo { Database(info) => info }
    CreateIndex { request: RequestId, database: String, index: IndexDefinition }
        -> DatabaseInfo { Database(info) => info }
    DropIndex { request: RequestId, database: String, index: IndexName }
        -> DatabaseInfo { Database(info) => info }
    Redefine {
        request: RequestId, database: String, known: Vec<IndexDefinition>,
        wanted: Vec<IndexDefinition>
    } -> DatabaseInfo { Database(info) => info }
    ReserveKey { request: RequestId, database: String, content: u64 }
        -> DatabaseId { KeyReserved { last_database } => last_database }

    GetMap {} -> (ShardMap, Vec<Address>) { Map(map, masters) => (map, masters) }
    GetPageKey {} -> crate::codec::PageKey { PageKey(key) => key }
    GetLevel {} -> u32 { Level(level) => level }
    IndexBefore { age: Duration } -> LogIndex { Index(index) => index }
    ListMasters {} -> Vec<MasterInfo> { Masters(all) => all }
    ListWorkers {} -> Vec<WorkerInfo> { Workers(all) => all }
    ListShards {} -> Vec<ShardInfo> { Shards(all) => all }
    ListProblems {} -> Vec<NodeProblem> { Problems(all) => all }

    AddMaster { name: String, address: Address } -> () { Done => () }
    RemoveMaster { name: String } -> () { Done => () }
    DrainWorker { worker: String, draining: bool } -> () { Done => () }
    RemoveWorker { worker: String } -> () { Done => () }
    MoveShard { shard: ShardId, from: String, to: String } -> () { Done => () }
    MoveLeader { shard: Option<ShardId>, to: String } -> () { Done => () }
    FinishUpgrade {} -> () { Done => () }
    GrowCluster { shards: u32 } -> () { Done => () }
    GetFirstShards {} -> u32 { ShardCount(count) => count }

    Reshard { name: String, id: DatabaseId, shards: u32 } -> () { Done => () }
    AbortResharding { name: String } -> () { Done => () }
    GetResharding { name: String } -> super::Resharding { Resharding(state) => state }
    GetLayouts { name: String } -> (DatabaseInfo, Vec<super::FormerLayout>)
        { Layouts(info, former) => (info, former) }
    GetMigrationSize { name: String } -> u64 { MigrationSize(databases) => databases }

    NoteBackup { age: Duration } -> () { Done => () }
    GetBackupAge {} -> Option<Duration> { BackupAge(age) => age }

    GetTokenMark {} -> super::TokenMark { TokenMark(mark) => mark }
    SkipTokens { floor: u64, database: Option<String> } -> () { Done => () }
    WithdrawClaim { request: RequestId, name: String } -> () { Done => () }
    RightsOn { database: String } -> Vec<(String, Right)> { Rights(all) => all }
    GetSession {} -> Option<(String, Vec<Right>)> { Session(user) => user }
}

calls! {
    LockRequest, LockResponse, [Lock];

    AcquireLock as Acquire {
        request: RequestId, name: String, holder: String, ttl: Duration, wait: Duration
    } -> Claim {
        Granted(lease) => Claim::Granted(lease),
        Queued { ahead } => Claim::Queued { ahead }
    }
    RenewLock as Renew { request: RequestId, name: String, token: u64, ttl: Duration }
        -> LockLease { Granted(lease) => lease }
    ReleaseLock as Release { request: RequestId, name: String, token: u64 } -> () { Released => () }
    ListLocks as List {} -> Vec<LockInfo> { Locks(all) => all }
}

calls! {
    AccessRequest, AccessResponse, [Access];

    ChangeAccess as Change { request: RequestId, change: AccessChange }
        -> Vec<String> { Changed { unconfirmed } => unconfirmed }
    GetAccess as List {} -> AccessRules { Rules(rules) => rules }
    FollowAccess as Follow { node: String, known: u64, wait: Duration, warnings: Vec<String> }
        -> Option<AccessRules> { Rules(rules) => Some(rules), Unchanged => None }
    ListWarnings {} -> Vec<NodeProblem> { Warnings(all) => all }
    SaveUsers as Save {} -> SavedUsers { Saved(users) => users }
}
