//! `user`: the command for users, their permissions and their tokens.

use std::path::PathBuf;
use std::time::Duration;

use psdb::internal::protocol::Right;

/// An action on users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum User {
    /// Creates a user. The password comes from the file, the environment or a prompt.
    Create {
        name: String,
        rights: Vec<Right>,
        password_file: Option<PathBuf>,
    },
    List,
    /// Sets a new password.
    Password {
        name: String,
        password_file: Option<PathBuf>,
    },
    Grant {
        name: String,
        right: Right,
    },
    Revoke {
        name: String,
        right: Right,
    },
    Delete {
        name: String,
        yes: bool,
    },
    /// Creates a token for a program.
    CreateToken {
        user: String,
        name: String,
        lifetime: Duration,
    },
    RevokeToken {
        user: String,
        name: String,
    },
    /// Refuses requests without a user, or allows them again.
    Require {
        required: bool,
    },
}
