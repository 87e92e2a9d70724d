//! The command line that several benchmarks share.
//!
//! | option | meaning |
//! |---|---|
//! | `--documents N` | how many documents are stored: at least 1,000, and a multiple of 50 |
//! | `--quick` | one round, not five |
//! | `--long` | rounds that take five times as long, for a profile |
//! | `--only TEXT` | only the rows whose names contain the text; may be repeated |
//! | `--engine NAME` | only this engine; may be repeated |

use std::process::exit;
use std::time::Duration;

use crate::people::TEAM_SIZE;

const DEFAULT_DOCUMENTS: u64 = 100_000;
const LEAST_DOCUMENTS: u64 = 1_000;
const USAGE: &str = "options: --documents N, --quick, --long, --only TEXT, --engine NAME";

/// What a run measures.
pub struct Options {
    pub documents: u64,
    is_quick: bool,
    is_long: bool,
    only: Vec<String>,
    engines: Vec<String>,
}

impl Options {
    /// Reads the arguments of the process, and exits if they are not valid. `rows` and `engines`
    /// are the names that the benchmark has.
    pub fn from_arguments(rows: &[impl AsRef<str>], engines: &[&str]) -> Options {
        let mut options = Options {
            documents: DEFAULT_DOCUMENTS,
            is_quick: false,
            is_long: false,
            only: Vec::new(),
            engines: Vec::new(),
        };

        let mut arguments = std::env::args().skip(1);
        while let Some(flag) = arguments.next() {
            let mut value =
                || arguments.next().unwrap_or_else(|| refuse(&format!("{flag} needs a value")));
            match flag.as_str() {
                "--documents" => options.documents = value().parse().unwrap_or(0),
                "--quick" => options.is_quick = true,
                "--long" => options.is_long = true,
                "--only" => options.only.push(value()),
                "--engine" => options.engines.push(value()),
                // `cargo bench` adds this flag.
                "--bench" => {}
                _ => refuse(&format!("unknown option {flag}")),
            }
        }

        if options.documents < LEAST_DOCUMENTS || !options.documents.is_multiple_of(TEAM_SIZE) {
            refuse(&format!("--documents is a multiple of {TEAM_SIZE}, from {LEAST_DOCUMENTS}"));
        }
        if !options.engines.iter().all(|engine| engines.contains(&engine.as_str())) {
            refuse(&format!("the engines are {}", engines.join(", ")));
        }
        let rows: Vec<&str> = rows.iter().map(AsRef::as_ref).collect();
        if !options.only.iter().all(|part| rows.iter().any(|row| row.contains(part))) {
            refuse(&format!("the rows are:\n  {}", rows.join("\n  ")));
        }
        options
    }

    pub fn rounds(&self) -> usize {
        if self.is_quick { 1 } else { 5 }
    }

    /// How long a round takes, if it takes `usual` in a full run.
    pub fn round_time(&self, usual: Duration) -> Duration {
        if self.is_long { usual * 5 } else { usual }
    }

    /// How many operations a round has, if it has `usual` in a full run.
    pub fn round_size(&self, usual: u64) -> u64 {
        if self.is_long { usual * 5 } else { usual }
    }

    pub fn has_row(&self, name: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|part| name.contains(part))
    }

    pub fn has_engine(&self, name: &str) -> bool {
        self.engines.is_empty() || self.engines.iter().any(|engine| engine == name)
    }

    /// Whether the run measures everything in the usual way, so that it can write its page.
    pub fn is_full(&self) -> bool {
        !self.is_quick && !self.is_long && self.only.is_empty() && self.engines.is_empty()
    }
}

fn refuse(reason: &str) -> ! {
    eprintln!("{reason}\n{USAGE}");
    exit(2)
}
