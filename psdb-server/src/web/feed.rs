//! Sends a feed as server-sent events, or as lines.
//!
//! Invariant: each event or line is one whole batch, also if gRPC sends it in parts. A browser
//! drops an event that is cut off, and continues after the `id` of the one before. So it never
//! has half of a transaction.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::stream::unfold;
use http::{HeaderMap, HeaderValue};
use prost::Message as _;
use psdb::internal::wire::status::reason_of;
use psdb::proto::v1;
use tonic::Status;
use tonic_types::StatusExt as _;

use super::answer::{EncodedMessages, check, decode, typed};
use super::failure::last_line;
use super::request::HttpCall;
use super::schema::FieldSchema;
use super::{EVENTS, NDJSON, to_json};

/// After this time without a batch, a comment or an empty batch keeps the connection open.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The text of a feed.
struct Text {
    /// The list of batches in a message.
    batches: &'static FieldSchema,
    is_events: bool,
    /// The parts of a batch so far. Encoded messages merge when they are joined.
    begun: Vec<u8>,
    /// That of the last whole batch.
    token: String,
}

/// The answer for a feed that has started.
pub(super) fn answer(asked: &HttpCall, messages: EncodedMessages) -> Response {
    let batches = asked.route.method.response.field("batches").expect("a feed has batches");
    let is_events = asked.wants_events;
    let text = Text { batches, is_events, begun: Vec::new(), token: String::new() };
    let parts = unfold(Some((text, messages)), |state| async {
        let (mut text, mut messages) = state?;
        let mut part = Vec::new();
        while part.is_empty() {
            match tokio::time::timeout(KEEP_ALIVE_INTERVAL, messages.next()).await {
                Ok(Ok(message)) => text.append(decode(message?), &mut part),
                Ok(Err(status)) => return Some((Ok(failure(&status, text.is_events)), None)),
                Err(_idle) if text.is_events => part.extend_from_slice(b": keep-alive\n\n"),
                Err(_idle) => {
                    let empty = v1::FeedBatch { token: text.token.clone(), ..Default::default() };
                    text.write(&empty.encode_to_vec(), &mut part);
                }
            }
        }
        Some((Ok::<_, Status>(part), Some((text, messages))))
    });

    let kind = if asked.wants_events { EVENTS } else { NDJSON };
    let mut answer = typed(kind, Body::from_stream(parts));
    // Otherwise nginx delays events until its buffer is full.
    answer.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    answer
}

/// Whether a live query that could not be resumed should begin again. `reply` has its status.
pub(super) fn needs_snapshot(asked: &HttpCall, reply: &HeaderMap) -> bool {
    check(reply).is_err_and(|status| is_gap(&status))
        && decode::<v1::WatchRequest>(asked.message()).live
}

/// Whether the error of a feed that cannot start is sent as an event. After any status but 200, a
/// browser would neither try again nor tell its page why.
pub(super) fn is_event(asked: &HttpCall, status: &Status) -> bool {
    asked.wants_events && status.get_details_retry_info().is_some()
        || asked.is_resumed && is_gap(status)
}

fn is_gap(status: &Status) -> bool {
    reason_of(status).is_some_and(|reason| reason == "FEED_GAP")
}

pub(super) fn as_event(status: &Status) -> Response {
    typed(EVENTS, failure(status, true))
}

impl Text {
    /// Appends the batches that this message completes.
    fn append(&mut self, message: v1::WatchResponse, out: &mut Vec<u8>) {
        for batch in message.batches {
            batch.encode(&mut self.begun).expect("a vector grows");
            if batch.continues {
                continue;
            }

            if self.is_events && !batch.token.is_empty() {
                out.extend_from_slice(format!("id: {}\n", batch.token).as_bytes());
            }
            let whole = std::mem::take(&mut self.begun);
            self.write(&whole, out);
            self.token = batch.token;
        }
    }

    fn write(&self, batch: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(if self.is_events { b"data: " } else { br#"{"batch":"# });
        to_json::element(self.batches, batch, out);
        out.extend_from_slice(if self.is_events { b"\n\n" } else { b"}\n" });
    }
}

fn failure(status: &Status, is_events: bool) -> Vec<u8> {
    let mut line = Vec::new();
    last_line(Some(status), b"", &mut line);
    // A browser uses the name `error` for a lost connection.
    if is_events { [b"event: failure\ndata: ", &line[..], b"\n"].concat() } else { line }
}

#[cfg(test)]
mod tests {
    //! Proves what a browser gets while nothing happens, and from a node that cannot serve it now.

    use bytes::Bytes;
    use futures_util::StreamExt as _;
    use futures_util::stream::{iter, pending};
    use http_body_util::StreamBody;
    use psdb::Error;
    use psdb::internal::protocol::Operation;
    use psdb::internal::wire;

    use super::*;
    use crate::web::body::BodyBudget;
    use crate::web::routes::HttpRoute;
    use crate::web::{answer, request};

    /// The status and the first parts of the answer, when the service replies like this.
    async fn parts(
        accept: &str,
        reply: http::Response<tonic::body::Body>,
        count: usize,
    ) -> (u16, Vec<Bytes>) {
        let request = http::Request::get("/").header("accept", accept).body(Body::empty()).unwrap();
        let (route, share) = (HttpRoute::of(Operation::Watch), BodyBudget::default().share());
        let (_, asked) = request::translate(route, request.into_parts(), share).await;
        let (head, body) = answer::translate(asked, reply).await.into_parts();
        let parts = body.into_data_stream().take(count).map(Result::unwrap).collect().await;
        (head.status.as_u16(), parts)
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_feed_has_comments_or_empty_batches() {
        let line = "{\"batch\":{\"events\":[],\"token\":\"T\",\"begins_snapshot\":false}}\n";
        for (accept, expected) in [(EVENTS, ": keep-alive\n\n"), (NDJSON, line)] {
            let batch =
                v1::FeedBatch { token: "T".into(), begins_snapshot: true, ..Default::default() };
            let message = v1::WatchResponse { batches: vec![batch] }.encode_to_vec();
            let framed = Bytes::from([&[0, 0, 0, 0, message.len() as u8][..], &message].concat());
            let idle = iter([Ok::<_, Status>(http_body::Frame::data(framed))]).chain(pending());
            let reply = http::Response::new(tonic::body::Body::new(StreamBody::new(idle)));
            let parts =
                tokio::time::timeout(Duration::from_secs(20), parts(accept, reply, 2)).await;
            assert_eq!(parts.unwrap().1[1], expected);
        }
    }

    #[tokio::test]
    async fn only_a_permanent_error_stops_a_browser() {
        for (error, expected, begin) in [
            (Error::ShuttingDown { node: "n".into() }, 200, "event: failure\ndata: {\"ok\":false"),
            (Error::FeedOff { database: "films".into() }, 409, "{\"ok\":false"),
        ] {
            let (status, parts) =
                parts(EVENTS, wire::status::from_error(&error).into_http(), 1).await;
            let part = &parts[0];
            assert!(status == expected && part.starts_with(begin.as_bytes()), "{status} {part:?}");
        }
    }
}
