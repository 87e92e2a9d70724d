//! Proves what a lambda means once the client has written out its times and its fields, and that
//! writing them out again changes nothing.

use crate::codec::EncodedDocument;
use crate::query::syntax::explicit::{Role, explicit};
use crate::query::syntax::known::Known;
use crate::query::{Lambda, Program};
use crate::types::Limits;

/// `east` is the earliest of the three times, and has the last text.
const DOCUMENT: &[u8] = br#"{
    "east": "2024-03-01T16:00:00+05:00", "csv": "2024-03-01 12:00:00Z", "day": "2024-03-01",
    "times": ["20240301T1200Z", null, 7], "none": null, "word": "not a time at all",
    "items": [], "inner": {"keys": 2}, "scores": {"a": 1, "b": 2}, "k": "k", "zero": 0
}"#;
const NOON: &str = "datetime(2024, 3, 1, 12, tzinfo=timezone.utc)";

fn sent(text: &str) -> String {
    let changed = explicit(text, &|_| None, &Known::Data, Role::Query).unwrap().changed;
    changed.unwrap_or_else(|| text.to_owned())
}

/// The JSON of a lambda's value, or its exception.
fn value(body: &str) -> String {
    let text = sent(&format!("lambda d: {}", body.replace("NOON", NOON)));
    assert_eq!(sent(&text), text, "{body}");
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
        "all(datetime > d.csv for datetime in [d.east]) and all(date == NOON for date in [d.csv])",
        "d.csv == NOON == d.csv != d.east and NOON == d.csv in [NOON]",
        "(d.csv, 2) > (NOON, 1) and (d.csv, 1) in [(NOON, 0), (NOON, 1)] and [d.east] < [NOON, 0]",
        "d.times == [NOON, None, 7] and {'at': NOON} == {'at': d.csv} and (d.csv,) != [NOON]",
        "{NOON: 1}.get(d.csv) == {NOON: 1}[d.csv] == {d.csv: 1}[NOON] == 1",
        "d.csv in {NOON: 1} and d.east not in {NOON: 1} and NOON in {d.east, d.csv}",
        "d.none in (None, NOON) and d.csv in {None, NOON} and d.items in [[], NOON]",
        "d.none == (NOON if d.zero else None) and (d.none and NOON) in d.times",
        "d.none in [NOON] + [None] and d.none == {'k': NOON}.get('x')",
        "(d.csv, 1) in {(NOON, 0), (NOON, 1)} and {d.csv: 1} == {NOON: 1} != {d.east: 1}",
        "set(d.times) - {None, NOON} == {7} and not set(d.times).isdisjoint([NOON, 'x'])",
        "{(t, 1) for t in d.times} & {(NOON, 1), (NOON, 2)} == {(NOON, 1)}",
        "NOON in set(d.times)",
        "d.times.count(NOON) == 1 and [d.east, d.csv].index(NOON) == 1",
        "{d.csv} == {NOON} and len({d.csv, d.east} & {NOON}) == 1 and {NOON}.issubset([d.csv])",
        "max(map(datetime.fromisoformat, [d.csv, d.east])) == d.csv",
        "NOON.isoformat() != d.csv and dict.get(d, 'csv') == NOON",
    ] {
        assert_eq!(value(body), "true", "{body}");
    }
    for (body, exception) in [
        ("d.word < NOON", "ValueError"),
        ("d.none < NOON", "null"),
        ("d.day < NOON", "TypeError"),
        ("d.missing < NOON", "null"),
    ] {
        assert!(value(body).contains(exception), "{body}: {}", value(body));
    }
}

/// Expressions that have the value of `X`.
const DETOURS: [&str; 27] = [
    "X",
    "[X, 1][d.zero]",
    "(1, X)[-1]",
    "([X] * 2)[1:][0]",
    "{'k': X}[d.k]",
    "{'k': X}.get(d.k)",
    "{d.k: X}['k']",
    "{'k': X, **d.inner}['k']",
    "(d.inner | {'k': X}).k",
    "dict(d.inner, k=X)['k']",
    "dict([('k', X)])['k']",
    "{n: X for n in 'k'}['k']",
    "[v for n, v in {'k': X}.items()][0]",
    "list({X: 1})[0]",
    "d.get('missing', X)",
    "d.get(d.word, X)",
    "(d.none or X)",
    "(X if d.k else '')",
    "({'k': 1} if d.zero else {'k': X})['k']",
    "(lambda v: v)(X)",
    "(lambda a, v=X: v)(1)",
    "(lambda g: g(X))(lambda v: v)",
    "list(map(lambda v: v, [X]))[0]",
    "[v for i, v in enumerate(filter(None, [X]))][0]",
    "list(zip(*[[1], [X]]))[0][1]",
    "max([], default=X)",
    "sorted({X})[0]",
];

#[test]
fn times_texts_and_durations_stay_what_they_are_on_any_detour() {
    for (first, second) in DETOURS.iter().flat_map(|a| DETOURS.map(|b| (a, b))) {
        let [time, text, hour] =
            ["NOON", "d.csv", "timedelta(hours=1)"].map(|it| first.replace('X', it));
        let [other, east] = ["NOON", "d.east"].map(|it| second.replace('X', it));
        for body in [
            format!("{text} == {other} and {east} != {time} and {east} < {time} <= {other}"),
            format!("{other} - {hour} == d.east and ({time} - {east}).seconds == 3600"),
            format!("{} == d.csv", second.replace('X', &time)),
            format!("any(map(lambda t: t >= {other}, [{time}, {text}]))"),
        ] {
            assert_eq!(value(&body), "true", "{body}");
        }
    }
}

#[test]
fn a_variable_may_have_the_name_of_what_reads_a_time() {
    for body in [
        "all(type == NOON for type in [d.csv]) and type(d.zero) is int",
        "[len for len, str in [(d.csv, 'len_')] if len == NOON and str == 'len_'] == [d.csv]",
        "len([len for len in d.times[: len(d.k)] if len == NOON]) == 1",
        "(lambda min, set=set: (min, 1) >= (NOON, 1) and not set())(min=d.csv)",
        "all(dict(type=type)['type'] == NOON and f'{type}' == d.csv for type in [d.csv])",
    ] {
        assert_eq!(value(body), "true", "{body}");
    }
    let stored = Lambda::explicit_text("lambda type: type.day == date(2024, 3, 1)").unwrap();
    assert!(stored.starts_with("lambda type_: type(type_.day) is str"), "{stored}");
}

#[test]
fn a_stored_lambda_reads_the_times_that_its_text_shows_as_a_query_does() {
    for body in [
        "d.east < NOON <= d['csv'] <= NOON",
        "d.csv == NOON and NOON != d.east and d.csv in [NOON] and d.east not in (NOON,)",
        "NOON in d.times and any(t == NOON for t in d.times)",
        "(NOON - d.east).seconds == 3600 and max(d.east, NOON) == NOON",
        "d.day == date(2024, 3, 1) and d.none in (None, NOON) and (d.csv, 2) > (NOON, 1)",
        "len(d.items) + d.inner.keys",
    ] {
        let text = format!("lambda d: {}", body.replace("NOON", NOON));
        let stored = Lambda::explicit_text(&text).unwrap();
        assert_ne!(stored, text);
        assert_eq!(stored, sent(&text));
        assert_eq!(Lambda::explicit_text(&stored).unwrap(), stored);
    }
}

#[test]
fn a_stored_lambda_that_may_have_worked_keeps_its_text() {
    let text = "lambda d: dict([(1, date.fromisoformat(d['day']))])[1] > date(2024, 1, 1)";
    assert_eq!(Lambda::explicit_text(text).unwrap(), text);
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
    assert_eq!(value("d.values"), "null");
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

#[test]
fn a_lambda_that_grows_beyond_the_limit_is_refused_because_of_its_times() {
    let compared = format!("lambda d: [{}]", "d.at == now, ".repeat(1_000));
    let error = explicit(&compared, &|_| None, &Known::Data, Role::Query).err().unwrap();
    assert!(error.to_string().contains("once its times are written out"), "{error}");

    // A list of constants may still be longer.
    let listed = format!("lambda d: d.at == {NOON} and d.n in [{}]", "1234, ".repeat(20_000));
    Program::compile(&sent(&listed)).unwrap();
}
