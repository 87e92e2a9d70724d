//! Tells the long polls of feeds from other messages, so that they can have limits of their own.
//!
//! Each reader with a filter has a poll at each shard. Thousands of readers would otherwise leave
//! no room for the writes on their connection.

use crate::proto::internal as proto;

/// Where a frame has the number of its variant. Decoding each request twice would cost too much.
const VARIANT_OFFSET: usize = 9;
/// The number of `ShardRequest::Feed`.
const FEED_VARIANT: u8 = 36;

/// Whether a message asks for records of a feed. Do not use this for rights: the sender can encode
/// the same request in other ways.
#[cfg_attr(not(psdb_internals), doc(hidden))]
pub fn is_feed_poll(message: &proto::Message) -> bool {
    message.service() == proto::Service::Shard
        && message.body.get(VARIANT_OFFSET) == Some(&FEED_VARIANT)
}
