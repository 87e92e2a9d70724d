//! Any text either is a lambda or is refused with a column in it; what is printed parses into the
//! same tree; and a lambda evaluates to a value, an exception or a limit.
#![no_main]

use libfuzzer_sys::fuzz_target;
use psdb_core::internal::codec::EncodedDocument;
use psdb_core::internal::query::Program;
use psdb_core::query::expr::Expr;
use psdb_core::{Error, Limits};

fuzz_target!(|text: &str| {
    match Expr::parse(text) {
        Ok(tree) => {
            let printed = tree.to_string();
            assert_eq!(Expr::parse(&printed).as_ref(), Ok(&tree), "{printed}");
        }
        Err(Error::InvalidQuery { column, .. }) => {
            assert!(column as usize <= text.chars().count() + 1, "column {column}");
        }
        Err(other) => panic!("{other}"),
    }
    let json = psdb_fuzz::DOCUMENT.as_bytes();
    if let (Ok(program), Ok(document)) =
        (Program::compile(text), EncodedDocument::from_json(json, &Limits::DEFAULT))
    {
        let _ = program.evaluate(&document);
    }
});
