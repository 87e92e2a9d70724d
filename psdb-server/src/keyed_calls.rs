//! The outcome of a write with an idempotency key, if the node refuses it without asking a shard.
//!
//! Such a node does not know whether an earlier attempt was applied, so it must not answer
//! `not_applied`. In gRPC the key is a field of the message, and a node refuses a stranger, or a
//! request too many, before it decodes that. So the key is looked for in the bytes as they pass.
//! A commit has no mark for a retry, so each one counts as a retry.
//!
//! Invariant: only the key of a request is kept, so a refused caller cannot fill the memory.

use std::time::Duration;

use http::{HeaderMap, Request, Response};
use http_body_util::BodyExt as _;
use prost::Message as _;
use psdb::Outcome;
use psdb::internal::protocol::Operation;
use psdb::internal::wire::methods::operation_of;
use psdb::internal::wire::status::outcome_of;
use psdb::proto::v1;
use tokio::sync::oneshot;
use tonic::body::Body;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

use crate::answer_end::{self, NextFrame, WatchedBody, Watcher, code_in};
use crate::web::{PREFIX_BYTES, key_field};

/// How long a refusal waits for the first message. Without it, the outcome is unknown.
const MESSAGE_TIMEOUT: Duration = Duration::from_secs(1);
/// More than a valid key has.
const KEY_BYTES: usize = 128;
/// The longest encoding of a number in protobuf.
const NUMBER_BYTES: usize = 10;

/// The status of a write with an idempotency key. A proxy repeats a write after a failure without
/// marking it as a retry, so a `retryable` error is in doubt also without that mark.
pub(crate) fn of_keyed(status: Status, is_retry: bool) -> Status {
    if may_be_unread(&status, is_retry) { with_unknown_outcome(status) } else { status }
}

/// The same failure of a write of which an earlier attempt may have been applied.
pub(crate) fn with_unknown_outcome(status: Status) -> Status {
    let mut details = status.get_error_details();
    let Some(mut info) = details.error_info().cloned() else { return status };

    info.metadata.insert("outcome".into(), Outcome::Unknown.as_str().into());
    details.set_error_info(info.reason, info.domain, info.metadata);
    Status::with_error_details(status.code(), status.message(), details)
}

/// Whether a node that is busy, lacks its peers or refuses the user says `not_applied` here.
fn may_be_unread(status: &Status, is_retry: bool) -> bool {
    let is_denied = matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied);
    outcome_of(status) == Outcome::NotApplied
        && (status.get_details_retry_info().is_some() || (is_retry && is_denied))
}

/// How a call of gRPC refers to earlier attempts.
#[derive(Clone, Copy)]
pub(crate) enum Repeatable {
    /// Its messages may have a `request_id`, in the field with this number.
    ByKey(u32),
    /// It is a commit. Once it is read, its service knows the outcome.
    Always,
}

impl Repeatable {
    /// `None` for a method whose failure is only about the call itself.
    pub(crate) fn of(path: &str) -> Option<Repeatable> {
        match operation_of(path)? {
            Operation::Commit => Some(Repeatable::Always),
            _ => key_field(path).map(Repeatable::ByKey),
        }
    }
}

/// Passes a call of gRPC to `next`, and corrects the outcome of its failure.
pub(crate) async fn answer<F: Future<Output = Response<Body>>>(
    repeatable: Repeatable,
    request: Request<Body>,
    next: impl FnOnce(Request<Body>) -> F,
) -> Response<Body> {
    let (to_answer, scanned) = oneshot::channel();
    let scan = match repeatable {
        Repeatable::ByKey(field) => KeyScan::new(field),
        Repeatable::Always => KeyScan::default(),
    };
    let watcher = Scanning(Some((scan, to_answer)));
    let mut answer = next(request.map(|body| Body::new(WatchedBody { body, watcher }))).await;

    let mut correction = Correction(scanned);
    if doubtful_status(answer.headers()).is_none() {
        return answer_end::watch(answer, correction);
    }

    if let Ok((mut scan, mut rest)) = correction.0.try_recv() {
        if let Repeatable::ByKey(_) = repeatable {
            let _late = tokio::time::timeout(MESSAGE_TIMEOUT, scan.read_message(&mut rest)).await;
        }
        scan.correct(answer.headers_mut());
    }
    answer
}

/// The status in these headers or trailers, if a key could change its outcome.
fn doubtful_status(headers: &HeaderMap) -> Option<Status> {
    code_in(headers).filter(|code| *code != Code::Ok)?;
    Status::from_header_map(headers).filter(|status| may_be_unread(status, true))
}

/// A scan, and the part of the request that it has not seen.
type Scanned = (KeyScan, Body);

/// Scans a request while it is read, and hands the scan over when the request is dropped.
struct Scanning(Option<(KeyScan, oneshot::Sender<Scanned>)>);

impl Watcher for Scanning {
    fn see(&mut self, frame: &mut NextFrame, _rest: &mut Body) {
        if let (Some((scan, _)), Some(Ok(frame))) = (&mut self.0, frame)
            && let Some(data) = frame.data_ref()
        {
            scan.feed(data);
        }
    }

    fn finish(&mut self, rest: &mut Body) {
        if let Some((scan, to_answer)) = self.0.take() {
            let rest = if scan.has_message { Body::empty() } else { std::mem::take(rest) };
            let _unasked = to_answer.send((scan, rest));
        }
    }
}

/// Corrects the status in the trailers of a stream.
struct Correction(oneshot::Receiver<Scanned>);

impl Watcher for Correction {
    fn note(&mut self, headers: &mut HeaderMap) {
        if doubtful_status(headers).is_some()
            && let Ok((scan, _)) = self.0.try_recv()
        {
            scan.correct(headers);
        }
    }
}

/// Finds the keys in the messages of a request, whatever pieces they arrive in.
#[derive(Default)]
struct KeyScan {
    /// The tag of the field with the key. No field has the tag 0.
    key_tag: u64,
    /// The bytes of the present message that are still to come.
    message_bytes: usize,
    /// The same for the content of the present field.
    content_bytes: usize,
    /// The tag of the present field; `None` until it is complete.
    tag: Option<u64>,
    /// The beginning of a prefix, a number or a key.
    pending: Vec<u8>,
    /// Whether a whole message has passed.
    has_message: bool,
    has_key: bool,
    is_retry: bool,
}

impl KeyScan {
    fn new(field: u32) -> KeyScan {
        KeyScan { key_tag: u64::from(field) << 3 | 2, ..KeyScan::default() }
    }

    async fn read_message(&mut self, body: &mut Body) {
        while !self.has_message
            && let Some(Ok(frame)) = body.frame().await
        {
            self.feed(frame.data_ref().map_or(&[], |data| data));
        }
    }

    /// A message that has not passed may be a retry.
    fn correct(&self, headers: &mut HeaderMap) {
        let is_retry = self.is_retry || !self.has_message;
        if let Some(status) = doubtful_status(headers).filter(|_| self.has_key || is_retry) {
            // The status came from headers, so it can be written to headers.
            let _added = of_keyed(status, is_retry).add_header(headers);
        }
    }

    fn feed(&mut self, mut data: &[u8]) {
        while let Some(&byte) = data.first() {
            if self.message_bytes == 0 {
                self.prefix_byte(byte);
                data = &data[1..];
                continue;
            }

            let taken = self.content_bytes.clamp(1, self.message_bytes.min(data.len()));
            if self.content_bytes == 0 {
                self.number_byte(byte);
            } else {
                self.content(&data[..taken]);
            }
            data = &data[taken..];

            self.message_bytes -= taken;
            if self.message_bytes == 0 {
                self.pending.clear();
                (self.has_message, self.tag, self.content_bytes) = (true, None, 0);
            }
        }
    }

    fn prefix_byte(&mut self, byte: u8) {
        self.pending.push(byte);
        if let Ok([_, length @ ..]) = <[u8; PREFIX_BYTES]>::try_from(&self.pending[..]) {
            self.message_bytes = u32::from_be_bytes(length) as usize;
            self.has_message |= self.message_bytes == 0;
            self.pending.clear();
        }
    }

    /// Takes a byte of a tag, of a length, or of a field that is a number.
    fn number_byte(&mut self, byte: u8) {
        self.pending.push(byte);
        if byte >= 0x80 && self.pending.len() < NUMBER_BYTES {
            return;
        }
        // The service refuses a message that is not valid.
        let number = prost::encoding::decode_varint(&mut &self.pending[..]).unwrap_or_default();
        self.pending.clear();

        // The last three bits of a tag say how its field is encoded.
        (self.tag, self.content_bytes) = match self.tag {
            None if number & 7 == 1 => (Some(number), size_of::<u64>()),
            None if number & 7 == 5 => (Some(number), size_of::<u32>()),
            None => (Some(number), 0),
            Some(tag) if tag & 7 == 2 && number > 0 => {
                (Some(tag), usize::try_from(number).unwrap_or(usize::MAX))
            }
            Some(_) => (None, 0),
        };
    }

    fn content(&mut self, bytes: &[u8]) {
        let is_key = self.tag == Some(self.key_tag);
        if is_key && self.pending.len() + bytes.len() <= KEY_BYTES {
            self.pending.extend_from_slice(bytes);
        }

        self.content_bytes -= bytes.len();
        if self.content_bytes == 0 {
            self.has_key |= is_key;
            self.is_retry |= is_key && is_marked(&self.pending);
            self.tag = None;
            self.pending.clear();
        }
    }
}

/// Whether an encoded key says that its write is a retry.
fn is_marked(key: &[u8]) -> bool {
    v1::RequestId::decode(key).is_ok_and(|key| key.retry || key.first_sent_millis_ago > 0)
}

#[cfg(test)]
mod tests {
    //! Proves that a node says `not_applied` of a write with a key only if it can know that.

    use psdb::Error;
    use psdb::internal::wire::status::{from_error, reason_of};

    use super::*;

    #[test]
    fn a_busy_node_does_not_know_the_earlier_attempts_of_a_key() {
        let busy = Error::Overloaded { what: "w1".into(), waiting: 1, limit: 1 };
        let missing = Error::DocumentNotFound { id: "a".into() };
        for (error, outcome) in [(busy, Outcome::Unknown), (missing, Outcome::NotApplied)] {
            let before = from_error(&error);
            let after = of_keyed(before.clone(), false);
            assert_eq!((outcome_of(&after), reason_of(&after)), (outcome, reason_of(&before)));
        }
    }

    #[test]
    fn the_key_is_found_in_pieces_of_any_size() {
        let key = |retry| v1::RequestId { id: "k".into(), retry, first_sent_millis_ago: 0 };
        // Fields of a later release, of each encoding.
        let unknown = [[0xf8, 1, 0x80, 1].as_slice(), &[0xf9, 1], &[26; 8], &[0xfd, 1], &[26; 4]];

        for request_id in [None, Some(key(false)), Some(key(true))] {
            let expected = (true, request_id.is_some(), request_id == Some(key(true)));
            // The document looks like a key.
            let document = [26, 5, 10, 1, b'k', 16, 1].repeat(40).into();
            let insert = v1::InsertDocumentRequest { document, request_id, ..Default::default() };
            let message = [unknown.concat(), insert.encode_to_vec()].concat();
            let length = u32::try_from(message.len()).expect("it is short").to_be_bytes();
            let body = [&[0][..], &length, &message].concat();

            for size in 1..=body.len() {
                let mut scan = KeyScan::new(3);
                body[..body.len() - 1].chunks(size).for_each(|piece| scan.feed(piece));
                assert!(!scan.has_message);
                scan.feed(&body[body.len() - 1..]);
                assert_eq!((scan.has_message, scan.has_key, scan.is_retry), expected);
            }
        }
    }

    #[test]
    fn a_long_key_or_number_is_not_kept() {
        for start in [&[26, 0xff, 0xff, 0x7f][..], &[8]] {
            let mut scan = KeyScan::new(3);
            scan.feed(&[&[0, 0xff, 0xff, 0xff, 0xff], start].concat());
            (0..1_000).for_each(|_| scan.feed(&[0xff; 7]));
            assert!(scan.pending.len() <= KEY_BYTES);
        }
    }
}
