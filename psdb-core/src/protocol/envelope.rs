//! The envelope of a request: its options, which a later release can extend.
//!
//! bincode cannot add a field to a message. So the frame of an envelope says which options follow,
//! with one bit for each:
//!
//! ```text
//! | bits u64 | request | the value of each option whose bit is set, lowest bit first |
//! ```
//! A node refuses a request with an unknown bit among the lower 32. It ignores an unknown higher
//! bit and its value, so those are for hints. A new option takes the next free bit of its half. A
//! request without options is sent by itself, in an ordinary frame.
//!
//! Invariant: no request has another request inside, except lookups. So permissions are checked on
//! the request in the envelope.

use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::ser::{SerializeTuple as _, Serializer};
use serde::{Deserialize, Serialize};

use super::{Framed, MasterRequest, RequestOwner, Seen, ShardRequest, TransactionRequest};
use crate::codec::frame::{self, ENVELOPE_VERSION, FrameError};
use crate::query::Bindings;

const OWNER: u64 = 1;
const BINDINGS: u64 = 1 << 1;
const MAX_AGE: u64 = 1 << 2;
const READ_FROM: u64 = 1 << 3;
const FEED_SNAPSHOT: u64 = 1 << 32;
/// The bits that a node has to know and this release does not.
const UNKNOWN: u64 = u32::MAX as u64 & !(OWNER | BINDINGS | MAX_AGE | READ_FROM);

/// The number of the variant [`ShardRequest::Feed`].
const FEED_VARIANT: u8 = 28;

/// A request with its options.
#[derive(Clone, Debug, PartialEq)]
pub struct Envelope<R> {
    /// What to do.
    pub request: R,
    /// How to do it.
    pub options: RequestOptions,
}

/// A request to a shard with its options.
pub type ShardEnvelope = Envelope<ShardRequest>;

/// The options of a request.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct RequestOptions {
    /// Who sends a write.
    pub owner: Option<RequestOwner>,
    /// The values of the parameters of a query.
    pub(crate) bindings: Bindings,
    /// Makes a read stale: any replica may answer whose state is at most this old.
    pub max_age: Option<Duration>,
    /// The state that a transaction or a snapshot reads.
    pub(crate) read_from: Option<ReadFrom>,
    /// A hint that a query is the snapshot of a feed. Its pages are small, and unless it is strict,
    /// it skips the documents on which its filter exceeds a limit.
    pub(crate) is_feed_snapshot: bool,
    /// Whether no other message of this write was sent, or will be after a refusal. It is not
    /// encoded, because a network may deliver a message twice.
    pub(crate) is_only_message: bool,
}

/// The state of a shard for a read.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum ReadFrom {
    /// The present one, if these earlier reads are unchanged in it.
    Unchanged(Seen),
    /// The one that [`TransactionRequest::Pin`] has kept under this handle.
    Pinned(u64),
}

impl ReadFrom {
    /// The request that only finds the state: it checks the earlier reads, or renews the pin.
    pub(crate) fn alone(self) -> ShardEnvelope {
        match self {
            ReadFrom::Unchanged(seen) => TransactionRequest::Read { seen }.into(),
            ReadFrom::Pinned(handle) => TransactionRequest::At { handle }.into(),
        }
    }
}

impl<R> From<R> for Envelope<R> {
    fn from(request: R) -> Envelope<R> {
        Envelope { request, options: RequestOptions::default() }
    }
}

impl From<TransactionRequest> for ShardEnvelope {
    fn from(request: TransactionRequest) -> ShardEnvelope {
        ShardRequest::from(request).into()
    }
}

impl<R> Envelope<R> {
    /// The same write with this owner.
    pub fn owned_by(mut self, owner: Option<RequestOwner>) -> Envelope<R> {
        self.options.owner = owner;
        self
    }
}

impl ShardEnvelope {
    /// The same read from this state.
    pub(crate) fn reading(mut self, from: ReadFrom) -> ShardEnvelope {
        self.options.read_from = Some(from);
        self
    }
}

/// Whether a message to a shard asks for records of a feed. Only its first bytes are read. Do not
/// use this for permissions: the sender can encode the same request in other ways.
pub fn is_feed_poll(body: &[u8]) -> bool {
    kind_of_request(body) == Some(FEED_VARIANT)
}

/// A number that all messages to a shard with the same variant of request have. Like
/// [`is_feed_poll`], it is only a hint.
pub fn kind_of_request(body: &[u8]) -> Option<u8> {
    let payload = frame::unchecked_payload(body);
    if frame::version_of(body) != Some(ENVELOPE_VERSION) {
        return payload.first().copied();
    }
    frame::read_bare::<(u64, u8)>(payload).map(|((_bits, variant), _)| variant)
}

/// The payload of the frame of an envelope: its bits, its request and its options.
struct Payload<'a, R>(u64, &'a Envelope<R>);

impl<R: Serialize> Serialize for Payload<'_, R> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Payload(bits, Envelope { request, options }) = self;
        // bincode writes no length for a tuple.
        let mut values = serializer.serialize_tuple(0)?;
        values.serialize_element(bits)?;
        values.serialize_element(request)?;
        options.owner.iter().try_for_each(|owner| values.serialize_element(owner))?;
        if bits & BINDINGS != 0 {
            values.serialize_element(&options.bindings)?;
        }
        options.max_age.iter().try_for_each(|age| values.serialize_element(age))?;
        options.read_from.iter().try_for_each(|from| values.serialize_element(from))?;
        values.end()
    }
}

/// Encodes an envelope whose request takes about `size_bytes`.
fn encode<R: Serialize>(envelope: &Envelope<R>, size_bytes: usize) -> Bytes {
    let RequestOptions {
        owner,
        bindings,
        max_age,
        read_from,
        is_feed_snapshot,
        is_only_message: _,
    } = &envelope.options;
    let present = [
        (OWNER, owner.is_some()),
        (BINDINGS, !bindings.is_empty()),
        (MAX_AGE, max_age.is_some()),
        (READ_FROM, read_from.is_some()),
        (FEED_SNAPSHOT, *is_feed_snapshot),
    ];
    match present.iter().filter(|(_, is_set)| *is_set).fold(0, |bits, (bit, _)| bits | bit) {
        0 => frame::encode_sized(frame::VERSION, &envelope.request, size_bytes),
        bits => {
            let size_bytes = size_bytes + bindings.size_bytes();
            frame::encode_sized(ENVELOPE_VERSION, &Payload(bits, envelope), size_bytes)
        }
    }
}

fn decode<R: DeserializeOwned>(bytes: &[u8]) -> Result<Envelope<R>, FrameError> {
    if frame::version_of(bytes) != Some(ENVELOPE_VERSION) {
        return Ok(frame::decode::<R>(bytes)?.into());
    }

    let rest = &mut frame::payload_of(ENVELOPE_VERSION, bytes)?;
    let bits: u64 = take(rest)?;
    if bits & UNKNOWN != 0 {
        return Err(FrameError::Payload("it has an option of a later release".into()));
    }
    let has = |bit| bits & bit != 0;
    let request = take(rest)?;
    let options = RequestOptions {
        owner: has(OWNER).then(|| take(rest)).transpose()?,
        bindings: has(BINDINGS).then(|| take(rest)).transpose()?.unwrap_or_default(),
        max_age: has(MAX_AGE).then(|| take(rest)).transpose()?,
        read_from: has(READ_FROM).then(|| take(rest)).transpose()?,
        is_feed_snapshot: has(FEED_SNAPSHOT),
        is_only_message: false,
    };
    Ok(Envelope { request, options })
}

/// Reads the next value of a payload.
fn take<T: DeserializeOwned>(rest: &mut &[u8]) -> Result<T, FrameError> {
    let unreadable = || FrameError::Payload("its request or an option is not known".into());
    let (value, after) = frame::read_bare(rest).ok_or_else(unreadable)?;
    *rest = after;
    Ok(value)
}

impl Framed for ShardEnvelope {
    #[inline(never)]
    fn to_frame(&self) -> Bytes {
        encode(self, self.request.size_bytes())
    }

    #[inline(never)]
    fn from_frame(bytes: &[u8]) -> Result<Self, FrameError> {
        decode(bytes)
    }
}

impl Framed for Envelope<MasterRequest> {
    #[inline(never)]
    fn to_frame(&self) -> Bytes {
        encode(self, 0)
    }

    #[inline(never)]
    fn from_frame(bytes: &[u8]) -> Result<Self, FrameError> {
        decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that each set of options survives its frame, and what happens to unknown options.

    use super::*;
    use crate::protocol::shard_calls::{Count, ShardCall as _};
    use crate::protocol::{FeedRequest, Stamp, Wanted};
    use crate::query::{Arguments, Programs, Purpose, lambda};
    use crate::types::{DatabaseId, LogIndex, Timestamp};

    fn count() -> ShardEnvelope {
        let mut arguments = Arguments::default();
        let filter = lambda("lambda d: d['n'] == n").bind("n", &7);
        let mut text = arguments.take(Purpose::Filter, filter);
        let texts = [Some(&mut text), None, None];
        let bindings = arguments.check(&Programs::default(), texts, Timestamp(0)).unwrap();
        let (database, filter) = (DatabaseId(1), Some(text));
        Count { database, handle: 2, filter, deny_full_scan: false }.bound(&bindings).into()
    }

    #[test]
    fn all_options_survive_their_frame() {
        let seen = Seen { since: LogIndex(3), reads: Vec::new() };
        for read_from in [None, Some(ReadFrom::Pinned(4)), Some(ReadFrom::Unchanged(seen))] {
            for chosen in 0..8 {
                let Envelope { request, options: RequestOptions { bindings, .. } } = count();
                let options = RequestOptions {
                    owner: (chosen & 1 != 0).then(RequestOwner::default),
                    bindings: if chosen & 2 == 0 { Bindings::default() } else { bindings },
                    max_age: (chosen & 4 != 0).then_some(Duration::from_secs(5)),
                    read_from: read_from.clone(),
                    ..RequestOptions::default()
                };
                let envelope = Envelope { request, options };
                let frame = envelope.to_frame();
                assert_eq!(ShardEnvelope::from_frame(&frame), Ok(envelope));
                assert!(!is_feed_poll(&frame));
            }
        }
    }

    #[test]
    fn the_kind_of_a_request_does_not_depend_on_its_options() {
        let kind = |envelope: ShardEnvelope| kind_of_request(&envelope.to_frame()).unwrap();
        assert_eq!(kind(count()), kind(count().request.into()));
        assert_eq!(kind(count()), kind(count().reading(ReadFrom::Pinned(4))));
        assert_ne!(kind(count()), kind(ShardRequest::ReadIndex.into()));
    }

    #[test]
    fn a_hint_survives_its_frame() {
        let mut envelope = count();
        envelope.options.is_feed_snapshot = true;
        assert_eq!(ShardEnvelope::from_frame(&envelope.to_frame()), Ok(envelope));
    }

    #[test]
    fn only_an_unknown_hint_is_ignored() {
        let (request, age) = (ShardRequest::ReadIndex, Duration::from_secs(5));
        let with = |bit: u64| {
            let payload = (MAX_AGE | bit, &request, age, "the value of a later option");
            ShardEnvelope::from_frame(&frame::encode_as(ENVELOPE_VERSION, &payload))
        };
        assert_eq!(with(1 << 34).map(|it| it.options.max_age), Ok(Some(age)));
        assert!(matches!(with(1 << 5), Err(FrameError::Payload(_))));
        assert!(matches!(with(1 << 31), Err(FrameError::Payload(_))));
    }

    #[test]
    fn a_poll_of_a_feed_is_known_with_and_without_options() {
        let (stamp, wait) = (Stamp::default(), Duration::ZERO);
        let poll =
            FeedRequest { database: DatabaseId(1), feed: 0, stamp, wanted: Wanted::All, wait };
        let poll = ShardEnvelope::from(ShardRequest::Feed(poll.into()));
        assert!(is_feed_poll(&poll.to_frame()));
        assert!(is_feed_poll(&poll.owned_by(Some(RequestOwner::default())).to_frame()));
    }
}
