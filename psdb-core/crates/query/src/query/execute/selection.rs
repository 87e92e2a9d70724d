//! The documents that a lambda may match, in the order of their ids. `update_many` and
//! `delete_many` evaluate them to know which documents to change.
//!
//! Invariant: the candidates after an id have every later match once, whatever the plan is.

use super::id_stream::IdStream;
use crate::codec::EncodedDocument;
use crate::query::plan::planner::{PlanRequest, choose};
use crate::query::plan::{ChosenPlan, Plan};
use crate::query::source::{Documents, QuerySource};
use crate::query::{Meter, Program};
use crate::types::{DocumentId, Result};

/// The documents among which [`candidates`] searches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Among {
    /// All documents after this id, or all documents.
    After(Option<DocumentId>),
    /// These documents.
    Ids(Vec<DocumentId>),
}

/// The documents that may match `filter`, in the order of their ids or of the given ones.
///
/// # Errors
///
/// [`crate::Error::QueryLimit`] when the plan exceeds a limit of `meter`.
pub fn candidates<'a, S: QuerySource>(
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
pub(super) fn in_id_order<'a, S: QuerySource>(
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

#[cfg(test)]
mod tests {
    //! Proves that the candidates after an id have every later match once, with an index and
    //! without.

    use super::{Among, DocumentId, candidates};
    use crate::query::execute::executor::tests::Memory;
    use crate::query::{Meter, Program, Skipped, id_of};

    fn source(indexed: Option<&str>) -> Memory {
        let body = |n: u32| {
            let n = if n % 10 == 3 { "\"x\"".to_owned() } else { (n * 37 % 40).to_string() };
            format!("\"n\": {n}")
        };
        Memory::new(&(0..40).map(body).collect::<Vec<_>>(), indexed)
    }

    /// The ids of the matches, and how many candidates were skipped.
    fn matches(indexed: Option<&str>, among: &Among) -> (Vec<DocumentId>, u64) {
        let filter = Program::compile("lambda d: d['n'] >= 20 and d['n'] < 35").expect("a lambda");
        let (source, meter) = (source(indexed), Meter::default().skipping_errors(true));
        let (mut ids, mut skipped) = (Vec::new(), Skipped::default());
        for document in candidates(&source, &filter, among, &meter).expect("has a plan") {
            let document = document.expect("is in memory");
            if skipped.matches(Some(&filter), &document, &meter).expect("no limit is passed") {
                ids.push(DocumentId::from(id_of(&document)));
            }
        }
        (ids, skipped.count)
    }

    #[test]
    fn candidates_have_every_match_once() {
        let (all, skipped) = matches(None, &Among::After(None));
        assert_eq!((all.len(), skipped), (13, 4), "{all:?}");
        assert_eq!(matches(Some("n"), &Among::After(None)).0, all);

        for (at, id) in all.iter().enumerate() {
            for indexed in [None, Some("n")] {
                assert_eq!(matches(indexed, &Among::After(Some(id.clone()))).0, all[at + 1..]);
            }
        }

        let among = Among::Ids(vec!["000".into(), all[0].clone(), "none".into()]);
        assert_eq!(matches(None, &among).0, all[..1]);
    }
}
