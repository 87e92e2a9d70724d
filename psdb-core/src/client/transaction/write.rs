//! Writes inside a transaction. The client reads the documents, works out what becomes of them, and
//! keeps that until the commit.
//!
//! Invariant: a call that is refused leaves the transaction as it was, unless it exceeds a limit.

use std::sync::Arc;

use super::Transaction;
use super::state::{AttemptState, Origin, Write};
use crate::client::changed::Changed;
use crate::client::database::{Database, shard_of};
use crate::client::new_document::NewDocument;
use crate::client::route::map_cache::Route;
use crate::client::route::receipt::{Inserted, Updated};
use crate::codec::{EncodedDocument, Metadata};
use crate::protocol::{
    DocumentChange, Edit, Expected, Fields, Progress, Returned, SkippedDocuments, Target,
};
use crate::query::{Bindings, BoundPrograms, Meter, Purpose, Skipped, id_of};
use crate::shard::{Editor, Planned};
use crate::transport::BoxFuture;
use crate::types::{DocumentId, Error, Feature, LogIndex, Result, Term};

/// A change with all that it needs.
pub(crate) struct Editing {
    pub(crate) change: DocumentChange,
    pub(crate) bindings: Bindings,
    pub(crate) conditions: Vec<Expected>,
}

/// Documents with their ids.
type Found = Vec<(DocumentId, Option<EncodedDocument>)>;

impl Editing {
    /// An edit without conditions, for the document with this id.
    pub(crate) fn of(id: DocumentId, edit: Edit, bindings: Bindings) -> Editing {
        let (target, returned) = (Target::Id(id), Returned::Nothing);
        let change = DocumentChange { target, edit, if_version: None, upsert: false, returned };
        Editing { change, bindings, conditions: Vec::new() }
    }

    /// An edit of all documents that a filter matches.
    pub(crate) fn of_many(edit: Edit, bindings: Bindings) -> Editing {
        Editing::of(DocumentId::from(""), edit, bindings)
    }

    /// A change that a leader would compute.
    pub(crate) fn of_change(
        change: &DocumentChange,
        bindings: &Bindings,
        conditions: &[Expected],
    ) -> Editing {
        let (change, bindings, conditions) =
            (change.clone(), bindings.clone(), conditions.to_vec());
        Editing { change, bindings, conditions }
    }
}

impl NewDocument {
    /// Whether it is restored, and equal to this document. Storing it again is no error.
    pub(super) fn is_copy_of(&self, stored: &EncodedDocument) -> bool {
        self.has_metadata && self.bytes == stored.bytes()
    }
}

impl Transaction {
    /// Stores new documents. Each succeeds or fails by itself, unless it is `all_or_none`.
    #[inline(never)]
    pub(crate) fn insert<'a>(
        &'a self,
        database: &'a Database,
        documents: &'a [NewDocument],
        all_or_none: bool,
    ) -> BoxFuture<'a, Result<Vec<Result<Inserted>>>> {
        Box::pin(async move {
            let _turn = self.turn().await?;
            let route = self.route(database).await?;
            let bytes = documents.iter().map(|document| document.bytes.len()).sum();
            self.check_limits(documents.len(), bytes)?;
            let mut present = self.present(&route, documents).await?.into_iter();

            let mut writes = std::collections::BTreeMap::new();
            let mut results = Vec::with_capacity(documents.len());
            for document in documents {
                let present = document.id.as_ref().and_then(|_| present.next().flatten());
                let id = document.id.clone().unwrap_or_else(|| self.router().env().document_id());
                let inserted = self.new_document(document, &id).and_then(|(new, origin)| {
                    let (version, shard) = (new.metadata()?.version, shard_of(&route, &id)?);
                    let earlier = writes.get(&id).and_then(|write: &Write| write.after.as_ref());
                    match earlier.map(|earlier| document.is_copy_of(earlier)).or(present) {
                        Some(true) => {}
                        Some(false) => return Err(Error::DocumentExists { id }),
                        None => {
                            let write = Write { shard, before: None, after: Some(new), origin };
                            writes.insert(id.clone(), write);
                        }
                    }
                    Ok(Inserted { id, version, shard, term: Term(0), index: LogIndex(0) })
                });
                results.push(if all_or_none { Ok(inserted?) } else { inserted });
            }

            for (id, write) in writes {
                self.0.state.lock().put((route.info.id, id), write);
            }
            self.check_limits(0, 0)?;
            Ok(results)
        })
    }

    /// For each new document that has an id: `None` if the id is free, or else whether it is a copy
    /// of the present document.
    pub(super) async fn present(
        &self,
        route: &Route,
        new: &[NewDocument],
    ) -> Result<Vec<Option<bool>>> {
        let (new, ids): (Vec<_>, Vec<_>) =
            new.iter().filter_map(|new| Some((new, new.id.clone()?))).unzip();
        let mut present = vec![None; ids.len()];
        let mut compare = |at: usize, stored: EncodedDocument| {
            present[at] = Some(new[at].is_copy_of(&stored));
            Ok(())
        };
        self.visit((route, route.info.id), &ids, &mut compare).await?;
        Ok(present)
    }

    /// Returns an editor with the rules that every shard has, also in an upgrade.
    pub(super) fn editor(&self, edit: &Edit, programs: &BoundPrograms) -> Result<Editor> {
        Editor::new(edit, programs, Feature::Base.level(), self.router().env().now())
    }

    /// The stored form of a new document.
    pub(super) fn new_document(
        &self,
        new: &NewDocument,
        id: &DocumentId,
    ) -> Result<(EncodedDocument, Origin)> {
        if new.has_metadata {
            return Ok((EncodedDocument::from_bytes(new.bytes.clone())?, Origin::Restored));
        }
        let edit = Edit::Replace(Fields::Given(new.bytes.clone()));
        let editor = self.editor(&edit, &BoundPrograms::default())?;
        let new = editor.insert(id, &Meter::brief())?.new;
        Ok((new.ok_or_else(|| Error::DocumentNotFound { id: id.clone() })?, Origin::Inserted))
    }

    /// Changes one document; `None` if a search finds none.
    #[inline(never)]
    pub(crate) fn change<'a>(
        &'a self,
        database: &'a Database,
        editing: Editing,
    ) -> BoxFuture<'a, Result<Option<Changed>>> {
        Box::pin(async move {
            // No other call may take the document between its search and its change.
            let (in_turn, _turn) = self.long_turn().await?;
            let id = match &editing.change.target {
                Target::Id(id) => id.clone(),
                Target::First { filter, order, .. } => {
                    let filter = filter.as_deref().unwrap_or("lambda d: True");
                    let database = database.within(&in_turn);
                    let first = database.first_match(filter, order.as_ref(), &editing.bindings);
                    let Some(first) = Box::pin(first).await? else { return Ok(None) };
                    self.check_open()?;
                    first.id().clone()
                }
            };

            let route = self.route(database).await?;
            let key = (route.info.id, id);
            let known = self.0.state.lock().get(&key).cloned();
            let stored = match known {
                Some(known) => known,
                None => in_turn.get(database, std::slice::from_ref(&key.1)).await?.pop().flatten(),
            };
            let returned = editing.change.returned;
            let planned = {
                let plan = self.planner(editing)?;
                self.router().compute(Arc::new(move |meter| plan(&key.1, stored.clone(), &meter)))
            };
            let planned = planned.await?;

            let old = planned.old.clone();
            let (updated, new) = self.put(&route, planned)?;
            let document = match returned {
                Returned::Nothing => None,
                Returned::Old => old,
                Returned::New => new,
            };
            Ok(Some(Changed { updated, document: document.map(EncodedDocument::into_bytes) }))
        })
    }

    /// Changes all documents that a filter matches.
    pub(crate) async fn change_many(
        &self,
        database: &Database,
        filter: &str,
        editing: Editing,
    ) -> Result<Progress> {
        let mut matches = database.find(editing.bindings.lambda(Purpose::Filter, filter)).await?;
        let (mut found, mut bytes) = (Found::new(), 0);
        while let Some(document) = matches.next().await.transpose()? {
            bytes += document.encoded().bytes().len();
            found.push((document.id().clone(), Some(document.encoded().clone())));
            AttemptState::default()
                .check_limits(found.len(), bytes)
                .map_err(|limit| self.fail(limit))?;
        }
        self.change_all(database, found, editing, matches.skipped()).await
    }

    /// As [`Transaction::change_many`], among the documents with these ids.
    pub(crate) async fn change_among(
        &self,
        database: &Database,
        (ids, filter): (&[DocumentId], &str),
        editing: Editing,
    ) -> Result<Progress> {
        let programs = BoundPrograms::new(self.router().programs(), editing.bindings.clone());
        let filter = programs.compile(Purpose::Filter, filter)?;
        let (mut documents, mut bytes) = (Vec::with_capacity(ids.len()), 0);
        let mut keep = |_, document: EncodedDocument| {
            bytes += document.bytes().len();
            documents.push(document);
            AttemptState::default()
                .check_limits(documents.len(), bytes)
                .map_err(|limit| self.fail(limit))
        };
        {
            let _turn = self.turn().await?;
            let route = self.route(database).await?;
            self.visit((&route, route.info.id), ids, &mut keep).await?;
        }

        let (skips_errors, lengths) = (database.skips_errors(), database.vector_lengths().await?);
        let select = move |meter: Meter| {
            let meter = meter.skipping_errors(skips_errors).with_vector_lengths(lengths.clone());
            let (mut found, mut skipped) = (Found::new(), Skipped::default());
            for document in &documents {
                if skipped.matches(Some(&filter), document, &meter)? {
                    found.push((id_of(document).into(), Some(document.clone())));
                }
            }
            Ok((found, SkippedDocuments::of(skipped)))
        };
        let (found, skipped) = self.router().compute(Arc::new(select)).await?;
        self.change_all(database, found, editing, skipped).await
    }

    async fn change_all(
        &self,
        database: &Database,
        found: Found,
        editing: Editing,
        skipped: SkippedDocuments,
    ) -> Result<Progress> {
        let _turn = self.turn().await?;
        let route = self.route(database).await?;
        let mut progress = Progress { skipped, ..Progress::default() };
        let mut changes = Vec::with_capacity(found.len());
        for planned in self.plan(editing, found).await? {
            match planned {
                Ok(planned) => changes.push(planned),
                Err(Error::LambdaRaised { id, raised }) if database.skips_errors() => {
                    progress.skipped.add(SkippedDocuments { count: 1, first: Some((id, raised)) });
                }
                Err(error) => return Err(error),
            }
        }
        progress.changed = changes.len() as u64;
        changes.into_iter().try_for_each(|planned| self.put(&route, planned).map(drop))?;
        Ok(progress)
    }

    /// Returns what works out an edit of one document.
    fn planner(
        &self,
        editing: Editing,
    ) -> Result<impl Fn(&DocumentId, Option<EncodedDocument>, &Meter) -> Result<Planned> + use<>>
    {
        let Editing { change, bindings, conditions } = editing;
        let programs = BoundPrograms::new(self.router().programs(), bindings);
        let editor = self.editor(&change.edit, &programs)?;
        Ok(move |id: &DocumentId, stored, meter: &Meter| {
            editor.plan((&change, &conditions), id, stored, meter)
        })
    }

    /// Works out an edit of each document.
    async fn plan(&self, editing: Editing, found: Found) -> Result<Vec<Result<Planned>>> {
        let plan_one = self.planner(editing)?;
        let plan = move |meter: Meter| {
            let (mut all, mut bytes) = (Vec::with_capacity(found.len()), 0);
            for (id, stored) in &found {
                match plan_one(id, stored.clone(), &meter) {
                    Err(limit @ Error::QueryLimit { .. }) => return Err(limit),
                    planned => {
                        bytes += planned.as_ref().map_or(0, Planned::size_bytes);
                        all.push(planned);
                    }
                }
                AttemptState::default().check_limits(all.len(), bytes)?;
            }
            Ok(all)
        };
        let planned = self.router().compute(Arc::new(plan)).await;
        planned.map_err(|error| match error {
            Error::TransactionLimit { .. } => self.fail(error),
            error => error,
        })
    }

    /// Keeps a planned change. A transaction raises the version of a document by one, however often
    /// it changes it. Returns the document as the transaction shows it from now on.
    pub(super) fn put(
        &self,
        route: &Route,
        planned: Planned,
    ) -> Result<(Updated, Option<EncodedDocument>)> {
        let Planned { id, mut version, old, mut new, .. } = planned;
        let (shard, key) = (shard_of(route, &id)?, (route.info.id, id));
        let earlier = self.0.state.lock().writes.get(&key).map(|write| write.origin);
        let origin = match (&old, earlier) {
            (Some(_), None | Some(Origin::Stored)) => Origin::Stored,
            (Some(_), Some(origin)) => origin,
            (None, _) => Origin::Inserted,
        };
        if let (Some(old), Some(changed), Some(_)) = (&old, &new, earlier) {
            version = old.metadata()?.version;
            let metadata = Metadata { version, ..changed.metadata()? };
            new = Some(changed.without_metadata().with_metadata(&metadata));
        }

        self.0.state.lock().put(key, Write { shard, before: old, after: new.clone(), origin });
        self.check_limits(0, 0)?;
        Ok((Updated { version, shard, term: Term(0), index: LogIndex(0) }, new))
    }

    /// Ends the attempt if it would exceed a limit with this many more documents and bytes.
    fn check_limits(&self, documents: usize, bytes: usize) -> Result<()> {
        let checked = self.0.state.lock().check_limits(documents, bytes);
        checked.map_err(|limit| self.fail(limit))
    }
}
