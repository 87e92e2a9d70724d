//! Proves that plans do not change answers. For random documents, lambdas and indexes, a query
//! through indexes returns the same results as a scan, in the same order, page by page. So does the
//! same query with its constants as parameters. These queries skip errors, so that most have
//! results. Without that, a query fails with every plan or with none.

use proptest::prelude::*;

use super::parameters::Replaced;
use crate::env::Env;
use crate::query::execute::executor::tests::Memory;
use crate::query::pipeline::{
    Compiled, End, PipelineSpec, Reducer, ShardPart, Step, Summary, Surroundings, value_of,
};
use crate::query::plan::planner::choose;
use crate::query::{
    Aggregate, Among, Asked, Counted, Execution, Found, Meter, PlanTree, Program, Programs,
    Skipped, candidates, count_within, explain, id_of, lambda,
};
use crate::types::{DocumentId, Error, Timestamp, Value};

const FIELDS: [&str; 3] = ["a", "b", "c"];
const INDEXES: [&str; 9] =
    ["a", "b", "c.x", "a,b", "b,a", "c", "a,c.x,b", "c.x,a", "lambda d: d['a'] + 1"];

fn scalar() -> impl Strategy<Value = String> {
    let fixed = [
        "null",
        "true",
        "false",
        "0",
        "1",
        "1.0",
        "2",
        "-1",
        "0.5",
        "-0.0",
        "\"\"",
        "\"a\"",
        "\"ab\"",
        "\"b\"",
        "9007199254740993",
        "9007199254740992.0",
        "18446744073709551615",
    ];
    // Two long strings that are cut to the same key.
    let long = |end: char| format!("\"{}{end}\"", "x".repeat(600));
    let mut all: Vec<String> = fixed.map(str::to_owned).to_vec();
    all.extend([long('p'), long('q')]);
    prop::sample::select(all)
}

fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        6 => scalar(),
        2 => prop::collection::vec(scalar(), 0..4).prop_map(|items| format!("[{}]", items.join(","))),
        1 => Just("{}".to_owned()),
        2 => scalar().prop_map(|value| format!("{{\"x\": {value}}}")),
    ]
}

fn body() -> impl Strategy<Value = String> {
    prop::collection::vec(prop::option::weighted(0.8, value()), 3).prop_map(|values| {
        let fields = FIELDS.iter().zip(values);
        let fields = fields.filter_map(|(name, value)| Some(format!("\"{name}\": {}", value?)));
        fields.collect::<Vec<_>>().join(", ")
    })
}

/// A constant in Python.
fn constant() -> impl Strategy<Value = String> {
    scalar().prop_map(|json| match json.as_str() {
        "null" => "None".into(),
        "true" => "True".into(),
        "false" => "False".into(),
        _ => json,
    })
}

/// An expression that reads a field.
fn field() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("d['{f}']")),
        4 => prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("d.get('{f}')")),
        1 => (prop::sample::select(FIELDS.to_vec()), constant())
            .prop_map(|(f, c)| format!("d.get('{f}', {c})")),
        1 => prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("d.{f}")),
        2 => prop::sample::select(vec![
            "d['c']['x']", "d.get('c', {}).get('x')", "d.c.x", "d['c'].get('x', 1)", "d.get('a', [])",
            "d.get('a', ['a', 1])", "(d.get('c') or {}).get('x')", "(d['c'] or {})['x']", "(d['a'] + 1)",
        ]).prop_map(str::to_owned),
        2 => (prop::sample::select(FIELDS.to_vec()), computed()).prop_map(|(f, c)| format!("d.get('{f}', {c})")),
        3 => (prop::sample::select(FIELDS.to_vec()), computed(), "(\\['x'\\])?")
            .prop_map(|(f, c, inner)| format!("(d['{f}'] if '{f}' in d else {c}){inner}")),
    ]
}

/// A default that is not a constant. Some of them raise.
fn computed() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("1 / 0".to_owned()),
        Just("d".to_owned()),
        Just("[*d.get('b', [])]".to_owned()),
        Just("{d.get('a'): 1}".to_owned()),
        prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("d['{f}']")),
        prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("d.get('{f}', 1)")),
        prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("d.{f} < 2")),
    ]
}

fn condition() -> impl Strategy<Value = String> {
    let comparator = || prop::sample::select(vec!["==", "<", "<=", ">", ">=", "!="]);
    let prefix = || prop::sample::select(vec!["", "a", "ab", "x"]);
    prop_oneof![
        6 => (field(), comparator(), constant()).prop_map(|(f, c, v)| format!("{f} {c} {v}")),
        1 => (constant(), comparator(), field()).prop_map(|(v, c, f)| format!("{v} {c} {f}")),
        1 => (constant(), comparator(), field(), comparator(), constant())
            .prop_map(|(a, c, f, e, b)| format!("{a} {c} {f} {e} {b}")),
        1 => (field(), prop::collection::vec(constant(), 0..4))
            .prop_map(|(f, values)| format!("{f} in [{}]", values.join(", "))),
        1 => (field(), prop::collection::vec(constant(), 1..4))
            .prop_map(|(f, values)| format!("{f} in {{{}}}", values.join(", "))),
        2 => (constant(), field()).prop_map(|(v, f)| format!("{v} in {f}")),
        2 => ("any|all", field(), prop::collection::vec(constant(), 0..4))
            .prop_map(|(each, f, all)| format!("{each}(t in {f} for t in [{}])", all.join(", "))),
        2 => ("any|all", comparator(), constant(), field(), "( if x)?")
            .prop_map(|(each, c, v, f, only)| format!("{each}(x {c} {v} for x in {f}{only})")),
        1 => (field(), prefix()).prop_map(|(f, p)| format!("{f}.startswith('{p}')")),
        1 => (field(), prefix()).prop_map(|(f, p)| format!("{f}.startswith(('{p}', 'b'))")),
        1 => field().prop_map(|f| format!("{f} is None")),
        1 => field().prop_map(|f| format!("{f} is True")),
        1 => field(),
        1 => field().prop_map(|f| format!("not {f}")),
        1 => prop::sample::select(FIELDS.to_vec()).prop_map(|f| format!("'{f}' in d")),
        1 => (field(), prop::collection::vec(constant(), 0..3))
            .prop_map(|(f, values)| format!("{f} == [{}]", values.join(", "))),
    ]
}

fn predicate() -> impl Strategy<Value = String> {
    condition().prop_recursive(3, 8, 3, |inner| {
        let many = prop::collection::vec(inner, 2..4);
        (many, any::<bool>(), prop::bool::weighted(0.1)).prop_map(|(parts, and, not)| {
            let parts: Vec<String> = parts.into_iter().map(|part| format!("({part})")).collect();
            let joined = parts.join(if and { " and " } else { " or " });
            if not { format!("not ({joined})") } else { joined }
        })
    })
}

/// The text of a time near a new year, in any form that `fromisoformat` reads.
fn time() -> impl Strategy<Value = String> {
    let day = "2020-12-3[01]|2021-01-0[1-4]|2020123[01]|2021010[1-4]|2020-W53-[3-7]|2021W011";
    let clock = "[T ](00|11|23)(:00|:59:59\\.5|3000)?(Z|\\+00:00|\\+23:30|-23:30|\\+0530|-08)?";
    (day, prop::option::weighted(0.9, clock)).prop_map(|(day, it)| day + &it.unwrap_or_default())
}

/// A document whose field `a` mostly has a time.
fn timed_body() -> impl Strategy<Value = String> {
    let time = || time().prop_map(|text| format!("\"{text}\""));
    let listed = time().prop_map(|it| format!("[{it}]"));
    (prop_oneof![12 => time(), 1 => value(), 1 => listed], 0..3)
        .prop_map(|(a, b)| format!("\"a\": {a}, \"b\": {b}"))
}

fn question_about_times() -> impl Strategy<Value = Question> {
    const AT: &str = "datetime.fromisoformat(d['a'])";
    let read = || time().prop_map(|text| format!("datetime.fromisoformat('{text}')"));
    let compared = || ("==|<|<=|>|>=|!=", read());
    let condition = prop_oneof![
        4 => compared().prop_map(|(c, t)| format!("{AT} {c} {t}")),
        2 => (read(), compared()).prop_map(|(s, (c, t))| format!("{s} <= {AT} {c} {t}")),
        1 => (read(), read()).prop_map(|(s, t)| format!("{AT} in ({s}, {t})")),
        1 => compared().prop_map(|(c, t)| format!("{AT}.date() {c} {t}.date()")),
        1 => compared().prop_map(|(c, t)| format!("date.fromisoformat(d['a']) {c} {t}.date()")),
        1 => compared()
            .prop_map(|(c, t)| format!("any(datetime.fromisoformat(x) {c} {t} for x in d['a'])")),
        1 => time().prop_map(|text| format!("d['a'] > '{text}'")),
        2 => "d\\['b'\\] == [01]|True",
    ];
    let filter = (prop::collection::vec(condition, 1..3), " and | or ");
    let key = prop::sample::select(vec![
        AT,
        "d['a']",
        "d.get('a') and datetime.fromisoformat(d.a)",
        "datetime.fromisoformat(d['a'] if 'a' in d else '2021-01-01')",
    ]);
    let order = prop::option::of((key.prop_map(str::to_owned), any::<bool>()));
    (filter, order, prop::option::weighted(0.7, 0..9_u64), 1..9_usize).prop_map(
        |((parts, word), order, limit, page)| Question {
            filter: parts.join(&word),
            order,
            limit,
            page,
        },
    )
}

/// A query with its page size.
#[derive(Clone, Debug)]
struct Question {
    filter: String,
    order: Option<(String, bool)>,
    limit: Option<u64>,
    page: usize,
}

fn question() -> impl Strategy<Value = Question> {
    let order = prop::option::of((field(), any::<bool>()));
    let filter = prop_oneof![4 => predicate(), 1 => Just("True".to_owned())];
    (filter, order, prop::option::weighted(0.7, 0..9_u64), 1..9_usize)
        .prop_map(|(filter, order, limit, page)| Question { filter, order, limit, page })
}

fn compile(text: &str) -> Program {
    Program::compile(&format!("lambda d: {text}")).unwrap_or_else(|e| panic!("{text}: {e}"))
}

fn skipping() -> Meter {
    Meter::default().skipping_errors(true)
}

fn count(source: &Memory, filter: Option<&Program>) -> Result<Counted, Error> {
    count_within(source, filter, &skipping())
}

/// Whether each way to ask fails without a limit, if it does not skip errors; and how many
/// documents a count skips.
fn failures(source: &Memory, question: &Question) -> ([bool; 3], Option<u64>) {
    let filter = compile(&question.filter);
    let order = question.order.as_ref().map(|(key, descending)| (compile(key), *descending));
    let mut query = Execution::new(source.clone(), Some(filter.clone()), order, None);
    let mut pages = std::iter::repeat_with(|| query.next_page(question.page, usize::MAX));
    let last = pages.find(|page| !page.as_ref().is_ok_and(|page| !page.finished));
    let failed = [
        last.is_some_and(|page| page.is_err()),
        count_within(source, Some(&filter), &Meter::default()).is_err(),
        selected_within(source, &filter, &Meter::default()).is_err(),
    ];
    (failed, count(source, Some(&filter)).ok().map(|counted| counted.skipped.count))
}

/// The ids and keys of all results, or the error.
fn answer(source: &Memory, question: &Question) -> Result<Vec<(String, Option<Value>)>, String> {
    answer_with(source, question, &compile)
}

fn answer_with(
    source: &Memory,
    question: &Question,
    compile: &dyn Fn(&str) -> Program,
) -> Result<Vec<(String, Option<Value>)>, String> {
    let order = question.order.as_ref().map(|(key, descending)| (compile(key), *descending));
    let filter = Some(compile(&question.filter));
    let mut execution =
        Execution::new(source.clone(), filter, order, question.limit).metered(skipping());
    let mut all = Vec::new();
    loop {
        let page = execution.next_page(question.page, usize::MAX).map_err(|e| cause(&e))?;
        let shown = |found: Found| (id_of(&found.document).to_owned(), found.key);
        all.extend(page.found.into_iter().map(shown));
        if page.finished {
            return Ok(all);
        }
    }
}

/// The text of an error without the type of a wrong key. If several documents have one, it names
/// that of the first one that the plan reads.
fn cause(error: &impl ToString) -> String {
    let mut text = error.to_string();
    text.truncate(text.find(" with a key of type ").unwrap_or(text.len()));
    text
}

/// As [`answer`], but each page is a query of its own that begins after the last result.
fn answer_by_places(
    source: &Memory,
    question: &Question,
) -> Result<Vec<(String, Option<Value>)>, String> {
    let mut all = Vec::new();
    let mut last = None;
    let mut left = question.limit.unwrap_or(u64::MAX);

    loop {
        let order = question.order.as_ref().map(|(key, descending)| (compile(key), *descending));
        let filter = Some(compile(&question.filter));
        let page_limit = left.min(question.page as u64);
        let execution = Execution::new(source.clone(), filter, order, Some(page_limit));
        let page = execution.metered(skipping()).after(last).next_page(usize::MAX, usize::MAX);
        let found = page.map_err(|e| cause(&e))?.found;

        left -= found.len() as u64;
        let is_last = (found.len() as u64) < page_limit || left == 0;
        last = found.last().map(|f| (f.key.clone(), DocumentId::from(id_of(&f.document))));
        all.extend(found.into_iter().map(|f| (id_of(&f.document).to_owned(), f.key)));
        if is_last {
            return Ok(all);
        }
    }
}

/// The indexes of a plan, and the keys that it reads.
fn keys_of(plan: &PlanTree) -> Vec<Value> {
    let own = ["index", "keys"].into_iter().filter_map(|fact| plan.get(fact).cloned());
    own.chain(plan.inputs.iter().flat_map(keys_of)).collect()
}

/// The ids of the matches among the candidates of a change, or the error.
fn selected(source: &Memory, filter: &Program) -> Result<Vec<DocumentId>, Error> {
    selected_within(source, filter, &skipping())
}

fn selected_within(
    source: &Memory,
    filter: &Program,
    meter: &Meter,
) -> Result<Vec<DocumentId>, Error> {
    let among = Among::After(None);
    let (mut ids, mut skipped) = (Vec::new(), Skipped::default());
    for document in candidates(source, filter, &among, meter)? {
        let document = document?;
        if skipped.matches(Some(filter), &document, meter)? {
            ids.push(DocumentId::from(id_of(&document)));
        }
    }
    Ok(ids)
}

/// The groups with their sizes, or the error. A key may be a dict with keys that are not strings,
/// which is an error.
fn groups(source: &Memory, key: &str, filter: Option<&str>) -> Result<Vec<Value>, Error> {
    let of = |body: &str| lambda(format!("lambda d: {body}"));
    let group = Step::Group(Summary::of_aggregates(of(key), &[Aggregate::Count]));
    let steps = filter.map(|filter| Step::Filter(of(filter))).into_iter().chain([group]).collect();
    let (programs, env) = (Programs::default(), Env::memory());
    let surroundings = Surroundings {
        programs: &programs,
        env: &env,
        now: Timestamp(0),
        database: "d",
        files: &[],
        values: &[],
    };
    let spec = PipelineSpec { steps, ..PipelineSpec::default() };
    let Compiled::Whole(mut plan) = Compiled::of(&spec, &surroundings)? else {
        panic!("it has no let")
    };
    let segment = plan.next_segment(true);
    let (label, End::Group(grouping)) = segment.end.clone() else { panic!("it has no groups") };

    let part = ShardPart { segment, hidden: Vec::new(), deny_full_scan: false };
    let mut run = part.begin(source.clone(), (&programs, &env), &skipping)?;
    let (mut reducer, mut groups) = (Reducer::new(label, grouping), Vec::new());
    loop {
        let is_finished = run.is_finished();
        let mut rows = reducer.reduce((!is_finished).then(|| run.next_page()).transpose()?)?;
        while let Some(row) = rows.take() {
            groups.push(value_of(row.value)?);
        }
        if is_finished {
            return Ok(groups);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_500, ..ProptestConfig::default() })]

    #[test]
    fn parameters_change_no_answer_and_no_plan(
        bodies in prop::collection::vec(body(), 0..30),
        indexes in prop::sample::subsequence(INDEXES.to_vec(), 1..4),
        question in question(),
    ) {
        let scanned = Memory::new(&bodies, None);
        let indexed = Memory::new(&bodies, Some(&indexes.join(";"))).with_inflated_count();
        let expected = answer(&scanned, &question);
        let described = |compile: &dyn Fn(&str) -> Program| {
            let filter = compile(&question.filter);
            let order = question.order.as_ref().map(|(key, descending)| (compile(key), *descending));
            let order = order.as_ref().map(|(key, descending)| (key, *descending));
            let asked = Asked { filter: Some(&filter), order, limit: question.limit, ..Asked::default() };
            // The plan that runs has no values in its texts, so its keys are compared.
            let chosen = choose(&indexed, asked.plan_request()).expect("a source in memory");
            let ran = (keys_of(&chosen.plan.tree()), chosen.documents, chosen.is_complete);
            let counts = [&scanned, &indexed].map(|source| count(source, Some(&filter)));
            (explain(&indexed, &asked), ran, counts)
        };
        let written = described(&compile);

        let programs = Programs::default();
        for replaced in Replaced::ALL {
            let bound = |body: &str| replaced.compile(&programs, &format!("lambda d: {body}")).expect("a lambda");
            for source in [&scanned, &indexed] {
                let found = answer_with(source, &question, &bound);
                prop_assert_eq!(&found, &expected, "{:?}: {:?} with {:?}", replaced, &question, &indexes);
            }
            prop_assert_eq!(&described(&bound), &written, "{:?}: {:?} with {:?}", replaced, &question, &indexes);
        }
    }

    #[test]
    fn plans_change_no_answer(
        bodies in prop::collection::vec(body(), 0..30),
        indexes in prop::sample::subsequence(INDEXES.to_vec(), 1..4),
        question in question(),
        key in field(),
    ) {
        let scanned = Memory::new(&bodies, None);
        let indexed = Memory::new(&bodies, Some(&indexes.join(";")));

        let expected = answer(&scanned, &question);
        let filter = compile(&question.filter);
        let counted = count(&scanned, Some(&filter)).map_err(|e| e.to_string());
        let selected = selected(&scanned, &filter);
        let large = indexed.clone().with_inflated_bytes();
        for source in [indexed.clone(), indexed.with_inflated_count(), large] {
            let found = answer(&source, &question);
            prop_assert_eq!(&found, &expected, "{:?} with {:?}", &question, &indexes);

            let found = answer_by_places(&source, &question);
            prop_assert_eq!(&found, &expected, "{:?} with {:?}, by places", &question, &indexes);

            let failed = failures(&source, &question);
            prop_assert_eq!(failed, failures(&scanned, &question), "{:?} with {:?}", &question, &indexes);

            let recounted = count(&source, Some(&filter)).map_err(|e| e.to_string());
            prop_assert_eq!(
                recounted.map(|c| c.count), counted.clone().map(|c| c.count),
                "{} with {:?}", &question.filter, &indexes
            );

            prop_assert_eq!(self::selected(&source, &filter), selected.clone(), "{}", &question.filter);
            prop_assert_eq!(groups(&source, &key, None), groups(&scanned, &key, None), "{}", &key);
            prop_assert_eq!(
                groups(&source, &key, Some(&question.filter)),
                groups(&scanned, &key, Some(&question.filter))
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn an_index_of_texts_changes_no_answer_about_their_times(
        bodies in prop::collection::vec(timed_body(), 0..40),
        indexes in prop::sample::select(vec!["a", "b,a", "a,b", "a;b"]),
        questions in prop::collection::vec(question_about_times(), 4),
    ) {
        let scanned = Memory::new(&bodies, None);
        let indexed = Memory::new(&bodies, Some(indexes));
        for question in &questions {
            let (expected, filter) = (answer(&scanned, question), compile(&question.filter));
            let counted = |source| count(source, Some(&filter)).map(|it| it.count).ok();
            let sources = [indexed.clone().with_inflated_count(), indexed.clone().with_inflated_bytes()];
            for source in sources.iter().chain([&indexed]) {
                prop_assert_eq!(&answer(source, question), &expected, "{:?}", question);
                prop_assert_eq!(&answer_by_places(source, question), &expected, "{:?}", question);
                prop_assert_eq!(counted(source), counted(&scanned), "{:?}", question);
                prop_assert_eq!(failures(source, question), failures(&scanned, question), "{:?}", question);
            }
        }
    }

    /// The filter asks for an element of an array, and for values of further fields of the same
    /// index.
    #[test]
    fn further_fields_join_in_behind_elements(
        bodies in prop::collection::vec(body(), 0..40),
        element in prop::sample::select(vec!["'a'", "'b'", "1", "None", "''"]),
        all in "d\\['[bc]'\\] (==|<|>=) (1|'a')( and d\\.get\\('[bc]'\\) (==|<=) (0|1|'b'))?",
        indexes in prop::sample::select(vec!["a,b", "a,c,b", "a,b,c"]),
    ) {
        let filter = compile(&format!("{element} in d['a'] and {all}"));
        let scanned = Memory::new(&bodies, None);
        let indexed = Memory::new(&bodies, Some(indexes)).with_inflated_count();
        prop_assert_eq!(selected(&indexed, &filter), selected(&scanned, &filter));
        let counted = |source| count(source, Some(&filter)).map(|counted| counted.count).ok();
        prop_assert_eq!(counted(&indexed), counted(&scanned));
    }
}

#[test]
fn a_missing_field_is_no_more_certain_than_what_it_reads_as() {
    // A missing field reads as 1 here. The key of 1 is that of `True`, but 1 is not `True`.
    let bodies = ["\"a\": 3".to_owned(), "\"b\": true".to_owned()];
    for (filter, matching) in [("d.get('b', 1) is True", 1), ("d.get('b', 1) == True", 2)] {
        let filter = compile(filter);
        for indexes in ["b", "b,a"] {
            let indexed = Memory::new(&bodies, Some(indexes));
            for source in [indexed.clone(), indexed.with_inflated_count()] {
                let counted = count(&source, Some(&filter)).expect("no limit is met").count;
                assert_eq!(counted, matching, "{} with {indexes}", filter.text());
            }
        }
    }
}

#[test]
fn what_a_missing_field_reads_as_may_hold_what_is_asked_for() {
    let bodies = ["\"a\": [\"x\"]", "\"a\": []", "\"b\": 1"].map(str::to_owned);
    for (filter, matching) in [
        ("'x' in d.get('a', ['y', 'x'])", 2),
        ("'x' in d.get('a', ['y'])", 1),
        ("'x' in d.get('a', 'xyz')", 2),
    ] {
        let filter = compile(filter);
        for indexes in ["a", "a,b"] {
            let source = Memory::new(&bodies, Some(indexes)).with_inflated_count();
            let counted = count(&source, Some(&filter)).expect("no limit is met").count;
            assert_eq!(counted, matching, "{} with {indexes}", filter.text());
        }
    }
}

#[test]
fn a_default_that_raises_does_so_where_the_field_is_there() {
    let bodies = ["\"a\": 1, \"b\": 1", "\"a\": 1", "\"b\": 1"].map(str::to_owned);
    for (filter, matching) in [
        ("d.get('a', d['b']) == 1", 2),
        ("d.get('a', 1 / 0) == 1", 0),
        ("d.get('a', d.get('b')) == 1", 3),
    ] {
        for indexes in [None, Some("a"), Some("a,b")] {
            let source = Memory::new(&bodies, indexes);
            for source in [source.clone(), source.with_inflated_count()] {
                let counted = count(&source, Some(&compile(filter))).expect("no limit is met");
                assert_eq!(counted.count, matching, "{filter} with {indexes:?}");
            }
        }
    }
    let source = Memory::new(&bodies, Some("a"));
    assert_eq!(groups(&source, "d.get('a', d['b'])", None).map(|groups| groups.len()), Ok(2));
}

#[test]
fn many_of_one_value_are_walked_in_the_order_of_their_ids() {
    let bodies: Vec<String> = (0..600).map(|n| format!("\"a\": {}", n % 3)).collect();
    let scanned = Memory::new(&bodies, None);
    let indexed = Memory::new(&bodies, Some("a"));
    for (limit, descending) in [(5, false), (5, true), (210, true), (450, true), (450, false)] {
        let order = Some(("d['a']".to_owned(), descending));
        let question = Question { filter: "True".into(), order, limit: Some(limit), page: 1_000 };
        assert_eq!(answer(&indexed, &question), answer(&scanned, &question));
        for source in [indexed.clone().with_inflated_count(), indexed.clone().with_inflated_bytes()]
        {
            assert_eq!(answer(&source, &question), answer(&scanned, &question));
        }
    }
    assert_eq!(groups(&indexed, "d['a']", None), groups(&scanned, "d['a']", None));
    assert_eq!(groups(&indexed, "d['a']", None).map(|groups| groups.len()), Ok(3));
}

#[test]
fn large_values_come_in_parts() {
    // Null and a missing field are one value for `get`. An index with a further field has the ids
    // of one value in another order.
    let body = |n: usize| match n % 4 {
        0 => String::new(),
        1 => "\"a\": null".to_owned(),
        _ => format!("\"a\": 1, \"b\": {}", n * 7 % 10),
    };
    let bodies: Vec<String> = (0..900).map(body).collect();
    let scanned = Memory::new(&bodies, None);
    for indexes in ["a", "a,b"] {
        let indexed = Memory::new(&bodies, Some(indexes)).with_inflated_bytes();
        for (key, descending) in [("d.get('a')", false), ("d.get('a')", true), ("d['a']", true)] {
            let order = Some((key.to_owned(), descending));
            let question = Question { filter: "True".into(), order, limit: None, page: 100 };
            assert_eq!(answer(&indexed, &question), answer(&scanned, &question), "{question:?}");
        }
    }
}

#[test]
fn a_range_and_a_value_that_are_cut_to_one_key_are_walked_once() {
    let long = |end: char| format!("{}{end}", "x".repeat(600));
    let bodies = [format!("\"a\": \"{}\", \"b\": 1", long('p'))];
    for indexes in ["a", "a,b"] {
        let source = Memory::new(&bodies, Some(indexes)).with_inflated_count();
        for filter in [
            format!("d['a'] <= '{}' or d['a'] == '{}'", long('p'), long('q')),
            format!("d['a'] in ('{}', '{}') and d['b'] == 1", long('p'), long('q')),
        ] {
            assert_eq!(count(&source, Some(&compile(&filter))).expect("counts").count, 1);
        }
    }
}
