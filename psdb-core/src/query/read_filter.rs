//! Decides whether a document can be in the answer of a query that a transaction has run.
//!
//! Replicas decide this while they apply an entry, so the rules of `index_lambda` hold. A filter
//! that breaks them, or needs too many steps, matches every document.

use super::index_lambda::{STEPS, is_deterministic};
use super::{Bindings, BoundPrograms, EvalError, Meter, Program, Programs, Purpose};
use crate::codec::EncodedDocument;

/// A filter whose result depends only on the document.
pub(crate) struct CertainFilter {
    /// `None` matches every document.
    program: Option<Program>,
    strict: bool,
}

impl CertainFilter {
    /// Compiles it without a cache, whose content could change the number of steps.
    pub(crate) fn new(text: &str, bindings: &Bindings, strict: bool) -> CertainFilter {
        let programs = BoundPrograms::new(&Programs::default(), bindings.clone());
        let program = programs.compile(Purpose::Filter, text).ok();
        CertainFilter { program: program.filter(|_| is_deterministic(text)), strict }
    }

    /// Whether the answer of the query may depend on this document.
    pub(crate) fn may_match(&self, document: &EncodedDocument) -> bool {
        let Some(program) = &self.program else { return true };
        match program.matches_within(document, &Meter::default().with_document_fuel(STEPS)) {
            Ok(matches) => matches,
            Err(EvalError::Raised(_)) => self.strict,
            Err(EvalError::Limit(_)) => true,
        }
    }
}
