//! Proves that an import reports exactly the lines that failed, and that an export is complete.

use psdb::Outcome;
use psdb::internal::protocol::{MasterRequest, ShardRequest};

use super::stage::{Stage, unavailable};
use super::{A, B};

/// Writes `text` to a file, which is deleted together with the returned directory.
fn file(text: &str) -> (tempfile::TempDir, String) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("in.ndjson");
    std::fs::write(&path, text).expect("a file");
    let path = path.to_str().expect("a UTF-8 path").to_string();
    (directory, path)
}

#[tokio::test]
async fn an_import_reports_the_lines_that_failed_and_goes_on() {
    let (_directory, path) =
        file("{\"_id\": \"c\"}\n\nnot json\n{\"_id\": \"a\"}\n{\"_id\": \"d\"}\n");
    let stage = Stage::films().await;
    let ran = stage.run(&["-d", "films", "-o", "simple"], format!("import {path}\ncount")).await;
    assert_eq!((ran.out.as_str(), ran.exit), ("Imported 2 documents, 2 failed\n", 2));
    let errors: Vec<&str> = ran.err.lines().collect();
    assert!(errors[0].starts_with(&format!("error: {path}:3: invalid document")), "{}", ran.err);
    assert_eq!(errors[1], format!("error: {path}:4: document 'a' already exists"));
    assert_eq!(stage.run_as("simple", "count").await.out, "4\n");

    let json =
        Stage::films().await.run(&["-d", "films", "-o", "json"], format!("import {path}")).await;
    let object: serde_json::Value = serde_json::from_str(&json.out).expect("one object");
    assert_eq!(
        (&object["ok"], &object["imported"], &object["failed"]),
        (&false.into(), &2.into(), &2.into())
    );
    assert_eq!(object["failures"][1]["line"], 4);
    assert_eq!(object["failures"][0]["reason"], "INVALID_DOCUMENT");
    assert_eq!(object["failures"][1]["reason"], "DOCUMENT_EXISTS");
    assert_eq!(object["error"]["code"], "INVALID_ARGUMENT");
}

#[tokio::test]
async fn an_import_that_cannot_read_its_file_says_how_much_it_imported() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let import = format!("import {}", directory.path().display());
    let ran = Stage::films().await.run(&["-d", "films", "-o", "simple"], &import).await;
    let answer = "Imported 0 documents, 0 failed; stopped there\n";
    assert_eq!((ran.out.as_str(), ran.exit), (answer, 1), "{}", ran.err);
    assert!(ran.err.starts_with("error: could not read "), "{}", ran.err);
}

#[tokio::test]
async fn an_import_reports_each_acknowledged_batch_and_stops_without_a_leader() {
    let lines: Vec<String> = (0..2_500).map(|n| format!("{{\"_id\": \"n{n}\"}}")).collect();
    let (_directory, path) = file(&lines.join("\n"));
    let good = Stage::films()
        .await
        .run(&["-d", "films", "-o", "simple", "-v"], format!("import {path}"))
        .await;
    assert_eq!((good.out.as_str(), good.exit), ("Imported 2500 documents\n", 0));
    assert_eq!(good.err, "imported 1000\nimported 2000\nimported 2500\n");

    let stage = Stage::films().await;
    let mut batches = 0;
    stage.on_shard(move |request| {
        batches += u32::from(matches!(request, ShardRequest::Commit(_)));
        (batches > 1).then(|| Err(unavailable(Outcome::Unknown)))
    });
    let bad = stage.run(&["-d", "films", "-o", "simple"], format!("import {path}")).await;
    assert_eq!(
        (bad.out.as_str(), bad.exit),
        ("Imported 1000 documents, 1000 failed; stopped there\n", 5)
    );
    assert!(
        bad.err.starts_with(&format!("error: {path}:1001: shard 0 is unavailable")),
        "{}",
        bad.err
    );
    assert!(bad.err.contains("a write may have been applied"), "{}", bad.err);
}

#[tokio::test]
async fn a_dump_creates_only_what_is_missing() {
    let dump = tempfile::tempdir().expect("a temporary directory");
    let indexes = r#"{"indexes": [
        {"name": "a_1", "key": {"a": 1}},
        {"name": "b_1", "key": {"b.c": 1, "d": -1}, "unique": true},
        {"name": "e_1", "key": {"e": 1}, "unique": true, "partialFilterExpression": {"f": 1}}]}"#;
    std::fs::write(dump.path().join("pets.metadata.json"), indexes).expect("writable");
    std::fs::write(dump.path().join("pets.bson"), b"\x05\0\0\0\0").expect("writable");
    let import = format!("import {}", dump.path().display());
    let stage = Stage::films().await;
    assert_eq!(stage.run(&[], &import).await.exit, 0);

    stage.on_master(|request| {
        let creates = matches!(
            request,
            MasterRequest::CreateDatabase { .. } | MasterRequest::CreateIndex { .. }
        );
        creates.then(|| Err(unavailable(Outcome::NotApplied)))
    });
    let again = stage.run(&["-o", "simple"], &import).await;
    assert_eq!((again.out.as_str(), again.exit), ("Imported 1 document\n", 0), "{}", again.err);
}

#[tokio::test]
async fn an_empty_import_fails_without_a_database() {
    let (_directory, path) = file("");
    let ran = Stage::films().await.run(&["-d", "nowhere"], format!("import {path}")).await;
    assert_eq!(ran.exit, 3);
    let ran =
        Stage::films().await.run(&["-d", "films", "-o", "json"], format!("import {path}")).await;
    assert_eq!(ran.out, "{\"ok\":true,\"command\":\"import\",\"imported\":0,\"failed\":0}\n");
}

#[tokio::test]
async fn an_export_writes_all_documents_and_a_failed_one_keeps_the_old_file() {
    let (directory, path) = file("old\n");
    let ran =
        Stage::films().await.run(&["-d", "films", "-o", "simple"], format!("export {path}")).await;
    assert_eq!((ran.out.as_str(), ran.exit), ("Exported 2 documents\n", 0));
    let exported = std::fs::read_to_string(&path).expect("the export");
    assert_eq!(exported.lines().count(), 2);

    let stage = Stage::films().await;
    stage.on_shard(|_| Some(Err(unavailable(Outcome::NotApplied))));
    let failed = stage.run(&["-d", "films"], format!("export {path}")).await;
    assert_eq!(failed.exit, 5);
    assert_eq!(std::fs::read_to_string(&path).expect("the export"), exported);
    assert_eq!(std::fs::read_dir(directory.path()).expect("a directory").count(), 1);

    let piped = Stage::films().await.run(&["-d", "films"], "export -").await;
    assert_eq!((piped.out, piped.err.as_str()), (format!("{A}\n{B}\n"), "Exported 2 documents\n"));
    let refused = Stage::films().await.run(&["-d", "films", "-o", "json"], "export -").await;
    assert_eq!(refused.exit, 2);
    let nowhere = Stage::films().await.run(&["-d", "films"], "export /nonexistent/out").await;
    assert_eq!(nowhere.exit, 3);
}

#[tokio::test]
async fn all_csv_names_a_formula_or_keeps_it_text() {
    let (directory, _) = file("");
    let path = directory.path().join("out.csv").display().to_string();
    let stage = Stage::films().await;
    let insert = r#"insert {"_id": "f", "n": -5, "sum": "=1+1", "to": "@home"}"#;
    assert_eq!(stage.run_as("simple", insert).await.exit, 0);

    let into = format!("query 'lambda d: True' into {path} limit 9");
    for command in [&format!("export {path}"), &into, "export - --format csv", "readall", "read f"]
    {
        let in_file = command.contains(&path);
        let run = async |option: &[&str], after: &str| {
            let options = [&["-d", "films", "-o", "csv"], option].concat();
            let ran = stage.run(&options, format!("{command}{after}")).await;
            let csv =
                if in_file { std::fs::read_to_string(&path).expect("a file") } else { ran.out };
            let notes = ran.err.lines().filter(|line| line.contains("formula"));
            (csv, notes.map(String::from).collect::<Vec<_>>())
        };

        let (csv, notes) = run(&[], "").await;
        assert!(csv.contains(",-5,=1+1,@home,"), "{command}: {csv}");
        let note = "note: '=1+1' in the column 'sum' would be a formula in a spreadsheet; \
                    --for-spreadsheets keeps it text";
        assert_eq!(notes, [note], "{command}");

        let (csv, notes) = run(&["--for-spreadsheets"], "").await;
        assert!(csv.contains(",-5,'=1+1,'@home,") && notes.is_empty(), "{command}: {csv}");
        if !command.starts_with("read") {
            assert_eq!(run(&[], " --for-spreadsheets").await, (csv, notes), "{command}");
        }
    }

    let other = stage.run(&["-d", "films", "--for-spreadsheets"], "export -").await;
    assert!(other.out.contains(r#""sum": "=1+1""#), "{}", other.out);
}
