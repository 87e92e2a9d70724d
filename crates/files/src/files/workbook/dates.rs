//! Writes the dates, times and durations of a workbook as ISO 8601 text.
//!
//! A workbook has them as a number of days since 1900 or 1904, without a time zone.

use crate::Value;
use crate::files::extended_json::time;

const DAY_MILLIS: i64 = 86_400_000;

/// The text for a number of days: `2024-02-29T12:30:00`, or `12:30:00` for less than a day. `None`
/// if the calendar does not have it.
pub(super) fn date_time(days: f64, is_1904: bool) -> Option<String> {
    let millis = millis(days).filter(|millis| *millis > 0)?;
    // Excel counts 29 February 1900, which did not exist.
    let days_to_1970 = match millis / DAY_MILLIS {
        _ if is_1904 => 24_107,
        ..60 => 25_568,
        60 => return None,
        _ => 25_569,
    };
    let Value::String(text) = time(millis - days_to_1970 * DAY_MILLIS) else { return None };
    let text = text.trim_end_matches('Z').trim_end_matches(".000");
    Some(if millis < DAY_MILLIS { text.split_once('T')?.1 } else { text }.to_owned())
}

/// The text for days that are shown without a date: `12:30:00`, and also `30:00:00`.
pub(super) fn clock(days: f64) -> Option<String> {
    let millis = millis(days)?;
    let (sign, millis) = (if millis < 0 { "-" } else { "" }, millis.abs());
    let (hours, minutes, seconds) = (millis / 3_600_000, millis / 60_000 % 60, millis / 1_000 % 60);
    let text = format!("{sign}{hours:02}:{minutes:02}:{seconds:02}.{:03}", millis % 1_000);
    Some(text.trim_end_matches(".000").to_owned())
}

/// The text for a duration of some days, such as `PT36H30M0S`.
pub(super) fn duration(days: f64) -> Option<String> {
    let millis = millis(days)?;
    let sign = if millis < 0 { "-" } else { "" };
    let (hours, minutes) = (millis.abs() / 3_600_000, millis.abs() / 60_000 % 60);
    let seconds = (millis.abs() % 60_000) as f64 / 1_000.0;
    Some(format!("{sign}PT{hours}H{minutes}M{seconds}S"))
}

/// Whether a text looks like `31.01.2024`, `1/31/2024`, `2024/01/31` or `31 Jan 2024`.
pub(super) fn is_written_date(text: &str) -> bool {
    const MONTHS: [&str; 12] =
        ["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
    let is_in = |part: &str, first: u16, last: u16| {
        part.parse().is_ok_and(|number: u16| (first..=last).contains(&number))
    };
    let is_day_or_month = |part: &str| {
        let is_name = |start: &str| MONTHS.iter().any(|name| name.eq_ignore_ascii_case(start));
        is_in(part, 1, 31) || part.get(..3).is_some_and(is_name)
    };

    let parts = text.split(['/', '.', '-', ' ', ',']).filter(|part| !part.is_empty());
    let [first, middle, last] = parts.take(4).collect::<Vec<_>>()[..] else { return false };
    let has_year_first = is_in(first, 1900, 2100) && !text.contains('-');
    is_day_or_month(middle)
        && ((has_year_first && is_day_or_month(last))
            || (is_day_or_month(first) && is_in(last, 1900, 2100)))
}

fn millis(days: f64) -> Option<i64> {
    (days.abs() < 1e7).then(|| (days * DAY_MILLIS as f64).round() as i64)
}

#[cfg(test)]
mod tests {
    //! Proves both systems of dates at their ends. The values are those of ECMA-376, 18.17.4.

    use super::{clock, date_time, duration};

    #[test]
    fn days_become_text() {
        for (days, is_1904, text) in [
            (1.0, false, Some("1900-01-01T00:00:00")),
            (59.0, false, Some("1900-02-28T00:00:00")),
            (61.0, false, Some("1900-03-01T00:00:00")),
            (3_687.420_763_9, false, Some("1910-02-03T10:05:54.001")),
            (2_225.0, true, Some("1910-02-03T00:00:00")),
            (38_748.999_999_999_9, false, Some("2006-02-01T00:00:00")),
            (2_958_465.0, false, Some("9999-12-31T00:00:00")),
            (0.5, true, Some("12:00:00")),
            (2_958_466.0, false, None),
            (-1.0, false, None),
            (0.0, false, None),
            (60.5, false, None),
            (f64::NAN, false, None),
        ] {
            assert_eq!(date_time(days, is_1904).as_deref(), text, "{days}");
        }
        assert_eq!(duration(1.5 + 90.25 / 86_400.0).as_deref(), Some("PT36H1M30.25S"));
        assert_eq!(duration(-0.25).as_deref(), Some("-PT6H0M0S"));
        assert_eq!(clock(-1.5 - 90.25 / 86_400.0).as_deref(), Some("-36:01:30.250"));
    }
}
