//! Constants among which a value is looked up: `d["n"] in (1, 2, 3)`, `{"a": 1, "b": 2}[d["x"]]`.
//!
//! A few constants are compared with the value one after another. More of them get a hash table
//! when the lambda is compiled, so that a lookup takes as long among ten thousand as among ten.
//!
//! ```text
//! entries   hash of a constant, position | ... in the order of the hashes
//! starts    the first entry whose hash begins with 0, with 1, ...
//! ```
//! Invariants:
//! 1. A lookup finds the same constant with a table and without.
//! 2. A table has each value once. If equal constants are written, it has the position of the last
//!    one: a dict keeps the last value.
//! 3. No constant in a table is NaN, nor contains it. Whether NaN equals itself is not defined
//!    ([`elements_equal`]), so such constants are compared one after another.

use super::code::Code;
use super::exception::Eval;
use super::logic::Mode;
use super::meter::Meter;
use super::object::compare::elements_equal;
use super::object::{Object, hash::hash};
use super::{Context, evaluate};
use crate::codec::{ObjectRef, ValueRef};

/// The most constants that are compared one after another.
const MAX_SCANNED: usize = 8;

/// Constants: scalars, and tuples of them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Constants {
    values: Box<[Code]>,
    table: Option<Table>,
}

/// The positions of constants by their hashes.
#[derive(Clone, Debug, PartialEq)]
struct Table {
    /// The hash and the position of each different constant, in ascending order.
    entries: Box<[(u64, u32)]>,
    /// For each value of a hash's first bits, where its entries begin. The last element is the
    /// number of entries.
    starts: Box<[u32]>,
    /// How many bits of a hash are not among its first bits.
    shift: u32,
    /// The length of the longest string in the constants, in bytes.
    longest_text: usize,
}

impl Constants {
    pub(crate) fn new(values: Box<[Code]>) -> Constants {
        let is_large = values.len() > MAX_SCANNED;
        // An error here means that there is a NaN, or that the constants take too much memory.
        let table = if is_large { Table::new(&values).ok() } else { None };
        Constants { values, table }
    }

    /// The keys of a dict, always with a table. `None` if they cannot have one.
    pub(crate) fn keys(values: Box<[Code]>) -> Option<Constants> {
        let table = Table::new(&values).ok()?;
        Some(Constants { values, table: Some(table) })
    }

    /// The constants in the order in which they are written.
    pub(crate) fn values(&self) -> &[Code] {
        &self.values
    }
}

impl Table {
    fn new(values: &[Code]) -> Eval<Table> {
        let meter = Meter::default();
        let document = ObjectRef { body: &[0; 4] };
        let (document, how) = (ValueRef::Object(document), (&meter, Mode::Python));
        let objects = values.iter().map(|code| evaluate((code, &[]), document, how, Ok));
        let objects = objects.collect::<Eval<Vec<Object<'_>>>>()?;

        let mut hashes = Vec::with_capacity(objects.len());
        for (at, object) in (0..).zip(&objects) {
            hashes.push((hash(object, &meter)?, at));
        }
        hashes.sort_unstable();

        // Of equal constants, keep the last one.
        let mut entries: Vec<(u64, u32)> = Vec::with_capacity(hashes.len());
        for (hash, at) in hashes {
            let same_hash =
                entries.iter().rposition(|(other, _)| *other < hash).map_or(0, |lower| lower + 1);
            let mut equal = None;
            for place in same_hash..entries.len() {
                let other = &objects[entries[place].1 as usize];
                if elements_equal(other, &objects[at as usize], &meter)? {
                    equal = Some(place);
                }
            }
            match equal {
                Some(place) => entries[place].1 = at,
                None => entries.push((hash, at)),
            }
        }

        let first_bits = entries.len().bit_width().max(1);
        let shift = u64::BITS - first_bits;
        let mut next = 0;
        let start = |first: u64| {
            next += entries[next..].iter().take_while(|(hash, _)| hash >> shift < first).count();
            next as u32
        };
        let starts = (0..=1 << first_bits).map(start).collect();

        let longest_text = values.iter().map(longest_text).max().unwrap_or(0);
        Ok(Table { entries: entries.into(), starts, shift, longest_text })
    }

    /// Whether a constant may equal `value`. If so, `value` has a hash.
    fn may_have(&self, value: &Object<'_>) -> bool {
        match value {
            Object::None | Object::Bool(_) | Object::Int(_) | Object::Big(_) => true,
            Object::Float(value) => !value.is_nan(),
            // So the hash of a long text is not computed.
            Object::Str(text) => text.len() <= self.longest_text,
            Object::Tuple(items) => items.iter().all(|item| self.may_have(item)),
            _ => false,
        }
    }

    /// The positions of the constants with this hash.
    fn positions(&self, hash: u64) -> impl Iterator<Item = usize> {
        let first_bits = (hash >> self.shift) as usize;
        let start = self.starts[first_bits] as usize;
        let end = self.starts[first_bits + 1] as usize;
        let entries = self.entries[start..end].iter();
        entries.filter(move |(other, _)| *other == hash).map(|(_, at)| *at as usize)
    }
}

/// The length of the longest string in a constant.
fn longest_text(constant: &Code) -> usize {
    match constant {
        Code::Str(text) => text.len(),
        Code::Tuple(items) => items.iter().map(|item| longest_text(&item.code)).max().unwrap_or(0),
        _ => 0,
    }
}

impl<'a> Context<'a> {
    /// The position of a constant that equals `value`. Among the keys of a dict, it is the last
    /// one.
    ///
    /// # Errors
    ///
    /// If `hashed`, a `TypeError` for a value without a hash.
    pub(super) fn position_among(
        &mut self,
        value: &Object<'a>,
        constants: &'a Constants,
        hashed: bool,
    ) -> Eval<Option<usize>> {
        let Some(table) = &constants.table else {
            return self.scan_constants(value, constants, hashed);
        };

        if !table.may_have(value) {
            if hashed {
                hash(value, self.meter)?;
            }
            return Ok(None);
        }

        for at in table.positions(hash(value, self.meter)?) {
            self.meter.step()?;
            if self.equals_constant(value, &constants.values[at])? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Compares `value` with one constant after another.
    fn scan_constants(
        &mut self,
        value: &Object<'a>,
        constants: &'a Constants,
        hashed: bool,
    ) -> Eval<Option<usize>> {
        if hashed {
            hash(value, self.meter)?;
        }
        for (at, constant) in constants.values.iter().enumerate() {
            self.meter.step()?;
            if self.equals_constant(value, constant)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    fn equals_constant(&mut self, value: &Object<'a>, constant: &'a Code) -> Eval<bool> {
        if let Code::Str(text) = constant {
            return Ok(matches!(value, Object::Str(value) if **value == **text));
        }
        let constant = self.eval(constant, &None)?;
        elements_equal(value, &constant, self.meter)
    }
}

#[cfg(test)]
mod tests {
    //! Proves that a lookup among constants returns what Python's containers return. These are made
    //! for each document if one of their elements is spread with `*`.

    use proptest::prelude::*;

    use crate::codec::EncodedDocument;
    use crate::query::{EvalError, Meter, Program};
    use crate::types::{Limits, Value};

    const CONSTANTS: [&str; 26] = [
        "None",
        "True",
        "False",
        "0",
        "1",
        "-1",
        "2",
        "3",
        "4",
        "1.0",
        "-0.0",
        "0.5",
        "2**53",
        "2**53 + 1",
        "2.0**53",
        "2**127",
        "2**200",
        "2.0**200",
        "1e400",
        "''",
        "'a'",
        "'b'",
        "'aa'",
        "(1, 'a')",
        "(True, 'a')",
        "(1, (2, None))",
    ];

    const VALUES: [&str; 12] = [
        "d['list']",
        "d['dict']",
        "{1}",
        "float('nan')",
        "(1.0, d['a'])",
        "(1, (2.0, None))",
        "'a' * 30",
        "(1, [])",
        "range(3)",
        "d['none']",
        "2 ** d['big']",
        "d['a']",
    ];

    fn run(body: &str) -> (Result<Value, EvalError>, u64) {
        let json = br#"{"a": "a", "none": null, "list": [1], "dict": {"a": 1}, "big": 200}"#;
        let document = EncodedDocument::from_json(json, &Limits::DEFAULT).expect("a document");
        let program = Program::compile(&format!("lambda d: {body}")).expect("a lambda");
        let meter = Meter::default();
        (program.evaluate_within(&document, &meter), meter.spent())
    }

    proptest! {
        #[test]
        fn lookups_return_what_containers_return(
            constants in prop::collection::vec(prop::sample::select(CONSTANTS.to_vec()), 1..40),
            nan_at in prop::option::weighted(0.1, 0..40_usize),
            value in prop_oneof![
                prop::sample::select(VALUES.to_vec()),
                prop::sample::select(CONSTANTS.to_vec()),
            ],
        ) {
            let mut sequence = constants.clone();
            if let Some(at) = nan_at {
                sequence.insert(at.min(constants.len()), "(1e400 - 1e400)");
            }
            let sequence = sequence.join(", ");
            let elements = constants.join(", ");
            let entry = |(at, key): (usize, &&str)| format!("{key}: [{at}]");
            let entries: Vec<String> = constants.iter().enumerate().map(entry).collect();
            let entries = entries.join(", ");

            for (lookup, container) in [
                (format!("{value} in [{sequence}]"), format!("{value} in [*[], {sequence}]")),
                (format!("{value} not in ({sequence},)"), format!("{value} not in (*[], {sequence})")),
                (format!("{value} in {{{elements}}}"), format!("{value} in {{*[], {elements}}}")),
                (format!("{value} in {{{entries}}}"), format!("{value} in {{**{{}}, {entries}}}")),
                (format!("{{{entries}}}[{value}]"), format!("{{**{{}}, {entries}}}[{value}]")),
                (
                    format!("{{{entries}}}.get({value}, 'none')"),
                    format!("{{**{{}}, {entries}}}.get({value}, 'none')"),
                ),
            ] {
                let (found, steps) = run(&lookup);
                let (expected, most) = run(&container);
                prop_assert_eq!(found, expected, "{}", &lookup);
                prop_assert!(steps <= most, "{} takes {} steps of {}", &lookup, steps, most);
            }
        }
    }

    #[test]
    fn a_lookup_takes_as_long_among_many_constants_as_among_some() {
        let steps = |count: usize, value: usize| {
            let constants: Vec<String> = (0..count).map(|n| n.to_string()).collect();
            let (found, steps) = run(&format!("{value} * d['big'] in ({})", constants.join(",")));
            assert_eq!(found, Ok(Value::Bool(value * 200 < count)));
            steps
        };
        for value in [1, 1_000] {
            assert_eq!(steps(10_000, value), steps(300, value));
        }
    }
}
