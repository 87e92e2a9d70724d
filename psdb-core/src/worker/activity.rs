//! Counts the requests that a worker answers, by their kind and by how long they took.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::Core;
use crate::env::Instant;
use crate::protocol::{Operation, ShardRequest, TransactionRequest, WorkerActivity};

/// The requests since the start of a worker.
pub(super) struct Activity {
    since: Instant,
    pub(super) reads: Histogram,
    pub(super) writes: Histogram,
    queries: Histogram,
}

/// The number of requests in each bucket.
#[derive(Default)]
pub(super) struct Histogram([AtomicU64; WorkerActivity::BUCKET_MICROS.len() + 1]);

impl Activity {
    pub(super) fn new(since: Instant) -> Activity {
        let [reads, writes, queries] = Default::default();
        Activity { since, reads, writes, queries }
    }

    /// Where a request counts; `None` if it neither reads nor writes documents.
    pub(super) fn of(&self, request: &ShardRequest) -> Option<&Histogram> {
        use Operation::{Count, Get, Group, Pipeline, Query, Restore, Update};
        match request {
            ShardRequest::CloseCursor { .. } | ShardRequest::KeepCursor { .. } => None,
            ShardRequest::Lookups(_) => Some(&self.reads),
            ShardRequest::Transaction(step)
                if matches!(**step, TransactionRequest::Prepare { .. }) =>
            {
                Some(&self.writes)
            }
            _ => match request.operation()? {
                Get => Some(&self.reads),
                Update | Restore => Some(&self.writes),
                Query | Count | Group | Pipeline => Some(&self.queries),
                _ => None,
            },
        }
    }
}

impl Histogram {
    pub(super) fn count(&self, took: Duration) {
        let micros = took.as_micros() as u64;
        let bucket = WorkerActivity::BUCKET_MICROS.partition_point(|limit| *limit < micros);
        self.0[bucket].fetch_add(1, Ordering::Relaxed);
    }

    /// Counts a read in the caller's own thread, for which reading the clock would cost too much.
    pub(super) fn count_shortest(&self) {
        self.0[0].fetch_add(1, Ordering::Relaxed);
    }

    fn counts(&self) -> Vec<u64> {
        self.0.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }
}

impl Core {
    pub(super) fn report_activity(&self) -> WorkerActivity {
        WorkerActivity {
            name: self.options.name.clone(),
            uptime: self.env.instant().elapsed_since(self.activity.since),
            reads: self.activity.reads.counts(),
            writes: self.activity.writes.counts(),
            queries: self.activity.queries.counts(),
            slow_queries: self.slow_queries.latest(),
        }
    }
}
