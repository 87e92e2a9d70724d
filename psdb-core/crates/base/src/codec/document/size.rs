//! Measures a document, and checks it against the limits for documents.
//!
//! The limits hold for the *body*: the document without `_id` and the fields that PSDB adds. They
//! depend only on its values, not on the text that it came from. So they are the same for a text, a
//! serde value and the result of an update.
//!
//! | limit | what is counted |
//! |---|---|
//! | size as JSON | the bytes that `json::write` writes, without spaces |
//! | size of the stored form | the bytes of the encoding |
//! | nesting | arrays and objects inside each other, the document included |
//!
//! Invariants:
//! 1. The export of a body within the limits is shorter than [`Limits::TEXT_BYTES`]. Its spaces add
//!    at most one half, and its metadata a few KiB.
//! 2. Replicas run these checks when they apply an entry. So the results must not change unless the
//!    level of the group does, even if the writer of JSON changes.

use super::layout::{ARRAY, OBJECT, ValueRef, word};
use super::table::Table;
use super::{EncodedDocument, invalid};
use crate::types::{Error, Limits, Result};

/// The most bytes of JSON for one stored byte. A control character takes one byte, and six as
/// `\u0001`. No other value grows as much.
const MAX_JSON_PER_STORED_BYTE: usize = 6;
/// The fewest bytes that one more level takes: a count, an offset, a tag and a size.
const LEVEL_BYTES: usize = 9;

impl EncodedDocument {
    /// Checks this body against all limits. `before` is the stored document that it replaces. If
    /// that is over a limit already, this body may be as far over it, so that it can be shrunk.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidDocument`] with the limit that is exceeded.
    pub fn check_body(&self, before: Option<&EncodedDocument>, limits: &Limits) -> Result<()> {
        self.check_nesting(before, limits)?;
        self.check_sizes(before, limits)
    }

    /// Checks the sizes of a document that may have metadata, which does not count.
    ///
    /// # Errors
    ///
    /// As [`EncodedDocument::check_body`].
    pub(crate) fn check_sizes_of_body(&self, limits: &Limits) -> Result<()> {
        // Few documents are so close to a limit that they have to be copied.
        self.check_sizes(None, limits)
            .or_else(|_| self.without_metadata().check_sizes(None, limits))
    }

    pub(super) fn check_nesting(
        &self,
        before: Option<&EncodedDocument>,
        limits: &Limits,
    ) -> Result<()> {
        let measure = |document: &Self| levels(OBJECT, document.root().body, limits.nesting);
        let nesting = measure(self);
        if nesting <= limits.nesting || before.is_some_and(|before| nesting <= measure(before)) {
            return Ok(());
        }
        Err(invalid(format!("it is nested deeper than {} levels", limits.nesting)))
    }

    fn check_sizes(&self, before: Option<&EncodedDocument>, limits: &Limits) -> Result<()> {
        let stored = self.0.len();
        if stored <= limits.document_bytes / MAX_JSON_PER_STORED_BYTE {
            return Ok(());
        }
        let old_body = || before.map(EncodedDocument::without_metadata);

        let json = self.json_bytes();
        if json > limits.document_bytes && old_body().is_none_or(|old| json > old.json_bytes()) {
            let limit = limits.document_bytes;
            return Err(invalid(format!(
                "it has {json} bytes as JSON without spaces, the limit is {limit}"
            )));
        }

        if stored > limits.stored_bytes() && old_body().is_none_or(|old| stored > old.0.len()) {
            return Err(too_large_to_store(&stored.to_string(), limits));
        }
        Ok(())
    }

    /// The length of its JSON text without spaces.
    fn json_bytes(&self) -> usize {
        json_bytes(ValueRef::Object(self.root()))
    }
}

/// The error for a stored form of `size` bytes.
pub fn too_large_to_store(size: &str, limits: &Limits) -> Error {
    invalid(format!(
        "it has {size} bytes in its stored form, the limit is {}; a number in an array takes 13 \
         bytes there",
        limits.stored_bytes()
    ))
}

/// The levels of an array or object with this body, but at least `least`. It skips containers that
/// are too short to have more, and decodes no value, because every write runs it.
fn levels(tag: u8, body: &[u8], least: usize) -> usize {
    if body.len() / LEVEL_BYTES < least {
        return least;
    }

    let table = Table::of(body);
    let mut deepest = least.saturating_sub(1);
    for index in 0..table.count() {
        let item = table.item(index);
        let value = if tag == OBJECT { item + 4 + word(body, item) } else { item };
        if matches!(body[value], ARRAY | OBJECT) {
            let inner = &body[value + 5..][..word(body, value + 1)];
            deepest = levels(body[value], inner, deepest);
        }
    }
    deepest + 1
}

fn json_bytes(value: ValueRef<'_>) -> usize {
    match value {
        ValueRef::Null | ValueRef::Bool(true) => 4,
        ValueRef::Bool(false) => 5,
        ValueRef::Int(number) => {
            let digits = number.unsigned_abs().checked_ilog10().unwrap_or(0) as usize + 1;
            digits + usize::from(number < 0)
        }
        ValueRef::Float(number) => float_bytes(number),
        ValueRef::Str(text) => string_bytes(text),
        ValueRef::Array(array) => {
            let elements: usize = array.iter().map(json_bytes).sum();
            2 + elements + array.len().saturating_sub(1)
        }
        ValueRef::Object(object) => {
            let field = |(name, value)| string_bytes(name) + 1 + json_bytes(value);
            let fields: usize = object.iter().map(field).sum();
            2 + fields + object.len().saturating_sub(1)
        }
    }
}

/// The length of a double with the fewest digits. The choice of the notation is made here, because
/// that of `{:?}` may change with the version of Rust.
fn float_bytes(number: f64) -> usize {
    let scientific = format!("{:e}", number.abs());
    let (mantissa, exponent) = scientific.split_once('e').expect("this notation has an exponent");
    let exponent: isize = exponent.parse().expect("an exponent is an integer");
    let digits = mantissa.bytes().filter(u8::is_ascii_digit).count();

    let unsigned = match exponent {
        // Such as 0.00125.
        -4..0 => 1 + exponent.unsigned_abs() + digits,
        // Such as 12.5 and 1200.0.
        0..16 => 1 + digits.max(exponent.unsigned_abs() + 2),
        _ => scientific.len(),
    };
    unsigned + usize::from(number.is_sign_negative())
}

fn string_bytes(text: &str) -> usize {
    let escaped = |byte: u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        0..0x20 => 6,
        _ => 1,
    };
    2 + text.bytes().map(escaped).sum::<usize>()
}

#[cfg(test)]
mod tests {
    //! Proves that the measures are those of the written text, that each limit is exact and named,
    //! and that the export of an accepted body is accepted.

    use proptest::prelude::*;
    use serde_json::{Value as Json, json};

    use super::{EncodedDocument, MAX_JSON_PER_STORED_BYTE, OBJECT, levels};
    use crate::codec::Metadata;
    use crate::types::{Limits, Timestamp, Value};

    const SMALL: Limits = Limits { document_bytes: 10_000, nesting: 5 };

    /// Encodes a value without checking the limits.
    fn body(value: &Json) -> EncodedDocument {
        EncodedDocument::from_value(&Value::from_serialize(&json!({"a": value})).unwrap()).unwrap()
    }

    fn stored(body: &EncodedDocument) -> EncodedDocument {
        let (created_at, updated_at) = (Timestamp(1_000), Timestamp(2_000));
        let id = "\u{1}".repeat(Limits::ID_BYTES).as_str().into();
        body.with_metadata(&Metadata { id, version: u64::MAX, created_at, updated_at })
    }

    fn nested(arrays: usize) -> Json {
        (1..arrays).fold(json!([]), |inner, _| json!([inner]))
    }

    /// Makes a value that grows with its argument.
    type Growing = fn(usize) -> Json;

    /// Values that grow, with the largest argument that is within `SMALL` and the limit that the
    /// next one exceeds. `{"a":""}` has 8 bytes as JSON, `{"a":[]}` 17 in the stored form, and in
    /// so short an array a number takes 11.
    const EDGES: [(Growing, usize, &str); 6] = [
        (|n| json!("x".repeat(n)), 9_992, "as JSON"),
        (|n| json!("\u{1}".repeat(n)), 9_992 / 6, "as JSON"),
        (|n| json!(vec![1e15; n]), 9_993 / 19, "as JSON"),
        (|n| json!(vec![0; n]), (20_000 - 17) / 11, "stored form"),
        (|n| json!(vec![true; n]), 9_993 / 5, "as JSON"),
        (nested, 4, "deeper than 5 levels"),
    ];

    #[test]
    fn a_body_and_its_export_have_the_same_limits() {
        for (value, most, limit) in EDGES {
            let read = |body| EncodedDocument::from_json(stored(body).to_json().as_bytes(), &SMALL);
            let largest = body(&value(most));
            assert_eq!(largest.check_body(None, &SMALL), Ok(()), "{limit}");
            assert_eq!(read(&largest), Ok(stored(&largest)), "{limit}");

            let larger = body(&value(most + 1));
            for error in [larger.check_body(None, &SMALL).unwrap_err(), read(&larger).unwrap_err()]
            {
                assert!(error.to_string().contains(limit), "{limit}: {error}");
            }
        }
    }

    #[test]
    fn a_document_over_a_limit_may_change_but_not_get_worse() {
        for (value, most, limit) in EDGES {
            let before = stored(&body(&value(most + 2)));
            let check = |size| body(&value(size)).check_body(Some(&before), &SMALL);
            assert_eq!((check(most + 1), check(most + 2)), (Ok(()), Ok(())), "{limit}");
            assert!(check(most + 3).unwrap_err().to_string().contains(limit), "{limit}");
        }

        // One limit that is exceeded does not excuse another.
        let deep = stored(&body(&nested(9)));
        assert!(body(&json!(vec![0; 2_000])).check_body(Some(&deep), &SMALL).is_err());
    }

    #[test]
    fn reading_stops_when_the_stored_form_is_too_large() {
        let text = format!("{{\"a\":[{}oops", "0,".repeat(9_000));
        let error = EncodedDocument::from_json(text.as_bytes(), &SMALL).unwrap_err();
        assert!(error.to_string().contains("stored form, the limit is 20000"), "{error}");
    }

    #[test]
    fn doubles_count_as_they_are_written() {
        for exponent in -20..20 {
            for mantissa in ["0", "-0", "1", "-1.25", "9.999999999999998"] {
                let number: f64 = format!("{mantissa}e{exponent}").parse().unwrap();
                let body = body(&json!(number));
                assert_eq!(body.json_bytes(), body.to_json().len() - 1, "{number:?}");
            }
        }
    }

    /// Values without spaces in their strings.
    fn values() -> impl Strategy<Value = Json> {
        let text = "[\\x00-\\x1f\"\\\\/a\\x7fé😀]{0,8}";
        let leaf = prop_oneof![
            Just(Json::Null),
            any::<bool>().prop_map(Into::into),
            any::<i64>().prop_map(Into::into),
            any::<f64>().prop_filter("JSON has no NaN", |f| f.is_finite()).prop_map(Into::into),
            text.prop_map(Into::into),
        ];
        leaf.prop_recursive(6, 32, 4, move |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..4).prop_map(Into::into),
                prop::collection::btree_map(text, inner, 0..4)
                    .prop_map(|fields| Json::Object(fields.into_iter().collect())),
            ]
        })
    }

    fn depth(value: &Json) -> usize {
        match value {
            Json::Array(values) => 1 + values.iter().map(depth).max().unwrap_or(0),
            Json::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
            _ => 0,
        }
    }

    proptest! {
        #[test]
        fn the_measures_are_those_of_the_text(value in values(), least in 0..8_usize) {
            let body = body(&value);
            prop_assert_eq!(body.json_bytes(), body.to_json().replace(' ', "").len());
            prop_assert!(body.json_bytes() <= MAX_JSON_PER_STORED_BYTE * body.bytes().len());
            prop_assert_eq!(levels(OBJECT, body.root().body, least), least.max(1 + depth(&value)));
        }
    }
}
