//! Proves that programs without our client have transactions: call by call, and as a batch. Each
//! belongs to its user, needs its rights until its commit, and has one true outcome.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream;
use psdb::internal::protocol::{AccessChange, Right};
use psdb::proto::v1;
use psdb::proto::v1::batch_result::Result as Done;
use psdb::proto::v1::batch_step::Step;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::proto::v1::transaction_service_client::TransactionServiceClient;
use psdb::{Client, Connector};
use serde_json::{Value, json};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_types::StatusExt as _;

use super::metrics::{scrape, sum};
use super::support::processes::channel;
use super::support::users::{Served, create_user, with_token};

/// A node with the databases `films` and `orders`. The film `ran` has 5 copies.
struct Shop {
    served: Served,
    /// A Rust client with all rights.
    root: Client,
    /// Two users that may write to both databases.
    ada: User,
    bob: User,
}

#[derive(Clone)]
struct User {
    channel: Channel,
    token: String,
}

impl Shop {
    async fn start(options: &[&str]) -> Shop {
        let served = Served::start_with(options).await;
        let root = Connector::new(&served.address).token(&served.tokens[4]).connect().await;
        let root = root.expect("the token is valid");
        for (name, right) in [("user4", "admin"), ("user2", "write:orders")] {
            let right = Right::parse(right).expect("a right");
            root.change_access(AccessChange::Grant { name: name.into(), right })
                .await
                .expect("grants");
        }
        root.create_database("orders").shards(2).await.expect("it is new");
        let films = root.create_database("films").shards(2).await.expect("it is new");
        films.insert_one(&json!({"_id": "ran", "left": 5})).await.expect("it is new");

        let channel = channel(&served.address).await;
        let ada = User { channel: channel.clone(), token: served.tokens[2].clone() };
        let bob = User { channel, token: create_user(&root, "bob", "write").await };
        Shop { served, root, ada, bob }
    }

    /// The copies that are left, and the number of orders.
    async fn state(&self) -> (Value, u64) {
        let film = self.root.database("films").typed::<Value>().get(&"ran".into()).await;
        let orders = self.root.database("orders").count_all().await.expect("it counts");
        (film.expect("it reads").expect("it exists")["left"].clone(), orders.count)
    }
}

impl User {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = with_token(message, Some(&self.token));
        request.set_timeout(Duration::from_secs(30));
        request
    }

    fn documents(&self) -> DocumentServiceClient<Channel> {
        DocumentServiceClient::new(self.channel.clone())
    }

    fn transactions(&self) -> TransactionServiceClient<Channel> {
        TransactionServiceClient::new(self.channel.clone())
    }

    async fn begin_with(&self, begin: v1::BeginTransactionRequest) -> Result<String, Status> {
        let begun = self.transactions().begin_transaction(self.request(begin)).await?;
        Ok(begun.into_inner().transaction)
    }

    async fn begin(&self) -> String {
        self.begin_with(v1::BeginTransactionRequest::default()).await.expect("it begins")
    }

    async fn commit(&self, id: &str) -> Result<(), Status> {
        let commit = v1::CommitTransactionRequest { transaction: id.into() };
        self.transactions().commit_transaction(self.request(commit)).await.map(drop)
    }

    async fn abort(&self, id: &str) -> Result<(), Status> {
        let abort = v1::AbortTransactionRequest { transaction: id.into() };
        self.transactions().abort_transaction(self.request(abort)).await.map(drop)
    }

    async fn outcome(&self, name: &str) -> v1::TransactionOutcome {
        let question = v1::GetTransactionOutcomeRequest { request_id: Some(key(name)) };
        let answer = self.transactions().get_transaction_outcome(self.request(question)).await;
        answer.expect("it is answered").get_ref().outcome()
    }

    /// Takes a copy and inserts an order, inside a transaction.
    async fn order(&self, id: &str) -> Result<(), Status> {
        let take = v1::UpdateDocumentRequest { transaction: id.into(), ..take() };
        self.documents().update_document(self.request(take)).await?;
        let order = v1::InsertDocumentRequest { transaction: id.into(), ..order() };
        self.documents().insert_document(self.request(order)).await.map(drop)
    }

    async fn count_orders(&self, id: &str) -> u64 {
        let count = v1::CountDocumentsRequest { transaction: id.into(), ..all_orders() };
        let counted = self.documents().count_documents(self.request(count)).await;
        counted.expect("it counts").get_ref().count
    }

    async fn batch(&self, name: &str, steps: Vec<Step>) -> Result<Vec<Option<Done>>, Status> {
        let steps = steps.into_iter().map(|step| v1::BatchStep { step: Some(step) }).collect();
        let batch = v1::ExecuteBatchRequest { steps, request_id: Some(key(name)) };
        let answer = self.transactions().execute_batch(self.request(batch)).await?;
        Ok(answer.into_inner().results.into_iter().map(|result| result.result).collect())
    }
}

fn key(name: &str) -> v1::RequestId {
    v1::RequestId { id: name.into(), ..Default::default() }
}

fn take() -> v1::UpdateDocumentRequest {
    let patch_lambda = "lambda d: {'left': d['left'] - 1}".into();
    v1::UpdateDocumentRequest {
        database: "films".into(),
        id: "ran".into(),
        patch_lambda,
        ..Default::default()
    }
}

fn order() -> v1::InsertDocumentRequest {
    let document = r#"{"film": "ran"}"#.into();
    v1::InsertDocumentRequest { database: "orders".into(), document, ..Default::default() }
}

fn all_orders() -> v1::CountDocumentsRequest {
    v1::CountDocumentsRequest { database: "orders".into(), ..Default::default() }
}

/// The reason and the metadata of a failure.
pub(crate) fn details<T: std::fmt::Debug>(
    failed: Result<T, Status>,
) -> (String, HashMap<String, String>) {
    let status = failed.expect_err("it fails");
    let info = status.get_details_error_info().unwrap_or_else(|| panic!("{status}"));
    (info.reason, info.metadata)
}

#[track_caller]
fn check_failure<T: std::fmt::Debug>(failed: Result<T, Status>, reason: &str, outcome: &str) {
    let shown = format!("{failed:?}");
    let (found, metadata) = details(failed);
    assert_eq!((found.as_str(), metadata["outcome"].as_str()), (reason, outcome), "{shown}");
}

#[tokio::test]
async fn a_transaction_is_applied_once_and_as_a_whole() {
    let shop = Shop::start(&["--audit", "writes", "--metrics-listen", "127.0.0.1:0"]).await;
    let Shop { ada, bob, .. } = &shop;
    let named =
        |name| v1::BeginTransactionRequest { request_id: Some(key(name)), ..Default::default() };
    let read_only = Some(v1::ReadOnly { databases: vec!["orders".into()] });
    let before = bob.begin_with(v1::BeginTransactionRequest { read_only, ..Default::default() });
    let before = before.await.expect("it begins");

    // Only the transaction sees its writes before the commit.
    let id = ada.begin_with(named("first")).await.expect("it begins");
    ada.order(&id).await.expect("it is open");
    assert_eq!(ada.count_orders(&id).await, 1);
    assert_eq!(shop.state().await, (json!(5), 0));
    shop.root.change_access(AccessChange::Require(false)).await.expect("scrapes need no user");
    let metrics = shop.served.process.address("metrics");
    assert_eq!(scrape(&metrics).await["psdb_transactions_open"], 2.0);

    for result in join_all([ada.commit(&id), ada.commit(&id)]).await {
        result.expect("both have the one result");
    }
    ada.commit(&id).await.expect("a later one has it too");
    check_failure(ada.order(&id).await, "TRANSACTION_ENDED", "not_applied");
    check_failure(ada.abort(&id).await, "TRANSACTION_ENDED", "not_applied");
    assert_eq!(shop.state().await, (json!(4), 1));

    // The read-only transaction still has its moment.
    assert_eq!(bob.count_orders(&before).await, 0);
    check_failure(bob.order(&before).await, "INVALID_REQUEST", "not_applied");
    bob.abort(&before).await.expect("it is open");

    // A name commits once, and belongs to its user.
    assert_eq!(ada.outcome("first").await, v1::TransactionOutcome::Committed);
    assert_eq!(bob.outcome("first").await, v1::TransactionOutcome::Aborted);
    let again = ada.begin_with(named("first")).await.expect("it begins");
    let repeated = async { ada.order(&again).await.and(ada.commit(&again).await) };
    check_failure(repeated.await, "TRANSACTION_APPLIED", "unknown");

    let aborted = ada.begin().await;
    ada.order(&aborted).await.expect("it is open");
    ada.abort(&aborted).await.expect("it is open");
    check_failure(ada.commit(&aborted).await, "TRANSACTION_ENDED", "not_applied");
    assert_eq!(shop.state().await, (json!(4), 1));

    let samples = scrape(&metrics).await;
    assert_eq!(samples["psdb_transactions_open"], 0.0);
    assert!(sum(&samples, "psdb_transactions_committed_total", "node=") > 0.0);
    let log = shop.served.process.errors();
    for action in ["InsertDocument write to database 'orders'", "CommitTransaction commit"] {
        assert!(log.contains(&format!("{action} (transaction {})", &id[..12])), "{log}");
    }
    assert!(!log.contains(&id), "{log}");
}

#[tokio::test]
async fn a_transaction_needs_its_user_its_node_and_its_rights_until_the_commit() {
    let shop = Shop::start(&[]).await;
    let Shop { ada, bob, .. } = &shop;

    // For another user and another node the outcome is not known.
    let id = ada.begin().await;
    ada.order(&id).await.expect("it is open");
    check_failure(bob.order(&id).await, "TRANSACTION_ENDED", "not_applied");
    check_failure(bob.commit(&id).await, "TRANSACTION_ENDED", "unknown");
    check_failure(bob.abort(&id).await, "TRANSACTION_ENDED", "unknown");
    let elsewhere = ada.commit("7@w9").await;
    assert!(format!("{elsewhere:?}").contains("to node 'w9'"), "{elsewhere:?}");
    check_failure(elsewhere, "TRANSACTION_ENDED", "unknown");
    check_failure(ada.commit("").await, "INVALID_REQUEST", "not_applied");
    let query = v1::QueryDocumentsRequest {
        database: "films".into(),
        transaction: id.clone(),
        ..Default::default()
    };
    let analyze = ada.request(v1::ExplainQueryRequest { query: Some(query), analyze: true });
    check_failure(ada.documents().explain_query(analyze).await, "INVALID_REQUEST", "not_applied");
    ada.commit(&id).await.expect("the other user has changed nothing");

    // A reader can begin, but not write.
    let reader = User { token: shop.served.tokens[1].clone(), ..ada.clone() };
    check_failure(reader.order(&reader.begin().await).await, "PERMISSION_DENIED", "not_applied");
    let writes = reader.batch("a", vec![Step::Update(take())]).await;
    check_failure(writes, "PERMISSION_DENIED", "not_applied");
    let count = v1::CountDocumentsRequest { database: "films".into(), ..Default::default() };
    let writes = reader.batch("a", vec![Step::Count(count), Step::Update(take())]).await;
    assert_eq!(details(writes).1["step"], "1");
    let read_only = Some(v1::ReadOnly { databases: vec!["films".into(), "orders".into()] });
    let both = reader.begin_with(v1::BeginTransactionRequest { read_only, ..Default::default() });
    check_failure(both.await, "PERMISSION_DENIED", "not_applied");

    // A right is revoked between the writes and the commit.
    let late = ada.begin().await;
    ada.order(&late).await.expect("it is open");
    let right = Right::parse("write:orders").expect("a right");
    let revoke = AccessChange::Revoke { name: "user2".into(), right };
    shop.root.change_access(revoke).await.expect("it had the right");
    for _ in 0..2 {
        check_failure(ada.commit(&late).await, "PERMISSION_DENIED", "not_applied");
    }
    ada.commit(&id).await.expect("an earlier commit keeps its answer");

    // A new user with the same name is another one.
    let left = bob.begin().await;
    bob.order(&left).await.expect("it is open");
    shop.root.change_access(AccessChange::DeleteUser { name: "bob".into() }).await.expect("exists");
    // The node does not look at the transaction of a stranger, so it may be committed.
    check_failure(bob.commit(&left).await, "UNAUTHENTICATED", "unknown");
    let new_bob = User { token: create_user(&shop.root, "bob", "write").await, ..bob.clone() };
    check_failure(new_bob.commit(&left).await, "TRANSACTION_ENDED", "unknown");
    assert_eq!(shop.state().await, (json!(4), 1));
}

#[tokio::test]
async fn the_loser_of_a_conflict_succeeds_with_its_next_attempt() {
    let shop = Shop::start(&[]).await;
    let Shop { ada, bob, .. } = &shop;
    let (loser, winner) = (ada.begin().await, bob.begin().await);
    ada.order(&loser).await.expect("it is open");
    bob.order(&winner).await.expect("it is open");
    bob.commit(&winner).await.expect("it is the first");

    for _ in 0..2 {
        assert_eq!(
            ada.commit(&loser).await.expect_err("it has read too early").code(),
            Code::Aborted
        );
    }
    ada.abort(&loser).await.expect("nothing of it is applied");
    let next = v1::BeginTransactionRequest { retry_of: loser, ..Default::default() };
    let next = ada.begin_with(next).await.expect("it begins");
    ada.order(&next).await.expect("it is open");
    ada.commit(&next).await.expect("it is alone");
    assert_eq!(shop.state().await, (json!(3), 2));
}

#[tokio::test]
async fn racing_batches_sell_what_there_is_and_name_their_failure() {
    let shop = Shop::start(&[]).await;
    let ada = &shop.ada;
    let films = || v1::Condition { database: "films".into(), ..Default::default() };
    let ran = || v1::Condition { id: Some("ran".into()), ..films() };
    let is_left = || Some("lambda d: d['left'] > 0".to_owned());
    let sale = || {
        let in_stock = v1::Condition { name: "in stock".into(), filter: is_left(), ..ran() };
        vec![Step::Insert(order()), Step::Require(in_stock), Step::Update(take())]
    };

    let names: Vec<String> = (0..8).map(|number| format!("sale-{number}")).collect();
    let sales = join_all(names.iter().map(|name| ada.batch(name, sale()))).await;
    for (name, sale_of_name) in names.iter().zip(sales) {
        match sale_of_name {
            Ok(results) => {
                assert!(matches!(
                    results[..],
                    [Some(Done::Insert(_)), None, Some(Done::Update(_))]
                ));
                // The condition is false now, but the answer is about the first attempt.
                check_failure(ada.batch(name, sale()).await, "TRANSACTION_APPLIED", "unknown");
            }
            failed => {
                let (reason, metadata) = details(failed);
                let named = [&reason, &metadata["step"], &metadata["condition"]];
                assert_eq!(named, ["CONDITION_FAILED", "1", "in stock"]);
            }
        }
    }
    assert_eq!(shop.state().await, (json!(0), 5));

    for (number, (condition, holds)) in [
        (ran(), true),
        (v1::Condition { id: Some("alien".into()), ..films() }, false),
        (v1::Condition { version: Some(6), ..ran() }, true),
        (v1::Condition { version: Some(5), ..ran() }, false),
        (v1::Condition { filter: Some("lambda d: d['left']".into()), ..ran() }, false),
        (v1::Condition { filter: Some("lambda d: d._created_at <= now".into()), ..ran() }, true),
        (v1::Condition { filter: Some("lambda d: d['left'] == 0".into()), ..films() }, true),
        (v1::Condition { filter: is_left(), ..films() }, false),
    ]
    .into_iter()
    .enumerate()
    {
        for absent in [false, true] {
            let steps = vec![Step::Require(v1::Condition { absent, ..condition.clone() })];
            let result = ada.batch(&format!("test-{number}-{absent}"), steps).await;
            let reason = result.is_err().then(|| details(result).0);
            let expected = (holds == absent).then_some("CONDITION_FAILED");
            assert_eq!(reason.as_deref(), expected, "{condition:?}, absent: {absent}");
        }
    }

    // Reads see the steps before them, and a step that is refused undoes these.
    let query = v1::QueryDocumentsRequest { database: "orders".into(), ..Default::default() };
    let results = ada.batch("reads", vec![Step::Insert(order()), Step::Query(query)]).await;
    let results = results.expect("it is valid");
    assert!(matches!(&results[1], Some(Done::Query(found)) if found.documents.len() == 6));
    let missing = v1::UpdateDocumentRequest { id: "alien".into(), ..take() };
    let steps = vec![Step::Insert(order()), Step::Update(missing)];
    let (reason, metadata) = details(ada.batch("refused", steps).await);
    assert_eq!([&reason, &metadata["step"]], ["DOCUMENT_NOT_FOUND", "1"]);

    // No batch is committed whose answer a client would refuse.
    let large = json!({"_id": "large", "text": "x".repeat(1 << 20)});
    shop.root.database("films").insert_one(&large).await.expect("it is new");
    let get = v1::GetDocumentRequest {
        database: "films".into(),
        id: "large".into(),
        ..Default::default()
    };
    let steps = [vec![Step::Insert(order())], vec![Step::Get(get); 4]].concat();
    check_failure(ada.batch("long", steps).await, "TRANSACTION_LIMIT", "not_applied");
    let large = v1::InsertDocumentRequest { document: large.to_string().into(), ..order() };
    let steps = vec![Step::Insert(large); 4];
    check_failure(ada.batch("large", steps).await, "TRANSACTION_LIMIT", "not_applied");
    assert_eq!(shop.state().await, (json!(0), 6));
}

#[tokio::test]
async fn an_atomic_message_inserts_all_its_documents_or_none() {
    let shop = Shop::start(&[]).await;
    let insert = async |ids: &[u32]| {
        let documents = ids.iter().map(|id| format!(r#"{{"_id": "{id}"}}"#).into()).collect();
        let message = v1::InsertDocumentsRequest {
            database: "orders".into(),
            documents,
            atomic: true,
            ..Default::default()
        };
        shop.ada.documents().insert_documents(shop.ada.request(stream::iter([message]))).await
    };

    assert_eq!(insert(&[1, 2, 3, 4]).await.expect("they are new").get_ref().results.len(), 4);
    check_failure(insert(&[5, 6, 7, 4, 8]).await, "DOCUMENT_EXISTS", "not_applied");
    let count = v1::CountDocumentsRequest { at_one_moment: true, ..all_orders() };
    let counted = shop.ada.documents().count_documents(shop.ada.request(count)).await;
    assert_eq!(counted.expect("it counts").get_ref().count, 4);
}
