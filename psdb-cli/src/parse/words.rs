//! Reads the words of a pipeline, which may have commas between them.
//!
//! A comma is a part of its own, with or without spaces around it, also at the end of an argument:
//! a system shell makes one argument of `'lambda d: d["a"]',`. So is the
//! parenthesis that ends a pipeline within a step.
//!
//! [`Words`] remembers what the parser has looked for since the last word. So the text of a mistake
//! and the completion both follow from the grammar.

use psdb::FieldPath;

use super::pipelines::AGGREGATES;
use super::scanner::is_lambda;
use super::tokens::Tokens;
use super::{Parsed, spellings};
use crate::suggest::closest;

/// More than a pipeline has steps.
const MAX_DEPTH: usize = 64;

/// A part of a pipeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PipelineToken<'a> {
    Comma,
    /// The end of a pipeline within a step.
    Close,
    /// A word that can be a keyword.
    Bare(&'a str),
    /// A text that has quotes in a line. It is never a keyword.
    Quoted(&'a str),
}

/// What can come next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExpectedToken {
    Keyword(&'static str),
    Comma,
    Database,
    /// A field or a lambda.
    Field,
    File,
}

/// The parts that are not read yet. To look ahead, read from a clone.
#[derive(Clone, Debug)]
pub(super) struct Words<'a> {
    tokens: Tokens<'a>,
    /// The rest of a token that has commas.
    rest: &'a str,
    is_quoted: bool,
    previous: &'a str,
    /// Whether `previous` was read as a field, and has no quotes.
    follows_field: bool,
    /// How many pipelines within steps are open.
    depth: usize,
    expected: Vec<ExpectedToken>,
}

impl<'a> Words<'a> {
    /// The words that follow the word `previous`.
    pub(super) fn new(tokens: Tokens<'a>, previous: &'a str) -> Words<'a> {
        Words {
            tokens,
            rest: "",
            is_quoted: false,
            previous,
            follows_field: false,
            depth: 0,
            expected: Vec::new(),
        }
    }

    pub(super) fn peek(&self) -> Parsed<Option<PipelineToken<'a>>> {
        Words { expected: Vec::new(), ..*self }.next()
    }

    /// Takes one of `keywords`, if it comes next.
    pub(super) fn one_of(&mut self, keywords: &[&'static str]) -> Parsed<Option<&'static str>> {
        let next = self.peek()?;
        let found = keywords.iter().copied().find(|word| next == Some(PipelineToken::Bare(word)));
        match found {
            Some(_) => drop(self.next()?),
            None => self.expected.extend(keywords.iter().copied().map(ExpectedToken::Keyword)),
        }
        Ok(found)
    }

    /// Takes `keyword`, if it comes next.
    pub(super) fn take(&mut self, keyword: &'static str) -> Parsed<bool> {
        Ok(self.one_of(&[keyword])?.is_some())
    }

    /// Takes `keyword`, which has to come next.
    pub(super) fn need(&mut self, keyword: &'static str) -> Parsed<()> {
        if self.take(keyword)? { Ok(()) } else { Err(self.mistake(&format!("'{keyword}'"))) }
    }

    /// Takes a comma, if one comes next.
    pub(super) fn comma(&mut self) -> Parsed<bool> {
        if self.peek()? == Some(PipelineToken::Comma) {
            return self.next().map(|_| true);
        }
        if !self.expected.contains(&ExpectedToken::Comma) {
            self.expected.push(ExpectedToken::Comma);
        }
        Ok(false)
    }

    /// Takes any word. `what` describes it for a mistake, and `kinds` for completion.
    pub(super) fn text(&mut self, what: &str, kinds: &[ExpectedToken]) -> Parsed<&'a str> {
        if let Some(PipelineToken::Bare(text) | PipelineToken::Quoted(text)) = self.peek()? {
            self.next()?;
            self.follows_field =
                kinds == [ExpectedToken::Field] && !self.is_quoted && !is_lambda(text);
            return Ok(text);
        }
        self.expected.extend(kinds);
        Err(self.mistake(what))
    }

    /// Takes the name of a database or a file, or the value of an option. A comma has no meaning in
    /// it.
    pub(super) fn whole(&mut self, what: &str, kinds: &[ExpectedToken]) -> Parsed<&'a str> {
        if !self.rest.is_empty() || matches!(self.peek()?, None | Some(PipelineToken::Close)) {
            return self.text(what, kinds);
        }
        (self.rest, self.is_quoted) = self.tokens.listed()?.unwrap_or_default();
        let text = self.before_parentheses(self.rest);
        (self.previous, self.rest, self.follows_field) = (text, &self.rest[text.len()..], false);
        self.expected.clear();
        Ok(text)
    }

    /// Takes a JSON array, if one comes next.
    pub(super) fn array(&mut self) -> Parsed<Option<Vec<serde_json::Value>>> {
        if !self.rest.is_empty() {
            return Ok(None);
        }
        // Most system shells need quotes around it, and people then write them in a line too.
        let mut ahead = self.tokens;
        if let Ok(Some((quoted, true))) = ahead.listed()
            && let Some(array) = Tokens::Arguments(&[quoted.to_owned()]).array()?
        {
            self.tokens = ahead;
            return Ok(Some(array));
        }
        self.tokens.array()
    }

    /// Takes `(from`, if it comes next.
    pub(super) fn open(&mut self) -> Parsed<bool> {
        if self.peek()? == Some(PipelineToken::Bare("(")) {
            self.next()?;
            self.need("from")?;
        } else if !self.take("(from")? {
            return Ok(false);
        }
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(format!("more than {MAX_DEPTH} pipelines are within each other"));
        }
        Ok(true)
    }

    /// Takes the parenthesis that belongs to [`Words::open`].
    pub(super) fn close(&mut self) -> Parsed<()> {
        if self.peek()? != Some(PipelineToken::Close) {
            self.expected.push(ExpectedToken::Keyword(")"));
            self.end()?;
            return Err(self.mistake("')'"));
        }
        self.next()?;
        self.depth -= 1;
        Ok(())
    }

    /// Takes the name of a file, in which a comma has no meaning.
    pub(super) fn file(&mut self) -> Parsed<&'a str> {
        let file = if self.rest.is_empty() { self.tokens.word()? } else { None };
        let Some(file) = file.filter(|file| !file.is_empty()) else {
            self.expected.push(ExpectedToken::File);
            return Err(self.mistake("a file"));
        };
        self.previous = file;
        self.expected.clear();
        Ok(file)
    }

    /// Fails unless all words are read.
    pub(super) fn end(&self) -> Parsed<()> {
        let Some(next) = self.peek()? else { return Ok(()) };
        if let Some(mistake) = self.other_spelling() {
            return Err(mistake);
        }
        let keywords = self.keywords();
        let comma = if self.expected.contains(&ExpectedToken::Comma) { "a comma, or " } else { "" };
        let mistake = self.mistake(&format!("{comma}one of {}", keywords.join(", ")));

        let hint = match next {
            PipelineToken::Comma if comma.is_empty() => {
                "only lists of keys have commas; a lambda can return several fields".to_owned()
            }
            PipelineToken::Bare(word)
                if word.starts_with(['<', '>', '=', '!']) || is_operator(word) =>
            {
                "a condition is a lambda, such as 'lambda d: d[\"year\"] > 1990'".to_owned()
            }
            PipelineToken::Bare(word) if word.starts_with('-') => {
                "options stand before the command".into()
            }
            PipelineToken::Bare(word) if !self.follows_field && word.contains('.') => {
                "a pattern such as '*.csv', and the name of a file with a space, need quotes".into()
            }
            PipelineToken::Bare(word) => match closest(word, keywords) {
                Some(meant) => format!("did you mean '{meant}'?"),
                None if self.follows_field && !is_lambda(word) => {
                    format!("a name with a space needs quotes: '{} {word}'", self.previous)
                }
                None => return Err(mistake),
            },
            PipelineToken::Comma | PipelineToken::Close | PipelineToken::Quoted(_) => {
                return Err(mistake);
            }
        };
        Err(format!("{mistake}; {hint}"))
    }

    /// Like [`Words::mistake`], but it knows the spellings of SQL.
    pub(super) fn unexpected(&self, what: &str) -> String {
        self.other_spelling().unwrap_or_else(|| self.mistake(what))
    }

    /// The text of the mistake, if the next word or the field before it is known from SQL.
    fn other_spelling(&self) -> Option<String> {
        let previous = self.previous;
        let next = self.peek().ok()??;
        let (PipelineToken::Bare(word) | PipelineToken::Quoted(word)) = next else { return None };
        if self.follows_field
            && let Some(hint) = spellings::of_keyword(previous)
        {
            return Some(format!("unexpected '{previous}' before '{word}'; {hint}"));
        }

        let is_in_group = self.expected.contains(&ExpectedToken::Keyword("count"));
        let is_bare = next == PipelineToken::Bare(word);
        let known = spellings::of_keyword(word).or_else(|| spellings::of_call(word));
        let hint = match known {
            Some(hint) if is_bare => hint,
            _ if is_bare && !is_in_group && AGGREGATES.contains(&word) => {
                format!("an aggregate is a part of 'group': write 'group {word}'")
            }
            _ if is_in_group && previous == "count" && !self.is_like_keyword(word) => {
                "'count' has no field: write 'group FIELD count' for each value, or \
                 'count_values FIELD'"
                    .to_owned()
            }
            _ => return None,
        };
        Some(format!("unexpected '{word}' after '{previous}'; {hint}"))
    }

    fn is_like_keyword(&self, word: &str) -> bool {
        word.starts_with('-') || closest(word, self.keywords()).is_some()
    }

    /// The keywords that can come next.
    fn keywords(&self) -> Vec<&'static str> {
        let keywords = self.expected.iter().filter_map(|next| match next {
            ExpectedToken::Keyword(word) => Some(*word),
            _ => None,
        });
        keywords.collect()
    }

    /// The text of the mistake that `what` does not come next.
    pub(super) fn mistake(&self, what: &str) -> String {
        let previous = self.previous;
        let found = match self.peek() {
            Err(malformed) => return malformed,
            Ok(None) => return format!("the command ends after '{previous}'; expected {what}"),
            Ok(Some(PipelineToken::Comma)) => ",",
            Ok(Some(PipelineToken::Close)) => ")",
            Ok(Some(PipelineToken::Bare(text) | PipelineToken::Quoted(text))) => text,
        };
        format!("unexpected '{found}' after '{previous}'; expected {what}")
    }

    /// What the parser has looked for, if it has read all words.
    pub(super) fn expected_at_end(self) -> Vec<ExpectedToken> {
        if self.peek() == Ok(None) { self.expected } else { Vec::new() }
    }

    fn next(&mut self) -> Parsed<Option<PipelineToken<'a>>> {
        if self.rest.is_empty() {
            let Some(token) = self.tokens.listed()? else { return Ok(None) };
            (self.rest, self.is_quoted) = token;
        }
        self.expected.clear();
        self.follows_field = false;
        if let Some(rest) = self.rest.strip_prefix(',') {
            (self.previous, self.rest) = (",", rest.trim_ascii_start());
            return Ok(Some(PipelineToken::Comma));
        }
        if let Some(rest) =
            self.rest.strip_prefix(')').filter(|_| self.depth > 0 && !self.is_quoted)
        {
            (self.previous, self.rest) = (")", rest);
            return Ok(Some(PipelineToken::Close));
        }

        let text = if is_lambda(self.rest) {
            self.rest.trim_ascii_end().strip_suffix(',').unwrap_or(self.rest)
        } else {
            // What follows a comma may be a lambda, whose quotes are not those of a path.
            let mut commas = self.rest.match_indices(',').map(|(at, _)| &self.rest[..at]);
            let text = commas.find(|path| FieldPath::parse(path).is_ok()).unwrap_or(self.rest);
            self.before_parentheses(text)
        };
        (self.previous, self.rest) = (text, &self.rest[text.len()..]);
        Ok(Some(if self.is_quoted {
            PipelineToken::Quoted(text)
        } else {
            PipelineToken::Bare(text)
        }))
    }

    /// A word without the parentheses at its end that close pipelines.
    fn before_parentheses(&self, word: &'a str) -> &'a str {
        let unopened = word.matches(')').count().saturating_sub(word.matches('(').count());
        let closing = if self.is_quoted { 0 } else { unopened.min(self.depth) };
        (0..closing).fold(word, |word, _| word.strip_suffix(')').unwrap_or(word))
    }
}

fn is_operator(word: &str) -> bool {
    matches!(word, "and" | "or" | "not" | "is" | "in" | "like" | "between")
}
