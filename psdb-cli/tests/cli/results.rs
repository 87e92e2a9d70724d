//! Proves what `group` with several functions, `describe`, and a query into a file return, on the
//! films of the examples.

use crate::support::{Ran, run};

/// Runs commands on the films.
fn on_films(options: &[&str], commands: &str) -> Ran {
    let films = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/films.ndjson");
    let script = format!("create films\nuse films\nimport {films}\n{commands}\n");
    let ran = run(&[options, &["-q"]].concat(), script);
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    ran
}

/// Several functions are columns of the same groups, which can be sorted and limited.
#[test]
fn groups_have_several_values() {
    let group = "group 'lambda d: d[\"director\"]' count avg 'lambda d: d[\"minutes\"]' as minutes \
                 sort count desc limit 2";
    let simple = on_films(&["-o", "simple"], group);
    let lines: Vec<&str> = simple.out.lines().skip(3).collect();
    let expected = [
        "\"Akira Kurosawa\": count 4, minutes 150.0",
        "\"Agn\u{e8}s Varda\": count 3, minutes 92.33333333333333",
    ];
    assert_eq!(lines, expected);

    let json = &on_films(&["-o", "json"], group).objects()[3];
    let first = serde_json::json!({"key": "Akira Kurosawa", "count": 4, "minutes": 150.0});
    assert_eq!((&json["groups"][0], json["groups"].as_array().map(Vec::len)), (&first, Some(2)));

    // One function keeps the form that it has without a sort.
    let one = "group 'lambda d: d[\"director\"]' sort count desc limit 1";
    let one = &on_films(&["-o", "json"], one).objects()[3];
    assert_eq!(one["groups"][0], serde_json::json!({"key": "Akira Kurosawa", "value": 4}));
}

/// `describe` has each field, also nested ones and those that some documents lack.
#[test]
fn describe_shows_the_fields() {
    let json = &on_films(&["-o", "json"], "describe").objects()[3];
    let fields = json["fields"].as_array().expect("a list");
    let field = |name: &str| fields.iter().find(|field| field["field"] == name).expect(name);
    assert_eq!(field("year")["types"], serde_json::json!(["integer"]));
    assert_eq!(field("minutes")["documents"], 30);
    assert_eq!(field("minutes")["share"], 0.9375);
    assert_eq!(field("made.country")["documents"], 32);
    assert_eq!(field("genres[]")["types"], serde_json::json!(["string"]));

    let part = on_films(&["-o", "csv"], "describe limit 5");
    assert!(part.out.contains("\nyear,\"[\"\"integer\"\"]\",5,"), "{}", part.out);
}

/// The results of a query go to a file, in the form that its name says.
#[test]
fn a_query_can_write_a_file() {
    let folder = tempfile::tempdir().expect("a directory for the test");
    let file = |name: &str| folder.path().join(name).to_str().expect("UTF-8").to_owned();
    let query =
        "query 'lambda d: d[\"year\"] < 1930' select 'lambda d: {\"t\": d[\"title\"]}' into";
    let commands = format!("{query} {}\n{query} {}", file("old.csv"), file("old.ndjson"));
    let ran = on_films(&["-o", "simple"], &commands);
    assert!(
        ran.out.ends_with(&format!("Wrote 3 results to {}\n", file("old.ndjson"))),
        "{}",
        ran.out
    );

    let read = |name: &str| std::fs::read_to_string(file(name)).expect("it is written");
    let titles = ["The Passion of Joan of Arc", "Metropolis", "A Trip to the Moon"];
    assert_eq!(read("old.csv"), format!("t\n{}\n", titles.join("\n")));
    let lines = titles.map(|title| format!("{{\"t\": \"{title}\"}}\n"));
    assert_eq!(read("old.ndjson"), lines.concat());
}

/// Fields whose names look alike are told apart, and a long name is no problem.
#[test]
fn describe_shows_odd_names() {
    let describe = |format: &str, documents: &str| {
        let script = format!("create c\nuse c\ninsert_all [{documents}]\nstale 5s describe");
        let ran = run(&["-o", format], script);
        assert_eq!(ran.code, 0, "{}", ran.err);
        ran
    };
    let odd = r#"{"o": {"k": 1}, "o.k": "s", "": {"a": 1}, "l": [1], "l[]": 1}"#;
    for format in ["simple", "table"] {
        let out = describe(format, odd).out;
        let names = out.lines().skip(5).take(8).filter_map(|line| line.split(' ').next());
        let names = names.collect::<Vec<_>>().join(" ");
        assert_eq!(names, r#"o o.k "o.k" "" "".a l l[] "l[]""#, "{out}");
    }
    let json = &describe("json", odd).objects()[3];
    let field =
        |at: usize| format!("{} {}", json["fields"][at]["field"], json["fields"][at]["path"]);
    assert_eq!([field(2), field(3)], [r#""o.k" ["o","k"]"#, r#""o.k" ["o.k"]"#]);
    assert!(json["age_millis"].is_u64(), "{json}");

    let long: Vec<_> = (0..17).map(|n| format!(r#"{{"{n}{}": 1}}"#, "k".repeat(65_536))).collect();
    let cut = describe("simple", &long.join(","));
    assert!(cut.err.contains("at most 1 MiB"), "{}", cut.err);
    assert!(cut.out.lines().any(|line| line.starts_with("_id") && line.len() < 200));
}
