//! Lists the files of the console, so that they become a part of the program, and hashes them.

use std::fmt::Write as _;
use std::fs;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::path::{Path, PathBuf};

fn main() -> Result<(), Box<dyn std::error::Error>> {
    // This links to the JavaScript package. A checkout without links has a file with the target.
    let link = Path::new("console/client");
    let client = fs::read_to_string(link).map_or(link.into(), |to| Path::new("console").join(to));

    let mut files = Vec::new();
    for (prefix, folder) in [("", Path::new("console")), ("client/", &client)] {
        println!("cargo::rerun-if-changed={}", folder.display());
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            files.push((format!("{prefix}{}", entry.file_name().display()), entry.path()));
        }
    }
    files.sort();

    let (mut list, mut hash) = (String::new(), DefaultHasher::new());
    for (name, path) in files {
        let kind = match name.rsplit('.').next() {
            Some("html") => "text/html; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("js") => "text/javascript; charset=utf-8",
            Some("svg") => "image/svg+xml",
            _ => continue,
        };
        (&name, fs::read(&path)?).hash(&mut hash);
        let path = path.to_string_lossy().into_owned();
        let path = format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/\", {path:?})");
        writeln!(list, "({name:?}, {kind:?}, include_str!({path})),")?;
    }
    println!("cargo::rustc-env=CONSOLE_HASH={:016x}", hash.finish());
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    Ok(fs::write(out.join("console.rs"), format!("&[{list}]"))?)
}
