//! Runs a stage in a task of its own, so that it makes pages while the next stage works on one.
//!
//! It also joins small pages, since each costs the next stage a change of threads.
//!
//! Invariant: the task is at most [`PAGES_AHEAD`] pages ahead, and ends when its stage is dropped.

use std::time::Duration;

use tokio::sync::mpsc;

use super::reader::Reader;
use super::stages::{Deadline, Stage, too_late};
use crate::env::{Env, Task, timeout_at};
use crate::query::pipeline::Report;
use crate::query::spill::Records;
use crate::transport::BoxFuture;
use crate::types::{Error, Outcome, Result};

const PAGES_AHEAD: usize = 4;
/// A page with fewer bytes waits for the next.
const SMALL_PAGE_BYTES: usize = 192 << 10;

/// What [`Stage::next`] has returned, and the report after it.
type Page = (Result<Option<Records>>, Report);

struct ReadAhead {
    pages: mpsc::Receiver<Page>,
    /// That of the last page that was taken.
    report: Report,
    has_ended: bool,
    _task: Task<()>,
}

/// The same stage, for a reader that needs many of its pages. It is unchanged if the steps run on
/// the threads that serve all requests.
pub(super) fn read_ahead(input: Box<dyn Stage>, source: &Reader) -> Box<dyn Stage> {
    if source.env.blocks_inline() {
        return input;
    }
    let (report, (sender, pages)) = (input.report(), mpsc::channel(PAGES_AHEAD));
    let task = source.env.spawn(send_all(input, sender, source.env.clone(), source.timeout()));
    Box::new(ReadAhead { pages, report, has_ended: false, _task: task })
}

impl Stage for ReadAhead {
    fn next(&mut self, (deadline, after): Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            if self.has_ended {
                return Ok(None);
            }
            let page =
                timeout_at(deadline, self.pages.recv()).await.map_err(|_| too_late(after))?;
            let (page, report) = page.ok_or_else(|| Error::Internal {
                reason: "a step of the pipeline was stopped".into(),
                outcome: Outcome::NotApplied,
            })?;
            (self.report, self.has_ended) = (report, matches!(page, Ok(None)));
            page
        })
    }

    fn report(&self) -> Report {
        self.report.clone()
    }
}

async fn send_all(
    mut input: Box<dyn Stage>,
    pages: mpsc::Sender<Page>,
    env: Env,
    timeout: Duration,
) {
    let mut small = Vec::new();
    loop {
        let mut next = input.next((env.instant() + timeout, timeout)).await;
        if let Ok(Some(page)) = &next
            && let rest = page.rest()
            && (rest.len() < SMALL_PAGE_BYTES || !small.is_empty())
        {
            small.extend_from_slice(&rest);
            if small.len() < SMALL_PAGE_BYTES {
                continue;
            }
            next = Ok(Some(Records::new(std::mem::take(&mut small))));
        }

        let is_last = !matches!(next, Ok(Some(_)));
        let before =
            (!small.is_empty()).then(|| Ok(Some(Records::new(std::mem::take(&mut small)))));
        for page in before.into_iter().chain([next]) {
            if pages.send((page, input.report())).await.is_err() {
                return;
            }
        }
        if is_last {
            return;
        }
    }
}
