//! What a worker reports after a compaction.

use serde::{Deserialize, Serialize};

/// The disk space of one worker, before and after a compaction. It counts the log and the page
/// files.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct CompactedWorker {
    /// The name of the worker.
    pub name: String,
    /// The bytes before the compaction.
    pub bytes_before: u64,
    /// The bytes after it. They can be more, because recent writes get their pages.
    pub bytes_after: u64,
    /// Why unused space is left, and what to do about it.
    pub note: Option<String>,
}
