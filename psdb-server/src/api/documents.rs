//! `DocumentService`: reads and writes documents.
//!
//! **See also:** `changes`, `insertions`, `lookups`, `queries` and `groups`, for the answers.

use psdb::Error;
use psdb::proto::v1;
use psdb::proto::v1::document_service_server::DocumentService;
use psdb::protocol::{Need, Role};
use psdb::wire::document;
use tonic::{Request, Response, Status, Streaming};

use super::fields::{Fields, failed};
use super::insertions::Insertions;
use super::{Api, changes, groups, insertions, lookups, queries};

type Answer<T> = Result<Response<T>, Status>;

impl Api {
    /// Begins a stream of inserts. Its first message names the database, whose rights are checked
    /// then.
    async fn insertions(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Insertions {
        let permit = self.permit(&request);
        // The audit log needs to know now that these are writes.
        let write = Need::Database(Role::Write, "");
        permit.describe(write, "insert a stream of documents".into()).await;
        Insertions::new(self.clone(), permit, request.into_inner())
    }
}

#[tonic::async_trait]
impl DocumentService for Api {
    async fn insert_document(
        &self,
        request: Request<v1::InsertDocumentRequest>,
    ) -> Answer<v1::InsertDocumentResponse> {
        let client = self.scope(&request).await?;
        let inserted = client.kept(insertions::one(&client, request.into_inner()).await);
        Fields::of_insert().answer(inserted.map(|inserted| document::from_inserted(&inserted)))
    }

    async fn insert_documents(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Answer<v1::InsertDocumentsResponse> {
        Ok(Response::new(insertions::many(self.insertions(request).await).await?))
    }

    type ImportDocumentsStream = insertions::Answers;

    async fn import_documents(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Answer<insertions::Answers> {
        Ok(Response::new(insertions::import(self.insertions(request).await)))
    }

    async fn get_document(
        &self,
        request: Request<v1::GetDocumentRequest>,
    ) -> Answer<v1::GetDocumentResponse> {
        let client = self.scope(&request).await?;
        let found = lookups::get(&client, request.get_ref()).await.map_err(failed)?;
        if found.document.is_empty() {
            return Err(failed(Error::DocumentNotFound { id: request.into_inner().id.into() }));
        }
        Ok(Response::new(found))
    }

    async fn get_document_by_index(
        &self,
        request: Request<v1::GetDocumentByIndexRequest>,
    ) -> Answer<v1::GetDocumentByIndexResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::default();
        fields.answer(lookups::get_by(&client, request.into_inner()).await)
    }

    async fn upsert_document_by_index(
        &self,
        request: Request<v1::UpsertDocumentByIndexRequest>,
    ) -> Answer<v1::UpsertDocumentByIndexResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::of_insert();
        fields.answer(client.kept(changes::upsert_by(&client, request.into_inner()).await))
    }

    async fn update_document(
        &self,
        request: Request<v1::UpdateDocumentRequest>,
    ) -> Answer<v1::UpdateDocumentResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::of_update(request.get_ref());
        fields.answer(client.kept(changes::update(&client, request.into_inner()).await))
    }

    async fn replace_document(
        &self,
        request: Request<v1::ReplaceDocumentRequest>,
    ) -> Answer<v1::ReplaceDocumentResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::default().returned(request.get_ref().returned);
        fields.answer(client.kept(changes::replace(&client, request.into_inner()).await))
    }

    async fn find_and_update_document(
        &self,
        request: Request<v1::FindAndUpdateDocumentRequest>,
    ) -> Answer<v1::FindAndUpdateDocumentResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::of_find_and_update(request.get_ref());
        fields.answer(client.kept(changes::find_and_update(&client, request.into_inner()).await))
    }

    async fn find_and_delete_document(
        &self,
        request: Request<v1::FindAndDeleteDocumentRequest>,
    ) -> Answer<v1::FindAndDeleteDocumentResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::of_find_and_delete(request.get_ref());
        fields.answer(client.kept(changes::find_and_delete(&client, request.into_inner()).await))
    }

    async fn delete_document(
        &self,
        request: Request<v1::DeleteDocumentRequest>,
    ) -> Answer<v1::DeleteDocumentResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::default();
        fields.answer(client.kept(changes::delete(&client, request.into_inner()).await))
    }

    type QueryDocumentsStream = queries::Results;

    async fn query_documents(
        &self,
        request: Request<v1::QueryDocumentsRequest>,
    ) -> Answer<queries::Results> {
        let permit = self.permit(&request);
        let database = request.get_ref().database.clone();
        let client = self.scope(&request).await?;
        let fields = Fields::of_query(request.get_ref());
        let messages = queries::find(&client, request.into_inner()).await;
        fields.answer(messages.map(|messages| permit.guard(database, messages)))
    }

    async fn count_documents(
        &self,
        request: Request<v1::CountDocumentsRequest>,
    ) -> Answer<v1::CountDocumentsResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::with_parameters(&request.get_ref().parameters);
        fields.answer(queries::count(&client, request.into_inner()).await)
    }

    async fn update_documents(
        &self,
        request: Request<v1::UpdateDocumentsRequest>,
    ) -> Answer<v1::UpdateDocumentsResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::of_update_many(request.get_ref());
        fields.answer(client.kept(changes::update_many(&client, request.into_inner()).await))
    }

    async fn delete_documents(
        &self,
        request: Request<v1::DeleteDocumentsRequest>,
    ) -> Answer<v1::DeleteDocumentsResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::with_parameters(&request.get_ref().parameters);
        fields.answer(client.kept(changes::delete_many(&client, request.into_inner()).await))
    }

    type GroupDocumentsStream = groups::Groups;

    async fn group_documents(
        &self,
        request: Request<v1::GroupDocumentsRequest>,
    ) -> Answer<groups::Groups> {
        let permit = self.permit(&request);
        let database = request.get_ref().database.clone();
        let client = self.scope(&request).await?;
        let fields = Fields::of_group(request.get_ref());
        let messages = groups::group(&client, request.into_inner()).await;
        fields.answer(messages.map(|messages| permit.guard(database, messages)))
    }

    type ListDistinctValuesStream = groups::Values;

    async fn list_distinct_values(
        &self,
        request: Request<v1::ListDistinctValuesRequest>,
    ) -> Answer<groups::Values> {
        let permit = self.permit(&request);
        let database = request.get_ref().database.clone();
        let client = self.scope(&request).await?;
        let fields = Fields::of_distinct(request.get_ref());
        let messages = groups::distinct(&client, request.into_inner()).await;
        fields.answer(messages.map(|messages| permit.guard(database, messages)))
    }

    async fn explain_query(
        &self,
        request: Request<v1::ExplainQueryRequest>,
    ) -> Answer<v1::ExplainQueryResponse> {
        let client = self.scope(&request).await?;
        let fields = Fields::of_explain(request.get_ref());
        fields.answer(queries::explain(&client, request.into_inner()).await)
    }
}
