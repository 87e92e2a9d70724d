//! The log on standard error: text for people, JSON for machines.
//!
//! `PSDB_LOG` chooses what is logged, as in `PSDB_LOG=info,psdb_core::raft=debug`. The default is
//! all warnings and errors, and the information of this program itself. The Raft library is silent
//! by default: it logs an error for every message to a node that is still starting.
//!
//! **Not supported:** files and rotation. The service manager can do both better.

use tracing_subscriber::EnvFilter;

use crate::args::LogFormat;

const DEFAULT_FILTER: &str = "warn,psdb_server=info,openraft=off";

/// Starts the log.
pub(crate) fn start(format: LogFormat) {
    let filter =
        EnvFilter::try_from_env("PSDB_LOG").unwrap_or_else(|_| EnvFilter::new(DEFAULT_FILTER));
    let lines = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr);
    // A node outlives its terminal. The report that a line could not be written would panic then.
    let lines = lines.log_internal_errors(false);
    match format {
        LogFormat::Text => lines.with_ansi(false).init(),
        LogFormat::Json => lines.json().init(),
    }
}
