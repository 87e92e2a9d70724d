//! Compares a reader that resumed from tokens with one that was never interrupted.
//!
//! Two readers may receive independent writes in different orders. So their events are compared key
//! by key, and a clear counts as an event of every key.

use std::collections::BTreeMap;
use std::fmt::Debug;

use super::{Event, Kind, Reading, Violation, check_unique};

/// The events of each key, each with a number that says where it is from. `None` has the clears.
type ByKey<'a, K, V> = BTreeMap<Option<&'a K>, Vec<(usize, &'a Event<K, V>)>>;

/// Checks that a reader received exactly the rest of the feed from each of its tokens.
///
/// `whole` has no filter. The first of `parts` begins at the same place, each other one at the last
/// token of the previous part, and the last one has read to the end. Each part has a filter `F`,
/// and an event passes it if `matches` accepts its old or its new value. Snapshots are ignored.
///
/// Time grows with the square of the number of events of one key. Some thousand are fine.
///
/// # Errors
///
/// The first violation, of any kind but [`Kind::Diverged`].
pub fn check_resumed<K: Ord + Debug, V: PartialEq + Debug, F>(
    whole: &Reading<K, V>,
    parts: &[(F, Reading<K, V>)],
    matches: impl Fn(&F, &V) -> bool,
) -> Result<(), Violation> {
    let passes = |part: usize, event: &Event<K, V>| match event {
        Event::Change { before, after, .. } => {
            before.iter().chain(after).any(|value| matches(&parts[part].0, value))
        }
        Event::Clear => true,
    };
    let batches = parts
        .iter()
        .enumerate()
        .flat_map(|(part, (_, reading))| reading.batches.iter().map(move |batch| (part, batch)));
    check_unique(batches.clone().flat_map(|(_, batch)| batch))?;

    let expected = by_key(whole.batches.iter().enumerate());
    for (part, batch) in batches.clone() {
        let mut origins = Vec::new();
        for event in batch {
            let mut of_key = expected.get(&key_of(event)).into_iter().flatten();
            match of_key.find(|(_, other)| *other == event) {
                Some((origin, _)) if passes(part, event) => origins.push(*origin),
                _ => return Kind::Unexpected.because(format!("part {part} has {event:?}")),
            }
        }
        origins.dedup();
        let mut together = origins.iter().flat_map(|origin| &whole.batches[*origin]);
        if let Some(event) = together.find(|it| passes(part, it) && !batch.contains(it)) {
            return Kind::Torn.because(format!("part {part} has {batch:?} without {event:?}"));
        }
    }

    let received = by_key(batches);
    for (key, events) in &expected {
        let mut rest = &received.get(key).unwrap_or(&received[&None])[..];
        // The earliest part that the reader can be in.
        let mut part = 0;
        for (_, event) in events {
            if let Some((its_part, _)) = rest.first().filter(|(_, next)| next == event) {
                part = *its_part;
                rest = &rest[1..];
                continue;
            }

            // A token does not tell which events its filter has skipped. Any part up to that of the
            // next event may have skipped this one.
            let end = rest.first().map_or(parts.len(), |(next_part, _)| next_part + 1);
            part = match (part..end).find(|part| !passes(*part, event)) {
                Some(skipping) => skipping,
                None if rest.iter().any(|(_, later)| later == event) => {
                    return Kind::Unordered.because(format!("{event:?} follows {:?}", rest[0].1));
                }
                None => return Kind::Missing.because(format!("no part has {event:?}")),
            };
        }
        if let Some((part, event)) = rest.first() {
            let kind = if key.is_none() { Kind::Duplicate } else { Kind::Unordered };
            return kind.because(format!("part {part} has {event:?} after its place"));
        }
    }
    Ok(())
}

fn key_of<K, V>(event: &Event<K, V>) -> Option<&K> {
    match event {
        Event::Change { key, .. } => Some(key),
        Event::Clear => None,
    }
}

fn by_key<'a, K: Ord, V>(
    batches: impl Iterator<Item = (usize, &'a Vec<Event<K, V>>)>,
) -> ByKey<'a, K, V> {
    let mut lists = ByKey::new();
    let mut clears = Vec::new();
    for (number, batch) in batches {
        for event in batch {
            if let Some(key) = key_of(event) {
                lists.entry(Some(key)).or_insert_with(|| clears.clone()).push((number, event));
                continue;
            }
            for list in lists.values_mut().chain([&mut clears]) {
                list.push((number, event));
            }
        }
    }
    lists.insert(None, clears);
    lists
}
