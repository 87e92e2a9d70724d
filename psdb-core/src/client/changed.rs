//! The answer to the change of one document, inside a transaction or outside.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::client::route::receipt::Updated;
use crate::protocol::{CommitResult, Committed, Kept, Note, shard_calls};
use crate::types::{Error, Result, ShardId};

/// A changed document, and the position of the change.
#[derive(Serialize, Deserialize)]
pub(crate) struct Changed {
    pub(crate) updated: Updated,
    pub(crate) document: Option<Bytes>,
}

impl Changed {
    /// Reads the answer to a change; `None` if no document matches.
    pub(crate) fn of(shard: ShardId, committed: Committed) -> Result<Option<Changed>> {
        let Committed { term, index, mut results, memo, document } = committed;
        let (id, version) = match (memo.note, results.pop()) {
            (Note::NoMatch, _) => return Ok(None),
            (Note::Refused(error), _) | (_, Some(CommitResult::Refused(error))) => {
                return Err(error);
            }
            (_, Some(CommitResult::Unclaimed(_))) => return Err(Error::Unclaimed),
            (Note::Change { id, .. }, Some(CommitResult::Applied { version })) => (id, version),
            _ => return Err(shard_calls::unexpected(shard)),
        };
        let document = match document {
            Kept::Nothing => None,
            Kept::Document(document) => Some(document),
            Kept::TooLarge { .. } => return Err(Error::ContentLost { id, version }),
        };
        Ok(Some(Changed { updated: Updated { version, shard, term, index }, document }))
    }
}
