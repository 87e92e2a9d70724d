//! The facts that errors have only in their texts.
//!
//! The variants of [`Error`] and their fields are released: programs match on them, and nodes of
//! 0.1.2 exchange them as they are. So a [`Case`] that has no variant of its own is written into a
//! text here, and read from it here. A new case gets a variant instead, unless
//! clients of 0.1.2 have to show it.
//!
//! Invariants:
//! 1. No other code looks into the text of an error. The tidy test checks that.
//! 2. The words that identify a case never change.

use std::fmt::Display;

use super::Error;

/// The `limit` of a query that ended because its node stops, or because its client is gone.
pub const CANCELLED: &str = "the query was cancelled";
const NO_ROOM: &str = "the cursors on ";
const TOO_LONG: &str = "it took more than ";
const UNCLAIMED: &str = "writing a new value of a unique index";
const RESHARDED: &str = "using the former shards of this database";
const FENCED: &str = "it is switching to other shards";
const MOVED: &str = "it has moved to ";
const OTHER_WRITE: &str =
    "this request id was used for another write; give each write an id of its own";
/// How a node refuses a request that it does not know, and a frame that it does not know.
const UNREADABLE: [&str; 2] = ["the payload does not decode", "frame version "];
const STEP: &str = "step ";
/// How a node names a database whose name it does not reveal.
const THIS_DATABASE: &str = "this database";

/// A failure that shares its variant of [`Error`] with others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Case {
    /// A query has ended because its node stops, or because its client is gone.
    Cancelled,
    /// A node has no room for more results. All its queries share that room.
    NoRoomForResults,
    /// A transaction has run out of time.
    TransactionTimeout,
    /// A write gains a value of a unique index without its entry. A client then repeats it as a
    /// transaction, so only those before 0.1.2 show this error.
    Unclaimed,
    /// Another write has the idempotency key.
    KeyOfAnotherWrite,
    /// The node cannot decode the request.
    Unreadable,
    /// The database has other shards and another id now. No attempt of the request was applied.
    Resharded,
    /// A shard holds the requests to a database up, while a resharding ends.
    Fenced,
}

impl Error {
    /// The new address of a database that has refused a write because it has migrated to another
    /// cluster. A client never connects there by itself.
    pub fn new_address(&self) -> Option<&str> {
        match self {
            Error::NotReady { reason, .. } => reason.strip_prefix(MOVED),
            Error::Unsettled { cause } | Error::PartlyDone { cause, .. } => cause.new_address(),
            _ => None,
        }
    }
}

#[doc(hidden)]
impl Error {
    /// Which of the cases of its variant this is, if the variant has several.
    pub fn case(&self) -> Option<Case> {
        Some(match self {
            Error::QueryLimit { limit } if limit == CANCELLED => Case::Cancelled,
            Error::QueryLimit { limit } if limit.starts_with(NO_ROOM) => Case::NoRoomForResults,
            Error::TransactionLimit { limit } if limit.starts_with(TOO_LONG) => {
                Case::TransactionTimeout
            }
            Error::NotReady { what, .. } if what == UNCLAIMED => Case::Unclaimed,
            Error::NotReady { what, .. } if what == RESHARDED => Case::Resharded,
            Error::Unavailable { reason, .. } if reason == FENCED => Case::Fenced,
            Error::InvalidRequest { reason } if reason == OTHER_WRITE => Case::KeyOfAnotherWrite,
            Error::InvalidRequest { reason }
                if UNREADABLE.iter().any(|words| reason.starts_with(words)) =>
            {
                Case::Unreadable
            }
            _ => return None,
        })
    }

    /// [`Case::Cancelled`].
    pub fn cancelled() -> Error {
        Error::QueryLimit { limit: CANCELLED.into() }
    }

    /// [`Case::NoRoomForResults`]. It is not [`Error::Overloaded`], which clients retry: each retry
    /// would compute all results again.
    pub fn no_room_for_results(node: &dyn Display, bytes: u64, limit: u64) -> Error {
        let limit = format!(
            "{NO_ROOM}{node} would keep {bytes} bytes of results, the limit is {limit}; narrow the \
             query or limit it, or try again when others have been read"
        );
        Error::QueryLimit { limit }
    }

    /// [`Case::TransactionTimeout`]. `time` continues "it took more than".
    pub fn transaction_timeout(time: &str) -> Error {
        Error::TransactionLimit { limit: format!("{TOO_LONG}{time}") }
    }

    /// [`Case::Unclaimed`].
    pub fn unclaimed() -> Error {
        let reason = "it needs a client of release 0.1.2 or later".into();
        Error::NotReady { what: UNCLAIMED.into(), reason }
    }

    /// Whether this is [`Case::Unclaimed`].
    pub fn is_unclaimed(&self) -> bool {
        self.case() == Some(Case::Unclaimed)
    }

    /// [`Case::Resharded`].
    pub fn resharded() -> Error {
        let reason = "it was resharded; send the request again. A client of release 0.1.2 does not \
                      follow: build its program with a later release";
        Error::NotReady { what: RESHARDED.into(), reason: reason.into() }
    }

    /// Whether this is [`Case::Resharded`].
    pub fn is_resharded(&self) -> bool {
        self.case() == Some(Case::Resharded)
    }

    /// [`Case::Fenced`].
    pub fn fenced() -> Error {
        let (what, reason) = (THIS_DATABASE.into(), FENCED.into());
        Error::Unavailable { what, reason, outcome: super::Outcome::NotApplied }
    }

    /// The refusal of a write by a database that has migrated to `address`.
    pub fn moved(address: &str) -> Error {
        let what = format!("changing {THIS_DATABASE}");
        Error::NotReady { what, reason: format!("{MOVED}{address}") }
    }

    /// [`Case::KeyOfAnotherWrite`].
    pub fn key_of_another_write() -> Error {
        Error::InvalidRequest { reason: OTHER_WRITE.into() }
    }

    /// Puts `prefix`, which names a step of a pipeline, in front of a text that has no step yet.
    pub fn in_step(mut self, prefix: &str) -> Error {
        if let Error::QueryLimit { limit: text }
        | Error::InvalidRequest { reason: text }
        | Error::InvalidDocument { reason: text }
        | Error::InvalidQuery { message: text, .. } = &mut self
            && text != CANCELLED
            && !text.starts_with(STEP)
        {
            text.insert_str(0, prefix);
        }
        self
    }

    /// The position of the step of a pipeline that is not valid, from 0.
    pub fn invalid_step(&self) -> Option<usize> {
        let (Error::InvalidRequest { reason: text } | Error::InvalidQuery { message: text, .. }) =
            self
        else {
            return None;
        };
        let number = text.strip_prefix(STEP)?.split([' ', ':']).next()?;
        number.parse::<usize>().ok()?.checked_sub(1)
    }

    /// The same error of a JSON document, for one that has `lines` other lines before it.
    pub fn below_lines(self, lines: u64) -> Error {
        let Error::InvalidDocument { reason } = self else { return self };
        let moved = reason.rsplit_once("(line ").and_then(|(text, place)| {
            let (number, column) = place.split_once(',')?;
            Some(format!("{text}(line {},{column}", number.parse::<u64>().ok()? + lines))
        });
        Error::InvalidDocument { reason: moved.unwrap_or(reason) }
    }

    /// The refusal of a handshake, which a node sends as text only.
    pub fn refused_handshake(text: &str) -> Error {
        let reason = text.strip_prefix("access refused: ").unwrap_or(text).to_owned();
        Error::Unauthenticated { reason }
    }

    /// Names the database in a missing permission. `name` learns whether that is one to read.
    pub fn naming_database(self, name: &dyn Fn(bool) -> String) -> Error {
        let Error::PermissionDenied { user, action } = self else { return self };
        let action = action.replace(THIS_DATABASE, &name(action.starts_with("read")));
        Error::PermissionDenied { user, action }
    }
}

/// The beginning of an error's text when `what` did not answer.
pub(super) fn no_answer_from(what: &str) -> String {
    if is_plural(what) {
        format!("no answer from {what}")
    } else {
        format!("{what} is unavailable")
    }
}

/// The verb that follows `what`.
pub(super) fn is_or_are(what: &str) -> &'static str {
    if is_plural(what) { "are" } else { "is" }
}

/// What the counted things of an overloaded `what` do.
pub(super) fn load(what: &str) -> &'static str {
    let is_kept = what.ends_with("(open transactions)") || what.ends_with("(snapshots)");
    if is_kept { "are open" } else { "requests wait" }
}

/// The masters are the only group with a name in the plural.
fn is_plural(what: &str) -> bool {
    what.starts_with("the masters")
}

#[cfg(test)]
mod tests {
    //! Proves that each case is known in the words of release 0.1.2, and has its code.

    use super::*;
    use crate::types::{Code, Outcome};

    #[test]
    fn each_case_has_the_words_of_the_release() {
        let query = |limit: &str| Error::QueryLimit { limit: limit.into() };
        let invalid = |reason: &str| Error::InvalidRequest { reason: reason.into() };

        for (error, words, case, code) in [
            (Error::cancelled(), "the query was cancelled", Case::Cancelled, Code::Unavailable),
            (
                Error::no_room_for_results(&"w1", 9, 8),
                "the cursors on w1 would keep 9 bytes",
                Case::NoRoomForResults,
                Code::ResourceExhausted,
            ),
            (
                Error::transaction_timeout("5 seconds"),
                "it took more than 5 seconds",
                Case::TransactionTimeout,
                Code::DeadlineExceeded,
            ),
            (
                Error::unclaimed(),
                "writing a new value of a unique index is not",
                Case::Unclaimed,
                Code::FailedPrecondition,
            ),
            (
                Error::key_of_another_write(),
                "this request id was used for another write; give each write an id of its own",
                Case::KeyOfAnotherWrite,
                Code::InvalidArgument,
            ),
        ] {
            assert!(error.to_string().contains(words), "{error}");
            assert_eq!((error.case(), error.code()), (Some(case), code), "{error}");
        }

        let newer = invalid("frame version 4 is not understood; this PSDB reads version 2");
        assert_eq!(newer.case(), Some(Case::Unreadable));
        let own = query("the query took more than 5000000000 steps");
        assert_eq!((own.case(), own.code()), (None, Code::InvalidArgument));
    }

    #[test]
    fn the_masters_are_several_and_all_others_are_one() {
        let unavailable = |what: &str| {
            let reason = "r".into();
            let outcome = Outcome::Unknown;
            Error::Unavailable { what: what.into(), reason, outcome }.to_string()
        };
        assert_eq!(unavailable("the masters"), "no answer from the masters: r");
        assert_eq!(unavailable("shard 3"), "shard 3 is unavailable: r");

        let overloaded =
            |what: &str| Error::Overloaded { what: what.into(), waiting: 2, limit: 2 }.to_string();
        let rest = "overloaded: 2 requests wait, the limit is 2";
        assert_eq!(overloaded("the masters"), format!("the masters are {rest}"));
        assert_eq!(overloaded("shard 3"), format!("shard 3 is {rest}"));
        assert!(overloaded("shard 3 (snapshots)").ends_with("2 are open, the limit is 2"));
    }
}
