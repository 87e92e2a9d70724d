//! Checks that the manual explains every kind of problem that `status` reports.

use psdb_core::internal::protocol::ProblemKind;

use super::read;

#[test]
fn every_kind_of_problem_has_a_row() {
    let page = read("docs/troubleshooting.md");
    let kinds: Vec<&str> = page.lines().filter_map(|row| row.split('|').nth(1)).collect();
    for kind in ProblemKind::ALL {
        let name = format!("`{}`", kind.as_str());
        assert!(kinds.iter().any(|cell| cell.contains(&name)), "{name} has no row");
    }
}
