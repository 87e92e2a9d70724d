//! `psdb`: the shell of PSDB, which also runs single commands and scripts.
//!
//! ```text
//! settings         the command line, the environment and psdb.toml
//! shell, script    read commands from a terminal, a file or a pipe
//! parse            makes a Command from a line or from arguments
//! run              calls the library for a Command
//! connection       the database: embedded, a cluster in this process, or a running cluster
//! output           writes answers
//! files            reads and writes files of documents, for import and export
//! offline          works on a data directory that no process uses
//! verify           checks what a running cluster answers
//! failure, exit    why a command failed, and the exit code
//! help, manual     the texts of `help` and `--help`, the manual page, completion of system shells
//! pages            where the pages are that errors name
//! suggest          which name a user meant
//! ```
//!
//! This is a library, because the Python package has the command, too.
//!
//! Invariants:
//! 1. Results go to standard output, messages to standard error.
//! 2. The program does not panic, whatever a user types or a file contains.

#![allow(clippy::large_futures, reason = "a command runs once, on the large stack of `main`")]

mod backup_place;
mod command;
mod connection;
mod exit;
mod failure;
mod help;
mod key_rotation;
mod lines;
mod manual;
mod offline;
mod output;
mod pages;
mod parameters;
mod parse;
mod run;
mod script;
mod settings;
mod shell;
mod suggest;
mod termination;
mod verify;

use std::ffi::OsString;
use std::fs::File;
use std::io::{BufReader, IsTerminal};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::time::{Duration, Instant};

use clap::Parser;
use psdb::internal::env::DiskStats;

use crate::command::{Backup, Command};
use crate::connection::ShellConnection;
use crate::exit::Exit;
use crate::failure::Failure;
use crate::output::Output;
use crate::run::{AfterCommand, Runner};
use crate::settings::args::CliArguments;
use crate::settings::config::Config;
use crate::settings::{CommandInput, DataLocation, Settings, Terminal};
use crate::shell::Shell;
use crate::shell::confirm::PlanConsent;
use crate::shell::interrupt::or_interrupted;

/// How long to wait until the database is closed. Acknowledged writes are durable before that.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs a command line, once in a process, and returns its exit code. `manual` is the folder with
/// the pages that errors name, if it is not where the packages put it.
pub fn main(words: Vec<OsString>, manual: Option<PathBuf>) -> u8 {
    pages::install(manual);
    // A write beyond the limit for the size of files then fails, instead of killing the process.
    #[cfg(unix)]
    let _ = signal_hook::flag::register(signal_hook::consts::SIGXFSZ, std::sync::Arc::default());

    let arguments = CliArguments::parse_from(words);
    let terminal = Terminal {
        stdin: std::io::stdin().is_terminal(),
        stdout: std::io::stdout().is_terminal(),
        stderr: std::io::stderr().is_terminal(),
    };

    let environment = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let config_file = arguments.common.config.clone();
    let config_file = config_file.or_else(|| environment("PSDB_CONFIG").map(PathBuf::from));
    let settings = Config::read(config_file.as_deref())
        .and_then(|config| Settings::resolve(arguments, environment, config, terminal));
    let settings = match settings {
        Ok(settings) => settings,
        Err(failure) => {
            eprintln!("error: {}", failure.message());
            return failure.exit().0;
        }
    };

    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("error: could not start: {error}");
            return Exit::FAILED.0;
        }
    };
    // `block_on` would compile a future of a known type three times.
    let work: Pin<Box<dyn Future<Output = _>>> = Box::pin(start(&settings));
    let exit = runtime.block_on(work);
    // A thread may still wait for a line of standard input. The process must not wait for it.
    runtime.shutdown_background();
    exit.0
}

/// The commands to run, once the database is open.
enum Work<'a> {
    /// One command, and its name as the user wrote it.
    Command(Box<Command>, &'a str),
    /// An open script, and the name of its file.
    Script(File, String),
    Lines(&'a [String]),
    Pipe,
    Terminal,
}

impl Work<'_> {
    /// The name of the command that fails when the database cannot be opened. It is empty if there
    /// is more than one command.
    fn command_name(&self) -> &str {
        match self {
            Work::Command(_, name) => name,
            Work::Script(..) | Work::Lines(_) | Work::Pipe | Work::Terminal => "",
        }
    }
}

/// Runs the commands that the settings name. It opens the database only if a command needs it.
async fn start(settings: &Settings) -> Exit {
    let mut output = Output::standard(settings);
    let words = match &settings.input {
        CommandInput::Command(words) => words,
        CommandInput::File(path) => return script_file(settings, output, path).await,
        CommandInput::Lines(lines) => {
            return with_database(settings, output, Work::Lines(lines)).await;
        }
        CommandInput::Pipe => return with_database(settings, output, Work::Pipe).await,
        CommandInput::Terminal => return with_database(settings, output, Work::Terminal).await,
    };

    let name = match &words[..] {
        [line] => parse::command_name(line.split_ascii_whitespace()),
        _ => parse::command_name(words.iter().map(String::as_str)),
    };
    match run_unconnected(settings, &mut output, words).await {
        Ok(None) => Exit::DONE,
        Ok(Some(command)) => {
            with_database(settings, output, Work::Command(Box::new(command), name)).await
        }
        Err(failure) => report(&mut output, name, &failure),
    }
}

/// Runs a command that needs no connection. Returns any other command, once it is confirmed.
async fn run_unconnected(
    settings: &Settings,
    output: &mut Output,
    words: &[String],
) -> Result<Option<Command>, Failure> {
    let dev = matches!(settings.location, DataLocation::Dev(_));
    if let Some(help) = parse::help_request(&words.iter().map(String::as_str).collect::<Vec<_>>())
        && let Some(done) = run::without_database(output, &help, dev)
    {
        return done.map(|()| None);
    }
    if let Some(task) = offline::OfflineTask::of(words) {
        return task?.run(output, settings).await.map(|()| None);
    }
    if let [first, rest @ ..] = words
        && first == "key"
    {
        return key_rotation::run(output, &settings.keys, rest).await.map(|()| None);
    }
    if let Some(verify) = verify::VerifyOptions::of(words) {
        return or_interrupted(verify?.run(settings, output)).await.map(|()| None);
    }

    let mut command = parse::arguments(words).inspect_err(|failure| {
        if let Failure::UnknownCommand { name } = failure
            && output.is_read_by_a_person()
            && let Some(meant) = suggest::command(name, false)
        {
            output.suggest(format!("did you mean '{meant}'?"));
        }
    })?;
    if matches!(command, Command::Begin | Command::BeginReadOnly { .. }) {
        let message = "a transaction ends with its process; write its commands into a script, or \
                       give each with -c: psdb -c begin -c COMMAND -c commit";
        return Err(Failure::usage(message));
    }
    if matches!(command, Command::Backup(Backup::Verify(_))) {
        // A runner does this for the commands that need a database.
        parameters::bind(&mut command, &settings.parameters)?;
    }
    if let Some(done) = run::without_database(output, &command, dev) {
        return done.map(|()| None);
    }

    if settings.ask
        && !settings.yes
        && let Some(question) = shell::confirm::question(&command, settings.database.as_deref())
    {
        shell::confirm::ask(question).await?;
    }
    let key = &settings.keys.backup;
    match &command {
        Command::Backup(Backup::Verify(trial)) => {
            or_interrupted(run::verify(output, trial, key)).await?;
        }
        Command::Backup(Backup::Prune(wanted)) => {
            or_interrupted(run::prune(output, wanted, key)).await?;
        }
        _ => return Ok(Some(command)),
    }
    Ok(None)
}

/// Opens the database. `status --wait` also waits for masters that cannot be reached yet, and that
/// counts towards its limit.
async fn connect(
    settings: &Settings,
    output: &mut Output,
    work: &mut Work<'_>,
) -> Result<ShellConnection, Failure> {
    let begun = Instant::now();
    let mut is_first = true;
    loop {
        let opened = ShellConnection::open(settings).await;
        let Work::Command(command, _) = work else { return opened };
        let Command::Status { wait: Some(limit), .. } = &mut **command else { return opened };
        let left = limit.saturating_sub(begun.elapsed());
        let error = match &opened {
            Err(Failure::Database { error, .. }) if error.is_unavailable() && !left.is_zero() => {
                error
            }
            _ => {
                *limit = left;
                return opened;
            }
        };
        if std::mem::take(&mut is_first) {
            output.note(&format!("waiting: {error}"));
        }
        tokio::time::sleep(run::WAIT_INTERVAL).await;
    }
}

/// Opens the database, runs the commands and closes the database.
async fn with_database(settings: &Settings, mut output: Output, mut work: Work<'_>) -> Exit {
    let opened = or_interrupted(async {
        if let Some(database) = &settings.database {
            psdb::internal::types::validate_database_name(database)?;
        }
        if let Work::Command(command, _) = &work {
            run::check_has_data(command, &settings.location)?;
        }
        connect(settings, &mut output, &mut work).await
    });
    let connection = match opened.await {
        Ok(connection) => connection,
        Err(mut failure) => {
            if let Failure::Database { error: psdb::Error::Unavailable { .. }, hint, .. } =
                &mut failure
                && work.command_name() == "status"
                && settings.location.directory().is_none()
            {
                *hint = Some(psdb::internal::protocol::ProblemKind::NoMasterLeads.advice());
            }
            return report(&mut output, work.command_name(), &failure);
        }
    };
    let needs_no_database = matches!(&work, Work::Command(it, _) if it.uses_no_database());
    if let Some(notice) = memory_notice(settings).filter(|_| !needs_no_database) {
        output.note(notice);
    }

    let stdin_taken = matches!(work, Work::Pipe | Work::Terminal);
    let mut runner = Runner::new(connection, output, settings.database.clone(), stdin_taken)
        .with_parameters(settings.parameters.clone())
        .skipping_errors(settings.skip_errors)
        .with_consent(PlanConsent::of(settings))
        .with_backup_key(settings.keys.backup.clone())
        .with_location(&settings.location);
    let is_shell = matches!(work, Work::Terminal);
    let exit = run_all(settings, &mut runner, work).await;
    runner.close_console(!is_shell && exit == Exit::DONE).await;

    let closed = tokio::time::timeout(CLOSE_TIMEOUT, runner.connection().close()).await;
    if let Some(DiskStats { writes, syncs, bytes_written, .. }) = runner.connection().disk_stats() {
        let cost = format!("disk: {syncs} syncs, {writes} writes, {bytes_written} bytes written");
        runner.output.detail(&cost);
    }

    let exit = match closed {
        Ok(Err(error)) if exit == Exit::DONE => report(&mut runner.output, "", &error.into()),
        Ok(_) | Err(_) => exit,
    };
    // The end of the process frees a full cache faster than its destructor.
    std::mem::forget(runner.into_connection());
    exit
}

async fn run_all(settings: &Settings, runner: &mut Runner, work: Work<'_>) -> Exit {
    match work {
        Work::Command(command, name) => match one_command(settings, runner, *command).await {
            Ok(()) => Exit::DONE,
            Err(failure) => report(&mut runner.output, name, &failure),
        },
        Work::Script(file, name) => {
            let source = Box::new(BufReader::new(file));
            script::run(runner, source, Some(&name), settings.keep_going).await
        }
        Work::Lines(lines) => {
            let source = Box::new(std::io::Cursor::new(lines.join("\n")));
            script::run(runner, source, None, settings.keep_going).await
        }
        Work::Pipe => {
            let source = Box::new(BufReader::new(std::io::stdin()));
            script::run(runner, source, None, settings.keep_going).await
        }
        Work::Terminal => match Shell::new(runner, settings.yes) {
            Ok(mut shell) => shell.run().await,
            Err(failure) => report(&mut runner.output, "", &failure),
        },
    }
}

/// Runs one command, after a question if it would delete all documents or apply a plan.
async fn one_command(
    settings: &Settings,
    runner: &mut Runner,
    command: Command,
) -> Result<(), Failure> {
    let may_ask = settings.ask && !settings.yes && matches!(command, Command::WriteAll { .. });
    if may_ask && let Some(question) = or_interrupted(runner.question(&command)).await? {
        shell::confirm::ask(question).await?;
    }
    if let AfterCommand::Confirm { question, command } = or_interrupted(runner.run(command)).await?
    {
        shell::confirm::ask(question).await?;
        or_interrupted(runner.run(*command)).await?;
    }
    Ok(())
}

/// Runs a script. It opens the file before the database, so a wrong name is reported at once.
async fn script_file(settings: &Settings, mut output: Output, path: &Path) -> Exit {
    let name = path.display().to_string();
    match File::open(path) {
        Ok(file) => with_database(settings, output, Work::Script(file, name)).await,
        Err(error) => report(&mut output, "", &Failure::File { action: "read", path: name, error }),
    }
}

/// A warning if the data is only in memory.
fn memory_notice(settings: &Settings) -> Option<&'static str> {
    match &settings.location {
        DataLocation::Memory => Some(
            "note: this database is in memory and is lost when psdb exits; to keep it, use \
             --data-dir DIR",
        ),
        DataLocation::Dev(cluster) if cluster.data_dir.is_none() => Some(
            "note: this cluster is in memory and is lost when psdb exits; to keep it, use \
             'psdb dev --data-dir DIR'",
        ),
        DataLocation::Directory(_) | DataLocation::Dev(_) | DataLocation::Remote(_) => None,
    }
}

fn report(output: &mut Output, command: &str, failure: &Failure) -> Exit {
    output.failure(command, None, failure);
    failure.exit()
}
