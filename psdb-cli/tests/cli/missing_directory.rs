//! Proves that a data directory is created only by a command that stores something.

use crate::support::run;

#[test]
fn a_command_that_fails_creates_nothing() {
    let folder = tempfile::tempdir().expect("a directory for the test");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let [data, typo, lines, saved, missing] =
        ["data", "ty/po", "a.ndjson", "saved", "no"].map(path);
    std::fs::write(&lines, "{}\n").expect("it can be written");
    let made = run(&["--data-dir", &data, "-c", "create a", "-c", &format!("backup {saved}")], "");
    assert_eq!(made.code, 0, "{}", made.err);
    let saved_files = || std::fs::read_dir(&saved).expect("the backup").count();
    let before = saved_files();

    for (command, code) in [
        (&["-d", "x", "import", &lines][..], 3),
        (&["-d", "x", "import", "-"], 3),
        (&["import", &lines], 2),
        (&["import", "-"], 2),
        (&["import", &missing], 3),
        (&["restore", &missing], 3),
        (&["restore", &data], 2),
        (&["restore", &saved, "number=9"], 2),
        (&["create", "a b"], 2),
        (&["create", "a", "shards=0"], 2),
        (&["worker", "drain", "nobody"], 3),
        (&["backup", &missing], 3),
        (&["backup", &saved], 3),
    ] {
        let ran = run(&[&["--data-dir", &typo], command].concat(), "");
        assert_eq!(ran.code, code, "{command:?}: {}", ran.err);
        assert!(ran.err.contains("ty/po does not exist"), "{command:?}: {}", ran.err);
        assert!(!ran.err.contains("may have been applied"), "{command:?}: {}", ran.err);
        assert!(!folder.path().join("ty").exists(), "{command:?}");
    }
    assert!(!folder.path().join("no").exists() && saved_files() == before);
    assert_eq!(run(&["backup", "verify", &missing], "").code, 3);

    // The trial of a command leaves nothing for its real run or for later commands.
    let script = format!("create 'a b'\nlist\nrestore {saved}\n");
    let ran = run(&["--data-dir", &typo, "-o", "simple", "--keep-going"], script);
    assert!(ran.out.starts_with("Restored backup 1") && ran.out.lines().count() == 1, "{ran:?}");
    assert_eq!(run(&["--data-dir", &typo, "-o", "simple", "list"], "").out, "a\n");
}

/// A dump names its own databases, so its import needs none.
#[test]
fn the_import_of_a_dump_creates_the_directory() {
    let folder = tempfile::tempdir().expect("a directory for the test");
    let [data, dump] = ["data", "dump"].map(|name| folder.path().join(name).display().to_string());
    std::fs::create_dir(&dump).expect("it can be created");
    // Two empty documents of BSON.
    std::fs::write(format!("{dump}/films.bson"), [5, 0, 0, 0, 0].repeat(2)).expect("it is written");

    let ran = run(&["--data-dir", &data, "import", &dump], "");
    assert!(ran.code == 0 && !ran.err.contains("does not exist"), "{}", ran.err);
    assert_eq!(run(&["--data-dir", &data, "-d", "films", "-o", "simple", "count"], "").out, "2\n");
}

/// A mistyped name, or a disk that is not mounted, must not look like an empty database.
#[test]
fn a_report_on_a_missing_directory_fails() {
    let folder = tempfile::tempdir().expect("a directory for the test");
    let empty = folder.path().display().to_string();
    let typo = format!("{empty}/typo");
    for command in [
        "status",
        "status --check",
        "status --wait 1s",
        "workers",
        "masters",
        "shards",
        "lock list",
        "user list",
        "compact",
    ] {
        let ran = run(&["--data-dir", &typo, "-o", "simple"], command);
        assert_eq!((ran.code, &*ran.out), (3, ""), "{command}: {}", ran.err);
        assert!(ran.err.contains("typo: the directory does not exist"), "{command}: {}", ran.err);
    }
    assert_eq!(run(&["--data-dir", &empty, "status"], "").code, 3);
    assert_eq!(run(&["--data-dir", &empty, "backup", &typo], "").code, 3);
    for command in [&["status"][..], &["backup", &typo], &["restore", &typo], &["import", &typo]] {
        let ran = run(command, "");
        assert!(ran.code == 2 && ran.err.contains("--data-dir"), "{command:?}: {}", ran.err);
    }
    assert_eq!(std::fs::read_dir(&empty).expect("it stays").count(), 0);
}

#[test]
fn a_new_directory_changes_no_file_of_another_program() {
    for (name, code) in [("kept", 1), ("wal/end", 1), ("groups/g0-a.part", 1), ("notes", 0)] {
        let folder = tempfile::tempdir().expect("a directory for the test");
        let file = folder.path().join(name);
        std::fs::create_dir_all(file.parent().expect("a parent")).expect("it can be created");
        std::fs::write(&file, "mine").expect("it can be written");

        let ran = run(&["--data-dir", folder.path().to_str().expect("UTF-8"), "create", "a"], "");
        assert_eq!(ran.code, code, "{name}: {}", ran.err);
        assert_eq!(std::fs::read_to_string(&file).expect("it stays"), "mine", "{name}");
    }
}
