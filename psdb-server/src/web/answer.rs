//! Turns the messages of a call into an answer: a document, an object, lines or a file.
//!
//! The status is sent with the first results. So a request that fails before them has the status
//! of its error, and a short answer leaves in one piece. Further results are read only when the
//! caller has taken those before. An import answers at its end, so that its status tells whether
//! all documents are stored, unless the caller asks for its progress.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::{Buf as _, Bytes};
use futures_util::stream::{iter, unfold};
use futures_util::{FutureExt as _, StreamExt as _};
use http::header::{ACCEPT_ENCODING, CONTENT_TYPE, ETAG, LOCATION};
use http::{HeaderMap, HeaderValue, StatusCode};
use http_body_util::BodyExt as _;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use prost::Message as _;
use psdb::Error;
use psdb::internal::protocol::Operation;
use psdb::internal::wire::status;
use psdb::proto::v1;
use tonic::{Code, Status};

use super::failure::{self, HttpRefusal, last_line};
use super::request::{HttpCall, PREFIX_BYTES};
use super::routes::HttpRoute;
use super::schema::MessageSchema;
use super::tags::Tag;
use super::{JSON, NDJSON, feed, file, to_json};
use crate::keyed_calls::of_keyed;

/// The most bytes of several messages that are sent in one piece.
const GATHERED_BYTES: usize = 16 << 20;
/// Lines that are ready are sent together, until they have this size.
const PART_BYTES: usize = 64 << 10;
/// What a name in a URL has percent-encoded (RFC 3986, 2.3).
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

pub(super) async fn translate(
    asked: HttpCall,
    reply: http::Response<tonic::body::Body>,
) -> Response {
    let (mut head, body) = reply.into_parts();
    let messages = EncodedMessages { body, unread: Bytes::new() };
    let answer = match (check(&head.headers), asked.route.operation) {
        (Err(status), _) if feed::is_event(&asked, &status) => Ok(feed::as_event(&status)),
        (Err(status), _) => Err(status),
        (_, Operation::Watch) => Ok(feed::answer(&asked, messages)),
        (_, Operation::Export) => file::answer(&asked, messages).await,
        _ if !asked.route.method.streams => single(&asked, messages).await,
        (_, Operation::Import) if !asked.wants_progress => gathered(&asked, messages).await,
        _ if asked.wants_object => gathered(&asked, messages).await,
        _ => Ok(Lines::new(asked.route, messages).answer(&asked).await),
    };

    let mut answer = answer.unwrap_or_else(|status| {
        let status = if asked.has_key { of_keyed(status, asked.is_retry) } else { status };
        let mut results = Vec::new();
        if let Some(encoded) = asked.whole_answer.as_ref().and_then(|it| it.of_failure.get()) {
            to_json::members(&asked.route.method.response, encoded, |_| true, &mut results);
        }
        let mut answer = failure::answer(&status, &results);
        if asked.conditions.explain(&status::reason_of(&status).unwrap_or_default()) {
            *answer.status_mut() = StatusCode::PRECONDITION_FAILED;
        }
        if let Some(codings) = asked.wanted_codings
            && answer.status() == StatusCode::UNSUPPORTED_MEDIA_TYPE
        {
            answer.headers_mut().insert(ACCEPT_ENCODING, HeaderValue::from_static(codings));
        }
        answer
    });
    if let Some(number) = head.headers.remove("x-request-id") {
        answer.headers_mut().insert("x-request-id", number);
    }
    answer
}

/// The encoded messages of a call.
pub(super) struct EncodedMessages {
    body: tonic::body::Body,
    unread: Bytes,
}

impl EncodedMessages {
    /// The next message; `None` after the last. Nothing is lost if the future is dropped.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(mut length) = self.unread.get(1..PREFIX_BYTES) {
                let end = PREFIX_BYTES + length.get_u32() as usize;
                if end <= self.unread.len() {
                    return Ok(Some(self.unread.split_to(end).split_off(PREFIX_BYTES)));
                }
            }

            let frame = self.body.frame().await;
            let frame = frame.ok_or_else(|| Status::internal("the answer has no status"))??;
            match frame.into_data() {
                Ok(data) if self.unread.is_empty() => self.unread = data,
                Ok(data) => self.unread = [&self.unread[..], &data].concat().into(),
                Err(end) => return end.trailers_ref().map_or(Ok(()), check).map(|()| None),
            }
        }
    }
}

/// Fails if these headers or trailers have an error.
pub(super) fn check(headers: &HeaderMap) -> Result<(), Status> {
    match crate::answer_end::code_in(headers) {
        None | Some(Code::Ok) => Ok(()),
        Some(_) => Status::from_header_map(headers).map_or(Ok(()), Err),
    }
}

pub(super) fn decode<M: prost::Message + Default>(encoded: Bytes) -> M {
    M::decode(encoded).expect("this process has encoded it")
}

pub(super) fn typed(kind: &'static str, body: impl Into<Body>) -> Response {
    let mut answer = Response::new(body.into());
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    answer
}

/// The answer of a method with one message.
async fn single(asked: &HttpCall, mut messages: EncodedMessages) -> Result<Response, Status> {
    let mut message = messages.next().await?.unwrap_or_default();
    messages.next().await?;

    let operation = asked.route.operation;
    if operation == Operation::Get {
        return document(asked, &decode::<v1::GetDocumentResponse>(message).document);
    }
    // The id, the version and the document that a write has left.
    let mut written = None;
    if operation == Operation::Insert || asked.only_inserts() {
        let v1::InsertDocumentResponse { id, receipt, document } = decode(message.clone());
        let document = document.unwrap_or_default();
        written = Some((Some(id), 1, document.clone()));
        if asked.only_inserts() {
            message = v1::ReplaceDocumentResponse { receipt, document }.encode_to_vec().into();
        }
    } else if matches!(operation, Operation::Update | Operation::Replace) {
        // Both messages have the same fields.
        let v1::UpdateDocumentResponse { receipt, document } = decode(message.clone());
        written = Some((None, receipt.map_or(0, |receipt| receipt.version), document));
    }

    let mut answer = object(&asked.route.method.response, &message);
    let mut created = None;
    if let Some((id, version, document)) = written {
        if let Some(known) = asked.conditions.tag().or_else(|| Tag::of(&document)) {
            answer.headers_mut().insert(ETAG, Tag { version, ..known }.header());
        }
        created = (version == 1).then(|| path_of_document(asked, id));
    } else if operation == Operation::CreateDatabase {
        created = Some(format!("/v1/databases/{}", asked.text("name").unwrap_or_default()));
    }
    if let Some(path) = created {
        *answer.status_mut() = StatusCode::CREATED;
        answer.headers_mut().extend(path.try_into().map(|path| (LOCATION, path)));
    }
    Ok(answer)
}

fn path_of_document(asked: &HttpCall, id: Option<String>) -> String {
    let id = id.or_else(|| asked.text("id")).unwrap_or_default();
    // Clients would remove these from a path.
    let in_query = if id == "." || id == ".." { "-?id=" } else { "" };
    let (database, id) =
        (asked.text("database").unwrap_or_default(), utf8_percent_encode(&id, RESERVED));
    format!("/v1/databases/{database}/documents/{in_query}{id}")
}

fn document(asked: &HttpCall, json: &[u8]) -> Result<Response, Status> {
    let tag = Tag::of(json).ok_or_else(|| Status::internal("the document has no version"))?;
    if asked.conditions.required.as_ref().is_some_and(|tags| !tags.has(tag)) {
        return Err(HttpRefusal::OTHER_TAG.status("the document has another tag"));
    }
    let mut answer = match &asked.conditions.excluded {
        Some(tags) if tags.has(tag) => StatusCode::NOT_MODIFIED.into_response(),
        _ => typed(JSON, [json, b"\n"].concat()),
    };
    answer.headers_mut().insert(ETAG, tag.header());
    Ok(answer)
}

fn object(message: &MessageSchema, encoded: &[u8]) -> Response {
    let mut body = Vec::with_capacity(encoded.len() + 128);
    body.extend_from_slice(br#"{"ok":true"#);
    to_json::members(message, encoded, |_| true, &mut body);
    body.extend_from_slice(b"}\n");
    typed(JSON, body)
}

/// All messages in one piece. Encoded messages merge when they are joined.
async fn gathered(asked: &HttpCall, mut messages: EncodedMessages) -> Result<Response, Status> {
    let response = &asked.route.method.response;
    let mut all = Vec::from(messages.next().await?.unwrap_or_default());
    loop {
        let message = match messages.next().await {
            Ok(Some(message)) => message,
            Ok(None) if asked.wants_object => return Ok(object(response, &all)),
            Ok(None) => {
                let mut lines = Vec::new();
                to_json::lines(response, &all, &mut lines);
                end_lines(response, &all, None, &mut lines);
                return Ok(typed(NDJSON, lines));
            }
            Err(status) => return Ok(ended_early(asked.route, &status, &all)),
        };

        // A refusal would misreport the outcome of an import, whose messages are few.
        if asked.route.operation == Operation::Import {
            all.extend_from_slice(&message);
        } else {
            gather(asked, &message, &mut all, "send Accept: application/x-ndjson, or read pages")?;
        }
    }
}

/// Adds a part to an answer that leaves in one piece, or refuses it with this advice.
pub(super) fn gather(
    asked: &HttpCall,
    part: &[u8],
    all: &mut Vec<u8>,
    advice: &str,
) -> Result<(), Status> {
    if all.len() + part.len() > GATHERED_BYTES {
        let limit = format!("the results have over {GATHERED_BYTES} bytes; {advice}");
        return Err(status::from_error(&Error::QueryLimit { limit }));
    }
    asked.share.take(part.len())?;
    all.extend_from_slice(part);
    Ok(())
}

/// The answer of a stream that has failed after these messages, of which nothing is sent yet. Only
/// those of an import are still of use: they say what is stored.
fn ended_early(route: &HttpRoute, status: &Status, encoded: &[u8]) -> Response {
    let mut report = Vec::new();
    if route.operation == Operation::Import {
        to_json::members(&route.method.response, encoded, |_| true, &mut report);
    }
    failure::answer(status, &report)
}

/// Appends the last line of a stream, with the fields of its `latest` message that are no lists.
fn end_lines(response: &MessageSchema, latest: &[u8], failure: Option<&Status>, out: &mut Vec<u8>) {
    let mut totals = Vec::with_capacity(128);
    to_json::members(response, latest, |field| !field.is_list, &mut totals);
    last_line(failure, &totals, out);
}

/// The lines of a stream.
struct Lines {
    route: &'static HttpRoute,
    messages: EncodedMessages,
    /// The latest message. The last line has its fields that are no lists.
    latest: Bytes,
    /// How the call has ended, once it has.
    end: Option<Result<(), Status>>,
}

impl Lines {
    fn new(route: &'static HttpRoute, messages: EncodedMessages) -> Lines {
        Lines { route, messages, latest: Bytes::new(), end: None }
    }

    async fn answer(mut self, asked: &HttpCall) -> Response {
        let mut first = self.next_part().await;
        match &self.end {
            Some(Ok(())) => return typed(NDJSON, first),
            Some(Err(status)) => return ended_early(self.route, status, &self.latest),
            None => {}
        }

        // nginx stops sending the body of an import when its answer begins.
        while self.end.is_none() && !asked.has_body_ended() {
            first.append(&mut self.next_part().await);
        }

        let rest = unfold(self, |mut lines| async {
            if lines.end.is_some() { None } else { Some((lines.next_part().await, lines)) }
        });
        typed(NDJSON, Body::from_stream(iter([first]).chain(rest).map(Ok::<_, Status>)))
    }

    /// Waits for a line, and returns it with those that are ready.
    async fn next_part(&mut self) -> Vec<u8> {
        let response = &self.route.method.response;
        let mut part = Vec::new();
        while part.len() < PART_BYTES && self.end.is_none() {
            let next = self.messages.next();
            match if part.is_empty() { Some(next.await) } else { next.now_or_never() } {
                None => break,
                Some(Ok(Some(message))) => {
                    part.reserve(message.len() + 256);
                    to_json::lines(response, &message, &mut part);
                    self.latest = message;
                }
                Some(end) => {
                    end_lines(response, &self.latest, end.as_ref().err(), &mut part);
                    self.end = Some(end.map(drop));
                }
            }
        }
        part
    }
}
