//! What `migrate` does.

use crate::settings::security::SecurityArguments;

/// A step of the migration of databases to another cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Migrate {
    /// Lists the databases that take part in one.
    Show,
    Copy(MigrationTarget),
    Switch {
        target: MigrationTarget,
        yes: bool,
    },
    Undo {
        target: MigrationTarget,
        yes: bool,
    },
    /// Undoes it in the source only.
    ForceUndo {
        databases: Vec<String>,
        yes: bool,
    },
}

/// The other cluster, and which databases go there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct MigrationTarget {
    pub(crate) url: String,
    pub(crate) security: Box<SecurityArguments>,
    /// Empty for all.
    pub(crate) databases: Vec<String>,
    pub(crate) shards: Option<u32>,
    /// Whether it may lack encryption, although the source has it.
    pub(crate) plain_text: bool,
}
