//! `import` reads any bytes as CSV, and as what they look like: JSON, BSON, or a packed file.
#![no_main]

use std::io::Cursor;

use libfuzzer_sys::fuzz_target;
use psdb::codec::EncodedDocument;
use psdb::files::form::Form;
use psdb::files::import::{Input, ReadOptions, batches};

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
