//! Writes of documents.

pub(super) mod claim;
pub(super) mod many;
pub(super) mod one;
pub(super) mod patch;
pub(super) mod single;
