//! Proves that the shell can tell a document from a later one with the same id and version.

use crate::support::run;

#[test]
fn a_document_that_was_inserted_again_is_not_the_one_that_was_read() {
    let directory = tempfile::tempdir().expect("a directory for the test");
    let path = directory.path().to_str().expect("it is UTF-8");
    let shell =
        |script: String| run(&["--data-dir", path, "-o", "json", "--keep-going"], script).objects();

    let answers = shell(
        r#"create seats
use seats
insert {"_id": "a", "owner": "first"}
read a
delete_doc a
insert {"_id": "a", "owner": "second"}
read a
"#
        .to_owned(),
    );
    let (first, second) = (&answers[3]["document"], &answers[6]["document"]);
    let old = first["_created_at"].as_str().expect("a time");
    let new = second["_created_at"].as_str().expect("a time");

    let answers = shell(format!(
        "use seats
replace a {first}
replace a {{}} if_version=1 if_created_at={old}
update a {{}} if_created_at={old}
delete_doc a if_version=1 if_created_at={old}
replace a {second}
update a {{}} if_created_at={new} if_version=2
delete_doc a if_created_at={new}
"
    ));
    assert_eq!(answers.len(), 8, "{answers:?}");
    for refused in &answers[1..5] {
        assert_eq!(refused["error"]["code"], "FAILED_PRECONDITION", "{refused}");
    }
    for done in &answers[5..] {
        assert_eq!(done["ok"], true, "{done}");
    }
}
