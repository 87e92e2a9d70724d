//! Fetches the statistics that text scores need, from all shards of a database.
//!
//! **See also:** `query::search::bm25` for what they are.

use std::time::Duration;

use super::scatter::ShardAnswer;
use crate::client::database::Database;
use crate::client::route::query_handle::QueryHandle;
use crate::protocol::shard_calls;
use crate::query::search::{ScoredWords, TextCounts};
use crate::transport::BoxFuture;
use crate::types::{PlantedBug, Result, Value, is_planted};

impl Database {
    /// The weights of these scores, for [`crate::query::Parameters::set_statistics`].
    #[inline(never)]
    pub(in crate::client) fn text_statistics<'a>(
        &'a self,
        scored: &'a [ScoredWords],
        max_age: Option<Duration>,
    ) -> BoxFuture<'a, Result<Value>> {
        Box::pin(async move {
            if scored.is_empty() {
                return Ok(Value::Null);
            }
            let router = self.router();
            let handle = QueryHandle::new(router.clone(), self.timeout());
            let asked = self.ask_all(max_age, Some(&handle), |info| shard_calls::CountWords {
                database: info.id,
                handle: handle.number(),
                scored: scored.to_vec(),
                deny_full_scan: info.deny_full_scan,
            });
            let mut sums = vec![TextCounts::default(); scored.len()];
            for ShardAnswer { shard, response, .. } in asked.await? {
                handle.ended(shard);
                if is_planted(PlantedBug::StatisticsOfOneShard) {
                    sums.fill(TextCounts::default());
                }
                sums.iter_mut().zip(&response).for_each(|(sum, counts)| sum.add(counts));
            }
            Ok(Value::Array(scored.iter().zip(&sums).map(|(it, sum)| it.weights(sum)).collect()))
        })
    }
}
