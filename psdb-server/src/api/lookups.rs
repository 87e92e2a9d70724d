//! Answers requests for one document, by its id or by a value of a unique index.

use psdb::proto::v1;
use psdb::wire::document;
use psdb::{Client, Result};

use super::parameters;

/// Reads a document by its id. The answer is empty if there is none.
pub(super) async fn get(
    client: &Client,
    request: &v1::GetDocumentRequest,
) -> Result<v1::GetDocumentResponse> {
    let found = client.database(&request.database).get(&request.id.as_str().into()).await?;
    Ok(v1::GetDocumentResponse { document: document::from_found(found) })
}

/// Reads a document by a value of a unique index. The answer is empty if there is none.
pub(super) async fn get_by(
    client: &Client,
    request: v1::GetDocumentByIndexRequest,
) -> Result<v1::GetDocumentByIndexResponse> {
    let value = parameters::read_value("value", &request.value)?;
    let found = client.database(&request.database).get_by(&request.index, &value).await?;
    Ok(v1::GetDocumentByIndexResponse { document: document::from_found(found) })
}
