//! The rules of a database: lambdas that must be true of every document that is written.
//!
//! A rule sees the document as it would be stored, with its metadata. False, an exception and too
//! many steps all refuse the write. A pending rule is enforced like any other.
//!
//! **See also:** `query::predicate`, which runs them; `client::admin::redefine`, which sets them.

use std::sync::Arc;

use super::database::{Database, Effect};
use crate::protocol::IndexDefinition;
use crate::query::{Predicate, Verdict};
use crate::types::{Error, Result};

/// One rule, with its lambda compiled.
pub(super) struct Rule {
    pub(super) definition: IndexDefinition,
    predicate: Predicate,
}

/// The rules among these definitions, and the definitions that have entries.
pub(super) fn split(mut definitions: Vec<IndexDefinition>) -> (Arc<[Rule]>, Vec<IndexDefinition>) {
    let rules = definitions.iter().filter_map(|definition| {
        let predicate = Predicate::compile(definition.rule()?.1);
        Some(Rule { definition: definition.clone(), predicate })
    });
    let rules = rules.collect();
    definitions.retain(|definition| definition.rule().is_none() && definition.feed().is_none());
    (rules, definitions)
}

impl Database {
    /// Checks the documents that these effects store.
    pub(super) fn check_rules(&self, effects: &[Effect]) -> Result<()> {
        for Rule { definition, predicate } in &*self.rules {
            for Effect { id, before, after } in effects {
                let Some(document) = after.as_ref().filter(|_| before != after) else { continue };
                let verdict = predicate.judge(document);
                if verdict != Verdict::True {
                    let rule = definition.rule().map_or("", |(name, _)| name).to_owned();
                    let reason = verdict.to_string();
                    return Err(Error::RuleViolated { rule, id: id.clone(), reason });
                }
            }
        }
        Ok(())
    }
}
