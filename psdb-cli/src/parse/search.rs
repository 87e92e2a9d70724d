//! Parses `search`: its options, and then words to the end of the command.
//!
//! ```text
//! search --in title --limit 3 "dark knight" don't -robin limit
//!        options              words, as they are written
//! ```
//!
//! Invariant: the words are never cut, unquoted or checked here, so any text can follow `--`. The
//! first part that is not exactly an option begins them too.

use super::tokens::Tokens;
use super::{Parsed, Parser, once, scanner};
use crate::command::Search;

/// The options. All but `--any` have a value.
pub(crate) const OPTIONS: [&str; 7] =
    ["--any", "--in", "--language", "--limit", "--select", "--skip", "--where"];

impl Parser<'_> {
    pub(super) fn search(&mut self) -> Parsed<Search> {
        // After `explain`, a mistake shows the usage of `search`.
        self.name = "search";
        let mut search = self.search_options()?;
        let has_mark = take_one_of(&mut self.tokens, &["--"]).is_some();
        if !has_mark && self.tokens.is_empty() {
            return Err("'search' needs words".to_owned());
        }

        search.words = words(&mut self.tokens);
        if !has_mark {
            let is_like_option = |word: &&str| {
                word.strip_prefix("--").is_some_and(|name| name.starts_with(char::is_alphabetic))
            };
            let mut words = search.words.split_ascii_whitespace();
            search.like_option = words.find(is_like_option).map(str::to_owned);
        }
        Ok(search)
    }

    fn search_options(&mut self) -> Parsed<Search> {
        let mut search = Search::default();
        while let Some(option) = take_one_of(&mut self.tokens, &OPTIONS) {
            let quoted = format!("'{option}'");
            match option {
                "--any" => search.any_word = true,
                "--in" => once(&mut search.field, self.search_value(option, "a field")?, &quoted)?,
                "--language" => {
                    once(&mut search.language, self.search_value(option, "a language")?, &quoted)?;
                }
                "--limit" => once(&mut search.limit, self.number(option)?, &quoted)?,
                "--skip" => once(&mut search.skip, self.number(option)?, &quoted)?,
                "--select" => {
                    once(&mut search.select, self.search_value(option, "a lambda")?, &quoted)?;
                }
                _ => once(&mut search.filter, self.search_value(option, "a lambda")?, &quoted)?,
            }
        }
        Ok(search)
    }

    /// The value of an option. A lambda needs quotes, since words follow it.
    fn search_value(&mut self, option: &str, what: &str) -> Parsed<String> {
        if matches!(self.tokens, Tokens::Line(rest) if scanner::is_lambda(rest)) {
            return Err(format!(
                "put the lambda after '{option}' in quotes, since words follow it"
            ));
        }
        self.word(&format!("{what} after '{option}'"))
    }
}

/// The position of `search` in the words of a command, if it is a search.
pub(super) fn position(words: &[&str]) -> Option<usize> {
    match words {
        ["search", ..] => Some(0),
        ["explain" | "snapshot", "search", ..] => Some(1),
        ["explain", "analyze", "search", ..] | ["stale", _, "search", ..] => Some(2),
        _ => None,
    }
}

/// What follows `search` in a line, if it is a search.
pub(crate) fn after_name(line: &str) -> Option<&str> {
    let first: Vec<&str> = line.split_ascii_whitespace().take(3).collect();
    Some((0..=position(&first)?).fold(line, |rest, _| scanner::word(rest).1))
}

/// The end of a line that follows the options of a search. It is empty for any other command, and
/// while an option is incomplete.
pub(crate) fn after_options(line: &str) -> &str {
    let mut parser =
        Parser { name: "search", tokens: Tokens::Line(after_name(line).unwrap_or("")) };
    match (parser.search_options(), parser.tokens) {
        (Ok(_), Tokens::Line(rest)) => rest,
        _ => "",
    }
}

/// Takes one of `options`, if it comes next. In quotes it is a word to search for.
fn take_one_of(tokens: &mut Tokens<'_>, options: &[&'static str]) -> Option<&'static str> {
    let (next, rest) = match *tokens {
        Tokens::Line(text) => {
            let (word, rest) = scanner::word(text);
            (word, Tokens::Line(rest))
        }
        Tokens::Arguments(arguments) => {
            let (first, rest) = arguments.split_first()?;
            (first.as_str(), Tokens::Arguments(rest))
        }
    };
    let option = options.iter().copied().find(|option| *option == next)?;
    *tokens = rest;
    Some(option)
}

/// Takes all remaining parts as one text.
fn words(tokens: &mut Tokens<'_>) -> String {
    let parts: Vec<&str> = std::iter::from_fn(|| tokens.rest()).collect();
    match parts[..] {
        [whole] => whole.to_owned(),
        _ => parts.into_iter().map(with_quotes).collect::<Vec<_>>().join(" "),
    }
}

/// One of several arguments, with the quotes that a system shell has removed from a phrase.
fn with_quotes(argument: &str) -> String {
    if !argument.contains(char::is_whitespace) || argument.contains('"') {
        return argument.to_owned();
    }
    match argument.strip_prefix('-') {
        Some(phrase) => format!("-\"{phrase}\""),
        None => format!("\"{argument}\""),
    }
}

#[cfg(test)]
mod tests {
    //! Proves that options end where the words begin, and that the words stay as they are written.

    use crate::command::{Command, Search};
    use crate::parse;
    use crate::shell::statement::is_open;

    const TEXTS: [&str; 16] = [
        "\"dark knight\" bat* -robin",
        "don't stop",
        "to be or not to be limit",
        "limit 3",
        "'",
        "\"open",
        "\"a\"b  c",
        "\"--in\" title",
        "lambda (calculus",
        "'lambda x",
        "[1, {",
        "# sharp",
        "batman -h",
        "batman --help",
        "select * from films",
        "-robin 東京",
    ];

    fn search_of(command: Command) -> Search {
        match command {
            Command::Search(search) | Command::ExplainSearch { search, .. } => search,
            Command::Snapshot(inner) | Command::Stale(_, inner) => search_of(*inner),
            other => panic!("{other:?}"),
        }
    }

    fn parsed(line: &str) -> Search {
        search_of(parse::line(line).expect(line).expect("a command"))
    }

    fn from_arguments(arguments: &[&str]) -> Search {
        let arguments: Vec<String> = arguments.iter().map(ToString::to_string).collect();
        search_of(parse::arguments(&arguments).expect("it parses"))
    }

    #[test]
    fn any_text_is_words() {
        for prefix in ["", "explain ", "explain analyze ", "snapshot ", "stale 5s "] {
            for options in ["", "--any ", "--where 'lambda d: True' ", "-- "] {
                for text in TEXTS {
                    let line = format!("{prefix}search {options}{text}");
                    assert_eq!(parsed(&line).words, text, "{line}");
                    assert!(!is_open(&line), "{line}");
                }
            }
        }
        for text in TEXTS.into_iter().chain(["--in title", "--help", "-h", "--", ""]) {
            assert_eq!(parsed(&format!("search -- {text}")).words, text);
            assert_eq!(from_arguments(&["search", "--", text]).words, text);
        }
    }

    #[test]
    fn options_stand_before_the_words() {
        let line = "search --in 'Major Genre' --language en --any --skip 2 --limit 3 \
                    --where 'lambda d: d[\"a\"]' --select \"lambda d: d['b']\" bat --limit 4";
        let expected = Search {
            words: "bat --limit 4".into(),
            field: Some("Major Genre".into()),
            language: Some("en".into()),
            any_word: true,
            filter: Some("lambda d: d[\"a\"]".into()),
            select: Some("lambda d: d['b']".into()),
            skip: Some(2),
            limit: Some(3),
            like_option: Some("--limit".into()),
        };
        assert_eq!(parsed(line), expected);
        assert_eq!(parsed("search -- --limit 4").like_option, None);
        assert!(is_open("search --where 'lambda d: (\n  d[\"a\"]"));
    }

    #[test]
    fn one_of_several_arguments_can_be_a_phrase() {
        let words = |arguments: &[&str]| from_arguments(arguments).words;
        assert_eq!(
            words(&["search", "dark knight", "bat*", "-boy wonder"]),
            "\"dark knight\" bat* -\"boy wonder\""
        );
        assert_eq!(words(&["search", "--any", "dark knight"]), "dark knight");
        assert_eq!(words(&["search", "\"a b\" c", "d"]), "\"a b\" c d");
        assert_eq!(words(&["search don't \"stop now\""]), "don't \"stop now\"");
    }

    #[test]
    fn mistakes_in_options_are_named() {
        for (line, expected) in [
            ("search", "'search' needs words"),
            ("explain search --any", "'search' needs words"),
            ("search --in", "'search' needs a field after '--in'"),
            ("search --limit ten bats", "'--limit' needs a whole number, not 'ten'"),
            ("search --in a --in b bats", "'--in' is given twice"),
            ("search --where lambda d: True bats", "put the lambda after '--where' in quotes"),
        ] {
            let message = parse::line(line).expect_err(line).message();
            assert!(message.starts_with(expected), "{line}: {message}");
        }
        let help = Command::Help { topic: Some("search".into()) };
        assert_eq!(parse::line("search --help").expect("it parses"), Some(help));
    }
}
