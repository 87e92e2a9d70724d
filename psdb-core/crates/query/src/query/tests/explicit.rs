//! Proves what a lambda means once the client has written out its times and its fields, and that
//! writing them out again changes nothing.

use crate::codec::EncodedDocument;
use crate::query::{Lambda, Program};
use crate::types::Limits;

/// `east` is the earliest of the three times, and has the last text.
const DOCUMENT: &[u8] = br#"{
    "east": "2024-03-01T16:00:00+05:00", "csv": "2024-03-01 12:00:00Z", "day": "2024-03-01",
    "times": ["20240301T1200Z", null, 7], "none": null, "word": "not a time at all",
    "items": [], "inner": {"keys": 2}, "scores": {"a": 1, "b": 2}
}"#;
const NOON: &str = "datetime(2024, 3, 1, 12, tzinfo=timezone.utc)";

/// The JSON of a lambda's value, or its exception.
fn value(body: &str) -> String {
    let text = Lambda::explicit_text(&format!("lambda d: {}", body.replace("NOON", NOON))).unwrap();
    assert_eq!(Lambda::explicit_text(&text).unwrap(), text);
    let document = EncodedDocument::from_json(DOCUMENT, &Limits::DEFAULT).unwrap();
    let value = Program::compile(&text).unwrap().evaluate(&document);
    value.map_or_else(|error| format!("{error:?}"), |value| value.to_json())
}

#[test]
fn a_text_beside_a_time_is_read_as_one() {
    for body in [
        "d.east < NOON <= d['csv'] <= NOON",
        "d.csv == NOON and NOON != d.east and d.csv in [NOON] and d.east not in (NOON,)",
        "NOON in d.times and any(t == NOON for t in d.times)",
        "d.none != NOON and d.word != NOON and d.inner != NOON and d.get('x') != NOON",
        "(NOON - d.east).seconds == 3600 and max(d.east, NOON) == NOON",
        "d.day == date(2024, 3, 1) and d.day < date(2024, 3, 2) and d.csv != date(2024, 3, 1)",
        "datetime.fromisoformat(d.east) < d.csv and NOON > '2024-03-01T12:30+01:00'",
        "d.east > d.csv and d.csv > '2024-03-01' and d.csv != '2024-03-01T12:00:00Z'",
        "all(datetime > d.csv for datetime in [d.east])",
    ] {
        assert_eq!(value(body), "true", "{body}");
    }
    for (body, exception) in [
        ("d.word < NOON", "ValueError"),
        ("d.none < NOON", "TypeError"),
        ("d.day < NOON", "TypeError"),
        ("d.missing == NOON", "KeyError"),
    ] {
        assert!(value(body).contains(exception), "{body}: {}", value(body));
    }
}

#[test]
fn a_method_of_dict_that_is_not_called_is_a_field() {
    for (body, json) in [
        ("d.items", "[]"),
        ("d.inner.keys + len(d.inner.keys())", "3"),
        ("len(d.items)", "0"),
        ("max(d.scores, key=d.scores.get)", r#""b""#),
    ] {
        assert_eq!(value(body), json, "{body}");
    }
    assert!(value("d.values").contains("KeyError"));
}

#[test]
fn a_lambda_that_would_grow_exponentially_is_refused() {
    let compared = (0..14).fold("d.a".to_owned(), |inner, _| format!("d[{inner} == {NOON}]"));
    let wide = "x, ".repeat(30);
    let listed =
        (0..8).fold(format!("[{NOON}]"), |inner, _| format!("[[{wide}] for x in {inner}]"));
    for body in [compared, listed] {
        let error = Lambda::explicit_text(&format!("lambda d: {body}")).unwrap_err();
        assert!(error.to_string().contains("once its times are written out"), "{error}");
    }
}
