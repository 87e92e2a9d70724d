//! Finds two different values of a column that would be stored as the same number.
//!
//! `1.1` and `1.10` differ only in a column whose name says that it has versions. Elsewhere they
//! are measurements or prices, which people write with any number of zeros.
//!
//! Two values can collide only in a column with a trailing zero and fractions of several lengths,
//! or with more digits than a float keeps. Until a column has shown that, its numbers are only
//! appended to a list, which is much faster than to compare them.
//!
//! All columns of a file share one budget, so memory is bounded. When it is used up, further values
//! are compared only with the remembered ones.

use std::collections::HashMap;

use super::values::NumberParts;

/// How many decimal numbers of a file are remembered. Each takes up to 60 bytes.
pub(super) const REMEMBERED_NUMBERS: usize = 1_000_000;

/// The decimal numbers of one column, each as its value and a hash of its digits.
#[derive(Debug, Default)]
pub(super) struct Decimals {
    /// Whether zeros at the end make a value different.
    are_versions: bool,
    /// The numbers while none can collide, with repetitions.
    listed: Vec<(u64, u64)>,
    /// The distinct numbers after that.
    compared: HashMap<u64, u64>,
    /// The length of the first fraction.
    scale: Option<usize>,
    has_other_scale: bool,
    has_trailing_zero: bool,
    has_long: bool,
    has_rounded: bool,
    is_incomplete: bool,
}

impl Decimals {
    /// No numbers yet, for the column with this name.
    pub(super) fn of(name: &str) -> Decimals {
        Decimals { are_versions: says_version(name), ..Decimals::default() }
    }

    /// Adds a number, and returns whether an earlier one with other digits is equal to it. `budget`
    /// is how many more numbers the file may remember.
    pub(super) fn collides(&mut self, number: &NumberParts<'_>, budget: &mut usize) -> bool {
        let number = &if self.are_versions { *number } else { number.without_trailing_zeros() };

        // An integer is stored as one, and the digits before an exponent are no name or version.
        let fraction = number.fraction;
        if fraction.is_empty() || !number.exponent.is_empty() {
            return false;
        }
        self.has_other_scale |= *self.scale.get_or_insert(fraction.len()) != fraction.len();
        self.has_trailing_zero |= matches!(fraction, [_, .., b'0']);
        self.has_long |= number.is_long();
        self.has_rounded |= number.is_rounded();
        self.is_incomplete |= *budget == 0;
        if self.is_incomplete && !self.is_unsure() {
            return false;
        }

        let (value, digits) = identity(number);
        if !self.is_padded() && !self.has_long && *budget > 0 {
            *budget -= 1;
            self.listed.push((value, digits));
            return false;
        }
        if !self.listed.is_empty() {
            *budget += self.listed.len();
            self.compared.extend(std::mem::take(&mut self.listed));
            *budget -= self.compared.len();
        }

        if let Some(earlier) = self.compared.get(&value) {
            return *earlier != digits;
        }
        if *budget > 0 {
            *budget -= 1;
            self.compared.insert(value, digits);
        }
        false
    }

    /// Whether two values could be equal without having been compared. Numbers of 16 or 17 digits
    /// do not count: that is how programs print floats that differ.
    pub(super) fn is_unsure(&self) -> bool {
        self.is_incomplete && (self.is_padded() || self.has_rounded)
    }

    fn is_padded(&self) -> bool {
        self.has_other_scale && self.has_trailing_zero
    }
}

/// Whether a name has the word version, as `app_version` and `osVersion` do, and `conversion` does
/// not.
fn says_version(name: &str) -> bool {
    const OTHER_WORDS: [&str; 4] = ["inversion", "diversion", "aversion", "reversion"];
    name.to_lowercase().split(|c: char| !c.is_alphabetic()).any(|word| {
        let is_other =
            word.contains("conversion") || OTHER_WORDS.iter().any(|other| word.starts_with(other));
        word == "ver" || (word.contains("version") && !is_other)
    })
}

/// The bits of the value of a number, and a hash of its digits.
fn identity(number: &NumberParts<'_>) -> (u64, u64) {
    let append =
        |digits: u64, digit: u8| digits.wrapping_mul(10).wrapping_add((digit - b'0').into());
    let digits = number.digits().fold(0, append);
    let scale = number.fraction.len();
    let value = if number.is_long() {
        number.to_json().parse().map_or(0.0, f64::abs)
    } else {
        // Both are exact floats, so the quotient is the float that is nearest to the number.
        digits as f64 / 10_u64.pow(scale as u32) as f64
    };
    // `1,100` is not a spelling of `1.1`, so each decimal mark has values of its own.
    let bits = if number.is_negative { -value } else { value }.to_bits();
    let bits = if number.decimal == Some(b',') { !bits } else { bits };
    (bits, digits ^ (scale as u64).rotate_right(16))
}

#[cfg(test)]
mod tests {
    //! Proves that memory is bounded, and that the limit is admitted only where it matters.

    use super::Decimals;
    use crate::files::csv::CsvOptions;
    use crate::files::csv::values::Marks;

    #[test]
    fn beyond_the_budget_values_are_compared_with_the_remembered_ones() {
        let marks = Marks::of(&CsvOptions::default());
        let (mut decimals, mut budget) = (Decimals::of("version"), 2);
        let mut add = |text: &str| {
            let number = marks.read(text.as_bytes(), b'.').expect(text);
            (decimals.collides(&number, &mut budget), decimals.is_unsure())
        };
        for text in ["1.1", "1.2", "1.1", "1.3", "1.45"] {
            assert_eq!(add(text), (false, false), "{text}");
        }
        assert_eq!(add("1.30"), (false, true));
        assert_eq!(add("-1.10"), (false, true));
        assert_eq!(add("1.10"), (true, true));
        assert_eq!(decimals.compared.len() + decimals.listed.len(), 2);
    }
}
