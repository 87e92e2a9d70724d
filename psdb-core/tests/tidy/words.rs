//! Words that must stand somewhere, and words that must not.

use std::path::Path;

use crate::source::{Breach, CheckedFile};

pub(crate) fn headers(source: &CheckedFile) -> Vec<Breach> {
    if source.text.starts_with("//! ") {
        return Vec::new();
    }
    let message = "a file opens with a header: //! and what it is".to_owned();
    vec![Breach { rule: "header", offset: 0, message }]
}

pub(crate) fn file_names(source: &CheckedFile) -> Vec<Breach> {
    let vague = ["util", "utils", "helper", "helpers", "common", "misc"];
    let found = Path::new(&source.path).iter().find_map(|part| {
        let stem = Path::new(part).file_stem()?.to_str()?;
        vague.into_iter().find(|word| *word == stem)
    });
    let message = |word| format!("{word} says nothing; name the noun that the file defines");
    found
        .map(|word| Breach { rule: "file-name", offset: 0, message: message(word) })
        .into_iter()
        .collect()
}

pub(crate) fn unwraps(source: &CheckedFile) -> Vec<Breach> {
    let found = source.tokens.unwraps.iter().filter(|at| !source.in_test(**at));
    let message = "return an error, or expect(\"why it cannot fail\")";
    found.map(|&offset| Breach { rule: "unwrap", offset, message: message.to_owned() }).collect()
}

/// Printing belongs to the programs; a library answers its caller.
pub(crate) fn prints(source: &CheckedFile) -> Vec<Breach> {
    let library = source.in_core().is_some()
        || ["src/", "crates/"].iter().any(|folder| source.path.starts_with(folder));
    let macros = ["println", "print", "eprintln", "eprint", "dbg"];
    let calls = source.tokens.macros.iter().map(|(path, _)| path);
    calls
        .filter(|path| library && !source.in_test(path.offset))
        .filter(|path| macros.contains(&path.text.trim_start_matches("std::")))
        .map(|path| {
            let message = format!("{}! in a library; use tracing, or return it", path.text);
            Breach { rule: "print", offset: path.offset, message }
        })
        .collect()
}

/// An unbiased `select!` draws from a generator that no seed reaches.
pub(crate) fn selects(source: &CheckedFile) -> Vec<Breach> {
    if source.in_core().is_none() {
        return Vec::new();
    }
    let message = "select! without `biased;` is not deterministic";
    let calls = source.tokens.macros.iter();
    calls
        .filter(|(path, opening)| path.text.ends_with("select") && opening != "biased;")
        .map(|(path, _)| Breach { rule: "select", offset: path.offset, message: message.into() })
        .collect()
}

pub(crate) fn open_tasks(source: &CheckedFile) -> Vec<Breach> {
    let words = ["TODO", "FIXME", "XXX"];
    let breach = |(offset, line): (usize, &str)| {
        let word = words.into_iter().find(|word| line.contains(word))?;
        let numbered = line
            .split_once(word)
            .and_then(|(_, rest)| rest.trim_start_matches(['(', ' ']).strip_prefix('#'))
            .is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit()));
        let message = format!("{word} without an issue: write {word}(#123)");
        (!numbered).then_some(Breach { rule: "open-task", offset, message })
    };
    source.comments().filter_map(breach).collect()
}

/// A test waits for a condition with a deadline; how long to sleep is a guess.
pub(crate) fn sleeps(source: &CheckedFile) -> Vec<Breach> {
    let names = ["std::thread::sleep", "thread::sleep", "tokio::time::sleep", "time::sleep"];
    let paths = source.tokens.paths.iter();
    paths
        .filter(|path| source.in_test(path.offset))
        .filter(|path| names.iter().any(|name| path.starts_with(name)))
        .map(|path| {
            let message = format!("{} in a test; wait for a condition", path.text);
            Breach { rule: "sleep", offset: path.offset, message }
        })
        .collect()
}

/// Comments are as wide as code at most. Tables, drawings and single words stay as they are.
pub(crate) fn comment_widths(source: &CheckedFile) -> Vec<Breach> {
    const WIDTH: usize = 100;
    let (mut offset, mut in_drawing) = (0, false);
    let mut breaches = Vec::new();
    for line in source.text.split_inclusive('\n') {
        let begin = offset;
        offset += line.len();
        let Some(comment) = line.trim_start().strip_prefix("//") else {
            in_drawing = false;
            continue;
        };

        let prose = comment.trim_start_matches(['/', '!']).trim();
        if prose.starts_with("```") {
            in_drawing = !in_drawing;
        }
        let is_breakable = !in_drawing && !prose.starts_with('|') && prose.contains(' ');
        let width = line.trim_end().chars().count();
        if is_breakable && width > WIDTH {
            let message = format!("a comment of {width} columns, the limit is {WIDTH}");
            breaches.push(Breach { rule: "comment-width", offset: begin, message });
        }
    }
    breaches
}
