//! Proves that scripts and pipes get the same bytes as before, for each command in each form of
//! output.
//!
//! `tests/transcripts/commands.txt` has the commands. A file such as `json.txt` has each command
//! after a `>`, and below it the lines that `psdb -o json` printed, on both of its outputs. `FILMS`
//! and `OUT` stand for files. Times, page tokens and the numbers of lines are replaced, and all
//! numbers in the state of the cluster. The usage after a mistake is left out, because a command
//! may get more options.
//!
//! After a change that a user should see, write the files again with
//! `PSDB_UPDATE_SCRIPTS=1 cargo test --test cli transcripts`, and review the difference.
//! `PSDB_PROGRAM=FILE` runs another build.

use std::fmt::Write as _;
use std::io::{Read as _, Write as _};
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support;

const COMMANDS: &str = include_str!("../transcripts/commands.txt");
/// The commands that run after each one. Their answers separate the answers of the others.
const SEPARATOR: [&str; 2] = ["use separator", "use films"];
/// The commands whose answers have other numbers in each run.
const WITH_STATE: [&str; 2] = ["masters", "lock"];
/// The time that stands for every time in an answer.
const TIME: &str = "2000-01-01T00:00:00.000Z";

/// Every command prints what the file of its form of output says.
#[test]
fn scripts_get_the_same_bytes_as_before() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/transcripts");
    let mut differences = String::new();
    for form in ["simple", "table", "json", "ndjson", "csv"] {
        let file = folder.join(form).with_extension("txt");
        let printed = transcript(form);
        if std::env::var_os("PSDB_UPDATE_SCRIPTS").is_some() {
            std::fs::write(&file, printed).expect("the file can be written");
            continue;
        }

        let expected = std::fs::read_to_string(&file).expect("a file for each form");
        let mut command = "";
        for (line, expected) in printed.lines().zip(expected.lines()) {
            command = if line.starts_with("> ") { line } else { command };
            if line != expected {
                writeln!(differences, "-o {form} {command}\n  was {expected}\n  is  {line}")
                    .expect("memory takes it");
                break;
            }
        }
        if differences.is_empty() && printed != expected {
            writeln!(differences, "-o {form} prints more or fewer lines").expect("memory takes it");
        }
    }
    assert!(differences.is_empty(), "{differences}");
}

/// Runs all commands and returns them with their answers.
fn transcript(form: &str) -> String {
    let films = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/films.ndjson");
    let films = films.to_str().expect("UTF-8");
    let folder = tempfile::tempdir().expect("a directory for the test");
    let out = folder.path().join("out");
    let out = out.to_str().expect("UTF-8");

    let commands: Vec<&str> = COMMANDS.lines().filter(|line| !line.starts_with('#')).collect();
    let mut script = String::from("create separator\n");
    for command in &commands {
        let command = command.replace("FILMS", films).replace("OUT", out);
        let [first, second] = SEPARATOR;
        writeln!(script, "{command}\n{first}\n{second}").expect("memory takes it");
    }

    let printed = run(form, script);
    let printed = printed.replace(films, "FILMS").replace(out, "OUT");
    let mut answers = printed.lines().filter(|line| !line.starts_with("usage: ")).map(stable);
    let separators = separators(form);
    let mut text = String::new();

    // What comes before the first answer: a notice, and the answer of `create separator`.
    for line in answers.by_ref().take(2) {
        writeln!(text, "{line}").expect("memory takes it");
    }
    for command in commands {
        writeln!(text, "> {command}").expect("memory takes it");
        for line in answers.by_ref() {
            if line == separators[0] {
                break;
            }
            let has_state = WITH_STATE.iter().any(|name| command.starts_with(name));
            let line = if has_state { without_numbers(&line) } else { line };
            writeln!(text, "{line}").expect("memory takes it");
        }
        if command != "exit" {
            assert_eq!(answers.next().as_deref(), Some(separators[1].as_str()), "{command}");
        }
    }
    text
}

/// The answers of [`SEPARATOR`].
fn separators(form: &str) -> [String; 2] {
    ["separator", "films"].map(|name| match form {
        "json" | "ndjson" => format!(r#"{{"ok":true,"command":"use","database":"{name}"}}"#),
        _ => format!("Using database '{name}'"),
    })
}

/// Runs a script and returns everything that the program prints, in the order in which it does.
fn run(form: &str, script: String) -> String {
    let mut command = match std::env::var_os("PSDB_PROGRAM") {
        Some(program) => Command::new(program),
        None => support::psdb(),
    };
    let (mut reader, writer) = std::io::pipe().expect("a pipe");
    command.args(["-o", form, "--keep-going", "-f", "-"]).stdin(Stdio::piped());
    command.stdout(writer.try_clone().expect("a second handle")).stderr(writer);
    let mut child = command.spawn().expect("the program starts");
    // The command keeps the pipe open until it is dropped.
    drop(command);

    let mut stdin = child.stdin.take().expect("it is a pipe");
    let thread = std::thread::spawn(move || {
        // The program reads nothing after `exit`.
        let _ = stdin.write_all(script.as_bytes());
    });
    let mut printed = String::new();
    reader.read_to_string(&mut printed).expect("it prints text");
    thread.join().expect("no panic");
    child.wait().expect("it ends");
    printed
}

/// A line without what differs from run to run: times, tokens, and the number of the line.
fn stable(line: &str) -> String {
    let is_time = |part: &[u8]| {
        let shape = TIME.bytes().zip(part);
        part.is_ascii()
            && shape.clone().all(|(shape, byte)| match shape {
                b'0'..=b'9' => byte.is_ascii_digit(),
                _ => *byte == shape,
            })
    };
    let mut bytes = line.as_bytes().to_vec();
    for at in 0..bytes.len().saturating_sub(TIME.len() - 1) {
        if is_time(&bytes[at..at + TIME.len()]) {
            bytes[at..at + TIME.len()].copy_from_slice(TIME.as_bytes());
        }
    }
    let mut line = String::from_utf8(bytes).expect("only ASCII was replaced");
    for (before, after) in [("more follow after ", ""), ("\"next_page_token\":\"", "\"}")] {
        if let Some(at) = line.find(before) {
            line.replace_range(at + before.len().., &format!("TOKEN{after}"));
        }
    }
    let place = line.strip_prefix("error: line ").and_then(|rest| rest.split_once(": "));
    place.map_or(line.clone(), |(_, message)| format!("error: {message}"))
}

/// A line with `N` for each number and one space for several, since numbers decide the width of
/// columns.
fn without_numbers(line: &str) -> String {
    let mut text = String::new();
    for c in line.chars() {
        let c = if c.is_ascii_digit() { 'N' } else { c };
        if !(matches!(c, 'N' | ' ') && text.ends_with(c)) {
            text.push(c);
        }
    }
    text
}
