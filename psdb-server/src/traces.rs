//! Sends a span for each gRPC request to an OpenTelemetry collector.
//!
//! The standard variables `OTEL_...` have the settings. Without an endpoint nothing is sent. A
//! request with the header `traceparent` becomes a part of its caller's trace.
//!
//! Invariant: no request waits for the collector. If it is too slow, spans are dropped. No
//! failure of the export ends the node.
//!
//! **Not supported:** spans for the core's own messages, which the Rust client sends too.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use http::HeaderMap;
use opentelemetry::KeyValue;
use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::{Span as _, SpanKind, Status, Tracer as _, TracerProvider as _};
use opentelemetry_otlp::SpanExporter;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{SdkTracer, SdkTracerProvider, Span, SpanData};
use tonic::Code;

use crate::metrics::name_of;

const ENDPOINTS: [&str; 2] = ["OTEL_EXPORTER_OTLP_ENDPOINT", "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT"];
/// How long a node that stops waits for the collector.
const LAST_SPANS_TIMEOUT: Duration = Duration::from_millis(500);
/// The shortest time between two warnings that the export fails.
const WARNING_INTERVAL: Duration = Duration::from_mins(10);

static TRACER: OnceLock<SdkTracer> = OnceLock::new();

/// Sends spans until it is dropped.
pub(crate) struct Exporter(SdkTracerProvider);

impl Exporter {
    /// Starts to send, if an endpoint is set and valid. Call this inside the runtime.
    pub(crate) fn start(node: &str) -> Option<Exporter> {
        let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        if !ENDPOINTS.into_iter().any(is_set) {
            return None;
        }
        let built = SpanExporter::builder().with_tonic().build().inspect_err(|error| {
            tracing::error!(%error, "the OpenTelemetry endpoint cannot be used; no spans are sent");
        });
        let exporter = Reporting {
            inner: built.ok()?,
            begun: Instant::now(),
            next_warning_seconds: AtomicU64::new(0),
            lost_spans: AtomicU64::new(0),
        };

        let service = std::env::var("OTEL_SERVICE_NAME").unwrap_or_else(|_| "psdb".to_owned());
        let node = KeyValue::new("service.instance.id", node.to_owned());
        let resource = Resource::builder().with_service_name(service).with_attribute(node).build();
        let provider = SdkTracerProvider::builder().with_batch_exporter(exporter);
        let provider = provider.with_resource(resource).build();
        TRACER.get_or_init(|| provider.tracer("psdb-server"));
        Some(Exporter(provider))
    }
}

impl Drop for Exporter {
    fn drop(&mut self) {
        if let Err(error) = self.0.shutdown_with_timeout(LAST_SPANS_TIMEOUT) {
            tracing::warn!(%error, "the last spans have not reached the collector");
        }
    }
}

/// An exporter that logs its failures, at most once in [`WARNING_INTERVAL`].
#[derive(Debug)]
struct Reporting {
    inner: SpanExporter,
    begun: Instant,
    /// When the next warning is allowed, counted from `begun`.
    next_warning_seconds: AtomicU64,
    /// How many spans were lost since the last warning.
    lost_spans: AtomicU64,
}

impl opentelemetry_sdk::trace::SpanExporter for Reporting {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len() as u64;
        self.inner.export(batch).await.inspect_err(|error| {
            self.lost_spans.fetch_add(spans, Ordering::Relaxed);
            let now = self.begun.elapsed().as_secs();
            if now >= self.next_warning_seconds.load(Ordering::Relaxed) {
                let next = now + WARNING_INTERVAL.as_secs();
                self.next_warning_seconds.store(next, Ordering::Relaxed);
                let lost = self.lost_spans.swap(0, Ordering::Relaxed);
                tracing::warn!(%error, lost, "spans could not be exported to the collector");
            }
        })
    }

    fn shutdown_with_timeout(&self, timeout: Duration) -> OTelSdkResult {
        self.inner.shutdown_with_timeout(timeout)
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.inner.set_resource(resource);
    }
}

/// The span of one request. It ends when it is dropped.
pub(crate) struct RequestSpan(Option<Span>);

impl RequestSpan {
    pub(crate) fn begin(method: &str, headers: &HeaderMap) -> RequestSpan {
        RequestSpan(TRACER.get().map(|tracer| {
            let caller = TraceContextPropagator::new().extract(&Headers(headers));
            let span = tracer.span_builder(method.to_owned()).with_kind(SpanKind::Server);
            span.with_attributes([KeyValue::new("rpc.system", "grpc")])
                .start_with_context(tracer, &caller)
        }))
    }

    /// Notes the number of the request and its code, if these headers of the answer have them.
    pub(crate) fn note(&mut self, headers: &HeaderMap) {
        let Some(span) = &mut self.0 else { return };
        if let Some(number) = Headers(headers).get("x-request-id") {
            span.set_attribute(KeyValue::new("psdb.request", number.to_owned()));
        }

        let Some(code) = headers.get("grpc-status") else { return };
        let code = Code::from_bytes(code.as_bytes());
        span.set_attribute(KeyValue::new("rpc.grpc.status_code", code as i64));
        // A mistake of the caller is no error of the server.
        if let Code::Internal | Code::Unavailable | Code::DataLoss | Code::DeadlineExceeded = code {
            span.set_status(Status::error(name_of(code)));
        }
    }
}

struct Headers<'h>(&'h HeaderMap);

impl Extractor for Headers<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(http::HeaderName::as_str).collect()
    }
}
