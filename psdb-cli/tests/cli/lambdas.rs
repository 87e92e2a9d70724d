//! Proves that lambdas find in the films what Python would find, with an index and without, and
//! that a lambda outside the query language is refused with its column and changes nothing.

use serde_json::Value;

use crate::support::films::{COUNT, films};
use crate::support::run;

/// The films, to compute the expected results in another way.
fn originals() -> Vec<Value> {
    let text = std::fs::read_to_string(films().path).expect("the films");
    text.lines().map(|line| serde_json::from_str(line).expect("a film")).collect()
}

/// Runs `script` on the imported films and returns the objects after the import's.
fn on_films(index: &str, script: &str) -> Vec<Value> {
    let films = films();
    let script = format!("create films {index}\nuse films\nimport {}\n{script}", films.path);
    let ran = run(&["-o", "json", "--keep-going"], script);
    let mut objects = ran.objects();
    assert_eq!(objects[2]["imported"], COUNT, "{}", ran.err);
    objects.drain(..3);
    objects
}

/// Counts with lambdas are those that plain Rust code computes from the file.
#[test]
fn the_tour_of_the_films() {
    let films = films();
    let script = format!(
        "create films [\"Director\"]\nuse films\nimport {}\ncount\n\
         count lambda d: d[\"IMDB Rating\"] > 8.5\n\
         count lambda d: d.get(\"Director\") == \"Steven Spielberg\"\n",
        films.path
    );
    let ran = run(&["-o", "simple"], script);
    assert_eq!(ran.code, 0, "{}", ran.err);

    let originals = originals();
    let rated = originals.iter().filter(|f| f["IMDB Rating"].as_f64().is_some_and(|r| r > 8.5));
    let by_spielberg = originals.iter().filter(|film| film["Director"] == "Steven Spielberg");
    let expected = format!("{COUNT}\n{}\n{}\n", rated.count(), by_spielberg.count());

    assert!(ran.out.ends_with(&expected), "{} should end with {expected}", ran.out);
    if films.is_real() {
        assert!(ran.out.ends_with("3201\n35\n23\n"), "{}", ran.out);
    }
}

/// A query has the same count with an index and without one.
#[test]
fn an_index_changes_no_answer() {
    let director = originals().iter().find_map(|f| f["Director"].as_str().map(str::to_owned));
    let director = director.expect("a film with a director");

    let script = format!(
        "count lambda d: d.get(\"Director\") == \"{director}\"\n\
         count lambda d: d[\"Director\"] == \"{director}\" and d[\"IMDB Rating\"] > 5\n\
         count lambda d: d[\"Director\"] is None\n\
         count lambda d: d.get(\"Director\") != \"{director}\"\n\
         count lambda d: d[\"Director\"] > \"S\"\n\
         count lambda d: \"A\" <= d[\"Director\"] < \"C\"\n"
    );
    let with = on_films("[\"Director\"]", &script);
    let without = on_films("", &script);
    let counts = |objects: &[Value]| objects.iter().map(|o| o["count"].clone()).collect::<Vec<_>>();
    assert_eq!(counts(&with), counts(&without));
    assert!(with[0]["count"].as_u64() > Some(0), "{}", with[0]);
}

/// Sort, skip and limit apply to the results of all shards together.
#[test]
fn results_are_sorted_skipped_and_limited_across_shards() {
    let lines: Vec<String> = (0..100)
        .map(|n| format!("insert {{\"_id\": \"{n:03}\", \"n\": {}}}", (n * 37) % 100))
        .collect();
    let script = format!(
        "create c shards=4\nuse c\n{}\n\
         query 'lambda d: d[\"n\"] >= 10' sort 'lambda d: d[\"n\"]' skip 5 limit 3\n\
         query \"lambda d: True\" sort 'lambda d: d[\"n\"] % 10' desc limit 2\n\
         query lambda d: d[\"n\"] < 3\n",
        lines.join("\n")
    );

    let ran = run(&["-o", "json"], script);
    assert_eq!(ran.code, 0, "{}", ran.out);
    let objects = ran.objects();

    let numbers = |at: usize| -> Vec<u64> {
        let documents = objects[at]["documents"].as_array().expect("documents");
        documents.iter().filter_map(|d| d["n"].as_u64()).collect()
    };

    assert_eq!(numbers(102), [15, 16, 17]);
    // Equal keys come in the order of their ids.
    assert_eq!(numbers(103).iter().map(|n| n % 10).collect::<Vec<_>>(), [9, 9]);

    // Without `sort` the documents come in the order of their ids.
    let mut by_id: Vec<(u64, u64)> =
        (0..100).map(|n| (n, (n * 37) % 100)).filter(|(_, n)| *n < 3).collect();
    by_id.sort_unstable();
    assert_eq!(numbers(104), by_id.iter().map(|(_, n)| *n).collect::<Vec<_>>());
}

/// With `--skip-errors`, documents on which a lambda raises are counted, and the first is named.
#[test]
fn documents_on_which_a_lambda_raises_are_counted() {
    let script = "create c\nuse c\ninsert {\"_id\": \"a\", \"n\": 1}\ninsert {\"_id\": \"b\", \"n\": []}\n\
                  insert {\"_id\": \"c\", \"n\": \"2\"}\ncount lambda d: d[\"n\"] > 0\n";
    let json = run(&["--skip-errors", "-o", "json"], script);
    let answer = &json.objects()[5];
    assert_eq!((&answer["count"], &answer["skipped"]), (&1.into(), &2.into()), "{answer}");
    assert_eq!(answer["first_error"]["id"], "b");
    let message = answer["first_error"]["message"].as_str().expect("a message");
    assert!(message.contains("TypeError"), "{message}");

    let simple = run(&["--skip-errors", "-o", "simple"], script);
    assert!(simple.out.ends_with("\n1\n"), "{}", simple.out);
    assert!(simple.err.contains("skipped 2 documents"), "{}", simple.err);
}

/// Several spaces in a string of a lambda stay as they are, with quotes around the lambda and
/// without.
#[test]
fn spaces_inside_a_lambda_are_kept() {
    let script = "create c\nuse c\ninsert {\"s\": \"a   b\"}\n\
                  count lambda d: d[\"s\"] == \"a   b\"\n\
                  count 'lambda d: d[\"s\"] == \"a   b\"'\n\
                  count lambda d: d[\"s\"] == \"a b\"\n";
    let ran = run(&["-o", "simple"], script);
    assert!(ran.out.ends_with("\n1\n1\n0\n"), "{}{}", ran.out, ran.err);
}

/// A lambda outside the query language is refused with the column of the mistake, and changes
/// nothing.
#[test]
fn a_lambda_outside_the_language_is_refused_with_its_column() {
    for lambda in [
        "lambda d: d[",
        "lambda d: d[\"x\"] >",
        "lambda d: d[\"x]",
        "lambda d: (1",
        "lambda d: 1 2",
        "lambda d:",
        "lambda: True",
        "lambda a, b: True",
        "lambda d: other",
        "lambda d: open(\"/etc/passwd\")",
        "lambda d: __import__(\"os\")",
        "lambda d: d.__class__.__mro__",
        "lambda d: (x := 1)",
        "d[\"x\"] > 1",
        "True",
        "import os",
        "lambda d: d[\"x\"] && True",
        "lambda d: \u{1f600}",
        "lambda d: d[\"x\"] = 1",
    ] {
        let ran = run(
            &["-o", "json", "--keep-going"],
            format!(
                "create c\nuse c\ninsert {{\"x\": 1}}\ncount {lambda}\nquery {lambda}\ncount\n"
            ),
        );
        let objects = ran.objects();

        assert_eq!(ran.code, 2, "{lambda}: {}", ran.out);
        for refused in &objects[3..5] {
            assert_eq!(refused["error"]["code"], "INVALID_ARGUMENT", "{lambda}: {refused}");
            let message = refused["error"]["message"].as_str().expect("a message");
            assert!(message.contains("invalid query: "), "{lambda}: {message}");
            assert!(message.contains("column "), "{lambda}: {message}");
        }

        assert_eq!(objects[5]["count"], 1, "{lambda}");
        assert!(!ran.err.contains("panicked"), "{lambda}: {}", ran.err);
    }

    // People see a mark below the mistake.
    let shown = run(&["-o", "simple"], "create c\nuse c\ncount lambda d: d[\"x\"] >\n");
    assert_eq!(shown.code, 2);
    let lines: Vec<&str> = shown.err.lines().skip(1).collect();
    assert!(lines[0].starts_with("error: line 3: invalid query: "), "{}", shown.err);
    assert_eq!(lines[1], "  lambda d: d[\"x\"] >");
    assert_eq!(lines[2].trim_start(), "^", "{}", shown.err);
}

/// When options follow a lambda without quotes, the error says to put the lambda in quotes.
#[test]
fn a_bare_lambda_with_options_after_it_is_told_to_be_quoted() {
    let ran = run(&[], "create c\nuse c\nquery lambda d: True limit 3\n");
    assert_eq!(ran.code, 2);
    assert!(ran.err.contains("put the lambda in quotes"), "{}", ran.err);
}

/// An update inserts a missing document and removes fields, and an index on a lambda follows it.
#[test]
fn upsert_unset_and_an_index_on_a_lambda() {
    let script = r#"create pages
use pages
index create lambda d: max(d["n"], 0) name=n
update home lambda d: {"n": d.get("n", 0) + 1} upsert=true
update home {"a b": 1, "by": {"x": 1, "y": " unset=n"}}
update home lambda d: {"n": d["n"] + 1} 'unset=a b,by.x' if_version=2 upsert=true
configure deny_full_scan=true
query 'lambda d: max(d["n"], 0) == 2' select 'lambda d: ["a b" in d, d["by"]]'
index list
"#;
    let ran = run(&["-o", "simple"], script);
    assert_eq!(ran.code, 0, "{}", ran.err);
    assert!(ran.out.contains(r#"[false, {"y": " unset=n"}]"#), "{}", ran.out);
    assert!(ran.out.contains("lambda d: max(d['n'], 0)"), "{}", ran.out);
}

/// A field that is meant as an expression is refused. Only quotes say that it is a name.
#[test]
fn an_index_on_an_expression_is_refused() {
    for (command, code) in [
        ("index create 'lambda d: 1'", 2),
        (r#"create b ["n", "lambda d: 1"]"#, 2),
        (r#"create b ["d['n']"]"#, 2),
        (r#"index create 'd["n"]'"#, 2),
        (r#"index create 'd["n"]' text"#, 2),
        (r#"index create 'd["n"]' unique"#, 2),
        (r#"index create 'm,doc.get("n")' unique"#, 2),
        (r#"index create 'lambda doc: d["n"]' unique"#, 2),
        ("index create d.n unique", 2),
        ("index create lower(n) unique", 2),
        ("index create tags[0] unique", 2),
        (r#"expiry set 'd["at"]'"#, 2),
        ("expiry set d.at", 2),
        ("index create d.n", 0),
        (r#"index create '"d".n' unique"#, 0),
        (r#"index create '"d"."n"' unique"#, 0),
        ("index create 'Price (USD)' unique", 0),
        ("index create Time(s) unique", 0),
        ("index create weight[kg] unique", 0),
        (r#"index create '"lambda d: 1"'"#, 0),
        (r#"index create 'lambda d: d["n"]' unique"#, 0),
    ] {
        let ran = run(&["-o", "simple"], format!("create a\nuse a\n{command}\n"));
        assert_eq!(ran.code, code, "{command}: {}", ran.err);
    }
}

/// A patch for MongoDB is refused, and the error has the lambda that works.
#[test]
fn operators_in_a_patch_are_refused() {
    for command in ["update x", "update_many 'lambda d: True'"] {
        let start = "create a\nuse a\nreplace x {} upsert=true";
        let ran =
            run(&["-o", "simple"], format!("{start}\n{command} {{\"$inc\": {{\"n\": 2}}}}\n"));
        assert!(ran.code == 2 && ran.err.contains("lambda d: {'n': d.get('n', 0) + 2}"), "{ran:?}");
    }
}

/// A patch that is a JSON string does not run.
#[test]
fn a_json_string_is_no_lambda() {
    for command in ["update x", "replace x", "update_many 'lambda d: True'"] {
        let start = "create a\nuse a\ninsert {\"_id\": \"x\"}";
        let ran = run(&[], format!("{start}\n{command} \"lambda d: {{'ran': 1}}\"\n"));
        assert!(ran.code != 0 && ran.err.contains("must be an object"), "{ran:?}");
    }
}

/// A lambda whose values are too large is refused. It does not run without them, although `max`
/// is also the name of a function.
#[test]
fn a_parameter_that_is_named_too_often_is_refused() {
    let value = format!("max={}", "a".repeat(20_000));
    let script = format!("create a\nuse a\ncount 'lambda d: [{}]'\n", ["max"; 300].join(", "));
    let ran = run(&["-p", &value], script);
    assert!(ran.code != 0 && ran.err.contains("the parameter 'max' makes"), "{ran:?}");
}

/// A value is not a part of the lambda's text, which has at most 64 KiB, in any command.
#[test]
fn a_parameter_does_not_count_towards_the_limit_of_the_text() {
    let filter = "'lambda d: len(text) == 100000'";
    let value = "'lambda d: len(text) + n'";
    let patch = r#"'lambda d: {"x": len(text) + n}'"#;
    let cases = [
        (format!("count {filter}"), "/count", 1),
        (format!("snapshot count {filter}"), "/count", 1),
        (format!("stale 1s count {filter}"), "/count", 1),
        (format!("query {filter} sort {value} select {value}"), "/documents/0", 100_001),
        (format!("explain {filter}\ncount"), "/count", 1),
        (format!("distinct {value}"), "/values/0", 100_001),
        (format!("group {value} sum {value} where {filter}"), "/groups/0/value", 100_001),
        (format!("from c where {filter} select {value}"), "/results/0", 100_001),
        (format!("update a {patch}\nread a"), "/document/x", 100_001),
        (format!("replace a {patch}\nread a"), "/document/x", 100_001),
        (format!("update_many {filter} {patch}\nread a"), "/document/x", 100_001),
        (format!("find_and_update {filter} {patch}"), "/document/x", 100_001),
        (format!("find_and_delete {filter}"), "/document/x", 0),
        (format!("delete_many {filter}"), "/deleted", 1),
        (format!("feed on\nlive {filter} limit 0"), "/events/0/after/x", 0),
    ];

    let text = format!("text={}", "a".repeat(100_000));
    let options = ["-o", "json", "-p", &text, "-p", "n:=1", "-p", "unused:=2"];
    for (lines, field, expected) in cases {
        let script = format!("create c\nuse c\ninsert {{\"_id\": \"a\", \"x\": 0}}\n{lines}\n");
        let answers = run(&options, script).objects();
        let last = answers.last().expect("an answer");
        assert_eq!(last.pointer(field), Some(&expected.into()), "{lines}: {last}");
    }
}

/// The caret is under the mistake, whether the values fit into the text of the lambda or not.
#[test]
fn a_parameter_does_not_move_the_caret_from_a_mistake() {
    let long = format!("long={}", "a".repeat(100_000));
    for line in [
        "count lambda d: name == wrong",
        "count lambda d: long == wrong",
        "count lambda d:   1  ==  wrong",
        "query 'lambda d: name' select 'lambda d:   wrong'",
        "from c where 'lambda d: name == wrong'",
    ] {
        let ran = run(&["-p", "name=a value", "-p", &long], format!("create c\nuse c\n{line}\n"));
        let mut lines = ran.err.lines().rev();
        let caret = lines.next().and_then(|line| line.find('^')).expect("a caret");
        assert_eq!(lines.next().and_then(|line| line.find("wrong")), Some(caret), "{ran:?}");
    }
}

/// A field whose name is a parameter gets the same note as any other.
#[test]
fn a_misspelt_field_in_a_parameter_is_noted() {
    let script = "create c\nuse c\ninsert {\"title\": 1}\ncount lambda d: d[field] != 0\n";
    let ran = run(&["-o", "simple", "-p", "field=titel"], script);
    assert!(ran.err.contains("no document has 'titel'; there is 'title'"), "{ran:?}");
}
