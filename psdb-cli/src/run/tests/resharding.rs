//! Proves what `reshard` and `shard grow` answer, and that `status` has the age of the last backup.

use std::sync::Arc;

use psdb::env::SimDisk;

use super::stage::Stage;

#[tokio::test]
async fn reshard_estimates_waits_and_shows_the_state() {
    let stage = Stage::films().await;
    let script = "use films\nreshard shards=4 --dry-run\nreshard\nreshard shards=4\nreshard abort";
    let ran = stage.run(&["-o", "simple"], script).await;
    assert_eq!(ran.exit, 0, "{}", ran.err);
    let lines: Vec<&str> = ran.out.lines().skip(1).collect();
    assert!(lines[0].starts_with("Nothing was changed; the copy needs about "), "{lines:?}");
    let has = |shards| format!("Database 'films' has {shards}");
    assert_eq!(lines[1..], ["1 shard", "4 shards", "4 shards"].map(has));
    assert!(ran.err.contains("note: the copy needs about "), "{}", ran.err);

    let json = stage.run(&["-o", "json"], "use films\nreshard").await.out;
    assert!(json.ends_with("\"database\":\"films\",\"state\":\"idle\",\"shards\":4}\n"), "{json}");
}

#[tokio::test]
async fn a_wrong_number_of_shards_names_its_cause() {
    let stage = Stage::films().await;
    for (line, cause) in [
        ("reshard 4", "write 'reshard shards=N'"),
        ("reshard abort --no-wait", "write 'reshard shards=N'"),
        ("reshard shards=0", "a database takes 1 to"),
        ("reshard shards=99 --dry-run", "as many as the cluster has"),
        ("reshard shards=5000000000", "too many"),
        ("shard grow 1 --yes", "none can be removed"),
        ("shard grow 500 --yes", "an embedded database has"),
    ] {
        let ran = stage.run(&["-o", "simple"], format!("use films\n{line}")).await;
        assert!(ran.exit != 0 && ran.err.contains(cause), "{line}: {}", ran.err);
    }
}

#[tokio::test]
async fn status_has_a_line_for_the_last_backup() {
    let stage = Stage::films().await;
    let status = async |format| stage.run(&["-o", format], "status").await.out;
    assert!(!status("simple").await.contains("backup"));
    assert!(status("json").await.contains("\"backup_age_millis\":null"));

    let backup = stage.cluster.backup_to("/backup").on_disk(Arc::new(SimDisk::new()));
    backup.await.expect("saves");
    let text = status("simple").await;
    assert!(text.lines().any(|it| it.starts_with("backup ") && it.ends_with(" ago")), "{text}");
    assert!(!status("json").await.contains("\"backup_age_millis\":null"));
}
