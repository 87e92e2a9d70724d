//! The cipher of PSDB, and what a client encrypts with it.

mod algorithms;

use psdb_core::env::Env;
use psdb_core::internal::env::encryption::Algorithms;

use crate::operations::Documents;

/// The algorithms of all keys and temporary files.
pub const ALGORITHMS: &dyn Algorithms = &algorithms::Standard;

/// The real environment of a client. Its temporary files are always encrypted, because their
/// documents may be encrypted where they are stored.
pub fn client_env() -> Env {
    Env::real().with_algorithms(ALGORITHMS)
}

/// Returns false only if the nodes that have these documents say that they are not encrypted.
pub async fn may_be_encrypted(documents: &Documents) -> bool {
    documents.client.may_be_encrypted().await
}
