//! Proves each sentence of "Missing fields and errors" in `docs/query-language.md` that is about
//! one lambda and one document.

use crate::codec::EncodedDocument;
use crate::query::{EvalError, Meter, Program};
use crate::types::Limits;

const DOCUMENT: &str =
    r#"{"one": 1, "nil": null, "text": "a", "items": [{"n": 9}, {"m": 1}], "inner": {}}"#;

/// Runs each line, which is the body of a lambda, `=>`, and the beginning of its outcome.
fn check(lines: &str, run: impl Fn(&Program, &EncodedDocument) -> Result<String, EvalError>) {
    let document = EncodedDocument::from_json(DOCUMENT.as_bytes(), &Limits::DEFAULT).unwrap();
    for line in lines.lines() {
        let (body, expected) = line.trim().split_once(" => ").expect(line);
        let program = Program::compile(&format!("lambda d: {body}")).expect(body);
        let outcome = run(&program, &document).unwrap_or_else(|error| match error {
            EvalError::Raised(raised) => raised.to_string(),
            other => panic!("{body}: {other:?}"),
        });
        assert!(outcome.starts_with(expected), "{body}: {outcome}");
    }
}

fn filter(lines: &str, meter: fn() -> Meter) {
    check(lines, |it, document| Ok(it.matches_within(document, &meter())?.to_string()));
}

#[test]
fn unknown_does_not_match_and_has_three_values() {
    let lines = "d.x > 1 => false
        not d.x > 1 => false
        d.nil > 1 => false
        not d.nil['a'] == 1 => false
        d.inner.x.y == 1 => false
        d.nil['a'] != 1 => false
        d.nil['a'] is not None => false
        sum(i.n for i in d['items']) == 8 => false
        (sum(i.n for i in d['items']) or 0) == 9 => true
        (sum(d.x) or 0) == 0 => true
        not max(i.x for i in d['items']) > 1 => false
        not max(d.nil, 1) > 1 => false
        d.x == 1 or d.one == 1 => true
        d.one == 1 or d.x == 1 => true
        not (d.x > 1 and d.one == 2) => true
        not (d.x > 1 or d.one == 2) => false
        not d.x < d.one < 0 => true
        any(i.m == 1 for i in d['items']) => true
        all(i.n > 1 for i in d['items']) => false
        not all(i.n > 1 for i in d['items']) => false
        not all(i.m > 1 for i in d['items']) => true
        len([i for i in d['items'] if i.n > 1]) == 1 => true
        (d.x or 'b') == 'b' => true";
    filter(lines, Meter::default);
}

#[test]
fn a_filter_raises_where_none_would_match() {
    let lines = r#"not d.x => KeyError: 'x'; write d.get("x") to take a missing field as None, or "x" in d and
        d.x != 'ada' => KeyError: 'x'
        d.x is None => KeyError: 'x'
        d.inner.x not in [1] => KeyError: 'x'; write (d.get("inner") or {}).get("x") to
        not d['x']['y'] => KeyError: 'x'; write (d.get("x") or {}).get("y") to take a missing field as None, or "y" in (d.get("x") or {}) and
        d.x.y.z is None => KeyError: 'x'; write ((d.get("x") or {}).get("y") or {}).get("z")
        d.x.get('y', 7) == 7 => KeyError: 'x'
        d.x.get('y', 7) == 8 => false
        any(not i.x.y for i in d['items']) => KeyError: 'x'; write (i.get("x") or {}).get("y")
        not (d.get("x") or {}).get("y") => true
        "y" in (d.get("x") or {}) and not d.x.y => false
        (d.one == 1 and not d.x) if d.one else False => KeyError: 'x'
        not (d.x if d.one else 1) => true
        d.nil['a']['b'] is None => TypeError: 'NoneType' object is not subscriptable; write ((d.get("nil") or {}).get("a") or {}).get("b")
        d.nil.get('a') == None => AttributeError: 'NoneType' object has no attribute 'get'; write (d.get("nil") or {}).get("a")
        d.nil.lower() is None => AttributeError: 'NoneType' object has no attribute 'lower' (d["nil"] is None)
        sum(i.n for i in d['items']) == 9 => KeyError: 'n'; leave out such elements: for x in ... if x.get('n') is not None
        max([i.get('n') for i in d['items']]) == 9 => TypeError
        min(d['items'], key=lambda i: i.m).m == 1 => KeyError: 'm'
        sum(i.n for i in d['items'] if i.get('n') is not None) == 9 => true
        not d.x and d.one == 2 => false
        not d.x or d.one == 1 => true
        'x' in d and not d.x => false
        not d.get('x') => true
        not d.nil => true"#;
    filter(lines, Meter::default);
}

#[test]
fn an_exception_counts_only_if_the_document_could_match() {
    let lines = "d.text > 1 => TypeError: '>' not supported between instances of 'str' and 'int' (d[\"text\"] is a str)
        d.text > 1 and d.one == 1 => TypeError
        d.text > 1 and d.one == 2 => false
        d.text > 1 and d.x == 2 => false
        d.text > 1 or d.one == 1 => true
        d.text > 1 or d.one == 2 => TypeError
        not (d.text > 1 and d.one == 2) => true
        any(v > 0 for v in [d.text, d.one]) => true
        {'b': 1}[d.text] == 1 => KeyError: 'a'
        d['items'][5] == 1 => IndexError";
    filter(lines, Meter::default);
}

#[test]
fn the_cure_suits_documents_without_the_field() {
    let lines = r#"d.one.lower() => AttributeError: 'int' object has no attribute 'lower' (d["one"] is an int); write str(d["one"]) where d["one"] is not None, or filter with type(d.get("one")) is not int
        d['items']['n'] > 1 => TypeError: list indices must be integers or slices, not str (d["items"] is a list); read its elements with ... for x in d["items"] or the step unnest
        d.text > 1 => TypeError: '>' not supported between instances of 'str' and 'int' (d["text"] is a str); convert it with float(d["text"]) or datetime.strptime(
        datetime.fromisoformat(d["text"]).year > 1 => ValueError: Invalid isoformat string: 'a' (from d["text"]); read another spelling with datetime.strptime(d["text"]
        d.one > '8' => TypeError: '>' not supported between instances of 'int' and 'str' (d["one"] is an int); compare with the number 8, without quotes
        d.text.year > 1 => AttributeError: 'str' object has no attribute 'year' (d["text"] is a str); read the time with datetime.fromisoformat(d["text"])
        d.text.weekday() > 1 => AttributeError: 'str' object has no attribute 'weekday' (d["text"] is a str); read the time with
        type(d.get("x")) is not int => true
        type((d.get("x") or {}).get("y")) is not int => true"#;
    filter(lines, Meter::default);
}

#[test]
fn a_strict_lambda_is_that_of_python() {
    let lines = "d.x > 1 => KeyError: 'x'
        d.nil > 1 => TypeError
        d.nil['a'] is None => TypeError
        d.x == 1 or d.one == 1 => KeyError: 'x'
        d.one == 1 or d.x == 1 => true";
    filter(lines, || Meter::default().strict(true));
}

#[test]
fn a_value_that_is_unknown_is_null() {
    let lines = r#"d.x => null
        d.x + 1 => null
        d.nil.lower() => null
        d.x > 1 => null
        [d.x is None, d.nil.a == None, {'b': 1}[d.nil] is not None] => [true,true,false]
        [sum(i.n for i in d['items']), sum([d.nil]), min([d.nil, d.x])] => [9,0,null]
        max(i for i in d.inner) => ValueError
        [max((i.n for i in d['items']), key=key) for key in (abs, str)] => [9,null]
        [d.x, d.one] => [null,1]
        {'a': d.x * 2, 'b': [i.n for i in d['items']]} => {"a":null,"b":[9,null]}
        d.x or '' => ""
        'yes' if d.x else 'no' => "no"
        'yes' if d.x.y is None else 'no' => "yes"
        search.cosine([0, 0 * d.one], [1, 2]) => null
        d.text + 1 => TypeError"#;
    check(lines, |it, document| Ok(it.evaluate(document)?.to_json().replace(' ', "")));
}
