//! Proves that all ways to read and write a document agree, that damaged bytes are refused without
//! a panic, and that every kind of bad JSON gets a clear message.

use std::path::Path;

use bytes::Bytes;
use proptest::prelude::*;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{EncodedDocument, Metadata, ValueRef};
use crate::codec::frame;
use crate::types::{DocumentId, Error, Limits, Timestamp, Value};

fn read(json: &str) -> EncodedDocument {
    EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT).expect("valid JSON")
}

fn refusal(json: &[u8]) -> String {
    EncodedDocument::from_json(json, &Limits::DEFAULT).expect_err("invalid").to_string()
}

fn metadata(id: &str) -> Metadata {
    Metadata {
        id: DocumentId::from(id),
        version: 2,
        created_at: Timestamp(1_000),
        updated_at: Timestamp(2_000),
    }
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::Bool),
        any::<i64>().prop_map(|n| Value::Int(i128::from(n))),
        any::<u64>().prop_map(|n| Value::Int(i128::from(n))),
        any::<f64>().prop_filter("finite", |f| f.is_finite()).prop_map(Value::Float),
        any::<String>().prop_map(Value::String),
    ];
    leaf.prop_recursive(4, 40, 12, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..12).prop_map(Value::Array),
            fields(inner).prop_map(Value::Object),
        ]
    })
}

fn fields(value: impl Strategy<Value = Value>) -> impl Strategy<Value = Vec<(String, Value)>> {
    prop::collection::vec((".{0,6}", value), 0..14).prop_map(|mut fields| {
        let mut seen = std::collections::BTreeSet::new();
        fields.retain(|(name, _)| seen.insert(name.clone()));
        fields
    })
}

proptest! {
    #[test]
    fn all_ways_to_read_and_write_agree(fields in fields(values())) {
        let value = Value::Object(fields.clone());
        let encoded = EncodedDocument::from_value(&value).expect("storable");
        prop_assert_eq!(&encoded.to_value(), &value);
        prop_assert_eq!(&read(&encoded.to_json()), &encoded);
        prop_assert_eq!(EncodedDocument::from_bytes(encoded.bytes().clone()), Ok(encoded.clone()));
        for (name, field) in &fields {
            let found = encoded.get(name).map(ValueRef::to_value);
            prop_assert_eq!(found.as_ref(), Some(field));
        }
        prop_assert_eq!(encoded.get("no such field"), None);

        let theirs: serde_json::Value = serde_json::from_str(&encoded.to_json()).expect("JSON");
        prop_assert_eq!(EncodedDocument::from_serialize(&theirs).expect("storable"), encoded);
    }

    /// Metadata is added and removed without decoding the fields of the body.
    #[test]
    fn a_stored_document_has_its_one_encoding(
        mut fields in fields(values()), at in any::<prop::sample::Index>(),
    ) {
        fields.retain(|(name, _)| name != "_id");
        let encode = |fields: &[(String, Value)]| {
            EncodedDocument::from_value(&Value::Object(fields.to_vec())).expect("storable")
        };
        let body = encode(&fields);
        let id = ("_id".to_owned(), Value::String("ada".into()));

        let mut stored_fields = vec![id.clone()];
        stored_fields.extend(fields.clone());
        stored_fields.push(("_version".into(), Value::Int(2)));
        for (name, second) in [("_created_at", 1), ("_updated_at", 2)] {
            let time = format!("1970-01-01T00:00:0{second}.000Z");
            stored_fields.push((name.into(), Value::String(time)));
        }
        let stored = body.with_metadata(&metadata("ada"));
        prop_assert_eq!(&stored, &encode(&stored_fields));
        prop_assert_eq!(&stored.without_metadata(), &body);

        // A user may write the id in any place.
        fields.insert(at.index(fields.len() + 1), id);
        prop_assert_eq!(encode(&fields).split_id(), Ok((Some(DocumentId::from("ada")), body)));
    }

    #[test]
    fn foreign_bytes_never_panic(
        fields in fields(values()), at in any::<prop::sample::Index>(), byte in any::<u8>(),
    ) {
        let encoded = EncodedDocument::from_value(&Value::Object(fields)).expect("storable");
        let mut bytes = encoded.bytes().to_vec();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        if let Ok(read) = EncodedDocument::from_bytes(Bytes::from(bytes)) {
            // Accepted bytes are a document: all of it can be read, and it has one encoding.
            let again = EncodedDocument::from_value(&read.to_value()).expect("storable");
            prop_assert_eq!(again, read);
        }
    }
}

#[test]
fn flipped_and_cut_documents_cause_no_panic() {
    let document = read(
        r#"{"a": [1, "x", null, {"deep": 2.5}], "b": "text", "c": 18446744073709551615,
            "1": 1, "2": 2, "3": 3, "4": 4, "5": 5, "6": 6, "7": 7}"#,
    );
    let bytes = document.bytes().to_vec();
    for at in 0..bytes.len() {
        assert!(EncodedDocument::from_bytes(Bytes::copy_from_slice(&bytes[..at])).is_err());
        for bit in 0..8 {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1 << bit;
            if let Ok(read) = EncodedDocument::from_bytes(Bytes::from(damaged)) {
                assert_ne!(read, document, "byte {at}, bit {bit} means nothing");
                let _decoded = read.to_json();
            }
        }
    }
}

#[test]
fn documents_have_one_encoding_where_tables_grow_wider() {
    for (fields, most) in [(1, 65_600), (12, 65_400)] {
        let mut sizes = Vec::new();
        for size in most - 200..most {
            let mut values = vec![("text".to_owned(), Value::String("x".repeat(size)))];
            values.extend((1..fields).map(|n| (format!("f{n}"), Value::Int(n))));
            let value = Value::Object(values);
            let document = EncodedDocument::from_value(&value).expect("storable");
            let same = EncodedDocument::from_bytes(document.bytes().clone());
            assert_eq!(same.as_ref(), Ok(&document), "{size} bytes of text");
            assert_eq!(document.to_value(), value);
            let stored = document.with_metadata(&metadata("ada"));
            assert_eq!(EncodedDocument::from_bytes(stored.bytes().clone()).as_ref(), Ok(&stored));
            assert_eq!(stored.without_metadata(), document);
            let last = (fields > 1).then_some(ValueRef::Int(fields - 1));
            assert_eq!(document.get(&format!("f{}", fields - 1)), last);
            sizes.push(document.bytes().len());
        }
        assert!(sizes.windows(2).any(|pair| pair[1] > pair[0] + 1), "the numbers grew wider");
    }
}

#[test]
fn the_dump_in_the_docs_is_a_document() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../docs/internals/format.md");
    let page = std::fs::read_to_string(path).expect("readable");
    let (_, dump) = page.split_once("```text\n# document\n").expect("a dump of a document");
    let lines = dump.lines().take_while(|line| *line != "```");
    let digits = lines.flat_map(|line| line[10..57].split_whitespace());
    let bytes: Vec<u8> = digits.map(|byte| u8::from_str_radix(byte, 16).expect("hex")).collect();
    assert_eq!(bytes, read(r#"{"name": "Ada", "age": 36}"#).bytes().to_vec());
}

#[test]
fn bad_json_gets_one_clear_message() {
    for (json, message) in [
        ("", "nothing is there; an object was expected (line 1, column 1)"),
        ("[1]", "a document must be an object, in braces (line 1, column 1)"),
        ("{\"a\": 1", "a ',' or '}' was expected (line 1, column 8)"),
        ("{\"a\": 1}x", "something follows the object (line 1, column 9)"),
        ("{\"a\": 1,}", "a field's name was expected, in double quotes (line 1, column 9)"),
        ("{\"a\" 1}", "a ':' was expected after a field's name (line 1, column 6)"),
        ("{\"a\": }", "a value was expected (line 1, column 7)"),
        ("{\"a\":\n tru}", "a value was expected (line 2, column 2)"),
        ("{\"a\": NaN}", "NaN and infinities are not JSON (line 1, column 7)"),
        ("{\"a\": 1e400}", "number 1e400 is too large for a double (line 1, column 7)"),
        (
            "{\"a\": 18446744073709551616}",
            "integer 18446744073709551616 is not within -2^63 to 2^64-1 (line 1, column 7)",
        ),
        (
            "{\"a\": -9223372036854775809}",
            "integer -9223372036854775809 is not within -2^63 to 2^64-1 (line 1, column 7)",
        ),
        ("{\"a\": 01}", "a number must not begin with 0 (line 1, column 7)"),
        ("{\"a\": 1.}", "a digit was expected (line 1, column 9)"),
        ("{\"a\": \"x}", "a string is not closed (line 1, column 7)"),
        ("{\"a\": \"x\\n}", "a string is not closed (line 1, column 7)"),
        ("{\"a\": \"\\ud800\"}", "a lone surrogate is not a character (line 1, column 8)"),
        ("{\"a\": \"\\q\"}", "an unknown escape (line 1, column 8)"),
        (
            "{\"a\": \"\u{1}\"}",
            "a control character must be written as an escape (line 1, column 8)",
        ),
        ("{\"a\": 1, \"a\": 2}", "field \"a\" is given twice in one object (line 1, column 17)"),
        (
            "{\"b\": 1, \"a\": 2, \"b\": 3, \"a\": 4}",
            "field \"a\" is given twice in one object (line 1, column 33)",
        ),
    ] {
        assert_eq!(refusal(json.as_bytes()), format!("invalid document: {message}"), "{json}");
    }
    assert!(refusal(b"{\"a\": \"\xff\"}").contains("a string is not UTF-8"));
}

/// Names are sorted by their first bytes, and by the others where these are equal.
#[test]
fn names_that_begin_alike_are_distinct() {
    let names = ["", "\0", "a", "a\0", "a\0b", "field", "field 12", "field 123", "field 13", "é"];
    let object = |names: &[&str]| {
        let fields = names.iter().zip(0..).map(|(name, n)| ((*name).to_owned(), Value::Int(n)));
        EncodedDocument::from_value(&Value::Object(fields.collect()))
    };
    for first in 0..names.len() {
        let mut turned = names;
        turned.rotate_left(first);
        let document = object(&turned).expect("the names are different");
        assert_eq!(EncodedDocument::from_bytes(document.bytes().clone()).as_ref(), Ok(&document));
        for (name, n) in turned.iter().zip(0..) {
            assert_eq!(document.get(name), Some(ValueRef::Int(n)), "{name:?}");
        }

        let twice = [&turned[..], &[names[first]]].concat();
        let error = object(&twice).expect_err("a name is given twice").to_string();
        assert!(error.contains(&format!("field {:?} is given twice", names[first])), "{error}");
    }
}

#[test]
fn limits_are_checked_and_named() {
    let deep =
        |levels: usize| format!("{{\"a\": {}{}}}", "[".repeat(levels - 1), "]".repeat(levels - 1));
    read(&deep(100));
    assert!(refusal(deep(101).as_bytes()).contains("nested deeper than 100 levels"));
    assert!(refusal(deep(200_000).as_bytes()).contains("nested deeper than 100 levels"));
    let large = format!("{{\"a\": \"{}\"}}", "x".repeat(Limits::DEFAULT.document_bytes));
    assert!(refusal(large.as_bytes()).contains("the limit is 16777216"));
}

#[test]
fn text_is_kept_as_written() {
    let json = r#"{"a  b": "two  spaces ", "c": "é\n\"\\", "d": 1.5, "e": -0.0, "f": 1e+300}"#;
    let kept = r#"{"a  b": "two  spaces ", "c": "é\n\"\\", "d": 1.5, "e": -0.0, "f": 1e300}"#;
    assert_eq!(read(json).to_json(), kept);
    assert_eq!(read(r#"{"a": "\ud83d\ude00"}"#).get("a"), Some(ValueRef::Str("😀")));
}

#[test]
fn metadata_is_added_read_and_removed() {
    let (id, body) = read(r#"{"x": 1, "_id": "ada"}"#).split_id().expect("valid");
    assert_eq!(id, Some(DocumentId::from("ada")));

    let metadata = metadata("ada");
    let stored = body.with_metadata(&metadata);
    assert_eq!(
        stored.to_json(),
        concat!(
            r#"{"_id": "ada", "x": 1, "_version": 2, "#,
            r#""_created_at": "1970-01-01T00:00:01.000Z", "_updated_at": "1970-01-01T00:00:02.000Z"}"#
        )
    );
    assert_eq!(stored.metadata(), Ok(metadata));
    assert_eq!(stored.without_metadata(), body);

    let merged = body.merged(&read(r#"{"y": [2], "x": null}"#));
    assert_eq!(merged.to_json(), r#"{"x": null, "y": [2]}"#);
}

proptest! {
    /// Few names, so that patches meet them. Long texts, so that the width of the table changes.
    #[test]
    fn a_patch_gives_the_bytes_of_the_document_written_whole(
        [old, patch] in prop::array::uniform2(prop::collection::vec(
            ("[a-h_é]{0,2}", prop_oneof![9 => values(), 1 => Just(Value::String("x".repeat(40_000)))]),
            0..14,
        ))
    ) {
        let set = |mut fields: Vec<(String, Value)>, new: &[(String, Value)]| {
            for (name, value) in new {
                match fields.iter_mut().find(|field| field.0 == *name) {
                    Some(field) => field.1 = value.clone(),
                    None => fields.push((name.clone(), value.clone())),
                }
            }
            fields
        };
        let encoded = |fields| EncodedDocument::from_value(&Value::Object(fields)).expect("valid");
        let old = set(Vec::new(), &old);
        let next = Metadata { version: 3, updated_at: Timestamp(9_000), ..metadata("ada") };

        // The second patch has no new name.
        let known = old.iter().rev().zip(&patch).map(|(old, new)| (old.0.clone(), new.1.clone()));
        for patch in [set(Vec::new(), &patch), known.collect()] {
            let whole = encoded(set(old.clone(), &patch));
            let (body, patch) = (encoded(old.clone()), encoded(patch));
            prop_assert_eq!(&body.merged(&patch), &whole);
            let stored = body.with_metadata(&metadata("ada"));
            prop_assert_eq!(stored.patched(&patch, &next), whole.with_metadata(&next));
        }
    }
}

/// A document that comes back has its metadata in any order, and nothing in it is guessed.
#[test]
fn metadata_from_outside_is_put_in_its_place() {
    let times =
        r#""_created_at": "2026-11-22T08:15:30.250Z", "_updated_at": "2026-11-23T00:00:00.000Z""#;
    let mixed = read(&format!(r#"{{"_version": 7, {times}, "x": 1, "_id": "ada"}}"#));
    let (id, stored) = mixed.to_stored().expect("valid").expect("it has all of them");
    assert_eq!(id, DocumentId::from("ada"));
    assert_eq!(stored.to_json(), format!(r#"{{"_id": "ada", "x": 1, "_version": 7, {times}}}"#));
    assert_eq!(stored.metadata().map(|metadata| metadata.version), Ok(7));

    for lacks_one in [
        r#"{"_id": "ada", "_version": 7}"#.to_owned(),
        format!(r#"{{"_id": "ada", {times}}}"#),
        format!(r#"{{"_version": 7, {times}}}"#),
    ] {
        assert_eq!(read(&lacks_one).to_stored(), Ok(None), "{lacks_one}");
    }
    for (wrong, reason) in [
        (format!(r#"{{"_id": "ada", "_version": 0, {times}}}"#), "_version"),
        (format!(r#"{{"_id": "ada", "_version": "7", {times}}}"#), "_version"),
        (
            r#"{"_id": "a", "_version": 1, "_created_at": "today", "_updated_at": 1}"#.to_owned(),
            "_created_at",
        ),
    ] {
        let error = read(&wrong).to_stored().expect_err("invalid").to_string();
        assert!(error.contains(reason), "{wrong}: {error}");
    }
}

#[test]
fn reserved_fields_and_bad_ids_are_refused() {
    let reserved = read(r#"{"_version": 1}"#).split_id();
    assert_eq!(reserved, Err(Error::ReservedField { field: "_version".into() }));
    for (json, reason) in [
        (r#"{"_id": 7}"#, "_id must be a string, not int"),
        (r#"{"_id": ""}"#, "it has 0 bytes; 1 to 512 are allowed"),
    ] {
        let error = read(json).split_id().expect_err("invalid").to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn serde_types_round_trip() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum Role {
        Dev,
        Lead { since: u16 },
        Both(u8, String),
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Person {
        name: String,
        age: Option<u8>,
        roles: Vec<Role>,
        score: f64,
        large: u64,
    }

    let ada = Person {
        name: "Ada".into(),
        age: None,
        roles: vec![Role::Dev, Role::Lead { since: 1843 }, Role::Both(1, "x".into())],
        score: 0.1,
        large: u64::MAX,
    };

    let encoded = EncodedDocument::from_serialize(&ada).expect("storable");
    assert_eq!(encoded.deserialize::<Person>(), Ok(ada));
    assert!(EncodedDocument::from_serialize(&7).is_err());
    assert!(
        EncodedDocument::from_serialize(
            &[("a", f64::NAN)].into_iter().collect::<std::collections::BTreeMap<_, _>>()
        )
        .is_err()
    );
}

#[test]
fn the_real_documents_round_trip() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let Some(data) = here.ancestors().map(|dir| dir.join("shared/data")).find(|dir| dir.exists())
    else {
        eprintln!("skipped: the_real_documents_round_trip needs shared/data");
        return;
    };
    for file in ["movies.ndjson", "earthquakes.ndjson"] {
        let text = std::fs::read_to_string(data.join(file)).expect("readable");
        for line in text.lines() {
            let ours = read(line);
            let theirs: serde_json::Value = serde_json::from_str(line).expect("JSON");
            assert_eq!(EncodedDocument::from_serialize(&theirs), Ok(ours.clone()));
            assert_eq!(EncodedDocument::from_bytes(ours.bytes().clone()), Ok(ours));
        }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Event {
    at: Timestamp,
    value: Value,
    parts: Vec<Value>,
}

/// Values are themselves in documents and in JSON.
#[test]
fn values_are_stored_as_what_they_are() {
    let text = r#"{"a": [1, -2.5, "x", null, true], "b": {}, "big": 18446744073709551615}"#;
    let value = Value::from_json(text).expect("it is JSON");
    let at = Timestamp(1_795_421_730_250);
    let event = Event { at, value: value.clone(), parts: vec![Value::Int(1)] };

    let stored = EncodedDocument::from_serialize(&event).expect("it is a document");
    let expected = format!(r#"{{"at": 1795421730250, "value": {text}, "parts": [1]}}"#);
    assert_eq!(stored.to_json(), expected);
    assert_eq!(stored.deserialize::<Event>().expect("it fits"), event);

    // PSDB's own fields have times as text.
    let own = json!({"at": at.to_string(), "value": null, "parts": []});
    let own = EncodedDocument::from_serialize(&own).expect("it is a document");
    assert_eq!(own.deserialize::<Event>().expect("it fits").at, at);

    let json: serde_json::Value = serde_json::to_value(&value).expect("it is JSON");
    assert_eq!(json["a"], json!([1, -2.5, "x", null, true]));
    assert_eq!(serde_json::from_value::<Value>(json).expect("it is a value"), value);
}

/// Logs of the first release have this form.
#[test]
fn the_binary_form_is_that_of_the_first_release() {
    // A variant's number comes first. Integers are in zigzag form.
    let value = Value::Array(vec![Value::Null, Value::Int(-1), Value::String("x".into())]);
    let frame = frame::encode(&(value.clone(), Timestamp(7)));
    assert_eq!(frame[9..], [5, 3, 0, 2, 1, 4, 1, b'x', 7]);
    assert_eq!(frame::decode::<(Value, Timestamp)>(&frame), Ok((value, Timestamp(7))));
}

/// The keys of a map may be numbers and truth values. In a document they are names.
#[test]
fn maps_keep_the_type_of_their_keys() {
    let numbers = std::collections::BTreeMap::from([(-1_i64, "a"), (2, "b")]);
    let stored = EncodedDocument::from_serialize(&numbers).expect("it is an object");
    assert_eq!(stored.to_json(), r#"{"-1": "a", "2": "b"}"#);
    let read: std::collections::BTreeMap<i64, String> = stored.deserialize().expect("it fits");
    assert!(read.iter().map(|(key, value)| (*key, value.as_str())).eq(numbers));
    let wrong = stored.deserialize::<std::collections::BTreeMap<u8, String>>();
    assert!(wrong.is_err(), "-1 is no u8");
}

/// A text has one value, and nothing but spaces around it.
#[test]
fn nothing_can_follow_a_value() {
    assert_eq!(Value::from_json(" [1] \n").expect("it is JSON"), Value::Array(vec![Value::Int(1)]));
    for text in ["1, \"b\": 2", "1, 2", "1} {", "1 2", "", "1, \"\": 2"] {
        assert!(Value::from_json(text).is_err(), "{text}");
    }
}

#[test]
fn only_the_times_of_a_stored_document_are_left_out_of_its_first_bytes() {
    let stored = |json: &str, version, time| {
        let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
        let (created_at, updated_at) = (Timestamp(time), Timestamp(2 * time));
        let metadata = Metadata { id: "a".into(), version, created_at, updated_at };
        body.expect("a document").with_metadata(&metadata).bytes_before_times().to_vec()
    };
    let first = stored(r#"{"n": 1}"#, 1, 0);
    assert_eq!(first, stored(r#"{"n": 1}"#, 1, 99_999_999_999_999));
    assert_ne!(first, stored(r#"{"n": 2}"#, 1, 0));
    assert_ne!(first, stored(r#"{"n": 1}"#, 1 + (1 << 56), 0));
}

#[test]
fn byte_strings_differ_at_any_place() {
    for length in 0..20 {
        let bytes = vec![7; length];
        assert!(super::are_equal(&bytes, &bytes.clone()));
        assert!(!super::are_equal(&bytes, &vec![7; length + 1]));
        for at in 0..length {
            let mut other = bytes.clone();
            other[at] = 8;
            assert!(!super::are_equal(&bytes, &other), "{at} of {length}");
        }
    }
}
