//! The operation of each gRPC method, and the fields that say what a request is about.
//!
//! **See also:** [`Operation`], from which the right, the limit and the audit line follow.

use std::fmt::Debug;

use psdb_core::protocol::{Need, Operation};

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
    fn details(&self) -> Vec<(&'static str, &dyn Debug)> {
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

/// Makes [`METHODS`] and [`operation_of`], and implements [`Targeted`] for the named requests.
macro_rules! methods {
    ($($service:ident {
        $($method:ident: $operation:ident
            $(= $request:ident($(on $subject:ident)? $(key $key:ident)? $(in $scope:ident)?)
                $([$($detail:ident),+])?)?;)*
    })*) => {
        /// The service, the name and the operation of each public method.
        pub const METHODS: &[(&str, &str, Operation)] =
            &[$($((stringify!($service), stringify!($method), Operation::$operation),)*)*];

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

            $(fn details(&self) -> Vec<(&'static str, &dyn Debug)> {
                vec![$((stringify!($detail), &self.$detail as &dyn Debug)),+]
            })?
        })?)*)*
    };
}

methods! {
    DocumentService {
        InsertDocument: Insert = InsertDocumentRequest(on database key request_id in transaction);
        InsertDocuments: InsertMany =
            InsertDocumentsRequest(on database key request_id in transaction);
        GetDocument: Get = GetDocumentRequest(on database in transaction);
        GetDocumentByIndex: GetBy = GetDocumentByIndexRequest(on database in transaction);
        UpsertDocumentByIndex: UpsertBy =
            UpsertDocumentByIndexRequest(on database key request_id in transaction);
        UpdateDocument: Update = UpdateDocumentRequest(on database key request_id in transaction);
        ReplaceDocument: Replace =
            ReplaceDocumentRequest(on database key request_id in transaction);
        DeleteDocument: Delete = DeleteDocumentRequest(on database key request_id in transaction);
        FindAndUpdateDocument: FindAndUpdate =
            FindAndUpdateDocumentRequest(on database key request_id in transaction);
        FindAndDeleteDocument: FindAndDelete =
            FindAndDeleteDocumentRequest(on database key request_id in transaction);
        UpdateDocuments: UpdateMany =
            UpdateDocumentsRequest(on database key request_id in transaction);
        DeleteDocuments: DeleteMany =
            DeleteDocumentsRequest(on database key request_id in transaction);
        QueryDocuments: Query = QueryDocumentsRequest(on database in transaction);
        CountDocuments: Count = CountDocumentsRequest(on database in transaction);
        GroupDocuments: Group = GroupDocumentsRequest(on database in transaction);
        ListDistinctValues: Distinct = ListDistinctValuesRequest(on database in transaction);
        DescribeDocuments: Describe = DescribeDocumentsRequest(on database in transaction);
        ImportDocuments: InsertMany;
        ExplainQuery: Explain;
    }
    PipelineService {
        RunPipeline: Pipeline = RunPipelineRequest(on database in transaction);
        ExplainPipeline: Explain;
    }
    FeedService {
        EnableFeed: EnableFeed =
            EnableFeedRequest(on database key request_id) [max_age_millis, max_bytes];
        DisableFeed: DisableFeed = DisableFeedRequest(on database key request_id);
        GetFeed: GetFeed = GetFeedRequest(on database);
        Watch: Watch = WatchRequest(on database);
        GetHistory: History = GetHistoryRequest(on database);
        PlanUndo: PlanUndo = PlanUndoRequest(on database);
        ApplyUndo: Undo = ApplyUndoRequest(on database);
        CopyDatabase: CopyDatabase = CopyDatabaseRequest(on to key request_id) [database, at];
    }
    FileService {
        ImportFile: Import = ImportFileRequest(on database);
        ExportFile: Export;
    }
    ConsoleService {
        GetSession: Session = GetSessionRequest();
        GetActivity: Activity = GetActivityRequest();
        ListFaults: ListFaults = ListFaultsRequest();
        CauseFault: CauseFault = CauseFaultRequest() [fault];
    }
    TransactionService {
        GetTransactionOutcome: GetOutcome = GetTransactionOutcomeRequest();
        ExecuteBatch: Batch;
        BeginTransaction: Begin;
        CommitTransaction: Commit;
        AbortTransaction: Abort;
    }
    DatabaseService {
        CreateDatabase: CreateDatabase = CreateDatabaseRequest(on name key request_id);
        GetDatabase: GetDatabase = GetDatabaseRequest(on name);
        ListDatabases: ListDatabases = ListDatabasesRequest();
        UpdateDatabase: ConfigureDatabase =
            UpdateDatabaseRequest(on name key request_id) [deny_full_scan];
        ClearDatabase: ClearDatabase = ClearDatabaseRequest(on name key request_id);
        DeleteDatabase: DeleteDatabase = DeleteDatabaseRequest(on name key request_id);
        CreateIndex: CreateIndex = CreateIndexRequest(on database key request_id) [name, index];
        ListIndexes: ListIndexes = ListIndexesRequest(on database);
        DeleteIndex: DropIndex = DeleteIndexRequest(on database key request_id) [name];
        SetExpiry: SetExpiry = SetExpiryRequest(on database key request_id) [expiry];
        DeleteExpiry: DropExpiry = DeleteExpiryRequest(on database key request_id);
        SetRule: SetRule = SetRuleRequest(on database key request_id) [rule];
        DeleteRule: DropRule = DeleteRuleRequest(on database key request_id) [name];
        ListConstraints: ListConstraints = ListConstraintsRequest(on database);
    }
    LockService {
        AcquireLock: AcquireLock = AcquireLockRequest(on name key request_id);
        RenewLock: RenewLock = RenewLockRequest(on name key request_id);
        ReleaseLock: ReleaseLock = ReleaseLockRequest(on name key request_id);
        ListLocks: ListLocks = ListLocksRequest();
    }
    ClusterService {
        GetStatus: Status = GetStatusRequest();
        ListMasters: ListMasters = ListMastersRequest();
        ListWorkers: ListWorkers = ListWorkersRequest();
        ListShards: ListShards = ListShardsRequest();
        AddMaster: AddMaster = AddMasterRequest() [name, address];
        RemoveMaster: RemoveMaster = RemoveMasterRequest() [name];
        DrainWorker: DrainWorker = DrainWorkerRequest() [name, cancel];
        RemoveWorker: RemoveWorker = RemoveWorkerRequest() [name];
        MoveShard: MoveShard = MoveShardRequest() [shard, from, to];
        MoveLeader: MoveLeader = MoveLeaderRequest() [shard, to];
    }
    AccessService {
        Login: Login = LoginRequest(on user);
        CreateUser: CreateUser = CreateUserRequest(on name key request_id);
        ListUsers: ListUsers = ListUsersRequest();
        SetPassword: SetPassword = SetPasswordRequest(on name key request_id);
        GrantRight: Grant = GrantRightRequest(on name key request_id) [name, right];
        RevokeRight: Revoke = RevokeRightRequest(on name key request_id) [name, right];
        DeleteUser: DeleteUser = DeleteUserRequest(on name key request_id);
        CreateToken: CreateToken = CreateTokenRequest(on user);
        RevokeToken: RevokeToken = RevokeTokenRequest(on user key request_id);
        RequireUsers: RequireUsers = RequireUsersRequest(key request_id);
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
