//! Proves that values of an encrypted database reach no history, and no file that others can read.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::support::terminal::Terminal;
use crate::support::{Conversation, run};

/// A folder with a key, and the paths of `names` in it.
fn folder<const N: usize>(names: [&str; N]) -> (tempfile::TempDir, [String; N]) {
    let place = tempfile::tempdir().expect("a temporary directory");
    fs::write(place.path().join("key"), "correct horse").expect("writes");
    let paths = names.map(|name| place.path().join(name).display().to_string());
    (place, paths)
}

#[test]
fn the_history_of_an_encrypted_database_stays_in_memory() {
    let (_place, [key, data, cluster, history]) = folder(["key", "data", "cluster", "history"]);
    let session = |words: &[&str], first: &str| {
        let words = [words, &["--encryption-key-file", &key, "-d", "notes"]].concat();
        let mut terminal = Terminal::start(80, &words, &[("PSDB_HISTORY", &history)]);
        terminal.until("notes> ");
        terminal.run(first);
        assert!(terminal.run(r#"insert {"pin": 4711}"#).contains("Created"));
        assert!(terminal.run("\u{1b}[A").contains("Created"), "the arrow finds the command");
        assert_eq!(terminal.end(), Some(0));
        assert_eq!(fs::read_to_string(&history).unwrap_or_default(), "", "{words:?}");
    };

    session(&["--data-dir", &data], "create notes");
    let mut owner =
        Conversation::start(&["--data-dir", &data, "--encryption-key-file", &key, "-o", "json"]);
    owner.done("list");
    session(&["--data-dir", &data], "count");
    assert_eq!(owner.end().code, 0);
    let dev = ["dev", "--masters", "1", "--workers", "1", "--shards", "1", "--data-dir", &cluster];
    session(&dev, "create notes");
}

#[test]
fn exports_of_an_encrypted_database_are_for_their_owner() {
    let (_place, [key, data, plain, out]) = folder(["key", "data", "plain", "out.ndjson"]);
    let mode_after = |words: &[&str], script: &str| {
        fs::write(&out, "old").expect("writes");
        fs::set_permissions(&out, fs::Permissions::from_mode(0o644)).expect("its owner may");
        let ran = run(&[&["-d", "notes"], words].concat(), script);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(fs::read_to_string(&out).expect("reads").contains("4711"));
        fs::metadata(&out).expect("it exists").permissions().mode() & 0o777
    };

    let first = format!("create notes\ninsert {{\"pin\": 4711}}\nexport {out}");
    assert_eq!(mode_after(&["--data-dir", &plain], &first), 0o644);
    for script in [
        first,
        format!("snapshot export {out}"),
        format!("query 'lambda d: True' into {out}"),
        format!("from notes to {out}"),
    ] {
        let mode = mode_after(&["--data-dir", &data, "--encryption-key-file", &key], &script);
        assert_eq!(mode, 0o600, "{script}");
    }
    let offline = ["--encryption-key-file", &key, "export", "--offline", &data, &out];
    assert_eq!(mode_after(&offline, ""), 0o600);
}
