//! The commands on the change feed of a database, as data.
//!
//! Times and tokens are kept as written, because `10m` depends on when the command runs.

use std::time::Duration;

use psdb::DocumentId;
use psdb::client::{ChangeId, EventKind};
use psdb::query::Lambda;

/// An action on the feed of the current database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Feed {
    Show,
    /// Shows the token of the current position.
    Token,
    /// A limit that is `None` stays as it is, or has its default if the feed is off.
    On {
        age: Option<Duration>,
        bytes: Option<u64>,
    },
    Off {
        /// Do not ask for confirmation.
        yes: bool,
    },
}

/// `watch`, or `live`.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Watch {
    pub(crate) is_live: bool,
    pub(crate) filter: Option<Lambda>,
    /// Without one, `watch` begins now and `live` with a snapshot.
    pub(crate) start: Option<Start>,
    /// After how many events it ends. Those of a snapshot do not count.
    pub(crate) limit: Option<u64>,
    pub(crate) strict: bool,
}

/// Where a [`Watch`] begins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Start {
    After(String),
    Since(String),
    Snapshot,
}

/// Plans an undo, and applies the plan if the user confirms it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Undo {
    pub(crate) changes: Changes,
    pub(crate) until: Option<String>,
    pub(crate) document: Option<DocumentId>,
    pub(crate) kind: Option<EventKind>,
    /// Do not ask for confirmation.
    pub(crate) yes: bool,
    /// Only show the plan, also with `yes`.
    pub(crate) dry_run: bool,
}

/// What an [`Undo`] reverses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Changes {
    /// One write or transaction.
    One(ChangeId),
    Since(String),
}
