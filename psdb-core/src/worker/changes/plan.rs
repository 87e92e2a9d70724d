//! Turns changes into write operations: evaluates their lambdas on a state of the shard.
//!
//! Several changes are planned one after the other. Each sees the documents as those before it
//! leave them, although nothing is written yet. So many clients can count up one document in one
//! log entry.
//!
//! ```text
//! the document has version 7    n = n + 1     n = n + 1     n = n + 1
//! operations                    n = 4 if 7    n = 5 if 8    n = 6 if 9
//! ```
//! Another write may change the document before this entry is applied. Then the first operation is
//! refused, because the version is not 7. But the version could be 8 now, and the second operation
//! would be applied although it rests on the first. So the entry begins with a *guard*: changes
//! without fields, if the version is 8, if it is 9. They do nothing when the version is 7.
//! Otherwise they raise it above all versions that the other operations require.
//!
//! Invariants:
//! 1. An operation is applied only to the version of the document that its lambda has seen.
//! 2. What a lambda returns is checked like a document of a user.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;

use super::pending::PendingDocuments;
use crate::codec::{EncodedDocument, Metadata};
use crate::protocol::{DocumentChange, Edit, Fields, Order, Target, WriteOp};
use crate::query::{Asked, Execution, Found, Meter, Programs, check_names, computed_fields, id_of};
use crate::shard::{DatabaseView, check_body_size};
use crate::sorted::{Sort as _, SortedMap};
use crate::types::{DocumentId, Error, FieldPath, Result, Timestamp, Value};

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

/// The write that a change leads to.
#[derive(Debug)]
pub(super) struct Planned {
    pub(super) id: DocumentId,
    pub(super) operation: WriteOp,
    /// The version that the document has after the write. For a deletion, the deleted version.
    pub(super) version: u64,
    /// The stored document before the write.
    pub(super) old: Option<EncodedDocument>,
    /// The body and the metadata after the write; `None` after a deletion.
    pub(super) new: Option<(EncodedDocument, Metadata)>,
}

/// What planning a change has led to.
#[derive(Debug)]
pub(super) enum Step {
    Write(Box<Planned>),
    /// No document matches.
    NoMatch,
    /// The change depends on a deletion that is not applied yet. Plan it again later.
    Later,
}

/// Plans changes of one database.
pub(super) struct Planner<'p> {
    view: DatabaseView,
    programs: &'p Programs,
    now: Timestamp,
    /// How many changes are planned at most. So this many results of a search are enough.
    changes: usize,
    /// Why nothing but deletions is planned, if the disk is nearly full.
    full: Option<Error>,
    /// The documents that earlier changes have planned to write.
    pending: PendingDocuments,
    /// The searches of earlier changes, with the results that are left.
    searches: Vec<Search>,
    /// The version of each changed document in the view, and how many changes it has.
    chains: SortedMap<DocumentId, (u64, u64)>,
}

/// A search for documents. Its results are in order, and those that were taken are gone.
struct Search {
    target: Target,
    found: VecDeque<Found>,
}

impl<'p> Planner<'p> {
    pub(super) fn new(
        view: DatabaseView,
        programs: &'p Programs,
        now: Timestamp,
        changes: usize,
    ) -> Planner<'p> {
        let pending = PendingDocuments::default();
        let (searches, chains) = (Vec::new(), SortedMap::new());
        let full = None;
        Planner { view, programs, now, changes, full, pending, searches, chains }
    }

    /// Refuses all changes but deletions with this error, if there is one.
    pub(super) fn refusing_growth(self, full: Option<Error>) -> Planner<'p> {
        Planner { full, ..self }
    }

    /// Plans one change.
    ///
    /// # Errors
    ///
    /// [`Error::QueryLimit`] if a lambda needs more than `pace` allows. Other errors are mistakes
    /// of the user, or failures of the storage.
    pub(super) fn plan(&mut self, change: &DocumentChange, pace: &Pace) -> Result<Step> {
        let (id, stored) = match &change.target {
            Target::Id(id) => {
                if self.pending.is_deleted(id) {
                    return Ok(Step::Later);
                }
                (id.clone(), self.document(id)?)
            }
            Target::First { .. } => match self.first(&change.target, pace)? {
                Some(found) => (DocumentId::from(id_of(&found)), Some(found)),
                None => return Ok(Step::NoMatch),
            },
        };
        let metadata = stored.as_ref().map(EncodedDocument::metadata).transpose()?;
        check_version(change, &id, metadata.as_ref())?;

        let planned = match (stored, metadata) {
            (Some(stored), Some(metadata)) => self.overwrite(change, stored, metadata, pace)?,
            _ => self.insert(change, &id, pace)?,
        };
        // Later changes must not see one that is refused.
        if let (Some(full), Some(_)) = (&self.full, &planned.new) {
            return Err(full.clone());
        }
        self.note(&planned);
        Ok(Step::Write(Box::new(planned)))
    }

    /// The operations that protect this plan from writes in between. They come before all others.
    pub(super) fn guard(&self) -> Vec<WriteOp> {
        let chains = self.chains.iter().filter(|(_, (_, changes))| *changes > 1);
        let nothing = EncodedDocument::from_value(&Value::Object(Vec::new()));
        let nothing = nothing.map_or_else(|_| Bytes::new(), |nothing| nothing.bytes().clone());
        let raise = |(id, (version, changes)): (&DocumentId, &(u64, u64))| {
            let raise = |version| WriteOp::Update {
                id: id.clone(),
                patch: nothing.clone(),
                if_version: Some(version),
            };
            (version + 1..version + changes).map(raise).collect::<Vec<_>>()
        };
        chains.flat_map(raise).collect()
    }

    /// The document as the changes before this one leave it.
    fn document(&self, id: &DocumentId) -> Result<Option<EncodedDocument>> {
        match self.pending.get(id) {
            Some(pending) => Ok(Some(pending.clone())),
            None => self.view.get(id),
        }
    }

    fn note(&mut self, planned: &Planned) {
        let before = planned.old.as_ref().and_then(|old| old.metadata().ok());
        let before = before.map_or(0, |metadata| metadata.version);
        self.chains.entry(planned.id.clone()).or_insert((before, 0)).1 += 1;

        let new = planned.new.as_ref().map(|(body, metadata)| body.with_metadata(metadata));
        self.pending.put(planned.id.clone(), new);
    }

    /// The first document that a lambda matches, in the order of the search.
    fn first(&mut self, target: &Target, pace: &Pace) -> Result<Option<EncodedDocument>> {
        let Target::First { filter, order, deny_full_scan } = target else { return Ok(None) };
        let filter = filter.as_deref().map(|filter| self.programs.compile(filter)).transpose()?;
        let by_key = match order {
            Some(Order { key, descending }) => Some((self.programs.compile(key)?, *descending)),
            None => None,
        };

        // The same search serves all changes that look for the same documents.
        let known = self.searches.iter().position(|search| search.target == *target);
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
                self.searches.push(Search { target: target.clone(), found });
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

    fn insert(&self, change: &DocumentChange, id: &DocumentId, pace: &Pace) -> Result<Planned> {
        if !change.upsert {
            return Err(Error::DocumentNotFound { id: id.clone() });
        }
        let own_id = ("_id".to_owned(), Value::String(id.as_str().to_owned()));
        let empty = EncodedDocument::from_value(&Value::Object(vec![own_id]))?;
        let body = match &change.edit {
            Edit::Update { fields, unset } => {
                let fields = self.fields(fields, &empty, pace)?;
                check_names(&fields, &empty)?;
                without(fields, unset)?
            }
            Edit::Replace(fields) => self.fields(fields, &empty, pace)?,
            Edit::Delete => return Err(Error::DocumentNotFound { id: id.clone() }),
        };
        check_body_size(&body)?;

        let operation = WriteOp::Insert { id: id.clone(), body: body.bytes().clone() };
        let (created_at, updated_at) = (self.now, self.now);
        let metadata = Metadata { id: id.clone(), version: 1, created_at, updated_at };
        Ok(Planned {
            id: id.clone(),
            operation,
            version: 1,
            old: None,
            new: Some((body, metadata)),
        })
    }

    fn overwrite(
        &self,
        change: &DocumentChange,
        stored: EncodedDocument,
        metadata: Metadata,
        pace: &Pace,
    ) -> Result<Planned> {
        let id = metadata.id.clone();
        let if_version = Some(metadata.version);
        let (operation, body) = match &change.edit {
            Edit::Delete => {
                let operation = WriteOp::Delete { id: id.clone(), if_version };
                let version = metadata.version;
                return Ok(Planned { id, operation, version, old: Some(stored), new: None });
            }
            Edit::Update { fields, unset } if unset.is_empty() => {
                let fields = self.fields(fields, &stored, pace)?;
                check_names(&fields, &stored)?;
                let patch = fields.bytes().clone();
                let body = stored.without_metadata().merged(&fields);
                (WriteOp::Update { id: id.clone(), patch, if_version }, body)
            }
            Edit::Update { fields, unset } => {
                let fields = self.fields(fields, &stored, pace)?;
                check_names(&fields, &stored)?;
                let body = without(stored.without_metadata().merged(&fields), unset)?;
                let bytes = body.bytes().clone();
                (WriteOp::Replace { id: id.clone(), body: bytes, if_version }, body)
            }
            Edit::Replace(fields) => {
                let body = self.fields(fields, &stored, pace)?;
                let bytes = body.bytes().clone();
                (WriteOp::Replace { id: id.clone(), body: bytes, if_version }, body)
            }
        };
        check_body_size(&body)?;

        let version = metadata.version.saturating_add(1);
        let metadata = Metadata { version, updated_at: self.now, ..metadata };
        Ok(Planned { id, operation, version, old: Some(stored), new: Some((body, metadata)) })
    }

    /// The fields that a change sets in `document`.
    fn fields(
        &self,
        fields: &Fields,
        document: &EncodedDocument,
        pace: &Pace,
    ) -> Result<EncodedDocument> {
        match fields {
            Fields::Given(bytes) => match EncodedDocument::from_bytes(bytes.clone())?.split_id()? {
                (None, fields) => Ok(fields),
                (Some(_), _) => Err(invalid("_id cannot be changed; leave it out")),
            },
            Fields::Computed(lambda) => {
                let program = self.programs.compile(lambda)?;
                computed_fields(&program, document, &pace.meter())
            }
        }
    }
}

fn invalid(reason: impl Into<String>) -> Error {
    Error::InvalidDocument { reason: reason.into() }
}

fn check_version(
    change: &DocumentChange,
    id: &DocumentId,
    metadata: Option<&Metadata>,
) -> Result<()> {
    match (change.if_version, metadata) {
        (Some(_), None) => Err(Error::DocumentNotFound { id: id.clone() }),
        (Some(expected), Some(found)) if found.version != expected => {
            let actual = found.version;
            Err(Error::VersionConflict { id: id.clone(), expected, actual })
        }
        _ => Ok(()),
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

/// The document without the fields at these paths.
fn without(body: EncodedDocument, unset: &[String]) -> Result<EncodedDocument> {
    if unset.is_empty() {
        return Ok(body);
    }
    let parse = |path: &String| {
        FieldPath::parse(path)
            .map_err(|reason| Error::InvalidRequest { reason: format!("unset {path:?}: {reason}") })
    };
    let paths = unset.iter().map(parse).collect::<Result<Vec<_>>>()?;
    let mut paths: Vec<Vec<&str>> = paths.iter().map(|path| path.names().collect()).collect();
    paths.sort_small();

    let mut value = body.to_value();
    remove(&mut value, &paths, 0);
    EncodedDocument::from_value(&value)
}

/// Removes the fields at sorted paths, whose first `depth` names lead to `value`. It looks at each
/// field once, however many paths there are.
fn remove(value: &mut Value, paths: &[Vec<&str>], depth: usize) {
    let Value::Object(fields) = value else { return };
    fields.retain_mut(|(name, inner)| {
        let name = Some(name.as_str());
        let start = paths.partition_point(|path| path.get(depth).copied() < name);
        let end = paths.partition_point(|path| path.get(depth).copied() <= name);
        // A path that ends here is sorted before those that go on.
        match &paths[start..end] {
            [] => true,
            [first, ..] if first.len() == depth + 1 => false,
            deeper => {
                remove(inner, deeper, depth + 1);
                true
            }
        }
    });
}
