//! The settings of one run of `psdb`, from flags, environment, `psdb.toml` and terminal.
//!
//! A flag wins over the environment, the environment over `psdb.toml`, and that over the default.
//! An empty environment variable counts as unset, except for `keys`. [`Settings::resolve`] is a
//! pure function: it gets the environment and the terminal as arguments, so tests need no process.

pub(super) mod args;
pub(super) mod config;
pub(crate) mod keys;
pub(crate) mod security;

use std::path::PathBuf;
use std::time::Duration;

use psdb::internal::duration;
use psdb::query::Parameters;

use crate::failure::Failure;
use crate::output::{DEFAULT_PAGER, ScreenSize};
use args::{CliAction, CliArguments, Dev, DevAction, When};
use config::Config;
use keys::Keys;
use security::Security;

/// The format of answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// Text for people.
    Simple,
    /// One JSON object for each command, also for one that fails.
    Json,
    /// One document on each line. Other answers are as in `Json`, errors go to standard error.
    Ndjson,
    /// Columns under a header line.
    Table,
    /// RFC 4180, with a header line.
    Csv,
}

impl Format {
    /// The name in commands and settings.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Format::Simple => "simple",
            Format::Json => "json",
            Format::Ndjson => "ndjson",
            Format::Table => "table",
            Format::Csv => "csv",
        }
    }
}

/// The location of the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DataLocation {
    /// Embedded and in memory: it is lost when `psdb` exits.
    Memory,
    /// Embedded, with its data in a directory.
    Directory(PathBuf),
    /// A whole cluster in this process.
    Dev(DevCluster),
    /// A running cluster. The text has the addresses of some of its nodes.
    Remote(String),
}

impl DataLocation {
    /// The directory that has the data, if this process keeps them in files.
    pub(crate) fn directory(&self) -> Option<&std::path::Path> {
        match self {
            DataLocation::Directory(path) => Some(path),
            DataLocation::Dev(dev) => dev.data_dir.as_deref(),
            DataLocation::Memory | DataLocation::Remote(_) => None,
        }
    }

    /// The option that names it, for a system shell; `None` if it is only of this process.
    pub(crate) fn option(&self) -> Option<String> {
        let (option, value) = match self {
            DataLocation::Directory(path) => ("--data-dir", path.display().to_string()),
            DataLocation::Remote(addresses) => ("--masters", addresses.clone()),
            DataLocation::Memory | DataLocation::Dev(_) => return None,
        };
        Some(if value.chars().all(|c| c.is_alphanumeric() || "._-/:,".contains(c)) {
            format!("{option} {value}")
        } else {
            format!("{option} '{}'", value.replace('\'', "'\\''"))
        })
    }
}

/// The cluster of `psdb dev`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DevCluster {
    pub(crate) masters: u32,
    pub(crate) workers: u32,
    /// By default 3, or the number of workers if that is less.
    pub(crate) replicas: Option<u32>,
    pub(crate) shards: u32,
    pub(crate) seed: Option<u64>,
    pub(crate) data_dir: Option<PathBuf>,
}

/// Where commands come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CommandInput {
    /// One command, given as arguments.
    Command(Vec<String>),
    /// The lines of a script, given as options.
    Lines(Vec<String>),
    /// A file with one command on each line.
    File(PathBuf),
    /// Standard input, read as a script.
    Pipe,
    /// A person who types commands.
    Terminal,
}

/// Which of the standard streams are terminals.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Terminal {
    pub(crate) stdin: bool,
    pub(crate) stdout: bool,
    pub(crate) stderr: bool,
}

/// The terminal of a person who reads the answers.
#[derive(Clone, Debug)]
pub(crate) struct ScreenSettings {
    pub(crate) color: bool,
    /// The command of the pager; `None` for no pager.
    pub(crate) pager: Option<String>,
    /// Measures the terminal.
    pub(crate) measure: fn() -> ScreenSize,
}

/// The settings of one run.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) location: DataLocation,
    /// The size of the page cache of a database in this process; `None` for the default.
    pub(crate) cache_bytes: Option<u64>,
    pub(crate) security: Security,
    pub(crate) keys: Keys,
    pub(crate) input: CommandInput,
    pub(crate) database: Option<String>,
    pub(crate) format: Format,
    pub(crate) keep_going: bool,
    /// The values for names in lambdas.
    pub(crate) parameters: Parameters,
    pub(crate) timeout: Option<Duration>,
    pub(crate) yes: bool,
    /// Write all CSV and TSV for people, not for `import`.
    pub(crate) for_spreadsheets: bool,
    pub(crate) skip_errors: bool,
    pub(crate) quiet: bool,
    pub(crate) verbose: bool,
    /// Use colours on standard error.
    pub(crate) color: bool,
    /// Show progress on one line of the terminal.
    pub(crate) progress: bool,
    /// Ask for confirmation before a command deletes something.
    pub(crate) ask: bool,
    /// `None` if answers go to a file or a pipe, or if a script runs.
    pub(crate) screen: Option<ScreenSettings>,
}

impl Settings {
    /// Decides all settings.
    ///
    /// # Errors
    ///
    /// [`Failure::Usage`] for a value that is not valid.
    pub(crate) fn resolve(
        arguments: CliArguments,
        environment: impl Fn(&str) -> Option<String>,
        config: Config,
        terminal: Terminal,
    ) -> Result<Settings, Failure> {
        let environment = |name: &str| environment(name).filter(|value| !value.is_empty());
        let CliArguments { common, masters, security, action } = arguments;
        let security = Security::resolve(security, &environment, &config);
        let keys = Keys::resolve(common.keys, &config, terminal.stderr);
        let (dev, command) = match action {
            Some(CliAction::Command(words)) => (None, Some(words)),
            Some(CliAction::Dev(mut dev)) => {
                let command = dev.action.take().map(|DevAction::Command(words)| words);
                (Some(dev), command)
            }
            None => (None, None),
        };

        let in_config = (config.masters, config.data_dir);
        let location = location(dev, masters, common.data_dir, &environment, in_config)?;
        let cache_bytes = match (common.cache_bytes, environment("PSDB_CACHE_BYTES")) {
            (None, Some(text)) => Some(text.parse().map_err(|_| {
                Failure::usage(format!("PSDB_CACHE_BYTES needs a number of bytes, not '{text}'"))
            })?),
            (by_flag, _) => by_flag.or(config.cache_bytes),
        };
        let input = input(command, common.commands, common.file, terminal)?;
        let format = match common.output.or_else(|| environment("PSDB_OUTPUT")).or(config.output) {
            Some(name) => format(&name)?,
            None if terminal.stdout => Format::Simple,
            None => Format::Ndjson,
        };
        let timeout = common.timeout.or(config.timeout);
        let database = common.database.or_else(|| environment("PSDB_DATABASE"));
        let interactive = matches!(input, CommandInput::Terminal | CommandInput::Command(_));

        let uses_color = |is_terminal: bool| match common.color {
            When::Always => true,
            When::Never => false,
            When::Auto => is_terminal && environment("NO_COLOR").is_none(),
        };
        let screen = (interactive && terminal.stdout).then(|| ScreenSettings {
            color: uses_color(terminal.stdout),
            // Without standard input a person cannot end the pager.
            pager: pager(&environment).filter(|_| terminal.stdin),
            measure: terminal_size,
        });

        Ok(Settings {
            location,
            cache_bytes,
            security,
            keys,
            database: database.or(config.database),
            format,
            keep_going: common.keep_going,
            parameters: crate::parameters::read(&common.parameters)?,
            timeout: timeout.as_deref().map(duration).transpose()?,
            yes: common.yes,
            for_spreadsheets: common.for_spreadsheets,
            skip_errors: common.skip_errors,
            quiet: common.quiet,
            verbose: common.verbose,
            color: uses_color(terminal.stderr),
            progress: terminal.stderr && !common.quiet && !common.verbose,
            ask: interactive && terminal.stdin && terminal.stderr,
            screen,
            input,
        })
    }
}

/// The command of the pager; `None` if the user turned it off.
fn pager(environment: &impl Fn(&str) -> Option<String>) -> Option<String> {
    let command = environment("PSDB_PAGER").or_else(|| environment("PAGER"));
    let command = command.unwrap_or_else(|| DEFAULT_PAGER.to_owned());
    (command != "off").then_some(command)
}

/// Measures the terminal. A terminal that does not know its size counts as an old one.
fn terminal_size() -> ScreenSize {
    #[cfg(unix)]
    if let Ok(size) = rustix::termios::tcgetwinsize(std::io::stdout())
        && size.ws_col > 0
        && size.ws_row > 0
    {
        return ScreenSize { columns: size.ws_col.into(), lines: size.ws_row.into() };
    }
    ScreenSize { columns: 80, lines: 24 }
}

/// Decides where the database is. `in_config` has the masters and the directory of `psdb.toml`.
fn location(
    dev: Option<Dev>,
    masters: Option<String>,
    data_dir: Option<PathBuf>,
    environment: &impl Fn(&str) -> Option<String>,
    in_config: (Option<Vec<String>>, Option<PathBuf>),
) -> Result<DataLocation, Failure> {
    if let Some(dev) = dev {
        if masters.is_some() {
            return Err(Failure::usage("put --masters after 'dev': psdb dev --masters 3"));
        }
        let Dev { masters, workers, replicas, shards, seed, action: _ } = dev;
        let cluster = DevCluster { masters, workers, replicas, shards, seed, data_dir };
        return Ok(DataLocation::Dev(cluster));
    }

    // `--data-dir` wins over PSDB_MASTERS too, not only over PSDB_DATA_DIR.
    let masters = match data_dir {
        Some(directory) => return Ok(DataLocation::Directory(directory)),
        None => masters.or_else(|| environment("PSDB_MASTERS")),
    };
    if let Some(addresses) = masters {
        return Ok(DataLocation::Remote(addresses));
    }

    Ok(match (environment("PSDB_DATA_DIR"), in_config) {
        (Some(directory), _) => DataLocation::Directory(directory.into()),
        (None, (Some(masters), _)) => DataLocation::Remote(masters.join(",")),
        (None, (None, Some(directory))) => DataLocation::Directory(directory),
        (None, (None, None)) => DataLocation::Memory,
    })
}

fn input(
    command: Option<Vec<String>>,
    lines: Vec<String>,
    file: Option<PathBuf>,
    terminal: Terminal,
) -> Result<CommandInput, Failure> {
    match (command, file) {
        (None, None) if !lines.is_empty() => Ok(CommandInput::Lines(lines)),
        _ if !lines.is_empty() => Err(Failure::usage("with -c, give every command with -c")),
        (Some(_), Some(_)) => Err(Failure::usage("use either a command or --file, not both")),
        (Some(words), None) => Ok(CommandInput::Command(words)),
        (None, Some(file)) if file.as_os_str() == "-" => Ok(CommandInput::Pipe),
        (None, Some(file)) => Ok(CommandInput::File(file)),
        (None, None) if terminal.stdin => Ok(CommandInput::Terminal),
        (None, None) => Ok(CommandInput::Pipe),
    }
}

/// The format of output with this name.
pub(crate) fn format(name: &str) -> Result<Format, Failure> {
    match name {
        "simple" => Ok(Format::Simple),
        "json" => Ok(Format::Json),
        "ndjson" => Ok(Format::Ndjson),
        "table" => Ok(Format::Table),
        "csv" => Ok(Format::Csv),
        _ => Err(Failure::usage(format!(
            "unknown output format '{name}'; the formats are simple, table, json, ndjson and csv"
        ))),
    }
}

/// Parses a duration such as `500ms`, `5s`, `2m` or `1h`. A number without a unit means seconds.
pub(crate) fn duration(text: &str) -> Result<Duration, Failure> {
    let has_no_unit = text.parse::<u64>().is_ok();
    let parsed =
        if has_no_unit { duration::parse(&format!("{text}s")) } else { duration::parse(text) };
    parsed.map_err(Failure::usage)
}

#[cfg(test)]
mod tests {
    //! Proves which of flag, environment, `psdb.toml` and default wins, and that every value is
    //! checked.

    use std::path::PathBuf;
    use std::time::Duration;

    use clap::Parser;

    use super::{CommandInput, DataLocation, Format, Settings, Terminal, duration};
    use crate::failure::Failure;
    use crate::settings::args::CliArguments;
    use crate::settings::config::Config;

    const PIPED: Terminal = Terminal { stdin: false, stdout: false, stderr: false };
    const PERSON: Terminal = Terminal { stdin: true, stdout: true, stderr: true };

    fn resolve(
        words: &[&str],
        environment: &[(&str, &str)],
        terminal: Terminal,
    ) -> Result<Settings, Failure> {
        resolve_with(Config::default(), words, environment, terminal)
    }

    fn resolve_with(
        config: Config,
        words: &[&str],
        environment: &[(&str, &str)],
        terminal: Terminal,
    ) -> Result<Settings, Failure> {
        let words = std::iter::once("psdb").chain(words.iter().copied());
        let arguments = CliArguments::try_parse_from(words).expect("well-formed arguments");
        let get = |name: &str| {
            environment.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).to_string())
        };
        Settings::resolve(arguments, get, config, terminal)
    }

    fn settings(words: &[&str], environment: &[(&str, &str)]) -> Settings {
        resolve(words, environment, PIPED).expect("valid settings")
    }

    #[test]
    fn flags_win_over_the_environment() {
        let environment =
            [("PSDB_DATA_DIR", "env"), ("PSDB_DATABASE", "env"), ("PSDB_OUTPUT", "json")];
        let by_environment = settings(&[], &environment);
        assert_eq!(by_environment.location, DataLocation::Directory("env".into()));
        assert_eq!(by_environment.database.as_deref(), Some("env"));
        assert_eq!(by_environment.format, Format::Json);
        let by_flag = settings(&["--data-dir", "f", "-d", "f", "-o", "simple"], &environment);
        assert_eq!(by_flag.location, DataLocation::Directory("f".into()));
        assert_eq!(by_flag.database.as_deref(), Some("f"));
        assert_eq!(by_flag.format, Format::Simple);
        let empty = settings(&[], &[("PSDB_DATA_DIR", ""), ("PSDB_OUTPUT", "")]);
        assert_eq!((empty.location, empty.format), (DataLocation::Memory, Format::Ndjson));
    }

    #[test]
    fn the_file_wins_over_defaults_only() {
        let text = |text: &str| Some(text.to_owned());
        let config = Config {
            masters: Some(vec!["a:1".into(), "b:2".into()]),
            data_dir: None,
            database: text("file"),
            output: text("table"),
            timeout: text("5s"),
            ..Config::default()
        };
        let resolve = |words: &[&str], environment: &[(&str, &str)]| {
            resolve_with(config.clone(), words, environment, PIPED).expect("valid settings")
        };
        let by_file = resolve(&[], &[]);
        assert_eq!(by_file.location, DataLocation::Remote("a:1,b:2".into()));
        assert_eq!((by_file.database.as_deref(), by_file.format), (Some("file"), Format::Table));
        assert_eq!(by_file.timeout, Some(Duration::from_secs(5)));
        let by_environment = resolve(
            &[],
            &[("PSDB_DATA_DIR", "env"), ("PSDB_DATABASE", "env"), ("PSDB_OUTPUT", "json")],
        );
        assert_eq!(by_environment.location, DataLocation::Directory("env".into()));
        assert_eq!(by_environment.database.as_deref(), Some("env"));
        assert_eq!(by_environment.format, Format::Json);
        let by_flag = resolve(&["--timeout", "1s", "--data-dir", "f", "-o", "csv"], &[]);
        assert_eq!(
            (by_flag.location, by_flag.format),
            (DataLocation::Directory("f".into()), Format::Csv)
        );
        assert_eq!(by_flag.timeout, Some(Duration::from_secs(1)));
        assert!(matches!(resolve(&["dev"], &[]).location, DataLocation::Dev(_)));
    }

    #[test]
    fn the_cache_is_set_by_flag_environment_or_file() {
        let cache = |words: &[&str], environment: &[(&str, &str)]| {
            let config = Config { cache_bytes: Some(3), ..Config::default() };
            resolve_with(config, words, environment, PIPED).map(|settings| settings.cache_bytes)
        };
        let variable = [("PSDB_CACHE_BYTES", "2")];
        assert_eq!(cache(&["--cache-bytes", "1"], &variable).expect("valid"), Some(1));
        assert_eq!(cache(&[], &variable).expect("valid"), Some(2));
        assert_eq!(cache(&[], &[]).expect("valid"), Some(3));
        assert_eq!(settings(&[], &[]).cache_bytes, None);
        let failure = cache(&[], &[("PSDB_CACHE_BYTES", "1G")]).expect_err("not a number");
        assert!(failure.message().contains("'1G'"), "{}", failure.message());
    }

    #[test]
    fn masters_name_a_running_cluster() {
        for (words, environment) in
            [(&["--masters", "a:1"][..], &[][..]), (&[][..], &[("PSDB_MASTERS", "a:1")][..])]
        {
            assert_eq!(settings(words, environment).location, DataLocation::Remote("a:1".into()));
        }
        let flag = settings(&["--data-dir", "d"], &[("PSDB_MASTERS", "a:1")]);
        assert_eq!(flag.location, DataLocation::Directory("d".into()));
        assert!(resolve(&["--masters", "a:1", "dev"], &[], PIPED).is_err());
    }

    #[test]
    fn the_terminal_decides_form_and_input() {
        let person = resolve(&[], &[], PERSON).expect("valid");
        assert_eq!((person.format, &person.input), (Format::Simple, &CommandInput::Terminal));
        assert!(person.ask && person.color && person.progress);
        assert!(person.screen.is_some_and(|screen| screen.color));
        let pipe = settings(&[], &[]);
        assert_eq!((pipe.format, pipe.input), (Format::Ndjson, CommandInput::Pipe));
        assert!(!pipe.ask && !pipe.color && pipe.screen.is_none());
        let colored = settings(&["--color", "always", "list"], &[]);
        assert!(colored.color && colored.screen.is_none(), "results in a pipe have no colours");
        let plain = resolve(&[], &[("NO_COLOR", "1")], PERSON).expect("valid");
        assert!(!plain.color && plain.screen.is_some_and(|screen| !screen.color));
        let script = resolve(&["-f", "x"], &[], PERSON).expect("valid");
        assert_eq!(script.input, CommandInput::File(PathBuf::from("x")));
        assert!(!script.ask, "a script is not asked");
        assert!(script.screen.is_none(), "a script prints the same on a terminal and in a pipe");
        assert_eq!(resolve(&["-f", "-"], &[], PERSON).expect("valid").input, CommandInput::Pipe);
        assert!(resolve(&["-f", "x", "list"], &[], PERSON).is_err());
    }

    #[test]
    fn formats_are_checked() {
        for (name, format) in [("table", Format::Table), ("csv", Format::Csv)] {
            assert_eq!(settings(&["-o", name], &[]).format, format);
        }
        for name in ["xml", "JSON", ""] {
            let failure = resolve(&["-o", name], &[], PIPED).expect_err("not supported");
            assert!(failure.message().contains("simple, table, json, ndjson and csv"));
        }
    }

    #[test]
    fn durations() {
        for (text, millis) in [("500ms", 500), ("5s", 5_000), ("5", 5_000), ("2m", 120_000)] {
            assert_eq!(duration(text).expect(text), Duration::from_millis(millis));
        }
        for text in ["", "0", "s", "-1s", "1h30", "5M", "99999999999999999999s", "9999999h"] {
            assert!(duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn dev_describes_a_cluster() {
        let dev =
            settings(&["dev", "--workers", "4", "--data-dir", "d"], &[("PSDB_DATA_DIR", "e")]);
        let DataLocation::Dev(cluster) = dev.location else { panic!("a dev cluster") };
        assert_eq!((cluster.masters, cluster.workers), (3, 4));
        assert_eq!(cluster.data_dir, Some(PathBuf::from("d")));
        let DataLocation::Dev(cluster) = settings(&["dev"], &[("PSDB_DATA_DIR", "e")]).location
        else {
            panic!("a dev cluster")
        };
        assert_eq!(cluster.data_dir, None, "the variable means the embedded database");
    }
}
