//! Proves that files and archives of `mongodump` are read, with their indexes, and that damaged
//! ones are refused without a panic.

use std::io::Cursor;

use bson::{DateTime, doc, oid::ObjectId};

use super::BsonDocuments;
use super::dump::{Collection, Index, collection};
use crate::files::window::Window;

fn window(bytes: &[u8]) -> Window {
    Window::new(Box::new(Cursor::new(bytes.to_vec())))
}

/// The documents, each with its collection, and the errors.
fn read(mut documents: BsonDocuments) -> (Vec<(usize, String)>, Vec<String>) {
    let (mut stored, mut errors) = (Vec::new(), Vec::new());
    while let Some(record) = documents.next_record().expect("no I/O error") {
        match record.document {
            Ok((id, body)) => {
                let id = id.map(|id| id.as_str().to_owned()).unwrap_or_default();
                stored.push((record.collection, format!("{id} {}", body.to_json())));
            }
            Err(error) => errors.push(format!("{}: {error}", record.line)),
        }
    }
    (stored, errors)
}

fn bytes(document: &bson::Document) -> Vec<u8> {
    document.to_vec().expect("memory")
}

#[test]
fn each_type_has_a_plain_form() {
    let id = ObjectId::parse_str("65a1b2c3d4e5f60718293a4b").expect("an id");
    let document = doc! {
        "_id": id,
        "i": 7_i32, "l": i64::MIN, "d": 1.5, "n": f64::NAN, "t": "é", "b": true, "z": bson::Bson::Null,
        "at": DateTime::from_millis(1_709_209_800_250),
        "a": [1, { "x": [] }],
        "bin": bson::Binary { subtype: bson::spec::BinarySubtype::Generic, bytes: vec![255, 255] },
        "dec": "12.50".parse::<bson::Decimal128>().expect("a number"),
    };
    let (stored, errors) = read(BsonDocuments::file(window(&bytes(&document)), 0));
    let expected = "65a1b2c3d4e5f60718293a4b {\"i\": 7, \"l\": -9223372036854775808, \"d\": 1.5, \
                    \"n\": \"NaN\", \"t\": \"é\", \"b\": true, \"z\": null, \
                    \"at\": \"2024-02-29T12:30:00.250Z\", \"a\": [1, {\"x\": []}], \"bin\": \"//8=\", \
                    \"dec\": \"12.50\"}";
    assert_eq!((stored, errors), (vec![(0, expected.to_owned())], vec![]));
}

#[test]
fn an_archive_has_the_documents_of_several_collections() {
    let end = u32::MAX.to_le_bytes().to_vec();
    let part = |name: &str, is_end: bool| {
        bytes(&doc! { "db": "shop", "collection": name, "EOF": is_end, "CRC": 0_i64 })
    };
    let listed = |name: &str| {
        let metadata = r#"{"indexes": [{"key": {"a": {"$numberInt": "1"}}, "name": "a_1"}]}"#;
        bytes(&doc! { "db": "shop", "collection": name, "metadata": metadata, "size": 1 })
    };
    let document = |id: i32| bytes(&doc! { "_id": id });
    let archive = [
        vec![0x6d, 0xe2, 0x99, 0x81],
        bytes(&doc! { "version": "0.1" }),
        listed("users"),
        listed("fs.files"),
        end.clone(),
        [part("users", false), document(1), document(2), end.clone()].concat(),
        [part("fs.files", false), document(3), end.clone()].concat(),
        [part("users", false), document(4), end.clone()].concat(),
        [part("users", true), end.clone(), part("fs.files", true), end].concat(),
    ]
    .concat();

    let (documents, collections) = BsonDocuments::archive(window(&archive)).expect("readable");
    let names: Vec<_> = collections.iter().filter_map(|c| c.database.as_deref()).collect();
    assert_eq!(names, ["users", "fs_files"]);
    assert_eq!(
        collections[0].indexes,
        [Index { name: "a_1".into(), fields: vec!["a".into()], ..Index::default() }]
    );
    let (stored, errors) = read(documents);
    let expected = [(0, "1 {}"), (0, "2 {}"), (1, "3 {}"), (0, "4 {}")];
    assert_eq!(stored, expected.map(|(at, text)| (at, text.to_owned())));
    assert!(errors.is_empty(), "{errors:?}");

    // However the archive is cut off, the reader ends.
    for length in 4..archive.len() {
        if let Ok((documents, _)) = BsonDocuments::archive(window(&archive[..length])) {
            read(documents);
        }
    }
}

#[test]
fn damaged_files_are_refused() {
    let good = bytes(&doc! { "a": 1 });
    for (damage, reason) in [
        (&good[..7], "cut off"),
        (&[1, 2][..], "cut off"),
        (&[255, 255, 255, 127, 3, 0, 0, 0][..], "wrong length"),
    ] {
        let (stored, errors) = read(BsonDocuments::file(window(&[&good[..], damage].concat()), 0));
        assert_eq!((stored.len(), errors.len()), (1, 1), "{reason}");
        assert!(errors[0].starts_with("2: ") && errors[0].contains(reason), "{errors:?}");
    }
    let mut deep = doc! {};
    for _ in 0..200 {
        deep = doc! { "a": deep };
    }
    let (stored, errors) = read(BsonDocuments::file(window(&[bytes(&deep), good].concat()), 0));
    assert_eq!((stored.len(), errors.len()), (1, 1), "{errors:?}");
}

#[test]
fn indexes_come_from_the_metadata() {
    let metadata = r#"{"indexes": [
        {"v": 2, "key": {"_id": 1}, "name": "_id_"},
        {"v": 2, "key": {"email": 1}, "name": "email_1", "unique": true},
        {"v": 2, "key": {"address.city": {"$numberInt": "1"}, "age": -1}, "name": "city"},
        {"v": 2, "key": {"text": "text"}, "name": "words"}], "uuid": "1"}"#;
    let found = collection("shop", "my users", metadata);
    let index = |name: &str, fields: &[&str]| Index {
        name: name.into(),
        fields: fields.iter().map(ToString::to_string).collect(),
        is_unique: name == "email_1",
        ..Index::default()
    };
    assert_eq!(
        found.indexes,
        [index("email_1", &["email"]), index("city", &["address.city", "age"])]
    );
    assert_eq!(found.database.as_deref(), Some("my_users"));
    assert_eq!(found.remarks.len(), 1, "{:?}", found.remarks);
    assert!(collection("admin", "users", "").is_left_out);
    assert!(collection("shop", "system.views", "").is_left_out);
    assert_eq!(collection("shop", "a", "no JSON").indexes, Collection::default().indexes);
}
