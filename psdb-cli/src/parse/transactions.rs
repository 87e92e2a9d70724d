//! Parses `begin`, `snapshot` and `stale`.

use super::{Parsed, Parser};
use crate::command::{Command, Pipeline, Query};
use crate::help::{SNAPSHOT_COMMANDS, STALE_COMMANDS};
use crate::settings;

impl Parser<'_> {
    pub(super) fn begin(&mut self) -> Parsed<Command> {
        if !self.flag("read")? {
            return Ok(Command::Begin);
        }
        if !self.flag("only")? {
            return Err("'only' is missing after 'read'".to_owned());
        }

        let mut databases = Vec::new();
        while let Some(name) = self.tokens.word()? {
            databases.push(name.to_owned());
        }
        Ok(Command::BeginReadOnly { databases })
    }

    pub(super) fn snapshot(&mut self) -> Parsed<Command> {
        Ok(Command::Snapshot(self.inner_command(&SNAPSHOT_COMMANDS)?))
    }

    pub(super) fn stale(&mut self) -> Parsed<Command> {
        let max_age = self.word("the largest age of the answer, such as 5s")?;
        let max_age = settings::duration(&max_age).map_err(|failure| failure.message())?;
        let command = self.inner_command(&STALE_COMMANDS)?;
        let word = match *command {
            Command::Query(Query { into: Some(_), .. }) => "into",
            Command::Pipeline(Pipeline { to: Some(_), .. }) => "to",
            _ => return Ok(Command::Stale(max_age, command)),
        };
        Err(format!("a file has no place for the age, so 'stale' has no '{word}'"))
    }

    /// What follows a prefix is a command of its own, and a mistake in it shows its usage.
    fn inner_command(&mut self, names: &[&str]) -> Parsed<Box<Command>> {
        let Some(name) = self.tokens.word()?.filter(|name| names.contains(name)) else {
            return Err(format!("after '{}' comes one of {}", self.name, names.join(", ")));
        };
        self.name = name;
        Ok(Box::new(self.command()?))
    }
}
