//! Proves that values survive a message, that two releases read each other's messages, and that
//! any other bytes are an error.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use proptest::prelude::*;
use serde::Deserialize;

use super::*;
use crate::types::Value;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Today {
    Ping,
    Get { id: String },
    Pair(u8, i32),
    Many(Vec<Part>),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Part {
    number: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Later {
    Ping {
        #[serde(default)]
        is_urgent: bool,
    },
    Get {
        id: String,
        #[serde(default)]
        hint: Option<String>,
    },
    Pair(u8, i32),
    Many(Vec<LaterPart>),
    New,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct LaterPart {
    number: u64,
    #[serde(default)]
    more: Vec<Part>,
}

fn survives<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: &T) {
    assert_eq!(decode::<T>(&encode(value)).as_ref(), Ok(value));
}

fn framed(payload: &[u8]) -> Bytes {
    frame::build(MESSAGE_VERSION, 0, &|bytes| bytes.extend_from_slice(payload))
}

#[test]
fn each_kind_of_value_survives() {
    for number in [0, 250, 251, 0xffff, 0x1_0000, 0xffff_ffff, 1 << 32, u64::MAX] {
        survives(&(number, number as i64, u128::from(number), -i128::from(number)));
    }
    survives(&(u8::MAX, i8::MIN, u16::MAX, i16::MIN, u32::MAX, i32::MIN, i64::MIN, i64::MAX));
    survives(&(u128::MAX, i128::MIN, i128::MAX, 1.5_f32, -2.5_f64, 'ß', true, (), Some(())));
    survives(&("größer".to_owned(), Bytes::from(vec![7; 70_000]), Duration::new(3, 4)));
    survives(&BTreeMap::from([(1_u32, None), (2, Some(Ok::<u8, String>(3)))]));
    survives(&[Today::Ping, Today::Pair(1, -1), Today::Many(vec![Part { number: 9 }])]);
    survives(&Value::Array(vec![Value::Null, Value::Array(Vec::new())]));
}

#[test]
fn the_bytes_are_those_of_the_table() {
    let message = encode(&(Today::Get { id: "a".into() }, Today::Pair(255, -2), Some(300_u64)));
    assert_eq!(message, framed(&[3, 1, 2, 0, 0, 0, 1, b'a', 4, 255, 3, 1, 251, 44, 1]));
}

#[test]
fn a_reader_skips_the_fields_of_a_later_release() {
    let part = |number| LaterPart { number, more: vec![Part { number: 0 }] };
    let later = [
        Later::Ping { is_urgent: true },
        Later::Get { id: "a".into(), hint: Some("b".into()) },
        Later::Many(vec![part(1), part(2)]),
    ];
    let today = [
        Today::Ping,
        Today::Get { id: "a".into() },
        Today::Many(vec![Part { number: 1 }, Part { number: 2 }]),
    ];
    assert_eq!(decode(&encode(&later)), Ok(today));
    assert!(matches!(decode::<Today>(&encode(&Later::New)), Err(FrameError::Payload(_))));
}

#[test]
fn a_later_release_has_defaults_for_its_fields() {
    let today = [Today::Ping, Today::Get { id: "a".into() }, Today::Many(vec![Part { number: 1 }])];
    let later = [
        Later::Ping { is_urgent: false },
        Later::Get { id: "a".into(), hint: None },
        Later::Many(vec![LaterPart { number: 1, more: Vec::new() }]),
    ];
    assert_eq!(decode(&encode(&today)), Ok(later));
}

#[test]
fn the_first_field_can_be_read_alone() {
    let message = encode(&LaterPart { number: 7, more: vec![Part { number: 8 }] });
    assert_eq!(peek(&message), Some(Part { number: 7 }));
    assert_eq!(peek::<u8>(&frame::encode(&7_u8)), None);
}

#[test]
fn a_payload_that_is_cut_or_too_long_is_an_error() {
    let mut payload = Vec::new();
    append_bare(&Today::Many(vec![Part { number: 1 << 40 }, Part { number: 2 }]), &mut payload);
    for length in 0..payload.len() {
        assert!(decode::<Today>(&framed(&payload[..length])).is_err(), "cut at {length}");
    }
    payload.push(0);
    assert!(decode::<Today>(&framed(&payload)).is_err());
}

#[test]
fn wrong_lengths_and_ranges_are_errors() {
    for length in [1_u64, 1 << 20, 1 << 40, u64::MAX] {
        let message = encode(&length);
        assert!(decode::<Vec<u8>>(&message).is_err());
        assert!(decode::<String>(&message).is_err());
        assert!(decode::<Bytes>(&message).is_err());
    }
    assert!(decode::<u32>(&encode(&(1_u64 << 32))).is_err());
    assert!(decode::<Part>(&framed(&[0; 5])).is_err(), "a field without a default is missing");
    assert_eq!(decode::<u8>(&frame::encode(&1_u8)), Err(FrameError::Version(frame::VERSION)));
}

proptest! {
    #[test]
    fn no_payload_causes_a_panic(
        payload in prop::collection::vec(prop_oneof![0..8_u8, any::<u8>()], 0..40),
    ) {
        drop(decode::<Later>(&framed(&payload)));
        drop(decode::<Value>(&framed(&payload)));
    }
}
