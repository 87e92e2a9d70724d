//! Writes of many documents, of which each succeeds or fails by itself.
//!
//! A shard refuses a whole transaction if one document breaks a constraint. So the client checks
//! the constraints first, and leaves such documents out.
//!
//! Invariant: a document is refused only by a constraint that its shard still has.

use std::collections::{BTreeMap, BTreeSet};

use super::Transaction;
use super::claims::{Gain, Refused, violation};
use super::state::Write;
use crate::client::database::{Database, shard_of};
use crate::client::new_document::NewDocument;
use crate::client::route::map_cache::Route;
use crate::client::route::receipt::Inserted;
use crate::codec::EncodedDocument;
use crate::protocol::{Edit, Fields};
use crate::query::{BoundPrograms, Meter};
use crate::types::{DocumentId, Error, LogIndex, Result, Term};

/// The new fields of a document.
pub(crate) struct Overwrite {
    pub(crate) id: DocumentId,
    /// The document as the transaction has read it.
    pub(crate) stored: Option<EncodedDocument>,
    /// `None` deletes it.
    pub(crate) fields: Option<EncodedDocument>,
}

impl Transaction {
    /// Inserts documents that have ids, with the results of single insertions in their order. The
    /// transaction has no other writes.
    ///
    /// The results end before a document whose rival has expired on arrival. The next transaction
    /// finds that one deleted.
    pub(crate) async fn insert_each(
        &self,
        database: &Database,
        documents: &[NewDocument],
    ) -> Result<Vec<Result<Inserted>>> {
        let _turn = self.turn().await?;
        let route = self.route(database).await?;
        let present = self.present(&route, documents).await?;

        // What each document would be, and the values that it would gain.
        let mut gains = Vec::with_capacity(documents.len() * route.unique.len());
        let mut drafts = Vec::with_capacity(documents.len());
        for (new, present) in documents.iter().zip(present) {
            let id = new.id.as_ref().ok_or_else(|| Error::unexpected_response("the client"))?;
            let (draft, first) = (self.new_document(new, id), gains.len());
            if let (Ok((document, _)), None) = (&draft, present) {
                gains.extend(gains_of_new(&route, id, document));
            }
            drafts.push((id, draft, present, first..gains.len()));
        }
        let (claims, mut owners) = self.claims_of(&route, &gains).await?;

        let now = self.router().env().now();
        let (mut expired, mut refused) = (BTreeSet::new(), None);
        let mut results = Vec::with_capacity(documents.len());
        for (new, (id, draft, present, places)) in documents.iter().zip(drafts) {
            let (document, origin) = match draft {
                Ok(draft) => draft,
                Err(error) => {
                    results.push(Err(error));
                    continue;
                }
            };
            let (own_gains, key) = (&gains[places.clone()], (route.info.id, id.clone()));
            let (version, shard) = (document.metadata()?.version, shard_of(&route, id)?);
            let inserted =
                Inserted { id: id.clone(), version, shard, term: Term(0), index: LogIndex(0) };

            let earlier = self.0.state.lock().writes.get(&key).and_then(|it| it.after.clone());
            match earlier.map(|earlier| new.is_copy_of(&earlier)).or(present) {
                Some(_) if expired.contains(id) => break,
                Some(true) => results.push(Ok(inserted)),
                Some(false) => results.push(Err(Error::DocumentExists { id: id.clone() })),
                None => match check(&route, (id, &document), own_gains, &owners, false) {
                    Err(Error::UniqueViolation { owner, .. }) if expired.contains(&owner) => break,
                    Err(refusal) => {
                        refused = Some(id);
                        results.push(Err(refusal));
                    }
                    Ok(()) => {
                        for (gain, before) in own_gains.iter().zip(&claims[places]) {
                            self.put_claim(&route, gain, before.clone())?;
                            owners.insert(gain.claim.clone(), id.clone());
                        }
                        if route.lifetime.as_ref().is_some_and(|it| it.is_over(&document, now)) {
                            expired.insert(id.clone());
                        }
                        let write = Write { shard, before: None, after: Some(document), origin };
                        self.0.state.lock().put(key, write);
                        results.push(Ok(inserted));
                    }
                },
            }
        }

        self.0.state.lock().has_all_claims = true;
        if let Some(id) = refused {
            self.check_definitions(&route, id).await?;
        }
        Ok(results)
    }

    /// Gives different documents earlier fields at one moment, so they can exchange unique values.
    /// Returns those that stay as they are. These keep their values, which may refuse further ones.
    /// With `all_or_none`, a refusal takes back all writes.
    pub(crate) async fn overwrite_each(
        &self,
        database: &Database,
        documents: Vec<Overwrite>,
        all_or_none: bool,
    ) -> Result<Vec<Refused>> {
        let _turn = self.turn().await?;
        let route = self.route(database).await?;
        self.0.state.lock().is_undo = true;
        let (mut ids, mut refused) = (Vec::with_capacity(documents.len()), Vec::new());
        for Overwrite { id, stored, fields } in documents {
            let edit = fields.map(|fields| Edit::Replace(Fields::Given(fields.into_bytes())));
            let editor = self.editor(&edit.unwrap_or(Edit::Delete), &BoundPrograms::default());
            let planned = editor.and_then(|editor| match stored {
                Some(stored) => editor.change(stored, &Meter::brief()),
                None => editor.insert(&id, &Meter::brief()),
            });
            match planned {
                Ok(planned) => ids.push((id, self.put(&route, planned)?.1)),
                Err(refusal) => refused.push((id, refusal)),
            }
        }

        let gains = self.gains(&route, &ids.iter().map(|(id, _)| id.clone()).collect::<Vec<_>>());
        let (_, mut owners) = self.claims_of(&route, &gains).await?;
        let gains_of: BTreeMap<_, _> =
            gains.chunk_by(|a, b| a.id == b.id).map(|gains| (&gains[0].id, gains)).collect();
        let gains_of = |id: &DocumentId| gains_of.get(id).copied().unwrap_or_default();
        for (id, document) in &ids {
            let Some(document) = document else { continue };
            let mut next = match check(&route, (id, document), gains_of(id), &owners, true) {
                Ok(()) => {
                    owners.extend(gains_of(id).iter().map(|it| (it.claim.clone(), id.clone())));
                    continue;
                }
                Err(refusal) => vec![(id.clone(), refusal)],
            };

            while let Some((id, refusal)) = next.pop() {
                let key = (route.info.id, id.clone());
                let Some(Write { before, after, .. }) = self.0.state.lock().take_back(&key) else {
                    continue;
                };
                for gain in gains_of(&id) {
                    if owners.get(&gain.claim) == Some(&id) {
                        owners.remove(&gain.claim);
                    }
                }
                let kept = route.unique.iter().map(|it| it.gained(after.as_ref(), before.as_ref()));
                for claim in kept.flatten() {
                    let Some(taker) = owners.insert(claim.clone(), id.clone()) else { continue };
                    let gain = gains_of(&taker).iter().find(|gain| gain.claim == claim);
                    next.extend(gain.map(|gain| (taker.clone(), violation(gain, id.clone()))));
                }
                refused.push((id, refusal));
            }
        }

        if let Some((id, _)) = refused.first() {
            self.check_definitions(&route, id).await?;
            for (id, _) in ids.into_iter().filter(|_| all_or_none) {
                self.0.state.lock().take_back(&(route.info.id, id));
            }
        }
        Ok(refused)
    }
}

/// The values that a new document needs.
pub(super) fn gains_of_new<'r>(
    route: &'r Route,
    id: &DocumentId,
    document: &EncodedDocument,
) -> impl Iterator<Item = Gain<'r>> {
    route.unique.iter().filter_map(|index| {
        let claim = index.claim_of(document)?;
        Some(Gain { index, claim, id: id.clone(), document: document.clone() })
    })
}

/// Checks a document against the constraints. `owners` has the values that are taken, by claim.
/// The document is a new one, unless this `is_undo`, which no expiry refuses.
pub(super) fn check(
    route: &Route,
    (id, document): (&DocumentId, &EncodedDocument),
    gains: &[Gain<'_>],
    owners: &BTreeMap<DocumentId, DocumentId>,
    is_undo: bool,
) -> Result<()> {
    gains.iter().try_for_each(|gain| gain.index.check_lambdas(id, document))?;
    for gain in gains {
        if let Some(owner) = owners.get(&gain.claim).filter(|owner| *owner != id) {
            return Err(violation(gain, owner.clone()));
        }
    }
    let mut rules = route.rules.iter().filter(|rule| !is_undo || rule.is_lambda());
    rules.try_for_each(|rule| rule.check(id, None, document))?;
    let obstacle = route.unique.iter().find_map(|index| index.obstacle(id, document));
    obstacle.map_or(Ok(()), |reason| Err(Error::InvalidDocument { reason }))
}
