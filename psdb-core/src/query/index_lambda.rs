//! Lambdas that compute the values of an index.
//!
//! | the lambda | the index has |
//! |---|---|
//! | returns a value that a document could have | this value. A tuple counts as a list |
//! | returns a time | the text by which times are sorted |
//! | raises | a missing value |
//! | returns anything else, or needs too many steps | [`unknown`], which every search includes |
//!
//! Every replica runs the lambda while it applies an entry. So the result must depend only on the
//! document. That is why `re` is refused, whose steps depend on the patterns that ran before, and
//! powers, whose last digits depend on the system's library.
//!
//! **See also:** `plan::field`, which finds these lambdas in queries.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::syntax::lexer::{self, invalid};
use super::syntax::token::{Piece, Token, TokenKind};
use super::{EvalError, Meter, Program};
use crate::codec::entry::Compute;
use crate::codec::key::CUT_BYTES;
use crate::codec::{EncodedDocument, ObjectRef};
use crate::types::{FieldPath, Result, Value};

/// The most steps for one document, about 0.1 ms. All writes of the shard wait meanwhile.
pub(super) const STEPS: u64 = 10_000;
// The meter counts in slices, so their size decides which stored values are unknown.
const _: () = assert!(super::limits::CANCEL_EVERY == 4_096);

/// Checks a lambda, and returns it as the path of an index. If it only reads a field, this is the
/// path of the field.
pub(crate) fn path(text: &str) -> Result<FieldPath> {
    let program = Program::compile(text)?;
    if let Some(column) = refused_word(&lexer::tokens(text)?) {
        let hint = Some("store the result in a field, and create the index on that");
        return Err(invalid("the lambda of an index cannot use 're' or powers", column, hint));
    }
    Ok(program.field().map_or_else(|| FieldPath::of_lambda(program.text()), |f| f.path.clone()))
}

/// Compiles a lambda that [`path`] has accepted.
pub(crate) fn compile(text: &str) -> Compute {
    // An evaluation changes nothing in its program, so a panic cannot damage it.
    let program = AssertUnwindSafe(Program::compile(text).ok());
    Compute(Arc::new(move |document| match &*program {
        Some(program) => compute(program, document),
        None => holding(unknown()),
    }))
}

/// Stands for a value that the index does not know. Its key is always cut, so an index without cut
/// keys does not have it.
pub(crate) fn unknown() -> Value {
    Value::Object(vec![("?".to_owned(), "?".repeat(CUT_BYTES).into())])
}

fn compute(program: &Program, document: ObjectRef<'_>) -> Option<EncodedDocument> {
    let meter = Meter::default().with_document_fuel(STEPS);
    let known = match program.evaluate_noted(document, &meter) {
        Ok((value, times)) => holding(times.keyed(value)),
        Err(EvalError::Raised(_)) => return None,
        Err(_) => None,
    };
    known.or_else(|| holding(unknown()))
}

/// An object with this value; `None` if no document can have the value.
pub(super) fn holding(value: Value) -> Option<EncodedDocument> {
    EncodedDocument::from_fields(&Value::Object(vec![("value".to_owned(), value)])).ok()
}

/// The column at which `re` or a power is used.
pub(super) fn refused_word(tokens: &[Token]) -> Option<u32> {
    fn in_pieces(pieces: &[Piece]) -> Option<u32> {
        pieces.iter().find_map(|piece| match piece {
            Piece::Text(_) => None,
            Piece::Field(field) => refused_word(&field.tokens).or_else(|| in_pieces(&field.spec)),
        })
    }
    tokens.iter().find_map(|token| match &token.kind {
        TokenKind::Name(name) if name == "re" || name == "pow" => Some(token.column),
        TokenKind::Op("**") => Some(token.column),
        TokenKind::FString(pieces) => in_pieces(pieces),
        _ => None,
    })
}
