//! The file formats that PSDB imports and exports.
//!
//! This crate is a part of `psdb`, which has its module under the same name. Depend on that crate:
//! this one has no API of its own.

pub mod files;

/// What the programs of PSDB need beyond the API. `psdb` has it as `internal::files`.
pub mod for_programs {
    pub use crate::files::import::arguments::{format_of_option, set_import_option};
    pub use crate::files::parquet_copies::ParquetCopies;
    pub use crate::files::room::ImportRoom;

    /// The columns of a table of documents.
    pub mod columns {
        pub use crate::files::columns::*;
    }
}

// The code names these as `psdb` does.
#[allow(clippy::wildcard_imports, reason = "psdb has all names of psdb-core")]
use psdb_core::*;
use psdb_operations::{duration, encryption, operations};
