//! Proves that the checker of feeds finds each kind of violation, and accepts what a feed may do.

use psdb_core::testing::feed::Effect::{Removes, Stores};
use psdb_core::testing::feed::Kind::{Diverged, Duplicate, Missing, Torn, Unexpected, Unordered};
use psdb_core::testing::feed::{Event, Reading, Write, check, check_resumed, check_writes};
use psdb_core::testing::serializability::End::{Aborted, Committed, Unknown};

/// Reads batches such as `a12+b-3 clear`: a transaction changes `a` from 1 to 2 and inserts `b`
/// with 3, and a clear follows.
fn reading(text: &str) -> Reading<char, u32> {
    let event = |text: &str| match text.chars().collect::<Vec<_>>()[..] {
        [key, old, new] => Event::Change { key, before: old.to_digit(10), after: new.to_digit(10) },
        _ => Event::Clear,
    };
    let batches = text.split_whitespace().map(|batch| batch.split('+').map(event).collect());
    Reading { snapshot: Vec::new(), batches: batches.collect() }
}

#[test]
fn events_lead_from_the_snapshot_to_the_database() {
    let database = [('a', 3)].into();
    for (events, expected) in [
        ("a12 a23", None),
        ("a1-+b-1 clear a-3", None),
        ("a23 a12", Some(Unordered)),
        ("a23", Some(Unordered)),
        ("a-3", Some(Unordered)),
        ("clear a13", Some(Unordered)),
        ("a12 a12 a23", Some(Duplicate)),
        ("a13 b-1 b1- b-1 b1-", Some(Duplicate)),
        ("a12", Some(Diverged)),
        ("a13 b-1", Some(Diverged)),
        ("a13 clear", Some(Diverged)),
    ] {
        let reading = Reading { snapshot: vec![('a', 1)], ..reading(events) };
        assert_eq!(check(&reading, &database).err().map(|it| it.kind), expected, "{events}");
    }

    let twice = Reading { snapshot: vec![('a', 3); 2], batches: Vec::new() };
    let violation = check(&twice, &database).unwrap_err();
    assert_eq!(violation.to_string(), "duplicate: the snapshot has 'a' twice");
}

#[test]
fn a_write_arrives_whole_if_it_was_applied() {
    for (end, events, expected) in [
        (Committed, "c-1 a12+b1-", None),
        (Committed, "b1- clear a-2", None),
        (Committed, "c-1", Some(Missing)),
        (Committed, "a12", Some(Torn)),
        (Committed, "b1-", Some(Torn)),
        (Committed, "clear a-2 b-1 b1-", Some(Torn)),
        (Committed, "a12+b1- a22", Some(Duplicate)),
        (Unknown, "a12+b1-", None),
        (Unknown, "b1-", None),
        (Unknown, "a12", Some(Torn)),
        (Aborted, "b1-", None),
        (Aborted, "a12+b1-", Some(Unexpected)),
    ] {
        let write = Write { effects: vec![Stores('a', 2), Removes('b', 1)], end };
        let result = check_writes(&reading(events), &[write], |value| *value);
        assert_eq!(result.err().map(|it| it.kind), expected, "{end:?}: {events}");
    }
}

/// Each part begins with its filter: the lowest value that matches.
#[test]
fn a_resumed_reader_gets_exactly_the_rest() {
    let whole = reading("a-1 b-5 a12+b56 clear a-7 a73");
    for (text, expected) in [
        ("0: b-5 a-1 |0: |0: b56+a12 clear a-7 a73", None),
        ("5: b-5 b56 |5: clear a-7 a73", None),
        ("5: b-5 |0: a12+b56 |9: clear", None),
        ("0: a-1 |0: a12+b56 clear a-7 a73", Some(Missing)),
        ("5: b-5 b56 clear a-7", Some(Missing)),
        ("9: |0: a-1 b-5 clear a-7 a73 |9:", Some(Missing)),
        ("9:", Some(Missing)),
        ("0: a-1 b-5 |0: b-5 a12+b56 clear a-7 a73", Some(Duplicate)),
        ("9: clear |9: clear", Some(Duplicate)),
        ("0: a-1 b-5 a12 |0: b56 clear a-7 a73", Some(Torn)),
        ("5: b56 b-5 clear a-7 a73", Some(Unordered)),
        ("5: b-5 clear b56 a-7 a73", Some(Unordered)),
        ("9: clear |0: a-1 |9:", Some(Unordered)),
        ("5: a-1 b-5 b56 clear a-7 a73", Some(Unexpected)),
        ("9: clear c-9", Some(Unexpected)),
    ] {
        let parts = text.split('|').map(|part| part.split_once(':').unwrap());
        let parts: Vec<(u32, _)> =
            parts.map(|(lowest, events)| (lowest.parse().unwrap(), reading(events))).collect();
        let result = check_resumed(&whole, &parts, |lowest, value| value >= lowest);
        assert_eq!(result.err().map(|it| it.kind), expected, "{text}");
    }
}
