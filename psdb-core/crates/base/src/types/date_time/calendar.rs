//! Converts between year, month and day, and the number of days since 1 March of the year 0.
//!
//! The calculation lets years begin in March, so that a leap day is the last day of its year. The
//! calendar is the Gregorian one, also for the time before it was introduced.

/// The number of days in 400 years.
const DAYS_IN_400_YEARS: i64 = 146_097;

/// The number of days in a month.
pub fn days_in(year: i64, month: i64) -> i64 {
    let leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    match month {
        2 if leap => 29,
        2 => 28,
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// The number of a day.
pub fn number([year, month, day]: [i64; 3]) -> i64 {
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = 365 * year + year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    days + (153 * month + 2) / 5 + day - 1
}

/// The year, month and day for the number of a day.
pub fn day(number: i64) -> [i64; 3] {
    let era = number.div_euclid(DAYS_IN_400_YEARS);
    let of_era = number.rem_euclid(DAYS_IN_400_YEARS);

    // Every 4th year has a leap day, except every 100th, but every 400th has one.
    let year = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / (DAYS_IN_400_YEARS - 1)) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month + 2) / 5 + 1;
    let (year, month) = if month < 10 { (year, month + 3) } else { (year + 1, month - 9) };
    [400 * era + year, month, day]
}

/// The date of a day in an ISO 8601 week. Monday is 1. Returns `None` if the year has no such day.
pub(crate) fn day_of_week(year: i64, week: i64, weekday: i64) -> Option<[i64; 3]> {
    // The 4th of January is always in the first week.
    let monday = |year| {
        let fourth = number([year, 1, 4]);
        fourth - (fourth + 2).rem_euclid(7)
    };
    let day_number = monday(year) + 7 * (week - 1) + weekday - 1;
    if !(1..=7).contains(&weekday) || week < 1 || day_number >= monday(year + 1) {
        return None;
    }

    // CPython's days begin with the year 1. For the year 0 it computes the month 0, which is then
    // out of range.
    Some(if year == 0 { [1, 0, 0] } else { day(day_number) })
}

#[cfg(test)]
mod tests {
    //! Proves that the conversions are inverse to each other, over more than 400 years.

    use super::{day, days_in, number};

    #[test]
    fn every_day_has_its_number() {
        let mut expected = number([1_896, 1, 1]);
        for year in 1_896..=2_304 {
            for month in 1..=12 {
                for of_month in 1..=days_in(year, month) {
                    let date = [year, month, of_month];
                    assert_eq!((number(date), day(expected)), (expected, date));
                    expected += 1;
                }
            }
        }
        assert_eq!(number([0, 3, 1]), 0);
        assert_eq!(day(-1), [0, 2, 29]);
    }
}
