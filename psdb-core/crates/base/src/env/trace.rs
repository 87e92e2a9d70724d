//! The trace of a simulation: its events in order, each with its simulated time.
//!
//! Two runs with the same seed must have the same trace, byte for byte. So a line must not contain
//! anything that differs between processes, such as memory addresses, thread ids or real time.
//!
//! Logs for operators are written with the crate `tracing`, not here.

use std::collections::VecDeque;

use super::Instant;
use super::lock::{Mutex, rank};

/// The largest number of lines that are kept from the beginning. Later lines are only counted.
const MAX_LINES: usize = 1 << 20;

/// Records lines, or does nothing.
pub(crate) struct Trace(Option<Recorder>);

struct Recorder {
    started: Instant,
    /// How many of the newest lines are kept; `None` to keep the first [`MAX_LINES`].
    newest: Option<usize>,
    lines: Mutex<Lines, rank::Trace>,
}

#[derive(Default)]
struct Lines {
    kept: VecDeque<String>,
    dropped: u64,
    /// The checksum of all lines, kept or not.
    checksum: crc32fast::Hasher,
}

impl Trace {
    /// A trace that records nothing and costs nothing.
    pub(crate) fn off() -> Trace {
        Trace(None)
    }

    /// A trace that records lines. Their times count from now.
    pub(crate) fn on() -> Trace {
        Trace::recording(None)
    }

    /// As [`Trace::on`], but keeps only the `newest` lines.
    pub(crate) fn of_newest(newest: usize) -> Trace {
        Trace::recording(Some(newest))
    }

    fn recording(newest: Option<usize>) -> Trace {
        Trace(Some(Recorder { started: Instant::now(), newest, lines: Mutex::default() }))
    }

    /// Records one line as `seconds.microseconds text`.
    pub(crate) fn record(&self, line: impl FnOnce() -> String) {
        let Some(recorder) = &self.0 else { return };
        let elapsed = Instant::now().elapsed_since(recorder.started);
        let line = format!("{}.{:06} {}", elapsed.as_secs(), elapsed.subsec_micros(), line());
        let mut lines = recorder.lines.lock();
        lines.checksum.update(line.as_bytes());
        if let Some(newest) = recorder.newest {
            lines.kept.push_back(line);
            if lines.kept.len() > newest {
                lines.kept.pop_front();
            }
        } else if lines.kept.len() < MAX_LINES {
            lines.kept.push_back(line);
        } else {
            lines.dropped += 1;
        }
    }

    /// Returns the recorded lines and removes them. If lines did not fit, a last line says how
    /// many.
    pub(crate) fn take(&self) -> Vec<String> {
        let Some(recorder) = &self.0 else { return Vec::new() };
        let mut lines = recorder.lines.lock();
        let dropped = std::mem::take(&mut lines.dropped);
        let mut kept = Vec::from(std::mem::take(&mut lines.kept));
        if dropped > 0 {
            kept.push(format!("{dropped} more lines did not fit"));
        }
        kept
    }

    /// The checksum of all lines since the beginning. Equal runs have equal ones.
    pub(crate) fn checksum(&self) -> u32 {
        let lines = self.0.as_ref().map(|recorder| recorder.lines.lock().checksum.clone());
        lines.unwrap_or_default().finalize()
    }
}
