//! Stores one batch, and resolves conflicts with documents that are stored already.

use futures_util::future::join_all;

use super::OnConflict;
use crate::client::WriteOne;
use crate::files::document::NewDocument;
use crate::{Database, DocumentId, Error, Result};

/// How many existing documents are changed at the same time.
const CHANGES_AT_ONCE: usize = 64;

/// What became of a document.
#[derive(Clone, Copy, Debug)]
pub(super) enum Stored {
    Inserted,
    /// It has replaced a stored document, or was merged into it.
    Changed,
    /// The stored document stays as it was.
    Kept,
}

/// The change of a stored document, with its id and the place for its result.
type Change<'a> = (&'a DocumentId, WriteOne, &'a mut Result<Stored>);

/// Stores documents, and returns a result for each. Those that have their metadata keep it.
pub(super) async fn store(
    database: &Database,
    documents: Vec<NewDocument>,
    on_conflict: OnConflict,
) -> Vec<Result<Stored>> {
    let count = documents.len();
    if count == 0 {
        return Vec::new();
    }
    let changes = matches!(on_conflict, OnConflict::Replace | OnConflict::Merge);
    // The copies share their bytes with the documents.
    let copies = changes.then(|| documents.clone());

    let inserted = match database.restore_encoded(documents).await {
        Ok(inserted) => inserted,
        Err(error) => return vec![Err(error); count],
    };
    let stored = |result| match result {
        Ok(_) => Ok(Stored::Inserted),
        Err(Error::DocumentExists { .. }) if on_conflict == OnConflict::Skip => Ok(Stored::Kept),
        Err(error) => Err(error),
    };
    let mut results: Vec<_> = inserted.into_iter().map(stored).collect();

    if let Some(documents) = copies {
        change_existing(database, &documents, on_conflict, &mut results).await;
    }
    results
}

/// Changes the documents that were refused because they exist. Several are changed at the same
/// time, but never two with the same id, so the last one wins.
async fn change_existing(
    database: &Database,
    documents: &[NewDocument],
    on_conflict: OnConflict,
    results: &mut [Result<Stored>],
) {
    let mut round: Vec<Change<'_>> = Vec::new();
    for ((id, body), result) in documents.iter().zip(results) {
        let (Some(id), Err(Error::DocumentExists { .. })) = (id, &result) else { continue };
        if round.len() == CHANGES_AT_ONCE || round.iter().any(|(other, ..)| *other == id) {
            change_all(&mut round).await;
        }
        let change = match on_conflict {
            OnConflict::Merge => database.update_one_json(id, &body.to_json()),
            _ => database.replace_one_json(id, &body.to_json()),
        };
        round.push((id, change, result));
    }
    change_all(&mut round).await;
}

async fn change_all(round: &mut Vec<Change<'_>>) {
    let mut changes = Vec::with_capacity(round.len());
    for (_, change, result) in round.drain(..) {
        changes.push(async move { *result = change.await.map(|_| Stored::Changed) });
    }
    join_all(changes).await;
}
