//! `undo`: makes a plan, shows it, and applies it if the user confirms it.
//!
//! Unlike other commands it needs a yes in a script too, because its words do not say which
//! documents it changes.
//!
//! Invariant: the plan that is applied is the one that was shown.

use psdb::client::{FeedPlace, UndoAction, UndoReport};
use psdb::{DocumentId, Error};

use super::{AfterCommand, Done, Runner};
use crate::command::{Changes, Command, Undo};
use crate::failure::Failure;
use crate::output::Json;
use crate::output::controls::one_line;
use crate::output::simple::{grouped, plural};
use crate::settings::Format;
use crate::shell::confirm::PlanConsent;
use crate::termination::GracefulStop;

/// How many documents and how many conflicts a text for people names.
const LISTED: usize = 10;

impl Runner {
    pub(super) async fn undo(&mut self, undo: Undo) -> Result<AfterCommand, Failure> {
        let name = self.current()?;
        let consent = if undo.yes { PlanConsent::Given } else { self.consent };
        let report = self.plan_undo(&name, &undo, consent).await?;
        let plan = plan_text(&report);
        let how = format!("To apply this plan: {}", self.apply_command(&name, &report.plan));
        let count = changed(&report);

        match consent {
            _ if undo.dry_run => {
                let text = if count == 0 { plan } else { format!("{plan}\n{how}") };
                self.answer_undo(&text, fields(&report, false), None)?;
            }
            _ if count == 0 => {
                self.answer_undo(&plan, fields(&report, false), conflict(&report))?;
            }
            PlanConsent::Missing => {
                self.output.suggest(how);
                self.answer_undo(&plan, fields(&report, false), Some(Failure::Declined))?;
            }
            PlanConsent::Asked => {
                self.output.before_question(&plan);
                self.output.suggest(how);
                let documents = plural(count, "documents");
                return Ok(AfterCommand::Confirm {
                    question: format!("Change {documents} of database '{name}'? [y/N] "),
                    command: Box::new(Command::ApplyUndo { plan: report.plan }),
                });
            }
            PlanConsent::Given => {
                self.note_beside_json(&plan);
                self.apply_undo(&report.plan).await?;
            }
        }
        Ok(AfterCommand::Continue)
    }

    pub(super) async fn apply_undo(&mut self, plan: &str) -> Done {
        let name = self.current()?;
        let database = self.client().database(&name);
        let stop = GracefulStop::begin();
        let applied = tokio::select! {
            biased;
            () = stop.asked() => Err(Failure::Interrupted),
            report = database.apply_undo(plan) => report.map_err(|it| Failure::from(it).of_write()),
        };

        match applied {
            Ok(report) => {
                self.answer_undo(&applied_text(&report), fields(&report, true), conflict(&report))
            }
            Err(failure) if can_continue_after(&failure) => {
                self.output.suggest(format!("To continue: {}", self.apply_command(&name, plan)));
                let fields = vec![("plan", Json::text(plan))];
                self.answer_undo("The undo is not complete", fields, Some(failure))
            }
            Err(failure) => Err(failure),
        }
    }

    async fn plan_undo(
        &mut self,
        name: &str,
        undo: &Undo,
        consent: PlanConsent,
    ) -> Result<UndoReport, Failure> {
        let database = self.client().database(name);
        let mut request = match &undo.changes {
            Changes::One(change) => database.undo(*change),
            Changes::Since(time) => database.undo_from(self.undo_start(time, consent).await?),
        };
        if let Some(time) = &undo.until {
            request = request.up_to(self.place(time).await?);
        }
        if let Some(id) = &undo.document {
            request = request.document(id.clone());
        }
        if let Some(kind) = undo.kind {
            request = request.kind(kind);
        }
        Ok(request.plan().await?)
    }

    /// Reads the time after `since`. If the feed begins later, a person who is asked gets a warning
    /// and a shorter plan. A script would not notice that, so its plan fails.
    async fn undo_start(&mut self, text: &str, consent: PlanConsent) -> Result<FeedPlace, Failure> {
        let place = self.place(text).await?;
        let Some(time) = place.millisecond().filter(|_| consent == PlanConsent::Asked) else {
            return Ok(place);
        };
        let start = self.feed_start().await?;
        if time >= start {
            return Ok(place);
        }
        let warning =
            format!("warning: the feed begins at {start}; earlier changes are not undone");
        self.output.before_question(&warning);
        Ok(start.into())
    }

    /// The command that applies a plan: for this shell if it goes on, or else for a system shell.
    fn apply_command(&self, database: &str, plan: &str) -> String {
        match &self.location {
            Some(option) if !self.stdin_taken => {
                format!("psdb {option} -d {database} undo apply {plan}")
            }
            _ => format!("undo apply {plan}"),
        }
    }

    /// Writes the answer, and reports the failure if there is one.
    fn answer_undo(
        &mut self,
        text: &str,
        fields: Vec<(&'static str, Json)>,
        failure: Option<Failure>,
    ) -> Done {
        let Some(failure) = failure else { return self.output.answer("undo", text, fields) };
        // The failure matters more than a closed pipe, whose exit code is 0.
        let _ = self.output.failed_answer("undo", text, &failure, fields);
        if self.output.format() != Format::Json {
            self.output.error_text(None, &failure);
        }
        Err(Failure::Reported(failure.exit()))
    }
}

fn can_continue_after(failure: &Failure) -> bool {
    let is_midway = matches!(
        failure,
        Failure::Interrupted | Failure::Database { error: Error::PartlyDone { .. }, .. }
    );
    is_midway || failure.is_retryable() || failure.may_be_applied()
}

fn changed(report: &UndoReport) -> u64 {
    report.inserted + report.replaced + report.deleted
}

fn conflict(report: &UndoReport) -> Option<Failure> {
    (report.conflicts > 0).then_some(Failure::UndoConflicts(report.conflicts))
}

fn plan_text(report: &UndoReport) -> String {
    let mut lines = Vec::new();
    if changed(report) == 0 {
        lines.push("The undo changes no document".to_owned());
    } else {
        lines.push(format!(
            "The undo will change {}",
            counts(report, ["insert", "replace", "delete"])
        ));
        let examples = report
            .examples
            .iter()
            .map(|(id, action)| format!("{} {}", action.as_str(), id.as_str()));
        lines.extend(listed(examples, changed(report)));
    }
    lines.extend(left_alone(report));
    lines.join("\n")
}

fn applied_text(report: &UndoReport) -> String {
    let mut lines =
        vec![format!("Changed {}", counts(report, ["inserted", "replaced", "deleted"]))];
    lines.extend(left_alone(report));
    lines.join("\n")
}

fn counts(report: &UndoReport, [insert, replace, delete]: [&str; 3]) -> String {
    format!(
        "{}: {insert} {}, {replace} {}, {delete} {}",
        plural(changed(report), "documents"),
        grouped(report.inserted),
        grouped(report.replaced),
        grouped(report.deleted)
    )
}

/// The lines about the documents that an undo does not write.
fn left_alone(report: &UndoReport) -> Vec<String> {
    let mut lines = Vec::new();
    if report.unchanged > 0 {
        lines.push(format!("Already as before: {}", plural(report.unchanged, "documents")));
    }
    if report.conflicts > 0 {
        lines.push(format!(
            "In conflict, and not overwritten: {}",
            plural(report.conflicts, "documents")
        ));
        let examples = report
            .conflict_examples
            .iter()
            .map(|(id, reason)| format!("{}: {reason}", id.as_str()));
        lines.extend(listed(examples, report.conflicts));
    }
    lines.extend(report.note.iter().map(|note| format!("Note: {note}")));
    lines
}

/// The first of `count` things, each on an indented line.
fn listed(examples: impl Iterator<Item = String>, count: u64) -> Vec<String> {
    let mut lines: Vec<_> =
        examples.take(LISTED).map(|it| format!("  {}", one_line(&it))).collect();
    if let more @ 1.. = count.saturating_sub(lines.len() as u64) {
        lines.push(format!("  and {} more; the format json has a longer list", grouped(more)));
    }
    lines
}

fn fields(report: &UndoReport, is_applied: bool) -> Vec<(&'static str, Json)> {
    let example = |(id, action): &(DocumentId, UndoAction)| {
        Json::Object(vec![("id", Json::text(id.as_str())), ("action", Json::text(action.as_str()))])
    };
    let conflict = |(id, reason): &(DocumentId, String)| {
        Json::Object(vec![("id", Json::text(id.as_str())), ("reason", Json::text(reason))])
    };
    vec![
        ("applied", Json::Bool(is_applied)),
        ("inserted", report.inserted.into()),
        ("replaced", report.replaced.into()),
        ("deleted", report.deleted.into()),
        ("unchanged", report.unchanged.into()),
        ("conflicts", report.conflicts.into()),
        ("examples", Json::List(report.examples.iter().map(example).collect())),
        ("conflict_examples", Json::List(report.conflict_examples.iter().map(conflict).collect())),
        ("note", report.note.as_ref().map_or(Json::Null, Json::text)),
        ("plan", Json::text(&report.plan)),
    ]
}
