//! Proves for every pair of operations under one idempotency key that the second is a retry, a new
//! write or refused, as `docs/errors.md` says, and that nothing else changes.

mod operations;

use psdb_core::client::NamedRequest;
use psdb_core::internal::protocol::{AccessChange, Hidden, Right};
use psdb_core::{Client, Cluster, Error, Result};

use operations::{Call, DOCUMENTS, LONG_CHANGES, REQUESTS, Scope, TRANSACTIONS, open, state};

/// The database of the first call.
const TARGET: &str = "one";

/// What happens between the two calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Between {
    Nothing,
    /// The database of the first call is deleted and created again.
    Recreation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// It succeeds and changes something.
    NewWrite,
    /// It has the first result and changes nothing.
    Retry,
    /// It fails with `INVALID_REQUEST` and changes nothing.
    Refused,
    /// It fails with `TRANSACTION_APPLIED` and changes nothing.
    Applied,
}

/// The rules of `docs/errors.md`.
fn expected(first: Call, between: Between, second: Call) -> Expected {
    let is_recreated = between == Between::Recreation;
    let is_other_database = is_recreated || first.target != second.target;
    if first.scope() != second.scope() || (first.scope() == Scope::Documents && is_other_database) {
        Expected::NewWrite
    } else if second.operation == "transaction" {
        Expected::Applied
    } else if first == second && (!is_recreated || first.operation == "delete_database") {
        Expected::Retry
    } else {
        Expected::Refused
    }
}

/// A cluster in which one call was made with the key.
struct Trial {
    cluster: Cluster,
    first: Call,
    prepared: u64,
    result: String,
    between: Between,
}

impl Trial {
    /// Makes the first call.
    async fn begin(first: Call, between: Between) -> Trial {
        let builder = Cluster::builder().masters(1).workers(1).replicas(1).shards(2).seed(51);
        let cluster = builder.start().await.expect("starts");
        let optional = AccessChange::Require(false);
        cluster.client().change_access(optional).await.expect("any user may be the first");
        let (password, rights) = (Hidden("hash".into()), [Right::parse("cluster").expect("one")]);
        let root =
            AccessChange::CreateUser { name: "root".into(), password, rights: rights.into() };
        cluster.client().change_access(root).await.expect("any other user may be deleted");
        let prepared = first.prepare(&cluster.client()).await;
        let result = first.run(&keyed(&cluster.client(), false), prepared).await;
        let result = result.unwrap_or_else(|error| panic!("{first:?}: {error}"));

        // Another client does this, so the first one still has the route to the old database.
        if let Some(name) = first.database().filter(|_| between == Between::Recreation) {
            let other = cluster.new_client();
            let _deleted_or_gone = other.delete_database(&name).await;
            open(&other, &name).await;
        }
        Trial { cluster, first, prepared, result, between }
    }

    /// Makes a second call. Returns its result, and whether it has changed anything.
    async fn call(&self, second: Call, client: &Client, is_marked: bool) -> (Result<String>, bool) {
        let observer = self.cluster.new_client();
        let is_repeated = second == self.first && self.between == Between::Nothing;
        let prepared = if is_repeated { self.prepared } else { second.prepare(&observer).await };
        // A time is an argument, so a copy gets the same one again.
        let is_same_copy = (second.operation, self.first.operation) == ("copy", "copy");
        let prepared = if is_same_copy { self.prepared } else { prepared };

        let before = state(&observer).await;
        let result = second.run(&keyed(client, is_marked), prepared).await;
        (result, state(&observer).await != before)
    }

    /// Makes a second call, and describes how it differs from what is expected.
    async fn check(&self, second: Call, is_marked: bool) -> Option<String> {
        let Trial { first, between, .. } = *self;
        let (result, has_changed) = self.call(second, &self.cluster.client(), is_marked).await;
        let expected = expected(first, between, second);
        let is_right = match (expected, &result) {
            (Expected::NewWrite, Ok(_))
            | (Expected::Refused, Err(Error::KeyReused | Error::InvalidRequest { .. }))
            | (Expected::Applied, Err(Error::TransactionApplied)) => true,
            (Expected::Retry, Ok(result)) => *result == self.result,
            // As a retry, it may have been applied to the database that was deleted.
            (Expected::Refused, Err(Error::Unsettled { cause })) => {
                first == second
                    && is_marked
                    && matches!(**cause, Error::KeyReused | Error::InvalidRequest { .. })
            }
            _ => false,
        };
        (!is_right || has_changed != (expected == Expected::NewWrite)).then(|| {
            format!(
                "{first:?}, {between:?}, {second:?}, marked: {is_marked}: expected {expected:?}, \
                 got {result:?}, changed: {has_changed}"
            )
        })
    }
}

fn keyed(client: &Client, is_marked: bool) -> Client {
    client.named(NamedRequest::new("the-key", is_marked).expect("a key"))
}

fn calls(operations: &[&'static str], target: &'static str) -> Vec<Call> {
    operations.iter().map(|operation| Call { operation, target, form: 0 }).collect()
}

fn all_calls(target: &'static str) -> Vec<Call> {
    calls(&[&DOCUMENTS[..], &TRANSACTIONS, &REQUESTS, &LONG_CHANGES].concat(), target)
}

/// Checks all second calls after each of these first ones.
async fn check_pairs(firsts: &[&'static str]) {
    let (mut wrong, mut count) = (Vec::new(), 0);
    for first in calls(firsts, TARGET) {
        let mut seconds = [all_calls(TARGET), all_calls("two")].concat();
        seconds.extend(first.has_arguments().then_some(Call { form: 1, ..first }));
        // The retry comes first, before others have prepared anything, and again after them.
        seconds.insert(0, first);

        for between in [Between::Nothing, Between::Recreation] {
            if between == Between::Recreation && first.database().is_none() {
                continue;
            }
            // Calls that change nothing share a cluster. A new write uses the key in its scope.
            let shared = Trial::begin(first, between).await;
            for second in seconds.iter().copied() {
                count += 1;
                if expected(first, between, second) != Expected::NewWrite {
                    wrong.extend(shared.check(second, count % 2 == 0).await);
                    if second.operation == first.operation {
                        wrong.extend(shared.check(second, count % 2 == 1).await);
                    }
                } else if second.target == TARGET || second.scope() == first.scope() {
                    let own = Trial::begin(first, between).await;
                    wrong.extend(own.check(second, count % 2 == 0).await);
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{} pairs are wrong:\n{}", wrong.len(), wrong.join("\n"));
}

#[tokio::test(start_paused = true)]
async fn after_a_write_of_documents() {
    check_pairs(&DOCUMENTS).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_transaction() {
    check_pairs(&TRANSACTIONS).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_request_to_the_masters() {
    check_pairs(&REQUESTS).await;
}

#[tokio::test(start_paused = true)]
async fn after_a_change_with_several_requests() {
    check_pairs(&LONG_CHANGES).await;
}
