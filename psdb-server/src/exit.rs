//! The exit codes of the process.
//!
//! | code | meaning |
//! |---|---|
//! | 0 | stopped as requested |
//! | 2 | the command line is wrong |
//! | 65 | stored data is corrupt; the message names file and offset |
//! | 70 | a bug |
//! | 74 | the operating system refused: disk, socket |
//! | 75 | another process uses the data directory |
//! | 78 | wrong identity or configuration, a directory of a newer build, or a too old cluster |

use std::process::ExitCode;

use psdb::Error;

/// Why the process ends, and with which code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ExitError {
    pub(crate) code: u8,
    pub(crate) message: String,
}

impl ExitError {
    pub(crate) fn usage(message: impl Into<String>) -> ExitError {
        ExitError { code: 2, message: message.into() }
    }

    pub(crate) fn configuration(message: impl Into<String>) -> ExitError {
        ExitError { code: 78, message: message.into() }
    }

    pub(crate) fn io(message: impl Into<String>) -> ExitError {
        ExitError { code: 74, message: message.into() }
    }

    pub(crate) fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.code)
    }
}

impl From<Error> for ExitError {
    fn from(error: Error) -> ExitError {
        let code = match &error {
            Error::Corrupt { .. } => 65,
            Error::Storage { .. } => 74,
            Error::DirectoryInUse { .. } => 75,
            Error::WrongIdentity { .. }
            | Error::NewerFormat { .. }
            | Error::WrongKey { .. }
            | Error::NotReady { .. }
            | Error::InvalidRequest { .. }
            | Error::InvalidName { .. } => 78,
            _ => 70,
        };
        ExitError { code, message: error.to_string() }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the codes are those that scripts rely on.

    use super::*;

    #[test]
    fn a_failure_has_the_code_of_its_kind() {
        let another = Error::WrongIdentity { path: "d".into(), reason: "r".into(), stale: false };
        let corrupt = Error::Corrupt { path: "f".into(), offset: 9, reason: "r".into() };
        let newer = Error::NewerFormat { path: "f".into(), reason: "r".into() };
        for (error, code) in [
            (corrupt, 65),
            (Error::Storage { reason: "r".into() }, 74),
            (Error::DirectoryInUse { path: "d".into() }, 75),
            (another, 78),
            (newer, 78),
        ] {
            assert_eq!(ExitError::from(error.clone()).code, code, "{error}");
        }
    }
}
