//! Sends a feed as server-sent events, or as lines.
//!
//! Invariant: each event or line is one whole batch, also if gRPC sends it in parts. A browser
//! drops an event that is cut off, and continues after the `id` of the one before. So it never
//! has half of a transaction.

use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::stream::unfold;
use http::HeaderValue;
use prost::Message as _;
use psdb::proto::v1;
use tonic::Status;

use super::answer::{EncodedMessages, decode, typed};
use super::failure::last_line;
use super::request::HttpCall;
use super::schema::FieldSchema;
use super::{EVENTS, NDJSON, to_json};

/// After this time without a batch, a comment keeps proxies from closing the connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(15);

/// The text of a feed.
struct Text {
    /// The list of batches in a message.
    batches: &'static FieldSchema,
    is_events: bool,
    /// The parts of a batch so far. Encoded messages merge when they are joined.
    begun: Vec<u8>,
}

/// The answer for a feed that has started.
pub(super) fn answer(asked: &HttpCall, messages: EncodedMessages) -> Response {
    let batches = asked.route.method.response.field("batches").expect("a feed has batches");
    let text = Text { batches, is_events: asked.wants_events, begun: Vec::new() };
    let parts = unfold(Some((text, messages)), |state| async {
        let (mut text, mut messages) = state?;
        let mut part = Vec::new();
        while part.is_empty() {
            match tokio::time::timeout(KEEP_ALIVE_INTERVAL, messages.next()).await {
                Ok(Ok(message)) => text.append(decode(message?), &mut part),
                Ok(Err(status)) => return Some((Ok(failure(&status, text.is_events)), None)),
                Err(_idle) if text.is_events => part.extend_from_slice(b": keep-alive\n\n"),
                Err(_idle) => {}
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

/// The answer for server-sent events that cannot start now. After any status but 200, a browser
/// would not try again.
pub(super) fn try_again(status: &Status) -> Response {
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
            out.extend_from_slice(if self.is_events { b"data: " } else { br#"{"batch":"# });
            to_json::element(self.batches, &std::mem::take(&mut self.begun), out);
            out.extend_from_slice(if self.is_events { b"\n\n" } else { b"}\n" });
        }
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
    use futures_util::stream::pending;
    use http_body_util::{BodyExt as _, StreamBody};
    use psdb::protocol::Operation;
    use psdb::{Error, wire};

    use super::*;
    use crate::web::body::BodyBudget;
    use crate::web::routes::HttpRoute;
    use crate::web::{answer, request};

    /// The status and the first part of the answer, when the service replies like this.
    async fn first_part(reply: http::Response<tonic::body::Body>) -> (u16, Bytes) {
        let request = http::Request::get("/").header("accept", EVENTS).body(Body::empty()).unwrap();
        let route = HttpRoute::of(Operation::Watch);
        let (_, asked) = request::translate(route, request, BodyBudget::default().share()).await;
        let mut answer = answer::translate(asked, reply).await;
        let part = answer.body_mut().frame().await.unwrap().unwrap();
        (answer.status().as_u16(), part.into_data().unwrap())
    }

    #[tokio::test(start_paused = true)]
    async fn an_idle_feed_has_comments() {
        let idle = StreamBody::new(pending::<Result<http_body::Frame<Bytes>, Status>>());
        let part = first_part(http::Response::new(tonic::body::Body::new(idle)));
        let part = tokio::time::timeout(Duration::from_secs(20), part).await;
        assert_eq!(part, Ok((200, ": keep-alive\n\n".into())));
    }

    #[tokio::test]
    async fn only_a_permanent_error_stops_a_browser() {
        for (error, expected, begin) in [
            (Error::ShuttingDown { node: "n".into() }, 200, "event: failure\ndata: {\"ok\":false"),
            (Error::FeedOff { database: "films".into() }, 409, "{\"ok\":false"),
        ] {
            let (status, part) = first_part(wire::status::from_error(&error).into_http()).await;
            assert!(status == expected && part.starts_with(begin.as_bytes()), "{status} {part:?}");
        }
    }
}
