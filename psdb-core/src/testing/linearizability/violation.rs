//! Explains why a history is not linearizable, by as few operations as possible.
//!
//! The impossible answer is the last of them. The first step goes back to a moment at which the
//! state was certain and different from the one that the answer contradicts. All that happened
//! before is then in that state. The second step removes operations: first the answers that are not
//! needed, as if their outcomes were unknown, then the operations that have no part in it. After
//! each removal, the same answer must still be the first impossible one.

use std::collections::BTreeSet;
use std::fmt;

use super::search::{Event, Impossible, events, first_impossible};
use super::{Model, Operation};
use crate::sorted::Sort as _;

/// Why a history is not linearizable.
///
/// Its [`Display`](fmt::Display) shows the state before, each operation on a line of its own, and
/// which answer is impossible.
pub struct Violation<M: Model> {
    /// The state before the operations.
    before: M::State,
    /// The operations that contradict each other, in the order of their calls.
    operations: Vec<Operation<M::Call, M::Answer>>,
    impossible: Operation<M::Call, M::Answer>,
}

impl<M: Model> Violation<M> {
    /// The operation whose answer is impossible.
    pub fn impossible(&self) -> &Operation<M::Call, M::Answer> {
        &self.impossible
    }

    /// The state of the object before [`Violation::operations`].
    pub fn before(&self) -> &M::State {
        &self.before
    }

    /// The smallest history that was found to contradict itself, in the order of its calls. It
    /// includes the impossible one.
    pub fn operations(&self) -> &[Operation<M::Call, M::Answer>] {
        &self.operations
    }
}

/// Finds the few operations that make an answer impossible.
pub(super) fn explain<M: Model>(
    model: &M,
    operations: &[Operation<M::Call, M::Answer>],
    found: Impossible<M::State>,
) -> Violation<M> {
    let Impossible { number, since } = found;
    let impossible = &operations[number];

    // What has not ended when the state was certain, and begins before the impossible answer.
    let mut ended: BTreeSet<u32> = since.used.iter().copied().collect();
    ended.extend(events(operations)[..since.events].iter().filter_map(|event| match event {
        Event::Answered(number) => Some(*number),
        Event::Called(_) => None,
    }));
    let counts = |other: &usize| {
        let is_before = operations[*other].called_at <= impossible.answered_at;
        *other != number && is_before && !ended.contains(&(*other as u32))
    };
    let involved: Vec<usize> = (0..operations.len()).filter(counts).collect();

    // `shown` are the operations that exist, `answered` those whose answers count.
    let is_still_first = |shown: &[usize], answered: &BTreeSet<usize>| {
        let mut rest: Vec<_> = shown.iter().map(|other| operations[*other].clone()).collect();
        for (operation, other) in rest.iter_mut().zip(shown) {
            operation.answer.take_if(|_| !answered.contains(other));
        }
        rest.push(impossible.clone());
        let first = first_impossible(model, since.state.clone(), &rest);
        first.is_some_and(|first| first.number == shown.len())
    };

    let answers = needed(involved.clone(), |answers| {
        is_still_first(&involved, &answers.iter().copied().collect())
    });
    let answers: BTreeSet<usize> = answers.into_iter().collect();
    let mut shown = needed(involved, |shown| is_still_first(shown, &answers));

    shown.push(number);
    shown.sort_small_by_key(|number| operations[*number].called_at);
    Violation {
        before: since.state,
        operations: shown.into_iter().map(|number| operations[number].clone()).collect(),
        impossible: impossible.clone(),
    }
}

/// Removes elements, the last ones first and in parts that become smaller, as long as `suffices`
/// holds for the rest.
fn needed(mut all: Vec<usize>, suffices: impl Fn(&[usize]) -> bool) -> Vec<usize> {
    let mut part = all.len();
    while part > 0 {
        let mut end = all.len();
        while end > 0 {
            let begin = end.saturating_sub(part);
            let rest = [&all[..begin], &all[end..]].concat();
            if suffices(&rest) {
                all = rest;
            }
            end = begin;
        }
        part /= 2;
    }
    all
}

impl<M: Model> fmt::Display for Violation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "state before: {:?}", self.before)?;
        for operation in &self.operations {
            let Operation { client, call, called_at, answer, answered_at } = operation;
            match answer {
                Some(answer) => {
                    write!(f, "{called_at}..{answered_at} {client}: {call:?} -> {answer:?}")?;
                }
                None => write!(f, "{called_at}.. {client}: {call:?} -> outcome unknown")?,
            }
            let is_impossible =
                *called_at == self.impossible.called_at && *client == self.impossible.client;
            writeln!(f, "{}", if is_impossible { "   <- impossible" } else { "" })?;
        }
        Ok(())
    }
}

impl<M: Model> fmt::Debug for Violation<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}
