//! `search.matches` as a condition, and the documents that a text index finds for it.
//!
//! No such condition is complete: only the lambda decides about a phrase or a prefix.

use std::sync::Arc;

use crate::query::PlanTree;
use crate::query::eval::code::Code;
use crate::query::eval::object::repr::quoted;
use crate::query::eval::search::{Function, SearchCall, Words};
use crate::query::search::text_query::TextQuery;
use crate::query::search::{OpenIndex, SearchKind};
use crate::types::Value;

/// That the text of a document matches constant words.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WordsCondition {
    call: Arc<SearchCall>,
    query: Arc<TextQuery>,
}

/// The documents of a text index that may match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct WordsAccess {
    pub(crate) index: OpenIndex,
    pub(in crate::query) query: Arc<TextQuery>,
}

impl WordsCondition {
    /// The condition of `code`, if that is such a call.
    pub(crate) fn of(code: &Code) -> Option<WordsCondition> {
        let Code::Search(call) = code else { return None };
        let Function::Matches(Words::Constant(query)) = &call.function else { return None };
        query.narrows().then(|| WordsCondition { call: call.clone(), query: query.clone() })
    }

    /// The access through one of these indexes.
    pub(crate) fn access(&self, indexes: &[OpenIndex]) -> Option<WordsAccess> {
        let index = OpenIndex::find(indexes, &self.call.subject, self.kind())?;
        Some(WordsAccess { index, query: self.query.clone() })
    }

    /// A sentence about the index that it needs.
    pub(crate) fn advice(&self, indexes: &[OpenIndex]) -> String {
        self.kind().advice(&self.call.subject, indexes)
    }

    fn kind(&self) -> SearchKind {
        SearchKind::Text(self.query.language)
    }
}

impl WordsAccess {
    /// This access as a step of the plan that a user sees.
    pub(super) fn tree(&self) -> PlanTree {
        let name = self.index.index.name.as_str();
        let mut text = format!("text index {name} for ");
        quoted(&self.query.text, &mut text);
        PlanTree::new("text_index", text).fact("index", Value::from(name))
    }
}
