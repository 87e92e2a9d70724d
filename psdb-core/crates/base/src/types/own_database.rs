//! The databases that PSDB keeps for itself.
//!
//! They are stored and replicated like all others. But their names begin with `$`, which
//! `validate_database_name` has never allowed. So no database of a user has such a name, and no
//! permission names one. Lists, counts of databases and backups leave them out.
//!
//! To add one, add a variant. It needs a `Feature`, because a master of an earlier release would
//! show the database to users.
//!
//! **See also:** `client::admin::own_databases`, which creates, opens and deletes them.

use super::validate_database_name;

/// The first character of their names.
const MARK: char = '$';
const RESTORE: &str = "$restore";

/// A database that PSDB keeps for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnDatabase<'a> {
    /// Has the note of a restore that is not complete.
    Restore,
    /// The same for a restore of the database of this name. Its administrators may use it.
    RestoreOf(&'a str),
}

impl<'a> OwnDatabase<'a> {
    /// The database of this name, if this build knows it.
    pub fn named(name: &'a str) -> Option<OwnDatabase<'a>> {
        let rest = name.strip_prefix(RESTORE)?;
        if rest.is_empty() {
            return Some(OwnDatabase::Restore);
        }
        let restored = rest.strip_prefix(':').filter(|it| validate_database_name(it).is_ok());
        restored.map(OwnDatabase::RestoreOf)
    }

    /// Whether a name belongs to PSDB, also if only a later release uses it.
    pub fn is_reserved(name: &str) -> bool {
        name.starts_with(MARK)
    }

    /// Its name.
    pub fn name(self) -> String {
        match self {
            OwnDatabase::Restore => RESTORE.to_owned(),
            OwnDatabase::RestoreOf(restored) => format!("{RESTORE}:{restored}"),
        }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that no user can have the name of one of these databases.

    use super::OwnDatabase;
    use crate::types::validate_database_name;

    #[test]
    fn their_names_are_reserved_and_not_valid() {
        for own in [OwnDatabase::Restore, OwnDatabase::RestoreOf("films")] {
            assert!(OwnDatabase::is_reserved(&own.name()), "{own:?}");
            assert!(validate_database_name(&own.name()).is_err(), "{own:?}");
            assert_eq!(OwnDatabase::named(&own.name()), Some(own));
        }
    }
}
