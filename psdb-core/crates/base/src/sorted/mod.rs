//! Ordered collections and a sort that are cheap to compile.
//!
//! The compiler makes a copy of `BTreeMap` for each pair of types, and a copy of `sort` for each
//! closure. Each copy is thousands of instructions, and every application waits for all of them.
//! A copy of [`SortedMap`] or of [`Sort::sort_small_by`] is about a tenth of that.
//!
//! Use these for nodes, shards, databases, open requests, and whatever else has at most some
//! thousand entries. Use the standard library for collections that grow with the documents or the
//! log, for sorts on the path of a request, and in public types.

mod gather;
mod map;
mod set;
mod sort;
#[cfg(test)]
mod tests;

pub use gather::Gather;
pub use map::SortedMap;
pub use set::SortedSet;
pub use sort::Sort;
