//! The notes of a pipeline that has run: what explains a total of 0, or a join without results.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use super::named_fields::{LISTS, NUMBERS, OBJECTS, TEXTS, Unseen, kind_of};
use super::plan::{Plan, Planned};
use super::report::Report;
use super::segment::{Action, Label};
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::time_field::value_at;
use crate::query::{Lambda, lambda};
use crate::types::{FieldPath, read_field_path};

/// What the notes need to know of a pipeline.
pub struct Noting {
    labels: Vec<Label>,
    joins: Vec<JoinedField>,
}

/// The other side of a join.
#[derive(Clone)]
pub struct JoinedField {
    label: Label,
    pub database: String,
    path: FieldPath,
    has_documents: bool,
}

impl Noting {
    pub fn of(plan: &Plan) -> Noting {
        let join = |(label, step): &(Label, Planned)| {
            let Planned::Action(Action::Join(join)) = step else { return None };
            let (database, path) = (join.database.clone(), read_field_path(&join.path).ok()?);
            Some(JoinedField {
                label: label.clone(),
                database,
                path,
                has_documents: join.others > 0,
            })
        };
        // The callers of `Database::group` know nothing of steps.
        let named = plan.steps.iter().filter(|(label, _)| !label.prefix.is_empty());
        let labels = named.map(|(label, _)| label.clone()).collect();
        Noting { labels, joins: plan.steps.iter().filter_map(join).collect() }
    }

    /// One note for each field that a step names and none of its rows had.
    pub fn of_fields(&self, report: &Report) -> Vec<String> {
        let mut notes = Vec::new();
        for Unseen { step, fields, .. } in report.unseen() {
            let Some(label) = self.labels.iter().find(|label| label.number == *step) else {
                continue;
            };
            let is_outermost = |names: &&Vec<String>| {
                !fields.iter().any(|parent| parent.len() < names.len() && names.starts_with(parent))
            };
            for names in fields.iter().filter(is_outermost) {
                let path = FieldPath::of(names.iter().map(String::as_str));
                notes.push(format!(
                    "{}nothing that reached this step has the field '{path:.200}'",
                    label.prefix
                ));
            }
        }
        notes
    }

    /// The joins that had keys and no match, each with the kinds of its keys.
    pub fn unmatched(&self, report: &Report) -> Vec<(JoinedField, u8)> {
        let kinds = |join: &JoinedField| {
            let seen = report.unseen().iter().find(|it| it.step == join.label.number)?;
            (join.has_documents && seen.key_kinds != 0 && !seen.has_matched)
                .then(|| (join.clone(), seen.key_kinds))
        };
        self.joins.iter().filter_map(kinds).collect()
    }
}

impl JoinedField {
    /// The filter for the documents that can match.
    pub fn filter(&self) -> Lambda {
        lambda(format!("{} is not None", Lambda::of_path(&self.path).text))
    }

    /// The kind of a document's value, as a bit.
    pub fn kind_in(&self, document: &EncodedDocument) -> u8 {
        kind_of(value_at(&self.path, document.root()).unwrap_or(ValueRef::Null))
    }

    /// Why keys of these kinds cannot match values of those; `None` if they could.
    pub fn note(&self, keys: u8, values: u8) -> Option<String> {
        let JoinedField { label: Label { prefix, .. }, database, path, .. } = self;
        if values == 0 {
            return Some(format!(
                "{prefix}no document of '{database}' has a value in the field '{path}'"
            ));
        }
        let cure = match (keys, values) {
            _ if keys & values != 0 => return None,
            (NUMBERS, TEXTS) => "; convert the key with a lambda, as in str(d[\"key\"])",
            (TEXTS, NUMBERS) => "; convert the key with a lambda, as in int(d[\"key\"])",
            (LISTS, _) => "; unnest the list before the join",
            _ => "",
        };
        let [keys, values] = [keys, values].map(|kinds| {
            let all =
                [(NUMBERS, "numbers"), (TEXTS, "texts"), (LISTS, "lists"), (OBJECTS, "objects")];
            let names: Vec<_> = all.iter().filter(|it| it.0 & kinds != 0).map(|it| it.1).collect();
            names.join(" and ")
        });
        Some(format!(
            "{prefix}nothing matched, because the keys are {keys} and '{path}' of '{database}' has {values}{cure}"
        ))
    }
}
