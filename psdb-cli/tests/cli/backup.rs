//! Proves that `backup`, `backup verify` and `restore` do what their help says, also after a kill,
//! and that they refuse wrong directories and damaged backups with the right exit code.

use std::fs;
use std::path::Path;

use crate::support::{Conversation, Ran, run};

/// Runs a command on an embedded database, and returns its answer.
fn embedded(data: &Path, command: &[&str]) -> Ran {
    let data = data.to_str().expect("a path that is text");
    let arguments = [&["--data-dir", data, "-o", "json"], command].concat();
    run(&arguments, "")
}

/// Creates the database `films` with the films of the repository.
fn import_films(data: &Path) {
    let films = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/films.ndjson");
    assert_eq!(embedded(data, &["create", "films", "[\"director\"]"]).code, 0);
    assert_eq!(embedded(data, &["-d", "films", "import", films]).code, 0);
}

/// The documents of a database with all their metadata, one on each line.
fn documents(data: &Path, database: &str) -> String {
    let data = data.to_str().expect("a path that is text");
    let ran = run(&["--data-dir", data, "-d", database, "-o", "ndjson", "readall"], "");
    assert_eq!(ran.code, 0, "{}", ran.err);
    ran.out
}

#[test]
fn a_backup_is_verified_and_restored() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let [data, saved, restored] =
        ["data", "saved", "restored"].map(|name| folder.path().join(name));
    let saved_text = saved.to_str().expect("a path that is text");
    import_films(&data);

    let backup = embedded(&data, &["backup", saved_text]);
    assert_eq!(backup.code, 0, "{}", backup.err);
    let answer = &backup.objects()[0];
    assert_eq!((&answer["number"], &answer["databases"]), (&1.into(), &1.into()), "{answer}");
    let again = &embedded(&data, &["backup", saved_text]).objects()[0];
    assert_eq!((&again["number"], &again["written_bytes"]), (&2.into(), &0.into()), "{again}");

    let verify = ["-o", "json", "backup", "verify", saved_text, "check", "films"];
    let verified = run(&[&verify[..], &["lambda d: d['year'] > 1800"]].concat(), "");
    assert_eq!(verified.code, 0, "{}", verified.err);
    assert_eq!(verified.objects()[0]["documents"], answer["documents"]);
    let failed = run(&[&verify[..], &["lambda d: d['year'] > 1960"]].concat(), "");
    assert_eq!(failed.code, 1, "{}", failed.out);
    let message = failed.objects()[0]["error"]["message"].to_string();
    assert!(message.contains("documents of database 'films' do not match"), "{message}");

    let scratch = folder.path().join("scratch");
    let place = format!("in={}", scratch.display());
    let on_disk = run(&["backup", "verify", saved_text, &place], "");
    assert_eq!(on_disk.code, 0, "{}", on_disk.err);
    assert!(!scratch.exists(), "it is deleted at the end");
    fs::create_dir(&scratch).expect("creates");
    assert_eq!(run(&["backup", "verify", saved_text, &place], "").code, 0);
    assert_eq!(fs::read_dir(&scratch).expect("one of the user stays").count(), 0);
    let place = format!("in={}", data.display());
    let occupied = run(&["backup", "verify", saved_text, &place], "");
    assert_eq!(occupied.code, 2, "{}", occupied.err);

    let restore = embedded(&restored, &["restore", saved_text]);
    assert_eq!(restore.code, 0, "{}", restore.err);
    assert_eq!(documents(&restored, "films"), documents(&data, "films"));
    let indexes = |data: &Path| embedded(data, &["list"]).out;
    assert_eq!(indexes(&restored), indexes(&data));

    let exists = embedded(&restored, &["restore", saved_text]);
    assert_eq!(exists.code, 4, "{}", exists.out);
    assert!(exists.out.contains("a restore replaces nothing: delete it first"), "{}", exists.out);
    let missing = embedded(&restored, &["restore", saved_text, "number=9"]);
    assert_eq!(missing.code, 2, "{}", missing.out);
    let foreign = embedded(&data, &["backup", data.to_str().expect("text")]);
    assert_eq!(foreign.code, 2, "{}", foreign.out);
    assert!(foreign.out.contains("it has other files"), "{}", foreign.out);
}

#[test]
fn one_wrong_byte_is_found() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let [data, saved] = ["data", "saved"].map(|name| folder.path().join(name));
    let saved_text = saved.to_str().expect("a path that is text");
    import_films(&data);
    assert_eq!(embedded(&data, &["backup", saved_text]).code, 0);

    for file in fs::read_dir(&saved).expect("lists").map(|file| file.expect("lists").path()) {
        let Ok(mut bytes) = fs::read(&file) else { panic!("{file:?}") };
        // It names the process that has the folder, and is not a part of the backup.
        if file.ends_with("lock") {
            continue;
        }
        let middle = bytes.len() / 2;
        let Some(byte) = bytes.get_mut(middle) else { continue };
        *byte ^= 1;
        fs::write(&file, &bytes).expect("writes");
        let damaged = run(&["backup", "verify", saved_text], "");
        assert_eq!(damaged.code, 65, "{file:?}: {}{}", damaged.out, damaged.err);
        let name = file.file_name().and_then(|name| name.to_str()).expect("text");
        assert!(damaged.err.contains(name), "{}", damaged.err);
        bytes[middle] ^= 1;
        fs::write(&file, &bytes).expect("writes");
    }
    assert_eq!(run(&["backup", "verify", saved_text], "").code, 0);
}

/// A backup and a restore that are killed continue when they are repeated.
#[test]
fn a_killed_backup_and_a_killed_restore_continue() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let [data, saved, restored] =
        ["data", "saved", "restored"].map(|name| folder.path().join(name));
    let saved_text = saved.to_str().expect("a path that is text");
    let text = "x".repeat(20_000);
    let line = |n| format!("{{\"_id\": \"{n:04}\", \"text\": \"{text}\"}}\n");
    let lines = (0..1_000).map(line).collect::<Vec<_>>().concat();
    let file = folder.path().join("large.ndjson");
    fs::write(&file, lines).expect("writes");
    assert_eq!(embedded(&data, &["create", "large"]).code, 0);
    let import = ["-d", "large", "import", file.to_str().expect("text")];
    assert_eq!(embedded(&data, &import).code, 0);

    for (place, command) in [(&data, "backup"), (&restored, "restore")] {
        let text = place.to_str().expect("text");
        let running = Conversation::start(&["-v", "--data-dir", text, command, saved_text]);
        let mut progress = running.error_line();
        while !progress.contains("of 1000 documents") {
            progress = running.error_line();
        }
        running.kill();
        let repeated = embedded(place, &[command, saved_text]);
        assert_eq!(repeated.code, 0, "{command}: {}", repeated.out);
    }
    assert_eq!(documents(&restored, "large"), documents(&data, "large"));
    assert_eq!(run(&["backup", "verify", saved_text], "").code, 0);
}

/// A restore fails because a file is empty. `status` shows it, `restore --abandon` ends it, and the
/// next backup names the file and does without it.
#[test]
fn a_lost_file_is_reported_and_its_restore_is_abandoned() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let [data, saved, restored] =
        ["data", "saved", "restored"].map(|name| folder.path().join(name));
    let saved_text = saved.to_str().expect("a path that is text");
    import_films(&data);
    assert_eq!(embedded(&data, &["backup", saved_text]).objects()[0]["partial"], false);
    let mut files = fs::read_dir(&saved).expect("lists").map(|file| file.expect("lists").path());
    let lost = files.find(|file| file.to_string_lossy().contains("documents-")).expect("a file");
    fs::remove_file(&lost).expect("removes");
    assert_eq!(embedded(&restored, &["restore", saved_text]).code, 65);
    assert!(!restored.exists(), "a missing file is noticed before");

    fs::write(&lost, "").expect("writes");
    assert_eq!(embedded(&restored, &["restore", saved_text]).code, 65);
    let status = embedded(&restored, &["status"]).out;
    assert!(status.contains("a restore is not complete: films"), "{status}");
    let abandoned = &embedded(&restored, &["restore", "--abandon"]).objects()[0];
    assert_eq!(abandoned["deleted"], serde_json::json!(["films"]), "{abandoned}");
    let again = &embedded(&restored, &["restore", "--abandon", "--yes"]).objects()[0];
    assert_eq!(again["abandoned"], false, "{again}");

    let backup = embedded(&data, &["backup", saved_text]);
    assert_eq!(backup.objects()[0]["damaged_files"], serde_json::json!([lost]));
    assert!(backup.err.contains("is missing or damaged"), "{}", backup.err);
    assert_eq!(embedded(&restored, &["restore", saved_text]).code, 0);
    assert_eq!(documents(&restored, "films"), documents(&data, "films"));
}

/// Runs the blocks of the manual's sections on restoring and pruning, in a directory of the test.
#[test]
fn the_steps_of_the_manual_work() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let [data, saved] = ["data", "backups/films"].map(|name| folder.path().join(name));
    import_films(&data);
    let token = |data: &Path| {
        let token = &embedded(data, &["lock", "acquire", "nightly"]).objects()[0]["token"];
        token.as_u64().expect("it is granted")
    };
    for _ in 0..9 {
        assert_eq!(embedded(&data, &["backup", saved.to_str().expect("a text")]).code, 0);
    }
    let before = token(&data);

    let page = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/backup.md"));
    let page = page.expect("the manual has this page");
    let run_section = |heading: &str| -> Vec<String> {
        let section = page.split("\n## ").find(|it| it.starts_with(heading)).expect(heading);
        let run_line = |line: &str| {
            let words = line.split('#').next().unwrap_or_default().replace(" /backups", " backups");
            let mut psdb = crate::support::psdb();
            psdb.env("PSDB_OUTPUT", "simple");
            let ran = psdb.args(words.split_whitespace()).current_dir(&folder).output();
            let ran = ran.expect("it runs");
            assert!(ran.status.success(), "{line}: {ran:?}");
            String::from_utf8_lossy(&ran.stdout).into_owned()
        };
        section.lines().filter_map(|line| line.strip_prefix("psdb ")).map(run_line).collect()
    };

    let said = run_section("Prune");
    assert!(
        said[0].contains("Removed 2 backups") && said[0].contains("7 backups left"),
        "{said:?}"
    );
    assert!(said[1].contains("Removed 0 backups"), "{said:?}");
    assert_eq!(run_section("Restore").len(), 1);
    let restored = folder.path().join("films-data");
    assert_eq!(documents(&restored, "films"), documents(&data, "films"));
    assert!(token(&restored) > before);
}
