//! Runs the first stage of a pipeline again when a replica meets a damaged page.
//!
//! **See also:** `read::returned`, which decides whether the new run can continue the old one.

use std::time::Duration;

use super::reader::Reader;
use super::shards::Shards;
use super::stages::{Deadline, Stage};
use crate::client::read::returned::Returned;
use crate::query::pipeline::{Report, Segment};
use crate::query::spill::Records;
use crate::transport::BoxFuture;
use crate::types::{Error, Result};

/// The records of all shards, from healthy replicas.
pub(super) struct Rerunning {
    source: Reader,
    segment: Segment,
    shards: Shards,
    returned: Returned,
}

impl Rerunning {
    /// As [`Shards::ask`].
    pub(super) async fn ask(source: &Reader, segment: Segment) -> Result<(Rerunning, Duration)> {
        let (shards, age) = Shards::ask(source, &segment).await?;
        let (source, returned) = (source.clone(), Returned::default());
        Ok((Rerunning { source, segment, shards, returned }, age))
    }

    /// Starts a new run, and returns its first records behind those that were returned.
    async fn catch_up(&mut self, damage: &Error, deadline: Deadline) -> Result<Option<Records>> {
        (self.shards, _) = Shards::ask(&self.source, &self.segment).await?;
        let (mut again, mut page) = (Returned::default(), Records::default());
        while again.is_behind(&self.returned) {
            if let Some(record) = page.take() {
                again.add(record.bytes);
                continue;
            }
            let Some(next) = self.shards.next(deadline).await? else { break };
            page = next;
        }
        self.returned.check_rerun(&again, damage)?;
        Ok(Some(page))
    }
}

impl Stage for Rerunning {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            let mut page = self.shards.next(deadline).await;
            while let Err(damage @ Error::Corrupt { .. }) = &page
                && self.returned.begin_rerun()
            {
                page = self.catch_up(damage, deadline).await;
            }

            let page = page?;
            let (records, count) = page.clone().unwrap_or_default().take_first(u64::MAX);
            self.returned.add_all(&records.rest(), count);
            Ok(page)
        })
    }

    fn report(&self) -> Report {
        self.shards.report()
    }
}
