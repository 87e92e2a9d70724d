//! Proves that a collector gets the span of a request, as a part of its caller's trace, and that a
//! node serves without its collector.

use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use psdb::proto::v1::GetDocumentRequest;
use psdb::proto::v1::document_service_client::DocumentServiceClient;
use tokio::sync::mpsc;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use super::support::deadline::eventually;
use super::support::processes::{BINARY, Process, channel, free_ports};

struct Collector(mpsc::Sender<ExportTraceServiceRequest>);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        self.0.send(request.into_inner()).await.expect("the test waits");
        Ok(Response::new(ExportTraceServiceResponse::default()))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_is_a_span_in_the_trace_of_its_caller() {
    let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).expect("a port is free");
    let collector = incoming.local_addr().expect("it has an address");
    let (sender, mut exported) = mpsc::channel(8);
    let service = TraceServiceServer::new(Collector(sender));
    tokio::spawn(Server::builder().add_service(service).serve_with_incoming(incoming));

    let directory = tempfile::tempdir().expect("a directory for the test");
    let endpoint = format!("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://{collector}");
    let command = ["env", &endpoint, BINARY, "dev", "--listen", "127.0.0.1:0"];
    let mut node = Process::new(command.map(str::to_owned).into(), directory.path().join("errors"));
    node.start().await;

    let mut request = Request::new(GetDocumentRequest {
        database: "none".into(),
        id: "a".into(),
        ..Default::default()
    });
    let parent = format!("00-{}-{}-01", "ab".repeat(16), "cd".repeat(8));
    request.metadata_mut().insert("traceparent", parent.parse().expect("it is text"));
    request.metadata_mut().insert("x-request-id", "0badcafe".parse().expect("it is text"));
    let mut documents = DocumentServiceClient::new(channel(&node.address("clients")).await);
    documents.get_document(request).await.expect_err("there is no such database");

    let batch = tokio::time::timeout(Duration::from_mins(1), exported.recv()).await;
    let batch = batch.expect("spans arrive").expect("the collector runs");
    let span = &batch.resource_spans[0].scope_spans[0].spans[0];
    assert_eq!(span.name, "psdb.v1.DocumentService/GetDocument");
    assert_eq!(span.trace_id, [0xab; 16]);
    assert_eq!(span.parent_span_id, [0xcd; 8]);

    let value = |key| span.attributes.iter().find(|pair| pair.key == key)?.value.clone()?.value;
    assert_eq!(value("psdb.request"), Some(Value::StringValue("0badcafe".into())));
    assert_eq!(value("rpc.grpc.status_code"), Some(Value::IntValue(5)));
    assert!(node.stop("-TERM").await.success());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_endpoint_is_logged_once_and_the_node_serves() {
    let closed = format!("http://127.0.0.1:{}", free_ports(1)[0]);
    for (endpoint, said) in [("not a URL", "cannot be used"), (&*closed, "could not be exported")] {
        let directory = tempfile::tempdir().expect("a directory for the test");
        let endpoint = format!("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT={endpoint}");
        let each_span = "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=1";
        let command = ["env", &endpoint, each_span, BINARY, "dev", "--listen", "127.0.0.1:0"];
        let mut node =
            Process::new(command.map(str::to_owned).into(), directory.path().join("log"));
        node.start().await;

        let mut documents = DocumentServiceClient::new(channel(&node.address("clients")).await);
        for _ in 0..20 {
            documents.get_document(GetDocumentRequest::default()).await.expect_err("it is empty");
        }
        let is_logged =
            || async { node.errors().contains(said).then_some(()).ok_or(node.errors()) };
        eventually(said, Duration::from_mins(1), is_logged).await;
        assert!(node.stop("-TERM").await.success());
        assert_eq!(node.errors().matches(said).count(), 1, "{}", node.errors());
    }
}
