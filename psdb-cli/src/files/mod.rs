//! Reads and writes files of documents.
//!
//! ```text
//! import:  source ─► window ─► json | csv | bson ─► document ─► (sorted) ─► batches (import)
//! export:  documents ─► export_format ─► atomic_file
//! ```

pub(super) mod atomic_file;
pub(super) mod bson;
pub(super) mod columns;
pub(super) mod csv;
mod document;
mod document_reader;
pub(super) mod export_format;
mod extended_json;
pub(super) mod form;
pub(super) mod import;
mod json;
pub(super) mod lines;
mod sorted;
pub(super) mod source;
mod window;

pub(crate) use document::NewDocument;
