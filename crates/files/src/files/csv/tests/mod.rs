//! Proves that documents come out of CSV as they went in, and that files of other programs are read
//! as a person reads them.

use std::io::Cursor;

use serde_json::{Value, json};

use super::{
    ColumnType, CsvDocuments, CsvOptions, CsvWriter, Style, Surveyed, is_json_text, survey,
};
use crate::files::source::Remarks;
use crate::files::window::ReadWindow;

mod guesses;
mod reports;

type Read = Vec<(u64, Result<Value, String>)>;

fn window(text: &str) -> ReadWindow {
    ReadWindow::new(Box::new(Cursor::new(text.to_owned())))
}

fn read_with(text: &str, options: &CsvOptions) -> Read {
    read_and_notes(text, options).0
}

fn read_and_notes(text: &str, options: &CsvOptions) -> (Read, Vec<String>) {
    let remarks = Remarks::default();
    let mut documents = match survey(window(text), options, false, &remarks).expect("no I/O error")
    {
        Surveyed::Ready(documents) => documents,
        Surveyed::ReadAgain(table) => CsvDocuments::new(window(text), table).expect("no I/O error"),
        Surveyed::Refused(record) => {
            let error = record.document.expect_err("refused").to_string();
            return (vec![(record.line, Err(error))], remarks.take());
        }
    };
    let mut all = Vec::new();
    while let Some(record) = documents.next_record().expect("no I/O error") {
        let document = record.document.map(|(id, body)| {
            let mut value: Value = serde_json::from_str(&body.to_json()).expect("JSON");
            if let Some(id) = id {
                value["_id"] = id.as_str().into();
            }
            value
        });
        all.push((record.line, document.map_err(|error| error.to_string())));
    }
    (all, remarks.take())
}

fn documents(text: &str) -> Vec<Value> {
    let read = read_with(text, &CsvOptions::default());
    read.into_iter().map(|(_, document)| document.expect(text)).collect()
}

#[test]
fn files_of_other_programs_have_types_by_column() {
    for (text, expected) in [
        (
            "id;name;price\n1;Anna;12,5\n2;Bob;7,25\n",
            vec![
                json!({"id": 1, "name": "Anna", "price": 12.5}),
                json!({"id": 2, "name": "Bob", "price": 7.25}),
            ],
        ),
        (
            "sku,zip,ok\n123e4,02134,True\n5E2,12345,false\n",
            vec![
                json!({"sku": "123e4", "zip": "02134", "ok": true}),
                json!({"sku": "5E2", "zip": "12345", "ok": false}),
            ],
        ),
        (
            "a, b ,c\n 1 , x y , \"[1, 2]\"\n\n,\"\",\n,,\n",
            vec![json!({"a": 1, "b": "x y", "c": "[1, 2]"}), json!({"b": ""})],
        ),
        (
            "_id,n\n7,NULL\n8,null\n,5\n",
            vec![json!({"_id": "7", "n": null}), json!({"_id": "8", "n": null}), json!({"n": 5})],
        ),
        (
            "_id,n\nObjectId(65a1b2c3d4e5f60718293a4b),1\n",
            vec![json!({"_id": "65a1b2c3d4e5f60718293a4b", "n": 1})],
        ),
        (
            "Sales 2024\n\nid,name,\n1,Anna,\n2,Bob,x\n",
            vec![
                json!({"id": 1, "name": "Anna"}),
                json!({"id": 2, "name": "Bob", "column_3": "x"}),
            ],
        ),
        ("sep=|\nid|name\n1|a,b;c\n", vec![json!({"id": 1, "name": "a,b;c"})]),
        ("id,name\r1,Anna\r", vec![json!({"id": 1, "name": "Anna"})]),
        ("only,names\n", vec![]),
        ("", vec![]),
        ("\n", vec![]),
    ] {
        assert_eq!(documents(text), expected, "{text}");
    }
}

#[test]
fn the_user_can_choose_types() {
    let text = "zip,price,tags\n2134,007,\"[1, 2]\"\n2135,x,[]\n";
    let types = |types: &[(&str, ColumnType)]| CsvOptions {
        types: types.iter().map(|(name, kind)| ((*name).to_owned(), *kind)).collect(),
        ..CsvOptions::default()
    };
    let options = types(&[
        ("zip", ColumnType::Text),
        ("price", ColumnType::Number),
        ("tags", ColumnType::Json),
    ]);
    let read = read_with(text, &options);
    assert_eq!(read[0], (2, Ok(json!({"zip": "2134", "price": 7, "tags": [1, 2]}))));
    assert!(read[1].1.as_ref().is_err_and(|error| error.contains("--text 'price'")), "{read:?}");

    let all = read_with(text, &types(&[("*", ColumnType::Text), ("price", ColumnType::Text)]));
    assert_eq!(all[1].1, Ok(json!({"zip": "2135", "price": "x", "tags": "[]"})));
    let unknown = read_with(text, &types(&[("nope", ColumnType::Text)]));
    assert!(unknown[0].1.as_ref().is_err_and(|error| error.contains("zip, price, tags")));
    // A cell cannot add fields to its document.
    let injected = read_with("a\n\"1, \"\"b\"\": 2\"\n", &types(&[("a", ColumnType::Json)]));
    assert!(injected.len() == 1 && injected[0].1.is_err(), "{injected:?}");
}

#[test]
fn wrong_rows_are_reported_and_the_next_ones_are_read() {
    let read =
        read_with("a,b\n1,2,,4\n1,2,3\n\"x,\"y,2\n1,2\n\"open,1\n3,4\n", &CsvOptions::default());
    let lines: Vec<_> = read.iter().map(|(line, read)| (*line, read.is_ok())).collect();
    assert_eq!(lines, [(2, false), (3, false), (4, false), (5, true), (6, false), (7, true)]);
    let reason = |at: usize| read[at].1.clone().expect_err("an error");
    assert!(
        reason(0).contains("has 4 values, the first has 2") && reason(4).contains("not closed")
    );
}

/// The CSV of some rows with the columns `_id`, `a`, `b c` and the metadata.
fn exported(rows: &[[Option<Value>; 2]], delimiter: char) -> String {
    let is_text =
        |value: &Option<Value>| value.as_ref().and_then(Value::as_str).is_some_and(is_json_text);
    let has_text = rows.iter().flatten().any(is_text);
    let style = if has_text { Style::JsonStrings } else { Style::Plain };
    let names = ["_id", "a", "b,c", "_version", "_created_at", "_updated_at"].map(String::from);
    let mut text = Vec::new();
    let mut csv = CsvWriter::new(names.to_vec(), delimiter, style);
    csv.write_names(&mut text).expect("memory");
    for (number, [a, b]) in rows.iter().enumerate() {
        let (id, version, time) = (json!(number.to_string()), json!(1), json!("2026-01-01"));
        let cells = [Some(&id), a.as_ref(), b.as_ref(), Some(&version), Some(&time), Some(&time)];
        let row =
            names.iter().zip(cells).filter_map(|(name, it)| Some((name.clone(), it?.clone())));
        csv.write_record(&mut text, &row.collect()).expect("memory");
    }
    String::from_utf8(text).expect("text")
}

#[test]
fn an_export_comes_back_unchanged() {
    let values = [
        json!(1),
        json!("1"),
        json!(1.5),
        json!(1e300),
        json!(u64::MAX),
        json!(i64::MIN),
        json!(null),
        json!("null"),
        json!("NULL"),
        json!(""),
        json!(true),
        json!("true"),
        json!("True"),
        json!("plain"),
        json!("  spaces  "),
        json!("02134"),
        json!("12,5"),
        json!("a\"b\r\nc\rd"),
        json!([1, "x,y", null]),
        json!({"k": {"l": -1.5}}),
        json!("\u{feff}é"),
        json!("-"),
        json!("[not json"),
        json!("=1+1"),
        json!("\ta\tb\t"),
        json!("120.50"),
        json!("n/a"),
        json!("1,234"),
        // Lines that look like rows of the export.
        json!("1,2,3,4,5,6\n".repeat(15)),
        json!("\t\t\t\t\n\t"),
    ];
    let ambiguous = [
        json!("[1,2]"),
        json!("{}"),
        json!("\"quoted\""),
        json!("\"[1]\""),
        json!("\"open"),
        json!("\"\\\"x\\\"\""),
        json!([1, 2]),
    ];
    let mut sets = vec![values.to_vec(), [&values[..], &ambiguous[..]].concat()];
    // Without a string that is JSON, a string in quotes stays as it is.
    sets.push(vec![json!("\"quoted\""), json!("\"[1]\"")]);
    for (values, delimiter) in sets.iter().flat_map(|values| [(values, ','), (values, '\t')]) {
        let rows: Vec<[Option<Value>; 2]> = values
            .iter()
            .enumerate()
            .map(|(at, value)| [Some(value.clone()), (at % 2 == 0).then(|| value.clone())])
            .collect();
        let text = exported(&rows, delimiter);
        let options = CsvOptions { has_tabs: delimiter == '\t', ..CsvOptions::default() };
        let (read, notes) = read_and_notes(&text, &options);
        assert!(notes.is_empty(), "{notes:?}");
        let read = read.into_iter();
        let read: Vec<Value> = read.map(|(_, document)| document.expect(&text)).collect();
        assert_eq!(read.len(), rows.len());
        for (document, [a, b]) in read.iter().zip(&rows) {
            assert_eq!(
                (document.get("a"), document.get("b,c")),
                (a.as_ref(), b.as_ref()),
                "{text}"
            );
        }
    }
}

#[test]
fn ids_that_look_like_json_and_an_empty_name_come_back() {
    let names = ["_id", "", "_version", "_created_at", "_updated_at"].map(String::from);
    for style in [Style::Plain, Style::JsonStrings] {
        for id in ["[1,2]", "{\"y\": 1}", "\"q\"", "\"[1]\"", "\"open", "[x", "7", "null"] {
            let mut row = json!({"_id": id, "": 1, "_version": 1});
            row["_created_at"] = "2026-11-22T08:15:30.250Z".into();
            row["_updated_at"] = row["_created_at"].clone();
            let mut text = Vec::new();
            let mut csv = CsvWriter::new(names.to_vec(), ',', style);
            csv.write_names(&mut text).expect("memory");
            csv.write_record(&mut text, row.as_object().expect("an object")).expect("memory");
            let text = String::from_utf8(text).expect("text");
            assert_eq!(documents(&text), [json!({"_id": id, "": 1})], "{text}");
        }
    }
}

#[test]
fn an_export_of_the_first_release_is_read_by_its_rules() {
    let text = "_id,n,l,s,_version,_created_at,_updated_at\n\
                a,1.50,\"[1, 2]\",TRUE,1,2026-11-22T08:15:30.250Z,2026-11-22T08:15:30.250Z\n\
                7,\"1\",\"\"\"x\"\"\",,1,2026-11-22T08:15:30.250Z,2026-11-22T08:15:30.250Z\n";
    let expected = [
        json!({"_id": "a", "n": 1.5, "l": [1, 2], "s": "TRUE"}),
        json!({"_id": "7", "n": "1", "l": "\"x\""}),
    ];
    assert_eq!(documents(text), expected);
}
