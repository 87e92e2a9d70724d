//! The encoding of whole messages. That of requests is in `envelope`.
//!
//! [`wire::encode`] and [`wire::decode`] are generic, so a crate that calls them compiles the
//! code of every type in a message again. These functions are compiled once, here.

use bytes::Bytes;

use super::{MasterResponse, Reply, ShardResponse};
use crate::codec::frame::FrameError;
use crate::codec::wire;

/// A message between nodes and clients.
pub trait Framed: Sized {
    /// As [`wire::encode`].
    fn to_frame(&self) -> Bytes;

    /// As [`wire::decode`].
    fn from_frame(bytes: &[u8]) -> Result<Self, FrameError>;
}

macro_rules! framed {
    ($($message:ty),*) => {$(
        impl Framed for $message {
            #[inline(never)]
            fn to_frame(&self) -> Bytes {
                wire::encode(self)
            }

            #[inline(never)]
            fn from_frame(bytes: &[u8]) -> Result<Self, FrameError> {
                wire::decode(bytes)
            }
        }
    )*};
}

framed!(Reply<()>, Reply<MasterResponse>, Reply<ShardResponse>);
