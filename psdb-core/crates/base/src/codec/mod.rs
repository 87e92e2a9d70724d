//! Encodings: values as bytes, for disks, networks and indexes.
//!
//! - `frame`: length, checksum and version around bytes that only PSDB reads.
//! - `frames`: frames one after the other in a stream.
//! - `wire`: the payload of a message, which can gain fields.
//! - `document`: documents whose fields are found without decoding the rest.
//! - `json`: a strict reader that writes this form directly, and a writer that reads it.
//! - `key`: bytes that sort as the values do. `entry`: the entries of a document in an index.
//! - `digest`: a hash that compares documents and states.
//! - `sealed`: text for clients that they cannot change unnoticed.
//!
//! Invariant: bytes from outside are checked once, when they arrive
//! ([`EncodedDocument::from_bytes`], [`frame::decode`]). After that they need no further checks,
//! and reading them cannot panic.

pub mod digest;
pub mod document;
pub mod entry;
pub mod frame;
pub mod frames;
mod json;
pub mod key;
mod sealed;
pub mod wire;

pub use document::{ArrayRef, EncodedDocument, Metadata, ObjectRef, RESERVED_FIELDS, ValueRef};
pub use document::{Place, ValueOrBytes, are_equal, to_marked_value, touch_fields};
pub use sealed::PageKey;
