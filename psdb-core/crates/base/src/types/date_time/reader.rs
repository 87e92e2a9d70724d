//! Reads the texts that `datetime.fromisoformat` reads in CPython 3.11.
//!
//! ```text
//! 2024-02-29   20240229               a day
//! 2024-W09-4   2024W094   2024-W09    the same day by its week; a week alone means its Monday
//! ...T12:30:15.25   ... 123015,25     any one character after the day, then a time
//! ...+01:00   ...+0100   ...Z         then an offset, which may have fractions of a second
//! ```
//! CPython accepts more than ISO 8601 allows, and lambdas return what CPython returns. So there may
//! be one more character between the time and the offset, and a zero byte ends the text.
//!
//! The parts of the result may be out of range, which [`DateTime::out_of_range`] checks.

use super::{DateTime, calendar};

/// The number of digits that are read of a fraction of a second. Further digits are ignored.
const FRACTION_DIGITS: usize = 6;

/// Reads a text from left to right.
#[derive(Clone, Copy)]
struct Reader<'t> {
    rest: &'t [u8],
}

impl Reader<'_> {
    /// Reads a number with exactly this many digits.
    fn number(&mut self, digits: usize) -> Option<i64> {
        let (head, rest) = self.rest.split_at_checked(digits)?;
        if !head.iter().all(u8::is_ascii_digit) {
            return None;
        }
        self.rest = rest;
        Some(head.iter().fold(0, |number, digit| 10 * number + i64::from(digit - b'0')))
    }

    fn skip(&mut self, byte: u8) -> Option<()> {
        self.rest = self.rest.strip_prefix(&[byte])?;
        Some(())
    }

    /// The number of digits that come next.
    fn digits(&self) -> usize {
        self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count()
    }

    /// Whether the text ends here.
    fn is_over(&self) -> bool {
        matches!(self.rest, [] | [0, ..])
    }

    /// Reads year, month and day.
    fn date(&mut self, has_weekday: &dyn Fn(&Self, bool) -> bool) -> Option<[i64; 3]> {
        let year = self.number(4)?;
        let has_dashes = self.skip(b'-').is_some();
        if self.skip(b'W').is_some() {
            let week = self.number(2)?;
            let mut weekday = 1;
            if has_weekday(self, has_dashes) {
                if has_dashes {
                    self.skip(b'-')?;
                }
                weekday = self.number(1)?;
            }
            return calendar::day_of_week(year, week, weekday);
        }

        let month = self.number(2)?;
        if has_dashes {
            self.skip(b'-')?;
        }
        Some([year, month, self.number(2)?])
    }

    /// Whether a day of the week comes next. It could also be the character between day and time,
    /// which may be any character, even a dash or a digit.
    fn has_weekday(&self, has_dashes: bool) -> bool {
        if has_dashes {
            let is_time = self.rest.get(2).is_some_and(u8::is_ascii_digit);
            return self.rest.first() == Some(&b'-') && !is_time;
        }
        // A time has an even number of digits, and the character before it may be one more digit.
        let digits = self.digits();
        digits == 1 || (digits > 0 && digits.is_multiple_of(2))
    }

    /// Reads hours, and minutes, seconds and microseconds if the text has them.
    fn clock(&mut self) -> Option<[i64; 4]> {
        let mut clock = [0; 4];
        let mut has_colons = false;
        for part in 0..3 {
            clock[part] = self.number(2)?;
            let [next, _, ..] = self.rest else { return Some(clock) };
            if part == 0 {
                has_colons = *next == b':';
            }
            match next {
                b':' if has_colons => self.skip(b':')?,
                b'.' | b',' => {
                    self.rest = &self.rest[1..];
                    break;
                }
                _ if has_colons => return None,
                _ => {}
            }
        }

        let len = self.rest.len().min(FRACTION_DIGITS);
        clock[3] = self.number(len)? * 10_i64.pow((FRACTION_DIGITS - len) as u32);
        self.rest = &self.rest[self.digits()..];
        Some(clock)
    }

    /// Reads an offset, which begins with its sign. Returns microseconds east of UTC.
    fn offset(&mut self) -> Option<i64> {
        let (sign, rest) = self.rest.split_first()?;
        self.rest = rest;
        let mut east = 0;
        if *sign != b'Z' {
            let [hours, minutes, seconds, parts] = self.clock()?;
            let whole = 3_600 * hours + 60 * minutes + seconds;
            // As in CPython, an offset of less than a second counts as 0.
            east = if whole == 0 { 0 } else { 1_000_000 * whole + parts };
        }
        self.is_over().then_some(if *sign == b'-' { -east } else { east })
    }
}

/// Reads the text of a date. As in CPython, what follows it is ignored if the text has the length
/// of a date.
pub fn read_date(text: &str) -> Option<DateTime> {
    let mut reader = Reader { rest: text.as_bytes() };
    let [year, month, day] = reader.date(&|reader, _| !reader.rest.is_empty())?;
    matches!(text.len(), 7 | 8 | 10).then(|| DateTime { year, month, day, ..DateTime::at_day(0) })
}

/// Reads a text. Returns `None` if it is not a time. The parts may be out of range.
pub(crate) fn read(text: &str) -> Option<DateTime> {
    let mut reader = Reader { rest: text.as_bytes() };
    let [year, month, day] = reader.date(&Reader::has_weekday)?;
    let mut time = DateTime {
        year,
        month,
        day,
        hour: 0,
        minute: 0,
        second: 0,
        microsecond: 0,
        offset: None,
        zone: None,
    };
    if reader.rest.is_empty() {
        return Some(time);
    }

    // Skip one character of any length.
    let rest = text.get(text.len() - reader.rest.len()..)?;
    let rest = &rest.as_bytes()[rest.chars().next()?.len_utf8()..];

    let sign = rest.iter().position(|byte| matches!(byte, b'Z' | b'+' | b'-'));
    let (clock, offset) = rest.split_at(sign.unwrap_or(rest.len()));
    let mut clock = Reader { rest: clock };
    [time.hour, time.minute, time.second, time.microsecond] = clock.clock()?;
    if sign.is_some() {
        time.offset = Some(Reader { rest: offset }.offset()?);
    } else if !clock.is_over() {
        return None;
    }
    Some(time)
}
