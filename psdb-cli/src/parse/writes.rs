//! Parses changes of stored documents: of one, of the first that matches, or of all that match.
//!
//! In a line a patch has spaces, so the options behind it are taken from the end.

use psdb::operations::{Edit, Patch, QuerySpec, Returned, WriteSpec};
use psdb::{FieldPath, Timestamp};

use super::queries::matching;
use super::tokens::Tokens;
use super::{Parsed, Parser, boolean, number, once};
use crate::command::Command;

impl<'a> Parser<'a> {
    /// `update` or `replace`.
    pub(super) fn change(&mut self, edit: fn(Patch) -> Edit) -> Parsed<Command> {
        let id = self.word("a document's id")?.into();
        let mut options = self.trailing_options();
        let mut spec = WriteSpec::new(edit(patch(&self.document()?)));
        while let Some(word) = self.tokens.word()? {
            options.push(word);
        }
        set_options(&mut spec, &options)?;
        Ok(Command::WriteOne { id, spec })
    }

    pub(super) fn delete_document(&mut self) -> Parsed<Command> {
        let id = self.word("a document's id")?.into();
        let mut options = Vec::new();
        while let Some(word) = self.tokens.word()? {
            options.push(word);
        }
        let mut spec = WriteSpec::new(Edit::Delete);
        set_options(&mut spec, &options)?;
        Ok(Command::WriteOne { id, spec })
    }

    pub(super) fn update_many(&mut self) -> Parsed<Command> {
        let (query, patch) = match self.tokens.lambda_before_document()? {
            Some((filter, document)) => (matching(filter), patch(document)),
            None => (matching(&self.lambda()?), patch(&self.document()?)),
        };
        Ok(Command::WriteAll { query, spec: WriteSpec::new(Edit::Update(patch)), yes: false })
    }

    pub(super) fn delete_many(&mut self) -> Parsed<Command> {
        let yes = self.flag("--yes")?;
        let query = matching(&self.lambda()?);
        Ok(Command::WriteAll { query, spec: WriteSpec::new(Edit::Delete), yes })
    }

    pub(super) fn find_and_update(&mut self) -> Parsed<Command> {
        let options = self.trailing_options();
        let (query, text) = match self.tokens.lambda_before_document()? {
            Some((filter, document)) => (matching(filter), document),
            None => {
                let query = matching(&self.lambda()?);
                let missing = "'find_and_update' needs a patch after a lambda in quotes";
                (query, self.tokens.patch()?.ok_or(missing)?)
            }
        };
        self.write_first(query, Edit::Update(patch(text)), options)
    }

    pub(super) fn find_and_delete(&mut self) -> Parsed<Command> {
        let options = self.trailing_options();
        let query = matching(&self.lambda()?);
        self.write_first(query, Edit::Delete, options)
    }

    /// Takes the remaining options of a change of the first document that matches.
    fn write_first(
        &mut self,
        mut query: QuerySpec,
        edit: Edit,
        mut options: Vec<&'a str>,
    ) -> Parsed<Command> {
        while let Some(word) = self.tokens.word()? {
            match word {
                "sort" => self.sort(&mut query)?,
                _ => options.push(word),
            }
        }
        let mut spec = WriteSpec::new(edit);
        set_options(&mut spec, &options)?;
        Ok(Command::WriteFirst { query, spec })
    }

    /// Takes the options from the end of a line, and returns their words in the written order.
    fn trailing_options(&mut self) -> Vec<&'a str> {
        let is_option = |word: &str| {
            let names = ["if_created_at=", "if_version=", "unset=", "upsert="];
            word == "returning" || names.iter().any(|name| word.starts_with(name))
        };
        let mut words = Vec::new();
        loop {
            let mut ahead: Tokens<'a> = self.tokens;
            let which = ahead.trailing_option(|word| word.bytes().all(|b| b.is_ascii_lowercase()));
            if which.is_some() && ahead.trailing_option(|word| word == "returning").is_some() {
                self.tokens = ahead;
                words.extend(which.into_iter().chain(["returning"]));
            } else if let Some(option) = self.tokens.trailing_option(is_option) {
                words.push(option);
            } else {
                words.reverse();
                return words;
            }
        }
    }
}

/// A patch is a lambda if it begins with that word. A document begins with a bracket.
fn patch(text: &str) -> Patch {
    if text.trim_ascii_start().starts_with("lambda") {
        Patch::Lambda(text.to_owned())
    } else {
        Patch::Json(text.to_owned())
    }
}

fn set_options(spec: &mut WriteSpec, words: &[&str]) -> Parsed<()> {
    let is_deletion = spec.edit == Edit::Delete;
    let mut returned = None;
    let mut words = words.iter().copied();
    while let Some(word) = words.next() {
        match word.split_once('=') {
            Some((name @ "upsert", value)) if !is_deletion => spec.upsert = boolean(name, value)?,
            Some(("unset", paths)) if !is_deletion => {
                spec.unset.extend(FieldPath::split_list(paths)?.into_iter().map(String::from));
            }
            Some((name @ "if_version", value)) => {
                once(&mut spec.if_version, number(name, value)?, "'if_version'")?;
            }
            Some(("if_created_at", value)) => {
                let time = Timestamp::parse(value).ok_or_else(|| {
                    format!(
                        "'if_created_at' needs a time like 2026-11-22T08:15:30.250Z, not '{value}'"
                    )
                })?;
                once(&mut spec.if_created_at, time, "'if_created_at'")?;
            }
            None if word == "returning" => {
                let which = match words.next() {
                    Some("old") => Returned::Old,
                    Some("new") if !is_deletion => Returned::New,
                    _ if is_deletion => return Err("a deletion has only 'returning old'".into()),
                    _ => return Err("after 'returning' comes old or new".into()),
                };
                once(&mut returned, which, "'returning'")?;
            }
            _ => return Err(format!("unexpected '{word}'")),
        }
    }
    spec.returned = returned.unwrap_or_default();
    Ok(())
}
