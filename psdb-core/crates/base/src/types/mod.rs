//! The types that every layer uses: ids, values, times, limits and the public error.
//!
//! This is layer 0. Nothing here does I/O, waits, or depends on how data is stored or sent.
//!
//! - `ids`: a type for each kind of id, so that a shard cannot be used as a group.
//! - `timestamp`: milliseconds since 1970 and their RFC 3339 form.
//! - `date_time`: times on a calendar, as texts have them.
//! - `value`: JSON values, with Python's equality and ordering. `value_serde`: how serde sees them.
//! - `field_path`: the path to a field in a document.
//! - `limits`: limits for documents and names, and their checks.
//! - `own_database`: the databases that PSDB keeps for itself.
//! - `error`: the one public error.
//! - `planted_bug`: bugs that prove that tests find them.
//!
//! **See also:** `codec`, for encodings.

mod counted;
pub mod date_time;
mod error;
mod feature;
mod field_path;
mod generation;
mod ids;
mod limits;
mod nesting;
mod own_database;
mod planted_bug;
mod timestamp;
mod value;
mod value_serde;

pub use error::{Code, Error, KEY_REUSED, Outcome, Result};
pub use feature::Feature;
pub use field_path::FieldPath;
pub use generation::Generation;
pub use ids::{Address, DocumentId, IndexName, ShardId};
pub use limits::Limits;
pub use limits::{read_field_path, validate_defined_path, validate_rule_name};
pub use nesting::nested;
pub use own_database::OwnDatabase;
pub use planted_bug::PlantedBug;
pub use planted_bug::is_planted;
pub use timestamp::Timestamp;
pub use value::Value;
pub use value::compare_int_float;

pub use ids::{ClientId, DatabaseId, Epoch, GroupId, LogIndex, NodeId, RequestId, Term};
pub use limits::{
    validate_database_name, validate_document_id, validate_field_path, validate_index_name,
    validate_lock_holder, validate_lock_name, validate_lock_ttl, validate_lock_wait,
    validate_node_name,
};
pub use {counted::counted, value::PyError};
