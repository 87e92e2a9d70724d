//! `import` reads any bytes as CSV, and as what they look like: JSON, BSON, or a packed file.
#![no_main]

use std::io::Cursor;

use libfuzzer_sys::fuzz_target;
use psdb::files::{FileFormat, Import, ImportOptions};

fuzz_target!(|input: &[u8]| {
    // Another thread reads the input, so the time is real.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let runtime = runtime.expect("a runtime");
    for format in [None, Some(FileFormat::Csv)] {
        let mut options = ImportOptions::default();
        options.format = format;
        // With debug assertions, a dry run checks that each document is valid.
        let import = Import::from_reader(Cursor::new(input.to_vec())).options(options);
        let _ = runtime.block_on(import.dry_run());
    }
});
