//! Proves for every command whether a transaction, `snapshot` and `stale` accept it, and what the
//! shell knows about its effect.

use psdb::Cluster;

use super::transactions::Session;
use crate::command::{COMMANDS, Command};
use crate::parse;

/// The commands that [`COMMANDS`] lacks, since they are no operation of their own.
const OTHERS: &str = "readall
explain analyze 'lambda d: True'
explain from NAME
explain analyze from NAME
snapshot count
stale 5s count
live 'lambda d: True'
undo apply PLAN
worker undrain ID
restore --abandon
migrate
migrate switch psdb://HOST:1
migrate undo --force
backup verify DIR
heal
set
help
version
man
completion bash
exit";

const DOCUMENT_WRITES: &str = "insert, insert_all, upsert_by, update, replace, delete_doc, \
    find_and_update, find_and_delete, update_many, delete_many, from";
const DATABASE_CHANGES: &str = "create, delete, copy into, import, restore, restore --abandon";
const INSIDE_DATABASES: &str = "configure, clear, index create, index drop, expiry set, \
    expiry drop, rule set, rule drop, feed on, feed off, undo since, undo apply";
const OTHER_WRITES: &str = "lock acquire, lock renew, lock release, master add, master remove, \
    worker drain, worker undrain, worker remove, shard move, shard lead, master lead, \
    shard grow, reshard, reshard abort, upgrade finish, compact, user create, user passwd, \
    user grant, user revoke, user delete, user token create, user token revoke, user require on, \
    migrate, migrate switch, migrate undo --force";
const SCANS: &str = "from, query, readall, count, group, distinct, describe";
const IN_ANY_TRANSACTION: &str = "read, read_by, explain, explain from, export, snapshot count, \
    commit, abort, use, list, index list, constraints, feed, lock list, status, masters, workers, \
    shards, reshard, user list, backup verify, heal, set, help, version, man, completion bash, \
    migrate, exit";

/// Fails unless exactly the commands in the `expected` lists pass `test`.
#[track_caller]
fn assert_only(expected: &[&str], test: impl Fn(&str) -> bool) {
    let name = |line: &str| {
        let is_word =
            |word: &&str| word.chars().all(|c| c.is_ascii_lowercase() || "_-".contains(c));
        line.split(' ').take_while(is_word).collect::<Vec<_>>().join(" ")
    };
    let all = COMMANDS.lines().chain(OTHERS.lines());
    let mut found: Vec<String> = all.filter(|line| test(line)).map(name).collect();
    let mut expected: Vec<&str> = expected.iter().flat_map(|list| list.split(", ")).collect();
    found.sort();
    expected.sort_unstable();
    assert_eq!(found, expected);
}

fn parsed(line: &str) -> Command {
    parse::line(line).expect(line).expect("a command")
}

#[tokio::test]
async fn what_a_transaction_accepts() {
    let cluster = Cluster::memory().await.expect("a cluster");
    cluster.client().create_database("bank").await.expect("a database");
    for (begin, expected) in [
        ("begin", &[SCANS, IN_ANY_TRANSACTION, DOCUMENT_WRITES][..]),
        ("begin read only", &[SCANS, IN_ANY_TRANSACTION]),
    ] {
        let mut session = Session::new(cluster.client());
        session.run(&[begin]).await.expect("it begins");
        assert_only(expected, |line| session.0.check_in_transaction(&parsed(line)).is_ok());
    }
}

#[test]
fn what_snapshot_and_stale_accept() {
    assert_only(&[SCANS, "export", "from"], |line| {
        parse::line(&format!("snapshot {line}")).is_ok()
    });
    assert_only(&[SCANS, "read", "from"], |line| parse::line(&format!("stale 5s {line}")).is_ok());
}

#[test]
fn what_each_command_changes() {
    assert_only(&[DOCUMENT_WRITES], |line| parsed(line).writes_documents());
    assert_only(&[DATABASE_CHANGES], |line| parsed(line).changes_databases());
    let of_data = [DOCUMENT_WRITES, DATABASE_CHANGES, INSIDE_DATABASES, "commit"].join(", ");
    assert_only(&[&of_data, "use"], |line| parsed(line).changes_documents());
    assert_only(&[&of_data, OTHER_WRITES], |line| parsed(line).is_write());
}
