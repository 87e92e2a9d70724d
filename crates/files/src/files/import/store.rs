//! Stores one batch, and resolves conflicts with documents that are stored already.

use std::collections::HashSet;
use std::future::poll_fn;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::pin::Pin;

use futures_util::future::{BoxFuture, MaybeDone, join_all, maybe_done};

use super::report::{ImportTally, concerns_one_document};
use super::{ImportOptions, OnConflict};
use crate::files::batches::{BATCH_DOCUMENTS, DocumentBatch};
use crate::files::document::ImportedDocument;
use crate::internal::client::{UniqueValues, independent_runs};
use crate::internal::codec::{EncodedDocument, ValueRef};
use crate::internal::query::{is_operator_or_path, is_update_operator};
use crate::{Database, DocumentId, Error, Result};

/// How many existing documents are changed at the same time.
const CHANGES_AT_ONCE: usize = 64;

/// What became of a document.
#[derive(Clone, Copy, Debug)]
pub(super) enum StoreOutcome {
    Inserted,
    /// It has replaced a stored document, or was merged into it.
    Changed,
    /// The stored document stays as it was.
    Kept,
}

/// The change of a stored document, with its id, its fields and the place for its result.
type Change<'a> = (&'a DocumentId, &'a EncodedDocument, &'a mut Result<StoreOutcome>);

/// The hashes of the ids that the source has given, and of the unique values of a batch.
pub(super) struct Keys(HashSet<u64>);

/// A batch that is being stored.
pub(super) struct Storing {
    pub(super) database: Database,
    /// The batch without its documents.
    pub(super) batch: DocumentBatch,
    /// Its documents, until another batch is compared with it.
    documents: Vec<ImportedDocument>,
    keys: Option<Keys>,
    results: MaybeDone<BoxFuture<'static, Vec<Result<StoreOutcome>>>>,
}

impl Keys {
    fn of(documents: &[ImportedDocument], values: &UniqueValues) -> Keys {
        let hash = |key: &DocumentId| BuildHasherDefault::<DefaultHasher>::new().hash_one(key);
        let mut keys = HashSet::new();
        for (id, fields) in documents {
            keys.extend(id.iter().map(hash).chain(values.of(fields).map(|value| hash(&value))));
        }
        Keys(keys)
    }
}

impl Storing {
    pub(super) fn begin(
        database: Database,
        (mut batch, keys): (DocumentBatch, Option<Keys>),
        options: &ImportOptions,
        report: &mut ImportTally<'_>,
    ) -> Storing {
        if options.stop_on_error {
            batch.end_at_first_refused();
        }
        let mut documents = std::mem::take(&mut batch.documents);
        report.begin_batch(documents.len());

        // The copies share their bytes with the documents.
        let copies = if keys.is_none() { documents.clone() } else { Vec::new() };
        // Ids are generated here, so that they have the order of the source.
        for (id, _) in &mut documents {
            id.get_or_insert_with(|| database.generate_id());
        }
        let (target, on_conflict) = (database.clone(), options.on_conflict);
        let results: BoxFuture<'_, _> =
            Box::pin(async move { store(&target, documents, on_conflict).await });
        Storing { database, batch, documents: copies, keys, results: maybe_done(results) }
    }

    /// Whether it takes long enough that another batch should be sent meanwhile.
    pub(super) fn is_large(&self) -> bool {
        self.batch.numbers.len() > BATCH_DOCUMENTS
    }

    /// The keys of `next`, if it is for the same database and shares no key with this batch.
    pub(super) fn keys_if_apart(
        &mut self,
        next: &DocumentBatch,
        values: &UniqueValues,
    ) -> Option<Keys> {
        let documents = std::mem::take(&mut self.documents);
        let Keys(own) = self.keys.get_or_insert_with(|| Keys::of(&documents, values));
        let keys = Keys::of(&next.documents, values);
        (next.collection == self.batch.collection && own.is_disjoint(&keys.0)).then_some(keys)
    }

    /// Waits for the result of each document. The batch `ahead` goes on meanwhile.
    pub(super) async fn results(
        &mut self,
        ahead: &mut Option<Storing>,
    ) -> Vec<Result<StoreOutcome>> {
        poll_fn(|context| {
            let own = Pin::new(&mut self.results).poll(context);
            if let Some(ahead) = ahead {
                let _kept_in_it = Pin::new(&mut ahead.results).poll(context);
            }
            own
        })
        .await;
        Pin::new(&mut self.results).take_output().unwrap_or_default()
    }
}

/// Stores documents, and returns a result for each. Those that have their metadata keep it.
async fn store(
    database: &Database,
    documents: Vec<ImportedDocument>,
    on_conflict: OnConflict,
) -> Vec<Result<StoreOutcome>> {
    let count = documents.len();
    if count == 0 {
        return Vec::new();
    }
    if !changes_existing(on_conflict) {
        return store_run(database, documents, on_conflict).await;
    }

    // Changes come after insertions, so documents that share a unique value need separate runs.
    let runs = match independent_runs(database, &documents).await {
        Ok(runs) => runs,
        Err(error) => return vec![Err(error); count],
    };
    let mut documents = documents.into_iter();
    let mut results = Vec::with_capacity(count);
    for length in runs {
        let run = documents.by_ref().take(length).collect();
        let stored = store_run(database, run, on_conflict).await;
        let mut errors = stored.iter().filter_map(|result| result.as_ref().err());
        let fatal = errors.find(|error| !concerns_one_document(error)).cloned();
        results.extend(stored);
        if let Some(error) = fatal {
            results.resize(count, Err(error));
            break;
        }
    }
    results
}

pub(super) fn changes_existing(on_conflict: OnConflict) -> bool {
    matches!(on_conflict, OnConflict::Replace | OnConflict::Merge)
}

/// Inserts documents, and then resolves the conflicts of those that exist.
async fn store_run(
    database: &Database,
    documents: Vec<ImportedDocument>,
    on_conflict: OnConflict,
) -> Vec<Result<StoreOutcome>> {
    let count = documents.len();
    // The copies share their bytes with the documents.
    let copies = changes_existing(on_conflict).then(|| documents.clone());

    let inserted = match database.restore_encoded(documents).await {
        Ok(inserted) => inserted,
        Err(error) => return vec![Err(error); count],
    };
    let stored = |result| match result {
        Ok(_) => Ok(StoreOutcome::Inserted),
        Err(Error::DocumentExists { .. }) if on_conflict == OnConflict::Skip => {
            Ok(StoreOutcome::Kept)
        }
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
    documents: &[ImportedDocument],
    on_conflict: OnConflict,
    results: &mut [Result<StoreOutcome>],
) {
    let mut round: Vec<Change<'_>> = Vec::new();
    for ((id, body), result) in documents.iter().zip(results) {
        let (Some(id), Err(Error::DocumentExists { .. })) = (id, &result) else { continue };
        if round.len() == CHANGES_AT_ONCE || round.iter().any(|(other, ..)| *other == id) {
            change_all(database, on_conflict, &mut round).await;
        }
        round.push((id, body, result));
    }
    change_all(database, on_conflict, &mut round).await;
}

async fn change_all(database: &Database, on_conflict: OnConflict, round: &mut Vec<Change<'_>>) {
    let mut changes = Vec::with_capacity(round.len());
    for (id, body, result) in round.drain(..) {
        changes.push(async move { *result = change(database, on_conflict, id, body).await });
    }
    join_all(changes).await;
}

/// Refuses a merge that would add `home.city` beside the object `home`. It is meant as a path.
async fn check_no_path(database: &Database, id: &DocumentId, body: &EncodedDocument) -> Result<()> {
    let Some(stored) = database.get(id).await? else { return Ok(()) };
    let stored = stored.encoded();
    for (name, _) in body.root().iter().filter(|(name, _)| stored.get(name).is_none()) {
        let Some((first, _)) = name.split_once('.') else { continue };
        if matches!(stored.get(first), Some(ValueRef::Object(_) | ValueRef::Array(_))) {
            let reason = format!(
                "a merge has no paths, so '{name:.60}' would be a field beside '{first:.60}'; give \
                 the whole '{first:.60}', or change a part of it with update and a lambda"
            );
            return Err(Error::InvalidDocument { reason });
        }
    }
    Ok(())
}

/// Changes one document. If it has expired or was deleted meanwhile, it is inserted.
async fn change(
    database: &Database,
    on_conflict: OnConflict,
    id: &DocumentId,
    body: &EncodedDocument,
) -> Result<StoreOutcome> {
    let has = |is_such: fn(&str) -> bool| body.root().iter().any(|(name, _)| is_such(name));
    loop {
        let change = match on_conflict {
            // The names of a file are data, as in an insertion. A patch could not add `No.`.
            OnConflict::Merge if has(is_operator_or_path) && !has(is_update_operator) => {
                check_no_path(database, id, body).await?;
                database.replace_one(id, "lambda d: {**d, **row}").bind("row", &body.to_value())
            }
            OnConflict::Merge => database.update_one_json(id, &body.to_json()),
            _ => database.replace_one_json(id, &body.to_json()),
        };
        match change.await {
            Err(Error::DocumentNotFound { .. }) => {}
            changed => return changed.map(|_| StoreOutcome::Changed),
        }
        match database.restore_encoded(vec![(Some(id.clone()), body.clone())]).await?.pop() {
            None | Some(Err(Error::DocumentExists { .. })) => {}
            Some(inserted) => return inserted.map(|_| StoreOutcome::Inserted),
        }
    }
}
