//! Proves that `now` is the time of the request wherever no variable or parameter hides it, that
//! computed times reach the planner, and that lambdas which replicas run have no clock and nothing
//! else that differs between machines.

use crate::codec::EncodedDocument;
use crate::query::{Arguments, Bindings, Lambda, Predicate, Program, Programs, Purpose, Verdict};
use crate::query::{BoundPrograms, index_lambda, lambda};
use crate::types::{Limits, Timestamp};

/// 2024-02-29T12:00:00.250Z.
const NOON: Timestamp = Timestamp(1_709_208_000_250);

fn document() -> EncodedDocument {
    EncodedDocument::from_json(br#"{"t": 1709000000000}"#, &Limits::DEFAULT).unwrap()
}

/// The values that a client sends with a filter.
fn sent(programs: &Programs, filter: Lambda, now: Timestamp) -> Bindings {
    let mut arguments = Arguments::default();
    let mut text = arguments.take(Purpose::Filter, filter);
    arguments.check(programs, [Some(&mut text), None, None], now).unwrap()
}

/// The value of a lambda on a worker, which is also that of its text with constants.
fn value(programs: &Programs, filter: Lambda, now: Timestamp) -> String {
    let mut text = filter.text().to_owned();
    let bindings = sent(programs, filter, now);
    let program = BoundPrograms::new(programs, bindings.clone()).compile(Purpose::Filter, &text);
    let value = program.unwrap().evaluate(&document());

    bindings.put_into([Some(&mut text), None, None]).unwrap();
    assert_eq!(Program::compile(&text).unwrap().evaluate(&document()), value, "{text}");
    value.unwrap().to_json()
}

#[test]
fn now_is_the_time_of_the_request() {
    let programs = Programs::default();
    for (body, json) in [
        ("now", r#""2024-02-29T12:00:00.250000+00:00""#),
        ("datetime.now()", r#""2024-02-29T12:00:00.250000""#),
        ("datetime.datetime.utcnow() == datetime.today() == now.replace(tzinfo=None)", "true"),
        ("datetime.now(tz=timezone(timedelta(hours=13))).hour", "1"),
        ("[date.today(), datetime.date.today()]", r#"["2024-02-29", "2024-02-29"]"#),
        ("f'{now:%Y} {f\"{date.today()}\"} {d.t % 10}'", r#""2024 2024-02-29 0""#),
        ("(now - datetime.fromtimestamp(d['t'] / 1000, timezone.utc)).days", "2"),
        ("[now for now in [1]] + [(lambda now: now)(2), now.day]", "[1, 2, 29]"),
    ] {
        // The cache has seen the text at another time.
        let text = format!("lambda d: {body}");
        value(&programs, lambda(&text), Timestamp(0));
        assert_eq!(value(&programs, lambda(&text), NOON), json, "{body}");
    }

    assert_eq!(value(&programs, lambda("lambda now: now['t'] > 0"), NOON), "true");
    let hidden = lambda("lambda d: [d['t'] > now, f'{now!r}', date.today().day]").bind("now", &5);
    assert_eq!(value(&programs, hidden, NOON), r#"[true, "5", 29]"#);
    assert!(sent(&programs, lambda("lambda d: d['now'] == 'today'"), NOON).is_empty());
}

#[test]
fn a_call_of_now_is_refused_before_the_query_runs() {
    let refused = lambda("lambda d: d.t < now()").compile_at(NOON).expect_err("refused");
    assert!(refused.to_string().contains("without parentheses"), "{refused}");
}

#[test]
fn computed_times_are_constants_to_the_planner() {
    let condition = |body: &str| {
        let program = lambda(format!("lambda d: {body}")).compile_at(NOON).unwrap();
        format!("{:?}", program.with_constants().known_condition().expect(body))
    };
    for (computed, constant) in [
        ("(now - timedelta(days=7)).timestamp() * 1000", "1708603200250.0"),
        ("int(datetime.now().timestamp()) - 60", "1709207940"),
        ("str(date.today() - timedelta(weeks=1))", "'2024-02-22'"),
        ("now.isoformat(timespec='hours')", "'2024-02-29T12+00:00'"),
        ("datetime(2024, 1, 2).strftime('%Y/%m/%d')", "'2024/01/02'"),
        ("now.year", "2024"),
        ("math.sqrt(4)", "2.0"),
    ] {
        let [a, b] = [computed, constant].map(|it| condition(&format!("d.a.date >= {it}")));
        assert_eq!(a, b);
    }
}

#[test]
fn replicas_run_nothing_that_differs_between_them() {
    for (body, reason) in [
        ("d.t < now.timestamp()", "'now' cannot be used here"),
        ("d.t < str(date.today())", "'date.today' cannot be used here"),
        ("d.t < now()", "not a function"),
        ("[now for datetime in d.t]", "another name"),
        ("math.sin(d.t)", "cannot use 'math.sin'"),
        ("f'{(math).log(d.t)}'", "cannot use 'math.log'"),
        ("map(math.exp, d.t)", "cannot use 'math.exp'"),
        ("re.sub('a', '', d.t)", "cannot use 're'"),
    ] {
        let text = format!("lambda d: {body}");
        for error in [index_lambda::path(&text).err(), Predicate::checked(&text).err()] {
            assert!(error.expect(body).to_string().contains(reason), "{body}");
        }
    }
    assert!(index_lambda::path("lambda d: math.floor(math.sqrt(d.log))").is_ok());

    // The filter of a transaction has the time of its request.
    let verdict = |text: &str, now| {
        let bindings = sent(&Programs::default(), lambda(text), now);
        Predicate::of_filter(text, &bindings, false).judge(&document())
    };
    let past = "lambda d: d.t < now.timestamp() * 1000";
    assert_eq!([NOON, Timestamp(0)].map(|now| verdict(past, now)), [Verdict::True, Verdict::False]);
    assert!(matches!(verdict("lambda d: math.cos(d.t) > 2", NOON), Verdict::Undecided(_)));
}
