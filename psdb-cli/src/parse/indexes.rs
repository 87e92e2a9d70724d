//! Parses `index` and `configure`, and the option `page` of `query` and `readall`.
//!
//! The database checks the names of indexes and fields.

use psdb::FieldPath;
use psdb::client::{Language, SearchKind};
use psdb::query::expr::Expr;

use super::scanner::is_lambda;
use super::tokens::Tokens;
use super::{Parsed, Parser, boolean, number, once};
use crate::command::{Command, Index, Page};

impl Parser<'_> {
    pub(super) fn index(&mut self) -> Parsed<Index> {
        let action = self.word("create, list or drop")?;
        match action.as_str() {
            "create" => self.create_index(),
            "list" => Ok(Index::List),
            "drop" => {
                Ok(Index::Drop { name: self.word("the index's name; 'index list' shows it")? })
            }
            other => Err(format!("unexpected '{other}'; an index is created, listed or dropped")),
        }
    }

    fn create_index(&mut self) -> Parsed<Index> {
        // A lambda without quotes goes to the end of the line, so options are taken from there.
        let mut ahead = self.tokens;
        let trailing = std::iter::from_fn(|| trailing_option(&mut ahead)).collect();
        let mut options = Vec::new();
        let text = match ahead.lambda()? {
            Some(lambda) if FieldPath::is_lambda(lambda) => {
                self.tokens = ahead;
                options = trailing;
                lambda.to_owned()
            }
            _ => self.word("a field, or several with commas between them")?,
        };
        let fields = FieldPath::split_list(&text)?.into_iter().map(str::to_string).collect();
        let mut condition = None;
        while let Some(word) = self.tokens.word()? {
            match word {
                "where" => once(&mut condition, self.lambda()?, "'where'")?,
                _ => options.push(word),
            }
        }

        let mut name = None;
        let mut kind = None;
        let mut wait = true;
        let mut is_unique = false;
        for word in options {
            match word.strip_prefix("name=") {
                Some(given) => once(&mut name, given.to_string(), "'name'")?,
                None if word == "--no-wait" => wait = false,
                None if word == "unique" => is_unique = true,
                None => once(&mut kind, search_kind(word)?, "the kind of the index")?,
            }
        }
        match (is_unique, wait) {
            (true, _) if kind.is_some() => Err("a search index cannot be unique".to_owned()),
            (true, true) => Ok(Index::CreateUnique { fields, name, condition }),
            (true, false) => {
                Err("a unique index has no '--no-wait': its answer names duplicates".to_owned())
            }
            _ if condition.is_some() => Err("only a unique index has 'where'".to_owned()),
            _ => Ok(Index::Create { fields, name, kind, wait }),
        }
    }

    pub(super) fn configure(&mut self) -> Parsed<Command> {
        let text = self.word("deny_full_scan=true or deny_full_scan=false")?;
        match text.strip_prefix("deny_full_scan=") {
            Some(value) => {
                Ok(Command::Configure { deny_full_scan: boolean("deny_full_scan", value)? })
            }
            None => Err(format!("there is no setting '{text}'; the only one is deny_full_scan")),
        }
    }

    /// What follows `page`: a size, and maybe `after` with the token of the previous page.
    pub(super) fn page(&mut self) -> Parsed<Page> {
        let size = self.number("page")?;
        let token =
            if self.flag("after")? { Some(self.word("a token after 'after'")?) } else { None };
        Ok(Page { size, token })
    }
}

/// Takes an option of `index create` from the end of a line.
fn trailing_option<'a>(tokens: &mut Tokens<'a>) -> Option<&'a str> {
    let is_option = |word: &str| {
        ["name=", "text=", "vector=", "signs="].iter().any(|option| word.starts_with(option))
            || matches!(word, "--no-wait" | "unique")
    };
    tokens.trailing_option(is_option).or_else(|| {
        // A lambda can end with a variable of this name.
        let Tokens::Line(rest) = *tokens else { return None };
        let has_option = is_lambda(rest) && Expr::parse(rest.trim_ascii()).is_err();
        has_option.then(|| tokens.trailing_option(|word| word == "text"))?
    })
}

/// The kind of search index that a word such as `text=english` names.
fn search_kind(word: &str) -> Parsed<SearchKind> {
    let dimensions = |kind: &str, text: &str| {
        u32::try_from(number(kind, text)?).map_err(|_| format!("{text} is too large for '{kind}'"))
    };
    match word.split_once('=') {
        Some(("text", language)) => {
            Language::named(language).map(SearchKind::Text).map_err(|error| error.to_string())
        }
        Some(("vector", text)) => dimensions("vector", text).map(SearchKind::Vector),
        Some(("signs", text)) => dimensions("signs", text).map(SearchKind::Signs),
        None if word == "text" => Ok(SearchKind::Text(Language::NONE)),
        None if matches!(word, "vector" | "signs") => {
            Err(format!("'{word}' needs the number of dimensions, such as {word}=384"))
        }
        _ => Err(format!("unexpected '{word}'; fields have commas between them")),
    }
}
