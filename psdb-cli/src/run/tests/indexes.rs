//! Proves that `index create` waits until the index is built, and that a failed question for its
//! progress does not cancel it. Also proves that the options of `configure`, `create` and pages
//! reach the database.

use std::time::Duration;

use psdb::Outcome;
use psdb::internal::protocol::{IndexState, IndexStatus, ShardRequest, ShardResponse};

use super::stage::{Stage, in_turn, unavailable};

/// A shard of 7 documents that builds an index on `role`. `done` has the number of indexed
/// documents for each answer.
async fn building(done: &[u64]) -> Stage {
    let stage = Stage::films().await;
    let mut next = in_turn(done.to_vec());
    stage.on_shard(move |request| {
        let documents_done = matches!(request, ShardRequest::Indexes { .. }).then(&mut next)?;
        let state = if documents_done < 7 { IndexState::Building } else { IndexState::Ready };
        let (name, fields, entries) = ("role".into(), vec!["role".into()], documents_done);
        let status = IndexStatus {
            definition: psdb::internal::protocol::Definition::Index { name, fields },
            state,
            entries,
            documents_done,
            documents: 7,
            unindexed: 0,
        };
        Some(Ok(ShardResponse::Indexes(vec![status])))
    });
    stage
}

#[tokio::test]
async fn creation_waits_until_the_index_is_built() {
    let ran = building(&[0, 1, 2, 3, 7]).await.run_as("simple", "index create role").await;
    let answer = ("Index 'role' is ready: 7 entries\n", "", 0);
    assert_eq!((ran.out.as_str(), ran.err.as_str(), ran.exit), answer);

    let stage = building(&[3]).await;
    let ran = stage.run_as("json", "index create role --no-wait").await;
    let index = r#"{"name":"role","fields":["role"],"state":"building","entries":3,"documents_done":3,"documents":7}"#;
    let expected = format!("{{\"ok\":true,\"command\":\"index\",\"indexes\":[{index}]}}\n");
    assert_eq!((ran.out, ran.exit), (expected, 0));
    let ran = stage.run_as("table", "index list").await;
    assert!(ran.out.contains("role") && ran.out.contains("building"), "{}", ran.out);
    let ran = stage.run_as("simple", "index list").await;
    assert!(ran.out.contains("building (3 of 7)"), "{}", ran.out);
}

#[tokio::test]
async fn a_failed_question_for_progress_does_not_cancel_the_index() {
    let stage = building(&[0]).await;
    let mut fails = in_turn([false, false, true]);
    stage.on_shard(move |request| {
        let is_question = matches!(request, ShardRequest::Indexes { .. });
        (is_question && fails()).then(|| Err(unavailable(Outcome::NotApplied)))
    });
    let ran = stage.run_as("simple", "index create role").await;
    assert_eq!((ran.out.as_str(), ran.exit), ("", 5));
    assert!(ran.err.contains("the index is being built all the same"), "{}", ran.err);
}

#[tokio::test]
async fn an_index_that_waits_for_space_is_not_reported_as_unapplied() {
    let mut stage = building(&[0]).await;
    stage.client = stage.client.with_timeout(Duration::from_secs(1));
    stage.on_shard(|request| {
        let full = psdb::Error::DiskFull { path: "w1".into(), free_bytes: 0, reserve_bytes: 0 };
        matches!(request, ShardRequest::IndexRoom { .. }).then_some(Err(full))
    });
    let ran = stage.run_as("json", "index create role").await;
    assert!(ran.out.contains(r#""outcome":"unknown","reason":"DISK_FULL""#), "{}", ran.out);
}

#[tokio::test]
async fn waiting_ends_when_another_client_drops_the_index() {
    let stage = building(&[0]).await;
    let (asked, mut questions) = tokio::sync::mpsc::unbounded_channel();
    stage.on_shard(move |request| {
        let _ = matches!(request, ShardRequest::Indexes { .. }).then(|| asked.send(()));
        None
    });
    let drop_it = async {
        for _ in 0..3 {
            questions.recv().await;
        }
        stage.cluster.client().database("films").drop_index("role").await.expect("dropped");
    };
    let (ran, ()) = tokio::join!(stage.run_as("simple", "index create role"), drop_it);
    assert_eq!(ran.exit, 3, "{}", ran.err);
}

#[tokio::test]
async fn options_reach_the_database_as_written() {
    let stage = Stage::films().await;
    let script = "index create 'Major Genre,addr.city' name=genre\nindex create role\n\
                  index drop role\nconfigure deny_full_scan=true\ncreate more deny_full_scan=true\n\
                  readall limit 9 page 1";
    let ran = stage.run_as("json", script).await;
    assert_eq!(ran.exit, 0, "{}{}", ran.out, ran.err);
    let indexes = stage.client.database("films").list_indexes().await.expect("listed");
    let [genre] = &indexes[..] else { panic!("{indexes:?}") };
    assert_eq!(
        (genre.name.as_str(), genre.fields.join("|").as_str()),
        ("genre", "Major Genre|addr.city")
    );
    for name in ["films", "more"] {
        assert!(stage.client.get_database(name).await.expect("found").deny_full_scan, "{name}");
    }

    let page: serde_json::Value =
        serde_json::from_str(ran.out.lines().last().expect("a page")).expect("JSON");
    let token = page["next_page_token"].as_str().expect("a token");
    let next = stage.run_as("simple", format!("readall limit 9 page 1 after {token}")).await;
    assert_eq!(next.out, format!("{}\n", super::B));
}
