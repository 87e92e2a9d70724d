//! Proves that a data directory can be checked, repaired and exported while no process uses it:
//! damage has exit code 65 and is reported with file and offset, and undamaged documents can be
//! read.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::support::run;

/// The documents in the database `notes`.
const DOCUMENTS: usize = 300;
/// The size of a page in a page file.
const PAGE_BYTES: usize = 8_192;

/// The directory of an embedded database that was closed. `notes` has [`DOCUMENTS`] documents.
fn directory() -> (tempfile::TempDir, String) {
    let place = tempfile::tempdir().expect("a temporary directory");
    let path = place.path().join("data").to_str().expect("UTF-8").to_owned();
    let mut script = "create notes [\"n\"] shards=1\nuse notes\n".to_owned();
    for n in 0..DOCUMENTS {
        let text = "x".repeat(200);
        let document = serde_json::json!({"_id": format!("{n:04}"), "n": n, "text": text});
        writeln!(script, "insert {document}").expect("a string takes everything");
    }
    let ran = run(&["--data-dir", &path], &script);
    assert_eq!(ran.code, 0, "{}", ran.err);
    (place, path)
}

/// The page file of the shard with the documents, which is the largest one.
fn largest(path: &str) -> PathBuf {
    let files = fs::read_dir(Path::new(path).join("groups")).expect("a folder of groups");
    let files = files.map(|file| file.expect("an entry").path());
    let size = |file: &PathBuf| fs::metadata(file).expect("a file").len();
    files.max_by_key(size).expect("there are page files")
}

/// Damages a page of documents, but not a page above all others. Returns the file and the offset.
fn damage(path: &str) -> (PathBuf, usize) {
    let file = largest(path);
    let whole = fs::read(&file).expect("readable");
    for sector in (2 * PAGE_BYTES..whole.len()).step_by(512) {
        let mut bytes = whole.clone();
        bytes[sector + 4] ^= 0x40;
        fs::write(&file, &bytes).expect("writable");
        let ran = run(&["-d", "notes", "export", "--offline", path], "");
        if ran.code == 65 && ran.out.lines().count() > DOCUMENTS / 2 {
            return (file, sector);
        }
    }
    panic!("no page of {} matters", file.display());
}

/// `check` finds no damage in a directory that was closed, and `--repair` changes nothing.
#[test]
fn an_undamaged_directory_has_exit_code_0() {
    let (_place, path) = directory();
    let ran = run(&["-o", "json", "check", &path], "");
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    let answer = &ran.objects()[0];
    assert_eq!(answer["ok"], true);
    assert_eq!(answer["files"].as_array().expect("a list").len(), 2);
    assert_eq!(answer["log"]["sealed"], true);

    let ran = run(&["-o", "simple", "check", "--repair", &path], "");
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    assert!(ran.out.contains("no damage found"), "{}", ran.out);
}

/// Damage is reported with its file and offset, and most documents can still be exported.
#[test]
fn damage_is_named_and_the_rest_can_be_read() {
    let (place, path) = directory();
    let (file, offset) = damage(&path);

    let ran = run(&["check", &path], "");
    assert_eq!(ran.code, 65, "{}{}", ran.out, ran.err);
    let name = file.display().to_string();
    let place_in_file = format!("offset {offset}");
    assert!(ran.err.contains(&name) && ran.err.contains(&place_in_file), "{}", ran.err);

    let json = run(&["-o", "json", "check", &path], "");
    let answer = &json.objects()[0];
    assert_eq!(answer["error"]["code"], "DATA_LOSS");
    assert_eq!(answer["damages"][0]["offset"], offset);

    // An export has the documents that can be read.
    let target = place.path().join("saved.ndjson");
    let target = target.to_str().expect("UTF-8");
    let ran = run(&["-d", "notes", "export", "--offline", &path, target], "");
    assert_eq!(ran.code, 65, "{}{}", ran.out, ran.err);
    let saved = fs::read_to_string(target).expect("it was written").lines().count();
    assert!(saved > DOCUMENTS / 2 && saved <= DOCUMENTS, "{saved} documents saved");

    // Programs get the number of exported documents and the damage in one object.
    let ran = run(&["-o", "json", "-d", "notes", "export", "--offline", &path, target], "");
    let answers = ran.objects();
    assert_eq!((ran.code, answers.len()), (65, 1), "{}", ran.out);
    assert_eq!((&answers[0]["ok"], &answers[0]["exported"]), (&false.into(), &saved.into()));
    assert_eq!(answers[0]["damages"][0]["offset"], offset);

    // Documents cannot be repaired, and the answer does not say that they were.
    let ran = run(&["-o", "json", "check", "--repair", &path], "");
    let answer = &ran.objects()[0];
    assert_eq!((ran.code, &answer["repaired"]), (65, &serde_json::json!([])), "{answer}");
    let left = answer["unrepaired"].as_array().expect("a list");
    assert!(left.len() == 1 && left[0].to_string().contains("cannot be repaired"), "{answer}");

    let ran = run(&["-o", "simple", "-d", "notes", "export", "--offline", &path, target], "");
    assert!(ran.out.contains("documents in damaged places are missing"), "{}", ran.out);
    assert!(!ran.err.contains("may have been applied"), "an export writes no data: {}", ran.err);
}

/// A database can be exported by its number, and a number that does not exist is an error.
#[test]
fn a_database_without_a_name_is_exported_by_its_number() {
    let (place, path) = directory();
    let ran = run(&["-d", "1", "export", "--offline", &path], "");
    assert_eq!((ran.code, ran.out.lines().count()), (0, DOCUMENTS), "{}", ran.err);

    // A wrong number is an error that names it, and writes nothing.
    let target = place.path().join("saved.ndjson");
    let target = target.to_str().expect("UTF-8");
    for file in ["-", target] {
        let ran = run(&["-d", "4711", "export", "--offline", &path, file], "");
        assert_eq!((ran.code, &*ran.out), (3, ""), "{}", ran.err);
        assert!(ran.err.contains("'4711'"), "{}", ran.err);
    }
    assert!(!Path::new(target).exists());

    // Without any names there is no list to choose from.
    let empty = place.path().join("empty").to_str().expect("UTF-8").to_owned();
    fs::create_dir(&empty).expect("a new directory");
    assert_eq!(run(&["--data-dir", &empty, "list"], "").code, 0);
    let ran = run(&["export", "--offline", &empty], "");
    assert_eq!(ran.code, 2, "{}", ran.err);
    assert!(
        ran.err.contains("no database was found") && !ran.err.contains("there are"),
        "{}",
        ran.err
    );
}

/// The directory of a worker has no names. Without the right number, the command lists the
/// databases in it. The directory of a master has the number of each name.
#[test]
fn the_databases_of_a_worker_are_listed_with_their_numbers() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let path = place.path().to_str().expect("UTF-8");
    let script = r#"create films shards=2
        create gone
        create users
        use films
        insert {"title": "Alien", "year": 1979}
        insert {"title": "Jaws", "year": 1975}
        insert {"title": "Heat", "year": 1995}
        use users
        insert {"name": "Ada"}
        delete gone --yes"#;
    let dev = ["dev", "--masters", "1", "--workers", "1", "--shards", "2", "--data-dir", path];
    let ran = run(&dev, script);
    assert_eq!(ran.code, 0, "{}", ran.err);

    let worker = format!("{path}/worker-1");
    for (chosen, code) in [(&[][..], 2), (&["-d", "films"], 3), (&["-d", "7"], 3)] {
        let ran = run(&[chosen, &["export", "--offline", &worker]].concat(), "");
        assert_eq!((ran.code, &*ran.out), (code, ""), "{chosen:?}: {}", ran.err);
        for line in [
            "database 1: 3 documents, with fields such as title, year\n",
            "database 3: 1 document, with fields such as name\n",
        ] {
            assert!(ran.err.contains(line), "{chosen:?}: {}", ran.err);
        }
    }
    let ran = run(&["-d", "3", "export", "--offline", &worker], "");
    assert_eq!((ran.code, &ran.objects()[0]["name"]), (0, &"Ada".into()), "{}", ran.err);
    assert!(!ran.err.contains("database 1"), "{}", ran.err);

    let ran = run(&["export", "--offline", &format!("{path}/master-1")], "");
    for line in ["database 1: films\n", "database 3: users\n"] {
        assert!(ran.err.contains(line), "{}", ran.err);
    }

    // A master has no documents, whether or not its log and its page file are damaged.
    let master = format!("{path}/master-1");
    let refused = |database| {
        let ran = run(&["-d", database, "export", "--offline", &master], "");
        assert!(ran.code == 3 && ran.err.contains("a master has no documents"), "{ran:?}");
        ran.err
    };
    refused("films");
    let log = format!("{master}/wal/00000001.log");
    let mut bytes = fs::read(&log).expect("readable");
    bytes[100] ^= 0x40;
    fs::write(&log, bytes).expect("writable");
    assert!(refused("films").contains("00000001.log is damaged"));
    fs::write(largest(&master), vec![0x5a; 4 * PAGE_BYTES]).expect("writable");
    refused("films");
    refused("1");
}

/// A database is listed also when its only shard is damaged.
#[test]
fn a_database_in_a_damaged_shard_is_listed() {
    let (_place, path) = directory();
    damage(&path);
    let ran = run(&["-d", "7", "export", "--offline", &path], "");
    assert_eq!((ran.code, &*ran.out), (65, ""), "{}", ran.err);
    let line = ran.err.lines().find(|line| line.starts_with("database 1: "));
    assert!(line.is_some_and(|line| line.ends_with("fields such as n, text")), "{}", ran.err);
}

/// An export that can read no document leaves the existing target file as it was.
#[test]
fn a_target_stays_as_it_was_when_nothing_can_be_read() {
    let (place, path) = directory();
    fs::write(largest(&path), vec![0x5a; 4 * PAGE_BYTES]).expect("writable");
    let folder = place.path().join("out");
    let target = place.path().join("out/saved.ndjson");
    fs::create_dir(&folder).expect("writable");
    fs::write(&target, "of yesterday").expect("writable");
    let target = target.to_str().expect("UTF-8");

    let ran = run(&["-d", "notes", "export", "--offline", &path, target], "");
    assert_eq!(ran.code, 65, "{}{}", ran.out, ran.err);
    assert_eq!(fs::read_to_string(target).expect("it is there"), "of yesterday", "{}", ran.err);
    assert_eq!(fs::read_dir(&folder).expect("a folder").count(), 1, "nothing else was left");
}

/// The names in a directory.
fn names(folder: &Path) -> BTreeSet<OsString> {
    let entries = fs::read_dir(folder).expect("a folder");
    entries.map(|entry| entry.expect("an entry").file_name()).collect()
}

/// An export leaves no temporary file in the data directory.
#[test]
fn an_export_leaves_no_temporary_file() {
    let (_place, path) = directory();
    let groups = Path::new(&path).join("groups");
    let before = names(&groups);
    assert_eq!(run(&["-d", "notes", "export", "--offline", &path], "").code, 0);
    assert_eq!(names(&groups), before);
}

/// A signal that ends an export, online or offline, removes its partial file. An export that was
/// started with SIGHUP ignored, as by `nohup`, still ignores it.
#[cfg(target_os = "linux")]
#[test]
fn a_signal_removes_the_partial_file_of_an_export() {
    use std::os::unix::process::ExitStatusExt as _;
    use std::process::Command;

    use rustix::process::{Pid, Signal, kill_process};

    let (place, path) = directory();
    let lines = format!("{{\"text\": \"{}\"}}\n", "y".repeat(2_000)).repeat(5_000);
    assert_eq!(run(&["--data-dir", &path, "-d", "notes", "import", "-"], lines).code, 0);
    let folder = place.path().join("out");
    fs::create_dir(&folder).expect("writable");
    let target = folder.join("saved.ndjson");
    let online = ["--data-dir", &path, "export"];
    let offline = ["export", "--offline", &path];

    for (export, handling, signals, end) in [
        (online, "--default-signal", &[Signal::TERM][..], (None, Some(15))),
        (online, "--default-signal", &[Signal::HUP], (None, Some(1))),
        (online, "--ignore-signal=HUP", &[Signal::HUP, Signal::TERM], (None, Some(15))),
        (offline, "--default-signal", &[Signal::HUP], (None, Some(1))),
        (offline, "--default-signal", &[Signal::INT], (Some(130), None)),
    ] {
        let attempt = || {
            let mut command = Command::new("env");
            command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
            command.args([handling, env!("CARGO_BIN_EXE_psdb"), "-d", "notes"]);
            let mut running = command.args(export).arg(&target).spawn().expect("it starts");
            while names(&folder).is_empty() {
                assert!(running.try_wait().expect("it is ours").is_none() || target.exists());
                std::thread::yield_now();
            }
            for signal in signals {
                let _has_ended = kill_process(Pid::from_child(&running), *signal);
            }
            let status = running.wait().expect("it ends");
            // The export may be complete before the signal has an effect.
            fs::remove_file(&target).is_err().then_some(status)
        };
        let status = std::iter::repeat_with(attempt).take(20).flatten().next();
        let status = status.expect("a signal comes in time");
        assert_eq!((status.code(), status.signal()), end, "{export:?} {signals:?}");
        assert_eq!(names(&folder), BTreeSet::new(), "{export:?} {signals:?}");
    }
}

/// The target of an export can be a named pipe.
#[cfg(unix)]
#[test]
fn an_export_can_go_to_a_named_pipe() {
    let (place, path) = directory();
    let pipe = place.path().join("pipe");
    let made = std::process::Command::new("mkfifo").arg(&pipe).status();
    assert!(made.expect("mkfifo can be run").success());
    let name = pipe.to_str().expect("UTF-8").to_owned();
    let reader = std::thread::spawn(move || fs::read_to_string(pipe).expect("readable"));
    let ran = run(&["-o", "simple", "-d", "notes", "export", "--offline", &path, &name], "");
    assert_eq!((ran.code, &*ran.out), (0, "Exported 300 documents\n"), "{}", ran.err);
    assert_eq!(reader.join().expect("it was read").lines().count(), DOCUMENTS);
}

/// The end of the file's name decides the format of an export.
#[test]
fn an_export_has_the_form_of_its_file_name() {
    let (place, path) = directory();
    let export = ["-o", "json", "-d", "notes", "export", "--offline", &path];
    let target = place.path().join("saved.json");
    let target = target.to_str().expect("UTF-8");
    let ran = run(&[&export[..], &[target]].concat(), "");
    let answers = ran.objects();
    assert_eq!((ran.code, answers.len()), (0, 1), "{}", ran.err);
    assert_eq!(answers[0]["exported"], DOCUMENTS);
    let array = fs::read(target).expect("it was written");
    let array: Vec<serde_json::Value> = serde_json::from_slice(&array).expect("an array");
    assert_eq!((array.len(), &array[7]["n"]), (DOCUMENTS, &7.into()));

    // With -o json there is one object for each answer, so documents cannot go to standard output.
    for file in [&[][..], &["-"], &["saved.csv"]] {
        let ran = run(&[&export[..], file].concat(), "");
        assert_eq!((ran.code, ran.objects().len()), (2, 1), "{file:?}: {}", ran.out);
    }
}

/// A database that was closed is exported completely, and the export changes nothing.
#[test]
fn a_whole_database_is_exported() {
    let (_place, path) = directory();
    let ran = run(&["-d", "notes", "export", "--offline", &path], "");
    assert_eq!(ran.code, 0, "{}", ran.err);
    let objects = ran.objects();
    assert_eq!(objects.len(), DOCUMENTS);
    assert_eq!(objects[7]["n"], 7);

    let ran = run(&["export", "--offline", &path], "");
    assert_eq!(ran.code, 2, "which database?");
    assert!(ran.err.contains("notes"), "{}", ran.err);

    // The database opens again, and nothing was changed.
    let ran = run(&["--data-dir", &path, "-d", "notes", "-o", "simple", "count"], "");
    assert_eq!((ran.code, ran.out.trim()), (0, "300"), "{}", ran.err);
}

/// A directory without its log is not opened. `check` reports the missing log, and `--repair` makes
/// a new one.
#[test]
fn a_missing_log_is_reported_and_repair_makes_a_new_one() {
    let (_place, path) = directory();
    let page_file = largest(&path);
    let size = fs::metadata(&page_file).expect("a file").len();
    for entry in fs::read_dir(Path::new(&path).join("wal")).expect("a folder") {
        fs::remove_file(entry.expect("an entry").path()).expect("removable");
    }

    for _ in 0..3 {
        let ran = run(&["--data-dir", &path, "-d", "notes", "count"], "");
        assert_ne!(ran.code, 0, "{}", ran.out);
        assert!(ran.err.contains("the log is missing"), "{}", ran.err);
        assert!(ran.err.contains("psdb check --repair"), "{}", ran.err);
    }
    assert_eq!(fs::metadata(&page_file).expect("it stays").len(), size);

    let ran = run(&["check", &path], "");
    assert!(ran.code == 65 && ran.err.contains("the log is missing"), "{}{}", ran.out, ran.err);
    let ran = run(&["check", "--repair", &path], "");
    assert!(ran.code == 65 && ran.err.contains("--yes"), "{ran:?}");
    let ran = run(&["-o", "json", "check", "--repair", "--yes", &path], "");
    let answer = &ran.objects()[0];
    assert_eq!((ran.code, &answer["ok"]), (0, &true.into()), "{answer}");
    let repaired = answer["repaired"].to_string();
    assert!(repaired.contains("after the last checkpoints is lost"), "{answer}");
    let ran = run(&["--data-dir", &path, "-d", "notes", "-o", "simple", "count"], "");
    assert_eq!((ran.code, ran.out.trim()), (0, "300"), "{}", ran.err);
}

/// Each command names a file that is missing, also when the log cannot tell of it.
#[test]
fn a_missing_file_is_damage() {
    let has_damage = |words: &[&str], file: &str| {
        let ran = run(words, "");
        let told = ran.out + &ran.err;
        assert!(ran.code == 65 && told.contains(file), "{words:?}: {told}");
    };

    let (_place, path) = directory();
    fs::remove_file(Path::new(&path).join("groups/g1.psdb")).expect("removable");
    for has_log in [true, false] {
        if !has_log {
            fs::remove_dir_all(Path::new(&path).join("wal")).expect("removable");
        }
        has_damage(&["-d", "notes", "export", "--offline", &path], "g1.psdb");
        has_damage(&["check", &path], "g1.psdb");
        has_damage(&["check", "--repair", "--yes", &path], "g1.psdb");
    }

    let (_place, path) = directory();
    fs::remove_file(Path::new(&path).join("identity")).expect("removable");
    has_damage(&["check", &path], "identity");
    fs::remove_file(Path::new(&path).join("groups/g0.psdb")).expect("removable");
    has_damage(&["-d", "1", "export", "--offline", &path], "g0.psdb");
}

/// Missing and unexpected arguments are refused.
#[test]
fn wrong_arguments_are_refused() {
    for (words, message) in [
        (&["check"][..], "a directory is missing"),
        (&["check", "--repair"], "a directory is missing"),
        (&["check", "a", "b"], "unexpected 'b'"),
        (&["check", "a", "--repair", "b"], "unexpected 'b'"),
        (&["export", "--offline", "a", "b", "c"], "unexpected 'c'"),
    ] {
        let ran = run(words, "");
        assert!(ran.code == 2 && ran.err.contains(message), "{words:?}: {}", ran.err);
    }
    assert_eq!(run(&["check", "/no/such/directory"], "").code, 3);
    assert_eq!(run(&["export", "--offline"], "").code, 2);
}

/// A directory of the user's own files is refused, and nothing in it is changed.
#[test]
fn another_directory_is_refused_and_left_alone() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let path = place.path().to_str().expect("UTF-8");
    let own = place.path().join("lock");
    fs::write(&own, "mine").expect("writable");
    for command in
        [&["check", path][..], &["check", "--repair", path], &["export", "--offline", path]]
    {
        let ran = run(command, "");
        assert!(ran.code == 2 && ran.err.contains("is not a data directory"), "{ran:?}");
        assert_eq!(fs::read_to_string(&own).expect("readable"), "mine");
    }
}

/// The nodes do not delete the document, because their clocks differ.
#[tokio::test]
async fn an_export_leaves_out_expired_documents() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let builder = psdb::Cluster::builder().masters(1).workers(2).replicas(2).shards(1);
    let cluster = builder.data_dir(place.path()).start().await.expect("it starts");
    for (worker, hours) in [("worker-1", 1), ("worker-2", 2)] {
        let ahead = std::time::Duration::from_hours(hours);
        cluster.set_clock_ahead(worker, ahead).await.expect("it exists");
    }
    let offers = cluster.client().create_database("offers").await.expect("it is new");
    let all =
        ["2001-01-01T00:00Z", "2999-01-01T00:00Z"].map(|ends| serde_json::json!({"ends": ends}));
    offers.insert_all(all).await.expect("they are new");
    offers.set_expiry(psdb::client::Expiry::at("ends")).await.expect("it is valid");
    cluster.close().await.expect("it stops");

    let worker = place.path().join("worker-1");
    let ran = run(&["-d", "1", "export", "--offline", worker.to_str().expect("UTF-8")], "");
    assert!(ran.out.lines().count() == 1 && ran.out.contains("2999"), "{ran:?}");
    assert!(ran.err.contains("left out 1 expired document"), "{ran:?}");
}
