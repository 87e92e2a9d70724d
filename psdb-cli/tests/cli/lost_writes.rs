//! Proves that a repair drops writes only with consent, and that no unique index is ready
//! afterwards while it accepts a value twice.

use std::fs;
use std::path::{Path, PathBuf};

use psdb::env::Env;
use psdb::internal::codec::frame;
use psdb::internal::metadata::Command;
use psdb::internal::raft::Offline;
use psdb::internal::types::GroupId;

use crate::support::{Conversation, Ran, run};

const USERS: usize = 40;
const ONE_WORKER: [&str; 7] = ["dev", "--masters", "1", "--workers", "1", "--shards", "4"];

/// A directory with unique addresses on four shards, and the words that open it.
struct Users {
    place: tempfile::TempDir,
    opening: Vec<String>,
}

impl Users {
    /// Kills the process after its writes, so that only the log has them.
    fn crashed(mode: &[&str]) -> Users {
        let place = tempfile::tempdir().expect("a temporary directory");
        let words =
            ["--data-dir", place.path().to_str().expect("UTF-8"), "-o", "json", "-d", "users"];
        let opening = mode.iter().chain(&words).map(ToString::to_string).collect();
        let users = Users { place, opening };

        let created = users.run("create users shards=4\nindex create email unique\n");
        assert_eq!(created.code, 0, "{created:?}");
        let mut shell = Conversation::start(&users.words());
        for n in 0..USERS {
            shell.done(&format!(r#"insert {{"_id": "user-{n}", "email": "{n}@example.com"}}"#));
        }
        shell.kill();
        users
    }

    fn words(&self) -> Vec<&str> {
        self.opening.iter().map(String::as_str).chain(["--keep-going"]).collect()
    }

    fn run(&self, script: &str) -> Ran {
        run(&self.words(), script)
    }

    fn path(&self) -> &str {
        self.place.path().to_str().expect("UTF-8")
    }

    fn is_ready(&self) -> bool {
        self.run("count\nconstraints").objects()[1]["unique"][0]["ready"] == true
    }

    /// Inserts the address of each document again, and returns how many are accepted.
    fn insert_again(&self) -> usize {
        let found = self.run("readall").objects().remove(0);
        let documents = found["documents"].as_array().expect("a list");
        assert!(!documents.is_empty());
        let insert = |it: &serde_json::Value| format!(r#"insert {{"email": {}}}"#, it["email"]);
        let script = documents.iter().map(insert).collect::<Vec<_>>().join("\n");
        self.run(&script).objects().iter().filter(|answer| answer["ok"] == true).count()
    }
}

/// Damages an early write of a document, so that its shard loses the claims that follow. Returns
/// the segment.
fn damage_log(directory: &Path) -> PathBuf {
    let files = fs::read_dir(directory.join("wal")).expect("a folder");
    for file in files.map(|file| file.expect("an entry").path()) {
        let mut bytes = fs::read(&file).expect("readable");
        let address = b"5@example.com";
        if let Some(at) = bytes.windows(address.len()).position(|it| it == address) {
            bytes[at] ^= 0xff;
            fs::write(&file, bytes).expect("writable");
            return file;
        }
    }
    panic!("the log lacks the document");
}

/// Repairs the log as release 0.1.3 does, which leaves the index ready.
fn with_lost_claims() -> Users {
    let users = Users::crashed(&[]);
    assert_eq!(run(&["check", users.path()], "").code, 0, "a crash loses no claim");
    damage_log(users.place.path());
    let offline = Offline::open(&Env::real(), users.place.path()).expect("it is not in use");
    let first = [(GroupId::METADATA, frame::encode(&Command::LogWasLost))].into();
    offline.plan_mended_log(&first, &|_, _| true).expect("plans").apply().expect("repairs");
    users
}

#[test]
fn a_repair_needs_consent_and_restores_the_unique_index() {
    let users = Users::crashed(&[]);
    let segment = damage_log(users.place.path());
    let damaged = fs::read(&segment).expect("readable");

    let refused = run(&["check", "--repair", users.path()], "y\n");
    assert!(refused.code == 65 && refused.err.contains("--yes"), "{refused:?}");
    assert!(fs::read(&segment).expect("it stays") == damaged);

    let repaired = run(&["check", "--repair", "--yes", users.path()], "");
    assert_eq!(repaired.code, 0, "{repaired:?}");
    assert_eq!(run(&["check", users.path()], "").code, 0);
    assert_eq!((users.is_ready(), users.insert_again()), (true, 0));
}

#[cfg(unix)]
#[test]
fn a_person_is_asked_before_writes_are_dropped() {
    let users = Users::crashed(&[]);
    damage_log(users.place.path());
    for (answer, code) in [("n\r", 65), ("y\r", 0)] {
        let words = ["check", "--repair", users.path()];
        let mut terminal = crate::support::terminal::Terminal::start(200, &words, &[]);
        terminal.until("permanently? [y/N] ");
        terminal.press(answer);
        assert_eq!(terminal.end(), Some(code));
    }
}

#[test]
fn check_finds_missing_claims_and_a_repair_takes_them() {
    let users = with_lost_claims();
    let found = run(&["check", users.path()], "");
    let fault = "the unique index 'email' of database 'users' lacks the values of";
    assert!(found.code == 65 && found.err.contains(fault), "{found:?}");

    let repaired = run(&["check", "--repair", users.path()], "");
    assert_eq!(repaired.code, 0, "{repaired:?}");
    assert_eq!((users.is_ready(), users.insert_again()), (true, 0));
}

#[test]
fn an_index_with_duplicates_is_not_ready_until_they_are_gone() {
    let users = with_lost_claims();
    assert!(users.insert_again() > 0);

    let failed = run(&["check", "--repair", users.path()], "");
    assert!(failed.code == 65 && failed.err.contains("@example.com"), "{failed:?}");
    assert_eq!((users.is_ready(), users.insert_again()), (false, 0));
    assert_eq!(run(&["check", users.path()], "").code, 65);

    let deleted = users.run("delete_many lambda d: not d['_id'].startswith('user-')");
    assert_eq!(deleted.code, 0, "{deleted:?}");
    assert_eq!(run(&["check", "--repair", users.path()], "").code, 0);
    assert_eq!((users.is_ready(), users.insert_again()), (true, 0));
}

#[test]
fn a_repaired_worker_makes_its_unique_indexes_not_ready() {
    let users = Users::crashed(&ONE_WORKER);
    let worker = users.place.path().join("worker-1");
    damage_log(&worker);
    let repaired = run(&["--yes", "check", "--repair", worker.to_str().expect("UTF-8")], "");
    assert_eq!(repaired.code, 0, "{repaired:?}");
    assert!(!users.is_ready());

    assert_eq!(users.run("index create email unique").code, 0);
    assert_eq!((users.is_ready(), users.insert_again()), (true, 0));
}
