//! Starts a process for each seed, and reads what it reports.
//!
//! A process runs this program again, with the same test and an environment variable that assigns
//! the seed. Its reports are lines of its output that begin with [`FIRED`] or [`CHECKSUM`].

use std::collections::{BTreeMap, VecDeque};
use std::env;
use std::io::{self, Write};
use std::process::{Child, Command, Output, Stdio};

use super::SeedRun;
use crate::env::virtual_time::{processors, thread_name};
use crate::world::FaultClass;

/// Selects a single seed. People set it.
const SEED: &str = "PSDB_SEED";
/// Assigns a seed to a process that was started here: `SEED PLACE`, with the place of the call.
const ASSIGNED: &str = "PSDB_ASSIGNED_SEED";
/// Begins a line that says how often a class of faults has happened.
pub(super) const FIRED: &str = "psdb-simulation fired ";
/// Begins a line with the checksum of the run.
pub(super) const CHECKSUM: &str = "psdb-simulation checksum ";

/// The seed that this process has to run, and the call that it belongs to.
pub(super) fn assigned_seed() -> Option<(u64, String)> {
    let assigned = env::var(ASSIGNED).ok()?;
    let (seed, place) = assigned.split_once(' ')?;
    Some((seed.parse().ok()?, place.to_owned()))
}

/// The results of seeds, in their order. Several seeds run at the same time.
#[derive(Debug)]
pub struct SeedRuns {
    waiting: VecDeque<u64>,
    running: VecDeque<(u64, Child)>,
    /// The call that started these seeds.
    place: String,
    /// Whether a person asked for one seed, and wants to see what it prints.
    is_selected: bool,
}

impl SeedRuns {
    pub(super) fn new(seeds: Vec<u64>, place: String) -> SeedRuns {
        let selected: Option<u64> = env::var(SEED).ok().filter(|_| !seeds.is_empty()).map(|text| {
            text.parse().unwrap_or_else(|_| panic!("{SEED} is not a number: '{text}'"))
        });
        let waiting = selected.map_or(seeds.into(), |seed| VecDeque::from([seed]));
        let running = VecDeque::new();
        SeedRuns { waiting, running, place, is_selected: selected.is_some() }
    }

    fn start(&self, seed: u64) -> Child {
        let program = env::current_exe().expect("the running program has a path");
        let mut command = Command::new(program);
        match test_name() {
            Some(test) => {
                command.args([&*test, "--exact", "--nocapture", "--include-ignored"]);
            }
            None => {
                command.args(env::args_os().skip(1));
            }
        }
        command
            .env(ASSIGNED, format!("{seed} {}", self.place))
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("a program that runs can be started again")
    }
}

impl Iterator for SeedRuns {
    type Item = SeedRun;

    fn next(&mut self) -> Option<SeedRun> {
        // Results are awaited in order. With more processes, no processor waits for a slow seed.
        while self.running.len() < 2 * processors() {
            let Some(seed) = self.waiting.pop_front() else { break };
            self.running.push_back((seed, self.start(seed)));
        }

        let (seed, child) = self.running.pop_front()?;
        let output = child.wait_with_output().expect("a process that was started can be awaited");
        if self.is_selected {
            // A person who does not see this can still see the result.
            drop(io::stderr().write_all(&output.stdout));
            drop(io::stderr().write_all(&output.stderr));
        }
        Some(result(seed, &output))
    }
}

impl Drop for SeedRuns {
    fn drop(&mut self) {
        for (_, mut child) in self.running.drain(..) {
            // It may have ended already.
            drop(child.kill());
            drop(child.wait());
        }
    }
}

/// The name of the test that runs on this thread; `None` in a program without tests.
fn test_name() -> Option<String> {
    thread_name().filter(|name| name != "main")
}

/// The command that runs a seed again.
fn command_for(seed: u64) -> String {
    match test_name() {
        Some(test) => format!("{SEED}={seed} cargo test {test}"),
        None => {
            let program: Vec<_> = env::args().collect();
            format!("{SEED}={seed} {}", program.join(" "))
        }
    }
}

/// Reads what a process has reported.
fn result(seed: u64, output: &Output) -> SeedRun {
    let text = String::from_utf8_lossy(&output.stdout);
    let mut fired = BTreeMap::new();
    let mut checksum = None;
    for line in text.lines() {
        if let Some((times, class)) = line.strip_prefix(FIRED).and_then(|l| l.split_once(' ')) {
            let times: Option<u64> = times.parse().ok();
            fired.extend(FaultClass::from_name(class).zip(times));
        } else if let Some(sum) = line.strip_prefix(CHECKSUM) {
            checksum = sum.parse().ok();
        }
    }

    // A process that ends without a report has not run the seed.
    let has_passed = output.status.success() && checksum.is_some();
    let failure = (!has_passed).then(|| {
        let errors = String::from_utf8_lossy(&output.stderr);
        let command = command_for(seed);
        let errors = errors.trim_end();
        format!("seed {seed} fails ({}):\n{errors}\n\nRun it again: {command}", output.status)
    });
    SeedRun { seed, failure, fired, checksum: checksum.unwrap_or_default() }
}
