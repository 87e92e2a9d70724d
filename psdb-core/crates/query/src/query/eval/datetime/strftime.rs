//! Writes a time by a format such as `%Y-%m-%d`, as CPython does on Linux in the C locale.
//!
//! **Not supported:** widths, and flags other than `-`, which leaves out leading zeros.

use std::fmt::Write as _;

use super::time::Time;
use super::zones::Zone;
use super::{DateTime, calendar, offset_text};
use crate::query::eval::exception::{Eval, refused};
use crate::query::eval::meter::Meter;

pub(super) const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];

pub(super) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

/// `time.strftime(format)`.
pub(crate) fn write(time: &DateTime, format: &str, meter: &Meter) -> Eval<String> {
    // Two bytes become at most 24.
    meter.allocate(12 * format.len() as u64)?;
    let mut out = String::new();
    append(time, format, &mut out, meter)?;
    Ok(out)
}

fn append(time: &DateTime, format: &str, out: &mut String, meter: &Meter) -> Eval<()> {
    let mut chars = format.chars();
    while let Some(c) = chars.next() {
        meter.step()?;
        match c {
            '\0' => return Err(refused("a zero byte in the format of a time is not supported")),
            '%' => {}
            _ => {
                out.push(c);
                continue;
            }
        }

        meter.charge(4)?;
        let next = chars.next().unwrap_or('%');
        let is_short = next == '-';
        let code = if is_short { chars.next().unwrap_or('-') } else { next };
        if let Some((number, digits)) = number(time, code) {
            let digits = if is_short { 0 } else { digits };
            let _ = match code {
                'e' | 'k' | 'l' => write!(out, "{number:digits$}"),
                _ => write!(out, "{number:0digits$}"),
            };
            continue;
        }

        let (weekday, month) = (WEEKDAYS[time.weekday() as usize], MONTHS[time.month as usize - 1]);
        let text = match code {
            _ if is_short => None,
            'a' => Some(&weekday[..3]),
            'A' => Some(weekday),
            'b' | 'h' => Some(&month[..3]),
            'B' => Some(month),
            'p' => Some(if time.hour < 12 { "AM" } else { "PM" }),
            'c' => Some("%a %b %e %T %Y"),
            'D' | 'x' => Some("%m/%d/%y"),
            'F' => Some("%Y-%m-%d"),
            'r' => Some("%I:%M:%S %p"),
            'R' => Some("%H:%M"),
            'T' | 'X' => Some("%H:%M:%S"),
            'n' => Some("\n"),
            't' => Some("\t"),
            '%' => Some("%"),
            'f' => {
                let _ = write!(out, "{:06}", time.microsecond);
                continue;
            }
            'z' | 'Z' => {
                out.extend(time.offset.map(|east| match Zone::of(time) {
                    _ if code == 'z' => offset_text(east, ""),
                    Some(zone) => zone.abbreviation_of(time).to_owned(),
                    None => Time::Zone(east).text(),
                }));
                continue;
            }
            _ => None,
        };
        match text {
            Some(text) if text.len() > 1 && text.starts_with('%') => {
                append(time, text, out, meter)?;
            }
            Some(text) => out.push_str(text),
            None => {
                let dash = if is_short { "-" } else { "" };
                return Err(refused(format!(
                    "the code %{dash}{code} of strftime is not supported"
                )));
            }
        }
    }
    Ok(())
}

/// The number that a code stands for, and how many digits it has at least.
fn number(time: &DateTime, code: char) -> Option<(i64, usize)> {
    let days_before = || time.day_number() - calendar::number([time.year, 1, 1]);
    let since_sunday = || (time.weekday() + 1) % 7;
    Some(match code {
        'Y' => (time.year, 1),
        'y' => (time.year % 100, 2),
        'm' => (time.month, 2),
        'd' | 'e' => (time.day, 2),
        'j' => (days_before() + 1, 3),
        'H' | 'k' => (time.hour, 2),
        'I' | 'l' => ((time.hour + 11) % 12 + 1, 2),
        'M' => (time.minute, 2),
        'S' => (time.second, 2),
        'u' => (time.weekday() + 1, 1),
        'w' => (since_sunday(), 1),
        'U' => ((days_before() + 7 - since_sunday()) / 7, 2),
        'W' => ((days_before() + 7 - time.weekday()) / 7, 2),
        'G' => (time.iso_week().0, 1),
        'g' => (time.iso_week().0 % 100, 2),
        'V' => (time.iso_week().1, 2),
        _ => return None,
    })
}
