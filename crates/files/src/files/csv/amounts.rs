//! Finds the number in an amount, such as `$5`, `37%`, `5 kg` or `(5)`.
//!
//! An amount has at most one unit and one sign. Bookkeepers write a negative one in brackets, or
//! with the minus behind it.

use super::values::NumberParts;

const CURRENCIES: [char; 5] = ['$', '€', '£', '¥', '₹'];

/// The parts of a text that may be an amount.
pub(super) struct Amount<'a> {
    /// What should be a number without a sign.
    pub(super) digits: &'a str,
    /// Empty if it has none.
    pub(super) unit: &'a str,
    pub(super) is_negative: bool,
}

/// The units of the numbers of one column.
#[derive(Debug, Default)]
pub(crate) struct Units {
    first: Option<Vec<u8>>,
    /// Whether a number other than zero has no unit.
    has_bare: bool,
}

impl Amount<'_> {
    /// Removes the unit and the sign, in either order: `-$5` is `$-5`.
    pub(super) fn of(text: &[u8]) -> Option<Amount<'_>> {
        let outer = std::str::from_utf8(text).ok()?;
        let (outer, is_negative) = without_sign(outer).unwrap_or((outer, false));
        let (inner, unit) = without_unit(outer).unwrap_or((outer, ""));
        let (digits, is_negative) = match without_sign(inner) {
            Some(_) if is_negative => return None,
            signed => signed.unwrap_or((inner, is_negative)),
        };
        let has_one_sign = !digits.starts_with(['-', '−', '+']);
        has_one_sign.then_some(Amount { digits, unit, is_negative })
    }
}

impl Units {
    /// Adds a number, and returns whether it can be compared with the earlier ones. `40` beside
    /// `37%` can be 40 or 0.4.
    pub(crate) fn accept(&mut self, number: &NumberParts<'_>) -> bool {
        if number.unit.is_empty() {
            self.has_bare |= number.digits().any(|digit| digit != b'0');
        } else if self.first.get_or_insert_with(|| number.unit.to_vec()) != number.unit {
            return false;
        }
        !(self.has_bare && self.first.as_deref() == Some(b"%"))
    }
}

/// The text without its sign, and whether that is a negative one.
fn without_sign(text: &str) -> Option<(&str, bool)> {
    let in_brackets = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
    let negative = in_brackets.or(text.strip_prefix(['-', '−'])).or(text.strip_suffix('-'));
    let rest = negative.or(text.strip_prefix('+'))?;
    Some((rest.trim(), negative.is_some()))
}

/// The text without its unit, and the unit.
fn without_unit(text: &str) -> Option<(&str, &str)> {
    if let Some(rest) = text.strip_prefix(CURRENCIES) {
        return Some((rest.trim(), &text[..text.len() - rest.len()]));
    }
    if let Some(rest) = text.strip_suffix(CURRENCIES).or(text.strip_suffix('%')) {
        return Some((rest.trim(), &text[rest.len()..]));
    }
    let (rest, unit) = text.rsplit_once(char::is_whitespace)?;
    let is_unit = unit.len() <= 3 && unit.bytes().all(|letter| letter.is_ascii_alphabetic());
    is_unit.then_some((rest.trim(), unit))
}
