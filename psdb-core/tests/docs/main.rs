//! Proves that the manual is true: its links have a target, its Rust examples run, and its limits
//! are those of the source.
//!
//! - `links`: links and paths in all pages of the repository.
//! - `examples`: the Rust blocks of the manual, word for word.
//! - `constraints`: those of the page on constraints.
//! - `shop`: the application of the tutorial on tests.
//! - `limits`: the tables of `docs/limits.md`.
//! - `problems`: the kinds of problems in `docs/troubleshooting.md`.
//!
//! **See also:** `psdb-cli/tests/cli/docs.rs` and `psdb-server/tests/server/docs.rs`, for commands,
//! options, errors and exit codes.

mod constraints;
mod examples;
mod feed;
mod limits;
mod links;
mod problems;
mod shop;

use std::fs;
use std::path::{Path, PathBuf};

/// The folder of the repository.
fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// The text of a file of the repository.
fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The pages in this folder of the repository, without its subfolders, by their paths.
fn pages_in(folder: &str) -> Vec<String> {
    let files = fs::read_dir(repository().join(folder)).expect("the folder exists");
    let names = files.map(|file| file.expect("it can be listed").file_name());
    let mut pages: Vec<String> = names
        .filter_map(|name| name.into_string().ok())
        .filter(|name| Path::new(name).extension().is_some_and(|ending| ending == "md"))
        .map(|name| if folder == "." { name } else { format!("{folder}/{name}") })
        .collect();
    pages.sort();
    pages
}

/// The code blocks of a page in this language.
fn blocks(page: &str, language: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    let mut lines = page.lines();
    while let Some(line) = lines.next() {
        let Some(found) = line.trim_start().strip_prefix("```") else { continue };
        let block: Vec<&str> =
            lines.by_ref().take_while(|line| !line.trim_start().starts_with("```")).collect();
        if found == language {
            blocks.push(block.join("\n"));
        }
    }
    blocks
}
