//! Parses a line, or the arguments of a one-shot command, into a [`Command`].
//!
//! The same code reads both: [`Tokens`] hides where the parts come from. The parser only checks the
//! form of a command: its words, numbers and options. Documents, names and lambdas are kept as
//! written.
//!
//! `COMMAND --help` is `help COMMAND`, so that no command takes `--help` as a name.
//!
//! A mistake is a [`Failure::Usage`] with the reason and the usage of the command.
//!
//! **See also:** [`statement`](crate::shell::statement), which finds the end of a document that
//! spans several lines.

mod backup;
mod constraints;
mod feed;
mod files;
mod indexes;
mod members;
mod migration;
pub(super) mod pipelines;
mod queries;
mod resharding;
pub(super) mod scanner;
pub(super) mod search;
mod spellings;
pub(super) mod tokens;
mod transactions;
mod users;
pub(super) mod words;
mod writes;

use std::time::Duration;

use psdb::operations::{Edit, QuerySpec};

use crate::command::{Command, Constraint, Fault, Lock, Setting, SystemShell};
use crate::failure::Failure;
use crate::help::Availability;
use crate::{help, settings};
use tokens::Tokens;

/// Parses one line; `None` if it is empty or a comment.
pub(crate) fn line(text: &str) -> Result<Option<Command>, Failure> {
    let text = text.trim_ascii();
    if text.is_empty() || scanner::is_comment(text) {
        return Ok(None);
    }
    // A command can hold megabytes of JSON, so only one that may ask for help is split.
    if ["--help", "-h"].iter().any(|flag| text.ends_with(flag))
        && let Some(help) = help_request(&text.split_ascii_whitespace().collect::<Vec<_>>())
    {
        return Ok(Some(help));
    }
    command(Tokens::Line(text)).map(Some)
}

/// Parses the arguments of a one-shot command, of which there is at least one. A single one with
/// spaces is a line.
pub(crate) fn arguments(arguments: &[String]) -> Result<Command, Failure> {
    if let [only] = arguments
        && only.contains(|c: char| c.is_ascii_whitespace())
        && let Some(command) = line(only)?
    {
        return Ok(command);
    }
    command(Tokens::Arguments(arguments))
}

/// Returns the command `help` for a command whose last word is `--help` or `-h`.
///
/// The word keeps its meaning as the id or the unique value of a document, which a script may get
/// from anywhere, at the end of a lambda, and after the first word of a search.
pub(crate) fn help_request(words: &[&str]) -> Option<Command> {
    let [name, between @ .., "--help" | "-h"] = words else { return None };
    let is_id = matches!(*name, "read" | "delete_doc") && between.is_empty();
    let is_value = *name == "read_by" && !between.is_empty();
    let is_word = search::position(words).is_some_and(|at| at < between.len());
    if is_id || is_value || is_word || between.contains(&"lambda") {
        return None;
    }

    let offline = if between.first() == Some(&"--offline") { " --offline" } else { "" };
    let topic = help::topic_of(&format!("{name}{offline}"))?;
    Some(Command::Help { topic: Some(topic.name.to_owned()) })
}

/// Refuses an unknown option where the name of a file or a directory is expected.
pub(crate) fn check_path(path: &str) -> Parsed<()> {
    if path.starts_with("--") {
        return Err(format!("there is no option '{path}'; for a path, write './{path}'"));
    }
    Ok(())
}

/// The name that the answer has if the command with these words fails.
pub(crate) fn command_name<'a>(mut words: impl Iterator<Item = &'a str>) -> &'a str {
    match words.next().unwrap_or("") {
        "stale" => words.nth(1).filter(|it| help::STALE_COMMANDS.contains(it)).unwrap_or("stale"),
        first => first,
    }
}

/// The first word of a line.
pub(crate) fn first_word(text: &str) -> &str {
    scanner::word(text).0
}

fn command(mut tokens: Tokens<'_>) -> Result<Command, Failure> {
    let mut ahead = tokens;
    let first: Vec<_> = std::iter::from_fn(|| ahead.word().ok()?).take(3).collect();
    if spellings::is_other_language(&first) {
        return Err(Failure::OtherLanguage);
    }

    let name = tokens.word().map_err(Failure::usage)?.unwrap_or("");
    let mut parser = Parser { name, tokens };
    let command = parser.command().map_err(|message| parser.mistake(message))?;

    if !parser.tokens.is_empty() {
        let is_argument = matches!(parser.tokens, Tokens::Arguments(_));
        let next = parser.tokens.rest().unwrap_or("");
        let misplaced = is_argument && next.starts_with('-');
        let hint = if misplaced { "; options stand before the command" } else { "" };
        return Err(parser.mistake(format!("unexpected '{next}'{hint}")));
    }
    Ok(command)
}

/// The name of the command, and the parts that are not parsed yet.
struct Parser<'a> {
    name: &'a str,
    tokens: Tokens<'a>,
}

/// A parsed part, or the text of the mistake in it.
type Parsed<T> = Result<T, String>;

impl Parser<'_> {
    fn command(&mut self) -> Parsed<Command> {
        Ok(match self.name {
            "create" => self.create()?,
            "use" => Command::Use { name: self.word("a database's name")? },
            "list" => Command::List,
            "describe" => Command::Describe { limit: self.limit()? },
            "configure" => self.configure()?,
            "index" => Command::Index(self.index()?),
            "expiry" => Command::Constraint(self.expiry()?),
            "rule" => Command::Constraint(self.rule()?),
            "constraints" => Command::Constraint(Constraint::List),
            "delete" => {
                let before = self.flag("--yes")?;
                let name = self.word("a database's name")?;
                Command::Delete { name, yes: before || self.flag("--yes")? }
            }
            "clear" => Command::Clear { yes: self.flag("--yes")? },
            "insert" => Command::Insert { document: self.document()? },
            "insert_all" => {
                let documents = self.tokens.document().ok_or("'insert_all' needs a JSON array")?;
                Command::InsertAll { documents: documents.to_owned() }
            }
            "read" => Command::Read { id: self.word("a document's id")? },
            "read_by" => {
                let index = self.word("the name of a unique index")?;
                let value = self.tokens.document().ok_or("'read_by' needs a value")?.to_owned();
                Command::ReadBy { index, value }
            }
            "upsert_by" => {
                let index = self.word("the name of a unique index")?;
                Command::UpsertBy { index, document: self.document()? }
            }
            "readall" => self.read_all()?,
            "query" => Command::Query(self.query()?),
            "search" => Command::Search(self.search()?),
            "from" => Command::Pipeline(self.pipeline()?),
            "explain" => self.explain()?,
            "count" => {
                let filter = self.tokens.lambda()?.map(Into::into);
                Command::Count(QuerySpec { filter, ..QuerySpec::default() })
            }
            "distinct" | "group" => self.group()?,
            "update_many" => self.update_many()?,
            "delete_many" => self.delete_many()?,
            "find_and_update" => self.find_and_update()?,
            "find_and_delete" => self.find_and_delete()?,
            "update" => self.change(Edit::Update)?,
            "replace" => self.change(Edit::Replace)?,
            "delete_doc" => self.delete_document()?,
            "begin" => self.begin()?,
            "commit" => Command::Commit,
            "abort" => Command::Abort,
            "snapshot" => self.snapshot()?,
            "stale" => self.stale()?,
            "feed" => Command::Feed(self.feed()?),
            "watch" | "live" => Command::Watch(self.watch()?),
            "history" => Command::History { id: self.word("a document's id")? },
            "undo" => self.undo()?,
            "copy" => self.copy()?,
            "import" => Command::Import(self.import()?),
            "export" => Command::Export(self.export()?),
            "backup" => Command::Backup(self.backup()?),
            "restore" => Command::Backup(self.restore()?),
            "compact" => Command::Compact,
            "reshard" => Command::Reshard(self.reshard()?),
            "migrate" => Command::Migrate(self.migrate()?),
            "workers" => Command::Workers,
            "masters" => Command::Masters,
            "shards" => Command::Shards { by_name: self.flag("--names")? },
            "status" => self.status()?,
            "worker" => Command::Member(self.worker()?),
            "upgrade" => Command::Member(self.upgrade()?),
            "master" => Command::Member(self.master()?),
            "shard" => Command::Member(self.shard()?),
            "lock" => Command::Lock(self.lock()?),
            "set" => Command::Set(self.setting()?),
            "user" => Command::User(self.user()?),
            "help" => self.help()?,
            "console" => Command::Console { port: self.port()? },
            "version" => Command::Version,
            "completion" => Command::Completion { shell: self.system_shell()? },
            "man" => Command::Man,
            "exit" | "quit" => Command::Exit,
            "kill" | "restart" | "pause" | "partition" | "heal" | "drop" => {
                Command::Fault(self.fault()?)
            }
            // `mistake` makes the message.
            _unknown => return Err(String::new()),
        })
    }

    /// A mistake in this command, with its usage.
    fn mistake(&self, message: String) -> Failure {
        match help::topic_of(self.name) {
            Some(topic) if topic.place != Availability::Offline => {
                Failure::Usage { message, usage: Some(topic.usage) }
            }
            Some(topic) => Failure::usage(format!(
                "'{}' runs only as one command: psdb {}",
                self.name, topic.usage
            )),
            None if self.name == "rollback" => {
                Failure::usage("unknown command 'rollback'; 'abort' discards a transaction")
            }
            None => Failure::UnknownCommand { name: self.name.to_owned() },
        }
    }

    /// The name of a command. It can have two words, such as `export --offline`.
    fn help(&mut self) -> Parsed<Command> {
        let Some(topic) = self.tokens.word()? else { return Ok(Command::Help { topic: None }) };
        let offline = if self.flag("--offline")? { " --offline" } else { "" };
        Ok(Command::Help { topic: Some(format!("{topic}{offline}")) })
    }

    fn setting(&mut self) -> Parsed<Option<Setting>> {
        let Some(name) = self.tokens.word()? else { return Ok(None) };
        Ok(Some(match name {
            "output" => {
                let format = settings::format(&self.word("a form of output")?);
                Setting::Output(format.map_err(|failure| failure.message())?)
            }
            "pager" => match self.word("on or off after 'pager'")?.as_str() {
                "on" => Setting::Pager(true),
                "off" => Setting::Pager(false),
                other => return Err(format!("the pager is on or off, not '{other}'")),
            },
            "skip_errors" => match self.word("on or off after 'skip_errors'")?.as_str() {
                "on" => Setting::SkipErrors(true),
                "off" => Setting::SkipErrors(false),
                other => return Err(format!("skip_errors is on or off, not '{other}'")),
            },
            "rows" => {
                let rows = self.number("rows")?;
                Setting::Rows(usize::try_from(rows).map_err(|_| format!("{rows} is too large"))?)
            }
            other => {
                return Err(format!(
                    "there is no setting '{other}'; there are output, pager, rows, skip_errors"
                ));
            }
        }))
    }

    fn system_shell(&mut self) -> Parsed<SystemShell> {
        match self.word("bash, zsh or fish")?.as_str() {
            "bash" => Ok(SystemShell::Bash),
            "zsh" => Ok(SystemShell::Zsh),
            "fish" => Ok(SystemShell::Fish),
            other => Err(format!("there is no completion for '{other}'")),
        }
    }

    fn word(&mut self, what: &str) -> Parsed<String> {
        match self.tokens.word()? {
            Some(word) => Ok(word.to_string()),
            None => Err(format!("'{}' needs {what}", self.name)),
        }
    }

    fn status(&mut self) -> Parsed<Command> {
        let check = self.flag("--check")?;
        if !self.flag("--wait")? {
            return Ok(Command::Status { check, wait: None });
        }
        // A wait that ends without health always fails, as a check does.
        self.flag("--check")?;
        let limit = self.tokens.word()?.map(settings::duration).transpose();
        let limit = limit.map_err(|failure| failure.message())?;
        self.flag("--check")?;
        Ok(Command::Status { check: true, wait: Some(limit.unwrap_or(Duration::MAX)) })
    }

    /// Takes the name of a file or a directory.
    fn path(&mut self, what: &str) -> Parsed<String> {
        let path = self.word(what)?;
        check_path(&path)?;
        Ok(path)
    }

    fn document(&mut self) -> Parsed<String> {
        match self.tokens.document() {
            Some(document) => Ok(document.to_string()),
            None => Err(format!("'{}' needs a document, such as {{\"name\": \"Ada\"}}", self.name)),
        }
    }

    fn lambda(&mut self) -> Parsed<String> {
        match self.tokens.lambda()? {
            Some(lambda) => Ok(lambda.to_owned()),
            None => Err("a lambda is missing, such as lambda d: d[\"age\"] > 30".to_string()),
        }
    }

    /// Takes `flag` if it comes next.
    fn flag(&mut self, flag: &str) -> Parsed<bool> {
        let mut ahead = self.tokens;
        if ahead.word()? == Some(flag) {
            self.tokens = ahead;
            return Ok(true);
        }
        Ok(false)
    }

    fn number(&mut self, keyword: &str) -> Parsed<u64> {
        let text = self.tokens.word()?.ok_or_else(|| format!("'{keyword}' needs a number"))?;
        number(keyword, text)
    }

    fn port(&mut self) -> Parsed<Option<u16>> {
        let port = self.flag("--port")?.then(|| self.number("--port")).transpose()?;
        port.map(u16::try_from).transpose().map_err(|_| "'--port' is at most 65535".into())
    }

    fn create(&mut self) -> Parsed<Command> {
        let name = self.word("a name for the database")?;
        let mut indexes = None;
        let mut shards = None;
        let mut deny_full_scan = None;

        while !self.tokens.is_empty() {
            if let Some(list) = self.tokens.array()? {
                let fields = list.iter().map(index_fields).collect::<Parsed<_>>()?;
                once(&mut indexes, fields, "the list of indexes")?;
                continue;
            }
            let word = self.tokens.word()?.unwrap_or("");
            if let Some(value) = word.strip_prefix("deny_full_scan=") {
                once(&mut deny_full_scan, boolean("deny_full_scan", value)?, "'deny_full_scan'")?;
                continue;
            }
            let Some(count) = word.strip_prefix("shards=") else {
                return Err(format!(
                    "unexpected '{word}'; indexes are a JSON array such as [\"name\"]"
                ));
            };
            once(&mut shards, resharding::shard_count(count)?, "'shards'")?;
        }

        Ok(Command::Create {
            name,
            indexes: indexes.unwrap_or_default(),
            shards,
            deny_full_scan: deny_full_scan.unwrap_or(false),
        })
    }

    /// Takes `limit N`, if it comes next.
    fn limit(&mut self) -> Parsed<Option<u64>> {
        if self.flag("limit")? { self.number("limit").map(Some) } else { Ok(None) }
    }

    fn lock(&mut self) -> Parsed<Lock> {
        let action = self.word("acquire, renew, release or list")?;
        if action == "list" {
            return Ok(Lock::List);
        }
        if !matches!(action.as_str(), "acquire" | "renew" | "release") {
            return Err(format!("unexpected '{action}'; a lock is acquired, renewed or released"));
        }

        let name = self.word("the lock's name")?;
        if action == "acquire" {
            let [ttl, wait] = self.durations(["ttl", "wait"])?;
            return Ok(Lock::Acquire { name, ttl, wait });
        }

        let token = number("token", &self.word("the token that 'lock acquire' returned")?)?;
        if action == "release" {
            return Ok(Lock::Release { name, token });
        }
        let [ttl] = self.durations(["ttl"])?;
        Ok(Lock::Renew { name, token, ttl })
    }

    /// Takes all remaining parts, which must be options such as `ttl=30s`. They may be in any
    /// order, each at most once. Returns their values in the order of `names`.
    fn durations<const N: usize>(&mut self, names: [&str; N]) -> Parsed<[Option<Duration>; N]> {
        let mut found = [None; N];
        while let Some(word) = self.tokens.word()? {
            let (name, value) = word.split_once('=').unwrap_or((word, ""));
            let Some(position) = names.iter().position(|known| *known == name) else {
                return Err(format!("unexpected '{word}'"));
            };
            // `settings::duration` refuses 0, which only `wait` may be.
            let value = match value {
                "0" | "0s" | "0ms" if name == "wait" => Duration::ZERO,
                _ => settings::duration(value).map_err(|failure| failure.message())?,
            };
            once(&mut found[position], value, &format!("'{name}'"))?;
        }
        Ok(found)
    }

    fn fault(&mut self) -> Parsed<Fault> {
        const NODE: &str = "a node's name; 'status' lists them";
        Ok(match self.name {
            "kill" => Fault::Kill(self.word(NODE)?),
            "restart" => Fault::Restart(self.word(NODE)?),
            "pause" => Fault::Pause(self.word(NODE)?),
            "partition" => self.partition()?,
            "heal" => Fault::Heal,
            _ => Fault::Drop(self.percent()?),
        })
    }

    fn partition(&mut self) -> Parsed<Fault> {
        let text = self.tokens.rest().unwrap_or("");
        let names = |side: &str| -> Vec<String> {
            side.split(',').map(|name| name.trim_ascii().to_string()).collect()
        };
        let sides: Vec<Vec<String>> = text.split('|').map(names).collect();
        if sides.iter().flatten().any(String::is_empty) {
            return Err("a partition needs nodes on both sides of '|'".to_string());
        }
        match <[Vec<String>; 2]>::try_from(sides) {
            Ok([left, right]) => Ok(Fault::Partition(left, right)),
            Err(_) => Err("a partition has two sides with one '|' between them".to_string()),
        }
    }

    fn percent(&mut self) -> Parsed<u8> {
        let text = self.word("the percentage of messages to lose")?;
        let percent = number("drop", text.strip_suffix('%').unwrap_or(&text))?;
        match u8::try_from(percent) {
            Ok(percent @ 0..=100) => Ok(percent),
            _ => Err(format!("{percent} is not a percentage; use 0 to 100")),
        }
    }
}

fn boolean(keyword: &str, text: &str) -> Parsed<bool> {
    match text {
        "true" => Ok(true),
        "false" => Ok(false),
        other => Err(format!("'{keyword}' is true or false, not '{other}'")),
    }
}

fn number(keyword: &str, text: &str) -> Parsed<u64> {
    // `parse` alone would accept a leading '+'.
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(format!("'{keyword}' needs a whole number, not '{text}'"));
    }
    text.parse().map_err(|_| format!("{text} is too large for '{keyword}'"))
}

/// Puts `value` into `slot`, which must be empty.
fn once<T>(slot: &mut Option<T>, value: T, what: &str) -> Parsed<()> {
    match slot.replace(value) {
        None => Ok(()),
        Some(_) => Err(format!("{what} is given twice")),
    }
}

/// The fields of one index: `"name"`, or `["last", "first"]` for an index on several fields.
fn index_fields(value: &serde_json::Value) -> Parsed<Vec<String>> {
    let field = |value: &serde_json::Value| match value {
        serde_json::Value::String(field) => Ok(field.clone()),
        other => Err(format!("an index names fields, which are strings, not {other}")),
    };
    match value {
        serde_json::Value::Array(fields) if fields.is_empty() => {
            Err("an index needs at least one field".to_string())
        }
        serde_json::Value::Array(fields) => fields.iter().map(field).collect(),
        other => Ok(vec![field(other)?]),
    }
}

#[cfg(test)]
mod tests;
