//! `relativedelta`, as the package dateutil has it: a distance in months and days.
//!
//! **Not supported:** its absolute parts such as `day=31`, and hours and shorter units, which a
//! `timedelta` can add.

use std::fmt::Write as _;

use super::time::Time;
use super::{DAY, DateTime, HOUR, SECOND, calendar, plus};
use crate::query::eval::arguments::{Given, index_of};
use crate::query::eval::exception::{Eval, raised, type_error, value_error};
use crate::query::eval::object::Object;

/// Far more months and days than lie between any two dates.
const MAX_COUNT: i128 = 999_999_999;

/// A `relativedelta`. The months are added first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Relative {
    pub(super) months: i128,
    pub(super) microseconds: i128,
}

impl Relative {
    /// `relativedelta(years=, months=, weeks=, days=)`, or `relativedelta(later, earlier)`.
    pub(super) fn of(given: Given<'_>) -> Eval<Relative> {
        let names = ["dt1", "dt2", "years", "months", "days", "weeks"];
        let [later, earlier, counts @ ..] = given.named("relativedelta", names, 0)?;
        if later.is_some() || earlier.is_some() {
            return match [&later, &earlier].map(|it| it.as_ref().and_then(Object::time)) {
                [
                    Some(Time::DateTime(later) | Time::Date(later)),
                    Some(Time::DateTime(earlier) | Time::Date(earlier)),
                ] => Relative::between(later, earlier),
                _ => Err(type_error("relativedelta only diffs datetime/date")),
            };
        }

        let [years, months, days, weeks] =
            counts.map(|it| it.as_ref().map_or(Ok(0), index_of).map(i128::from));
        Relative::new(12 * years? + months?, (7 * weeks? + days?) * i128::from(DAY))
    }

    pub(super) fn new(months: i128, microseconds: i128) -> Eval<Relative> {
        if months.abs().max(microseconds.abs() / i128::from(DAY)) > MAX_COUNT {
            return Err(raised("OverflowError", "relativedelta is too large"));
        }
        Ok(Relative { months, microseconds })
    }

    pub(crate) fn times(self, factor: i64) -> Eval<Relative> {
        let factor = i128::from(factor).clamp(-1 << 56, 1 << 56);
        Relative::new(self.months * factor, self.microseconds * factor)
    }

    /// The time that is this much later. A day that its month lacks becomes the last one.
    pub(super) fn after(self, time: &DateTime) -> Eval<DateTime> {
        let months = 12 * time.year + time.month - 1 + self.months as i64;
        let (year, month) = (months.div_euclid(12), months.rem_euclid(12) + 1);
        if !(1..=9_999).contains(&year) {
            return Err(value_error(format!("year {year} is out of range")));
        }
        let day = time.day.min(calendar::days_in(year, month));
        plus(&DateTime { year, month, day, ..*time }, self.microseconds)
    }

    /// The whole months from one time to another, and the rest.
    fn between(later: &DateTime, earlier: &DateTime) -> Eval<Relative> {
        let mut months = i128::from(12 * (later.year - earlier.year) + later.month - earlier.month);
        let sign = if super::distance(later, earlier)? < 0 { -1 } else { 1 };
        loop {
            let reached = Relative { months, microseconds: 0 }.after(earlier)?;
            let microseconds = super::distance(later, &reached)?;
            if sign * microseconds >= 0 {
                return Ok(Relative { months, microseconds });
            }
            months -= sign;
        }
    }

    /// Its attributes, the largest unit first.
    pub(super) fn parts(self) -> [(&'static str, i128); 7] {
        let Relative { months, microseconds } = self;
        let [day, hour, second] = [DAY, HOUR, SECOND].map(i128::from);
        [
            ("years", months / 12),
            ("months", months % 12),
            ("days", microseconds / day),
            ("hours", microseconds % day / hour),
            ("minutes", microseconds % hour / (60 * second)),
            ("seconds", microseconds / second % 60),
            ("microseconds", microseconds % second),
        ]
    }

    /// Such as `relativedelta(years=+1, days=-2)`.
    pub(super) fn repr(self) -> String {
        let mut parts = String::new();
        for (name, count) in self.parts().into_iter().filter(|(_, count)| *count != 0) {
            let _ = write!(parts, ", {name}={count:+}");
        }
        format!("relativedelta({})", parts.trim_start_matches(", "))
    }
}
