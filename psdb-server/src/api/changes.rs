//! Answers requests that change documents.

use bytes::Bytes;
use psdb::client::{FindOneAnd, WriteOne};
use psdb::codec::EncodedDocument;
use psdb::proto::v1;
use psdb::wire::document;
use psdb::{Client, DocumentId, Error, Limits, Result, Timestamp, Value};

use super::parameters;

/// The fields that a request sets.
enum Patch<'r> {
    Json(&'r str),
    Lambda(&'r str),
}

impl Patch<'_> {
    /// Reads the two fields of a request, of which only one may be set. `{}` is the default.
    fn of<'r>(json: &'r [u8], lambda: &'r str) -> Result<Patch<'r>> {
        match (json.is_empty(), lambda.is_empty()) {
            (_, true) if json.is_empty() => Ok(Patch::Json("{}")),
            (_, true) => text(json).map(Patch::Json),
            (true, false) => Ok(Patch::Lambda(lambda)),
            (false, false) => {
                Err(Error::InvalidRequest { reason: "use either patch or patch_lambda".into() })
            }
        }
    }
}

/// A receipt, and the document that was requested.
type Changed = (Option<v1::WriteReceipt>, Bytes);

/// Updates one document.
pub(super) async fn update(
    client: &Client,
    request: v1::UpdateDocumentRequest,
) -> Result<v1::UpdateDocumentResponse> {
    let id = DocumentId::from(request.id);
    let database = client.database(&request.database);
    // An empty patch without anything else is a mistake, as it always was.
    let has_more = request.upsert || !request.unset.is_empty();
    let mut write = match Patch::of(&request.patch, &request.patch_lambda)? {
        Patch::Lambda(lambda) => database.update_one(&id, lambda),
        Patch::Json(json) if has_more => database.update_one_json(&id, json),
        Patch::Json(_) => database.update_one_json(&id, text(&request.patch)?),
    };
    for (name, value) in parameters::read(&request.parameters)? {
        write = write.bind(&name, &value);
    }
    write = request.unset.into_iter().fold(write, WriteOne::unset);
    let write = if request.upsert { write.upsert() } else { write };
    let write = only_if(write, request.if_version, request.if_created_at.as_deref())?;
    let (receipt, document) = finish(write, request.returned).await?;
    Ok(v1::UpdateDocumentResponse { receipt, document })
}

/// Replaces one document.
pub(super) async fn replace(
    client: &Client,
    request: v1::ReplaceDocumentRequest,
) -> Result<v1::ReplaceDocumentResponse> {
    let id = DocumentId::from(request.id);
    let write = client.database(&request.database);
    let write = write.replace_one_json(&id, text(&request.document)?);
    let write = if request.upsert { write.upsert() } else { write };
    let write = only_if(write, request.if_version, request.if_created_at.as_deref())?;
    let (receipt, document) = finish(write, request.returned).await?;
    Ok(v1::ReplaceDocumentResponse { receipt, document })
}

/// Deletes one document.
pub(super) async fn delete(
    client: &Client,
    request: v1::DeleteDocumentRequest,
) -> Result<v1::DeleteDocumentResponse> {
    let write = client.database(&request.database).delete_one(&request.id.into());
    let deleted = only_if(write, request.if_version, request.if_created_at.as_deref())?.await?;
    Ok(v1::DeleteDocumentResponse { receipt: Some(document::from_updated(&deleted)) })
}

/// Updates the document that has a value of a unique index, or inserts one.
pub(super) async fn upsert_by(
    client: &Client,
    request: v1::UpsertDocumentByIndexRequest,
) -> Result<v1::UpsertDocumentByIndexResponse> {
    let fields = EncodedDocument::from_json(&request.document, &Limits::DEFAULT)?.to_value();
    let written = client.database(&request.database).upsert_by(&request.index, &fields).await?;
    let v1::InsertDocumentResponse { id, receipt } = document::from_inserted(&written);
    Ok(v1::UpsertDocumentByIndexResponse { id, receipt })
}

/// Updates all documents that a lambda matches.
pub(super) async fn update_many(
    client: &Client,
    request: v1::UpdateDocumentsRequest,
) -> Result<v1::UpdateDocumentsResponse> {
    let database = client.database(&request.database);
    let done = if let Patch::Lambda(patch) = Patch::of(&request.patch, &request.patch_lambda)? {
        // Both lambdas may use the same parameters, and each need not use all.
        let values = parameters::all(&request.parameters)?;
        let (filter, patch) = (values.bind_to(&request.filter)?, values.bind_to(patch)?);
        database.update_many_computed(filter, patch).await?
    } else {
        let filter = parameters::bound(&request.filter, &request.parameters)?;
        database.update_many_json(filter, text(&request.patch)?).await?
    };
    let skipped = Some(document::from_skipped(&done.skipped));
    Ok(v1::UpdateDocumentsResponse { matched: done.matched, modified: done.modified, skipped })
}

/// Deletes all documents that a lambda matches.
pub(super) async fn delete_many(
    client: &Client,
    request: v1::DeleteDocumentsRequest,
) -> Result<v1::DeleteDocumentsResponse> {
    let filter = parameters::bound(&request.filter, &request.parameters)?;
    let done = client.database(&request.database).delete_many(filter).await?;
    let skipped = Some(document::from_skipped(&done.skipped));
    Ok(v1::DeleteDocumentsResponse { matched: done.matched, deleted: done.deleted, skipped })
}

/// Updates the first document that a lambda matches. Returns it, or nothing.
pub(super) async fn find_and_update(
    client: &Client,
    request: v1::FindAndUpdateDocumentRequest,
) -> Result<v1::FindAndUpdateDocumentResponse> {
    let database = client.database(&request.database);
    let filter = request.filter.as_deref().unwrap_or(EVERY_DOCUMENT);
    let find = match Patch::of(&request.patch, &request.patch_lambda)? {
        Patch::Lambda(lambda) => database.find_one_and_update(filter, lambda),
        Patch::Json(json) => {
            let fields = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT)?;
            database.find_one_and_update(filter, &fields.to_value())
        }
    };
    let find = request.unset.into_iter().fold(find, FindOneAnd::unset);
    let is_old = returned_document(request.returned)? == v1::ReturnedDocument::Old;
    let find = if is_old { find.returning_old() } else { find };
    let document = first(find, request.order, &request.parameters).await?;
    Ok(v1::FindAndUpdateDocumentResponse { document })
}

/// Deletes the first document that a lambda matches. Returns it, or nothing.
pub(super) async fn find_and_delete(
    client: &Client,
    request: v1::FindAndDeleteDocumentRequest,
) -> Result<v1::FindAndDeleteDocumentResponse> {
    let database = client.database(&request.database);
    let filter = request.filter.as_deref().unwrap_or(EVERY_DOCUMENT);
    let find = database.find_one_and_delete(filter);
    let document = first(find, request.order, &request.parameters).await?;
    Ok(v1::FindAndDeleteDocumentResponse { document })
}

const EVERY_DOCUMENT: &str = "lambda d: True";

async fn first(
    mut find: FindOneAnd,
    order: Option<v1::SortOrder>,
    texts: &parameters::Texts,
) -> Result<Bytes> {
    if let Some(order) = order {
        find = find.sort(order.key);
        find = if order.descending { find.descending() } else { find };
    }
    let values: Vec<(String, Value)> = parameters::read(texts)?;
    let find = values.into_iter().fold(find, |find, (name, value)| find.bind(&name, &value));
    Ok(document::from_found(find.await?))
}

/// Adds the conditions of a request to its write.
fn only_if(
    mut write: WriteOne,
    version: Option<u64>,
    created_at: Option<&str>,
) -> Result<WriteOne> {
    if let Some(version) = version {
        write = write.if_version(version);
    }
    if let Some(text) = created_at {
        let time = Timestamp::parse(text).ok_or_else(|| Error::InvalidRequest {
            reason: "if_created_at needs a time like 2026-11-22T08:15:30.250Z".into(),
        })?;
        write = write.if_created_at(time);
    }
    Ok(write)
}

/// Sends a write, and returns the requested document.
async fn finish(write: WriteOne, returned: i32) -> Result<Changed> {
    let (updated, document) = match returned_document(returned)? {
        v1::ReturnedDocument::Unspecified => (write.await?, None),
        v1::ReturnedDocument::Old => write.returning_old().with_receipt().await?,
        v1::ReturnedDocument::New => write.returning_new().with_receipt().await?,
    };
    Ok((Some(document::from_updated(&updated)), document::from_found(document)))
}

fn returned_document(number: i32) -> Result<v1::ReturnedDocument> {
    let reason = || format!("returned has the unknown value {number}");
    v1::ReturnedDocument::try_from(number).map_err(|_| Error::InvalidRequest { reason: reason() })
}

/// Checks that JSON is UTF-8.
fn text(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|error| Error::InvalidDocument {
        reason: format!("it is not UTF-8 at byte {}", error.valid_up_to()),
    })
}
