//! Mistakes that only the documents show: an aggregate or a join on a misspelt field, and a join
//! whose keys can never be equal.
//!
//! A run only raises a suspicion, since a filter may have removed the documents with the field. The
//! client then looks for one [`Witness`] in the source.
//!
//! **See also:** `named_fields`, which watches the rows.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use super::join::{is_on_id, is_whole};
use super::named_fields::{LISTS, NUMBERS, Names, OBJECTS, TEXTS, kind_of};
use super::plan::{Plan, Planned};
use super::report::Report;
use super::segment::{Action, End, Joining, Label};
use crate::codec::{EncodedDocument, ValueRef};
use crate::query::time_field::value_at;
use crate::query::{Lambda, lambda};
use crate::types::{Error, FieldPath, Value, read_field_path};

/// Each kind of values, with its types in Python and its name in messages.
const KINDS: [(u8, &str, &str); 4] = [
    (NUMBERS, "int, float, bool", "numbers"),
    (TEXTS, "str", "texts"),
    (LISTS, "list", "lists"),
    (OBJECTS, "dict", "objects"),
];

/// The aggregates and the joins of a pipeline.
#[derive(Default)]
pub struct Watched {
    fields: Vec<NamedField>,
    keys: Vec<JoinedField>,
}

/// A field that an aggregate or a join reads from its rows.
pub struct NamedField {
    label: Label,
    names: Names,
    /// Where it is stored; `None` if a step has computed it, and no step has removed rows.
    pub stored: Option<Witness>,
}

/// One field of the other side of a join.
pub struct JoinedField {
    label: Label,
    position: usize,
    /// The documents that have the field.
    pub stored: Witness,
}

/// A document that would clear a suspicion: it has a field, or a value of some kinds in it.
#[derive(Clone)]
pub struct Witness {
    pub database: String,
    pub path: FieldPath,
    kinds: Option<u8>,
    /// Whether integers count as texts.
    is_on_id: bool,
}

/// Where the fields of the rows come from, at one step of a pipeline.
struct Origins {
    /// The database of those that no step has set.
    source: Option<String>,
    /// The fields that steps have set, each with the database if it is a joined document.
    set: Vec<(String, Option<String>)>,
    has_lost_rows: bool,
}

impl Watched {
    /// Those of a plan that begins with the documents of `database`, unless it has its own rows.
    pub fn of(plan: &Plan, database: &str) -> Watched {
        let source = Some(database.to_owned());
        let mut origins = Origins { source, set: Vec::new(), has_lost_rows: false };
        let mut watched = Watched::default();
        for (label, step) in &plan.steps {
            let named = match step {
                Planned::Action(action) => action.named(),
                Planned::End(end) => end.named(),
                _ => None,
            };
            let named = named.unwrap_or_default();
            let is_leaf = |names: &&Names| {
                !named.iter().any(|longer| longer.len() > names.len() && longer.starts_with(names))
            };
            let leaves = named.iter().filter(is_leaf);
            watched.fields.extend(leaves.filter_map(|names| origins.field(label, names)));
            if let Planned::Action(Action::Join(join)) = step {
                watched.keys.extend(JoinedField::all(label, join));
            }
            origins.pass(step);
        }
        watched
    }

    pub fn is_empty(&self) -> bool {
        self.fields.is_empty() && self.keys.is_empty()
    }

    /// The fields that no row has had so far.
    pub fn unseen<'w>(&'w self, report: &'w Report) -> impl Iterator<Item = &'w NamedField> {
        self.fields.iter().filter(|field| {
            let seen = report.unseen().iter().find(|it| it.step == field.label.number);
            seen.is_none_or(|seen| seen.fields.contains(&field.names))
                && (field.stored.is_some() || seen.is_some_and(|seen| seen.has_rows))
        })
    }

    /// The fields of the joins that had keys and no match, each with the kinds of its keys.
    pub fn unmatched<'w>(
        &'w self,
        report: &'w Report,
    ) -> impl Iterator<Item = (&'w JoinedField, u8)> {
        self.keys.iter().filter_map(|field| {
            let seen = report.unseen().iter().find(|it| it.step == field.label.number)?;
            let kinds = seen.key_kinds.of(field.position);
            (kinds != 0 && !seen.has_matched).then_some((field, kinds))
        })
    }
}

impl Origins {
    /// The field with this path, unless nothing could show that it is misspelt.
    fn field(&self, label: &Label, names: &Names) -> Option<NamedField> {
        let stored = match self.set.iter().rfind(|(name, _)| names.first() == Some(name)) {
            Some(_) if names.len() == 1 => return None,
            Some((_, joined)) => joined.as_ref().map(|it| (it, &names[1..])),
            None => self.source.as_ref().map(|it| (it, &names[..])),
        };
        let stored = stored.map(|(database, names)| {
            Witness::new(database, FieldPath::of(names.iter().map(String::as_str)))
        });
        (stored.is_some() || !self.has_lost_rows).then(|| NamedField {
            label: label.clone(),
            names: names.clone(),
            stored,
        })
    }

    /// Moves on to the results of a step.
    fn pass(&mut self, step: &Planned) {
        match step {
            Planned::Action(Action::Set(name, _) | Action::Unnest(Some(name), _)) => {
                self.set.push((name.clone(), None));
            }
            Planned::Action(Action::Join(join)) if join.exists.is_none() => {
                self.set.push((join.name.clone(), Some(join.database.clone())));
            }
            Planned::End(End::Window(window)) => {
                self.set.extend(window.columns.iter().map(|it| (it.measure.name.clone(), None)));
            }
            Planned::Action(Action::Select(_) | Action::Unnest(None, _))
            | Planned::End(End::Group(_))
            | Planned::Given(_) => (self.source, self.set) = (None, Vec::new()),
            Planned::Union(branch) => {
                (self.source, self.set) = (None, Vec::new());
                self.has_lost_rows |= !branch.plan.steps.is_empty();
            }
            _ => {}
        }
        self.has_lost_rows |= matches!(
            step,
            Planned::Action(Action::Filter(_) | Action::Join(_))
                | Planned::Skip(_)
                | Planned::Limit(_)
        );
    }
}

impl NamedField {
    /// The error if no witness has it.
    pub fn misspelt(&self) -> Error {
        let last = Value::from(self.names.last().map_or("", String::as_str)).to_json();
        let lacking = self.stored.as_ref().map_or_else(
            || {
                let path = FieldPath::of(self.names.iter().map(String::as_str));
                format!("nothing that reaches this step has the field '{path:.200}'")
            },
            Witness::lacking,
        );
        let cure =
            format!("correct its name, or read it with get({last:.200}) if it may be missing");
        self.label.name(Error::InvalidRequest { reason: format!("{lacking}; {cure}") })
    }
}

impl JoinedField {
    fn all<'j>(label: &'j Label, join: &'j Joining) -> impl Iterator<Item = JoinedField> {
        let fields = join.paths().zip(join.sides()).enumerate();
        fields.filter(|_| join.others > 0).filter_map(|(position, (path, sides))| {
            let stored = Witness::new(&join.database, read_field_path(path).ok()?);
            let stored = Witness { is_on_id: is_on_id(sides), ..stored };
            Some(JoinedField { label: label.clone(), position, stored })
        })
    }

    /// The documents with a value of these kinds, or with any value.
    pub fn having(&self, kinds: Option<u8>) -> Witness {
        Witness { kinds: kinds.or(Some(u8::MAX)), ..self.stored.clone() }
    }

    /// The error if no document has it.
    pub fn misspelt(&self) -> Error {
        let reason = format!("{}; correct its name", self.stored.lacking());
        self.label.name(Error::InvalidRequest { reason })
    }

    /// The error if no value has one of the kinds of the `keys`. `other` has a value.
    pub fn never_equal(&self, keys: u8, other: &EncodedDocument) -> Error {
        let Witness { database, path, .. } = &self.stored;
        let values = value_at(path, other.root()).map_or(0, kind_of);
        let cure = match (keys, values) {
            (LISTS, _) => "unnest the list before the join",
            (_, LISTS) => "begin with that database, and unnest the list before the join",
            (NUMBERS, TEXTS) => "convert the key with a lambda, as in str(d[\"key\"])",
            (TEXTS, NUMBERS) => "convert the key with a lambda, as in int(d[\"key\"])",
            _ => "join on other fields",
        };
        let [keys, values] = [keys, values].map(|kinds| {
            let names: Vec<_> =
                KINDS.iter().filter(|it| it.0 & kinds != 0).map(|it| it.2).collect();
            names.join(" and ")
        });
        let reason = format!(
            "nothing can match, because the keys are {keys} and '{path}' of '{database}' has \
             {values}; {cure}"
        );
        self.label.name(Error::InvalidRequest { reason })
    }
}

impl Witness {
    fn new(database: &str, path: FieldPath) -> Witness {
        Witness { database: database.to_owned(), path, kinds: None, is_on_id: false }
    }

    /// The filter for such documents. It never raises.
    pub fn filter(&self) -> Lambda {
        let (mut value, mut tests) = ("d".to_owned(), Vec::new());
        for name in self.path.names().map(|name| Value::from(name).to_json()) {
            tests.push(format!("type({value}) is dict and {name} in {value}"));
            value = format!("{value}[{name}]");
        }
        if let Some(kinds) = self.kinds {
            let wanted = KINDS.iter().filter(|it| it.0 & kinds != 0).map(|it| it.1);
            let ids = (self.is_on_id && kinds & TEXTS != 0).then_some("int, float");
            let types: Vec<_> = wanted.chain(ids).collect();
            tests.push(format!("isinstance({value}, ({},))", types.join(", ")));
        }
        lambda(format!("lambda d: {}", tests.join(" and ")))
    }

    /// Whether a document is one.
    pub fn is(&self, document: &EncodedDocument) -> bool {
        value_at(&self.path, document.root()).is_some_and(|value| {
            let is_integer = matches!(value, ValueRef::Int(_))
                || matches!(value, ValueRef::Float(number) if is_whole(number));
            let is_id = self.is_on_id && is_integer;
            let kind = kind_of(value) | if is_id { TEXTS } else { 0 };
            self.kinds.is_none_or(|kinds| kinds & kind != 0)
        })
    }

    fn lacking(&self) -> String {
        format!("no document of '{}' has the field '{:.200}'", self.database, self.path)
    }
}
