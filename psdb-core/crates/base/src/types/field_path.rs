//! `FieldPath`: the path to the field of a document that an index uses.
//!
//! ```text
//! as users write it     the field names
//! age                   age
//! addr.city             addr, then city
//! "addr.city"           addr.city             a name in quotes, written as a JSON string
//! sizes."a,b"           sizes, then a,b
//! lambda d: len(d.a)    none: a lambda computes the value
//! ```
//!
//! Quotes have this meaning only at the beginning of a name. A comma has a meaning only in lists
//! ([`FieldPath::split_list`]).
//!
//! **In an index definition** a path is stored as text. If no name needs quotes, it is the names
//! joined with dots, which nodes of the first release can read too. Any other path is stored as
//! users write it, with a zero byte at the end. No older definition ends like this, so all of them
//! keep their meaning. A lambda has a zero byte at the beginning.
//!
//! **Not supported:** positions in arrays.
//!
//! **See also:** `limits`, for the longest path.

use std::borrow::Cow;
use std::fmt::{self, Write as _};
use std::sync::Arc;

use super::Value;

/// The last character of a path in a definition, if the path has names in quotes.
const QUOTED: char = '\0';
/// The first character of a lambda in a definition.
const LAMBDA: char = '\0';

/// The path to a value in a document: one or more field names, the outermost first. In an index it
/// can be a lambda instead.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FieldPath(Way);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Way {
    Names(Arc<[Box<str>]>),
    Lambda(Arc<str>),
}

impl FieldPath {
    /// Reads a path from an index definition: names that are joined with dots, or a path with
    /// quotes that is marked as such.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core_base as psdb_core;
    /// use psdb_core::FieldPath;
    ///
    /// let city = FieldPath::new("addr.city");
    /// assert_eq!(city.names().collect::<Vec<_>>(), ["addr", "city"]);
    /// assert_eq!(city.to_string(), "addr.city");
    /// ```
    pub fn new(text: &str) -> FieldPath {
        if let Some(lambda) = FieldPath::lambda_in(text) {
            return FieldPath::of_lambda(lambda);
        }
        let written = FieldPath::quoted_in(text).and_then(|written| FieldPath::parse(written).ok());
        written.unwrap_or_else(|| FieldPath::of(text.split('.')))
    }

    /// Reads a path as users write it.
    ///
    /// # Errors
    ///
    /// A text that says what is wrong with it.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core_base as psdb_core;
    /// use psdb_core::FieldPath;
    ///
    /// let path = FieldPath::parse(r#"addr."zip.code""#)?;
    /// assert_eq!(path.names().collect::<Vec<_>>(), ["addr", "zip.code"]);
    /// assert!(FieldPath::parse(r#""addr.city"#).is_err(), "the quotes are not closed");
    /// # Ok::<(), String>(())
    /// ```
    pub fn parse(text: &str) -> Result<FieldPath, String> {
        let mut names = Vec::new();
        let mut rest = text;
        loop {
            let len = name_len(rest, &['.'])?;
            let (name, after) = rest.split_at(len);
            names.push(if name.starts_with('"') { unquoted(name)? } else { name.into() });
            match after.strip_prefix('.') {
                Some(next) => rest = next,
                None => return Ok(FieldPath(Way::Names(names.into()))),
            }
        }
    }

    /// The names, outermost first. A lambda has none.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        let names = match &self.0 {
            Way::Names(names) => &names[..],
            Way::Lambda(_) => &[],
        };
        names.iter().map(|name| &**name)
    }

    /// The path of an index definition as users write it, if it has names in quotes.
    pub(crate) fn quoted_in(definition: &str) -> Option<&str> {
        definition.strip_suffix(QUOTED).filter(|written| written.contains('"'))
    }

    /// The path as users write it. Names for which `needs_quotes` returns true are in quotes.
    fn written(&self, needs_quotes: impl Fn(&str) -> bool) -> String {
        let written = |name| {
            if needs_quotes(name) { Cow::Owned(quoted(name)) } else { Cow::Borrowed(name) }
        };
        self.names().map(written).collect::<Vec<_>>().join(".")
    }
}

#[doc(hidden)]
impl FieldPath {
    /// Splits a list of paths at its commas. A comma in quotes belongs to a name. A lambda goes to
    /// the end of the list.
    ///
    /// # Errors
    ///
    /// A text that says what is wrong with the quotes.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core_base as psdb_core;
    /// use psdb_core::FieldPath;
    ///
    /// assert_eq!(FieldPath::split_list("role,addr.city"), Ok(vec!["role", "addr.city"]));
    /// assert_eq!(FieldPath::split_list(r#""a,b",c"#), Ok(vec![r#""a,b""#, "c"]));
    /// ```
    pub fn split_list(text: &str) -> Result<Vec<&str>, String> {
        let mut paths = Vec::new();
        let mut start = 0;
        let mut at = 0;
        loop {
            if at == start && FieldPath::is_lambda(&text[start..]) {
                paths.push(&text[start..]);
                return Ok(paths);
            }
            at += name_len(&text[at..], &['.', ','])?;
            match text[at..].chars().next() {
                Some('.') => {}
                Some(_) => {
                    paths.push(&text[start..at]);
                    start = at + 1;
                }
                None => {
                    paths.push(&text[start..]);
                    return Ok(paths);
                }
            }
            at += 1;
        }
    }

    /// The path of these names.
    pub fn of<'a>(names: impl IntoIterator<Item = &'a str>) -> FieldPath {
        FieldPath(Way::Names(names.into_iter().map(Box::from).collect()))
    }

    pub fn of_lambda(text: &str) -> FieldPath {
        FieldPath(Way::Lambda(text.into()))
    }

    /// The lambda, if one computes the value.
    pub fn lambda(&self) -> Option<&str> {
        match &self.0 {
            Way::Names(_) => None,
            Way::Lambda(text) => Some(text),
        }
    }

    /// Whether a field of an index, as users write it, is a lambda. It has to use its document, so
    /// that a field may have a name such as `lambda max: nm`.
    pub fn is_lambda(written: &str) -> bool {
        let parts = written.trim_start().strip_prefix("lambda ").and_then(|l| l.split_once(':'));
        parts.is_some_and(|(parameter, body)| {
            let mut words = body.split(|c: char| !c.is_alphanumeric() && c != '_');
            words.any(|word| !word.is_empty() && word == parameter.trim())
        })
    }

    /// The lambda of an index definition, if it is one.
    pub fn lambda_in(definition: &str) -> Option<&str> {
        definition.strip_prefix(LAMBDA)
    }

    /// The path of an index definition as users write it.
    pub fn shown(definition: &str) -> String {
        match FieldPath::quoted_in(definition).or(FieldPath::lambda_in(definition)) {
            Some(written) => written.to_owned(),
            None if FieldPath::is_lambda(definition) => {
                FieldPath::new(definition).written(|_| true)
            }
            // An old definition, in which a quote is part of the name.
            None if definition.split('.').any(|name| name.starts_with('"')) => {
                FieldPath::new(definition).to_string()
            }
            None => definition.to_owned(),
        }
    }

    /// The text of this path in an index definition.
    pub fn to_definition(&self) -> String {
        let joined = match &self.0 {
            Way::Names(names) => names.join("."),
            Way::Lambda(text) => return format!("{LAMBDA}{text}"),
        };
        let is_plain = |name: &str| !name.starts_with('"') && !name.contains(['.', QUOTED]);
        if !joined.is_empty() && self.names().all(is_plain) {
            return joined;
        }
        self.to_string() + "\0"
    }

    /// This path as an argument of a command, with quotes if necessary. PSDB's shell and the shells
    /// of operating systems read it as one word.
    pub fn to_argument(&self) -> String {
        let text = self.to_string();
        if text.chars().all(|c| c.is_alphanumeric() || "._-/:@%+=".contains(c)) && !text.is_empty()
        {
            return text;
        }
        // Shells have no common way to write a single quote inside single quotes. So put the names
        // in double quotes, where it becomes a JSON escape.
        let text = if text.contains('\'') { self.written(|_| true) } else { text };
        format!("'{text}'")
    }
}

/// Writes the path as users write it.
impl fmt::Display for FieldPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(lambda) = self.lambda() {
            return f.write_str(lambda);
        }
        let is_empty = self.names().eq([""]);
        let needs_quotes = |name: &str| {
            is_empty
                || name.starts_with('"')
                || FieldPath::is_lambda(name)
                || name.contains(|c: char| ".,".contains(c) || c.is_control())
        };
        f.write_str(&self.written(needs_quotes))
    }
}

/// The length of the name at the beginning of `text`, including its quotes. The name ends at one of
/// the characters `ends`, or at the end of the text.
fn name_len(text: &str, ends: &[char]) -> Result<usize, String> {
    if !text.starts_with('"') {
        return Ok(text.find(ends).unwrap_or(text.len()));
    }

    let mut escaped = false;
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => {
                let len = at + 1;
                let next = text[len..].chars().next();
                return match next {
                    Some(next) if !ends.contains(&next) => Err(format!(
                        "after the name {} comes {next:?} instead of a dot",
                        &text[..len]
                    )),
                    _ => Ok(len),
                };
            }
            _ => {}
        }
    }
    Err(format!("the quotes of the name {text} are not closed"))
}

/// The name that is written in quotes, as a JSON string.
fn unquoted(name: &str) -> Result<Box<str>, String> {
    match Value::from_json(name) {
        Ok(Value::String(name)) => Ok(name.into()),
        _ => Err(format!("the name {name} is not written as JSON writes strings")),
    }
}

/// A name as a JSON string, without control characters and single quotes. So it fits into one line,
/// and into single quotes.
fn quoted(name: &str) -> String {
    let mut text = String::with_capacity(name.len() + 2);
    for c in Value::String(name.to_owned()).to_json().chars() {
        if c == '\'' || c.is_control() {
            let _ = write!(text, "\\u{:04x}", u32::from(c));
        } else {
            text.push(c);
        }
    }
    text
}

#[cfg(test)]
mod tests {
    //! Proves that every name can be written, that old definitions keep their meaning, and that a
    //! command reads the path that was written for it.

    use proptest::prelude::*;

    use super::FieldPath;

    fn names(path: &FieldPath) -> Vec<&str> {
        path.names().collect()
    }

    #[test]
    fn old_definitions_keep_their_meaning() {
        for text in
            ["age", "addr.city", "a,b", "a..b", ".", "\"a.b\"", "5\" wide", "\"", "it's", "a\\.b"]
        {
            let path = FieldPath::new(text);
            assert_eq!(names(&path), text.split('.').collect::<Vec<_>>(), "{text}");
        }
        for text in ["age", "addr.city", "a,b", "a..b", "5\" wide", "it's", "a\\.b"] {
            let written = FieldPath::parse(text).expect("a path");
            assert_eq!(written, FieldPath::new(text), "{text}");
            assert_eq!(written.to_definition(), text, "older nodes read the same");
        }
    }

    #[test]
    fn wrong_quotes_are_refused() {
        for (text, why) in [
            ("\"a.b", "not closed"),
            ("a.\"b", "not closed"),
            ("\"a\"b", "'b' instead of a dot"),
            ("\"a\\x\"", "as JSON writes strings"),
        ] {
            let refused = FieldPath::parse(text).expect_err(text);
            assert!(refused.contains(why), "{refused}");
        }
    }

    #[test]
    fn arguments_have_quotes_where_shells_need_them() {
        for (path, argument) in [
            (vec!["addr", "city"], "addr.city"),
            (vec!["Major Genre"], "'Major Genre'"),
            (vec!["a.b"], "'\"a.b\"'"),
            (vec!["a", "b,c"], "'a.\"b,c\"'"),
            (vec!["it's"], "'\"it\\u0027s\"'"),
            (vec!["$HOME"], "'$HOME'"),
            (vec![""], "'\"\"'"),
        ] {
            assert_eq!(FieldPath::of(path).to_argument(), argument);
        }
    }

    proptest! {
        #[test]
        fn every_name_can_be_written(
            all in prop::collection::vec(prop::collection::vec("[a.,\"'\\\\ \0\n\u{7f}$]{0,4}", 1..4), 1..4),
        ) {
            let paths: Vec<_> =
                all.iter().map(|names| FieldPath::of(names.iter().map(String::as_str))).collect();
            for path in &paths {
                prop_assert_eq!(&FieldPath::new(&path.to_definition()), path);
                prop_assert_eq!(FieldPath::parse(&path.to_string()), Ok(path.clone()));
                let argument = path.to_argument();
                let word = argument.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
                let word = word.unwrap_or(&argument);
                prop_assert!(!word.contains(['\'', '\n', '\0']), "{}", argument);
                prop_assert_eq!(FieldPath::parse(word), Ok(path.clone()));
            }
            let list: Vec<_> = paths.iter().map(FieldPath::to_string).collect();
            let joined = list.join(",");
            prop_assert_eq!(FieldPath::split_list(&joined), Ok(list.iter().map(String::as_str).collect()));
        }
    }
}
