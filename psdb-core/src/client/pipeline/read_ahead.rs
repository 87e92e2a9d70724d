//! Runs a stage in a task of its own, so that it makes pages while the next stage works on one.
//!
//! It also joins small pages, since each costs the next stage a change of threads.
//!
//! Invariant: the task is at most [`PAGES_AHEAD`] pages ahead, and ends when its stage is dropped.
//! A page with large records counts as several.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::reader::Reader;
use super::stages::{Deadline, Stage, too_late};
use crate::env::{Env, Task, timeout_at};
use crate::query::pipeline::Report;
use crate::query::spill::{PAGE_BYTES, Records, append_bytes};
use crate::transport::BoxFuture;
use crate::types::{Error, Outcome, Result};

const PAGES_AHEAD: usize = 4;
/// A page with fewer bytes waits for the next.
const SMALL_PAGE_BYTES: usize = 192 << 10;

/// What [`Stage::next`] has returned, the report after it, and the room that it takes.
type Page = (Result<Option<Records>>, Report, OwnedSemaphorePermit);

struct ReadAhead {
    pages: mpsc::UnboundedReceiver<Page>,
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
    let (report, (sender, pages)) = (input.report(), mpsc::unbounded_channel());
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
            let (page, report, _room) = page.ok_or_else(|| Error::Internal {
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
    pages: mpsc::UnboundedSender<Page>,
    env: Env,
    timeout: Duration,
) {
    let (mut small, room) = (Vec::new(), Arc::new(Semaphore::new(PAGES_AHEAD)));
    loop {
        let mut next = input.next((env.instant() + timeout, timeout)).await;
        if let Ok(Some(page)) = &next
            && let rest = page.rest()
            && (rest.len() < SMALL_PAGE_BYTES || !small.is_empty())
        {
            append_bytes(&mut small, &rest);
            if small.len() < SMALL_PAGE_BYTES {
                continue;
            }
            next = Ok(Some(Records::new(std::mem::take(&mut small))));
        }

        let is_last = !matches!(next, Ok(Some(_)));
        let before =
            (!small.is_empty()).then(|| Ok(Some(Records::new(std::mem::take(&mut small)))));
        for page in before.into_iter().chain([next]) {
            let taken = room.clone().acquire_many_owned(counts_as(&page)).await;
            if pages.send((page, input.report(), taken.expect("it is never closed"))).is_err() {
                return;
            }
        }
        if is_last {
            return;
        }
    }
}

/// How many of the [`PAGES_AHEAD`] a page takes.
fn counts_as(page: &Result<Option<Records>>) -> u32 {
    let bytes = if let Ok(Some(page)) = page { page.rest().len() } else { 0 };
    (bytes / PAGE_BYTES).clamp(1, PAGES_AHEAD) as u32
}
