//! Proves that each anomaly is found and named, and that runs which took effect at one moment each
//! have none.

use proptest::prelude::*;

use super::super::Step::{self, Append, Read, ReadList, Write};
use super::*;

/// A filter finds the keys whose last value has this remainder of 2.
type R = Run<&'static str, u32, u32>;

const EVEN: u32 = 0;
const ODD: u32 = 1;

fn during(began: u64, ended: u64, steps: &[Step<&'static str, u32>]) -> R {
    let transaction = Transaction { steps: steps.to_vec(), end: End::Committed };
    Run { transaction, searches: Vec::new(), began, ended }
}

/// A run that overlaps with all others.
fn run(steps: &[Step<&'static str, u32>]) -> R {
    during(0, 100, steps)
}

impl R {
    fn ending(mut self, end: End) -> R {
        self.transaction.end = end;
        self
    }

    fn finding(mut self, filter: u32, found: &[&'static str]) -> R {
        self.searches.push(Search { filter, found: found.to_vec() });
        self
    }
}

fn judged(runs: &[R]) -> Result<(), Anomaly> {
    check(runs, |remainder, _, values| values.last().is_some_and(|last| last % 2 == *remainder))
}

fn kind_of(runs: &[R]) -> Option<Kind> {
    judged(runs).err().map(|anomaly| anomaly.kind)
}

fn list(key: &'static str, values: &[u32]) -> Step<&'static str, u32> {
    ReadList(key, values.to_vec())
}

#[test]
fn anomalies_by_keys_are_named() {
    let both = |value| run(&[Append("x", value), Append("y", value)]);
    let histories = [
        (Kind::AppliedTwice, vec![both(1), run(&[list("x", &[1, 1])])]),
        (Kind::Impossible, vec![run(&[list("x", &[1])])]),
        (Kind::G0, vec![both(1), both(2), run(&[list("x", &[1, 2])]), run(&[list("y", &[2, 1])])]),
        (Kind::G1a, vec![both(1).ending(End::Aborted), run(&[list("x", &[1])])]),
        (Kind::G1b, vec![run(&[Write("x", 1), Write("x", 2)]), run(&[Read("x", Some(1))])]),
        (
            Kind::G1c,
            vec![run(&[Append("x", 1), list("y", &[1])]), run(&[Append("y", 1), list("x", &[1])])],
        ),
        (
            Kind::LostUpdate,
            vec![run(&[Read("x", None), Write("x", 1)]), run(&[Read("x", None), Write("x", 2)])],
        ),
        (Kind::ReadSkew, vec![both(1), run(&[list("x", &[]), list("y", &[1])])]),
        (
            Kind::WriteSkew,
            vec![run(&[Read("x", None), Write("y", 1)]), run(&[Read("y", None), Write("x", 1)])],
        ),
        (
            Kind::LongFork,
            vec![
                run(&[Write("x", 1)]),
                run(&[Write("y", 1)]),
                run(&[Read("x", Some(1)), Read("y", None)]),
                run(&[Read("x", None), Read("y", Some(1))]),
            ],
        ),
    ];
    for (kind, history) in histories {
        assert_eq!(kind_of(&history), Some(kind), "{history:?}");
    }
}

#[test]
fn a_read_sees_what_ended_before_it_began() {
    let write = during(1, 2, &[Write("x", 1)]);
    let read = |began| during(began, 9, &[Read("x", None)]);
    assert_eq!(kind_of(&[write.clone(), read(2)]), None);
    assert_eq!(kind_of(&[write.clone(), during(3, 4, &[]), read(5)]), Some(Kind::StaleRead));
    assert_eq!(
        judged(&[write, read(3)]).expect_err("it is stale").to_string(),
        "stale read: transaction 1 read before the write of transaction 0 (\"x\"); \
         transaction 0 ended before the start of transaction 1 (at 2 and 3)"
    );
}

#[test]
fn a_later_write_is_not_seen_without_an_earlier_one() {
    let reader = run(&[Read("x", None), Read("y", Some(1))]);
    let earlier = during(1, 3, &[Write("x", 1)]);
    let later = |began| during(began, 5, &[Write("y", 1)]);
    assert_eq!(kind_of(&[earlier.clone(), later(2), reader.clone()]), None);
    assert_eq!(kind_of(&[earlier, later(4), reader]), Some(Kind::Reordered));
}

#[test]
fn an_unknown_outcome_may_take_effect_late_but_not_in_part() {
    let unknown = during(1, 2, &[Append("x", 1), Append("y", 1)]).ending(End::Unknown);
    let unseen = |at| during(at, at, &[list("y", &[])]);
    let seen = during(5, 6, &[list("x", &[1])]);
    assert_eq!(kind_of(&[unknown.clone(), unseen(7)]), None);
    assert_eq!(kind_of(&[unknown.clone(), unseen(3), seen.clone()]), None);
    assert_eq!(kind_of(&[unknown, seen, unseen(7)]), Some(Kind::Reordered));
}

#[test]
fn runs_that_did_not_commit_have_read_one_state() {
    for end in [End::Aborted, End::Unknown] {
        let both = run(&[Append("x", 1), Append("y", 1)]);
        let half = run(&[list("x", &[]), list("y", &[1])]).ending(end);
        assert_eq!(kind_of(&[both.clone(), half]), Some(Kind::ReadSkew));

        // Its own writes are visible to it alone.
        let own = run(&[Append("x", 2), list("x", &[2])]).ending(end);
        assert_eq!(kind_of(&[both, own, run(&[list("x", &[1])])]), None);
    }
}

#[test]
fn write_skew_by_filters_is_found() {
    let inserts = |key, value| run(&[Write(key, value)]).finding(ODD, &[]);
    assert_eq!(kind_of(&[inserts("x", 1), inserts("y", 2)]), None);
    assert_eq!(kind_of(&[inserts("x", 1), inserts("y", 3).ending(End::Aborted)]), None);
    assert_eq!(kind_of(&[inserts("x", 1), inserts("y", 3)]), Some(Kind::Phantom));
}

/// A key matches for some time, as a document does that is inserted and deleted again.
#[test]
fn a_filter_finds_what_matches_at_its_moment() {
    let enters = during(2, 3, &[Write("x", 1), Write("y", 2)]);
    let leaves = during(6, 7, &[Read("x", Some(1)), Write("x", 2), Write("z", 2)]);
    let with = |reader: R| kind_of(&[enters.clone(), leaves.clone(), reader.finding(ODD, &[])]);

    assert_eq!(with(run(&[Read("y", None)])), None);
    assert_eq!(with(run(&[Read("y", Some(2))])), None);
    assert_eq!(with(during(4, 6, &[])), None);
    assert_eq!(with(during(4, 5, &[])), Some(Kind::Phantom));
    assert_eq!(with(run(&[Read("y", Some(2)), Read("z", None)])), Some(Kind::Phantom));

    let maybe = leaves.ending(End::Unknown);
    let late = during(8, 9, &[]).finding(ODD, &[]);
    assert_eq!(kind_of(&[enters.clone(), maybe, late.clone()]), None);
    assert_eq!(kind_of(&[enters, late]), Some(Kind::Phantom));
}

/// That `x` was not found puts the reader after the second transaction, and so it must find `y`.
#[test]
fn what_follows_from_one_miss_is_used_for_the_next() {
    let first = run(&[Write("x", 1), Write("a", 2)]);
    let second = run(&[Read("x", Some(1)), Write("x", 2), Write("y", 1)]);
    let third = run(&[Read("y", Some(1)), Write("y", 2), Write("b", 2)]);
    let reader = run(&[Read("a", Some(2)), Read("b", None)]).finding(ODD, &[]);
    assert_eq!(kind_of(&[first, second, third, reader]), Some(Kind::Phantom));
}

/// The steps of a run, whether it is applied, whether that is known, and how long it lasts before
/// and after its moment.
type Plan = (Vec<(usize, u8)>, bool, bool, u64, u64);

/// Runs transactions one after the other, on lists or on registers.
fn run_in_turn(plans: &[Plan], as_lists: bool) -> Vec<R> {
    const KEYS: [&str; 3] = ["x", "y", "z"];
    let mut stored: [Vec<u32>; 3] = Default::default();
    let mut next = 0;
    let mut runs = Vec::new();
    for ((steps, is_applied, is_known, before, after), moment) in plans.iter().zip(10..) {
        let mut lists = stored.clone();
        let mut run = during(moment - before, moment + after, &[]);
        for &(index, choice) in steps {
            let key = KEYS[index];
            let step = match choice {
                0 if as_lists => list(key, &lists[index]),
                0 => Read(key, lists[index].last().copied()),
                1 => {
                    let is_even = |key: &usize| lists[*key].last().is_some_and(|n| n % 2 == EVEN);
                    let found: Vec<_> = (0..3).filter(is_even).map(|key| KEYS[key]).collect();
                    run = run.finding(EVEN, &found);
                    continue;
                }
                _ => {
                    next += 1;
                    lists[index].push(next);
                    if as_lists { Append(key, next) } else { Write(key, next) }
                }
            };
            run.transaction.steps.push(step);
        }

        if *is_applied {
            stored = lists;
        }
        runs.push(run.ending(match (is_known, is_applied) {
            (true, true) => End::Committed,
            (true, false) => End::Aborted,
            (false, _) => End::Unknown,
        }));
    }
    runs
}

proptest! {
    #[test]
    fn runs_in_turn_are_strictly_serializable(
        plans in prop::collection::vec(
            (
                prop::collection::vec((0..3_usize, 0..3_u8), 0..5),
                prop::bool::weighted(0.8),
                prop::bool::weighted(0.8),
                0..4_u64,
                0..4_u64,
            ),
            0..80,
        ),
        as_lists in any::<bool>(),
    ) {
        let mut history = run_in_turn(&plans, as_lists);
        history.reverse();
        prop_assert_eq!(judged(&history), Ok(()));
    }
}
