//! Durations on the command line and in settings files: `500ms`, `60s`, `2m`, `1h`.
//!
//! **Not supported:** several units (`1h30m`) and fractions (`1.5s`). Write `90m` and `1500ms`.

use std::time::Duration;

use psdb_core::{Error, Timestamp};

/// The longest duration that is accepted: a year. A longer one is probably a typing error.
const MAX_DURATION: Duration = Duration::from_hours(365 * 24);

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
/// assert_eq!(psdb::duration::parse("2m"), Ok(Duration::from_secs(120)));
/// assert!(psdb::duration::parse("soon").is_err());
/// ```
pub fn parse(text: &str) -> Result<Duration, String> {
    let wrong = || format!("'{text}' is no duration; write 500ms, 60s, 2m or 1h, more than 0");
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let millis_per_unit = match unit {
        "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        _ => return Err(wrong()),
    };
    let number: u64 = number.parse().map_err(|_| wrong())?;
    let millis = number.checked_mul(millis_per_unit).ok_or_else(wrong)?;
    let duration = Duration::from_millis(millis);
    if duration.is_zero() || duration > MAX_DURATION {
        return Err(wrong());
    }
    Ok(duration)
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
/// use psdb::{Timestamp, duration::parse_time};
///
/// let now = Timestamp(1_800_000_060_000);
/// for text in ["2027-01-15T08:00:00Z", "2027-01-15 09:00+01:00", "1800000000000", "1m ago"] {
///     assert_eq!(parse_time(text, now), Ok(Timestamp(1_800_000_000_000)));
/// }
/// assert!(parse_time("1800000000", now).is_err(), "these would be seconds");
/// ```
pub fn parse_time(text: &str, now: Timestamp) -> Result<Timestamp, Error> {
    let text = text.trim();
    let age = text.strip_suffix("ago").unwrap_or(text).trim_end();
    let before_now = AGE_UNITS.into_iter().find_map(|(unit, millis)| {
        let number: u64 = age.strip_suffix(unit)?.trim_end().parse().ok()?;
        Some(Timestamp(now.0.saturating_sub(number.saturating_mul(millis))))
    });
    before_now.or_else(|| Timestamp::parse_any(&text.to_ascii_uppercase())).ok_or_else(|| {
        let reason = format!(
            "'{text:.60}' is no time; write 2026-11-22T08:15:30Z, milliseconds since 1970, or an \
             age such as 30s, 10m, 2h or 1d"
        );
        Error::InvalidRequest { reason }
    })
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
    //! Proves which texts are durations.

    use super::*;

    #[test]
    fn a_number_and_a_unit() {
        for (text, millis) in [("500ms", 500), ("60s", 60_000), ("2m", 120_000), ("1h", 3_600_000)]
        {
            assert_eq!(parse(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for wrong in ["", "60", "s", "0s", "-1s", "+1s", "1.5s", "1 s", "1d", "99999999999999h"] {
            let message = parse(wrong).expect_err(wrong);
            assert!(message.contains("is no duration"), "{message}");
        }
        assert!(parse("8760h").is_ok() && parse("8761h").is_err());
    }
}
