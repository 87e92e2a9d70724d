//! Handles Ctrl-C while a command runs.
//!
//! A task listens from the first command on. It keeps an interrupt until a command takes it, so an
//! interrupt between two commands of a script is not lost. Before the first command, Ctrl-C ends
//! the process as usual.
//!
//! After Ctrl-C the shell does not wait for the command any more. The database may still complete
//! it, so the outcome is unknown. A command that has an [`OwnEnd`] ends by itself after the first
//! Ctrl-C, and is stopped by the second one.
//!
//! A command that prints many documents rarely waits, so its output calls [`check`] before each
//! one.
//!
//! At the prompt the line editor handles Ctrl-C.

use std::future::Future;
use std::io;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Once};

use signal_hook::consts::SIGINT;
use tokio::sync::Notify;

use crate::exit::Exit;
use crate::failure::Failure;
use psdb::files::remove_unfinished_and;

/// Keeps one interrupt until a command takes it.
static PENDING: Notify = Notify::const_new();

tokio::task_local! {
    /// How the command that runs is asked to end.
    static ENDING: Arc<Ending>;
}

#[derive(Default)]
struct Ending {
    /// Whether the command ends by itself after the next interrupt.
    is_own: AtomicBool,
    is_asked: AtomicBool,
    asked: Notify,
}

/// While it exists, the first Ctrl-C asks the command to end, so that it can say what it did.
pub(crate) struct OwnEnd(Arc<Ending>);

impl OwnEnd {
    pub(crate) fn begin() -> OwnEnd {
        let ending = ENDING.try_with(Arc::clone).unwrap_or_default();
        ending.is_own.store(true, Ordering::Relaxed);
        OwnEnd(ending)
    }

    /// Returns after Ctrl-C.
    pub(crate) async fn asked(&self) {
        while !self.0.is_asked.load(Ordering::Relaxed) {
            self.0.asked.notified().await;
        }
    }
}

impl Drop for OwnEnd {
    fn drop(&mut self) {
        self.0.is_own.store(false, Ordering::Relaxed);
    }
}
/// Whether there was an interrupt that the output has not noticed yet. The signal handler itself
/// sets it, because many documents could be printed until a task runs.
static IS_NEW: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// The error of a write after Ctrl-C. It becomes [`Failure::Interrupted`].
#[derive(Debug)]
pub(crate) struct WriteInterrupted;

impl std::fmt::Display for WriteInterrupted {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("interrupted")
    }
}

impl std::error::Error for WriteInterrupted {}

/// Fails once after each Ctrl-C, so that the message about it can be written. The output of a
/// command with an [`OwnEnd`] is not cut.
pub(crate) fn check() -> io::Result<()> {
    let ends_itself = |ending: &Arc<Ending>| {
        ending.is_own.load(Ordering::Relaxed) || ending.is_asked.load(Ordering::Relaxed)
    };
    if IS_NEW.load(Ordering::Relaxed)
        && !ENDING.try_with(ends_itself).unwrap_or(false)
        && IS_NEW.swap(false, Ordering::Relaxed)
    {
        return Err(io::Error::other(WriteInterrupted));
    }
    Ok(())
}

/// From now on, Ctrl-C ends the process. This is for a one-shot command that blocks its thread, so
/// that [`or_interrupted`] cannot stop it.
pub(crate) fn exit_at_once() {
    listen();
    tokio::spawn(async {
        PENDING.notified().await;
        remove_unfinished_and(|| std::process::exit(Exit::INTERRUPTED.0.into()));
    });
}

/// Waits for `work`, or until Ctrl-C.
pub(crate) async fn or_interrupted<T>(
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    listen();
    let result = or_notified(&PENDING, work).await;
    if matches!(result, Err(Failure::Interrupted)) {
        // The message about it has to be written.
        IS_NEW.store(false, Ordering::Relaxed);
    }
    result
}

/// Drops an interrupt that came after the last command had ended.
pub(crate) async fn forget() {
    IS_NEW.store(false, Ordering::Relaxed);
    drop_notice(&PENDING).await;
}

/// Waits for `work`, or until there is an interrupt in `pending`.
async fn or_notified<T>(
    pending: &Notify,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let ending = Arc::new(Ending::default());
    // With its type hidden, the work is compiled once, and not again into each step below.
    let work: Pin<&mut dyn Future<Output = _>> = pin!(work);
    let work = ENDING.scope(ending.clone(), work);
    tokio::select! {
        biased;
        result = work => result,
        () = interrupted(pending, &ending) => Err(Failure::Interrupted),
    }
}

/// Returns after an interrupt that the command does not take itself.
async fn interrupted(pending: &Notify, ending: &Ending) {
    loop {
        pending.notified().await;
        if !ending.is_own.swap(false, Ordering::Relaxed) {
            return;
        }
        // The command has to write what it did.
        IS_NEW.store(false, Ordering::Relaxed);
        ending.is_asked.store(true, Ordering::Relaxed);
        ending.asked.notify_one();
    }
}

async fn drop_notice(pending: &Notify) {
    tokio::select! {
        biased;
        () = pending.notified() => {}
        () = std::future::ready(()) => {}
    }
}

fn listen() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        // If no handler can be installed, Ctrl-C still ends the process as usual.
        #[cfg(unix)]
        let interrupts = tokio::signal::unix::signal(tokio::signal::unix::SignalKind::interrupt());
        #[cfg(not(unix))]
        let interrupts = tokio::signal::windows::ctrl_c();
        let Ok(mut interrupts) = interrupts else { return };
        let _ = signal_hook::flag::register(SIGINT, Arc::clone(&IS_NEW));
        tokio::spawn(async move {
            while interrupts.recv().await.is_some() {
                PENDING.notify_one();
            }
        });
    });
}

#[cfg(test)]
mod tests {
    //! Proves that work without an interrupt returns its result, that an interrupt is kept until a
    //! command takes it or it is dropped, and that a command can end by itself.

    use tokio::sync::Notify;

    use super::{OwnEnd, drop_notice, or_notified};
    use crate::failure::Failure;

    #[tokio::test]
    async fn an_interrupt_waits_for_the_next_command() {
        // Other tests run commands, which would take an interrupt of the whole process.
        let pending = Notify::new();
        let done = or_notified(&pending, async { Ok::<_, Failure>(7) }).await;
        assert_eq!(done.expect("no failure"), 7);

        pending.notify_one();
        let waiting = std::future::pending::<Result<(), Failure>>();
        assert!(matches!(or_notified(&pending, waiting).await, Err(Failure::Interrupted)));

        pending.notify_one();
        drop_notice(&pending).await;
        drop_notice(&pending).await;
        let done = or_notified(&pending, async {
            tokio::task::yield_now().await;
            Ok::<_, Failure>(8)
        });
        assert_eq!(done.await.expect("the interrupt is dropped"), 8);
    }

    #[tokio::test]
    async fn a_command_can_end_by_itself_after_the_first_interrupt() {
        let pending = Notify::new();
        pending.notify_one();
        let done = or_notified(&pending, async {
            OwnEnd::begin().asked().await;
            Ok::<_, Failure>("ended")
        });
        assert_eq!(done.await.expect("it ends by itself"), "ended");

        // The second interrupt stops it.
        pending.notify_one();
        let stopped = or_notified(&pending, async {
            let end = OwnEnd::begin();
            end.asked().await;
            pending.notify_one();
            std::future::pending::<Result<(), Failure>>().await
        });
        assert!(matches!(stopped.await, Err(Failure::Interrupted)));
    }
}
