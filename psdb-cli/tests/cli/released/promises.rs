//! What a released program printed for scripts, and whether today's program still prints it.
//!
//! ```text
//! $ psdb --help                         a call of the program, in an empty directory
//! psdb --data-dir VALUE                 a line for each thing that the program printed
//! $ psdb dev -o json                    a session
//! > count                               what is written to it
//! count number                          a field of the answer, and its type
//! ```
//! Today's program is called in the same way, and must print all of these lines. It may print more.
//! Texts for people are not compared.
//!
//! For a new release, copy the last file, add the new commands to its calls, and let the released
//! program write the lines: `PSDB_RECORD=PROGRAM,FILE cargo test -p PACKAGE released`. The file is
//! not written again afterwards. It only loses lines that the changelog takes back.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value;

/// Fields whose values programs compare, so that each value is kept and not only its type.
const COMPARED_FIELDS: [&str; 7] = ["command", "code", "outcome", "role", "state", "step", "ok"];

/// A call, or a line written to a session, and what the program printed for it.
struct Entry {
    asked: String,
    said: BTreeSet<String>,
}

/// Fails with everything that the released program printed and that `program` does not print.
pub(crate) fn check(program: &str, released: &str) {
    let entries = read(released);
    assert!(entries.len() > 5, "{} calls", entries.len());
    if let Ok(record) = std::env::var("PSDB_RECORD") {
        let (program, file) = record.split_once(',').expect("PROGRAM,FILE");
        return write(Path::new(file), &ask(program, &entries), &ask(program, &entries));
    }

    let mut missing = String::new();
    for (then, now) in entries.iter().zip(ask(program, &entries)) {
        for line in then.said.difference(&now.said) {
            writeln!(missing, "{}\n    {line}", then.asked).expect("memory takes it");
        }
    }
    assert!(missing.is_empty(), "released programs printed this, and today's does not:\n{missing}");
}

/// Reads the file of a release.
fn read(text: &str) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for line in text.lines().filter(|line| !line.is_empty()) {
        if line.starts_with(['$', '>']) {
            entries.push(Entry { asked: line.to_owned(), said: BTreeSet::new() });
        } else {
            let last = entries.last_mut().expect("a file begins with a call");
            last.said.insert(line.to_owned());
        }
    }
    entries
}

/// Writes what a program printed both times. What differs, such as times, differs in each run.
fn write(file: &Path, first: &[Entry], second: &[Entry]) {
    let mut text = String::new();
    for (first, second) in first.iter().zip(second) {
        let gap = if first.asked.starts_with('$') && !text.is_empty() { "\n" } else { "" };
        writeln!(text, "{gap}{}", first.asked).expect("memory takes it");

        let said: BTreeSet<&String> = first.said.intersection(&second.said).collect();
        for line in &said {
            // A line with the field's type follows, so the line without it is not needed.
            let typed = format!("{line} ");
            if !said.iter().any(|other| other.starts_with(&typed)) {
                writeln!(text, "{line}").expect("memory takes it");
            }
        }
    }
    std::fs::write(file, text).expect("the file can be written");
}

/// Calls `program` with the same arguments and lines as in `entries`.
fn ask(program: &str, entries: &[Entry]) -> Vec<Entry> {
    let place = tempfile::tempdir().expect("a directory for the test");
    let mut answers = Vec::new();
    for call in entries.chunk_by(|_, next| next.asked.starts_with('>')) {
        let lines = call[1..].iter().map(|entry| &entry.asked[2..]);
        let lines: Vec<&str> =
            lines.flat_map(|line| [Some(line), awaited(line)]).flatten().collect();
        let output = run(program, &call[0].asked[2..], &lines, place.path());

        if call.len() == 1 {
            answers.push(Entry { asked: call[0].asked.clone(), said: facts(&output) });
            continue;
        }

        // In a session the program prints one line for each line that it reads.
        answers.push(Entry { asked: call[0].asked.clone(), said: BTreeSet::new() });
        let mut output = output.lines();
        for entry in &call[1..] {
            let said = facts(output.next().unwrap_or_default());
            answers.push(Entry { asked: entry.asked.clone(), said });
            if awaited(&entry.asked[2..]).is_some() {
                output.next();
            }
        }
    }
    answers
}

/// The line that waits for the index which `line` only begins. Later lines may need that index.
fn awaited(line: &str) -> Option<&str> {
    line.strip_suffix(" --no-wait").filter(|line| line.starts_with("index create "))
}

/// Runs a call to its end and returns what it wrote to standard output.
fn run(program: &str, call: &str, lines: &[&str], place: &Path) -> String {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars().filter(|(name, _)| name.starts_with("PSDB_")) {
        command.env_remove(name);
    }

    let arguments = call.split(' ').skip(1);
    command.args(arguments).current_dir(place).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::null()).spawn().expect("the program starts");

    let mut input = child.stdin.take().expect("it is a pipe");
    let lines = lines.join("\n");
    let writer = std::thread::spawn(move || {
        // A program that needs no input may have ended.
        let _closed = input.write_all(lines.as_bytes());
    });

    let output = child.wait_with_output().expect("the program ends");
    writer.join().expect("the writer does not panic");
    String::from_utf8(output.stdout).expect("text")
}

/// The facts in an output, one on each line.
fn facts(output: &str) -> BTreeSet<String> {
    let mut facts = BTreeSet::new();
    let usage = output.lines().find_map(|line| line.strip_prefix("Usage: "));
    if let Some(usage) = usage {
        let words = usage.split(' ').take_while(|word| word.starts_with(char::is_lowercase));
        let name = words.collect::<Vec<_>>().join(" ");
        output.lines().for_each(|line| option(&name, line.trim_start(), &mut facts));
    } else {
        for line in output.lines() {
            match serde_json::from_str(line) {
                Ok(value @ Value::Object(_)) => fields("", &value, &mut facts),
                _ => drop(facts.insert(line.to_owned())),
            }
        }
    }
    facts
}

/// Adds the facts of an option in a help text: its names, and what its help has in square brackets.
fn option(program: &str, line: &str, facts: &mut BTreeSet<String>) {
    if !line.starts_with('-') {
        return;
    }

    let (names, help) = line.split_once("  ").unwrap_or((line, ""));
    let takes = if names.contains('<') { " VALUE" } else { "" };
    let names = names.split(" <").next().unwrap_or_default();

    for name in names.split(", ") {
        facts.insert(format!("{program} {name}{takes}"));
        for (what, said) in
            [("reads", "[env: "), ("is", "[default: "), ("takes", "[possible values: ")]
        {
            let said = help.split_once(said).and_then(|(_, rest)| rest.split_once(']'));
            for value in
                said.map_or("", |(said, _)| said).split(", ").filter(|said| !said.is_empty())
            {
                let value = value.trim_end_matches('=');
                facts.insert(format!("{program} {name} {what} {value}"));
            }
        }
    }
}

/// Adds the fields of an answer, with their types.
fn fields(path: &str, value: &Value, facts: &mut BTreeSet<String>) {
    let name = path.rsplit('.').next().unwrap_or_default();
    let is_compared = COMPARED_FIELDS.contains(&name);
    let kind = match value {
        Value::Null => "",
        Value::Bool(_) | Value::String(_) if is_compared => &format!(" = {value}"),
        Value::Bool(_) => " truth",
        Value::Number(_) => " number",
        Value::String(_) => " text",
        Value::Array(items) => {
            // The steps of a plan have the same fields at every depth, so they share one path.
            let path = if name == "inputs" { path.trim_end_matches(".inputs") } else { path };
            let path = if name == "inputs" { path.to_owned() } else { format!("{path}[]") };
            for item in items {
                fields(&path, item, facts);
            }
            " list"
        }
        Value::Object(members) => {
            for (name, value) in members {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                fields(&path, value, facts);
            }
            " object"
        }
    };

    if !path.is_empty() {
        facts.insert(path.to_owned());
        facts.insert(format!("{path}{kind}"));
    }
}
