//! Finds two different values of a column that would be stored as the same number, such as the
//! versions `1.1` and `1.10`.
//!
//! It remembers the digits of each distinct decimal number. All columns of a file share one budget,
//! so memory is bounded. After that, values are only compared with the remembered ones.

use std::collections::HashMap;

use super::values::Number;

/// How many distinct decimal numbers of a file are remembered. Each takes up to 60 bytes.
pub(super) const REMEMBERED_NUMBERS: usize = 500_000;

/// What all columns of a file share.
#[derive(Debug)]
pub(super) struct Budget {
    left: usize,
    json: Vec<u8>,
}

impl Budget {
    pub(super) fn new(numbers: usize) -> Budget {
        Budget { left: numbers, json: Vec::new() }
    }
}

/// The decimal numbers of one column.
#[derive(Debug, Default)]
pub(super) struct Decimals {
    /// A hash of the digits for each number.
    digits: HashMap<u64, u64>,
    /// The length of the first fraction.
    scale: Option<usize>,
    has_other_scale: bool,
    has_trailing_zero: bool,
    has_rounded: bool,
    is_incomplete: bool,
}

impl Decimals {
    /// Adds a number, and returns whether an earlier one with other digits is equal to it.
    pub(super) fn collides(&mut self, number: &Number<'_>, budget: &mut Budget) -> bool {
        // An integer is stored as one, and the digits before an exponent are no name or version.
        let fraction = number.fraction;
        if fraction.is_empty() || !number.exponent.is_empty() {
            return false;
        }
        self.has_other_scale |= *self.scale.get_or_insert(fraction.len()) != fraction.len();
        self.has_trailing_zero |= matches!(fraction, [_, .., b'0']);
        self.has_rounded |= number.is_rounded();
        self.is_incomplete |= budget.left == 0;
        if self.is_incomplete && !self.may_collide() {
            return false;
        }

        budget.json.clear();
        number.write(&mut budget.json);
        let value = std::str::from_utf8(&budget.json).ok().and_then(|json| json.parse().ok());
        // `1,100` is not a spelling of `1.1`, so each decimal mark has keys of its own.
        let bits = value.map_or(0, f64::to_bits);
        let key = if number.decimal == Some(b',') { !bits } else { bits };
        let hash = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        let digits = budget.json.iter().fold(0, hash);

        if let Some(earlier) = self.digits.get(&key) {
            return *earlier != digits;
        }
        if budget.left > 0 {
            budget.left -= 1;
            self.digits.insert(key, digits);
        }
        false
    }

    /// Whether two values could be equal without having been compared.
    pub(super) fn is_unsure(&self) -> bool {
        self.is_incomplete && self.may_collide()
    }

    fn may_collide(&self) -> bool {
        (self.has_other_scale && self.has_trailing_zero) || self.has_rounded
    }
}

#[cfg(test)]
mod tests {
    //! Proves that memory is bounded, and that the limit is admitted only where it matters.

    use super::{Budget, Decimals};
    use crate::files::csv::CsvOptions;
    use crate::files::csv::values::Marks;

    #[test]
    fn beyond_the_budget_values_are_compared_with_the_remembered_ones() {
        let marks = Marks::of(&CsvOptions::default());
        let (mut decimals, mut budget) = (Decimals::default(), Budget::new(2));
        let mut add = |text: &str| {
            let number = marks.read(text.as_bytes(), b'.').expect(text);
            (decimals.collides(&number, &mut budget), decimals.is_unsure())
        };
        for text in ["1.1", "1.1", "1.2", "1.3", "1.45"] {
            assert_eq!(add(text), (false, false), "{text}");
        }
        assert_eq!(add("1.30"), (false, true));
        assert_eq!(add("1.10"), (true, true));
        assert_eq!(decimals.digits.len(), 2);
    }
}
