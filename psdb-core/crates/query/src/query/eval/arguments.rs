//! Binds the arguments of a call to parameters. Wrong arguments raise the errors of CPython.

use std::fmt;

use super::code::Arguments;
use super::exception::{Eval, EvalError, raised, type_error};
use super::object::integer::Integer;
use super::object::{Function, Object};
use super::{Context, Env};

/// The arguments of a call, evaluated.
pub(super) struct Given<'a> {
    pub(super) by_position: Vec<Object<'a>>,
    pub(super) by_name: Vec<(&'a str, Object<'a>)>,
}

impl<'a> Context<'a> {
    /// Evaluates the arguments of a call.
    pub(super) fn given(&mut self, arguments: &'a Arguments, env: &Env<'a>) -> Eval<Given<'a>> {
        let by_position = self.elements(&arguments.by_position, false, env)?;
        let mut by_name = Vec::with_capacity(arguments.by_name.len());
        for (name, code) in &arguments.by_name {
            by_name.push((&**name, self.eval(code, env)?));
        }
        Ok(Given { by_position, by_name })
    }

    /// Evaluates the arguments of `dict()`. Those by name are the values of a dict.
    pub(super) fn given_entries(
        &mut self,
        arguments: &'a Arguments,
        env: &Env<'a>,
    ) -> Eval<Given<'a>> {
        let by_position = self.elements(&arguments.by_position, false, env)?;
        let entries = arguments.by_name.iter();
        let by_name = entries.map(|(name, code)| Ok((&**name, self.member(code, env)?)));
        Ok(Given { by_position, by_name: by_name.collect::<Eval<_>>()? })
    }
}

impl<'a> Given<'a> {
    pub(super) fn positional(by_position: Vec<Object<'a>>) -> Given<'a> {
        Given { by_position, by_name: Vec::new() }
    }

    /// Refuses arguments by name. `function` is formatted only if there is an error.
    pub(super) fn no_names(&self, function: impl fmt::Display) -> Eval<()> {
        if self.by_name.is_empty() {
            return Ok(());
        }
        Err(type_error(format!("{function}() takes no keyword arguments")))
    }

    /// Returns the argument of a function that takes exactly one, by position.
    pub(super) fn one(mut self, function: &str) -> Eval<Object<'a>> {
        self.no_names(function)?;
        let count = self.by_position.len();
        match (self.by_position.pop(), count) {
            (Some(argument), 1) => Ok(argument),
            _ => {
                Err(type_error(format!("{function}() takes exactly one argument ({count} given)")))
            }
        }
    }

    /// Returns up to `N` arguments by position. The first `least` are required.
    pub(super) fn up_to<const N: usize>(
        self,
        function: &str,
        least: usize,
    ) -> Eval<[Option<Object<'a>>; N]> {
        self.no_names(function)?;
        let count = self.by_position.len();
        if count < least || count > N {
            return Err(wrong_count(function, least, N, count));
        }
        let mut arguments = self.by_position.into_iter();
        Ok(std::array::from_fn(|_| arguments.next()))
    }

    /// Returns up to `N` arguments by position or by name. The first `least` are required. A
    /// parameter whose name is empty takes its argument by position only.
    pub(super) fn named<const N: usize>(
        self,
        function: &str,
        names: [&str; N],
        least: usize,
    ) -> Eval<[Option<Object<'a>>; N]> {
        let count = self.by_position.len() + self.by_name.len();
        if count > N || self.by_position.len() > N {
            let how = if self.by_name.is_empty() && least == N { "exactly" } else { "at most" };
            let plural = if N == 1 { "" } else { "s" };
            return Err(type_error(format!(
                "{function}() takes {how} {N} argument{plural} ({count} given)"
            )));
        }

        let given = |at: usize| {
            at < self.by_position.len() || self.by_name.iter().any(|(name, _)| *name == names[at])
        };

        // Report the first required argument that is missing. If the only argument by name has an
        // unknown name, `enumerate` reports that instead, as in CPython.
        let unknown = function == "enumerate" && self.by_name.len() == 1;
        if let Some(at) = (0..least).find(|at| !given(*at)).filter(|_| !unknown) {
            let place =
                if function == "enumerate" { String::new() } else { format!(" (pos {})", at + 1) };
            return Err(type_error(format!(
                "{function}() missing required argument '{}'{place}",
                names[at]
            )));
        }

        let mut bound: [Option<Object<'a>>; N] = std::array::from_fn(|_| None);
        let positional = self.by_position.len();
        for (slot, value) in bound.iter_mut().zip(self.by_position) {
            *slot = Some(value);
        }

        for (name, value) in self.by_name {
            match names.iter().position(|other| *other == name && !name.is_empty()) {
                Some(at) if at < positional => {
                    return Err(type_error(format!(
                        "argument for {function}() given by name ('{name}') and position ({})",
                        at + 1
                    )));
                }
                Some(at) => bound[at] = Some(value),
                None => {
                    return Err(type_error(format!(
                        "'{name}' is an invalid keyword argument for {function}()"
                    )));
                }
            }
        }
        Ok(bound)
    }
}

fn wrong_count(function: &str, least: usize, most: usize, count: usize) -> EvalError {
    let how = match (least == most, count < least) {
        (true, _) => "expected",
        (false, true) => "expected at least",
        (false, false) => "expected at most",
    };
    let bound = if count < least { least } else { most };
    let plural = if bound == 1 { "" } else { "s" };
    type_error(format!("{function} {how} {bound} argument{plural}, got {count}"))
}

/// Returns the arguments for a call of a lambda, one for each parameter.
pub(super) fn bind<'a>(function: &Function<'a>, given: Given<'a>) -> Eval<Vec<Object<'a>>> {
    let lambda = function.lambda;
    let name = &lambda.name;
    let parameters = &lambda.parameters;
    let count = given.by_position.len();
    if count > parameters.len() {
        return Err(too_many(function, count));
    }

    // Arguments by position, then by name, then defaults.
    let mut bound: Vec<Option<Object<'a>>> = given.by_position.into_iter().map(Some).collect();
    bound.resize(parameters.len(), None);
    for (given_name, value) in given.by_name {
        let Some(at) = parameters.iter().position(|other| **other == *given_name) else {
            let message = format!("{name}() got an unexpected keyword argument '{given_name}'");
            return Err(type_error(message));
        };
        if bound[at].is_some() {
            let message = format!("{name}() got multiple values for argument '{given_name}'");
            return Err(type_error(message));
        }
        bound[at] = Some(value);
    }

    let required = parameters.len() - function.defaults.len();
    for (slot, default) in bound[required..].iter_mut().zip(&function.defaults) {
        slot.get_or_insert_with(|| default.clone());
    }

    let missing: Vec<String> = parameters
        .iter()
        .zip(&bound)
        .filter(|(_, value)| value.is_none())
        .map(|(parameter, _)| format!("'{parameter}'"))
        .collect();

    if missing.is_empty() {
        return Ok(bound.into_iter().flatten().collect());
    }
    let plural = if missing.len() == 1 { "" } else { "s" };
    Err(type_error(format!(
        "{name}() missing {} required positional argument{plural}: {}",
        missing.len(),
        listed(&missing)
    )))
}

fn listed(names: &[String]) -> String {
    match names {
        [only] => only.clone(),
        [first, second] => format!("{first} and {second}"),
        [first @ .., last] => format!("{}, and {last}", first.join(", ")),
        [] => String::new(),
    }
}

fn too_many(function: &Function<'_>, count: usize) -> EvalError {
    let most = function.lambda.parameters.len();
    let least = most - function.defaults.len();
    let name = &function.lambda.name;
    let takes = if least == most { most.to_string() } else { format!("from {least} to {most}") };
    let plural = if most == 1 && least == most { "" } else { "s" };
    let were = if count == 1 { "was" } else { "were" };
    type_error(format!(
        "{name}() takes {takes} positional argument{plural} but {count} {were} given"
    ))
}

/// The type of an argument, as CPython names it in errors about arguments.
pub(super) fn argument_kind(argument: &Object<'_>) -> &'static str {
    match argument {
        Object::None => "None",
        other => other.type_name(),
    }
}

/// The value of an argument that must be an integer. Beyond an `i64` it is the nearest `i64`.
pub(super) fn index_of(value: &Object<'_>) -> Eval<i64> {
    match Integer::of(value) {
        Some(integer) => Ok(super::number::index(&integer)),
        None => {
            let name = value.type_name();
            Err(value.type_error(format!("'{name}' object cannot be interpreted as an integer")))
        }
    }
}

/// The value of an argument that must be an integer of 32 bits.
pub(super) fn c_int(value: &Object<'_>) -> Eval<i32> {
    i32::try_from(index_of(value)?)
        .map_err(|_| raised("OverflowError", "Python int too large to convert to C int"))
}

/// The value of an argument that must be an integer of machine size, which is 64 bits.
pub(super) fn machine_index(value: &Object<'_>) -> Eval<i64> {
    let index = index_of(value)?;
    if index == i64::MAX || index == i64::MIN {
        let message = "Python int too large to convert to C ssize_t";
        return Err(raised("OverflowError", message));
    }
    Ok(index)
}
