//! The audit log: who did what, from where, and with which result.
//!
//! Administration and refusals are always written down, reads and writes of documents only if the
//! node is told so. The lines are a part of the node's log, with the target `psdb_server::audit`,
//! so `PSDB_LOG` can send them elsewhere or leave them out.
//!
//! Invariants:
//! 1. A line has no password, no token and no document.
//! 2. The line of a gRPC request has the code with which its answer ends, also that of a stream.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use clap::ValueEnum;
use http::HeaderMap;
use psdb::internal::protocol::Effect;
use serde::{Deserialize, Serialize};
use tonic::Code;

use crate::answer_end::{self, Watcher};
use crate::metrics::name_of;

/// The longest text of an action, in characters.
const LONGEST: usize = 1_200;
/// How many characters of the id of a transaction are written down. They are too few to use it.
const TRANSACTION_CHARACTERS: usize = 12;

/// What is written down.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize,
)]
#[serde(rename_all = "lowercase")]
pub(crate) enum AuditMode {
    // With doc comments here, `--help` would have several lines for each option.
    // Administration, logins and refusals.
    #[default]
    Admin,
    // Also writes of documents.
    Writes,
    // Also reads.
    All,
}

impl AuditMode {
    /// The least mode in which a request with this effect is written down.
    pub(super) fn of(effect: Effect) -> AuditMode {
        match effect {
            Effect::Reads => AuditMode::All,
            Effect::Writes => AuditMode::Writes,
            Effect::Administers => AuditMode::Admin,
        }
    }
}

/// What a request does, for the log.
#[derive(Clone, Debug)]
pub(crate) struct AuditRecord {
    pub(super) mode: AuditMode,
    pub(super) user: Option<String>,
    pub(super) action: String,
}

impl Default for AuditRecord {
    /// The record of a request of which nothing is known.
    fn default() -> AuditRecord {
        AuditRecord { mode: AuditMode::All, user: None, action: String::new() }
    }
}

/// What a service has found out about its request.
#[derive(Debug, Default)]
pub(crate) struct AuditSlot {
    pub(super) record: OnceLock<AuditRecord>,
    /// The database of a stream, which only its first message names.
    database: OnceLock<String>,
    /// The beginning of the id of the request's transaction.
    transaction: OnceLock<String>,
}

impl AuditSlot {
    /// Notes the database of a stream.
    pub(crate) fn note_database(&self, name: &str) {
        self.database.get_or_init(|| name.chars().take(LONGEST).collect());
    }

    /// Notes the transaction that a request belongs to.
    pub(crate) fn note_transaction(&self, id: &str) {
        self.transaction.get_or_init(|| id.chars().take(TRANSACTION_CHARACTERS).collect());
    }
}

/// The line of a gRPC request. It is written when the answer has its code, or when the caller has
/// gone.
pub(super) struct OpenLine {
    mode: AuditMode,
    from: Option<SocketAddr>,
    /// The path of the method; `None` when the line is written.
    path: Option<String>,
    pub(super) slot: Arc<AuditSlot>,
}

impl OpenLine {
    pub(super) fn new(mode: AuditMode, path: String, from: Option<SocketAddr>) -> OpenLine {
        OpenLine { mode, from, path: Some(path), slot: Arc::default() }
    }

    fn end(&mut self, code: Code) {
        let Some(path) = self.path.take() else { return };
        let recorded = self.slot.record.get();
        if code == Code::Ok && recorded.is_some_and(|record| record.mode > self.mode) {
            // Most requests have no line, and need no text for one.
            return;
        }

        let name = method_of(&path);
        let mut record = recorded.cloned().unwrap_or_default();
        record.action = match self.slot.database.get() {
            Some(database) => format!("{name} {} into database '{database}'", record.action),
            None => format!("{name} {}", record.action),
        };
        if let Some(id) = self.slot.transaction.get() {
            record.action = format!("{} (transaction {id})", record.action);
        }
        write(self.mode, &record, self.from, name_of(code));
    }
}

impl Watcher for OpenLine {
    fn note(&mut self, headers: &mut HeaderMap) {
        if let Some(code) = answer_end::code_in(headers) {
            self.end(code);
        }
    }
}

impl Drop for OpenLine {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

fn method_of(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

/// Writes the line of a request to `path` that is refused before its user is known.
pub(crate) fn write_refusal(path: &str, from: Option<SocketAddr>, code: &str) {
    let record = AuditRecord { action: format!("{} ", method_of(path)), ..AuditRecord::default() };
    write(AuditMode::Admin, &record, from, code);
}

/// Writes a line, if the node is to write down such requests. `result` is a code such as `OK`.
pub(crate) fn write(mode: AuditMode, record: &AuditRecord, from: Option<SocketAddr>, result: &str) {
    let is_refusal = ["PERMISSION_DENIED", "UNAUTHENTICATED"].contains(&result);
    if record.mode > mode && !is_refusal {
        return;
    }
    let user = record.user.as_deref().unwrap_or("-");
    let from = from.map_or_else(|| "-".to_owned(), |from| from.to_string());
    let action: String = record.action.chars().take(LONGEST).collect();
    tracing::info!(target: "psdb_server::audit", user, from, action, result, "audit");
}
