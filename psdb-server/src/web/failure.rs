//! Turns the status of a call into an error in JSON, with a status of HTTP.
//!
//! The fields are those of `psdb -o json`, and the `reason` and the details that gRPC has.

use std::collections::BTreeMap;

use axum::response::{IntoResponse as _, Response};
use http::StatusCode;
use http::header::{CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use psdb::Outcome;
use psdb::internal::wire::status::{DOMAIN, outcome_of, reason_of};
use serde_json::{Value, json};
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt as _};

use super::{JSON, to_json};
use crate::metrics::name_of;

/// How much of a caller's text an error repeats.
const QUOTED_BYTES: usize = 100;
/// The details of errors that are texts. All others are JSON.
const TEXTS: [&str; 6] = ["outcome", "index", "id", "rule", "condition", "path"];

/// Why this front end refuses a request: the code and the reason. Nothing was applied.
#[derive(Clone, Copy)]
pub(super) struct HttpRefusal(Code, &'static str);

impl HttpRefusal {
    pub(super) const INVALID: HttpRefusal = HttpRefusal(Code::InvalidArgument, "INVALID_REQUEST");
    pub(super) const NO_ROUTE: HttpRefusal = HttpRefusal(Code::NotFound, "ROUTE_NOT_FOUND");
    pub(super) const WRONG_METHOD: HttpRefusal =
        HttpRefusal(Code::InvalidArgument, "METHOD_NOT_ALLOWED");
    pub(super) const WRONG_TYPE: HttpRefusal = HttpRefusal(Code::InvalidArgument, "CONTENT_TYPE");
    pub(super) const TOO_LARGE: HttpRefusal = HttpRefusal(Code::InvalidArgument, "BODY_TOO_LARGE");
    pub(super) const TOO_SLOW: HttpRefusal = HttpRefusal(Code::DeadlineExceeded, "BODY_TOO_SLOW");
    pub(super) const OTHER_TAG: HttpRefusal =
        HttpRefusal(Code::FailedPrecondition, "VERSION_CONFLICT");
    pub(super) const FOREIGN_ORIGIN: HttpRefusal =
        HttpRefusal(Code::PermissionDenied, "FOREIGN_ORIGIN");
    pub(super) const FOREIGN_HOST: HttpRefusal =
        HttpRefusal(Code::PermissionDenied, "FOREIGN_HOST");
    pub(super) const NO_SECRET: HttpRefusal = HttpRefusal(Code::Unauthenticated, "CONSOLE_SECRET");

    pub(super) fn status(self, message: impl Into<String>) -> Status {
        self.status_in(message.into(), None)
    }

    pub(super) fn status_in(self, message: String, field: Option<&str>) -> Status {
        let outcome = [("outcome".to_owned(), Outcome::NotApplied.as_str().to_owned())];
        let mut details = ErrorDetails::with_error_info(self.1, DOMAIN, outcome);
        if let Some(field) = field {
            details.add_bad_request_violation(field, "");
        }
        Status::with_error_details(self.0, message, details)
    }

    pub(super) fn answer(self, message: &str) -> Response {
        answer(&self.status(message), b"")
    }
}

/// The beginning of a caller's text, for a message.
pub(super) fn quoted(text: &str) -> String {
    let shown = &text[..text.floor_char_boundary(QUOTED_BYTES)];
    format!("'{shown}{}'", if shown.len() < text.len() { "..." } else { "" })
}

/// The answer to a request that has failed. `more` are further members, each after a comma.
pub(super) fn answer(status: &Status, more: &[u8]) -> Response {
    let is_retryable = status.get_details_retry_info().is_some();
    let mut body = Vec::new();
    last_line(Some(status), more, &mut body);

    let head = [(CONTENT_TYPE, JSON)];
    let mut answer = (status_of(status, is_retryable), head, body).into_response();
    if is_retryable {
        answer.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    }
    if status.code() == Code::Unauthenticated {
        answer.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    answer
}

/// Appends the object that says how a request has ended, with further members.
pub(super) fn last_line(failure: Option<&Status>, more: &[u8], out: &mut Vec<u8>) {
    match failure {
        None => out.extend_from_slice(br#"{"ok":true"#),
        Some(status) => {
            out.extend_from_slice(br#"{"ok":false,"error":"#);
            to_json::write(&error(status), out);
        }
    }
    out.extend_from_slice(more);
    out.extend_from_slice(b"}\n");
}

fn error(status: &Status) -> Value {
    let details = status.get_error_details();
    let reason = details.error_info().map_or("UNKNOWN", |info| &info.reason);
    let mut error = json!({
        "code": name_of(status.code()),
        "message": status.message(),
        "retryable": details.retry_info().is_some(),
        "outcome": outcome_of(status).as_str(),
        "reason": reason,
    });

    // A long value is shortened, and is then no JSON any more.
    let parsed = |text: &str| serde_json::from_str(text).unwrap_or_else(|_| Value::from(text));
    let metadata = details.error_info().into_iter().flat_map(|info| &info.metadata);
    for (name, text) in metadata.collect::<BTreeMap<_, _>>() {
        let value = if TEXTS.contains(&name.as_str()) { json!(text) } else { parsed(text) };
        let name_in_shell = match (reason, name.as_str()) {
            ("UNIQUE_VIOLATION", "id") => "owner",
            ("DUPLICATES", "examples") => "duplicates",
            ("VIOLATORS", "examples") => "ids",
            (_, name) => name,
        };
        error[name_in_shell] = value;
    }
    for example in error.get_mut("duplicates").and_then(Value::as_array_mut).into_iter().flatten() {
        example["value"] = parsed(example["value"].as_str().unwrap_or_default());
    }

    if let Some(wrong) = details.bad_request().and_then(|it| it.field_violations.first()) {
        error["field"] = json!(wrong.field);
    }
    error
}

fn status_of(status: &Status, is_retryable: bool) -> StatusCode {
    let reason = reason_of(status).unwrap_or_default();
    match status.code() {
        _ if reason == HttpRefusal::WRONG_METHOD.1 => StatusCode::METHOD_NOT_ALLOWED,
        _ if reason == HttpRefusal::WRONG_TYPE.1 => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        _ if reason == HttpRefusal::TOO_LARGE.1 => StatusCode::PAYLOAD_TOO_LARGE,
        _ if reason == HttpRefusal::TOO_SLOW.1 => StatusCode::REQUEST_TIMEOUT,
        _ if reason == "DISK_FULL" => StatusCode::INSUFFICIENT_STORAGE,
        Code::InvalidArgument => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::FailedPrecondition | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted if is_retryable => StatusCode::TOO_MANY_REQUESTS,
        Code::ResourceExhausted => StatusCode::UNPROCESSABLE_ENTITY,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
