//! PostgreSQL as a rival: one server with default settings, and without replicas.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use tokio_postgres::{Client, Error, NoTls};

use crate::process::{Process, own_host};
use crate::scratch;
use crate::until::until;

const USER: &str = "bench";
/// The user and the group `nobody`. PostgreSQL does not run as root.
const NOBODY: u32 = 65_534;

/// A server that listens on loopback.
pub struct Postgres {
    host: String,
    server: Process,
    directory: tempfile::TempDir,
}

impl Postgres {
    /// The version that is installed, if one is.
    pub fn version() -> Option<String> {
        let output = Command::new("postgres").arg("--version").output().ok()?;
        let text = String::from_utf8_lossy(&output.stdout);
        Some(text.lines().next()?.replace("postgres (PostgreSQL)", "PostgreSQL"))
    }

    /// Starts a new server.
    pub async fn start() -> Postgres {
        let directory = scratch();
        let data = directory.path();
        if is_root() {
            chown(data, Some(NOBODY), Some(NOBODY)).expect("root can change the owner");
        }

        let mut create = command("initdb", data);
        create.args(["--username", USER, "--auth", "trust", "--no-locale", "--encoding", "UTF8"]);
        let created = create.output().expect("initdb runs");
        assert!(created.status.success(), "{}", String::from_utf8_lossy(&created.stderr));

        let host = own_host();
        let mut serve = command("postgres", data);
        serve.args(["-h", &host, "-p", "5432", "-c", "unix_socket_directories="]);

        let postgres = Postgres { host, server: Process::start(serve), directory };
        until("PostgreSQL answers", || async { postgres.connect().await.is_ok() }).await;
        postgres
    }

    /// Opens a connection.
    pub async fn connect(&self) -> Result<Client, Error> {
        let place = format!("host={} port=5432 user={USER} dbname=postgres", self.host);
        let (client, connection) = tokio_postgres::connect(&place, NoTls).await?;
        tokio::spawn(connection);
        Ok(client)
    }

    /// The processor time that the server has used so far. Each connection has a process.
    pub fn cpu_time(&self) -> Duration {
        self.server.cpu_time_with_children()
    }
}

impl Drop for Postgres {
    /// A server that is killed would leave its shared memory behind.
    fn drop(&mut self) {
        let mut stop = command("pg_ctl", self.directory.path());
        let _output = stop.args(["stop", "--mode", "immediate"]).output();
    }
}

/// A program of PostgreSQL that works on the directory `data`.
fn command(program: &str, data: &Path) -> Command {
    let mut command = Command::new(program);
    command.env("PGDATA", data).current_dir(data);
    if is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    command
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0)
}
