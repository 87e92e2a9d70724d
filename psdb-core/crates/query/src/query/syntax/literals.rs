//! Takes the numbers and strings out of a lambda's text without parsing it, so that texts which
//! differ only in them can share a program.
//!
//! ```text
//! lambda d: d["age"] > 30 and d["role"] == "Dev"
//! lambda d: d["age"] > ·  and d["role"] == ·          30, "Dev"
//! ```
//! Names of fields and keys of dicts stay in the text. A text with anything unusual, such as an
//! escape, a comment or an f-string, keeps all its constants.
//!
//! Invariant: two texts with the same outline have the same tokens, except for these constants.

use super::ast::{Kind, Literal, Node};
use crate::types::Value;

/// Stands for a number in an outline. No UTF-8 text has this byte.
const NUMBER: u8 = 0xff;
/// Stands for a string in an outline. No UTF-8 text has this byte.
const STRING: u8 = 0xfe;

/// Appends the outline of `text`, and calls `take` with the offset and the value of each constant
/// that it leaves out. Returns `None` if the text is unusual.
pub(crate) fn outline(
    text: &str,
    outline: &mut Vec<u8>,
    take: &mut dyn FnMut(usize, Value),
) -> Option<()> {
    let bytes = text.as_bytes();
    let mut copied = 0;
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let start = at;
        let (mark, value) = match byte {
            b'#' | b'\\' => return None,
            b'"' | b'\'' => {
                at = string_end(bytes, start)?;
                if is_name_of_field(&bytes[..start], &bytes[at..]) {
                    continue;
                }
                (STRING, Value::from(&text[start + 1..at - 1]))
            }
            b'0'..=b'9' => {
                at = end_of(bytes, start, |byte| is_in_word(byte) || byte == b'.');
                let is_fraction = bytes[..start].ends_with(b".");
                (NUMBER, number(&text[start..at]).filter(|_| !is_fraction)?)
            }
            _ if is_in_word(byte) => {
                at = end_of(bytes, start, is_in_word);
                continue;
            }
            _ => {
                at += 1;
                continue;
            }
        };
        outline.extend_from_slice(&bytes[copied..start]);
        outline.push(mark);
        copied = at;
        take(start, value);
    }
    outline.extend_from_slice(&bytes[copied..]);
    Some(())
}

/// The name of the parameter that stands for the `n`-th constant. No lambda can have this name.
pub(crate) fn name(n: usize) -> String {
    format!("${n}")
}

/// Whether [`name`] may return this name.
pub(crate) fn is_name(name: &str) -> bool {
    name.starts_with('$')
}

/// Replaces the constants that [`outline`] leaves out of `text` by their names in its tree. Returns
/// `None` if one of them is no constant of its own, as in `"a" "b"`.
pub(crate) fn replace(text: &str, body: &mut Node) -> Option<()> {
    fn within(node: &mut Node, constants: &[(u32, Literal)], replaced: &mut usize) {
        if let Kind::Constant(literal) = &node.kind
            && let Ok(n) = constants.binary_search_by_key(&node.column, |(column, _)| *column)
            && constants[n].1 == *literal
        {
            node.kind = Kind::Name(name(n));
            *replaced += 1;
        }
        node.visit_parts(&mut |part| within(part, constants, replaced));
    }

    let mut constants = Vec::new();
    outline(text, &mut Vec::new(), &mut |offset, value| {
        if let Kind::Constant(literal) = Node::of_value(&value).kind {
            constants.push((text[..offset].chars().count() as u32 + 1, literal));
        }
    })?;
    let mut replaced = 0;
    within(body, &constants, &mut replaced);
    (replaced == constants.len()).then_some(())
}

fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

fn end_of(bytes: &[u8], start: usize, belongs: impl Fn(u8) -> bool) -> usize {
    start + bytes[start..].iter().take_while(|byte| belongs(**byte)).count()
}

/// The offset after the string that begins at `start`. `None` if it has a prefix, an escape or
/// several lines, or if another string follows it, which Python would join with it.
fn string_end(bytes: &[u8], start: usize) -> Option<usize> {
    let quote = bytes[start];
    let last =
        end_of(bytes, start + 1, |byte| !matches!(byte, b'\\' | b'\n' | b'\r') && byte != quote);
    let is_closed = bytes.get(last) == Some(&quote);
    let has_prefix = bytes[..start].last().is_some_and(|byte| is_in_word(*byte));
    let next = bytes.get(last + 1..)?.trim_ascii_start().first();
    (is_closed && !has_prefix && !matches!(next, Some(b'"' | b'\''))).then_some(last + 1)
}

/// Whether the string between two texts is in `d[...]` or `get(...)`, or is the key of a dict.
fn is_name_of_field(before: &[u8], after: &[u8]) -> bool {
    let is_subscript = before.ends_with(b"[") && after.starts_with(b"]");
    is_subscript || before.ends_with(b".get(") || after.starts_with(b":")
}

/// The value of a number that is written like `30` or `2.5`.
fn number(text: &str) -> Option<Value> {
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    match text.split_once('.') {
        None if text.len() > 1 && text.starts_with('0') => None,
        None => text.parse().ok().map(|value: u64| Value::from(value)),
        Some((whole, fraction)) if is_digits(whole) && is_digits(fraction) => {
            text.parse().ok().filter(|value: &f64| value.is_finite()).map(Value::Float)
        }
        Some(_) => None,
    }
}
