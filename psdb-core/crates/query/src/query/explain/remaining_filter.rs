//! The part of a filter that is still to be checked after a plan has found its documents.
//!
//! ```text
//! lambda d: d["age"] > 30 and d["role"] == "Dev" and len(d["tags"]) > 2
//!
//!   index role where role == 'Dev'       leaves d["age"] > 30 and len(d["tags"]) > 2
//! ```
//! An index decides a condition if all its ranges are exact and no key in it was cut. The result is
//! only shown to people: a query always runs the whole filter.

use std::sync::Arc;

use crate::query::Program;
use crate::query::eval::code::Code;
use crate::query::plan::condition::{self, Condition, KnownCondition};
use crate::query::plan::field::Indexed;
use crate::query::plan::{Access, Plan};
use crate::query::syntax::ast::{Kind, Node};
use crate::query::syntax::{parser, printer};

/// The part of `filter` that the plan does not decide, as a lambda. Returns `None` if the plan
/// decides everything.
pub(crate) fn residual(filter: &Program, plan: &Plan) -> Option<String> {
    let decided = match plan {
        Plan::Scan => Vec::new(),
        Plan::Find(access) => decided_by(access),
        Plan::InOrder { ranges, .. } => decided_by(&Access::Index(ranges.clone())),
    };

    let left = undecided(filter, &decided);
    match left.iter().filter(|left| **left).count() {
        0 => None,
        some if some == left.len() => Some(filter.text().to_owned()),
        _ => Some(part_of(filter, &left).unwrap_or_else(|| filter.text().to_owned())),
    }
}

/// The texts of the conditions that are true of every document that an access finds.
fn decided_by(access: &Access) -> Vec<Arc<str>> {
    match access {
        Access::Index(ranges) if ranges.is_exact() && !ranges.cut => ranges.conditions.clone(),
        Access::Both(parts) => parts.iter().flat_map(decided_by).collect(),
        Access::Index(_) | Access::Words(_) | Access::Nothing(_) | Access::Either(_) => Vec::new(),
    }
}

/// For each operand of the filter's `and`, whether the plan leaves it undecided. A filter without
/// `and` is one operand.
fn undecided(filter: &Program, decided: &[Arc<str>]) -> Vec<bool> {
    let operands = match filter.code() {
        Code::And(operands) => &operands[..],
        single => std::slice::from_ref(single),
    };

    let mut conditions =
        filter.known_condition().map_or(&[][..], KnownCondition::conditions).iter();
    let is_left = |operand: &Code| {
        let Some(alone) = condition::of(operand, &Indexed::default()) else { return true };
        // The conditions of the filter are those of its operands, one after another.
        let own = conditions.by_ref().take(alone.conditions().len());
        let undecided = own.filter(|condition| match condition {
            Condition::Field(field) => !decided.iter().any(|text| Arc::ptr_eq(text, &field.text)),
            Condition::Words(_) | Condition::All(_) | Condition::Any(_) => true,
        });
        // `count` takes all conditions of this operand, so that the next operand begins with its
        // own.
        undecided.count() > 0 || !alone.is_complete
    };
    operands.iter().map(is_left).collect()
}

/// The filter with only those operands of its `and` that are left undecided.
fn part_of(filter: &Program, left: &[bool]) -> Option<String> {
    let (parameter, body) = parser::parse(filter.text()).ok()?;
    let Kind::And(operands) = body.kind else { return None };
    let operands = operands.into_iter().zip(left).filter(|(_, left)| **left);
    let mut operands: Vec<Node> = operands.map(|(operand, _)| operand).collect();
    let body = match operands.len() {
        1 => operands.pop()?,
        _ => Node { kind: Kind::And(operands), ..body },
    };
    Some(printer::print_lambda(&parameter, &body))
}

#[cfg(test)]
mod tests {
    //! Proves that the remaining part and the plan together are the whole filter.

    use super::residual;
    use crate::query::Program;
    use crate::query::execute::executor::tests::Memory;
    use crate::query::plan::planner::{PlanRequest, choose};

    fn left(indexes: &str, filter: &str) -> Option<String> {
        let bodies: Vec<String> = (0..200)
            .map(|n| format!("\"a\": {n}, \"b\": {}, \"t\": [{n}], \"s\": \"{n}\"", n % 10))
            .collect();
        let source = Memory::new(&bodies, Some(indexes));
        let filter = Program::compile(&format!("lambda d: {filter}")).expect("a lambda");
        let wanted = PlanRequest { filter: Some(&filter), ..PlanRequest::default() };
        let chosen = choose(&source, wanted).expect("nothing fails here");
        residual(&filter, &chosen.plan)
    }

    #[test]
    fn what_an_index_decides_is_not_left() {
        for (indexes, filter, expected) in [
            ("a", "d['a'] == 1", None),
            ("a", "10 < d['a'] <= 12 and d['a'] != 11", Some("d['a'] != 11")),
            ("a", "d['a'] == 1 and d['b'] > 2", Some("d['b'] > 2")),
            ("a", "len(d) > 1 and d['a'] == 1 and d['b'] > 2", Some("len(d) > 1 and d['b'] > 2")),
            ("a;b", "d['b'] == 1 and d['a'] < 20 and d['s']", Some("d['s']")),
            ("a,b", "d['b'] == 1 and d['a'] == 1", None),
            (
                "a",
                "d['a'] in (1, 2) and (d['a'] == 1 or d['b'] == 2)",
                Some("d['a'] == 1 or d['b'] == 2"),
            ),
            // 1 and 1.0 equal `True`, but they are not `True`.
            ("a", "d['a'] is True", Some("d['a'] is True")),
            // The array may have too many elements for the index.
            ("t", "4 in d['t'] and d['b'] == 4", Some("4 in d['t'] and d['b'] == 4")),
            ("a;b", "d['a'] == 1 or d['b'] == 2", Some("d['a'] == 1 or d['b'] == 2")),
            ("s", "d['a'] == 1", Some("d['a'] == 1")),
        ] {
            let expected = expected.map(|text| format!("lambda d: {text}"));
            assert_eq!(left(indexes, filter), expected, "{filter} with {indexes}");
        }
    }
}
