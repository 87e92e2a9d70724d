//! Proves that records come back in the order of their keys, whatever the memory and the limit are,
//! that keys sort as values do, and that a damaged file is noticed.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::{PAGE_BYTES, Runs, Sorter, append, key};
use crate::env::{Env, SpillLimits};
use crate::query::Meter;
use crate::types::Value;

fn value() -> impl Strategy<Value = Value> {
    let near = |base: i128| (-2..3_i128).prop_map(move |more| Value::Int(base + more));
    let scalar = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        near(0),
        near(1 << 100),
        near((1 << 100) + 0xffff),
        near(-(1 << 100) - 70_000),
        prop::sample::select(vec![-0.0, 1.0, 0.5, 2_f64.powi(100)]).prop_map(Value::Float),
        "[a\\x00]{0,2}".prop_map(Value::String),
    ];
    scalar.prop_recursive(2, 6, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..3).prop_map(Value::Array),
            prop::collection::vec(("a{0,1}", inner), 0..2).prop_map(Value::Object),
        ]
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(34), ..ProptestConfig::default() })]

    #[test]
    fn keys_sort_as_values_do(values in prop::collection::vec(value(), 20)) {
        let key = |value, descending| {
            let mut bytes = Vec::new();
            key::of_value(value, &mut bytes);
            if descending {
                key::invert(&mut bytes);
            }
            bytes
        };
        for (a, b) in values.iter().flat_map(|a| values.iter().map(move |b| (a, b))) {
            prop_assert_eq!(key(a, false).cmp(&key(b, false)), a.total_cmp(b));
            prop_assert_eq!(key(a, true).cmp(&key(b, true)), b.total_cmp(a));
        }
    }

    #[test]
    fn records_come_back_sorted(
        records in prop::collection::vec((prop::collection::vec(0..2_u8, 0..20), 0..300_usize), 0..700),
        memory_bytes in prop::sample::select(vec![0, 600, 5_000, 1 << 20]),
        limit in prop::option::of(prop_oneof![0..4_u64, 0..800_u64]),
    ) {
        let env = Env::memory();
        env.set_spill_limits(SpillLimits { memory_bytes, ..SpillLimits::default() });
        let numbered = records.into_iter().zip(0_u16..);
        let mut expected: Vec<_> = numbered
            .map(|((key, size), at)| ([&key, &at.to_be_bytes()[..]].concat(), vec![at as u8; size]))
            .collect();

        let mut runs = Runs::new(&env);
        for part in expected.chunks(600) {
            let mut sorter = Sorter::new(&env, limit);
            for (key, value) in part {
                if sorter.wants(key) {
                    sorter.push(key, &[value]).unwrap();
                }
            }
            runs.join(sorter.finish().unwrap());
        }
        let (mut sorted, _) = runs.merge(limit, &Meter::default()).unwrap();
        let mut found = Vec::new();
        while !sorted.is_finished() {
            let mut page = sorted.next_page().unwrap();
            while let Some(record) = page.take() {
                found.push((record.key.to_vec(), record.value.to_vec()));
            }
        }

        expected.sort();
        expected.truncate(limit.map_or(usize::MAX, |limit| limit as usize));
        prop_assert_eq!(found, expected);
        drop(sorted);
        prop_assert_eq!(env.spilled_bytes(), 0);
    }
}

#[test]
fn a_damaged_file_is_noticed() {
    let file = Env::memory().temporary_file().unwrap();
    let offset = file.append(b"first").and_then(|_| file.append(b"second")).unwrap();
    assert_eq!(file.read(offset, 6, crc32fast::hash(b"second")).unwrap(), b"second");
    let error = file.read(offset, 6, crc32fast::hash(b"secund")).unwrap_err();
    assert!(error.to_string().contains("a temporary file is damaged"), "{error}");
}

#[test]
fn pages_of_any_records_have_buffers_of_one_size() {
    let capacity = |record_bytes: usize, page_bytes: usize| {
        let mut page = Vec::new();
        while page.len() < page_bytes {
            append(&mut page, b"key", &[&vec![0; record_bytes]]);
        }
        page.capacity()
    };
    assert_eq!(capacity(7, PAGE_BYTES), capacity(50_000, PAGE_BYTES));
    assert_eq!(capacity(7, PAGE_BYTES), capacity(300, PAGE_BYTES / 4));
    assert!(capacity(7, 1_000) < 2_100);
}
