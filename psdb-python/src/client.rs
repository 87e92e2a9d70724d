//! `Client`: a connection with the options of a handle, perhaps inside a transaction or snapshot.
//!
//! The classes with the operations each hold one, and make their calls with [`Client::call`].

use std::sync::Arc;
use std::time::Duration;

use psdb::operations::{Documents, IdempotencyKey, Reading};
use pyo3::exceptions::PyTypeError;
use pyo3::prelude::*;

use crate::call::{Answer, Call};
use crate::connection::{Connection, Host, Opened};
use crate::failure::{OrRaise as _, refused};
use crate::input::Seconds;
use crate::process::{Local, Process};

#[pyclass(frozen, module = "psdb._native")]
#[derive(Clone)]
pub(crate) struct Client {
    connection: Arc<Connection>,
    /// The client of a transaction or a snapshot.
    scope: Option<Arc<Local<psdb::Client>>>,
    timeout: Option<Duration>,
    key: Option<IdempotencyKey>,
    reading: Reading,
    skips_errors: bool,
}

#[pymethods]
impl Client {
    fn with_timeout(&self, timeout: Seconds) -> Client {
        Client { timeout: Some(timeout.0), ..self.clone() }
    }

    fn with_key(
        &self,
        py: Python<'_>,
        key: &str,
        retry: bool,
        first_sent_ago: Option<Seconds>,
    ) -> PyResult<Client> {
        let key = IdempotencyKey::new(key, retry, first_sent_ago.map(|age| age.0)).or_raise(py)?;
        Ok(Client { key: Some(key), ..self.clone() })
    }

    fn has_key(&self) -> bool {
        self.key.is_some()
    }

    fn stale_ok(&self, max_age: Seconds) -> Client {
        Client { reading: Reading::Stale(max_age.0), ..self.clone() }
    }

    /// This client for the reads that prepare a write: without its key, and never stale.
    fn for_preview(&self) -> Client {
        Client { reading: Reading::Latest, ..self.unkeyed() }
    }

    fn skip_errors(&self) -> Client {
        Client { skips_errors: true, ..self.clone() }
    }

    fn at_one_moment(&self) -> Client {
        Client { reading: Reading::AtOneMoment, ..self.clone() }
    }

    /// Whether a request of `other` means the same with this client.
    fn includes(&self, other: &Client) -> bool {
        let is_own = |scope| self.scope.as_ref().is_some_and(|own| Arc::ptr_eq(own, scope));
        Arc::ptr_eq(&self.connection, &other.connection) && other.scope.as_ref().is_none_or(is_own)
    }

    /// This client inside the transaction or the snapshot of another.
    fn within(&self, py: Python<'_>, other: &Client) -> PyResult<Client> {
        if !Arc::ptr_eq(&self.connection, &other.connection) {
            return Err(refused("the transaction is of another client")).or_raise(py);
        }
        Ok(Client { scope: other.scope.clone(), key: None, ..self.clone() })
    }

    /// Whether this process runs the database.
    fn is_owner(&self, py: Python<'_>) -> PyResult<bool> {
        Ok(match &self.opened(py)?.1.host {
            Host::Directory(shared) => shared.is_owner(),
            Host::Here(_) => true,
            Host::Remote => false,
        })
    }

    #[allow(clippy::unused_self, reason = "Python calls it on an object")]
    fn __reduce__(&self) -> PyResult<()> {
        Err(PyTypeError::new_err(
            "a client or a database cannot be pickled; open it in each process",
        ))
    }

    fn close(&self, py: Python<'_>) -> PyResult<Call> {
        self.connection.close(py)
    }
}

impl Client {
    pub(crate) fn new(connection: Arc<Connection>) -> Client {
        let reading = Reading::Latest;
        Client { connection, scope: None, timeout: None, key: None, reading, skips_errors: false }
    }

    /// This client without its idempotency key.
    pub(crate) fn unkeyed(&self) -> Client {
        Client { key: None, ..self.clone() }
    }

    /// This client inside a transaction or a snapshot, whose client is `scope`.
    pub(crate) fn inside(&self, process: Process, scope: psdb::Client) -> Client {
        Client { scope: Some(Arc::new(process.local(scope))), key: None, ..self.clone() }
    }

    pub(crate) fn opened(&self, py: Python<'_>) -> PyResult<(Process, Arc<Opened>)> {
        self.connection.opened(py, self.timeout)
    }

    pub(crate) fn check_open(&self, py: Python<'_>) -> PyResult<()> {
        self.connection.opened_here(py).map(drop)
    }

    /// The client of the library, with the timeout and the key.
    pub(crate) fn core(&self, py: Python<'_>) -> PyResult<(Process, psdb::Client)> {
        let (process, client) = self.without_key(py)?;
        Ok((
            process,
            self.key.as_ref().map_or_else(|| client.clone(), |it| client.named(it.name())),
        ))
    }

    /// A call that does `work` with the client of the library.
    pub(crate) fn call<F>(
        &self,
        py: Python<'_>,
        work: impl FnOnce(psdb::Client) -> F,
    ) -> PyResult<Call>
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        let (process, client) = self.core(py)?;
        Ok(Call::new(process, work(client)))
    }

    /// The documents of a database, with all options.
    pub(crate) fn documents(&self, py: Python<'_>, name: &str) -> PyResult<(Process, Documents)> {
        let (process, client) = self.without_key(py)?;
        let mut documents = Documents::new(&client, name);
        if let Some(key) = &self.key {
            documents = documents.with_key(key.clone());
        }
        if self.reading != Reading::Latest {
            documents = documents.reading(self.reading);
        }
        Ok((process, documents))
    }

    fn without_key(&self, py: Python<'_>) -> PyResult<(Process, psdb::Client)> {
        let with_options = |client: &psdb::Client| {
            let client = self.timeout.map_or_else(|| client.clone(), |it| client.with_timeout(it));
            if self.skips_errors { client.skip_errors() } else { client }
        };
        if let Some(scope) = &self.scope {
            let (process, client) = scope.get(py, "this transaction or snapshot")?;
            self.check_open(py)?;
            return Ok((process, with_options(client)));
        }
        let (process, opened) = self.opened(py)?;
        Ok((process, with_options(&opened.client)))
    }
}
