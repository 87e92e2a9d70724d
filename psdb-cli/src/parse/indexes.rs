//! Parses `index` and `configure`, and the option `page` of `query` and `readall`.
//!
//! The database checks the names of indexes and fields.

use psdb::FieldPath;

use super::{Parsed, Parser, boolean, once};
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
        let is_option =
            |word: &str| word.starts_with("name=") || matches!(word, "--no-wait" | "unique");
        let trailing = std::iter::from_fn(|| ahead.trailing_option(is_option)).collect();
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
        let mut wait = true;
        let mut is_unique = false;
        for word in options {
            match word.strip_prefix("name=") {
                Some(given) => once(&mut name, given.to_string(), "'name'")?,
                None if word == "--no-wait" => wait = false,
                None if word == "unique" => is_unique = true,
                None => {
                    return Err(format!("unexpected '{word}'; fields have commas between them"));
                }
            }
        }
        match (is_unique, wait) {
            (true, true) => Ok(Index::CreateUnique { fields, name, condition }),
            (true, false) => {
                Err("a unique index has no '--no-wait': its answer names duplicates".to_owned())
            }
            _ if condition.is_some() => Err("only a unique index has 'where'".to_owned()),
            _ => Ok(Index::Create { fields, name, wait }),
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
