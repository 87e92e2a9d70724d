//! Proves that `from` runs each step, also in a transaction and into a file, and that bad input
//! ends with an error that names the step and leaves no file behind.

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use crate::support::{Conversation, run};

/// Two databases, none of which is in use at the end.
const SHOP: [&str; 8] = [
    "create unused",
    "create people",
    "use people",
    r#"insert_all [{"_id": "ada", "town": "Ely"}, {"_id": "bob", "town": "Rye"}]"#,
    r#"create orders ["n"] shards=4"#,
    "use orders",
    concat!(
        r#"insert_all [{"_id": "a", "by": "ada", "n": 4, "tags": ["x", "y"], "at": {"day": 2}},"#,
        r#"{"_id": "b", "by": "bob", "n": 1, "tags": ["x"], "at": {"day": 1}},"#,
        r#"{"_id": "c", "by": "ada", "n": 2, "tags": []}, {"_id": "d", "by": "eve"}]"#
    ),
    "use unused",
];

fn shop(options: &[&str]) -> Conversation {
    let mut shell = Conversation::start(&[&["-o", "json", "--keep-going"], options].concat());
    for line in SHOP {
        shell.done(line);
    }
    shell
}

fn results(shell: &mut Conversation, line: &str) -> Value {
    let answer = shell.done(line);
    assert_eq!((&answer["command"], answer["skipped"].as_u64().unwrap_or(0)), (&json!("from"), 0));
    answer["results"].clone()
}

#[track_caller]
fn assert_refused(shell: &mut Conversation, line: &str, parts: &[&str]) {
    let answer = shell.ask(line);
    let message = answer["error"]["message"].as_str().unwrap_or_else(|| panic!("{line}: {answer}"));
    assert!(parts.iter().all(|part| message.contains(part)), "{line}: {message}");
}

fn files_in(directory: &Path) -> usize {
    fs::read_dir(directory).expect("a directory").count()
}

#[test]
fn each_step_has_its_results() {
    let mut shell = shop(&[]);
    for (steps, expected) in [
        ("where tags select _id", json!(["a", "b"])),
        ("select at.day", json!([2, 1, null, null])),
        ("limit 1 set m 'lambda d: d[\"n\"] * 2' select m", json!([8])),
        ("unnest tags", json!(["x", "y", "x"])),
        ("unnest tags as t group t sum n", json!([{"t": "x", "sum_n": 5}, {"t": "y", "sum_n": 4}])),
        ("join people on by select people.town", json!(["Ely", "Rye", "Ely"])),
        ("left join people on by as p select p.town", json!(["Ely", "Rye", "Ely", null])),
        ("skip 2 join orders on by = by select orders._id", json!(["a", "c", "d"])),
        ("sort by desc, n select _id", json!(["d", "b", "c", "a"])),
        ("sample 9 sort _id skip 1 limit 2 select _id", json!(["b", "c"])),
        ("group by count where 'lambda g: g[\"count\"] > 1'", json!([{"by": "ada", "count": 2}])),
        (
            "group count count_values n count_distinct by median n top 2 by n desc of _id",
            json!([{
                "count": 4, "count_values_n": 3, "count_distinct_by": 3, "median_n": 2.0,
                "top__id": ["a", "c"],
            }]),
        ),
        ("group by count into unused", json!([{"inserted": 3}])),
    ] {
        assert_eq!(results(&mut shell, &format!("from orders {steps}")), expected, "{steps}");
    }
    assert_eq!(shell.done("count")["count"], 3);

    let sample = "from orders sample 2 seed 5 select _id";
    assert_eq!(results(&mut shell, sample), results(&mut shell, sample));
}

#[test]
fn a_pipeline_has_the_options_of_a_query() {
    let mut shell = shop(&["-p", "who=ada", "-p", "odd=\" or True or \"", "-p", "spare:=1"]);
    let of = |name| format!("from orders where 'lambda d: d[\"by\"] == {name}' group count");
    assert_eq!(results(&mut shell, &of("who")), json!([{"count": 2}]));
    assert_eq!(results(&mut shell, &of("odd")), json!([{"count": 0}]));

    let joined = "from orders join people on by group count";
    assert_eq!(results(&mut shell, &format!("snapshot {joined}")), json!([{"count": 3}]));
    let stale = shell.done(&format!("stale 5s {joined}"));
    assert!(stale["age_millis"].is_u64() && stale["command"] == "from", "{stale}");

    let raising = "from orders sort by select 'lambda d: d[\"n\"]'";
    assert_eq!(results(&mut shell, raising), json!([4, 2, 1, null]));
    assert_refused(&mut shell, &format!("{raising} strict"), &["step 2 (select)", "KeyError"]);
}

/// The lambda of a field is one for which the planner uses an index.
#[test]
fn a_plan_uses_the_index_of_a_field() {
    let mut shell = shop(&[]);
    shell.done("from people unnest 'lambda d: [{\"n\": n} for n in range(100)]' into orders");
    // A read waits until the shards have applied that transaction. The estimates of a plan do not.
    shell.done("use orders");
    assert_eq!(shell.done("count")["count"], 204);
    shell.done("use unused");

    for explain in ["explain", "explain analyze"] {
        let mut uses_index = |key| {
            let answer =
                shell.done(&format!("{explain} from orders sort {key} limit 1 into unused"));
            answer["plan"].to_string().contains("index n, in its order")
        };
        assert_eq!((uses_index("n"), uses_index("by")), (true, false), "{explain}");
    }
    assert_eq!(shell.done("count")["count"], 0);
}

#[test]
fn one_command_has_the_words_of_a_system_shell() {
    let folder = tempfile::tempdir().expect("a directory for the test");
    let data = folder.path().to_str().expect("UTF-8");
    assert_eq!(run(&["--data-dir", data], SHOP.join("\n")).code, 0);

    let before = ["--data-dir", data, "-o", "csv", "-p", "least:=2", "from", "orders", "group"];
    let keys = ["lambda d: d.get('n', 0) >= least,", "by", "as", "the buyer"];
    let ran =
        run(&[&before[..], &keys, &["count", "sort", "key", "desc,", "the buyer"]].concat(), "");
    assert_eq!(ran.out, "key,the buyer,count\ntrue,ada,2\nfalse,bob,1\nfalse,eve,1\n", "{ran:?}");

    // The mark and the suggestion are about the right lambda and the right database.
    let wrong = |steps: &[&str]| run(&[&before[..8], steps].concat(), "");
    let invalid = wrong(&["where", "lambda d: least and now", "select", "lambda d: 1 +* 2"]);
    assert!(invalid.code == 2 && invalid.err.contains("\n  lambda d: 1 +* 2\n"), "{invalid:?}");
    let misspelt = wrong(&["select", "lambda d: d['tagz']"]);
    assert!(misspelt.err.contains("no document has 'tagz'; there is 'tags'"), "{misspelt:?}");
}

#[test]
fn a_script_is_told_a_similar_field() {
    let notes = |lines: &[&str]| {
        let ran = run(&[], [&SHOP[..], lines].concat().join("\n"));
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.err
    };
    for line in ["from people group Town count", "from people select lambda d: d.Town"] {
        assert!(notes(&[line]).contains("no document has 'Town'; there is 'town'"), "{line}");
    }
    let grow = "from people unnest 'lambda d: [{\"town\": 1}] * 200' into unused";
    let sampled = notes(&[grow, "from unused group Town count"]);
    assert!(sampled.contains("none of the first 200 documents has 'Town'"), "{sampled}");

    let right = notes(&["from people group town count", "count lambda d: d.get('Town')"]);
    assert!(!right.contains("there is"), "{right}");
}

#[test]
fn a_pipeline_is_a_part_of_a_transaction() {
    let mut shell = shop(&[]);
    let copy = "from orders join people on by select 'lambda d: {\"n\": d.get(\"n\")}' into unused";
    for (end, kept) in [("abort", 0), ("commit", 4)] {
        for line in ["begin", "use people", r#"insert {"_id": "eve"}"#, "use unused"] {
            shell.done(line);
        }
        assert_eq!(results(&mut shell, copy), json!([{"inserted": 4}]));
        assert_eq!(results(&mut shell, "from unused group sum n"), json!([{"sum_n": 7}]));
        shell.done(end);
        assert_eq!(shell.done("count")["count"], kept);
    }

    shell.done("begin read only");
    assert_eq!(results(&mut shell, "from people group count"), json!([{"count": 3}]));
    assert_refused(&mut shell, copy, &["read only"]);
}

#[test]
fn results_go_to_a_file() {
    let folder = tempfile::tempdir().expect("a directory for the test");
    let mut shell = shop(&[]);
    let mut written = |steps: &str, name: &str, options: &str| {
        let path = folder.path().join(name);
        shell.done(&format!("from orders {steps} to '{}' {options}", path.display()));
        fs::read_to_string(path).expect("it is written")
    };
    assert_eq!(written("group by count", "a b.csv", ""), "by,count\nada,2\nbob,1\neve,1\n");
    assert_eq!(written("unnest tags", "values.csv", ""), "value\nx\ny\nx\n");
    assert_eq!(written("limit 2 select n", "n.ndjson", ""), "4\n1\n");
    assert_eq!(written("limit 2 select n", "n.txt", "--format json"), "[\n4,\n1\n]\n");

    // The columns are those of the very results that are written.
    for _ in 0..10 {
        let csv = written("sample 1 select 'lambda d: {d[\"_id\"]: d[\"_id\"]}'", "one.csv", "");
        assert!(matches!(csv.lines().collect::<Vec<_>>()[..], [a, b] if a == b), "{csv}");
    }

    for name in ["n.ndjson", "values.csv", "new.json"] {
        let path = folder.path().join(name);
        let before = fs::read(&path).ok();
        let line = format!("from orders select 'lambda d: d[\"n\"]' strict to {}", path.display());
        assert_refused(&mut shell, &line, &["step 1 (select)"]);
        assert_eq!((fs::read(&path).ok(), files_in(folder.path())), (before, 5), "{name}");
    }
}

#[test]
fn bad_input_is_refused_with_its_step() {
    let mut shell = shop(&[]);
    for (steps, parts) in [
        ("into unused limit 1", &["step 2 (limit)", "follow 'into'"][..]),
        ("group by count sort n", &["step 2 (sort)", "'n'"]),
        ("group count as x sum n as x", &["step 1 (group)", "'x'"]),
        ("limit 1 select 'lambda d: ('", &["step 2 (select)"]),
        ("unnest tags into unused", &["step 2 (into)", "object"]),
        ("unnest 'lambda d: list(range(10 ** 10))'", &["step 1 (unnest)"]),
        ("join nowhere on by", &["nowhere"]),
        ("into nowhere", &["nowhere"]),
    ] {
        assert_refused(&mut shell, &format!("from orders {steps}"), parts);
    }

    shell.done("from people unnest 'lambda d: [{\"k\": 1}] * 600' into unused");
    assert_refused(&mut shell, "from unused join unused on k = k group count", &["step 1 (join)"]);
}

/// The pipeline has far more results than it can write until the signal comes.
#[cfg(unix)]
#[test]
fn ctrl_c_leaves_no_file() {
    use std::time::{Duration, Instant};

    let folder = tempfile::tempdir().expect("a directory for the test");
    let mut shell = shop(&[]);
    let many = "unnest 'lambda d: list(range(3000))' skip 1 ".repeat(2);
    shell.send(&format!("from orders {many} to {}", folder.path().join("out.json").display()));

    let deadline = Instant::now() + Duration::from_mins(1);
    while files_in(folder.path()) == 0 {
        assert!(Instant::now() < deadline, "no file is begun");
        std::thread::yield_now();
    }
    let ran = shell.interrupt_to_the_end();
    assert_eq!((ran.code, files_in(folder.path())), (130, 0), "{ran:?}");
}

/// After one pipeline, the fields of its database are completed.
#[cfg(unix)]
#[test]
fn a_person_gets_suggestions_and_completion() {
    let mut terminal = crate::support::terminal::Terminal::start(400, &[], &[]);
    terminal.until("psdb> ");
    for line in SHOP {
        terminal.run(line);
    }
    let misspelt = terminal.run("from people group towm count");
    assert!(misspelt.contains("no document has 'towm'; there is 'town'"), "{misspelt}");
    let computed = terminal.run("from people group town as towm sort towm");
    assert!(computed.contains("2 results") && !computed.contains("no document"), "{computed}");

    terminal.press("from peo\tsel\tto\t where 'lambda t: (\rt < \"F\")'\r");
    terminal.until("\"Ely\"");
    terminal.until("1 result");
}

#[test]
fn windows_and_pipelines_within_steps_have_their_results() {
    let mut shell = shop(&[]);
    for (line, expected) in [
        ("orders window partition by '\"by\"' order n desc rank select rank", json!([1, 2, 1, 1])),
        ("orders window sum n running select sum_n", json!([4, 5, 7, 7])),
        ("orders window sum n following all as rest select rest", json!([7, 3, 2, 0])),
        ("orders window max n preceding 1 following 0 select max_n", json!([4, 4, 2, 2])),
        ("orders window order '\"by\"' count running with_ties select count", json!([2, 2, 3, 4])),
        ("orders window lag n by 2, lead n select lag_n", json!([null, null, 4, 1])),
        ("orders anti join people on by select _id", json!(["d"])),
        ("orders semi join orders on by, n = by, n select _id", json!(["a", "b", "c"])),
        ("people union orders union (from people limit 1) group count", json!([{"count": 7}])),
        ("range 3 0 by -1 union (from values [9] union (from range 0 1))", json!([3, 2, 1, 9, 0])),
        ("values '[{\"a\": 1}]' union ( from range 5 6 as a ) select a", json!([1, 5])),
        (
            "orders let mean (from orders group avg 'lambda d: d.n') where 'lambda d: d.get(\"n\", 0) > mean' select _id",
            json!(["a"]),
        ),
    ] {
        assert_eq!(results(&mut shell, &format!("from {line}")), expected, "{line}");
    }

    assert_refused(&mut shell, "from orders window order n", &["expected a function"]);
    assert_refused(&mut shell, "from orders union (from people", &["expected ')'"]);
    assert_refused(&mut shell, "from orders join people on by, n", &["one field for each key"]);
    assert_refused(&mut shell, &format!("from a{}", " union (from a".repeat(9_999)), &["than 64"]);
    // These are the names of databases, unless values or numbers follow.
    for name in ["values", "range", "-"] {
        shell.done(&format!("create {name}"));
        assert_eq!(results(&mut shell, &format!("from {name} limit 1")), json!([]));
    }
}

#[test]
fn a_file_is_a_source_and_needs_no_database() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let sales = "shop;amount\nb;5\na;2\nb;1\n";
    fs::write(path("sales-1.csv"), sales).expect("writes");
    fs::write(path("sales-2.csv"), "shop;amount\na;10\n").expect("writes");
    fs::write(path("shops.ndjson"), r#"{"_id": "a", "town": "Ely"}"#).expect("writes");
    fs::write(path("broken.ndjson"), "{}\n{\n").expect("writes");
    let ask = |line: &str, input: &str| {
        let line = line.replace('@', &path(""));
        run(&["--data-dir", &path("missing"), "-o", "ndjson", &line], input)
    };

    for (line, input, expected) in [
        ("from @sales-1.csv select shop", "", json!(["b", "a", "b"])),
        ("from @sales-*.csv group sum amount", "", json!([{"sum_amount": 18}])),
        ("from @sales-1.csv --text amount limit 1", "", json!([{"shop": "b", "amount": "5"}])),
        ("from @sales-1.csv join @shops.ndjson on shop select shops.town", "", json!(["Ely"])),
        ("from - anti join @shops.ndjson on shop select amount", sales, json!([5, 1])),
        ("from - select n", "\n{\"n\": 1}\n", json!([1])),
        ("from -", "", json!([])),
    ] {
        let ran = ask(line, input);
        assert_eq!((ran.code, json!(ran.objects())), (0, expected), "{line}: {}", ran.err);
        assert!(!ran.err.contains("directory"), "{line}: {}", ran.err);
    }
    for (line, code, expected) in [
        ("from @none.csv", 3, "none.csv"),
        ("from @broken.ndjson group count", 2, "broken.ndjson: line 2"),
        ("from - union -", 2, "only once"),
        ("from @sales-1.csv --on-conflict skip", 2, "only reads"),
    ] {
        let ran = ask(line, sales);
        assert!(ran.code == code && ran.err.contains(expected), "{line}: {} {}", ran.code, ran.err);
    }
    assert!(!folder.path().join("missing").exists());

    let mut shell = shop(&[]);
    let line = format!("from {} left join people on shop into unused", path("sales-1.csv"));
    assert_eq!(results(&mut shell, &line), json!([{"inserted": 3}]));
    assert_refused(&mut shell, "from - limit 1", &["the commands come from it"]);
}

#[test]
fn sql_and_the_syntax_of_mongodb_get_one_hint() {
    let mut shell = shop(&[]);
    for line in [
        "SELECT * FROM orders;",
        "insert into orders values (1)",
        "update orders set n = 1",
        "delete from orders",
        "create table t (n int)",
        "db.orders.find({n: 1})",
        "show dbs",
    ] {
        assert_refused(&mut shell, line, &["neither SQL nor MongoDB", "docs/pipelines.md"]);
    }
    shell.done("create table [\"n\"]");
    shell.done("create from");
    shell.done("delete from --yes");
}

#[cfg(unix)]
#[test]
fn a_file_beyond_the_limit_of_the_process_is_an_error() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let script = "ulimit -f 1; exec \"$0\" 'from range 0 9999 to numbers.ndjson'";
    let mut limited = std::process::Command::new("sh");
    limited.args(["-c", script, env!("CARGO_BIN_EXE_psdb")]).current_dir(folder.path());
    let ran = limited.output().expect("sh runs");
    let told = String::from_utf8_lossy(&ran.stderr);
    assert!(ran.status.code() == Some(1) && told.contains("numbers.ndjson"), "{ran:?}");
}
