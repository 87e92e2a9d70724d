//! Runs the real binary in tests, without the variables of the developer's shell.

pub(crate) mod films;
#[cfg(unix)]
pub(crate) mod terminal;

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// How long `psdb` may take to print a line.
const LINE_TIMEOUT: Duration = Duration::from_mins(1);

/// The result of a run of `psdb`.
#[derive(Debug)]
pub(crate) struct Ran {
    /// Its exit code.
    pub(crate) code: i32,
    /// Standard output.
    pub(crate) out: String,
    /// Standard error.
    pub(crate) err: String,
}

impl Ran {
    /// The lines of standard output as JSON.
    pub(crate) fn objects(&self) -> Vec<serde_json::Value> {
        let parse = |line| serde_json::from_str(line).unwrap_or_else(|e| panic!("{line}: {e}"));
        self.out.lines().map(parse).collect()
    }
}

/// The binary, with a clean environment.
pub(crate) fn psdb() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_psdb"));
    for name in
        ["PSDB_MASTERS", "PSDB_DATA_DIR", "PSDB_DATABASE", "PSDB_OUTPUT", "PSDB_CONFIG", "NO_COLOR"]
    {
        command.env_remove(name);
    }
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// Runs `psdb ARGUMENTS` to its end with `input` on a pipe.
pub(crate) fn run(arguments: &[&str], input: impl AsRef<[u8]>) -> Ran {
    let mut child =
        psdb().args(arguments).stdin(Stdio::piped()).spawn().expect("the binary starts");
    let mut stdin = child.stdin.take().expect("stdin is a pipe");
    let input = input.as_ref().to_vec();

    // A separate thread writes, since the child may stop reading, or wait until its output is read.
    let writer = std::thread::spawn(move || {
        // A child that ends before it has read everything closes the pipe. That is allowed.
        let _ = stdin.write_all(&input);
    });

    let output = child.wait_with_output().expect("the binary ends");
    writer.join().expect("the writer does not panic");
    Ran {
        code: output.status.code().expect("psdb was not killed"),
        out: String::from_utf8(output.stdout).expect("text"),
        err: String::from_utf8(output.stderr).expect("text"),
    }
}

/// A running `psdb` that gets one line at a time.
pub(crate) struct Conversation {
    child: Child,
    stdin: Option<ChildStdin>,
    out: Receiver<String>,
    err: Receiver<String>,
}

impl Conversation {
    /// Starts `psdb ARGUMENTS`.
    pub(crate) fn start(arguments: &[&str]) -> Conversation {
        let mut child =
            psdb().args(arguments).stdin(Stdio::piped()).spawn().expect("the binary starts");
        let stdin = child.stdin.take();
        let out = lines(child.stdout.take().expect("stdout is a pipe"));
        let err = lines(child.stderr.take().expect("stderr is a pipe"));
        Conversation { child, stdin, out, err }
    }

    /// The id of the process.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// Sends one command.
    pub(crate) fn send(&mut self, line: &str) {
        let stdin = self.stdin.as_mut().expect("the pipe is open");
        writeln!(stdin, "{line}").and_then(|()| stdin.flush()).expect("psdb reads");
    }

    /// The next line of standard output.
    pub(crate) fn line(&self) -> String {
        self.out.recv_timeout(LINE_TIMEOUT).expect("psdb answers")
    }

    /// The next line of standard error.
    pub(crate) fn error_line(&self) -> String {
        self.err.recv_timeout(LINE_TIMEOUT).expect("psdb says something")
    }

    /// Sends one command and reads its answer, with `-o json`.
    pub(crate) fn ask(&mut self, line: &str) -> serde_json::Value {
        self.send(line);
        let answer = self.line();
        serde_json::from_str(&answer).unwrap_or_else(|error| panic!("{answer}: {error}"))
    }

    /// As [`Conversation::ask`], and fails unless the command succeeded.
    pub(crate) fn done(&mut self, line: &str) -> serde_json::Value {
        let answer = self.ask(line);
        assert_eq!(answer["ok"], true, "{line}: {answer}");
        answer
    }

    /// Kills the process with SIGKILL and returns the lines that it had written.
    pub(crate) fn kill(mut self) -> (Vec<String>, Vec<String>) {
        self.child.kill().expect("the process is ours");
        self.child.wait().expect("the process ends");
        (self.out.iter().collect(), self.err.iter().collect())
    }

    /// Sends SIGINT, as Ctrl-C does.
    #[cfg(unix)]
    pub(crate) fn interrupt(&self) {
        self.signal("INT");
    }

    /// Sends SIGTERM, and returns the signal that has ended the process, and its last messages.
    #[cfg(unix)]
    pub(crate) fn terminate(mut self) -> (Option<i32>, String) {
        self.signal("TERM");
        let status = self.child.wait().expect("the process ends");
        (std::os::unix::process::ExitStatusExt::signal(&status), self.err.iter().collect())
    }

    /// Sends the signal with this name, such as `STOP`.
    #[cfg(unix)]
    pub(crate) fn signal(&self, name: &str) {
        let kill = format!("kill -{name} {}", self.child.id());
        let status = Command::new("sh").args(["-c", &kill]).status().expect("a shell");
        assert!(status.success(), "{kill}");
    }

    /// Sends SIGINT and waits for the end. The pipe stays open: a closed pipe also ends the shell,
    /// and the shell could see that first.
    #[cfg(unix)]
    pub(crate) fn interrupt_to_the_end(mut self) -> Ran {
        let open_pipe = self.stdin.take();
        self.interrupt();
        let ran = self.end();
        drop(open_pipe);
        ran
    }

    /// Closes the pipe and waits for the end. Returns the exit code and the remaining output.
    pub(crate) fn end(mut self) -> Ran {
        self.stdin = None;
        let code = self.child.wait().expect("the process ends").code();
        let all = |lines: &Receiver<String>| lines.iter().map(|line| line + "\n").collect();
        let out = all(&self.out);
        let err = all(&self.err);
        Ran { code: code.expect("psdb was not killed"), out, err }
    }
}

/// The lines of a stream, which a separate thread reads.
fn lines(stream: impl std::io::Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        for line in BufReader::new(stream).lines() {
            // The test needs no more lines when there is no receiver.
            if line.is_ok_and(|line| sender.send(line).is_err()) {
                return;
            }
        }
    });
    receiver
}
