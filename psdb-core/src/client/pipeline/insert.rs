//! Inserts the results of a pipeline into a database, one page at a time.

use super::cursor::Results;
use crate::client::database::Database;
use crate::client::scope::Scope;
use crate::client::write::insert::NewDocument;
use crate::codec::{EncodedDocument, RESERVED_FIELDS};
use crate::query::pipeline::{Label, records_of, value_of};
use crate::types::{Error, Result, Value};

impl Database {
    /// Refuses a database that cannot get results, before any is computed.
    pub(super) async fn check_target(&self) -> Result<()> {
        if let Scope::Snapshot(_) = self.scope() {
            self.check_alone("inserting results")?;
        }
        if self.named().is_some() {
            let reason = "a pipeline cannot have an idempotency key; use a transaction".into();
            return Err(Error::InvalidRequest { reason });
        }
        self.router()
            .fresh_route(self.name(), self.router().deadline(self.timeout()))
            .await
            .map(drop)
    }

    /// Inserts all results, and leaves their number as the only one.
    pub(super) async fn insert_results(&self, results: &mut Results, label: &Label) -> Result<()> {
        let mut inserted = 0;
        let Err(error) = self.insert_pages(results, label, &mut inserted).await else {
            let count = Value::Object(vec![("inserted".to_owned(), inserted.into())]);
            results.end_with(records_of(&count)?);
            return Ok(());
        };
        Err(match self.transaction() {
            _ if inserted == 0 => error,
            Some(transaction) => transaction.fail(error),
            None => Error::PartlyDone { changed: inserted, cause: Box::new(error) },
        })
    }

    async fn insert_pages(
        &self,
        results: &mut Results,
        label: &Label,
        inserted: &mut u64,
    ) -> Result<()> {
        while results.turn_page().await? {
            let mut documents = Vec::new();
            while let Some(record) = results.page.take() {
                documents.push(new_document(value_of(record.value)?).map_err(|it| label.name(it))?);
            }
            if documents.is_empty() {
                continue;
            }

            let stored = self.store(documents).await?;
            *inserted += stored.iter().filter(|stored| stored.is_ok()).count() as u64;
            if let Some(error) = stored.into_iter().find_map(Result::err) {
                return Err(label.name(error));
            }
        }
        Ok(())
    }
}

/// The document for a result, without the version and the times of the document that it was.
fn new_document(mut result: Value) -> Result<NewDocument> {
    if let Value::Object(fields) = &mut result {
        fields.retain(|(name, _)| !RESERVED_FIELDS.contains(&name.as_str()));
    }
    let (id, body) = EncodedDocument::within_limits(&result)?.split_id()?;
    Ok(NewDocument::of_body(id, &body))
}
