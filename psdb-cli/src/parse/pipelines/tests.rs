//! Proves that each step is the one that Rust builds, from a line and from arguments, that a field
//! stays a text, and that a mistake names its word and what was expected.

use psdb::Value;
use psdb::internal::query::Program;
use psdb::query::Lambda;
use psdb::query::pipeline::{Function, Join, SortKey, Step, Summary};

use crate::command::{Command, Pipeline};
use crate::parse;

fn pipeline(steps: &str) -> Pipeline {
    match parse::line(&format!("from db {steps}")) {
        Ok(Some(Command::Pipeline(pipeline))) => pipeline,
        other => panic!("{steps}: {other:?}"),
    }
}

fn field(name: &str) -> Lambda {
    Lambda::from(format!("lambda d: d.get(\"{name}\")")).for_path()
}

fn names(group: &str) -> String {
    let [Step::Group(Summary { keys, aggregates, .. })] = &pipeline(group).spec.steps[..] else {
        panic!("{group} is not one group");
    };
    let names = keys.iter().map(|it| &*it.0).chain(aggregates.iter().map(|it| &*it.0));
    names.collect::<Vec<_>>().join(" ")
}

#[test]
fn each_step_is_that_of_rust() {
    let (up, down) = (SortKey::ascending, SortKey::descending);
    for (text, step) in [
        ("where lambda d: d['a'] in (1, 2)", Step::Filter("lambda d: d['a'] in (1, 2)".into())),
        ("select 'lambda d: 1'", Step::Select("lambda d: 1".into())),
        ("select 'Major Genre'", Step::Select(field("Major Genre"))),
        (
            "select a.b",
            Step::Select(Lambda::from(r#"lambda d: (d.get("a") or {}).get("b")"#).for_path()),
        ),
        ("set '\"a.b\"' c", Step::Set { name: "a.b".into(), value: field("c") }),
        ("unnest a", Step::Unnest { list: field("a"), name: None }),
        ("unnest a as b", Step::Unnest { list: field("a"), name: Some("b".into()) }),
        ("join o on a", Step::Join(Join::new("o", field("a")))),
        (
            "left join o on a = b.c as n",
            Step::Join(Join::new("o", field("a")).field("b.c").named("n").left()),
        ),
        (
            "sort a desc, b asc,c",
            Step::Sort(vec![down(field("a")), up(field("b")), up(field("c"))]),
        ),
        ("skip 2", Step::Skip(2)),
        ("limit 0", Step::Limit(0)),
        ("sample 3", Step::Sample { size: 3, seed: None }),
        ("sample 3 seed 7", Step::Sample { size: 3, seed: Some(7) }),
        ("into o", Step::InsertInto("o".into())),
    ] {
        assert_eq!(pipeline(text).spec.steps, [step], "{text}");
    }
    assert!(pipeline("").spec.steps.is_empty());
    assert!(pipeline("strict limit 1").spec.strict && pipeline("to a,b.csv strict").spec.strict);
    assert_eq!(pipeline("to a,b.csv strict").to.expect("a file").file, "a,b.csv");
}

#[test]
fn each_aggregate_is_that_of_rust() {
    let (x, by) = (|| field("x"), vec![SortKey::descending(field("y"))]);
    for (text, name, function) in [
        ("count", "count", Function::Count),
        ("count_values x", "count_values_x", Function::CountValues(x())),
        ("count_distinct x", "count_distinct_x", Function::CountDistinct(x())),
        ("sum x", "sum_x", Function::Sum(x())),
        ("avg x as mean", "mean", Function::Average(x())),
        ("min x", "min_x", Function::Min(x())),
        ("max x", "max_x", Function::Max(x())),
        ("median x", "median_x", Function::Percentile(50.0, x())),
        ("percentile 99.5 x", "percentile_x", Function::Percentile(99.5, x())),
        ("stddev x", "stddev_x", Function::Stddev(x())),
        ("collect x", "collect_x", Function::Collect(x())),
        ("top 2 by y desc", "top", Function::Top { size: 2, by: by.clone(), of: None }),
        ("top 2 by y desc of x", "top_x", Function::Top { size: 2, by, of: Some(x()) }),
    ] {
        let expected = Step::Group(Summary::all().with(name, function));
        assert_eq!(pipeline(&format!("group {text}")).spec.steps, [expected], "{text}");
    }
}

#[test]
fn default_names_differ_from_all_others() {
    assert_eq!(names("group a.x, b.x, 'lambda d: 1', 'lambda d: 2'"), "x x2 key key2");
    assert_eq!(names("group avg 'lambda d: 1' avg 'lambda d: 2' avg a.b"), "avg avg2 avg_b");
    assert_eq!(names("group count count sum x as count2"), "count count3 count2");
    assert_eq!(names("group x, y as x"), "x2 x");
}

#[test]
fn a_field_may_have_the_name_of_a_keyword() {
    let keys = vec![SortKey::descending(field("desc")), SortKey::ascending(field("limit"))];
    assert_eq!(pipeline("sort desc desc, limit limit 1").spec.steps[0], Step::Sort(keys));
    assert_eq!(names("group from, to, as as sort max count"), "from to sort max_count");
    assert_eq!(names("group 'count', '\"sum\"' count"), "count sum count2");
    assert_eq!(names("group a, count, top 1 by count, b, sum x"), "a count top sum_x");
}

#[test]
fn commas_are_the_same_in_a_line_and_in_arguments() {
    let expected = pipeline(r#"sort a , 'lambda d: (1, "x")' , 'b c' desc , '"d,e"'"#);
    assert_eq!(expected.lambdas.len(), 4);
    assert_eq!(pipeline(r#"sort a,'lambda d: (1, "x")','b c' desc,'"d,e"'"#), expected);
    for words in [
        &["a", ",", r#"lambda d: (1, "x")"#, ",", "b c", "desc", ",", r#""d,e""#][..],
        &["a,", r#"lambda d: (1, "x"),"#, "b c", "desc,", r#""d,e""#],
        &[r#"a,lambda d: (1, "x")"#, ",b c", r#"desc,"d,e""#],
    ] {
        let all = ["from", "db", "sort"].iter().chain(words).map(ToString::to_string);
        let parsed = parse::arguments(&all.collect::<Vec<_>>()).expect("it is valid");
        assert_eq!(parsed, Command::Pipeline(expected.clone()), "{words:?}");
    }
}

#[test]
fn the_name_of_a_field_stays_a_text() {
    for name in ["x\") or (\"", "it's", "a\\", "\n\0", "é🎬", "", "lambda d: d", "a[0]", "{x}"] {
        let written = Value::String(name.into()).to_json();
        let words = ["from", "db", "select", &format!("a.{written}")].map(str::to_owned);
        let Ok(Command::Pipeline(parsed)) = parse::arguments(&words) else { panic!("{name}") };
        let program = Program::compile(&parsed.lambdas[0]).expect("it is a lambda");

        let value_in = |json: &str| {
            let limits = psdb::Limits::DEFAULT;
            let document =
                psdb::internal::codec::EncodedDocument::from_json(json.as_bytes(), &limits);
            program.evaluate(&document.expect("a document")).expect("no exception")
        };
        assert_eq!(value_in(&format!("{{\"a\": {{{written}: 7}}}}")), Value::Int(7), "{name}");
        assert_eq!(value_in("{}"), Value::Null, "{name}");
    }
}

#[test]
fn only_the_first_lambdas_get_stored_documents() {
    let parsed = pipeline("where a sort b group c count sort count");
    assert_eq!((parsed.source.lambdas.len(), parsed.lambdas.len()), (3, 4));
}

#[test]
fn a_mistake_names_its_word_and_what_was_expected() {
    for (line, parts) in [
        ("from", &["ends after 'from'; expected a database's name"][..]),
        ("from db grup a", &["'grup' after 'db'; expected one of where, ", "mean 'group'?"]),
        ("from a.csv b.csv", &["a pattern such as '*.csv'"]),
        ("from db where", &["ends after 'where'; expected a field or a lambda"]),
        ("from db where a > 1", &["'>' after 'a'", "a condition is a lambda"]),
        ("from db where 'd[\"a\"] > 1'", &["neither a field nor a lambda"]),
        ("from db select a..b", &["'a..b' is neither"]),
        ("from db select ''", &["'' is neither"]),
        ("from db select '\"a'", &["not closed"]),
        ("from db select a, b", &["',' after 'a'", "only lists of keys have commas"]),
        ("from db sort a b", &["'b' after 'a'; expected a comma, or one of asc, desc, where"]),
        ("from db sort a,", &["ends after ','; expected a field or a lambda"]),
        ("from db sort a,,b", &["unexpected ',' after ','"]),
        ("from db set 'lambda d: 1'", &["after 'set'; expected a name"]),
        ("from db set a.b c", &["one name, not the path 'a.b'"]),
        ("from db left o", &["'o' after 'left'; expected 'join'"]),
        ("from db join o a", &["'a' after 'o'; expected 'on'"]),
        ("from db join o on a =", &["expected a field of the other database"]),
        ("from db group", &["ends after 'group'"]),
        ("from db group a averag x", &["'averag' after 'a'", "count_distinct"]),
        ("from db group count, a", &["'a' after ','; expected an aggregate"]),
        ("from db group percentile 101 a", &["from 0 to 100, not '101'"]),
        ("from db group percentile nan a", &["from 0 to 100, not 'nan'"]),
        ("from db group top 2 a", &["'a' after '2'; expected 'by'"]),
        ("from db limit -1", &["'limit' needs a whole number, not '-1'"]),
        ("from db sample 1 seed", &["ends after 'seed'; expected a number"]),
        ("from db into out.csv", &["for a file: to out.csv"]),
        ("from db into o to f", &["not both"]),
        ("from db to", &["expected a file"]),
        ("from db to -", &["standard output"]),
        ("from db to f limit 1", &["'limit' after 'f'; expected one of --format"]),
        ("from db to f --format xlsx", &["'xlsx' after '--format'; expected ndjson"]),
        ("from db limit 1 -o json", &["options stand before the command"]),
        ("explain from db to f.csv", &["a plan goes to no file"]),
        ("stale 5s from db to f.csv", &["'stale' has no 'to'"]),
    ] {
        let failure = parse::line(line).expect_err(line);
        let message = failure.message();
        assert!(parts.iter().all(|part| message.contains(part)), "{line}: {message}");
        assert!(failure.help().is_some_and(|usage| usage.contains("from SOURCE")), "{line}");
    }
}

#[test]
fn a_spelling_of_sql_is_refused_with_the_right_one() {
    for (steps, hint) in [
        ("group count(*)", "write 'count' in 'group'"),
        ("group a COUNT(*)", "write 'count' in 'group'"),
        ("group count, avg(x)", "write 'avg x' in 'group'"),
        ("group count(x)", "write 'count_values x'"),
        ("group count(distinct x)", "write 'count_distinct FIELD'"),
        ("group lower(x)", "is called in a lambda"),
        ("sort a, -Title limit 1", "write 'sort Title desc'"),
        ("select *", "have all fields"),
        ("group by x", "unexpected 'by' before 'x'; 'group' and 'sort' have no 'by'"),
        ("order by x", "write 'sort FIELD'"),
        ("group a count having x", "write 'where' after 'group'"),
        ("count", "write 'group count'"),
        ("group distinct x", "count_distinct FIELD"),
        ("distinct x", "'group FIELD' returns the distinct values"),
        ("group mean x", "write 'avg FIELD'"),
        ("group a mean x", "write 'avg FIELD'"),
        ("group count Director", "write 'group FIELD count'"),
        ("group count limt 1", "did you mean 'limit'?"),
        ("group Major Genre count", "needs quotes: 'Major Genre'"),
        ("where a is null", "a condition is a lambda"),
        ("group avg a.b[2]", r#"'lambda d: d["a"]["b"][2]'"#),
        ("select a.2.b", r#"'lambda d: d["a"][2]["b"]'"#),
        ("limit 2 to nets", "for a database: into nets"),
    ] {
        let failure = parse::line(&format!("from db {steps}")).expect_err(steps);
        assert!(failure.message().contains(hint), "{steps}: {}", failure.message());
    }
    let words = ["from", "db", "group", "count(*)"].map(str::to_owned);
    assert!(parse::arguments(&words).is_err());
}

#[test]
fn a_name_that_looks_like_sql_can_be_written() {
    assert_eq!(
        names(r#"group 'avg(x)', '"-x"', a."2", 2020, by, mean"#),
        "avg(x) -x 2 2020 by mean"
    );
    let words = ["from", "db", "sort", "Price (USD),", "\"count(*)\""].map(str::to_owned);
    assert!(parse::arguments(&words).is_ok());
    for file in ["./nets", "nets --format csv"] {
        assert!(pipeline(&format!("to {file}")).to.is_some());
    }
}
