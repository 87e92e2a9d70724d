//! Follows the fields of the rows of a pipeline back to the stored fields that they come from.
//!
//! ```text
//! set total = d["n"] * d["prise"]     total needs n and prise
//! unnest d["items"] as item           item.n is stored at items[].n
//! ```
//! **See also:** `mistakes`, which asks for the fields of each aggregate and join.

use super::mistakes::{NamedField, Witness};
use super::named_fields::{ELEMENT, Names, named_by};
use super::plan::{Branch, Planned};
use super::segment::{Action, End, Label};
use crate::query::eval::code::Code;
use crate::query::lambda::Expects;

/// Where the fields of the rows come from, at one step of a pipeline.
pub(super) struct Origins {
    /// That of the rows, apart from the fields that steps have set.
    row: Origin,
    set: Vec<(String, Origin)>,
    /// The fields from which `unnest` has made the rows.
    unnested: Vec<NamedField>,
    has_lost_rows: bool,
}

/// Where a value comes from.
#[derive(Clone, Default)]
struct Origin {
    /// The database and the path, if it is a part of a stored document. A union has several.
    stored: Vec<(String, Names)>,
    /// The fields that it is computed from.
    needs: Vec<NamedField>,
    /// Whether it has only the fields that a lambda lists.
    is_listed: bool,
}

impl Origin {
    fn of_documents(database: &str) -> Origin {
        Origin { stored: vec![(database.to_owned(), Names::new())], ..Origin::default() }
    }

    fn stored_at(&self, names: &[String]) -> Vec<(String, Names)> {
        self.stored
            .iter()
            .map(|(database, path)| (database.clone(), [path, names].concat()))
            .collect()
    }
}

impl Origins {
    /// Those of the documents of a database.
    pub(super) fn new(database: &str) -> Origins {
        Origins {
            row: Origin::of_documents(database),
            set: Vec::new(),
            unnested: Vec::new(),
            has_lost_rows: false,
        }
    }

    /// The fields that may be misspelt if a step reads these paths.
    pub(super) fn fields(&self, label: &Label, named: &[Names]) -> Vec<NamedField> {
        let is_leaf = |names: &&Names| {
            let rest = |longer: &'_ Names| longer.strip_prefix(&names[..])?.first().cloned();
            named.iter().filter_map(rest).all(|next| next == ELEMENT)
        };

        // What the rows themselves are made from counts, whichever paths the step reads.
        let mut fields = self.unnested.clone();
        let mut add = |field: NamedField| {
            if !fields.contains(&field) {
                fields.push(field);
            }
        };
        self.row.needs.iter().cloned().for_each(&mut add);

        for names in named.iter().filter(is_leaf) {
            let (origin, rest) = self.find(names);
            let places = origin.stored_at(rest).into_iter();
            let stored: Vec<_> = places.map(|(database, at)| Witness::new(database, at)).collect();
            // Rows that lack a computed field show nothing if others were removed before.
            let rows_show = !self.has_lost_rows && !names.iter().any(|name| name == ELEMENT);
            let can_be_shown = !stored.is_empty() || origin.is_listed || rows_show;
            let own = (can_be_shown && !rest.is_empty()).then(|| NamedField {
                label: label.clone(),
                names: names.clone(),
                stored,
            });
            origin.needs.iter().cloned().chain(own).for_each(&mut add);
        }
        fields
    }

    /// Moves on to the results of a step.
    pub(super) fn pass(&mut self, label: &Label, step: &Planned) {
        match step {
            // These steps make values with a lambda.
            Planned::Action(Action::Set(name, call)) => {
                let origin = self.made_by(label, call.program().code(), &call.named);
                self.set.push((name.clone(), origin));
            }
            Planned::Action(Action::Unnest(name, call)) => {
                let list = self.made_by(label, call.program().code(), &call.named);
                self.unnested.clone_from(&list.needs);
                let origin = Origin { stored: list.stored_at(&[ELEMENT.into()]), ..list };
                match name {
                    Some(name) => self.set.push((name.clone(), origin)),
                    None => (self.row, self.set) = (origin, Vec::new()),
                }
            }
            Planned::Action(Action::Select(call)) => {
                self.select(label, call.program().code(), &call.named);
            }

            // These add fields to each row.
            Planned::Action(Action::Join(join)) if join.exists.is_none() => {
                self.set.push((join.name.clone(), Origin::of_documents(&join.database)));
            }
            Planned::End(End::Window(window)) => {
                let names = window.columns.iter().map(|it| it.measure.name.clone());
                self.set.extend(names.map(|name| (name, Origin::default())));
            }

            // These bring other rows.
            Planned::Union(branch) => self.unite(label, branch),
            Planned::End(End::Group(_)) | Planned::Given(_) => {
                (self.row, self.set) = (Origin::default(), Vec::new());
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

    /// Moves on to the rows so far together with those of a branch.
    fn unite(&mut self, label: &Label, branch: &Branch) {
        let mut other = Origins::new(&branch.database);
        branch.plan.steps.iter().for_each(|(label, step)| other.pass(label, step));
        // The report has none of the steps of a branch, so only stored fields can show a mistake.
        let of_branch = |needs: &[NamedField]| -> Vec<NamedField> {
            let stored = needs.iter().filter(|field| !field.stored.is_empty());
            stored.map(|field| NamedField { label: label.clone(), ..field.clone() }).collect()
        };

        let needed_for = |name: &String| {
            let [own, theirs] = [&*self, &other].map(|it| it.find(std::slice::from_ref(name)).0);
            let needs = [own.needs.clone(), of_branch(&theirs.needs)].concat();
            (name.clone(), Origin { needs, ..Origin::default() })
        };
        self.set = self.set.iter().chain(&other.set).map(|(name, _)| needed_for(name)).collect();
        self.unnested.extend(of_branch(&other.unnested));
        self.has_lost_rows |= other.has_lost_rows;

        let sides = [std::mem::take(&mut self.row), other.row];
        self.row.needs = [sides[0].needs.clone(), of_branch(&sides[1].needs)].concat();
        self.row.is_listed = sides.iter().all(|side| side.is_listed);
        if sides.iter().all(|side| side.is_listed || !side.stored.is_empty()) {
            self.row.stored = sides.into_iter().flat_map(|side| side.stored).collect();
        }
    }

    /// Moves on to the values of `code`. Each field of a dict has an origin of its own.
    fn select(&mut self, label: &Label, code: &Code, named: &[Names]) {
        let entries = match code {
            Code::Document => return,
            Code::Dict(entries) => &**entries,
            _ => return (self.row, self.set) = (self.made_by(label, code, named), Vec::new()),
        };
        let (mut row, mut set) = (Origin { is_listed: true, ..Origin::default() }, Vec::new());
        for (key, value) in entries {
            match (key, value) {
                (Some(Code::Str(name)), _) => {
                    set.push((name.to_string(), self.made_by(label, value, named)));
                }
                (None, Code::Document) if set.is_empty() && row.is_listed => {
                    (row, set) = (self.row.clone(), self.set.clone());
                }
                _ => (row, set) = (Origin::default(), Vec::new()),
            }
        }
        (self.row, self.set) = (row, set);
    }

    /// The origin of the value of `code`, which is a part of a lambda that has `named` some paths.
    fn made_by(&self, label: &Label, code: &Code, named: &[Names]) -> Origin {
        let mut own = named_by(code, Expects::Nothing);
        own.retain(|names| named.contains(names));
        let (root, names) = code.path();
        let names: Names = names.into_iter().map(Into::into).collect();
        let is_part = matches!(root, Code::Document) && own.contains(&names);
        let (origin, rest) = self.find(&names);
        let stored = if is_part { origin.stored_at(rest) } else { Vec::new() };
        Origin { stored, needs: self.fields(label, &own), is_listed: false }
    }

    /// The origin of the value in which a path ends, and the path from there on.
    fn find<'n>(&self, names: &'n [String]) -> (&Origin, &'n [String]) {
        let set = self.set.iter().rfind(|(name, _)| names.first() == Some(name));
        set.map_or((&self.row, names), |(_, origin)| (origin, &names[1..]))
    }
}
