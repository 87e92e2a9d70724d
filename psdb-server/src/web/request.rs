//! Turns a request into the call of a method: its path, its URL, its headers and its body.
//!
//! A mistake becomes the error of the call's message. So it is reported after the check of the
//! user, and it is counted like any other failure.
//!
//! Clients remove `.` and `..` from a path, also if they are percent-encoded. So a name in a path
//! may be `-`, with its value in the query: `documents/-?id=..`.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::Body;
use axum::extract::{FromRequestParts as _, RawPathParams};
use bytes::Bytes;
use futures_util::stream::{BoxStream, once, try_unfold};
use futures_util::{StreamExt as _, TryStreamExt as _};
use http::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http::request::Parts;
use http::{HeaderMap, HeaderValue};
use http_body::{Body as _, Frame};
use http_body_util::StreamBody;
use percent_encoding::percent_decode_str;
use prost::Message as _;
use psdb::internal::protocol::Operation;
use psdb::proto::v1;
use tonic::Status;

use super::body::{self, Share};
use super::failure::{HttpRefusal, quoted};
use super::json::JsonText;
use super::routes::{BodyContent, HttpRoute};
use super::tags::{Preconditions, Tags};
use super::to_proto::{self, FieldMistake};
use super::{JSON, accept, to_json};
use crate::api::WholeAnswer;
use crate::keyed_calls::with_unknown_outcome;

/// The bytes before each message of gRPC: a flag, and its length.
pub(crate) const PREFIX_BYTES: usize = 5;
/// Stands in a path for a name that is in the query.
const PLACEHOLDER: &str = "-";
/// What a form, or a script without a preflight, can send.
const FORM_TYPES: [&str; 3] =
    ["application/x-www-form-urlencoded", "multipart/form-data", "text/plain"];
/// The fields that say where a feed starts.
const FEED_STARTS: [&str; 3] = ["after", "since", "snapshot"];
const LAST_EVENT: &str = "last-event-id";
/// The content codings of an import. It knows them by their first bytes.
const FILE_CODINGS: [&str; 3] = ["gzip", "x-gzip", "zstd"];
/// `grpc-timeout` has eight digits of milliseconds.
const MAX_TIMEOUT: Duration = Duration::from_hours(24);

/// Marks the request of a feed whose start does not count, in its URL or in its headers.
#[derive(Clone, Copy)]
pub(super) struct WithoutStart;

/// What the answer depends on.
pub(super) struct HttpCall {
    pub(super) route: &'static HttpRoute,
    pub(super) conditions: Preconditions,
    /// Whether the write has an idempotency key, so that a proxy may have sent it before.
    pub(super) has_key: bool,
    /// Whether the caller says that it has sent this write before.
    pub(super) is_retry: bool,
    /// Whether the caller wants one object instead of lines.
    pub(super) wants_object: bool,
    /// Whether the caller wants the lines of an import before its status is known.
    pub(super) wants_progress: bool,
    /// Only an insertion of many documents has it.
    pub(super) whole_answer: Option<WholeAnswer>,
    /// Whether the caller wants a feed as server-sent events.
    pub(super) wants_events: bool,
    /// Whether these events are for a browser that connects again.
    pub(super) is_resumed: bool,
    /// The codings that the route takes, if the body has another one.
    pub(super) wanted_codings: Option<&'static str>,
    pub(super) version: http::Version,
    pub(super) share: Arc<Share>,
    /// The last message of the call. It is set when the body has ended.
    last_sent: Arc<OnceLock<Bytes>>,
}

impl HttpCall {
    /// Whether this is a `PUT` that may only insert.
    pub(super) fn only_inserts(&self) -> bool {
        self.route.operation == Operation::Replace && self.conditions.excluded.is_some()
    }

    pub(super) fn has_body_ended(&self) -> bool {
        self.last_sent.get().is_some()
    }

    /// The message of the call, after its body.
    pub(super) fn message(&self) -> Bytes {
        self.last_sent.get().map_or_else(Bytes::new, |framed| framed.slice(PREFIX_BYTES..))
    }

    /// A text in the message of the call.
    pub(super) fn text(&self, field: &str) -> Option<String> {
        to_json::text(&self.called().method.request, field, &self.message())
    }

    /// The route whose method is called.
    fn called(&self) -> &'static HttpRoute {
        if self.only_inserts() { HttpRoute::of(Operation::Insert) } else { self.route }
    }
}

/// The first message of a call, while its fields are gathered.
struct Draft {
    route: &'static HttpRoute,
    /// Room for the prefix, and the fields so far.
    encoded: Vec<u8>,
    /// The id that an inserted document must have.
    id: Option<String>,
}

/// Whether a request is that of a browser which continues its server-sent events.
pub(super) fn is_resumed(route: &HttpRoute, headers: &HeaderMap) -> bool {
    route.is_resumable()
        && headers.get(LAST_EVENT).is_some_and(|token| !token.is_empty())
        && accept::wants_events(headers)
}

pub(super) async fn translate(
    route: &'static HttpRoute,
    (mut head, body): (Parts, Body),
    share: Arc<Share>,
) -> (http::Request<tonic::body::Body>, HttpCall) {
    let mut asked = HttpCall {
        route,
        conditions: Preconditions::default(),
        has_key: head.headers.contains_key("idempotency-key"),
        is_retry: head.headers.contains_key("idempotency-age"),
        wants_object: accept::wants_object(&head.headers),
        wants_progress: false,
        whole_answer: (route.operation == Operation::InsertMany).then(WholeAnswer::default),
        wants_events: route.operation == Operation::Watch && accept::wants_events(&head.headers),
        is_resumed: is_resumed(route, &head.headers),
        wanted_codings: wanted_codings(route, &head.headers),
        version: head.version,
        share,
        last_sent: Arc::default(),
    };

    let has_body = !body.is_end_stream() && body.size_hint().upper() != Some(0);
    let last_sent = asked.last_sent.clone();
    let messages = match Draft::of(&mut asked, &mut head, has_body).await {
        Ok(draft) if route.content == BodyContent::File => draft.with_file(body, last_sent),
        Ok(draft) => {
            let message = once(draft.with_body(body, asked.share.clone()));
            message.map_ok(move |it| last_sent.get_or_init(|| it).clone()).boxed()
        }
        Err(refusal) => once(async { Err(refusal) }).boxed(),
    };

    if let Some(whole_answer) = &asked.whole_answer {
        head.extensions.insert(whole_answer.clone());
    }
    (head.method, head.uri) = (http::Method::POST, asked.called().target.clone());
    head.headers.remove("grpc-encoding");
    let body = tonic::body::Body::new(StreamBody::new(messages.map_ok(Frame::data)));
    (http::Request::from_parts(head, body), asked)
}

impl Draft {
    /// Reads everything but the body. Of two values for one field, the later one counts.
    async fn of(asked: &mut HttpCall, head: &mut Parts, has_body: bool) -> Result<Draft, Status> {
        asked.conditions = Preconditions::read(asked.route, &head.headers)?;
        let mut encoded = Vec::with_capacity(256);
        encoded.resize(PREFIX_BYTES, 0);
        let mut draft = Draft { route: asked.called(), encoded, id: None };

        let names = RawPathParams::from_request_parts(head, &()).await;
        let names = names.map_err(|_| HttpRefusal::INVALID.status("the path is not UTF-8"))?;
        let mut query = pairs_in(head.uri.query().unwrap_or_default())?;
        for ((name, value), (_, field)) in names.iter().zip(&asked.route.names) {
            let in_query = query.iter().position(|(key, _)| value == PLACEHOLDER && key == name);
            let value = in_query.map_or(Cow::Borrowed(value), |at| query.remove(at).1.into());
            match field.as_str() {
                "id" if asked.only_inserts() => draft.id = Some(value.into_owned()),
                field => draft.set(field, &value)?,
            }
        }
        if draft.route.operation == Operation::Replace {
            draft.set("upsert", "true")?;
        }
        if draft.route.operation == Operation::Import
            && let Some(at) = query.iter().position(|(name, _)| name == "progress")
        {
            let wrong = |_| HttpRefusal::INVALID.status("'progress' is true or false");
            asked.wants_progress = query.remove(at).1.parse().map_err(wrong)?;
        }

        draft.read_type(&head.headers, has_body, asked.wanted_codings.is_some())?;
        let replaced = draft.read_last_event(head)?;
        draft.read_url(query, head, replaced)?;
        if draft.route.verb != http::Method::GET {
            draft.require(&asked.conditions)?;
            draft.read_key(&head.headers)?;
        }
        Ok(draft)
    }

    fn set(&mut self, field: &str, value: &str) -> Result<(), Status> {
        let set = to_proto::text(&self.route.method.request, field, value, &mut self.encoded);
        set.map_err(|mistake| mistake.status("the request"))
    }

    fn read_type(
        &mut self,
        headers: &HeaderMap,
        has_body: bool,
        is_packed: bool,
    ) -> Result<(), Status> {
        let full = text_of(headers, CONTENT_TYPE.as_str()).unwrap_or_default().to_ascii_lowercase();
        let kind = full.split(';').next().unwrap_or_default().trim();
        let is_form = FORM_TYPES.contains(&kind) && self.route.verb == http::Method::POST;

        let advice = match self.route.content {
            content if content == BodyContent::Nothing || !(has_body || is_form) => return Ok(()),
            BodyContent::File if is_form || !kind.contains('/') => {
                "send the bare file, with a Content-Type such as text/csv, application/x-ndjson or \
                 application/octet-stream"
            }
            BodyContent::File if is_packed => "compress the file with gzip or zstd, or not at all",
            BodyContent::File => return self.describe_file(kind, &full),
            _ if is_packed => "only an import may be compressed; send no Content-Encoding",
            _ if kind == JSON => return Ok(()),
            _ => {
                "the body needs the header Content-Type: application/json; curl sets it with --json"
            }
        };
        Err(HttpRefusal::WRONG_TYPE.status(advice))
    }

    /// Sets the options that the content type of a file stands for.
    fn describe_file(&mut self, kind: &str, with_parameters: &str) -> Result<(), Status> {
        let charset = with_parameters.split(';').find_map(|it| it.trim().strip_prefix("charset="));
        if let Some(name) = charset {
            self.set("encoding", name.trim_matches('"'))?;
        }
        match kind {
            "text/csv" => self.set("format", "csv"),
            "text/tab-separated-values" => self.set("format", "tsv"),
            _ => Ok(()),
        }
    }

    /// Continues a feed for a browser that connects again, with the same URL as before. Returns the
    /// fields of the URL that no longer count.
    fn read_last_event(&mut self, head: &Parts) -> Result<&'static [&'static str], Status> {
        match text_of(&head.headers, LAST_EVENT) {
            Some(_) if self.route.operation == Operation::Watch && !self.route.is_resumable() => {
                Err(HttpRefusal::INVALID.status("POST takes no Last-Event-ID; set 'after'"))
            }
            Some(_) if head.extensions.get::<WithoutStart>().is_some() => Ok(&FEED_STARTS),
            Some(token) if self.route.is_resumable() && !token.is_empty() => {
                self.set("after", &token)?;
                Ok(&FEED_STARTS)
            }
            _ => Ok(&[]),
        }
    }

    fn read_url(
        &mut self,
        query: Vec<(String, String)>,
        head: &mut Parts,
        replaced: &[&str],
    ) -> Result<(), Status> {
        let fields = &self.route.in_url;
        let mut seen = Vec::new();
        for (name, value) in query {
            if seen.contains(&name) {
                return Err(
                    HttpRefusal::INVALID.status(format!("{} is given twice", quoted(&name)))
                );
            }

            if name == "timeout" {
                head.headers.insert("grpc-timeout", timeout(&value)?);
            } else if !replaced.contains(&name.as_str()) {
                let set = to_proto::text(fields, &name, &value, &mut self.encoded);
                set.map_err(|mistake| mistake.status("the URL"))?;
            }
            if !fields.field(&name).is_some_and(|field| field.is_list) {
                seen.push(name);
            }
        }
        Ok(())
    }

    fn require(&mut self, conditions: &Preconditions) -> Result<(), Status> {
        match (&conditions.required, conditions.tag()) {
            (_, Some(tag)) => {
                self.set("if_version", &tag.version.to_string())?;
                self.set("if_created_at", &tag.created_at.to_string())
            }
            (Some(Tags::Among(_)), None) => Err(HttpRefusal::OTHER_TAG
                .status("If-Match has no tag of PSDB; send the ETag of a read")),
            (Some(Tags::Any), None) if self.route.operation != Operation::Delete => {
                self.set("upsert", "false")
            }
            _ => Ok(()),
        }
    }

    fn read_key(&mut self, headers: &HeaderMap) -> Result<(), Status> {
        let Some(id) = text_of(headers, "idempotency-key") else { return Ok(()) };
        let Some(number) = self.route.method.request.key else {
            // All other requests without a key only set a state, which a repetition sets again.
            if matches!(
                self.route.operation,
                Operation::Import
                    | Operation::Pipeline
                    | Operation::CreateToken
                    | Operation::Reshard
                    | Operation::AbortResharding
            ) {
                let reason = "this route takes no Idempotency-Key, since a retry would run again";
                let refusal = HttpRefusal::INVALID.status(reason);
                let is_retry = headers.contains_key("idempotency-age");
                return Err(if is_retry { with_unknown_outcome(refusal) } else { refusal });
            }
            return Ok(());
        };

        let age = text_of(headers, "idempotency-age").map(|text| text.parse::<u32>()).transpose();
        let age =
            age.map_err(|_| HttpRefusal::INVALID.status("Idempotency-Age is whole seconds"))?;
        let key = v1::RequestId {
            id: id.trim_matches('"').to_owned(),
            retry: age.is_some(),
            // The age may be rounded down.
            first_sent_millis_ago: age.map_or(0, |seconds| (u64::from(seconds) + 1) * 1_000),
        };
        to_proto::bytes(number, &key.encode_to_vec(), &mut self.encoded);
        Ok(())
    }

    async fn with_body(mut self, body: Body, share: Arc<Share>) -> Result<Bytes, Status> {
        let body = body::read(body, self.route.limit_bytes(), &share).await?;
        let body = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        self.add(body).map_err(|mistake| mistake.status("the body"))?;
        Ok(framed(self.encoded))
    }

    fn add(&mut self, body: &[u8]) -> Result<(), FieldMistake> {
        let parsed = || JsonText::parse(body).map_err(FieldMistake::new);
        match self.route.content {
            BodyContent::Document(name) => {
                let field = self.route.method.request.field(name).expect("the table names a field");
                let named = self.id.as_ref().map(|id| with_id(parsed()?, id)).transpose()?;
                let document = named.as_ref().map_or(body, String::as_bytes);
                to_proto::bytes(field.number, document, &mut self.encoded);
                Ok(())
            }
            // The default of its only field would let in every caller.
            _ if self.route.operation == Operation::RequireUsers => {
                let before = self.encoded.len();
                to_proto::object(&self.route.in_body, parsed()?, &mut self.encoded)?;
                if self.encoded.len() == before {
                    return Err(FieldMistake::new("needs 'required': true or false"));
                }
                Ok(())
            }
            _ if body.is_empty() => Ok(()),
            _ => to_proto::object(&self.route.in_body, parsed()?, &mut self.encoded),
        }
    }

    /// This message, and then one for each part of the file.
    fn with_file(
        self,
        body: Body,
        last_sent: Arc<OnceLock<Bytes>>,
    ) -> BoxStream<'static, Result<Bytes, Status>> {
        let parts = try_unfold(Some((body, last_sent)), |state| async {
            let Some((mut body, last_sent)) = state else { return Ok(None) };
            let data = body::next(&mut body).await?;
            let last = data.is_none();
            let part = v1::ImportFileRequest {
                data: data.unwrap_or_default(),
                last,
                ..Default::default()
            };
            let mut encoded = vec![0; PREFIX_BYTES];
            part.encode(&mut encoded).expect("a vector grows");
            if last {
                return Ok(Some((last_sent.get_or_init(|| framed(encoded)).clone(), None)));
            }
            Ok(Some((framed(encoded), Some((body, last_sent)))))
        });
        once(async { Ok(framed(self.encoded)) }).chain(parts).boxed()
    }
}

/// The value of `Accept-Encoding` for a request with a coding that its route does not take.
fn wanted_codings(route: &HttpRoute, headers: &HeaderMap) -> Option<&'static str> {
    let is_file = route.content == BodyContent::File;
    let is_taken = |coding: &str| {
        let is = |name: &str| name.eq_ignore_ascii_case(coding.trim());
        is("") || is("identity") || is_file && FILE_CODINGS.into_iter().any(is)
    };
    let mut lists = headers.get_all(CONTENT_ENCODING).iter();
    let are_taken = lists.all(|it| it.to_str().is_ok_and(|list| list.split(',').all(is_taken)));
    (!are_taken).then_some(if is_file { "gzip, zstd" } else { "identity" })
}

/// Fills in the prefix of a message.
fn framed(mut encoded: Vec<u8>) -> Bytes {
    let length = (encoded.len() - PREFIX_BYTES) as u32;
    encoded[1..PREFIX_BYTES].copy_from_slice(&length.to_be_bytes());
    encoded.into()
}

/// The document with the id of its path.
fn with_id(document: JsonText<'_>, id: &str) -> Result<String, FieldMistake> {
    let mut comma = "";
    let mut has_id = false;
    for (key, value) in document.members().ok_or_else(|| FieldMistake::new("must be an object"))? {
        comma = ",";
        if key.string().is_some_and(|key| key == "_id") {
            has_id = true;
            if value.string().as_deref().unwrap_or(value.text()) != id {
                return Err(FieldMistake::new("has another _id than the path"));
            }
        }
    }

    let (text, id) = (document.text(), serde_json::Value::from(id));
    Ok(if has_id { text.to_owned() } else { format!("{{\"_id\":{id}{comma}{}", &text[1..]) })
}

fn text_of<'h>(headers: &'h HeaderMap, name: &str) -> Option<Cow<'h, str>> {
    headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()))
}

/// The names and values of a URL's query.
fn pairs_in(query: &str) -> Result<Vec<(String, String)>, Status> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| pair.split_once('=').unwrap_or((pair, "")));
    pairs.map(|(name, value)| Ok((decoded(name)?, decoded(value)?))).collect()
}

/// Reads a name or a value of a URL's query.
fn decoded(text: &str) -> Result<String, Status> {
    let text = text.replace('+', " ");
    let decoded = percent_decode_str(&text).decode_utf8().map(Cow::into_owned);
    decoded.map_err(|_| HttpRefusal::INVALID.status("the URL is not UTF-8"))
}

/// The value of `grpc-timeout` for a duration such as `5s`.
fn timeout(text: &str) -> Result<HeaderValue, Status> {
    let limit = psdb::internal::duration::parse(text).map_err(|_| {
        HttpRefusal::INVALID
            .status(format!("'timeout' must be a time such as 500ms or 5m, not {}", quoted(text)))
    })?;
    let value = format!("{}m", limit.min(MAX_TIMEOUT).as_millis());
    Ok(value.try_into().expect("a header may have digits and letters"))
}
