//! Finds the parts of a JSON text, and leaves each of them as text.
//!
//! The feature `raw_value` of `serde_json` would do this. But with it, every `serde_json::Value` of
//! the program gives one key a meaning, also in users' documents.

use serde::de::IgnoredAny;

/// Valid JSON without space around it.
#[derive(Clone, Copy)]
pub(super) struct JsonText<'t>(&'t str);

impl<'t> JsonText<'t> {
    /// Checks a text. This needs no stack, however deep the text is nested.
    pub(super) fn parse(bytes: &'t [u8]) -> Result<JsonText<'t>, String> {
        let text = std::str::from_utf8(bytes)
            .map_err(|error| format!("is not UTF-8 at byte {}", error.valid_up_to()))?;
        serde_json::from_str::<IgnoredAny>(text)
            .map_err(|error| format!("is not JSON: {error}"))?;
        Ok(JsonText(text.trim_ascii()))
    }

    pub(super) fn text(self) -> &'t str {
        self.0
    }

    /// The content of a string; `None` for other values, and for half of a surrogate pair.
    pub(super) fn string(self) -> Option<String> {
        serde_json::from_str(self.0).ok()
    }

    /// The elements of an array; `None` for other values.
    pub(super) fn elements(self) -> Option<impl Iterator<Item = JsonText<'t>>> {
        self.0.starts_with('[').then(|| self.parts())
    }

    /// The keys and values of an object; `None` for other values.
    pub(super) fn members(self) -> Option<impl Iterator<Item = (JsonText<'t>, JsonText<'t>)>> {
        let mut parts = self.0.starts_with('{').then(|| self.parts())?;
        Some(std::iter::from_fn(move || Some((parts.next()?, parts.next()?))))
    }

    /// The values between two brackets.
    fn parts(self) -> impl Iterator<Item = JsonText<'t>> {
        let mut rest = &self.0[1..self.0.len() - 1];
        std::iter::from_fn(move || {
            rest = rest.trim_start_matches([' ', '\t', '\n', '\r', ',', ':']);
            let mut values = serde_json::Deserializer::from_str(rest).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            let part;
            (part, rest) = rest.split_at(values.byte_offset());
            Some(JsonText(part))
        })
    }
}
