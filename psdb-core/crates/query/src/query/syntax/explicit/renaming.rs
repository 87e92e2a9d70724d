//! Renames the variables and parameters that hide a built-in name which a rewritten lambda needs.

use crate::query::syntax::ast::{Comprehension, Kind, Node, Target};
use crate::query::syntax::{parser, printer};

/// `word` with more underscores than it has anywhere in `text`.
pub(super) fn unused(word: &str, text: &str) -> String {
    let underscores = text.split(word).map(|rest| rest.len() - rest.trim_start_matches('_').len());
    format!("{word}_{}", "_".repeat(underscores.max().unwrap_or(0)))
}

/// The lambda with another name for one of its parameters; `None` if it does not parse.
pub(crate) fn with_new_name(text: &str, from: &str, to: &str) -> Option<String> {
    let (mut parameter, mut body) = parser::parse(text).ok()?;
    // A variable may have the new name already.
    let variables = Renaming::of(to.into(), text);
    let is_hidden = variables.declare(&mut parameter);
    variables.apply(&mut body, is_hidden);

    let renaming = Renaming { from: from.into(), to: to.into() };
    renaming.declare(&mut parameter);
    renaming.apply(&mut body, true);
    Some(printer::print_lambda(&parameter, &body))
}

/// A name that gives way to a built-in one.
pub(super) struct Renaming {
    pub(super) from: String,
    pub(super) to: String,
}

impl Renaming {
    pub(super) fn of(from: String, text: &str) -> Renaming {
        Renaming { to: unused(&from, text), from }
    }

    /// Renames the declaration of a variable. Returns whether it has that name.
    pub(super) fn declare(&self, name: &mut String) -> bool {
        let is_it = *name == self.from;
        if is_it {
            name.clone_from(&self.to);
        }
        is_it
    }

    /// Renames the uses in `node`. Unless it `is_hidden` here, the name means the built-in one.
    pub(super) fn apply(&self, node: &mut Node, is_hidden: bool) {
        match &mut node.kind {
            Kind::Name(name) if is_hidden => _ = self.declare(name),
            Kind::Comprehension(parts) => self.comprehension(parts, is_hidden),
            Kind::Lambda(parameters, body) => {
                let mut is_declared = false;
                for parameter in parameters {
                    parameter.default.iter_mut().for_each(|it| self.apply(it, is_hidden));
                    is_declared |= self.declare(&mut parameter.name);
                }
                self.apply(body, is_hidden || is_declared);
            }
            Kind::Call(function, arguments) if matches!(function.kind, Kind::Lambda(..)) => {
                self.apply(function, is_hidden);
                for argument in arguments {
                    argument.name.iter_mut().for_each(|name| _ = self.declare(name));
                    self.apply(&mut argument.value, is_hidden);
                }
            }
            _ => node.visit_parts(&mut |part| self.apply(part, is_hidden)),
        }
    }

    fn comprehension(&self, parts: &mut Comprehension, is_hidden: bool) {
        let mut inside = is_hidden;
        for clause in &mut parts.clauses {
            inside |= self.target(&mut clause.target);
        }
        // Only the first source belongs to the scope around the comprehension.
        for (at, clause) in parts.clauses.iter_mut().enumerate() {
            self.apply(&mut clause.source, if at == 0 { is_hidden } else { inside });
            clause.conditions.iter_mut().for_each(|it| self.apply(it, inside));
        }
        parts.value.iter_mut().chain([&mut parts.element]).for_each(|it| self.apply(it, inside));
    }

    fn target(&self, target: &mut Target) -> bool {
        match target {
            Target::Name(name) => self.declare(name),
            Target::Many(all) => all.iter_mut().fold(false, |found, it| found | self.target(it)),
        }
    }
}
