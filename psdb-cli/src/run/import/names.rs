//! Finds the files that the names of an import stand for.
//!
//! No system shell has seen a line of our shell. So a name may be a pattern, and a name with spaces
//! may be several names. What exists as it is written is always one file.

use std::path::{Path, PathBuf};

use psdb::files::matching_paths;

use crate::failure::Failure;
use crate::parse::tokens::Tokens;

/// Cuts each text that is several names into its words.
pub(super) fn separated(texts: &[String]) -> Vec<String> {
    let names_of = |text: &String| {
        let several = words(text).filter(|words| {
            words.len() > 1 && !is_found(text) && words.iter().any(|word| is_found(word))
        });
        several.unwrap_or_else(|| vec![text.clone()])
    };
    texts.iter().flat_map(names_of).collect()
}

/// The files that the names and patterns stand for, in their order.
pub(super) fn paths(names: &[String]) -> Result<Vec<PathBuf>, Failure> {
    let mut paths = Vec::new();
    for name in names {
        if name == "-" && names.len() > 1 {
            return Err(Failure::usage("'-' is imported alone, not together with files"));
        }
        paths.extend(matching_paths(name).map_err(|error| Failure::of_file(name, error))?);
    }
    Ok(paths)
}

fn is_found(name: &str) -> bool {
    matching_paths(name).is_ok_and(|paths| paths.iter().map(PathBuf::as_path).any(Path::exists))
}

/// `None` if a quote is not closed.
fn words(text: &str) -> Option<Vec<String>> {
    let mut tokens = Tokens::Line(text);
    std::iter::from_fn(|| tokens.word().transpose()).map(|word| word.ok().map(Into::into)).collect()
}
