//! Cuts a command into its parts without changing them.
//!
//! A command is one line, or arguments that the user's system shell has cut already. [`Tokens`]
//! reads both from left to right. A part is a *word* (a name, a number, a keyword), the *rest* (a
//! document, a file), a *lambda* or an *array* of index fields.
//!
//! ```text
//! query 'lambda d: d["x"] > 1' limit 3      a line: word, quoted lambda, words
//! count lambda d: d["x"]  ==  "a  b"        a line: word, bare lambda to the end of the line
//! [read] [an id with spaces]                arguments: each is one part, as written
//! ```
//!
//! Invariants:
//! 1. Parts are slices of the input: all spaces and quotes inside them are kept.
//! 2. There are no escapes. A quoted part ends at the next quote of its own kind, which must be
//!    followed by a space or by the end of the line. Anything else is an error, except for a
//!    comma or a parenthesis in a pipeline.

use super::scanner::{self, is_lambda};

/// The parts of a command that are not read yet. To look ahead, read from a copy.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Tokens<'a> {
    /// A line of a script or of the shell.
    Line(&'a str),
    /// Arguments of a one-shot command.
    Arguments(&'a [String]),
}

/// Why a part cannot be read, as a text for the user.
pub(crate) type Malformed = String;

impl<'a> Tokens<'a> {
    /// Whether all parts are read.
    pub(crate) fn is_empty(&self) -> bool {
        match self {
            Tokens::Line(text) => text.trim_ascii_start().is_empty(),
            Tokens::Arguments(arguments) => arguments.is_empty(),
        }
    }

    /// Takes the next word, quoted or not.
    pub(crate) fn word(&mut self) -> Result<Option<&'a str>, Malformed> {
        let Tokens::Line(text) = self else { return Ok(self.argument()) };
        if let Some(inside) = take_quoted(text, &[])? {
            return Ok(Some(inside));
        }
        let (word, rest) = scanner::word(text);
        *text = rest;
        Ok((!word.is_empty()).then_some(word))
    }

    /// Takes the next word or lambda of a list, and returns whether it has quotes. In a line, a
    /// comma or a closing parenthesis may touch the quotes from outside.
    pub(crate) fn listed(&mut self) -> Result<Option<(&'a str, bool)>, Malformed> {
        let Tokens::Line(text) = self else { return Ok(self.argument().map(|it| (it, false))) };
        if let Some(inside) = take_quoted(text, &[',', ')'])? {
            return Ok(Some((inside, true)));
        }

        let start = text.trim_ascii_start();
        let (word, _) = scanner::word(start);
        let before_quote = [",'", ",\""].iter().filter_map(|it| word.find(it)).min();
        let end = match before_quote {
            _ if is_lambda(start) => start.len(),
            Some(comma) => comma + 1,
            None => word.len(),
        };
        *text = &start[end..];
        Ok((end > 0).then_some((&start[..end], false)))
    }

    /// Takes everything to the end of the line, or the next argument.
    pub(crate) fn rest(&mut self) -> Option<&'a str> {
        match self {
            Tokens::Arguments(_) => self.argument(),
            Tokens::Line(text) => {
                let rest = text.trim_ascii();
                *text = "";
                (!rest.is_empty()).then_some(rest)
            }
        }
    }

    /// Takes a document like [`Tokens::rest`], and removes single quotes around it if it comes from
    /// a line. Most system shells need these quotes, and no document starts with one.
    pub(crate) fn document(&mut self) -> Option<&'a str> {
        let rest = self.rest()?;
        match self {
            Tokens::Line(_) => Some(unquoted(rest, &['\''])),
            Tokens::Arguments(_) => Some(rest),
        }
    }

    /// Takes the name of a file: everything to the end of the line, with or without quotes.
    pub(crate) fn file(&mut self) -> Option<&'a str> {
        let rest = self.rest()?;
        match self {
            Tokens::Line(_) => Some(unquoted(rest, &['\'', '"'])),
            Tokens::Arguments(_) => Some(rest),
        }
    }

    /// Takes a lambda. In a line it is in quotes, or it is bare and goes to the end of the line.
    pub(crate) fn lambda(&mut self) -> Result<Option<&'a str>, Malformed> {
        if let Tokens::Line(text) = self
            && let Some(inside) = take_quoted(text, &[])?
        {
            return Ok(Some(inside));
        }
        Ok(self.rest())
    }

    /// Takes a patch that options may follow: a JSON object, or else what [`Tokens::lambda`] takes.
    pub(crate) fn patch(&mut self) -> Result<Option<&'a str>, Malformed> {
        if let Tokens::Line(text) = self
            && let Some((object, rest)) = object(text.trim_ascii_start())
        {
            *text = rest;
            return Ok(Some(object));
        }
        self.lambda()
    }

    /// Takes a bare lambda and the JSON object at the end of the line. Returns `None` and takes
    /// nothing if the line does not end with an object, or if the lambda is in quotes.
    ///
    /// The object is the longest one that follows a space. If the lambda itself ends with a dict,
    /// the text from that dict on is no valid JSON, because the object follows.
    pub(crate) fn lambda_before_document(
        &mut self,
    ) -> Result<Option<(&'a str, &'a str)>, Malformed> {
        let Tokens::Line(line) = self else { return Ok(None) };
        let text = line.trim_ascii();
        if take_quoted(&mut line.trim_ascii(), &[])?.is_some() {
            return Ok(None);
        }

        let starts = text.match_indices(" {").map(|(at, _)| at);
        let is_object =
            |at: &usize| object(&text[at + 1..]).is_some_and(|(_, rest)| rest.is_empty());
        let Some(at) = starts.into_iter().find(is_object) else { return Ok(None) };

        let lambda = text[..at].trim_ascii();
        let document = text[at..].trim_ascii();
        *line = "";
        Ok(Some((lambda, document)))
    }

    /// Takes a JSON array, if one comes next. An argument may have nothing after the array.
    pub(crate) fn array(&mut self) -> Result<Option<Vec<serde_json::Value>>, Malformed> {
        let text = match self {
            Tokens::Line(text) => text.trim_ascii_start(),
            Tokens::Arguments(arguments) => arguments.first().map_or("", String::as_str),
        };
        if !text.starts_with('[') {
            return Ok(None);
        }

        let mut values = serde_json::Deserializer::from_str(text).into_iter();
        let array = match values.next() {
            Some(Ok(serde_json::Value::Array(array))) => array,
            Some(Err(error)) => return Err(format!("the list is not valid JSON: {error}")),
            Some(Ok(_)) | None => return Err("the list is not a JSON array".to_string()),
        };

        let end = values.byte_offset();
        match self {
            Tokens::Line(line) => *line = &text[end..],
            Tokens::Arguments(arguments) => {
                let after = text[end..].trim_ascii();
                if !after.is_empty() {
                    return Err(format!("unexpected '{after}' after the list"));
                }
                *arguments = &arguments[1..];
            }
        }
        Ok(Some(array))
    }

    /// Takes an option from the end of a line, also in single quotes. A document comes before it.
    ///
    /// A JSON object ends with `}`, so a last word without `}` is not part of the document.
    pub(crate) fn trailing_option(&mut self, is_option: fn(&str) -> bool) -> Option<&'a str> {
        let Tokens::Line(text) = self else { return None };
        let trimmed = text.trim_ascii_end();
        let in_quotes = trimmed.strip_suffix('\'').and_then(|rest| rest.rsplit_once(" '"));
        let (before, word) = in_quotes
            .or_else(|| trimmed.rsplit_once(|c: char| c.is_ascii_whitespace()))
            .unwrap_or(("", trimmed));
        if !is_option(word) || word.contains('}') {
            return None;
        }
        *text = before;
        Some(word)
    }

    fn argument(&mut self) -> Option<&'a str> {
        let Tokens::Arguments(arguments) = self else { return None };
        let (first, rest) = arguments.split_first()?;
        *arguments = rest;
        Some(first)
    }
}

/// If a quote comes next in `line`, takes the quoted part and returns what is inside. A space, one
/// of `marks` or the end of the line must follow.
fn take_quoted<'a>(line: &mut &'a str, marks: &[char]) -> Result<Option<&'a str>, Malformed> {
    let text = line.trim_ascii_start();
    let Some((inside, rest)) = scanner::quoted(text) else { return Ok(None) };
    let quote = &text[..1];
    let rest = rest.ok_or_else(|| format!("the quote {quote} is not closed"))?;
    if rest.starts_with(|c: char| !c.is_ascii_whitespace() && !marks.contains(&c)) {
        return Err(format!(
            "after the closing {quote} comes '{}' without a space; to use {quote} inside, put the \
             other kind of quotes around the text",
            rest.chars().take(12).collect::<String>()
        ));
    }
    *line = rest;
    Ok(Some(inside))
}

/// If `text` starts with a JSON object, returns it, and what follows it.
fn object(text: &str) -> Option<(&str, &str)> {
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<serde::de::IgnoredAny>();
    (text.starts_with('{') && values.next()?.is_ok()).then(|| text.split_at(values.byte_offset()))
}

/// Returns `text` without the quotes around it, if it begins and ends with the same one of
/// `quotes`.
fn unquoted<'a>(text: &'a str, quotes: &[char]) -> &'a str {
    quotes.iter().find_map(|quote| text.strip_prefix(*quote)?.strip_suffix(*quote)).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    //! Proves that parts are cut as documented and that nothing inside them changes.

    use super::Tokens;

    #[test]
    fn words_are_cut_at_spaces_and_quotes() {
        let mut tokens = Tokens::Line("  one\ttwo '' 'a  b' \"it's\" x'y  ");
        let mut words = Vec::new();
        while let Some(word) = tokens.word().expect("well formed") {
            words.push(word);
        }
        assert_eq!(words, ["one", "two", "", "a  b", "it's", "x'y"]);
        assert!(tokens.is_empty());
    }

    #[test]
    fn unclosed_and_run_on_quotes_are_errors() {
        assert!(Tokens::Line("'abc").word().is_err());
        let message = Tokens::Line("'d['x'] > 1'").lambda().expect_err("ends too early");
        assert!(message.contains("x'] > 1'"), "{message}");
        assert!(Tokens::Line("'").word().is_err());
    }

    #[test]
    fn a_bare_lambda_may_stand_before_a_document() {
        let split = |line| Tokens::Line(line).lambda_before_document().expect("well formed");
        let pair = |lambda, json| Some((lambda, json));
        let line = r#"lambda d: d == {"a": 1} {"b": {"c": 2}}"#;
        assert_eq!(split(line), pair(r#"lambda d: d == {"a": 1}"#, r#"{"b": {"c": 2}}"#));
        assert_eq!(split("lambda d: True {}"), pair("lambda d: True", "{}"));
        assert_eq!(split("lambda d: True"), None);
        assert_eq!(split("'lambda d: True' {}"), None);
        assert_eq!(split("lambda d: {1: 2} {a: 1}"), None);
    }

    #[test]
    fn the_rest_keeps_its_spaces() {
        let mut tokens = Tokens::Line(r#"insert  {"a":  "x   y"}  "#);
        tokens.word().expect("a word");
        assert_eq!(tokens.rest(), Some(r#"{"a":  "x   y"}"#));
        assert_eq!(tokens.rest(), None);
    }

    #[test]
    fn a_document_may_stand_in_single_quotes_on_a_line() {
        assert_eq!(Tokens::Line("'{\"a\": 1}'").document(), Some("{\"a\": 1}"));
        let arguments = ["'{}'".to_string()];
        assert_eq!(Tokens::Arguments(&arguments).document(), Some("'{}'"));
    }

    #[test]
    fn a_file_may_have_spaces() {
        assert_eq!(Tokens::Line(" my films.ndjson ").file(), Some("my films.ndjson"));
        assert_eq!(Tokens::Line("\"my films\"").file(), Some("my films"));
        assert_eq!(Tokens::Line("-").file(), Some("-"));
    }

    #[test]
    fn arguments_are_taken_as_written() {
        let arguments = ["'quoted'".to_string(), String::new(), "  a  ".to_string()];
        let mut tokens = Tokens::Arguments(&arguments);
        assert_eq!(tokens.word().expect("a word"), Some("'quoted'"));
        assert_eq!(tokens.word().expect("a word"), Some(""));
        let lambda = tokens.lambda().expect("a lambda").expect("one is left");
        assert_eq!(lambda, "  a  ");
        assert!(tokens.is_empty());
    }

    #[test]
    fn an_array_ends_where_its_brackets_do() {
        let mut tokens = Tokens::Line(r#" ["a ] b", ["c", "d"]] shards=2"#);
        assert_eq!(tokens.array().expect("valid").expect("there").len(), 2);
        assert_eq!(tokens.word().expect("a word"), Some("shards=2"));
        assert!(Tokens::Line("[\"a\"").array().is_err());
        assert!(Tokens::Line("films").array().expect("no array").is_none());
    }

    #[test]
    fn a_trailing_option_is_not_taken_out_of_a_document() {
        let mut tokens = Tokens::Line(r#" {"a": 1} if_version=3 "#);
        assert_eq!(tokens.trailing_option(|word| word.contains('=')), Some("if_version=3"));
        assert_eq!(tokens.rest(), Some(r#"{"a": 1}"#));
        let mut tokens = Tokens::Line(r#"{"a": "x if_version=3"}"#);
        assert_eq!(tokens.trailing_option(|word| word.contains('=')), None);
    }
}
