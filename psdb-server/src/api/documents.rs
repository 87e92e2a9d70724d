//! `DocumentService`: reads and writes documents.
//!
//! **See also:** `changes`, `insertions`, `queries` and `groups`, which answer some of them.

use psdb::proto::v1;
use psdb::proto::v1::document_service_server::DocumentService;
use psdb::protocol::{Need, Role};
use psdb::wire::document;
use psdb::{Client, DocumentId, Error};
use tonic::{Request, Response, Status, Streaming};

use super::fields::{Fields, failed};
use super::{Api, changes, groups, idempotency, insertions, parameters, queries};

type Answer<T> = Result<Response<T>, Status>;

impl Api {
    /// A client for a stream of inserts. Its first message names the database, whose rights are
    /// checked then.
    async fn client_for_inserts<T>(&self, request: &Request<T>) -> Result<Client, Status> {
        // The audit log needs to know now that these are writes.
        let write = Need::Database(Role::Write, "");
        self.access
            .describe(request.extensions(), write, "insert a stream of documents".into())
            .await;
        self.client(request, Need::User).await
    }
}

#[tonic::async_trait]
impl DocumentService for Api {
    async fn insert_document(
        &self,
        request: Request<v1::InsertDocumentRequest>,
    ) -> Answer<v1::InsertDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let inserted = insertions::one(&client, request.into_inner()).await;
        let inserted = inserted.map_err(|error| Fields::of_insert().status(&error))?;
        Ok(Response::new(document::from_inserted(&inserted)))
    }

    async fn insert_documents(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Answer<v1::InsertDocumentsResponse> {
        let permit = self.permit(&request);
        let client = self.client_for_inserts(&request).await?;
        Ok(Response::new(insertions::many(client, permit, request.into_inner()).await?))
    }

    type ImportDocumentsStream = insertions::Answers;

    async fn import_documents(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Answer<insertions::Answers> {
        let permit = self.permit(&request);
        let client = self.client_for_inserts(&request).await?;
        Ok(Response::new(insertions::import(client, permit, request.into_inner())))
    }

    async fn get_document(
        &self,
        request: Request<v1::GetDocumentRequest>,
    ) -> Answer<v1::GetDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Read, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let id = DocumentId::from(request.id);
        let found = client.database(&request.database).get(&id).await.map_err(failed)?;
        let found = found.ok_or_else(|| failed(Error::DocumentNotFound { id }))?;
        Ok(Response::new(v1::GetDocumentResponse { document: found.to_json().into() }))
    }

    async fn update_document(
        &self,
        request: Request<v1::UpdateDocumentRequest>,
    ) -> Answer<v1::UpdateDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let fields = Fields::of_update(&request);
        let (receipt, document) =
            changes::update(&client, request).await.map_err(|error| fields.status(&error))?;
        let receipt = Some(receipt);
        Ok(Response::new(v1::UpdateDocumentResponse { receipt, document }))
    }

    async fn replace_document(
        &self,
        request: Request<v1::ReplaceDocumentRequest>,
    ) -> Answer<v1::ReplaceDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let fields = Fields::default().returned(request.returned);
        let replaced = changes::replace(&client, request).await;
        let (receipt, document) = replaced.map_err(|error| fields.status(&error))?;
        let receipt = Some(receipt);
        Ok(Response::new(v1::ReplaceDocumentResponse { receipt, document }))
    }

    async fn find_and_update_document(
        &self,
        request: Request<v1::FindAndUpdateDocumentRequest>,
    ) -> Answer<v1::FindAndUpdateDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let fields = Fields::of_find_and_update(&request);
        let document = changes::find_and_update(&client, request)
            .await
            .map_err(|error| fields.status(&error))?;
        Ok(Response::new(v1::FindAndUpdateDocumentResponse { document }))
    }

    async fn find_and_delete_document(
        &self,
        request: Request<v1::FindAndDeleteDocumentRequest>,
    ) -> Answer<v1::FindAndDeleteDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let fields = Fields::of_find_and_delete(&request);
        let document = changes::find_and_delete(&client, request)
            .await
            .map_err(|error| fields.status(&error))?;
        Ok(Response::new(v1::FindAndDeleteDocumentResponse { document }))
    }

    async fn delete_document(
        &self,
        request: Request<v1::DeleteDocumentRequest>,
    ) -> Answer<v1::DeleteDocumentResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let deleted = changes::delete(&client, request).await.map_err(failed)?;
        let receipt = Some(document::from_updated(&deleted));
        Ok(Response::new(v1::DeleteDocumentResponse { receipt }))
    }

    type QueryDocumentsStream = queries::Results;

    async fn query_documents(
        &self,
        request: Request<v1::QueryDocumentsRequest>,
    ) -> Answer<queries::Results> {
        let permit = self.permit(&request);
        let database = request.get_ref().database.clone();
        let client =
            self.client(&request, Need::Database(Role::Read, &request.get_ref().database)).await?;
        let fields = Fields::of_query(request.get_ref());
        let results = queries::find(&client, request.into_inner())
            .await
            .map_err(|error| fields.status(&error))?;
        Ok(Response::new(permit.guard(database, results)))
    }

    async fn count_documents(
        &self,
        request: Request<v1::CountDocumentsRequest>,
    ) -> Answer<v1::CountDocumentsResponse> {
        let client =
            self.client(&request, Need::Database(Role::Read, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let database = client.database(&request.database);
        let fields = Fields::with_parameters(&request.parameters);
        let failed = |error| fields.status(&error);
        let counted = match &request.filter {
            Some(filter) => {
                let filter = parameters::bound(filter, &request.parameters).map_err(failed)?;
                database.count(filter).await
            }
            None => database.count_all().await,
        };
        let counted = counted.map_err(failed)?;
        let skipped = Some(document::from_skipped(&counted.skipped));
        Ok(Response::new(v1::CountDocumentsResponse { count: counted.count, skipped }))
    }

    async fn update_documents(
        &self,
        request: Request<v1::UpdateDocumentsRequest>,
    ) -> Answer<v1::UpdateDocumentsResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let fields = Fields::of_update_many(&request);
        let done =
            changes::update_many(&client, request).await.map_err(|error| fields.status(&error))?;
        let skipped = Some(document::from_skipped(&done.skipped));
        Ok(Response::new(v1::UpdateDocumentsResponse {
            matched: done.matched,
            modified: done.modified,
            skipped,
        }))
    }

    async fn delete_documents(
        &self,
        request: Request<v1::DeleteDocumentsRequest>,
    ) -> Answer<v1::DeleteDocumentsResponse> {
        let client =
            self.client(&request, Need::Database(Role::Write, &request.get_ref().database)).await?;
        let request = request.into_inner();
        let client = idempotency::with_key(client, request.request_id.as_ref()).map_err(failed)?;
        let database = client.database(&request.database);
        let fields = Fields::with_parameters(&request.parameters);
        let failed = |error| fields.status(&error);
        let filter = parameters::bound(&request.filter, &request.parameters).map_err(failed)?;
        let done = database.delete_many(filter).await.map_err(failed)?;
        let skipped = Some(document::from_skipped(&done.skipped));
        Ok(Response::new(v1::DeleteDocumentsResponse {
            matched: done.matched,
            deleted: done.deleted,
            skipped,
        }))
    }

    type GroupDocumentsStream = groups::Groups;

    async fn group_documents(
        &self,
        request: Request<v1::GroupDocumentsRequest>,
    ) -> Answer<groups::Groups> {
        let permit = self.permit(&request);
        let database = request.get_ref().database.clone();
        let client =
            self.client(&request, Need::Database(Role::Read, &request.get_ref().database)).await?;
        let fields = Fields::of_group(request.get_ref());
        let groups = groups::group(&client, request.into_inner())
            .await
            .map_err(|error| fields.status(&error))?;
        Ok(Response::new(permit.guard(database, groups)))
    }

    type ListDistinctValuesStream = groups::Values;

    async fn list_distinct_values(
        &self,
        request: Request<v1::ListDistinctValuesRequest>,
    ) -> Answer<groups::Values> {
        let permit = self.permit(&request);
        let database = request.get_ref().database.clone();
        let client =
            self.client(&request, Need::Database(Role::Read, &request.get_ref().database)).await?;
        let fields = Fields::of_distinct(request.get_ref());
        let values = groups::distinct(&client, request.into_inner())
            .await
            .map_err(|error| fields.status(&error))?;
        Ok(Response::new(permit.guard(database, values)))
    }

    async fn explain_query(
        &self,
        request: Request<v1::ExplainQueryRequest>,
    ) -> Answer<v1::ExplainQueryResponse> {
        let query = request.get_ref().query.as_ref();
        let database = query.map(|query| query.database.as_str()).unwrap_or_default();
        let client = self.client(&request, Need::Database(Role::Read, database)).await?;
        let fields = Fields::of_explain(request.get_ref());
        let plan = queries::explain(&client, request.into_inner())
            .await
            .map_err(|error| fields.status(&error))?;
        Ok(Response::new(plan))
    }
}
