//! Any file of settings is accepted or refused, for each kind of node.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| {
    for kind in ["master", "worker", "dev"] {
        psdb_server::accepts_settings(kind, text);
    }
});
