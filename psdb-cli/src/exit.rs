//! The exit codes of `psdb`. They are the same for single commands, scripts and the shell.
//!
//! ```text
//! 0 done · 1 failed · 2 usage · 3 not found · 4 conflict · 5 unavailable · 6 not allowed
//! 7 run the transaction again · 8 unhealthy · 65 damaged data · 130 interrupted
//! ```
//!
//! The canonical code of an error decides its exit code. `INVALID_ARGUMENT` means that a command, a
//! document, a name or a lambda is wrong, whatever the database has stored. That is exit code 2.
//! There is one exception: an error that conflicts with the state of a document or of the cluster
//! has exit code 4. The conflict of a transaction has a code of its own, because it is the only one
//! after which a script should simply run again.

use psdb::{Code, Error};

/// An exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Exit(pub(crate) u8);

impl Exit {
    pub(crate) const DONE: Exit = Exit(0);
    pub(crate) const FAILED: Exit = Exit(1);
    pub(crate) const USAGE: Exit = Exit(2);
    pub(crate) const NOT_FOUND: Exit = Exit(3);
    pub(crate) const CONFLICT: Exit = Exit(4);
    pub(crate) const UNAVAILABLE: Exit = Exit(5);
    pub(crate) const NOT_ALLOWED: Exit = Exit(6);
    pub(crate) const RUN_AGAIN: Exit = Exit(7);
    pub(crate) const UNHEALTHY: Exit = Exit(8);
    pub(crate) const DAMAGED: Exit = Exit(65);
    pub(crate) const INTERRUPTED: Exit = Exit(130);

    /// The exit code for `error`.
    pub(crate) fn of(error: &Error) -> Exit {
        let is_refused_by_state = matches!(
            error,
            Error::NotReady { .. }
                | Error::Moved { .. }
                | Error::Resharded
                | Error::Unclaimed
                | Error::Duplicates { .. }
                | Error::RuleViolated { .. }
                | Error::Violators { .. }
        );
        match error.code() {
            Code::Aborted => Exit::RUN_AGAIN,
            _ if error.is_conflict() || is_refused_by_state => Exit::CONFLICT,
            Code::InvalidArgument => Exit::USAGE,
            Code::NotFound => Exit::NOT_FOUND,
            Code::AlreadyExists => Exit::CONFLICT,
            Code::Unavailable | Code::DeadlineExceeded => Exit::UNAVAILABLE,
            Code::PermissionDenied | Code::Unauthenticated => Exit::NOT_ALLOWED,
            Code::DataLoss => Exit::DAMAGED,
            // `Code` may get new variants. They have the exit code of a general failure.
            _ => Exit::FAILED,
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that every class of errors has its documented exit code.

    use psdb::{Error, Outcome};

    use super::Exit;

    #[test]
    fn each_class_has_its_documented_code() {
        let unavailable = Error::Unavailable {
            what: "shard 3".into(),
            reason: "no leader".into(),
            outcome: Outcome::Unknown,
        };
        let conflict = Error::VersionConflict { id: "a".into(), expected: 1, actual: 2 };
        for (error, code) in [
            (Error::InvalidDocument { reason: "not an object".into() }, 2),
            (Error::DatabaseNotFound { name: "x".into() }, 3),
            (Error::DocumentNotFound { id: "x".into() }, 3),
            (Error::DocumentExists { id: "x".into() }, 4),
            (conflict, 4),
            (Error::NotReady { what: "removing worker 'w1'".into(), reason: "full".into() }, 4),
            (Error::NodeNotFound { name: "w9".into() }, 3),
            (
                Error::Violators {
                    rule: "r".into(),
                    count: 1,
                    examples: vec![],
                    reason: "r".into(),
                },
                4,
            ),
            (unavailable, 5),
            (Error::TransactionConflict { reason: "'a' was changed".into() }, 7),
            (Error::Storage { reason: "disk full".into() }, 1),
            (Error::Corrupt { path: "f".into(), offset: 9, reason: "r".into() }, 65),
            (Error::DirectoryInUse { path: "d".into() }, 1),
        ] {
            assert_eq!(Exit::of(&error).0, code, "{error}");
        }
    }
}
