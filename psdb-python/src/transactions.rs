//! Transactions: one that the caller commits, and the attempts of a function that is run again.

use std::sync::Arc;

use psdb::client::TransactionOutcome;
use psdb::internal::client::Attempt;
use pyo3::prelude::*;
use tokio::sync::Mutex;

use crate::call::Call;
use crate::client::Client;
use crate::failure::{OrRaise as _, refused};
use crate::process::{Local, Process};
use crate::reply::Reply;

const WHAT: &str = "this transaction";

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Transaction {
    /// The client outside.
    client: Client,
    transaction: Local<psdb::Transaction>,
}

/// The runs of one function. Dropping them aborts the present one.
#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Attempts {
    client: Client,
    attempt: Local<Arc<Mutex<Option<Attempt>>>>,
}

#[pymethods]
impl Transaction {
    #[new]
    fn begin(py: Python<'_>, client: &Client) -> PyResult<Transaction> {
        let (process, core) = client.core(py)?;
        Ok(Transaction::new(process, client, process.inside(|| core.begin())))
    }

    /// Returns the client of a snapshot.
    #[staticmethod]
    fn snapshot(py: Python<'_>, client: &Client, databases: Vec<String>) -> PyResult<Call> {
        let ((process, core), client) = (client.core(py)?, client.clone());
        Ok(Call::new(process, async move {
            Ok(Reply::object(client.inside(process, core.snapshot(databases).await?.client())))
        }))
    }

    /// Returns whether the transaction with this name was committed.
    #[staticmethod]
    fn was_committed(py: Python<'_>, client: &Client, key: &str) -> PyResult<Call> {
        let name = psdb::client::NamedRequest::new(key, true).or_raise(py)?;
        client.call(py, async move |client| {
            let outcome = client.transaction_outcome(name).await?;
            Ok(Reply::Value((outcome == TransactionOutcome::Committed).into()))
        })
    }

    /// The client whose databases are inside the transaction.
    fn client(&self, py: Python<'_>) -> PyResult<Client> {
        let (process, transaction) = self.transaction.get(py, WHAT)?;
        Ok(self.client.inside(process, transaction.client()))
    }

    fn commit(&self, py: Python<'_>) -> PyResult<Call> {
        let (process, transaction) = self.transaction.get(py, WHAT)?;
        self.client.check_open(py)?;
        let transaction = transaction.clone();
        Ok(Call::new(process, async move { Ok(transaction.commit().await?.into()) }))
    }

    fn abort(&self) {
        if let Some((process, transaction)) = self.transaction.here() {
            process.inside(|| transaction.abort());
        }
    }

    fn again(&self, py: Python<'_>) -> PyResult<Transaction> {
        let (process, transaction) = self.transaction.get(py, WHAT)?;
        Ok(Transaction::new(process, &self.client, process.inside(|| transaction.again())))
    }
}

impl Transaction {
    fn new(process: Process, client: &Client, transaction: psdb::Transaction) -> Transaction {
        Transaction { client: client.clone(), transaction: process.local(transaction) }
    }
}

#[pymethods]
impl Attempts {
    #[new]
    fn new(py: Python<'_>, client: &Client) -> PyResult<Attempts> {
        let (process, core) = client.core(py)?;
        let attempt = process.inside(|| Attempt::first(&core)).or_raise(py)?;
        let attempt = Arc::new(Mutex::new(Some(attempt)));
        Ok(Attempts { client: client.clone(), attempt: process.local(attempt) })
    }

    /// The transaction for the next run of the function.
    fn transaction(&self, py: Python<'_>) -> PyResult<Transaction> {
        let (process, attempt) = self.attempt.get(py, WHAT)?;
        let transaction = attempt.try_lock().ok().and_then(|it| Some(it.as_ref()?.transaction()));
        let transaction = transaction.ok_or_else(ended).or_raise(py)?;
        Ok(Transaction::new(process, &self.client, transaction))
    }

    /// Commits or aborts after a run. Returns whether that run counts; if not, another follows.
    fn conclude(&self, py: Python<'_>, has_succeeded: bool) -> PyResult<Call> {
        let (process, slot) = self.attempt.get(py, WHAT)?;
        self.client.check_open(py)?;
        let slot = slot.clone();
        Ok(Call::new(process, async move {
            let mut slot = slot.lock().await;
            let mut attempt = slot.take().ok_or_else(ended)?;
            let counts = attempt.conclude(Some(has_succeeded)).await?;
            *slot = (!counts).then_some(attempt);
            Ok(Reply::Value(counts.into()))
        }))
    }

    fn abort(&self) {
        if let Some((process, slot)) = self.attempt.here() {
            process.inside(|| drop(slot.try_lock().map(|mut slot| slot.take())));
        }
    }
}

fn ended() -> psdb::Error {
    refused("the transaction has ended")
}
