//! The rules of a database: lambdas that must be true of every document that is written.
//!
//! A rule sees the document as it would be stored, with its metadata. False, an exception and too
//! many steps all refuse the write. A pending rule is enforced like any other.
//!
//! **See also:** `query::predicate`, which runs them; `client::admin::redefine`, which sets them.

use std::sync::Arc;

use super::database::{Database, Effect};
use crate::codec::EncodedDocument;
use crate::protocol::IndexDefinition;
use crate::query::{Predicate, Verdict};
use crate::types::{DocumentId, Error, Result};

/// One rule, with its lambda compiled.
pub(crate) struct Rule {
    pub(super) definition: IndexDefinition,
    predicate: Predicate,
}

impl Rule {
    /// The rules among some definitions.
    pub(crate) fn all(definitions: &[IndexDefinition]) -> Arc<[Rule]> {
        let rules = definitions.iter().filter_map(|definition| {
            let predicate = Predicate::compile(definition.rule()?.1);
            Some(Rule { definition: definition.clone(), predicate })
        });
        rules.collect()
    }

    /// Checks a document in its stored form.
    pub(crate) fn check(&self, id: &DocumentId, document: &EncodedDocument) -> Result<()> {
        let verdict = self.predicate.judge(document);
        if verdict == Verdict::True {
            return Ok(());
        }
        let rule = self.definition.rule().map_or("", |(name, _)| name).to_owned();
        Err(Error::RuleViolated { rule, id: id.clone(), reason: verdict.to_string() })
    }
}

/// The rules among these definitions, and the definitions that have entries.
pub(super) fn split(mut definitions: Vec<IndexDefinition>) -> (Arc<[Rule]>, Vec<IndexDefinition>) {
    let rules = Rule::all(&definitions);
    definitions.retain(IndexDefinition::has_entries);
    (rules, definitions)
}

impl Database {
    /// Checks the documents that these effects store.
    pub(super) fn check_rules(&self, effects: &[Effect]) -> Result<()> {
        for rule in &*self.rules {
            for Effect { id, before, after } in effects {
                let Some(document) = after.as_ref().filter(|_| before != after) else { continue };
                rule.check(id, document)?;
            }
        }
        Ok(())
    }
}
