//! Lets an index on a field serve the times that its texts mean.
//!
//! ```text
//! datetime.fromisoformat(d["at"]) >= 2024-03-10T12:00Z
//!
//!     "2024-03-09" ────────────► )     a text begins with its local day, at most one day away
//!     "2023-W" ─ )                     weeks and days without dashes follow the days of their year
//! ```
//! So the spans have more than the matches. Each knows the [`Instants`] that are wanted, and
//! [`tightened`] moves the ends of a range to its first and last match, by the keys alone.
//!
//! Any other value raises, so a plan visits it too. The exception is a text that begins with a
//! distant day: it cannot match, whatever follows, and no plan raises for it.
//!
//! Invariant: every text that is read as a wanted time is in the spans.
//!
//! **See also:** `execute::time_order_scan`, which reads such an index in the order of the times.

use std::borrow::Cow;
use std::ops::ControlFlow;

use super::ranges::{IndexRanges, KeyRange};
use super::spans::{Spans, after};
use crate::codec::key::STRING;
use crate::query::Meter;
use crate::query::eval::code::{Code, Element};
use crate::query::eval::datetime::DateTime;
use crate::query::eval::datetime::time::Time;
use crate::query::eval::object::Builtin;
use crate::query::source::{Direction, Entry, QuerySource};
use crate::query::syntax::ast::Comparator;
use crate::types::date_time::{DAY, reader};
use crate::types::{Result, Value};

/// The times from one [`DateTime::moment`] to another, both included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Instants {
    pub(crate) first: i64,
    pub(crate) last: i64,
    /// The spelling that can be compared with the ends; `None` if no single one can.
    pub(crate) spelling: Option<Spelling>,
}

/// What a text has to be for a comparison.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spelling {
    Date,
    Naive,
    WithOffset,
}

impl Instants {
    pub(crate) const ALL: Instants = Instants { first: i64::MIN, last: i64::MAX, spelling: None };

    /// As [`Instants::compared`], with the constant on either side.
    pub(crate) fn wanted_by<'c>(
        left: &'c Code,
        comparator: Comparator,
        right: &'c Code,
    ) -> Option<(&'c Code, Instants)> {
        let mirrored = || Instants::compared(right, comparator.mirrored(), left);
        Instants::compared(left, comparator, right).or_else(mirrored)
    }

    /// For `fromisoformat(text) comparator time`: the text, and the times for which it may be true.
    pub(super) fn compared<'c>(
        read: &'c Code,
        comparator: Comparator,
        time: &Code,
    ) -> Option<(&'c Code, Instants)> {
        let ((text, reads_date), (time, is_date)) = (time_read_by(read)?, constant_time(time)?);
        let spelling = match (reads_date, is_date) {
            (true, true) => Spelling::Date,
            (false, false) if time.has_offset() => Spelling::WithOffset,
            (false, false) => Spelling::Naive,
            // A date and a time cannot be ordered.
            _ => return None,
        };
        let moment = time.moment();
        let (first, last) = match comparator {
            Comparator::Equal => (moment, moment),
            Comparator::Less => (i64::MIN, moment - 1),
            Comparator::LessEqual => (i64::MIN, moment),
            Comparator::Greater => (moment + 1, i64::MAX),
            Comparator::GreaterEqual => (moment, i64::MAX),
            _ => return None,
        };
        Some((text, Instants { first, last, spelling: Some(spelling) }))
    }

    pub(super) fn and(self, other: Instants) -> Instants {
        let spelling = self.spelling.filter(|_| self.spelling == other.spelling);
        Instants { first: self.first.max(other.first), last: self.last.min(other.last), spelling }
    }

    pub(super) fn or(self, other: Instants) -> Instants {
        let spelling = self.spelling.filter(|_| self.spelling == other.spelling);
        Instants { first: self.first.min(other.first), last: self.last.max(other.last), spelling }
    }

    pub(crate) fn contain(self, moment: i64) -> bool {
        (self.first..=self.last).contains(&moment)
    }

    /// The values that a comparison with these times has to look at: it may be true, or raise.
    pub(crate) fn visited(self) -> Spans {
        let others = Spans::texts_without_year().of_times(self);
        self.spans().or_raising(others.union(Spans::other_kinds(&Value::from(""))))
    }

    /// Whether a text is not among the [visited](Instants::visited) values.
    pub(crate) fn rule_out(self, text: &str) -> bool {
        self.visited().certain_of(&text.into()).is_none()
    }

    /// Whether the comparison is false for a key, and does not raise.
    pub(crate) fn exclude(self, key: &Keyed) -> bool {
        let Keyed::Time { time, is_date } = key else { return false };
        let fits = match self.spelling {
            Some(Spelling::Date) => *is_date,
            Some(Spelling::Naive) => !time.has_offset(),
            Some(Spelling::WithOffset) => time.has_offset(),
            None => false,
        };
        fits && !self.contain(time.moment())
    }

    /// The texts that may mean one of these times.
    pub(crate) fn spans(self) -> Spans {
        let day = |moment: i64, later: i64| {
            let day = DateTime::at_day((moment.div_euclid(DAY) + later).clamp(0, 4_000_000));
            Some(day).filter(|day| day.out_of_range().is_none())
        };
        let (first, last) = (day(self.first, -1), day(self.last, 1));
        let text = |day: &DateTime| format!("{:04}-{:02}-{:02}", day.year, day.month, day.day);
        let [low, high] = [(&first, "0"), (&last, "9")]
            .map(|(day, open)| day.as_ref().map_or_else(|| open.to_owned(), text));

        let near = first.iter().flat_map(|day| [day.year - 1, day.year]);
        let near = near.chain(last.iter().flat_map(|day| [day.year, day.year + 1]));
        let others =
            near.map(|year| Spans::prefixes(&format!("{year:04}-W"), &format!("{year:04}W")));
        Spans::union_of(others.chain([Spans::prefixes(&low, &high)])).of_times(self)
    }
}

/// The argument of `datetime.fromisoformat` or `date.fromisoformat`, and whether it is the latter.
pub(crate) fn time_read_by(code: &Code) -> Option<(&Code, bool)> {
    let Code::Call(call) = code else { return None };
    let [Element { spread: false, code: text }] = &*call.arguments.by_position else { return None };
    let is_date = match call.function {
        Code::Builtin(Builtin::FromIsoFormat) => false,
        Code::Builtin(Builtin::DateFromIsoFormat) => true,
        _ => return None,
    };
    call.arguments.by_name.is_empty().then_some((text, is_date))
}

/// A constant time or date, and whether it is a date.
pub(crate) fn constant_time(code: &Code) -> Option<(DateTime, bool)> {
    match code {
        Code::Time(time) => match &**time {
            Time::DateTime(time) => Some((time.clone(), false)),
            Time::Date(day) => Some((day.clone(), true)),
            Time::Delta(_) | Time::Zone(_) | Time::NamedZone(_) | Time::Relative(_) => None,
        },
        _ => Some((valid(DateTime::parse(code.time_text()?))?, false)),
    }
}

/// The time, unless a part of it is out of range.
pub(crate) fn valid(time: Option<DateTime>) -> Option<DateTime> {
    time.filter(|time| time.out_of_range().is_none())
}

/// What the key that begins at `start` of an entry says about its time.
pub(crate) enum Keyed {
    Time {
        time: DateTime,
        is_date: bool,
    },
    /// It is a text that was cut, or that only `date.fromisoformat` reads.
    Unsure,
    NoTime,
}

impl Keyed {
    pub(crate) fn of(entry: &[u8], start: usize) -> Keyed {
        let Some((&STRING, rest)) = entry.get(start..).and_then(<[u8]>::split_first) else {
            return Keyed::NoTime;
        };
        let Some(end) = rest.windows(2).position(|pair| pair == [0, 0]) else {
            return Keyed::Unsure;
        };
        // A zero byte is followed by 0xff, which no text has.
        let text = match std::str::from_utf8(&rest[..end]) {
            Ok(text) => Cow::Borrowed(text),
            Err(_) => String::from_utf8_lossy(&rest[..end]).replace("\0\u{fffd}", "\0").into(),
        };
        let text = &*text;
        match valid(DateTime::parse(text)) {
            Some(time) => Keyed::Time { time, is_date: reader::read_date(text).is_some() },
            None if reader::read_date(text).is_some() => Keyed::Unsure,
            None => Keyed::NoTime,
        }
    }
}

/// The same ranges without the entries at their ends whose times are not wanted.
pub(super) fn tightened<S: QuerySource>(
    source: &S,
    ranges: &IndexRanges,
    meter: &Meter,
) -> Result<IndexRanges> {
    let mut tight = Vec::with_capacity(ranges.ranges.len());
    for range in &ranges.ranges {
        let Some((start, wanted)) = range.times else {
            tight.push(range.clone());
            continue;
        };
        let first_match = |direction| {
            let mut found = None;
            let mut look = |entry: Entry<'_>| {
                meter.entry()?;
                if !wanted.exclude(&Keyed::of(entry.key, start)) {
                    found = Some(entry.key.to_vec());
                }
                Ok(if found.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
            };
            source.visit_entries(&ranges.name, range.bounds(), direction, &mut look).map(|()| found)
        };
        if let Some(low) = first_match(Direction::Ascending)?
            && let Some(last) = first_match(Direction::Descending)?
        {
            tight.push(KeyRange {
                low,
                high: after(last).min(range.high.clone()),
                ..range.clone()
            });
        }
    }
    Ok(ranges.with_ranges(tight))
}
