//! Asks for confirmation before a command deletes documents or removes a node permanently.
//!
//! Only people are asked: in the shell, and for a single command on a terminal. `--yes` turns the
//! question off, and scripts never ask. The question comes before anything is changed.

use std::io::{self, BufRead, Write};

use psdb::client::Count;
use psdb::operations::Edit;

use super::interrupt::or_interrupted;
use crate::command::{Backup, Command, Constraint, Feed, MemberChange, Migrate, Prune, User};
use crate::failure::Failure;
use crate::output::controls::printable;
use crate::output::simple::plural;
use crate::run::Runner;
use crate::settings::Settings;

/// How the user confirms the plan of an `undo`, or a repair that drops writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlanConsent {
    /// The option `--yes` confirms every plan.
    Given,
    Asked,
    /// There is no person to ask, so a plan is only shown.
    Missing,
}

impl PlanConsent {
    pub(crate) fn of(settings: &Settings) -> PlanConsent {
        match (settings.yes, settings.ask) {
            (true, _) => PlanConsent::Given,
            (false, true) => PlanConsent::Asked,
            (false, false) => PlanConsent::Missing,
        }
    }
}

impl Runner {
    /// The question to ask before `command`; `None` if the command needs no confirmation.
    ///
    /// `delete_many` needs one if it would delete all documents. That is counted here.
    pub(crate) async fn question(&self, command: &Command) -> Result<Option<String>, Failure> {
        let (Command::WriteAll { query, spec, yes: false }, Some(name)) =
            (command, self.database())
        else {
            return Ok(question(command, self.database()));
        };
        // If the lambda is wrong, the command itself reports it.
        let bound = query.filter.as_ref().and_then(|it| self.parameters().bind_to(it.text()).ok());
        let Some(filter) = bound.filter(|_| spec.edit == Edit::Delete) else { return Ok(None) };
        let database = self.database_named(name);
        let Ok(Count { count: matching, .. }) = database.count(filter).await else {
            return Ok(None);
        };
        if matching == 0 || database.count_all().await?.count > matching {
            return Ok(None);
        }
        let all = if matching == 1 { "the" } else { "all" };
        let documents = plural(matching, "documents");
        Ok(Some(format!("Delete {all} {documents} of database '{name}' permanently? [y/N] ")))
    }
}

/// The question to ask before `command`, if no database is needed to know it.
pub(crate) fn question(command: &Command, database: Option<&str>) -> Option<String> {
    match (command, database) {
        (Command::Delete { name, yes: false }, _) => {
            Some(format!("Delete database '{name}' and all its documents permanently? [y/N] "))
        }
        (Command::Clear { yes: false }, Some(name)) => {
            Some(format!("Delete all documents of database '{name}' permanently? [y/N] "))
        }
        (Command::Constraint(Constraint::SetExpiry { yes: false, .. }), Some(name)) => {
            Some(format!(
                "Delete the documents of '{name}' whose time has passed, now and from now on? [y/N] "
            ))
        }
        (Command::Feed(Feed::Off { yes: false }), Some(name)) => Some(format!(
            "Switch the feed of '{name}' off, and delete its history permanently? [y/N] "
        )),
        (Command::Member(MemberChange::RemoveWorker { worker, yes: false }), _) => {
            Some(format!("Remove worker '{worker}' from the cluster permanently? [y/N] "))
        }
        (Command::Member(MemberChange::RemoveMaster { master, yes: false }), _) => Some(format!(
            "Remove master '{master}' permanently? Its name cannot be used again. [y/N] "
        )),
        (Command::Member(MemberChange::GrowCluster { shards, yes: false }), _) => {
            Some(format!("Give the cluster {shards} shards in all? None can be removed. [y/N] "))
        }
        (Command::Member(MemberChange::FinishUpgrade { yes: false }), _) => {
            Some("Finish the upgrade? No node can go back after that. [y/N] ".into())
        }
        (Command::Migrate(Migrate::Switch { target, yes: false }), _) => Some(format!(
            "Switch to {}? The databases refuse all writes here from then on. [y/N] ",
            target.url
        )),
        (Command::Migrate(Migrate::Undo { target, yes: false }), _) => {
            Some(format!("Undo the migration, and delete the copies at {}? [y/N] ", target.url))
        }
        (Command::Migrate(Migrate::ForceUndo { yes: false, .. }), _) => {
            Some("Accept writes here again, without those that the target has taken? [y/N] ".into())
        }
        (Command::User(User::Delete { name, yes: false }), _) => {
            Some(format!("Delete user '{name}' with its tokens? [y/N] "))
        }
        (Command::Backup(Backup::Abandon { yes: false }), _) => {
            Some("Delete the databases of the unfinished restore permanently? [y/N] ".into())
        }
        (Command::Backup(Backup::Prune(Prune { directory, yes: false, .. })), _) => {
            Some(format!("Remove old backups from {directory} permanently? [y/N] "))
        }
        _ => None,
    }
}

/// Whether the answer to a question means yes.
pub(crate) fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

/// Asks on the terminal, for a single command. An answer that cannot be read means no.
///
/// # Errors
///
/// [`Failure::Declined`], or [`Failure::Interrupted`] after Ctrl-C.
pub(crate) async fn ask(question: String) -> Result<(), Failure> {
    // A separate thread reads the answer. After Ctrl-C it is left alone until the process exits.
    let answer = tokio::task::spawn_blocking(move || {
        let mut stderr = io::stderr();
        write!(stderr, "{}", printable(&question))?;
        stderr.flush()?;
        let mut answer = String::new();
        io::stdin().lock().read_line(&mut answer)?;
        io::Result::Ok(is_yes(&answer))
    });
    match or_interrupted(async { Ok(answer.await) }).await? {
        Ok(Ok(true)) => Ok(()),
        _ => Err(Failure::Declined),
    }
}

#[cfg(test)]
mod tests {
    //! Proves which commands need confirmation, and which answers mean yes.

    use super::{is_yes, question};
    use crate::parse;

    #[test]
    fn only_commands_that_cannot_be_undone_need_confirmation() {
        let asked = |line: &str, database| {
            let command = parse::line(line).expect("valid").expect("a command");
            question(&command, database).is_some()
        };
        assert!(asked("delete films", None));
        assert!(!asked("delete films --yes", None));
        assert!(asked("clear", Some("films")));
        assert!(!asked("clear --yes", Some("films")));
        assert!(!asked("clear", None), "there is nothing to clear");
        assert!(asked("restore --abandon", None) && !asked("restore --abandon --yes", None));
        assert!(asked("expiry set at", Some("a")) && !asked("expiry set at --yes", Some("a")));
        assert!(
            asked("backup prune a keep=1", None) && !asked("backup prune a keep=1 --yes", None)
        );
        assert!(asked("feed off", Some("a")) && !asked("feed off --yes", Some("a")));
        assert!(!asked("delete_doc a", Some("films")));
        assert!(asked("worker remove w1", None) && asked("master remove m1", None));
        assert!(!asked("worker remove --yes w1", None) && !asked("master remove m1 --yes", None));
        assert!(!asked("worker drain w1", None) && !asked("master add m4=h:1", None));
    }

    #[test]
    fn every_other_answer_means_no() {
        assert!(is_yes("y\n") && is_yes(" YES "));
        for answer in ["", "\n", "n", "yeah", "delete"] {
            assert!(!is_yes(answer), "{answer:?}");
        }
    }
}
