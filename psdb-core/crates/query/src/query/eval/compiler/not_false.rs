//! Compiles the call that [`Lambda::not_false`](crate::query::Lambda::not_false) writes.
//!
//! ```text
//! _not_false_(a and (b or not c))     NotFalse(a) and (NotFalse(b) or NotFalse(not c))
//! ```
//! This is Kleene's logic, with an exception as the unknown value. So the order of the conditions
//! does not matter, and the planner sees each of them.

use crate::query::eval::code::Code;
use crate::query::syntax::ast::Unary;

/// The name of the call.
pub(crate) const NOT_FALSE: &str = "_not_false_";

/// The code that is true unless the conditions of `code` that do not raise make it false.
/// `is_negated` if `code` is the operand of a `not`.
pub(super) fn not_false(code: Code, is_negated: bool) -> Code {
    let joined = |operands: Vec<Code>, needs_all: bool| {
        let operands = operands.into_iter().map(|it| not_false(it, is_negated)).collect();
        if needs_all == is_negated { Code::Or(operands) } else { Code::And(operands) }
    };
    match code {
        Code::And(operands) => joined(operands.into(), true),
        Code::Or(operands) => joined(operands.into(), false),
        Code::Unary(Unary::Not, operand) => not_false(*operand, !is_negated),
        Code::Compare(mut left, rest) if rest.len() > 1 => {
            let pairs = rest.into_iter().map(|(comparator, right)| {
                let left = std::mem::replace(&mut left, Box::new(right.clone()));
                Code::Compare(left, Box::new([(comparator, right)]))
            });
            joined(pairs.collect(), true)
        }
        code if is_negated => Code::NotFalse(Box::new(Code::Unary(Unary::Not, Box::new(code)))),
        code => Code::NotFalse(Box::new(code)),
    }
}
