//! Backups and restores, between a cluster and a directory.

pub(super) mod plain_text;
pub(super) mod restore;
pub(super) mod save;
pub(super) mod saved_tokens;
pub(super) mod saved_users;
pub(super) mod snapshot;
pub(super) mod unfinished_restore;
