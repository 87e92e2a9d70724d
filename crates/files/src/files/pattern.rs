//! Finds the files that a pattern such as `sales-*.csv` names, as a system shell does.
//!
//! | in a name | matches |
//! |---|---|
//! | `*`, `?` | any text, and any one character |
//! | `[abc]`, `[0-9]`, `[!abc]` | one of these characters, or any other |
//! | `**` as a whole name | any number of directories, without those behind symbolic links |
//!
//! A name that begins with a dot matches only a pattern that does.

use std::io;
use std::path::{Path, PathBuf};

use super::FileError;

const WILDCARDS: [char; 3] = ['*', '?', '['];

/// Returns the files that match a pattern with `*`, `?`, `[a-z]` or `**`, sorted by their paths.
///
/// A text without a wildcard, or one that names something that exists, is a plain path.
///
/// ```
/// # let folder = tempfile::tempdir()?;
/// # std::env::set_current_dir(folder.path())?;
/// for name in ["b.csv", "a.csv", "a.json"] {
///     std::fs::write(name, "")?;
/// }
/// assert_eq!(psdb::files::matching_paths("*.csv")?, ["a.csv", "b.csv"].map(std::path::Path::new));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Errors
///
/// [`FileError::Open`] if no file matches, or a directory on the way cannot be read.
pub fn matching_paths(pattern: &str) -> Result<Vec<PathBuf>, FileError> {
    let whole = Path::new(pattern);
    if !pattern.contains(WILDCARDS) || whole.symlink_metadata().is_ok() {
        return Ok(vec![whole.to_owned()]);
    }

    let mut paths = vec![PathBuf::new()];
    let mut parts = whole.iter().peekable();
    while let Some(part) = parts.next() {
        let name = part.to_string_lossy();
        let mut found = Vec::new();
        for path in paths {
            if name == "**" {
                add_tree(path, parts.peek().is_none(), &mut found)?;
            } else if name.contains(WILDCARDS) && path.join(part).symlink_metadata().is_err() {
                found.extend(entries(&path, &name)?);
            } else {
                found.push(path.join(part));
            }
        }
        paths = found;
    }

    paths.retain(|path| path.symlink_metadata().is_ok() && !path.is_dir());
    paths.sort();
    paths.dedup();
    if paths.is_empty() {
        let reason = format!("no file matches the pattern '{pattern}'");
        return Err(FileError::Open(io::Error::new(io::ErrorKind::NotFound, reason)));
    }
    Ok(paths)
}

/// Adds a directory and all below it, also their files if they are wanted.
fn add_tree(top: PathBuf, with_files: bool, found: &mut Vec<PathBuf>) -> Result<(), FileError> {
    for path in entries(&top, "*")? {
        if path.symlink_metadata().is_ok_and(|it| it.is_dir()) {
            add_tree(path, with_files, found)?;
        } else if with_files {
            found.push(path);
        }
    }
    found.push(top);
    Ok(())
}

/// The entries of a directory whose names match. What is no directory has none.
fn entries(directory: &Path, pattern: &str) -> Result<Vec<PathBuf>, FileError> {
    let listed = Path::new(".").join(directory);
    if !listed.is_dir() {
        return Ok(Vec::new());
    }
    // Without this error, an import would silently lack the files of the directory.
    let failed = |error: io::Error| {
        FileError::Open(io::Error::new(error.kind(), format!("{}: {error}", listed.display())))
    };

    let mut found = Vec::new();
    for entry in listed.read_dir().map_err(failed)? {
        let name = entry.map_err(failed)?.file_name();
        if matches(pattern, &name.to_string_lossy()) {
            found.push(directory.join(name));
        }
    }
    Ok(found)
}

fn matches(pattern: &str, name: &str) -> bool {
    // The library refuses `**` within a name, and does not know `[^abc]`. A shell accepts both.
    let compiled = glob::Pattern::new(&pattern.replace("**", "*").replace("[^", "[!"));
    let is_hidden = name.starts_with('.') && !pattern.starts_with('.');
    !is_hidden && compiled.map_or(pattern == name, |compiled| compiled.matches(name))
}

#[cfg(test)]
mod tests {
    //! Proves which names match, as POSIX says, and which files are found.

    use super::{matches, matching_paths};

    #[test]
    fn wildcards_match_as_in_a_shell() {
        for (pattern, matching, other) in [
            ("*.csv", "a.b.csv", "a.csv.gz"),
            ("*", "é", ".hidden"),
            (".*", ".hidden", "a"),
            ("a*b*c", "abbcbc", "abcb"),
            ("?.csv", "é.csv", "ab.csv"),
            ("m[0-9x][!1-3]", "mx4", "m52"),
            ("a**[^b]", "abc", "acb"),
            ("[]a-]", "-", "b"),
            ("a[", "a[", "a"),
            (&format!("{}b", "*a".repeat(30)), &format!("{}b", "a".repeat(60)), &"a".repeat(60)),
        ] {
            assert!(matches(pattern, matching) && !matches(pattern, other), "{pattern}");
        }
    }

    #[test]
    fn files_are_found_in_the_order_of_their_paths() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        for name in ["b.csv", "a.csv", "[a].csv", "d.csv/e/f.csv", "[x]/c.csv", ".git/g.csv"] {
            let path = folder.path().join(name);
            std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            std::fs::write(path, "").expect("a file");
        }
        let found =
            |pattern: &str| matching_paths(&format!("{}/{pattern}", folder.path().display()));

        for (pattern, names) in [
            ("*.csv", &["[a].csv", "a.csv", "b.csv"][..]),
            ("[a].csv", &["[a].csv"]),
            ("[ab].csv", &["a.csv", "b.csv"]),
            ("[x]/*", &["[x]/c.csv"]),
            ("*/c.csv", &["[x]/c.csv"]),
            ("**/[a-g].csv", &["[x]/c.csv", "a.csv", "b.csv", "d.csv/e/f.csv"]),
            ("d.csv/**", &["d.csv/e/f.csv"]),
            ("missing.csv", &["missing.csv"]),
        ] {
            let expected: Vec<_> = names.iter().map(|name| folder.path().join(name)).collect();
            assert_eq!(found(pattern).expect(pattern), expected);
        }
        for pattern in ["*.json", "missing/*.csv", "a.csv/*"] {
            assert!(found(pattern).is_err_and(|error| error.to_string().contains(pattern)));
        }
    }
}
