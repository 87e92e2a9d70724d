//! Requests as release 0.1.2 sends and reads them: each option is a request around the request.
//!
//! ```text
//! Owned ─► Stale ─► Transaction(Read or At) ─► Bound ─► the request
//! ```
//! A node reads this form at any level, since released clients send it. A client sends it until it
//! knows that all nodes read envelopes, and again to a node that does not after all.

use bytes::Bytes;
use serde::Serialize;

use crate::codec::frame;
use crate::protocol::{
    Envelope, Framed as _, MasterRequest, ReadFrom, RequestOptions, RequestOwner, ShardRequest,
    TransactionRequest,
};

/// The number of [`ShardRequest::Feed`], with which the payload of a poll begins.
const FEED_VARIANT: u8 = 36;

/// A request that has its options as wrappers in release 0.1.2.
pub(crate) trait Nested: Clone + Serialize {
    /// Wraps the request in its options.
    fn nest(envelope: Envelope<Self>) -> Self;

    /// Turns all wrappers into options. Of two values for one option, the outer one counts.
    fn unnest(envelope: Envelope<Self>) -> Envelope<Self>;
}

impl Nested for MasterRequest {
    fn nest(Envelope { request, options }: Envelope<Self>) -> Self {
        options.owner.into_iter().fold(request, Ownable::with_owner)
    }

    fn unnest(Envelope { request, mut options }: Envelope<Self>) -> Envelope<Self> {
        let (owner, request) = request.split_owner();
        options.owner = options.owner.or(owner);
        Envelope { request, options }
    }
}

impl Nested for ShardRequest {
    fn nest(Envelope { mut request, options }: Envelope<Self>) -> Self {
        let RequestOptions { owner, bindings, max_age, read_from, .. } = options;
        if !bindings.is_empty() {
            request = ShardRequest::Bound { bindings: bindings.into(), request: request.into() };
        }
        request = match read_from {
            None => request,
            Some(ReadFrom::Unchanged(seen)) => {
                TransactionRequest::Read { seen, request: Some(request.into()) }.into()
            }
            Some(ReadFrom::Pinned(handle)) => {
                TransactionRequest::At { handle, request: Some(request.into()) }.into()
            }
        };
        if let Some(max_age) = max_age {
            request = ShardRequest::Stale { max_age, request: request.into() };
        }
        owner.into_iter().fold(request, Ownable::with_owner)
    }

    fn unnest(Envelope { mut request, mut options }: Envelope<Self>) -> Envelope<Self> {
        loop {
            request = match request {
                ShardRequest::Owned { owner, request } => {
                    options.owner.get_or_insert(owner);
                    *request
                }
                ShardRequest::Stale { max_age, request } => {
                    options.max_age.get_or_insert(max_age);
                    *request
                }
                ShardRequest::Bound { bindings, request } => {
                    if options.bindings.is_empty() {
                        options.bindings = *bindings;
                    }
                    *request
                }

                // Without an inner request, a step of a transaction is the request itself.
                ShardRequest::Transaction(step) => match *step {
                    TransactionRequest::Read { seen, request: Some(request) } => {
                        options.read_from.get_or_insert(ReadFrom::Unchanged(seen));
                        *request
                    }
                    TransactionRequest::At { handle, request: Some(request) } => {
                        options.read_from.get_or_insert(ReadFrom::Pinned(handle));
                        *request
                    }
                    step => return Envelope { request: step.into(), options },
                },
                request => return Envelope { request, options },
            };
        }
    }
}

impl<R> Envelope<R> {
    /// Encodes it for a node of release 0.1.2.
    pub(crate) fn to_nested_frame(&self) -> Bytes
    where
        R: Nested,
    {
        if self.options == RequestOptions::default() {
            return frame::encode(&self.request);
        }
        frame::encode(&R::nest(self.clone()))
    }
}

impl Envelope<ShardRequest> {
    /// Encodes it in the form that `received` has. A worker tells a client of 0.1.2 by that form.
    pub fn to_frame_like(&self, received: &[u8]) -> Bytes {
        let is_nested = frame::version_of(received) != Some(frame::ENVELOPE_VERSION);
        if is_nested { self.to_nested_frame() } else { self.to_frame() }
    }
}

/// Encodes the message `body` again for a node of release 0.1.2; `None` if it has that form.
pub(crate) fn to_nested(body: &[u8], is_for_masters: bool) -> Option<Bytes> {
    if frame::version_of(body) != Some(frame::ENVELOPE_VERSION) {
        None
    } else if is_for_masters {
        Some(Envelope::<MasterRequest>::from_frame(body).ok()?.to_nested_frame())
    } else {
        Some(Envelope::<ShardRequest>::from_frame(body).ok()?.to_nested_frame())
    }
}

/// Whether an ordinary frame has a poll of a feed.
pub(in crate::protocol) fn is_feed_poll(body: &[u8]) -> bool {
    frame::unchecked_payload(body).first() == Some(&FEED_VARIANT)
}

/// A request that can be sent with its owner.
pub trait Ownable: Serialize + Sized {
    /// Returns the request together with its owner.
    fn with_owner(self, owner: RequestOwner) -> Self;

    /// Returns the owner, if the request has one, and the request itself.
    fn split_owner(self) -> (Option<RequestOwner>, Self);

    /// Whether the request has a request id. The owner of other requests has no meaning.
    fn has_request_id(&self) -> bool;
}

macro_rules! ownable {
    ($($request:ident),*) => {$(
        impl Ownable for $request {
            fn with_owner(self, owner: RequestOwner) -> Self {
                $request::Owned { owner, request: Box::new(self) }
            }

            fn split_owner(self) -> (Option<RequestOwner>, Self) {
                match self {
                    $request::Owned { owner, request } => (Some(owner), request.split_owner().1),
                    request => (None, request),
                }
            }

            fn has_request_id(&self) -> bool {
                match self {
                    $request::Owned { request, .. } => request.has_request_id(),
                    request => request.can_have_owner(),
                }
            }
        }
    )*};
}

ownable!(MasterRequest, ShardRequest);
