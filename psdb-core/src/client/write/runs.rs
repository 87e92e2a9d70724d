//! Finds the writes of a list whose order does not matter to a unique index.
//!
//! An import that changes existing documents inserts the new ones first, and then changes several
//! at a time. If two documents want or give up the same value, their order decides the owner.
//!
//! Invariant: no two documents of a run can have the same id or the same claim, before or after
//! their writes.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::try_join_all;

use crate::client::database::Database;
use crate::codec::{EncodedDocument, Metadata};
use crate::shard::UniqueKey;
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Result};

/// How many stored documents are read at the same time.
const READS_AT_ONCE: usize = 64;

/// Says which unique values a new document takes.
#[derive(Clone)]
pub struct UniqueValues(Arc<[UniqueKey]>);

impl UniqueValues {
    /// Whether the database has no unique index.
    pub fn are_none(&self) -> bool {
        self.0.is_empty()
    }

    /// A name for each value. Equal values of one index have the same.
    pub fn of<'a>(&'a self, fields: &'a EncodedDocument) -> impl Iterator<Item = DocumentId> + 'a {
        self.0.iter().filter_map(|index| index.claim_of(fields))
    }

    /// The unique values of new documents; `None` if they may depend on their metadata.
    ///
    /// # Errors
    ///
    /// As [`Database::get`].
    #[inline(never)]
    pub fn of_database(database: &Database) -> BoxFuture<'_, Result<Option<UniqueValues>>> {
        Box::pin(async move {
            let router = database.router();
            router.forget(database.name());
            let unique =
                &router.route(database.name(), router.deadline(database.timeout())).await?.unique;
            let are_known = !unique.iter().any(UniqueKey::may_read_metadata);
            Ok(are_known.then(|| UniqueValues(unique.clone())))
        })
    }
}

/// Cuts documents that will be inserted, or will replace or update stored ones, into runs.
/// Returns their lengths. Without a unique index there is one run.
///
/// # Errors
///
/// As [`Database::get`].
#[inline(never)]
pub fn independent_runs<'a>(
    database: &'a Database,
    documents: &'a [(Option<DocumentId>, EncodedDocument)],
) -> BoxFuture<'a, Result<Vec<usize>>> {
    Box::pin(async move {
        let deadline = database.router().deadline(database.timeout());
        let route = database.router().route(database.name(), deadline).await?;
        if route.unique.is_empty() {
            return Ok(vec![documents.len()]);
        }

        let mut runs: Vec<usize> = Vec::new();
        let mut ids = BTreeSet::new();
        // The claims of the last run; `None` if no document may join it.
        let mut in_run: Option<BTreeSet<DocumentId>> = None;
        for some in documents.chunks(READS_AT_ONCE) {
            let mut reads = Vec::with_capacity(some.len());
            for (id, fields) in some {
                reads.push(possible_claims(database, &route.unique, id.as_ref(), fields));
            }
            for ((id, _), claims) in some.iter().zip(try_join_all(reads).await?) {
                // What a repeated id has before its write is not known yet, so it goes alone.
                let is_new = id.as_ref().is_none_or(|id| ids.insert(id));
                if let (Some(taken), Some(length)) = (&mut in_run, runs.last_mut())
                    && is_new
                    && taken.is_disjoint(&claims)
                {
                    taken.extend(claims);
                    *length += 1;
                } else {
                    runs.push(1);
                    in_run = is_new.then_some(claims);
                }
            }
        }
        Ok(runs)
    })
}

/// The claims of a document as it is stored, with only these fields, and with them merged in.
async fn possible_claims(
    database: &Database,
    indexes: &[UniqueKey],
    id: Option<&DocumentId>,
    fields: &EncodedDocument,
) -> Result<BTreeSet<DocumentId>> {
    let id = id.cloned().unwrap_or_else(|| database.generate_id());
    let stored = database.get(&id).await?.map(|it| it.encoded().without_metadata());
    let fields = fields.without_metadata();
    let merged = stored.as_ref().map(|stored| stored.merged(&fields));

    let now = database.router().env().now();
    let metadata = Metadata { id, version: 1, created_at: now, updated_at: now };
    let mut claims = BTreeSet::new();
    for body in [stored, Some(fields), merged].into_iter().flatten() {
        let document = body.with_metadata(&metadata);
        claims.extend(indexes.iter().filter_map(|index| index.claim_of(&document)));
    }
    Ok(claims)
}
