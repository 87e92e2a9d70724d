//! Reads and writes histories of a register as text, one event a line.
//!
//! ```text
//! INFO  jepsen.util - 0    :invoke    :write    4
//! INFO  jepsen.util - 1    :invoke    :cas    [4 2]
//! INFO  jepsen.util - 0    :ok    :write    4
//! INFO  jepsen.util - 1    :info    :cas    :timed-out
//! ```
//!
//! This is how Jepsen prints them. The fields are the process, the event, the operation and its
//! value. The text before the process is skipped. `nil` is the value before the first write.
//!
//! - `:ok` is an answer.
//! - `:fail` of a `:cas` says that the register had another value. Other operations that `:fail`
//!   have not happened.
//! - `:info`, or no end at all: the outcome is unknown.

use std::fmt::Write;

use super::{Operation, RegisterAnswer, RegisterCall};
use crate::sorted::Sort as _;

/// An operation on a register of numbers.
type RegisterOperation = Operation<RegisterCall, RegisterAnswer>;

/// A line that is not an event, or contradicts the lines before it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct InvalidLine {
    /// The number of the line, from 1.
    pub line: usize,
    /// What is wrong with it.
    pub reason: String,
}

/// Reads a history.
///
/// # Errors
///
/// [`InvalidLine`] for the first line that cannot be read.
///
/// # Examples
///
/// ```
/// use psdb_core::testing::linearizability::{Register, check, event_log};
///
/// let text = "0 :invoke :write 1\n0 :ok :write 1\n1 :invoke :read nil\n1 :ok :read nil\n";
/// let history = event_log::parse(text)?;
/// assert!(check(&Register::default(), &history).is_err());
/// # Ok::<(), event_log::InvalidLine>(())
/// ```
pub fn parse(text: &str) -> Result<Vec<RegisterOperation>, InvalidLine> {
    let mut operations: Vec<Option<RegisterOperation>> = Vec::new();
    for (index, line) in text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty()) {
        let at = index as u64 + 1;
        let read = read_event(line).and_then(|event| event.add_to(&mut operations, at));
        read.map_err(|reason| InvalidLine { line: index + 1, reason })?;
    }
    Ok(operations.into_iter().flatten().collect())
}

/// Writes a history in the form that [`parse`] reads.
pub fn format(operations: &[RegisterOperation]) -> String {
    let mut events = Vec::new();
    for operation in operations {
        let Operation { client, call, called_at, answer, answered_at } = operation;
        let (name, value) = match call {
            RegisterCall::Read => (":read", "nil".to_owned()),
            RegisterCall::Write(value) => (":write", value.to_string()),
            RegisterCall::CompareAndSet { expected, new } => {
                (":cas", format!("[{expected} {new}]"))
            }
        };
        events.push((*called_at, format!("{client}\t:invoke\t{name}\t{value}")));

        let (end, value) = match answer {
            None => continue,
            Some(RegisterAnswer::Done) => (":ok", value),
            Some(RegisterAnswer::Different) => (":fail", value),
            Some(RegisterAnswer::Value(None)) => (":ok", "nil".to_owned()),
            Some(RegisterAnswer::Value(Some(value))) => (":ok", value.to_string()),
        };
        events.push((*answered_at, format!("{client}\t{end}\t{name}\t{value}")));
    }

    events.sort_small_by_key(|(at, _)| *at);
    events.into_iter().fold(String::new(), |mut text, (_, event)| {
        writeln!(text, "{event}").expect("a text takes every line");
        text
    })
}

struct Event<'a> {
    process: &'a str,
    kind: &'a str,
    operation: &'a str,
    value: String,
}

/// Finds the fields of a line: the process is before the first word that begins with a colon.
fn read_event(line: &str) -> Result<Event<'_>, String> {
    let words: Vec<&str> = line.split_whitespace().collect();
    let first = words.iter().position(|word| word.starts_with(':')).filter(|first| *first > 0);
    match first.map(|first| (words[first - 1], &words[first..])) {
        Some((process, [kind, operation, value @ ..])) => {
            Ok(Event { process, kind, operation, value: value.join(" ") })
        }
        _ => Err("it is not `PROCESS :EVENT :OPERATION VALUE`".to_owned()),
    }
}

impl Event<'_> {
    fn add_to(
        self,
        operations: &mut Vec<Option<RegisterOperation>>,
        at: u64,
    ) -> Result<(), String> {
        if self.kind == ":invoke" {
            let client = self.process.to_owned();
            let call = self.call()?;
            let operation = Operation { client, call, called_at: at, answer: None, answered_at: 0 };
            operations.push(Some(operation));
            return Ok(());
        }

        // The last operation of this process, if it has not ended.
        let is_mine = |operation: &&mut Option<RegisterOperation>| matches!(&**operation, Some(operation) if operation.client == self.process);
        let mine = operations.iter_mut().rev().find(is_mine);
        let open = mine.filter(|mine| matches!(&**mine, Some(mine) if mine.answer.is_none()));
        let Some(open) = open else {
            return Err(format!("process {} has no open operation", self.process));
        };

        let answer = match (self.kind, self.operation) {
            (":info", _) => return Ok(()),
            (":ok", ":read") => RegisterAnswer::Value(number_or_nil(&self.value)?),
            (":ok", ":write" | ":cas") => RegisterAnswer::Done,
            (":fail", ":cas") => RegisterAnswer::Different,
            (":fail", ":read" | ":write") => {
                *open = None;
                return Ok(());
            }
            (kind, operation) => return Err(format!("'{kind} {operation}' is not known")),
        };
        if let Some(operation) = open {
            operation.answer = Some(answer);
            operation.answered_at = at;
        }
        Ok(())
    }

    fn call(&self) -> Result<RegisterCall, String> {
        match self.operation {
            ":read" => Ok(RegisterCall::Read),
            ":write" => Ok(RegisterCall::Write(number(&self.value)?)),
            ":cas" => {
                let pair = self.value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
                let pair = pair.and_then(|pair| pair.trim().split_once(char::is_whitespace));
                let (expected, new) =
                    pair.ok_or_else(|| format!("'{}' is not `[EXPECTED NEW]`", self.value))?;
                Ok(RegisterCall::CompareAndSet { expected: number(expected)?, new: number(new)? })
            }
            other => Err(format!("'{other}' is not :read, :write or :cas")),
        }
    }
}

fn number_or_nil(text: &str) -> Result<Option<i64>, String> {
    if text == "nil" { Ok(None) } else { number(text).map(Some) }
}

fn number(text: &str) -> Result<i64, String> {
    text.trim().parse().map_err(|_| format!("'{text}' is not a number"))
}
