//! A fast path for predicates that compare fields with constants.
//!
//! Most filters are `d["role"] == "Dev"` or `d["name"].endswith("son")`, or several of them joined
//! by `and`. If a field has the type of its constant or parameter, one machine comparison has the
//! same result as Python. A missing field passes none of them but `!=`. In all other cases
//! (another type, an integer and a float) the evaluation decides. It knows which comparisons raise
//! an exception and which values are equal.
//!
//! `datetime.fromisoformat(d["at"]) > time` has one too, if it stands among few tests. Among many,
//! a rule would then pass a limit of steps at which an earlier release stops.
//!
//! Invariant: a shortcut returns what the evaluation would return.
//!
//! Predicates with attributes, chained comparisons, `or`, `in` or arithmetic have no shortcut,
//! since the evaluation is fast enough for them.

use std::cmp::Ordering;

use super::code::{Code, Element, FieldName, Key};
use super::datetime::DateTime;
use super::logic::Mode;
use super::object::Method;
use crate::codec::document::are_equal;
use crate::codec::{ObjectRef, ValueRef};
use crate::query::plan::instants::{constant_time, time_read_by, valid};
use crate::query::syntax::ast::Comparator;
use crate::sorted::Sort as _;
use crate::types::Value;

/// The most tests of a shortcut that compares times.
const TESTS_WITH_TIMES: usize = 16;

/// A conjunction of comparisons.
#[derive(Debug)]
pub(crate) struct Shortcut(Box<[Test]>);

/// `d["a"]["b"] < operand`.
#[derive(Debug)]
struct Test {
    path: Box<[FieldName]>,
    relation: Relation,
    operand: Operand,
    /// Whether it reads a field of the document itself, without a default.
    is_required: bool,
}

#[derive(Clone, Copy, Debug)]
enum Relation {
    Compares(Comparator),
    StartsWith,
    EndsWith,
}

#[derive(Debug)]
enum Operand {
    Constant(Value),
    Parameter(usize),
    /// The field is read as a time.
    Time(DateTime),
}

impl Shortcut {
    /// The shortcut for `code`, or `None` if `code` has another shape.
    pub(crate) fn of(code: &Code) -> Option<Shortcut> {
        let tests: Option<Box<[Test]>> = match code {
            Code::And(operands) => operands.iter().map(Test::of).collect::<Option<_>>(),
            single => Test::of(single).map(|test| Box::from([test])),
        };
        let is_time = |test: &Test| matches!(test.operand, Operand::Time(_));
        tests.filter(|it| it.len() <= TESTS_WITH_TIMES || !it.iter().any(is_time)).map(Shortcut)
    }

    /// The number of comparisons, which is the most that one document needs.
    pub(crate) fn tests(&self) -> u64 {
        self.0.len() as u64
    }

    /// Whether `document` matches. Returns `None` if the evaluation must decide.
    #[inline]
    pub(crate) fn matches(
        &self,
        document: ObjectRef<'_>,
        values: &[Value],
        mode: Mode,
    ) -> Option<bool> {
        for test in &self.0 {
            match test.holds(document, values) {
                Some(true) => {}
                Some(false) => return Some(false),
                None => {
                    return (mode == Mode::Filter && test.misses(document, values))
                        .then_some(false);
                }
            }
        }
        Some(true)
    }
}

impl Test {
    fn of(code: &Code) -> Option<Test> {
        let (field, relation, operand) = match code {
            Code::Compare(first, rest) => {
                let [(comparator, second)] = &**rest else { return None };
                comparator.holds(Ordering::Equal)?;
                (&**first, Relation::Compares(*comparator), second)
            }
            Code::MethodCall(call) if call.arguments.by_name.is_empty() => {
                let [Element { spread: false, code }] = &*call.arguments.by_position else {
                    return None;
                };
                match call.method? {
                    Method::StartsWith => (&call.receiver, Relation::StartsWith, code),
                    Method::EndsWith => (&call.receiver, Relation::EndsWith, code),
                    _ => return None,
                }
            }
            _ => return None,
        };

        if let (Some((text, false)), Some((time, false))) =
            (time_read_by(field), constant_time(operand))
        {
            return Test::new(text, relation, Operand::Time(time));
        }
        let operand = match operand {
            Code::Str(text) => Operand::Constant(Value::from(&**text)),
            Code::Int(value) => Operand::Constant(Value::Int(*value)),
            Code::Float(value) => Operand::Constant(Value::Float(*value)),
            Code::Parameter(slot) => Operand::Parameter(*slot),
            _ => return None,
        };
        Test::new(field, relation, operand)
    }

    fn new(field: &Code, relation: Relation, operand: Operand) -> Option<Test> {
        let is_required = matches!(field, Code::Field(owner, _) if **owner == Code::Document);
        Some(Test { path: path(field)?, relation, operand, is_required })
    }

    /// Whether the field is missing, and `None` would not pass either.
    #[inline(never)]
    fn misses(&self, document: ObjectRef<'_>, values: &[Value]) -> bool {
        let passes_none = matches!(self.relation, Relation::Compares(Comparator::NotEqual))
            || matches!(self.operand, Operand::Parameter(slot) if values[slot] == Value::Null);
        self.is_required && !passes_none && value_at(document, &self.path).is_none()
    }

    #[inline]
    fn holds(&self, document: ObjectRef<'_>, values: &[Value]) -> Option<bool> {
        let (last, outer) = self.path.split_last()?;
        let object = object_at(document, outer)?;
        let operand = match &self.operand {
            Operand::Constant(value) => value,
            Operand::Parameter(slot) => &values[*slot],
            Operand::Time(other) => {
                return self.holds_for_time(object.get_near(&last.name, &last.place)?, other);
            }
        };

        // Texts in UTF-8 compare as their bytes do.
        if let Value::String(operand) = operand {
            let text = object.text_near(&last.name, &last.place)?;
            let operand = operand.as_bytes();
            let common = text.len().min(operand.len());
            return match self.relation {
                Relation::Compares(Comparator::Equal) => Some(are_equal(text, operand)),
                Relation::Compares(Comparator::NotEqual) => Some(!are_equal(text, operand)),
                Relation::Compares(comparator) => comparator.holds(text.cmp(operand)),
                Relation::StartsWith => Some(are_equal(&text[..common], operand)),
                Relation::EndsWith => Some(are_equal(&text[text.len() - common..], operand)),
            };
        }

        let Relation::Compares(comparator) = self.relation else { return None };
        let order = match (object.get_near(&last.name, &last.place)?, operand) {
            (ValueRef::Int(value), Value::Int(operand)) => value.cmp(operand),
            (ValueRef::Float(value), Value::Float(operand)) => value.partial_cmp(operand)?,
            _ => return None,
        };
        comparator.holds(order)
    }

    #[inline(never)]
    fn holds_for_time(&self, field: ValueRef<'_>, other: &DateTime) -> Option<bool> {
        let (ValueRef::Str(text), Relation::Compares(comparator)) = (field, self.relation) else {
            return None;
        };
        let time =
            valid(DateTime::parse(text)).filter(|it| it.has_offset() == other.has_offset())?;
        comparator.holds(time.moment().cmp(&other.moment()))
    }
}

/// The object at a path of field names. `None` if there is no object.
#[inline]
fn object_at<'d>(document: ObjectRef<'d>, path: &[FieldName]) -> Option<ObjectRef<'d>> {
    let mut object = document;
    for field in path {
        let ValueRef::Object(inner) = object.get_near(&field.name, &field.place)? else {
            return None;
        };
        object = inner;
    }
    Some(object)
}

/// The value at a path of field names. `None` if there is no value.
pub(crate) fn value_at<'d>(document: ObjectRef<'d>, path: &[FieldName]) -> Option<ValueRef<'d>> {
    let (last, outer) = path.split_last()?;
    object_at(document, outer)?.get_near(&last.name, &last.place)
}

/// The path of field names that `code` reads, such as `a`, `b` for `d["a"]["b"]`. Returns `None` if
/// `code` is anything but a field, or if a name is not constant.
fn path(code: &Code) -> Option<Box<[FieldName]>> {
    path_through(code, |parent| parent)
}

/// As [`path`] for a whole lambda, whose path may also lead through `or {}`.
pub(crate) fn only_path(code: &Code) -> Option<Box<[FieldName]>> {
    path_through(code, Code::without_empty_default)
}

fn path_through(code: &Code, parent: fn(&Code) -> &Code) -> Option<Box<[FieldName]>> {
    let mut names = Vec::new();
    let mut code = code;
    loop {
        let (target, name) = match code {
            Code::Document if !names.is_empty() => break,
            Code::Field(target, name) => (&**target, name),
            // If the field is missing, `get` returns its default. The evaluation handles that case.
            Code::Get(parts) => match &parts.key {
                Key::Constant(name) if parts.default_never_raises() => (&parts.target, name),
                Key::Constant(_) | Key::Computed(_) => return None,
            },
            _ => return None,
        };
        names.push(name.clone());
        code = parent(target);
    }
    names.reverse();
    Some(names.into())
}

/// The names of the document's own fields that `code` reads, each once.
pub(crate) fn fields_read(shortcut: Option<&Shortcut>, code: &Code) -> Box<[FieldName]> {
    let first = |path: &[FieldName]| path.first().cloned();
    let mut names: Vec<FieldName> = match shortcut {
        Some(shortcut) => shortcut.0.iter().filter_map(|test| first(&test.path)).collect(),
        None => only_path(code).and_then(|path| first(&path)).into_iter().collect(),
    };
    names.sort_small_by(|a, b| a.name.cmp(&b.name));
    names.dedup();
    names.into()
}

#[cfg(test)]
mod tests {
    //! Proves that the right predicates have a shortcut, and that it agrees with the evaluation.

    use proptest::prelude::*;

    use crate::codec::{EncodedDocument, ValueRef};
    use crate::query::{Meter, Program};
    use crate::types::Limits;

    #[test]
    fn comparisons_of_fields_with_constants_have_one() {
        let cases = [
            ("d['a'] == 'x'", true),
            ("d['a']['b'] >= 1 and d.get('c') != 0.5", true),
            ("d['a'].endswith('x') and d['b'].startswith('y')", true),
            ("d['a'].endswith('x', 1)", false),
            ("datetime.fromisoformat(d['a']) < datetime(2024, 1, 1)", true),
            ("d.a < 3", false),
            ("1 < d['a'] < 3", false),
            ("d['a'] == d['b']", false),
            ("d['a'] == 1 or d['b'] == 2", false),
            ("d[d['a']] == 1", false),
            ("'a' in d", false),
            ("d == 1", false),
            ("d.get('a', [1, {'b': d.get('c')}]) == 1", true),
            ("d.get('a', d['b']) == 1", false),
            ("d.get('a', 1 / 0) == 1", false),
            ("d.get('a', {})['b'] == 1 and d.get('a', {[]: 1})['b'] == 1", false),
        ];
        for (text, expected) in cases {
            let program = Program::compile(&format!("lambda d: {text}")).unwrap();
            assert_eq!(program.has_shortcut(), expected, "{text}");
        }
    }

    fn document() -> impl Strategy<Value = String> {
        let value = prop_oneof![
            Just("null"),
            Just("true"),
            Just("false"),
            Just("0"),
            Just("1"),
            Just("-3"),
            Just("1.0"),
            Just("0.5"),
            Just("-0.0"),
            Just("18446744073709551615"),
            Just("9007199254740993"),
            Just("9007199254740992.0"),
            Just("\"x\""),
            Just("\"xé\""),
            Just("\"éx\""),
            Just("\"\""),
            Just("[1]"),
            Just("{\"b\": 1}"),
            Just("{\"b\": \"x\"}"),
            Just("{}"),
        ];
        proptest::collection::btree_map("[abc]", value, 0..4).prop_map(|fields| {
            let fields = fields.iter().map(|(name, value)| format!("\"{name}\": {value}"));
            format!("{{{}}}", fields.collect::<Vec<_>>().join(", "))
        })
    }

    fn lambda() -> impl Strategy<Value = String> {
        let field = prop_oneof![
            Just("d['a']"),
            Just("d['b']"),
            Just("d.get('a')"),
            Just("d.get('c', 1)"),
            Just("d['a']['b']"),
            Just("d.get('c', {})['b']"),
            Just("d.get('a', d)"),
            Just("d.get('a', d.get('b'))"),
            Just("d.get('a', d['b'])"),
            Just("d.get('b', 1 / 0)"),
            Just("d.get('c', [*d.get('a', [])])"),
            Just("d.get('c', {d.get('a'): 1})['b']"),
        ];
        let comparator =
            prop_oneof![Just("=="), Just("!="), Just("<"), Just("<="), Just(">"), Just(">=")];
        let constant = prop_oneof![
            Just("'x'"),
            Just("''"),
            Just("0"),
            Just("1"),
            Just("-3"),
            Just("1.0"),
            Just("0.5"),
            Just("9007199254740993"),
            Just("18446744073709551615"),
            Just("1e400"),
        ];
        let test = (field, comparator, constant, 0..4).prop_map(|(a, b, c, form)| match form {
            0 => format!("{a}.startswith({c})"),
            1 => format!("{a}.endswith({c})"),
            _ => format!("{a} {b} {c}"),
        });
        proptest::collection::vec(test, 1..4).prop_map(|t| format!("lambda d: {}", t.join(" and ")))
    }

    proptest! {
        #[test]
        fn answers_what_the_evaluation_answers(
            lambda in lambda(),
            documents in proptest::collection::vec(document(), 1..12),
        ) {
            let program = Program::compile(&lambda).unwrap();
            let may_raise = ["d['b'])", "1 / 0", "*d", "{d"];
            prop_assert!(
                program.has_shortcut() || may_raise.iter().any(|part| lambda.contains(part)),
                "{lambda}"
            );
            for text in documents {
                let document =
                    EncodedDocument::from_json(text.as_bytes(), &Limits::DEFAULT).unwrap();
                let short = program.matches(&document);
                let long = program.evaluated_truth(ValueRef::Object(document.root()), &Meter::default());
                prop_assert_eq!(short, long, "{} on {}", lambda, text);
            }
        }
    }
}
