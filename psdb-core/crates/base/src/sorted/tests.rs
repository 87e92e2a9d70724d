//! Proves that the collections and the sort behave as those of the standard library.

use std::collections::{BTreeMap, BTreeSet};

use bincode::serde::{decode_from_slice, encode_to_vec};
use rand::rngs::SmallRng;
use rand::{Rng as _, SeedableRng as _};

use super::{Sort as _, SortedMap, SortedSet};

#[test]
fn a_map_and_a_set_follow_the_standard_library() {
    let mut random = SmallRng::seed_from_u64(1);
    let (mut map, mut expected_map) = (SortedMap::new(), BTreeMap::new());
    let (mut set, mut expected_set) = (SortedSet::new(), BTreeSet::new());
    for step in 0..5_000 {
        let key = random.gen_range(0..40_u64);
        match random.gen_range(0..20_u64) {
            0..=5 => {
                assert_eq!(map.insert(key, step), expected_map.insert(key, step));
                assert_eq!(set.insert(key), expected_set.insert(key));
            }
            6..=10 => {
                *map.entry(key).or_default() += 1;
                *expected_map.entry(key).or_default() += 1;
            }
            11..=18 => {
                assert_eq!(map.remove_entry(&key), expected_map.remove_entry(&key));
                assert_eq!(set.remove(&key), expected_set.remove(&key));
            }
            _ => {
                map.retain(|other, _| other % 7 != key % 7);
                expected_map.retain(|other, _| other % 7 != key % 7);
            }
        }

        let other = random.gen_range(0..40_u64);
        assert_eq!(map.get(&other), expected_map.get(&other));
        assert!(map.iter().eq(&expected_map));
        assert_eq!(set.contains(&other), expected_set.contains(&other));
        assert!(set.iter().eq(&expected_set));
    }
}

#[test]
fn a_set_is_stored_as_a_btree_set_is() {
    let items = ["b", "a", "c", "a"].map(String::from);
    let set: SortedSet<String> = items.clone().into_iter().collect();
    let config = bincode::config::standard();
    let stored = encode_to_vec(BTreeSet::from(items), config).expect("it encodes");
    assert_eq!(encode_to_vec(&set, config).expect("it encodes"), stored);
    assert_eq!(decode_from_slice(&stored, config).expect("it decodes"), (set, stored.len()));
}

#[test]
fn the_sort_is_that_of_the_standard_library_also_for_equal_keys() {
    let mut random = SmallRng::seed_from_u64(2);
    for length in 0..200 {
        let mut items: Vec<(u64, u64)> =
            (0..length).map(|n| (random.gen_range(0..20_u64), n)).collect();
        let mut expected = items.clone();
        items.sort_small_by_key(|(key, _)| *key);
        expected.sort_by_key(|(key, _)| *key);
        assert_eq!(items, expected);
    }
}
