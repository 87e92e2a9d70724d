//! `LockService`: acquires, renews, releases and lists locks.
//!
//! **Not supported:** automatic renewal. The holder has to renew its lock, which shows that the
//! holder is alive.

use std::time::Duration;

use psdb::client::Lock;
use psdb::internal::protocol::Operation;
use psdb::internal::types::{validate_lock_ttl, validate_lock_wait};
use psdb::internal::wire::lock;
use psdb::proto::v1;
use psdb::proto::v1::lock_service_server::LockService;
use psdb::{Address, Error};
use tonic::{Request, Response, Status};

use super::fields::failed_in;
use super::{Answer, Api, failed};
use crate::limiter::time_left;
use crate::signals::stopped;

#[tonic::async_trait]
impl LockService for Api {
    async fn acquire_lock(
        &self,
        request: Request<v1::AcquireLockRequest>,
    ) -> Answer<v1::AcquireLockResponse> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let left = time_left(request.metadata().as_ref()).unwrap_or(Duration::MAX);
        let request = request.into_inner();

        let mut claim = with_ttl(client.lock(&request.name), request.ttl_millis)?;
        if !request.holder.is_empty() {
            claim = claim.holder(request.holder);
        }
        let wait = Duration::from_millis(request.wait_millis);
        validate_lock_wait(wait).map_err(|error| failed_in(&error, "wait_millis"))?;
        // The claim must end before the caller's deadline. Otherwise the lock could be granted to a
        // caller that has gone.
        let claim = claim.wait(wait.min(left));

        let revoked = Box::pin(permit.revoked(Operation::AcquireLock.need(&request.name)));
        let guard = tokio::select! {
            biased;
            acquired = claim.acquire_unless(revoked) => acquired.map_err(failed)?,
            // The claim keeps its place in the queue for a while. The client asks another node with
            // the same idempotency key.
            () = stopped(self.stopping.clone()), if request.wait_millis > 0 => {
                return Err(failed(Error::ShuttingDown { node: Address::from(&*self.node) }));
            }
        };
        let lock = lock::granted(&request.name, guard.token(), guard.expires_at());
        Ok(Response::new(v1::AcquireLockResponse { lock: Some(lock) }))
    }

    async fn renew_lock(
        &self,
        request: Request<v1::RenewLockRequest>,
    ) -> Answer<v1::RenewLockResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        let held = with_ttl(client.lock(&request.name), request.ttl_millis)?;
        let lease = held.renew(request.token).await.map_err(failed)?;
        let lock = lock::granted(&request.name, lease.token, lease.expires_at);
        Ok(Response::new(v1::RenewLockResponse { lock: Some(lock) }))
    }

    async fn release_lock(
        &self,
        request: Request<v1::ReleaseLockRequest>,
    ) -> Answer<v1::ReleaseLockResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        client.lock(&request.name).release(request.token).await.map_err(failed)?;
        Ok(Response::new(v1::ReleaseLockResponse {}))
    }

    async fn list_locks(
        &self,
        request: Request<v1::ListLocksRequest>,
    ) -> Answer<v1::ListLocksResponse> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let mut locks = Vec::new();
        for found in client.locks().await.map_err(failed)? {
            if permit.may_see(Operation::AcquireLock.need(&found.name)).await {
                locks.push(lock::from_info(&found));
            }
        }
        Ok(Response::new(v1::ListLocksResponse { locks }))
    }
}

/// Sets the duration of the lease; 0 keeps the default.
fn with_ttl(lock: Lock, millis: u64) -> Result<Lock, Status> {
    if millis == 0 {
        return Ok(lock);
    }
    let ttl = Duration::from_millis(millis);
    validate_lock_ttl(ttl).map_err(|error| failed_in(&error, "ttl_millis"))?;
    Ok(lock.ttl(ttl))
}
