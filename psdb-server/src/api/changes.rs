//! Decodes the requests that write documents, and encodes their answers.
//!
//! **See also:** `insertions`, for streams of documents.

use bytes::Bytes;
use psdb::internal::wire::document::{from_found, from_inserted, from_skipped, from_updated};
use psdb::operations::{Documents, Edit, Patch, Returned, WriteSpec};
use psdb::proto::v1;
use psdb::{Error, Result, Timestamp};

use super::parameters;
use super::reads::matching;

pub(super) async fn insert(
    documents: Documents,
    request: v1::InsertDocumentRequest,
) -> Result<v1::InsertDocumentResponse> {
    let json = text(&request.document)?;
    if returned(request.returned)? != Returned::New {
        return Ok(from_inserted(&documents.insert(json).await?));
    }
    let (inserted, document) = documents.insert_returning(json).await?;
    Ok(v1::InsertDocumentResponse {
        document: Some(from_found(document)),
        ..from_inserted(&inserted)
    })
}

pub(super) async fn upsert_by(
    documents: Documents,
    request: v1::UpsertDocumentByIndexRequest,
) -> Result<v1::UpsertDocumentByIndexResponse> {
    let written = documents.upsert_by(&request.index, text(&request.document)?).await?;
    let v1::InsertDocumentResponse { id, receipt, .. } = from_inserted(&written);
    Ok(v1::UpsertDocumentByIndexResponse { id, receipt })
}

pub(super) async fn update(
    documents: Documents,
    request: v1::UpdateDocumentRequest,
) -> Result<v1::UpdateDocumentResponse> {
    // An empty patch without anything else is a mistake.
    let may_be_empty = request.upsert || !request.unset.is_empty();
    let patch = patch("patch", &request.patch, request.patch_lambda, may_be_empty)?;
    let spec = WriteSpec {
        parameters: parameters::read(&request.parameters)?,
        unset: request.unset,
        upsert: request.upsert,
        ..one(Edit::Update(patch), request.if_version, request.if_created_at, request.returned)?
    };
    let (receipt, document) = write_one(&documents, request.id, spec).await?;
    Ok(v1::UpdateDocumentResponse { receipt, document })
}

pub(super) async fn replace(
    documents: Documents,
    request: v1::ReplaceDocumentRequest,
) -> Result<v1::ReplaceDocumentResponse> {
    let patch = patch("document", &request.document, request.document_lambda, false)?;
    let spec = WriteSpec {
        parameters: parameters::read(&request.parameters)?,
        upsert: request.upsert,
        ..one(Edit::Replace(patch), request.if_version, request.if_created_at, request.returned)?
    };
    let (receipt, document) = write_one(&documents, request.id, spec).await?;
    Ok(v1::ReplaceDocumentResponse { receipt, document })
}

pub(super) async fn delete(
    documents: Documents,
    request: v1::DeleteDocumentRequest,
) -> Result<v1::DeleteDocumentResponse> {
    let spec = one(Edit::Delete, request.if_version, request.if_created_at, request.returned)?;
    let (receipt, document) = write_one(&documents, request.id, spec).await?;
    Ok(v1::DeleteDocumentResponse { receipt, document })
}

pub(super) async fn find_and_update(
    documents: Documents,
    request: v1::FindAndUpdateDocumentRequest,
) -> Result<v1::FindAndUpdateDocumentResponse> {
    let edit = Edit::Update(patch("patch", &request.patch, request.patch_lambda, true)?);
    let spec = WriteSpec { unset: request.unset, ..one(edit, None, None, request.returned)? };
    let query = matching(request.filter, request.order, &request.parameters)?;
    let found = documents.write_first(query, spec).await?;
    Ok(v1::FindAndUpdateDocumentResponse { document: from_found(found) })
}

pub(super) async fn find_and_delete(
    documents: Documents,
    request: v1::FindAndDeleteDocumentRequest,
) -> Result<v1::FindAndDeleteDocumentResponse> {
    let query = matching(request.filter, request.order, &request.parameters)?;
    let found = documents.write_first(query, WriteSpec::new(Edit::Delete)).await?;
    Ok(v1::FindAndDeleteDocumentResponse { document: from_found(found) })
}

pub(super) async fn update_many(
    documents: Documents,
    request: v1::UpdateDocumentsRequest,
) -> Result<v1::UpdateDocumentsResponse> {
    let edit = Edit::Update(patch("patch", &request.patch, request.patch_lambda, false)?);
    let query = matching(Some(request.filter), None, &request.parameters)?;
    let done =
        documents.skip_errors(request.skip_errors).write_all(query, WriteSpec::new(edit)).await?;
    let skipped = Some(from_skipped(&done.skipped));
    Ok(v1::UpdateDocumentsResponse { matched: done.matched, modified: done.changed, skipped })
}

pub(super) async fn delete_many(
    documents: Documents,
    request: v1::DeleteDocumentsRequest,
) -> Result<v1::DeleteDocumentsResponse> {
    let query = matching(Some(request.filter), None, &request.parameters)?;
    let done = documents
        .skip_errors(request.skip_errors)
        .write_all(query, WriteSpec::new(Edit::Delete))
        .await?;
    let skipped = Some(from_skipped(&done.skipped));
    Ok(v1::DeleteDocumentsResponse { matched: done.matched, deleted: done.changed, skipped })
}

async fn write_one(
    documents: &Documents,
    id: String,
    spec: WriteSpec,
) -> Result<(Option<v1::WriteReceipt>, Bytes)> {
    let (updated, document) = documents.write_one(&id.into(), spec).await?;
    Ok((Some(from_updated(&updated)), from_found(document)))
}

/// A change of one document, with its conditions and the document to return.
fn one(
    edit: Edit,
    if_version: Option<u64>,
    if_created_at: Option<String>,
    document: i32,
) -> Result<WriteSpec> {
    let if_created_at = if_created_at.map(|text| time("if_created_at", &text)).transpose()?;
    Ok(WriteSpec {
        if_version,
        if_created_at,
        returned: returned(document)?,
        ..WriteSpec::new(edit)
    })
}

fn returned(number: i32) -> Result<Returned> {
    match v1::ReturnedDocument::try_from(number) {
        Ok(v1::ReturnedDocument::Unspecified) => Ok(Returned::Nothing),
        Ok(v1::ReturnedDocument::Old) => Ok(Returned::Old),
        Ok(v1::ReturnedDocument::New) => Ok(Returned::New),
        Err(_) => Err(Error::InvalidRequest {
            reason: format!("returned has the unknown value {number}"),
        }),
    }
}

/// Reads the time in the field `name`.
pub(super) fn time(name: &str, text: &str) -> Result<Timestamp> {
    Timestamp::parse(text).ok_or_else(|| Error::InvalidRequest {
        reason: format!("{name} needs a time like 2026-11-22T08:15:30.250Z"),
    })
}

/// Reads the field `name` and its twin with a lambda, of which only one may be set.
fn patch(name: &str, json: &[u8], lambda: String, may_be_empty: bool) -> Result<Patch> {
    match (json.is_empty(), lambda.is_empty()) {
        (true, true) if may_be_empty => Ok(Patch::Json("{}".into())),
        (_, true) => Ok(Patch::Json(text(json)?.to_owned())),
        (true, false) => Ok(Patch::Lambda(lambda)),
        (false, false) => {
            Err(Error::InvalidRequest { reason: format!("use either {name} or {name}_lambda") })
        }
    }
}

/// Checks that JSON is UTF-8.
fn text(bytes: &[u8]) -> Result<&str> {
    std::str::from_utf8(bytes).map_err(|error| Error::InvalidDocument {
        reason: format!("it is not UTF-8 at byte {}", error.valid_up_to()),
    })
}
