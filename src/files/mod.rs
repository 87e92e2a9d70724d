//! Reads and writes files of documents.
//!
//! ```text
//! import:  source ─► window ─► json | csv | bson ─► document ─► (sorted) ─► batches (import)
//! export:  documents ─► export_format ─► atomic_file
//! ```
#![allow(missing_docs, reason = "only the shell uses the public parts")]

pub mod atomic_file;
pub mod bson;
pub mod columns;
pub mod csv;
mod document;
mod document_reader;
pub mod encoding;
pub mod export_format;
mod extended_json;
pub mod form;
pub mod import;
mod json;
mod non_finite;
mod sorted;
pub mod source;
mod window;

pub use document::NewDocument;
