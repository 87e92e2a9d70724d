//! `TransactionService`: begins and ends transactions, and runs batches.
//!
//! **See also:** `open_transactions` keeps them, and `scope` leads requests into them.

use psdb::client::TransactionOutcome;
use psdb::internal::protocol::Operation;
use psdb::internal::wire::methods::Target;
use psdb::proto::v1;
use psdb::proto::v1::transaction_service_server::TransactionService;
use psdb::{Error, Result};
use tonic::{Request, Response, Status};

use super::fields::failed_in;
use super::open_transactions::AnyTransaction;
use super::permit::{Needs, Permit};
use super::scope::key_of;
use super::{Answer, Api, DEFAULT_TIMEOUT, batch, failed};

impl Api {
    /// Begins a transaction that may write, and returns its id.
    async fn begin_writing(
        &self,
        permit: &Permit,
        request: &v1::BeginTransactionRequest,
    ) -> Result<String> {
        permit.describe(Operation::Begin, "").await;
        let user = permit.admit(Operation::Begin.need("")).await?;
        let key = request.request_id.as_ref().map(key_of).transpose()?.map(|key| key.name());

        let owner = permit.owner().await?;
        let transaction = self.transactions.again(owner, key, &request.retry_of);
        let transaction = transaction.unwrap_or_else(|| {
            // The deadline of this call is not that of the commit.
            let client = self.client_of(user, DEFAULT_TIMEOUT);
            key.map_or_else(|| client.begin(), |key| client.named(key).begin())
        });
        self.transactions.add(owner, key, AnyTransaction::Writing(transaction))
    }

    /// Begins a read-only transaction, and returns its id.
    async fn begin_reading(&self, permit: &Permit, databases: &[String]) -> Result<String> {
        let mut needs = Needs::default();
        for database in databases {
            needs.add(Target::new(Operation::BeginReadOnly, database));
        }
        let user = permit.admit_all(&needs).await?;
        let client = self.client_of(user, permit.timeout);
        let snapshot = client.snapshot(databases).await?;
        self.transactions.add(permit.owner().await?, None, AnyTransaction::Reading(snapshot))
    }
}

/// Refuses an empty id. That of an unknown transaction would have an unknown outcome.
fn given(id: &str) -> Result<&str, Status> {
    if id.is_empty() {
        let reason = "it names no transaction; give the id from BeginTransaction".into();
        return Err(failed_in(&Error::InvalidRequest { reason }, "transaction"));
    }
    Ok(id)
}

/// The status of an error that says nothing about the transaction.
fn in_doubt(error: Error) -> Status {
    failed(error.unsettled())
}

#[tonic::async_trait]
impl TransactionService for Api {
    async fn execute_batch(
        &self,
        request: Request<v1::ExecuteBatchRequest>,
    ) -> Answer<v1::ExecuteBatchResponse> {
        let permit = self.permit(&request);
        let request = request.into_inner();
        let needs = batch::needs(&request.steps)?;
        let user = match permit.admit_all(&needs).await {
            Ok(user) => user,
            Err(refusal) => return Err(batch::refused(&permit, &request.steps, refusal).await),
        };
        let client = self.client_of(user, permit.timeout);
        let results = batch::run(&client, permit, needs, request).await?;
        Ok(Response::new(v1::ExecuteBatchResponse { results }))
    }

    async fn begin_transaction(
        &self,
        request: Request<v1::BeginTransactionRequest>,
    ) -> Answer<v1::BeginTransactionResponse> {
        let permit = self.permit(&request);
        let request = request.into_inner();
        let transaction = match &request.read_only {
            None => self.begin_writing(&permit, &request).await.map_err(failed)?,
            Some(_) if request.request_id.is_some() || !request.retry_of.is_empty() => {
                let reason = "a read-only transaction has no request_id and no retry_of".into();
                return Err(failed_in(&Error::InvalidRequest { reason }, "read_only"));
            }
            Some(v1::ReadOnly { databases }) => {
                let begun = self.begin_reading(&permit, databases).await;
                begun.map_err(|error| failed_in(&error, "read_only.databases"))?
            }
        };
        permit.note_transaction(&transaction);
        Ok(Response::new(v1::BeginTransactionResponse { transaction }))
    }

    async fn commit_transaction(
        &self,
        request: Request<v1::CommitTransactionRequest>,
    ) -> Answer<v1::CommitTransactionResponse> {
        let permit = self.permit(&request);
        let id = given(&request.get_ref().transaction)?;
        permit.note_transaction(id);
        permit.describe(Operation::Commit, "").await;

        // An earlier call may have committed it.
        let owner = permit.owner().await.map_err(in_doubt)?;
        let check = permit.checker().await.map_err(in_doubt)?;
        self.transactions.commit(owner, id, check).await.map_err(failed)?;
        Ok(Response::new(v1::CommitTransactionResponse {}))
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Answer<v1::AbortTransactionResponse> {
        let permit = self.permit(&request);
        let id = given(&request.get_ref().transaction)?;
        permit.note_transaction(id);
        permit.describe(Operation::Abort, "").await;

        let owner = permit.owner().await.map_err(failed)?;
        self.transactions.abort(owner, id).await.map_err(failed)?;
        Ok(Response::new(v1::AbortTransactionResponse {}))
    }

    async fn get_transaction_outcome(
        &self,
        request: Request<v1::GetTransactionOutcomeRequest>,
    ) -> Answer<v1::GetTransactionOutcomeResponse> {
        let client = self.admit(&request).await?;
        let name = request.into_inner().request_id.unwrap_or_default();
        let name = key_of(&name).map_err(failed)?.name();
        let outcome = match client.transaction_outcome(name).await.map_err(in_doubt)? {
            TransactionOutcome::Committed => v1::TransactionOutcome::Committed,
            TransactionOutcome::Aborted => v1::TransactionOutcome::Aborted,
        };
        Ok(Response::new(v1::GetTransactionOutcomeResponse { outcome: outcome.into() }))
    }
}
