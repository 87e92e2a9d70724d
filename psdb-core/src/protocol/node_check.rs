//! What a node finds when `status` makes it check itself.
//!
//! **See also:** `raft::group::check`, which checks a replica; `client::admin::status`, which asks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Finding, Symptom};
use crate::storage::{Directory, StorageError};
use crate::types::{Address, GroupId};

/// A node's answer to [`super::MasterRequest::CheckMaster`] or
/// [`super::MasterRequest::CheckWorker`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCheck {
    /// Its name. It may have the address that another node had before.
    pub(crate) name: String,
    /// Its replicas that run.
    pub(crate) replicas: Vec<ReplicaCheck>,
    /// Its problems, each in one sentence.
    pub(crate) problems: Vec<String>,
    /// `None` if its disk is too slow.
    pub(crate) files: Option<FilesCheck>,
}

/// What a node finds in its directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FilesCheck {
    /// The size of its page files and its log.
    pub(crate) bytes: u64,
    pub(crate) is_encrypted: bool,
    pub(crate) is_rotating: bool,
}

impl FilesCheck {
    /// Checks a directory within `time`. The problem says that its keys are lost.
    pub(crate) async fn of(
        directory: &Directory,
        time: Duration,
    ) -> (Option<FilesCheck>, Option<Finding>) {
        let check = async {
            let rotating = directory.is_rotating().await;
            let files = FilesCheck {
                bytes: directory.data_bytes().await,
                is_encrypted: directory.is_encrypted(),
                is_rotating: matches!(rotating, Ok(true)),
            };
            // A disk that fails has its own problem.
            let lost = rotating.err().filter(|error| !matches!(error, StorageError::Io { .. }));
            (Some(files), lost.map(|error| Symptom::KeysLost.finding(format!("({error})"))))
        };
        directory.env().timeout(time, check).await.unwrap_or_default()
    }
}

/// Whether a replica could stand in for another one now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReplicaCheck {
    pub(crate) group: GroupId,
    /// Whether it is a voter, as far as it knows.
    pub(crate) has_vote: bool,
    /// Whether it has all entries that were committed when the check began.
    pub(crate) has_caught_up: bool,
    /// The nodes of other voters that do not answer it.
    pub(crate) unreachable: Vec<Address>,
    /// The size of its stored pages, without compression and with it.
    pub(crate) page_bytes: u64,
    pub(crate) compressed_bytes: u64,
}

impl ReplicaCheck {
    pub(crate) fn is_fit(&self) -> bool {
        self.has_vote && self.has_caught_up
    }
}

impl NodeCheck {
    /// How long a client waits for the answer at most.
    pub(crate) const TIMEOUT: Duration = Duration::from_secs(1);

    /// Returns how long a check may take, so that its answer arrives within `timeout`.
    pub(crate) fn time_within(timeout: Duration) -> Duration {
        timeout.min(NodeCheck::TIMEOUT) * 3 / 4
    }
}
