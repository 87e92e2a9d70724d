//! Tests of `psdb` as its users run it: a real process, on pipes or at a terminal.
//!
//! The header of each module says what it proves. `support` starts the program. All tests share one
//! process, so a test sets variables and the current directory only for the program that it starts.

mod backup;
mod bad_input;
mod command_line;
mod conditions;
mod constraints;
mod crash;
mod dev;
mod docs;
mod encryption;
mod exit_codes;
mod explain;
#[cfg(unix)]
mod feed;
mod forms;
mod import;
mod indexes;
mod lambdas;
mod locks;
mod lost_writes;
mod members;
mod missing_directory;
mod models;
mod offline;
mod pipelines;
mod prepared;
#[cfg(unix)]
mod private_files;
mod released;
mod results;
mod search;
#[cfg(unix)]
mod sharing;
mod support;
#[cfg(unix)]
mod terminal;
mod transactions;
mod transcripts;
mod transfer;
mod verbs;
