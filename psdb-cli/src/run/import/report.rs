//! Counts the stored and the failed documents of an import, and reports the failures.

use std::collections::HashMap;
use std::fmt::Write as _;

use psdb::{Code, Error};

use super::Stored;
use crate::command::{Import, OnConflict};
use crate::failure::Failure;
use crate::output::simple::plural;
use crate::output::{Json, Output};
use crate::run::Done;

use super::summary::Summary;

/// The largest number of failed lines in a JSON answer.
const MAX_LISTED_FAILURES: usize = 100;
/// How many failures of one kind are written to standard error. The others are counted.
const MAX_SHOWN_FAILURES: u64 = 10;

/// The results of an import so far.
pub(super) struct Report {
    import: Import,
    /// The database of the present batch, if there are several. Each counts its own lines.
    database: Option<String>,
    /// The documents of all batches that are acknowledged.
    done: u64,
    inserted: u64,
    changed: u64,
    kept: u64,
    failed: u64,
    /// The number of failures of each kind, and the line of the first one.
    kinds: HashMap<String, (u64, u64)>,
    /// The first failed lines, at most [`MAX_LISTED_FAILURES`].
    listed: Vec<Json>,
    /// The failure that decides the exit code: the first, or the one that stopped the import.
    decisive: Option<Failure>,
    stopped: bool,
    /// How many documents after the done ones may be stored.
    unknown: u64,
}

impl Report {
    pub(super) fn new(import: &Import) -> Report {
        Report {
            import: import.clone(),
            database: None,
            done: 0,
            inserted: 0,
            changed: 0,
            kept: 0,
            failed: 0,
            kinds: HashMap::new(),
            listed: Vec::new(),
            decisive: None,
            stopped: false,
            unknown: 0,
        }
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.stopped
    }

    /// The number of documents that are stored as the file has them.
    pub(super) fn imported(&self) -> u64 {
        self.inserted + self.changed
    }

    pub(super) fn stored(&mut self, stored: Stored) {
        self.unknown += u64::from(self.stopped);
        match stored {
            Stored::Inserted => self.inserted += 1,
            Stored::Changed => self.changed += 1,
            Stored::Kept => self.kept += 1,
        }
    }

    pub(super) fn begin_batch(&mut self, database: Option<&String>) {
        self.database = database.cloned();
    }

    /// Counts the documents of a batch as done, unless the batch stopped the import.
    pub(super) fn end_batch(&mut self) {
        if !self.stopped {
            self.done = self.inserted + self.changed + self.kept + self.failed;
        }
    }

    /// Ends the import because the file cannot be read. The documents before the error are
    /// imported, and the answer has their number.
    pub(super) fn stop(&mut self, output: &mut Output, failure: Failure) {
        output.error_text(None, &failure);
        self.decisive = Some(failure);
        self.stopped = true;
    }

    /// Reports a document that failed.
    pub(super) fn failed(&mut self, output: &mut Output, line: u64, error: Error) {
        let concerns_one = concerns_one_document(&error);
        let stops = !concerns_one || self.import.stop_on_error;
        let failure = Failure::from(error).of_write();
        if concerns_one && stops && !self.stopped {
            self.done = self.inserted + self.changed + self.kept;
        }
        self.failed += 1;

        // An error that stops the import is the same for all its documents, so it is reported once.
        if !self.stopped && self.is_shown(&failure, line) {
            let within = self.database.as_ref().map(|name| format!(": {name}")).unwrap_or_default();
            output.error_text(Some(&format!("{}{within}:{line}", self.import.file)), &failure);
        }
        if self.listed.len() < MAX_LISTED_FAILURES {
            let mut fields = vec![
                ("line", line.into()),
                ("code", Json::text(failure.code())),
                ("message", Json::text(failure.message())),
            ];
            fields.extend(self.database.as_ref().map(|name| ("database", Json::text(name))));
            fields.extend(failure.details());
            self.listed.push(Json::Object(fields));
        }
        self.unknown += u64::from(failure.may_be_applied());
        if self.decisive.is_none() || (!concerns_one && !self.stopped) {
            self.decisive = Some(failure);
        }
        self.stopped |= stops;
    }

    /// Counts a failure, and returns whether it is one of the first of its kind.
    fn is_shown(&mut self, failure: &Failure, line: u64) -> bool {
        let kind = match failure {
            Failure::Database { error: Error::UniqueViolation { index, .. }, .. } => {
                format!("index {index}")
            }
            Failure::Database { error: Error::RuleViolated { rule, .. }, .. } => {
                format!("rule {rule}")
            }
            _ => kind(&failure.message()),
        };
        let (count, _) = self.kinds.entry(kind).or_insert((0, line));
        *count += 1;
        *count <= MAX_SHOWN_FAILURES
    }

    /// Writes how many failures were only counted.
    fn count_others(&self, output: &mut Output) {
        let mut others: Vec<(u64, u64)> = self.kinds.values().copied().collect();
        others.retain(|(count, _)| *count > MAX_SHOWN_FAILURES);
        others.sort_unstable_by_key(|(_, line)| *line);
        for (count, line) in others {
            let more = count - MAX_SHOWN_FAILURES;
            let text = format!("{more} more documents failed for the same reason as line {line}");
            output.error_text(Some(&self.import.file), &Failure::usage(text));
        }
    }

    /// How an import that ended early can be continued. The next `unknown` documents may be stored.
    pub(super) fn how_to_go_on(&self, unknown: u64) -> String {
        let (file, imported) = (&self.import.file, self.imported());
        let skip = self.import.skip + self.done;
        let mut again = format!("import {file} --skip {skip}");
        if self.import.keep_metadata {
            again.push_str(" --keep-metadata");
        }
        if self.import.sort {
            again.push_str(" --sort");
        }
        // A corrected document may have another place in the sorted order.
        let go_on =
            if self.import.sort { "To go on, if the file is unchanged" } else { "To go on" };
        if unknown == 0 {
            return format!("{imported} documents are stored. {go_on}: {again}");
        }
        let stored =
            format!("{imported} documents are stored, and maybe some of the next {unknown}");
        if self.import.keep_metadata {
            return format!("{stored}. {go_on}: {again}, which changes nothing in those");
        }
        format!(
            "{stored}. {go_on}: {again} --on-conflict skip, which leaves out documents whose _id is \
             stored"
        )
    }

    pub(super) fn answer(mut self, output: &mut Output, databases: &[String]) -> Done {
        self.count_others(output);
        let mut text = format!("Imported {} documents", self.imported());
        let names: Vec<&str> =
            databases.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
        if databases.len() > 1 {
            let _ = write!(
                text,
                " into {} ({})",
                plural(names.len() as u64, "databases"),
                names.join(", ")
            );
        }
        let mut fields = vec![("imported", self.imported().into()), ("failed", self.failed.into())];
        match self.import.on_conflict {
            OnConflict::Error => {}
            OnConflict::Skip => {
                let _ = write!(text, ", {} existed already", self.kept);
                fields.push(("existed", self.kept.into()));
            }
            OnConflict::Replace | OnConflict::Merge => {
                let _ = write!(text, ", of which {} existed already", self.changed);
                fields.push(("existed", self.changed.into()));
            }
        }
        if databases.len() > 1 {
            fields.push(("databases", Json::List(names.into_iter().map(Json::text).collect())));
        }
        let Some(failure) = self.decisive.take() else {
            return output.answer("import", &text, fields);
        };

        let _ = write!(text, ", {} failed", self.failed);
        if self.stopped {
            text.push_str("; stopped there");
        }
        fields.push(("failures", Json::List(std::mem::take(&mut self.listed))));
        output.failed_answer("import", &text, &failure, fields)?;
        if self.stopped && self.done + self.unknown > 0 {
            output.note(&self.how_to_go_on(self.unknown));
        }
        Err(Failure::Reported(failure.exit()))
    }

    /// The answer of an import that only read the file.
    pub(super) fn dry_answer(mut self, output: &mut Output, summary: &Summary) -> Done {
        self.count_others(output);
        let mut text = format!("{} documents could be imported", summary.documents());
        let mut fields = vec![
            ("dry_run", Json::Bool(true)),
            ("documents", summary.documents().into()),
            ("failed", self.failed.into()),
            ("fields", summary.json()),
        ];
        let Some(failure) = self.decisive.take() else {
            text.push_str(&summary.table());
            return output.answer("import", &text, fields);
        };
        let _ = write!(text, ", {} failed{}", self.failed, summary.table());
        fields.push(("failures", Json::List(std::mem::take(&mut self.listed))));
        output.failed_answer("import", &text, &failure, fields)?;
        Err(Failure::Reported(failure.exit()))
    }
}

/// Whether the error concerns only one document, so that others can still succeed.
fn concerns_one_document(error: &Error) -> bool {
    matches!(error.code(), Code::InvalidArgument | Code::AlreadyExists)
        || matches!(error, Error::RuleViolated { .. })
}

/// A message without its numbers and quoted texts, which differ from document to document.
fn kind(message: &str) -> String {
    let outside = message.split('\'').step_by(2).flat_map(str::chars);
    outside.filter(|c| !c.is_ascii_digit()).collect()
}

#[cfg(test)]
mod tests {
    //! Proves which messages are of the same kind.

    use super::kind;

    #[test]
    fn numbers_and_names_do_not_make_a_kind() {
        assert_eq!(kind("document 'a1' already exists"), kind("document 'it' already exists"));
        assert_eq!(kind("has 3 values (line 17)"), kind("has 12 values (line 2)"));
        assert_ne!(kind("has 3 values"), kind("has 3 names"));
    }
}
