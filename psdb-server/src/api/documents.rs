//! `DocumentService`: reads and writes documents.
//!
//! **See also:** `reads`, `changes` and `insertions`, for the messages.

use psdb::proto::v1;
use psdb::proto::v1::document_service_server::DocumentService;
use tonic::{Request, Response, Streaming};

use super::fields::Fields;
use super::insertions::Insertions;
use super::streams::MessageStream;
use super::{Answer, Api, changes, reads};

#[tonic::async_trait]
impl DocumentService for Api {
    async fn insert_document(
        &self,
        request: Request<v1::InsertDocumentRequest>,
    ) -> Answer<v1::InsertDocumentResponse> {
        self.answer(request, |_| Fields::of_insert(), changes::insert).await
    }

    async fn insert_documents(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Answer<v1::InsertDocumentsResponse> {
        Ok(Response::new(Insertions::begin(self, request).await.answer_once().await?))
    }

    type ImportDocumentsStream = MessageStream<v1::InsertDocumentsResponse>;

    async fn import_documents(
        &self,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Answer<Self::ImportDocumentsStream> {
        Ok(Response::new(Insertions::begin(self, request).await.answer_each()))
    }

    async fn get_document(
        &self,
        request: Request<v1::GetDocumentRequest>,
    ) -> Answer<v1::GetDocumentResponse> {
        self.answer(request, |_| Fields::default(), reads::get_existing).await
    }

    async fn get_document_by_index(
        &self,
        request: Request<v1::GetDocumentByIndexRequest>,
    ) -> Answer<v1::GetDocumentByIndexResponse> {
        self.answer(request, |_| Fields::default(), reads::get_by).await
    }

    async fn upsert_document_by_index(
        &self,
        request: Request<v1::UpsertDocumentByIndexRequest>,
    ) -> Answer<v1::UpsertDocumentByIndexResponse> {
        self.answer(request, |_| Fields::of_insert(), changes::upsert_by).await
    }

    async fn update_document(
        &self,
        request: Request<v1::UpdateDocumentRequest>,
    ) -> Answer<v1::UpdateDocumentResponse> {
        self.answer(request, Fields::of_update, changes::update).await
    }

    async fn replace_document(
        &self,
        request: Request<v1::ReplaceDocumentRequest>,
    ) -> Answer<v1::ReplaceDocumentResponse> {
        self.answer(request, Fields::of_replace, changes::replace).await
    }

    async fn delete_document(
        &self,
        request: Request<v1::DeleteDocumentRequest>,
    ) -> Answer<v1::DeleteDocumentResponse> {
        self.answer(request, Fields::of_delete, changes::delete).await
    }

    async fn find_and_update_document(
        &self,
        request: Request<v1::FindAndUpdateDocumentRequest>,
    ) -> Answer<v1::FindAndUpdateDocumentResponse> {
        self.answer(request, Fields::of_find_and_update, changes::find_and_update).await
    }

    async fn find_and_delete_document(
        &self,
        request: Request<v1::FindAndDeleteDocumentRequest>,
    ) -> Answer<v1::FindAndDeleteDocumentResponse> {
        self.answer(request, Fields::of_find_and_delete, changes::find_and_delete).await
    }

    async fn update_documents(
        &self,
        request: Request<v1::UpdateDocumentsRequest>,
    ) -> Answer<v1::UpdateDocumentsResponse> {
        self.answer(request, Fields::of_update_many, changes::update_many).await
    }

    async fn delete_documents(
        &self,
        request: Request<v1::DeleteDocumentsRequest>,
    ) -> Answer<v1::DeleteDocumentsResponse> {
        self.answer(request, |it| Fields::with_parameters(&it.parameters), changes::delete_many)
            .await
    }

    type QueryDocumentsStream = MessageStream<v1::QueryDocumentsResponse>;

    async fn query_documents(
        &self,
        request: Request<v1::QueryDocumentsRequest>,
    ) -> Answer<Self::QueryDocumentsStream> {
        self.stream(request, Fields::of_query, reads::find).await
    }

    async fn count_documents(
        &self,
        request: Request<v1::CountDocumentsRequest>,
    ) -> Answer<v1::CountDocumentsResponse> {
        self.answer(request, Fields::of_count, reads::count).await
    }

    type GroupDocumentsStream = MessageStream<v1::GroupDocumentsResponse>;

    async fn group_documents(
        &self,
        request: Request<v1::GroupDocumentsRequest>,
    ) -> Answer<Self::GroupDocumentsStream> {
        self.stream(request, Fields::of_group, reads::group).await
    }

    type ListDistinctValuesStream = MessageStream<v1::ListDistinctValuesResponse>;

    async fn list_distinct_values(
        &self,
        request: Request<v1::ListDistinctValuesRequest>,
    ) -> Answer<Self::ListDistinctValuesStream> {
        self.stream(request, Fields::of_distinct, reads::distinct).await
    }

    async fn explain_query(
        &self,
        request: Request<v1::ExplainQueryRequest>,
    ) -> Answer<v1::ExplainQueryResponse> {
        self.answer(request, Fields::of_explain, reads::explain).await
    }

    async fn describe_documents(
        &self,
        request: Request<v1::DescribeDocumentsRequest>,
    ) -> Answer<v1::DescribeDocumentsResponse> {
        self.answer(request, Fields::of_describe, reads::describe).await
    }
}
