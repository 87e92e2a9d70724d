//! Lambdas as values, and the variables that they use.
//!
//! As in Python, a lambda uses the value that a variable has when the lambda runs, not the value
//! that it had when the lambda was made. So the variables of each run of a lambda or a
//! comprehension are in a frame, and an inner frame points to the outer one.
//!
//! Invariant: the evaluation knows every frame that may be part of a reference cycle (for example,
//! a frame that stores a lambda that points to it). It empties these frames at the end.

use std::cell::RefCell;
use std::rc::Rc;

use super::Object;
use crate::query::eval::code::Lambda;

/// The variables of one run of a lambda or a comprehension.
#[derive(Debug)]
pub(in crate::query) struct Frame<'a> {
    pub(in crate::query) outer: Option<Rc<Frame<'a>>>,
    pub(in crate::query) slots: RefCell<Vec<Option<Object<'a>>>>,
}

/// A lambda with the frame it was made in and its defaults.
#[derive(Debug)]
pub(in crate::query) struct Function<'a> {
    pub(in crate::query) lambda: &'a Lambda,
    pub(in crate::query) outer: Option<Rc<Frame<'a>>>,
    pub(in crate::query) defaults: Vec<Object<'a>>,
}

impl<'a> Frame<'a> {
    pub(in crate::query) fn new(outer: Option<Rc<Frame<'a>>>, slots: usize) -> Rc<Frame<'a>> {
        Rc::new(Frame { outer, slots: RefCell::new(vec![None; slots]) })
    }

    pub(in crate::query) fn set(&self, slot: usize, value: Object<'a>) {
        let before = self.slots.borrow_mut()[slot].replace(value);
        drop(before);
    }

    /// The value of the variable `slot` in the frame that is `depth` levels further out.
    pub(in crate::query) fn get(&self, depth: usize, slot: usize) -> Option<Object<'a>> {
        let mut frame = self;
        for _ in 0..depth {
            frame = frame.outer.as_deref()?;
        }
        frame.slots.borrow()[slot].clone()
    }
}
