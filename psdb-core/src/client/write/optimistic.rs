//! Inserts many documents with unique values on the assumption that none is refused.
//!
//! Its transactions read nothing, so they are short and can overlap. A shard refuses one as a whole
//! if an id or a claim exists. Its documents, and all that were not sent yet, are then left to the
//! transactions of `insert`, which read first. A small first group keeps that waste low.
//!
//! Invariant: no two documents that are sent share an id or a value. So their order does not
//! matter, and a refused group may be stored after later ones.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;

use super::insert::{CLAIMED_BYTES, CLAIMED_DOCUMENTS, OVERLAPPING_BYTES, Placed};
use crate::client::database::Database;
use crate::client::new_document::NewDocument;
use crate::client::route::map_cache::Route;
use crate::client::route::receipt::Inserted;
use crate::client::transaction::Attempt;
use crate::env::Task;
use crate::types::{Error, Outcome, Result};

/// The documents of the first group. The others wait for its answer.
const FIRST_DOCUMENTS: usize = 16;
/// How many groups may be under way.
const GROUPS_AT_ONCE: usize = 4;

/// The documents of one transaction, while it is committed.
struct Group<'a> {
    placed: &'a [Placed],
    bytes: usize,
    commit: Task<Result<Vec<Inserted>>>,
}

impl Database {
    /// Stores documents for a call without an idempotency key. Returns those that are left, in
    /// order.
    pub(super) async fn store_optimistically(
        &self,
        route: &Arc<Route>,
        (documents, mut unsent): (&[NewDocument], &[Placed]),
        results: &mut [Option<Result<Inserted>>],
    ) -> Vec<Placed> {
        let (mut used, mut left) = (BTreeSet::new(), Vec::new());
        let mut under_way: VecDeque<Group<'_>> = VecDeque::new();
        let (mut most, mut at_once, mut goes_on) = (FIRST_DOCUMENTS, 1, true);
        loop {
            while goes_on
                && under_way.len() < at_once
                && under_way.iter().all(|group| group.bytes <= OVERLAPPING_BYTES)
            {
                let next = &unsent[..most.min(unsent.len())];
                match self.begin_group(route, (documents, next), &mut used) {
                    Some(group) => {
                        unsent = &unsent[group.placed.len()..];
                        under_way.push_back(group);
                    }
                    None => goes_on = false,
                }
            }

            let Some(Group { placed, commit, .. }) = under_way.pop_front() else { break };
            (most, at_once) = (CLAIMED_DOCUMENTS, GROUPS_AT_ONCE);
            let committed = commit.await.unwrap_or_else(|stopped| {
                let reason = format!("a write to '{}' was stopped: {stopped}", self.name());
                Err(Error::Internal { reason, outcome: Outcome::Unknown })
            });
            goes_on &= committed.is_ok();
            match committed {
                Ok(inserted) => {
                    for ((position, _), inserted) in placed.iter().zip(inserted) {
                        results[*position] = Some(Ok(inserted));
                    }
                }
                Err(error) if error.outcome() == Outcome::NotApplied && !error.is_unavailable() => {
                    left.extend_from_slice(placed);
                }
                Err(error) => {
                    for (position, _) in placed {
                        results[*position] = Some(Err(error.clone()));
                    }
                }
            }
        }
        left.extend_from_slice(unsent);
        left
    }

    /// Begins to commit the first of these documents; `None` if there are none, or one of them may
    /// be refused.
    fn begin_group<'a>(
        &self,
        route: &Arc<Route>,
        (documents, placed): (&[NewDocument], &'a [Placed]),
        used: &mut BTreeSet<u64>,
    ) -> Option<Group<'a>> {
        let (mut group, mut bytes) = (Vec::with_capacity(placed.len()), 0);
        for (position, id) in placed {
            let document = &documents[*position];
            if bytes > 0 && bytes + document.bytes.len() > CLAIMED_BYTES {
                break;
            }
            bytes += document.bytes.len();
            group.push((id, document));
        }

        let placed = Some(&placed[..group.len()]).filter(|placed| !placed.is_empty())?;
        let attempt = Attempt::first(&self.client()).ok()?;
        let inserted = attempt.transaction().insert_unread(route, &group, used)?;
        let commit = self.router().env().spawn(async move {
            attempt.transaction().commit_noting(Bytes::new()).await.map(|()| inserted)
        });
        Some(Group { placed, bytes, commit })
    }
}
