//! The edge to release 0.1.2, whose messages have facts in places where they do not belong. No
//! other code knows these forms.
//!
//! **See also:** `types::error::released_texts` for the same in errors.

pub(crate) mod definitions;
mod problems;
pub(crate) mod requests;
