//! An encoded document that passes its check can be read, indexed and written as JSON.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use psdb_core::Limits;
use psdb_core::internal::codec::EncodedDocument;
use psdb_core::internal::codec::entry::IndexedFields;
use psdb_fuzz::{DOCUMENT, changed};

fn from_json(json: &str) -> EncodedDocument {
    EncodedDocument::from_json(json.as_bytes(), &Limits::DEFAULT).expect("valid JSON")
}

fuzz_target!(|input: &[u8]| {
    static VALID: LazyLock<EncodedDocument> = LazyLock::new(|| from_json(DOCUMENT));
    static PACKED: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let json = format!(r#"{{"l": {:?}, "m": {{"x": {:?}}}}}"#, [0.5; 16], [0.1; 16]);
        from_json(&json).packed().expect("it has arrays of floats")
    });
    for bytes in [input.to_vec(), changed(&PACKED, input), changed(VALID.bytes(), input)] {
        let Ok(document) = EncodedDocument::from_stored(bytes.into()) else { continue };
        assert_eq!(from_json(&document.to_json()).to_value(), document.to_value());
        assert!(!IndexedFields::new(["l", "m.x"]).entries(&"id".into(), &document).is_empty());
    }
});
