//! Proves which masters are admitted, and that the records survive a restart.

use std::path::Path;

use super::*;
use crate::env::Env;

fn master(directory: u64, incarnation: u64, stage: Stage) -> Introduction {
    Introduction {
        name: "m1".into(),
        address: "m1".into(),
        directory,
        incarnation,
        start: incarnation,
        cluster: None,
        stage,
        reached: LogIndex(90),
        applied: LogIndex(80),
        joins: false,
    }
}

/// The records of a master that knows 'm1' with directory 7 at its fifth start.
fn records(entered: bool, stage: Stage) -> StoredRecords {
    let applied = LogIndex(80);
    let known =
        PeerRecord { address: "m1".into(), directory: 7, incarnation: 5, start: 5, stage, applied };
    let peers = BTreeMap::from([("m1".to_owned(), known)]);
    StoredRecords { entered, peers, ..StoredRecords::default() }
}

fn refusal(records: &StoredRecords, cluster: Option<u64>, who: &Introduction) -> Option<String> {
    check_introduction(records, cluster, who).err().map(|error| {
        assert!(matches!(error, Error::WrongIdentity { .. }), "{error}");
        let text = error.to_string();
        assert!(text.contains("under a new name") && text.contains("master 'm1'"), "{text}");
        text
    })
}

#[test]
fn a_restart_is_admitted_and_lost_data_is_not() {
    let known = records(true, Stage::Member);
    assert_eq!(refusal(&known, None, &master(7, 6, Stage::Member)), None);
    // The same start asks again.
    assert_eq!(refusal(&known, None, &master(7, 5, Stage::Member)), None);
    for (who, why) in [
        (master(8, 1, Stage::New), "its data was lost"),
        (master(8, 9, Stage::Member), "its data was lost"),
        (master(7, 4, Stage::Member), "restored from an older copy"),
        (Introduction { start: 99, ..master(7, 5, Stage::Member) }, "restored from an older copy"),
        (
            Introduction { reached: LogIndex(79), ..master(7, 6, Stage::Member) },
            "its log ends at 79, but it had applied 80",
        ),
        (master(7, 6, Stage::New), "its log was lost"),
        (master(7, 6, Stage::Entered), "its log was lost"),
        (Introduction { joins: true, ..master(8, 1, Stage::New) }, "its data was lost"),
    ] {
        let refusal = refusal(&known, None, &who).expect("refused");
        assert!(refusal.contains(why), "{refusal}");
    }
}

#[test]
fn an_unknown_name_joins_but_founds_nothing_beside_a_cluster() {
    let old = StoredRecords { entered: true, ..StoredRecords::default() };
    let new = StoredRecords::default();
    let stranger = master(7, 1, Stage::New);
    assert_eq!(refusal(&new, None, &stranger), None);
    assert!(refusal(&old, None, &stranger).expect("refused").contains("founded without it"));
    let joining = Introduction { joins: true, ..stranger.clone() };
    assert_eq!(refusal(&old, None, &joining), None);
    // A founder that had not introduced itself to all when the first of them started.
    let awaited = StoredRecords { awaited: SortedSet::from(["m1".into()]), ..old.clone() };
    assert_eq!(refusal(&awaited, None, &stranger), None);
    // The records may be younger than the other master's log.
    assert_eq!(refusal(&old, None, &master(7, 1, Stage::Member)), None);
}

#[test]
fn before_the_first_vote_a_directory_may_change() {
    assert_eq!(refusal(&records(false, Stage::New), None, &master(8, 1, Stage::New)), None);
    assert!(refusal(&records(true, Stage::New), None, &master(8, 1, Stage::New)).is_some());
    assert!(refusal(&records(false, Stage::Entered), None, &master(8, 1, Stage::New)).is_some());
}

#[test]
fn another_cluster_and_a_name_that_was_removed_are_refused() {
    let ours = Introduction { cluster: Some(1), ..master(7, 6, Stage::Member) };
    let known = records(true, Stage::Member);
    assert_eq!(refusal(&known, Some(1), &ours), None);
    assert!(refusal(&known, Some(2), &ours).expect("refused").contains("belongs to cluster"));
    let removed = StoredRecords { removed: BTreeSet::from([NodeId::from_name("m1")]), ..known };
    assert!(refusal(&removed, Some(1), &ours).expect("refused").contains("used up"));
}

#[test]
fn a_master_that_is_being_removed_is_admitted_with_its_log() {
    let node = NodeId::from_name("m1");
    let mut leaving = records(true, Stage::Member);
    leaving.follow(&BTreeMap::from([(node, "m1".into())]), &BTreeSet::from([node]));
    assert_eq!(refusal(&leaving, None, &master(7, 6, Stage::Member)), None);
    assert!(refusal(&leaving, None, &master(7, 4, Stage::Member)).is_some());

    // Release 0.1.2 has deleted its record by then.
    leaving.peers.clear();
    assert_eq!(refusal(&leaving, None, &master(7, 6, Stage::Member)), None);
    let wiped = Introduction { joins: true, ..master(8, 1, Stage::New) };
    assert!(refusal(&leaving, None, &wiped).is_some());
}

#[tokio::test]
async fn records_survive_a_restart() {
    let env = Env::memory();
    let open = || async {
        let directory = Directory::open(&env, Path::new("/m2"), "m2").await.expect("opens");
        (PeerRecords::open(directory.clone()).await.expect("reads"), directory)
    };
    let (peer_records, directory) = open().await;
    peer_records.admit(&master(7, 5, Stage::Member)).await.expect("welcome");
    let founders = SortedSet::from(["m1".into(), "m3".into()]);
    peer_records.note_entered(&founders).await.expect("notes");
    assert_eq!(peer_records.records.lock().awaited, SortedSet::from(["m3".into()]));
    directory.release();
    let (peer_records, directory) = open().await;
    assert!(peer_records.has_entered());
    peer_records.admit(&master(7, 4, Stage::Member)).await.expect_err("it went back");
    let voters = BTreeMap::from([(NodeId(1), Address::from("m3"))]);
    assert_eq!(peer_records.names().into_values().collect::<Vec<_>>(), ["m1"]);
    peer_records.follow(&voters, &BTreeSet::from([NodeId::from_name("m1")])).await.expect("notes");
    directory.release();
    let (peer_records, _directory) = open().await;
    assert_eq!((peer_records.voters(), peer_records.names().len()), (voters, 0));
    peer_records.admit(&master(7, 6, Stage::Member)).await.expect_err("its name is used up");
}
