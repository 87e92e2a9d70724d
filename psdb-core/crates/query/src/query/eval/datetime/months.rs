//! `relativedelta`, as the package dateutil has it: a distance in months and days.
//!
//! **Not supported:** its absolute parts such as `day=31`, and hours and shorter units, which a
//! `timedelta` can add.

use std::fmt::Write as _;

use super::time::Time;
use super::{DAY, DateTime, SECOND, calendar, plus};
use crate::query::eval::arguments::{Given, index_of};
use crate::query::eval::exception::{Eval, raised, refused, value_error};
use crate::query::eval::object::Object;

/// Far more years and days than lie between any two dates.
const MAX_COUNT: i128 = 999_999_999;

/// The other parameters that dateutil has.
const UNSUPPORTED: [&str; 15] = [
    "hours",
    "minutes",
    "seconds",
    "microseconds",
    "leapdays",
    "year",
    "month",
    "day",
    "weekday",
    "yearday",
    "nlyearday",
    "hour",
    "minute",
    "second",
    "microsecond",
];

/// A `relativedelta`. The years and months are added first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Relative {
    years: i128,
    /// From -11 to 11. As in dateutil, its sign may differ from that of the years.
    months: i128,
    pub(super) microseconds: i128,
}

impl Relative {
    /// `relativedelta(years=, months=, weeks=, days=)`, or `relativedelta(later, earlier)`.
    pub(super) fn of(given: Given<'_>) -> Eval<Relative> {
        if let Some((name, _)) = given.by_name.iter().find(|(name, _)| UNSUPPORTED.contains(name)) {
            let advice = "use replace() or a timedelta for that";
            return Err(refused(format!("'{name}' of relativedelta is not supported; {advice}")));
        }
        let names = ["dt1", "dt2", "years", "months", "days", "weeks"];
        let [later, earlier, counts @ ..] = given.named("relativedelta", names, 0)?;
        if later.is_some() || earlier.is_some() {
            return match [&later, &earlier].map(|it| it.as_ref().and_then(Object::time)) {
                [
                    Some(Time::DateTime(later) | Time::Date(later)),
                    Some(Time::DateTime(earlier) | Time::Date(earlier)),
                ] => Relative::between(later, earlier),
                _ => {
                    // An argument that is left out is no unknown value.
                    let [a, b] = [&later, &earlier].map(|it| it.clone().unwrap_or(Object::Int(0)));
                    Err(a.or_none(&b).type_error("relativedelta only diffs datetime/date"))
                }
            };
        }

        let [years, months, days, weeks] =
            counts.map(|it| it.as_ref().map_or(Ok(0), index_of).map(i128::from));
        Relative::new([years?, months?], (7 * weeks? + days?) * i128::from(DAY))
    }

    fn new([years, months]: [i128; 2], microseconds: i128) -> Eval<Relative> {
        let (years, months) = (years + months / 12, months % 12);
        if years.abs().max(microseconds.abs() / i128::from(DAY)) > MAX_COUNT {
            return Err(raised("OverflowError", "relativedelta is too large"));
        }
        Ok(Relative { years, months, microseconds })
    }

    pub(super) fn plus(self, other: Relative) -> Eval<Relative> {
        let months = [self.years + other.years, self.months + other.months];
        Relative::new(months, self.microseconds + other.microseconds)
    }

    /// A number that is equal only for equal ones, and 0 for no distance.
    pub(super) fn key(self) -> i128 {
        (self.years << 88) + (self.months << 80) + self.microseconds
    }

    pub(crate) fn times(self, factor: i64) -> Eval<Relative> {
        let factor = i128::from(factor).clamp(-1 << 56, 1 << 56);
        Relative::new([self.years * factor, self.months * factor], self.microseconds * factor)
    }

    /// The time that is this much later. A day that its month lacks becomes the last one.
    pub(super) fn after(self, time: &DateTime) -> Eval<DateTime> {
        let months = 12 * time.year + time.month - 1 + (12 * self.years + self.months) as i64;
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
            let reached = Relative::new([0, months], 0)?.after(earlier)?;
            let microseconds = super::distance(later, &reached)?;
            if sign * microseconds >= 0 {
                return Relative::new([0, months], microseconds);
            }
            months -= sign;
        }
    }

    /// Its attributes, the largest unit first.
    pub(super) fn parts(self) -> [(&'static str, i128); 7] {
        let Relative { years, months, microseconds } = self;
        let seconds = microseconds.div_euclid(SECOND.into());
        [
            ("years", years),
            ("months", months),
            ("days", seconds / 86_400),
            ("hours", seconds / 3_600 % 24),
            ("minutes", seconds / 60 % 60),
            ("seconds", seconds % 60),
            ("microseconds", microseconds.rem_euclid(SECOND.into())),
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
