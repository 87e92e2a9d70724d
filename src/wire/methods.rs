//! The table of public methods. A row has the gRPC method, its operation, the fields that say what
//! a request is about, and its HTTP routes:
//!
//! ```text
//! Method: Operation = Request(on SUBJECT key KEY in TRANSACTION) [AUDITED] => "ROUTE" body FIELD;
//! ```
//! `DB` in a path stands for that of a database. Without `body`, the body has all other fields.
//!
//! **See also:** [`Operation`], from which the permission, the limit and the audit line follow.

use psdb_core::internal::protocol::{Need, Operation};

use super::audit_value::AuditValue;
use crate::proto::v1;

/// What a request works on, and how.
#[derive(Clone, Copy, Debug)]
pub struct Target<'r> {
    /// What it does.
    pub operation: Operation,
    /// The name of its database, lock or user.
    pub subject: &'r str,
    /// The id of its transaction; empty outside of one.
    pub transaction: &'r str,
    /// Its idempotency key.
    pub key: Option<&'r v1::RequestId>,
}

/// A request that is one operation.
pub trait Targeted {
    /// What it works on.
    fn target(&self) -> Target<'_>;

    /// The fields that the audit log has besides the subject, by name. None of them is a secret.
    fn audited(&self) -> Vec<(&'static str, &dyn AuditValue)> {
        Vec::new()
    }
}

impl<'r> Target<'r> {
    /// An operation outside of a transaction, without a key.
    pub fn new(operation: Operation, subject: &'r str) -> Target<'r> {
        Target { operation, subject, transaction: "", key: None }
    }

    /// What its user needs.
    pub fn need(self) -> Need<'r> {
        self.operation.need(self.subject)
    }
}

/// Makes [`METHODS`], [`HTTP_ROUTES`] and [`operation_of`], and implements [`Targeted`].
macro_rules! methods {
    ($($service:ident {
        $($method:ident: $operation:ident
            $(= $request:ident($(on $subject:ident)? $(key $key:ident)? $(in $scope:ident)?)
                $([$($detail:ident),+])?)?
            $(=> $($route:literal $(body $body:ident)?),+)?;)*
    })*) => {
        /// The service, the name and the operation of each public method.
        pub const METHODS: &[(&str, &str, Operation)] =
            &[$($((stringify!($service), stringify!($method), Operation::$operation),)*)*];

        /// The verb and path of each HTTP route, its method, and the field that its body fills. The
        /// field is empty if the body is an object with all fields, or if there is no body.
        pub const HTTP_ROUTES: &[(&str, &str, &str)] =
            &[$($($($(($route, stringify!($method), concat!($(stringify!($body))?)),)+)?)*)*];

        /// The operation of the method with this path, such as `/psdb.v1.LockService/ListLocks`.
        pub fn operation_of(path: &str) -> Option<Operation> {
            match path.strip_prefix("/psdb.v1.")? {
                $($(concat!(stringify!($service), "/", stringify!($method)) => {
                    Some(Operation::$operation)
                })*)*
                _ => None,
            }
        }

        $($($(impl Targeted for v1::$request {
            fn target(&self) -> Target<'_> {
                Target {
                    $(subject: &self.$subject,)?
                    $(key: self.$key.as_ref(),)?
                    $(transaction: &self.$scope,)?
                    ..Target::new(Operation::$operation, "")
                }
            }

            $(fn audited(&self) -> Vec<(&'static str, &dyn AuditValue)> {
                vec![$((stringify!($detail), &self.$detail as &dyn AuditValue)),+]
            })?
        })?)*)*
    };
}

methods! {
    DocumentService {
        InsertDocument: Insert = InsertDocumentRequest(on database key request_id in transaction)
            => "POST DB/documents" body document;
        InsertDocuments: InsertMany =
            InsertDocumentsRequest(on database key request_id in transaction)
            => "POST DB/insert_many";
        GetDocument: Get = GetDocumentRequest(on database in transaction)
            => "GET DB/documents/{id}";
        GetDocumentByIndex: GetBy = GetDocumentByIndexRequest(on database in transaction)
            => "POST DB/get_by_index";
        UpsertDocumentByIndex: UpsertBy =
            UpsertDocumentByIndexRequest(on database key request_id in transaction)
            => "POST DB/upsert_by_index";
        UpdateDocument: Update = UpdateDocumentRequest(on database key request_id in transaction)
            => "PATCH DB/documents/{id}" body patch, "POST DB/update";
        ReplaceDocument: Replace = ReplaceDocumentRequest(on database key request_id in transaction)
            => "PUT DB/documents/{id}" body document;
        DeleteDocument: Delete = DeleteDocumentRequest(on database key request_id in transaction)
            => "DELETE DB/documents/{id}";
        FindAndUpdateDocument: FindAndUpdate =
            FindAndUpdateDocumentRequest(on database key request_id in transaction)
            => "POST DB/find_and_update";
        FindAndDeleteDocument: FindAndDelete =
            FindAndDeleteDocumentRequest(on database key request_id in transaction)
            => "POST DB/find_and_delete";
        UpdateDocuments: UpdateMany =
            UpdateDocumentsRequest(on database key request_id in transaction)
            => "POST DB/update_many";
        DeleteDocuments: DeleteMany =
            DeleteDocumentsRequest(on database key request_id in transaction)
            => "POST DB/delete_many";
        QueryDocuments: Query = QueryDocumentsRequest(on database in transaction)
            => "GET DB/documents", "POST DB/query";
        CountDocuments: Count = CountDocumentsRequest(on database in transaction)
            => "POST DB/count";
        GroupDocuments: Group = GroupDocumentsRequest(on database in transaction)
            => "POST DB/group";
        ListDistinctValues: Distinct = ListDistinctValuesRequest(on database in transaction)
            => "POST DB/distinct";
        DescribeDocuments: Describe = DescribeDocumentsRequest(on database in transaction)
            => "GET DB/fields";
        ImportDocuments: InsertMany;
        ExplainQuery: Explain => "POST DB/explain";
    }
    PipelineService {
        RunPipeline: Pipeline = RunPipelineRequest(on database in transaction)
            => "POST DB/pipeline";
        ExplainPipeline: Explain => "POST DB/explain_pipeline";
    }
    FeedService {
        EnableFeed: EnableFeed =
            EnableFeedRequest(on database key request_id) [max_age_millis, max_bytes]
            => "PUT DB/feed";
        DisableFeed: DisableFeed = DisableFeedRequest(on database key request_id)
            => "DELETE DB/feed";
        GetFeed: GetFeed = GetFeedRequest(on database) => "GET DB/feed";
        Watch: Watch = WatchRequest(on database) => "GET DB/changes", "POST DB/changes";
        GetHistory: History = GetHistoryRequest(on database) => "GET DB/history";
        PlanUndo: PlanUndo = PlanUndoRequest(on database) => "POST DB/plan_undo";
        ApplyUndo: Undo = ApplyUndoRequest(on database) => "POST DB/undo";
        CopyDatabase: CopyDatabase = CopyDatabaseRequest(on to key request_id) [database, at]
            => "POST DB/copy";
    }
    FileService {
        ImportFile: Import = ImportFileRequest(on database) => "POST DB/import" body data;
        ExportFile: Export => "POST DB/export";
    }
    ConsoleService {
        GetSession: Session = GetSessionRequest() => "GET /v1/session";
        GetActivity: Activity = GetActivityRequest() => "GET /v1/cluster/activity";
        ListFaults: ListFaults = ListFaultsRequest() => "GET /v1/cluster/faults";
        CauseFault: CauseFault = CauseFaultRequest() [fault] => "POST /v1/cluster/faults";
    }
    TransactionService {
        GetTransactionOutcome: GetOutcome = GetTransactionOutcomeRequest()
            => "POST /v1/transaction/outcome";
        ExecuteBatch: Batch => "POST /v1/transaction";
        BeginTransaction: Begin;
        CommitTransaction: Commit;
        AbortTransaction: Abort;
    }
    DatabaseService {
        CreateDatabase: CreateDatabase = CreateDatabaseRequest(on name key request_id) => "PUT DB";
        GetDatabase: GetDatabase = GetDatabaseRequest(on name) => "GET DB";
        ListDatabases: ListDatabases = ListDatabasesRequest() => "GET /v1/databases";
        UpdateDatabase: ConfigureDatabase =
            UpdateDatabaseRequest(on name key request_id) [deny_full_scan] => "PATCH DB";
        ClearDatabase: ClearDatabase = ClearDatabaseRequest(on name key request_id)
            => "POST DB/clear";
        DeleteDatabase: DeleteDatabase = DeleteDatabaseRequest(on name key request_id)
            => "DELETE DB";
        CreateIndex: CreateIndex = CreateIndexRequest(on database key request_id) [name, index]
            => "POST DB/indexes";
        ListIndexes: ListIndexes = ListIndexesRequest(on database) => "GET DB/indexes";
        DeleteIndex: DropIndex = DeleteIndexRequest(on database key request_id) [name]
            => "DELETE DB/indexes/{name}";
        SetExpiry: SetExpiry = SetExpiryRequest(on database key request_id) [expiry]
            => "PUT DB/expiry";
        DeleteExpiry: DropExpiry = DeleteExpiryRequest(on database key request_id)
            => "DELETE DB/expiry";
        SetRule: SetRule = SetRuleRequest(on database key request_id) [rule] => "POST DB/rules";
        DeleteRule: DropRule = DeleteRuleRequest(on database key request_id) [name]
            => "DELETE DB/rules/{name}";
        ListConstraints: ListConstraints = ListConstraintsRequest(on database)
            => "GET DB/constraints";
        Reshard: Reshard = ReshardRequest(on database) [shards, dry_run] => "POST DB/resharding";
        GetResharding: GetResharding = GetReshardingRequest(on database) => "GET DB/resharding";
        AbortResharding: AbortResharding = AbortReshardingRequest(on database)
            => "DELETE DB/resharding";
    }
    LockService {
        AcquireLock: AcquireLock = AcquireLockRequest(on name key request_id)
            => "POST /v1/locks/{name}/acquire";
        RenewLock: RenewLock = RenewLockRequest(on name key request_id)
            => "POST /v1/locks/{name}/renew";
        ReleaseLock: ReleaseLock = ReleaseLockRequest(on name key request_id)
            => "POST /v1/locks/{name}/release";
        ListLocks: ListLocks = ListLocksRequest() => "GET /v1/locks";
    }
    ClusterService {
        GetStatus: Status = GetStatusRequest() => "GET /v1/cluster";
        ListMasters: ListMasters = ListMastersRequest() => "GET /v1/cluster/masters";
        ListWorkers: ListWorkers = ListWorkersRequest() => "GET /v1/cluster/workers";
        ListShards: ListShards = ListShardsRequest() => "GET /v1/cluster/shards";
        AddMaster: AddMaster = AddMasterRequest() [name, address]
            => "PUT /v1/cluster/masters/{name}";
        RemoveMaster: RemoveMaster = RemoveMasterRequest() [name]
            => "DELETE /v1/cluster/masters/{name}";
        DrainWorker: DrainWorker = DrainWorkerRequest() [name, cancel]
            => "POST /v1/cluster/workers/{name}/drain";
        RemoveWorker: RemoveWorker = RemoveWorkerRequest() [name]
            => "DELETE /v1/cluster/workers/{name}";
        MoveShard: MoveShard = MoveShardRequest() [shard, from, to]
            => "POST /v1/cluster/shards/{shard}/move";
        MoveLeader: MoveLeader = MoveLeaderRequest() [shard, to] => "POST /v1/cluster/move_leader";
        Compact: Compact = CompactRequest() => "POST /v1/cluster/compact";
        GrowCluster: GrowCluster = GrowClusterRequest() [shards] => "POST /v1/cluster/grow";
    }
    AccessService {
        Login: Login = LoginRequest(on user) => "POST /v1/login";
        CreateUser: CreateUser = CreateUserRequest(on name key request_id)
            => "PUT /v1/users/{user}";
        ListUsers: ListUsers = ListUsersRequest() => "GET /v1/users";
        SetPassword: SetPassword = SetPasswordRequest(on name key request_id)
            => "PUT /v1/users/{user}/password";
        GrantRight: Grant = GrantRightRequest(on name key request_id) [name, right]
            => "PUT /v1/users/{user}/rights/{right}";
        RevokeRight: Revoke = RevokeRightRequest(on name key request_id) [name, right]
            => "DELETE /v1/users/{user}/rights/{right}";
        DeleteUser: DeleteUser = DeleteUserRequest(on name key request_id)
            => "DELETE /v1/users/{user}";
        CreateToken: CreateToken = CreateTokenRequest(on user) => "POST /v1/users/{user}/tokens";
        RevokeToken: RevokeToken = RevokeTokenRequest(on user key request_id)
            => "DELETE /v1/users/{user}/tokens/{name}";
        RequireUsers: RequireUsers = RequireUsersRequest(key request_id)
            => "POST /v1/require_users";
    }
}

impl Targeted for v1::ExplainQueryRequest {
    fn target(&self) -> Target<'_> {
        on_query(Operation::Explain, self.query.as_ref())
    }
}

impl Targeted for v1::ExportFileRequest {
    fn target(&self) -> Target<'_> {
        on_query(Operation::Export, self.query.as_ref())
    }
}

/// The target of a request that contains a query.
fn on_query(operation: Operation, query: Option<&v1::QueryDocumentsRequest>) -> Target<'_> {
    query.map_or(Target::new(operation, ""), |query| Target { operation, ..query.target() })
}

#[cfg(test)]
mod tests {
    //! Proves that each method of the protocol has an operation, and that there are no others.

    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn each_method_has_an_operation() {
        let set = FileDescriptorSet::decode(v1::DESCRIPTORS).expect("the build has made them");
        let mut count = 0;
        for service in set.file.iter().flat_map(|file| &file.service) {
            for method in &service.method {
                let path = format!("/psdb.v1.{}/{}", service.name(), method.name());
                assert!(operation_of(&path).is_some(), "{path}");
                count += 1;
            }
        }
        assert_eq!(count, METHODS.len());
    }
}
