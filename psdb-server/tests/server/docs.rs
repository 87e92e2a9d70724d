//! Proves that the manual has every option, exit code and metric of `psdb-server`, and no others.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

fn read(path: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The words of a text that begin with `begin`, without `begin` alone.
fn names<'a>(text: &'a str, begin: &str) -> BTreeSet<&'a str> {
    let is_name = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
    let found = text.match_indices(begin).map(|(at, _)| {
        let rest = &text[at..];
        &rest[..rest.find(|c| !is_name(c)).unwrap_or(rest.len())]
    });
    found.filter(|name| name.len() > begin.len()).collect()
}

/// The manual has exactly the options and environment variables that `psdb-server --help` lists.
#[test]
fn all_options_and_variables_are_in_the_manual() {
    let page = read("docs/configuration.md");
    let (_, table) = page.split_once("## psdb-server").expect("a section on nodes");
    let (table, _) = table.split_once("\n## ").expect("a section on the shell");
    let table: Vec<&str> = table.lines().filter(|line| line.starts_with("| `--")).collect();
    let table = table.join("\n");

    let program = env!("CARGO_BIN_EXE_psdb-server");
    let help = Command::new(program).args(["master", "--help"]).output().expect("it runs");
    let help = String::from_utf8(help.stdout).expect("it is text");
    let options = help.lines().filter(|line| line.trim_start().starts_with("--"));
    let options = options.collect::<Vec<_>>().join("\n");

    let mut named = names(&options, "--");
    named.remove("--help");
    let first_cells = table.lines().filter_map(|row| row.split(" | ").next());
    let first_cells = first_cells.collect::<Vec<_>>().join("\n");
    assert_eq!(names(&first_cells, "--"), named);
    assert_eq!(names(&table, "PSDB_"), names(&help, "PSDB_"));
}

/// Each role warns of exactly the settings that the manual lists for other roles, and accepts them.
#[test]
fn a_role_warns_of_the_settings_of_other_roles() {
    let page = read("docs/configuration.md");
    let (_, table) = page.split_once("## psdb-server").expect("a section on nodes");
    let (table, _) = table.split_once("\n## ").expect("a section on the shell");
    let mut settings = Vec::new();
    for row in table.lines().filter_map(|line| line.strip_prefix("| `")) {
        let cells: Vec<&str> = row.split(" |").collect();
        let option = cells[0].split([' ', '`']).next().expect("a first word");
        if !["--config", "--print-config"].contains(&option) {
            settings.push((option, cells[2]));
        }
    }
    let all: BTreeSet<&str> = settings.iter().map(|(option, _)| *option).collect();
    assert!(all.len() > 20, "{all:?}");

    for role in ["master", "worker", "dev"] {
        let value = |option: &str| match option {
            "--join" | "--hold-upgrade" | "--insecure" => None,
            "--node-id" => Some("n1"),
            "--peers" => Some("n1=127.0.0.1:1,n2=127.0.0.1:2"),
            "--masters" if role == "dev" => Some("1"),
            "--workers" | "--capacity" | "--shards" | "--replicas" | "--cache-bytes" => Some("1"),
            "--spill-after-bytes" | "--spill-disk-bytes" => Some("1000000"),
            "--replace-after" | "--slow-query" | "--scrub-pause" => Some("1s"),
            "--tls" | "--users" => Some("optional"),
            "--http" => Some("on"),
            "--http-origins" => Some("http://127.0.0.1:1"),
            "--http-proxies" => Some("127.0.0.1"),
            "--audit" => Some("all"),
            "--log-format" => Some("text"),
            // An address, or the name of a file that `--print-config` does not open.
            _ => Some("127.0.0.1:1"),
        };
        let warned_of = |options: &BTreeSet<&str>| -> Vec<String> {
            let mut command = Command::new(env!("CARGO_BIN_EXE_psdb-server"));
            command.env_remove("PSDB_LOG").args([role, "--print-config"]);
            for option in options {
                command.arg(option).args(value(option));
            }
            let output = command.output().expect("it runs");
            let errors = String::from_utf8(output.stderr).expect("it is text");
            assert!(output.status.success(), "{role}: {errors}");
            names(&errors, "--").into_iter().map(str::to_owned).collect()
        };

        let own = settings.iter().filter(|(_, roles)| roles.contains(&role[..1]));
        let own: BTreeSet<&str> = own.map(|(option, _)| *option).collect();
        let others: Vec<&str> = all.difference(&own).copied().collect();
        assert_eq!(warned_of(&all), others, "{role}");
        assert_eq!(warned_of(&own), [""; 0], "{role}");
    }
}

/// The exit codes in the manual are those in the source.
#[test]
fn exit_codes_are_those_of_the_manual() {
    let page = read("docs/troubleshooting.md");
    let (_, table) = page.split_once("## Exit codes").expect("a section on exit codes");
    let (table, _) = table.split_once("\n## ").expect("another section");
    let codes = |text: &str, begin: &str| -> Vec<u8> {
        let rows = text.lines().filter_map(|line| line.strip_prefix(begin));
        rows.filter_map(|row| row.split(' ').next()?.parse().ok()).collect()
    };
    let source = codes(include_str!("../../src/exit.rs"), "//! | ");

    assert!(source.len() > 5, "{source:?}");
    assert_eq!(codes(table, "| "), source);
}

/// Every metric that the manual, the alerts and the dashboard name is served.
#[test]
fn metrics_of_the_manual_exist() {
    let source = read("psdb-server/src/metrics/page.rs");
    let served = names(&source, "psdb_");
    for (file, at_least) in [
        ("docs/monitoring.md", 10),
        ("deploy/prometheus/alerts.yml", 10),
        ("deploy/grafana/psdb.json", 15),
    ] {
        let text = read(file);
        let shown = names(&text, "psdb_");
        assert!(shown.len() >= at_least, "{file}: {shown:?}");
        // A histogram has a series for each step.
        let is_unknown = |name: &&&str| !served.contains(name.trim_end_matches("_bucket"));
        let unknown: Vec<_> = shown.iter().filter(is_unknown).collect();
        assert!(unknown.is_empty(), "{file} names metrics that are not served: {unknown:?}");
    }
}

/// The manual explains exactly the alerts of the rules file.
#[test]
fn alerts_are_those_of_the_manual() {
    let rules = read("deploy/prometheus/alerts.yml");
    let page = read("docs/monitoring.md");
    let alerts = names(&rules, "Psdb");
    assert!(alerts.len() > 10, "{alerts:?}");
    assert_eq!(names(&page, "Psdb"), alerts);
}
