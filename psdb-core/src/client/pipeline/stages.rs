//! The stages of a pipeline in the client. Each takes pages of records from the one before.
//!
//! Lambdas and temporary files are used on a blocking thread only.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use super::read_ahead::read_ahead;
use super::reader::Reader;
use crate::env::{Env, Instant, timeout_at};
use crate::query::Meter;
use crate::query::pipeline::{
    End, Grouping, Label, Lookup, Progress, Reducer, Report, Runner, Segment, WindowProgress,
    WindowReader, Windowing,
};
use crate::query::search::VectorLengths;
use crate::query::spill::Records;
use crate::transport::BoxFuture;
use crate::types::{Error, Outcome, Result};

/// When a page has to be ready, and how long its caller has waited by then.
pub(super) type Deadline = (Instant, Duration);

/// A source of sorted records.
pub(super) trait Stage: Send {
    /// The next records, which may be none; `None` after the last.
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>>;

    /// The counts of this stage and of those before it.
    fn report(&self) -> Report;
}

/// Stops the work of its meters when it is dropped.
#[derive(Default)]
pub(super) struct Cancel(Arc<AtomicBool>);

/// Skips, limits and counts the results of a step.
pub(super) struct Slice {
    /// `None` when no more is needed.
    input: Option<Box<dyn Stage>>,
    step: u8,
    skip: u64,
    left: u64,
    /// Its own counts, and those of an input that was dropped.
    report: Report,
}

/// Finishes groups.
pub(super) struct Reducing {
    input: Box<dyn Stage>,
    /// `None` after the last group.
    reducer: Option<Reducer>,
}

/// Runs a segment.
pub(super) struct Computing {
    input: Box<dyn Stage>,
    source: Reader,
    /// `None` while it computes.
    runner: Option<Box<Runner>>,
    _cancel: Cancel,
}

/// Computes the functions of a window.
pub(super) struct Windowed {
    input: Box<dyn Stage>,
    env: Env,
    /// `None` while it computes.
    reader: Option<Box<WindowReader>>,
    _cancel: Cancel,
}

/// Runs `work` on a blocking thread. It goes on after the deadline, until it is cancelled.
pub(super) async fn compute<T: Send + 'static>(
    env: &Env,
    (deadline, after): Deadline,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    Env::cooperate().await;
    let is_late = env.instant() >= deadline;
    let done = if is_late { None } else { timeout_at(deadline, env.blocking(work)).await.ok() };
    done.ok_or_else(|| too_late(after))
}

pub(super) fn too_late(after: Duration) -> Error {
    let what = "the steps of the pipeline".to_owned();
    Error::DeadlineExceeded { what, after, outcome: Outcome::NotApplied }
}

impl Cancel {
    /// Returns a function that makes the full budgets of a query.
    pub(super) fn meters(&self) -> impl Fn() -> Meter + Send + use<> {
        let flag = self.0.clone();
        move || Meter::new(Some(flag.clone()))
    }
}

impl Drop for Cancel {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Slice {
    pub(super) fn new(input: Box<dyn Stage>, step: u8, skip: u64, limit: u64) -> Slice {
        Slice { input: Some(input), step, skip, left: limit, report: Report::default() }
    }

    /// One that only counts.
    pub(super) fn counting(input: Box<dyn Stage>, step: &Label) -> Box<dyn Stage> {
        Box::new(Slice::new(input, step.number, 0, u64::MAX))
    }
}

impl Stage for Slice {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            let Some(input) = self.input.as_mut().filter(|_| self.left > 0) else {
                return Ok(None);
            };
            let Some(mut page) = input.next(deadline).await? else { return Ok(None) };
            self.skip -= page.take_first(self.skip).1;
            let (page, count) = page.take_first(self.left);
            self.left -= count;
            self.report.count(self.step, count);

            // Stop the steps before this one, although later ones may still take long.
            if self.left == 0 {
                (self.report, self.input) = (self.report(), None);
            }
            Ok(Some(page))
        })
    }

    fn report(&self) -> Report {
        let mut report = self.input.as_ref().map_or_default(|input| input.report());
        report.add_later(&self.report);
        report
    }
}

impl Reducing {
    pub(super) fn new(input: Box<dyn Stage>, label: Label, grouping: Grouping) -> Reducing {
        Reducing { input, reducer: Some(Reducer::new(label, grouping)) }
    }
}

impl Stage for Reducing {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            let Some(reducer) = &mut self.reducer else { return Ok(None) };
            Env::cooperate().await;
            let records = self.input.next(deadline).await?;
            let is_last = records.is_none();
            let groups = reducer.reduce(records)?;
            if is_last {
                self.reducer = None;
            }
            Ok(Some(groups))
        })
    }

    fn report(&self) -> Report {
        self.input.report()
    }
}

impl Computing {
    pub(super) fn new(
        input: Box<dyn Stage>,
        source: &Reader,
        segment: Segment,
        lengths: Option<VectorLengths>,
    ) -> Computing {
        let cancel = Cancel::default();
        // Only a segment that passes its rows on may need fewer than all.
        let input = if segment.end.1 == End::Pass { input } else { read_ahead(input, source) };
        let meter = cancel.meters()().skipping_errors(source.database.skips_errors());
        let runner = Runner::new(segment, &source.env, meter.with_vector_lengths(lengths));
        Computing { input, source: source.clone(), runner: Some(Box::new(runner)), _cancel: cancel }
    }
}

impl Stage for Computing {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            let env = &self.source.env;
            while let Some(mut runner) = self.runner.take() {
                let (progress, runner) =
                    compute(env, deadline, move || (runner.advance(), runner)).await?;
                let runner = self.runner.insert(runner);
                match progress? {
                    Progress::Output(page) => return Ok(Some(page)),
                    Progress::Finished => break,
                    Progress::NeedsInput => runner.feed(self.input.next(deadline).await?),
                    Progress::NeedsMatches(lookup) => look_up(&self.source, runner, lookup).await?,
                }
            }
            Ok(None)
        })
    }

    fn report(&self) -> Report {
        let mut report = self.input.report();
        self.runner.iter().for_each(|runner| report.add_later(&runner.report()));
        report
    }
}

impl Windowed {
    pub(super) fn new(
        input: Box<dyn Stage>,
        source: &Reader,
        label: Label,
        window: Windowing,
    ) -> Windowed {
        let (cancel, env) = (Cancel::default(), source.env.clone());
        let reader = Box::new(WindowReader::new(label, window, &env, cancel.meters()()));
        Windowed { input: read_ahead(input, source), env, reader: Some(reader), _cancel: cancel }
    }
}

impl Stage for Windowed {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            while let Some(mut reader) = self.reader.take() {
                let (progress, reader) =
                    compute(&self.env, deadline, move || (reader.advance(), reader)).await?;
                let reader = self.reader.insert(reader);
                match progress? {
                    WindowProgress::Output(page) => return Ok(Some(page)),
                    WindowProgress::NeedsInput => reader.feed(self.input.next(deadline).await?),
                    WindowProgress::Finished => break,
                }
            }
            Ok(None)
        })
    }

    fn report(&self) -> Report {
        let mut report = self.input.report();
        report.spilled_bytes += self.reader.as_ref().map_or(0, |reader| reader.spilled_bytes());
        report
    }
}

/// Gives a join the documents that it asks for.
async fn look_up(source: &Reader, runner: &mut Runner, lookup: Lookup) -> Result<()> {
    let Lookup { label, database, filter } = lookup;
    let found = async {
        let mut matches = source.sibling(&database).find(Some(filter)).await?;
        while let Some(document) = matches.next().await?
            && runner.add_match(document)?
        {}
        Ok(())
    };
    found.await.map_err(|error| label.name(error))
}
