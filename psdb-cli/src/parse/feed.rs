//! Parses `feed`, `watch`, `live`, `undo` and `copy`.

use psdb::DocumentId;
use psdb::client::EventKind;

use super::constraints::age;
use super::scanner::is_lambda;
use super::{Parsed, Parser, number, once};
use crate::command::{Changes, Command, Feed, Start, Undo, Watch};

/// The units of a size with their bytes.
const SIZE_UNITS: [(&str, u64); 5] =
    [("", 1), ("KiB", 1 << 10), ("MiB", 1 << 20), ("GiB", 1 << 30), ("TiB", 1 << 40)];

impl Parser<'_> {
    pub(super) fn feed(&mut self) -> Parsed<Feed> {
        match self.tokens.word()? {
            None => Ok(Feed::Show),
            Some("token") => Ok(Feed::Token),
            Some("on") => self.feed_on(),
            Some("off") => Ok(Feed::Off { yes: self.flag("--yes")? }),
            Some(other) => Err(format!("unexpected '{other}'; write on, off or token")),
        }
    }

    fn feed_on(&mut self) -> Parsed<Feed> {
        let (mut max_age, mut bytes) = (None, None);
        while let Some(word) = self.tokens.word()? {
            match word.split_once('=') {
                Some(("age", text)) => once(&mut max_age, age("age", text)?, "'age'")?,
                Some(("bytes", text)) => once(&mut bytes, size(text)?, "'bytes'")?,
                _ => return Err(format!("unexpected '{word}'")),
            }
        }
        Ok(Feed::On { age: max_age, bytes })
    }

    /// `watch`, or `live`, which needs a lambda and has fewer starts.
    pub(super) fn watch(&mut self) -> Parsed<Watch> {
        const START: &str = "a start (after, since or snapshot)";
        let is_live = self.name == "live";
        let mut watch = Watch { is_live, ..Watch::default() };

        loop {
            let mut ahead = self.tokens;
            if ahead.lambda()?.is_some_and(is_lambda) {
                once(&mut watch.filter, self.lambda()?.into(), "a lambda")?;
                continue;
            }
            let Some(word) = self.tokens.word()? else { break };
            match word {
                "after" => {
                    let token = self.word("a token after 'after'")?;
                    once(&mut watch.start, Start::After(token), START)?;
                }
                "since" if !is_live => {
                    once(&mut watch.start, Start::Since(self.time(word)?), START)?;
                }
                "snapshot" if !is_live => once(&mut watch.start, Start::Snapshot, START)?,
                "limit" => once(&mut watch.limit, self.number("limit")?, "'limit'")?,
                "strict" => watch.strict = true,
                other => return Err(format!("unexpected '{other}'")),
            }
        }

        if is_live && watch.filter.is_none() {
            return Err("'live' needs a lambda; 'watch snapshot' follows all documents".into());
        }
        Ok(watch)
    }

    pub(super) fn undo(&mut self) -> Parsed<Command> {
        const WHAT: &str = "a change that 'history' or 'watch' shows, or a time, as in \
                            'undo deletes since 10m'";
        let mut yes = self.flag("--yes")?;
        if self.flag("apply")? {
            let plan = self.word("the plan that it has printed")?;
            // Naming a plan confirms it, but `--yes` is no mistake.
            self.flag("--yes")?;
            return Ok(Command::ApplyUndo { plan });
        }

        let (mut changes, mut until, mut document, mut kind) = (None, None, None, None);
        let mut dry_run = false;
        while let Some(word) = self.tokens.word()? {
            match word {
                "inserts" => once(&mut kind, EventKind::Insert, "a kind")?,
                "updates" => once(&mut kind, EventKind::Update, "a kind")?,
                "deletes" => once(&mut kind, EventKind::Delete, "a kind")?,
                "expiries" => once(&mut kind, EventKind::Expire, "a kind")?,
                "since" => once(&mut changes, Changes::Since(self.time(word)?), "what to undo")?,
                "until" => once(&mut until, self.time(word)?, "'until'")?,
                "document" => {
                    let id = DocumentId::new(self.word("an id after 'document'")?.as_str());
                    once(&mut document, id, "'document'")?;
                }
                "--yes" => yes = true,
                "--dry-run" => dry_run = true,
                _ if changes.is_some() => return Err(format!("unexpected '{word}'")),
                _ => {
                    let change =
                        word.parse().map_err(|_| format!("unexpected '{word}'; name {WHAT}"))?;
                    changes = Some(Changes::One(change));
                }
            }
        }
        let changes = changes.ok_or_else(|| format!("'undo' needs {WHAT}"))?;
        Ok(Command::Undo(Undo { changes, until, document, kind, yes, dry_run }))
    }

    pub(super) fn copy(&mut self) -> Parsed<Command> {
        if !self.flag("into")? {
            return Err("'copy' needs 'into' and a name for the new database".into());
        }
        let name = self.word("a name for the new database")?;
        if !self.flag("at")? {
            return Err("'copy' needs 'at' and a time after the name".into());
        }
        let time = self.time("at")?;
        Ok(Command::Copy { name, time, with_constraints: self.flag("--constraints")? })
    }

    /// Takes the time or the token after `keyword`. `10m ago` needs no quotes.
    fn time(&mut self, keyword: &str) -> Parsed<String> {
        let time = self.word(&format!("a time after '{keyword}', such as 10m, or a token"))?;
        Ok(if self.flag("ago")? { time + " ago" } else { time })
    }
}

/// Reads a number of bytes, which may have a unit.
fn size(text: &str) -> Parsed<u64> {
    let (count, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let Some((_, bytes)) = SIZE_UNITS.into_iter().find(|(name, _)| *name == unit) else {
        return Err(format!("'{text}' is no size; write a number of bytes, 500MiB or 2GiB"));
    };
    number("bytes", count)?
        .checked_mul(bytes)
        .ok_or_else(|| format!("{text} is too large for 'bytes'"))
}
