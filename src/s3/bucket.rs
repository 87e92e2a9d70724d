//! The objects under one prefix, and the thread that talks to their server.
//!
//! A disk blocks, and its caller may be the only thread of a runtime. So a bucket has its own
//! runtime for sockets, timers and the renewal of leases. The caller's thread polls the request.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::pin::pin;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::Duration;

use object_store::path::Path as ObjectPath;
use object_store::{Error, ListResult, ObjectMeta, ObjectStore, ObjectStoreExt as _};
use psdb_core::env::Env;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{Mutex, Semaphore, SetOnce};

use crate::encryption::client_env;

/// The memory for the parts that are being sent. A larger part is sent alone.
pub(super) const SENDING_BYTES: usize = 64 << 20;
/// How long the removal of a lease or of an unfinished upload may take.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_ERROR_CHARS: usize = 400;

/// Sizes and times, which tests make smaller.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// The size of the first parts of an upload. S3 needs at least 5 MiB.
    pub(super) part_bytes: usize,
    /// How long a lease counts after its last renewal. All releases have to agree on this.
    pub(super) lease: Duration,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { part_bytes: 8 << 20, lease: Duration::from_secs(30) }
    }
}

/// One content of an object.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) etag: String,
    pub(super) len: u64,
}

/// What the calls of one disk share.
pub(super) struct Bucket {
    pub(super) store: Arc<dyn ObjectStore>,
    pub(super) prefix: ObjectPath,
    pub(super) limits: Limits,
    pub(super) env: Env,
    pub(super) handle: Handle,
    /// The objects that this disk may replace, by name, with their ETags.
    pub(super) replaceable: Mutex<BTreeMap<String, String>>,
    /// For each exclusive lease, until when it allows writes, in milliseconds of the wall clock.
    pub(super) leases: Mutex<Vec<Weak<AtomicU64>>>,
    /// One permit for each of [`SENDING_BYTES`].
    pub(super) sending: Semaphore,
    failure: SetOnce<String>,
    gave_up_cleaning: AtomicBool,
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
}

impl Bucket {
    pub(super) fn new(
        store: Arc<dyn ObjectStore>,
        prefix: ObjectPath,
        limits: Limits,
    ) -> io::Result<Bucket> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("psdb-s3")
            .enable_all()
            .build()?;
        Ok(Bucket {
            store,
            prefix,
            limits,
            env: client_env(),
            handle: runtime.handle().clone(),
            replaceable: Mutex::default(),
            leases: Mutex::default(),
            sending: Semaphore::new(SENDING_BYTES),
            failure: SetOnce::new(),
            gave_up_cleaning: AtomicBool::new(false),
            runtime: Some(runtime),
        })
    }

    /// Runs one call of the disk. Its failure ends all other calls, now and later.
    pub(super) fn run<T>(&self, call: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let result = self.block_on(async {
            tokio::select! {
                biased;
                reason = self.failure.wait() => Err(io::Error::other(reason.clone())),
                result = call => result,
            }
        });
        if let Err(error) = &result {
            self.failure.set(error.to_string()).ok();
        }
        result
    }

    /// Sends a request that removes something of ours, also after a failure. No caller depends on
    /// it, so it does not wait for a server that is down.
    pub(super) fn clean_up(&self, request: impl Future<Output = object_store::Result<()>>) {
        if !self.gave_up_cleaning.load(Ordering::Relaxed)
            && self
                .block_on(async { tokio::time::timeout(CLEANUP_TIMEOUT, request).await })
                .is_err()
        {
            self.gave_up_cleaning.store(true, Ordering::Relaxed);
        }
    }

    /// Fails if an exclusive lease has run out. Call it right before a change.
    pub(super) async fn check_leases(&self) -> io::Result<()> {
        let mut leases = self.leases.lock().await;
        leases.retain(|lease| lease.strong_count() > 0);
        let now = self.env.now().0;
        if leases.iter().filter_map(Weak::upgrade).any(|it| it.load(Ordering::Relaxed) < now) {
            return Err(io::Error::other(
                "its lock could not be renewed in time, so another process may have it; run the \
                 command again",
            ));
        }
        Ok(())
    }

    pub(super) fn key(&self, name: &str) -> ObjectPath {
        self.prefix.clone().join(name)
    }

    /// Lists the prefix. The library follows the continuation tokens.
    pub(super) async fn list(&self) -> io::Result<ListResult> {
        self.store.list_with_delimiter(Some(&self.prefix)).await.map_err(explain)
    }

    /// The present version of an object; `None` if the object does not exist.
    pub(super) async fn find(&self, name: &str) -> io::Result<Option<Version>> {
        match self.store.head(&self.key(name)).await {
            Ok(ObjectMeta { e_tag, size, .. }) => {
                Ok(Some(Version { etag: etag(e_tag)?, len: size }))
            }
            Err(Error::NotFound { .. }) => Ok(None),
            Err(error) => Err(explain(error)),
        }
    }

    /// Removes an object, if it exists.
    pub(super) async fn delete(&self, key: &ObjectPath) -> object_store::Result<()> {
        match self.store.delete(key).await {
            Err(Error::NotFound { .. }) => Ok(()),
            deleted => deleted,
        }
    }

    /// As `Handle::block_on`, but also on a thread of another runtime, and within itself.
    fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        let _context = self.handle.enter();
        // The budget of the caller's task cannot be renewed while its thread is blocked here.
        let mut future = pin!(tokio::task::unconstrained(future));
        let signal = Arc::new(Signal { thread: thread::current(), is_set: AtomicBool::new(false) });
        let waker = Waker::from(signal.clone());
        loop {
            if let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker)) {
                return output;
            }
            while !signal.is_set.swap(false, Ordering::Acquire) {
                thread::park();
            }
        }
    }
}

impl fmt::Debug for Bucket {
    // The output of the library's client has the id of the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Bucket").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl Drop for Bucket {
    fn drop(&mut self) {
        // A plain drop panics within another runtime.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}

struct Signal {
    thread: Thread,
    is_set: AtomicBool,
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.is_set.store(true, Ordering::Release);
        self.thread.unpark();
    }
}

/// Returns the cause of an error of the library, without the URLs and counters around it.
#[allow(clippy::needless_pass_by_value, reason = "it is an argument of `map_err`")]
pub(super) fn explain(error: Error) -> io::Error {
    let mut cause: &dyn std::error::Error = &error;
    while let Some(source) = cause.source() {
        cause = source;
    }
    let text = cause.to_string().chars().filter(|it| !it.is_control()).collect::<String>();
    let text: String = text.trim_end_matches([':', ' ']).chars().take(MAX_ERROR_CHARS).collect();
    io::Error::other(text)
}

pub(super) fn etag(etag: Option<String>) -> io::Result<String> {
    etag.ok_or_else(|| io::Error::other("the server sends no ETag, which conditional writes need"))
}
