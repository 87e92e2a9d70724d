//! The documents that were deleted in the millisecond of their creation.
//!
//! `_created_at` distinguishes a document from earlier ones with its id. But an insertion, a
//! deletion and the next insertion can all have the same time. The new document then gets the next
//! millisecond.
//!
//! Invariant: a time of creation is at most [`MAX_AHEAD_MILLIS`] later than the time of its entry.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::codec::digest::Hasher;
use crate::types::{DatabaseId, DocumentId, Timestamp};

/// A time of creation that is further ahead is not followed: it comes from a wrong clock.
const MAX_AHEAD_MILLIS: u64 = 1_000;

/// The times of creation of deleted documents, until the clock has passed them. Usually empty.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct JustDeleted {
    created: BTreeMap<(DatabaseId, DocumentId), Timestamp>,
    /// The time of the last write.
    now: Timestamp,
}

impl JustDeleted {
    /// Begins a write at this time.
    pub(super) fn advance(&mut self, now: Timestamp) {
        if now != self.now {
            self.now = now;
            self.created.retain(|_, created_at| is_near(*created_at, now));
        }
    }

    /// Notes the deletion of a document.
    pub(super) fn note(&mut self, database: DatabaseId, id: &DocumentId, created_at: Timestamp) {
        if is_near(created_at, self.now) {
            self.created.insert((database, id.clone()), created_at);
        }
    }

    /// The time of creation for a new document.
    pub(super) fn time_of_creation(&self, database: DatabaseId, id: &DocumentId) -> Timestamp {
        if self.is_empty() {
            return self.now;
        }
        let earlier = self.created.get(&(database, id.clone()));
        earlier.map_or(self.now, |earlier| Timestamp(earlier.0 + 1))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.created.is_empty()
    }

    pub(super) fn hash_into(&self, hasher: &mut Hasher) {
        for ((database, id), created_at) in &self.created {
            hasher.number(database.0);
            hasher.bytes(id.as_str().as_bytes());
            hasher.number(created_at.0);
        }
    }
}

fn is_near(created_at: Timestamp, now: Timestamp) -> bool {
    (now.0..now.0.saturating_add(MAX_AHEAD_MILLIS)).contains(&created_at.0)
}
