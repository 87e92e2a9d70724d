//! Proves that fields can be indexed whatever their names are, and that the index which `explain`
//! advises helps.

use psdb_core::query::PlanTree;
use psdb_core::{Cluster, Database, FieldPath, Value};
use serde_json::json;

const NAMES: [&str; 8] =
    ["zip.code", "a,b", "first name", "it's", "5\" wide", "\"x\"", "$HOME", "tab\there"];

/// The fields of the command that a plan advises, read as this shell and other shells read them.
fn advised(plan: &PlanTree) -> Option<Vec<String>> {
    let Some(Value::String(advice)) = plan.find("scan")?.get("advice") else { return None };
    let command = advice.strip_suffix(" would help").expect("it says so");
    let command = &command[1..command.len() - 1];

    let argument = command.strip_prefix("index create ").expect("a command");
    let inside = argument.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    let word = inside.unwrap_or(argument);
    assert!(!word.contains('\''), "one word: {command}");

    let fields = FieldPath::split_list(word).expect("a list of fields");
    Some(fields.into_iter().map(str::to_owned).collect())
}

async fn filled(database: &Database, name: &str) {
    let documents = (0..60).map(|n| json!({name: n % 20, "in": {name: n % 30}}));
    database.insert_many(documents.collect::<Vec<_>>()).await.expect("inserts");
}

/// For fields with unusual names, `explain` advises an index that the query then uses.
#[tokio::test]
async fn the_index_that_explain_advises_helps_whatever_the_name_is() {
    let cluster = Cluster::memory().await.expect("opens");
    for (number, name) in NAMES.into_iter().enumerate() {
        let fields = cluster.client().create_database(&format!("d{number}")).shards(2);
        let fields = fields.await.expect("creates");
        filled(&fields, name).await;

        let key = Value::String(name.to_owned()).to_json();
        for (lambda, count) in
            [(format!("lambda d: d[{key}] == 3"), 3), (format!("lambda d: d['in'][{key}] == 3"), 2)]
        {
            let plan = fields.find(lambda.clone()).explain().await.expect("explains");
            let wanted = advised(&plan).unwrap_or_else(|| panic!("{name}: no advice in\n{plan}"));
            let index = fields.create_index_on(wanted.clone()).await.expect("is built");
            assert_eq!(index.entries, 60);

            let plan = fields.find(lambda.clone()).explain().await.expect("explains");
            assert!(plan.find("index").is_some(), "{name}: {wanted:?} does not help\n{plan}");
            assert_eq!(fields.count(lambda).await.expect("counts").count, count, "{name}");

            // Creating the index again with the fields as they are listed changes nothing.
            let listed = fields.list_indexes().await.expect("lists").pop().expect("there is one");
            let again = fields.create_index_on(listed.fields.clone()).name(listed.name.as_str());
            assert_eq!(again.await.expect("is there").fields, listed.fields, "{name}");
        }

        let known = cluster.client().get_database(&format!("d{number}")).await.expect("is there");
        let shown = known.indexes.iter().flat_map(|index| &index.fields);
        assert!(shown.clone().all(|field| !field.contains('\0')), "{known:?}");
    }
}
