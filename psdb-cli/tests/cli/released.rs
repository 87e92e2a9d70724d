//! Proves that scripts written for a release of `psdb` go on working: every option, every command
//! and every field of its answers is still there. A new one may be added without a change here.
//!
//! `tests/released/COMMIT.txt` has what the build of that commit printed; `promises` says how to
//! read and write it.

mod promises;

/// Today's program prints everything that the release of this commit printed for the same calls.
#[test]
fn scripts_for_122f30e_go_on_working() {
    promises::check(env!("CARGO_BIN_EXE_psdb"), include_str!("../released/122f30e.txt"));
}
