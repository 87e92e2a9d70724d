//! Finds the pages of the manual that errors name as `docs/NAME.md`. A user who has installed a
//! package has no clone with such a path.

use std::path::PathBuf;
use std::sync::OnceLock;

/// Where the archive and the Debian package have the pages, from the folder above the program.
const IN_PACKAGES: &str = "share/doc/psdb/docs";

static FOLDER: OnceLock<PathBuf> = OnceLock::new();

/// Sets the folder with the pages. Without one they are looked for near the program.
pub(crate) fn install(folder: Option<PathBuf>) {
    if let Some(folder) = folder {
        FOLDER.get_or_init(|| folder);
    }
}

/// The file of the first page that a text names, if it is installed.
pub(crate) fn named_in(text: &str) -> Option<PathBuf> {
    let (name, _) = text.split_once(" docs/")?.1.split_once(".md")?;
    let of_package = || Some(std::env::current_exe().ok()?.parent()?.parent()?.join(IN_PACKAGES));
    let page = FOLDER.get().cloned().or_else(of_package)?.join(format!("{name}.md"));
    page.is_file().then_some(page)
}
