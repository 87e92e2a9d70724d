//! The parameters of all lambdas of one request.
//!
//! ```text
//! client   Arguments ── compile ─► programs ─► run at once, in an embedded database
//!                                          └─► Bindings, sent with the texts
//! worker   BoundPrograms ── compile ─► programs
//! ```
//! A lambda has parameters of its own ([`Lambda::bind`]), and shares those of its request.
//! The time of the request, for which `now` stands, is a hidden parameter that they share.

#![allow(missing_docs, reason = "these items are for the other crates of PSDB, and not API")]

use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::lambda::{Named, in_order, value_in};
use super::syntax::bind::Room;
use super::syntax::explicit::{Role, explicit};
use super::syntax::known::Known;
use super::syntax::now::{self, NOW};
use super::template::are_identical;
use super::{Lambda, Parameters, Program, Programs, search};
use crate::types::{Result, Timestamp, Value};

/// What a lambda is for. A request has at most one lambda for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// It selects documents.
    Filter,
    /// It computes the key of a sort or of a group.
    Key,
    /// It computes a result, the value of an aggregate, or a patch.
    Result,
}

/// Something for each lambda of a request, in the order of [`Purpose`].
pub type ByPurpose<T> = [T; 3];

/// The parameters that a caller has set for a request.
#[derive(Clone, Debug, Default)]
pub struct Arguments {
    own: ByPurpose<Parameters>,
    pub shared: Parameters,
}

impl Arguments {
    /// Keeps the parameters of a lambda, and returns its text.
    pub fn take(&mut self, purpose: Purpose, lambda: Lambda) -> String {
        self.own[purpose as usize] = lambda.parameters;
        lambda.text
    }

    /// About how many bytes the values have.
    pub fn size_bytes(&self) -> usize {
        let all = self.own.iter().chain([&self.shared]);
        all.map(Parameters::size_bytes).sum()
    }

    /// As [`Arguments::compile`], but returns the values of the lambdas.
    ///
    /// # Errors
    ///
    /// As [`Arguments::compile`].
    pub fn check(
        &self,
        programs: &Programs,
        texts: ByPurpose<Option<&mut String>>,
        now: Timestamp,
    ) -> Result<Bindings> {
        Ok(Bindings::of(&self.compile(programs, texts, now)?))
    }

    /// Compiles the lambdas of the request, and gives their texts the form in which they are sent.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidQuery`], and [`crate::Error::InvalidRequest`] for a parameter that is
    /// not JSON or that no lambda uses.
    pub fn compile(
        &self,
        programs: &Programs,
        texts: ByPurpose<Option<&mut String>>,
        now: Timestamp,
    ) -> Result<ByPurpose<Option<Program>>> {
        let mut own = self.own.iter();
        let lambdas = texts.map(|text| text.zip(own.next()));
        compile(programs, lambdas, &self.shared, now)
    }
}

/// Compiles the lambdas of a request, and makes their texts explicit. Each is a text with its own
/// parameters.
pub(super) fn compile(
    programs: &Programs,
    mut lambdas: ByPurpose<Option<(&mut String, &Parameters)>>,
    shared: &Parameters,
    now: Timestamp,
) -> Result<ByPurpose<Option<Program>>> {
    // The columns of mistakes are those of the texts as they were written.
    let written = lambdas.each_ref().map(|it| it.as_ref().map(|(text, own)| (text.as_str(), *own)));
    let mut compiled = compile_as_written(programs, written, shared, now)?;
    compiled[Purpose::Filter as usize].iter().try_for_each(Program::check_is_condition)?;

    for (lambda, program) in lambdas.iter_mut().zip(&mut compiled) {
        let Some((text, own)) = lambda else { continue };
        program.iter().try_for_each(|program| program.check_methods(text))?;
        let (own, shared) = (own.values()?, shared.values()?);
        let values = |name: &str| value_in(own, name).or_else(|| value_in(shared, name));
        let mut sent = explicit(text, &values, &Known::Data, Role::Query)?;
        if let Some(changed) = sent.changed.take() {
            let values = sent.parameters(used_by(program.as_ref()));
            *program = Some(programs.bind(&changed, &values, &[])?);
            **text = changed;
        }
    }
    Ok(compiled)
}

fn compile_as_written(
    programs: &Programs,
    lambdas: ByPurpose<Option<(&str, &Parameters)>>,
    shared: &Parameters,
    now: Timestamp,
) -> Result<ByPurpose<Option<Program>>> {
    let mut shared = Cow::Borrowed(shared);
    if lambdas.iter().flatten().any(|(text, _)| now::may_be_in(text)) {
        shared.to_mut().set_now(now);
    }
    let misspelt = || {
        let texts: Vec<_> = lambdas.into_iter().flatten().map(|(text, _)| text).collect();
        shared.check_used_by(&texts).err()
    };

    let values = shared.values()?;
    let mut compiled = [None, None, None];
    for (program, lambda) in compiled.iter_mut().zip(lambdas) {
        let Some((text, own)) = lambda else { continue };
        let bound = programs.bind(text, own.values()?, values);
        // A misspelt parameter explains an unknown name, so it is reported first.
        *program = Some(bound.map_err(|error| misspelt().unwrap_or(error))?);
    }

    shared.check_used(|name| {
        compiled.iter().zip(lambdas).any(|pair| match pair {
            (Some(program), Some((_, own))) => program.uses(name) && !own.has(name),
            _ => false,
        })
    })?;
    Ok(compiled)
}

/// The values of the parameters in the lambdas of a request, as a worker gets them.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Bindings(ByPurpose<Vec<(String, Value)>>);

impl fmt::Debug for Bindings {
    /// Shows the names only. The values may be secrets of a user.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().flatten().map(|(name, _)| name)).finish()
    }
}

impl Bindings {
    pub(super) fn new(values: ByPurpose<Vec<Named>>) -> Bindings {
        Bindings(values)
    }

    /// The parameters that these programs use.
    pub fn of(programs: &ByPurpose<Option<Program>>) -> Bindings {
        Bindings(programs.each_ref().map(|program| used_by(program.as_ref())))
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().all(Vec::is_empty)
    }

    /// About how many bytes the values have.
    pub fn size_bytes(&self) -> usize {
        self.0.iter().map(|values| size_bytes(values)).sum()
    }

    /// The values that the caller has set. They are the same when it repeats the request.
    pub fn without_now(&self) -> Cow<'_, Bindings> {
        let mut set = Cow::Borrowed(self);
        if self.uses_now() {
            for values in &mut set.to_mut().0 {
                values.retain(|(name, _)| name != NOW);
            }
        }
        set
    }

    /// Whether a lambda uses the present time.
    pub fn uses_now(&self) -> bool {
        self.0.iter().flatten().any(|(name, _)| name == NOW)
    }

    /// Whether a filter with these values uses the module `search`.
    pub fn filter_searches(&self, text: &str) -> bool {
        search::is_used_by(text)
            && value_in(&self.0[Purpose::Filter as usize], search::MODULE).is_none()
    }

    /// The values of one lambda.
    pub fn only(&self, purpose: Purpose) -> Bindings {
        let mut only = Bindings::default();
        only.0[purpose as usize].clone_from(&self.0[purpose as usize]);
        only
    }

    /// The lambda that has this purpose, with its parameters.
    pub fn lambda(&self, purpose: Purpose, text: &str) -> Lambda {
        Lambda::with_values(text, self.0[purpose as usize].clone())
    }

    /// Puts the values into the texts of the lambdas, as constants.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidQuery`] if they are too large for a text.
    pub fn put_into(&self, texts: ByPurpose<Option<&mut String>>) -> Result<()> {
        for (text, values) in texts.into_iter().zip(&self.0) {
            if let Some(text) = text {
                *text = Parameters::fill_with(text, values)?;
            }
        }
        Ok(())
    }
}

/// A worker's cache of lambdas, with the values of one request. Cloning is cheap.
#[derive(Clone, Default)]
pub struct BoundPrograms {
    programs: Programs,
    bindings: Option<Arc<Bindings>>,
}

impl BoundPrograms {
    pub fn new(programs: &Programs, bindings: Bindings) -> BoundPrograms {
        let bindings = (!bindings.is_empty()).then(|| Arc::new(bindings));
        BoundPrograms { programs: programs.clone(), bindings }
    }

    /// The same cache with other values.
    pub fn with(&self, bindings: Bindings) -> BoundPrograms {
        BoundPrograms::new(&self.programs, bindings)
    }

    /// The values of the request.
    pub fn bindings(&self) -> Arc<Bindings> {
        self.bindings.clone().unwrap_or_default()
    }

    /// Compiles the lambda that has this purpose.
    pub fn compile(&self, purpose: Purpose, text: &str) -> Result<Program> {
        let values = self.bindings.as_ref().map_or(&[][..], |all| &all.0[purpose as usize]);
        self.programs.bind(text, values, &[])
    }

    /// Compiles all lambdas of the request.
    pub fn compile_all(
        &self,
        [filter, key, result]: ByPurpose<Option<&str>>,
    ) -> Result<ByPurpose<Option<Program>>> {
        let compile =
            |purpose, text: Option<&str>| text.map(|text| self.compile(purpose, text)).transpose();
        Ok([
            compile(Purpose::Filter, filter)?,
            compile(Purpose::Key, key)?,
            compile(Purpose::Result, result)?,
        ])
    }

    /// About how many bytes the values have.
    pub fn size_bytes(&self) -> usize {
        self.bindings.as_ref().map_or(0, |bindings| bindings.size_bytes())
    }

    /// Whether both have the same values for the filter and for the key.
    pub fn search_alike(&self, other: &BoundPrograms) -> bool {
        let none = Bindings::default();
        let [a, b] = [self, other].map(|bound| bound.bindings.as_deref().unwrap_or(&none));
        [Purpose::Filter, Purpose::Key].into_iter().all(|purpose| {
            let (a, b) = (&a.0[purpose as usize], &b.0[purpose as usize]);
            a.len() == b.len()
                && a.iter().zip(b).all(|(a, b)| a.0 == b.0 && are_identical(&a.1, &b.1))
        })
    }
}

pub(super) fn size_bytes(values: &[Named]) -> usize {
    values.iter().map(|(name, value)| name.len() + Room::Values.taken_by(value)).sum()
}

/// A copy of the parameters that a program uses.
pub(super) fn used_by(program: Option<&Program>) -> Vec<Named> {
    let parameters = program.into_iter().flat_map(Program::parameters);
    in_order(parameters.map(|(name, value)| (name.to_owned(), value.clone())).collect())
}
