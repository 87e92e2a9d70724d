//! The databases that PSDB keeps for itself.
//!
//! They are stored and replicated like all others. But their names begin with `$`, which
//! `validate_database_name` has never allowed. So no database of a user has such a name, and no
//! right names one. Lists, counts of databases and backups leave them out.
//!
//! To add one, add a variant. Masters create them only with `Feature::OwnDatabases`, because a
//! master of an earlier release would show them to users.
//!
//! **See also:** `client::admin::own_databases`, which creates, opens and deletes them.

/// The first character of their names.
const MARK: char = '$';

/// A database that PSDB keeps for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OwnDatabase {
    /// Has the note of a restore that is not complete.
    Restore,
}

impl OwnDatabase {
    const ALL: [OwnDatabase; 1] = [OwnDatabase::Restore];

    /// The database of this name, if this build knows it.
    pub(crate) fn named(name: &str) -> Option<OwnDatabase> {
        OwnDatabase::ALL.into_iter().find(|own| own.name() == name)
    }

    /// Whether a name belongs to PSDB, also if only a later release uses it.
    pub(crate) fn is_reserved(name: &str) -> bool {
        name.starts_with(MARK)
    }

    /// Its name.
    pub(crate) fn name(self) -> &'static str {
        match self {
            OwnDatabase::Restore => "$restore",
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
        for own in OwnDatabase::ALL {
            assert!(OwnDatabase::is_reserved(own.name()), "{own:?}");
            assert!(validate_database_name(own.name()).is_err(), "{own:?}");
            assert_eq!(OwnDatabase::named(own.name()), Some(own));
        }
    }
}
