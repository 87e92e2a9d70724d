//! `relative-to` in a file of settings: where its relative paths begin.
//!
//! Nodes and the shell read the same file, so they share this rule.

use std::path::{Path, PathBuf};

/// Makes the relative ones of `paths`, which the settings in `file` have, begin where `relative_to`
/// says: in the working directory, which is the default, or in the directory of the file.
///
/// If the file is a symbolic link, the directory of its target counts. Only this one link is
/// followed: Kubernetes replaces the directories behind further ones.
///
/// # Errors
///
/// A sentence that says what is wrong.
pub fn resolve<'p>(
    relative_to: Option<&str>,
    file: &Path,
    paths: impl IntoIterator<Item = &'p mut Option<PathBuf>>,
) -> Result<(), String> {
    match relative_to {
        None | Some("working-directory") => return Ok(()),
        Some("file") => {}
        Some(other) => {
            return Err(format!("relative-to is 'file' or 'working-directory', not '{other}'"));
        }
    }

    let mut base = std::path::absolute(file).map_err(|error| error.to_string())?;
    if let Ok(target) = base.read_link() {
        base.pop();
        base.push(target);
    }
    base.pop();
    for path in paths.into_iter().flatten() {
        *path = base.join(&*path);
    }
    Ok(())
}
