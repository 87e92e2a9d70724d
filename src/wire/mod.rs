//! Converts between the core's types and protobuf.
//!
//! - `status`: errors as gRPC statuses with details, and back.
//! - `failed_documents`: the status of a call that has not stored all of its documents.
//! - `database`, `document`, `cluster`, `lock`: answers of the public services.
//! - `methods`: the operation of each method.
//! - `audit_value`: fields of requests in the audit log.
//! - `node_entry`: nodes in handshakes.

pub mod audit_value;
pub mod cluster;
pub mod database;
pub mod document;
pub mod failed_documents;
pub mod lock;
pub mod methods;
pub mod node_entry;
pub mod status;
