//! What a user may have meant: a database or a field with a similar name.
//!
//! Only a person at a terminal gets suggestions. Each needs a question to the database, which may
//! take [`TIMEOUT`].

use std::time::Duration;

use psdb::Error;
use psdb::protocol::SkippedDocuments;
use serde_json::Value;

use super::Runner;
use crate::backend::Find;
use crate::command::Lambda;
use crate::failure::Failure;
use crate::fields::Fields;
use crate::shell::lambda_fields::fields_read;
use crate::suggest::closest;

/// How long to wait for an answer that is only a help.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How many documents are read to know the fields of a database.
const SAMPLE_DOCUMENTS: u64 = 200;

impl Runner {
    /// Keeps a suggestion for a command or a database that does not exist.
    pub(crate) async fn suggest_names(&mut self, failure: &Failure) {
        if !self.output.is_read_by_a_person() {
            return;
        }
        let meant = match failure {
            Failure::UnknownCommand { name } => {
                crate::suggest::command(name, self.backend.faults().is_some()).map(str::to_owned)
            }
            Failure::Database { error: Error::DatabaseNotFound { name }, .. } => {
                let databases = tokio::time::timeout(TIMEOUT, self.backend.list_databases()).await;
                let databases = databases.ok().and_then(Result::ok).unwrap_or_default();
                closest(name, databases.iter().map(|database| database.name.as_str()))
                    .map(str::to_owned)
            }
            _ => None,
        };
        if let Some(meant) = meant {
            self.output.suggest(format!("did you mean '{meant}'?"));
        }
    }

    /// After a query without results, or one that skipped documents, names the fields that no
    /// document has.
    pub(super) async fn note_unknown_fields(
        &mut self,
        lambdas: &[&Lambda],
        results: u64,
        skipped: &SkippedDocuments,
    ) {
        if !self.output.is_read_by_a_person() || (results > 0 && skipped.count == 0) {
            return;
        }
        // Only the documents outside of a transaction are asked, and it may see others.
        let is_outside = self.transaction_state().is_none();
        let Some(database) = self.database.clone().filter(|_| is_outside) else { return };

        let mut read: Vec<Vec<String>> =
            lambdas.iter().flat_map(|lambda| fields_read(&lambda.text)).collect();
        read.dedup();
        let sample = self.sample_fields(1).await;
        for path in read.iter().filter(|path| sample.get(path).is_none()) {
            let Some((name, parent)) = path.split_last() else { continue };
            // The sample may lack a rare field, so all documents are asked.
            let lambda = has_field(name, parent);
            let count = self.backend.count(&database, Some(&lambda));
            if !matches!(tokio::time::timeout(TIMEOUT, count).await, Ok(Ok((0, _)))) {
                continue;
            }
            let text = match closest(name, sample.names_in(parent)) {
                Some(meant) => format!("no document has '{name}'; there is '{meant}'"),
                None => format!("no document has '{name}'; 'describe' shows the fields"),
            };
            self.output.note(&text);
            // The fields inside a missing one are missing too.
            break;
        }
    }

    /// The fields of some documents of the current database, with `max_values` values of each.
    pub(crate) async fn sample_fields(&self, max_values: usize) -> Fields {
        let mut fields = Fields::new(max_values);
        let Some(database) = &self.database else { return fields };
        let read = async {
            let find = Find { limit: Some(SAMPLE_DOCUMENTS), ..Find::default() };
            let mut cursor = self.backend.find(database, find).await?;
            while let Some(document) = cursor.next().await? {
                fields.add(&serde_json::from_str(&document).unwrap_or(Value::Null));
            }
            Ok::<(), Error>(())
        };
        // What was read until an error or the end of the time is better than nothing.
        let _ = tokio::time::timeout(TIMEOUT, read).await;
        fields
    }
}

/// A lambda for the documents that have a field.
fn has_field(name: &str, parent: &[String]) -> String {
    // A JSON string is a string of Python too.
    let quoted = |name: &String| Value::String(name.clone()).to_string();
    let parts: Vec<String> = parent.iter().map(|name| format!("[{}]", quoted(name))).collect();
    let object = parts.concat();
    format!("lambda d: {} in d{object}", quoted(&name.to_owned()))
}
