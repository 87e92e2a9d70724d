//! Converts errors into gRPC statuses, and back.
//!
//! A status of PSDB has the code and the message of the error, and these details of `google.rpc`:
//!
//! | detail | when | contents |
//! |---|---|---|
//! | `ErrorInfo` | always | domain `psdb`, variant as `reason`, metadata: `outcome` and numbers |
//! | `RetryInfo` | a retry may help | how long to wait |
//! | `BadRequest` | the request is not valid | the field or column that is wrong |
//! | `DebugInfo` | the user is not accepted | the reason, from which a client makes the error |
//!
//! Invariants:
//! 1. Only an `ErrorInfo` of PSDB with the outcome `not_applied` means that a failed write was not
//!    applied. All other statuses, such as those of a proxy or of the transport, have an unknown
//!    outcome.
//! 2. The headers of a status are shorter than 4 KB. Clients limit headers, some to 8 KB; beyond
//!    that they lose the call or the connection. A text is sent up to three times, and each byte
//!    that is not ASCII as three bytes. So long texts are cut in the middle: what failed is at the
//!    beginning, and what to do is at the end.
//! 3. A call that has done a part of its work has no code that clients or proxies retry.
//!
//! **Not supported:** localized messages.

use std::borrow::Cow;
use std::collections::HashMap;
use std::time::Duration;

use psdb_core::{Code, DocumentId, Error, Outcome, Value};
use tonic::Status;
use tonic::codegen::http::HeaderMap;
use tonic_types::{ErrorDetails, StatusExt as _};

/// The domain of PSDB's `ErrorInfo`.
pub const DOMAIN: &str = "psdb";

/// How long a client should wait before it tries again.
const RETRY_AFTER: Duration = Duration::from_millis(100);
/// The longest text of an error, in bytes.
const TEXT_BYTES: usize = 1_024;
/// The largest size of all headers of a status, in bytes, as HTTP/2 counts them. The rest of 4 KB
/// is for headers that every answer has, such as its date.
const HEADERS_BYTES: usize = 3_840;
/// The bytes that HTTP/2 counts for each header in addition to its name and value.
const HEADER_BYTES: usize = 32;
/// Replaces the middle of a text that is too long.
const CUT: &str = " [...] ";

/// Turns an error into a status with its details. Long texts are cut.
///
/// # Examples
///
/// ```
/// use psdb::internal::wire::status;
///
/// let error = psdb::Error::DatabaseNotFound { name: "users".into() };
/// let status = status::from_error(&error);
/// assert_eq!(status.code(), tonic::Code::NotFound);
/// assert_eq!(status::reason_of(&status).as_deref(), Some("DATABASE_NOT_FOUND"));
/// assert_eq!(status::outcome_of(&status), psdb::Outcome::NotApplied);
/// ```
pub fn from_error(error: &Error) -> Status {
    from_error_in(error, None)
}

/// As [`from_error`], for a server that knows which field of its request is wrong. Without `field`
/// the status names the field in which most requests have such a mistake.
pub fn from_error_in(error: &Error, field: Option<&str>) -> Status {
    with_details(error, field, None)
}

/// As [`from_error`], for the step of a batch at this position.
pub fn from_error_of_step(error: &Error, step: usize) -> Status {
    with_details(error, Some(&format!("steps[{step}]")), Some(step))
}

/// The status of a batch with a condition that does not hold. `found` says what is there instead.
pub fn from_failed_condition(step: usize, name: &str, found: &str) -> Status {
    let named = if name.is_empty() { String::new() } else { format!(" '{name}'") };
    let text = format!("the condition{named} in step {step} does not hold: {found}");
    cut_to_fit(|text_bytes| {
        let metadata = [
            ("step", step.to_string()),
            ("condition", cut(name, text_bytes).into_owned()),
            ("outcome", Outcome::NotApplied.as_str().to_owned()),
        ];
        let metadata = metadata.map(|(name, value)| (name.to_owned(), value));
        let details = ErrorDetails::with_error_info("CONDITION_FAILED", DOMAIN, metadata);
        Status::with_error_details(tonic::Code::FailedPrecondition, cut(&text, text_bytes), details)
    })
}

fn with_details(error: &Error, field: Option<&str>, step: Option<usize>) -> Status {
    let text = step.map_or_else(|| error.to_string(), |step| format!("step {step}: {error}"));
    cut_to_fit(|text_bytes| {
        let cut = |text: &str| cut(text, text_bytes).into_owned();
        let mut details = ErrorDetails::new();
        let numbers = numbers(error, text_bytes).into_iter();
        let mut metadata: HashMap<_, _> =
            numbers.map(|(name, value)| (name, cut(&value))).collect();
        metadata.insert("outcome".to_owned(), error.outcome().as_str().to_owned());
        metadata.extend(step.map(|step| ("step".to_owned(), step.to_string())));
        if let Error::PartlyDone { changed, cause } = error {
            metadata.insert("changed".to_owned(), changed.to_string());
            metadata.insert("cause".to_owned(), reason(cause).to_owned());
        }
        details.set_error_info(reason(error), DOMAIN, metadata);
        if error.is_retryable() {
            details.set_retry_info(Some(RETRY_AFTER));
        }
        if let Error::Unauthenticated { reason } = error {
            details.set_debug_info(Vec::new(), cut(reason));
        }
        if let Some((field, description)) = violation_in(error, field) {
            details.add_bad_request_violation(field, cut(&description));
        }
        Status::with_error_details(grpc_code(sent_code(error)), cut(&text), details)
    })
}

/// The code of an error in a status. A retry of a call that is partly done would repeat that part.
fn sent_code(error: &Error) -> Code {
    match error.code() {
        // `Aborted` takes back the part, with its transaction.
        code @ (Code::InvalidArgument
        | Code::NotFound
        | Code::AlreadyExists
        | Code::PermissionDenied
        | Code::Aborted) => code,
        _ if matches!(error, Error::PartlyDone { .. }) => Code::FailedPrecondition,
        code => code,
    }
}

/// Shortens the status in the headers or trailers of an answer, if it is too long for clients. The
/// status then loses its details.
///
/// This is for statuses that [`from_error`] did not make.
pub fn fit(headers: &mut HeaderMap) {
    if bytes_of(headers) <= HEADERS_BYTES {
        return;
    }
    if let Some(status) = Status::from_header_map(headers) {
        let text = |bytes| cut(status.message(), bytes);
        let fitting = cut_to_fit(|bytes| Status::new(status.code(), text(bytes)));
        headers.remove("grpc-status-details-bin");
        // The status came from headers, so it can be written to headers.
        let _added = fitting.add_header(headers);
    }
}

/// The text of an error for a status or an answer: a long one is cut in the middle.
pub fn short(text: &str) -> Cow<'_, str> {
    cut(text, TEXT_BYTES)
}

/// Makes a status with texts that are short enough for its headers. `make` gets the longest size of
/// a text in bytes.
pub(super) fn cut_to_fit(make: impl Fn(usize) -> Status) -> Status {
    let mut text_bytes = TEXT_BYTES;
    loop {
        let status = make(text_bytes);
        let mut headers = HeaderMap::new();
        let fits = status.add_header(&mut headers).is_ok() && bytes_of(&headers) <= HEADERS_BYTES;
        // At this size every status fits.
        if fits || text_bytes <= 2 * CUT.len() {
            return status;
        }
        text_bytes -= text_bytes / 4;
    }
}

/// The size of headers, as HTTP/2 counts it.
fn bytes_of(headers: &HeaderMap) -> usize {
    headers.iter().map(|(name, value)| name.as_str().len() + value.len() + HEADER_BYTES).sum()
}

/// The text in at most `bytes` bytes: its beginning, [`CUT`], and its end.
pub(super) fn cut(text: &str, bytes: usize) -> Cow<'_, str> {
    if text.len() <= bytes {
        return Cow::Borrowed(text);
    }
    let left = bytes.saturating_sub(CUT.len());
    let begin = text.floor_char_boundary(left - left / 3);
    let end = text.ceil_char_boundary(text.len() - left / 3);
    Cow::Owned(format!("{}{CUT}{}", &text[..begin], &text[end..]))
}

/// Whether a write that failed with `status` may have been applied.
pub fn outcome_of(status: &Status) -> Outcome {
    let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
    match info.and_then(|info| info.metadata.get("outcome").cloned()).as_deref() {
        Some("not_applied") => Outcome::NotApplied,
        _ => Outcome::Unknown,
    }
}

/// The reason in a status of PSDB; `None` for other statuses.
pub fn reason_of(status: &Status) -> Option<String> {
    let info = status.get_details_error_info().filter(|info| info.domain == DOMAIN);
    info.map(|info| info.reason)
}

/// The error of a connection that a node has refused with this status.
pub(crate) fn to_refusal(status: &Status) -> Error {
    let reason = status.get_details_debug_info().map(|info| info.detail);
    Error::Unauthenticated { reason: reason.unwrap_or_else(|| status.message().to_owned()) }
}

/// The gRPC code of an error code.
pub fn grpc_code(code: Code) -> tonic::Code {
    match code {
        Code::InvalidArgument => tonic::Code::InvalidArgument,
        Code::NotFound => tonic::Code::NotFound,
        Code::AlreadyExists => tonic::Code::AlreadyExists,
        Code::FailedPrecondition => tonic::Code::FailedPrecondition,
        Code::ResourceExhausted => tonic::Code::ResourceExhausted,
        Code::Unavailable => tonic::Code::Unavailable,
        Code::DeadlineExceeded => tonic::Code::DeadlineExceeded,
        Code::PermissionDenied => tonic::Code::PermissionDenied,
        Code::Unauthenticated => tonic::Code::Unauthenticated,
        Code::DataLoss => tonic::Code::DataLoss,
        Code::Aborted => tonic::Code::Aborted,
        // A code that was added later.
        _ => tonic::Code::Internal,
    }
}

/// The variant of an error as the `reason` of an `ErrorInfo`.
pub fn reason(error: &Error) -> &'static str {
    match error {
        Error::InvalidDocument { .. } => "INVALID_DOCUMENT",
        Error::ReservedField { .. } => "RESERVED_FIELD",
        Error::InvalidName { .. } => "INVALID_NAME",
        Error::InvalidRequest { .. } | Error::KeyReused | Error::UnreadableRequest { .. } => {
            "INVALID_REQUEST"
        }
        Error::InvalidQuery { .. } => "INVALID_QUERY",
        Error::QueryLimit { .. } | Error::Cancelled | Error::NoRoomForResults { .. } => {
            "QUERY_LIMIT"
        }
        Error::FullScanDenied { .. } => "FULL_SCAN_DENIED",
        Error::LambdaRaised { .. } => "LAMBDA_RAISED",
        Error::PartlyDone { .. } => "PARTLY_DONE",
        Error::Unsettled { cause } => reason(cause),
        Error::DatabaseNotFound { .. } => "DATABASE_NOT_FOUND",
        Error::DatabaseGone { .. } => "DATABASE_GONE",
        Error::DatabaseExists { .. } => "DATABASE_EXISTS",
        Error::DocumentNotFound { .. } => "DOCUMENT_NOT_FOUND",
        Error::DocumentExists { .. } => "DOCUMENT_EXISTS",
        Error::IndexNotFound { .. } => "INDEX_NOT_FOUND",
        Error::IndexExists { .. } => "INDEX_EXISTS",
        Error::NodeNotFound { .. } => "NODE_NOT_FOUND",
        Error::VersionConflict { .. } => "VERSION_CONFLICT",
        Error::LockHeld { .. } => "LOCK_HELD",
        Error::LockNotHeld { .. } => "LOCK_NOT_HELD",
        Error::LockLimit { .. } => "LOCK_LIMIT",
        Error::Moved { .. } => "MOVED",
        Error::NotReady { .. } | Error::Resharded | Error::Unclaimed => "NOT_READY",
        Error::Unavailable { .. } | Error::Fenced { .. } => "UNAVAILABLE",
        Error::DeadlineExceeded { .. } => "DEADLINE_EXCEEDED",
        Error::Overloaded { .. } => "OVERLOADED",
        Error::DiskFull { .. } => "DISK_FULL",
        Error::SessionEvicted { .. } => "SESSION_EVICTED",
        Error::ContentLost { .. } => "CONTENT_LOST",
        Error::Unconfirmed { .. } => "UNCONFIRMED",
        Error::CursorExpired { .. } => "CURSOR_EXPIRED",
        Error::InvalidPageToken { .. } => "INVALID_PAGE_TOKEN",
        Error::Corrupt { .. } => "CORRUPT",
        Error::Storage { .. } => "STORAGE",
        Error::DirectoryInUse { .. } => "DIRECTORY_IN_USE",
        Error::WrongIdentity { .. } => "WRONG_IDENTITY",
        Error::NewerFormat { .. } => "NEWER_FORMAT",
        Error::WrongKey { .. } => "WRONG_KEY",
        Error::ShuttingDown { .. } => "SHUTTING_DOWN",
        Error::Internal { .. } => "INTERNAL",
        Error::Unauthenticated { .. } => "UNAUTHENTICATED",
        Error::PermissionDenied { .. } => "PERMISSION_DENIED",
        Error::UserNotFound { .. } => "USER_NOT_FOUND",
        Error::UserExists { .. } => "USER_EXISTS",
        Error::TransactionConflict { .. } => "TRANSACTION_CONFLICT",
        Error::TransactionLimit { .. } | Error::TransactionTimeout { .. } => "TRANSACTION_LIMIT",
        Error::TransactionEnded { .. } => "TRANSACTION_ENDED",
        Error::TransactionApplied => "TRANSACTION_APPLIED",
        Error::UniqueViolation { .. } => "UNIQUE_VIOLATION",
        Error::Duplicates { .. } => "DUPLICATES",
        Error::RuleViolated { .. } => "RULE_VIOLATED",
        Error::Violators { .. } => "VIOLATORS",
        Error::RuleNotFound { .. } => "RULE_NOT_FOUND",
        Error::FeedOff { .. } => "FEED_OFF",
        Error::FeedGap { .. } => "FEED_GAP",
        Error::AcrossClear { .. } => "ACROSS_CLEAR",
        Error::InvalidFeedToken { .. } => "INVALID_FEED_TOKEN",
        // A variant that was added later.
        _ => "UNKNOWN",
    }
}

/// The values of an error that programs can read without parsing its message. A list has at most
/// `list_bytes`.
pub fn numbers(error: &Error, list_bytes: usize) -> HashMap<String, String> {
    let pairs: &[(&str, String)] = match error {
        Error::Unsettled { cause } => return numbers(cause, list_bytes),
        Error::InvalidQuery { column, .. } => &[("column", column.to_string())],
        Error::VersionConflict { expected, actual, .. } => {
            &[("expected", expected.to_string()), ("actual", actual.to_string())]
        }
        Error::Overloaded { waiting, limit, .. } => {
            &[("waiting", waiting.to_string()), ("limit", limit.to_string())]
        }
        // The figures of another node's disk are not known.
        Error::DiskFull { free_bytes, reserve_bytes: reserve_bytes @ 1.., .. } => {
            &[("free_bytes", free_bytes.to_string()), ("reserve_bytes", reserve_bytes.to_string())]
        }
        Error::Corrupt { path, offset, .. } => {
            &[("path", path.clone()), ("offset", offset.to_string())]
        }
        Error::UniqueViolation { index, value, owner } => {
            &[("index", index.clone()), ("value", value.clone()), ("id", owner.as_str().to_owned())]
        }
        Error::Duplicates { index, count, examples } => {
            let examples = examples.iter().map(|(value, ids)| duplicate(value, ids, list_bytes));
            let examples = list_within(examples, list_bytes);
            &[("index", index.clone()), ("count", count.to_string()), ("examples", examples)]
        }
        Error::RuleViolated { rule, id, .. } => {
            &[("rule", rule.clone()), ("id", id.as_str().to_owned())]
        }
        Error::Violators { rule, count, examples, .. } => {
            let examples = list_within(examples.iter().map(id_as_value), list_bytes);
            &[("rule", rule.clone()), ("count", count.to_string()), ("examples", examples)]
        }
        Error::LambdaRaised { id, .. } => &[("id", id.as_str().to_owned())],
        Error::IndexExists { name, .. } => &[("index", name.clone())],
        Error::AcrossClear { time } => &[("time", time.to_string())],
        _ if let Some(address) = error.new_address() => &[("address", address.to_owned())],
        _ => &[],
    };
    pairs.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
}

/// A value that several documents have, with as many of them as fit into a list of `list_bytes`.
/// The value stays a text, since a shortened one is not JSON.
fn duplicate(value: &str, ids: &[DocumentId], list_bytes: usize) -> Value {
    let with = |value: &str, count| {
        let ids = Value::Array(ids.iter().take(count).map(id_as_value).collect());
        Value::Object(vec![("value".into(), Value::String(value.into())), ("ids".into(), ids)])
    };
    let mut tries = (1..=ids.len()).rev().map(|count| with(value, count));
    let fitting = tries.find(|it| it.to_json().len() + "[,]".len() <= list_bytes);
    fitting.unwrap_or_else(|| with(&cut(value, 4 * CUT.len()), 1))
}

fn id_as_value(id: &DocumentId) -> Value {
    Value::String(id.as_str().to_owned())
}

/// A JSON array of the first items, in at most `bytes` bytes. A cut in the middle would leave no
/// valid JSON.
pub(super) fn list_within(items: impl Iterator<Item = Value>, bytes: usize) -> String {
    let mut size = "[]".len();
    let fitting = items.map(|item| item.to_json()).take_while(|item| {
        size += item.len() + ",".len();
        size <= bytes
    });
    format!("[{}]", fitting.collect::<Vec<_>>().join(","))
}

/// As [`violation`], with the field that the server has found, if any.
fn violation_in<'f>(error: &Error, field: Option<&'f str>) -> Option<(&'f str, String)> {
    if let Some((usual, description)) = violation(error) {
        return Some((field.unwrap_or(usual), description));
    }
    let field = field.filter(|_| error.code() == Code::InvalidArgument)?;
    match error {
        Error::InvalidRequest { reason } => Some((field, reason.clone())),
        Error::KeyReused => Some((field, psdb_core::internal::types::KEY_REUSED.to_owned())),
        _ => Some((field, error.to_string())),
    }
}

/// The part of the request that is wrong, and a description of the mistake.
fn violation(error: &Error) -> Option<(&'static str, String)> {
    match error {
        Error::Unsettled { cause } => violation(cause),
        Error::InvalidDocument { reason } => Some(("document", reason.clone())),
        Error::ReservedField { .. } => Some(("document", error.to_string())),
        Error::InvalidPageToken { reason } => Some(("page_token", reason.clone())),
        Error::InvalidName { kind, reason, .. } => {
            let field = match kind.as_str() {
                "request id" => "request_id.id",
                "lock holder" => "holder",
                _ => "name",
            };
            Some((field, format!("{kind}: {reason}")))
        }
        Error::InvalidQuery { message, column, hint } => {
            let hint = hint.as_ref().map_or_default(|hint| format!("; {hint}"));
            Some(("filter", format!("column {column}: {message}{hint}")))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a status has what programs need, and that one without details has an unknown
    //! outcome.

    use super::*;

    #[test]
    fn a_refusal_is_the_same_error_in_the_client() {
        let error = Error::Unauthenticated { reason: "the password is wrong".into() };
        assert_eq!(to_refusal(&from_error(&error)), error);
    }

    #[test]
    fn a_query_error_carries_its_column() {
        let error = Error::InvalidQuery { message: "m".into(), column: 7, hint: Some("h".into()) };
        let status = from_error(&error);
        let details = status.get_error_details();
        let info = details.error_info().expect("it has an ErrorInfo");
        assert_eq!((info.domain.as_str(), info.reason.as_str()), ("psdb", "INVALID_QUERY"));
        assert_eq!(info.metadata.get("column").map(String::as_str), Some("7"));
        let bad = details.bad_request().expect("it has a BadRequest");
        assert_eq!(bad.field_violations[0].description, "column 7: m; h");
    }

    fn headers_of(status: &Status) -> HeaderMap {
        let mut headers = HeaderMap::new();
        status.add_header(&mut headers).expect("they are headers");
        headers
    }

    #[test]
    fn the_longest_texts_fit_and_keep_what_failed_and_what_to_do() {
        for letter in ["x", " ", "%", "\u{e9}", "\u{20ac}", "\u{1f600}"] {
            for count in [100, 1_000, 1_024, 1_025, 5_000, 50_000] {
                let long = letter.repeat(count);
                let name = long.clone();
                let reason = long.clone() + " is too long; shorten it";
                let errors = [
                    Error::DatabaseNotFound { name: name.clone() },
                    Error::InvalidName { kind: "index field".into(), name, reason },
                    Error::InvalidDocument { reason: long.clone() },
                    Error::Corrupt { path: long.clone(), offset: u64::MAX, reason: long.clone() },
                    Error::InvalidQuery { message: long.clone(), column: 7, hint: Some(long) },
                ];
                for error in errors {
                    let status = from_error(&error);
                    let text = error.to_string();
                    let bytes = bytes_of(&headers_of(&status));
                    assert!(bytes <= HEADERS_BYTES, "{letter:?} {count}: {bytes}");
                    let details = status.get_error_details();
                    let info = details.error_info().expect("it has an ErrorInfo");
                    assert_eq!(info.reason, super::reason(&error));
                    let (begin, end) =
                        status.message().split_once(CUT).unwrap_or((status.message(), ""));
                    assert!(text.starts_with(begin) && text.ends_with(end), "{}", status.message());
                    assert!(begin.len() > 100 && begin.len() + end.len() <= text.len());
                    assert_eq!(status.message() == text, end.is_empty());
                }
            }
        }
        let plain = from_error(&Error::DatabaseNotFound { name: "x".repeat(5_000) });
        assert_eq!(plain.message().len(), TEXT_BYTES, "ASCII needs no further cut");
        assert!(plain.message().ends_with("x' does not exist"), "{}", plain.message());
    }

    #[test]
    fn statuses_of_others_are_cut_only_if_they_are_too_long() {
        let fitted = |letter: &str| {
            let text = format!("symbol '{}' not found", letter.repeat(9_000));
            let details = vec![1; letter.len()].into();
            let before = Status::with_details(tonic::Code::NotFound, text, details);
            let mut headers = headers_of(&before);
            fit(&mut headers);
            assert!(bytes_of(&headers) <= HEADERS_BYTES, "{}", bytes_of(&headers));
            let after = Status::from_header_map(&headers).expect("it is still there");
            assert_eq!(after.code(), tonic::Code::NotFound);
            (before, after)
        };
        let (before, after) = fitted("");
        assert_eq!((before.message(), before.details()), (after.message(), after.details()));
        for letter in ["x", "\u{e9}"] {
            let (_, after) = fitted(letter);
            assert!(after.message().starts_with("symbol '"), "{}", after.message());
            assert!(after.message().ends_with("' not found"), "{}", after.message());
        }
    }

    #[test]
    fn a_mistake_in_a_query_exhausts_nothing() {
        let limit = "a result is NaN, which is not JSON; give None in its place".into();
        let status = from_error(&Error::QueryLimit { limit });
        assert_eq!(status.code(), tonic::Code::InvalidArgument);
        assert_eq!(reason_of(&status).as_deref(), Some("QUERY_LIMIT"));
        let waiting = Error::Overloaded { what: "w1 (queries)".into(), waiting: 9, limit: 8 };
        assert_eq!(from_error(&waiting).code(), tonic::Code::ResourceExhausted);
    }

    #[test]
    fn what_refused_a_retry_is_told_with_its_numbers_and_an_unknown_outcome() {
        let full = Error::DiskFull { path: "wal".into(), free_bytes: 1, reserve_bytes: 2 };
        let status = from_error(&Error::Unsettled { cause: Box::new(full) });
        assert_eq!(status.code(), tonic::Code::ResourceExhausted);
        assert_eq!(reason_of(&status).as_deref(), Some("DISK_FULL"));
        assert_eq!(outcome_of(&status), Outcome::Unknown);
        let info = status.get_details_error_info().expect("it has an ErrorInfo");
        assert_eq!(info.metadata.get("reserve_bytes").map(String::as_str), Some("2"));
    }

    #[test]
    fn the_disk_of_another_node_has_no_figures() {
        let full = Error::DiskFull { path: "node w2".into(), free_bytes: 0, reserve_bytes: 0 };
        assert_eq!(numbers(&full, usize::MAX), HashMap::new());
    }

    #[test]
    fn examples_stay_json_however_many_there_are() {
        let examples_of = |error: &Error| {
            let status = from_error(error);
            assert!(bytes_of(&headers_of(&status)) <= HEADERS_BYTES);
            let info = status.get_details_error_info().expect("it has an ErrorInfo");
            assert_eq!(info.metadata["count"], "900");
            serde_json::from_str::<Vec<serde_json::Value>>(&info.metadata["examples"])
                .expect("they are JSON")
        };
        let ids: Vec<DocumentId> = (0..900).map(|n| format!("\u{e9}\"{n}").into()).collect();

        let examples = vec![("\"a@b.c\"".to_owned(), ids[..2].to_vec()); 450];
        let shown = examples_of(&Error::Duplicates { index: "email".into(), count: 900, examples });
        let first = serde_json::json!({"value": "\"a@b.c\"", "ids": ["\u{e9}\"0", "\u{e9}\"1"]});
        assert_eq!(shown[0], first);

        // Long ones leave room for one whole id.
        let long = DocumentId::from("i".repeat(480));
        let examples = vec![("v".repeat(203), vec![long.clone(); 10]); 10];
        let shown = examples_of(&Error::Duplicates { index: "email".into(), count: 900, examples });
        assert_eq!(shown[0]["ids"][0], long.as_str());

        let (rule, reason) = ("r".into(), "the lambda is false".into());
        let shown = examples_of(&Error::Violators { rule, count: 900, examples: ids, reason });
        assert_eq!(shown[9], "\u{e9}\"9");
    }

    #[test]
    fn what_is_partly_done_is_not_retried_whatever_its_cause() {
        let outcome = Outcome::NotApplied;
        for cause in [
            Error::Unavailable { what: "shard 3".into(), reason: "r".into(), outcome },
            Error::DeadlineExceeded { what: "shard 3".into(), after: RETRY_AFTER, outcome },
            Error::Overloaded { what: "w1".into(), waiting: 9, limit: 8 },
            Error::Internal { reason: "r".into(), outcome },
        ] {
            let status = from_error(&Error::PartlyDone { changed: 7, cause: cause.clone().into() });
            assert_eq!(status.code(), tonic::Code::FailedPrecondition);
            assert!(status.get_details_retry_info().is_none());
            let info = status.get_details_error_info().expect("it has an ErrorInfo");
            assert_eq!([&info.metadata["changed"], &info.metadata["cause"]], ["7", reason(&cause)]);
        }
    }

    #[test]
    fn a_bare_status_is_of_unknown_outcome() {
        for code in [tonic::Code::ResourceExhausted, tonic::Code::OutOfRange] {
            assert_eq!(outcome_of(&Status::new(code, "of the transport")), Outcome::Unknown);
        }
        let error = Error::Unavailable {
            what: "shard 3".into(),
            reason: "r".into(),
            outcome: Outcome::NotApplied,
        };
        let status = from_error(&error);
        assert_eq!(outcome_of(&status), Outcome::NotApplied);
        assert!(status.get_details_retry_info().is_some());
    }
}
