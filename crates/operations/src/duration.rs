//! Durations on the command line and in settings files: `500ms`, `60s`, `2m`, `1h`.
//!
//! Several units (`1h30m`) and fractions (`1.5s`) are read too.

use std::time::Duration;

use psdb_core::client::FeedPlace;
use psdb_core::{Error, Timestamp};

/// The shortest duration that is accepted. Messages count in milliseconds.
const MIN_DURATION: Duration = Duration::from_millis(1);
/// The longest duration that is accepted: a year. A longer one is probably a typing error.
const MAX_DURATION: Duration = Duration::from_hours(365 * 24);
/// The longest text of a duration. humantime panics for some longer ones, at the end of `u64`.
const MAX_DURATION_BYTES: usize = 20;

/// No token of a feed is shorter. A shorter word is taken for a mistyped time.
const MIN_TOKEN_BYTES: usize = 24;

/// The units of an age with their milliseconds, the largest first.
pub const AGE_UNITS: [(&str, u64); 5] =
    [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];

/// Reads a duration, which must be more than 0.
///
/// # Errors
///
/// A text that explains how to write a duration.
///
/// # Examples
///
/// ```
/// use std::time::Duration;
///
/// assert_eq!(psdb::internal::duration::parse("2m"), Ok(Duration::from_secs(120)));
/// assert!(psdb::internal::duration::parse("soon").is_err());
/// ```
pub fn parse(text: &str) -> Result<Duration, String> {
    let duration = with_unit(text).filter(|it| (MIN_DURATION..=MAX_DURATION).contains(it));
    duration
        .ok_or_else(|| format!("'{text}' is no duration; write 500ms, 60s, 2m or 1h, more than 0"))
}

/// Reads a time: ISO 8601, milliseconds since 1970, or an age such as `10m` or `10m ago`.
///
/// # Errors
///
/// [`Error::InvalidRequest`], which explains how to write a time.
///
/// # Examples
///
/// ```
/// use psdb::Timestamp;
/// use psdb::internal::duration::parse_time;
///
/// let now = Timestamp(1_800_000_060_000);
/// for text in ["2027-01-15T08:00:00Z", "2027-01-15 09:00+01:00", "1800000000000", "1m ago"] {
///     assert_eq!(parse_time(text, now), Ok(Timestamp(1_800_000_000_000)));
/// }
/// assert!(parse_time("1800000000", now).is_err(), "these would be seconds");
/// ```
pub fn parse_time(text: &str, now: Timestamp) -> Result<Timestamp, Error> {
    let text = text.trim();
    let before_now = age_millis(text).map(|age| Timestamp(now.0.saturating_sub(age)));
    let time = before_now.or_else(|| Timestamp::parse_any(&text.to_ascii_uppercase()));
    time.ok_or_else(|| no_time(text))
}

/// Reads a token of a feed, or a time as [`parse_time`] does.
///
/// A time with more than three digits after the seconds is a reading of a clock, also if the
/// further digits are 0. Any other one names a whole millisecond, as the time of an event does.
///
/// # Errors
///
/// As [`parse_time`].
///
/// # Examples
///
/// ```
/// use psdb::Timestamp;
/// use psdb::client::FeedPlace;
/// use psdb::internal::duration::parse_place;
///
/// let time = Timestamp(1_800_000_000_250);
/// assert_eq!(parse_place("2027-01-15T08:00:00.250Z", time), Ok(time.into()));
/// assert_eq!(parse_place("2027-01-15T08:00:00.2507Z", time), Ok(FeedPlace::during(time)));
/// ```
pub fn parse_place(text: &str, now: Timestamp) -> Result<FeedPlace, Error> {
    let text = text.trim();
    if text.starts_with('f') && text.len() >= MIN_TOKEN_BYTES {
        return Ok(FeedPlace::token(text));
    }
    if let Some(age) = age_millis(text) {
        return Ok(FeedPlace::ago(Duration::from_millis(age), now));
    }

    let (whole, finer) = without_finer_digits(text);
    let time = parse_time(&whole, now).map_err(|_| no_time(text))?;
    Ok(match finer {
        "" => time.into(),
        _ if finer.bytes().all(|digit| digit == b'0') => FeedPlace::start_of(time),
        _ => FeedPlace::during(time),
    })
}

/// Reads an age such as `10m` or `10m ago`.
fn age_millis(text: &str) -> Option<u64> {
    let age = with_unit(text.strip_suffix("ago").unwrap_or(text).trim_end())?;
    u64::try_from(age.as_millis()).ok()
}

/// Reads a length of time that has a unit. `10M` is refused, since it would be months.
fn with_unit(text: &str) -> Option<Duration> {
    let is_plain = text.len() <= MAX_DURATION_BYTES && text != "0" && !text.contains('M');
    is_plain.then(|| humantime::parse_duration(text).ok())?
}

/// A time without the digits after its milliseconds, and those digits.
fn without_finer_digits(text: &str) -> (String, &str) {
    // Any character can stand between the date and the time of day.
    let mut points = text.match_indices(['.', ',']).map(|(at, _)| at);
    let start = points.find(|at| *at > "2026-11-22".len()).map_or(text.len(), |at| at + 1);
    let end = start + text[start..].bytes().take_while(u8::is_ascii_digit).count();
    let cut = end.min(start + 3);
    ([&text[..cut], &text[end..]].concat(), &text[cut..end])
}

fn no_time(text: &str) -> Error {
    let reason = format!(
        "'{text:.60}' is no time; write 2026-11-22T08:15:30Z, milliseconds since 1970, or an age \
         such as 30s, 10m, 2h or 1d"
    );
    Error::InvalidRequest { reason }
}

/// Formats an age in the largest unit that keeps it exact, such as `30d` or `90m`.
pub fn age(age: Duration) -> String {
    let millis = age.as_millis();
    let fits = |(_, unit): &(&str, u64)| millis > 0 && millis.is_multiple_of(u128::from(*unit));
    let (name, unit) = AGE_UNITS.into_iter().find(fits).unwrap_or(("s", 1_000));
    format!("{}{name}", millis / u128::from(unit))
}

#[cfg(test)]
mod tests {
    //! Proves which texts are durations, and which place in a feed a text names.

    use super::*;

    #[test]
    fn a_number_and_a_unit() {
        for (text, millis) in [
            ("500ms", 500),
            ("60s", 60_000),
            ("2m", 120_000),
            ("1h", 3_600_000),
            ("1h30m", 5_400_000),
            ("1.5s", 1_500),
            ("1d", 86_400_000),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "60", "s", "0s", "-1s", "+1s", "1ns", "5M", "1h30", "99999999999999h"] {
            let message = parse(wrong).expect_err(wrong);
            assert!(message.contains("is no duration"), "{message}");
        }
        assert!(parse("18446744073709551615s1000ms").is_err());
        assert!(parse("8760h").is_ok() && parse("8761h").is_err());
    }

    #[test]
    fn no_digit_of_a_time_is_lost() {
        let time = Timestamp(1_800_000_000_250);
        let now = Timestamp(time.0 + 60_000);
        for (text, place) in [
            ("1800000000250", time.into()),
            ("2027-01-15T08:00:00.25Z", time.into()),
            ("2027-01-15 09:00:00.250+01:00", time.into()),
            ("2027-01-15T08:00:00.250000+00:00", FeedPlace::start_of(time)),
            ("2027-01-15T08:00:00.250000001Z", FeedPlace::during(time)),
            ("2027-01-15t08:00:00,2509999z", FeedPlace::during(time)),
            ("20270115T090000.2505+0100", FeedPlace::during(time)),
            ("1m ago", FeedPlace::ago(Duration::from_mins(1), now)),
        ] {
            assert_eq!(parse_place(text, now), Ok(place), "{text}");
        }
        for wrong in ["", "0", "10M", "friday", "1800000000250.5", "2027-01-15T08:00:00.2505é"] {
            let message = parse_place(wrong, now).expect_err(wrong).to_string();
            assert!(message.contains(&format!("'{wrong}' is no time")), "{message}");
        }
    }
}
