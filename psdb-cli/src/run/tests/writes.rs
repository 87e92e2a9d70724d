//! Proves what changes of stored documents answer: claims, returned documents and upserts.

use serde_json::{Value, json};

use super::stage::Stage;

/// Runs a script on `films`, and returns its answers.
async fn answers(stage: &Stage, script: &str) -> Vec<Value> {
    let ran = stage.run_as("json", script).await;
    assert_eq!(ran.exit, 0, "{}", ran.out);
    ran.out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

#[tokio::test]
async fn jobs_are_claimed_in_order_until_none_is_left() {
    let stage = Stage::films().await;
    let claim =
        r#"find_and_update 'lambda d: "by" not in d' {"by": "me"} sort 'lambda d: d["_id"]'"#;
    let script = format!("{claim} desc\n{claim} unset=x returning old\n{claim}\nread a");
    let [new, old, none, stored] = &answers(&stage, &script).await[..] else { panic!("4 answers") };
    assert_eq!((&new["document"]["_id"], &new["document"]["by"]), (&json!("b"), &json!("me")));
    assert_eq!((&old["document"]["x"], &old["document"]["by"]), (&json!(1), &Value::Null));
    assert_eq!(
        none,
        &json!({"ok": true, "command": "find_and_update", "skipped": 0, "document": null})
    );
    assert_eq!((&stored["document"]["x"], &stored["document"]["by"]), (&Value::Null, &json!("me")));

    let empty = stage.run_as("ndjson", claim).await;
    assert_eq!(
        (empty.out.as_str(), empty.err.as_str(), empty.exit),
        ("", "note: no document matches\n", 0)
    );
}

#[tokio::test]
async fn a_claim_is_a_part_of_its_transaction() {
    let stage = Stage::films().await;
    let take = "find_and_delete 'lambda d: True' sort 'lambda d: d[\"_id\"]'";
    let script = format!("begin\n{take}\n{take}\nabort\nbegin\n{take}\ncommit\ncount");
    let answers = answers(&stage, &script).await;
    assert_eq!(
        [1, 2, 5].map(|at| answers[at]["document"]["_id"].as_str()),
        ["a", "b", "a"].map(Some)
    );
    assert_eq!(answers[7]["count"], 1);

    let refused = stage.run_as("simple", format!("begin read only\n{take}")).await;
    assert!(refused.exit == 2 && refused.err.contains("read only"), "{}", refused.err);
}

#[tokio::test]
async fn a_change_returns_the_old_or_the_new_document() {
    let changes = "update a lambda d: {'x': d['x'] + 1} returning new\n\
                   replace a {\"x\": 3} returning old\n\
                   delete_doc a returning old\n\
                   update c {\"x\": 4} upsert=true returning old";
    for (script, first) in [(changes.to_owned(), 0), (format!("begin\n{changes}\ncommit"), 1)] {
        let answers = answers(&Stage::films().await, &script).await;
        let values: Vec<_> =
            answers[first..first + 4].iter().map(|it| it["document"]["x"].as_u64()).collect();
        assert_eq!(values, [Some(2), Some(2), Some(3), None], "{script}");
        assert_eq!((&answers[first]["id"], &answers[first]["version"]), (&json!("a"), &json!(2)));
    }
    let simple = Stage::films().await.run_as("simple", "delete_doc a returning old").await;
    assert_eq!(simple.out, format!("{}\n", super::A));
}

#[tokio::test]
async fn an_upsert_says_whether_it_has_created_the_document() {
    let upserts = "update c {} upsert=true\nupdate c {} upsert=true\n\
                   replace d {} upsert=true\nreplace a {} upsert=true";
    for script in [upserts.to_owned(), format!("begin\n{upserts}\ncommit")] {
        let out = Stage::films().await.run_as("simple", &script).await.out;
        let verbs: Vec<_> =
            out.lines().filter_map(|line| Some(line.split_once(" document ")?.0)).collect();
        assert_eq!(verbs, ["Created", "Updated", "Created", "Replaced"], "{script}");
    }
}

#[tokio::test]
async fn one_document_is_singular() {
    let script = "update_many lambda d: 'x' not in d {\"y\": 1}\ndelete_many lambda d: 'x' in d\n\
                  index create y\nclear";
    let expected = "Updated 1 of 1 matching document\nDeleted 1 of 1 matching document\n\
                    Index 'y' is ready: 1 entry\nDatabase 'films' cleared: 1 document\n";
    assert_eq!(Stage::films().await.run_as("simple", script).await.out, expected);
}
