//! Helps the line editor: colours, and the end of a command that goes over several lines.
//!
//! **See also:** [`complete`](super::complete), which completes words.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Write as _;

use psdb::operations::Description;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hint, Hinter};
use rustyline::validate::{ValidationContext, ValidationResult, Validator};
use rustyline::{Context, Helper};

use super::statement;
use crate::output::Colors;
use crate::parse::scanner::{LexemeKind, is, lexemes};

/// How many different values of each field are kept for completion.
pub(super) const VALUES: usize = 50;

/// Helps the line editor.
pub(crate) struct EditorHelper {
    /// Whether this is `psdb dev`, which has more commands.
    pub(super) dev: bool,
    colors: Colors,
    /// The names of the databases, as the cluster last reported them.
    pub(super) databases: Vec<String>,
    /// The current database.
    pub(super) database: Option<String>,
    /// The fields of some documents of the current database, and of that of the last pipeline.
    pub(super) fields: Vec<(String, Description)>,
    /// Whether the line has any text. After Ctrl-C the line editor does not return the line.
    pub(super) has_text: Cell<bool>,
}

impl EditorHelper {
    pub(super) fn new(dev: bool, color: bool) -> EditorHelper {
        let colors = if color { Colors::ANSI } else { Colors::NONE };
        EditorHelper {
            dev,
            colors,
            databases: Vec::new(),
            database: None,
            fields: Vec::new(),
            has_text: Cell::new(false),
        }
    }
}

impl Validator for EditorHelper {
    fn validate(&self, context: &mut ValidationContext<'_>) -> rustyline::Result<ValidationResult> {
        // A pasted text may have several commands. Only the last one can be incomplete.
        let is_open =
            statement::split(context.input()).last().is_some_and(|last| statement::is_open(last));
        Ok(if is_open { ValidationResult::Incomplete } else { ValidationResult::Valid(None) })
    }
}

impl Highlighter for EditorHelper {
    fn highlight<'l>(&self, line: &'l str, _pos: usize) -> Cow<'l, str> {
        let mut colored = String::with_capacity(line.len() * 2);
        for lexeme in lexemes(line) {
            let text = &line[lexeme.range.clone()];
            let style = match lexeme.kind {
                LexemeKind::Text { .. } => self.colors.text,
                LexemeKind::Number => self.colors.number,
                LexemeKind::Keyword if is(line, &lexeme, "lambda") => self.colors.dimmed,
                LexemeKind::Keyword => self.colors.word,
                LexemeKind::Word if lexeme.range.start == 0 => self.colors.name,
                _ => {
                    colored.push_str(text);
                    continue;
                }
            };
            // Writing to a String cannot fail.
            let _ = write!(colored, "{style}{text}{style:#}");
        }
        Cow::Owned(colored)
    }

    fn highlight_prompt<'b, 's: 'b, 'p: 'b>(
        &'s self,
        prompt: &'p str,
        _default: bool,
    ) -> Cow<'b, str> {
        let style = self.colors.dimmed;
        Cow::Owned(format!("{style}{prompt}{style:#}"))
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        let style = self.colors.dimmed;
        Cow::Owned(format!("{style}{hint}{style:#}"))
    }

    /// Each key can change the colours of what follows it.
    fn highlight_char(&self, _line: &str, _pos: usize, kind: CmdKind) -> bool {
        kind != CmdKind::MoveCursor
    }
}

/// A note behind the cursor. It is never inserted.
pub(crate) struct EditorHint(&'static str);

impl Hint for EditorHint {
    fn display(&self) -> &str {
        self.0
    }

    fn completion(&self) -> Option<&str> {
        None
    }
}

impl Hinter for EditorHelper {
    type Hint = EditorHint;

    /// In a new line of an open command, says how it ends.
    fn hint(&self, line: &str, pos: usize, _: &Context<'_>) -> Option<EditorHint> {
        // The line editor asks for a hint after each change of the line.
        self.has_text.set(!line.is_empty());
        let earlier = line.strip_suffix('\n').filter(|_| pos == line.len())?;
        let is_open = statement::split(earlier).last().is_some_and(|last| statement::is_open(last));
        let text = if statement::has_document(earlier) {
            "a bracket is open"
        } else {
            "a bracket or a quote is open; Enter runs the command as it is"
        };
        is_open.then_some(EditorHint(text))
    }
}

impl Helper for EditorHelper {}

#[cfg(test)]
mod tests {
    //! Proves that colours change nothing but the colours.

    use rustyline::highlight::Highlighter as _;

    use super::EditorHelper;

    #[test]
    fn the_text_stays_the_same() {
        let line = "query 'lambda d: d[\"é\"] is not None' limit 3";
        assert_eq!(EditorHelper::new(false, false).highlight(line, 0), line);
        let colored = EditorHelper::new(false, true).highlight(line, 0).into_owned();
        assert!(colored.contains("\u{1b}[36mquery\u{1b}[0m"), "{colored}");
        let mut plain = String::new();
        for part in colored.split('\u{1b}') {
            plain.push_str(
                part.split_once('m').filter(|_| part.starts_with('[')).map_or(part, |p| p.1),
            );
        }
        assert_eq!(plain, line);
    }
}
