//! The change feed of a database, and what is built on it.
//!
//! ```text
//! source: the records of each shard ─┬─► merge: whole transactions ─► watch, live queries
//!                                    ├─► history
//!                                    ├─► changed: the documents that differ since a token ─► migration
//!                                    └─► net: first and last state of each document ─► undo, copy
//! ```
//! `place` says on which side of a time or a token a change is, and `schedule` in which order an
//! undo writes.
//!
//! **See also:** `shard::feed`, which keeps the records, and `docs/feed.md`.

mod changed;
mod copy;
mod event;
mod history;
mod merge;
mod net;
mod place;
mod reader;
mod reversal;
mod schedule;
mod settings;
mod source;
mod token;
mod undo;
mod watch;

pub(super) use changed::ChangedDocuments;
pub(super) use copy::scan;
pub use event::{ChangeId, Event, EventKind, FeedBatch};
pub use history::History;
pub use place::FeedPlace;
pub use reader::Feed;
pub use settings::{FeedInfo, Retention};
pub use undo::{Undo, UndoAction, UndoReport};
pub use watch::Watch;
