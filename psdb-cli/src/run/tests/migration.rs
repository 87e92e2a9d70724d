//! Proves what `migrate` shows, and how it names mistakes. The tests of the Python package follow
//! the tutorial with a real target.

use psdb::Cluster;

use super::stage::Stage;

#[tokio::test]
async fn a_database_that_has_moved_names_its_address_until_that_is_undone() {
    let stage = Stage::films().await;
    assert_eq!(stage.run_as("simple", "migrate").await.out, "No database is in a migration\n");
    let target = Cluster::memory().await.expect("starts").client();
    let migration = stage.client.migration_to(&target, "psdbs://db1:1");
    migration.copy().await.expect("copies");
    migration.switch().await.expect("switches");

    let shown = stage.run_as("json", "migrate").await.out;
    let row = r#"{"database":"films","phase":"moved","target":"psdbs://db1:1"}"#;
    assert!(shown.contains(row), "{shown}");
    let refused = stage.run_as("json", "insert {}").await;
    assert!(refused.exit == 4 && refused.out.contains("\"MOVED\""), "{}", refused.out);
    assert!(refused.out.contains("it has moved to psdbs://db1:1"), "{}", refused.out);

    for line in ["count", "read 1", "query lambda d: True", "watch limit 1"] {
        let refused = stage.run_as("json", line).await;
        assert!(refused.exit == 4 && refused.out.contains("\"MOVED\""), "{line}: {}", refused.out);
    }
    assert!(stage.run_as("simple", "list").await.out.contains("films"));

    let undone = stage.run_as("simple", "migrate undo --force\ninsert {}").await;
    assert!(undone.exit == 0 && undone.out.contains("films is undone"), "{}", undone.err);
}

#[tokio::test]
async fn a_mistake_names_its_cause_and_no_password() {
    let stage = Stage::films().await;
    for (line, cause) in [
        ("migrate db1:50050", "name the target as psdb://HOST:PORT"),
        ("migrate switch", "name the target"),
        ("migrate psdb://a:1 psdb://b:1", "the target"),
        ("migrate psdb://a:1 --force", "unexpected '--force'"),
        ("migrate undo psdb://a:1 --force", "leave it out"),
        ("migrate psdb://a:1 cert=c.pem", "need each other"),
        ("migrate psdb://a:1 password=secret", "there is no option 'password'"),
        ("migrate psdb://ada:secret@a:1", "no user or password"),
        ("migrate http://a:1", "the scheme is 'http'"),
        ("migrate undo --force", "no database is in a migration"),
    ] {
        let ran = stage.run_as("simple", line).await;
        assert!(ran.exit != 0 && ran.err.contains(cause), "{line}: {}", ran.err);
        assert!(!ran.err.contains("secret"), "{}", ran.err);
    }
}
