//! Runs commands.
//!
//! A [`Runner`] has what all commands share: the current database, the backend and the output. Each
//! group of commands is a file with `impl Runner`. A command writes its answer itself. A
//! [`Failure`] goes back to the caller, which reports it with the place of the command in its
//! script.
//!
//! ```text
//! parse -> Command -> Runner::run -> Backend -> Output
//! ```
//!
//! **See also:** [`confirm`](crate::shell::confirm), which asks before a command deletes something.

mod appearance;
mod backup;
mod cluster;
mod constraints;
mod databases;
mod describe;
mod dev;
mod documents;
mod export;
mod groups;
mod import;
mod indexes;
mod into_file;
mod locks;
mod many;
mod members;
mod queries;
mod suggestions;
mod transactions;
mod users;

pub(crate) use backup::verify;

use psdb::query::Parameters;
use psdb::{Client, Database};

use crate::backend::Backend;
use crate::command::{Command, Lambda};
use crate::failure::Failure;
use crate::output::simple::paragraphs;
use crate::output::{Json, Output};
use crate::settings::Location;
use crate::{help, manual, parameters};
use transactions::Transactions;

type Done = Result<(), Failure>;

/// Runs commands one after the other.
pub(crate) struct Runner {
    backend: Box<dyn Backend>,
    pub(crate) output: Output,
    /// The current database, which `use` or `-d` chose.
    database: Option<String>,
    /// Whether commands come from standard input, so that `import -` cannot read it.
    stdin_taken: bool,
    /// The values for names in lambdas.
    parameters: Parameters,
    transactions: Transactions,
    /// The option with which another `psdb` opens the same databases, if one can.
    location: Option<String>,
}

/// What the caller does after a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flow {
    Continue,
    Leave,
}

impl Runner {
    /// Makes a runner that begins with `database` as the current one. The database need not exist
    /// yet: a script may create it.
    pub(crate) fn new(
        backend: Box<dyn Backend>,
        output: Output,
        database: Option<String>,
        stdin_taken: bool,
    ) -> Runner {
        let (parameters, transactions) = (Parameters::default(), Transactions::default());
        Runner { backend, output, database, stdin_taken, parameters, transactions, location: None }
    }

    /// The same runner, with values for names in lambdas.
    pub(crate) fn with_parameters(self, parameters: Parameters) -> Runner {
        Runner { parameters, ..self }
    }

    /// The same runner, with the location for the commands that it suggests.
    pub(crate) fn with_location(self, location: &Location) -> Runner {
        Runner { location: location.option(), ..self }
    }

    /// The current database.
    pub(crate) fn database(&self) -> Option<&str> {
        self.database.as_deref()
    }

    pub(crate) fn backend(&self) -> &dyn Backend {
        &*self.backend
    }

    /// The text of a lambda, with the values for its names.
    pub(crate) fn filled(&self, lambda: &Lambda) -> String {
        self.parameters.fill(&lambda.text).unwrap_or_else(|_wrong| lambda.text.clone())
    }

    /// Runs one command.
    pub(crate) async fn run(&mut self, mut command: Command) -> Result<Flow, Failure> {
        let is_write = command.is_write();
        self.output.begin();
        parameters::fill(&mut command, &self.parameters)?;
        self.check_in_transaction(&command)?;
        let command = self.begin_snapshot(command).await?;
        let done = self.dispatch(command).await;
        self.end_snapshot();
        match done {
            Ok(flow) => Ok(flow),
            Err(failure) => {
                self.suggest_names(&failure).await;
                Err(if is_write { failure.of_write() } else { failure })
            }
        }
    }

    async fn dispatch(&mut self, command: Command) -> Result<Flow, Failure> {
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
            Command::ReadAll { limit, page } => self.read_all(limit, page).await,
            Command::Query(query) => self.query(query).await,
            Command::Explain { query, analyze } => self.explain(&query, analyze).await,
            Command::Count { filter } => self.count(filter).await,
            Command::Distinct(group) => self.distinct(&group).await,
            Command::Group(group) => self.group(&group).await,
            Command::UpdateMany { filter, patch } => self.update_many(&filter, &patch).await,
            Command::DeleteMany { filter, .. } => self.delete_many(&filter).await,
            Command::Update(change) => self.update(&change).await,
            Command::Replace(change) => self.replace(&change).await,
            Command::DeleteDocument { id, condition } => self.delete_document(&id, condition).await,
            Command::Begin => self.begin(),
            Command::BeginReadOnly { databases } => self.begin_read_only(databases).await,
            Command::Commit => self.commit().await,
            Command::Abort => self.abort(),
            Command::Snapshot(_) => Err(Failure::usage("'snapshot' is given twice")),
            Command::Import(import) => self.import(&import).await,
            Command::Export(export) => self.export(&export).await,
            Command::Backup(backup) => self.backup(backup).await,
            Command::Workers => self.workers().await,
            Command::Masters => self.masters().await,
            Command::Shards => self.shards().await,
            Command::Status => self.status().await,
            Command::Lock(lock) => self.lock(&lock).await,
            Command::User(user) => self.user(user).await,
            Command::Member(change) => self.change_members(change).await,
            Command::Fault(fault) => self.fault(fault).await,
            Command::Set(setting) => self.set(setting),
            command @ (Command::Help { .. }
            | Command::Version
            | Command::Completion { .. }
            | Command::Man
            | Command::Exit) => {
                let leaves = command == Command::Exit;
                let dev = self.backend.faults().is_some();
                without_database(&mut self.output, &command, dev).unwrap_or(Ok(()))?;
                return Ok(if leaves { Flow::Leave } else { Flow::Continue });
            }
        }?;
        Ok(Flow::Continue)
    }

    /// The current database, or a failure that says how to choose one.
    fn current(&self) -> Result<String, Failure> {
        self.database.clone().ok_or_else(|| {
            Failure::usage("no database is in use: 'use NAME' first, or start with -d NAME")
        })
    }

    /// The client outside of any transaction.
    fn client(&self) -> Result<Client, Failure> {
        client_of(&*self.backend).cloned()
    }

    /// The documents of the current database, inside the open transaction if there is one.
    fn current_documents(&self) -> Result<Database, Failure> {
        Ok(client_of(self.documents())?.database(&self.current()?))
    }
}

fn client_of(backend: &dyn Backend) -> Result<&Client, Failure> {
    backend.client().ok_or_else(|| Failure::usage("this database does not have this command"))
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

/// The failure of a query, with the lambda and a hint if the error is about a lambda.
fn lambda_failure(error: psdb::Error, lambdas: &[&Lambda]) -> Failure {
    const OPTIONS: [&str; 15] = [
        " page ",
        " sort ",
        " skip ",
        " limit ",
        " desc",
        " select ",
        " strict",
        " where ",
        " count",
        " sum ",
        " avg ",
        " min ",
        " max ",
        " collect ",
        " into ",
    ];
    let is_about_a_lambda = matches!(error, psdb::Error::InvalidQuery { .. });

    // A bare lambda goes to the end of the line, so an option after it becomes part of it.
    let has_an_option =
        |lambda: &&Lambda| lambda.bare && OPTIONS.iter().any(|option| lambda.text.contains(option));
    let hint = (is_about_a_lambda && lambdas.iter().any(has_an_option))
        .then_some("put the lambda in quotes when something follows it");

    // The column is that of one lambda, which is the first that is not valid.
    let is_wrong = |lambda: &&&Lambda| psdb::query::Program::compile(&lambda.text).is_err();
    let wrong = lambdas.iter().find(is_wrong).or(lambdas.first().filter(|_| lambdas.len() == 1));
    let lambda = wrong.filter(|_| is_about_a_lambda).map(|lambda| lambda.text.clone());
    Failure::Database { error, lambda, hint, is_write: false }
}

#[cfg(test)]
mod tests;
