//! Tokens: places in a feed, as text.
//!
//! A token has the last record that its reader has passed on each shard. Its checksum finds
//! changes, and needs no secret: a token grants nothing, and each shard checks that it has the
//! record. So a token from before a restore is recognized also in a new cluster.

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::codec::{PageKey, digest};
use crate::protocol::Stamp;
use crate::types::{Error, Result, Timestamp};

/// The key of the checksum. Another layout of tokens gets another key.
const TOKEN: [u8; 16] = *b"psdb feed token1";
/// The same for a token that is followed by the value of `now`.
const TOKEN_WITH_NOW: [u8; 16] = *b"psdb feed token2";
/// The longest text.
const TEXT_BYTES: usize = 256 << 10;
/// The first letter. Without it a text could begin with `-`, like an option.
const PREFIX: char = 'f';

/// A place in a feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Token {
    /// The hash of the name of the database.
    pub(super) name: u32,
    pub(super) feed: u64,
    /// For a reader that has begun at a time: that time, and the last count of each shard when it
    /// began. Records are not sorted by time, so up to there it has to leave out earlier ones.
    pub(super) since: Option<(Timestamp, Vec<u64>)>,
    /// In the order of the database's shards.
    pub(super) stamps: Vec<Stamp>,
    /// The value of `now` in the filter of a reader that has a snapshot. With another value, the
    /// reader would miss the changes of documents that match only the first.
    #[serde(skip)]
    pub(super) now: Option<Timestamp>,
}

impl Token {
    pub(super) fn new(database: &str, feed: u64, stamps: Vec<Stamp>) -> Token {
        Token { name: hash(database), feed, since: None, stamps, now: None }
    }

    /// Whether a record of the n-th shard is from before the time at which the reader has begun.
    pub(super) fn is_early(&self, n: usize, stamp: Stamp, time: Timestamp) -> bool {
        self.since
            .as_ref()
            .is_some_and(|(since, ends)| time < *since && Some(&stamp.count) <= ends.get(n))
    }

    /// Whether a record of the n-th shard comes after this place.
    pub(super) fn precedes(&self, n: usize, stamp: Stamp, time: Timestamp) -> bool {
        self.stamps.get(n).is_some_and(|last| *last < stamp) && !self.is_early(n, stamp, time)
    }

    /// Whether it is before another token of its feed on some shard, and after it on none.
    pub(super) fn is_behind(&self, other: &Token) -> bool {
        self.since.is_none()
            && self.stamps != other.stamps
            && self.stamps.iter().zip(&other.stamps).all(|(own, other)| own <= other)
    }

    pub(super) fn to_text(&self) -> String {
        match self.now {
            None => seal(TOKEN, self),
            Some(now) => seal(TOKEN_WITH_NOW, &(self, now)),
        }
    }

    pub(super) fn from_text(text: &str) -> Result<Token> {
        let with_now = || {
            let (token, now) = open(TOKEN_WITH_NOW, text)?;
            Some(Token { now: Some(now), ..token })
        };
        open(TOKEN, text).or_else(with_now).ok_or_else(|| Error::InvalidFeedToken {
            reason: "no feed has returned it, or it was changed; without the right one, watch \
                     again with a snapshot"
                .into(),
        })
    }

    /// Refuses the token of another database.
    pub(super) fn check_name(&self, database: &str) -> Result<()> {
        if self.name == hash(database) {
            return Ok(());
        }
        let reason = format!("it belongs to another database than '{database}'");
        Err(Error::InvalidFeedToken { reason })
    }
}

fn hash(name: &str) -> u32 {
    digest::hash(name.as_bytes()) as u32
}

/// A value as text, with a checksum under `key`.
pub(super) fn seal(key: [u8; 16], value: &impl Serialize) -> String {
    let bytes = bincode::serde::encode_to_vec(value, bincode::config::standard());
    let mut text = PageKey::new(key).seal(&bytes.expect("numbers and texts can be encoded"));
    text.insert(0, PREFIX);
    text
}

/// The value of a text that [`seal`] has returned with this key.
pub(super) fn open<T: DeserializeOwned>(key: [u8; 16], text: &str) -> Option<T> {
    let text = text.trim().strip_prefix(PREFIX).filter(|text| text.len() <= TEXT_BYTES)?;
    let config = bincode::config::standard().with_limit::<TEXT_BYTES>();
    let decoded = bincode::serde::decode_from_slice(&PageKey::new(key).open(text)?, config);
    decoded.ok().map(|(value, _)| value)
}
