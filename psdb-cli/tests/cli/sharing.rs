//! Proves that processes share a directory, and that one takes over when its owner ends. The
//! processes are shells, and this test program is the application.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use psdb::{Cluster, Database, Document, Error, OpenOptions, Outcome, Shared, Wait as _};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Conversation, psdb, run};

/// How long a test waits for a condition.
const PATIENCE: Duration = Duration::from_mins(1);
/// Users without an account, for tests that root runs.
const USERS: [u32; 2] = [60_001, 60_002];

fn place() -> (TempDir, String) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("data").to_str().expect("UTF-8").to_owned();
    (directory, path)
}

fn open(path: &str) -> Shared {
    psdb::open(path).wait().expect("it opens")
}

fn impatient() -> OpenOptions {
    let mut options = OpenOptions::default();
    options.client.timeout = Duration::from_millis(300);
    options
}

/// A shell that has opened the directory, and uses the database `c`.
fn shell(path: &str) -> Conversation {
    let mut shell = Conversation::start(&["--data-dir", path, "-o", "json"]);
    if shell.done("list")["databases"] == json!([]) {
        shell.done("create c");
    }
    shell.done("use c");
    shell
}

fn id(text: &str) -> psdb::DocumentId {
    psdb::DocumentId::new(text)
}

fn count(database: &Database) -> u64 {
    database.count_all().wait().expect("a count").count
}

fn owner_of(path: &str) -> u32 {
    fs::read_to_string(Path::new(path).join("lock"))
        .expect("a lock file")
        .parse()
        .expect("a process id")
}

fn until(what: &str, is_reached: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_reached() {
        assert!(begun.elapsed() < PATIENCE, "{what}");
        std::thread::yield_now();
    }
}

/// Sends SIGSTOP, and waits for its effect. On a busy machine a thread may answer before that.
fn stop(shell: &Conversation) {
    shell.signal("STOP");
    until("all threads are stopped", || {
        let threads = fs::read_dir(format!("/proc/{}/task", shell.id())).expect("it runs");
        let mut states =
            threads.flatten().flat_map(|it| fs::read_to_string(it.path().join("stat")));
        states.all(|state| state.contains(") T "))
    });
}

/// Plays an owner: has its lock and its socket, and does nothing else.
fn mock_owner(path: &str) -> (fs::File, UnixListener) {
    fs::create_dir_all(path).expect("a directory");
    let lock = fs::File::create(Path::new(path).join("socket.lock")).expect("a file");
    lock.lock().expect("it is free");
    (lock, UnixListener::bind(Path::new(path).join("socket")).expect("a socket"))
}

fn greet(stream: &mut UnixStream, protocol: u32, is_ready: bool) {
    let greeting = [8, protocol as u8, 18, 3, b'9', b'.', b'9', 24, is_ready.into()];
    stream.write_all(&[&9_u32.to_le_bytes()[..], &greeting].concat()).expect("it is connected");
}

/// Makes `path` a new directory of the first user, and returns a function that prepares a shell of
/// a user there. Returns `None` unless this is root, who alone can start such processes.
fn of_user(path: &str) -> Option<impl Fn(u32) -> Command> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }
    let outside = Path::new(path).parent().expect("it is in a temporary directory");
    let program = outside.join("psdb");
    // A copy by this process could be inherited by a child of another test, and be busy.
    let copy = Command::new("cp").arg(env!("CARGO_BIN_EXE_psdb")).arg(&program).status();
    assert!(copy.expect("it runs").success());
    allow(outside);

    let _missing = fs::remove_dir_all(path);
    fs::create_dir(path).expect("a directory");
    chown(path, Some(USERS[0]), Some(USERS[0])).expect("root may");
    Some(move |user| {
        let mut command = Command::new(&program);
        command.env_clear().current_dir(outside).uid(user).gid(user).args(["--data-dir", path]);
        command
    })
}

fn allow(path: &Path) {
    fs::set_permissions(path, fs::Permissions::from_mode(0o777)).expect("its owner may");
}

/// Everything below `path`. It follows no link.
fn tree(path: &Path) -> Vec<PathBuf> {
    if path.is_symlink() {
        return Vec::new();
    }
    let entries = fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path());
    entries.flat_map(|entry| tree(&entry).into_iter().chain([entry])).collect()
}

/// Each count makes a new version. So it is there once if no other answer has its version, and the
/// versions without an answer are at most the requests that were under way in killed processes.
#[test]
fn four_processes_count_while_the_owner_is_killed_fifty_times() {
    const KILLS: u64 = 50;
    const COUNTS: usize = 12;
    let (_directory, path) = place();
    let mut shells: Vec<_> = (0..4).map(|_| shell(&path)).collect();
    shells[0].done(r#"insert {"_id": "n"}"#);
    let mut acknowledged = std::collections::BTreeMap::<u32, u64>::new();
    let (mut versions, mut killed) = (BTreeSet::new(), BTreeSet::new());

    for round in 0..KILLS as usize {
        let mut note = |process: u32, line: &str| {
            let answer: Value = serde_json::from_str(line).unwrap();
            let version = answer["version"].as_u64().unwrap_or_else(|| panic!("{line}"));
            assert!(versions.insert(version), "two counts have version {version}");
            *acknowledged.entry(process).or_default() += 1;
        };
        for shell in &mut shells {
            let id = shell.id();
            let update = format!("update n lambda d: {{'p{id}': d.get('p{id}', 0) + 1}}");
            (0..COUNTS).for_each(|_| shell.send(&update));
        }

        // The owner is killed while the others are in the middle of their counts.
        let owner = owner_of(&path);
        let owner = shells.remove(shells.iter().position(|shell| shell.id() == owner).unwrap());
        let early = 1 + round % 4;
        (0..early).for_each(|_| note(shells[0].id(), &shells[0].line()));
        let id = owner.id();
        owner.kill().0.iter().for_each(|line| note(id, line));
        killed.insert(id);

        for (number, shell) in shells.iter().enumerate() {
            let read = if number == 0 { early } else { 0 };
            (read..COUNTS).for_each(|_| note(shell.id(), &shell.line()));
        }
        shells.push(shell(&path));
    }

    let counts = open(&path).client().database("c").get(&id("n")).wait().unwrap().unwrap();
    let counts: Value = serde_json::from_str(&counts.to_json()).unwrap();
    let mut stored = 0;
    for process in acknowledged.keys().chain(&killed).collect::<BTreeSet<_>>() {
        let own = counts[format!("p{process}")].as_u64().unwrap_or(0);
        let known = acknowledged.get(process).copied().unwrap_or(0);
        assert!(own == known || own == known + 1 && killed.contains(process), "{own}, {known}");
        stored += own;
    }
    assert_eq!(counts["_version"], stored + 1);
    println!("{} counts were acknowledged, {stored} are stored", versions.len());
    for shell in shells {
        assert_eq!(shell.end().code, 0);
    }
}

#[test]
fn the_shell_queries_changes_and_saves_the_data_of_an_application() {
    let (directory, path) = place();
    let application = open(&path);
    let notes = application.client().create_database("c").shards(4).wait().unwrap();
    notes.insert_one(&json!({"_id": "a", "n": 1})).wait().unwrap();

    let file = directory.path().join("more.ndjson");
    fs::write(&file, "{\"n\": 2}\n{\"n\": 3}\n").unwrap();
    let saved = directory.path().join("saved");
    let mut shell = shell(&path);
    shell.done(&format!("import {}", file.display()));
    for line in ["begin", "update a {\"n\": 4}", "insert {\"n\": 5}", "commit"] {
        shell.done(line);
    }
    assert_eq!(shell.done("count lambda d: d['n'] > 2")["count"], 3);
    shell.done(&format!("backup {}", saved.display()));
    assert_eq!((shell.end().code, count(&notes), application.is_owner()), (0, 4, true));
    let verified = Cluster::verify_backup(&saved).wait().unwrap();
    assert_eq!(verified.databases, [("c".to_owned(), 4)]);

    let users = run(&["--data-dir", &path, "user", "list"], "");
    assert!(users.err.contains("has no users"), "{users:?}");

    // What needs the files is refused.
    let checked = run(&["check", &path], "");
    assert!(checked.code == 1 && checked.err.contains("process"), "{checked:?}");
    assert!(matches!(Cluster::open(&path).wait(), Err(Error::DirectoryInUse { .. })));
    application.close().wait().unwrap();
    assert!(!Path::new(&path).join("socket").exists());
    assert_eq!(run(&["check", &path], "").code, 0);
}

#[test]
fn a_shell_that_is_terminated_leaves_the_queue_of_a_lock() {
    let (_directory, path) = place();
    let mut owner = shell(&path);
    let application = open(&path);
    let waiting = || application.client().locks().wait().unwrap()[0].waiting;
    owner.done("lock acquire job ttl=1h");

    let mut other = shell(&path);
    other.send("lock acquire job wait=1h");
    until("it waits", || waiting() == 1);
    assert_eq!(other.terminate().0, Some(15));
    assert_eq!(waiting(), 0);
}

#[test]
fn an_application_joins_a_shell_and_takes_over_with_its_locks_and_transactions() {
    for is_killed in [false, true] {
        let (_directory, path) = place();
        let owner = shell(&path);
        let application = open(&path);
        let (client, mut other) = (application.client(), shell(&path));
        let notes = client.database("c");
        let large = json!({"text": "x".repeat(100 << 10)});
        notes.insert_many(&vec![large; 100]).wait().unwrap();
        assert!(!application.is_owner());

        let lease = client.lock("job").ttl(PATIENCE).acquire().wait().unwrap();
        let cursor = notes.find_all().wait().unwrap();
        other.done("begin");
        other.done(r#"insert {"_id": "t"}"#);
        if is_killed {
            owner.kill();
        } else {
            assert_eq!(owner.end().code, 0);
        }

        other.done("commit");
        assert_eq!(other.end().code, 0);
        until("it takes over without a request", || application.is_owner());
        let rest: Result<Vec<Document>, _> = cursor.try_collect().wait();
        assert!(matches!(rest, Err(Error::CursorExpired { .. })), "{:?}", rest.err());
        assert_eq!(count(&notes), 101);
        let second = client.lock("job").acquire().wait();
        assert!(matches!(second, Err(Error::LockHeld { .. })), "{second:?}");
        client.lock("job").release(lease.token()).wait().unwrap();

        application.close().wait().unwrap();
        let closed = notes.count_all().wait().unwrap_err().to_string();
        assert!(closed.contains("was closed") && !application.is_owner(), "{closed}");
    }
}

#[test]
fn a_query_through_the_socket_shows_no_half_of_a_transaction() {
    let (_directory, path) = place();
    let (owner, joined) = (open(&path), open(&path));
    let accounts = owner.client().create_database("c").shards(4).wait().unwrap();
    let zeros: Vec<_> = (0..8).map(|id| json!({"_id": id.to_string(), "n": 0})).collect();
    accounts.insert_many(&zeros).wait().unwrap();

    std::thread::scope(|threads| {
        let writer = threads.spawn(|| {
            let mut shell = shell(&path);
            for n in 1..=60 {
                shell.done("begin");
                (0..8).for_each(|id| drop(shell.done(&format!("update {id} {{\"n\": {n}}}"))));
                shell.done("commit");
            }
            shell.end()
        });
        let accounts = joined.client().database("c");
        while !writer.is_finished() {
            let even = accounts.count("lambda d: d['n'] % 2 == 0").wait().unwrap().count;
            assert!(even == 0 || even == 8, "{even}");
        }
    });
}

#[test]
fn a_stopped_owner_is_not_replaced_and_a_stopped_client_delays_no_other() {
    let (_directory, path) = place();
    let mut owner = shell(&path);
    let application = psdb::open_with(&path, impatient()).wait().unwrap();
    let notes = application.client().database("c");
    let patient = application.client().with_timeout(PATIENCE).database("c");
    patient.insert_one(&json!({})).wait().unwrap();

    stop(&owner);
    let error = psdb::open_with(&path, impatient()).wait().unwrap_err();
    assert!(error.to_string().contains("may be stopped"), "{error}");
    assert!(!error.to_string().contains("node-1"), "{error}");
    let error = notes.insert_one(&json!({"_id": "a"})).wait().unwrap_err();
    assert!(matches!(error, Error::Unavailable { outcome: Outcome::Unknown, .. }), "{error}");
    assert!(!application.is_owner());
    owner.signal("CONT");
    patient.insert_one(&json!({"_id": "b", "text": "x".repeat(8 << 20)})).wait().unwrap();

    let mut stopped = shell(&path);
    stopped.done("begin");
    stopped.done(r#"update b {"text": ""}"#);
    stopped.send("query lambda d: True");
    stop(&stopped);
    owner.done("list");
    assert_eq!(owner.end().code, 0);
    assert_eq!(patient.update_one(&id("b"), &json!({"n": 1})).wait().unwrap().version, 2);
    stopped.kill();
    assert_eq!(patient.update_one(&id("b"), &json!({"n": 2})).wait().unwrap().version, 3);
}

#[test]
fn many_processes_create_a_directory_with_a_long_path_at_once() {
    let (directory, _) = place();
    let long = directory.path().join("long".repeat(50));
    fs::create_dir(&long).unwrap();
    let start = |number| {
        let commands = ["-c", &format!("create c{number}"), "-c", "list"].map(str::to_owned);
        psdb().current_dir(&long).args(["--data-dir", "a/data"]).args(commands).spawn().unwrap()
    };
    for child in (0..12).map(start).collect::<Vec<_>>() {
        let ended = child.wait_with_output().unwrap();
        assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    }

    let path = long.join("a/data");
    let (first, second) = (open(path.to_str().unwrap()), open(path.to_str().unwrap()));
    assert!(first.is_owner() && !second.is_owner());
    assert_eq!(second.client().list_databases().wait().unwrap().len(), 12);
}

#[test]
fn a_database_stays_open_while_it_is_used_and_is_never_confused_with_another() {
    let (directory, path) = place();
    let notes = open(&path).client().create_database("c").wait().unwrap();
    let link = directory.path().join("current");
    symlink(&path, &link).unwrap();
    let joined = open(link.to_str().unwrap());
    fs::remove_file(link).unwrap();
    assert!(!joined.is_owner());
    drop(notes);
    until("it takes over from a dropped owner", || joined.is_owner());

    let notes = open(&path).client().database("c");
    fs::rename(&path, directory.path().join("old")).unwrap();
    let _other = open(&path).client().create_database("c").wait().unwrap();
    let _has_lost_its_files = joined.close().wait();
    let error = notes.count_all().wait().unwrap_err().to_string();
    assert!(error.contains("removed or replaced"), "{error}");
    assert!(!open(&path).is_owner(), "the other one keeps its socket");
}

#[test]
fn opening_waits_for_a_long_recovery_and_refuses_another_protocol() {
    let (_directory, path) = place();
    let (_lock, listener) = mock_owner(&path);
    let opening = std::thread::spawn(move || psdb::open_with(path, impatient()).wait());
    let (mut stream, _) = listener.accept().unwrap();

    // The recovery is longer than the time for which an owner may be silent.
    let begun = Instant::now();
    stream.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
    while begun.elapsed() < Duration::from_millis(2_500) {
        greet(&mut stream, psdb::internal::transport::PROTOCOL, false);
        assert!(std::io::Read::read(&mut stream, &mut [0]).is_err(), "it waits, and is silent");
    }
    greet(&mut stream, psdb::internal::transport::PROTOCOL + 1, true);
    let error = opening.join().unwrap().unwrap_err().to_string();
    assert!(error.contains("runs psdb 9.9") && error.contains("cannot work with"), "{error}");
}

/// After a fork, the child keeps the sockets of a killed owner open.
#[test]
fn an_owner_is_replaced_although_its_connections_stay_open() {
    let (_directory, path) = place();
    assert_eq!(shell(&path).end().code, 0);
    let (lock, listener) = mock_owner(&path);
    let opening = std::thread::spawn(move || [open(&path), open(&path)]);
    let _streams = [(); 2].map(|()| {
        let (mut stream, _) = listener.accept().unwrap();
        greet(&mut stream, psdb::internal::transport::PROTOCOL, true);
        stream
    });
    let joined = opening.join().unwrap();

    lock.unlock().unwrap();
    for shared in &joined {
        shared.client().database("c").insert_one(&json!({})).wait().unwrap();
    }
    assert_eq!(joined.iter().filter(|shared| shared.is_owner()).count(), 1);
}

#[test]
fn only_the_same_user_and_root_join_and_root_does_not_take_over() {
    let (_directory, path) = place();
    let owner = shell(&path);
    let files = ["socket", "socket.lock"].map(|name| Path::new(&path).join(name));
    for file in &files {
        assert_eq!(fs::metadata(file).unwrap().mode() & 0o777, 0o600);
    }
    assert_eq!(owner.end().code, 0);

    let Some(as_user) = of_user(&path) else { return };
    let mut owner = as_user(USERS[0]).stdin(Stdio::piped()).spawn().unwrap();
    until("it listens", || Path::new(&path).join("identity").exists());
    assert!(as_user(USERS[0]).args(["create", "c"]).output().unwrap().status.success());

    let refusal = || String::from_utf8(as_user(USERS[1]).arg("list").output().unwrap().stderr);
    assert!(refusal().unwrap().contains("which belongs to another user"));
    for file in &files {
        allow(file);
    }
    assert!(refusal().unwrap().contains("which belongs to another user"));

    let root = psdb::open_with(&path, impatient()).wait().unwrap();
    let patient = root.client().with_timeout(PATIENCE).database("c");
    assert_eq!(count(&patient), 0);
    assert!(owner.wait().unwrap().success());
    let error = root.client().list_databases().wait().unwrap_err().to_string();
    assert!(error.contains("root does not take over"), "{error}");
    let mut owner = as_user(USERS[0]).stdin(Stdio::piped()).spawn().unwrap();
    assert_eq!(count(&patient), 0);
    assert!(owner.wait().unwrap().success());
}

#[test]
fn a_user_shares_and_keeps_a_directory_that_root_has_opened_first() {
    let (_directory, path) = place();
    let Some(as_user) = of_user(&path) else { return };
    let foreign = || {
        let is_foreign = |file: &PathBuf| {
            fs::metadata(file).is_ok_and(|it| (it.uid(), it.gid()) != (USERS[0], USERS[0]))
        };
        tree(Path::new(&path)).into_iter().filter(is_foreign).collect::<Vec<_>>()
    };
    let inserts = |user| as_user(user).args(["-d", "c", "insert", "{}"]).output().unwrap();

    let mut root = shell(&path);
    assert!(inserts(USERS[0]).status.success(), "{:?}", inserts(USERS[0]));
    let socket = fs::metadata(Path::new(&path).join("socket")).unwrap();
    assert_eq!((socket.uid(), socket.mode() & 0o777), (USERS[0], 0o600));
    allow(&Path::new(&path).join("socket"));
    allow(&Path::new(&path).join("socket.lock"));
    assert!(String::from_utf8(inserts(USERS[1]).stderr).unwrap().contains("another user"));
    assert_eq!(root.done("count")["count"], 1);
    assert_eq!((root.end().code, foreign()), (0, vec![]));

    // An offline tool creates a log, and a killed root leaves its socket.
    fs::remove_dir_all(Path::new(&path).join("wal")).unwrap();
    run(&["check", "--repair", "--yes", &path], "");
    assert!(Path::new(&path).join("wal").exists());
    shell(&path).kill();
    assert!(inserts(USERS[0]).status.success());
    assert_eq!(foreign(), Vec::<PathBuf>::new());
}

#[test]
fn root_follows_no_link_in_the_directory_of_a_user() {
    let (directory, path) = place();
    let Some(_as_user) = of_user(&path) else { return };
    let outside = directory.path().join("outside");
    let secret = outside.join("lock");
    fs::create_dir(&outside).unwrap();
    fs::write(&secret, "of root").unwrap();
    let mode = fs::metadata(&secret).unwrap().mode();

    let files = ["lock", "socket.lock", "socket", "socket.part", "identity.part", "kept"];
    let files = files.into_iter().chain(["wal/lock", "wal/00000001.log.tmp", "groups/lock"]);
    let links = files.flat_map(|name| [(name, "lock"), (name, "new"), (name, "hard")]);
    for (name, target) in links.chain([("wal", ""), ("groups", "")]) {
        for entry in tree(Path::new(&path)) {
            fs::remove_file(&entry).or_else(|_| fs::remove_dir(&entry)).unwrap();
        }
        let link = Path::new(&path).join(name);
        fs::create_dir_all(link.parent().unwrap()).unwrap();
        match target {
            "hard" => fs::hard_link(&secret, &link).unwrap(),
            _ => symlink(outside.join(target), &link).unwrap(),
        }

        let ran = run(&["--data-dir", &path, "create", "c"], "");
        let is_refused = ["is a link", "has not written"].iter().any(|it| ran.err.contains(it));
        assert!(ran.code == 0 || is_refused, "{name}: {ran:?}");
        let found = fs::metadata(&secret).unwrap();
        assert_eq!((found.uid(), found.mode()), (0, mode), "{name} -> {target}");
        assert_eq!(fs::read_to_string(&secret).unwrap(), "of root", "{name} -> {target}");
        assert_eq!(tree(&outside), std::slice::from_ref(&secret), "{name} -> {target}");
    }
}

#[test]
fn the_owner_of_a_directory_can_keep_its_log_behind_a_link() {
    let (directory, path) = place();
    let other_disk = directory.path().join("other");
    fs::create_dir(&other_disk).unwrap();
    fs::create_dir(&path).unwrap();
    symlink(&other_disk, Path::new(&path).join("wal")).unwrap();

    assert_eq!(shell(&path).end().code, 0);
    assert!(other_disk.join("00000001.log").exists());
}

#[test]
fn no_process_writes_when_the_directory_is_removed_and_the_next_keeps_its_socket() {
    let (_directory, path) = place();
    let (owner, joined) = (open(&path), open(&path));
    let notes = joined.client().create_database("c").wait().unwrap();
    fs::remove_dir_all(&path).unwrap();
    let mut next = shell(&path);

    let error = notes.insert_one(&json!({})).wait().unwrap_err().to_string();
    assert!(error.contains("removed or replaced"), "{error}");
    owner.client().database("c").insert_one(&json!({})).wait().unwrap_err();
    for old in [owner, joined] {
        let _has_lost_its_files = old.close().wait();
    }

    let again = open(&path);
    again.client().database("c").insert_one(&json!({})).wait().unwrap();
    assert!(!again.is_owner());
    assert_eq!(next.done("count")["count"], 1);
}
