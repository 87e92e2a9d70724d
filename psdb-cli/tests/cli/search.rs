//! Proves that `search` finds and ranks documents like the query that it stands for, that search
//! indexes keep their kind, and that mistakes are shown in the text that the user wrote.

use serde_json::{Value, json};

use crate::support::{Conversation, run};

/// `b` is the best result for `knight`: it has the word twice, in the shortest text.
const NOTES: &str = r#"insert_all [
{"_id": "a", "title": "The dark knight rises again", "body": "Batman and Robin", "year": 2012},
{"_id": "b", "title": "Knight knight", "body": "don't stop", "year": 1975},
{"_id": "c", "title": "A knight so dark", "body": "to be or not to be limit", "year": 1999},
{"_id": "d", "title": "Running knights", "body": "batteries", "year": 2001}]"#;

fn notes(options: &[&str]) -> Conversation {
    let mut shell = Conversation::start(&[&["-o", "json", "--keep-going"], options].concat());
    for line in ["create notes shards=2", "use notes", &NOTES.replace('\n', " ")] {
        shell.done(line);
    }
    shell
}

/// The ids of the results, in their order, as one text.
fn ids(answer: &Value) -> String {
    let documents = answer["documents"].as_array().unwrap_or_else(|| panic!("{answer}"));
    documents.iter().map(|document| document["_id"].as_str().expect("an id")).collect()
}

fn message(answer: &Value) -> &str {
    answer["error"]["message"].as_str().unwrap_or_else(|| panic!("{answer}"))
}

#[test]
fn words_and_options_have_the_same_results_with_an_index() {
    let mut shell = notes(&["-p", "words:=2000"]);
    for index in ["index list", "index create lambda d: d text name=all"] {
        shell.done(index);
        for (line, expected) in [
            (r#"search "dark knight""#, "a"),
            ("search bat* -robin", "d"),
            ("search don't stop", "b"),
            ("search not to be limit", "c"),
            ("search \"knight so", "c"),
            ("search robin -h", "a"),
            ("search robin batteries", ""),
            ("search --any robin batteries", "da"),
            ("search --in title knight", "bca"),
            ("search --in title --skip 1 --limit 1 knight", "c"),
            ("search --in title --language english run", "d"),
            ("search --in 'lambda d: d[\"body\"]' knight", ""),
            ("search --in title --where 'lambda d: d[\"year\"] < words' knight", "bc"),
            ("snapshot search robin", "a"),
            ("stale 5s search robin", "a"),
            ("search -- --any", ""),
            ("search --", ""),
        ] {
            assert_eq!(ids(&shell.done(line)), expected, "{line}, after {index}");
        }
    }

    let selected = shell.done("search --select 'lambda d: d[\"year\"] - words' robin");
    assert_eq!((&selected["command"], &selected["documents"]), (&json!("search"), &json!([12])));

    shell.done(&format!("insert_all {}", json!(vec![json!({"body": "many"}); 12])));
    let found = shell.done("search many");
    assert_eq!(found["documents"].as_array().map(Vec::len), Some(10));
}

#[test]
fn the_only_text_index_decides_the_field_and_the_language() {
    let mut shell = notes(&[]);
    shell.done("index create title text=en");
    assert_eq!(ids(&shell.done("search runs")), "d");
    assert_eq!(ids(&shell.done("search robin")), "");
    for line in ["explain search runs", "explain analyze search runs"] {
        let plan = shell.done(line)["plan"].to_string();
        assert!(plan.contains("title:text"), "{line}: {plan}");
    }

    shell.done("index create body text");
    let refused = shell.ask("search robin");
    assert!(["title", "body"].iter().all(|it| message(&refused).contains(it)), "{refused}");
    assert_eq!(ids(&shell.done("search --in body robin")), "a");
}

#[test]
fn a_search_reads_inside_its_transaction() {
    let mut shell = notes(&[]);
    shell.done("index create body text");
    shell.done("begin");
    shell.done(r#"insert {"_id": "e", "body": "robin"}"#);
    assert_eq!(ids(&shell.done("search robin")), "ea");
    let refused = shell.ask("explain analyze search robin");
    assert!(message(&refused).contains("cannot read inside a transaction"), "{refused}");
    shell.done("abort");
    assert_eq!(ids(&shell.done("search robin")), "a");
}

#[test]
fn a_search_is_one_command_of_a_system_shell() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let options =
        ["--data-dir", folder.path().to_str().expect("text"), "-o", "json", "-d", "notes"];
    let filled = run(&options, format!("create notes\n{}", NOTES.replace('\n', " ")));
    assert_eq!(filled.code, 0, "{filled:?}");

    for (arguments, expected) in [
        (&[r#"search "dark knight" bat*"#][..], "a"),
        (&["search", "dark knight", "-stop"], "a"),
        (&["search", "--in", "title", "dark knight"], "ca"),
        (&["search", "--limit", "1", "--", "don't stop"], "b"),
        (&["search", "robin", "-h"], "a"),
        (&["search", "--", "--help"], ""),
        (&["search", "--", ""], ""),
    ] {
        let ran = run(&[&options, arguments].concat(), "");
        assert_eq!(ids(&ran.objects()[0]), expected, "{arguments:?}: {ran:?}");
    }

    let late = run(&[&options[..], &["search", "robin", "--limit", "3"]].concat(), "");
    assert!(late.err.contains("'--limit' is taken as a word"), "{late:?}");
}

#[test]
fn search_indexes_are_listed_with_their_kind() {
    let script = "create c\nuse c\nindex create t\nindex create t text=de\n\
                  index create v vector=3 name=near\nindex create v signs=3\n\
                  index create lambda text: text\n\
                  index create lambda d: d['a'] text name=a --no-wait\nindex list\n";
    let answers = run(&["-o", "json"], script).objects();
    let indexes = answers[8]["indexes"].as_array().unwrap_or_else(|| panic!("{answers:?}"));
    let kinds: Vec<_> = indexes.iter().map(|it| it.get("kind").and_then(Value::as_str)).collect();
    let expected =
        [None, Some("text=german"), Some("vector=3"), Some("signs=3"), None, Some("text=none")];
    assert_eq!(kinds, expected);

    let ran = run(&["-o", "simple"], script);
    let table = ran.out.lines().skip(8).take(5);
    let table: Vec<_> =
        table.map(|it| it.split_whitespace().collect::<Vec<_>>().join(" ")).collect();
    let expected = [
        "index fields kind state entries",
        "t t ordinary ready 0",
        "t:text t text=german ready 0",
        "near v vector=3 ready 0",
        "v:signs v signs=3 ready 0",
    ];
    assert_eq!(table, expected, "{ran:?}");
}

#[test]
fn wrong_search_indexes_are_refused() {
    let mut shell = notes(&[]);
    for (options, expected) in [
        ("title text=klingon", "klingon"),
        ("title text unique", "cannot be unique"),
        ("title text vector=3", "given twice"),
        ("title vector", "such as vector=384"),
        ("title signs=many", "needs a whole number"),
        ("title vector=4294967296", "too large"),
        ("title vector=0", "0 elements"),
        ("title,body text", "one field"),
    ] {
        let refused = shell.ask(&format!("index create {options}"));
        assert_eq!(refused["error"]["code"], "INVALID_ARGUMENT", "{options}: {refused}");
        assert!(message(&refused).contains(expected), "{options}: {refused}");
    }
    assert_eq!(shell.done("index list")["indexes"], json!([]));
}

/// The caret is under the mistake, whether the lambda has `search.bm25` or the shell adds that.
#[test]
fn the_caret_is_under_the_mistake() {
    for (line, expected) in [
        ("search --where 'lambda d: oops' knight", "oops"),
        ("search --where 'lambda d: True' --select 'lambda d: 1 + oops' knight", "oops"),
        ("search --in 'lambda d: [d, oops]' knight", "oops"),
        ("query 'lambda d: True' sort 'lambda d: search.bm25(d, q) + oops'", "oops"),
        ("update a lambda d: {'q': q, 's': search.bm25(d, q)}", "bm25"),
        ("update_many 'lambda d: True' 'lambda d: {\"q\": q, \"s\": search.bm25(d, q)}'", "bm25"),
        ("rule set r lambda d: q and search.bm25(d, q) > 1", "bm25"),
    ] {
        let script = format!("create c\nuse c\ninsert {{\"_id\": \"a\"}}\n{line}");
        let ran = run(&["-o", "simple", "-p", "q=the dark knight"], script);
        let lines: Vec<&str> = ran.err.lines().collect();
        let [.., lambda, caret] = lines[..] else { panic!("{line}: {ran:?}") };
        let at = caret.find('^').unwrap_or_else(|| panic!("{line}: {ran:?}"));
        let marked = lambda[at..].trim_start_matches("search").trim_start_matches('.');
        assert!(marked.starts_with(expected), "{line}:\n{}", ran.err);
    }

    let words: Vec<String> = (0..1025).map(|number| format!("w{number}")).collect();
    let ran = run(&["-o", "simple"], format!("create c\nuse c\nsearch {}", words.join(" ")));
    assert!(ran.code == 2 && !ran.err.contains('^'), "{ran:?}");
}
