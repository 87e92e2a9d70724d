//! Proves what reads promise. A read from any replica returns its greatest possible age, and is not
//! older. The first read after a restart shows every write that was acknowledged before it. A query
//! that one shard does not answer fails and names that shard.

use std::time::Duration;

use psdb_core::client::{Group, StaleReads};
use psdb_core::cluster::invariants::Invariants;
use psdb_core::internal::protocol::{Framed, Reply, ShardRequest};
use psdb_core::internal::raft::Role;
use psdb_core::internal::transport::{Message, Service};
use psdb_core::internal::types::GroupId;
use psdb_core::query::Aggregate;
use psdb_core::{Address, Cluster, Database, Document, DocumentId, Error, ShardId, Value};
use serde_json::json;

use crate::support::writers::DELAY;
use crate::{TIMEOUT, eventually, heal_and_check, restart_everything, three_and_three};

/// Reads a number repeatedly while it grows. `read` returns the number and its greatest age.
async fn reads_are_no_older_than_they_say(
    seed: u64,
    read: impl AsyncFn(StaleReads<Document>, &DocumentId) -> (Value, Duration),
) {
    let cluster = three_and_three(seed).start().await.expect("starts");
    cluster.delay(DELAY);
    let env = cluster.env().clone();
    let notes = cluster.client().create_database("notes").await.expect("creates");
    let id = notes.insert_one(&json!({"n": 0})).await.expect("inserts").id;
    cluster.settle(TIMEOUT).await.expect("settles");

    // When each write was acknowledged, and the number that it wrote, in order.
    let mut history = vec![(env.instant(), 0)];
    let mut ages = Vec::new();

    for n in 1..=60_i128 {
        notes.update_one(&id, &json!({"n": n as i64})).await.expect("updates");
        history.push((env.instant(), n));
        for max_age in [Duration::ZERO, Duration::from_millis(40), Duration::from_secs(5)] {
            let asked = env.instant();
            let (Value::Int(seen), age) = read(notes.stale_ok(max_age), &id).await else {
                panic!("n is a number")
            };
            // The read has to show all writes that are older than its age.
            let floor = history.iter().rev().find(|(at, _)| asked.elapsed_since(*at) > age);
            assert!(floor.is_none_or(|(_, n)| seen >= *n), "{seen} at age {age:?}");
            ages.push(age);
        }
    }

    assert!(ages.iter().any(|age| *age > Duration::from_millis(20)), "no read was ever old");
    heal_and_check(&cluster, &mut Invariants::default()).await;
}

/// A document that any replica may return is not older than the age that comes with it.
#[tokio::test(start_paused = true)]
async fn a_stale_read_is_no_older_than_it_says() {
    reads_are_no_older_than_they_say(51, async |notes, id| {
        let read = notes.get(id).await.expect("reads");
        (read.value.expect("is there").get("n").expect("it has an n"), read.age)
    })
    .await;
}

/// A query that any replica may answer returns nothing older than the age that comes with it.
#[tokio::test(start_paused = true)]
async fn a_stale_query_is_no_older_than_it_says() {
    reads_are_no_older_than_they_say(55, async |notes, _| {
        let mut found = notes.find_all().select("lambda d: d['n']").await.expect("finds");
        let age = found.age();
        (found.next().await.expect("one is there").expect("reads"), age)
    })
    .await;
}

/// When two of three replicas are lost, the last one still answers reads that may be old enough. It
/// does not answer reads that must be newer.
#[tokio::test(start_paused = true)]
async fn a_stale_read_survives_its_leader_for_as_long_as_it_may_be_old() {
    let cluster = three_and_three(52).start().await.expect("starts");
    cluster.delay(DELAY);
    let client = cluster.client().with_timeout(Duration::from_secs(2));
    let notes = client.create_database("notes").shards(1).await.expect("creates");
    let id = notes.insert_one(&json!({"n": 7})).await.expect("inserts").id;
    cluster.settle(TIMEOUT).await.expect("settles");

    let patient = notes.stale_ok(Duration::from_secs(30));
    // Ask often enough that each replica is asked once and knows its age.
    for _ in 0..20 {
        patient.get(&id).await.expect("reads");
    }

    cluster.crash("worker-1").await.expect("crashes");
    cluster.crash("worker-2").await.expect("crashes");

    let read = patient.get(&id).await.expect("the last replica answers");
    assert_eq!(read.value.expect("is there").get("n"), Some(Value::Int(7)));
    assert_eq!(patient.count(None).await.expect("counts").value.count, 1);

    let strict = notes.stale_ok(Duration::from_millis(1)).get(&id).await;
    assert!(strict.expect_err("no leader confirms its age").is_unavailable());
    let linearizable = notes.get(&id).await.expect_err("there is no quorum");
    assert!(linearizable.is_unavailable(), "{linearizable}");
    heal_and_check(&cluster, &mut Invariants::default()).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_followers_says_so_in_plain_words() {
    let cluster = three_and_three(58).shards(1).start().await.expect("starts");
    cluster.client().create_database("notes").await.expect("creates");
    let database = cluster.client().get_database("notes").await.expect("exists").id;
    cluster.settle(TIMEOUT).await.expect("settles");
    let mut leader = None;
    for (worker, status) in cluster.shard_status(ShardId(0)).await {
        match status.role {
            Role::Leader => leader = Some(Address::from(&*worker)),
            _ => cluster.crash(&worker).await.expect("crashes"),
        }
    }

    // A client also asks the followers, and may report their failure instead.
    let body = ShardRequest::Get { database, ids: Vec::new(), may_end_early: false }.to_frame();
    let group = GroupId::of_shard(ShardId(0));
    let message = Message { service: Service::Shard, group, timeout: TIMEOUT, body };
    let reply = cluster.transport("client").call(&leader.expect("one leads"), message).await;
    let reply: Reply<()> = Framed::from_frame(&reply.expect("answers")).expect("decodes");
    let Reply::Failed(error) = reply else { panic!("{reply:?}") };
    assert_eq!(error.to_string(), "shard 0 is unavailable: its leader cannot reach most replicas");
}

/// Enough documents that every shard needs several pages.
const DOCUMENTS: usize = 5_000;

async fn fill(notes: &Database) {
    let documents = (0..DOCUMENTS).map(|n| json!({"_id": format!("n{n:05}"), "n": n, "k": n % 7}));
    notes.insert_many(documents.collect::<Vec<_>>()).await.expect("inserted");
}

/// Queries that any replica may answer return complete results over several pages, in order. A
/// cursor that is dropped early leaves nothing on the workers.
#[tokio::test(start_paused = true)]
async fn stale_queries_return_the_same_as_leaders_over_several_pages() {
    let cluster = three_and_three(54).start().await.expect("starts");
    let notes = cluster.client().create_database("notes").shards(2).await.expect("creates");
    fill(&notes).await;

    let max_age = Duration::from_secs(5);
    let stale = notes.stale_ok(max_age);

    // Repeat the queries so that followers answer some of them.
    for _ in 0..6 {
        let found = stale.find("lambda d: d['k'] != 3").sort("lambda d: -d['n']").limit(4_000);
        let found = found.await.expect("finds");
        assert!(found.age() <= max_age, "{:?}", found.age());
        let found: Vec<Document> = found.try_collect().await.expect("reads");

        let numbers: Vec<_> = found.iter().map(|document| document.get("n")).collect();
        let expected: Vec<_> = (0..DOCUMENTS).rev().filter(|n| n % 7 != 3).take(4_000).collect();
        let expected: Vec<_> = expected.iter().map(|n| Some(Value::Int(*n as i128))).collect();
        assert_eq!(numbers, expected);

        let groups = stale.group("lambda d: d['n']", Aggregate::Count).await.expect("groups");
        assert!(groups.age() <= max_age, "{:?}", groups.age());
        let groups: Vec<Group> = groups.try_collect().await.expect("reads");
        assert_eq!(groups.len(), DOCUMENTS);

        let kinds: Vec<Group> = stale
            .distinct("lambda d: d['k']")
            .await
            .expect("groups")
            .try_collect()
            .await
            .expect("reads");
        assert_eq!(kinds.len(), 7);
    }

    assert_eq!(
        stale.find_all().await.expect("finds").try_collect::<Vec<_>>().await.map(|d| d.len()),
        Ok(DOCUMENTS)
    );

    // A cursor that is dropped half-read leaves nothing on any worker.
    let mut half = stale.find_all().await.expect("finds");
    half.next().await.expect("there are some").expect("reads");
    drop(half);
    eventually(&cluster, "the end of all cursors", || async {
        for worker in ["worker-1", "worker-2", "worker-3"] {
            if cluster.queries(worker).await.expect("exists") != (0, 0) {
                return false;
            }
        }
        true
    })
    .await;
    heal_and_check(&cluster, &mut Invariants::default()).await;
}

/// When two of three replicas are lost, the last one still answers queries whose results may be old
/// enough. It does not answer queries that need newer results.
#[tokio::test(start_paused = true)]
async fn a_stale_query_survives_its_leader_for_as_long_as_it_may_be_old() {
    let cluster = three_and_three(56).start().await.expect("starts");
    let client = cluster.client().with_timeout(Duration::from_secs(2));
    let notes = client.create_database("notes").shards(1).await.expect("creates");
    fill(&notes).await;
    cluster.settle(TIMEOUT).await.expect("settles");

    let patient = notes.stale_ok(Duration::from_secs(30));
    let id = DocumentId::from("n00000");
    for _ in 0..20 {
        patient.get(&id).await.expect("reads");
    }

    cluster.env().sleep(Duration::from_secs(1)).await;
    cluster.crash("worker-1").await.expect("crashes");
    cluster.crash("worker-2").await.expect("crashes");

    let found = patient.find_all().await.expect("the last replica answers");
    assert!(found.age() > Duration::ZERO);
    assert_eq!(found.try_collect::<Vec<Document>>().await.expect("reads").len(), DOCUMENTS);

    let kinds = patient.distinct("lambda d: d['k']").await.expect("it groups, too");
    assert_eq!(kinds.try_collect::<Vec<Group>>().await.expect("reads").len(), 7);

    let strict = notes.stale_ok(Duration::from_millis(1)).find_all().await.map(drop);
    assert!(strict.expect_err("no leader confirms its age").is_unavailable());
    let linearizable = notes.find_all().await.map(drop).expect_err("there is no quorum");
    assert!(linearizable.is_unavailable(), "{linearizable}");
    heal_and_check(&cluster, &mut Invariants::default()).await;
}

/// A query on four shards fails if one of them does not answer, and the error names the shard.
#[tokio::test(start_paused = true)]
async fn a_query_fails_and_names_the_shard_that_does_not_answer() {
    let cluster = three_and_three(53).replicas(1).start().await.expect("starts");
    let client = cluster.client().with_timeout(Duration::from_secs(3));
    let notes = client.create_database("notes").shards(4).await.expect("creates");
    for n in 0..40 {
        notes.insert_one(&json!({"n": n})).await.expect("inserts");
    }

    let shards = client.shards().await.expect("answers");
    cluster.crash("worker-2").await.expect("crashes");
    let lost: Vec<_> = shards
        .iter()
        .filter(|shard| shard.replicas.iter().any(|at| at.as_str() == "worker-2"))
        .map(|shard| format!("shard {}", shard.shard))
        .collect();
    assert!(!lost.is_empty() && lost.len() < 4, "{lost:?} are on worker-2");

    let counted = notes.count_all().await.expect_err("a partial count is an error");
    let found = notes.find_all().await.map(drop).expect_err("a partial result is an error");
    for error in [counted, found] {
        let Error::Unavailable { what, .. } = &error else { panic!("{error}") };
        assert!(lost.contains(what), "{what} is not among {lost:?}");
    }

    heal_and_check(&cluster, &mut Invariants::default()).await;
}

/// A replica that has the only vote answers reads without asking others. It must stop doing that as
/// soon as another replica votes.
#[tokio::test(start_paused = true)]
async fn reads_stay_linearizable_while_an_only_replica_moves() {
    for seed in [31, 32, 33] {
        let cluster = Cluster::builder().masters(1).workers(2).replicas(1).shards(1).seed(seed);
        let cluster = cluster.start().await.expect("starts");
        let notes = cluster.client().create_database("notes").await.expect("creates");
        let id = notes.insert_one(&json!({"n": 0})).await.expect("inserts").id;
        cluster.settle(TIMEOUT).await.expect("settles");

        let from = cluster.shard_status(ShardId(0)).await.into_keys().next().expect("a replica");
        let to = if from == "worker-1" { "worker-2" } else { "worker-1" };
        cluster.client().move_shard(ShardId(0), &from, to).await.expect("begins to move");
        cluster.delay(DELAY);

        // The caches of this client still say that the old replica leads.
        let other = cluster.new_client().database("notes");

        let mut n = 0;
        let mut cut_off_at = None;
        while cut_off_at.is_none_or(|at| n < at + 20) {
            n += 1;
            assert!(n < 10_000, "the shard does not move");
            let replicas = cluster.shard_status(ShardId(0)).await;

            // The old replica does not get the entry that removes it.
            let only_the_new_one_votes = replicas
                .get(to)
                .is_some_and(|new| new.voters.values().map(Address::as_str).eq([to]));
            if replicas.len() == 2 && only_the_new_one_votes && cut_off_at.is_none() {
                // The new replica leads. Neither it nor the master can tell the old one.
                cluster.partition(&[&from], &[to, "master-1"]);
                cut_off_at = Some(n);
            }

            notes.update_one(&id, &json!({"n": n})).await.expect("updates");
            let read = other.get(&id).await.expect("reads").expect("it is there");
            assert_eq!(read.get("n"), Some(Value::Int(n)), "seed {seed}");
        }
    }
}

/// On real files, queries run on threads of their own, and the next page is read while the client
/// uses the last one. The client still gets every document once, in order.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn results_that_are_read_ahead_are_complete_and_in_order() {
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Cluster::open(folder.path()).await.expect("opens");
    let notes = cluster.client().create_database("notes").await.expect("creates");
    notes.insert_many((0..10_000).map(|n| json!({"n": n}))).await.expect("inserted");

    let all: Vec<Document> =
        notes.find_all().await.expect("begins").try_collect().await.expect("reads");
    assert_eq!(all.len(), 10_000);
    assert!(all.windows(2).all(|pair| pair[0].id() < pair[1].id()), "by _id");

    let mut half_read = notes.find_all().await.expect("begins");
    for document in &all[..4_000] {
        assert_eq!(
            half_read.next().await.expect("there are more").expect("reads").id(),
            document.id()
        );
    }
    drop(half_read);
    cluster.close().await.expect("closes");
}

/// A replica that led before a power loss may lead again soon, with a commit index that is older
/// than its log. It must not answer reads before it has applied the end of its log again.
#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_serves_no_stale_reads() {
    for seed in 50..54 {
        let cluster = three_and_three(seed).start().await.expect("starts");
        let notes = cluster.client().create_database("notes").shards(4).await.expect("created");
        // The answers that confirm a leader may now arrive before those that move the commit index.

        cluster.delay(Duration::from_millis(40));
        let mut written = 0;
        for _round in 0..4 {
            let batch = (0..40).map(|n| json!({ "n": n }));
            notes.insert_many(batch).await.expect("inserted");
            written += 40;

            restart_everything(&cluster).await;
            let counted = notes.count_all().await.expect("counted").count;
            assert_eq!(counted, written, "seed {seed}: the first read after a restart is stale");
        }
        cluster.close().await.expect("closes");
    }
}
