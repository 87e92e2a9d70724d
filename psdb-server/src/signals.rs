//! Stops the process on SIGTERM or SIGINT, or when its node has failed, within a timeout.
//!
//! ```text
//! asked ─► requests under way may end ─► the node is closed ─► the process ends
//!       └────────────────── at most END_LIMIT, or until a second signal ──────────────────┘
//! ```
//! Container managers kill a process after 10 s, and a node that hangs must not delay the shutdown
//! of its machine. A node that ends before it is closed loses nothing: it recovers from its log at
//! the next start.
//!
//! A worker that may have to leave its cluster first takes the signal itself ([`defer`]). SIGHUP
//! never stops the process: it asks for the certificates to be read again.
//!
//! Invariant: the limit holds whatever the node does, since a separate thread measures the time.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::Duration;

use tokio::runtime;
use tokio::sync::{Notify, watch};

use crate::exit::ExitError;

/// The exit code if the timeout or a second signal ends the process: that of the node's failure,
/// or 0 if it has not failed.
static EXIT_CODE: AtomicU8 = AtomicU8::new(0);
/// Whether the first signal only goes to [`asked`].
static IS_DEFERRED: AtomicBool = AtomicBool::new(false);
static ASKED: Notify = Notify::const_new();
static HANGUP: Notify = Notify::const_new();

/// How long the process may take to stop.
pub(crate) const END_LIMIT: Duration = Duration::from_millis(5_500);
/// Within this time a further signal counts as the same one. A signal to a whole group of processes
/// may arrive twice, since some programs forward the signals that they receive.
const REPEATED_SIGNAL_WINDOW: Duration = Duration::from_secs(1);
/// How long the last log line may take. It blocks when no process reads standard error.
const LAST_LOG_TIMEOUT: Duration = Duration::from_millis(100);

/// Keeps SIGHUP from ending the process before [`listen`], which also reports a failure of this.
/// No request is lost: the certificates have not been read yet. And makes a write beyond the limit
/// for the size of files fail like any other, instead of killing the process without a message.
pub(crate) fn catch_early() {
    #[cfg(unix)]
    if let Ok(runtime) = runtime::Builder::new_current_thread().enable_io().build() {
        use tokio::signal::unix::{SignalKind, signal};
        const SIGXFSZ: SignalKind = SignalKind::from_raw(25);
        // Tokio never removes a handler, so it outlives this runtime.
        let _inside = runtime.enter();
        let _unused = [SignalKind::hangup(), SIGXFSZ].map(signal);
    }
}

/// Starts to wait for signals. The returned channel becomes `true` when the process has to stop.
pub(crate) fn listen() -> Result<watch::Sender<bool>, ExitError> {
    let (stop, _) = watch::channel(false);
    let started = start(stop.clone());
    started.map_err(|error| ExitError::io(format!("could not watch for signals: {error}")))?;
    Ok(stop)
}

fn start(stop: watch::Sender<bool>) -> io::Result<()> {
    let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
    let signals = {
        let _inside = runtime.enter();
        #[cfg(unix)]
        forward_hangups()?;
        StopSignals::new()?
    };
    let keep_time = move || runtime.block_on(end_in_time(signals, stop));
    std::thread::Builder::new().name("signals".into()).spawn(keep_time)?;
    Ok(())
}

/// Catches SIGHUP from now on, with or without a task that waits for it.
#[cfg(unix)]
fn forward_hangups() -> io::Result<()> {
    let mut hangups = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::hangup())?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            HANGUP.notify_one();
        }
    });
    Ok(())
}

/// Waits for SIGHUP.
pub(crate) async fn hangup() {
    HANGUP.notified().await;
}

/// From now on the first signal does not stop the process. The caller waits for it with [`asked`],
/// and stops the process when it is ready. A second signal stops it at once.
pub(crate) fn defer() {
    IS_DEFERRED.store(true, Ordering::Relaxed);
}

/// Waits for the signal that [`defer`] has deferred.
pub(crate) async fn asked() {
    ASKED.notified().await;
}

/// Notes the exit code of a node that has failed.
pub(crate) fn failed(failure: &ExitError) {
    EXIT_CODE.store(failure.code, Ordering::Relaxed);
}

/// Waits until the process has to stop, and ends it if it has not ended within [`END_LIMIT`].
async fn end_in_time(mut signals: StopSignals, stop: watch::Sender<bool>) {
    let signalled = async {
        signals.wait().await;
        if IS_DEFERRED.load(Ordering::Relaxed) {
            ASKED.notify_one();
            second_signal(&mut signals).await;
        }
    };
    tokio::select! {
        biased;
        () = stopped(stop.subscribe()) => {}
        () = signalled => {}
    }
    stop.send_replace(true);

    let why = match tokio::time::timeout(END_LIMIT, second_signal(&mut signals)).await {
        Ok(()) => "a second signal came",
        Err(_elapsed) => "the time to stop was over",
    };

    // In a thread of its own, since writing to standard error may block.
    std::thread::spawn(move || {
        tracing::warn!(
            why,
            "the process ends before its node is closed; the node recovers from its log at the \
             next start"
        );
    });
    tokio::time::sleep(LAST_LOG_TIMEOUT).await;
    std::process::exit(EXIT_CODE.load(Ordering::Relaxed).into());
}

/// Waits for a signal that is no repetition of the last one.
async fn second_signal(signals: &mut StopSignals) {
    let repeated = async {
        loop {
            signals.wait().await;
        }
    };
    let _elapsed = tokio::time::timeout(REPEATED_SIGNAL_WINDOW, repeated).await;
    signals.wait().await;
}

/// Waits until `stopping` is `true`.
pub(crate) async fn stopped(mut stopping: watch::Receiver<bool>) {
    // An error means that the sender is gone. Then the process ends too.
    let _gone = stopping.wait_for(|stopping| *stopping).await;
}

/// The signals that ask the process to stop.
#[cfg(unix)]
struct StopSignals {
    terminate: tokio::signal::unix::Signal,
    interrupt: tokio::signal::unix::Signal,
}

#[cfg(unix)]
impl StopSignals {
    fn new() -> io::Result<StopSignals> {
        use tokio::signal::unix::{SignalKind, signal};
        let terminate = signal(SignalKind::terminate())?;
        Ok(StopSignals { terminate, interrupt: signal(SignalKind::interrupt())? })
    }

    async fn wait(&mut self) {
        tokio::select! {
            _ = self.terminate.recv() => {}
            _ = self.interrupt.recv() => {}
        }
    }
}

/// The signals that ask the process to stop.
#[cfg(not(unix))]
struct StopSignals;

#[cfg(not(unix))]
impl StopSignals {
    fn new() -> io::Result<StopSignals> {
        Ok(StopSignals)
    }

    async fn wait(&mut self) {
        // Without a handler for the interrupt only the system can end the process.
        if tokio::signal::ctrl_c().await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
