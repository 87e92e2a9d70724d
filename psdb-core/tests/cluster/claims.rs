//! Proves that one idempotency key takes one job, however its attempts are repeated or overlap, and
//! that every attempt returns the document that the first one has returned.

use std::collections::BTreeSet;

use futures_util::future::{join, join_all};
use psdb_core::client::NamedRequest;
use psdb_core::{Client, Cluster, Database, Document, Error, Result};
use serde_json::json;

use crate::outcomes::one_and_one;
use crate::support::lost_replies::lossy_client;
use crate::support::writers::DELAY;
use crate::{TIMEOUT, restart_everything, three_and_three};

const NEW: &str = "lambda d: d['state'] == 'new'";
const CLAIMS: [Claim; 3] = [Claim::Update, Claim::UpdateReturningOld, Claim::Delete];

/// The calls that take a job.
#[derive(Clone, Copy, Debug)]
enum Claim {
    Update,
    UpdateReturningOld,
    Delete,
}

impl Claim {
    /// Takes the new job with the lowest `at`, under the key `name`.
    async fn send(self, client: Client, name: &str, retry: bool) -> Result<Option<Document>> {
        let jobs = named(&client, name, retry).database("jobs");
        let taken = json!({"state": "taken"});
        let claim = match self {
            Claim::Update => jobs.find_one_and_update(NEW, &taken),
            Claim::UpdateReturningOld => jobs.find_one_and_update(NEW, &taken).returning_old(),
            Claim::Delete => jobs.find_one_and_delete(NEW),
        };
        claim.sort("lambda d: d['at']").await
    }
}

fn named(client: &Client, name: &str, retry: bool) -> Client {
    client.named(NamedRequest::new(name, retry).expect("a name"))
}

async fn queue(seed: u64, shards: u32) -> (Cluster, Database) {
    let cluster = three_and_three(seed).start().await.expect("starts");
    let jobs = cluster.client().create_database("jobs").shards(shards).await.expect("creates");
    (cluster, jobs)
}

/// Adds a job that is more urgent than all with a lower `number`.
async fn add(jobs: &Database, number: i64) {
    let job = json!({"_id": format!("job-{number}"), "at": -number, "state": "new"});
    jobs.insert_one(&job).await.expect("inserts");
}

async fn waiting(jobs: &Database) -> u64 {
    jobs.count(NEW).await.expect("counts").count
}

/// Between the attempts more urgent jobs arrive, the job is changed, and all nodes crash.
#[tokio::test(start_paused = true)]
async fn a_repeated_claim_returns_its_job_as_it_was() {
    for shards in [1, 4] {
        let (cluster, jobs) = queue(3_011, shards).await;
        let mut added = 0;
        let mut firsts = Vec::new();
        for claim in CLAIMS {
            let name = format!("{claim:?}");
            added += 1;
            add(&jobs, added).await;
            let first = claim.send(cluster.new_client(), &name, false).await;
            let first = first.expect("answers").expect("a job");
            assert_eq!(first.id().as_str(), format!("job-{added}"));

            let done = jobs.update_one(first.id(), &json!({"state": "done"})).upsert();
            done.await.expect("updates");
            for retry in [false, true, false] {
                added += 1;
                add(&jobs, added).await;
                let again = claim.send(cluster.new_client(), &name, retry).await;
                assert_eq!(again, Ok(Some(first.clone())), "{claim:?}, retry: {retry}");
            }
            firsts.push((claim, name, first));
        }

        restart_everything(&cluster).await;
        cluster.settle(TIMEOUT).await.expect("settles");
        for (claim, name, first) in firsts {
            assert_eq!(claim.send(cluster.new_client(), &name, true).await, Ok(Some(first)));
        }
        assert_eq!(waiting(&jobs).await, 9);
    }
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_found_nothing_finds_nothing_again() {
    for shards in [1, 4] {
        let (cluster, jobs) = queue(3_012, shards).await;
        for (number, retry) in [(0, false), (1, false), (2, true)] {
            for claim in CLAIMS {
                let found = claim.send(cluster.new_client(), &format!("{claim:?}"), retry).await;
                assert_eq!(found, Ok(None), "{claim:?}, retry: {retry}");
            }
            add(&jobs, number).await;
        }
        assert_eq!(waiting(&jobs).await, 3);
    }
}

/// The first attempt has found its job, but its write is late or its answer is lost. The second
/// attempt finds a more urgent job, which in most rounds is on another shard.
#[tokio::test(start_paused = true)]
async fn an_attempt_that_overtakes_the_first_takes_no_second_job() {
    let (cluster, jobs) = queue(3_013, 4).await;
    for round in 0..12 {
        let (claim, retry, is_late) = (CLAIMS[round % 3], round % 2 == 0, round < 6);
        let name = format!("claim-{round}");
        add(&jobs, 2 * round as i64).await;

        let (client, replies) = lossy_client(&cluster, 3);
        if is_late {
            replies.delay_next();
        } else {
            replies.lose_next();
        }
        let overtaking = async {
            replies.wait_until_lost(&cluster).await;
            add(&jobs, 2 * round as i64 + 1).await;
            let second = claim.send(cluster.new_client(), &name, retry).await;
            if is_late {
                replies.deliver(&cluster).await;
            }
            replies.report_loss();
            second
        };
        let (first, second) = join(claim.send(client, &name, false), overtaking).await;

        assert!(matches!(first, Ok(Some(_))), "round {round}: {first:?}");
        assert_eq!(first, second, "round {round}");
        assert_eq!(waiting(&jobs).await, round as u64 + 1, "round {round}");
    }
}

/// Many keys compete for the same jobs, each with three attempts at the same time, while the
/// network repeats messages.
#[tokio::test(start_paused = true)]
async fn concurrent_attempts_of_many_keys_take_one_job_for_each_key() {
    const KEYS: usize = 12;
    let (cluster, jobs) = queue(3_014, 4).await;
    for number in 0..40 {
        add(&jobs, number).await;
    }
    cluster.delay(DELAY);
    cluster.duplicate_percent(20);

    let keys = (0..KEYS).map(async |key| {
        let name = format!("claim-{key}");
        let send = |retry| CLAIMS[key % 3].send(cluster.new_client(), &name, retry);
        let answers = join_all([false, false, true].map(send)).await;
        assert!(answers.iter().all(|answer| *answer == answers[0]), "{name}: {answers:?}");
        answers[0].clone().expect("answers").expect("a job").id().clone()
    });
    let taken: BTreeSet<_> = join_all(keys).await.into_iter().collect();

    cluster.heal();
    cluster.settle(TIMEOUT).await.expect("settles");
    assert_eq!((taken.len(), waiting(&jobs).await), (KEYS, 40 - KEYS as u64));
}

/// A returned document is kept up to 256 KiB. A larger one is returned again only while it is
/// stored. No change is applied again.
#[tokio::test(start_paused = true)]
async fn returned_documents_are_kept_up_to_a_size() {
    const COUNT: &str = "lambda d: {'n': d['n'] + 1}";
    let cluster = one_and_one(3_015).await;
    let notes = cluster.client().database("notes");

    for (bytes, is_kept) in [(250 << 10, true), (260 << 10, false)] {
        for call in ["new", "old", "deleted", "claimed", "taken_out"] {
            let name = format!("{call}-{bytes}");
            let note = json!({"_id": name, "n": 0, "text": "x".repeat(bytes)});
            let id = notes.insert_one(&note).await.expect("inserts").id;
            let only = format!("lambda d: d['_id'] == '{name}'");
            let send = async |retry| {
                let notes = named(&cluster.new_client(), &name, retry).database("notes");
                match call {
                    "new" => notes.update_one(&id, COUNT).returning_new().await.map(Some),
                    "old" => notes.update_one(&id, COUNT).returning_old().await,
                    "deleted" => notes.delete_one(&id).returning_old().await,
                    "claimed" => notes.find_one_and_update(only.as_str(), COUNT).await,
                    _ => notes.find_one_and_delete(only.as_str()).await,
                }
            };
            let first = send(false).await.expect("changes").expect("a document");
            let check = |again: Result<Option<Document>>, is_known: bool| match again {
                Ok(Some(again)) if is_known => assert!(again == first, "{name}: another document"),
                Err(Error::ContentLost { id: lost, .. }) if !is_known => assert_eq!(lost, id),
                other => panic!("{name}: {:?}", other.map(|found| found.is_some())),
            };

            check(send(true).await, is_kept || matches!(call, "new" | "claimed"));
            let later = notes.update_one(&id, &json!({"n": 7})).upsert().returning_new().await;
            check(send(true).await, is_kept);
            assert!(notes.get(&id).await == later.map(Some), "{name} was applied again");
        }
    }
}

/// The first write of each key is on one shard. The refused call would write to the others.
#[tokio::test(start_paused = true)]
async fn a_used_key_refuses_a_call_on_all_shards_and_keeps_its_answer() {
    let (cluster, jobs) = queue(3_019, 4).await;
    let client = cluster.client();
    for number in 1..=40 {
        add(&jobs, number).await;
    }

    for round in 1..=8 {
        let (updated, claimed) = (format!("update-{round}"), format!("claim-{round}"));
        let id = format!("job-{round}").into();
        let keyed = |name: &str| named(&client, name, false).database("jobs");
        keyed(&updated).update_one(&id, &json!({"seen": true})).await.expect("updates");
        let job = Claim::Update.send(client.clone(), &claimed, false).await.expect("answers");

        let mut refusals = vec![Claim::Delete.send(client.clone(), &updated, false).await.err()];
        for name in [&updated, &claimed] {
            refusals.push(keyed(name).delete_many(NEW).await.err());
        }
        for refusal in refusals {
            assert!(matches!(refusal, Some(Error::KeyReused)), "{refusal:?}");
        }
        assert_eq!(waiting(&jobs).await, 40 - round);

        // Shards that do not know the key accept these.
        for number in 1..=8 {
            let id = format!("job-{number}").into();
            let _refused_or_new = keyed(&claimed).update_one(&id, &json!({"seen": true})).await;
        }
        assert_eq!(Claim::Update.send(client.clone(), &claimed, true).await, Ok(job));
    }
}
