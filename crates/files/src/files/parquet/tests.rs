//! Proves that nested rows are put together as the specification says, that an export comes back,
//! and that damage is an error. The tests of the Python package read the files of other programs.

use std::io::Cursor;
use std::sync::Arc;

use parquet::basic::{Compression, Encoding};
use parquet::data_type::Int32Type;
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder, WriterVersion};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::parser::parse_message_type;
use serde_json::{Value, json};

use super::{ParquetDocuments, ParquetSurvey};
use crate::files::document::Converter;
use crate::files::room::ImportRoom;
use crate::files::source::Remarks;
use crate::files::{CsvOptions, Import};

/// The entries of a column: the level of repetition, that of definition, and a value.
type Entries<'a> = &'a [(i16, i16, Option<i32>)];

/// A file with these fields, whose columns all have 32-bit integers.
fn file(fields: &str, columns: &[Entries<'_>], properties: WriterProperties) -> Vec<u8> {
    let schema = parse_message_type(&format!("message m {{ {fields} }}")).expect(fields);
    let mut file = SerializedFileWriter::new(Vec::new(), Arc::new(schema), Arc::new(properties))
        .expect("memory");
    let mut group = file.next_row_group().expect("memory");
    for entries in columns {
        let (repetitions, definitions): (Vec<_>, Vec<_>) =
            entries.iter().map(|it| (it.0, it.1)).unzip();
        let values: Vec<i32> = entries.iter().filter_map(|entry| entry.2).collect();
        let mut column = group.next_column().expect("memory").expect("a column");
        let writer = column.typed::<Int32Type>();
        writer.write_batch(&values, Some(&definitions), Some(&repetitions)).expect(fields);
        column.close().expect(fields);
    }
    group.close().expect(fields);
    file.into_inner().expect("memory")
}

fn exported(documents: &[Value]) -> Vec<u8> {
    let mut survey = ParquetSurvey::default();
    for document in documents {
        survey.add(&document.to_string());
    }
    let (mut writer, mut bytes) = (survey.writer().expect("few columns"), Vec::new());
    for document in documents {
        writer.put(&mut bytes, &document.to_string()).expect("memory");
    }
    writer.finish(&mut bytes).expect("memory");
    bytes
}

/// The documents, with the text of the error for a refused row; or the error of the file.
fn read(bytes: &[u8]) -> Result<Vec<Value>, String> {
    let (file, options) = (Box::new(Cursor::new(bytes.to_vec())), CsvOptions::default());
    let opened = ParquetDocuments::open(file, &options, Converter::default(), &Remarks::default());
    let mut documents = opened.map_err(|error| error.to_string())?;
    let mut all = Vec::new();
    while let Some(record) = documents.next_record().map_err(|error| error.to_string())? {
        all.push(match record.document {
            Ok((_, body)) => serde_json::from_str(&body.to_json()).expect("JSON"),
            Err(error) => error.to_string().into(),
        });
    }
    Ok(all)
}

/// The forms are those of `LogicalTypes.md`, "Backward-compatibility rules".
#[test]
fn lists_of_older_programs_are_read() {
    let entries = [(0, 2, Some(1)), (1, 2, Some(2)), (0, 1, None), (0, 0, None)];
    for (repeated, first) in [
        ("repeated group list { required int32 element; }", json!([1, 2])),
        ("repeated group bag { required int32 item; }", json!([1, 2])),
        ("repeated int32 element;", json!([1, 2])),
        ("repeated group array { required int32 n; }", json!([{"n": 1}, {"n": 2}])),
        ("repeated group x_tuple { required int32 n; }", json!([{"n": 1}, {"n": 2}])),
    ] {
        let fields = format!("optional group x (LIST) {{ {repeated} }}");
        let expected = vec![json!({"x": first}), json!({"x": []}), json!({"x": null})];
        assert_eq!(read(&file(&fields, &[&entries], WriterProperties::new())), Ok(expected));
    }

    let keys = "optional group x (MAP) { repeated group key_value { required int32 key; } }";
    assert_eq!(
        read(&file(keys, &[&entries[..2]], WriterProperties::new())),
        Ok(vec![json!({"x": [1, 2]})])
    );
    let nested =
        "optional group x (LIST) { repeated group array (LIST) { repeated int32 array; } }";
    let entries = [(0, 3, Some(1)), (2, 3, Some(2)), (1, 2, None), (1, 3, Some(3))];
    let expected = vec![json!({"x": [[1, 2], [], [3]]})];
    assert_eq!(read(&file(nested, &[&entries], WriterProperties::new())), Ok(expected));
}

/// Two columns of the example in the paper on Dremel, with numbers for its texts.
fn dremel(properties: WriterProperties) -> Vec<u8> {
    let fields = "repeated group name { repeated group language { required int32 code; \
                  optional int32 country; } }";
    let codes = [(0, 2, Some(1)), (2, 2, Some(2)), (1, 1, None), (1, 2, Some(3)), (0, 1, None)];
    let countries = [(0, 3, Some(4)), (2, 2, None), (1, 1, None), (1, 3, Some(5)), (0, 1, None)];
    file(fields, &[&codes.repeat(3), &countries.repeat(3)], properties)
}

/// Both versions of pages, of which each has one row, in several encodings.
fn layouts() -> impl Iterator<Item = WriterProperties> {
    let small =
        || WriterProperties::builder().set_write_batch_size(1).set_data_page_row_count_limit(1);
    let second = || small().set_writer_version(WriterVersion::PARQUET_2_0);
    let delta = second().set_dictionary_enabled(false).set_encoding(Encoding::DELTA_BINARY_PACKED);
    [small(), second(), delta, small().set_compression(Compression::SNAPPY)]
        .into_iter()
        .map(WriterPropertiesBuilder::build)
}

#[test]
fn repeated_groups_are_put_together_across_pages() {
    let first = json!({"name": [
        {"language": [{"code": 1, "country": 4}, {"code": 2, "country": null}]},
        {"language": []},
        {"language": [{"code": 3, "country": 5}]},
    ]});
    let rows = [first, json!({"name": [{"language": []}]})];
    for properties in layouts() {
        assert_eq!(read(&dremel(properties)), Ok(rows.iter().cycle().take(6).cloned().collect()));
    }
}

#[test]
fn an_export_comes_back() {
    let documents = [
        json!({"n": -1, "u": u64::MAX, "f": 0.1, "t": "é\"\n", "b": true, "l": [null], "m": "1"}),
        json!({"n": null, "u": 0, "f": 1e300, "t": "", "l": {"$date": 0}, "m": 1, "": 1}),
        json!({"n": i64::MIN, "b": false, "m": 1.5, "wide": (1_u64 << 53) + 1}),
        json!({"n": 0, "wide": 0.5}),
    ];
    assert_eq!(read(&exported(&documents)), Ok(documents.to_vec()));
    assert_eq!(read(&exported(&[])), Ok(vec![]));

    // What Parquet cannot tell apart.
    let mixed = exported(&[json!({"f": 1, "n": null}), json!({"f": 1.5})]);
    assert_eq!(read(&mixed), Ok(vec![json!({"f": 1.0, "n": null}), json!({"f": 1.5, "n": null})]));
}

#[test]
fn row_groups_are_passed_on_while_the_export_runs() {
    let (row, mut survey) = (json!({"t": "x".repeat(1 << 20)}), ParquetSurvey::default());
    let text = row.to_string();
    survey.add(&text);
    let (mut writer, mut bytes) = (survey.writer().expect("one column"), Vec::new());
    for _ in 0..33 {
        writer.put(&mut bytes, &text).expect("memory");
    }
    assert!(!bytes.is_empty());
    for changed in [r#"{"t": 1}"#, r#"{"new": "x"}"#] {
        assert!(writer.put(&mut bytes, changed).is_err(), "{changed}");
    }
    writer.finish(&mut bytes).expect("memory");
    assert!(read(&bytes) == Ok(vec![row; 33]));
}

#[test]
fn a_damaged_file_is_an_error_and_no_panic() {
    let flat = exported(&[json!({"t": "a", "b": true, "f": 0.5}), json!({"t": "b", "l": [1]})]);
    for good in layouts().skip(1).take(2).map(dremel).chain([flat]) {
        assert!(read(&good[..good.len() - 1]).is_err_and(|error| error.contains("cut off")));
        for (position, change) in (4..good.len()).zip([1, 0x80, 0x7f, 0x10].into_iter().cycle()) {
            let mut bytes = good.clone();
            bytes[position] ^= change;
            if let Err(error) = read(&bytes) {
                assert!(error.contains("Parquet"), "{position}: {error}");
            }
        }
    }
}

#[tokio::test]
async fn a_pipe_is_read_but_not_by_a_node() {
    let import = || Import::from_reader(Cursor::new(exported(&[json!({"n": 1})])));
    assert_eq!(import().dry_run().await.expect("readable").read, 1);

    let on_node = ImportRoom::of(crate::env::Env::memory()).admit(import()).dry_run().await;
    assert!(on_node.is_err_and(|error| error.to_string().contains("'psdb import'")));
}
