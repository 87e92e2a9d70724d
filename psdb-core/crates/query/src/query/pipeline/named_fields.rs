//! Finds the fields that an aggregate or a join names, and that none of its rows has.
//!
//! ```text
//! lambda d: d["made"]["year"]          made, and made.year
//! lambda d: d["made"].get("year")      made
//! lambda d: "x" in d and d["x"] > 1    none: it expects that x may be missing
//! ```
//! Each [`Unseen`] begins with all fields of its step, and loses one when a row has it. So most
//! steps have nothing to look for after their first row.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use serde::{Deserialize, Serialize};

use crate::codec::ValueRef;
use crate::query::eval::code::{Code, Key};
use crate::query::eval::object::{Method, Type};
use crate::query::lambda::Expects;
use crate::query::syntax::ast::Comparator;
use crate::sorted::Sort as _;

/// The most fields of one step that are looked for.
const MAX_FIELDS: usize = 256;

/// The names of a path, the outermost first.
pub(super) type Names = Vec<String>;

/// What the rows of one step have shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unseen {
    pub step: u8,
    /// The fields that it names and that no row has had.
    pub fields: Vec<Names>,
    /// Whether a row has lacked one of them.
    pub has_rows: bool,
    /// For a join, the kinds of its keys.
    pub(super) key_kinds: KeyKinds,
    /// Whether a key of a join has had a match.
    pub has_matched: bool,
}

/// For each field of a join, the [`kind_of`] each of its values, as bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyKinds(u128);

impl KeyKinds {
    /// How many fields have bits.
    const FIELDS: usize = 32;

    #[inline]
    pub(super) fn add(&mut self, field: usize, kind: u8) {
        if field < KeyKinds::FIELDS {
            self.0 |= u128::from(kind) << (4 * field);
        }
    }

    #[inline]
    pub(super) fn join(&mut self, other: KeyKinds) {
        self.0 |= other.0;
    }

    pub(super) fn of(self, field: usize) -> u8 {
        if field < KeyKinds::FIELDS { (self.0 >> (4 * field)) as u8 & 15 } else { 0 }
    }
}

impl Unseen {
    pub(super) fn new(step: u8, named: impl Iterator<Item = Names>) -> Unseen {
        let mut fields: Vec<_> = named.take(MAX_FIELDS).collect();
        fields.sort_small();
        fields.dedup();
        Unseen { step, fields, ..Unseen::default() }
    }

    #[inline]
    pub(super) fn look_at(&mut self, row: ValueRef<'_>) {
        if !self.fields.is_empty() {
            self.remove_fields_of(row);
        }
    }

    #[inline(never)]
    fn remove_fields_of(&mut self, row: ValueRef<'_>) {
        self.has_rows = true;
        self.fields.retain(|names| {
            let inside = |value, name: &String| match value {
                ValueRef::Object(object) => object.get(name),
                _ => None,
            };
            names.iter().try_fold(row, inside).is_none()
        });
    }

    /// Adds what other rows of the same step have shown.
    pub(super) fn join(&mut self, other: &Unseen) {
        self.fields.retain(|field| other.fields.contains(field));
        self.key_kinds.join(other.key_kinds);
        self.has_rows |= other.has_rows;
        self.has_matched |= other.has_matched;
    }
}

/// The bit of a value's kind. Only values of one kind can be equal.
pub(super) fn kind_of(value: ValueRef<'_>) -> u8 {
    match value {
        ValueRef::Null => 0,
        ValueRef::Bool(_) | ValueRef::Int(_) | ValueRef::Float(_) => NUMBERS,
        ValueRef::Str(_) => TEXTS,
        ValueRef::Array(_) => LISTS,
        ValueRef::Object(_) => OBJECTS,
    }
}

pub(super) const NUMBERS: u8 = 1;
pub(super) const TEXTS: u8 = 2;
pub(super) const LISTS: u8 = 4;
pub(super) const OBJECTS: u8 = 8;

/// The paths that `code` reads from its argument, and that some row should have.
pub(super) fn named_by(code: &Code, expects: Expects) -> Vec<Names> {
    if expects == Expects::All {
        return Vec::new();
    }
    let (mut named, mut expected) = (Vec::new(), Vec::new());
    code.visit_all(&mut |code| match code {
        Code::Get(_) if expects == Expects::Written => expected.extend(path_of(code)),
        // That is the method, as in `max(d, key=d.get)`.
        Code::Attribute(_, name) if &**name == "get" => {}
        // `d["n"] or 0` says what a missing field means.
        Code::Or(operands) if expects == Expects::Written => {
            expected.extend(operands.iter().filter_map(path_of).filter(|path| !path.is_empty()));
        }
        Code::Compare(name, rest) => {
            if let (Code::Str(name), [(Comparator::In | Comparator::NotIn, object)]) =
                (&**name, &**rest)
            {
                expected
                    .extend(path_of(object).map(|path| [path, vec![name.to_string()]].concat()));
            }
        }
        _ => named.extend(path_of(code).filter(|path| !path.is_empty())),
    });
    named.retain(|path| !expected.iter().any(|parent| path.starts_with(parent)));
    named
}

/// The top-level fields that `code` reads, if it does nothing else with its argument.
pub(super) fn only_fields_of(code: &Code) -> Option<Vec<String>> {
    let (mut names, mut uses) = (Vec::new(), 0);
    code.visit_all(&mut |code| match code {
        Code::Document => uses += 1,
        Code::Field(parent, field) if **parent == Code::Document => {
            names.push(field.name.to_string());
        }
        Code::Attribute(parent, name) if **parent == Code::Document => {
            let is_method = Method::named(name).is_some_and(|it| it.belongs_to(Type::Dict));
            names.extend((!is_method).then(|| name.to_string()));
        }
        Code::Get(parts)
            if let (Code::Document, Key::Constant(field)) = (&parts.target, &parts.key) =>
        {
            names.push(field.name.to_string());
        }
        _ => {}
    });
    (names.len() == uses && uses <= MAX_FIELDS).then_some(names)
}

/// The path that `code` reads. The argument itself has an empty one.
fn path_of(code: &Code) -> Option<Names> {
    let (parent, name) = match code {
        Code::Document => return Some(Vec::new()),
        Code::Field(parent, field) => (&**parent, &field.name),
        Code::Attribute(parent, name) => (&**parent, name),
        Code::Get(parts) => match &parts.key {
            Key::Constant(field) => (&parts.target, &field.name),
            Key::Computed(_) => return None,
        },
        _ => return None,
    };
    Some([path_of(parent.without_empty_default())?, vec![name.to_string()]].concat())
}
