//! Proves that nodes start with the command lines and settings of a release: every subcommand,
//! option, environment variable and setting still exists, with the same default.
//!
//! **See also:** `promises`, which the tests of `psdb` share. It says how to read and write the
//! list.

#[path = "../../../psdb-cli/tests/cli/released/promises.rs"]
mod promises;

/// Today's node lists every option, variable and default that the released one listed.
#[test]
fn the_options_of_9e68155_go_on_working() {
    promises::check(super::support::processes::BINARY, include_str!("../released/9e68155.txt"));
}

#[test]
fn the_options_of_16d7c18_go_on_working() {
    promises::check(super::support::processes::BINARY, include_str!("../released/16d7c18.txt"));
}

#[test]
fn the_options_of_ccd684f_go_on_working() {
    promises::check(super::support::processes::BINARY, include_str!("../released/ccd684f.txt"));
}
