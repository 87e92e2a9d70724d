//! Proves what the binary answers before it needs a database: help, versions, and mistakes in the
//! command line, each with its documented exit code and nothing on the wrong stream.

use crate::support::{psdb, run};

/// Help and version go to standard output with exit code 0.
#[test]
fn help_and_version_go_to_stdout() {
    let help = run(&["--help"], "");
    assert_eq!((help.code, help.err.as_str()), (0, ""));
    for part in ["--data-dir", "--keep-going", "create NAME", "130 interrupted"] {
        assert!(help.out.contains(part), "{part} is missing in {}", help.out);
    }

    let version = run(&["--version"], "");
    assert_eq!(version.out, concat!("psdb ", env!("CARGO_PKG_VERSION"), "\n"));

    let command = run(&["-o", "simple", "help", "update"], "");
    assert!(command.out.starts_with("update ID JSON|LAMBDA [if_version=N] "), "{}", command.out);
}

/// Each mistake in the arguments has exit code 2 and one message, on standard error.
#[test]
fn mistakes_leave_with_2_and_one_message_on_stderr() {
    for (arguments, part) in [
        (&["--nonsense"][..], "--nonsense"),
        (&["frobnicate"], "unknown command 'frobnicate'"),
        (&["-o", "xml", "list"], "simple, table, json, ndjson and csv"),
        (&["--timeout", "soon", "list"], "no duration"),
        (&["--masters", "localhost:50050", "--data-dir", "d", "list"], "cannot be used with"),
        (&["-f", "x", "list"], "not both"),
        (&["create"], "needs a name"),
        (&["query"], "a lambda is missing"),
        (&["dev", "--workers", "0"], "--workers"),
    ] {
        let ran = run(arguments, "");
        assert_eq!((ran.code, ran.out.as_str()), (2, ""), "{arguments:?}: {}", ran.err);
        assert!(ran.err.contains(part), "{arguments:?}: {}", ran.err);
        assert!(ran.err.starts_with("error: "), "{arguments:?}: {}", ran.err);
    }
}

/// With `-o json` a program reads a mistake as one object on standard output.
#[test]
fn with_json_a_mistake_is_one_object_on_stdout() {
    let ran = run(&["-o", "json", "list", "all"], "");
    let expected = "{\"ok\":false,\"command\":\"list\",\"error\":{\"code\":\"INVALID_ARGUMENT\",\
                    \"message\":\"unexpected 'all'\",\"retryable\":false,\
                    \"outcome\":\"not_applied\",\"reason\":\"INVALID_REQUEST\"}}\n";
    assert_eq!((ran.code, ran.out.as_str(), ran.err.as_str()), (2, expected, ""));
}

/// A script file that does not exist has exit code 3.
#[test]
fn a_script_that_is_not_there_is_not_found() {
    let ran = run(&["-f", "/nonexistent/script"], "");
    assert_eq!((ran.code, ran.out.as_str()), (3, ""));
    assert!(ran.err.contains("could not read /nonexistent/script"), "{}", ran.err);
}

/// `psdb.toml` in the working directory is read, and a mistake in it is reported with its line.
#[test]
fn the_working_directory_may_hold_settings() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let file = directory.path().join("psdb.toml");
    let write = |text: &str| std::fs::write(&file, text).expect("it can be written");
    let run = |arguments: &[&str]| {
        let output = psdb().current_dir(directory.path()).args(arguments).output();
        let output = output.expect("the binary runs");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };

    write(
        "node-id = \"w1\"\n\
         [client]\ndata-dir = \"kept\"\ndatabase = \"films\"\noutput = \"simple\"\n",
    );
    assert_eq!(run(&["create", "films"]).1, "Database 'films' created\n");
    assert_eq!(run(&["count"]).1, "0\n", "it is kept, and in use");
    assert_eq!(run(&["-o", "json", "exit"]).1, "{\"ok\":true,\"command\":\"exit\"}\n");

    // An unknown setting, and a settings file that does not exist.
    write("[client]\ndatabase = \"films\"\nformat = \"json\"\n");
    let (code, _, said) = run(&["list"]);
    assert_eq!(code, Some(2), "{said}");
    assert!(said.contains("psdb.toml") && said.contains("line 3"), "{said}");
    let (code, _, said) = run(&["--config", "other.toml", "list"]);
    assert_eq!(code, Some(3), "{said}");
}

/// Environment variables are read, and an empty one counts as not set.
#[test]
fn the_environment_is_read_and_an_empty_variable_is_none() {
    let output = psdb().env("PSDB_OUTPUT", "xml").arg("list").output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(2));

    let output = psdb().env("PSDB_OUTPUT", "").arg("exit").output().expect("the binary runs");
    assert_eq!(output.stdout, b"{\"ok\":true,\"command\":\"exit\"}\n");

    // No node listens at port 1. Only a shell that reads the variable fails to reach it.
    let mut command = psdb();
    command.env("PSDB_MASTERS", "127.0.0.1:1").args(["--timeout", "1s", "list"]);
    let output = command.output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(5));
}

#[test]
fn a_timeout_while_connecting_is_named() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a port is free");
    let address = silent.local_addr().expect("it is bound").to_string();
    let arguments = ["--masters", &address, "--timeout", "20ms", "-o", "simple", "list"];
    let output = psdb().args(arguments).output().expect("the binary runs");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("the timeout ended before its answer"), "{said}");
    assert_eq!(output.status.code(), Some(5));
}

/// Help is text in every form of output, except in `json`, which has one object for each command.
#[test]
fn help_is_text_unless_json_is_chosen() {
    for options in [&[][..], &["-o", "simple"], &["-o", "ndjson"], &["-o", "csv"], &["-o", "table"]]
    {
        let help = run(&[options, &["help", "count"]].concat(), "");
        assert!(help.out.starts_with("count [LAMBDA]\n"), "{options:?}: {}", help.out);
        assert!(help.out.contains("\n  count lambda d: "), "an example of its own: {}", help.out);
    }
    let object = &run(&["-o", "json", "help"], "").objects()[0];
    assert!(object["text"].as_str().is_some_and(|text| text.starts_with("Databases:")));

    // Commands for a folder, and those of `psdb dev`, have help too.
    for (words, part) in [
        (&["help", "check"][..], "check [--repair [--yes]] DIR"),
        (&["help", "export", "--offline"], "export --offline DIR [FILE]"),
        (&["help", "partition"], "only in 'psdb dev'"),
    ] {
        let help = run(words, "");
        assert!(help.out.contains(part), "{words:?}: {}{}", help.out, help.err);
    }
    let all = run(&["--help"], "").out;
    assert!(all.contains("PSDB_HISTORY") && all.contains("the default is 30s"), "{all}");
}

/// The program knows its commit, and prints completion scripts and a manual page.
#[test]
fn psdb_describes_itself() {
    let version = run(&["version"], "").out;
    assert!(version.starts_with(concat!("psdb ", env!("CARGO_PKG_VERSION"))), "{version}");
    let object = &run(&["-o", "json", "version"], "").objects()[0];
    assert_eq!(object["version"], env!("CARGO_PKG_VERSION"));

    let page = run(&["man"], "").out;
    assert!(page.contains(".TH psdb 1") && page.contains(".SH COMMANDS"), "{page}");
    for (shell, part) in
        [("bash", "complete -F _psdb"), ("zsh", "#compdef psdb"), ("fish", "complete -c psdb")]
    {
        let script = run(&["completion", shell], "").out;
        assert!(script.contains(part) && script.contains("delete_many"), "{shell}: {script}");
    }
}

/// No command takes `--help` as a name, or an unknown option as a path. Nothing is created.
#[test]
fn an_option_is_not_taken_as_a_name() {
    let place = tempfile::tempdir().expect("a temporary directory");
    let run_there = |words: &[&str]| {
        let mut command = psdb();
        command.current_dir(place.path()).args(["--data-dir", "data"]).args(words);
        let output = command.output().expect("the binary starts");
        let text = |bytes| String::from_utf8(bytes).expect("text");
        (output.status.code(), text(output.stdout), text(output.stderr))
    };

    for (words, topic) in [
        (&["backup", "--help"][..], &["backup"][..]),
        (&["backup", "-h"], &["backup"]),
        (&["backup", "verify", "--help"], &["backup"]),
        (&["restore", "--help"], &["restore"]),
        (&["create", "--help"], &["create"]),
        (&["user", "create", "--help"], &["user"]),
        (&["lock", "acquire", "--help"], &["lock"]),
        (&["check", "--help"], &["check"]),
        (&["verify", "--help"], &["verify"]),
        (&["export", "--offline", "--help"], &["export", "--offline"]),
    ] {
        let (code, out, err) = run_there(words);
        assert_eq!(code, Some(0), "{words:?}: {err}");
        assert_eq!(out, run_there(&[&["help"][..], topic].concat()).1, "{words:?}");
    }

    for words in [
        &["backup", "--force"][..],
        &["backup", "verify", "--force"],
        &["restore", "--force"],
        &["query", "lambda d: True", "into", "--force"],
        &["check", "--force"],
        &["export", "--offline", ".", "--force"],
    ] {
        let (code, out, err) = run_there(words);
        assert_eq!(code, Some(2), "{words:?}: {out}{err}");
        assert!(err.contains("there is no option '--force'"), "{words:?}: {err}");
    }
    assert_eq!(std::fs::read_dir(place.path()).expect("a directory").count(), 0);
}
