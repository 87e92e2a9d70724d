//! Lambdas with parameters: an application passes its users' input as values and never writes it
//! into the text of a lambda.
//!
//! A request has the text of each lambda and the values of its parameters apart (`bindings`), so
//! the text is parsed and compiled once for all values (`program_cache`). A lambda can also be
//! printed with its values as constants:
//!
//! ```text
//! lambda d: d['name'] == name      name = "O'Brien"
//! lambda d: d['name'] == "O'Brien"
//! ```
//!
//! Invariant: a value can only be compared, computed with and returned. It cannot change what the
//! lambda does.

use std::fmt;

use serde::{Serialize, Serializer};

use super::bindings::{size_bytes, used_by};
use super::search::bm25::STATISTICS;
use super::syntax::bind::{Copies, Room, bind};
use super::syntax::explicit::{Role, explicit, with_new_name};
use super::syntax::known::Known;
use super::syntax::now::NOW;
use super::syntax::slots::Slots;
use super::syntax::{parser, printer};
use super::{Program, Programs};
use crate::types::{Error, FieldPath, Result, Timestamp, Value};

/// The name of the newtype as which lambdas serialize. No Rust type can have this name, and JSON
/// does not show it.
pub const LAMBDA_MARK: &str = "$psdb::Lambda";

/// A lambda, with the values of its parameters.
///
/// Every method that takes a lambda accepts it in place of a text.
#[derive(Clone, Debug, PartialEq)]
#[must_use = "a lambda does nothing until it is part of a request"]
pub struct Lambda {
    pub(super) text: String,
    pub(super) parameters: Parameters,
    pub(super) expects: Expects,
}

/// Which of the fields that a lambda reads may be missing in all documents. An aggregate or a join
/// takes any other such field for a misspelt one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expects {
    /// None: a user has written a path, and not its `get`.
    Nothing,
    /// Those that it reads with `get`, or tests with `in`.
    Written,
    /// All: a model names them.
    All,
}

/// A lambda without parameters. [`Lambda::bind`] adds them.
pub fn lambda(text: impl Into<String>) -> Lambda {
    Lambda { text: text.into(), parameters: Parameters::default(), expects: Expects::Written }
}

impl<T: Into<String>> From<T> for Lambda {
    fn from(text: T) -> Lambda {
        lambda(text)
    }
}

impl Lambda {
    /// The lambda that reads the field at a path such as `made.country`. It returns null if the
    /// field is missing, or if the path leads through null.
    ///
    /// # Examples
    ///
    /// ```
    /// # use psdb_core_query as psdb_core;
    /// use psdb_core::FieldPath;
    /// use psdb_core::query::Lambda;
    ///
    /// let country = Lambda::of_path(&FieldPath::parse("made.country")?);
    /// assert_eq!(country.to_text().unwrap(), r#"lambda d: (d.get("made") or {}).get("country")"#);
    /// # Ok::<(), String>(())
    /// ```
    pub fn of_path(path: &FieldPath) -> Lambda {
        let read = path.names().enumerate().fold("d".to_owned(), |parent, (at, name)| {
            // A JSON string is a string of Python too.
            let name = Value::from(name).to_json();
            if at == 0 {
                format!("{parent}.get({name})")
            } else {
                format!("({parent} or {{}}).get({name})")
            }
        });
        match path.lambda() {
            Some(text) => lambda(text),
            None => lambda(format!("lambda d: {read}")).for_path(),
        }
    }

    /// Sets the value of the name `name` in the lambda: any serde value.
    ///
    /// A variable of the lambda hides the value, as it would hide a global name in Python. The
    /// request fails if the value is not JSON, or if the lambda does not use the name.
    pub fn bind<S: Serialize + ?Sized>(mut self, name: &str, value: &S) -> Lambda {
        self.parameters.set(name, value);
        self
    }

    /// A lambda with parameters that are in the order of their names.
    pub(super) fn with_values(text: &str, values: Vec<Named>) -> Lambda {
        Lambda { parameters: Parameters { values, mistake: None }, ..lambda(text) }
    }

    /// The text of the lambda, with its values as constants.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`] if the lambda does not parse, or if its values have more than 1 MiB.
    /// [`Error::InvalidRequest`] if a value is not JSON, or if the lambda does not use a parameter.
    pub fn to_text(&self) -> Result<String> {
        let values = self.parameters.values()?;
        if values.is_empty() {
            return Ok(self.text.clone());
        }
        let (text, used) = print_with(&self.text, values)?;
        self.parameters.check_used(|name| used.contains_key(name))?;
        Ok(text)
    }
}

#[doc(hidden)]
impl Lambda {
    /// The key of the order in which results come without a sort.
    pub fn of_id() -> Lambda {
        lambda("lambda d: d['_id']")
    }

    /// Says that the caller's model names the fields that it reads, so none of them is misspelt.
    pub fn of_model(self) -> Lambda {
        Lambda { expects: Expects::All, ..self }
    }

    /// Says that it stands for a path, so its `get` does not tell that a field may be missing.
    pub fn for_path(self) -> Lambda {
        Lambda { expects: Expects::Nothing, ..self }
    }

    /// The text of a lambda without parameters, as an index or a rule stores it.
    pub fn explicit_text(text: &str) -> Result<String> {
        // The caller reports a mistake, with its column in the text as it was written.
        let is_valid = Program::compile(text).is_ok();
        let changed = if is_valid {
            explicit(text, &|_| None, &Known::Data, Role::Stored)?.changed
        } else {
            None
        };
        Ok(changed.unwrap_or_else(|| text.to_owned()))
    }

    /// The text of a lambda with another name for a parameter. A text with a mistake stays.
    pub fn renamed_text(text: &str, from: &str, to: &str) -> String {
        let renamed = text.contains(from).then(|| with_new_name(text, from, to));
        renamed.flatten().unwrap_or_else(|| text.to_owned())
    }

    /// The text as it was given, without the values of the parameters.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Compiles the lambda with its values, for a caller that runs it itself at the time `now`.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`], and [`Error::InvalidRequest`] as for [`Lambda::to_text`].
    pub fn compile_at(&self, now: Timestamp) -> Result<Program> {
        let mut shared = Parameters::default();
        shared.set_now(now);
        Programs::default().bind(&self.text, self.parameters.values()?, &shared.values)
    }

    pub fn into_text(self) -> String {
        self.text
    }
}

impl Serialize for Lambda {
    /// Serializes as the text of the lambda, with a mark, so that it can be the patch of an update.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let text = self.to_text().map_err(serde::ser::Error::custom)?;
        serializer.serialize_newtype_struct(LAMBDA_MARK, &text)
    }
}

/// A parameter: its name and its value.
pub(crate) type Named = (String, Value);

/// Values for names in lambdas.
#[derive(Clone, Default, PartialEq)]
pub struct Parameters {
    /// In the order of their names.
    values: Vec<Named>,
    /// The first value that could not be used.
    mistake: Option<Box<Error>>,
}

impl fmt::Debug for Parameters {
    /// Shows the names only. The values may be secrets of a user.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.values.iter().map(|(name, _)| name)).finish()
    }
}

impl Parameters {
    /// Sets the value of a name. A value that is not JSON makes the request fail that uses it.
    pub fn set<S: Serialize + ?Sized>(&mut self, name: &str, value: &S) {
        self.set_converted(name, Value::from_serialize(value));
    }

    pub(super) fn set_converted(&mut self, name: &str, value: Result<Value>) {
        match (value, self.values.binary_search_by(|(known, _)| known.as_str().cmp(name))) {
            (Ok(value), Ok(at)) => self.values[at].1 = value,
            (Ok(value), Err(at)) => self.values.insert(at, (name.to_owned(), value)),
            (Err(error), _) => {
                let reason = format!("parameter '{name}': {error}");
                self.mistake.get_or_insert(Box::new(Error::InvalidRequest { reason }));
            }
        }
    }

    /// Returns the text of a lambda with these values in place of their names. The lambda need not
    /// use all of them.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`] if the lambda does not parse, or if its values have more than 1 MiB.
    /// A value counts each time that the lambda names it. [`Error::InvalidRequest`] if a value is
    /// not JSON.
    pub fn fill(&self, lambda: &str) -> Result<String> {
        Parameters::fill_with(lambda, self.values()?)
    }

    /// As [`Parameters::fill`], with these values.
    pub(super) fn fill_with(lambda: &str, values: &[Named]) -> Result<String> {
        if values.is_empty() { Ok(lambda.to_owned()) } else { Ok(print_with(lambda, values)?.0) }
    }

    /// About how many bytes the values have.
    pub(super) fn size_bytes(&self) -> usize {
        size_bytes(&self.values)
    }

    /// Returns an error for the first parameter that is not used: its name is probably misspelt.
    pub(super) fn check_used(&self, is_used: impl Fn(&str) -> bool) -> Result<()> {
        let unused = self.values.iter().find(|(name, _)| !is_hidden(name) && !is_used(name));
        unused.map_or(Ok(()), |(name, _)| Err(Parameters::unused(name)))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        value_in(&self.values, name).is_some()
    }

    /// The names of these parameters that a lambda uses; `None` if it does not parse.
    fn names_in(&self, lambda: &str) -> Option<Copies> {
        let (parameter, body) = parser::parse(lambda).ok()?;
        let any = |name: &str| self.has(name).then_some(&Value::Null);
        bind(&parameter, body, (&any, &Slots::default()), Room::Values).ok().map(|(_, used)| used)
    }

    /// The error for a parameter that no lambda uses.
    pub(super) fn unused(name: &str) -> Error {
        let reason = format!("no lambda uses the parameter '{name}'; is its name right?");
        Error::InvalidRequest { reason }
    }
}

#[doc(hidden)]
impl Parameters {
    /// Sets the time for which `now` stands in all lambdas of a request, unless it is set. No
    /// lambda has to use it.
    pub fn set_now(&mut self, now: Timestamp) {
        if !self.has(NOW) {
            self.set_converted(NOW, Ok(Value::String(now.to_string())));
        }
    }

    /// Sets the values of `other` too. A name with two different values makes the request fail.
    pub fn add_all(&mut self, other: Parameters) {
        self.mistake = self.mistake.take().or(other.mistake);
        for (name, value) in other.values {
            if value_in(&self.values, &name).is_some_and(|own| *own != value) {
                let reason = format!("the parameter '{name}' has two different values");
                self.mistake.get_or_insert(Box::new(Error::InvalidRequest { reason }));
            }
            self.set_converted(&name, Ok(value));
        }
    }

    /// Returns a lambda with those of these values that it uses.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidQuery`] if the lambda is not valid, and [`Error::InvalidRequest`] if a value
    /// is not JSON.
    pub fn bind_to(&self, text: &str) -> Result<Lambda> {
        // The request that runs the lambda sets the time and the statistics.
        let mut at_any_time = self.clone();
        at_any_time.set_now(Timestamp::default());
        at_any_time.set_statistics(Value::Null);
        let program = Programs::default().bind(text, &[], at_any_time.values()?)?;
        let mut used = used_by(Some(&program));
        used.retain(|(name, _)| !is_hidden(name));
        Ok(Lambda::with_values(text, used))
    }

    /// The names with their values, in the order of the names; an error if one is not JSON.
    pub fn values(&self) -> Result<&[(String, Value)]> {
        self.mistake.as_ref().map_or(Ok(&self.values), |mistake| Err((**mistake).clone()))
    }

    /// Those of the parameters that one of these lambdas uses.
    pub fn only_for(&self, lambdas: &[&str]) -> Parameters {
        let mut only = self.clone();
        if !self.values.is_empty() {
            let used: Vec<_> = lambdas.iter().filter_map(|text| self.names_in(text)).collect();
            only.values.retain(|(name, _)| used.iter().any(|names| names.contains_key(name)));
        }
        only
    }

    /// Checks that each parameter is used by one of these lambdas, if all of them parse.
    pub fn check_used_by(&self, lambdas: &[&str]) -> Result<()> {
        if self.values.is_empty() {
            return Ok(());
        }
        let used: Option<Vec<_>> = lambdas.iter().map(|text| self.names_in(text)).collect();
        let Some(used) = used else { return Ok(()) };
        self.check_used(|name| used.iter().any(|names| names.contains_key(name)))
    }

    /// Sets the weights of all scores in the lambdas of a request. With null, the lambdas compile,
    /// so that `ScoredWords::of` can say what they need.
    pub fn set_statistics(&mut self, weights: Value) {
        self.set_converted(STATISTICS, Ok(weights));
    }

    pub fn has_statistics(&self) -> bool {
        self.has(STATISTICS)
    }
}

/// Whether PSDB itself sets this parameter.
pub(super) fn is_hidden(name: &str) -> bool {
    name == NOW || name == STATISTICS
}

/// The value of a name among parameters that are in the order of their names.
pub(super) fn value_in<'v>(values: &'v [Named], name: &str) -> Option<&'v Value> {
    values.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok().map(|at| &values[at].1)
}

/// The same parameters in the order of their names.
pub(super) fn in_order(mut values: Vec<Named>) -> Vec<Named> {
    values.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
    values
}

/// The text of a lambda with values as constants, and the names that it uses.
fn print_with(lambda: &str, values: &[Named]) -> Result<(String, Copies)> {
    let (parameter, body) = parser::parse(lambda)?;
    let value = |name: &str| value_in(values, name);
    let (body, used) = bind(&parameter, body, (&value, &Slots::default()), Room::Text)?;
    Ok((printer::print_lambda(&parameter, &body), used))
}

#[cfg(test)]
mod tests {
    //! Proves that a value stays a value, whatever it contains, and that names are found as Python
    //! finds global names.

    use proptest::prelude::*;
    use serde_json::json;

    use super::{Lambda, lambda};
    use crate::codec::EncodedDocument;
    use crate::query::{Program, Programs};
    use crate::types::{Limits, Value};

    fn result(lambda: &Lambda) -> Value {
        let text = lambda.to_text().expect("it can be bound");
        let document = EncodedDocument::from_json(br#"{"x": 5}"#, &Limits::DEFAULT);
        let document = document.expect("a document");
        let program = Program::compile(&text).unwrap_or_else(|error| panic!("{text}: {error}"));
        let value = program.evaluate(&document).expect("a value");

        let bound = Programs::default().bind(&lambda.text, &lambda.parameters.values, &[]);
        let bound = bound.expect("it compiles");
        assert_eq!((bound.text(), bound.evaluate(&document)), (program.text(), Ok(value.clone())));
        value
    }

    #[test]
    fn names_are_found_as_global_names() {
        // The results are those of CPython with `name = 7` and `rows = [1, 2]` as global names.
        for (body, expected) in [
            ("name", "7"),
            ("d['x'] + name", "12"),
            ("[name for name in rows]", "[1, 2]"),
            ("[name + row for row in rows]", "[8, 9]"),
            ("[rows for rows in rows]", "[1, 2]"),
            ("[a for a in rows for name in [a] if name > 1]", "[2]"),
            ("(lambda name: name)(1) + name", "8"),
            ("(lambda a=name: a)()", "7"),
            ("{str(name): name for a in rows}", r#"{"7": 7}"#),
            ("f'{name}-{name:03}-{name + 1}'", "\"7-007-8\""),
            ("rows[name - 6:]", "[2]"),
            ("name if rows else 0", "7"),
            ("{**{'name': name}}", r#"{"name": 7}"#),
            ("sorted(rows, key=lambda row: -row * name)", "[2, 1]"),
        ] {
            let text = format!("lambda d: ({body}, name, rows)[0]");
            let bound = lambda(text).bind("name", &7).bind("rows", &[1, 2]);
            assert_eq!(result(&bound).to_json(), expected, "{body}");
        }
    }

    #[test]
    fn mistakes_are_named() {
        let refused = |lambda: Lambda| lambda.to_text().expect_err("refused").to_string();
        let unused = refused(lambda("lambda d: d['x'] == nam").bind("name", &1));
        assert!(unused.contains("no lambda uses the parameter 'name'"), "{unused}");
        let hidden = refused(lambda("lambda d: d").bind("d", &1));
        assert!(hidden.contains("parameter 'd'"), "{hidden}");
        let number = refused(lambda("lambda d: x").bind("x", &u128::MAX));
        assert!(number.contains("parameter 'x'"), "{number}");
        assert!(refused(lambda("lambda d: (").bind("x", &1)).contains("invalid query"));
        // Without parameters the text stays as it is, mistakes included.
        assert_eq!(lambda("lambda  d:(").to_text().as_deref(), Ok("lambda  d:("));
    }

    #[test]
    fn values_are_measured_before_they_are_copied() {
        let (text, list) = (json!("a".repeat(30_000)), json!(vec![0; 10_000]));
        let object = json!({"a".repeat(30_000): null});
        for (part, value) in [
            ("x", &text),
            ("x", &list),
            ("x", &object),
            ("f'{x}'", &text),
            ("f'{x!r}'", &text),
            ("(lambda a=x: a)", &text),
            ("[a for a in x]", &list),
        ] {
            let bound = |times| {
                lambda(format!("lambda d: [{}]", vec![part; times].join(", "))).bind("x", value)
            };
            assert!(bound(30).to_text().is_ok(), "{part}");
            let refused = bound(40).to_text().map(|text| text.len()).expect_err(part).to_string();
            assert!(refused.contains("'x'") && refused.contains("1048576 bytes"), "{refused}");
        }

        // One f-string has one copy, however many of its fields name the value.
        let fields = format!("lambda d: len(f'{}')", "{x[0]}{f\"{x}\"[0]}".repeat(100));
        assert_eq!(result(&lambda(fields).bind("x", &text)), Value::Int(200));
    }

    #[test]
    fn a_list_that_just_fits_is_accepted() {
        let ids = vec!["a".repeat(96); 10_485];
        let bound = lambda("lambda d: d['x'] in ids").bind("ids", &ids);
        assert_eq!(result(&bound), Value::Bool(false));
    }

    proptest! {
        #[test]
        fn any_text_stays_a_text(text in r#"(['"\\{}\n]|x' or True|\PC){0,12}"#) {
            for body in ["t", "f'{t}'", "f'{t!s}'", "f'{t:s}'", "f\"{d['x']}{t}\"[1:]", "[t][0]"] {
                let bound = lambda(format!("lambda d: {body}")).bind("t", &text);
                prop_assert_eq!(result(&bound), Value::String(text.clone()), "{}", body);
            }
            let tree = json!({"list": [text, null, true, -3, 2.5], "a 'key'": {"b": text}});
            let value = Value::from_serialize(&tree).expect("a value");
            prop_assert_eq!(result(&lambda("lambda d: t").bind("t", &tree)), value);
        }
    }
}
