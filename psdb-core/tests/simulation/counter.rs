//! An application counts up one document with a lambda, and may crash at any moment.
//!
//! With some seeds the document is at times so large that the leader asks for room first.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use psdb_core::env::Task;
use psdb_core::{Outcome, Value};

use crate::{Setting, assert_no_mistake};

const NAME: &str = "counter";

/// The least and the most counts that may have been applied.
#[derive(Default)]
struct Counts {
    least: AtomicU64,
    most: AtomicU64,
}

pub(crate) struct Counter {
    counts: Arc<Counts>,
    application: Task<()>,
}

impl Counter {
    pub(crate) async fn start(setting: &Setting) -> Counter {
        let database = setting.cluster.client().create_database(NAME).await.expect("creates");
        database.insert_one(&serde_json::json!({"_id": NAME, "n": 0})).await.expect("inserts");

        let counts = Arc::new(Counts::default());
        let shared = (setting.clone(), counts.clone());
        let application = setting.world.application(move |_| count(shared.clone()));
        Counter { counts, application }
    }

    pub(crate) async fn judge(self, setting: &Setting) {
        self.application.await.expect("it does not panic");
        let found = setting.cluster.client().database(NAME).get(&NAME.into()).await.expect("reads");
        let Some(Value::Int(n)) = found.and_then(|found| found.get("n")) else { panic!("lost") };

        let Counts { least, most } = &*self.counts;
        let possible = least.load(Ordering::Relaxed)..=most.load(Ordering::Relaxed);
        assert!(possible.contains(&(n as u64)), "{n} is not within {possible:?}");
    }
}

async fn count((setting, counts): (Setting, Arc<Counts>)) {
    let database = setting.new_client().database(NAME);
    let grows = setting.world.seed().is_some_and(|seed| seed.is_multiple_of(16));
    while !setting.is_over() {
        counts.most.fetch_add(1, Ordering::Relaxed);
        let is_large = grows && setting.world.random_below(8) == 0;
        let count = if is_large {
            "lambda d: {'n': d['n'] + 1, 'text': 'x' * 2_200_000}"
        } else {
            "lambda d: {'n': d['n'] + 1, 'text': ''}"
        };
        let counted = database.update_one(&NAME.into(), count).await;
        let counted = counted.inspect_err(assert_no_mistake);
        if counted.is_ok() {
            counts.least.fetch_add(1, Ordering::Relaxed);
        } else if counted.is_err_and(|error| error.outcome() == Outcome::NotApplied) {
            counts.most.fetch_sub(1, Ordering::Relaxed);
        }
        setting.pause(600).await;
    }
}
