//! Proves that the commands between `begin` and `commit` are applied together or not at all,
//! however a script or a session ends.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::support::{Conversation, Ran, run};

const BANK: &str = r#"create bank shards=4
use bank
insert_all [{"_id": "a", "n": 10}, {"_id": "b", "n": 0}, {"_id": "c", "n": 0}]
"#;
const BALANCES: &str = r#"query 'lambda d: True' select 'lambda d: d["n"]'"#;
const TRANSFER: &str = "begin\nupdate a {\"n\": 3}\nupdate b {\"n\": 7}\n";

/// A directory with the database `bank`.
struct Bank(tempfile::TempDir);

impl Bank {
    fn new() -> Bank {
        let bank = Bank(tempfile::tempdir().expect("a temporary directory"));
        let ran = bank.run(&[], BANK);
        assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
        bank
    }

    fn options(&self) -> [&str; 6] {
        ["--data-dir", self.0.path().to_str().expect("UTF-8"), "-d", "bank", "-o", "json"]
    }

    fn run(&self, options: &[&str], script: &str) -> Ran {
        run(&[&self.options(), options].concat(), script)
    }

    fn balances(&self) -> Value {
        self.run(&[], BALANCES).objects()[0]["documents"].clone()
    }
}

#[test]
fn only_a_commit_applies_the_writes() {
    let bank = Bank::new();
    for (end, code, said) in [
        ("abort", 0, ""),
        ("", 1, "no 'commit' came before the end"),
        ("exit\ncommit", 1, "no 'commit' came before the end"),
        ("read nobody\ncommit", 3, "the transaction was aborted"),
        ("index create n\ncommit", 2, "cannot be a part of a transaction"),
        ("begin\ncommit", 2, "open already"),
    ] {
        let ran = bank.run(&[], &format!("{TRANSFER}{BALANCES}\n{end}"));
        assert_eq!(ran.objects()[3]["documents"], json!([3, 7, 0]), "it sees its own writes");
        assert_eq!(ran.code, code, "{end}: {}{}", ran.out, ran.err);
        assert!(format!("{}{}", ran.out, ran.err).contains(said), "{end}: {}{}", ran.out, ran.err);
        assert_eq!(bank.balances(), json!([10, 0, 0]), "{end}");
    }

    let lines = TRANSFER.lines().chain(["commit"]);
    let ran = bank.run(&lines.flat_map(|line| ["-c", line]).collect::<Vec<_>>(), "");
    assert_eq!((ran.code, bank.balances()), (0, json!([3, 7, 0])), "{}", ran.out);
    assert_eq!(bank.run(&["begin"], "").code, 2);
    assert_eq!(bank.run(&["commit"], "").code, 2);
}

/// With `--keep-going`, the commands after an error are not applied without their transaction.
#[test]
fn the_rest_of_a_failed_transaction_is_refused() {
    let bank = Bank::new();
    let script = format!("{TRANSFER}nonsense\ndelete_doc a\ncommit\nupdate c {{\"n\": 1}}");
    let ran = bank.run(&["--keep-going"], &script);
    let done: Vec<bool> = ran.objects().iter().map(|answer| answer["ok"] == true).collect();
    assert_eq!(done, [true, true, true, false, false, false, true], "{}", ran.out);
    assert_eq!((ran.code, bank.balances()), (2, json!([10, 0, 1])));

    // So is the rest of one that could not begin.
    bank.run(&["--keep-going"], "begin read only nowhere\ndelete_doc a\ncommit\ndelete_doc b");
    assert_eq!(bank.balances(), json!([10, 1]));
}

#[test]
fn several_documents_are_inserted_together_or_not_at_all() {
    let bank = Bank::new();
    let mut script = "insert_all [".to_owned();
    (0..20).for_each(|n| write!(script, r#"{{"_id": "new{n}", "n": 1}}, "#).expect("memory"));
    for (last, code) in [(r#"{"_id": "c"}]"#, 4), ("7]", 2), ("{}", 2)] {
        assert_eq!(bank.run(&[], &format!("{script}{last}")).code, code, "{last}");
    }
    assert_eq!(bank.balances(), json!([10, 0, 0]));
}

#[test]
fn a_read_only_transaction_and_a_snapshot_only_read() {
    let bank = Bank::new();
    let script = format!(
        "begin read only\ncount\ndelete_doc a\ncommit\nsnapshot count\nsnapshot delete_doc a\n\
         delete_doc c\nsnapshot {BALANCES}\nbegin read only nowhere\nbegin read only bank"
    );
    let ran = bank.run(&["--keep-going"], &script);
    let answers = ran.objects();
    let failed: Vec<usize> = (0..answers.len()).filter(|n| answers[*n]["ok"] == false).collect();
    assert_eq!(failed, [2, 5, 8], "{}", ran.out);
    assert_eq!((&answers[1]["count"], &answers[4]["count"]), (&json!(3), &json!(3)));
    assert_eq!(answers[7]["documents"], json!([10, 0]));
}

#[cfg(unix)]
#[test]
fn ctrl_c_aborts_the_transaction_of_a_script() {
    let bank = Bank::new();
    let mut shell = Conversation::start(&bank.options());
    for line in TRANSFER.lines() {
        shell.done(line);
    }
    let ran = shell.interrupt_to_the_end();
    assert!(ran.code == 130 && ran.err.contains("was aborted"), "{ran:?}");
    assert_eq!(bank.balances(), json!([10, 0, 0]));
}

/// A person can correct a mistake, and Ctrl-C at the prompt only clears the line.
#[cfg(unix)]
#[test]
fn the_prompt_shows_a_transaction_that_survives_mistakes() {
    let bank = Bank::new();
    let mut terminal = crate::support::terminal::Terminal::start(120, &bank.options()[..4], &[]);
    terminal.until("psdb bank> ");
    terminal.press("begin\r");
    terminal.until("psdb bank (transaction)> ");
    terminal.run("delete_doc a");
    assert!(terminal.run("insert {\"_id\": \"b\"}").contains("exists"));
    assert!(terminal.run("clear").contains("cannot be a part"), "and there is no question");
    terminal.press("abo\u{3}");
    terminal.until("\n");
    terminal.until("psdb bank (transaction)> ");
    assert_eq!(terminal.run("commit"), "Transaction committed");

    terminal.press("begin read only\r");
    terminal.until("psdb bank (read only)> ");
    terminal.run("abort");
    terminal.run("begin");
    terminal.run("delete_doc b");
    terminal.press("exit\r");
    terminal.until("the transaction was aborted");
    assert_eq!(terminal.end(), Some(0));
    assert_eq!(bank.balances(), json!([0, 0]));
}
