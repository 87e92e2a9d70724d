//! Parses `backup` and `restore`.

use super::{Parsed, Parser, number, once};
use crate::command::{Backup, Verify};

impl Parser<'_> {
    pub(super) fn backup(&mut self) -> Parsed<Backup> {
        if self.flag("verify")? {
            return Ok(Backup::Verify(self.verify()?));
        }
        Ok(Backup::Write { directory: self.path("a directory")? })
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
        let directory = self.path("the directory of a backup")?;
        let mut chosen = None;
        let mut databases = Vec::new();
        while let Some(word) = self.tokens.word()? {
            match word.strip_prefix("number=") {
                Some(value) => once(&mut chosen, number("number", value)?, "'number'")?,
                None => databases.push(word.to_string()),
            }
        }
        Ok(Backup::Restore { directory, number: chosen, databases })
    }
}
