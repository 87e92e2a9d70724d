//! The films that tests import.
//!
//! The real file is used if it is next to the repository. Otherwise a file with as many documents
//! and about as many bytes is generated.

use std::fmt::Write as _;
use std::path::PathBuf;

/// The number of films.
pub(crate) const COUNT: usize = 3_201;

/// A file with one film on each line, and its temporary directory if it was generated.
pub(crate) struct Films {
    pub(crate) path: String,
    generated: Option<tempfile::TempDir>,
}

impl Films {
    /// Whether these are the real films.
    pub(crate) fn is_real(&self) -> bool {
        self.generated.is_none()
    }
}

/// Returns the real films if they are there, and generated ones otherwise.
pub(crate) fn films() -> Films {
    let real = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../shared/data/movies.ndjson");
    if real.exists() {
        return Films { path: text(&real), generated: None };
    }

    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("films.ndjson");
    std::fs::write(&path, generated()).expect("a file");
    Films { path: text(&path), generated: Some(directory) }
}

fn text(path: &std::path::Path) -> String {
    path.to_str().expect("a UTF-8 path").to_owned()
}

fn generated() -> String {
    let mut lines = String::new();
    for n in 0..COUNT {
        // Tests ask for this director by name, so some generated films have him, too.
        let director = match n % 140 {
            0 => "Steven Spielberg".to_owned(),
            _ => format!("Director {}", n % 550),
        };
        // Writing to a String cannot fail.
        let _ = writeln!(
            lines,
            "{{\"Title\": \"Film {n}\", \"Director\": \"{director}\", \"IMDB Rating\": {}.{}, \
             \"Release Date\": \"{}\", \"Plot\": \"{}\"}}",
            n % 9,
            n % 10,
            1_950 + n % 60,
            "x".repeat(n % 600),
        );
    }
    lines
}
