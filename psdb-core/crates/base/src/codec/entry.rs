//! The entries of a document in an index.
//!
//! ```text
//! entry    | key of the first field's value | ... of the last field's | _id |
//! element  | 06 | key of an element of the array in the first field | other fields' | _id |
//! many     | 06 ff | other fields' | _id |    in place of more than 1,000 elements
//! ```
//!
//! Every document has exactly one plain entry. So the plain entries have all documents in the order
//! of their values, and by `_id` where the values are equal.
//!
//! If the value of the first field is an array, the document also has one entry for each different
//! element. These entries sort after all plain ones. They find the documents whose array contains a
//! value. An array with more than [`ELEMENTS`] different elements has one entry for all of them,
//! and every such search includes it.
//!
//! The index stores the length of the id next to each entry, so that the id is found without
//! decoding the values.
//!
//! A path is *blocked* if it leads through a value that is neither an object nor null. Its field
//! counts as missing, unless the index has [a value for that](IndexedFields::with_blocked_as). The
//! keys of one entry share [`CUT_BYTES`] equally; `key` describes how a longer key is cut.
//!
//! Invariants:
//! 1. An entry ends with its document's id, so no two entries of an index are equal.
//! 2. The entries depend only on the document and on the fields of the index.
//!
//! **See also:** `shard::index` for the trees with these entries, `query::plan::ranges` for the
//! ranges that a query reads.

use std::fmt;
use std::panic::RefUnwindSafe;
use std::sync::Arc;

use bytes::Bytes;

use super::document::{ArrayRef, EncodedDocument, ObjectRef, Place, ValueRef, touch_fields};
use super::key::{self, CUT_BYTES, MISSING};
use crate::types::{DocumentId, FieldPath, Value};

/// The first byte of every entry for an element of an array.
pub const ELEMENT: u8 = 6;
/// The byte after [`ELEMENT`] in the one entry of an array with too many elements.
pub const MANY: u8 = 0xff;
/// The largest number of different elements for which each has an entry of its own.
pub const ELEMENTS: usize = 1_000;

/// The value that an index stores for an entry: the length of the document's id.
pub fn id_length(id: &[u8]) -> [u8; 2] {
    u16::try_from(id.len()).unwrap_or(u16::MAX).to_le_bytes()
}

/// The id at the end of an entry. `length` is the value that is stored for the entry. `None` if the
/// length is damaged.
#[inline]
pub fn id_in<'e>(entry: &'e [u8], length: &[u8]) -> Option<&'e str> {
    let length = usize::from(u16::from_le_bytes(length.try_into().ok()?));
    std::str::from_utf8(&entry[entry.len().checked_sub(length)?..]).ok()
}

/// The fields of one index. It computes the entries of a document.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IndexedFields {
    paths: Vec<FieldPath>,
    /// The number of bytes after which the key of each value is cut.
    cut: usize,
    /// Where the first field of each path was found in the last document.
    places: Box<[Place]>,
    /// For each path, its lambda if it is one.
    lambdas: Box<[Option<Compute>]>,
    /// An object whose only field has the value of a blocked path.
    blocked: Option<Bytes>,
}

/// Computes an indexed value of a document. It returns an object whose only field has the value,
/// or `None` if the value is missing.
#[derive(Clone)]
pub struct Compute(pub Arc<Function>);

type Function = dyn Fn(ObjectRef<'_>) -> Option<EncodedDocument> + Send + Sync + RefUnwindSafe;

/// The paths have the texts of the lambdas, so comparing them is enough.
impl PartialEq for Compute {
    fn eq(&self, _: &Compute) -> bool {
        true
    }
}

impl Eq for Compute {}

impl fmt::Debug for Compute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Compute")
    }
}

impl IndexedFields {
    /// The fields of an index, each as a path such as `addr.city`.
    pub fn new<'a>(fields: impl IntoIterator<Item = &'a str>) -> IndexedFields {
        let paths: Vec<_> = fields.into_iter().map(FieldPath::new).collect();
        let cut = CUT_BYTES / paths.len().max(1);
        let places = paths.iter().map(|_| Place::default()).collect();
        IndexedFields { lambdas: vec![None; paths.len()].into(), places, cut, paths, blocked: None }
    }

    /// Compiles the paths that are lambdas. Without this their values are missing.
    pub fn with_lambdas(mut self, compile: impl Fn(&str) -> Compute) -> IndexedFields {
        self.lambdas = self.paths.iter().map(|path| path.lambda().map(&compile)).collect();
        self
    }

    /// Indexes a blocked path with the value of the only field of `holder`.
    pub fn with_blocked_as(self, holder: EncodedDocument) -> IndexedFields {
        IndexedFields { blocked: Some(holder.into_bytes()), ..self }
    }

    /// One field, whose indexed value is what `compute` makes of a document.
    pub fn computed(field: &str, compute: Compute) -> IndexedFields {
        IndexedFields { lambdas: [Some(compute)].into(), ..IndexedFields::new([field]) }
    }

    /// The field that has the ids. Their keys are never cut.
    pub fn of_ids(field: &str) -> IndexedFields {
        IndexedFields { cut: usize::MAX / 2, ..IndexedFields::new([field]) }
    }

    /// The fields, in the order in which entries hold their values.
    pub fn paths(&self) -> &[FieldPath] {
        &self.paths
    }

    /// The number of bytes after which the key of each value is cut.
    pub fn cut(&self) -> usize {
        self.cut
    }

    /// The entries of `document`, in ascending order.
    ///
    /// Costs time and memory in proportion to the document.
    pub fn entries(&self, id: &DocumentId, document: &EncodedDocument) -> Vec<Bytes> {
        let entries = self.entries_and_cuts(id.as_str(), document.root()).into_iter();
        entries.map(|(entry, _)| entry).collect()
    }

    /// The entries of a document in ascending order. The flag is true if one of the entry's keys
    /// was cut.
    pub fn entries_and_cuts(&self, id: &str, document: ObjectRef<'_>) -> Vec<(Bytes, bool)> {
        let mut entries = Vec::new();
        self.visit_entries(id, document, &mut Vec::with_capacity(64), |entry, is_cut| {
            entries.push((Bytes::copy_from_slice(entry), is_cut));
        });
        entries
    }

    /// Whether two versions of a document certainly have the same entries, without computing them.
    pub fn are_unchanged(&self, old: ObjectRef<'_>, new: ObjectRef<'_>) -> bool {
        let is_unchanged =
            |(path, place)| match [old, new].map(|document| value_near(document, path, place)) {
                [Some(ValueRef::Float(a)), Some(ValueRef::Float(b))] => a.to_bits() == b.to_bits(),
                [None, None] => self.blocked_value(old, path) == self.blocked_value(new, path),
                [a, b] => a == b,
            };
        self.lambdas.iter().all(Option::is_none)
            && self.paths.iter().zip(&self.places).all(is_unchanged)
    }

    /// The whole value of each field; `None` if one is missing.
    pub fn values(&self, document: ObjectRef<'_>) -> Option<Vec<Value>> {
        let value = |((path, place), lambda): ((_, _), &Option<Compute>)| match lambda {
            None => Some(value_near(document, path, place)?.to_value()),
            Some(Compute(compute)) => Some(compute(document)?.root().iter().next()?.1.to_value()),
        };
        self.paths.iter().zip(&self.places).zip(&self.lambdas).map(value).collect()
    }

    /// Loads the indexed fields of some documents into the processor's cache, and their first
    /// fields; see [`touch_fields`].
    pub fn touch<'d, D: Iterator<Item = ObjectRef<'d>>>(&self, documents: impl Fn() -> D) {
        let first = Place::default();
        touch_fields(documents, || self.places.iter().chain([&first]));
    }

    /// Calls `visit` for each entry of a document, in ascending order. The flag is true if one of
    /// the entry's keys was cut. `entry` is a buffer that the caller uses again, to save
    /// allocations.
    pub fn visit_entries(
        &self,
        id: &str,
        document: ObjectRef<'_>,
        entry: &mut Vec<u8>,
        mut visit: impl FnMut(&[u8], bool),
    ) {
        entry.clear();
        let cut = self.cut();
        let mut is_cut = false;
        // For the entries of elements: their keys, where the other fields' keys begin in `entry`,
        // and whether one of these was cut.
        let mut elements = Vec::new();
        let mut after_first = 0;
        let mut rest_is_cut = false;
        for (at, (path, place)) in self.paths.iter().zip(&self.places).enumerate() {
            let computed;
            let value = match &self.lambdas[at] {
                None if let Some(value) = value_near(document, path, place) => Some(value),
                lambda => {
                    computed = match lambda {
                        Some(Compute(compute)) => compute(document),
                        None => {
                            self.blocked_value(document, path).map(EncodedDocument::from_verified)
                        }
                    };
                    computed.as_ref().and_then(|object| Some(object.root().iter().next()?.1))
                }
            };
            let part_is_cut = match value {
                Some(value) => key::encode_value(value, cut, entry),
                None => {
                    entry.push(MISSING);
                    false
                }
            };
            is_cut |= part_is_cut;

            if at > 0 {
                rest_is_cut |= part_is_cut;
                continue;
            }
            after_first = entry.len();
            if let Some(ValueRef::Array(values)) = value {
                elements = element_keys(values, cut);
            }
        }
        entry.extend_from_slice(id.as_bytes());
        visit(entry, is_cut);

        for (mut key, is_cut) in elements {
            // No key is the beginning of another, so the bytes after it do not change the order.
            key.extend_from_slice(&entry[after_first..]);
            visit(&key, is_cut || rest_is_cut);
        }
    }

    /// The object with the value for a path that has none in `document`, if it is blocked.
    fn blocked_value(&self, document: ObjectRef<'_>, path: &FieldPath) -> Option<Bytes> {
        let mut value = ValueRef::Object(document);
        for name in path.names() {
            value = match value {
                ValueRef::Object(object) => object.get(name)?,
                ValueRef::Null => return None,
                _ => return self.blocked.clone(),
            };
        }
        None
    }

    /// The position at which the keys of an entry end and the id begins, and whether one of the
    /// keys was cut. `None` if the bytes are not an entry.
    pub fn values_end(&self, entry: &[u8]) -> Option<(usize, bool)> {
        self.part_end(entry, self.paths.len())
    }

    /// The position at which the first `parts` keys of an entry end, and whether one of them was
    /// cut.
    pub fn part_end(&self, entry: &[u8], parts: usize) -> Option<(usize, bool)> {
        let mut at = 0;
        let mut any_cut = false;
        for part in 0..parts {
            if part == 0 && entry.first() == Some(&ELEMENT) {
                at = 1;
                if entry.get(1) == Some(&MANY) {
                    at = 2;
                    any_cut = true;
                    continue;
                }
            }
            let (end, cut) = key::part_end(entry.get(at..)?, self.cut())?;
            at += end;
            any_cut |= cut;
        }
        Some((at, any_cut))
    }
}

/// The keys with which the entries of an array's elements begin, in order. The flag is true if the
/// key was cut.
fn element_keys(array: ArrayRef<'_>, cut: usize) -> Vec<(Vec<u8>, bool)> {
    let mut elements: Vec<(Vec<u8>, bool)> = Vec::new();
    for element in array.iter() {
        let mut key = vec![ELEMENT];
        let is_cut = key::encode_value(element, cut, &mut key);
        elements.push((key, is_cut));
    }
    elements.sort_unstable();
    elements.dedup();
    if elements.len() > ELEMENTS { vec![(vec![ELEMENT, MANY], true)] } else { elements }
}

/// The value at `path`. The search for its first field begins at `place`, where the last document
/// had it.
fn value_near<'a>(
    document: ObjectRef<'a>,
    path: &FieldPath,
    place: &Place,
) -> Option<ValueRef<'a>> {
    let mut names = path.names();
    let mut value = document.get_near(names.next()?, place)?;
    for name in names {
        let ValueRef::Object(object) = value else { return None };
        value = object.get(name)?;
    }
    Some(value)
}

#[cfg(test)]
mod tests {
    //! Proves which entries documents have, and that the end of each key is found again.

    use std::fmt::Write as _;

    use super::{ELEMENTS, IndexedFields};
    use crate::codec::EncodedDocument;
    use crate::types::{DocumentId, Limits};

    fn entries(fields: &str, json: &str) -> Vec<String> {
        let document = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT).unwrap();
        let fields = IndexedFields::new(fields.split(','));
        let entries = fields.entries(&DocumentId::from("id"), &document);
        assert!(entries.is_sorted());

        // All ways to get the entries agree.
        let mut cuts = Vec::new();
        let visit = |entry: &[u8], is_cut| cuts.push((entry.to_vec(), is_cut));
        fields.visit_entries("id", document.root(), &mut vec![1, 2, 3], visit);
        let known = entries.iter().map(|entry| {
            let (_, is_cut) = fields.values_end(entry).expect("an entry");
            (entry.to_vec(), is_cut)
        });
        assert!(known.eq(cuts), "the visited entries are the same, cut or not");

        let shown = entries.iter().map(|entry| {
            let (end, cut) = fields.values_end(entry).expect("an entry");
            assert_eq!(&entry[end..], b"id");
            let mut text = String::new();
            entry[..end].iter().for_each(|byte| write!(text, "{byte:02x}").unwrap());
            if cut { format!("cut after {end}") } else { text }
        });
        shown.collect()
    }

    #[test]
    fn documents_have_one_entry_and_one_for_each_element() {
        assert_eq!(entries("a", "{}"), ["00"]);
        assert_eq!(entries("a", r#"{"a": null}"#), ["01"]);
        assert_eq!(entries("a", r#"{"a": true}"#), ["02bff00000000000000000"]);
        assert_eq!(entries("a.b", r#"{"a": {"b": "x"}}"#), ["03780000"]);
        assert_eq!(entries("a.b", r#"{"a": [{"b": "x"}]}"#), ["00"]);
        assert_eq!(entries("a.b", r#"{"a.b": "x"}"#), ["00"]);
        assert_eq!(
            entries("a", r#"{"a": ["y", "x", "y"]}"#),
            ["0403790000037800000379000000", "0603780000", "0603790000"]
        );
        assert_eq!(entries("a", r#"{"a": []}"#), ["0400"]);
        assert_eq!(entries("b,a", r#"{"a": ["x"], "b": null}"#), ["01040378000000"]);
        assert_eq!(
            entries("a,b", r#"{"a": ["x"]}"#),
            ["0403780000".to_owned() + "0000", "060378000000".into()]
        );
    }

    #[test]
    fn long_values_and_long_arrays_are_cut() {
        let long = format!(r#"{{"a": "{}", "b": 1}}"#, "x".repeat(600));
        assert_eq!(entries("a", &long), ["cut after 513"]);
        assert_eq!(entries("a,b", &long), ["cut after 268"]);
        let numbers: Vec<String> = (0..=ELEMENTS).map(|n| n.to_string()).collect();
        let many = format!(r#"{{"a": [{}]}}"#, numbers.join(","));
        assert_eq!(entries("a", &many), ["cut after 513", "cut after 2"]);
        let fewer = format!(r#"{{"a": [{}]}}"#, numbers[1..].join(","));
        assert_eq!(entries("a", &fewer).len(), 1 + ELEMENTS);
    }
}
