//! Parses `migrate`.

use super::resharding::shard_count;
use super::{Parsed, Parser, once};
use crate::command::{Migrate, MigrationTarget};

const OPTIONS: &str = "shards=N, ca=FILE, cert=FILE, key=FILE, user=NAME, password_file=FILE, \
                       token_file=FILE and --plain-text";

impl Parser<'_> {
    pub(super) fn migrate(&mut self) -> Parsed<Migrate> {
        if self.tokens.is_empty() {
            return Ok(Migrate::Show);
        }
        let is_switch = self.flag("switch")?;
        let is_undo = !is_switch && self.flag("undo")?;

        let (mut target, mut url) = (MigrationTarget::default(), None);
        let (mut yes, mut is_forced) = (false, false);
        while let Some(word) = self.tokens.word()? {
            match word.split_once('=') {
                None if word == "--yes" => yes = true,
                None if word == "--plain-text" => target.plain_text = true,
                None if word == "--force" && is_undo => is_forced = true,
                _ if word.contains("://") => once(&mut url, word.to_string(), "the target")?,
                None if word.starts_with("--") => {
                    return Err(format!("unexpected '{word}'; the options are {OPTIONS}"));
                }
                None => target.databases.push(word.to_string()),
                Some((name, value)) => set_option(&mut target, name, value)?,
            }
        }

        let security = &target.security;
        if security.cert.is_some() != security.key.is_some() {
            return Err("cert=FILE and key=FILE need each other".into());
        }
        if security.user.is_some() && security.token_file.is_some() {
            return Err("give user=NAME or token_file=FILE, not both".into());
        }
        match url {
            Some(_) if is_forced => Err("--force does not ask the target; leave it out".into()),
            None if is_forced => Ok(Migrate::ForceUndo { databases: target.databases, yes }),
            None => {
                Err("name the target as psdb://HOST:PORT, or as psdbs://HOST:PORT with TLS".into())
            }
            Some(url) => {
                let target = MigrationTarget { url, ..target };
                Ok(match (is_switch, is_undo) {
                    (true, _) => Migrate::Switch { target, yes },
                    (_, true) => Migrate::Undo { target, yes },
                    _ => Migrate::Copy(target),
                })
            }
        }
    }
}

fn set_option(target: &mut MigrationTarget, name: &str, value: &str) -> Parsed<()> {
    let (security, what) = (&mut target.security, format!("'{name}'"));
    match name {
        "shards" => once(&mut target.shards, shard_count(value)?, &what),
        "ca" => once(&mut security.ca, value.into(), &what),
        "cert" => once(&mut security.cert, value.into(), &what),
        "key" => once(&mut security.key, value.into(), &what),
        "user" => once(&mut security.user, value.into(), &what),
        "password_file" => once(&mut security.password_file, value.into(), &what),
        "token_file" => once(&mut security.token_file, value.into(), &what),
        // The value may be a password.
        _ => Err(format!("there is no option {what}; there are {OPTIONS}")),
    }
}
