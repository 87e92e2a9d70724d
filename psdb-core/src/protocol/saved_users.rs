//! The users of a cluster, as a backup has them.
//!
//! Passwords and tokens are hashes, as the masters keep them. The secret of logins is not among
//! them. So logins of the old cluster are not valid in a restored one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{AccessRules, Hidden, Right, TokenHash};
use crate::types::Timestamp;

/// Users with their permissions and tokens.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedUsers {
    /// Whether requests without a user were refused.
    pub is_required: bool,
    /// The users, by name.
    pub users: Vec<SavedUser>,
    /// The tokens of all users.
    pub tokens: Vec<SavedToken>,
}

/// A user in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedUser {
    /// Its name.
    pub name: String,
    /// The argon2id hash of the password, in PHC form.
    pub password: Hidden<String>,
    /// What the user may do.
    pub rights: BTreeSet<Right>,
}

/// A token in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedToken {
    /// Its name, unique for its user.
    pub name: String,
    /// Whose permissions it has.
    pub user: String,
    /// The SHA-256 hash of the token.
    pub hash: Hidden<TokenHash>,
    /// When it ends.
    pub expires_at: Timestamp,
}

impl SavedUsers {
    /// The users in these rules.
    pub(crate) fn of(rules: &AccessRules) -> SavedUsers {
        let users = rules.users.iter().map(|(name, user)| SavedUser {
            name: name.clone(),
            password: user.password.clone(),
            rights: user.rights.clone(),
        });
        let tokens = rules.tokens.iter().map(|(hash, token)| SavedToken {
            name: token.name.clone(),
            user: token.user.clone(),
            hash: Hidden(*hash),
            expires_at: token.expires_at,
        });
        SavedUsers {
            is_required: rules.is_required,
            users: users.collect(),
            tokens: tokens.collect(),
        }
    }
}
