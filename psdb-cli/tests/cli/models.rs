//! Compares imports and undos with a model that does one write after the other, on one shard and
//! on four. The cases are random and seeded.

use std::collections::{BTreeMap, BTreeSet};

use psdb::env::Env;
use serde_json::{Value, json};

use crate::support::Conversation;

const SHARDS: [u32; 2] = [1, 4];
/// The lambda of a unique index cannot lower a text of this length.
const TOO_LONG: usize = 400_000;

/// The fields of each document, by its id.
type Documents = BTreeMap<String, Value>;

fn shell(directory: &tempfile::TempDir) -> Conversation {
    let path = directory.path().join("data");
    Conversation::start(&["--data-dir", path.to_str().expect("text"), "-o", "json", "--keep-going"])
}

fn stored(shell: &mut Conversation) -> Documents {
    let found = shell.done("query lambda d: True");
    let fields = |document: &Value| {
        let mut fields = document.as_object().expect("an object").clone();
        fields.retain(|name, _| !name.starts_with('_'));
        (document["_id"].as_str().expect("an id").to_owned(), Value::Object(fields))
    };
    found["documents"].as_array().expect("a list").iter().map(fields).collect()
}

/// A line of an import. Few ids and values make repeats likely.
fn random_line(random: &Env) -> (String, Value) {
    let mut fields = json!({"n": random.random_below(8) as i64 - 1});
    match random.random_below(8) {
        0 => {}
        1 => fields["seat"] = Value::Null,
        _ => fields["seat"] = random.random_below(8).into(),
    }
    match random.random_below(60) {
        0 => fields["name"] = "A".repeat(TOO_LONG).into(),
        n @ 1..30 => fields["name"] = ["Ada", "ADA", "Bob", "Cy", "cy"][n as usize % 5].into(),
        _ => {}
    }
    if random.random_below(10) == 0 {
        fields["ends"] = "2020-01-01T00:00Z".into();
    }
    (format!("d{}", random.random_below(12)), fields)
}

/// All reasons for which a single write of these fields could be refused.
fn refusals(model: &Documents, id: &str, fields: &Value) -> Vec<&'static str> {
    let name = |fields: &Value| fields["name"].as_str().map(str::to_lowercase);
    let is_rival = |(other, theirs): (&String, &Value)| {
        let same_seat = !fields["seat"].is_null() && theirs["seat"] == fields["seat"];
        other != id && (same_seat || name(fields).is_some() && name(theirs) == name(fields))
    };
    let reasons = [
        (name(fields).is_some_and(|name| name.len() == TOO_LONG), "INVALID_DOCUMENT"),
        (model.iter().any(is_rival), "UNIQUE_VIOLATION"),
        (fields["n"] == -1, "RULE_VIOLATED"),
    ];
    reasons.into_iter().filter_map(|(applies, reason)| applies.then_some(reason)).collect()
}

/// Writes one line to the model. Returns the reasons for which it is refused.
fn write(
    model: &mut Documents,
    (id, given): &(String, Value),
    on_conflict: &str,
) -> Vec<&'static str> {
    let mut fields = given.clone();
    match (model.get(id), on_conflict) {
        (Some(_), "error") => return vec!["DOCUMENT_EXISTS"],
        (Some(_), "skip") => return Vec::new(),
        (Some(old), "merge") => {
            fields = old.clone();
            fields
                .as_object_mut()
                .expect("an object")
                .extend(given.as_object().expect("an object").clone());
        }
        _ => {}
    }
    let refusals = refusals(model, id, &fields);
    if refusals.is_empty() && fields["ends"].is_null() {
        model.insert(id.clone(), fields);
    } else if refusals.is_empty() {
        model.remove(id);
    }
    refusals
}

#[test]
fn an_import_equals_its_single_writes_in_order() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shell, file) = (shell(&directory), directory.path().join("lines.ndjson"));
    for (seed, shards) in (0..24).zip(SHARDS.into_iter().cycle()) {
        let random = Env::simulated_world(seed);
        shell.done(&format!("create t{seed} shards={shards}"));
        shell.done(&format!("use t{seed}"));
        shell.done("index create seat unique");
        shell.done(r#"index create 'lambda d: d["name"].lower()' unique"#);
        shell.done(r#"rule set counted lambda d: d["n"] >= 0"#);
        shell.done("expiry set ends --yes");

        let mut model = Documents::new();
        for round in 0..4 {
            let on_conflict =
                ["error", "skip", "replace", "merge"][(seed as usize / 2 + round) % 4];
            let lines: Vec<_> =
                (0..=random.random_below(30)).map(|_| random_line(&random)).collect();
            let text = |(id, fields): &(String, Value)| {
                let mut line = fields.clone();
                line["_id"] = id.as_str().into();
                format!("{line}\n")
            };
            std::fs::write(&file, lines.iter().map(text).collect::<String>()).expect("writes");
            let answer =
                shell.ask(&format!("import '{}' --on-conflict {on_conflict}", file.display()));

            let case = format!("seed {seed}, round {round}, {on_conflict}");
            let expected: Vec<_> =
                lines.iter().map(|line| write(&mut model, line, on_conflict)).collect();
            assert_eq!(stored(&mut shell), model, "{case}");

            let failures = answer["failures"].as_array().cloned().unwrap_or_default();
            for (number, expected) in (1..).zip(expected) {
                let failure = failures.iter().find(|failure| failure["line"] == number);
                let reason = failure.map(|failure| failure["reason"].as_str().expect("a reason"));
                let is_right = reason.map_or(expected.is_empty(), |it| expected.contains(&it));
                assert!(is_right, "{case}, line {number}: {reason:?} instead of {expected:?}");
            }
        }
    }
}

/// Batches end after 10,000, 18,000 and 26,000 lines. One may begin before the last has ended.
#[test]
fn the_first_of_two_equal_values_wins_across_batches() {
    let directory = tempfile::tempdir().expect("a directory");
    let (mut shell, file) = (shell(&directory), directory.path().join("lines.ndjson"));
    let line = |n: u32| format!("{{\"n\": {n}, \"seat\": {}}}\n", n - u32::from(n == 26_000));
    std::fs::write(&file, (0..34_000).map(line).collect::<String>()).expect("writes");
    // The values of a lambda are not known before a document is stored.
    for (name, index) in [("plain", "seat"), ("computed", "'lambda d: d.seat + 1'")] {
        shell.done(&format!("create {name} shards=1"));
        shell.done(&format!("use {name}"));
        shell.done(&format!("index create {index} unique"));
        let answer = shell.ask(&format!("import '{}'", file.display()));
        assert_eq!(answer["failures"][0]["line"], 26_001, "{name}");
        assert_eq!(shell.done("count")["count"], 33_999);
        let again = shell.ask(r#"insert {"seat": 33999}"#);
        assert_eq!(again["error"]["reason"], "UNIQUE_VIOLATION", "{again}");
    }
}

/// Runs one random transaction, which also changes the document `clock`.
fn random_step(shell: &mut Conversation, random: &Env, model: &mut Documents, step: u64) {
    let seats: BTreeSet<u64> = model.values().filter_map(|it| it["seat"].as_u64()).collect();
    let end = seats.last().map_or(1, |last| last + 1);
    let (low, by) = (random.random_below(end / 8 + 1), 1 + random.random_below(3));
    shell.done("begin");
    let mut move_seats = |text: String, to: &dyn Fn(u64) -> u64| {
        let filter = format!(r#"lambda d: d.get("seat", -1) >= {low}"#);
        shell.done(&format!(r#"update_many '{filter}' 'lambda d: {{"seat": {text}}}'"#));
        for fields in model.values_mut() {
            if let Some(seat) = fields["seat"].as_u64().filter(|seat| *seat >= low) {
                fields["seat"] = to(seat).into();
            }
        }
    };
    match random.random_below(4) {
        0 => move_seats(format!(r#"d["seat"] + {by}"#), &|seat| seat + by),
        1 => move_seats(format!(r#"{} - d["seat"]"#, end + low), &|seat| end + low - seat),
        2 => {
            let count = end + 1 - low;
            let text = format!(r#"{low} + (d["seat"] - {low} + {by}) % {count}"#);
            move_seats(text, &|seat| low + (seat - low + by) % count);
        }
        _ => {
            // A new document takes the seat of a deleted one.
            let seated: Vec<_> = model.keys().filter(|id| *id != "clock").cloned().collect();
            let gone = &seated[random.random_below(seated.len() as u64) as usize];
            let fields = model.remove(gone).expect("it exists");
            shell.done(&format!("delete_doc {gone}"));
            shell.done(&format!(
                "insert {}",
                json!({"_id": format!("new{step}"), "seat": fields["seat"]})
            ));
            model.insert(format!("new{step}"), fields);
        }
    }
    shell.done(&format!(r#"update clock {{"step": {step}}}"#));
    model.insert("clock".into(), json!({"step": step}));
    shell.done("commit");
}

#[test]
fn an_undo_returns_to_the_earlier_state() {
    let directory = tempfile::tempdir().expect("a directory");
    let mut shell = shell(&directory);
    for (seed, shards) in (0..24).zip(SHARDS.into_iter().cycle()) {
        // The large ones need several transactions.
        let (random, count) = (Env::simulated_world(seed), if seed < 4 { 2_500 } else { 12 });
        let mut model: Documents =
            (0..count).map(|n| (format!("p{n}"), json!({"seat": n}))).collect();
        model.insert("clock".into(), json!({"step": 0}));
        let with_id = |(id, fields): (&String, &Value)| {
            let mut document = fields.clone();
            document["_id"] = id.as_str().into();
            document
        };
        shell.done(&format!("create t{seed} shards={shards}"));
        shell.done(&format!("use t{seed}"));
        shell.done("index create seat unique");
        shell.done(&format!("insert_all {}", model.iter().map(with_id).collect::<Value>()));
        shell.done("feed on");

        let mut earlier = Vec::new();
        for step in 1..=2 + random.random_below(3) {
            earlier.push(model.clone());
            random_step(&mut shell, &random, &mut model, step);
        }
        assert!(stored(&mut shell) == model, "seed {seed}: the model is wrong");

        // Some of the newest changes one by one, and then all that are left.
        let history = shell.done("history clock");
        let changes = history["events"].as_array().expect("a list").iter().zip(&earlier);
        for (event, before) in
            changes.rev().take(random.random_below(3) as usize * usize::from(seed >= 4))
        {
            shell.done(&format!("undo {} --yes", event["change"].as_str().expect("a change")));
            assert!(stored(&mut shell) == *before, "seed {seed}: after {}", event["change"]);
        }
        let undone = shell.ask("undo since start --yes");
        assert_eq!(undone["conflicts"], 0, "seed {seed}");
        assert!(stored(&mut shell) == earlier[0], "seed {seed}");
    }
}
