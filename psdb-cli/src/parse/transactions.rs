//! Parses `begin` and `snapshot`.

use super::{Parsed, Parser};
use crate::command::Command;
use crate::help::SNAPSHOT_COMMANDS;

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

    /// What follows `snapshot` is a command of its own, and a mistake in it shows its usage.
    pub(super) fn snapshot(&mut self) -> Parsed<Command> {
        let Some(name) = self.tokens.word()?.filter(|name| SNAPSHOT_COMMANDS.contains(name)) else {
            return Err(format!("after 'snapshot' comes one of {}", SNAPSHOT_COMMANDS.join(", ")));
        };
        self.name = name;
        Ok(Command::Snapshot(Box::new(self.command()?)))
    }
}
