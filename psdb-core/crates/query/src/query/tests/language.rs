//! Proves the behavior of everything that PSDB adds to Python, on one document.

use crate::codec::EncodedDocument;
use crate::query::{EvalError, Meter, Program};
use crate::types::{Limits, Value};

const DOCUMENT: &str = r#"{"name": "Ada", "born": "1815-12-10", "address": {"city": "London"},
    "tags": ["x", "y"], "keys": 1, "count": 3, "title": "Countess", "age": null,
    "seen": "2024-02-29T12:30:15.250+01:00", "zero": -0}"#;

fn run(body: &str) -> Result<Value, EvalError> {
    let document = EncodedDocument::from_json(DOCUMENT.as_bytes(), &Limits::DEFAULT);
    let program = Program::compile(&format!("lambda d: {body}"));
    let program = program.unwrap_or_else(|error| panic!("{body}: {error}"));
    program.evaluate_within(&document.expect("a document"), &Meter::default().strict(true))
}

#[test]
fn extensions_give_values() {
    for (body, json) in [
        ("d.name", "\"Ada\""),
        ("d.address.city.upper()", "\"LONDON\""),
        ("d.count + 1", "4"),
        ("d.title", "\"Countess\""),
        ("d.title.lower()", "\"countess\""),
        ("len(d.keys())", "10"),
        ("d['keys']", "1"),
        ("[t for t in d.tags]", "[\"x\", \"y\"]"),
        ("(d.name, {'n': d.address})", "[\"Ada\", {\"n\": {\"city\": \"London\"}}]"),
        ("bool(re.search('^A.a$', d.name))", "true"),
        ("re.match('(?P<a>.)(.)', d.name)['a']", "\"A\""),
        ("re.fullmatch('A', d.name)", "null"),
        (r"re.findall(r'\<a\>', '<a> a')", r#"["<a>"]"#),
        (r"[re.findall(r'\B', ''), re.findall(r'\B', 'ab')]", r#"[[], [""]]"#),
        ("re.search('(a*)*b', 'aab').group()", r#""aab""#),
        ("re.findall('(a+b?)*?c{1,2}(d*)?', 'abc')", r#"[["ab", ""]]"#),
        ("re.search('(a)(?P<b>b)', 'ab').group(1, 'b', 0) == ('a', 'b', 'ab')", "true"),
        ("re.search('(a)(b)?', 'a').groups() == ('a', None)", "true"),
        ("re.search('(a)(b)?', 'a').groups(default=0)", r#"["a", 0]"#),
        ("datetime.fromisoformat(d.born) < datetime.fromisoformat('1900-01-01')", "true"),
        ("datetime.fromisoformat(d.seen).year", "2024"),
        (
            "datetime.fromisoformat(d.seen) == datetime.fromisoformat('2024-02-29T11:30:15.25Z')",
            "true",
        ),
        ("datetime.fromisoformat(d.seen)", "\"2024-02-29T12:30:15.250000+01:00\""),
        ("datetime.fromisoformat(d.seen).date()", "\"2024-02-29\""),
        ("datetime.fromisoformat(d.seen).isocalendar()", "[2024, 9, 4]"),
        ("date.fromisoformat(d.born) - datetime.date(1815, 12, 11)", "-86400.0"),
        ("datetime.timedelta(minutes=d.count, milliseconds=5)", "180.005"),
        (
            "datetime.datetime(2024, 1, 2, tzinfo=datetime.timezone.utc).astimezone(datetime.UTC)",
            "\"2024-01-02T00:00:00+00:00\"",
        ),
        ("{'date': 1, 'timestamp': 2}.timestamp", "2"),
        ("sorted({'b', 'a'})", "[\"a\", \"b\"]"),
        (
            "(type(-0) is int, -0 == 0, -0, d.zero, type(d.zero) is int, -0.0)",
            "[true, true, 0, 0, true, -0.0]",
        ),
    ] {
        assert_eq!(run(body).map(|value| value.to_json()), Ok(json.to_owned()), "{body}");
    }
}

#[test]
fn extensions_raise_as_python_would() {
    for (body, raised) in [
        ("d.missing", "KeyError: 'missing'"),
        ("d.age.x", "AttributeError: 'NoneType' object has no attribute 'x'"),
        ("d.name.size", "AttributeError: 'str' object has no attribute 'size'"),
        ("d.upper()", "AttributeError: 'dict' object has no attribute 'upper'"),
        ("d.count()", "TypeError: 'int' object is not callable"),
        ("datetime.fromisoformat('x')", "ValueError: Invalid isoformat string: 'x'"),
        (
            "datetime.fromisoformat(d.seen) < datetime.fromisoformat(d.born)",
            "TypeError: can't compare offset-naive and offset-aware datetimes",
        ),
        (
            "re.search('a', d.age)",
            "TypeError: expected string or bytes-like object, got 'NoneType'",
        ),
    ] {
        match run(body) {
            Err(EvalError::Raised(found)) => assert_eq!(found.to_string(), raised, "{body}"),
            other => panic!("{body}: {other:?}"),
        }
    }
}

#[test]
fn what_has_no_defined_answer_ends_the_query() {
    for (body, reason) in [
        ("[x for x in {'a', 'b'}]", "the order of a set is not defined"),
        ("'%s' % d.name", "use an f-string"),
        ("(-8) ** 0.5", "complex"),
        ("re.search('(?=a)', d.name)", "only (?: and (?P< are supported"),
        (r"re.search('(a)\\1', d.name)", r"\1 is not supported"),
        ("re.search('a*+', d.name)", "possessive"),
        ("re.search('a{1000}{1000}{9}', d.name)", "is not supported"),
        ("re.search('a', d.name, 64)", "only re.I, re.M and re.S"),
        ("re.search('a(?i)', d.name)", "(?ims) at the start"),
        (r"re.search(r'[a\S]' * 3, d.name, re.I)", "too large for re.I"),
        ("re.findall('|A', d.name)", "empty matches"),
        (r"re.findall(r'\d{1, 2}', '1')", "without spaces"),
        (r"re.search(r'\b{start}a', 'a')", "without spaces"),
        ("re.findall('a**', 'a')", "nothing to repeat"),
        ("re.search('^*a', 'a')", "nothing to repeat"),
        ("re.match('a)(b', 'ab')", "unopened group"),
        ("re.findall('(a*)*', 'aab')", "repeats an empty match"),
        ("re.search('(a?b{0,2})+', 'aab')[1]", "repeats an empty match"),
        ("re.search('(?:|a)*', 'aab').group()", "repeats an empty match"),
        ("re.sub(' ', '_', 'word ' * 5000)", "re.sub() searches the rest"),
        (r"re.sub('A', r'\1', d.name)", "neither a group nor"),
        ("date.min.strftime('%5Y')", "%5 of strftime"),
        ("datetime.strptime('1', '%U')", "%U of strptime"),
        ("datetime.strptime('٣', '%d')", "digits beyond ASCII"),
        ("timezone(timedelta(), 'Paris')", "names of time zones"),
        ("relativedelta(day=31)", "'day' of relativedelta is not supported"),
        ("datetime.min.replace(fold=1)", "'fold' is not supported"),
        ("timezone.utc", "is not JSON"),
        ("{1}", "put list() or sorted() around it"),
        ("{1: 2}", "JSON has strings only"),
        ("lambda x: x", "is not JSON"),
        ("2 ** 200", "beyond 2^127"),
        ("float('nan')", "a result is NaN"),
        ("{'a': [1e308 * 10]}", "a result is infinite"),
        ("[float('nan')] == [float('nan')]", "NaN"),
        ("str(len) + str(lambda: 1)", "the text of a function is not defined"),
        ("'{0.x}'.format(1)", "attributes in format strings"),
    ] {
        match run(body) {
            Err(EvalError::Limit(found)) => assert!(found.contains(reason), "{body}: {found}"),
            other => panic!("{body}: {other:?}"),
        }
    }
}
