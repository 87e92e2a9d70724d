//! `begin`, `commit`, `abort` and `snapshot`.
//!
//! While a transaction is open, the commands on documents use its client ([`Runner::documents`]).
//! Everything else, also the reads for completion, uses the plain one and causes no conflicts.
//!
//! Invariant: a transaction that has failed stays in its place until `commit`, `abort` or `begin`.
//! Otherwise the commands that were written for it would be applied one by one.

use std::collections::HashSet;

use psdb::operations::Reading;
use psdb::{Client, DocumentId, Error, Transaction};

use super::{Done, Runner};
use crate::command::{Backup, Command, Undo};
use crate::failure::Failure;
use crate::output::Json;
use crate::shell::interrupt::OwnEnd;

/// The transaction of a runner, and the one before it.
#[derive(Default)]
pub(super) struct ShellTransactions {
    open: Option<Open>,
    /// The last one, if it has met another write. The next one queues for what it touched.
    pub(super) conflicted: Option<Transaction>,
    /// Whether the last command was a `begin` that failed.
    could_not_begin: bool,
}

struct Open {
    kind: Kind,
    client: Client,
    /// The ids of the documents that it has inserted. They keep the version 1 when they change.
    inserted: HashSet<DocumentId>,
}

enum Kind {
    Writing {
        transaction: Transaction,
        /// Whether the user was told that it is aborted.
        has_failed: bool,
    },
    ReadOnly,
    /// It ends with the command after `snapshot`.
    OneCommand,
}

impl ShellTransactions {
    /// The client of the open one.
    pub(super) fn client(&self) -> Option<&Client> {
        self.open.as_ref().map(|open| &open.client)
    }

    /// Notes that the open one has inserted a document. Returns whether it did not know the id.
    pub(super) fn remember(&mut self, id: &DocumentId) -> bool {
        self.open.as_mut().is_none_or(|open| open.inserted.insert(id.clone()))
    }
}

impl Runner {
    /// The state of the transaction in a word or two; `None` without one.
    pub(crate) fn transaction_state(&self) -> Option<&'static str> {
        match self.kind()? {
            Kind::Writing { transaction, .. } if transaction.is_open() => Some("transaction"),
            Kind::Writing { .. } => Some("aborted"),
            Kind::ReadOnly => Some("read only"),
            Kind::OneCommand => None,
        }
    }

    /// Refuses a command that cannot be a part of the open transaction.
    pub(crate) fn check_in_transaction(&self, command: &Command) -> Done {
        let Some(kind) = self.kind() else { return Ok(()) };
        let has_ended = matches!(kind, Kind::Writing { transaction, .. } if !transaction.is_open());
        let reason = match command {
            Command::Begin | Command::BeginReadOnly { .. } if !has_ended => {
                "a transaction is open already"
            }
            Command::Commit => return Ok(()),
            Command::Stale(..) => "a transaction reads one snapshot, so it has no stale reads",
            _ if command.writes_documents() => match kind {
                Kind::Writing { .. } => return Ok(()),
                Kind::ReadOnly | Kind::OneCommand => "this transaction is read only",
            },
            Command::Explain { analyze: true, .. }
            | Command::ExplainSearch { analyze: true, .. }
            | Command::ExplainPipeline { analyze: true, .. }
            | Command::Watch(_)
            | Command::History { .. }
            | Command::Undo(Undo { dry_run: true, .. })
            | Command::Backup(Backup::Write { .. }) => {
                "this command cannot read inside a transaction"
            }
            _ if command.is_write() => "this command cannot be a part of a transaction",
            _ => return Ok(()),
        };
        Err(Failure::usage(format!("{reason}; 'commit' or 'abort' ends the transaction")))
    }

    pub(super) fn begin(&mut self) -> Done {
        let transaction = match self.transactions.conflicted.take() {
            Some(conflicted) => conflicted.again(),
            None => self.client().begin(),
        };
        self.open_transaction(transaction);
        self.output.answer("begin", "Transaction begun", vec![("read_only", Json::Bool(false))])
    }

    pub(super) async fn begin_read_only(&mut self, mut databases: Vec<String>) -> Done {
        self.transactions.could_not_begin = true;
        if databases.is_empty() {
            let all = self.client().list_databases().await?;
            databases = all.into_iter().map(|database| database.info.name).collect();
        }
        self.open_snapshot(databases, Kind::ReadOnly).await?;
        self.transactions.could_not_begin = false;
        let fields = vec![("read_only", Json::Bool(true))];
        self.output.answer("begin", "Read-only transaction begun", fields)
    }

    pub(super) async fn commit(&mut self) -> Done {
        let transaction = match self.transactions.open.take().map(|open| open.kind) {
            Some(Kind::Writing { transaction, .. }) => transaction,
            Some(_) => return self.output.answer("commit", "Transaction ended", Vec::new()),
            None => return Err(Failure::usage("no transaction is open; 'begin' begins one")),
        };

        let end = OwnEnd::begin();
        let committed = tokio::select! {
            biased;
            () = end.asked() => {
                self.output.note("the outcome is unknown: the transaction may have been committed");
                return Err(Failure::Interrupted);
            }
            committed = transaction.commit() => committed,
        };
        if matches!(committed, Err(Error::TransactionConflict { .. })) {
            self.transactions.conflicted = Some(transaction);
        }
        committed?;
        self.output.answer("commit", "Transaction committed", Vec::new())
    }

    /// It is no mistake without a transaction, so a program can send it after any failure.
    pub(super) fn abort(&mut self) -> Done {
        let text = match self.transactions.open.take().map(|open| open.kind) {
            Some(Kind::Writing { transaction, .. }) => {
                transaction.abort();
                "Transaction aborted"
            }
            Some(_) => "Transaction ended",
            None => "No transaction is open",
        };
        self.output.answer("abort", text, Vec::new())
    }

    /// Takes a snapshot for the command after `snapshot`, and returns that command. It returns any
    /// other command as it is.
    pub(super) async fn begin_snapshot(&mut self, command: Command) -> Result<Command, Failure> {
        let Command::Snapshot(command) = command else { return Ok(command) };
        // A transaction reads one snapshot already.
        if self.transactions.open.is_some() {
            return Ok(*command);
        }
        match *command {
            // It runs once, and knows which databases it reads.
            Command::Pipeline(_) => self.reading = Reading::AtOneMoment,
            _ => self.open_snapshot(vec![self.current()?], Kind::OneCommand).await?,
        }
        Ok(*command)
    }

    pub(super) fn end_snapshot(&mut self) {
        self.transactions.open.take_if(|open| matches!(open.kind, Kind::OneCommand));
    }

    /// Aborts the open transaction if it must not go on after `failure`, and says so.
    ///
    /// A person can correct a mistake, but a script would commit without the command that failed.
    /// After Ctrl-C it is not known how much of its command the transaction has.
    pub(crate) fn after_failure(&mut self, failure: &Failure, is_script: bool) {
        self.end_snapshot();
        // An aborted transaction takes the place of one that could not begin.
        if std::mem::take(&mut self.transactions.could_not_begin) && is_script {
            self.open_transaction(self.client().begin());
        }

        let ShellTransactions { open, conflicted, .. } = &mut self.transactions;
        let Some(Kind::Writing { transaction, has_failed }) = open.as_mut().map(|it| &mut it.kind)
        else {
            return;
        };

        if matches!(failure, Failure::Database { error: Error::TransactionConflict { .. }, .. }) {
            *conflicted = Some(transaction.clone());
        }
        if is_script || matches!(failure, Failure::Interrupted) {
            transaction.abort();
        }
        if !transaction.is_open() && !std::mem::replace(has_failed, true) {
            self.output.note("the transaction was aborted, and has changed nothing");
        }
    }

    /// Aborts the open transaction, because no more commands come.
    ///
    /// # Errors
    ///
    /// [`Failure::NotCommitted`] if it could write, and no failure has said that it is aborted.
    pub(crate) fn end_of_commands(&mut self) -> Done {
        match std::mem::take(&mut self.transactions).open.map(|open| open.kind) {
            Some(Kind::Writing { transaction, has_failed: false }) => {
                transaction.abort();
                Err(Failure::NotCommitted)
            }
            _ => Ok(()),
        }
    }

    fn open_transaction(&mut self, transaction: Transaction) {
        let client = transaction.client();
        let kind = Kind::Writing { transaction, has_failed: false };
        self.transactions.open = Some(Open { kind, client, inserted: HashSet::new() });
    }

    async fn open_snapshot(&mut self, databases: Vec<String>, kind: Kind) -> Done {
        let snapshot = self.client().snapshot(databases).await?;
        let client = snapshot.client();
        self.transactions.open = Some(Open { kind, client, inserted: HashSet::new() });
        Ok(())
    }

    fn kind(&self) -> Option<&Kind> {
        self.transactions.open.as_ref().map(|open| &open.kind)
    }
}
