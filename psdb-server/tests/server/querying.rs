//! Proves that queries over gRPC can select, group, list values, explain and be strict, with the
//! same results as queries in Rust.

use psdb::internal::wire::status::reason_of;
use psdb::proto::v1;
use psdb::proto::v1::AggregateFunction as Function;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use tonic::transport::Channel;
use tonic::{Status, Streaming};
use tonic_types::StatusExt as _;

use super::support::processes::{Processes, channel};

/// A cluster with the database `items`: `k` is 0, 1 or 2, `n` is 0 to 29, and one document has
/// neither.
async fn items() -> (Processes, DocumentServiceClient<Channel>) {
    let cluster = Processes::start(1, 1, 2).await;
    let client = cluster
        .serving(&["m1"], |client| client.create_database("items").index("k").shards(2))
        .await;
    let items = client.database("items");
    let document = |n: u32| serde_json::json!({"_id": format!("i{n:02}"), "k": n % 3, "n": n});
    items.insert_many((0..30).map(document)).await.expect("inserts");
    items.insert_json("{\"_id\": \"bare\"}").await.expect("it is inserted");
    let documents = DocumentServiceClient::new(channel(&cluster.clients["w1"]).await);
    (cluster, documents)
}

/// All messages of a streamed response.
async fn all<T>(answer: Result<tonic::Response<Streaming<T>>, Status>) -> Result<Vec<T>, Status> {
    let mut stream = answer?.into_inner();
    let mut messages = Vec::new();
    while let Some(message) = stream.message().await? {
        messages.push(message);
    }
    Ok(messages)
}

fn texts<'a>(parts: impl IntoIterator<Item = &'a bytes::Bytes>) -> Vec<String> {
    let text = |part: &bytes::Bytes| String::from_utf8(part.to_vec()).expect("it is UTF-8");
    parts.into_iter().map(text).collect()
}

fn query(filter: &str) -> v1::QueryDocumentsRequest {
    v1::QueryDocumentsRequest {
        database: "items".into(),
        filter: Some(filter.into()),
        ..v1::QueryDocumentsRequest::default()
    }
}

/// A query returns the selected values. A strict query fails on a missing field, or skips it.
#[tokio::test]
async fn a_query_selects_and_is_strict() {
    let (_cluster, mut api) = items().await;
    let select = v1::QueryDocumentsRequest {
        select: Some("lambda d: {\"n\": d.n * 2}".into()),
        ..query("lambda d: d.n > 27")
    };
    let messages = all(api.query_documents(select.clone()).await).await.expect("it answers");

    let values = messages.iter().flat_map(|message| &message.values);
    assert_eq!(texts(values), ["{\"n\": 56}", "{\"n\": 58}"]);
    assert!(messages.iter().all(|message| message.documents.is_empty()));

    let strict = v1::QueryDocumentsRequest { strict: true, ..select };
    let skipping = v1::QueryDocumentsRequest { skip_errors: true, ..strict.clone() };
    let messages = all(api.query_documents(skipping).await).await.expect("it answers");
    let skipped = messages.last().and_then(|message| message.skipped.clone()).expect("a count");
    assert_eq!((skipped.count, skipped.first_id.as_str()), (1, "bare"));

    let status = all(api.query_documents(strict).await).await.expect_err("one document raises");
    assert_eq!(reason_of(&status).as_deref(), Some("LAMBDA_RAISED"), "{status:?}");
    assert!(status.message().contains("'bare'"), "{status:?}");
}

/// Groups and distinct values are sorted, and have the right value for each function.
#[tokio::test]
async fn groups_and_different_values_come_in_order() {
    let (_cluster, mut api) = items().await;
    let group = |function: Function, lambda: Option<&str>| v1::GroupDocumentsRequest {
        database: "items".into(),
        key: "lambda d: d.k".into(),
        aggregate: Some(v1::Aggregate {
            function: function.into(),
            lambda: lambda.map(str::to_owned),
        }),
        filter: Some("lambda d: d.n < 6".into()),
        strict: false,
        ..Default::default()
    };
    let shown = |messages: &[v1::GroupDocumentsResponse]| -> Vec<String> {
        let groups = messages.iter().flat_map(|message| &message.groups);
        groups.map(|group| texts([&group.key, &group.value]).join(": ")).collect()
    };

    for (function, lambda, expected) in [
        (Function::Unspecified, None, ["0: 2", "1: 2", "2: 2"]),
        (Function::Sum, Some("lambda d: d.n"), ["0: 3", "1: 5", "2: 7"]),
        (Function::Average, Some("lambda d: d.n"), ["0: 1.5", "1: 2.5", "2: 3.5"]),
        (Function::Max, Some("lambda d: d.n"), ["0: 3", "1: 4", "2: 5"]),
        (Function::Collect, Some("lambda d: d.n"), ["0: [0, 3]", "1: [1, 4]", "2: [2, 5]"]),
    ] {
        let answer = api.group_documents(group(function, lambda)).await;
        assert_eq!(shown(&all(answer).await.expect("it answers")), expected, "{function:?}");
    }

    let status = all(api.group_documents(group(Function::Sum, None)).await).await;
    let status = status.expect_err("a sum of nothing");
    assert_eq!(reason_of(&status).as_deref(), Some("INVALID_REQUEST"), "{status:?}");

    let distinct = v1::ListDistinctValuesRequest {
        database: "items".into(),
        lambda: "lambda d: d.get('k')".into(),
        ..v1::ListDistinctValuesRequest::default()
    };
    let messages = all(api.list_distinct_values(distinct.clone()).await).await;
    let messages = messages.expect("it answers");
    let values = messages.iter().flat_map(|message| &message.values);
    assert_eq!(texts(values), ["null", "0", "1", "2"]);

    let strict =
        v1::ListDistinctValuesRequest { lambda: "lambda d: d.k".into(), strict: true, ..distinct };
    let status = all(api.list_distinct_values(strict).await).await.expect_err("one raises");
    assert_eq!(reason_of(&status).as_deref(), Some("LAMBDA_RAISED"), "{status:?}");
}

/// `ExplainQuery` returns the plan as text and as JSON, and what a query did with `analyze`.
#[tokio::test]
async fn a_plan_is_returned_as_text_and_as_json() {
    let (cluster, mut api) = items().await;
    // Enough other documents, so that a query uses the index.
    let others = (0..400).map(|n| serde_json::json!({"k": 1_000 + n, "n": 0}));
    let items = cluster.client(&["m1"]).await.database("items");
    items.insert_many(others).await.expect("it answers");

    let ask = |filter: &str| v1::ExplainQueryRequest {
        query: Some(v1::QueryDocumentsRequest { limit: Some(5), ..query(filter) }),
        analyze: false,
    };

    let analyze = v1::ExplainQueryRequest { analyze: true, ..ask("lambda d: d.k == 1") };
    let ran = api.explain_query(analyze).await.expect("it answers").into_inner();
    assert!(ran.plan.contains("took ") && ran.plan.contains(" results (about "), "{}", ran.plan);

    let plan = api.explain_query(ask("lambda d: d.k == 1 and d.n > 3")).await;
    let plan = plan.expect("it answers").into_inner();
    assert!(plan.plan.starts_with("first 5\n└─ merge by _id\n"), "{}", plan.plan);
    assert!(plan.plan.contains("└─ index k where k == 1"), "{}", plan.plan);
    let tree: serde_json::Value = serde_json::from_slice(&plan.tree).expect("it is JSON");
    assert_eq!((&tree["step"], &tree["results"]), (&"limit".into(), &5.into()));

    let status = api.explain_query(ask("lambda d: x")).await.expect_err("an unknown name");
    assert_eq!(reason_of(&status).as_deref(), Some("INVALID_QUERY"), "{status:?}");
}

/// Each lambda of each call is refused before a parameter is copied into it too often.
#[tokio::test]
async fn a_parameter_that_is_named_too_often_is_refused() {
    let (_cluster, mut api) = items().await;
    let long = || format!("lambda d: [{}]", ["x"; 100].join(", "));
    let short = || "lambda d: x".to_owned();
    let order = |key| Some(v1::SortOrder { key, descending: false });
    let value = |bytes| [("x".to_owned(), format!("\"{}\"", "a".repeat(bytes)).into())].into();

    // Sends a request with these fields and with `x`, and checks its refusal.
    macro_rules! refused {
        ($method:ident, $request:ident { $($field:ident: $value:expr),* }) => {
            let mut request = v1::$request { parameters: value(50_000), ..Default::default() };
            request.database = "items".into();
            $(request.$field = $value;)*
            let status = api.$method(request).await.map(drop).expect_err(stringify!($method));
            assert_eq!(reason_of(&status).as_deref(), Some("INVALID_QUERY"), "{status:?}");
            assert!(status.message().contains("the parameter 'x' makes"), "{status:?}");
        };
    }
    refused!(count_documents, CountDocumentsRequest { filter: Some(long()) });
    refused!(query_documents, QueryDocumentsRequest { filter: Some(long()) });
    refused!(query_documents, QueryDocumentsRequest { order: order(long()) });
    refused!(query_documents, QueryDocumentsRequest { select: Some(long()), page_size: 1 });
    refused!(group_documents, GroupDocumentsRequest { key: long() });
    refused!(group_documents, GroupDocumentsRequest { key: short(), filter: Some(long()) });
    refused!(list_distinct_values, ListDistinctValuesRequest { lambda: long() });
    refused!(update_document, UpdateDocumentRequest { id: "bare".into(), patch_lambda: long() });
    refused!(update_documents, UpdateDocumentsRequest { filter: long(), patch: "{}".into() });
    refused!(update_documents, UpdateDocumentsRequest { filter: short(), patch_lambda: long() });
    refused!(delete_documents, DeleteDocumentsRequest { filter: long() });
    refused!(find_and_update_document, FindAndUpdateDocumentRequest { patch_lambda: long() });
    refused!(find_and_delete_document, FindAndDeleteDocumentRequest { order: order(long()) });

    let huge = v1::QueryDocumentsRequest { parameters: value(5 << 20), ..query(&short()) };
    let status = api.query_documents(huge).await.map(drop).expect_err("too long");
    assert!(status.message().contains("the limit is 4194304"), "{status:?}");
}

/// The parameters of a patch for many documents may be longer than the text of a lambda.
#[tokio::test]
async fn a_patch_for_many_documents_takes_a_long_parameter() {
    let (cluster, mut api) = items().await;
    let text = "a".repeat(200_000);
    let request = v1::UpdateDocumentsRequest {
        database: "items".into(),
        filter: "lambda d: d.get('n') == n".into(),
        patch_lambda: "lambda d: {'text': text}".into(),
        parameters: [("n".into(), "7".into()), ("text".into(), format!("\"{text}\"").into())]
            .into(),
        ..Default::default()
    };
    api.update_documents(request).await.expect("it is updated");

    let items = cluster.client(&["m1"]).await.database("items");
    let has_text = psdb::lambda("lambda d: d.get('text') == text").bind("text", &text);
    assert_eq!(items.count(has_text).await.expect("it answers").count, 1);
}

/// A patch that is a JSON string does not run.
#[tokio::test]
async fn a_json_string_is_no_lambda() {
    let (_cluster, mut api) = items().await;
    let patch = || bytes::Bytes::from("\"lambda d: {'ran': True}\"");
    let (database, id) = (|| "items".to_owned(), || "bare".to_owned());

    let (mut one, mut all) = <(v1::UpdateDocumentRequest, v1::UpdateDocumentsRequest)>::default();
    (one.database, one.id, one.patch) = (database(), id(), patch());
    (all.database, all.filter, all.patch) = (database(), "lambda d: True".into(), patch());
    let mut first = v1::FindAndUpdateDocumentRequest::default();
    (first.database, first.patch) = (database(), patch());
    let mut whole = v1::ReplaceDocumentRequest::default();
    (whole.database, whole.id, whole.document) = (database(), id(), patch());

    for answer in [
        api.update_document(one).await.map(drop),
        api.update_documents(all).await.map(drop),
        api.find_and_update_document(first).await.map(drop),
        api.replace_document(whole).await.map(drop),
    ] {
        let status = answer.expect_err("a string is no object");
        assert_eq!(reason_of(&status).as_deref(), Some("INVALID_DOCUMENT"), "{status:?}");
    }
}

/// A request has several aggregates. A parameter need not be used by all of them.
#[tokio::test]
async fn groups_have_several_aggregates() {
    let (_cluster, mut api) = items().await;
    let of = |function: Function, lambda: &str| v1::Aggregate {
        function: function.into(),
        lambda: Some(lambda.into()),
    };
    let request = v1::GroupDocumentsRequest {
        database: "items".into(),
        key: "lambda d: d.k".into(),
        aggregates: vec![
            v1::Aggregate::default(),
            of(Function::Sum, "lambda d: d.n * factor"),
            of(Function::Min, "lambda d: d.n // d.k"),
        ],
        parameters: [("factor".to_owned(), "2".into())].into(),
        at_one_moment: true,
        filter: Some("lambda d: 'k' in d".into()),
        skip_errors: true,
        ..Default::default()
    };
    let messages = all(api.group_documents(request.clone()).await).await.expect("it answers");
    let groups = messages.iter().flat_map(|message| &message.groups);
    let shown: Vec<_> = groups.map(|it| texts([&it.key].into_iter().chain(&it.values))).collect();
    assert_eq!(
        shown,
        [["0", "10", "270", "null"], ["1", "10", "290", "1"], ["2", "10", "310", "1"]]
    );

    let mut wrong = request;
    wrong.aggregates[2] = of(Function::Min, "lambda d: (");
    let refused = all(api.group_documents(wrong).await).await.expect_err("it is no lambda");
    let details = refused.get_details_bad_request().expect("it names a field");
    assert_eq!(details.field_violations[0].field, "aggregates[2].lambda");
}

/// Reads with a largest age are answered while their shard has no majority, and tell their age.
#[tokio::test]
async fn stale_reads_need_no_majority() {
    let mut cluster = Processes::start(1, 3, 1).await;
    let client = cluster.serving(&["m1"], |client| client.create_database("items")).await;
    client.database("items").insert_json(r#"{"_id": "a", "k": 1}"#).await.expect("it is new");
    let mut api = DocumentServiceClient::new(channel(&cluster.clients["m1"]).await);
    let database = || "items".to_owned();
    let get = v1::GetDocumentRequest { database: database(), id: "a".into(), ..Default::default() };
    assert_eq!(api.get_document(get.clone()).await.expect("it is there").get_ref().age_millis, 0);

    // A replica learns how old its state is when it answers a stale read.
    let max_age_millis = 600_000;
    for _ in 0..30 {
        let stale = v1::GetDocumentRequest { max_age_millis, ..get.clone() };
        api.get_document(stale).await.expect("a replica has it");
    }
    let shard = client.status().await.expect("they answer").shards.remove(0);
    let leader = shard.leader.expect("it has just answered");
    let leader = cluster.name_of(leader.as_str());
    for follower in ["w1", "w2", "w3"].into_iter().filter(|name| *name != leader) {
        cluster.node(follower).kill();
    }

    let is_plausible = |age: u64| assert!((1..=max_age_millis).contains(&age), "{age}");
    let found = api.get_document(v1::GetDocumentRequest { max_age_millis, ..get }).await;
    is_plausible(found.expect("a replica has it").get_ref().age_millis);
    let count =
        v1::CountDocumentsRequest { database: database(), max_age_millis, ..Default::default() };
    let counted = api.count_documents(count.clone()).await.expect("it answers").into_inner();
    assert_eq!(counted.count, 1);
    is_plausible(counted.age_millis);
    let found = v1::QueryDocumentsRequest { max_age_millis, ..query("lambda d: d.k == 1") };
    let found = all(api.query_documents(found).await).await.expect("it answers");
    assert_eq!(found[0].documents.len(), 1);
    is_plausible(found[0].age_millis);
    let values = v1::ListDistinctValuesRequest {
        database: database(),
        lambda: "lambda d: d.k".into(),
        max_age_millis,
        ..Default::default()
    };
    let values = all(api.list_distinct_values(values).await).await.expect("it answers");
    assert_eq!(texts(&values[0].values), ["1"]);

    let both = v1::CountDocumentsRequest { at_one_moment: true, ..count };
    let refused = api.count_documents(both).await.expect_err("they contradict each other");
    let details = refused.get_details_bad_request().expect("it names a field");
    assert_eq!(details.field_violations[0].field, "max_age_millis");
}

/// A description has the fields of as many documents as are asked for.
#[tokio::test]
async fn documents_are_described() {
    let (_cluster, mut api) = items().await;
    let first = |limit| v1::DescribeDocumentsRequest {
        database: "items".into(),
        limit,
        ..Default::default()
    };
    for (limit, documents, has_more) in
        [(None, 31, false), (Some(31), 31, false), (Some(5), 5, true)]
    {
        let found = api.describe_documents(first(limit)).await.expect("it answers").into_inner();
        assert_eq!((found.documents, found.has_more_documents), (documents, has_more));
        let k = found.fields.iter().find(|field| field.path == ["k"]).expect("most have it");
        assert_eq!((k.documents, k.types.join(" ")), (documents - 1, "integer".into()));
        assert_eq!(texts(&k.examples), ["0", "1", "2"]);
    }
}

/// A lambda can replace a document, and a deletion can return it.
#[tokio::test]
async fn a_replacement_is_computed_and_a_deletion_returns_the_document() {
    let (_cluster, mut api) = items().await;
    let replace = v1::ReplaceDocumentRequest {
        database: "items".into(),
        id: "i07".into(),
        document_lambda: "lambda d: {'sum': d.n + more}".into(),
        parameters: [("more".to_owned(), "3".into())].into(),
        ..Default::default()
    };
    api.replace_document(replace).await.expect("it is there");
    let delete = v1::DeleteDocumentRequest {
        database: "items".into(),
        id: "i07".into(),
        returned: v1::ReturnedDocument::Old.into(),
        ..Default::default()
    };
    let deleted = api.delete_document(delete).await.expect("it is there").into_inner();
    let text = texts([&deleted.document]).remove(0);
    assert!(text.starts_with(r#"{"_id": "i07", "sum": 10, "_version": 2"#), "{text}");
}
