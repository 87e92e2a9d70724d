//! Runs commands.
//!
//! A [`Runner`] has what all commands share: the current database, the connection and the output.
//! Each group of commands is a file with `impl Runner`. A command writes its answer itself. A
//! [`Failure`] goes back to the caller, which reports it with the place of the command in its
//! script.
//!
//! ```text
//! parse -> Command -> Runner::run -> Documents or Client -> Output
//! ```
//!
//! **See also:** [`confirm`](crate::shell::confirm), which asks before a command deletes something.

mod appearance;
mod backup;
mod cluster;
mod compaction;
mod console;
mod constraints;
mod databases;
mod describe;
mod dev;
mod directory;
mod documents;
mod export;
mod feed;
mod import;
mod indexes;
mod locks;
mod members;
mod migration;
mod pipelines;
mod queries;
mod resharding;
mod search;
mod suggestions;
mod transactions;
mod undo;
mod users;
mod watch;
mod writes;

pub(crate) use backup::{prune, verify};
pub(crate) use cluster::WAIT_INTERVAL;
pub(crate) use directory::check_has_data;

use psdb::Client;
use psdb::operations::{Documents, Reading};
use psdb::query::Parameters;

use crate::command::{Command, PipelineOrigin};
use crate::connection::ShellConnection;
use crate::failure::Failure;
use crate::output::simple::paragraphs;
use crate::output::{Json, Output};
use crate::settings::DataLocation;
use crate::settings::keys::KeySource;
use crate::shell::confirm::PlanConsent;
use crate::{help, manual, parameters};
use transactions::ShellTransactions;

type Done = Result<(), Failure>;

/// Runs commands one after the other.
pub(crate) struct Runner {
    connection: ShellConnection,
    pub(crate) output: Output,
    /// The current database, which `use` or `-d` chose.
    database: Option<String>,
    /// Whether commands come from standard input, so that `import -` cannot read it.
    stdin_taken: bool,
    /// The values for names in lambdas.
    parameters: Parameters,
    consent: PlanConsent,
    backup_key: KeySource,
    /// The key with which the next restore was tried in memory, so that it is asked for once.
    tried_key: Option<psdb::EncryptionKey>,
    transactions: ShellTransactions,
    /// The option with which another `psdb` opens the same databases, if one can.
    location: Option<String>,
    /// The lambdas of the command that runs, for its errors and notes.
    lambdas: Vec<String>,
    /// What the last command reads, if it is a pipeline.
    source: Option<PipelineOrigin>,
    /// Which state the command that runs reads.
    reading: Reading,
    /// Whether commands leave out the documents on which a lambda raises.
    skips_errors: bool,
    /// Whether the user knows that the data directory does not exist.
    knows_of_missing_directory: bool,
    console: Option<psdb_server::Console>,
}

/// What the caller does after a command.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum AfterCommand {
    Continue,
    Leave,
    /// Asks the user, and runs the command after a yes. Only with [`PlanConsent::Asked`].
    Confirm {
        question: String,
        command: Box<Command>,
    },
}

impl Runner {
    /// Makes a runner that begins with `database` as the current one. The database need not exist
    /// yet: a script may create it.
    pub(crate) fn new(
        connection: ShellConnection,
        output: Output,
        database: Option<String>,
        stdin_taken: bool,
    ) -> Runner {
        Runner {
            connection,
            output,
            database,
            stdin_taken,
            parameters: Parameters::default(),
            consent: PlanConsent::Missing,
            backup_key: KeySource::default(),
            tried_key: None,
            transactions: ShellTransactions::default(),
            location: None,
            lambdas: Vec::new(),
            source: None,
            reading: Reading::Latest,
            skips_errors: false,
            knows_of_missing_directory: false,
            console: None,
        }
    }

    /// The same runner, with values for names in lambdas.
    pub(crate) fn with_parameters(self, parameters: Parameters) -> Runner {
        Runner { parameters, ..self }
    }

    /// The same runner, whose commands skip errors at first, or do not.
    pub(crate) fn skipping_errors(self, skips_errors: bool) -> Runner {
        Runner { skips_errors, ..self }
    }

    /// The same runner, with the location for the commands that it suggests.
    pub(crate) fn with_location(self, location: &DataLocation) -> Runner {
        Runner { location: location.option(), ..self }
    }

    /// The same runner, with the way in which the user confirms a plan.
    pub(crate) fn with_consent(self, consent: PlanConsent) -> Runner {
        Runner { consent, ..self }
    }

    /// The same runner, with the source of the key of backups.
    pub(crate) fn with_backup_key(self, backup_key: KeySource) -> Runner {
        Runner { backup_key, ..self }
    }

    /// The current database.
    pub(crate) fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    pub(crate) fn connection(&self) -> &ShellConnection {
        &self.connection
    }

    pub(crate) fn into_connection(self) -> ShellConnection {
        self.connection
    }

    /// A database outside of any transaction, which skips errors if the user wants that.
    pub(crate) fn database_named(&self, name: &str) -> psdb::Database {
        let database = self.connection.client().database(name);
        if self.skips_errors { database.skip_errors() } else { database }
    }

    /// The values for names in lambdas.
    pub(crate) fn parameters(&self) -> &Parameters {
        &self.parameters
    }

    /// Runs one command.
    pub(crate) async fn run(&mut self, mut command: Command) -> Result<AfterCommand, Failure> {
        let is_write = command.is_write();
        self.output.begin();
        self.lambdas = parameters::bind(&mut command, &self.parameters)?;
        self.source = command.source().cloned();
        self.check_in_transaction(&command)?;
        self.open_directory(&command).await?;
        self.reading = Reading::Latest;
        if let Command::Stale(max_age, inner) = command {
            (self.reading, command) = (Reading::Stale(max_age), *inner);
        }

        let command = self.begin_snapshot(command).await?;
        let done = self.dispatch(command).await;
        self.end_snapshot();
        match done {
            Ok(flow) => Ok(flow),
            Err(failure) => {
                self.suggest_names(&failure).await;
                let failure = failure.about_lambdas(&self.lambdas, &self.parameters);
                Err(if is_write { failure.of_write() } else { failure })
            }
        }
    }

    async fn dispatch(&mut self, command: Command) -> Result<AfterCommand, Failure> {
        match command {
            Command::Create { name, indexes, shards, deny_full_scan } => {
                self.create(&name, &indexes, shards, deny_full_scan).await
            }
            Command::Configure { deny_full_scan } => self.configure(deny_full_scan).await,
            Command::Index(index) => self.index(index).await,
            Command::Constraint(constraint) => self.constraint(constraint).await,
            Command::Use { name } => self.use_database(name).await,
            Command::List => self.list().await,
            Command::Describe { limit } => self.describe(limit).await,
            Command::Delete { name, .. } => self.delete(&name).await,
            Command::Clear { .. } => self.clear().await,
            Command::Insert { document } => self.insert(&document).await,
            Command::InsertAll { documents } => self.insert_all(&documents).await,
            Command::Read { id } => self.read(&id).await,
            Command::ReadBy { index, value } => self.read_by(index, value).await,
            Command::UpsertBy { index, document } => self.upsert_by(&index, &document).await,
            Command::Query(query) => self.query(query).await,
            Command::Explain { query, analyze } => self.explain(query, analyze).await,
            Command::Search(search) => self.search(search).await,
            Command::ExplainSearch { search, analyze } => {
                self.explain_search(search, analyze).await
            }
            Command::Pipeline(pipeline) => self.pipeline(pipeline).await,
            Command::ExplainPipeline { pipeline, analyze } => {
                self.explain_pipeline(pipeline, analyze).await
            }
            Command::Count(query) => self.count(query).await,
            Command::Distinct(spec) => self.distinct(spec).await,
            Command::Group { spec, names } => self.group(spec, &names).await,
            Command::WriteOne { id, spec } => self.write_one(&id, spec).await,
            Command::WriteFirst { query, spec } => self.write_first(query, spec).await,
            Command::WriteAll { query, spec, .. } => self.write_all(query, spec).await,
            Command::Begin => self.begin(),
            Command::BeginReadOnly { databases } => self.begin_read_only(databases).await,
            Command::Commit => self.commit().await,
            Command::Abort => self.abort(),
            Command::Snapshot(_) | Command::Stale(..) => {
                Err(Failure::usage("a command has only one of 'snapshot' and 'stale'"))
            }
            Command::Feed(feed) => self.feed(feed).await,
            Command::Watch(watch) => self.watch(watch).await,
            Command::History { id } => self.history(&id).await,
            Command::Undo(undo) => return self.undo(undo).await,
            Command::ApplyUndo { plan } => self.apply_undo(&plan).await,
            Command::Copy { name, time, with_constraints } => {
                self.copy(&name, &time, with_constraints).await
            }
            Command::Import(import) => self.import(&import).await,
            Command::Export(export) => self.export(&export).await,
            Command::Backup(backup) => self.backup(backup).await,
            Command::Compact => self.compact().await,
            Command::Reshard(reshard) => self.reshard(reshard).await,
            Command::Migrate(migrate) => Box::pin(self.migrate(migrate)).await,
            Command::Workers => self.workers().await,
            Command::Masters => self.masters().await,
            Command::Shards { by_name } => self.shards(by_name).await,
            Command::Status { check, wait } => self.status(check, wait).await,
            Command::Lock(lock) => self.lock(&lock).await,
            Command::User(user) => self.user(user).await,
            Command::Member(change) => self.change_members(change).await,
            Command::Fault(fault) => self.fault(fault).await,
            Command::Console { port } => self.console(port).await,
            Command::Set(setting) => self.set(setting),
            command @ (Command::Help { .. }
            | Command::Version
            | Command::Completion { .. }
            | Command::Man
            | Command::Exit) => {
                let leaves = command == Command::Exit;
                let dev = self.connection.dev_cluster().is_some();
                without_database(&mut self.output, &command, dev).unwrap_or(Ok(()))?;
                return Ok(if leaves { AfterCommand::Leave } else { AfterCommand::Continue });
            }
        }?;
        Ok(AfterCommand::Continue)
    }

    /// The current database, or a failure that says how to choose one.
    fn current(&self) -> Result<String, Failure> {
        self.database.clone().ok_or_else(|| {
            Failure::usage("no database is in use: 'use NAME' first, or start with -d NAME")
        })
    }

    /// The client outside of any transaction.
    fn client(&self) -> Client {
        self.connection.client().clone()
    }

    /// The documents of the current database, inside the open transaction if there is one.
    fn documents(&self) -> Result<Documents, Failure> {
        Ok(self.documents_of(&self.current()?))
    }

    fn documents_of(&self, database: &str) -> Documents {
        let client = self.transactions.client().unwrap_or(self.connection.client());
        Documents::new(client, database).reading(self.reading).skip_errors(self.skips_errors)
    }
}

/// Answers a command that needs no database; `None` if it needs one.
pub(crate) fn without_database(output: &mut Output, command: &Command, dev: bool) -> Option<Done> {
    Some(match command {
        Command::Help { topic } => help_answer(output, topic.as_deref(), dev),
        Command::Version => manual::version(output),
        Command::Completion { shell } => {
            text_answer(output, "completion", &manual::completion(*shell))
        }
        Command::Man => text_answer(output, "man", &manual::page()),
        Command::Exit => output.answer("exit", "", Vec::new()),
        _ => return None,
    })
}

fn help_answer(output: &mut Output, topic: Option<&str>, dev: bool) -> Done {
    let text = match topic {
        None => match output.screen() {
            Some(screen) => help::names(dev, screen.size().columns),
            None => help::overview(dev),
        },
        Some(name) => match help::topic_of(name) {
            Some(topic) => help::page(topic),
            None => {
                return Err(Failure::usage(format!(
                    "there is no command '{name}'; 'help' lists all commands"
                )));
            }
        },
    };
    let fields = vec![("text", Json::text(text.as_str()))];
    match output.screen() {
        Some(screen) => {
            let text = paragraphs(&text, screen.size().columns);
            output.text("help", &text, fields)
        }
        None => output.text("help", &text, fields),
    }
}

fn text_answer(output: &mut Output, command: &'static str, text: &str) -> Done {
    output.text(command, text, vec![("text", Json::text(text))])
}

#[cfg(test)]
mod tests;
