//! Collects into a `BTreeMap` or a `BTreeSet` without the sort that `collect` compiles for each
//! iterator.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

/// `collect` by inserting one item after the other.
pub trait Gather: Iterator + Sized {
    fn gather<C: Default + Extend<Self::Item>>(self) -> C {
        let mut gathered = C::default();
        gathered.extend(self);
        gathered
    }
}

impl<I: Iterator> Gather for I {}
