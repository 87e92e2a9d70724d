//! Tests the conditions of a batch.
//!
//! A condition is a read of its transaction, so it still holds at the commit. The lambda for one
//! document runs on this node: as a query it would conflict with every document that it matches.

use psdb::proto::v1;
use psdb::query::{EvalError, Program};
use psdb::{Client, Document, DocumentId, Error, Outcome, Result};

use super::{changes, parameters};

/// What a search has found: a document that meets the condition, or why no document does.
type Found = std::result::Result<DocumentId, String>;

/// What is there instead of what the condition requires; `None` if it holds.
pub(super) async fn breach(client: &Client, condition: &v1::Condition) -> Result<Option<String>> {
    let found = match &condition.id {
        Some(id) => by_id(client, condition, id.as_str().into()).await?,
        None => by_filter(client, condition).await?,
    };
    Ok(match (found, condition.absent) {
        (Ok(id), true) => Some(format!("there is such a document, '{id}'")),
        (Err(why), false) => Some(why),
        (Ok(_), false) | (Err(_), true) => None,
    })
}

async fn by_id(client: &Client, condition: &v1::Condition, id: DocumentId) -> Result<Found> {
    // A mistake in the lambda is reported also when there is no document.
    let compile = |filter: &String| {
        parameters::bound(filter, &condition.parameters)?.compile_at(client.now())
    };
    let filter = condition.filter.as_ref().map(compile).transpose()?;
    let created_at = condition.created_at.as_ref().map(|text| changes::time("created_at", text));
    let created_at = created_at.transpose()?;

    let Some(document) = client.database(&condition.database).get(&id).await? else {
        return Ok(Err(Error::DocumentNotFound { id }.to_string()));
    };
    let actual = document.version();
    if let Some(expected) = condition.version.filter(|expected| *expected != actual) {
        return Ok(Err(Error::VersionConflict { id, expected, actual }.to_string()));
    }
    if created_at.is_some_and(|expected| expected != document.created_at()) {
        return Ok(Err(format!("document '{id}' was created at {}", document.created_at())));
    }
    match filter {
        Some(filter) => matching(filter, document).await,
        None => Ok(Ok(id)),
    }
}

/// Runs a filter on a document. That can take millions of steps, so it has a thread of its own.
async fn matching(filter: Program, document: Document) -> Result<Found> {
    let id = document.id().clone();
    let ran = tokio::task::spawn_blocking(move || filter.matches(document.encoded())).await;
    let stopped = |error| Error::Internal {
        reason: format!("the lambda of a condition was stopped: {error}"),
        outcome: Outcome::NotApplied,
    };
    match ran.map_err(stopped)? {
        Ok(true) => Ok(Ok(id)),
        Ok(false) => Ok(Err(format!("the lambda does not match document '{id}'"))),
        Err(EvalError::Raised(raised)) => {
            Ok(Err(Error::LambdaRaised { id, raised: raised.to_string() }.to_string()))
        }
        Err(EvalError::Limit(limit)) => Err(Error::QueryLimit { limit }),
    }
}

async fn by_filter(client: &Client, condition: &v1::Condition) -> Result<Found> {
    let (Some(filter), None, None) = (&condition.filter, condition.version, &condition.created_at)
    else {
        let reason = "a condition without an id needs a filter, and has no version or time".into();
        return Err(Error::InvalidRequest { reason });
    };
    let filter = parameters::bound(filter, &condition.parameters)?;
    let found = client.database(&condition.database).find_one(filter).await?;
    Ok(found.map(|found| found.id().clone()).ok_or_else(|| "no document matches".into()))
}
