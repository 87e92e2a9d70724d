//! The documents of the benchmark: people, about 1 KB of JSON each, the same in every run.

use std::sync::Arc;

use psdb_core::internal::codec::{EncodedDocument, ValueRef};
use psdb_core::internal::query::{
    Direction, Documents, Ids, LookAtEntry, QuerySource, SourceIndex,
};
use psdb_core::{DocumentId, IndexName, Limits, Result};

const ROLES: [&str; 8] = ["Dev", "Ops", "Sales", "Legal", "Design", "Support", "Lead", "Intern"];
const CITIES: [&str; 6] = ["Oslo", "Lima", "Accra", "Kyoto", "Turin", "Perth"];

/// Numbers that look random and are the same in every run (SplitMix64).
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, n: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let x = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (x ^ (x >> 31)) % n
    }
}

/// Returns `count` documents as JSON. The order of the random numbers decides their content.
pub fn texts(count: usize) -> Vec<String> {
    let mut numbers = Numbers(7);
    (0..count)
        .map(|n| {
            let role = ROLES[numbers.below(8) as usize];
            let city = CITIES[numbers.below(6) as usize];
            let age = 18 + numbers.below(60);
            let score = numbers.below(10_000) as f64 / 10_000.0;
            let tags: Vec<String> =
                (0..8).map(|_| format!("\"tag-{}\"", numbers.below(500))).collect();
            let tags = tags.join(", ");
            let is_active = numbers.below(2) == 1;
            let street = numbers.below(200);
            let zip = numbers.below(100_000);
            let about = "lorem ipsum dolor sit amet ".repeat(24);

            let person = format!(r#""name": "Person {n}", "role": "{role}", "age": {age}"#);
            let state = format!(r#""score": {score}, "active": {is_active}, "tags": [{tags}]"#);
            let address =
                format!(r#"{{"street": "Street {street}", "city": "{city}", "zip": "{zip:05}"}}"#);
            let rest = format!(r#""address": {address}, "about": "{about}""#);
            format!(r#"{{"_id": "person-{n:08}", {person}, {state}, {rest}}}"#)
        })
        .collect()
}

/// The encoded documents in the order of their `_id`, without an index.
pub struct Table(Vec<EncodedDocument>);

impl Table {
    pub fn new(texts: &[String]) -> Table {
        let encode = |text: &String| {
            EncodedDocument::from_json(text.as_bytes(), &Limits::DEFAULT).expect("a document")
        };
        Table(texts.iter().map(encode).collect())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn first(&self) -> &EncodedDocument {
        &self.0[0]
    }
}

impl QuerySource for Table {
    fn documents<'a>(&'a self, after: Option<&DocumentId>) -> Documents<'a> {
        assert!(after.is_none(), "the benchmark reads no pages");
        Box::new(self.0.iter().map(|document| Ok(document.clone())))
    }

    fn document(&self, id: &str) -> Result<Option<EncodedDocument>> {
        let named = |document: &EncodedDocument| match document.get("_id") {
            Some(ValueRef::Str(name)) => name.cmp(id),
            _ => std::cmp::Ordering::Less,
        };
        Ok(self.0.binary_search_by(named).ok().map(|at| self.0[at].clone()))
    }

    fn visit_entries(
        &self,
        _index: &IndexName,
        _bounds: (&[u8], &[u8]),
        _direction: Direction,
        _look: &mut LookAtEntry<'_>,
    ) -> Result<()> {
        Ok(())
    }

    fn index_ids<'a>(&'a self, _index: &IndexName, _bounds: (&[u8], &[u8])) -> Ids<'a> {
        Box::new(std::iter::empty())
    }

    fn indexes(&self) -> Arc<[SourceIndex]> {
        Arc::default()
    }

    fn count(&self) -> u64 {
        self.0.len() as u64
    }
}
