//! Points in time, read from ISO 8601 text with `datetime.fromisoformat`.
//!
//! As in Python, a time with an offset and a time without are never equal and have no order. But
//! sorting documents needs an order of all values, and results travel as JSON, which has no times.
//! So [`DateTime::key`] converts a time to a text that sorts as the times do.
//!
//! - `reader`: reads the text. `calendar`: converts days to numbers and back.
//!
//! **Not supported:** arithmetic, the present time, names of time zones.

mod calendar;
mod reader;

use std::cmp::Ordering;
use std::fmt::Write as _;

// In microseconds.
const SECOND: i64 = 1_000_000;
const HOUR: i64 = 3_600 * SECOND;
const DAY: i64 = 24 * HOUR;

/// A point in time on a calendar, with or without an offset from UTC.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DateTime {
    year: i64,
    month: i64,
    day: i64,
    hour: i64,
    minute: i64,
    second: i64,
    microsecond: i64,
    /// Microseconds east of UTC.
    offset: Option<i64>,
}

impl DateTime {
    /// Reads a text as CPython 3.11 does. Returns `None` if it is not a time. The parts of the time
    /// may be out of range; check them with [`DateTime::out_of_range`].
    pub(crate) fn parse(text: &str) -> Option<DateTime> {
        reader::read(text)
    }

    /// The error of CPython for the first part that is out of range, or `None` if all are valid.
    pub(crate) fn out_of_range(&self) -> Option<String> {
        let wrong = match self {
            _ if self.offset.is_some_and(|east| east.abs() >= DAY) => {
                return Some(format!(
                    "offset must be a timedelta strictly between -timedelta(hours=24) and \
                     timedelta(hours=24), not {}.",
                    delta(self.offset.unwrap_or(0))
                ));
            }
            _ if !(1..=9_999).contains(&self.year) => {
                return Some(format!("year {} is out of range", self.year));
            }
            _ if !(1..=12).contains(&self.month) => "month must be in 1..12",
            _ if self.day < 1 || self.day > calendar::days_in(self.year, self.month) => {
                "day is out of range for month"
            }
            _ if self.hour > 23 => "hour must be in 0..23",
            _ if self.minute > 59 => "minute must be in 0..59",
            _ if self.second > 59 => "second must be in 0..59",
            _ => return None,
        };
        Some(wrong.to_owned())
    }

    pub(crate) fn has_offset(&self) -> bool {
        self.offset.is_some()
    }

    /// Microseconds since 1 March of the year 0, in UTC if there is an offset.
    fn moment(&self) -> i64 {
        let day = calendar::number([self.year, self.month, self.day]);
        let seconds = 3_600 * self.hour + 60 * self.minute + self.second;
        DAY * day + SECOND * seconds + self.microsecond - self.offset.unwrap_or(0)
    }

    /// The milliseconds since 1970, rounded up; 0 for an earlier time. No offset means UTC.
    pub(crate) fn millis_since_1970(&self) -> u64 {
        let microseconds = self.moment() - DAY * calendar::number([1_970, 1, 1]);
        u64::try_from(microseconds).unwrap_or(0).div_ceil(1_000)
    }

    /// The order in time. `None` if only one of the two has an offset.
    pub(crate) fn compare(&self, other: &DateTime) -> Option<Ordering> {
        (self.has_offset() == other.has_offset()).then(|| self.moment().cmp(&other.moment()))
    }

    /// A value for hashing, which is the same for equal times.
    pub(crate) fn hash_key(&self) -> (bool, i64) {
        (self.has_offset(), self.moment())
    }

    /// A text by which times are sorted. Two keys are equal only if the times are equal, and keys
    /// sort as the times do. Times without an offset are sorted as if they were in UTC.
    pub(crate) fn key(&self) -> String {
        let moment = self.moment();

        // In UTC the time may be in the year 10000, and years with five digits do not sort as text.
        // Such a time counts as the last day of 9999, with more than 24 hours.
        let last = calendar::number([9_999, 12, 31]);
        let number = moment.div_euclid(DAY).min(last);
        let [year, month, day] = calendar::day(number);
        let rest = moment - DAY * number;
        let hour = rest / HOUR;
        let minute = rest / (60 * SECOND) % 60;
        let second = rest / SECOND % 60;
        let microsecond = rest % SECOND;
        let offset = self.offset.map(|_| 0);
        let utc = DateTime { year, month, day, hour, minute, second, microsecond, offset };

        // The zero byte distinguishes the key from a string with the same text.
        utc.isoformat() + "\0"
    }

    /// The ISO 8601 text.
    pub(crate) fn isoformat(&self) -> String {
        let mut text = format!(
            "{:04}-{:02}-{:02}T{:02}:{:02}:{:02}",
            self.year, self.month, self.day, self.hour, self.minute, self.second
        );
        if self.microsecond != 0 {
            let _ = write!(text, ".{:06}", self.microsecond);
        }
        if let Some(offset) = self.offset {
            let sign = if offset < 0 { '-' } else { '+' };
            let east = offset.abs();
            let _ = write!(text, "{sign}{:02}:{:02}", east / HOUR, east / (60 * SECOND) % 60);
            if east % (60 * SECOND) != 0 {
                let _ = write!(text, ":{:02}", east / SECOND % 60);
            }
            if east % SECOND != 0 {
                let _ = write!(text, ".{:06}", east % SECOND);
            }
        }
        text
    }

    /// Python's `repr`, which is a call of the constructor.
    pub(crate) fn repr(&self) -> String {
        let DateTime { year, month, day, hour, minute, .. } = self;
        let mut text = format!("datetime.datetime({year}, {month}, {day}, {hour}, {minute}");
        if self.second != 0 || self.microsecond != 0 {
            let _ = write!(text, ", {}", self.second);
        }
        if self.microsecond != 0 {
            let _ = write!(text, ", {}", self.microsecond);
        }
        match self.offset {
            None => {}
            Some(0) => text.push_str(", tzinfo=datetime.timezone.utc"),
            Some(east) => {
                let _ = write!(text, ", tzinfo=datetime.timezone({})", delta(east));
            }
        }
        text + ")"
    }

    /// The part with this name, such as `year`.
    pub(crate) fn part(&self, name: &str) -> Option<i64> {
        Some(match name {
            "year" => self.year,
            "month" => self.month,
            "day" => self.day,
            "hour" => self.hour,
            "minute" => self.minute,
            "second" => self.second,
            "microsecond" => self.microsecond,
            _ => return None,
        })
    }
}

/// Python's `repr` of a `timedelta`.
fn delta(microseconds: i64) -> String {
    let rest = microseconds.rem_euclid(DAY);
    let parts = [
        ("days", microseconds.div_euclid(DAY)),
        ("seconds", rest / SECOND),
        ("microseconds", rest % SECOND),
    ];
    let shown: Vec<String> =
        parts.iter().filter(|(_, n)| *n != 0).map(|(name, n)| format!("{name}={n}")).collect();
    let shown = if shown.is_empty() { "0".to_owned() } else { shown.join(", ") };
    format!("datetime.timedelta({shown})")
}

#[cfg(test)]
mod tests {
    //! Proves that keys sort as the times do, with and without offsets.

    use proptest::prelude::*;

    use super::DateTime;

    fn read(text: &str) -> DateTime {
        let time = DateTime::parse(text).unwrap_or_else(|| panic!("{text} is a time"));
        assert_eq!(time.out_of_range(), None, "{text}");
        time
    }

    #[test]
    fn the_first_and_the_last_moments_keep_their_order() {
        let rising = [
            "0001-01-01T00:00+23:59",
            "0001-01-01T00:00+01:00",
            "0001-01-01T00:00Z",
            "9999-12-31T23:59Z",
            "9999-12-31T23:59-01:00",
            "9999-12-31T23:59-23:59",
        ];
        let keys: Vec<_> = rising.iter().map(|text| read(text).key()).collect();
        assert!(keys.is_sorted_by(|a, b| a < b), "{keys:?}");
    }

    fn times() -> impl Strategy<Value = DateTime> {
        let day = ("20(23|24)", 1..=12, 1..=28);
        let clock = (0..24, 0..60, prop_oneof![Just(String::new()), "\\.[0-9]{1,7}"]);
        let offset = "|Z|[+-](0[0-9]|23):[0-5][0-9]|\\+01:00:00\\.5";
        (day, clock, offset).prop_map(|((year, month, day), (hour, minute, parts), offset)| {
            read(&format!("{year}-{month:02}-{day:02}T{hour:02}:{minute:02}:07{parts}{offset}"))
        })
    }

    proptest! {
        #[test]
        fn keys_order_as_times(a in times(), b in times()) {
            if let Some(order) = a.compare(&b) {
                prop_assert_eq!(a.key().cmp(&b.key()), order, "{} and {}", a.key(), b.key());
            } else {
                prop_assert_ne!(a.key(), b.key());
            }
            // The text of a time is read as the same time.
            prop_assert_eq!(read(&a.isoformat()), a);
        }
    }
}
