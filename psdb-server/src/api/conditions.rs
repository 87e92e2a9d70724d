//! Tests the conditions of a batch.
//!
//! A condition is a read of its transaction, so it still holds at the commit. The lambda for one
//! document runs on this node: as a query it would conflict with every document that it matches.
//!
//! Invariant: a lambda that raises never makes a condition hold, also not one with `absent`.

use psdb::internal::query::{Arguments, BoundPrograms, Program, Programs, Purpose};
use psdb::proto::v1;
use psdb::query::Lambda;
use psdb::{Client, Document, DocumentId, Error, Outcome, Result};

use super::{changes, parameters};

/// What a search has found.
enum Found {
    /// This document meets the condition.
    Document(DocumentId),
    /// No document does, for this reason.
    Nothing(String),
    /// The lambda has raised, with this text, on a document that may meet it.
    Undecided(String),
}

/// What is there instead of what the condition requires; `None` if it holds.
pub(super) async fn breach(client: &Client, condition: &v1::Condition) -> Result<Option<String>> {
    let filter = |text: &String| parameters::bound(text, &condition.parameters);
    let filter = condition.filter.as_ref().map(filter).transpose()?;
    let found = match &condition.id {
        Some(id) => by_id(client, condition, id.as_str().into(), filter).await?,
        None => by_filter(client, condition, filter).await?,
    };
    Ok(match (found, condition.absent) {
        (Found::Document(id), true) => Some(format!("there is such a document, '{id}'")),
        (Found::Nothing(why), false) | (Found::Undecided(why), _) => Some(why),
        (Found::Document(_), false) | (Found::Nothing(_), true) => None,
    })
}

async fn by_id(
    client: &Client,
    condition: &v1::Condition,
    id: DocumentId,
    filter: Option<Lambda>,
) -> Result<Found> {
    // A mistake in the lambda is reported also when there is no document.
    let program = filter.map(|filter| compile(client, filter)).transpose()?;
    let created_at = condition.created_at.as_ref().map(|text| changes::time("created_at", text));
    let created_at = created_at.transpose()?;

    let Some(document) = client.database(&condition.database).get(&id).await? else {
        return Ok(Found::Nothing(Error::DocumentNotFound { id }.to_string()));
    };
    let actual = document.version();
    if let Some(expected) = condition.version.filter(|expected| *expected != actual) {
        return Ok(Found::Nothing(Error::VersionConflict { id, expected, actual }.to_string()));
    }
    if created_at.is_some_and(|expected| expected != document.created_at()) {
        let why = format!("document '{id}' was created at {}", document.created_at());
        return Ok(Found::Nothing(why));
    }

    match program {
        Some(program) => matching(program, document).await,
        None => Ok(Found::Document(id)),
    }
}

async fn by_filter(
    client: &Client,
    condition: &v1::Condition,
    filter: Option<Lambda>,
) -> Result<Found> {
    let (Some(filter), None, None) = (filter, condition.version, &condition.created_at) else {
        let reason = "a condition without an id needs a filter, and has no version or time".into();
        return Err(Error::InvalidRequest { reason });
    };
    match client.database(&condition.database).find_one(filter).await {
        Ok(Some(document)) => Ok(Found::Document(document.id().clone())),
        Ok(None) => Ok(Found::Nothing("no document matches".into())),
        Err(raised @ Error::LambdaRaised { .. }) => Ok(Found::Undecided(raised.to_string())),
        Err(error) => Err(error),
    }
}

/// Compiles a filter as a query does, which compares stored texts with times.
fn compile(client: &Client, filter: Lambda) -> Result<Program> {
    let (programs, mut arguments) = (Programs::default(), Arguments::default());
    let mut text = arguments.take(Purpose::Filter, filter);
    let bindings = arguments.check(&programs, [Some(&mut text), None, None], client.now())?;
    BoundPrograms::new(&programs, bindings).compile(Purpose::Filter, &text)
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
        Ok(true) => Ok(Found::Document(id)),
        Ok(false) => Ok(Found::Nothing(format!("the lambda does not match document '{id}'"))),
        Err(error) => match error.on_document(id.as_str()) {
            raised @ Error::LambdaRaised { .. } => Ok(Found::Undecided(raised.to_string())),
            error => Err(error),
        },
    }
}
