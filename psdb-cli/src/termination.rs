//! Removes the unfinished files of exports when SIGTERM or SIGHUP ends the process.

use std::ffi::c_int;
use std::fs;
use std::sync::Once;

use psdb::files::remove_unfinished_and;
use signal_hook::consts::{SIGHUP, SIGTERM};
use signal_hook::iterator::Signals;
use signal_hook::low_level::emulate_default_handler;

/// Starts a thread that waits for SIGTERM and SIGHUP. The thread of an export may be blocked.
pub(crate) fn watch_signals() {
    static STARTED: Once = Once::new();
    STARTED.call_once(|| {
        let ending = [SIGTERM, SIGHUP].into_iter().filter(|signal| !is_ignored(*signal));
        // Without a handler the signals still end the process as usual.
        let Ok(mut signals) = Signals::new(ending) else { return };
        std::thread::spawn(move || {
            for signal in signals.forever() {
                // The parent sees the same end as without a handler.
                remove_unfinished_and(|| drop(emulate_default_handler(signal)));
            }
        });
    });
}

/// Whether the process was started with `signal` ignored, as `nohup` does. A handler would undo
/// that. Safe code can ask only Linux, so on other systems SIGHUP counts as ignored.
fn is_ignored(signal: c_int) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.map_or(signal == SIGHUP, |mask| mask & (1 << (signal - 1)) != 0)
}
