//! Proves the edges of the protocol: details of errors, limits, retries with idempotency keys,
//! versions and listeners.

use std::time::Duration;

use psdb::internal::wire::status::{outcome_of, reason_of};
use psdb::proto::internal;
use psdb::proto::internal::transport_service_client::TransportServiceClient;
use psdb::proto::v1;
use psdb::proto::v1::access_service_client::AccessServiceClient;
use psdb::proto::v1::cluster_service_client::ClusterServiceClient;
use psdb::proto::v1::database_service_client::DatabaseServiceClient;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::proto::v1::lock_service_client::LockServiceClient;
use psdb::{Limits, Outcome};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt as _;
use tower::ServiceExt as _;

use super::metrics::fetch;
use super::support::deadline::eventually;
use super::support::processes::{Processes, channel};

/// A master and a worker, and a database called `notes`.
async fn small_cluster() -> Processes {
    let cluster = Processes::start(1, 1, 2).await;
    cluster.serving(&["m1"], |client| client.create_database("notes")).await;
    cluster
}

async fn documents(cluster: &Processes, node: &str) -> DocumentServiceClient<Channel> {
    DocumentServiceClient::new(channel(&cluster.clients[node]).await)
        .max_encoding_message_size(usize::MAX)
}

fn insert(document: &str, request_id: Option<v1::RequestId>) -> v1::InsertDocumentRequest {
    let document = document.to_owned().into();
    v1::InsertDocumentRequest {
        database: "notes".into(),
        document,
        request_id,
        ..Default::default()
    }
}

/// The error of a request that must fail.
fn refused<T: std::fmt::Debug>(answer: Result<T, Status>) -> Status {
    answer.expect_err("it has to be refused")
}

/// Every node can write and read documents, and an error has its code, its reason and the outcome
/// of the write.
#[tokio::test]
async fn every_node_answers_and_errors_have_the_outcome_of_the_write() {
    let cluster = small_cluster().await;
    for node in ["m1", "w1"] {
        let mut api = documents(&cluster, node).await;
        let document = format!(r#"{{"_id":"{node}","n":18446744073709551615}}"#);
        let inserted = api.insert_document(insert(&document, None)).await;
        let inserted = inserted.expect("it is inserted").into_inner();
        assert_eq!(inserted.id, node);
        let receipt = inserted.receipt.expect("it says where the write stands");
        assert_eq!(receipt.version, 1);
        assert!(receipt.term > 0 && receipt.index > 0, "{receipt:?}");

        let status = refused(api.insert_document(insert(&document, None)).await);
        assert_eq!(status.code(), Code::AlreadyExists);
        assert_eq!(reason_of(&status).as_deref(), Some("DOCUMENT_EXISTS"));
        assert_eq!(outcome_of(&status), Outcome::NotApplied);

        let get = v1::GetDocumentRequest {
            database: "notes".into(),
            id: node.into(),
            ..Default::default()
        };
        let found = api.get_document(get).await.expect("it is there").into_inner();
        let json = String::from_utf8(found.document.to_vec()).expect("it is UTF-8");
        assert!(json.contains(r#""n": 18446744073709551615"#), "{json}");

        let conflict = v1::UpdateDocumentRequest {
            database: "notes".into(),
            id: node.into(),
            patch: "{\"n\":1}".into(),
            if_version: Some(7),
            request_id: None,
            ..Default::default()
        };
        let status = refused(api.update_document(conflict).await);
        assert_eq!(status.code(), Code::FailedPrecondition);
        let info = status.get_details_error_info().expect("it has an ErrorInfo");
        assert_eq!(info.metadata.get("actual").map(String::as_str), Some("1"));
    }
}

/// `if_created_at`, and the metadata of a document that was read, tell it from a later one with the
/// same id and version.
#[tokio::test]
async fn a_document_that_was_inserted_again_is_not_the_one_that_was_read() {
    let cluster = small_cluster().await;
    let notes = cluster.client(&["m1"]).await.database("notes");
    let mut api = documents(&cluster, "w1").await;
    let id = psdb::DocumentId::from("a");
    notes.insert_json(r#"{"_id": "a"}"#).await.expect("inserts");
    let first = notes.get(&id).await.expect("reads").expect("it is there");
    notes.delete_one(&id).await.expect("deletes");
    notes.insert_json(r#"{"_id": "a"}"#).await.expect("inserts");
    let second = notes.get(&id).await.expect("reads").expect("it is there");

    let update = |time: &str| v1::UpdateDocumentRequest {
        database: "notes".into(),
        id: "a".into(),
        patch: "{}".into(),
        if_created_at: Some(time.into()),
        ..Default::default()
    };
    let replace = |document: String, time: Option<&str>| v1::ReplaceDocumentRequest {
        database: "notes".into(),
        id: "a".into(),
        document: document.into(),
        if_created_at: time.map(Into::into),
        ..Default::default()
    };
    let delete = |time: &str| v1::DeleteDocumentRequest {
        database: "notes".into(),
        id: "a".into(),
        if_created_at: Some(time.into()),
        ..Default::default()
    };

    let old = first.created_at().to_string();
    for status in [
        refused(api.update_document(update(&old)).await),
        refused(api.replace_document(replace("{}".into(), Some(&old))).await),
        refused(api.replace_document(replace(first.to_json(), None)).await),
        refused(api.delete_document(delete(&old)).await),
    ] {
        assert_eq!(reason_of(&status).as_deref(), Some("VERSION_CONFLICT"), "{status:?}");
    }
    for no_time in ["", "today"] {
        let status = refused(api.delete_document(delete(no_time)).await);
        assert_eq!(reason_of(&status).as_deref(), Some("INVALID_REQUEST"), "{status:?}");
    }

    let new = second.created_at().to_string();
    api.replace_document(replace(second.to_json(), None)).await.expect("it is this document");
    api.update_document(update(&new)).await.expect("it is this document");
    api.delete_document(delete(&new)).await.expect("it is this document");
}

/// Wrong documents are refused with the reason and the wrong field. The largest allowed document is
/// stored.
#[tokio::test]
async fn wrong_documents_are_refused_with_the_field_that_is_wrong() {
    let cluster = small_cluster().await;
    let mut api = documents(&cluster, "w1").await;
    let deep = format!("{}1{}", "[".repeat(200), "]".repeat(200));
    let large = format!(r#"{{"text":"{}"}}"#, "x".repeat(Limits::DEFAULT.document_bytes));
    for (document, reason) in [
        ("not json".to_owned(), "INVALID_DOCUMENT"),
        ("[1]".to_owned(), "INVALID_DOCUMENT"),
        (r#"{"n":1e400}"#.to_owned(), "INVALID_DOCUMENT"),
        (format!(r#"{{"deep":{deep}}}"#), "INVALID_DOCUMENT"),
        (r#"{"_version":1}"#.to_owned(), "RESERVED_FIELD"),
        (large, "INVALID_DOCUMENT"),
    ] {
        let status = refused(api.insert_document(insert(&document, None)).await);
        assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
        assert_eq!(reason_of(&status).as_deref(), Some(reason), "{}", status.message());
        assert_eq!(outcome_of(&status), Outcome::NotApplied);
        let bad = status.get_details_bad_request().expect("it has a BadRequest");
        assert_eq!(bad.field_violations[0].field, "document");
    }

    let oversize = "x".repeat(Limits::TEXT_BYTES + (2 << 20));
    let status = refused(api.insert_document(insert(&oversize, None)).await);
    assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
    assert_eq!(outcome_of(&status), Outcome::NotApplied);

    let largest = format!(r#"{{"text":"{}"}}"#, "x".repeat(Limits::DEFAULT.document_bytes - 4_096));
    api.insert_document(insert(&largest, None)).await.expect("the largest fits everywhere");
}

/// The field that the `BadRequest` of a refused request names.
fn wrong_field<T>(answer: Result<T, Status>) -> String {
    let status = refused(answer.map(drop));
    let bad = status.get_details_bad_request().unwrap_or_else(|| panic!("no field: {status:?}"));
    bad.field_violations[0].field.clone()
}

/// A mistake in a lambda is reported with the field that has this lambda. The other lambdas of the
/// request are valid only with its parameters.
#[tokio::test]
async fn a_wrong_lambda_is_refused_with_its_own_field() {
    let cluster = small_cluster().await;
    let mut api = documents(&cluster, "w1").await;
    let database = || "notes".to_owned();
    let parameters = || [("least".to_owned(), "1".into())].into();

    // The first mistake is found by the parser, the second one only when names are resolved.
    for mistake in ["lambda d: d[", "lambda d: unknown + least"] {
        for wrong in
            ["filter", "order.key", "select", "key", "aggregate.lambda", "lambda", "patch_lambda"]
        {
            let text = |field: &str| {
                if field == wrong { mistake } else { "lambda d: least and {'n': least}" }.to_owned()
            };
            let filter = || Some(text("filter"));
            let order = || Some(v1::SortOrder { key: text("order.key"), descending: false });
            let mut named = Vec::new();

            if ["filter", "order.key", "select"].contains(&wrong) {
                let query = v1::QueryDocumentsRequest {
                    database: database(),
                    filter: filter(),
                    order: order(),
                    select: Some(text("select")),
                    parameters: parameters(),
                    ..Default::default()
                };
                named.push(wrong_field(api.query_documents(query.clone()).await));
                let explain = v1::ExplainQueryRequest { query: Some(query), analyze: false };
                assert_eq!(wrong_field(api.explain_query(explain).await), format!("query.{wrong}"));
            }
            if ["filter", "key", "aggregate.lambda"].contains(&wrong) {
                let function = v1::AggregateFunction::Collect.into();
                let aggregate = v1::Aggregate { function, lambda: Some(text("aggregate.lambda")) };
                let group = v1::GroupDocumentsRequest {
                    database: database(),
                    key: text("key"),
                    aggregate: Some(aggregate),
                    filter: filter(),
                    strict: false,
                    parameters: parameters(),
                    ..Default::default()
                };
                named.push(wrong_field(api.group_documents(group).await));
            }
            if ["filter", "lambda"].contains(&wrong) {
                let distinct = v1::ListDistinctValuesRequest {
                    database: database(),
                    lambda: text("lambda"),
                    filter: filter(),
                    strict: false,
                    parameters: parameters(),
                    ..Default::default()
                };
                named.push(wrong_field(api.list_distinct_values(distinct).await));
            }
            if ["filter", "order.key"].contains(&wrong) {
                let delete = v1::FindAndDeleteDocumentRequest {
                    database: database(),
                    filter: filter(),
                    order: order(),
                    parameters: parameters(),
                    ..Default::default()
                };
                named.push(wrong_field(api.find_and_delete_document(delete).await));
            }
            if ["filter", "order.key", "patch_lambda"].contains(&wrong) {
                let update = v1::FindAndUpdateDocumentRequest {
                    database: database(),
                    filter: filter(),
                    order: order(),
                    patch_lambda: text("patch_lambda"),
                    parameters: parameters(),
                    ..Default::default()
                };
                named.push(wrong_field(api.find_and_update_document(update).await));
            }
            if ["filter", "patch_lambda"].contains(&wrong) {
                let update = v1::UpdateDocumentsRequest {
                    database: database(),
                    filter: text("filter"),
                    patch_lambda: text("patch_lambda"),
                    parameters: parameters(),
                    ..Default::default()
                };
                named.push(wrong_field(api.update_documents(update).await));
            }
            assert!(
                !named.is_empty() && named.iter().all(|field| field == wrong),
                "{wrong}, {mistake}: {named:?}"
            );
        }
    }
}

/// Mistakes in patches, names and indexes are reported with a field that their request has.
#[tokio::test]
async fn wrong_patches_names_and_indexes_are_refused_with_their_own_field() {
    let cluster = small_cluster().await;
    let mut api = documents(&cluster, "w1").await;

    for (patch, lambda, field) in [("[1]", "", "patch"), ("", "lambda d: d[", "patch_lambda")] {
        let update = v1::UpdateDocumentRequest {
            database: "notes".into(),
            id: "a".into(),
            patch: patch.into(),
            patch_lambda: lambda.into(),
            ..Default::default()
        };
        assert_eq!(wrong_field(api.update_document(update).await), field);
    }
    for (database, id, field) in [("a b", "a", "database"), ("notes", "", "id")] {
        let get = v1::GetDocumentRequest {
            database: database.into(),
            id: id.into(),
            ..Default::default()
        };
        assert_eq!(wrong_field(api.get_document(get).await), field);
    }
    let find = v1::FindAndUpdateDocumentRequest {
        database: "notes".into(),
        patch: "{}".into(),
        returned: 9,
        ..Default::default()
    };
    let refusal = api.find_and_update_document(find).await.expect_err("9 is no choice");
    assert!(refusal.message().contains("returned has the unknown value 9"), "{refusal}");
    let key = v1::RequestId { id: "a b".into(), ..Default::default() };
    assert_eq!(wrong_field(api.insert_document(insert("{}", Some(key))).await), "request_id.id");

    let mut api = DatabaseServiceClient::new(channel(&cluster.clients["w1"]).await);
    for wrong in ["lambda d: d[", ""] {
        let right = v1::IndexFields { fields: vec!["n".into()] };
        let wrong = v1::IndexFields { fields: vec!["n".into(), wrong.into()] };
        let index = v1::CreateIndexRequest {
            database: "notes".into(),
            index: Some(wrong.clone()),
            ..Default::default()
        };
        assert_eq!(wrong_field(api.create_index(index).await), "index.fields[1]");
        let database = v1::CreateDatabaseRequest {
            name: "more".into(),
            indexes: vec![right, wrong],
            ..Default::default()
        };
        assert_eq!(wrong_field(api.create_database(database).await), "indexes[1].fields[1]");
    }
}

/// A wrong option of any service is refused at once, with its own field.
#[tokio::test]
async fn wrong_options_are_refused_with_their_own_field() {
    let cluster = small_cluster().await;
    let channel = channel(&cluster.clients["w1"]).await;
    wrong_options_of_documents(DocumentServiceClient::new(channel.clone())).await;
    wrong_options_of_databases(DatabaseServiceClient::new(channel.clone())).await;
    wrong_options_of_locks(LockServiceClient::new(channel.clone())).await;
    wrong_options_of_members(ClusterServiceClient::new(channel.clone())).await;
    wrong_options_of_users(AccessServiceClient::new(channel)).await;
}

async fn wrong_options_of_documents(mut api: DocumentServiceClient<Channel>) {
    type Update = v1::UpdateDocumentRequest;
    api.insert_document(insert(r#"{"_id":"a"}"#, None)).await.expect("it is inserted");
    let update = || Update {
        database: "notes".into(),
        id: "a".into(),
        patch_lambda: "lambda d: {'n': 1}".into(),
        ..Default::default()
    };
    let parameter = |json: &'static str| [("least".to_owned(), json.into())].into();
    for (update, field) in [
        (Update { patch: "{}".into(), ..update() }, "patch"),
        (Update { returned: 9, ..update() }, "returned"),
        (Update { unset: vec!["n".into(), "\"open".into()], ..update() }, "unset[1]"),
        (Update { parameters: parameter("no json"), returned: 9, ..update() }, "parameters"),
        // No lambda uses this one.
        (Update { parameters: parameter("1"), ..update() }, "parameters"),
    ] {
        assert_eq!(wrong_field(api.update_document(update).await), field);
    }

    let query = v1::QueryDocumentsRequest {
        database: "notes".into(),
        page_token: "next".into(),
        ..Default::default()
    };
    assert_eq!(wrong_field(api.query_documents(query).await), "page_size");

    let sum = v1::AggregateFunction::Sum.into();
    for (function, field) in [(99, "aggregate.function"), (sum, "aggregate.lambda")] {
        let group = v1::GroupDocumentsRequest {
            database: "notes".into(),
            key: "lambda d: 1".into(),
            aggregate: Some(v1::Aggregate { function, lambda: None }),
            ..Default::default()
        };
        assert_eq!(wrong_field(api.group_documents(group).await), field);
    }

    let message = |database: &str| v1::InsertDocumentsRequest {
        database: database.into(),
        documents: vec!["{}".into()],
        ..Default::default()
    };
    for messages in [vec![message("a b")], vec![message("notes"), message("others")]] {
        let answer = api.insert_documents(futures_util::stream::iter(messages)).await;
        assert_eq!(wrong_field(answer), "database");
    }
}

async fn wrong_options_of_databases(mut api: DatabaseServiceClient<Channel>) {
    let index = |fields: &[&str]| v1::IndexFields {
        fields: fields.iter().map(ToString::to_string).collect(),
    };
    for (shards, indexes, field) in [
        (0, vec![index(&["n"])], "shards"),
        (3, vec![], "shards"),
        (1, vec![index(&["n"]); Limits::INDEXES + 1], "indexes"),
        (1, vec![index(&["n"]), index(&[])], "indexes[1].fields"),
        (1, vec![index(&["n"]), index(&["n"])], "indexes[1]"),
    ] {
        let database = v1::CreateDatabaseRequest {
            name: "more".into(),
            shards: Some(shards),
            indexes,
            ..Default::default()
        };
        assert_eq!(wrong_field(api.create_database(database).await), field);
    }
    for index in [None, Some(index(&["n", "n"]))] {
        let index =
            v1::CreateIndexRequest { database: "notes".into(), index, ..Default::default() };
        assert_eq!(wrong_field(api.create_index(index).await), "index.fields");
    }
}

async fn wrong_options_of_locks(mut api: LockServiceClient<Channel>) {
    let day_millis = 86_400_000;
    for (ttl_millis, wait_millis, field) in [
        (99, 0, "ttl_millis"),
        (day_millis + 1, 0, "ttl_millis"),
        (0, day_millis + 1, "wait_millis"),
    ] {
        let name = "jobs".into();
        let claim = v1::AcquireLockRequest { name, ttl_millis, wait_millis, ..Default::default() };
        // A deadline shortens the wait, which must not hide the mistake.
        let mut claim = Request::new(claim);
        claim.set_timeout(Duration::from_mins(1));
        assert_eq!(wrong_field(api.acquire_lock(claim).await), field);
    }
    let renew = v1::RenewLockRequest { name: "jobs".into(), ttl_millis: 1, ..Default::default() };
    assert_eq!(wrong_field(api.renew_lock(renew).await), "ttl_millis");
}

async fn wrong_options_of_members(mut api: ClusterServiceClient<Channel>) {
    for address in ["", "127.0.0.1", "127.0.0.1:port", ":1"] {
        let add = v1::AddMasterRequest { name: "m2".into(), address: address.into() };
        assert_eq!(wrong_field(api.add_master(add).await), "address");
    }
    let last = v1::RemoveMasterRequest { name: "m1".into() };
    assert_eq!(wrong_field(api.remove_master(last).await), "name");

    for (shard, field) in [(99, "shard"), (0, "to")] {
        let request = v1::MoveShardRequest { shard, from: "w1".into(), to: "w1".into() };
        assert_eq!(wrong_field(api.move_shard(request).await), field);
    }
    let lead = |shard, to: &str| v1::MoveLeaderRequest { shard, to: to.into() };
    assert_eq!(wrong_field(api.move_leader(lead(Some(99), "w1")).await), "shard");
    assert_eq!(refused(api.move_leader(lead(None, "w1")).await).code(), Code::NotFound);
    for (from, to) in [("w9", "w1"), ("w1", "w9")] {
        let request = v1::MoveShardRequest { shard: 0, from: from.into(), to: to.into() };
        let status = refused(api.move_shard(request).await);
        assert_eq!((status.code(), status.message()), (Code::NotFound, "node 'w9' does not exist"));
    }
}

async fn wrong_options_of_users(mut api: AccessServiceClient<Channel>) {
    for (right, field) in [("owner", "rights[1]"), ("read:a b", "rights[1]"), ("write", "password")]
    {
        let user = v1::CreateUserRequest {
            name: "ada".into(),
            password: "short".into(),
            rights: vec!["read".into(), right.into()],
            request_id: None,
        };
        assert_eq!(wrong_field(api.create_user(user).await), field);
    }
    let grant =
        v1::GrantRightRequest { name: "ada".into(), right: "owner".into(), request_id: None };
    assert_eq!(wrong_field(api.grant_right(grant).await), "right");
    for lifetime_seconds in [0, u64::MAX] {
        let token =
            v1::CreateTokenRequest { user: "ada".into(), name: "t".into(), lifetime_seconds };
        assert_eq!(wrong_field(api.create_token(token).await), "lifetime_seconds");
    }
}

/// A write with an idempotency key that is sent again through another node is applied once and has
/// the same result.
#[tokio::test]
async fn a_write_with_a_key_is_applied_once_through_any_node() {
    let cluster = small_cluster().await;
    let name = |retry| Some(v1::RequestId { id: "write-1".into(), retry, ..Default::default() });
    let mut first = documents(&cluster, "m1").await;
    let sent = first.insert_document(insert(r#"{"n":1}"#, name(false))).await;
    let sent = sent.expect("it is inserted").into_inner();
    assert_eq!(sent.id, "write-1");

    let mut other = documents(&cluster, "w1").await;
    let again = other.insert_document(insert(r#"{"n":1}"#, name(true))).await;
    let again = again.expect("the first answer comes again").into_inner();
    let position = |receipt: &Option<v1::WriteReceipt>| {
        receipt.as_ref().map(|receipt| (receipt.shard, receipt.version))
    };
    assert_eq!((&again.id, position(&again.receipt)), (&sent.id, position(&sent.receipt)));

    let update = |retry| v1::UpdateDocumentRequest {
        database: "notes".into(),
        id: "write-1".into(),
        patch: "{\"n\":2}".into(),
        request_id: Some(v1::RequestId { id: "write-2".into(), retry, ..Default::default() }),
        ..Default::default()
    };
    let updated = first.update_document(update(false)).await.expect("it is updated").into_inner();
    assert_eq!(updated.receipt.as_ref().map(|receipt| receipt.version), Some(2));
    let again = other.update_document(update(true)).await.expect("the answer comes again");
    assert_eq!(position(&again.into_inner().receipt), position(&updated.receipt));

    let get = v1::GetDocumentRequest {
        database: "notes".into(),
        id: "write-1".into(),
        ..Default::default()
    };
    let found = first.get_document(get).await.expect("it is there").into_inner().document;
    let found = String::from_utf8(found.to_vec()).expect("it is UTF-8");
    assert!(found.contains(r#""_version": 2"#), "{found}");

    // The same holds for an update of many documents.
    let mark = |retry| v1::UpdateDocumentsRequest {
        database: "notes".into(),
        filter: "lambda d: d['n'] == 2".into(),
        patch: "{\"seen\":true}".into(),
        request_id: Some(v1::RequestId { id: "write-3".into(), retry, ..Default::default() }),
        ..Default::default()
    };
    for (client, retry) in [(&mut first, false), (&mut other, true)] {
        let marked = client.update_documents(mark(retry)).await.expect("it is updated");
        let marked = marked.into_inner();
        assert_eq!((marked.matched, marked.modified), (1, 1), "retry {retry}");
    }

    let gone = v1::DeleteDocumentsRequest {
        database: "notes".into(),
        filter: "lambda d: d['_version'] == 3".into(),
        request_id: None,
        ..Default::default()
    };
    let gone = first.delete_documents(gone).await.expect("it is deleted").into_inner();
    assert_eq!((gone.deleted, gone.matched), (1, 1), "the update was applied once");

    let wrong = Some(v1::RequestId { id: "no spaces".into(), retry: false, ..Default::default() });
    let status = refused(first.insert_document(insert("{}", wrong)).await);
    assert_eq!(reason_of(&status).as_deref(), Some("INVALID_NAME"));
}

/// `GetStatus` has every master, worker and shard, with the state that the shard's leader reports.
#[tokio::test]
async fn the_status_has_every_node_and_shard() {
    let cluster = small_cluster().await;
    let mut members = ClusterServiceClient::new(channel(&cluster.clients["m1"]).await);
    let status = members.get_status(v1::GetStatusRequest {}).await.expect("it answers");
    let status = status.into_inner();
    assert_eq!((status.masters.len(), status.workers.len(), status.shards.len()), (1, 1, 2));
    eventually("every shard's leader reports its state", Duration::from_mins(1), || {
        let mut members = members.clone();
        async move {
            let status = members.get_status(v1::GetStatusRequest {}).await.expect("it answers");
            let shards = status.into_inner().shards;
            let is_reported = |shard: &v1::Shard| {
                shard.leader.is_some()
                    && shard.term > 0
                    && shard.applied > 0
                    && shard.state_hash != 0
            };
            if shards.iter().all(is_reported) { Ok(()) } else { Err(shards) }
        }
    })
    .await;
}

/// A repeated request gets the same lock, other clients are refused, and the next token is larger.
#[tokio::test]
async fn a_lock_is_granted_once_and_its_token_fences() {
    let cluster = small_cluster().await;
    let mut locks = LockServiceClient::new(channel(&cluster.clients["w1"]).await);
    let acquire = |id: &str, retry| v1::AcquireLockRequest {
        name: "jobs".into(),
        ttl_millis: 60_000,
        request_id: Some(v1::RequestId { id: id.into(), retry, ..Default::default() }),
        holder: id.into(),
        ..v1::AcquireLockRequest::default()
    };

    let granted = locks.acquire_lock(acquire("first", false)).await.expect("it is free");
    let first = granted.into_inner().lock.expect("it says which").token;

    let mut other = LockServiceClient::new(channel(&cluster.clients["m1"]).await);
    let again = other.acquire_lock(acquire("first", true)).await.expect("it is one claim");
    assert_eq!(again.into_inner().lock.expect("it says which").token, first);
    let status = refused(other.acquire_lock(acquire("second", false)).await);
    assert_eq!(reason_of(&status).as_deref(), Some("LOCK_HELD"), "{status:?}");

    let listed = other.list_locks(v1::ListLocksRequest {}).await.expect("they are listed");
    let listed = listed.into_inner().locks;
    assert_eq!((listed.len(), listed[0].holder.as_str()), (1, "first"));

    let renew = v1::RenewLockRequest { name: "jobs".into(), token: first, ..Default::default() };
    let renewed = locks.renew_lock(renew).await.expect("it is held").into_inner().lock;
    assert_eq!(renewed.expect("it says which").token, first);

    let release =
        v1::ReleaseLockRequest { name: "jobs".into(), token: first, ..Default::default() };
    locks.release_lock(release.clone()).await.expect("it is held");
    let status = refused(locks.release_lock(release).await);
    assert_eq!(reason_of(&status).as_deref(), Some("LOCK_NOT_HELD"), "{status:?}");

    let next = other.acquire_lock(acquire("third", false)).await.expect("it is free");
    assert!(next.into_inner().lock.expect("it says which").token > first);
}

/// A request with a deadline ends in time although no worker runs. It goes over HTTP, because a
/// client of gRPC has a timer of its own, which can end the call before the node's answer arrives.
#[tokio::test]
async fn a_request_ends_at_its_deadline_without_a_worker() {
    let mut cluster = small_cluster().await;
    cluster.node("w1").kill();
    let path = "/v1/databases/notes/documents/a?timeout=700ms";
    let begin = std::time::Instant::now();
    let (_, body) = fetch(&cluster.clients["m1"], "DELETE", path).await;
    assert!(begin.elapsed() < Duration::from_secs(5), "{:?}", begin.elapsed());
    assert!(body.contains("UNAVAILABLE") || body.contains("DEADLINE_EXCEEDED"), "{body}");
}

/// A stream of insertions has one result for each document, in their order.
#[tokio::test]
async fn a_stream_of_insertions_has_a_result_for_each_document() {
    let cluster = small_cluster().await;
    let mut api = documents(&cluster, "w1").await;
    let message = |database: &str, documents: &[&str]| v1::InsertDocumentsRequest {
        database: database.into(),
        documents: documents.iter().map(|document| (*document).to_owned().into()).collect(),
        ..Default::default()
    };
    let messages = vec![
        message("notes", &[r#"{"_id":"a"}"#, "nonsense", r#"{"_id":"b"}"#]),
        message("", &[r#"{"_id":"a"}"#]),
    ];

    let check = |status: Status, counts: [&str; 2], positions: &[u64]| {
        assert_eq!(status.code(), Code::FailedPrecondition, "{status:?}");
        let info = status.get_details_error_info().expect("it has an ErrorInfo");
        assert_eq!(info.reason, "DOCUMENTS_FAILED");
        assert_eq!([&info.metadata["stored"], &info.metadata["failed"]], counts);
        let failures: Vec<serde_json::Value> =
            serde_json::from_str(&info.metadata["failures"]).expect("they are JSON");
        assert_eq!(failures.iter().map(|it| it["position"].clone()).collect::<Vec<_>>(), positions);
    };

    let answers = api.import_documents(futures_util::stream::iter(messages.clone())).await;
    let mut answers = answers.expect("the stream is answered").into_inner();
    let mut results = Vec::new();
    let end = loop {
        match answers.message().await {
            Ok(answer) => results.extend(answer.expect("it does not end well").results),
            Err(status) => break status,
        }
    };
    check(end, ["2", "2"], &[1, 3]);
    let again = api.insert_documents(futures_util::stream::iter(messages)).await;
    check(again.expect_err("none is stored"), ["0", "4"], &[0, 1, 2, 3]);

    let shown: Vec<String> = results
        .into_iter()
        .map(|result| match result.result.expect("it says one of two") {
            v1::insert_documents_result::Result::Inserted(inserted) => inserted.id,
            v1::insert_documents_result::Result::Error(error) => error.reason,
        })
        .collect();
    assert_eq!(shown, ["a", "INVALID_DOCUMENT", "b", "DOCUMENT_EXISTS"]);
}

/// A client with another protocol version gets an error that people understand, and clients cannot
/// send Raft messages or join another cluster.
#[tokio::test]
async fn other_versions_clusters_and_raft_messages_are_refused() {
    let cluster = small_cluster().await;
    let mut clients = TransportServiceClient::new(channel(&cluster.clients["w1"]).await);
    let hello = |protocol: u32| internal::HandshakeRequest {
        protocol,
        version: "9.9.9".into(),
        node: None,
        cluster: None,
        wanted: String::new(),
    };

    let answer =
        clients.handshake(hello(psdb::internal::transport::PROTOCOL)).await.expect("we agree");
    assert_eq!(answer.into_inner().node.map(|node| node.name).as_deref(), Some("w1"));

    let status = refused(clients.handshake(hello(77)).await);
    assert_eq!(status.code(), Code::FailedPrecondition);
    let message = status.message();
    assert!(message.contains("psdb 9.9.9, which cannot work with"), "{message}");
    assert!(message.contains("stop all nodes"), "{message}");

    // Only nodes may send messages of Raft.
    let raft = internal::Message {
        service: internal::Service::Raft.into(),
        to: cluster.peers["w1"].clone(),
        timeout_millis: 1_000,
        ..internal::Message::default()
    };
    let call = internal::CallRequest { message: Some(raft) };
    let reply = clients.call(call).await.expect("it is answered").into_inner().reply;
    let result = reply.and_then(|reply| reply.result).expect("it says one of three");
    assert_eq!(
        result,
        internal::reply::Result::Refused("Raft's messages are for nodes only".into())
    );

    // A node of another cluster is refused.
    let stranger = internal::HandshakeRequest {
        cluster: Some(1),
        wanted: cluster.peers["w1"].clone(),
        node: Some(internal::Node { name: "x".into(), ..internal::Node::default() }),
        ..hello(psdb::internal::transport::PROTOCOL)
    };
    let mut peers = TransportServiceClient::new(channel(&cluster.peers["w1"]).await);
    let status = refused(peers.handshake(stranger).await);
    assert!(status.message().contains("belongs to cluster 0000000000000001"), "{status:?}");
}

/// A port without HTTP answers it with an error that says what the port is for.
#[tokio::test]
async fn plain_http_requests_are_told_what_a_port_is_for() {
    let mut cluster = Processes::describe(1, 1, 2);
    cluster.node("w1").add_flags(&["--http", "off"]);
    cluster.start_all().await;
    let (head, _) = fetch(&cluster.clients["m1"], "GET", "/").await;
    assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("default-src 'none'"), "{head}");
    for (address, part) in
        [(&cluster.clients["w1"], "grpcurl -plaintext"), (&cluster.peers["w1"], "for other nodes")]
    {
        for (method, path) in [("GET", "/"), ("POST", "/psdb.v1.DatabaseService/ListDatabases")] {
            let (head, body) = fetch(address, method, path).await;
            assert!(head.starts_with("HTTP/1.1 505 "), "{head}");
            assert!(body.contains(part) && body.lines().count() == 1, "{body}");
        }
        // The same with HTTP/2, as `curl --http2-prior-knowledge` sends it.
        let request = http::Request::get("/").body(tonic::body::Body::empty());
        let answer = channel(address).await.oneshot(request.expect("it is complete")).await;
        assert_eq!(answer.expect("it answers").status(), http::StatusCode::METHOD_NOT_ALLOWED);
    }
}
