//! Finds a unique value among the writes of a transaction.
//!
//! The values of one index are worked out at the first lookup in it, and afterwards only for the
//! documents that were written since. So a lookup does not take longer with each write.

use std::collections::{BTreeMap, BTreeSet};

use super::Transaction;
use crate::client::route::map_cache::Route;
use crate::codec::EncodedDocument;
use crate::shard::UniqueKey;
use crate::types::DocumentId;

/// The values of the written documents in one unique index, as the ids of their claims.
#[derive(Default)]
pub(super) struct OwnValues {
    claims: BTreeMap<DocumentId, DocumentId>,
    /// The same pairs, with the claim first. Until the commit, documents may share a value.
    owners: BTreeSet<(DocumentId, DocumentId)>,
    changed: BTreeSet<DocumentId>,
}

impl OwnValues {
    /// Notes that a document may have another value now.
    pub(super) fn note_change(&mut self, id: &DocumentId) {
        self.changed.insert(id.clone());
    }

    fn set(&mut self, id: DocumentId, claim: Option<DocumentId>) {
        if let Some(old) = self.claims.remove(&id) {
            self.owners.remove(&(old, id.clone()));
        }
        if let Some(claim) = claim {
            self.owners.insert((claim.clone(), id.clone()));
            self.claims.insert(id, claim);
        }
    }
}

impl Transaction {
    /// The first written document that has the value of `claim`. The caller has the turn.
    pub(super) fn own_owner(
        &self,
        route: &Route,
        index: &UniqueKey,
        claim: &DocumentId,
    ) -> Option<EncodedDocument> {
        let place = (route.info.id, index.identity);
        let written =
            |id: &DocumentId| self.0.state.lock().writes.get(&(place.0, id.clone()))?.after.clone();

        let mut values = {
            let mut state = self.0.state.lock();
            state.own_values.remove(&place).unwrap_or_else(|| {
                let all = state.writes_to(&route.info.name).map(|(id, _)| id.clone());
                OwnValues { changed: all.collect(), ..OwnValues::default() }
            })
        };
        while let Some(id) = values.changed.pop_first() {
            let claim = written(&id).and_then(|document| index.claim_of(&document));
            values.set(id, claim);
        }

        let first = values.owners.range((claim.clone(), DocumentId::from(""))..).next();
        let owner = first.filter(|(found, _)| found == claim).and_then(|(_, id)| written(id));
        self.0.state.lock().own_values.insert(place, values);
        owner
    }
}
