//! Proves that a change of the expiry says how many overdue documents stay.

use std::time::Duration;

use psdb::Cluster;

use super::transactions::Session;

/// The document is not deleted, because the clocks of the workers differ.
#[tokio::test]
async fn the_backlog_of_the_old_expiry_is_counted() {
    let builder = Cluster::builder().masters(1).workers(2).replicas(2).shards(1);
    let cluster = builder.start().await.expect("it starts");
    for (worker, hours) in [("worker-1", 1), ("worker-2", 2)] {
        cluster.set_clock_ahead(worker, Duration::from_hours(hours)).await.expect("it exists");
    }

    let mut shell = Session::new(cluster.client());
    shell.run(&["create bank", r#"insert {"ends": "2001-01-01T00:00Z"}"#]).await.expect("valid");
    for (line, overdue) in [
        ("expiry set ends", None),
        ("expiry set ends", None),
        ("expiry set ends after=1d", Some(1)),
        ("expiry drop", Some(1)),
    ] {
        assert_eq!(shell.run(&[line]).await.expect("valid")["overdue"].as_u64(), overdue, "{line}");
    }
}
