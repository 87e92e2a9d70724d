//! Sends one named request several times through different clients: twice at almost the same
//! moment, and then again until its outcome is known. All answers must be equal.

use std::fmt::Debug;
use std::time::Duration;

use futures_util::future::join;
use psdb_core::client::NamedRequest;
use psdb_core::{Client, Database, Outcome, Result};

use crate::random_documents::Draw;
use crate::{RECOVERY, Setting, assert_no_mistake};

/// The time limits of attempts. The shortest stops an attempt halfway, also without a fault.
const TIMEOUTS_MILLIS: [u64; 4] = [10, 150, 1_000, 1_000];

/// The clients that send the attempts to one database.
pub(crate) struct Repeater {
    setting: Setting,
    clients: [Client; 3],
    database: String,
}

impl Repeater {
    pub(crate) fn new(setting: &Setting, database: &str) -> Repeater {
        let clients = [(); 3].map(|()| setting.new_client());
        Repeater { setting: setting.clone(), clients, database: database.into() }
    }

    /// Returns the answer to `request`, or `None` if every attempt was reported as not applied.
    pub(crate) async fn send<T, F>(&self, name: &str, request: impl Fn(Database) -> F) -> Option<T>
    where
        T: PartialEq + Debug,
        F: Future<Output = Result<T>>,
    {
        let Setting { world, .. } = &self.setting;
        let deadline = world.env().instant() + RECOVERY;

        let first = request(self.database(0, name, false));
        let second = request(self.database(1, name, world.random_below(2) == 0));
        let overlapping = async {
            self.setting.pause(12).await;
            second.await
        };
        let (first, second) = join(first, overlapping).await;
        let mut results = vec![first, second];
        if results.iter().all(is_not_applied) {
            return None;
        }

        // At least one attempt follows an answer, when the data is no longer what the first saw.
        loop {
            let was_answered = results.iter().any(Result::is_ok);
            let is_retry = world.random_below(2) == 0;
            let result = request(self.database(results.len(), name, is_retry)).await;

            // Only a retry speaks for the attempts before it.
            let is_denied = was_answered && is_retry && is_not_applied(&result);
            assert!(!is_denied, "{name} is reported as not applied: {result:?} after {results:?}");
            results.push(result);
            if was_answered {
                break;
            }
            assert!(world.env().instant() < deadline, "{name} has no answer: {:?}", results.last());
            self.setting.pause(300).await;
        }

        let mut answers =
            results.into_iter().filter_map(|result| result.inspect_err(assert_no_mistake).ok());
        let answer = answers.next().expect("an attempt was answered");
        for other in answers {
            assert_eq!(answer, other, "the attempts of {name} have different answers");
        }
        Some(answer)
    }

    /// The database for the attempt with this number.
    fn database(&self, attempt: usize, name: &str, is_retry: bool) -> Database {
        let timeout = Draw(self.setting.world.clone()).one_of(&TIMEOUTS_MILLIS);
        let client = &self.clients[attempt % self.clients.len()];
        let name = NamedRequest::new(name, is_retry).expect("it is a valid name");
        client.with_timeout(Duration::from_millis(timeout)).named(name).database(&self.database)
    }
}

fn is_not_applied<T>(result: &Result<T>) -> bool {
    let error = result.as_ref().inspect_err(|error| assert_no_mistake(error)).err();
    error.is_some_and(|error| error.outcome() == Outcome::NotApplied)
}
