//! Proves that `watch` prints at once and ends well after signals and on a closed pipe, and that
//! `undo` asks at a terminal.

use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::terminal::Terminal;
use crate::support::{Conversation, psdb, run};

/// A directory with a database whose feed is on.
struct Shop(TempDir);

impl Shop {
    /// Also returns a shell that has the directory open.
    fn open() -> (Shop, Conversation) {
        let shop = Shop(tempfile::tempdir().expect("a temporary directory"));
        let mut writer = Conversation::start(&shop.with(&["-o", "json"]));
        writer.done("create shop shards=2");
        writer.done("feed on");
        (shop, writer)
    }

    fn with<'a>(&'a self, arguments: &[&'a str]) -> Vec<&'a str> {
        [&["--data-dir", self.0.path().to_str().expect("UTF-8"), "-d", "shop"], arguments].concat()
    }
}

fn parsed(line: &str) -> Value {
    serde_json::from_str(line).expect("JSON")
}

fn next_event(reader: &Conversation) -> Value {
    let mut objects = std::iter::repeat_with(|| parsed(&reader.line()));
    objects.find(|it| it["kind"] != "progress").expect("it has no end")
}

fn last_word(text: &str) -> &str {
    text.split_whitespace().next_back().expect("a word")
}

#[test]
fn events_reach_a_pipe_at_once_and_a_signal_prints_the_token() {
    let (shop, mut writer) = Shop::open();
    let watch = "watch lambda d: d['n'] > least";
    let script = ["-p", "least:=1", "--keep-going", "-c", watch, "-c", "count"];
    let reader = Conversation::start(&shop.with(&script));
    assert!(parsed(&reader.line())["token"].is_string());
    writer.done(r#"insert {"_id": "a", "n": 1}"#);
    writer.done(r#"update a {"n": 2}"#);
    assert_eq!(next_event(&reader)["after"]["n"], 2);
    let ended = reader.interrupt_to_the_end();
    assert!(ended.code == 130 && !ended.out.contains("count"), "{ended:?}");

    writer.done("delete_doc a");
    let reader = Conversation::start(&shop.with(&["watch", "after", last_word(&ended.err)]));
    assert_eq!(next_event(&reader)["kind"], "delete");
    let (signal, notes) = reader.terminate();
    assert_eq!(signal, Some(15));

    writer.done("clear");
    let reader = Conversation::start(&shop.with(&["watch", "after", last_word(&notes)]));
    assert_eq!(next_event(&reader)["kind"], "clear");
    writer.done("feed off");
    assert!(reader.error_line().starts_with("error: "), "no token is valid any more");
    assert_eq!(reader.end().code, 1);
}

/// The transaction is larger than the pipe, so the signal comes while it is written.
#[test]
fn ctrl_c_cuts_no_transaction() {
    let (shop, mut writer) = Shop::open();
    let mut child = psdb().args(shop.with(&["watch"])).spawn().expect("it starts");
    let out = BufReader::new(child.stdout.take().expect("a pipe"));
    let mut objects = out.lines().map(|line| parsed(&line.expect("text")));
    objects.next().expect("the first token");
    writer.done(&format!("insert_all {}", json!(vec![json!({"text": "x".repeat(10_000)}); 50])));

    let mut inserts = objects.filter(|it| it["kind"] == "insert");
    inserts.next().expect("an event");
    let id = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(id, rustix::process::Signal::INT).expect("it runs");
    assert_eq!(inserts.count(), 49);
    assert_eq!(child.wait().expect("it ends").code(), Some(130));
}

#[cfg(target_os = "linux")]
#[test]
fn a_closed_pipe_ends_an_idle_watch_quietly() {
    let (shop, _writer) = Shop::open();
    let mut child = psdb().args(shop.with(&["watch"])).spawn().expect("it starts");
    let out = child.stdout.take().expect("a pipe");
    BufReader::new(out).read_line(&mut String::new()).expect("the first token");

    let (sender, ended) = std::sync::mpsc::channel();
    std::thread::spawn(move || sender.send(child.wait_with_output().expect("it has run")));
    let output = ended.recv_timeout(Duration::from_mins(1)).expect("it ends");
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
}

#[test]
fn a_terminal_gets_events_as_text_and_is_asked_before_an_undo() {
    let (shop, mut writer) = Shop::open();
    let mut terminal = Terminal::start(200, &shop.with(&[]), &[("PSDB_PAGER", "cat")]);
    terminal.until("> ");
    terminal.press("watch\r");
    terminal.until("Ctrl-C stops.");
    writer.done(r#"insert {"_id": "a\u001b[2J\n", "s": "\u009b\u202e"}"#);
    let line = terminal.until(r#"insert  a\u001b[2J\n v1  {"s": "\u009b\u202e"}"#);
    terminal.press("\u{3}");
    let end = terminal.until("> ");
    assert!(end.contains("use: after ") && !end.contains("error:"), "{end}");

    let change = line.split_whitespace().nth(1).expect("it follows the time");
    for (answer, printed, count) in [("n", "plan: undo apply ", 1), ("y", "deleted 1", 0)] {
        terminal.press(&format!("undo {change}\r"));
        assert!(terminal.until("[y/N] ").contains(r"  delete a\u001b[2J\n"));
        assert!(terminal.run(answer).contains(printed));
        assert_eq!(writer.done("count")["count"], count);
    }
}

#[test]
fn a_single_undo_applies_only_the_plan_that_was_confirmed() {
    let (shop, mut writer) = Shop::open();
    writer.done(r#"insert_all [{"_id": "a"}, {"_id": "b"}]"#);
    writer.done("delete_doc a");
    let undo = shop.with(&["undo", "deletes", "since", "start"]);
    let refused = run(&undo, "y\n");
    let apply = format!("psdb {} ", shop.with(&["undo", "apply"]).join(" "));
    assert!(refused.code == 1 && refused.err.contains(&apply), "{refused:?}");

    // This time is before the start of the feed.
    let early = shop.with(&["--quiet", "undo", "deletes", "since", "10m", "ago"]);
    assert_eq!(run(&[&["--yes"], &early[..]].concat(), "").code, 1);
    let mut terminal = Terminal::start(80, &early, &[]);
    terminal.until("earlier changes are not undone");
    assert!(terminal.until("[y/N] ").contains("  insert a"));
    writer.done("delete_doc b");
    terminal.press("y\r");
    terminal.until("inserted 1");
    assert_eq!(writer.done("count")["count"], 1);

    run(&[&["--yes"], &undo[..]].concat(), "");
    assert_eq!(writer.done("count")["count"], 2);
}
