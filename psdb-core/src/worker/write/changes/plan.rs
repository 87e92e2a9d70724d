//! Plans the changes of one round: finds the document of each, and what to do with it.
//!
//! Several changes are planned one after the other. Each sees the documents as those before it
//! leave them, although nothing is written yet. So many clients can count up one document in one
//! log entry.
//!
//! ```text
//! changes       n = n + 1                 n = n + 1                  n = n + 1
//! commits       n = 4 if it is as read    n = 5 if it is as planned  n = 6 if it is as planned
//! ```
//!
//! Invariant: each step comes with the condition under which it is right.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use crate::codec::EncodedDocument;
use crate::protocol::{DocumentChange, Edit, Expected, Fields, Target};
use crate::query::{Asked, BoundPrograms, Execution, Found, Meter, PendingDocuments, id_of};
use crate::shard::{DatabaseView, Editor, Planned, as_planned, unchanged};
use crate::types::{DocumentId, Error, Result, Timestamp};

/// The largest document, and the largest edit, that is planned while the group waits.
const BRIEF_BYTES: usize = 64 << 10;
/// The most bytes of results that a search for documents returns at once.
const SEARCH_BYTES: usize = 4 << 20;

/// How much work a change may cause.
pub(super) enum Pace {
    /// About 50 µs. The group waits for it.
    Brief,
    /// As much as a query, until the flag is set.
    Full(Arc<AtomicBool>),
}

impl Pace {
    fn meter(&self) -> Meter {
        match self {
            Pace::Brief => Meter::brief(),
            Pace::Full(stop) => Meter::new(Some(stop.clone())),
        }
    }
}

/// What planning a change has led to.
#[derive(Debug)]
pub(super) enum Step {
    /// This mutation, if the document is as expected.
    Write(Box<Planned>, Expected),
    /// This error, if the document is as expected.
    Refused(Error, Expected),
    /// No document of the view matches.
    NoMatch,
    /// The answer depends on a change that is not applied yet. Plan it again later.
    Later,
    /// It needs more time than [`Pace::Brief`] allows.
    Long,
}

/// Plans changes of one database.
pub(super) struct Planner {
    view: DatabaseView,
    /// The level of the group.
    level: u32,
    now: Timestamp,
    /// How many changes are planned at most. So this many results of a search are enough.
    changes: usize,
    /// Why nothing but deletions is planned, if the disk is nearly full.
    full: Option<Error>,
    /// The documents that earlier changes have planned to write.
    pending: PendingDocuments,
    /// The last of them. It joins `pending` only if another change follows.
    last: Option<(DocumentId, Option<EncodedDocument>)>,
    /// The searches of earlier changes, with the results that are left.
    searches: Vec<Search>,
}

/// A search for documents. Its results are in order, and those that were taken are gone.
struct Search {
    target: Target,
    programs: BoundPrograms,
    found: VecDeque<Found>,
}

impl Planner {
    pub(super) fn new(
        view: DatabaseView,
        (level, now): (u32, Timestamp),
        changes: usize,
    ) -> Planner {
        let pending = PendingDocuments::default();
        Planner { view, level, now, changes, full: None, pending, last: None, searches: Vec::new() }
    }

    /// Refuses all changes but deletions with this error, if there is one.
    pub(super) fn refusing_growth(self, full: Option<Error>) -> Planner {
        Planner { full, ..self }
    }

    /// Plans one change. `conditions` are those of the caller.
    ///
    /// # Errors
    ///
    /// Errors that do not depend on one document: those of the edit and of the search, a full disk,
    /// and failures of the storage.
    pub(super) fn plan(
        &mut self,
        (change, programs): (&DocumentChange, &BoundPrograms),
        conditions: &[Expected],
        pace: &Pace,
    ) -> Result<Step> {
        if let Some((id, document)) = self.last.take() {
            self.pending.put(id, document);
        }
        let is_too_large = |bytes| matches!(pace, Pace::Brief) && bytes > BRIEF_BYTES;
        if is_too_large(size_bytes(&change.edit) + programs.size_bytes()) {
            return Ok(Step::Long);
        }
        let editor = Editor::new(&change.edit, programs, self.level, self.now)?;
        let (id, stored) = match &change.target {
            Target::Id(id) if self.pending.is_deleted(id) => return Ok(Step::Later),
            Target::Id(id) => (id.clone(), self.document(id)?),
            Target::First { .. } => match self.first(&change.target, programs, pace)? {
                Some(found) => (DocumentId::from(id_of(&found)), Some(found)),
                None if self.pending.is_empty() => return Ok(Step::NoMatch),
                None => return Ok(Step::Later),
            },
        };
        let seen = match &stored {
            None => Expected::Absent(id.clone()),
            Some(stored) if is_too_large(stored.bytes().len()) => return Ok(Step::Long),
            Some(stored) if self.pending.knows(id.as_str()) => as_planned(id.clone(), stored),
            Some(stored) => unchanged(id.clone(), stored),
        };
        // A planned document does not have its final times yet.
        if !conditions.is_empty() && matches!(seen, Expected::Planned { .. }) {
            return Ok(Step::Later);
        }

        let planned = match editor.plan((change, conditions), &id, stored, &pace.meter()) {
            Ok(planned) => planned,
            Err(error) => return Ok(Step::Refused(error, seen)),
        };
        // Later changes must not see one that is refused.
        if let (Some(full), Some(_)) = (&self.full, &planned.new) {
            return Err(full.clone());
        }
        self.last = Some((id, planned.new.clone()));
        Ok(Step::Write(Box::new(planned), seen))
    }

    /// The document as the changes before this one leave it.
    fn document(&self, id: &DocumentId) -> Result<Option<EncodedDocument>> {
        match self.pending.get(id) {
            Some(pending) => Ok(Some(pending.clone())),
            None => self.view.get(id),
        }
    }

    /// The first document that a lambda matches, in the order of the search.
    fn first(
        &mut self,
        target: &Target,
        programs: &BoundPrograms,
        pace: &Pace,
    ) -> Result<Option<EncodedDocument>> {
        let Target::First { filter, order, deny_full_scan } = target else { return Ok(None) };
        let key = order.as_ref().map(|order| order.key.as_str());
        let [filter, key, _] = programs.compile_all([filter.as_deref(), key, None])?;
        let by_key = key.zip(order.as_ref().map(|order| order.descending));

        // The same search serves all changes that look for the same documents.
        let known = self
            .searches
            .iter()
            .position(|search| search.target == *target && search.programs.search_alike(programs));
        let search = match known {
            Some(at) => &mut self.searches[at],
            None => {
                let limit = Some(self.changes as u64);
                if *deny_full_scan {
                    let order = by_key.as_ref().map(|(key, descending)| (key, *descending));
                    let filter = filter.as_ref();
                    let asked = Asked { filter, order, limit, ..Asked::default() };
                    asked.allowed(&self.view)?;
                }
                let view = self.view.clone();
                let execution = Execution::new(view, filter.clone(), by_key.clone(), limit);
                let mut execution = execution.metered(pace.meter());
                let mut found = VecDeque::new();
                loop {
                    let page = execution.next_page(self.changes, SEARCH_BYTES)?;
                    found.extend(page.found);
                    if page.finished {
                        break;
                    }
                }
                self.searches.push(Search {
                    target: target.clone(),
                    programs: programs.clone(),
                    found,
                });
                let last = self.searches.len() - 1;
                &mut self.searches[last]
            }
        };

        // Documents with a pending change count as they will be.
        let is_pending = |found: &Found| self.pending.knows(id_of(&found.document));
        while search.found.front().is_some_and(is_pending) {
            search.found.pop_front();
        }
        let stored = search.found.front();
        let descending = by_key.as_ref().is_some_and(|(_, descending)| *descending);
        let pending = Execution::new(self.pending.clone(), filter, by_key, Some(1));
        let pending = pending.metered(pace.meter()).next_page(1, SEARCH_BYTES)?.found.pop();

        let first = match (stored, &pending) {
            (Some(stored), Some(pending)) if comes_before(stored, pending, descending) => {
                Some(stored)
            }
            (_, Some(pending)) => Some(pending),
            (stored, None) => stored,
        };
        Ok(first.map(|found| found.document.clone()))
    }
}

/// About how many bytes an edit has in its request.
fn size_bytes(edit: &Edit) -> usize {
    let size = |fields: &Fields| match fields {
        Fields::Given(bytes) => bytes.len(),
        Fields::Computed(lambda) => lambda.len(),
    };
    match edit {
        Edit::Update { fields, unset } => {
            size(fields) + unset.iter().map(|path| path.len() + 16).sum::<usize>()
        }
        Edit::Replace(fields) => size(fields),
        Edit::Delete => 0,
    }
}

/// Whether `a` comes before `b` in the order of a search.
fn comes_before(a: &Found, b: &Found, descending: bool) -> bool {
    let by_key = match (&a.key, &b.key) {
        (Some(a), Some(b)) if descending => b.total_cmp(a),
        (Some(a), Some(b)) => a.total_cmp(b),
        _ => std::cmp::Ordering::Equal,
    };
    by_key.then_with(|| id_of(&a.document).cmp(id_of(&b.document))).is_lt()
}
