//! Proves that a node serves Python clients that have only a script and no code of ours:
//! `reflection` inserts, reads, queries and reads the details of errors; `options` does what the
//! manual says about such clients; `shop` changes documents with lambdas. The examples of the
//! manual run as they are printed.
//!
//! The tests create their own environment for Python packages. Without `python3`, `pip` or a
//! connection to a package registry they are skipped and print that.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::support::processes::Processes;

/// The packages that the scripts need.
const PACKAGES: [&str; 4] = ["grpcio", "grpcio-reflection", "grpcio-status", "grpcio-tools"];

/// Runs a command. Returns what it printed, also when it fails.
fn run(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        return Ok(text(&output.stdout));
    }
    Err(format!("{command:?}: {}\n{}", text(&output.stdout), text(&output.stderr)))
}

/// A Python with gRPC: the system's, if it has the packages, or one in an environment of our own.
/// The environment is kept next to the test's binary for the next run.
fn python() -> Result<PathBuf, String> {
    let knows_grpc = |python: &Path| {
        run(Command::new(python)
            .args(["-c", "import grpc, grpc_reflection, grpc_status, grpc_tools"]))
    };
    let system = PathBuf::from("python3");
    run(Command::new(&system).arg("--version"))?;
    if knows_grpc(&system).is_ok() {
        return Ok(system);
    }

    let home = Path::new(env!("CARGO_TARGET_TMPDIR")).join("python");
    let python = home.join("bin/python");
    if knows_grpc(&python).is_err() {
        run(Command::new(&system).args(["-m", "venv"]).arg(&home))?;
        let install = ["-m", "pip", "install", "--quiet", "--retries", "1", "--timeout", "10"];
        run(Command::new(&python).args(install).args(PACKAGES))?;
        knows_grpc(&python)?;
    }
    Ok(python)
}

/// The Python for a test; `None` if the test has to be skipped.
async fn python_for(test: &str) -> Option<PathBuf> {
    // Only one test at a time creates the environment.
    static MADE: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
    let _alone = MADE.lock().await;
    python().inspect_err(|reason| println!("SKIPPED python::{test}: {reason}")).ok()
}

/// Runs a script on a cluster. The script prints "all is well" when it has succeeded.
async fn run_script(name: &str) {
    let Some(python) = python_for(name).await else { return };
    let cluster = Processes::start(1, 2, 4).await;
    cluster.serving(&["m1"], |client| client.create_database("ready")).await;

    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients");
    let script = scripts.join(name).with_extension("py");
    let addresses = ["w1", "m1"].map(|node| cluster.clients[node].clone());
    let mut command = Command::new(python);
    command.env("PYTHONDONTWRITEBYTECODE", "1").arg(script).args(addresses);
    let ran = tokio::task::spawn_blocking(move || run(&mut command));
    match ran.await.expect("it runs") {
        Ok(printed) => assert_eq!(printed, "all is well"),
        Err(errors) => panic!("{errors}"),
    }
}

/// A client that knows only an address can use every service with reflection.
#[tokio::test]
async fn a_python_client_by_reflection_alone() {
    run_script("reflection").await;
}

/// The options that the manual names for other languages work.
#[tokio::test]
async fn a_python_client_with_the_options_of_the_manual() {
    run_script("options").await;
}

/// A shop in Python needs no loop around a conflict, and no text that is built from input.
#[tokio::test]
async fn a_python_shop_whose_changes_say_what_they_mean() {
    run_script("shop").await;
}

/// The Python examples of the manual run one after the other, with the databases that it creates.
#[tokio::test]
async fn the_examples_of_the_manual_run() {
    let Some(python) = python_for("manual").await else { return };
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let page = std::fs::read_to_string(root.join("docs/grpc.md")).expect("the manual has it");
    let cluster = Processes::start(1, 1, 2).await;
    let creation = "psdb --masters 127.0.0.1:50050 create ";
    for name in page.lines().filter_map(|line| line.strip_prefix(creation)) {
        cluster.serving(&["m1"], |client| client.create_database(name)).await;
    }

    let stubs = tempfile::tempdir().expect("there is a place for them");
    let out = stubs.path().display();
    let files = std::fs::read_dir(root.join("proto/psdb/v1")).expect("they are there");
    let mut generate = Command::new(&python);
    generate.args(["-m", "grpc_tools.protoc", "-I"]).arg(root.join("proto"));
    generate.args([format!("--python_out={out}"), format!("--grpc_python_out={out}")]);
    generate.args(files.map(|file| file.expect("it is listed").path()));

    let blocks = page.split("```python\n").skip(1).filter_map(|rest| rest.split("```").next());
    let script = blocks.collect::<String>().replace("127.0.0.1:50050", &cluster.clients["m1"]);
    let mut examples = Command::new(&python);
    examples.current_dir(stubs.path()).arg("-c").arg(script + "print('invoice', number)");

    let ran = tokio::task::spawn_blocking(move || run(&mut generate).and(run(&mut examples)));
    let printed = ran.await.expect("it runs").unwrap_or_else(|errors| panic!("{errors}"));
    assert!(printed.starts_with("Ran\n") && printed.ends_with("invoice 1"), "{printed}");
}
