//! The log on standard error: text for people, JSON for machines.
//!
//! `PSDB_LOG` chooses what is logged, as in `PSDB_LOG=info,psdb_core::raft=debug`. The default is
//! all warnings and errors, and the information of this program itself. The Raft library is silent
//! unless `PSDB_LOG` names it: it logs an error for every message to a node that is still starting.
//!
//! **Not supported:** files and rotation. The service manager can do both better.

use tracing_subscriber::EnvFilter;

use crate::args::LogFormat;

const DEFAULT_FILTER: &str = "warn,psdb_server=info";

/// Starts the log.
pub(crate) fn start(format: LogFormat) {
    let filter = filter(std::env::var("PSDB_LOG").ok().as_deref());
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // A node outlives its terminal. The report that a line could not be written would panic then.
    let lines = lines.log_internal_errors(false);
    match format {
        LogFormat::Text => lines.with_ansi(false).init(),
        LogFormat::Json => lines.json().init(),
    }
}

/// The filter for a value of `PSDB_LOG`. A missing or invalid value gives the default.
fn filter(given: Option<&str>) -> EnvFilter {
    // Of two directives for one target, the later one counts.
    let quiet = |directives: &str| format!("openraft=off,{directives}");
    let valid = given.and_then(|given| EnvFilter::try_new(quiet(given)).ok());
    valid.unwrap_or_else(|| EnvFilter::new(quiet(DEFAULT_FILTER)))
}

#[cfg(test)]
mod tests {
    //! Proves that the Raft library logs only if the filter names it.

    use tracing::{Level, enabled};

    use super::filter;

    #[test]
    fn the_raft_library_is_silent_unless_it_is_named() {
        for (given, has_raft, has_debug) in [
            (None, false, false),
            (Some("psdb_core=loud"), false, false),
            (Some("info"), false, false),
            (Some("trace"), false, true),
            (Some("warn,psdb_core::raft=debug"), false, true),
            (Some("debug,openraft=off"), false, true),
            (Some("info,openraft=error"), true, false),
            (Some("openraft"), true, false),
            (Some("openraft::replication=warn,debug"), true, true),
        ] {
            let log = tracing_subscriber::fmt().with_env_filter(filter(given)).finish();
            let logged = tracing::subscriber::with_default(log, || {
                let raft = enabled!(target: "openraft::replication", Level::ERROR);
                (raft, enabled!(target: "psdb_core::raft", Level::DEBUG))
            });
            assert_eq!(logged, (has_raft, has_debug), "{given:?}");
        }
    }
}
