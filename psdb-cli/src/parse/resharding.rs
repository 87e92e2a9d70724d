//! Parses `reshard`.

use super::{Parsed, Parser, number};
use crate::command::Reshard;

impl Parser<'_> {
    pub(super) fn reshard(&mut self) -> Parsed<Reshard> {
        let (mut action, mut wait, mut is_dry_run) = (None, true, false);
        while !self.tokens.is_empty() {
            match self.word("shards=N or abort")?.as_str() {
                "--no-wait" => wait = false,
                "--dry-run" => is_dry_run = true,
                word if action.is_none() => action = Some(word.to_owned()),
                word => return Err(format!("unexpected '{word}'")),
            }
        }

        let has_flag = is_dry_run || !wait;
        match action.as_deref() {
            None if !has_flag => Ok(Reshard::Show),
            Some("abort") if !has_flag => Ok(Reshard::Abort),
            Some(word) if let Some(count) = word.strip_prefix("shards=") => {
                let shards = shard_count(count)?;
                Ok(if is_dry_run {
                    Reshard::Estimate { shards }
                } else {
                    Reshard::Begin { shards, wait }
                })
            }
            _ => Err("write 'reshard shards=N' for the database in use, or 'reshard abort'".into()),
        }
    }
}

/// Reads a number of shards.
pub(super) fn shard_count(text: &str) -> Parsed<u32> {
    let count = number("shards", text)?;
    u32::try_from(count).map_err(|_| format!("{count} shards are too many"))
}
