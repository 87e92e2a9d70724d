//! `import` reads any bytes as CSV, and as what they look like: JSON, BSON, or a packed file.
#![no_main]

#[path = "../../psdb-cli/src/files"]
#[allow(dead_code, unused_imports, reason = "only the readers are used")]
mod files {
    pub(crate) mod bson;
    pub(crate) mod columns;
    pub(crate) mod csv;
    pub(crate) mod document;
    pub(crate) mod document_reader;
    pub(crate) mod extended_json;
    pub(crate) mod form;
    pub(crate) mod import;
    pub(crate) mod json;
    pub(crate) mod lines;
    pub(crate) mod sorted;
    pub(crate) mod source;
    pub(crate) mod window;
}

#[path = "../../psdb-cli/src/output"]
#[allow(dead_code, reason = "the readers only format an age")]
mod output {
    pub(crate) mod simple;
}

use std::io::Cursor;

use files::form::Form;
use files::import::{Input, ReadOptions, batches};
use libfuzzer_sys::fuzz_target;
use psdb::codec::EncodedDocument;

fuzz_target!(|input: &[u8]| {
    // Another thread reads the input, so the time is real.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("a runtime");
    for form in [None, Some(Form::Csv)] {
        let pipe = Input::Pipe(Box::new(Cursor::new(input.to_vec())));
        let options = ReadOptions { form, ..ReadOptions::default() };
        let mut batches = batches(pipe, options, Default::default());
        while let Some(Ok(batch)) = runtime.block_on(batches.next()) {
            for (_, document) in batch.documents {
                EncodedDocument::from_bytes(document.bytes().clone()).expect("a valid document");
            }
        }
    }
});
