//! Proves that a backup of format version 1 can be restored, whatever later builds write.
//!
//! `backup-1/` has two backups of one database. Between them the document `b` was inserted into
//! `notes`. The `.ndjson` files have all documents of the second one.

use std::path::Path;

use psdb_core::Cluster;
use psdb_core::client::IndexDefinition;

use super::accounts::check_constraints;
use super::archive::unpack;
use super::expected::{check_content, check_database, lines};

#[tokio::test]
async fn a_backup_of_version_1_is_restored() {
    let saved = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/backup-1");
    let cluster = Cluster::memory().await.expect("opens");
    let client = cluster.client();
    cluster.restore_from(&saved).await.expect("restores the newest backup");
    for database in ["films", "notes"] {
        check_database(&client.database(database), &lines(&saved, database)).await;
    }

    let films = client.get_database("films").await.expect("is there");
    let index = |fields: &[&str]| IndexDefinition::new(None, fields.iter().copied());
    let indexes = [index(&["director"]), index(&["year", "title"])];
    assert_eq!(films.indexes, indexes.map(|index| index.expect("an index")));
    assert!(films.deny_full_scan);

    client.delete_database("notes").await.expect("deletes");
    cluster.restore_from(&saved).number(1).databases(["notes"]).await.expect("restores one");
    check_database(&client.database("notes"), &lines(&saved, "notes")[..1]).await;
}

#[tokio::test]
async fn a_backup_of_16d7c18_is_restored() {
    let place = unpack("16d7c18/embedded.tar.xz");
    let expected = place.path().join("embedded-expected");
    let cluster = Cluster::memory().await.expect("opens");
    let client = cluster.client();

    cluster.restore_from(place.path().join("backup")).await.expect("restores");
    check_content(&client, &expected).await;

    // That release counted its fencing tokens from 1, and did not save the last one.
    let token = client.lock("nightly").acquire().await.expect("it is free").token();
    assert!((1 << 40..1 << 53).contains(&token), "{token}");
}

#[tokio::test]
async fn a_backup_of_ccd684f_is_restored_with_its_constraints() {
    let place = unpack("ccd684f/embedded.tar.xz");
    let expected = place.path().join("embedded-expected");
    let cluster = Cluster::memory().await.expect("opens");

    cluster.restore_from(place.path().join("backup")).await.expect("restores");
    check_content(&cluster.client(), &expected).await;
    check_constraints(&cluster.client(), &expected).await;
}
