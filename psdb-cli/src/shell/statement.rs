//! Finds the end of a command when a user types or pastes several lines.
//!
//! In a script each line is a command. In the shell a command may span several lines: `insert`,
//! `update` and `replace` go on until their JSON object is closed, and other commands while a
//! bracket or the quote of a lambda is open. [`split`] cuts a pasted text into commands by this
//! rule. [`is_open`] tells the line editor to wait for more lines.
//!
//! Only the brackets and strings of the text are read. The database checks the rest.

use std::borrow::Cow;

use crate::parse::scanner::has_open_lambda;

/// The commands with a document, and the number of words before the document.
const WITH_DOCUMENT: [(&str, usize); 5] =
    [("insert", 1), ("insert_all", 1), ("update", 2), ("replace", 2), ("upsert_by", 2)];

/// Whether `text` is a command whose document or lambda is not closed yet.
pub(crate) fn is_open(text: &str) -> bool {
    match document(text) {
        Some(json) => !is_closed(json),
        None => has_open_lambda(text),
    }
}

/// Whether `text` is a command with a document.
pub(super) fn has_document(text: &str) -> bool {
    document(text).is_some()
}

/// The command on one line, as the parser reads it. In a lambda a new line means the same as a
/// space. A document keeps its lines.
pub(crate) fn joined(text: &str) -> Cow<'_, str> {
    match document(text) {
        None if text.contains(['\n', '\r']) => Cow::Owned(text.replace(['\n', '\r'], " ")),
        _ => Cow::Borrowed(text),
    }
}

/// Cuts `text` into commands. The last one may be incomplete.
pub(crate) fn split(text: &str) -> Vec<String> {
    let mut commands = Vec::new();
    let mut current = String::new();
    for line in text.split('\n') {
        if !current.is_empty() {
            current.push('\n');
        }
        current.push_str(line);
        if !is_open(&current) {
            commands.push(std::mem::take(&mut current));
        }
    }
    if !current.is_empty() {
        commands.push(current);
    }
    commands.retain(|command| !command.trim_ascii().is_empty());
    commands
}

/// The part of a command from the `{` of its document on; `None` if it has no document.
fn document(text: &str) -> Option<&str> {
    let mut rest = text.trim_ascii_start();
    let name = rest.split_ascii_whitespace().next()?;
    let (_, words) = WITH_DOCUMENT.iter().find(|(command, _)| *command == name)?;
    for _ in 0..*words {
        let end = rest.find(|c: char| c.is_ascii_whitespace())?;
        rest = rest[end..].trim_ascii_start();
    }
    let json = rest.strip_prefix('\'').unwrap_or(rest);
    json.starts_with(if name == "insert_all" { '[' } else { '{' }).then_some(json)
}

/// Whether all brackets of `json` are closed. Brackets inside strings do not count.
fn is_closed(json: &str) -> bool {
    let mut depth = 0_i64;
    let mut in_string = false;
    let mut escaped = false;
    for byte in json.bytes() {
        match byte {
            _ if escaped => escaped = false,
            b'\\' if in_string => escaped = true,
            b'"' => in_string = !in_string,
            b'{' | b'[' if !in_string => depth += 1,
            b'}' | b']' if !in_string => depth -= 1,
            _ => {}
        }
        if depth <= 0 && !in_string {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    //! Proves that a pasted document or lambda stays one command, and that every other line is a
    //! command.

    use super::{is_open, joined, split};

    #[test]
    fn a_document_may_span_lines() {
        assert!(is_open("insert {\"a\": ["));
        assert!(is_open("insert {\"a\": \"}"));
        assert!(is_open("update a1 {"));
        assert!(is_open("insert_all [{},") && !is_open("insert_all [{},\n{}]"));
        for closed in
            ["insert {}", "insert {\"a\": \"{\"}", "insert", "insert x", "update {", "count {"]
        {
            assert!(!is_open(closed), "{closed}");
        }
        assert!(!is_open(r#"insert {"a": "\"}"}"#));
    }

    #[test]
    fn a_lambda_may_span_lines() {
        let pasted = "query lambda d: (\n  d[\"a\"] > 1\n)\ncount";
        assert_eq!(split(pasted), ["query lambda d: (\n  d[\"a\"] > 1\n)", "count"]);
        assert_eq!(joined("count lambda d: (\n1)"), "count lambda d: ( 1)");
        assert_eq!(joined("insert {\n}"), "insert {\n}");
        assert_eq!(split("count lambda d: (\n\nlist"), ["count lambda d: (\n", "list"]);
    }

    #[test]
    fn a_paste_is_cut_into_commands() {
        let pasted =
            "use films\n\ninsert {\n  \"a\": 1\n}\ncount lambda d: d[\"a\"] == 1\nread x\n";
        assert_eq!(
            split(pasted),
            ["use films", "insert {\n  \"a\": 1\n}", "count lambda d: d[\"a\"] == 1", "read x"]
        );
        assert_eq!(split("insert {\n\"a\""), ["insert {\n\"a\""]);
        assert!(split(" \n").is_empty());
    }
}
