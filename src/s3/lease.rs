//! Locks on objects. No server releases the lock of a process that has died, so each is a lease:
//! an object that its holder writes again and again.
//!
//! ```text
//! PREFIX/leases/NAME.exclusive.ID        PREFIX/leases/NAME.shared.ID
//! ```
//! A process writes its own lease, and then lists all. S3 lists every object that was written
//! before, so of two processes at least one sees the other. That one removes its lease, and tries
//! again. It gives up when it sees that the other lease was renewed.
//!
//! Invariants:
//! 1. The age of a lease is the difference of two times of the server. No two clocks are compared.
//! 2. A holder stops writing before others can take its lease for expired.
//! 3. Only an object with the name and the content of a lease is removed. The folder may have
//!    objects of other people.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use object_store::path::Path as ObjectPath;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, UpdateVersion};
use psdb_core::env::Env;
use psdb_core::internal::env::Sharing;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::bucket::{Bucket, explain};

/// The folder of the leases.
pub(super) const LEASES: &str = "leases";
/// How often a lease is renewed within its time.
const RENEWALS: u32 = 10;
/// The most bytes of a lease: the count of its renewals in decimal digits.
const MAX_BYTES: u64 = 20;

/// A lock. Dropping it releases the lock.
pub(super) struct Lease {
    bucket: Arc<Bucket>,
    key: ObjectPath,
    /// `None` until the lease is granted.
    renewal: Option<JoinHandle<()>>,
    /// Until when it allows writes, in milliseconds of the wall clock. Unlike the monotonic clock,
    /// that one continues while a machine is suspended.
    valid_until: Arc<AtomicU64>,
}

/// Why a lease was not granted.
pub(super) enum Refusal {
    /// A process that runs has it.
    Held,
    /// A reader is not allowed to write its lease.
    ReadOnly,
}

impl Lease {
    /// Takes the lock of a name. If its holder has died, this waits until that lease expires.
    pub(super) async fn take(
        bucket: &Arc<Bucket>,
        name: &str,
        sharing: Sharing,
    ) -> io::Result<Result<Lease, Refusal>> {
        let time = bucket.limits.lease;
        let deadline = Instant::now() + 2 * time;
        let mut seen = BTreeMap::new();
        loop {
            // Each attempt has a new id, so that others do not take it for a renewal.
            let mut lease = Lease::new(bucket, name, sharing);
            match bucket.store.put(&lease.key, "0".into()).await {
                Err(Error::PermissionDenied { .. }) if sharing == Sharing::Shared => {
                    return Ok(Err(Refusal::ReadOnly));
                }
                written => written.map_err(explain)?,
            };

            let rivals = lease.rivals(name, sharing).await?;
            if rivals.is_empty() {
                lease.begin(sharing).await;
                return Ok(Ok(lease));
            }
            // Without the right to remove it, each attempt would wait for the one before.
            bucket.delete(&lease.key).await.map_err(explain)?;
            drop(lease);

            for ObjectMeta { location, e_tag, .. } in rivals {
                if seen.insert(location, e_tag.clone()).is_some_and(|earlier| earlier != e_tag) {
                    return Ok(Err(Refusal::Held));
                }
            }
            if Instant::now() > deadline {
                return Ok(Err(Refusal::Held));
            }
            // Two that have met must not meet again.
            sleep((time / RENEWALS).mul_f64(0.1 + bucket.env.random_unit() / 2.0)).await;
        }
    }

    /// Fails if the server ignores the conditions of writes, as some do.
    pub(super) async fn check_conditional_writes(&self) -> io::Result<()> {
        let other = UpdateVersion { e_tag: Some(format!("\"{:032}\"", 0)), version: None };
        for mode in [PutMode::Create, PutMode::Update(other)] {
            match self.bucket.store.put_opts(&self.key, "0".into(), mode.into()).await {
                Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {}
                Err(error) => return Err(explain(error)),
                Ok(_) => {
                    return Err(io::Error::other(
                        "the server ignores If-None-Match or If-Match in writes, so two writers \
                         could damage the backups; use a server with conditional writes",
                    ));
                }
            }
        }
        Ok(())
    }

    fn new(bucket: &Arc<Bucket>, name: &str, sharing: Sharing) -> Lease {
        let kind = if sharing == Sharing::Shared { "shared" } else { "exclusive" };
        let key =
            bucket.key(LEASES).join(format!("{name}.{kind}.{:016x}", bucket.env.random_u64()));
        let valid_until = Arc::new(valid_until(&bucket.env, bucket.limits.lease).into());
        Lease { bucket: bucket.clone(), key, renewal: None, valid_until }
    }

    /// The other leases that exclude this one. Removes all that have expired.
    async fn rivals(&self, name: &str, sharing: Sharing) -> io::Result<Vec<ObjectMeta>> {
        let Bucket { store, limits, .. } = &*self.bucket;
        let all =
            store.list_with_delimiter(Some(&self.bucket.key(LEASES))).await.map_err(explain)?;
        let Some(own) = all.objects.iter().find(|it| it.location == self.key) else {
            return Err(io::Error::other(
                "the server does not list an object that was just written",
            ));
        };

        let mut rivals = Vec::new();
        for other in all.objects.iter().filter(|it| it.location != self.key) {
            let Some((locked, held)) = lock_of(other) else { continue };
            let age = (own.last_modified - other.last_modified).to_std().unwrap_or_default();
            if age > limits.lease {
                // It does not count, so a reader without the right to remove it can go on.
                self.remove_expired(&other.location).await.ok();
            } else if locked == name && [held, sharing].contains(&Sharing::Exclusive) {
                rivals.push(other.clone());
            }
        }
        Ok(rivals)
    }

    /// Removes an object with the name of a lease, if it has the content of one too.
    async fn remove_expired(&self, key: &ObjectPath) -> object_store::Result<()> {
        let content = self.bucket.store.get(key).await?.bytes().await?;
        if content.iter().all(u8::is_ascii_digit) { self.bucket.delete(key).await } else { Ok(()) }
    }

    async fn begin(&mut self, sharing: Sharing) {
        let Bucket { store, env, limits, leases, handle, .. } = &*self.bucket;
        // A reader changes nothing, so it can go on without its lease.
        if sharing == Sharing::Exclusive {
            leases.lock().await.push(Arc::downgrade(&self.valid_until));
        }
        let (key, until) = (self.key.clone(), self.valid_until.clone());
        self.renewal =
            Some(handle.spawn(renew(store.clone(), key, env.clone(), limits.lease, until)));
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if let Some(renewal) = &self.renewal {
            renewal.abort();
        }
        self.bucket.clean_up(self.bucket.delete(&self.key));
    }
}

/// The file that an object locks, and how; `None` unless it has the name and the size of a lease.
fn lock_of(object: &ObjectMeta) -> Option<(&str, Sharing)> {
    let (rest, id) = object.location.filename()?.rsplit_once('.')?;
    let (name, sharing) = match rest.rsplit_once('.')? {
        (name, "shared") => (name, Sharing::Shared),
        (name, "exclusive") => (name, Sharing::Exclusive),
        _ => return None,
    };
    let is_id = id.len() == 16 && id.bytes().all(|it| matches!(it, b'0'..=b'9' | b'a'..=b'f'));
    (is_id && (1..=MAX_BYTES).contains(&object.size)).then_some((name, sharing))
}

/// Writes a lease again and again. One that has run out stays invalid for its holder.
async fn renew(
    store: Arc<dyn ObjectStore>,
    key: ObjectPath,
    env: Env,
    time: Duration,
    until: Arc<AtomicU64>,
) {
    // The count changes the ETag.
    for count in 1..=u64::MAX {
        sleep(time / RENEWALS).await;
        let next = valid_until(&env, time);
        let written = timeout(time / 4, store.put(&key, count.to_string().into())).await;
        if matches!(written, Ok(Ok(_))) && env.now().0 <= until.load(Ordering::Relaxed) {
            until.store(next, Ordering::Relaxed);
        }
    }
}

/// The end of a lease that is written now. The margin covers a server that has whole seconds.
fn valid_until(env: &Env, time: Duration) -> u64 {
    env.now().0 + (time / RENEWALS * (RENEWALS - 1)).as_millis() as u64
}
