//! Changes of stored documents: of one by its id, of the first that matches, or of all that match.

use psdb_core::client::{FindOneAnd, Inserted, Updated, WriteOne};
use psdb_core::internal::client::{ManyFields, update_many_with};
use psdb_core::internal::codec::EncodedDocument;
use psdb_core::internal::protocol::{Returned, SkippedDocuments};
use psdb_core::query::{Lambda, Parameters, QuerySpec, lambda};
use psdb_core::{Document, DocumentId, Limits, Result, Timestamp, Value};

use super::read::{check_unset, only_filter, with_all};
use super::{Documents, refused};

/// The filter of a query that has none.
const EVERY_DOCUMENT: &str = "lambda d: True";

/// The fields that a change sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Patch {
    /// An object as JSON text. It never runs as a lambda.
    Json(String),
    /// A lambda that returns an object for the stored document.
    Lambda(String),
}

/// What happens to a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Sets top-level fields, and keeps the others.
    Update(Patch),
    /// Replaces all fields.
    Replace(Patch),
    /// Deletes the document.
    Delete,
}

/// A change with its options. A method refuses those that it does not have.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteSpec {
    /// What happens.
    pub edit: Edit,
    /// The paths of the fields that an update removes.
    pub unset: Vec<String>,
    /// Whether the document is inserted if its id does not exist.
    pub upsert: bool,
    /// The version that the document must have.
    pub if_version: Option<u64>,
    /// The time at which the document must have been created.
    pub if_created_at: Option<Timestamp>,
    /// The document to return.
    pub returned: Returned,
    /// The values of names in the lambda of the patch.
    pub parameters: Parameters,
}

/// The result of a change of all documents that match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedMany {
    /// How many documents matched.
    pub matched: u64,
    /// How many were updated or deleted.
    pub changed: u64,
    /// The documents on which a lambda raised an exception.
    pub skipped: SkippedDocuments,
}

impl WriteSpec {
    /// A change without options.
    pub fn new(edit: Edit) -> WriteSpec {
        WriteSpec {
            edit,
            unset: Vec::new(),
            upsert: false,
            if_version: None,
            if_created_at: None,
            returned: Returned::Nothing,
            parameters: Parameters::default(),
        }
    }

    fn check_returned(&self) -> Result<()> {
        if self.edit == Edit::Delete && self.returned == Returned::New {
            return Err(refused("a deleted document has no new content; ask for the old one"));
        }
        Ok(())
    }

    /// Refuses the options that are only for a document with a known id.
    fn check_for_query(&self, what: &str) -> Result<()> {
        let options = [
            ("upsert", self.upsert),
            ("if_version", self.if_version.is_some()),
            ("if_created_at", self.if_created_at.is_some()),
        ];
        check_unset(what, &options)
    }
}

impl Documents {
    /// Changes the document with this id. Returns the receipt, and the document that `spec` asks
    /// for.
    pub async fn write_one(
        &self,
        id: &DocumentId,
        spec: WriteSpec,
    ) -> Result<(Updated, Option<Document>)> {
        spec.check_returned()?;
        let mut write = match &spec.edit {
            Edit::Update(Patch::Json(json)) => self.database.update_one_json(id, json),
            Edit::Update(Patch::Lambda(lambda)) => self.database.update_one(id, lambda),
            Edit::Replace(Patch::Json(json)) => self.database.replace_one_json(id, json),
            Edit::Replace(Patch::Lambda(lambda)) => self.database.replace_one(id, lambda),
            Edit::Delete => self.database.delete_one(id),
        };
        for (name, value) in spec.parameters.values()? {
            write = write.bind(name, value);
        }
        write = spec.unset.into_iter().fold(write, WriteOne::unset);
        write = spec.if_version.into_iter().fold(write, WriteOne::if_version);
        write = spec.if_created_at.into_iter().fold(write, WriteOne::if_created_at);
        if spec.upsert {
            write = write.upsert();
        }

        match spec.returned {
            Returned::Nothing => Ok((write.await?, None)),
            Returned::Old => write.returning_old().with_receipt().await,
            Returned::New => write.returning_new().with_receipt().await,
        }
    }

    /// Updates or deletes the first document that the filter of `query` matches, in the order of
    /// its sort. The parameters of `query` and of `spec` are for all lambdas.
    ///
    /// Returns the document as it is after an update, or as it was before a deletion, unless `spec`
    /// asks for the old one. Returns `None` if no document matches.
    pub async fn write_first(&self, query: QuerySpec, spec: WriteSpec) -> Result<Option<Document>> {
        const WHAT: &str = "a change of the first document";
        spec.check_for_query(WHAT)?;
        spec.check_returned()?;
        let (sort, descending) = (query.sort.clone(), query.descending);
        let (filter, parameters) = only_filter(WHAT, QuerySpec { sort: None, ..query })?;
        let filter = filter.unwrap_or_else(|| lambda(EVERY_DOCUMENT));

        let mut find = match &spec.edit {
            Edit::Update(Patch::Lambda(patch)) => self.database.find_one_and_update(filter, patch),
            Edit::Update(Patch::Json(json)) => {
                self.database.find_one_and_update(filter, &fields_of(json)?)
            }
            Edit::Delete => self.database.find_one_and_delete(filter),
            Edit::Replace(_) => return Err(refused("only a document with an id can be replaced")),
        };
        find = spec.unset.into_iter().fold(find, FindOneAnd::unset);
        find = sort.into_iter().fold(find, FindOneAnd::sort);
        for (name, value) in parameters.values()?.iter().chain(spec.parameters.values()?) {
            find = find.bind(name, value);
        }
        if descending {
            find = find.descending();
        }
        if spec.returned == Returned::Old { find.returning_old() } else { find }.await
    }

    /// Updates or deletes all documents that the filter of `query` matches. The parameters of
    /// `query` and of `spec` are for all lambdas.
    pub async fn write_all(&self, query: QuerySpec, spec: WriteSpec) -> Result<ChangedMany> {
        const WHAT: &str = "a change of many documents";
        spec.check_for_query(WHAT)?;
        let returns = spec.returned != Returned::Nothing;
        let updates = matches!(spec.edit, Edit::Update(_));
        check_unset(WHAT, &[("unset", !updates && !spec.unset.is_empty()), ("returned", returns)])?;
        let (filter, mut parameters) = only_filter(WHAT, query)?;
        let filter = filter.unwrap_or_else(|| lambda(EVERY_DOCUMENT));
        for (name, value) in spec.parameters.values()? {
            parameters.set(name, value);
        }

        let updated = match spec.edit {
            Edit::Update(Patch::Json(json)) => {
                let filter = with_all(filter, &parameters)?;
                update_many_with(&self.database, filter, ManyFields::Json(&json), spec.unset)
                    .await?
            }
            Edit::Update(Patch::Lambda(patch)) => {
                // Both lambdas may use the same parameters, and each need not use all.
                let with_own = |lambda: Lambda| {
                    let own = parameters.only_for(&[lambda.text()]);
                    with_all(lambda, &own)
                };
                let (filter, patch) = (with_own(filter)?, with_own(lambda(patch))?);
                update_many_with(&self.database, filter, ManyFields::Computed(patch), spec.unset)
                    .await?
            }
            Edit::Delete => {
                let done = self.database.delete_many(with_all(filter, &parameters)?).await?;
                let (matched, changed) = (done.matched, done.deleted);
                return Ok(ChangedMany { matched, changed, skipped: done.skipped });
            }
            Edit::Replace(_) => return Err(refused("only a document with an id can be replaced")),
        };
        let (matched, changed) = (updated.matched, updated.modified);
        Ok(ChangedMany { matched, changed, skipped: updated.skipped })
    }

    /// Sets the fields of a JSON object in the document that has their value of a unique index, or
    /// inserts them. The version 1 means that they were inserted.
    pub async fn upsert_by(&self, index: &str, json: &str) -> Result<Inserted> {
        self.database.upsert_by(index, &fields_of(json)?).await
    }
}

/// Reads a JSON object, within the limits of a document.
fn fields_of(json: &str) -> Result<Value> {
    Ok(EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT)?.to_value())
}
