//! The documents that a lambda matches, by id and version. `update_many` and `delete_many` use them
//! to know which documents to change.
//!
//! ```text
//! After(id)   the matches after an id in `_id` order, at most one page of them
//! Ids(ids)    those of the given ids that match
//! ```
//! The caller requests a page, changes the documents if they still have those versions, and checks
//! the others again by their ids.
//!
//! Invariant: consecutive pages over one state evaluate every document at most once, and count
//! every skipped document once. This does not depend on the plan.

use super::executor::Skipped;
use super::id_stream::IdStream;
use crate::codec::EncodedDocument;
use crate::query::plan::planner::{PlanRequest, choose};
use crate::query::plan::{ChosenPlan, Plan};
use crate::query::source::{Documents, Source};
use crate::query::{Meter, Program};
use crate::types::{DocumentId, Result};

/// The documents among which [`select`] searches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Among {
    /// All documents after this id, or all documents.
    After(Option<DocumentId>),
    /// These documents.
    Ids(Vec<DocumentId>),
}

/// The documents that match, each with the version in which it matched.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Selection {
    /// The id and the version of each match.
    pub versions: Vec<(DocumentId, u64)>,
    /// The next page begins after this id. `None` if this was the last page.
    pub next: Option<DocumentId>,
    /// Documents on which the lambda raised.
    pub skipped: Skipped,
}

/// Selects at most `max_documents` documents of `source` that match `filter`. For [`Among::Ids`]
/// there is no such limit.
///
/// # Errors
///
/// [`crate::Error::QueryLimit`] when the evaluation exceeds a limit of `meter`.
pub fn select<S: Source>(
    source: &S,
    filter: &Program,
    among: &Among,
    max_documents: usize,
    meter: &Meter,
) -> Result<Selection> {
    let max_documents = if matches!(among, Among::Ids(_)) { usize::MAX } else { max_documents };
    page(candidates(source, filter, among, meter)?, filter, max_documents, meter)
}

/// The documents that may match `filter`, in the order of their ids or of the given ones.
///
/// # Errors
///
/// As for [`select`].
#[doc(hidden)]
pub fn candidates<'a, S: Source>(
    source: &'a S,
    filter: &Program,
    among: &'a Among,
    meter: &'a Meter,
) -> Result<Box<dyn Iterator<Item = Result<EncodedDocument>> + 'a>> {
    let read = |id: &DocumentId| source.document(id.as_str());
    let after = match among {
        Among::Ids(ids) => {
            return Ok(Box::new(ids.iter().filter_map(move |id| read(id).transpose())));
        }
        Among::After(after) => after.as_ref(),
    };

    let chosen = choose(
        source,
        PlanRequest { filter: Some(filter), meter: Some(meter), ..PlanRequest::default() },
    )?;
    in_id_order(source, chosen, after, meter)
}

/// The documents of a plan after an id, in the order of their ids.
pub(super) fn in_id_order<'a, S: Source>(
    source: &'a S,
    chosen: ChosenPlan,
    after: Option<&DocumentId>,
    meter: &'a Meter,
) -> Result<Documents<'a>> {
    let Plan::Find(access) = &chosen.plan else { return Ok(source.documents(after)) };

    let read = |id: &DocumentId| source.document(id.as_str());
    let mut stream = IdStream::new(source, access, chosen.known_ids, after, meter)?;
    let ids = std::iter::from_fn(move || stream.next(source, meter).transpose());
    Ok(Box::new(ids.filter_map(move |id| id.and_then(|id| read(&id)).transpose())))
}

/// Evaluates `documents` until `max_documents` of them match.
fn page(
    documents: impl Iterator<Item = Result<EncodedDocument>>,
    filter: &Program,
    max_documents: usize,
    meter: &Meter,
) -> Result<Selection> {
    let mut selection = Selection::default();
    for document in documents {
        let document = document?;
        if selection.versions.len() >= max_documents {
            selection.next = selection.versions.last().map(|(id, _)| id.clone());
            break;
        }
        if selection.skipped.matches(Some(filter), &document, meter)? {
            let metadata = document.metadata()?;
            selection.versions.push((metadata.id, metadata.version));
        }
    }
    Ok(selection)
}

#[cfg(test)]
mod tests {
    //! Proves that the pages have every match once and count every skipped document once, with an
    //! index and without.

    use super::{Among, select};
    use crate::query::execute::executor::tests::Memory;
    use crate::query::{Meter, Program};

    fn source(indexed: Option<&str>) -> Memory {
        let body = |n: u32| {
            let n = if n % 10 == 3 { "\"x\"".to_owned() } else { (n * 37 % 40).to_string() };
            format!("\"n\": {n}")
        };
        Memory::new(&(0..40).map(body).collect::<Vec<_>>(), indexed)
    }

    #[test]
    fn pages_name_every_match_and_skip_once() {
        let filter = Program::compile("lambda d: d['n'] >= 20 and d['n'] < 35").expect("a lambda");
        let ids = |indexed: Option<&str>, page: usize| {
            let source = source(indexed);
            let mut ids = Vec::new();
            let mut skipped = 0;
            let mut after = None;
            loop {
                let among = Among::After(after);
                let selection = select(&source, &filter, &among, page, &Meter::default());
                let selection = selection.expect("no limit is passed");
                assert!(selection.versions.len() <= page);
                assert!(selection.versions.iter().all(|(_, version)| *version == Memory::VERSION));
                ids.extend(selection.versions.into_iter().map(|(id, _)| id));
                skipped += selection.skipped.count;
                after = selection.next;
                if after.is_none() {
                    return (ids, skipped);
                }
            }
        };

        let (all, skipped) = ids(None, usize::MAX);
        assert_eq!((all.len(), skipped), (13, 4), "{all:?}");

        for page in [1, 2, 5, 14] {
            assert_eq!(ids(None, page), (all.clone(), 4));
            assert_eq!(ids(Some("n"), page).0, all);
        }

        let among = Among::Ids(vec!["000".into(), all[0].clone(), "none".into()]);
        let again = select(&source(None), &filter, &among, 1, &Meter::default()).expect("selects");
        assert_eq!(again.versions, [(all[0].clone(), Memory::VERSION)]);
    }
}
