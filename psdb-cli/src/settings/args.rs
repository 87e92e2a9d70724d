//! The command line of `psdb`.
//!
//! This module only defines the options. [`Settings`](super::Settings) combines them with the
//! environment and `psdb.toml`. Options come before the command. All words from the name of the
//! command on are kept as written. Only `dev` is a subcommand with its own options.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand, ValueEnum};

use super::keys::KeyArguments;
use super::security::SecurityArguments;
use crate::help;

/// The shell and one-shot client of PSDB, a sharded, replicated document database.
#[derive(Debug, Parser)]
#[command(
    name = "psdb",
    version,
    disable_help_subcommand = true,
    override_usage = "psdb [OPTIONS] [COMMAND ...]\n       psdb dev [OPTIONS]",
    after_help = after_help(),
)]
pub(crate) struct CliArguments {
    #[command(flatten)]
    pub(crate) common: Common,
    /// Connect to a running cluster through one or more of its nodes [env: PSDB_MASTERS]
    #[arg(long, value_name = "HOST:PORT,...", conflicts_with = "data_dir")]
    pub(crate) masters: Option<String>,
    #[command(flatten)]
    pub(crate) security: SecurityArguments,
    #[command(subcommand)]
    pub(crate) action: Option<CliAction>,
}

/// The part after the options.
#[derive(Debug, Subcommand)]
pub(crate) enum CliAction {
    /// The same shell on a whole cluster in this process, with commands that cause faults
    Dev(Dev),
    /// One command of the shell.
    #[command(external_subcommand)]
    Command(Vec<String>),
}

/// The options of `psdb` and of `psdb dev`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Common {
    /// Keep the database in DIR; without this option it is temporary [env: PSDB_DATA_DIR]
    #[arg(long, value_name = "DIR", global = true)]
    pub(crate) data_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) keys: KeyArguments,
    /// Keep at most N bytes of a database on disk in memory; the default is a quarter of the memory
    /// [env: PSDB_CACHE_BYTES]
    #[arg(long, value_name = "N", global = true)]
    pub(crate) cache_bytes: Option<u64>,
    /// Work on this database, as after `use NAME` [env: PSDB_DATABASE]
    #[arg(short, long, value_name = "NAME", global = true)]
    pub(crate) database: Option<String>,
    /// Run the commands in FILE, one on each line; '-' is standard input, '#' begins a comment
    #[arg(short, long, value_name = "FILE", global = true)]
    pub(crate) file: Option<PathBuf>,
    /// Run this line as one of a script; repeat it for several commands, such as a transaction
    #[arg(short, long = "command", value_name = "LINE", global = true)]
    pub(crate) commands: Vec<String>,
    /// simple | table | json | ndjson | csv; the default is simple on a terminal, ndjson on a pipe
    /// [env: PSDB_OUTPUT]
    #[arg(short, long, value_name = "FORMAT", global = true)]
    pub(crate) output: Option<String>,
    /// Write all CSV and TSV for spreadsheets, so that no text becomes a formula
    #[arg(long, global = true)]
    pub(crate) for_spreadsheets: bool,
    /// Leave out the documents on which a lambda raises, and count them, instead of failing
    #[arg(long, global = true)]
    pub(crate) skip_errors: bool,
    /// Read settings from the table [client] of FILE; the default is psdb.toml here, if it exists
    /// [env: PSDB_CONFIG]
    #[arg(long, value_name = "FILE", global = true)]
    pub(crate) config: Option<PathBuf>,
    /// Continue after a command fails; the exit code is that of the first failure
    #[arg(long, global = true)]
    pub(crate) keep_going: bool,
    #[arg(long, value_name = "DURATION", global = true, help = timeout_help())]
    pub(crate) timeout: Option<String>,
    /// Give a name in lambdas a value: -p name=TEXT, or -p age:=JSON. Use it for all input of a
    /// script
    #[arg(short, long = "parameter", value_name = "NAME=VALUE", global = true)]
    pub(crate) parameters: Vec<String>,
    /// Do not ask before deleting
    #[arg(short, long, global = true)]
    pub(crate) yes: bool,
    /// Write no notes and no progress to standard error
    #[arg(short, long, global = true, conflicts_with = "verbose")]
    pub(crate) quiet: bool,
    /// Write more to standard error, such as every acknowledged batch of an import
    #[arg(short, long, global = true)]
    pub(crate) verbose: bool,
    /// Use colours: always, never, or on a terminal; a result in a pipe or a file never has any
    #[arg(
        long,
        value_name = "WHEN",
        hide_default_value = true,
        default_value = "auto",
        global = true
    )]
    pub(crate) color: When,
}

/// Options of `psdb dev`.
#[derive(Clone, Debug, Args)]
pub(crate) struct Dev {
    /// Number of masters
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    pub(crate) masters: u32,
    /// Number of workers
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=99))]
    pub(crate) workers: u32,
    /// Number of replicas of each shard; the default is 3, or the number of workers if that is less
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=99))]
    pub(crate) replicas: Option<u32>,
    /// Number of shards; it cannot be changed later
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=4096))]
    pub(crate) shards: u32,
    /// Seed for all random choices of the cluster, also those of faults
    #[arg(long, value_name = "N")]
    pub(crate) seed: Option<u64>,
    #[command(subcommand)]
    pub(crate) action: Option<DevAction>,
}

/// The part after the options of `dev`.
#[derive(Clone, Debug, Subcommand)]
pub(crate) enum DevAction {
    /// One command of the shell.
    #[command(external_subcommand)]
    Command(Vec<String>),
}

/// When to use colours.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum When {
    Auto,
    Always,
    Never,
}

fn after_help() -> String {
    let variables = help::VARIABLES.map(|(name, meaning)| format!("  {name:14}{meaning}"));
    format!(
        "Commands; without one, psdb is a shell on a terminal and runs a script from a pipe. \
         'psdb help COMMAND' explains one.\n\n{}\n\n\
         More environment variables:\n{}\n\n\
         Exit codes: {}",
        help::overview(false),
        variables.join("\n"),
        help::EXIT_CODES
    )
}

/// The help of `--timeout`.
fn timeout_help() -> String {
    let seconds = psdb::ConnectOptions::default().client.timeout.as_secs();
    format!("The timeout of one request, such as 500ms, 5s or 2m; the default is {seconds}s")
}

#[cfg(test)]
mod tests {
    //! Proves that options are separated from the command, and that its words are kept as written.

    use clap::{CommandFactory, Parser};

    use super::{CliAction, CliArguments, DevAction};

    fn parse(words: &[&str]) -> CliArguments {
        CliArguments::try_parse_from(words).unwrap_or_else(|error| panic!("{words:?}: {error}"))
    }

    #[test]
    fn the_definition_is_consistent() {
        CliArguments::command().debug_assert();
    }

    #[test]
    fn a_command_keeps_its_words() {
        let arguments = parse(&["psdb", "-d", "films", "read", "-x", "--yes", "  a "]);
        assert_eq!(arguments.common.database.as_deref(), Some("films"));
        let Some(CliAction::Command(words)) = arguments.action else { panic!("a command") };
        assert_eq!(words, ["read", "-x", "--yes", "  a "]);
    }

    #[test]
    fn no_command_is_the_shell() {
        assert!(parse(&["psdb", "-o", "json"]).action.is_none());
    }

    #[test]
    fn help_is_a_command_of_the_shell() {
        let Some(CliAction::Command(words)) = parse(&["psdb", "help", "query"]).action else {
            panic!("a command")
        };
        assert_eq!(words, ["help", "query"]);
    }

    #[test]
    fn dev_has_options_of_its_own() {
        let arguments =
            parse(&["psdb", "-o", "json", "dev", "--workers", "4", "-d", "x", "--seed", "7"]);
        assert_eq!(arguments.common.output.as_deref(), Some("json"));
        assert_eq!(arguments.common.database.as_deref(), Some("x"));
        let Some(CliAction::Dev(dev)) = arguments.action else { panic!("dev") };
        assert_eq!((dev.masters, dev.workers, dev.replicas, dev.shards), (3, 4, None, 16));
        assert_eq!(dev.seed, Some(7));
        let Some(CliAction::Dev(dev)) = parse(&["psdb", "dev", "status"]).action else {
            panic!("dev")
        };
        let Some(DevAction::Command(words)) = dev.action else { panic!("a command") };
        assert_eq!(words, ["status"]);
    }

    #[test]
    fn mistakes_are_refused() {
        for words in [
            &["psdb", "--nonsense"][..],
            &["psdb", "-q", "-v"],
            &["psdb", "--masters", "a:1", "--data-dir", "d"],
            &["psdb", "dev", "--masters", "0"],
            &["psdb", "--color", "sometimes"],
        ] {
            assert!(CliArguments::try_parse_from(words).is_err(), "{words:?}");
        }
    }
}
