//! What the programs and the tests of PSDB need beyond the API. It may change in any release.

pub use psdb_core::internal::*;
#[cfg(feature = "files")]
pub use psdb_files::for_programs as files;
pub use psdb_operations::duration;
pub use psdb_operations::encryption::client_env;

pub mod client {
    pub use crate::client::url::parse_url;
    pub use psdb_core::internal::client::*;
}

pub mod relative_to {
    pub use crate::relative_to::*;
}

pub mod tls {
    pub use crate::tls::*;
}

pub mod transport {
    pub use crate::transport::*;
}

pub mod wire {
    pub use crate::wire::*;
}
