//! Inserts documents without any read. The shards refuse the commit if an id or a claim exists.
//!
//! The transaction keeps only what it will send, so it cannot show these documents.
//!
//! **See also:** `write::optimistic`, its only user.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::Transaction;
use super::each::{check, gains_of_new};
use crate::client::database::shard_of;
use crate::client::new_document::NewDocument;
use crate::client::route::map_cache::Route;
use crate::client::route::receipt::Inserted;
use crate::codec::EncodedDocument;
use crate::protocol::{Commit, WriteOp, key_of};
use crate::shard::{Rule, UniqueKey, claim_body};
use crate::types::{DocumentId, Limits, LogIndex, Term};

impl Transaction {
    /// Inserts these documents, and nothing else. `used` has the hashes of the ids and claims that
    /// were sent, and gets theirs.
    ///
    /// Returns `None` if one of them may be refused. The transaction must not be committed then.
    pub(crate) fn insert_unread(
        &self,
        route: &Arc<Route>,
        documents: &[(&DocumentId, &NewDocument)],
        used: &mut BTreeSet<u64>,
    ) -> Option<Vec<Inserted>> {
        let needs_metadata = route.rules.iter().any(Rule::is_lambda)
            || route.unique.iter().any(UniqueKey::may_read_metadata);
        let mut commits = Vec::with_capacity(documents.len() * (1 + route.unique.len()));
        let (mut claims, mut inserted) = (Vec::new(), Vec::with_capacity(documents.len()));
        for &(id, new) in documents {
            let document = if needs_metadata || new.has_metadata {
                self.new_document(new, id).ok()?.0
            } else {
                let body = EncodedDocument::from_verified(new.bytes.clone());
                body.check_body(None, &Limits::DEFAULT).ok()?;
                body
            };
            let gains: Vec<_> = gains_of_new(route, id, &document).collect();
            check(route, (id, &document), &gains, &BTreeMap::new(), false).ok()?;

            let shard = shard_of(route, id).ok()?;
            used.insert(key_of(id)).then_some(())?;
            commits.push((shard, route.info.id, new.commit(id, false)));
            for gain in gains {
                used.insert(key_of(&gain.claim)).then_some(())?;
                claims.push((gain.claim, claim_body(id, shard).ok()?.into_bytes()));
            }
            let version = if new.has_metadata { document.metadata().ok()?.version } else { 1 };
            let (id, term, index) = (id.clone(), Term(0), LogIndex(0));
            inserted.push(Inserted { id, version, shard, term, index });
        }

        // In this order a shard finds the upper pages of their tree in the processor's cache.
        claims.sort_unstable_by(|a, b| a.0.cmp(&b.0));
        for (id, body) in claims {
            let shard = shard_of(route, &id).ok()?;
            commits.push((shard, route.info.id.hidden(), Commit::of(WriteOp::Insert { id, body })));
        }

        let mut state = self.0.state.lock();
        state.routes.insert(route.info.name.clone(), route.clone());
        (state.unread, state.has_all_claims) = (commits, true);
        Some(inserted)
    }
}
