//! `psdb-server`: runs a node of PSDB as a process.
//!
//! ```text
//! args ─► settings ─► node (or dev): data directory, log, master or worker ◄─ metrics
//!                 └─► serve: two listeners ─► limiter ─┬─ api: psdb.v1, through the node's client
//!                                                      └─ transport: the core's own messages
//! ```
//! A node is the core's master or worker with a network around it. Every node answers the whole
//! public API, whatever its role: it asks the cluster as any client does.
//!
//! `tls` encrypts the connections and checks who is on the other side. `web` turns HTTP into calls
//! of `api`, and `console` serves it for the shell.
//!
//! Only the programs of PSDB use this library. Applications use the crate `psdb`.

mod access;
mod answer_end;
mod api;
mod args;
mod console;
mod dev;
mod encryption_key;
mod exit;
mod init;
mod keyed_calls;
mod limiter;
mod log;
mod manual;
mod metrics;
mod node;
mod rescue;
mod serve;
mod service_manager;
mod settings;
mod signals;
mod tls;
#[cfg(feature = "opentelemetry")]
mod traces;
mod web;

use std::process::ExitCode;

use clap::Parser as _;
use futures_util::future::LocalBoxFuture;

use args::{NodeArguments, RoleArguments};
pub use console::{Console, Shown};
use exit::ExitError;
use psdb::internal::env::descriptors;
use settings::{NodeSettings, ProcessRole};

/// Runs the command line of this process.
pub fn main() -> ExitCode {
    // A reload may follow the start of a node at once. Other commands end with their terminal.
    let command = std::env::args_os().nth(1).unwrap_or_default();
    if matches!(command.to_str(), Some("master" | "worker" | "dev")) {
        signals::catch_early();
    }

    let ended = match args::ServerArguments::parse().role {
        RoleArguments::Master(arguments) => start("master", arguments),
        RoleArguments::Worker(arguments) => start("worker", arguments),
        RoleArguments::Dev(arguments) => start("dev", arguments),
        RoleArguments::Renew(arguments) => {
            tls::renew::renew(&arguments).map(|made| print!("{made}"))
        }
        RoleArguments::Init(arguments) => init::make(&arguments).map(|made| print!("{made}")),
        RoleArguments::Recover(arguments) => rescue::recover(&arguments),
        RoleArguments::ResetPassword(arguments) => rescue::reset_password(&arguments),
        RoleArguments::Completion { shell } => manual::completion(shell),
        RoleArguments::Man => manual::man(),
        RoleArguments::Certs(arguments) => {
            tls::certs::make(&arguments).map(|made| print!("{made}"))
        }
    };
    match ended {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("psdb-server: {}", failure.message);
            failure.exit_code()
        }
    }
}

/// Whether this kind of process accepts a file of settings with this text.
pub fn accepts_settings(kind: &str, text: &str) -> bool {
    toml::from_str(text).is_ok_and(|values| {
        NodeSettings::resolve(kind, NodeArguments { config: None, print_config: true, values })
            .is_ok()
    })
}

/// Runs a node or a cluster, or prints its settings.
fn start(kind: &str, arguments: NodeArguments) -> Result<(), ExitError> {
    let settings = NodeSettings::resolve(kind, arguments)?;
    log::start(settings.log_format);
    for warning in &settings.warnings {
        tracing::warn!("{warning}");
    }

    match &settings.print {
        Some(text) => {
            print!("{text}");
            Ok(())
        }
        None => run(&settings),
    }
}

/// Runs the node or the cluster until it ends.
fn run(settings: &NodeSettings) -> Result<(), ExitError> {
    if let Err(error) = descriptors::raise_limit() {
        tracing::warn!(%error, "could not raise the limit of open files");
    }

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|error| ExitError::io(format!("could not start: {error}")))?;
    // `block_on` would compile a future of a known type three times.
    let work: LocalBoxFuture<'_, _> = Box::pin(async {
        #[cfg(feature = "opentelemetry")]
        let _exporter = traces::Exporter::start(&settings.node_id);
        match settings.role {
            ProcessRole::Dev { .. } => dev::run(settings).await,
            ProcessRole::Master { .. } | ProcessRole::Worker { .. } => node::run(settings).await,
        }
    });
    let ended = runtime.block_on(work);

    // Blocking work whose result is no longer needed must not delay the end of the process.
    runtime.shutdown_background();
    ended
}
