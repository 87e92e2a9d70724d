//! Proves that files are imported as a person reads them, that an import can be repeated and
//! continued, and that exports come back unchanged.

use std::fs;
use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use crate::support::{Conversation, Ran, run};

/// A folder with files and a database.
struct Place {
    folder: TempDir,
}

impl Place {
    fn new() -> Place {
        Place { folder: tempfile::tempdir().expect("a temporary directory") }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn write(&self, name: &str, bytes: impl AsRef<[u8]>) -> String {
        let path = self.path(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("it can be made");
        fs::write(&path, bytes).expect("a file");
        path.to_str().expect("UTF-8").to_owned()
    }

    /// Runs a script in the folder, on a database in memory.
    fn run(&self, script: &str) -> Ran {
        let folder = self.folder.path().to_str().expect("UTF-8");
        let script = script.replace("FOLDER", folder);
        run(&["-o", "ndjson", "--keep-going"], format!("create c\nuse c\n{script}\n"))
    }

    /// The documents after an import with these options, without what PSDB adds.
    fn imported(&self, file: &str, options: &str) -> Vec<Value> {
        let ran = self.run(&format!("import {file} {options}\nreadall"));
        documents(&ran)
    }
}

/// The documents in an output, without their metadata and generated ids.
fn documents(ran: &Ran) -> Vec<Value> {
    let is_document = |value: &Value| value.get("_version").is_some();
    let mut documents: Vec<Value> = ran.objects().into_iter().filter(is_document).collect();
    for document in &mut documents {
        let fields = document.as_object_mut().expect("an object");
        // A generated id is a UUID.
        let is_generated = fields["_id"].as_str().is_some_and(|id| id.len() == 36);
        fields.retain(|name, _| !name.starts_with('_') || (name == "_id" && !is_generated));
    }
    documents.sort_by_key(ToString::to_string);
    documents
}

/// The options for JSON and for workbooks reach their readers, and no other.
#[test]
fn options_choose_what_is_read() {
    let place = Place::new();
    let answer = place.write("a.json", r#"{"data": {"items": [{"a": NaN, "b": {"$date": 0}}]}}"#);
    assert!(place.run(&format!("import {answer}")).err.contains("--path 'data.items'"));
    let converted = json!({"a": null, "b": "1970-01-01T00:00:00.000Z"});
    assert_eq!(place.imported(&answer, "--path data.items"), [converted]);
    let kept = place.imported(&answer, "--path data.items --nan-as-text --keep-extended-json");
    assert_eq!(kept, [json!({"a": "NaN", "b": {"$date": 0}})]);

    // openpyxl wrote it.
    let workbook = place.write("b.xlsx", include_bytes!("two-sheets.xlsx"));
    assert_eq!(place.imported(&workbook, ""), [json!({"day": "2024-02-29", "n": 7})]);
    let second = place.imported(&workbook, "--sheet 'Q 2' --text n");
    assert_eq!(second, [json!({"name": "Zoë", "n": "1.5"})]);

    for (file, option, reason) in
        [(&answer, "--sheet a", "not a workbook"), (&workbook, "--path a", "not JSON")]
    {
        let ran = place.run(&format!("import {file} {option}"));
        assert!(ran.code != 0 && ran.err.contains(reason), "{}", ran.err);
    }
}

/// Each of these files is read as a person would read it.
#[test]
fn ordinary_files_are_read_as_they_are_meant() {
    let place = Place::new();
    let people = [json!({"n": 1, "name": "Zoë"}), json!({"n": 2, "name": "Bob"})];
    let utf16: Vec<u8> = "\u{feff}n\tname\r\n1\tZoë\r\n2\tBob\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for (name, bytes) in [
        ("comma.csv", "n,name\n1,Zoë\n2,Bob\n".as_bytes()),
        ("semicolon.csv", "\u{feff}n;name\r\n1;Zoë\r\n2;Bob\r\n;\r\n".as_bytes()),
        ("told.csv", "sep=|\nn|name\n1|Zoë\n2|Bob\n".as_bytes()),
        ("mac.csv", "n,name\r1,Zoë\r2,Bob\r".as_bytes()),
        ("unicode.txt.csv", &utf16),
        ("title.csv", "People,\n\nn,name\n1,Zoë\n2,Bob\n".as_bytes()),
        (
            "lines.ndjson",
            "{\"n\": 1, \"name\": \"Zoë\"}\r\n{\"n\": 2, \"name\": \"Bob\"}".as_bytes(),
        ),
        (
            "array.json",
            "[{\"n\": 1, \"name\": \"Zoë\"},\n{\"n\": 2, \"name\": \"Bob\"}]".as_bytes(),
        ),
        (
            "pretty.json",
            "{\n\"n\": 1,\n\"name\": \"Zoë\"\n}\n{\n\"n\": 2,\n\"name\": \"Bob\"}".as_bytes(),
        ),
        ("array.txt", " [{\"n\": 1, \"name\": \"Zoë\"}, {\"n\": 2, \"name\": \"Bob\"}]".as_bytes()),
        (
            "mongo.json",
            "{\"n\":{\"$numberInt\":\"1\"},\"name\":\"Zoë\"}{\"n\":2,\"name\":\"Bob\"}".as_bytes(),
        ),
    ] {
        place.write(name, bytes);
        assert_eq!(place.imported(&format!("FOLDER/{name}"), ""), people, "{name}");
        let zipped = format!("zipped-{name}.zst");
        place.write(&zipped, zstd::encode_all(bytes, 1).expect("memory"));
        assert_eq!(place.imported(&format!("FOLDER/{zipped}"), ""), people, "{zipped}");
    }
    place.write("x.data", "n,name\n1,Zoë\n2,Bob\n");
    assert_eq!(place.imported("FOLDER/x.data", "--format csv"), people);
    let hint = place.run("import FOLDER/x.data").err;
    assert!(hint.contains("--format csv"), "{hint}");
}

/// No encoding is guessed. The bytes are those of CPython's codecs.
#[test]
fn text_that_is_not_utf8_needs_its_encoding() {
    let place = Place::new();
    for (encoding, bytes, city) in [
        ("cp1251", &b"\xcc\xee\xf1\xea\xe2\xe0"[..], "Москва"),
        ("shift_jis", b"\x93\x8c\x8b\x9e", "東京"),
        ("latin1", b"K\xf6ln", "Köln"),
    ] {
        for (name, before, after, line) in
            [("a.csv", "n,city\n1,", "\n", 2), ("a.ndjson", "{\"n\": 1, \"city\": \"", "\"}\n", 1)]
        {
            let file = place.write(name, [before.as_bytes(), bytes, after.as_bytes()].concat());
            let ran = place.run(&format!("import {file}\ncount"));
            let reason = format!("line {line} is not valid UTF-8");
            assert!(ran.code != 0 && ran.err.contains(&reason), "{name}: {}", ran.err);
            assert!(ran.err.contains("--encoding"), "{name}: {}", ran.err);
            assert_eq!(ran.objects().last().expect("a count")["count"], 0, "{name}");

            let imported = place.imported(&file, &format!("--encoding {encoding}"));
            assert_eq!(imported, [json!({"n": 1, "city": city})], "{name}");
        }
    }

    // In a file that is stated to be UTF-8, only the damaged document fails.
    let file = place.write("b.ndjson", b"{\"s\": \"\xff\"}\n{\"n\": 2}\n");
    assert_eq!(place.imported(&file, "--encoding utf-8"), [json!({"n": 2})]);
}

/// A file that is not read is named with a way out, and nothing of it is stored.
#[test]
fn other_files_are_refused_by_name() {
    let place = Place::new();
    for (name, bytes, reason) in [
        ("x.xlsx", &b"PK\x03\x04....[Content_Types].xml"[..], "cut off or damaged"),
        ("text.xlsx", b"a,b\n1,2\n", "not a workbook"),
        ("x.parquet", b"PAR1\x15\0..", "Parquet file that is cut off"),
        ("text.parquet", b"a,b\n1,2\n", "not a Parquet file"),
        ("x.feather", b"ARROW1\0\0", "Python package"),
        ("open.csv", b"a,\"b\n", "open.csv:1: invalid document: the quote"),
        ("cut.json", b"{\"pets\": [\n{\"name\": \"Rex\"},\n{\"name\": \"Tom\"}\n", "is not closed"),
    ] {
        place.write(name, bytes);
        let ran = place.run(&format!("import FOLDER/{name}\ncount"));
        assert!(ran.code != 0 && ran.err.contains(reason), "{name}: {}", ran.err);
        assert_eq!(ran.objects().last().expect("a count")["count"], 0, "{name}");
    }
}

/// `--on-conflict` decides about documents that are stored already.
#[test]
fn an_import_can_be_repeated() {
    let place = Place::new();
    place.write("old.ndjson", "{\"_id\": \"a\", \"x\": 1, \"y\": 1}\n{\"_id\": \"b\"}\n");
    place.write(
        "new.ndjson",
        "{\"_id\": \"a\", \"x\": 2}\n{\"_id\": \"c\"}\n{\"_id\": \"a\", \"x\": 3}\n",
    );
    for (option, a, answer) in [
        ("error", json!({"_id": "a", "x": 1, "y": 1}), json!({"imported": 1, "failed": 2})),
        ("skip", json!({"_id": "a", "x": 1, "y": 1}), json!({"imported": 1, "existed": 2})),
        ("replace", json!({"_id": "a", "x": 3}), json!({"imported": 3, "existed": 2})),
        ("merge", json!({"_id": "a", "x": 3, "y": 1}), json!({"imported": 3, "existed": 2})),
    ] {
        let import = format!("import FOLDER/new.ndjson --on-conflict {option}");
        let ran = place.run(&format!("import FOLDER/old.ndjson\n{import}\nreadall"));
        assert_eq!(documents(&ran), [a, json!({"_id": "b"}), json!({"_id": "c"})], "{option}");
        let imported = &ran.objects()[3];
        for (field, value) in answer.as_object().expect("fields") {
            assert_eq!(&imported[field], value, "{option}: {imported}");
        }
    }
}

/// An import that stopped says how to go on, and that command imports the rest.
#[test]
fn an_import_that_stopped_can_be_continued() {
    let place = Place::new();
    let line = |n: usize| format!("{{\"n\": {n}}}\n");
    let text = |wrong: &str| format!("{}{wrong}{}", line(1) + &line(2), line(4));
    let file = place.write("x.ndjson", text("oops\n"));

    let stopped = place.run("import FOLDER/x.ndjson --stop-on-error\ncount");
    assert_eq!(stopped.objects().last().expect("a count")["count"], 2);
    let go_on = format!("import {file} --skip 2");
    assert!(
        stopped.err.contains(&format!("2 documents are stored. To go on: {go_on}")),
        "{}",
        stopped.err
    );

    place.write("x.ndjson", text(&line(3)));
    let rest: Vec<Value> = [3, 4].map(|n| json!({"n": n})).into();
    assert_eq!(place.imported("FOLDER/x.ndjson", "--skip 2"), rest);
}

/// Ctrl-C and SIGTERM say how many documents are stored.
#[cfg(unix)]
#[test]
fn ctrl_c_says_what_is_stored() {
    let place = Place::new();
    let data = place.path("data");
    let start = ["--data-dir", data.to_str().expect("UTF-8"), "-d", "c", "-o", "ndjson"];
    assert_eq!(run(&[&start[..], &["create", "c"]].concat(), "").code, 0);

    let mut import = Conversation::start(&[&start[..], &["-v", "import", "-"]].concat());
    for n in 0..1_000 {
        import.send(&format!("{{\"n\": {n}}}"));
    }
    while import.error_line() != "imported 1000" {}
    let ran = import.interrupt_to_the_end();
    assert_eq!(ran.code, 130);
    assert!(
        ran.err.contains("1000 documents are stored. To go on: import - --skip 1000"),
        "{}",
        ran.err
    );

    let mut import =
        Conversation::start(&[&start[..], &["-v", "import", "-", "--skip", "7"]].concat());
    for n in 0..1_007 {
        import.send(&format!("{{\"n\": {n}}}"));
    }
    while import.error_line() != "imported 1000" {}
    let (signal, err) = import.terminate();
    assert_eq!(signal, Some(15));
    assert!(err.contains("stored by this run. To go on: import - --skip 1007"), "{err}");
}

/// A batch is stored at once, so `--stop-on-error` reports all its failures and goes on behind it.
#[test]
fn the_advice_after_a_refused_document_stores_nothing_twice() {
    let place = Place::new();
    let file = place.write("x.ndjson", "{\"_id\": \"x\"}\n{}\n".repeat(3));
    let err = place.run("import FOLDER/x.ndjson --stop-on-error").err;
    assert!(err.contains("x.ndjson:3") && err.contains("x.ndjson:5"), "{err}");
    let advice =
        format!("leaves out 2 that failed. To go on: import {file} --skip 6 --stop-on-error");
    assert!(err.contains(&advice), "{err}");
}

/// After ten failures of one kind the others are counted.
#[test]
fn many_equal_failures_are_counted() {
    let place = Place::new();
    let row = |n| format!("{n}{}\n", if n == 7 { ",1,2,3" } else { ",1,2" });
    let rows = (0..50).map(row).collect::<Vec<_>>().concat();
    place.write("x.csv", format!("a,b\n{rows}"));
    let ran = place.run("import FOLDER/x.csv");
    let errors = ran.err.lines().filter(|line| line.starts_with("error")).count();
    // 50 rows have a wrong number of values: ten are shown, and the last line has the number.
    assert_eq!(errors, 11, "{}", ran.err);
    assert!(
        ran.err.contains("40 more documents failed for the same reason as line 2"),
        "{}",
        ran.err
    );
    assert_eq!(ran.objects()[2]["failed"], 50);
}

/// A guess about a CSV file has a note, also in a dry run, and options overrule it.
#[test]
fn guesses_about_csv_are_told_and_can_be_overruled() {
    let place = Place::new();
    let file = place.write("x.csv", "Towns;\n\nname;people\nAu;12.345\nBerg;-\n");
    let notes = |options: &str| -> Vec<String> {
        let ran = place.run(&format!("import {file} {options}"));
        ran.err.lines().filter(|line| line.contains("x.csv")).map(str::to_owned).collect()
    };
    let guessed = notes("");
    assert!(guessed.len() == 2 && guessed[1].contains("--null '-'"), "{guessed:?}");
    assert_eq!(notes("--dry-run"), guessed);

    let options = "--header-line 3 --null - --thousands . --delimiter ';' --quote none";
    assert_eq!(notes(options), [""; 0]);
    let towns = [json!({"name": "Au", "people": 12_345}), json!({"name": "Berg", "people": null})];
    assert_eq!(place.imported(&file, options), towns);

    for (options, reason) in [
        ("--decimal , --thousands ,", "cannot both be"),
        ("--format tsv --delimiter ,", "means tabs"),
        ("--format json --null x", "'--null' is for CSV"),
    ] {
        let ran = place.run(&format!("import {file} {options}"));
        assert!(ran.code == 2 && ran.err.contains(reason), "{options}: {}", ran.err);
    }
}

/// The options for reports reach the reader.
#[test]
fn a_report_is_cut_to_its_table() {
    let place = Place::new();
    let text = "x,Region,Sales,\nx,,net,share\nx,North,$5,37%\nx,Total,$5,37%\n";
    let file = place.write("x.csv", text);
    let read = place.imported(&file, "--range B:D --header-rows 2 --skip-footer 1 --amounts");
    assert_eq!(read, [json!({"Region": "North", "Sales net": 5, "Sales share": 0.37})]);
}

/// Several names and patterns are one import, in a line and as arguments.
#[test]
fn several_files_are_one_import() {
    let place = Place::new();
    let (a, b) = (place.write("a.csv", "x\n17\n"), place.write("b c.csv", "x\nA1\n"));
    let both = [json!({"x": "17"}), json!({"x": "A1"})];
    for files in ["FOLDER/*.csv", "FOLDER/a.csv 'FOLDER/b c.csv'", "'FOLDER/b c.csv' FOLDER/a*"] {
        assert_eq!(place.imported(files, ""), both, "{files}");
    }
    assert_eq!(place.imported("FOLDER/b *.csv", ""), both[1..]);
    let ran = run(&["-o", "ndjson", "import", &a, &b, "--dry-run"], "");
    assert_eq!(ran.objects()[0]["fields"][0]["types"], json!(["text"]), "{ran:?}");
    assert!(ran.err.contains(&format!("{b}: column 'x' stays text")), "{}", ran.err);

    for (files, reason) in [
        ("FOLDER/*.json", "*.json'"),
        ("FOLDER/a.csv FOLDER/none.csv", "none.csv"),
        ("FOLDER/a.csv -", "alone"),
    ] {
        let ran = place.run(&format!("import {files}\ncount"));
        assert!(ran.code != 0 && ran.err.contains(reason), "{files}: {}", ran.err);
        assert_eq!(ran.objects().last().expect("a count")["count"], 0, "{files}");
    }

    let wrong = place.write("c.csv", "x\n18\n19,20\n");
    let stopped = place.run("import FOLDER/*.csv --stop-on-error");
    assert_eq!(stopped.objects()[2]["failures"][0]["file"], wrong);
    assert!(stopped.err.contains(&format!("{wrong}:3: ")), "{}", stopped.err);
    assert!(stopped.err.contains("*.csv' --skip 3 --stop-on-error"), "{}", stopped.err);
    place.write("c.csv", "x\n18\n19\n");
    assert_eq!(place.imported("'FOLDER/*.csv'", "--skip 3"), [json!({"x": "19"})]);
}

/// `--dry-run` shows fields and types, and stores nothing.
#[test]
fn a_dry_run_stores_nothing() {
    let place = Place::new();
    place.write("x.csv", "zip,n,ok\n02134,1,true\n12345,,false\n");
    let ran = place.run("import FOLDER/x.csv --dry-run\ncount");
    let objects = ran.objects();
    assert_eq!((&objects[2]["documents"], &objects[3]["count"]), (&2.into(), &0.into()));
    let fields = json!([
        {"name": "zip", "types": ["text"], "documents": 2},
        {"name": "n", "types": ["integer"], "documents": 1},
        {"name": "ok", "types": ["boolean"], "documents": 2},
    ]);
    assert_eq!(objects[2]["fields"], fields);
}

/// Exports in every form, compressed or not, come back unchanged.
#[test]
fn an_export_comes_back_unchanged() {
    let place = Place::new();
    let documents_in = [
        json!({"_id": "1", "a": 1, "b": null, "c": ""}),
        json!({"_id": "2", "a": "1", "b": "null", "c": "[1,2]", "e": {"$date": "2024-01-01T00:00:00Z"}}),
        json!({"_id": "3", "a": 1.5, "b": true, "c": [1, {"x": "y"}]}),
        json!({"_id": "4", "a": "02134", "b": "TRUE", "c": "a;\"b\"\r\nc", "d": "=1+1"}),
    ];
    let text: Vec<String> = documents_in.iter().map(|document| format!("{document}\n")).collect();
    let text = text.concat();
    // The date has to come from an insert: an import makes text of it.
    let inserts: Vec<String> = text.lines().map(|line| format!("insert {line}\n")).collect();
    let inserts = inserts.concat();
    for name in ["x.csv", "x.json", "x.ndjson", "x.csv.gz", "x.ndjson.zst", "x.json.gz"] {
        let script = format!(
            "{inserts}export FOLDER/{name}\ncreate d\nuse d\nimport FOLDER/{name}\nreadall"
        );
        let ran = place.run(&script);
        assert_eq!((ran.code, documents(&ran)), (0, documents_in.to_vec()), "{name}: {}", ran.err);
    }
    let packed = fs::read(place.path("x.csv.gz")).expect("the export");
    assert!(packed.starts_with(&[0x1f, 0x8b]));

    let refused = place.run("export FOLDER/x.xlsx\nexport FOLDER/x.txt --format csv");
    assert!(refused.err.contains(".ndjson") && !place.path("x.xlsx").exists(), "{}", refused.err);
    assert!(place.path("x.txt").exists());
}

/// A database and the results of a pipeline are written as Parquet, and come back with their types.
#[test]
fn parquet_is_written_and_read() {
    let place = Place::new();
    let films = [json!({"_id": "a", "year": 1979, "tags": ["x"]})];
    let film = &films[0];
    let ran = place.run(&format!(
        "insert {film}\nexport FOLDER/a.parquet\nexport FOLDER/b.parquet.gz\n\
         from c group count as n to FOLDER/n.parquet"
    ));
    assert_eq!(ran.code, 0, "{}", ran.err);
    for name in ["a.parquet", "b.parquet.gz"] {
        assert_eq!(place.imported(&format!("FOLDER/{name}"), "--keep-metadata"), films);
    }
    let both = [film.clone(), json!({"n": "1"})];
    assert_eq!(place.imported("FOLDER/*.parquet", "--text n"), both);
}

/// With `--keep-metadata` a database comes back with its versions and times, and can be imported
/// twice. A document that changed meanwhile stays as it is.
#[test]
fn an_import_can_keep_versions_and_times() {
    let place = Place::new();
    let stored = |ran: &Ran| -> Vec<Value> {
        let objects = ran.objects().into_iter();
        objects.filter(|object| object.get("_version").is_some()).collect()
    };
    place.write("plain.ndjson", "{\"_id\": \"c\", \"_version\": 9}\n");
    for name in ["x.ndjson", "x.json", "x.csv"] {
        let import = format!("import FOLDER/{name} --keep-metadata");
        let ran = place.run(&format!(
            "insert {{\"_id\": \"a\", \"n\": 1}}\ninsert {{\"_id\": \"b\"}}\nupdate a {{\"n\": 2}}\n\
             readall\nexport FOLDER/{name}\ncreate d\nuse d\n{import}\n{import}\nreadall"
        ));
        let documents = stored(&ran);
        assert_eq!((ran.code, documents.len()), (0, 4), "{name}: {}", ran.err);
        assert_eq!(documents[..2], documents[2..], "{name}");
        assert_eq!(documents[2]["_version"], 2, "{name}");

        let changed = place.run(&format!("insert {{\"_id\": \"a\"}}\n{import}\nreadall"));
        assert!(changed.err.contains("'a' already exists"), "{name}: {}", changed.err);
        assert_eq!(stored(&changed)[0]["_version"], 1, "{name}");
    }

    // Without all of its metadata a document is new.
    let plain = place.run("import FOLDER/plain.ndjson --keep-metadata\nreadall");
    assert_eq!(stored(&plain)[0]["_version"], 1, "{}", plain.err);
}

/// A folder of `mongodump` becomes databases with documents and indexes.
#[test]
fn a_dump_of_mongodb_becomes_databases() {
    let place = Place::new();
    // {"_id": 7, "a": "x"} and {"_id": 8}
    let users =
        b"\x17\0\0\0\x10_id\0\x07\0\0\0\x02a\0\x02\0\0\0x\0\0\x0e\0\0\0\x10_id\0\x08\0\0\0\0";
    let indexes = r#"{"indexes":[{"key":{"_id":1},"name":"_id_"},{"key":{"a":1},"name":"a_1"}]}"#;
    place.write("dump/shop/users.bson", users);
    place.write("dump/shop/users.metadata.json", indexes);
    place.write("dump/shop/orders.bson", b"");
    place.write("dump/admin/system.version.bson", users);

    let ran = place.run("import FOLDER/dump\nuse users\nreadall\nindex list\nlist");
    assert_eq!(
        documents(&ran),
        [json!({"_id": "7", "a": "x"}), json!({"_id": "8"})],
        "{}",
        ran.err
    );
    let objects = ran.objects();
    assert_eq!(objects[2]["databases"], json!(["orders", "users"]));
    let index = objects.iter().find(|object| object["command"] == "index").expect("the indexes");
    assert!(index.to_string().contains("a_1"), "{index}");

    // A single file goes into the current database.
    let one = place.run("import FOLDER/dump/shop/users.bson\nreadall\nindex list");
    assert_eq!(documents(&one).len(), 2, "{}", one.err);
    assert!(one.out.contains("a_1"), "{}", one.out);
}

#[test]
fn a_dump_with_documents_that_cannot_be_read_fails_at_its_end() {
    for (metadata, is_complete) in [
        (r#"{"options": {"timeseries": {}}}"#, false),
        ("{}", false),
        (r#"{"options": {"viewOn": "users"}}"#, true),
    ] {
        let place = Place::new();
        place.write("dump/shop/heat.metadata.json", metadata);
        place.write("dump/shop/users.bson", b"\x05\0\0\0\0");
        let [data, dump] = ["data", "dump"].map(|name| place.path(name).display().to_string());

        let ran = run(&["--data-dir", &data, "import", &dump], "");
        assert_eq!(ran.code == 0, is_complete, "{metadata}: {}", ran.err);
        assert!(ran.err.contains("'shop.heat'"), "{}", ran.err);
        assert_eq!(
            run(&["--data-dir", &data, "-d", "users", "-o", "simple", "count"], "").out,
            "1\n"
        );
    }
}

/// Unique indexes of a dump are enforced. Expiry is only offered, with a command that works.
#[test]
fn a_dump_keeps_its_unique_indexes() {
    let place = Place::new();
    let indexes = json!({"indexes": [
        {"key": {"a": 1}, "name": "a", "unique": true, "sparse": true},
        {"key": {"b": 1}, "name": "b", "unique": true, "partialFilterExpression": {"on": true}},
        {"key": {"c": 1}, "name": "c", "unique": true, "partialFilterExpression": {"$or": []}},
        {"key": {"seen at": 1}, "name": "ttl", "expireAfterSeconds": {"$numberInt": "7200"}},
        {"key": {"e": 1}, "name": "e", "expireAfterSeconds": 0, "partialFilterExpression": {"x": 1}},
    ]});
    place.write("dump/shop/users.bson", b"\x0e\0\0\0\x10_id\0\x08\0\0\0\0");
    place.write("dump/shop/users.metadata.json", indexes.to_string());
    let expiry = "expiry set 'seen at' after=2h";

    let ran = place.run(&format!(
        r#"import FOLDER/dump
           import FOLDER/dump --on-conflict skip
           use users
           constraints
           insert {{"a": 1, "b": 1, "c": 1, "on": true}}
           insert {{"b": 1, "c": 1}}
           insert {{"a": 1}}
           insert {{"b": 1, "on": true}}
           {expiry}
           constraints"#
    ));
    let errors: Vec<&str> = ran.err.lines().filter(|line| line.starts_with("error")).collect();
    assert!(matches!(errors[..], [a, b] if a.contains("'a'") && b.contains("'b'")), "{}", ran.err);
    assert_eq!(ran.err.matches("does not refuse equal").count(), 2, "only 'c': {}", ran.err);
    assert!(ran.err.contains(&format!("after 'use users': {expiry}\n")), "{}", ran.err);
    assert!(ran.err.contains("'e' deletes no documents here, and no expiry"), "{}", ran.err);

    let listed = ran.objects().into_iter().filter(|answer| answer["command"] == "constraints");
    let ages: Vec<Value> = listed.map(|answer| answer["expiry"]["after_millis"].clone()).collect();
    assert_eq!(ages, [json!(null), json!(7_200_000)]);
}

/// No document is lost for an index, and what is not enforced is named with its database.
#[test]
fn a_dump_says_which_constraints_it_cannot_keep() {
    let place = Place::new();
    let partial = |name: &str| {
        let filter = json!({"status": name});
        json!({"key": {"p": 1}, "name": name, "unique": true, "partialFilterExpression": filter})
    };
    let metadata = json!({"options": {"validator": {"k": {"$gt": 0}}}, "indexes": [
        {"key": {"k": 1}, "name": "up"},
        {"key": {"k": -1}, "name": "down", "unique": true},
        partial("open"),
        partial("done"),
        {"key": {"mails.to": 1}, "name": "many", "unique": true},
        {"key": {"home.key": 1}, "name": "one", "unique": true},
        {"key": {"at": 1}, "name": "ttl", "expireAfterSeconds": 3600},
    ]});
    let ada = bson::doc! { "_id": 1, "mails": [{ "to": "x" }], "home": { "key": 1 } };
    let ada = ada.to_vec().expect("memory");
    place.write("dump/shop/users.bson", &ada);
    place.write("dump/shop/users.metadata.json", metadata.to_string());
    place.write("dump/shop/twice.bson", ada.repeat(2));

    let (data, dump) = (place.path("my data"), place.path("dump"));
    let (data, dump) = (data.to_str().expect("UTF-8"), dump.to_str().expect("UTF-8"));
    let ran = run(&["--data-dir", data, "-o", "simple", "import", dump], "");
    let summary = "Imported 2 documents into 2 databases (twice, users), 1 failed";
    assert!(ran.out.contains(summary), "{ran:?}");
    for part in [
        format!("{dump}: twice:2: "),
        format!("{dump}: users: its validator is left out"),
        format!("{dump}: users: the index 'many' does not refuse equal values"),
        format!("psdb --data-dir '{data}' -d users expiry set at after=1h\n"),
    ] {
        assert!(ran.err.contains(&part), "{part}: {}", ran.err);
    }

    let listed = run(&["--data-dir", data, "-d", "users", "constraints"], "").objects().remove(0);
    let names = listed["unique"].as_array().expect("a list").iter().map(|index| &index["name"]);
    assert_eq!(names.collect::<Vec<_>>(), ["down", "one", "open", "done"]);
}

/// With `--sort`, `--skip` counts in the order of the ids, and the advice has both options.
#[test]
fn a_sorted_import_can_be_continued() {
    let place = Place::new();
    place.write("x.ndjson", "{\"_id\": \"c\"}\n{\"_id\": \"a\"}\n{\"_id\": \"b\"}\n");
    let stopped =
        place.run("insert {\"_id\": \"c\"}\nimport FOLDER/x.ndjson --sort --stop-on-error");
    assert!(stopped.err.contains("x.ndjson:1"), "{}", stopped.err);
    assert!(stopped.err.contains("--skip 2 --sort"), "{}", stopped.err);

    let rest = place.run("import FOLDER/x.ndjson --skip 2 --sort\nreadall").objects();
    let ids: Vec<&str> = rest.iter().filter_map(|object| object["_id"].as_str()).collect();
    assert_eq!(ids, ["c"]);
}
