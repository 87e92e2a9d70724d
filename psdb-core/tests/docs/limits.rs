//! Compares the numbers in `docs/limits.md` with the source.

use psdb_core::client::{ClientOptions, NamedRequest};
use psdb_core::internal::query::Program;
use psdb_core::internal::raft::RaftConfig;
use psdb_core::internal::worker::QueryBounds;
use psdb_core::{Cluster, Limits};

use super::read;

#[path = "../../crates/query/src/query/limits.rs"]
#[allow(dead_code, reason = "the manual does not list all of these limits")]
mod lambdas;

const MIB: u64 = 1 << 20;

/// Each limit in the manual is the constant or the default value in the source.
#[test]
fn the_limits_in_the_manual_are_those_of_the_source() {
    let page = read("docs/limits.md");
    let queries = QueryBounds::default();
    let raft = RaftConfig::default();
    let timeout = format!("{} seconds", ClientOptions::default().timeout.as_secs());
    let day = format!("{} hours", Limits::LOCK_TIME_MAX.as_secs() / 3_600);

    for (row, value) in [
        ("size as JSON", format!("{} MiB", Limits::DEFAULT.document_bytes as u64 / MIB)),
        (
            "size of the [stored form](internals/format.md#documents)",
            format!("{} MiB", Limits::STORED_BYTES as u64 / MIB),
        ),
        (
            "JSON text or CSV row that you send, with its spaces and metadata",
            format!("{} MiB", Limits::TEXT_BYTES as u64 / MIB),
        ),
        ("nested arrays and objects, the document included", Limits::DEFAULT.nesting.to_string()),
        ("`_id`", format!("1 to {} bytes", Limits::ID_BYTES)),
        ("database", format!("1 to {}", Limits::DATABASE_NAME_BYTES)),
        ("lock", format!("1 to {}", Limits::LOCK_NAME_BYTES)),
        ("holder of a lock", format!("1 to {} bytes", Limits::LOCK_HOLDER_BYTES)),
        ("index", format!("1 to {} bytes", Limits::INDEX_NAME_BYTES)),
        ("indexes of a database", Limits::INDEXES.to_string()),
        ("fields of an index", Limits::INDEX_FIELDS.to_string()),
        ("rule", format!("1 to {} bytes", Limits::RULE_NAME_BYTES)),
        ("rules of a database", Limits::RULES.to_string()),
        (
            "lambda of a rule, or of the condition of a unique index",
            format!("{} KiB", Limits::RULE_BYTES >> 10),
        ),
        ("text", format!("{} KiB", lambdas::TEXT_BYTES >> 10)),
        ("text with long lists", format!("{} MiB", lambdas::LIST_TEXT_BYTES >> 20)),
        (
            "values of the parameters of one lambda",
            format!("{} MiB", lambdas::PARAMETER_BYTES >> 20),
        ),
        ("nested evaluation, with calls of lambdas", lambdas::EVALUATION_DEPTH.to_string()),
        ("integers", format!("{} bits", grouped(lambdas::INTEGER_BITS))),
        ("steps for one document", grouped(lambdas::DOCUMENT_FUEL)),
        ("steps for one query, on each shard", grouped(lambdas::QUERY_FUEL)),
        (
            "memory for one document, with the first 1,000 results of a sort",
            format!("{} MiB", lambdas::MEMORY_BYTES / MIB),
        ),
        (
            "text for one search, split, replacement or key of a dict",
            format!("{} MiB", lambdas::SWEPT_BYTES / MIB),
        ),
        ("one match of a regular expression", format!("{} ms", lambdas::MATCHING.as_millis())),
        ("queries that compute at a time, on each worker", queries.computing.to_string()),
        ("queries that wait or compute, on each worker", grouped(queries.running as u64)),
        (
            "results that wait for their reader, on each worker",
            format!(
                "{} queries with {} MiB",
                grouped(queries.cursors as u64),
                queries.cursor_bytes / MIB
            ),
        ),
        ("writes that wait, on each shard", grouped(raft.waiting_requests as u64)),
        ("time", format!("as long as the caller waits: {timeout}")),
        ("time", timeout),
        ("documents that one transaction writes", grouped(Limits::TRANSACTION_DOCUMENTS as u64)),
        ("their size", format!("{} MiB", Limits::TRANSACTION_BYTES as u64 / MIB)),
        ("time from `begin` to the commit", Limits::TRANSACTION_TIME.as_secs().to_string()),
        ("snapshots, on each worker", grouped(queries.cursors as u64)),
        ("tokens of one user", Limits::USER_TOKENS.to_string()),
        ("locks that are held", grouped(Limits::LOCKS as u64)),
        ("requests that wait for one lock", Limits::LOCK_QUEUE.to_string()),
        ("requests that wait for all locks", grouped(Limits::LOCK_CLAIMS as u64)),
        ("lease", format!("{} ms to {day}", Limits::LOCK_TTL_MIN.as_millis())),
        ("wait", format!("up to {day}")),
    ] {
        assert_row(&page, row, &value);
    }
}

/// A lambda may be nested exactly as deep as the manual says.
#[test]
fn lambdas_nest_as_deep_as_the_table_says_and_no_deeper() {
    let page = read("docs/limits.md");
    let brackets = |count: usize| format!("{}d{}", "(".repeat(count), ")".repeat(count));
    let chain = |count: usize| vec!["1"; count + 1].join(" + ");

    let rows: [(&str, &dyn Fn(usize) -> String); 2] = [
        ("nested brackets", &brackets),
        ("operators of one kind in a chain, such as `a + b + c`", &chain),
    ];
    for (row, expression) in rows {
        let accepts = |count| Program::compile(&format!("lambda d: {}", expression(count))).is_ok();
        let most = (1..1_000).take_while(|count| accepts(*count)).last().unwrap_or_default();
        assert_row(&page, row, &most.to_string());
    }
}

/// An idempotency key may be exactly as long as the manual says.
#[test]
fn idempotency_keys_are_as_long_as_the_manual_says() {
    let accepts = |length| NamedRequest::new(&"n".repeat(length), false).is_ok();
    let most = (1..1_000).take_while(|length| accepts(*length)).last().unwrap_or_default();
    let page = read("docs/limits.md");
    assert_row(&page, "[idempotency key](errors.md#idempotency-keys)", &format!("1 to {most}"));
}

/// An embedded database has as many shards as the manual says.
#[tokio::test]
async fn an_embedded_database_has_the_shards_of_the_manual() -> Result<(), psdb_core::Error> {
    let shards = Cluster::memory().await?.client().shards().await?.len();
    assert_row(&read("docs/limits.md"), "shards of an embedded database", &shards.to_string());
    Ok(())
}

/// Checks that the page has a row that begins with these cells. More words may follow the value.
fn assert_row(page: &str, row: &str, value: &str) {
    let begin = format!("| {row} | {value}");
    let mut rests = page.lines().filter_map(|line| line.strip_prefix(&begin));
    // The value must end here. Otherwise 16 would be found in 16,384.
    let is_there = rests.any(|rest| rest.trim_start_matches([',', '.', ';']).starts_with(' '));
    assert!(is_there, "docs/limits.md has no row that begins with: {begin}");
}

/// A number as the manual writes it: `16,384`.
fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    groups.collect::<Vec<_>>().join(",")
}
