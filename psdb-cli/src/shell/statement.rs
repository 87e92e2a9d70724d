//! Finds the end of a command when a user types or pastes several lines.
//!
//! In a script each line is a command. In the shell a command may span several lines: `insert`,
//! `update` and `replace` go on until their JSON object is closed, and other commands while a
//! bracket or the quote of a lambda is open. [`split`] cuts a pasted text into commands by this
//! rule. [`is_open`] tells the line editor to wait for more lines.
//!
//! Only the brackets and strings of the text are read. The database checks the rest.

use std::borrow::Cow;

use crate::parse::scanner::{self, LexemeKind};
use crate::parse::search;

/// The commands with a document, and the number of words before the document.
const WITH_DOCUMENT: [(&str, usize); 5] =
    [("insert", 1), ("insert_all", 1), ("update", 2), ("replace", 2), ("upsert_by", 2)];

/// Whether `text` is a command whose document or lambda is not closed yet.
pub(crate) fn is_open(text: &str) -> bool {
    match document(text) {
        Some(json) => !scanner::is_json_closed(json),
        // The words of a search may have any quotes and brackets.
        None => has_open_lambda(&text[..text.len() - search::after_options(text).len()]),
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
        // Only a closing bracket can end a document, so its other lines need no scan.
        let may_end = line.contains(['}', ']']) || !has_document(&current);
        if may_end && !is_open(&current) {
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
    let (name, _) = scanner::word(text);
    let (_, words) = WITH_DOCUMENT.iter().find(|(command, _)| *command == name)?;
    let rest = (0..*words).fold(text, |rest, _| scanner::word(rest).1).trim_ascii_start();
    let json = rest.strip_prefix('\'').unwrap_or(rest);
    json.starts_with(if name == "insert_all" { '[' } else { '{' }).then_some(json)
}

/// Whether the last lambda of `text` goes on: a bracket or the quote around it is open.
///
/// An empty line ends the command all the same, so a wrong bracket does not hold the user. A string
/// cannot go on in the next line, so an open one is a mistake, which is reported at once.
fn has_open_lambda(text: &str) -> bool {
    let is_ended = text.rsplit_once('\n').is_some_and(|(_, last)| last.trim().is_empty());
    let lexemes = scanner::lexemes(text);
    let count = |kind| lexemes.iter().filter(|lexeme| lexeme.kind == kind).count();
    let has_lambda = lexemes.iter().any(|lexeme| scanner::is(text, lexeme, "lambda"));
    let is_open = count(LexemeKind::Quote) % 2 == 1
        || count(LexemeKind::OpeningBracket) > count(LexemeKind::ClosingBracket);
    has_lambda && is_open && !is_ended && count(LexemeKind::Text { closed: false }) == 0
}

#[cfg(test)]
mod tests {
    //! Proves that a pasted document or lambda stays one command, and that every other line is a
    //! command.

    use super::{has_open_lambda, is_open, joined, split};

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
    fn a_document_has_no_single_quotes_and_no_round_brackets() {
        assert!(!is_open("insert {it's}") && !is_open("insert {(}"));
        assert!(is_open("insert {)") && is_open("insert '{\"a\": 1'"));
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

    #[test]
    fn a_lambda_goes_on_while_a_bracket_or_its_quote_is_open() {
        for open in [
            "query lambda d: (d[\"x\"] > 1",
            "query 'lambda d: d[\"x\"] > 1",
            "query 'lambda d: True' sort 'lambda d: (",
            "query lambda d: (\n  d[\"x\"] > 1",
        ] {
            assert!(has_open_lambda(open), "{open}");
        }
        for closed in [
            "query lambda d: d[\"x\"] == \"it's (\"",
            "query 'lambda d: d[\"x\"]' limit 3",
            "query lambda d: (\n",
            "query lambda d: d[\"x",
            "query lambda d: )(",
            "read 'a",
            "count",
        ] {
            assert!(!has_open_lambda(closed), "{closed}");
        }
    }
}
