//! Proves that each command which opens files takes their key, and names what is missing.

use std::fs;

use crate::support::run;

#[test]
fn a_directory_and_its_backup_need_their_keys() {
    let place = tempfile::tempdir().expect("a temporary directory");
    for name in ["old", "new", "saved"] {
        fs::write(place.path().join(name), format!("the {name} passphrase\n")).expect("writes");
    }
    for (line, code, words) in [
        ("--data-dir @d --encrypt create notes", 2, "no terminal"),
        ("--encryption-key-file @old create notes", 2, "needs --data-dir"),
        ("--data-dir @d --encryption-key-file @old create notes", 0, ""),
        (r#"--data-dir @d --encryption-key-file @old -d notes insert {"pin":4711}"#, 0, ""),
        ("--data-dir @d list", 1, "--encryption-key-file or in PSDB_ENCRYPTION_KEY"),
        ("--data-dir @d --encryption-key-file @new list", 1, "the key is wrong"),
        ("--encryption-key-file @old key rotate @d --new-key-file @new", 0, r#""data_key":2"#),
        ("--encryption-key-file @new key rotate @d --new-key-file @new", 2, "the present one"),
        ("--encryption-key-file @old check @d", 1, "the key is wrong"),
        ("--data-dir @d --encryption-key-file @new compact", 0, r#""note":null"#),
        ("--data-dir @d --encryption-key-file @new status", 0, r#"true,"rotating":false"#),
        ("--encryption-key-file @new check --repair @d", 0, ""),
        ("--encryption-key-file @new -d notes export --offline @d", 0, "4711"),
        ("--data-dir @d --encryption-key-file @new backup @plain", 2, "--backup-key-file"),
        ("--data-dir @d --encryption-key-file @new backup @plain --plain-text", 0, r#""number":1"#),
        ("--data-dir @d --encryption-key-file @new --backup-key-file @saved backup @b", 0, ""),
        ("backup verify @b", 1, "--backup-key-file or in PSDB_BACKUP_KEY"),
        ("--backup-key-file @saved backup verify @b in=@trial", 0, r#""documents":1"#),
        ("--backup-key-file @saved key rotate @b --keep-key", 0, r#""data_key":2"#),
        ("--backup-key-file @saved backup prune @b keep=1", 0, ""),
        ("--data-dir @f --backup-key-file @saved restore @b", 2, "--plain-text"),
        // The refusal has not created a plain directory, so its advice can be followed.
        ("--data-dir @f --backup-key-file @saved --encryption-key-file @new restore @b", 0, ""),
        ("--data-dir @e --backup-key-file @saved restore @b --plain-text", 0, r#""documents":1"#),
        ("--data-dir @e --encryption-key-file @new list", 1, "not encrypted"),
    ] {
        let folder = format!("{}/", place.path().display());
        let arguments: Vec<String> =
            line.split(' ').map(|word| word.replace('@', &folder)).collect();
        let ran = run(&arguments.iter().map(String::as_str).collect::<Vec<_>>(), "");
        let said = format!("{}{}", ran.out, ran.err);
        assert!(ran.code == code && said.contains(words), "{line}: {} {said}", ran.code);
    }
}

#[test]
fn check_finds_and_repairs_a_damaged_copy_of_the_keys() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let [key, data] = ["key", "data"].map(|name| format!("{}/{name}", place.path().display()));
    fs::write(&key, "correct horse").expect("writes");
    let code = |words: &[&str]| run(&[&["--encryption-key-file", &key], words].concat(), "").code;
    assert_eq!(code(&["--data-dir", &data, "create", "notes"]), 0);

    let file = format!("{data}/data-keys");
    let intact = fs::read(&file).expect("reads");
    fs::write(&file, &intact[..intact.len() / 2]).expect("writes");
    assert_eq!([code(&["check", &data]), code(&["check", "--repair", &data])], [65, 0]);
    assert_eq!(fs::read(&file).expect("reads"), intact);
}
