//! Passwords and tokens of users, and how a client logs in.
//!
//! Passwords leave a program only on their way to a login. What is stored is their argon2id hash,
//! and the SHA-256 hash of a token: a token is random and long, so a slow hash would not protect it
//! better.
//!
//! **See also:** `psdb_core::internal::protocol`, for permissions.

mod login;
mod password;
mod secret_file;
mod token;

pub use login::Credentials;
pub(crate) use login::{Login, LoginToken};
pub use password::hash_password_with;
pub use password::{hash_password, is_password};
pub(crate) use secret_file::decode_secret;
pub use secret_file::read_secret;
pub use token::{NewToken, hash_of_token};
