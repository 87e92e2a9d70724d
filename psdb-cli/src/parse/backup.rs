//! Parses `backup` and `restore`.

use super::constraints::age;
use super::{Parsed, Parser, number, once};
use crate::command::{Backup, Prune, Verify};

impl Parser<'_> {
    pub(super) fn backup(&mut self) -> Parsed<Backup> {
        if self.flag("verify")? {
            return Ok(Backup::Verify(self.verify()?));
        }
        let plain_text = self.flag("--plain-text")?;
        let directory = self.path("a directory")?;
        if plain_text || self.flag("--plain-text")? {
            return Ok(Backup::Write { directory, plain_text: true });
        }
        // The word alone is the name of a directory.
        if directory == "prune" && !self.tokens.is_empty() {
            return Ok(Backup::Prune(self.prune()?));
        }
        Ok(Backup::Write { directory, plain_text })
    }

    fn prune(&mut self) -> Parsed<Prune> {
        let mut yes = self.flag("--yes")?;
        let directory = self.path("the directory of a backup")?;
        let mut keep = None;
        let mut older_than = None;
        while let Some(word) = self.tokens.word()? {
            match word.split_once('=') {
                Some(("keep", value)) => once(&mut keep, number("keep", value)?, "'keep'")?,
                Some(("older_than", value)) => {
                    once(&mut older_than, age("older_than", value)?, "'older_than'")?;
                }
                None if word == "--yes" => yes = true,
                _ => {
                    return Err(format!(
                        "unexpected '{word}'; keep=N, older_than=AGE or --yes may follow"
                    ));
                }
            }
        }
        if keep.is_none() && older_than.is_none() {
            return Err("'prune' needs keep=N, older_than=AGE or both".into());
        }
        Ok(Prune { directory, keep, older_than, yes })
    }

    fn verify(&mut self) -> Parsed<Verify> {
        let directory = self.path("the directory of a backup")?;
        let mut chosen = None;
        let mut scratch = None;
        let mut checks = Vec::new();
        while let Some(word) = self.tokens.word()? {
            match word.split_once('=') {
                Some(("number", value)) => once(&mut chosen, number("number", value)?, "'number'")?,
                Some(("in", value)) => once(&mut scratch, value.to_string(), "'in'")?,
                None if word == "check" => {
                    checks.push((self.word("the database to check")?, self.lambda()?));
                }
                _ => {
                    return Err(format!(
                        "unexpected '{word}'; number=N, in=DIR or check may follow"
                    ));
                }
            }
        }
        Ok(Verify { directory, number: chosen, scratch, checks })
    }

    pub(super) fn restore(&mut self) -> Parsed<Backup> {
        if self.flag("--abandon")? {
            return Ok(Backup::Abandon { yes: self.flag("--yes")? });
        }
        let mut plain_text = self.flag("--plain-text")?;
        let directory = self.path("the directory of a backup")?;
        let mut chosen = None;
        let mut shards = None;
        let mut databases = Vec::new();
        while let Some(word) = self.tokens.word()? {
            match word.split_once('=') {
                Some(("number", value)) => once(&mut chosen, number("number", value)?, "'number'")?,
                Some(("shards", value)) => {
                    let count = u32::try_from(number("shards", value)?).unwrap_or(u32::MAX);
                    once(&mut shards, count, "'shards'")?;
                }
                None if word == "--plain-text" => plain_text = true,
                _ => databases.push(word.to_string()),
            }
        }
        Ok(Backup::Restore { directory, number: chosen, shards, databases, plain_text })
    }
}
