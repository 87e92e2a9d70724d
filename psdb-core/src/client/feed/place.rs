//! Places in a feed, and which changes come after them.
//!
//! An event has only the millisecond of its change. So a time orders the changes of all other
//! milliseconds. For those of its own, it matters what kind of time it is:
//!
//! | the time | as the beginning of an undo | as its end, and for a copy |
//! |---|---|---|
//! | a whole millisecond, as events have it | they are included | they are included |
//! | a reading of a clock | not known | not known |
//! | a finer time at the start of a millisecond | they are included | not known |
//! | an age, which counts from the end of the present millisecond | left out | included |
//!
//! The third kind is an event's time with more digits, or a reading of a clock. As a beginning,
//! both mean the same.
//!
//! Invariant: a change whose side is not known is never reversed, and never left out silently.

use std::hash::{Hash, Hasher};
use std::time::Duration;
// tidy-allow(environment): it is only the type of an argument
use std::time::SystemTime;

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};

use super::Event;
use super::net::Certainty;
use super::source::{FeedSource, Span, States};
use super::token::Token;
use crate::protocol::{Stamp, Wanted};
use crate::types::{Error, Result, ShardId, Timestamp};

/// A token or a time, which says where an undo begins or ends, or what a copy has.
///
/// | made from | the changes in the same millisecond |
/// |---|---|
/// | [`FeedPlace::token`] | are divided exactly |
/// | a [`Timestamp`], such as [`Event::time`] | are all included |
/// | a [`SystemTime`] | may be earlier or later. An undo reports them as conflicts, and a copy is refused |
///
/// So do not cut the reading of a clock to a `Timestamp`. To mark the place before a risky step,
/// take [`Database::feed_token`](crate::Database::feed_token).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedPlace(Place);

/// Each time is the millisecond that the place is in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Place {
    Whole(Timestamp),
    During(Timestamp),
    StartOf(Timestamp),
    Ago(Timestamp, Duration),
    Token(String),
}

/// A place as the beginning or the end of some changes. Plans of undos have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cut {
    /// Before the changes of this millisecond.
    Before(Timestamp),
    /// Somewhere among the changes of this millisecond.
    During(Timestamp),
    Token(Token),
}

impl FeedPlace {
    /// The place of a token of this database, from any reader or from
    /// [`Database::feed_token`](crate::Database::feed_token).
    pub fn token(token: impl Into<String>) -> FeedPlace {
        FeedPlace(Place::Token(token.into()))
    }

    /// Some moment in this millisecond.
    pub fn during(millisecond: Timestamp) -> FeedPlace {
        FeedPlace(Place::During(millisecond))
    }

    /// A time that has more digits than milliseconds, all of which are 0.
    pub fn start_of(millisecond: Timestamp) -> FeedPlace {
        FeedPlace(Place::StartOf(millisecond))
    }

    /// The time that was `age` before `now`.
    pub fn ago(age: Duration, now: Timestamp) -> FeedPlace {
        FeedPlace(Place::Ago(Timestamp(now.0.saturating_sub(millis(age))), age))
    }

    /// The millisecond that a time is in; `None` for a token.
    pub fn millisecond(&self) -> Option<Timestamp> {
        match self.0 {
            Place::Whole(time)
            | Place::During(time)
            | Place::StartOf(time)
            | Place::Ago(time, _) => Some(time),
            Place::Token(_) => None,
        }
    }

    pub(super) fn into_place(self) -> Place {
        self.0
    }

    /// The cut for the changes from this place on.
    pub(super) fn as_beginning(&self) -> Result<Cut> {
        match self.0 {
            Place::Whole(time) | Place::StartOf(time) => Ok(Cut::Before(time)),
            _ => self.as_end(),
        }
    }

    /// The cut for the changes up to this place.
    pub(super) fn as_end(&self) -> Result<Cut> {
        Ok(match &self.0 {
            Place::Whole(time) | Place::Ago(time, _) => Cut::after(*time),
            Place::During(time) | Place::StartOf(time) => Cut::During(*time),
            Place::Token(text) => Cut::Token(Token::from_text(text)?),
        })
    }

    /// The cut of a copy, and the records after it. Refuses a time that does not order them all.
    pub(super) async fn for_copy(
        &self,
        source: &FeedSource,
        states: &States,
    ) -> Result<(Cut, Vec<Span>)> {
        let cut = self.as_end()?;
        let spans = cut.spans(source, states).await?;
        let Cut::During(time) = cut else { return Ok((cut, spans)) };

        // Records are not sorted by time, so any of them can be of this millisecond.
        for mut span in spans.iter().copied() {
            while let Some(events) = span.next(source).await? {
                if events.iter().any(|event| event.time == time) {
                    return Err(unknown_order(time));
                }
            }
        }
        Ok((cut, spans))
    }
}

impl From<Timestamp> for FeedPlace {
    fn from(millisecond: Timestamp) -> FeedPlace {
        FeedPlace(Place::Whole(millisecond))
    }
}

// tidy-allow(environment): it is only the type of an argument
impl From<SystemTime> for FeedPlace {
    // tidy-allow(environment): it is only the type of an argument
    fn from(reading: SystemTime) -> FeedPlace {
        // A coarse or simulated clock stays at a whole millisecond while writes happen.
        let since_1970 = reading.duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        FeedPlace::during(Timestamp(millis(since_1970)))
    }
}

/// It hashes what the caller has said. So a retry with the same age has the same hash.
impl Hash for FeedPlace {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let (kind, number, text) = match &self.0 {
            Place::Whole(time) => (0, time.0, ""),
            Place::During(time) => (1, time.0, ""),
            Place::StartOf(time) => (2, time.0, ""),
            Place::Ago(_, age) => (3, millis(*age), ""),
            Place::Token(text) => (4, text.len() as u64, text.as_str()),
        };
        state.write(&[kind]);
        state.write(&number.to_le_bytes());
        state.write(text.as_bytes());
    }
}

impl Cut {
    /// After the changes of this millisecond.
    pub(super) fn after(time: Timestamp) -> Cut {
        Cut::Before(Timestamp(time.0.saturating_add(1)))
    }

    /// Whether an event of a shard comes after the cut.
    pub(super) fn precedes(&self, states: &States, shard: ShardId, event: &Event) -> Certainty {
        match self {
            Cut::During(time) if event.time == *time => Certainty::Unknown,
            Cut::Before(time) | Cut::During(time) => (event.time >= *time).into(),
            Cut::Token(token) => {
                let record = states.keys().position(|known| *known == shard).zip(event.change);
                record.is_some_and(|(n, it)| token.precedes(n, it.stamp, event.time)).into()
            }
        }
    }

    /// Refuses a token that is no place in this feed.
    pub(super) async fn check(&self, source: &FeedSource, states: &States) -> Result<()> {
        let Cut::Token(token) = self else { return Ok(()) };
        token.check_name(source.database.name())?;
        if source.end_of(states).feed != token.feed || states.len() != token.stamps.len() {
            return Err(source.other_feed(token));
        }

        // Each shard checks that it has exactly this record.
        let ask = |(shard, stamp): (&ShardId, &Stamp)| {
            source.page(*shard, *stamp, Wanted::Skip(Timestamp(0)))
        };
        let pages: Vec<_> = states.keys().zip(&token.stamps).map(ask).collect();
        try_join_all(pages).await.map(drop)
    }

    /// The records that may come after the cut, unless they have a clearing.
    pub(super) async fn spans(&self, source: &FeedSource, states: &States) -> Result<Vec<Span>> {
        let token = match self {
            Cut::Before(time) | Cut::During(time) => {
                return Span::all_since(source, states, *time).await;
            }
            Cut::Token(token) => token,
        };
        self.check(source, states).await?;

        let mut spans = Vec::with_capacity(states.len());
        for (n, (shard, state)) in states.iter().enumerate() {
            if token.precedes(n, state.cleared.stamp, state.cleared.time) {
                return Err(Error::AcrossClear { time: state.cleared.time });
            }
            spans.push(Span { shard: *shard, after: token.stamps[n], last: state.last() });
        }
        Ok(spans)
    }
}

fn unknown_order(time: Timestamp) -> Error {
    let before = Timestamp(time.0.saturating_sub(1));
    let reason = format!(
        "the database has changed in the millisecond of this time, and the order is not known; \
         give a token of the feed, or a time with exactly these digits: '{time}' includes all \
         changes of that millisecond, and '{before}' none"
    );
    Error::InvalidRequest { reason }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
