//! `CheckedFile`: one file with what the rules ask about it, and `Breach`: what they answer.
//!
//! Code is for tests when it stands in an item under `#[cfg(test)]`, in a file of a module that
//! was declared so, or in a folder `tests` beside `src`.

use std::fs;
use std::path::{Component, Path, PathBuf};

use crate::tokens::Tokens;

/// One source file.
pub(crate) struct CheckedFile {
    /// Its path below the workspace, with `/` between the parts.
    pub(crate) path: String,
    pub(crate) tokens: Tokens,
    /// The whole text.
    pub(crate) text: String,
    /// Whether all of it is for tests.
    pub(crate) is_test: bool,
    line_starts: Vec<usize>,
}

/// A rule that was broken.
pub(crate) struct Breach {
    pub(crate) rule: &'static str,
    pub(crate) offset: usize,
    pub(crate) message: String,
}

impl Breach {
    pub(crate) fn describe(&self, source: &CheckedFile) -> String {
        let line = source.line(self.offset);
        format!("{}:{line}: {}: {}", source.path, self.rule, self.message)
    }
}

impl CheckedFile {
    pub(crate) fn new(path: &str, text: &str) -> Self {
        let tokens = Tokens::read(text).unwrap_or_else(|error| panic!("{path}: {error}"));
        let newlines = text.match_indices('\n').map(|(at, _)| at + 1);
        Self {
            path: path.to_owned(),
            is_test: path.split('/').any(|part| part == "tests" || part == "examples")
                && !path.split('/').any(|part| part == "src"),
            line_starts: std::iter::once(0).chain(newlines).collect(),
            text: text.to_owned(),
            tokens,
        }
    }

    /// The line of an offset, from 1.
    pub(crate) fn line(&self, offset: usize) -> usize {
        self.line_starts.partition_point(|start| *start <= offset)
    }

    pub(crate) fn in_test(&self, offset: usize) -> bool {
        self.is_test || self.tokens.tests.iter().any(|range| range.contains(&offset))
    }

    /// Every line with its offset, and with spaces in place of all code.
    pub(crate) fn comments(&self) -> impl Iterator<Item = (usize, &str)> {
        let comments = str::from_utf8(&self.tokens.comments).expect("tokens are whole characters");
        self.line_starts.iter().copied().zip(comments.lines())
    }

    /// Its path below `src`, if it is a file of `psdb-core` or of one of its inner crates.
    pub(crate) fn in_core(&self) -> Option<&str> {
        let (package, inside) = self.path.split_once("/src/")?;
        let is_inner = package.starts_with("psdb-core/crates/") && !package.ends_with("/golden");
        (package == "psdb-core" || is_inner).then_some(inside)
    }

    /// The module of `psdb-core` this file belongs to: `storage` for all below `storage/`.
    pub(crate) fn core_module(&self) -> Option<&str> {
        let top = self.in_core()?.split('/').next()?;
        Some(top.strip_suffix(".rs").unwrap_or(top)).filter(|module| *module != "lib")
    }

    /// How many modules deep the file is: 0 for `lib.rs`, 2 for `storage/wal/mod.rs`.
    pub(crate) fn depth(&self) -> usize {
        let inside = self.path.split_once("src/").map_or(&*self.path, |(_, inside)| inside);
        let folders = inside.split('/').count() - 1;
        let stem = inside.rsplit('/').next().unwrap_or(inside);
        folders + usize::from(!matches!(stem, "mod.rs" | "lib.rs" | "main.rs"))
    }

    /// Whether a comment `tidy-allow(RULE): reason` excuses the breach.
    pub(crate) fn excuses(&self, breach: &Breach) -> bool {
        let line = self.line(breach.offset);
        let marker = format!("tidy-allow({}): ", breach.rule);
        self.comments().any(|(offset, comment)| {
            let near = [line - 1, line].contains(&self.line(offset));
            near && comment.split_once(&marker).is_some_and(|(_, reason)| !reason.trim().is_empty())
        })
    }

    /// The files of modules that are declared under `#[cfg(test)]`.
    fn test_modules(&self) -> Vec<PathBuf> {
        let file = Path::new(&self.path);
        let folder = file.parent().unwrap_or(Path::new(""));
        let stem = file.file_stem().and_then(|stem| stem.to_str()).unwrap_or("");
        let inner = match stem {
            "mod" | "lib" | "main" => folder.to_owned(),
            stem => folder.join(stem),
        };
        let declared = self.tokens.test_modules.iter().flat_map(|(name, range)| {
            let path = self.text[range.clone()].split_once("#[path = \"").map(|(_, rest)| rest);
            match path.and_then(|rest| rest.split('"').next()) {
                Some(path) => vec![folder.join(path)],
                None => vec![inner.join(format!("{name}.rs")), inner.join(name).join("mod.rs")],
            }
        });
        declared.map(|path| normalized(&path)).collect()
    }
}

/// Reads all files in `folder` and below; none, if there is no such folder.
pub(crate) fn load_folder(root: &Path, folder: &str) -> Vec<CheckedFile> {
    let mut sources = Vec::new();
    load_below(root, Path::new(folder), &mut sources);
    mark_test_files(&mut sources);
    sources
}

fn load_below(root: &Path, folder: &Path, sources: &mut Vec<CheckedFile>) {
    let Ok(entries) = fs::read_dir(root.join(folder)) else { return };
    let mut names: Vec<_> =
        entries.map(|entry| entry.expect("the folder can be listed").file_name()).collect();
    names.retain(|name| name != "node_modules");
    names.sort();
    for name in names {
        let path = folder.join(name);
        if root.join(&path).is_dir() {
            load_below(root, &path, sources);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let text = fs::read_to_string(root.join(&path)).expect("sources are UTF-8");
            let path: Vec<_> = path.iter().map(|part| part.to_string_lossy()).collect();
            sources.push(CheckedFile::new(&path.join("/"), &text));
        }
    }
}

/// Marks the files of test modules, and all files below them.
pub(crate) fn mark_test_files(sources: &mut [CheckedFile]) {
    let roots: Vec<PathBuf> = sources.iter().flat_map(CheckedFile::test_modules).collect();
    for source in sources {
        let path = Path::new(&source.path);
        source.is_test |= roots.iter().any(|root| {
            let below = if root.ends_with("mod.rs") {
                root.parent().map(Path::to_owned)
            } else {
                Some(root.with_extension(""))
            };
            path == root || below.is_some_and(|below| path.starts_with(below))
        });
    }
}

/// Resolves `..`, which stands in the paths of some module declarations.
fn normalized(path: &Path) -> PathBuf {
    let mut result = PathBuf::new();
    for part in path.components() {
        match part {
            Component::ParentDir => {
                result.pop();
            }
            part => result.push(part),
        }
    }
    result
}
