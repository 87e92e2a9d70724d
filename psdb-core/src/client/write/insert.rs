//! Stores new documents: sorts them by shard, and writes all shards at the same time.
//!
//! Invariant: under an idempotency key, each attempt sends the same documents to the same shard in
//! the same batches, also those whose ids the client generates. The answer has the first ids.

use std::sync::Arc;

use bytes::Bytes;

use super::commits::{Batch, BatchResults};
use crate::client::database::{Database, shard_of};
use crate::client::route::map_cache::Route;
use crate::client::route::receipt::{Inserted, Updated};
use crate::client::route::shard_write::WriteCall;
use crate::client::transaction::Transaction;
use crate::codec::EncodedDocument;
use crate::codec::digest::Hasher;
use crate::protocol::{Commit, WriteOp, WriteReceipt};
use crate::sorted::SortedMap;
use crate::transport::BoxFuture;
use crate::types::{
    DocumentId, Error, LogIndex, Outcome, Result, ShardId, Term, validate_document_id,
};

/// A document that is about to be stored.
pub(crate) struct NewDocument {
    /// `None` if the client has to generate it.
    pub(crate) id: Option<DocumentId>,
    /// Its body, or its stored form if it `has_metadata`.
    pub(crate) bytes: Bytes,
    pub(crate) has_metadata: bool,
}

impl NewDocument {
    /// A document to insert.
    pub(crate) fn of_body(id: Option<DocumentId>, body: &EncodedDocument) -> NewDocument {
        NewDocument { id, bytes: body.bytes().clone(), has_metadata: false }
    }

    /// A document to store with its metadata.
    pub(crate) fn of_stored(stored: &EncodedDocument) -> Result<NewDocument> {
        let id = Some(stored.metadata()?.id);
        Ok(NewDocument { id, bytes: stored.bytes().clone(), has_metadata: true })
    }

    fn commit(&self, id: &DocumentId) -> Commit {
        Commit::of(if self.has_metadata {
            WriteOp::Restore { document: self.bytes.clone() }
        } else {
            WriteOp::Insert { id: id.clone(), body: self.bytes.clone() }
        })
    }
}

/// The position of a document in its call, and its id.
type Placed = (usize, DocumentId);

impl Database {
    /// Inserts one document.
    #[inline(never)]
    pub(crate) fn insert_single(
        &self,
        document: EncodedDocument,
    ) -> BoxFuture<'_, Result<Inserted>> {
        Box::pin(async move {
            let (id, body) = document.split_id()?;
            if self.named().is_some() || self.transaction().is_some() {
                let mut results = self.store(vec![NewDocument::of_body(id, &body)]).await?;
                return results.pop().ok_or_else(|| Error::unexpected_response("a shard"))?;
            }

            let id = id.unwrap_or_else(|| self.router().env().document_id());
            let commit = Commit::of(WriteOp::Insert { id: id.clone(), body: body.bytes().clone() });
            let Updated { version, shard, term, index } =
                self.write_one(&id, commit, false).await?;
            Ok(Inserted { id, version, shard, term, index })
        })
    }

    /// Stores new documents. Each succeeds or fails by itself.
    #[inline(never)]
    pub(crate) fn store(
        &self,
        documents: Vec<NewDocument>,
    ) -> BoxFuture<'_, Result<Vec<Result<Inserted>>>> {
        Box::pin(async move {
            self.check_name()?;
            check_ids(&documents)?;
            if let Some(transaction) = self.transaction() {
                return transaction.insert(self, &documents, false).await;
            }

            let documents = &documents;
            let call = self.begin_call(&|content| hash_documents(documents, content));
            let store = |route: Arc<Route>| async move {
                self.store_by_shard(&route, documents, call).await
            };
            self.write_routed(call, store).await
        })
    }

    /// Stores new documents in one transaction.
    #[inline(never)]
    pub(crate) fn store_all_or_none(
        &self,
        documents: Vec<NewDocument>,
    ) -> BoxFuture<'_, Result<Vec<Inserted>>> {
        Box::pin(async move {
            check_ids(&documents)?;
            let documents = &documents;
            let insert = |database: Database, transaction: Transaction| async move {
                let results = transaction.insert(&database, documents, true).await?;
                let shown = |it: Result<Inserted>| it.map(|it| (it.id, it.version, it.shard));
                results.into_iter().map(shown).collect::<Result<Vec<_>>>()
            };
            let call = self.begin_call(&|content| hash_documents(documents, content));
            let (term, index) = (Term(0), LogIndex(0));
            let inserted = self.write_atomically(call, 0, insert).await?.into_iter();
            Ok(inserted
                .map(|(id, version, shard)| Inserted { id, version, shard, term, index })
                .collect())
        })
    }

    async fn store_by_shard(
        &self,
        route: &Route,
        documents: &[NewDocument],
        call: WriteCall,
    ) -> Result<Vec<Result<Inserted>>> {
        let mut by_shard: SortedMap<ShardId, Vec<Placed>> = SortedMap::new();
        for (position, document) in documents.iter().enumerate() {
            let id = document.id.clone().unwrap_or_else(|| self.new_id(route, position));
            by_shard.entry(shard_of(route, &id)?).or_default().push((position, id));
        }

        // One task for each shard, which writes its batches one after the other.
        let start = |(shard, placed)| {
            let batches = self.batches(documents, placed);
            let (router, place) = (self.router().clone(), (shard, route.info.id));
            let task = async move {
                let mut answers = Vec::new();
                for (placed, batch) in batches {
                    answers.push((placed, router.write_batch(place, batch, call).await));
                }
                answers
            };
            (shard, self.router().env().spawn(task))
        };
        let tasks: Vec<_> = by_shard.into_iter().map(start).collect();

        // Put the results into the order of the documents.
        let mut results: Vec<Option<Result<Inserted>>> = vec![None; documents.len()];
        for (shard, task) in tasks {
            let answers = task.await.map_err(|stopped| Error::Internal {
                reason: format!("a write to shard {shard} was stopped: {stopped}"),
                outcome: Outcome::Unknown,
            })?;
            for (placed, answer) in answers {
                place_results(documents, shard, placed, answer, &mut results)?;
            }
        }
        let missing = || Err(Error::unexpected_response("a shard"));
        Ok(results.into_iter().map(|result| result.unwrap_or_else(missing)).collect())
    }

    /// Generates an id. Under an idempotency key it belongs to the same shard in each attempt.
    fn new_id(&self, route: &Route, position: usize) -> DocumentId {
        let shard = self.named().map(|named| route.shard_of(&named.stand_in(position)));
        loop {
            let id = self.router().env().document_id();
            if shard.is_none_or(|shard| route.shard_of(&id) == shard) {
                return id;
            }
        }
    }

    /// Cuts one shard's documents into batches of bounded size.
    fn batches(&self, documents: &[NewDocument], placed: Vec<Placed>) -> Vec<(Vec<Placed>, Batch)> {
        let options = self.router().options;
        let mut batches: Vec<(Vec<Placed>, Batch)> = Vec::new();
        let mut bytes = 0;
        for (position, id) in placed {
            let document = &documents[position];
            bytes += document.bytes.len();
            let is_full = batches.last().is_none_or(|(taken, _)| {
                taken.len() >= options.batch_operations || bytes > options.batch_bytes
            });
            if is_full {
                let number = batches.len() as u64 + 1;
                batches.push((Vec::new(), Batch { number, ..Batch::only(Vec::new()) }));
                bytes = document.bytes.len();
            }
            if let Some((taken, batch)) = batches.last_mut() {
                batch.keeps_ids |= self.named().is_some() && document.id.is_none();
                batch.commits.push(document.commit(&id));
                taken.push((position, id));
            }
        }
        batches
    }
}

fn check_ids(documents: &[NewDocument]) -> Result<()> {
    let mut ids = documents.iter().filter_map(|document| document.id.as_ref());
    ids.try_for_each(|id| validate_document_id(id.as_str()))
}

fn hash_documents(documents: &[NewDocument], content: &mut Hasher) {
    for document in documents {
        content.bytes(document.id.as_ref().map_or("", DocumentId::as_str).as_bytes());
        content.bytes(&document.bytes);
    }
}

/// Puts the results of one batch at the positions of its documents.
fn place_results(
    documents: &[NewDocument],
    shard: ShardId,
    placed: Vec<Placed>,
    answer: Result<BatchResults>,
    results: &mut [Option<Result<Inserted>>],
) -> Result<()> {
    let BatchResults { receipt, ids } = match answer {
        Ok(answer) if answer.receipt.results.len() == placed.len() => answer,
        Ok(_) => return Err(Error::unexpected_response(&format!("shard {shard}"))),
        // The database was deleted, and nothing of this write was applied.
        Err(gone @ Error::DatabaseGone { .. }) => return Err(gone),
        Err(error) => {
            for (position, _) in placed {
                results[position] = Some(Err(error.clone()));
            }
            return Ok(());
        }
    };

    let WriteReceipt { term, index, results: written } = receipt;
    let mut first_ids = ids.into_iter();
    for ((position, id), written) in placed.into_iter().zip(written) {
        let id = if documents[position].has_metadata { id } else { first_ids.next().unwrap_or(id) };
        let inserted = written.map(|it| Inserted { id, version: it.version, shard, term, index });
        results[position] = Some(inserted);
    }
    Ok(())
}
