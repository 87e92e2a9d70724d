//! Compares databases with the list of their content that the released build has written.

use std::path::Path;
use std::time::Duration;

use psdb_core::client::IndexInfo;
use psdb_core::internal::protocol::IndexState;
use psdb_core::{Client, Database, Document, Error};
use serde_json::{Value, json};

use super::archive::read;

/// The documents of a database, sorted, as the released build has exported them.
pub(crate) fn lines(expected: &Path, database: &str) -> Vec<String> {
    let text = read(&expected.join(format!("{database}.ndjson")));
    text.lines().map(str::to_owned).collect()
}

/// Checks that the database has exactly these documents, each with exactly this text.
pub(crate) async fn check_database(database: &Database, expected: &[String]) {
    let name = database.name();
    // This also works if the database denies full scans.
    let found = database.find_all().await.expect("opens a cursor");
    let found: Vec<Document> = found.try_collect().await.expect("reads");
    let mut found: Vec<String> = found.iter().map(Document::to_json).collect();
    found.sort_unstable();

    for (found, expected) in found.iter().zip(expected) {
        assert_eq!(found, expected, "of {name}");
    }
    assert_eq!(found.len(), expected.len(), "documents of {name}");
}

/// The names of the databases that the released build has listed.
pub(crate) fn names(expected: &Path) -> Vec<String> {
    let known = json_of(&expected.join("databases.json"));
    let known = known["databases"].as_array().expect("a list");
    known.iter().map(|database| database["name"].as_str().expect("a name").to_owned()).collect()
}

/// Checks the documents and the definitions of all databases.
pub(crate) async fn check_content(client: &Client, expected: &Path) {
    for name in names(expected) {
        check_database(&client.database(&name), &lines(expected, &name)).await;
    }
    check_definitions(client, expected).await;
}

/// Checks that the databases, their settings and their indexes are the same, and that queries use
/// the indexes.
async fn check_definitions(client: &Client, expected: &Path) {
    let known = json_of(&expected.join("databases.json"));
    let known = known["databases"].as_array().expect("a list");
    assert!(known.len() >= 4, "{known:?}");

    let databases = client.list_databases().await.expect("lists");
    let names: Vec<&str> = databases.iter().map(|database| &*database.info.name).collect();
    assert_eq!(names, known.iter().map(|database| &database["name"]).collect::<Vec<_>>());

    for (found, known) in databases.iter().zip(known) {
        let name = &found.info.name;
        assert_eq!(found.documents, known["documents"], "documents of {name}");
        assert_eq!(found.info.deny_full_scan, known["deny_full_scan"] == true, "{name}");
        let indexes = built_indexes(&client.database(name)).await;
        let unique = client.database(name).constraints().await.expect("lists").unique;
        let is_unique = |index: &IndexInfo| unique.iter().any(|it| it.name == index.name);
        let indexes: Vec<Value> = indexes.iter().map(|it| described(it, is_unique(it))).collect();
        assert_eq!(known["indexes"].as_array().map(Vec::len), Some(indexes.len()), "{name}");
        if !indexes.is_empty() {
            let mut known = json_of(&expected.join(format!("{name}.indexes.json")));
            // Writes and searches check these two.
            for index in known["indexes"].as_array_mut().expect("a list") {
                let index = index.as_object_mut().expect("an object");
                index.retain(|key, _| key != "kind" && key != "condition");
            }
            assert_eq!(Value::from(indexes), known["indexes"], "of {name}");
        }
    }
    let denied = client.database("guarded").count("lambda d: d['place'] > 'M'").await;
    assert!(matches!(denied, Err(Error::FullScanDenied { .. })), "{denied:?}");

    let odd = client.database("odd");
    let rows = "lambda d: d['group'] == 4 and d['n'] > 100";
    let with_scan = lines(expected, "odd").iter().filter(|line| is_row(line)).count() as u64;
    assert_eq!(odd.count(rows).await.expect("counts").count, with_scan);
    let plan = odd.explain(rows).await.expect("explains").to_string();
    assert!(plan.contains("group,n"), "{plan}");
}

/// The indexes, when those are built again whose entries have changed since the release.
async fn built_indexes(database: &Database) -> Vec<IndexInfo> {
    let built = async {
        let mut looks = tokio::time::interval(Duration::from_millis(20));
        loop {
            looks.tick().await;
            let indexes = database.list_indexes().await.expect("lists");
            if indexes.iter().all(|index| index.state == IndexState::Ready) {
                return indexes;
            }
        }
    };
    tokio::time::timeout(Duration::from_mins(1), built).await.expect("they are built")
}

pub(crate) fn json_of(path: &Path) -> Value {
    serde_json::from_str(&read(path)).expect("JSON")
}

/// An index as `psdb -o json index list` shows it.
fn described(index: &IndexInfo, is_unique: bool) -> Value {
    let mut described = json!({
        "name": index.name.to_string(),
        "fields": index.fields,
        "state": if index.state == IndexState::Ready { "ready" } else { "building" },
        "entries": index.entries,
        "documents_done": index.documents_done,
        "documents": index.documents,
    });
    if is_unique {
        described["unique"] = true.into();
    }
    described
}

/// Whether an exported document matches the query on the database `odd`.
fn is_row(line: &str) -> bool {
    let document: Value = serde_json::from_str(line).expect("JSON");
    document["group"] == 4 && document["n"].as_i64().is_some_and(|n| n > 100)
}
