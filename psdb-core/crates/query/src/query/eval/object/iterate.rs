//! Iterators: what they read, and how far they are.
//!
//! **See also:** [`crate::query::eval::iterate`] for taking the next element, which may run code.

use std::rc::Rc;

use super::{Frame, Object, Range, Text, Type};
use crate::codec::ArrayRef;
use crate::query::eval::code::Comprehension;

/// An iterator.
#[derive(Debug)]
pub(in crate::query) enum Iter<'a> {
    /// The items of a list, a tuple or a copy, from a position on.
    Items(Rc<Vec<Object<'a>>>, usize, Type),
    /// The elements of a list of the document from a position on.
    Array(ArrayRef<'a>, usize),
    /// The characters of a string, from a byte on.
    Chars(Text<'a>, usize),
    /// The numbers of a range, from a position on.
    Range(Range, i128),
    /// Items from the last to the first, with the number of items that are left.
    Reversed(Rc<Vec<Object<'a>>>, usize, Type),
    /// A function, and an iterator for each of its parameters.
    Map(Object<'a>, Vec<Object<'a>>),
    /// A function or `None`, and an iterator.
    Filter(Object<'a>, Object<'a>),
    /// Iterators that are read together, and whether they must have the same length.
    Zip(Vec<Object<'a>>, bool),
    /// An iterator and the next number.
    Enumerate(Object<'a>, Object<'a>),
    Generator(Generator<'a>),
    /// Nothing is left.
    Done(Type),
}

/// A generator expression, or another comprehension, that is running.
#[derive(Debug)]
pub(in crate::query) struct Generator<'a> {
    pub(in crate::query) code: &'a Comprehension,
    pub(in crate::query) frame: Rc<Frame<'a>>,
    /// The iterators of the clauses that have begun, outermost first.
    pub(in crate::query) open: Vec<Object<'a>>,
}

impl Iter<'_> {
    /// The type, as `type()` returns it.
    pub(in crate::query) fn kind(&self) -> Type {
        match self {
            Iter::Items(_, _, kind) | Iter::Reversed(_, _, kind) | Iter::Done(kind) => *kind,
            Iter::Array(..) => Type::Other("list_iterator"),
            Iter::Chars(..) => Type::Other("str_iterator"),
            Iter::Range(..) => Type::Other("range_iterator"),
            Iter::Map(..) => Type::Map,
            Iter::Filter(..) => Type::Filter,
            Iter::Zip(..) => Type::Zip,
            Iter::Enumerate(..) => Type::Enumerate,
            Iter::Generator(_) => Type::Generator,
        }
    }
}
