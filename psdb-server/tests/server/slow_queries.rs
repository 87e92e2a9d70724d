//! Proves that a slow query is in the log of its worker, with its plan and with the number that the
//! client got for its request, and without the values of its parameters.

use std::time::Duration;

use psdb::proto::v1;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use tonic::Request;

use super::support::deadline::eventually;
use super::support::processes::{Processes, channel};

const TIMEOUT: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_query_is_logged_with_its_plan_and_its_request() {
    let mut cluster = Processes::describe(1, 1, 1);
    cluster.node("w1").add_flags(&["--slow-query", "1ms"]);
    cluster.start_all().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items")).await;
    client.database("items").insert_json("{}").await.expect("inserts");

    // The master passes the request on to the worker.
    let mut documents = DocumentServiceClient::new(channel(&cluster.clients["m1"]).await);
    let lambda = "lambda d: sum(range(300000)) > 0".to_owned();
    let count = v1::CountDocumentsRequest {
        database: "items".into(),
        filter: Some(lambda),
        ..Default::default()
    };
    let mut request = Request::new(count);
    request.metadata_mut().insert("x-request-id", "0badcafe".parse().expect("it is text"));
    let answer = documents.count_documents(request).await.expect("counts");
    assert_eq!(answer.metadata().get("x-request-id").expect("it has a number"), "0badcafe");

    let log = eventually("the log line", TIMEOUT, || {
        let log = cluster.nodes["w1"].errors();
        async move { if log.contains("a slow query") { Ok(log) } else { Err(log) } }
    })
    .await;
    let line = log.lines().find(|line| line.contains("a slow query")).expect("it is there");
    for part in ["0badcafe", "sum(range(300000))", "scan of all documents", "shard=0"] {
        assert!(line.contains(part), "{part} is missing: {line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_value_of_a_parameter_is_logged() {
    const SECRET: &str = "confidential";
    let mut cluster = Processes::describe(1, 1, 1);
    cluster.node("w1").add_flags(&["--slow-query", "1ms"]);
    cluster.start_all().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items")).await;
    let items = client.database("items");
    items.create_index("name").await.expect("creates");
    let others = (0..500).map(|n| serde_json::json!({"name": n}));
    let found = serde_json::json!({"name": SECRET, "other": SECRET, SECRET: 1});
    items.insert_all(others.chain([found])).await.expect("inserts");

    // Some documents have to pass the first condition, or the query would not be slow.
    let cases = [
        ("d['name'] == secret", "index name"),
        ("d['other'] == secret", "index create other"),
        ("d[secret] == 1", "scan of all documents"),
    ];
    for (condition, plan) in cases {
        let text = format!("lambda d: {condition} and sum(range(300000 + len(d))) > 0");
        let filter = || psdb::lambda(&text).bind("secret", SECRET);
        assert_eq!(items.count(filter()).await.expect("counts").count, 1);
        items.update_many(filter(), &serde_json::json!({"seen": true})).await.expect("updates");

        let log = eventually("both log lines", TIMEOUT, || {
            let log = cluster.nodes["w1"].errors();
            async move { if log.matches(condition).count() >= 2 { Ok(log) } else { Err(log) } }
        })
        .await;
        assert!(log.lines().any(|it| it.contains(condition) && it.contains(plan)), "{log}");
        assert!(!log.contains(SECRET), "{log}");
    }
    assert!(!format!("{:?}", client.activity().await.expect("answers")).contains(SECRET));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_encrypted_worker_logs_no_lambda() {
    let mut cluster = Processes::describe(1, 1, 1);
    let key = cluster.directory().join("key");
    std::fs::write(&key, "correct horse").expect("writes");
    let key = key.to_str().expect("UTF-8");
    cluster.node("w1").add_flags(&["--slow-query", "1ms", "--encryption-key-file", key]);
    cluster.start_all().await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items")).await;
    let items = client.database("items");
    items.insert_json("{}").await.expect("inserts");
    let slow = "lambda d: d.get('name') != 'confidential' and sum(range(300000)) > 0";
    items.count(slow).await.expect("counts");

    let log = eventually("the log line", TIMEOUT, || {
        let log = cluster.nodes["w1"].errors();
        async move { if log.contains("a slow query") { Ok(log) } else { Err(log) } }
    })
    .await;
    assert!(!log.contains("confidential"), "{log}");
}
