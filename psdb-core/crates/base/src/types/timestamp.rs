//! Points in time as PSDB stores and prints them.
//!
//! A [`Timestamp`] is milliseconds since 1970-01-01T00:00:00Z without leap seconds. It is read and
//! printed in one RFC 3339 form, which documents have: UTC, milliseconds, `Z`
//! (`2026-11-22T08:15:30.250Z`).
//!
//! **Not supported:** other time zones and precisions.
//!
//! **See also:** `env`, for the clock.

use std::fmt;

use super::date_time::{DateTime, calendar};

/// Milliseconds since 1970-01-01T00:00:00Z. In a document it is this number. It can also be read
/// from a text such as `2026-11-22T08:15:30.250Z`, which the times of PSDB's own fields are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(pub u64);

impl Timestamp {
    /// Reads ISO 8601, in UTC unless it has an offset, or milliseconds since 1970 from 10^11 on.
    pub fn parse_any(text: &str) -> Option<Timestamp> {
        text.parse().ok().and_then(Timestamp::from_large).or_else(|| Timestamp::from_iso(text))
    }

    /// Reads ISO 8601 as Python does, in UTC unless it has an offset.
    pub fn from_iso(text: &str) -> Option<Timestamp> {
        let time = DateTime::parse(text).filter(|time| time.out_of_range().is_none())?;
        Some(Timestamp(time.millis_since_1970()))
    }

    /// These milliseconds, unless they are so few that they are more likely seconds.
    pub fn from_large(millis: u64) -> Option<Timestamp> {
        (millis >= 100_000_000_000).then_some(Timestamp(millis))
    }

    /// Whole milliseconds since 1970.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Reads a text in the form that [`Timestamp`] prints; `None` for any other text.
    pub fn parse(text: &str) -> Option<Timestamp> {
        Timestamp::parse_bytes(text.as_bytes())
    }

    /// As [`Timestamp::parse`], for bytes that need not be UTF-8.
    pub(crate) fn parse_bytes(text: &[u8]) -> Option<Timestamp> {
        let text: &[u8; LENGTH] = text.try_into().ok()?;
        let fits =
            |(byte, form): (&u8, &u8)| byte.wrapping_sub(*form) <= u8::from(*form == b'0') * 9;
        // Without an early end, this takes a few vector instructions.
        if text.iter().zip(FORM).filter(|pair| !fits(*pair)).count() > 0 {
            return None;
        }

        let part = |from: usize, to: usize| {
            text[from..to].iter().fold(0, |number, digit| 10 * number + u64::from(digit - b'0'))
        };
        let hour = part(11, 13);
        let minute = part(14, 16);
        let second = part(17, 19);
        let date = [part(0, 4), part(5, 7), part(8, 10)].map(u64::cast_signed);
        let days = u64::try_from(calendar::number(date) - FIRST_DAY).ok()?;

        let [year, month, day] = date;
        let is_date =
            (1..=12).contains(&month) && (1..=calendar::days_in(year, month)).contains(&day);
        let is_valid = hour < 24 && minute < 60 && second < 60 && is_date;
        let seconds = ((days * 24 + hour) * 60 + minute) * 60 + second;
        is_valid.then(|| Timestamp(seconds * 1_000 + part(20, 23)))
    }

    /// Calls `take` with the printed form. This allocates nothing for years of four digits.
    pub(crate) fn with_text(self, take: impl FnOnce(&str)) {
        match self.printed().as_ref().map(|text| std::str::from_utf8(text)) {
            Some(Ok(text)) => take(text),
            _ => take(&self.to_string()),
        }
    }

    /// The printed form; `None` from the year 10000 on.
    fn printed(self) -> Option<[u8; LENGTH]> {
        let [year, month, day, hour, minute, second, milli] = self.parts();
        if year > 9_999 {
            return None;
        }
        let mut text = *FORM;
        let mut put = |at: usize, number: u64| {
            text[at] = b'0' + (number / 10) as u8;
            text[at + 1] = b'0' + (number % 10) as u8;
        };
        put(0, year / 100);
        put(2, year % 100);
        put(5, month);
        put(8, day);
        put(11, hour);
        put(14, minute);
        put(17, second);
        put(20, milli / 10);
        text[22] = b'0' + (milli % 10) as u8;
        Some(text)
    }

    /// Year, month, day, hour, minute, second, millisecond.
    fn parts(self) -> [u64; 7] {
        let days = self.0 / 86_400_000;
        let millis = self.0 % 86_400_000;
        let [year, month, day] = calendar::day(FIRST_DAY + days as i64).map(i64::cast_unsigned);
        let hour = millis / 3_600_000;
        let minute = millis / 60_000 % 60;
        [year, month, day, hour, minute, millis / 1_000 % 60, millis % 1_000]
    }
}

/// The number of 1970-01-01 in the calendar.
const FIRST_DAY: i64 = 719_468;
const LENGTH: usize = 24;
/// The printed form, with zeros for digits.
const FORM: &[u8; LENGTH] = b"0000-00-00T00:00:00.000Z";

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(text) = self.printed() {
            return f.write_str(std::str::from_utf8(&text).map_err(|_| fmt::Error)?);
        }
        let [year, month, day, hour, minute, second, milli] = self.parts();
        write!(f, "{year:04}-{month:02}-{day:02}T{hour:02}:{minute:02}:{second:02}.{milli:03}Z")
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the printed form is right for the first and last days of months and years.

    use super::Timestamp;

    #[test]
    fn prints_rfc_3339() {
        for (millis, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_795_421_730_250, "2026-11-23T08:15:30.250Z"),
            (4_107_542_399_999, "2100-02-28T23:59:59.999Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(Timestamp(millis).to_string(), text);
            assert_eq!(Timestamp::parse(text), Some(Timestamp(millis)));
        }
        let late = "10000-01-01T00:00:00.000Z";
        assert_eq!(Timestamp(253_402_300_800_000).to_string(), late);
        assert_eq!(Timestamp::parse(late), None);
    }

    #[test]
    fn refuses_other_forms() {
        for text in [
            "",
            "2026-02-30T00:00:00.000Z",
            "2026-11-23 08:15:30.250Z",
            "1969-12-31T23:59:59.999Z",
            "2026-11-23T08:15:30.25Z",
            "2026-11-23T08:15:30.250z",
            "2026-11-23T24:15:30.250Z",
            "2026-00-23T08:15:30.250Z",
            "2026-13-23T08:15:30.250Z",
            "2026-99-99T99:99:99.999Z",
            "+026-11-23T08:15:30.250Z",
            "\u{ff}\u{ff}26-11-23T08:15:30.250Z",
            "0000-01-01T00:00:00.000Z",
            "2026-11-23T08:15:30.2500Z",
        ] {
            assert_eq!(Timestamp::parse(text), None, "{text}");
        }
    }
}
