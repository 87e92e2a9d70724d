//! Removes the unfinished files of exports when SIGTERM or SIGHUP ends the process, and lets a
//! command say how to continue it.

use std::ffi::c_int;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use psdb::files::remove_unfinished_and;
use signal_hook::low_level::emulate_default_handler;
use tokio::sync::Notify;

use crate::shell::interrupt::OwnEnd;

/// The signal that has come, or 0.
static RECEIVED: AtomicI32 = AtomicI32::new(0);
static IS_DELAYED: AtomicBool = AtomicBool::new(false);
static ASKED: Notify = Notify::const_new();

/// While it exists, a signal only asks the command to end. The process ends when it is dropped.
pub(crate) struct TerminationDelay(());

impl TerminationDelay {
    pub(crate) fn begin() -> TerminationDelay {
        IS_DELAYED.store(true, Ordering::SeqCst);
        watch_signals();
        TerminationDelay(())
    }

    /// Returns after SIGTERM or SIGHUP.
    pub(crate) async fn asked() {
        ASKED.notified().await;
    }
}

impl Drop for TerminationDelay {
    fn drop(&mut self) {
        IS_DELAYED.store(false, Ordering::SeqCst);
        match RECEIVED.load(Ordering::SeqCst) {
            0 => {}
            signal => end(signal),
        }
    }
}

/// While it exists, Ctrl-C, SIGTERM and SIGHUP only ask the command to end.
pub(crate) struct GracefulStop {
    end: OwnEnd,
    _delay: TerminationDelay,
}

impl GracefulStop {
    pub(crate) fn begin() -> GracefulStop {
        GracefulStop { end: OwnEnd::begin(), _delay: TerminationDelay::begin() }
    }

    /// Returns after one of the signals.
    pub(crate) async fn asked(&self) {
        tokio::select! {
            () = self.end.asked() => {}
            () = TerminationDelay::asked() => {}
        }
    }
}

/// Starts a thread that waits for SIGTERM and SIGHUP. The thread of an export may be blocked.
#[cfg(unix)]
pub(crate) fn watch_signals() {
    use std::sync::Once;
    use std::time::Duration;

    use signal_hook::consts::{SIGHUP, SIGTERM};
    use signal_hook::iterator::Signals;

    /// The longest [`TerminationDelay`]. An import waits five seconds for its last batch.
    const MAX_DELAY: Duration = Duration::from_secs(8);
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let ending = [SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal));
        // Without a handler the signals still end the process as usual.
        let Ok(mut signals) = Signals::new(ending) else { return };
        std::thread::spawn(move || {
            for signal in signals.forever() {
                RECEIVED.store(signal, Ordering::SeqCst);
                if IS_DELAYED.load(Ordering::SeqCst) {
                    ASKED.notify_one();
                    std::thread::sleep(MAX_DELAY);
                }
                end(signal);
            }
        });
    });
}

/// Windows has no such signals.
#[cfg(not(unix))]
pub(crate) fn watch_signals() {}

/// Ends the process. Its parent sees the same end as without a handler.
fn end(signal: c_int) {
    remove_unfinished_and(|| drop(emulate_default_handler(signal)));
}

/// Whether the process was started with `signal` ignored, as `nohup` does. A handler would undo
/// that. Safe code can ask only Linux, so on other systems SIGHUP counts as ignored.
#[cfg(unix)]
fn is_ignored(signal: c_int) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.map_or(signal == signal_hook::consts::SIGHUP, |mask| mask & (1 << (signal - 1)) != 0)
}
