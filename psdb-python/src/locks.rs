//! `Locks`: acquires, renews and releases locks.
//!
//! Invariant: a lock whose token does not reach the caller is released. The core does that until
//! its call ends, and [`Grant`] from then on.

use psdb::LockGuard;
use psdb::internal::protocol::LockLease;
use pyo3::prelude::*;

use crate::call::Call;
use crate::client::Client;
use crate::input::Seconds;
use crate::mutex::Mutex;
use crate::process::Local;
use crate::reply::{Reply, data};

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Locks(Client);

/// A lease that is released when this is dropped, unless the caller has kept it.
#[pyclass(frozen, module = "psdb._native")]
struct Grant(Local<Unclaimed>);

struct Unclaimed(Mutex<Option<LockGuard>>);

#[pymethods]
impl Locks {
    #[new]
    fn new(client: &Client) -> Locks {
        Locks(client.clone())
    }

    fn without_key(&self) -> Locks {
        Locks(self.0.unkeyed())
    }

    fn acquire(
        &self,
        py: Python<'_>,
        name: &str,
        ttl: Seconds,
        wait: Seconds,
        holder: Option<String>,
    ) -> PyResult<Call> {
        let (process, client) = self.0.core(py)?;
        let lock = client.lock(name).ttl(ttl.0).wait(wait.0);
        let lock = holder.into_iter().fold(lock, psdb::Lock::holder);
        Ok(Call::new(process, async move {
            let unclaimed = Unclaimed(Mutex::new(Some(lock.acquire().await?)));
            Ok(Reply::object(Grant(process.local(unclaimed))))
        }))
    }

    /// Returns the token, and the end of the lease in milliseconds since 1970.
    fn renew(&self, py: Python<'_>, name: String, ttl: Seconds, token: u64) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let LockLease { token, expires_at } =
                client.lock(&name).ttl(ttl.0).renew(token).await?;
            Ok(data!([token, expires_at.as_millis()]))
        })
    }

    fn release(&self, py: Python<'_>, name: String, token: u64) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.lock(&name).release(token).await?.into()))
    }

    fn list(&self, py: Python<'_>) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let mut all = Vec::new();
            for lock in client.locks().await? {
                all.push(data!({
                    "name": lock.name,
                    "token": lock.token,
                    "holder": lock.holder,
                    "granted_at": lock.granted_at.to_string(),
                    "expires_at": lock.expires_at.to_string(),
                    "waiting": lock.waiting,
                }));
            }
            Ok(Reply::List(all))
        })
    }
}

#[pymethods]
impl Grant {
    /// Leaves the release to the caller. Returns the lease as `renew` does.
    fn keep(&self) -> Option<(u64, u64)> {
        let guard = self.0.here()?.1.0.lock().take()?;
        Some((guard.token(), guard.expires_at().as_millis()))
    }
}

impl Drop for Unclaimed {
    fn drop(&mut self) {
        if let Some(guard) = self.0.lock().take() {
            tokio::spawn(guard.release());
        }
    }
}
