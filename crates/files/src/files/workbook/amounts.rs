//! Decides whether the texts of a column are amounts, such as `$5`, and how to read them.

use crate::files::csv::amounts::Units;
use crate::files::csv::values::{Marks, Spelling};

/// What the texts of a column show.
#[derive(Default)]
pub(super) struct TextAmounts {
    units: Units,
    /// Whether a text is more than a number.
    has_amount: bool,
    /// Whether a text is no amount, or has another unit.
    has_other: bool,
    has_ambiguous: bool,
    /// The decimal mark that a text needs.
    decimal: Option<u8>,
}

impl TextAmounts {
    pub(super) fn add(&mut self, text: &[u8], marks: Marks) {
        let read = marks.read(text, b'.').filter(|number| number.spelling == Spelling::Plain);
        let Some(number) = read.filter(|number| self.units.accept(number)) else {
            self.has_other = true;
            return;
        };

        self.has_amount |= marks.read_plain(text, b'.').is_none();
        if marks.ambiguous(&number).is_some() {
            self.has_ambiguous = true;
        } else if let Some(mark) = number.decimal {
            self.has_other |= *self.decimal.get_or_insert(mark) != mark;
        }
    }

    /// The decimal mark with which all texts are numbers; `None` if they stay text.
    pub(super) fn decimal(&self) -> Option<u8> {
        let decimal = self.decimal.or((!self.has_ambiguous).then_some(b'.'));
        decimal.filter(|_| self.has_amount && !self.has_other)
    }

    /// Whether they stay text only because none shows the decimal mark.
    pub(super) fn lack_decimal(&self) -> bool {
        self.has_amount && !self.has_other && self.decimal().is_none()
    }
}
