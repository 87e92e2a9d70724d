//! Python's module `datetime`.
//!
//! - `time`: all types of the module, and their operators. `calls`: its functions and methods.
//! - `strptime`, `strftime`: read and write by a format.
//! - `zones`: `ZoneInfo`. `months`: `relativedelta`.
//!
//! **Not supported:** the type `time`.
//!
//! **See also:** `types::date_time` for points in time, `syntax::now` for the present time.

pub(super) mod calls;
mod months;
pub(super) mod strftime;
mod strptime;
pub(crate) mod time;
mod zones;

use std::fmt::Write as _;

use super::exception::{Eval, raised, type_error, value_error};
pub(crate) use crate::types::date_time::DateTime;
use crate::types::date_time::{
    DAY, HOUR, SECOND, calendar, delta, offset_out_of_range, offset_text, reader,
};
use time::Time;
use zones::Zone;

/// The time at which its clocks show this much more.
fn plus(time: &DateTime, microseconds: i128) -> Eval<DateTime> {
    let moment = i128::from(time.moment() + time.offset.unwrap_or(0)) + microseconds;
    let rest = moment.rem_euclid(DAY.into()) as i64;
    let later = DateTime {
        hour: rest / HOUR,
        minute: rest / (60 * SECOND) % 60,
        second: rest / SECOND % 60,
        microsecond: rest % SECOND,
        offset: time.offset,
        ..DateTime::at_day(moment.div_euclid(DAY.into()) as i64)
    };
    if !(1..=9_999).contains(&later.year) {
        return Err(raised("OverflowError", "date value out of range"));
    }
    Ok(match Zone::of(time) {
        Some(zone) => zone.at_clock(&later, false),
        None => later,
    })
}

/// `a - b` in microseconds. Within one named zone Python subtracts what the clocks show.
fn distance(a: &DateTime, b: &DateTime) -> Eval<i128> {
    if a.has_offset() != b.has_offset() {
        return Err(type_error("can't subtract offset-naive and offset-aware datetimes"));
    }
    let offsets = a.offset.zip(b.offset).filter(|_| a.zone.is_some() && Zone::of(a) == Zone::of(b));
    Ok((a.moment() - b.moment() + offsets.map_or(0, |(a, b)| a - b)).into())
}

/// The `tzinfo` of a time.
fn zone_of(time: &DateTime) -> Option<Time> {
    Zone::of(time).map(Time::NamedZone).or(time.offset.map(Time::Zone))
}

/// The same time as a local time. CPython looks for a change of the clocks on the day before.
fn local(time: DateTime) -> Eval<DateTime> {
    if [time.year, time.month, time.day] == [1, 1, 1] {
        return Err(value_error("year 0 is out of range"));
    }
    Ok(time)
}

/// Python's `repr`, which is a call of the constructor.
fn repr(time: &DateTime) -> String {
    let DateTime { year, month, day, hour, minute, .. } = time;
    let mut text = format!("datetime.datetime({year}, {month}, {day}, {hour}, {minute}");
    if time.second != 0 || time.microsecond != 0 {
        let _ = write!(text, ", {}", time.second);
    }
    if time.microsecond != 0 {
        let _ = write!(text, ", {}", time.microsecond);
    }
    if zones::is_folded(time) {
        text += ", fold=1";
    }
    if let Some(zone) = zone_of(time) {
        let _ = write!(text, ", tzinfo={}", zone.repr());
    }
    text + ")"
}
