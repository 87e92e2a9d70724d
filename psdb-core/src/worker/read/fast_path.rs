//! The fast path: small reads run on the thread that receives them.
//!
//! A query gets a small budget there (`query::Brief`). If that is not enough, it starts again on a
//! blocking thread (`queries`). So does a read that would wait for the disk once the cache is full.
//! Until then few pages are read from disk twice, and a read waits for its pages.

use super::queries::row;
use crate::protocol::{Horizon, Page, ShardRequest, ShardResponse, SkippedDocuments};
use crate::query::{BoundPrograms, Brief, BriefAnswer};
use crate::raft::Group;
use crate::shard::{DatabaseView, Shard};
use crate::storage::without_waiting;
use crate::types::{DatabaseId, DocumentId, Result, ShardId};
use crate::worker::Core;

impl Core {
    /// The newest state of a database, if its replica needs no other node to know that, and no
    /// prepared transaction writes the document with this id, or without an id any.
    pub(in crate::worker) fn confirmed_view(
        &self,
        shard: ShardId,
        database: DatabaseId,
        id: Option<&DocumentId>,
    ) -> Option<(Group<Shard>, DatabaseView)> {
        let replica = self.replicas.get(shard).filter(|replica| !replica.reads_need_quorum())?;
        let state = replica.whole_state().ok().filter(|state| state.is_settled(database, id))?;
        Some((replica, state.readable(database).ok()?))
    }

    /// The answer to a query, if it is ready at once.
    pub(in crate::worker) fn run_brief(
        &self,
        replica: &Group<Shard>,
        view: DatabaseView,
        query: &Brief<'_>,
    ) -> Option<Result<BriefAnswer>> {
        if self.cursors.are_held_up() {
            return None;
        }
        run_fast(replica, || query.run(view))?
    }
}

/// The result of `read`, unless it has to run on a blocking thread.
pub(in crate::worker) fn run_fast<T>(
    replica: &Group<Shard>,
    read: impl FnOnce() -> T,
) -> Option<T> {
    if replica.reads_may_wait() { without_waiting(read) } else { Some(read()) }
}

/// The answer to a request, if it is a small query and `run` answers it.
pub(in crate::worker) fn answer_fast(
    request: &ShardRequest,
    (programs, skips_errors): (&BoundPrograms, bool),
    run: &dyn Fn(&Brief<'_>) -> Option<Result<BriefAnswer>>,
) -> Option<Result<ShardResponse>> {
    let texts = match request {
        ShardRequest::Query { query, .. } => query.lambdas(),
        ShardRequest::Count { filter, .. } => [filter.as_deref(), None, None],
        _ => return None,
    };
    if !Brief::allows(texts, programs.size_bytes()) {
        return None;
    }
    let lambdas = match programs.compile_all(texts) {
        Ok(lambdas) => lambdas,
        Err(error) => return Some(Err(error)),
    };

    let query = match request {
        ShardRequest::Query { query, .. } => query.brief(&lambdas),
        ShardRequest::Count { deny_full_scan, .. } => {
            Brief::count(lambdas[0].as_ref(), *deny_full_scan)
        }
        _ => return None,
    };
    Some(run(&Brief { skips_errors, ..query })?.map(|BriefAnswer { found, count, skipped }| {
        let skipped = SkippedDocuments::of(skipped);
        if query.is_count {
            return ShardResponse::Count { count, skipped, horizon: Horizon::default() };
        }
        ShardResponse::Page(Page {
            rows: found.into_iter().map(row).collect(),
            skipped,
            ..Page::default()
        })
    }))
}

#[cfg(test)]
mod tests {
    //! Proves that small queries are answered by the fast path, and that others are not.

    use super::answer_fast;
    use crate::codec::EncodedDocument;
    use crate::protocol::{Definition, Order, Query, ShardRequest, ShardResponse, WriteOp};
    use crate::query::BoundPrograms;
    use crate::raft::Position;
    use crate::shard::Command;
    use crate::shard::testing::TestShard;
    use crate::types::{DatabaseId, Error, Limits, LogIndex, Term, Timestamp};

    const DATABASE: DatabaseId = DatabaseId(1);

    fn shard_of_a_thousand() -> TestShard {
        let body = |n: u32| {
            let json = format!("{{\"n\": {n}}}");
            let body = EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT);
            body.expect("a document").bytes().clone()
        };
        let insert = |n| WriteOp::Insert { id: format!("{n:04}").into(), body: body(n) };
        let index = Definition::Index { name: "n".into(), fields: vec!["n".into()] };
        let open = Command::Open { database: DATABASE, indexes: vec![index] };
        let write =
            Command::Write { database: DATABASE, operations: (0..1_000).map(insert).collect() };
        let mut shard = TestShard::default();
        for (index, command) in (1..).zip([open, write]) {
            let position = Position { term: Term(1), index: LogIndex(index), time: Timestamp(1) };
            shard.apply(position, command).expect("applies");
        }
        shard
    }

    #[test]
    fn what_needs_little_is_answered_and_nothing_else() {
        let shard = shard_of_a_thousand();
        let programs = BoundPrograms::default();
        let view = shard.database(DATABASE).expect("it is open");
        let found = |filter: &str, order: Option<&str>, limit| {
            let order = order.map(|key| Order { key: key.into(), descending: false });
            let query = Query { filter: Some(filter.into()), order, limit, ..Query::default() };
            let request = ShardRequest::Query { database: DATABASE, handle: 1, query };
            answer_fast(&request, (&programs, false), &|query| query.run(view.clone())).map(
                |answer| match answer {
                    Ok(ShardResponse::Page(page)) => Ok((page.rows.len(), page.cursor)),
                    Ok(other) => panic!("{other:?}"),
                    Err(error) => Err(error),
                },
            )
        };
        assert_eq!(found("lambda d: d['n'] == 7", None, None), Some(Ok((1, None))));
        let by_n = Some("lambda d: d['n']");
        assert_eq!(found("lambda d: d['n'] > 500", by_n, Some(10)), Some(Ok((10, None))));
        assert_eq!(found("lambda d: d['n'] > 500", None, None), None, "it reads half of all");
        assert_eq!(found("lambda d: d['m'] == 1", None, None), None, "no index has it");
        let slow = "lambda d: d['n'] == 7 and sum(range(1_000_000)) > 0";
        assert_eq!(found(slow, None, None), None, "it computes for long");
        let wrong = found("lambda d: e", None, None);
        assert!(matches!(wrong, Some(Err(Error::InvalidQuery { .. }))));
    }
}
