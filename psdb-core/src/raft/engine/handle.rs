//! The handle of a group's engine, which numbers its entries and decides when they are committed.
//!
//! There are two engines: the Raft library, and `solo` for the groups of an embedded database. They
//! use the same log and the same applier, and report their status in the same form.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use futures_util::TryFutureExt as _;
use openraft::error::{CheckIsLeaderError, ClientWriteError, InitializeError, RaftError};
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, VoteRequest, VoteResponse};
use tokio::sync::watch;

use super::{Answers, Batch, Engine, Fatal, Library, LogId, Member, Membership, Metrics, Roles};
use crate::transport::BoxFuture;
use crate::types::NodeId;

/// Why an entry has no answers.
pub(crate) type WriteError = RaftError<NodeId, ClientWriteError<NodeId, Member>>;
/// Why a replica cannot confirm that it leads.
pub(crate) type LeadError = RaftError<NodeId, CheckIsLeaderError<NodeId, Member>>;
/// Why a group was not founded.
pub(crate) type FoundError = RaftError<NodeId, InitializeError<NodeId, Member>>;

/// What both engines do. [`Fatal`] means that the engine has ended.
pub(crate) trait Consensus: Send + Sync {
    /// Founds the group, unless it has a log.
    fn found(&self, members: BTreeMap<NodeId, Member>) -> BoxFuture<'_, Result<(), FoundError>>;

    /// Appends an entry, and waits until it is committed and applied. Drop the future early only
    /// if [`Consensus::library`] exists, or to end the engine.
    fn write(&self, batch: Batch) -> BoxFuture<'_, Result<(LogId, Answers), WriteError>>;

    /// As [`Consensus::write`] on this thread, if that needs no other node and little time. After
    /// `None` nothing was appended.
    fn write_at_once(&self, _batch: Batch) -> Option<Result<(LogId, Answers), Fatal>> {
        None
    }

    /// Confirms that this replica leads, and waits until it has applied the commit index.
    fn confirm_lead(&self) -> BoxFuture<'_, Result<(), LeadError>>;

    /// Returns the newest members, and whether they are committed.
    fn members(&self) -> BoxFuture<'_, Result<(Membership, bool), Fatal>>;

    /// Starts an election.
    fn elect(&self) -> BoxFuture<'_, Result<(), Fatal>>;

    /// Starts a checkpoint, unless one is being written.
    fn checkpoint(&self) -> BoxFuture<'_, Result<(), Fatal>>;

    /// Purges the log at least up to `index`, but not beyond the last checkpoint.
    fn purge(&self, index: u64) -> BoxFuture<'_, Result<(), Fatal>>;

    /// Ends the engine. It appends no entry afterwards.
    fn stop(&self) -> BoxFuture<'_, Result<(), Fatal>>;

    /// Returns the Raft library, if that is the engine. All work with other replicas needs it.
    fn library(&self) -> Option<&Library>;
}

/// A running engine. Clones are the same one.
#[derive(Clone)]
pub(crate) struct Raft {
    engine: Arc<dyn Consensus>,
    pub(super) metrics: watch::Receiver<Metrics>,
    pub(super) roles: watch::Receiver<Roles>,
}

impl Raft {
    /// The handle of an engine that reports to these watches, and closes them when it ends.
    pub(crate) fn new(
        engine: Arc<dyn Consensus>,
        metrics: watch::Receiver<Metrics>,
        roles: watch::Receiver<Roles>,
    ) -> Raft {
        Raft { engine, metrics, roles }
    }

    /// Returns a watch of the engine's status.
    pub(crate) fn metrics(&self) -> watch::Receiver<Metrics> {
        self.metrics.clone()
    }

    /// Takes a message of the leader.
    pub(crate) async fn append_entries(
        &self,
        request: AppendEntriesRequest<Engine>,
    ) -> Result<AppendEntriesResponse<NodeId>, RaftError<NodeId>> {
        self.library().ok_or(Fatal::Stopped)?.append_entries(request).await
    }

    /// Answers a candidate.
    pub(crate) async fn vote(
        &self,
        request: VoteRequest<NodeId>,
    ) -> Result<VoteResponse<NodeId>, RaftError<NodeId>> {
        self.library().ok_or(Fatal::Stopped)?.vote(request).await
    }
}

impl Deref for Raft {
    type Target = dyn Consensus;

    fn deref(&self) -> &Self::Target {
        &*self.engine
    }
}

impl From<Library> for Raft {
    fn from(library: Library) -> Raft {
        let (metrics, roles) = (library.metrics(), library.server_metrics());
        Raft::new(Arc::new(library), metrics, roles)
    }
}

impl Consensus for Library {
    fn found(&self, members: BTreeMap<NodeId, Member>) -> BoxFuture<'_, Result<(), FoundError>> {
        Box::pin(async move {
            match self.initialize(members).await {
                Err(RaftError::APIError(InitializeError::NotAllowed(_))) => Ok(()),
                founded => founded,
            }
        })
    }

    fn write(&self, batch: Batch) -> BoxFuture<'_, Result<(LogId, Answers), WriteError>> {
        Box::pin(self.client_write(batch).map_ok(|written| (written.log_id, written.data)))
    }

    fn confirm_lead(&self) -> BoxFuture<'_, Result<(), LeadError>> {
        Box::pin(self.ensure_linearizable().map_ok(|_applied| ()))
    }

    fn members(&self) -> BoxFuture<'_, Result<(Membership, bool), Fatal>> {
        Box::pin(self.with_raft_state(|state| {
            let effective = state.membership_state.effective();
            let is_committed = state.membership_state.committed().log_id() == effective.log_id();
            (Membership::new(*effective.log_id(), effective.membership().clone()), is_committed)
        }))
    }

    fn elect(&self) -> BoxFuture<'_, Result<(), Fatal>> {
        Box::pin(async move { self.trigger().elect().await })
    }

    fn checkpoint(&self) -> BoxFuture<'_, Result<(), Fatal>> {
        Box::pin(async move { self.trigger().snapshot().await })
    }

    fn purge(&self, index: u64) -> BoxFuture<'_, Result<(), Fatal>> {
        Box::pin(async move { self.trigger().purge_log(index).await })
    }

    fn stop(&self) -> BoxFuture<'_, Result<(), Fatal>> {
        Box::pin(self.shutdown().map_err(|_panic| Fatal::Panicked))
    }

    fn library(&self) -> Option<&Library> {
        Some(self)
    }
}
