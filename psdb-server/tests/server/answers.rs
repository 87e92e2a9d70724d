//! Proves that every response of a node is short enough for clients with their default limits: 4
//! MiB for a message, 8 KB and less for headers.

use futures_util::Stream;
use psdb::Outcome;
use psdb::internal::wire::status::{outcome_of, reason_of};
use psdb::proto::internal;
use psdb::proto::internal::transport_service_client::TransportServiceClient;
use psdb::proto::v1;
use psdb::proto::v1::database_service_client::DatabaseServiceClient;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use psdb::proto::v1::insert_documents_result::Result as Inserted;
use tokio_stream::wrappers::ReceiverStream;
use tonic::codegen::http::HeaderMap;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::support::processes::{Processes, channel};

/// The response to an insertion of this many documents, with ids of `ID_BYTES`, has 5 MB.
const DOCUMENTS: usize = 10_000;
const ID_BYTES: usize = 480;
/// How many documents one message has.
const DOCUMENTS_PER_MESSAGE: usize = 1_000;

/// One master, one worker and the database `items`, with a connection to the worker.
async fn small_cluster() -> (Processes, Channel) {
    let cluster = Processes::start(1, 1, 2).await;
    cluster.serving(&["m1"], |client| client.create_database("items").shards(2)).await;
    let channel = channel(&cluster.clients["w1"]).await;
    (cluster, channel)
}

/// Fails unless the headers that brought a status are below 4 KB, as HTTP/2 counts them.
fn assert_short(what: &str, status: &Status) {
    let mut headers = HeaderMap::new();
    status.add_header(&mut headers).expect("it came in headers");
    let bytes = headers.iter().map(|(name, value)| name.as_str().len() + value.len() + 32);
    let bytes: usize = bytes.sum();
    assert!(bytes < 4_096, "{what}: {bytes} bytes");
    assert!(status.message().len() > 300, "{what}: {}", status.message());
}

/// Errors that quote long names and texts are cut, so that their headers are short, and keep their
/// details.
#[tokio::test]
async fn errors_with_long_texts_reach_clients_that_take_short_headers() {
    let (cluster, channel) = small_cluster().await;
    let mut databases = DatabaseServiceClient::new(channel.clone());
    let mut documents = DocumentServiceClient::new(channel);
    let mut peers = TransportServiceClient::new(self::channel(&cluster.peers["w1"]).await);
    for letter in ["x", "\u{e9}", "\u{20ac}"] {
        let long = letter.repeat(20_000);

        let get = v1::GetDatabaseRequest { name: long.clone() };
        let status = databases.get_database(get).await.expect_err("there is none");
        assert_short("a name", &status);
        assert!(status.message().ends_with("' does not exist"), "{}", status.message());
        assert_eq!(outcome_of(&status), Outcome::NotApplied, "its details are there");

        let query = v1::QueryDocumentsRequest {
            database: "items".into(),
            filter: Some(format!("lambda d: {long}(d)")),
            ..Default::default()
        };
        let status = documents.query_documents(query).await.expect_err("it is no function");
        assert_eq!(reason_of(&status).as_deref(), Some("INVALID_QUERY"));

        let insert = v1::InsertDocumentRequest {
            database: long.clone(),
            document: "{}".into(),
            ..Default::default()
        };
        let status = documents.insert_document(insert).await.expect_err("that is no name");
        assert_short("an insertion", &status);

        let hello = internal::HandshakeRequest {
            protocol: psdb::internal::transport::PROTOCOL,
            version: "x".into(),
            wanted: long,
            ..Default::default()
        };
        let status = peers.handshake(hello).await.expect_err("it is another node");
        assert_short("a handshake", &status);
        assert!(status.message().contains("but this is node 'w1'"), "{}", status.message());
    }
}

/// A stream of documents with long ids.
fn stream() -> impl Stream<Item = v1::InsertDocumentsRequest> {
    let document = |n| format!(r#"{{"_id":"{n:0ID_BYTES$}"}}"#).into();
    let message = move |first| v1::InsertDocumentsRequest {
        database: "items".into(),
        documents: (first..first + DOCUMENTS_PER_MESSAGE).map(document).collect(),
        ..Default::default()
    };
    futures_util::stream::iter((0..DOCUMENTS).step_by(DOCUMENTS_PER_MESSAGE).map(message))
}

/// The responses to 10,000 insertions fit into messages, both when all succeed and when all fail.
#[tokio::test]
async fn the_answers_to_many_insertions_are_never_too_long() {
    let (_cluster, channel) = small_cluster().await;
    let mut documents = DocumentServiceClient::new(channel);
    let answer = documents.insert_documents(stream()).await.expect("the answer fits").into_inner();

    let is_inserted =
        |result: &v1::InsertDocumentsResult| matches!(result.result, Some(Inserted::Inserted(_)));
    assert_eq!(answer.results.len(), DOCUMENTS, "one for each");
    assert!(answer.results.iter().all(is_inserted));

    // Insert the same documents again. Each of them fails with a long message.
    let mut answers = documents.import_documents(stream()).await.expect("it answers").into_inner();
    let mut count = 0;
    while count < DOCUMENTS {
        let answer = answers.message().await.expect("each answer fits").expect("there are more");
        for result in answer.results {
            let Some(Inserted::Error(error)) = result.result else { panic!("{result:?}") };
            assert_eq!(error.reason, "DOCUMENT_EXISTS");
            assert!(error.message.contains(&format!("{count:0ID_BYTES$}")), "{count}: {error:?}");
            count += 1;
        }
    }
    let end = answers.message().await.expect_err("the call fails at its end");
    assert!(end.message().starts_with(&format!("{DOCUMENTS} documents failed")), "{end}");
}

/// A client that sends one part after the other gets the results of each part before it sends the
/// next.
#[tokio::test]
async fn an_import_answers_while_it_goes_on_with_ids_and_receipts() {
    let (_cluster, channel) = small_cluster().await;
    let mut documents = DocumentServiceClient::new(channel);
    let (upload, parts) = tokio::sync::mpsc::channel(1);
    let part = |count| v1::InsertDocumentsRequest {
        database: "items".into(),
        documents: vec!["{}".into(); count],
        ..Default::default()
    };

    upload.send(part(1)).await.expect("there is room");
    let answers = documents.import_documents(ReceiverStream::new(parts)).await;
    let mut answers = answers.expect("it answers").into_inner();

    for (count, answered) in [(1, vec![1]), (0, vec![]), (2_500, vec![1_000, 1_000, 500])] {
        if count != 1 {
            upload.send(part(count)).await.expect("it is read");
        }
        for expected in answered {
            let answer = answers.message().await.expect("it fits").expect("there is more");
            assert_eq!(answer.results.len(), expected);
            for result in answer.results {
                let Some(Inserted::Inserted(inserted)) = result.result else {
                    panic!("{result:?}")
                };
                assert!(!inserted.id.is_empty() && inserted.receipt.is_some(), "{inserted:?}");
            }
        }
    }
    drop(upload);
    assert_eq!(answers.message().await.expect("it ends well"), None);
}

/// When a later message of a stream fails, the error says how many documents were inserted before.
#[tokio::test]
async fn a_stream_that_fails_late_does_not_deny_what_it_has_inserted() {
    let (_cluster, channel) = small_cluster().await;
    let mut documents = DocumentServiceClient::new(channel).max_encoding_message_size(usize::MAX);
    let message = |database: &str, document: String| v1::InsertDocumentsRequest {
        database: database.into(),
        documents: vec![document.into()],
        ..Default::default()
    };

    for wrong in [message("others", "{}".into()), message("", "x".repeat(34 << 20))] {
        let messages = [message("items", "{}".into()), wrong];
        let failed = documents.insert_documents(futures_util::stream::iter(messages)).await;
        let status = failed.expect_err("the second is refused");
        assert_eq!(status.code(), Code::InvalidArgument, "{status:?}");
        assert_eq!(outcome_of(&status), Outcome::Unknown, "{status:?}");
        assert!(status.message().starts_with("1 document was changed, then: "), "{status:?}");
    }

    let count =
        v1::CountDocumentsRequest { database: "items".into(), filter: None, ..Default::default() };
    let count = documents.count_documents(count).await.expect("they are counted").into_inner();
    assert_eq!(count.count, 2);
}

/// The exception of a lambda may quote a whole document. The response has only the beginning of it.
#[tokio::test]
async fn an_answer_quotes_no_whole_document() {
    let (_cluster, channel) = small_cluster().await;
    let mut documents = DocumentServiceClient::new(channel).max_encoding_message_size(usize::MAX);
    let long = format!(r#"{{"_id":"long","text":"{}"}}"#, "x".repeat(5 << 20));
    for document in [long, r#"{"text":"n","n":1}"#.into()] {
        let database = "items".into();
        let insert =
            v1::InsertDocumentRequest { database, document: document.into(), ..Default::default() };
        documents.insert_document(insert).await.expect("it is inserted");
    }

    let delete = v1::DeleteDocumentsRequest {
        database: "items".into(),
        filter: "lambda d: {'n': 1}[d['text']] == 1".into(),
        skip_errors: true,
        request_id: None,
        ..Default::default()
    };
    let deleted = documents.delete_documents(delete).await.expect("the answer fits").into_inner();

    let skipped = deleted.skipped.expect("it says so");
    assert_eq!((deleted.deleted, skipped.count, skipped.first_id.as_str()), (1, 1, "long"));
    assert!(skipped.first_error.starts_with("KeyError: 'xxx"), "{}", skipped.first_error);
}

/// Documents of a result are spread over messages, so that each message is below the limit.
#[tokio::test]
async fn a_long_result_comes_in_a_message_of_its_own() {
    let (_cluster, channel) = small_cluster().await;
    let mut documents = DocumentServiceClient::new(channel);
    let sizes = [100_000, 100_000, 4_100_000, 100_000, 4_100_000];
    for (n, size) in sizes.into_iter().enumerate() {
        let document = format!(r#"{{"_id":"{n}","text":"{}"}}"#, "x".repeat(size)).into();
        let insert =
            v1::InsertDocumentRequest { database: "items".into(), document, ..Default::default() };
        documents.insert_document(insert).await.expect("it is inserted");
    }

    for page_size in [0, 10] {
        let all =
            v1::QueryDocumentsRequest { database: "items".into(), page_size, ..Default::default() };
        let mut answer = documents.query_documents(all).await.expect("it answers").into_inner();
        let mut messages = Vec::new();
        while let Some(message) = answer.message().await.expect("each message fits") {
            messages.push(message.documents.len());
        }
        messages.retain(|count| *count > 0);
        assert_eq!(messages, [2, 1, 1, 1], "page_size {page_size}");
    }

    let group = v1::GroupDocumentsRequest {
        database: "items".into(),
        key: "lambda d: d['_id']".into(),
        aggregate: Some(v1::Aggregate {
            function: v1::AggregateFunction::Max.into(),
            lambda: Some("lambda d: d['text']".into()),
        }),
        ..Default::default()
    };
    let mut groups = documents.group_documents(group).await.expect("it answers").into_inner();
    let mut count = 0;
    while let Some(message) = groups.message().await.expect("each message fits") {
        count += message.groups.len();
    }
    assert_eq!(count, sizes.len());
}
