//! Proves that nodes start with the command lines and settings of a release: every subcommand,
//! option, environment variable and setting still exists, with the same default.
//!
//! **See also:** `promises`, which the tests of `psdb` share. It says how to read and write the
//! list.

#[path = "../../../psdb-cli/tests/cli/released/promises.rs"]
mod promises;

/// Today's node lists every option, variable and default that the released one listed.
#[test]
fn the_options_of_122f30e_go_on_working() {
    promises::check(super::support::processes::BINARY, include_str!("../released/122f30e.txt"));
}
