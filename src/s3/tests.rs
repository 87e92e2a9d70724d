//! Proves with a store in memory that backups in a bucket are exact, that locks exclude, that no
//! writer replaces the objects of another, and that settings are checked and never shown.
//!
//! `scripts/check-s3` proves the rest with a real server.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use object_store::memory::InMemory;
use object_store::{ObjectStore as _, ObjectStoreExt as _};
use psdb_core::internal::env::{Disk, OpenMode, Sharing};
use psdb_core::{Client, Cluster, Error};
use serde_json::json;

use super::bucket::{Bucket, Limits};
use super::disk::S3Disk;
use super::upload::part_bytes;
use crate::encryption;

const URL: &str = "s3://bucket/films";
const SMALL: Limits = Limits { part_bytes: 10_000, lease: Duration::from_mins(1) };

#[derive(Clone, Default)]
struct Server(Arc<InMemory>);

impl Server {
    fn bucket(&self, limits: Limits) -> Bucket {
        Bucket::new(self.0.clone(), "films".into(), limits).expect("a thread starts")
    }

    fn disk(&self) -> Arc<dyn Disk> {
        Arc::new(S3Disk::new(self.bucket(SMALL)))
    }

    fn disk_with_lease(&self, lease: Duration) -> S3Disk {
        S3Disk::new(self.bucket(Limits { lease, ..SMALL }))
    }

    fn put(&self, name: &str, bytes: &'static str) {
        let key = format!("films/{name}").into();
        self.0.put(&key, bytes.into()).now_or_never().expect("it is in memory").expect("writes");
    }

    fn get(&self, name: &str) -> Option<Vec<u8>> {
        let key = format!("films/{name}").into();
        let get = async { self.0.get(&key).await.ok()?.bytes().await.ok() };
        get.now_or_never().expect("it is in memory").map(Vec::from)
    }

    fn leases(&self) -> usize {
        let folder = "films/leases".into();
        let listed = self.0.list_with_delimiter(Some(&folder)).now_or_never();
        listed.expect("it is in memory").expect("lists").objects.len()
    }
}

fn path(name: &str) -> std::path::PathBuf {
    Path::new(URL).join(name)
}

fn write(disk: &dyn Disk, name: &str, bytes: &[u8]) -> std::io::Result<()> {
    let file = disk.open(&path(name), OpenMode::Create)?;
    file.write_at(bytes, 0)?;
    file.sync()
}

/// Adds documents to the database `films`, and returns all that it has.
async fn add_films(client: &Client, count: usize) -> Vec<String> {
    let films = client.database("films");
    for number in 0..count {
        let film = json!({"number": number, "plot": "a secret plot ".repeat(100)});
        films.insert_one(&film).await.expect("inserts");
    }
    let all: Vec<_> = films.find_all().await.expect("finds").try_collect().await.expect("reads");
    all.iter().map(|document| format!("{document:?}")).collect()
}

async fn with_films() -> Cluster {
    let cluster = Cluster::memory().await.expect("starts");
    cluster.client().create_database("films").await.expect("creates");
    cluster
}

#[tokio::test]
async fn encrypted_backups_are_incremental_and_exact_also_after_pruning() {
    let (server, cluster) = (Server::default(), with_films().await);
    let key = encryption::key("correct horse").expect("a key");
    let backup = || cluster.client().backup_to(URL).on_disk(server.disk()).key(key.clone());

    add_films(&cluster.client(), 10).await;
    backup().await.expect("the first backup");
    let films = add_films(&cluster.client(), 30).await;
    assert!(backup().await.expect("the second").written_bytes > 3 * SMALL.part_bytes as u64);
    assert_eq!(backup().await.expect("the third").written_bytes, 0);

    let pruning = Cluster::prune_backups(URL).on_disk(server.disk()).key(key.clone()).keep(1);
    assert_eq!(pruning.await.expect("prunes").removed, [1, 2]);
    let restored = Cluster::memory().await.expect("starts");
    restored
        .restore_from(URL)
        .on_disk(server.disk())
        .key(key)
        .plain_text()
        .await
        .expect("restores");
    assert_eq!(add_films(&restored.client(), 0).await, films);

    for name in server.disk().list(Path::new(URL)).expect("lists") {
        let bytes = server.get(&name).expect("it is listed");
        assert!(!bytes.windows(11).any(|it| it == b"secret plot"), "{name}");
    }
    assert_eq!(server.leases(), 0);
}

#[tokio::test]
async fn a_url_without_its_disk_does_not_become_a_local_directory() {
    let cluster = with_films().await;
    for url in [URL, "s3:/bucket/films", " s3://bucket", "\"s3://bucket\"", "s3a://bucket"] {
        let refused = cluster.client().backup_to(url).await;
        assert!(matches!(refused, Err(Error::InvalidRequest { .. })), "{refused:?}");
    }
}

#[tokio::test]
async fn a_backup_neither_replaces_nor_removes_the_file_of_another_writer() {
    let (server, cluster) = (Server::default(), with_films().await);
    add_films(&cluster.client(), 1).await;
    let trial = Server::default();
    cluster.client().backup_to(URL).on_disk(trial.disk()).await.expect("it is alone");
    let name = trial.disk().list(Path::new(URL)).expect("lists").pop().expect("its documents");

    let (other, its_file) = (server.clone(), name.clone());
    let backup = cluster.client().backup_to(URL).on_disk(server.disk());
    let error =
        backup.on_progress(move |_| other.put(&its_file, "theirs")).await.expect_err("lost");
    assert!(error.to_string().contains("another process has written"), "{error}");
    assert_eq!(server.get(&name).expect("it stays"), b"theirs");
    assert_eq!(server.get("backup-000001.psdb"), None);
}

#[test]
fn a_file_is_continued_cut_and_read_at_any_place() {
    let server = Server::default();
    let disk = S3Disk::new(server.bucket(Limits { part_bytes: 1 << 20, ..SMALL }));
    let bytes: Vec<u8> = (0..900_000u32).flat_map(u32::to_le_bytes).collect();
    write(&disk, "file", &bytes[..2 << 20]).expect("writes");

    let file = disk.open(&path("file"), OpenMode::Write).expect("opens");
    assert_eq!(file.write_at(b"x", 5).expect_err("inside").kind(), ErrorKind::Unsupported);
    file.set_len(1_500_000).expect("cuts");
    file.write_at(&bytes[1_500_000..3_000_000], 1_500_000).expect("continues");
    assert_eq!(server.get("file").expect("the old one stays").len(), 2 << 20);
    file.sync().expect("syncs");
    file.write_at(&bytes[3_000_000..], 3_000_000).expect("continues after a sync");
    file.sync().expect("syncs");

    let file = disk.open(&path("file"), OpenMode::Read).expect("opens");
    for (offset, len) in [(0, 8), ((1 << 20) - 3, 8), (3_599_990, 20), (7, 4 << 20), (3_600_000, 1)]
    {
        let mut buffer = vec![0; len];
        let read = file.read_at(&mut buffer, offset as u64).expect("reads");
        assert!(buffer[..read] == bytes[offset..bytes.len().min(offset + len)], "at {offset}");
    }
}

#[test]
fn a_writer_replaces_only_what_it_found_when_it_took_the_lock() {
    let server = Server::default();
    server.put("kept", "old");
    server.put("changed", "old");
    let disk = server.disk();
    let _lock = disk.lock(&path("lock")).expect("it is free");
    server.put("changed", "theirs");

    write(&*disk, "kept", b"ours").expect("it is as it was");
    write(&*disk, "changed", b"ours").expect_err("it was changed");
    assert_eq!(server.get("kept").expect("it exists"), b"ours");
    assert_eq!(server.get("changed").expect("it exists"), b"theirs");
}

#[test]
fn a_writer_whose_lease_has_run_out_changes_nothing() {
    let changes: [fn(&dyn Disk) -> std::io::Result<()>; 2] =
        [|disk| write(disk, "file", b"ours"), |disk| disk.remove(&path("file"))];
    for change in changes {
        let server = Server::default();
        server.put("file", "old");
        let bucket = server.bucket(SMALL);
        let env = bucket.env.clone();
        let disk = S3Disk::new(bucket);
        let _lock = disk.lock(&path("lock")).expect("it is free");

        env.set_clock_ahead(SMALL.lease);
        let error = change(&disk).expect_err("it is too late");
        assert!(error.to_string().contains("could not be renewed"), "{error}");
        assert_eq!(server.get("file").expect("it stays"), b"old");
    }
}

#[test]
fn leases_exclude_as_the_locks_of_files_do() {
    let server = Server::default();
    // The first one renews often, and the second one would wait long for it to expire.
    let (first, second) = (
        server.disk_with_lease(Duration::from_millis(200)),
        server.disk_with_lease(Duration::from_secs(5)),
    );
    let (shared, exclusive) = (Sharing::Shared, Sharing::Exclusive);
    for (held, wanted, is_granted) in [
        (shared, shared, true),
        (shared, exclusive, false),
        (exclusive, shared, false),
        (exclusive, exclusive, false),
    ] {
        let lease = first.lock_existing(&path("a.psdb"), held).expect("it is free");
        let refusal = second.lock_existing(&path("a.psdb"), wanted).err().map(|it| it.kind());
        assert_eq!(refusal, (!is_granted).then_some(ErrorKind::WouldBlock), "{held:?} {wanted:?}");
        second.lock_existing(&path("b.psdb"), wanted).expect("another name is free");
        drop(lease);
        second.lock_existing(&path("a.psdb"), wanted).expect("it was released");
    }
}

#[test]
fn the_lease_of_a_dead_process_is_waited_for_and_removed() {
    let server = Server::default();
    let (begun, time) = (std::time::Instant::now(), Duration::from_millis(300));
    server.put("leases/lock.exclusive.0000000000000007", "3");

    let disk = server.disk_with_lease(time);
    let _lease = disk.lock_existing(&path("lock"), Sharing::Exclusive).expect("it expires");
    assert!(begun.elapsed() >= time);
    assert_eq!(server.leases(), 1);
}

#[test]
fn other_objects_in_the_folder_of_the_leases_stay() {
    let server = Server::default();
    let others = [
        ("leases/flat.pdf", "a contract"),
        ("leases/count.txt", "7"),
        ("leases/backup-000001.psdb", "another backup"),
        ("leases/lock.exclusive.draft", "7"),
        ("leases/lock.signed.0000000000000007", "7"),
        ("leases/lock.exclusive.0000000000000008", "a contract"),
        ("leases/lock.exclusive.0000000000000009", ""),
    ];
    for (name, content) in others {
        server.put(name, content);
    }
    // The lock is granted only when this lease, and so all other objects, are old enough.
    server.put("leases/lock.exclusive.0000000000000007", "3");

    let disk = server.disk_with_lease(Duration::from_millis(300));
    drop(disk.lock_existing(&path("lock"), Sharing::Exclusive).expect("it expires"));
    for (name, content) in others {
        assert_eq!(server.get(name).as_deref(), Some(content.as_bytes()), "{name}");
    }
    assert_eq!(server.leases(), others.len());
}

/// S3 takes up to 10,000 parts of 5 MiB to 5 GiB.
#[test]
fn parts_are_within_the_limits_of_s3() {
    let size = |index| part_bytes(Limits::default().part_bytes, index).ok().map(|it| it as u64);
    let sizes: Vec<u64> = (0..).map_while(size).collect();
    assert_eq!(sizes.len(), 10_000);
    assert!(sizes.iter().all(|size| (5 << 20..=5 << 30).contains(size)));
    assert_eq!(sizes.iter().sum::<u64>() >> 30, 484);
}

#[test]
fn wrong_settings_are_named_and_credentials_are_not_shown() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let file = folder.path().join("credentials");
    let profiles = "\u{feff}[default]\r\naws_access_key_id = HIDDEN\r\naws_secret_access_key=HIDDEN\r\n\
                    [half]\naws_access_key_id = HIDDEN\n# aws_secret_access_key = HIDDEN\n";
    std::fs::write(&file, profiles).expect("writes");
    let file = ("AWS_SHARED_CREDENTIALS_FILE", file.to_str().expect("a path that is text"));
    let (id, secret) = (("AWS_ACCESS_KEY_ID", "HIDDEN"), ("AWS_SECRET_ACCESS_KEY", "HIDDEN"));
    let endpoint = ("AWS_ENDPOINT_URL", "http://127.0.0.1:1");

    for (url, variables, expected) in [
        (URL, vec![id, secret], "S3Disk"),
        ("s3://bucket", vec![file], "S3Disk"),
        (URL, vec![], "S3 needs credentials"),
        (URL, vec![id, file], "needs both AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY in the var"),
        (URL, vec![file, ("AWS_PROFILE", "half")], "in the profile [half] of"),
        (URL, vec![(file.0, "missing")], "could not read missing"),
        (URL, vec![id, secret, ("AWS_SESSION_TOKEN", "HIDDEN\nHIDDEN")], "invalid sign"),
        (URL, vec![("PSDB_S3_CREDENTIALS", "HIDDEN")], "must be 'provider'"),
        (URL, vec![("AWS_REGION", "HIDDEN/")], "AWS_REGION must be"),
        (URL, vec![("AWS_ENDPOINT_URL_S3", "http://a:HIDDEN@localhost")], "URL_S3 must have"),
        (URL, vec![("AWS_ENDPOINT_URL_S3", "localhost:9000")], "URL_S3 must have"),
        ("s3://id:HIDDEN@bucket/films", vec![], "has the form"),
        ("s3://bucket/films?secret=HIDDEN", vec![], "has the form"),
        ("s3:/bucket/films", vec![], "has the form"),
        ("\"s3://bucket/films\"", vec![], "has the form"),
        ("s3a://bucket/films", vec![], "has the form"),
        ("s3://", vec![], "has the form"),
        ("s3://bucket/a/../b", vec![], "the prefix"),
    ] {
        let variable = |name: &str| {
            let found = variables.iter().chain([&endpoint]).find(|(known, _)| *known == name);
            found.map(|(_, value)| (*value).to_owned())
        };
        let shown = format!("{:?}", super::open(Path::new(url), &variable));
        assert!(shown.contains(expected) && !shown.contains("HIDDEN"), "{url}: {shown}");
    }
}
