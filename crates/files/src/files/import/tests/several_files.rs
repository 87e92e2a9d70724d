//! Proves that several files are one import, and that another type than before gets a note.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::Cluster;
use crate::files::{ColumnType, FileError, Import, ImportError, ImportEvent, ImportOptions};
use crate::operations::{Documents, QuerySpec};

/// A directory, and a cluster with the database `d`.
struct Place {
    folder: TempDir,
    cluster: Cluster,
}

/// What an import has told, without the name of the directory.
struct Told {
    notes: Vec<String>,
    failures: Vec<String>,
    error: Option<ImportError>,
}

impl Place {
    async fn new() -> Place {
        let cluster = Cluster::memory().await.expect("a cluster");
        cluster.client().create_database("d").await.expect("a database");
        Place { folder: tempfile::tempdir().expect("a temporary directory"), cluster }
    }

    fn write(&self, (name, text): &(&str, &str)) -> PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, text).expect("a file");
        path
    }

    async fn import(&self, files: &[(&str, &str)], options: ImportOptions) -> Told {
        let (mut notes, mut failures) = (Vec::new(), Vec::new());
        let folder = self.folder.path().join("").display().to_string();
        let import = Import::from_paths(files.iter().map(|file| self.write(file)));
        let import = import.options(options).on_event(|event| match event {
            ImportEvent::Note { text, .. } => notes.push(text.replace(&folder, "")),
            ImportEvent::Failed(it) => {
                let file = it.file.unwrap_or_default();
                failures.push(format!("{}:{}", file.display(), it.line).replace(&folder, ""));
            }
            _ => {}
        });
        let error = import.run(&self.cluster.client(), Some("d")).await.err();
        Told { notes, failures, error }
    }

    /// The values of the field `x`, in the order of the ids.
    async fn values(&self) -> Value {
        let select = Some("lambda d: d.get('x', 'none')".into());
        let documents = Documents::new(&self.cluster.client(), "d");
        let query = QuerySpec { select, ..QuerySpec::default() };
        let mut rows = documents.find(query).await.expect("a query");
        let mut values = Vec::new();
        while let Some(row) = rows.next().await.expect("a result") {
            values.push(serde_json::from_str(&row.to_json()).expect("JSON"));
        }
        Value::Array(values)
    }
}

#[track_caller]
fn assert_notes(told: &Told, parts: &[&str]) {
    let Told { notes, error, .. } = told;
    let has_all = notes.iter().zip(parts).all(|(note, part)| note.contains(part));
    assert!(has_all && notes.len() == parts.len() && error.is_none(), "{notes:#?} {error:?}");
}

#[tokio::test]
async fn a_column_has_one_type_in_all_files() {
    for (a, b, expected, notes) in [
        ("x,y\n17,1\n", "y,x\n2,A1\n", json!(["17", "A1"]), &["b.csv: column 'x' stays text"][..]),
        ("x,y\nNA,1\n", "x,y\n5,2\n", json!([null, 5]), &["a.csv: column 'x': 'NA'"]),
        ("x,y\nNA,1\n", "x;y\n5;2\n", json!([null, 5]), &["a.csv: column 'x': 'NA'"]),
        ("x;y\n12.345;1\n", "x;y\n1.5;2\n", json!([12.345, 1.5]), &[]),
        ("x,y\n1.5,1\n", "x;y\n2,5;2\n", json!([1.5, 2.5]), &[]),
        ("x,y\n17,1\n", "x;y\nA1;2\n", json!(["17", "A1"]), &["a.csv: column 'x' is read as text"]),
        ("x,y\n1,1\n", "x;y\ntrue;2\n", json!(["1", "true"]), &["a.csv: column", "b.csv: column"]),
        ("y\n1\n", "x\n2\n", json!(["none", 2]), &[]),
        ("", "x\n2\n", json!([2]), &[]),
    ] {
        let place = Place::new().await;
        let told = place.import(&[("a.csv", a), ("b.csv", b)], ImportOptions::default()).await;
        assert_eq!(place.values().await, expected, "{a:?} {b:?}");
        assert_notes(&told, notes);
    }
}

#[tokio::test]
async fn a_type_may_be_given_for_a_column_that_only_some_files_have() {
    let files = [("a.csv", "y\n1\n"), ("b.csv", "x\n2\n")];
    let text = |column: &str| {
        let mut options = ImportOptions::default();
        options.csv.types.push((column.into(), ColumnType::Text));
        options
    };
    let place = Place::new().await;
    let error = place.import(&files, text("z")).await.error.expect("no file has it");
    assert!(error.to_string().contains("the columns are y, x"), "{error}");
    assert_notes(&place.import(&files, text("x")).await, &[]);
    assert_eq!(place.values().await, json!(["none", "2"]));
}

#[tokio::test]
async fn failures_name_their_file_and_the_rest_has_the_same_types() {
    for sort in [false, true] {
        let (first, last) = (("a.csv", "_id,x\nb,A1\na,2\n"), ("c.csv", "_id,x\nd,4\nd,5\n"));
        let wrong = [first, ("b.csv", "_id,x\n\"c,3\n"), last];
        let options = ImportOptions { sort, ..ImportOptions::default() };
        let told = Place::new().await.import(&wrong, options.clone()).await;
        assert_eq!(told.failures, ["b.csv:2", "c.csv:3"]);

        let place = Place::new().await;
        let options = ImportOptions { stop_on_error: true, ..options };
        let error = place.import(&wrong, options).await.error.expect("it stops");
        assert_eq!(error.file.as_deref().and_then(Path::file_name), Some("b.csv".as_ref()));
        let corrected = [first, ("b.csv", "_id,x\nc,3\n"), ("c.csv", "_id,x\nd,4\n")];
        assert!(place.import(&corrected, *error.resume).await.error.is_none());
        assert_eq!(place.values().await, json!(["2", "A1", "3", "4"]));
    }
}

#[tokio::test]
async fn a_file_that_is_refused_stores_nothing_of_the_others() {
    let place = Place::new().await;
    let good = ("a.csv", "x\n1\n");
    for (wrong, reason) in [
        (("b.csv", "x,\"y\n"), "line 1: the quote"),
        (("b.xlsx", "PK\x03\x04 cut off"), "cut off"),
        (("b.xlsx", "x,y\n"), "not a workbook"),
        (("b.bson", "\x0c\0\0\0\x10a\0\x07\0\0\0\0"), "imported alone"),
    ] {
        let error = place.import(&[good, wrong], ImportOptions::default()).await.error;
        let text = error.expect(reason).to_string();
        assert!(text.contains(wrong.0) && text.contains(reason), "{text}");
    }

    let client = place.cluster.client();
    let missing = Import::from_paths([place.write(&good), place.folder.path().join("none.csv")]);
    let error = missing.run(&client, Some("d")).await.expect_err("it is missing");
    assert!(matches!(error.cause, FileError::Open(_)) && error.to_string().contains("none.csv"));
    assert!(Import::from_paths([""; 0]).run(&client, Some("d")).await.is_err());
    assert_eq!(place.values().await, json!([]));
}

#[tokio::test]
async fn many_files_repeat_a_note_only_a_few_times() {
    let names: Vec<String> = (0..40).map(|number| format!("{number}.csv")).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), "x,x\n1,2\n")).collect();
    let told = Place::new().await.import(&files, ImportOptions::default()).await;
    assert_notes(&told, &["0.csv: the header", "1.csv", "2.csv", "3.csv", "are left out"]);
}

#[tokio::test]
async fn another_type_than_before_is_told() {
    let place = Place::new().await;
    let import = async |files: &[(&str, &str)]| place.import(files, ImportOptions::default()).await;
    assert_notes(&import(&[("a.json", r#"{"x": "a", "y": 1, "z": null} {"y": true}"#)]).await, &[]);
    assert_notes(&import(&[("b.csv", "x,y,z\nb,1.5,1\n")]).await, &[]);

    let note = "field 'x' gets numbers, first in line 2, but stored documents have text there";
    assert_notes(&import(&[("c.csv", "x\n17\n18\n")]).await, &[note]);
    assert_notes(&import(&[("d.json", r#"{"z": [1]}"#)]).await, &["gets arrays"]);

    let files = [("e.json", r#"{"new": 1}"#), ("f.json", r#"{"new": "1"} {"new": "2"}"#)];
    let note = "f.json: field 'new' gets text, first in line 1, but e.json has numbers there";
    assert_notes(&import(&files).await, &[note]);
}

#[tokio::test]
async fn a_number_as_an_id_is_told_unless_the_user_asks_for_text() {
    let place = Place::new().await;
    let told = place.import(&[("a.csv", "_id\n7\n8\n")], ImportOptions::default()).await;
    assert_notes(&told, &["the number 7 is stored as '7'"]);
    assert_notes(&place.import(&[("b.csv", "_id\n007\n")], ImportOptions::default()).await, &[]);

    let mut options = ImportOptions::default();
    options.csv.types.push(("_id".into(), ColumnType::Text));
    assert_notes(&place.import(&[("c.csv", "_id\n9\n")], options).await, &[]);
}
