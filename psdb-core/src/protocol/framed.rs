//! The encoding of whole messages, for the programs around this crate.
//!
//! [`frame::encode`] and [`frame::decode`] are generic, so a crate that calls them compiles the
//! code of every type in a message again. These functions are compiled once, here.

use bytes::Bytes;

use super::{MasterRequest, MasterResponse, Reply, ShardRequest, ShardResponse};
use crate::codec::frame::{self, FrameError};

/// A message between nodes and clients.
pub trait Framed: Sized {
    /// As [`frame::encode`].
    fn to_frame(&self) -> Bytes;

    /// As [`frame::decode`].
    fn from_frame(bytes: &[u8]) -> Result<Self, FrameError>;
}

macro_rules! framed {
    ($($message:ty),*) => {$(
        impl Framed for $message {
            #[inline(never)]
            fn to_frame(&self) -> Bytes {
                frame::encode(self)
            }

            #[inline(never)]
            fn from_frame(bytes: &[u8]) -> Result<Self, FrameError> {
                frame::decode(bytes)
            }
        }
    )*};
}

framed!(MasterRequest, ShardRequest, Reply<()>, Reply<MasterResponse>, Reply<ShardResponse>);
