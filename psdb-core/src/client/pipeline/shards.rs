//! The first stage of a pipeline: the records of all shards, merged by their keys.
//!
//! The next page of a shard is requested when the one before has arrived. So a slow reader slows
//! down the shards, and at most two pages of each are in memory.
//!
//! In a transaction the shards leave out the documents that it has written. The client runs the
//! same steps on those, as if they were one more shard.

use std::sync::Arc;
use std::time::Duration;

use super::reader::Reader;
use super::stages::{Cancel, Deadline, Stage, compute};
use crate::client::read::scatter::ShardAnswer;
use crate::client::route::query_handle::QueryHandle;
use crate::client::route::router::Router;
use crate::env::Task;
use crate::protocol::RecordPage;
use crate::protocol::shard_calls::{self, ShardCall as _};
use crate::query::PendingDocuments;
use crate::query::pipeline::{End, PartRun, Report, Segment, ShardPart};
use crate::query::spill::{Merger, PAGE_BYTES, Records};
use crate::transport::BoxFuture;
use crate::types::{Address, Error, Outcome, Result, ShardId};

/// The shards that work for a pipeline.
pub(super) struct Shards {
    router: Arc<Router>,
    timeout: Duration,
    handle: QueryHandle,
    /// What makes the records.
    end: End,
    parts: Vec<Part>,
    own: Option<OwnPart>,
    merger: Merger,
    /// The parts whose next page is needed before the merge can go on. The own part is the last.
    empty: Vec<usize>,
}

struct Part {
    shard: ShardId,
    /// The replica that has the next pages.
    at: Address,
    cursor: Option<u64>,
    /// The next page, once it was requested.
    next: Option<Task<Result<RecordPage>>>,
    report: Report,
}

/// The steps on the documents that the transaction has written.
struct OwnPart {
    /// `None` while it computes.
    run: Option<PartRun<PendingDocuments>>,
    report: Report,
    _cancel: Cancel,
}

impl Shards {
    /// Starts a segment on all shards. Also returns how old their states may be.
    pub(super) async fn ask(source: &Reader, segment: &Segment) -> Result<(Shards, Duration)> {
        let Reader { database, max_age, .. } = source;
        let (router, timeout) = (database.router().clone(), database.timeout());
        let own = database.own_writes().await?;
        let hidden = own.as_ref().map_or_default(|own| own.after.ids());

        let handle = QueryHandle::new(router.clone(), timeout);
        let asked = database.ask_all(*max_age, Some(&handle), |info| {
            let (segment, hidden) = (segment.clone(), hidden.clone());
            let part = Box::new(ShardPart { segment, hidden, deny_full_scan: info.deny_full_scan });
            shard_calls::RunPipeline { database: info.id, handle: handle.number(), part }
        });
        let answers = asked.await?;

        let end = segment.end.1.clone();
        let (parts, merger, empty) = Default::default();
        let mut shards = Shards { router, timeout, handle, end, parts, own: None, merger, empty };
        let mut oldest = Duration::ZERO;
        for ShardAnswer { shard, response, age, at } in answers {
            shards.parts.push(Part {
                shard,
                at,
                cursor: None,
                next: None,
                report: Report::default(),
            });
            shards.add_page(shards.parts.len() - 1, *response)?;
            oldest = oldest.max(age);
        }

        if let Some(own) = own {
            let part =
                ShardPart { segment: segment.clone(), hidden: Vec::new(), deny_full_scan: false };
            let (router, cancel) = (shards.router.clone(), Cancel::default());
            let (usual, skips_errors) = (cancel.meters(), database.skips_errors());
            let lengths = database.vector_lengths().await?;
            let meter =
                move || usual().skipping_errors(skips_errors).with_vector_lengths(lengths.clone());
            let begin =
                move || part.begin(own.after.clone(), (router.programs(), router.env()), &meter);
            let deadline = (shards.router.deadline(timeout), timeout);
            let run = Some(compute(shards.router.env(), deadline, begin).await??);
            shards.own = Some(OwnPart { run, report: Report::default(), _cancel: cancel });
            shards.empty.push(shards.parts.len());
        }
        Ok((shards, oldest))
    }

    fn add_page(&mut self, number: usize, page: RecordPage) -> Result<()> {
        let part = &mut self.parts[number];
        let RecordPage { records, cursor, report, .. } = page;
        let records = Records::new(records);
        if !self.router.is_within_process() {
            self.end.check(records.clone())?;
        }

        (part.cursor, part.report) = (cursor, report);
        match cursor {
            None => self.handle.ended(part.shard),
            Some(_) if records.is_empty() => self.empty.push(number),
            Some(_) => {}
        }
        self.merger.add(number, records);

        // If queries run on the threads that serve all requests, reading ahead could block them
        // all.
        if !self.router.env().blocks_inline() {
            self.parts[number].next = self.request_page(number);
        }
        Ok(())
    }

    /// Requests the next page of a shard, if it has one.
    fn request_page(&self, number: usize) -> Option<Task<Result<RecordPage>>> {
        let Part { shard, at, cursor, .. } = &self.parts[number];
        let (router, shard, at) = (self.router.clone(), *shard, at.clone());
        let (place, deadline) = ((self.handle.number(), (*cursor)?), router.deadline(self.timeout));
        let ask = async move {
            let message = router.ask_next_page(shard, &at, place, deadline).await?;
            Ok(*shard_calls::RunPipeline::response(shard, message)?)
        };
        Some(self.router.env().spawn(ask))
    }

    async fn refill(&mut self, number: usize, deadline: Deadline) -> Result<()> {
        let Some(part) = self.parts.get_mut(number) else { return self.refill_own(deadline).await };
        let shard = part.shard;
        let Some(next) = part.next.take().or_else(|| self.request_page(number)) else {
            return Ok(());
        };
        let response = next.await.map_err(|stopped| Error::Internal {
            reason: format!("reading on in shard {shard} was stopped: {stopped}"),
            outcome: Outcome::NotApplied,
        })?;
        self.add_page(number, response?)
    }

    async fn refill_own(&mut self, deadline: Deadline) -> Result<()> {
        let Some(own) = &mut self.own else { return Ok(()) };
        let Some(mut run) = own.run.take() else { return Ok(()) };
        let (page, run) =
            compute(self.router.env(), deadline, move || (run.next_page(), run)).await?;
        own.report = run.report();
        own.run = Some(run);
        self.merger.add(self.parts.len(), page?);
        Ok(())
    }
}

impl Stage for Shards {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            while let Some(number) = self.empty.pop() {
                self.refill(number, deadline).await?;
            }
            if let Some((number, records)) = self.merger.take_only() {
                self.empty.push(number);
                return Ok(Some(records));
            }
            // A part that is finished does not end the page.
            let mut page = Vec::new();
            while let Some(number) = self.merger.drain(&mut page, PAGE_BYTES) {
                if self.parts.get(number).is_none_or(|part| part.cursor.is_some()) {
                    self.empty.push(number);
                    break;
                }
            }
            Ok((!page.is_empty()).then(|| Records::new(page)))
        })
    }

    fn report(&self) -> Report {
        let mut sum = Report::default();
        let own = self.own.iter().map(|own| &own.report);
        self.parts.iter().map(|part| &part.report).chain(own).for_each(|report| sum.add(report));
        sum
    }
}
