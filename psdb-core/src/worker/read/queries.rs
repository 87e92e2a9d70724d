//! Queries on a worker.
//!
//! A query waits for the read barrier, takes a snapshot, and runs on a blocking thread until a page
//! of results is full. If that takes long, the worker answers that the client should ask again
//! (`long_poll`). `cursors` keeps the source of further pages, and stops queries whose clients are
//! gone.
//!
//! **See also:** `query` for how a query is planned and executed; `client::read::cursor` merges the
//! results of the shards.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use super::cursors::{Place, Resumed, Running, Work};
use super::fast_path::{answer_fast, run_fast};
use super::long_poll::PendingAnswer;
use super::slow_queries::Described;
use crate::env::Cores;
use crate::protocol::{
    Envelope, Horizon, Page, Query, RecordPage, RequestOptions, Row, SNAPSHOT_PAGE_BYTES,
    ShardEnvelope, ShardRequest, ShardResponse, SkippedDocuments,
};
use crate::query::pipeline::PartRun;
use crate::query::search::ScoredWords;
use crate::query::{
    self, Asked, BoundPrograms, Brief, BriefAnswer, Counted, Execution, Found, Meter, PlanTree,
    Programs, Results,
};
use crate::raft::Group;
use crate::shard::{DatabaseView, Shard};
use crate::storage::MAX_INLINE_BYTES;
use crate::types::{DatabaseId, DocumentId, Error, Result, ShardId, Value};
use crate::worker::Core;
use crate::worker::service::Answer;
use crate::worker::upkeep::expiry::Caller;
use crate::worker::write::intent_wait::{IndexedView, reads_of};

/// The most results on one page.
const PAGE_RESULTS: usize = 1_000;
/// The most bytes of results on one page, unless a single result is larger.
pub(in crate::worker) const PAGE_BYTES: usize = 1 << 20;

impl Core {
    /// Begins a query on a state that is at most `max_age` old; also returns the age of the state.
    pub(in crate::worker) async fn stale_query(
        self: &Arc<Self>,
        shard: ShardId,
        replica: &Group<Shard>,
        envelope: ShardEnvelope,
        max_age: Duration,
        timeout: Duration,
    ) -> Answer<(ShardResponse, Duration)> {
        // Before the wait, so that the client can close the query meanwhile.
        let running = self.running(shard, &envelope.request)?;
        let age = self.fresh_within(shard, replica, max_age, timeout).await?;
        let state = self
            .intents
            .state_without_intents(shard, replica, &|| reads_of(&envelope), timeout)
            .await?;
        Ok((self.begin(running, replica, state, envelope, timeout).await?, age))
    }

    /// Answers the first request of a query.
    pub(in crate::worker) async fn query(
        self: &Arc<Self>,
        shard: ShardId,
        replica: &Group<Shard>,
        envelope: ShardEnvelope,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let running = self.running(shard, &envelope.request)?;
        replica.read_barrier(timeout).await?;
        let state =
            self.expiry.state_to_read((shard, replica), &envelope, Caller::Plain, timeout).await?;
        self.begin(running, replica, state, envelope, timeout).await
    }

    /// Returns the next page of a query or of a backup, or the pending answer of an earlier
    /// request. `known` are the blocks that the client of a backup has.
    pub(in crate::worker) async fn next_page(
        self: &Arc<Self>,
        shard: ShardId,
        (handle, cursor): (u64, u64),
        known: Vec<(DatabaseId, u64)>,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let (work, running) = match self.cursors.resume((handle, cursor), shard)? {
            Resumed::Work(work, running) => (work, running),
            Resumed::Answer(answer) => {
                let answer = answer.within(timeout).await;
                return answer.unwrap_or(Ok(ShardResponse::Working { cursor }));
            }
        };
        // The database may have moved since the query began.
        if let Some((database, replica)) = running.database().zip(self.replicas.get(shard)) {
            replica.state().check_accepts_reads(database)?;
        }

        let core = self.clone();
        self.answer_or_put_off(running.place(), timeout, async move {
            match work {
                Work::Query { execution, kept_bytes, page_bytes } => {
                    core.page(running, page_bytes, move || Ok((execution, Some(kept_bytes)))).await
                }
                Work::Pipeline(run) => core.records(running, move || Ok(run)).await,
                Work::Backup(scan) => core.blocks(running, scan, known).await,
            }
        })
        .await
    }

    pub(in crate::worker) fn running(
        &self,
        shard: ShardId,
        request: &ShardRequest,
    ) -> Result<Running> {
        let (database, handle) =
            request.query().ok_or_else(|| Error::unexpected_response("a shard"))?;
        Ok(self.cursors.begin(handle, shard)?.reading(Some(database)))
    }

    /// Begins a query on a state of this replica.
    pub(in crate::worker) async fn begin(
        self: &Arc<Self>,
        running: Running,
        replica: &Group<Shard>,
        (applied, state): IndexedView,
        Envelope { request, mut options }: ShardEnvelope,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        let (database, _) = request.query().ok_or_else(|| Error::unexpected_response("a shard"))?;
        let view = state.readable(database)?;
        let horizon = state.horizon(applied);
        drop(state);

        let programs = BoundPrograms::new(&self.programs, std::mem::take(&mut options.bindings));

        // Only the slower way knows which exceptions count.
        let is_clean = |answer: &Result<BriefAnswer>| {
            options.replaced.is_empty() || answer.as_ref().is_ok_and(|it| it.skipped.count == 0)
        };
        let run = |query: &Brief<'_>| self.run_brief(replica, view.clone(), query).filter(is_clean);
        if let Some(answer) = answer_fast(&request, (&programs, options.skips_errors), &run) {
            return Ok(answer?.within(horizon));
        }
        if let ShardRequest::CountWords { scored, deny_full_scan, .. } = &request
            && let Some(Ok(counts)) = run_fast(replica, || {
                count_words((&view, &self.programs), (scored, *deny_full_scan), &Meter::brief())
            })
        {
            return Ok(counts);
        }

        let core = self.clone();
        let place = running.place();
        self.answer_or_put_off(place, timeout, async move {
            let envelope = Envelope { request, options };
            Ok(core.compute_and_log(running, view, envelope, programs).await?.within(horizon))
        })
        .await
    }

    /// The answer of `work`, or [`ShardResponse::Working`] if it takes longer than a message can
    /// wait.
    async fn answer_or_put_off(
        &self,
        place: Place,
        timeout: Duration,
        work: impl Future<Output = Answer<ShardResponse>> + Send + 'static,
    ) -> Answer<ShardResponse> {
        let answer = PendingAnswer::start(&self.env, work);
        if let Some(answer) = answer.within(timeout).await {
            return answer;
        }
        Ok(ShardResponse::Working { cursor: self.cursors.put_off(place, answer)? })
    }

    /// Answers a query, and logs it if that takes long.
    async fn compute_and_log(
        &self,
        running: Running,
        view: DatabaseView,
        envelope: ShardEnvelope,
        programs: BoundPrograms,
    ) -> Answer<ShardResponse> {
        let described =
            Described::of(&envelope.request, &programs).map(|described| (described, view.clone()));
        let shard = running.shard();
        let begun = self.env.instant();
        let answer = self.compute(running, view, envelope, programs).await;

        let took = self.env.instant().elapsed_since(begun);
        if let Some((described, view)) = described
            && took > self.slow_queries.limit()
        {
            self.log_slow_query(shard, described, view, took).await;
        }
        answer
    }

    async fn compute(
        &self,
        running: Running,
        view: DatabaseView,
        Envelope { request, options }: ShardEnvelope,
        programs: BoundPrograms,
    ) -> Answer<ShardResponse> {
        let RequestOptions { is_feed_snapshot, skips_errors, replaced, .. } = options;
        let replaced: Option<Arc<[_]>> = (!replaced.is_empty()).then(|| replaced.into());
        let (usual, env) = (self.meter(&running), self.env.clone());
        let meter = move || usual().skipping_errors(skips_errors).excusing(replaced.clone());
        match request {
            ShardRequest::Query { query, .. } => {
                let begin = move || {
                    let lambdas = programs.compile_all(query.lambdas())?;
                    let asked = query.asked(&lambdas);
                    if query.deny_full_scan {
                        asked.allowed(&view)?;
                    }
                    let after = query.after.map(|after| (after.key, after.id));
                    let execution = Execution::of(view, &asked).after(after).spilling(&env);
                    let meter = meter().skipping_costly(is_feed_snapshot && skips_errors);
                    Ok((Box::new(execution.metered(meter)), None))
                };
                let page_bytes = if is_feed_snapshot { SNAPSHOT_PAGE_BYTES } else { PAGE_BYTES };
                self.page(running, page_bytes, begin).await
            }
            ShardRequest::Pipeline { part, explain, .. } => {
                let programs = self.programs.clone();
                if explain {
                    let tree = self
                        .cursors
                        .in_turn(&running, move || part.explain(&view, &programs))
                        .await?;
                    return Ok(ShardResponse::Explained(tree));
                }
                let begin = move || part.begin(view, (&programs, &env), &meter).map(Box::new);
                self.records(running, begin).await
            }
            ShardRequest::Explain { query, analyze, .. } => {
                let tree =
                    self.explain(&running, view, (query, programs), analyze.then(meter)).await?;
                Ok(ShardResponse::Explained(tree))
            }
            ShardRequest::Count { filter, deny_full_scan, .. } => {
                let work = move || {
                    let [filter, ..] = programs.compile_all([filter.as_deref(), None, None])?;
                    if deny_full_scan {
                        Asked { filter: filter.as_ref(), ..Asked::default() }.allowed(&view)?;
                    }
                    query::count_within(&view, filter.as_ref(), &meter())
                };
                let Counted { count, skipped } = self.cursors.in_turn(&running, work).await?;
                let (skipped, horizon) = (SkippedDocuments::of(skipped), Horizon::default());
                Ok(ShardResponse::Count { count, skipped, horizon })
            }
            ShardRequest::CountWords { scored, deny_full_scan, .. } => {
                let programs = self.programs.clone();
                let work =
                    move || count_words((&view, &programs), (&scored, deny_full_scan), &meter());
                Ok(self.cursors.in_turn(&running, work).await?)
            }
            _ => Err(Error::unexpected_response("a shard").into()),
        }
    }

    /// Returns a function that makes the full budgets of a query, on the thread that runs it.
    fn meter(&self, running: &Running) -> impl Fn() -> Meter + Send + use<> {
        let (stop, cores) = (running.stop(), self.env.cores());
        move || Meter::new(Some(stop.clone())).with_cores(cores)
    }

    /// Runs the query that `execution` returns until the next page is full, and keeps the query if
    /// there are more results. `execution` also returns how many bytes the query keeps, if that is
    /// known.
    async fn page(
        &self,
        running: Running,
        page_bytes: usize,
        execution: impl FnOnce() -> Result<SizedQuery> + Send + 'static,
    ) -> Answer<ShardResponse> {
        let work = move || {
            let (mut execution, known) = execution()?;
            let results = execution.next_page(PAGE_RESULTS, page_bytes)?;
            // The size shrinks with every page. Counting it again each time would cost too much.
            let bytes = known.unwrap_or_else(|| execution.kept_bytes());
            Ok((results, execution, bytes))
        };
        let (results, execution, bytes): (Results, _, _) =
            self.cursors.in_turn(&running, work).await?;

        let cursor = if results.finished {
            None
        } else {
            Some(
                self.cursors
                    .keep(running, Work::Query { execution, kept_bytes: bytes, page_bytes })?,
            )
        };
        Ok(ShardResponse::Page(page(results, cursor)))
    }

    /// Computes the next page of the pipeline that `run` returns, and keeps that if there are more.
    async fn records(
        &self,
        running: Running,
        run: impl FnOnce() -> Result<Box<PartRun<DatabaseView>>> + Send + 'static,
    ) -> Answer<ShardResponse> {
        let work = move || run().and_then(|mut run| Ok((run.next_page()?.rest(), run)));
        let (records, run) = self.cursors.in_turn(&running, work).await?;

        let report = run.report();
        let rest = Some(run).filter(|run| !run.is_finished());
        let cursor = rest.map(|run| self.cursors.keep(running, Work::Pipeline(run))).transpose()?;
        Ok(ShardResponse::Records(Box::new(RecordPage {
            records,
            cursor,
            report,
            ..RecordPage::default()
        })))
    }

    async fn explain(
        &self,
        running: &Running,
        view: DatabaseView,
        (asked, programs): (Query, BoundPrograms),
        analyzed_with: Option<Meter>,
    ) -> Result<PlanTree> {
        let (analyze, env) = (analyzed_with.is_some(), self.env.clone());
        let begun = self.env.instant();
        let work = move || {
            let lambdas = programs.compile_all(asked.lambdas())?;
            let query = asked.asked(&lambdas);
            let Some(meter) = analyzed_with else { return query::explain(&view, &query) };
            if asked.deny_full_scan {
                query.allowed(&view)?;
            }
            query::analyze_spilling(view, &query, meter.with_cores(Cores::ONE), Some(&env))
        };

        let tree = self.cursors.in_turn(running, work).await?;
        if !analyze {
            return Ok(tree);
        }

        let took = self.env.instant().elapsed_since(begun);
        let text = format!("took {:.1} ms", took.as_secs_f64() * 1e3);
        let micros = Value::Int(took.as_micros() as i128);
        Ok(PlanTree::new("analyzed", text).fact("micros", micros).over([tree]))
    }
}

/// The counts of a snapshot for some text scores.
fn count_words(
    source: (&DatabaseView, &Programs),
    (scored, deny_full_scan): (&[ScoredWords], bool),
    meter: &Meter,
) -> Result<ShardResponse> {
    let counts = scored.iter().map(|it| it.count(source, deny_full_scan, meter));
    counts.collect::<Result<_>>().map(ShardResponse::WordCounts)
}

/// A running query, and how many bytes of results it keeps, if that is known.
type SizedQuery = (Box<Execution<DatabaseView>>, Option<u64>);

/// A result in the form of the protocol. A caller in this process may keep it for a long time, so
/// it must not keep a page of a tree in memory.
pub(in crate::worker) fn row(found: Found) -> (Option<Value>, Row) {
    let row = match found.selected {
        None if found.document.bytes().len() <= MAX_INLINE_BYTES => {
            Row::Document(found.document.into_detached().into_bytes())
        }
        None => Row::Document(found.document.into_bytes()),
        Some(value) => Row::Selected(DocumentId::from(query::id_of(&found.document)), value),
    };
    (found.key, row)
}

/// A page of results in the form of the protocol, with the number of the cursor for the next page.
fn page(results: Results, cursor: Option<u64>) -> Page {
    let rows = results.found.into_iter().map(row).collect();
    Page { rows, cursor, skipped: SkippedDocuments::of(results.skipped), ..Page::default() }
}

#[cfg(test)]
mod tests {
    //! Proves that results which leave a worker keep no page of a tree in memory.

    use bytes::Bytes;

    use super::{Found, Row, row};
    use crate::codec::EncodedDocument;
    use crate::types::Limits;

    #[test]
    fn rows_share_no_page() {
        let document = EncodedDocument::from_json(br#"{"_id": "a"}"#, &Limits::DEFAULT);
        let page = Bytes::from_owner(document.expect("a document").bytes().to_vec());
        let document = EncodedDocument::from_verified(page);
        let (_, row) = row(Found { key: None, document: document.clone(), selected: None });
        let Row::Document(bytes) = row else { panic!("it selects nothing") };
        assert_eq!(bytes, document.bytes());
        assert!(bytes.is_unique() && !document.bytes().is_unique());
    }
}
