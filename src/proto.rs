//! The generated code of the protocol: messages, clients and service traits.
//!
//! `v1` is the public API, for programs in any language. `internal` is only for the nodes and the
//! clients of this repository. Servers use the descriptors for gRPC reflection.
//!
//! **See also:** the `.proto` files have the comments of all messages and fields.

#![allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::pedantic,
    clippy::unwrap_used
)]

/// `psdb.v1`: databases, documents, pipelines, transactions, the cluster, locks.
pub mod v1 {
    tonic::include_proto!("psdb.v1");

    /// The descriptors of all files of this package, encoded.
    pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/psdb.v1.bin"));
}

/// `psdb.internal.v1`: transports the core's messages between nodes, and from clients to nodes.
#[doc(hidden)]
pub mod internal {
    tonic::include_proto!("psdb.internal.v1");
}
