//! Any bytes are refused, or are a document that comes back unchanged from its JSON.
#![no_main]

use libfuzzer_sys::fuzz_target;
use psdb_core::Limits;
use psdb_core::internal::codec::EncodedDocument;

fuzz_target!(|input: &[u8]| {
    let Ok(document) = EncodedDocument::from_json(input, &Limits::DEFAULT) else { return };
    EncodedDocument::from_bytes(document.bytes().clone()).expect("its encoding is valid");
    let again = EncodedDocument::from_json(document.to_json().as_bytes(), &Limits::DEFAULT);
    assert_eq!(again, Ok(document));
});
