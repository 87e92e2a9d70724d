//! Runs scripts: one command on each line, from a file or a pipe.
//!
//! A separate thread reads the lines, so that Ctrl-C works while it waits for a pipe. It reads one
//! line ahead. Each answer is flushed before the next command starts, so a program can write a
//! command, read the answer, and go on.
//!
//! The script ends at the first failure, or goes on with `--keep-going`. In both cases the exit
//! code is that of the first failure. A failure aborts the open transaction, and so does the end of
//! the script, which is then a failure itself.
//!
//! **Not supported:** variables, conditions and loops. A program that writes to the pipe has them.

use std::io::{self, BufRead};

use tokio::sync::mpsc;

use crate::exit::Exit;
use crate::failure::Failure;
use crate::lines::{MAX_LINE_BYTES, ScriptLine, ScriptLines};
use crate::parse;
use crate::run::{AfterCommand, Runner};
use crate::shell::interrupt::or_interrupted;

/// Runs all commands of `source`. Messages use `name`, the name of the file.
pub(crate) async fn run(
    runner: &mut Runner,
    source: Box<dyn BufRead + Send>,
    name: Option<&str>,
    keep_going: bool,
) -> Exit {
    let mut lines = lines(source);
    let mut first_failure = None;
    loop {
        let next = or_interrupted(async { Ok(lines.recv().await) }).await;
        let (command, place, result) = match next {
            Ok(None) => break,
            Ok(Some(Ok(line))) => {
                let place = match name {
                    Some(name) => format!("{name}:{}", line.number),
                    None => format!("line {}", line.number),
                };
                let (command, result) = run_line(runner, line).await;
                (command, place, result)
            }
            Ok(Some(Err(error))) => {
                let path = name.unwrap_or("standard input").to_string();
                let failure = Failure::File { action: "read", path, error };
                runner.output.failure("", None, &failure);
                first_failure.get_or_insert(failure.exit());
                break;
            }
            Err(failure) => (String::new(), String::new(), Err(failure)),
        };

        match result {
            Ok(AfterCommand::Continue | AfterCommand::Confirm { .. }) => {}
            Ok(AfterCommand::Leave) => break,
            Err(
                failure @ (Failure::Interrupted
                | Failure::Reported(Exit::INTERRUPTED)
                | Failure::OutputClosed),
            ) => {
                // An interrupted command gets an answer. An interrupt between commands does not.
                if !command.is_empty() {
                    runner.output.failure(&command, Some(&place), &failure);
                }
                runner.after_failure(&failure, true);
                return failure.exit();
            }
            Err(failure) => {
                runner.output.failure(&command, Some(&place), &failure);
                runner.after_failure(&failure, true);
                first_failure.get_or_insert(failure.exit());
                if !keep_going {
                    break;
                }
            }
        }
    }

    if let Err(failure) = runner.end_of_commands() {
        runner.output.failure("", None, &failure);
        first_failure.get_or_insert(failure.exit());
    }
    first_failure.unwrap_or(Exit::DONE)
}

/// Runs one line. Returns the name of the command and its result.
async fn run_line(
    runner: &mut Runner,
    line: ScriptLine,
) -> (String, Result<AfterCommand, Failure>) {
    let Some(bytes) = line.bytes else {
        let message = format!("the line is longer than {MAX_LINE_BYTES} bytes");
        return (String::new(), Err(Failure::usage(message)));
    };
    let text = match String::from_utf8(bytes) {
        Ok(text) => text,
        Err(error) => {
            let valid =
                String::from_utf8_lossy(&error.as_bytes()[..error.utf8_error().valid_up_to()])
                    .into_owned();
            let column = valid.chars().count() + 1;
            let failure = Failure::usage(format!("the line is not UTF-8 at column {column}"));
            return (parse::first_word(&valid).to_string(), Err(failure));
        }
    };

    let name = parse::command_name(text.split_ascii_whitespace()).to_string();
    let result = match parse::line(&text) {
        Ok(None) => Ok(AfterCommand::Continue),
        Ok(Some(command)) => or_interrupted(runner.run(command)).await,
        Err(failure) => Err(failure),
    };
    (name, result)
}

/// Starts to read `source` in the background. The channel closes when everything is read.
fn lines(source: Box<dyn BufRead + Send>) -> mpsc::Receiver<io::Result<ScriptLine>> {
    let (sender, receiver) = mpsc::channel(1);
    std::thread::spawn(move || {
        let mut lines = ScriptLines::new(source);
        loop {
            let line = lines.next_line();
            let is_last = line.is_err();
            let Some(line) = line.transpose() else { return };
            if sender.blocking_send(line).is_err() || is_last {
                return;
            }
        }
    });
    receiver
}
