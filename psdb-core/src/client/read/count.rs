//! Counts documents on all shards of a database at once.

use std::sync::Arc;
use std::time::Duration;

use super::scatter::ShardAnswer;
use super::stale::Stale;
use crate::client::database::Database;
use crate::client::route::query_handle::QueryHandle;
use crate::env::Env;
use crate::protocol::SkippedDocuments;
use crate::protocol::shard_calls::{self, ShardCall as _};
use crate::query::search::{ScoredWords, may_score};
use crate::query::{Arguments, Bindings, Brief, BriefAnswer, Lambda, Meter, Purpose, count_within};
use crate::transport::BoxFuture;
use crate::types::{Result, Value};

/// The answer to a count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Count {
    /// How many documents match.
    pub count: u64,
    /// The documents that [`Database::skip_errors`] has left out.
    pub skipped: SkippedDocuments,
}

impl Count {
    fn none() -> Count {
        Count { count: 0, skipped: SkippedDocuments::default() }
    }

    fn add(&mut self, count: u64, skipped: SkippedDocuments) {
        self.count += count;
        self.skipped.add(skipped);
    }
}

/// A count that has begun.
enum Started<'d> {
    /// An embedded database has answered at once.
    Answered(Count),
    /// The shards get messages.
    Asking(BoxFuture<'d, Result<Stale<Count>>>),
}

impl Database {
    /// Counts the documents that match, or all. The age is that of the oldest answer.
    pub(crate) async fn count_matching(
        &self,
        filter: Option<Lambda>,
        max_age: Option<Duration>,
    ) -> Result<Stale<Count>> {
        Env::cooperate().await;
        let mut arguments = Arguments::default();
        let filter = filter.map(|filter| arguments.take(Purpose::Filter, filter));
        if let Some(filter) = filter.as_deref().filter(|filter| may_score(filter)) {
            self.fetch_statistics(filter, &mut arguments, max_age).await?;
        }
        match self.start_count((filter, &arguments), max_age)? {
            Started::Answered(value) => Ok(Stale { value, age: Duration::ZERO }),
            Started::Asking(asking) => asking.await,
        }
    }

    /// Adds the statistics for the text scores of a filter to its arguments.
    #[inline(never)]
    fn fetch_statistics<'a>(
        &'a self,
        filter: &'a str,
        arguments: &'a mut Arguments,
        max_age: Option<Duration>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            arguments.shared.set_statistics(Value::Null);
            let (router, texts) = (self.router(), [Some(&mut filter.to_owned()), None, None]);
            let programs = arguments.compile(router.programs(), texts, router.env().now())?;
            let scored = ScoredWords::of(programs.iter().flatten())?;
            arguments.shared.set_statistics(self.text_statistics(&scored, max_age).await?);
            Ok(())
        })
    }

    #[inline(never)]
    fn start_count(
        &self,
        (mut filter, arguments): (Option<String>, &Arguments),
        max_age: Option<Duration>,
    ) -> Result<Started<'_>> {
        let texts = [filter.as_mut(), None, None];
        let lambdas =
            arguments.compile(self.router().programs(), texts, self.router().env().now())?;

        if Brief::allows([filter.as_deref(), None, None], arguments.size_bytes()) {
            let mut sum = Count::none();
            let take =
                &mut |_, part: BriefAnswer| sum.add(part.count, SkippedDocuments::of(part.skipped));
            if self.query_at_once(Brief::count(lambdas[0].as_ref(), false), take).is_some() {
                return Ok(Started::Answered(sum));
            }
        }

        let bindings = Bindings::of(&lambdas);
        Ok(Started::Asking(Box::pin(async move {
            let own = self.own_writes().await?;
            let handle = QueryHandle::new(self.router().clone(), self.timeout());
            let asked = self.ask_all(max_age, Some(&handle), |info| {
                let (database, deny_full_scan) = (info.id, info.deny_full_scan);
                let (handle, filter) = (handle.number(), filter.clone());
                shard_calls::Count { database, handle, filter, deny_full_scan }.bound(&bindings)
            });

            let mut sum = Stale { value: Count::none(), age: Duration::ZERO };
            for ShardAnswer { shard, response: (count, skipped), age, .. } in asked.await? {
                handle.ended(shard);
                sum.value.add(count, skipped);
                sum.age = sum.age.max(age);
            }

            if let Some(own) = own {
                let [filter, ..] = lambdas;
                let (skips_errors, lengths) = (self.skips_errors(), self.vector_lengths().await?);
                let count = move |meter: Meter| {
                    let meter = meter.skipping_errors(true).with_vector_lengths(lengths.clone());
                    let before = count_within(&own.before, filter.as_ref(), &meter)?;
                    let meter = meter.skipping_errors(skips_errors);
                    Ok((before, count_within(&own.after, filter.as_ref(), &meter)?))
                };
                let (before, after) = self.router().compute(Arc::new(count)).await?;
                sum.value.count = sum.value.count.saturating_sub(before.count);
                sum.value.add(after.count, SkippedDocuments::of(after.skipped));
            }
            Ok(sum)
        })))
    }
}
