//! Finds the parameters whose values the compiler has to see.
//!
//! ```text
//! d["age"] > n      open: the code is the same for all numbers and texts
//! d[name]           fixed: a text makes this a field, which an index may have
//! d["age"] > n + 1  fixed: the compiler computes the sum
//! timedelta(n)      fixed: the compiler computes it
//! d["id"] in ids    fixed: the compiler builds a hash table
//! search.bm25(t, q) fixed: the compiler analyses the words
//! ```
//! Invariant: putting a constant in place of an open parameter changes nothing else in the code,
//! and causes no other error. A parameter that is fixed without need costs only time.

use super::ast::{Comparator, Kind, Node};
use super::now::NOW;
use super::slots::Slots;
use crate::query::search::MODULE;

/// The names with which a call begins that the compiler may compute.
const COMPUTED: [&str; 11] = [
    "now",
    "datetime",
    "date",
    "timedelta",
    "timezone",
    "ZoneInfo",
    "relativedelta",
    "math",
    "int",
    "str",
    "round",
];

/// Returns for each slot whether it is fixed in `body`, which is not changed.
pub(crate) fn fixed(body: &mut Node, slots: &Slots) -> Vec<bool> {
    let mut finder = Finder { slots, fixed: vec![false; slots.names().len()] };
    if matches!(body.kind, Kind::Name(_)) {
        finder.fix(body);
    }
    finder.search(body);
    if let Some(slot) = slots.of(NOW) {
        finder.fixed[slot] = true;
    }
    finder.fixed
}

struct Finder<'n> {
    slots: &'n Slots,
    fixed: Vec<bool>,
}

impl Finder<'_> {
    fn search(&mut self, node: &mut Node) {
        let is_operation = matches!(
            node.kind,
            Kind::Unary(..) | Kind::Binary(..) | Kind::Compare(..) | Kind::Call(..)
        );
        if matches!(node.kind, Kind::FString(_))
            || self.is_search(node)
            || is_operation && self.is_constant(node)
        {
            return self.fix(node);
        }

        match &mut node.kind {
            Kind::Subscript(target, index) => {
                self.fix_if_constant(target);
                self.fix_if_constant(index);
            }
            Kind::Call(function, arguments) => {
                let arguments = arguments.iter_mut().map(|argument| &mut argument.value);
                match &mut function.kind {
                    Kind::Attribute(target, name) if name == "get" => {
                        self.fix_if_constant(target);
                        arguments.for_each(|argument| self.fix(argument));
                    }
                    _ => arguments.for_each(|argument| self.fix_if_container(argument)),
                }
            }
            Kind::Compare(first, rest) => {
                let mut left = &mut **first;
                for (comparator, right) in rest {
                    self.compared(left, *comparator, right);
                    left = right;
                }
            }
            // `x[name] if name in x else ...` reads a field, which an index may have.
            Kind::Conditional(parts) => {
                if let Kind::Compare(name, rest) = &mut parts.condition.kind
                    && matches!(rest[..], [(Comparator::In, _)])
                {
                    self.fix_if_constant(name);
                }
            }
            Kind::Comprehension(parts) => {
                parts.clauses.iter_mut().for_each(|it| self.fix_if_container(&mut it.source));
            }
            _ => {}
        }
        node.visit_parts(&mut |part| self.search(part));
    }

    /// Whether `node` calls a function of the module `search`.
    fn is_search(&self, node: &Node) -> bool {
        let Kind::Call(function, _) = &node.kind else { return false };
        let Kind::Attribute(target, _) = &function.kind else { return false };
        matches!(&target.kind, Kind::Name(name) if name == MODULE) && self.slot_of(target).is_none()
    }

    fn compared(&mut self, left: &mut Node, comparator: Comparator, right: &mut Node) {
        let is_identity = matches!(comparator, Comparator::Is | Comparator::IsNot);
        let is_membership = matches!(comparator, Comparator::In | Comparator::NotIn);
        // `name in d` asks whether a field exists.
        if is_identity || is_membership && matches!(right.kind, Kind::Name(_)) {
            self.fix_if_constant(left);
        }
        if is_identity || is_membership {
            self.fix_if_constant(right);
        }
        self.fix_if_container(left);
        self.fix_if_container(right);
    }

    /// Fixes the parameters of a list, tuple or dict that has only constants.
    fn fix_if_container(&mut self, node: &mut Node) {
        if !matches!(node.kind, Kind::Name(_)) {
            self.fix_if_constant(node);
        }
    }

    fn fix_if_constant(&mut self, node: &mut Node) {
        if self.is_constant(node) {
            self.fix(node);
        }
    }

    /// Fixes all parameters in an expression.
    fn fix(&mut self, node: &mut Node) {
        if let Some(slot) = self.slot_of(node) {
            self.fixed[slot] = true;
        }
        node.visit_parts(&mut |part| self.fix(part));
    }

    /// Whether an expression may be a constant once the parameters have values.
    fn is_constant(&self, node: &mut Node) -> bool {
        match node.kind {
            Kind::Constant(_) => true,
            Kind::Name(ref name) => self.slot_of(node).is_some() || COMPUTED.contains(&&**name),
            // The compiler calls only the methods of times, and no parameter is one.
            Kind::Attribute(ref target, _) if self.slot_of(target).is_some() => false,
            Kind::Attribute(..)
            | Kind::Call(..)
            | Kind::Unary(..)
            | Kind::Binary(..)
            | Kind::Compare(..)
            | Kind::List(_)
            | Kind::Tuple(_)
            | Kind::Set(_)
            | Kind::Dict(_) => {
                let mut are_all = true;
                node.visit_parts(&mut |part| are_all = are_all && self.is_constant(part));
                are_all
            }
            _ => false,
        }
    }

    fn slot_of(&self, node: &Node) -> Option<usize> {
        let Kind::Name(name) = &node.kind else { return None };
        self.slots.of(name)
    }
}
