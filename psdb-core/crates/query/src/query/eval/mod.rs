//! Compiles lambdas and evaluates them on documents.
//!
//! - `compiler`: from the parsed lambda to `code`, the tree that is evaluated.
//! - here: the walk through that tree, and comparisons. `logic`: conditions and unknown values.
//! - `object`: the values that a lambda computes with. `datetime`, `times`: points in time.
//! - `arithmetic`: operators on all types. `number`: operators on numbers.
//! - `subscript`: fields, indexes, slices, `in`, attributes.
//! - `display`: lists, sets, dicts and comprehensions. `iterate`: iterators.
//! - `call`: calls. `arguments`: which parameter receives which argument.
//! - `builtins`, `construct`, `methods`: built-in functions, calls of types, methods.
//! - `sorted`, `sort`: `sorted()`, `min()` and `max()`.
//! - `regex`, `regex_syntax`, `pattern`: regular expressions.
//! - `math`, `search`: the modules of these names. `format`: f-strings, `str.format`, rounding.
//! - `constants`: lookups among constants. `shortcut`: common predicates that need no evaluation.
//! - `meter`: the limits of steps and memory. `exception`: why an evaluation has no value.
//! - `explanation`: the field and the cure in the message of an exception.
//!
//! The meter counts every step, and the context counts how deep evaluation nests. So no lambda runs
//! without end or exhausts the stack.
//!
//! Invariant: comparing a field with a constant allocates nothing.
//!
//! **See also:** [`super::plan`] and [`super::execute`] for the documents that a query reads.

mod arguments;
mod arithmetic;
mod builtins;
mod call;
pub(super) mod code;
pub(super) mod compiler;
pub(super) mod constants;
mod construct;
pub(super) mod datetime;
mod display;
pub(super) mod exception;
pub(super) mod explanation;
mod format;
mod iterate;
pub(super) mod logic;
mod math;
pub(super) mod meter;
mod methods;
mod number;
pub(super) mod object;
mod pattern;
mod regex;
pub(super) mod regex_syntax;
pub(super) mod search;
pub(super) mod shortcut;
mod sort;
mod sorted;
mod subscript;
pub(super) mod times;

use std::rc::{Rc, Weak};

use super::limits::EVALUATION_DEPTH;
use super::syntax::ast::Comparator;
use crate::codec::{ObjectRef, ValueRef};
use crate::types::Value;
use code::{Choice, Code, Container, Lambda, Otherwise};
use constants::Constants;
use exception::{Eval, EvalError, raised, refused};
use logic::{Doubt, Failure, Logic, Mode};
use meter::Meter;
use object::compare::{equal, ordered};
use object::{Frame, Function, Object, Text};

const NO_FIELDS: ObjectRef<'static> = ObjectRef { body: &[0; 4] };

/// The frame in which names are looked up. `None` outside of inner lambdas and comprehensions.
type Env<'a> = Option<Rc<Frame<'a>>>;

/// One evaluation of a lambda on one document.
pub(super) struct Context<'a> {
    /// The argument of the lambda: a document, or any result of a pipeline.
    document: ValueRef<'a>,
    /// The values of the parameters, by slot.
    values: &'a [Value],
    meter: &'a Meter,
    /// How deep evaluation is nested at the moment.
    depth: u32,
    /// Frames that may be part of a reference cycle. They are emptied at the end, since such a
    /// cycle would never be freed.
    captured: Vec<Weak<Frame<'a>>>,
    /// The tuples that `isocalendar()` has returned. Unlike others, they have attributes.
    weeks: Vec<Rc<Vec<Object<'a>>>>,
    logic: Logic,
    /// The innermost expression that the present error has left.
    failed: Option<&'a Code>,
    /// Whether the message of the present exception has its cure already.
    is_explained: bool,
    /// Whether the lambda has raised on purpose, with `{}["why"]`. No other part overrules that.
    is_final: bool,
    /// Why a test of the present condition was unknown, if one was.
    unknown: Option<Failure<'a>>,
    /// Set if a filter got its present unknown value from `is None`, `sum`, `min` or `max`.
    doubt: Option<Doubt>,
}

/// The code of a lambda, and the values of its parameters.
pub(super) type Bound<'a> = (&'a Code, &'a [Value]);

/// Evaluates a lambda on `document` and returns what `take` makes of the value.
pub(super) fn evaluate<'a, T>(
    lambda: Bound<'a>,
    document: ValueRef<'a>,
    (meter, mode): (&'a Meter, Mode),
    take: impl FnOnce(Object<'a>) -> Eval<T>,
) -> Eval<T> {
    run(lambda, document, (meter, Logic::of(mode)), |it| it.member(lambda.0, &None).and_then(take))
}

/// Whether a filter passes `document`.
pub(super) fn passes<'a>(
    lambda: Bound<'a>,
    document: ValueRef<'a>,
    meter: &'a Meter,
) -> Eval<bool> {
    match meter.mode(Mode::Filter) {
        Mode::Filter => run(lambda, document, (meter, Logic::of(Mode::Filter)), |it| {
            it.is(lambda.0, true, &None)
        }),
        mode => evaluate(lambda, document, (meter, mode), |value| Ok(value.truthy())),
    }
}

/// As [`evaluate`], for an index. Returns `None` if the lambda raises, or if a filter may raise
/// because it has another value with `None` for a missing field.
pub(super) fn indexed<'a, T: PartialEq>(
    lambda: Bound<'a>,
    document: ValueRef<'a>,
    meter: &'a Meter,
    take: impl Fn(Object<'a>) -> Eval<T>,
) -> Option<T> {
    let value = evaluate(lambda, document, (meter, Mode::Value), &take).ok()?;
    if !meter.has_missed_field.get() {
        return Some(value);
    }

    let mut logic = Logic::of(Mode::Value);
    logic.missing_is_none = true;
    match run(lambda, document, (meter, logic), |it| it.member(lambda.0, &None).and_then(take)) {
        Ok(other) => (other == value).then_some(value),
        Err(EvalError::Raised(_)) => Some(value),
        Err(_) => None,
    }
}

#[inline]
fn run<'a, T>(
    (code, values): Bound<'a>,
    document: ValueRef<'a>,
    (meter, logic): (&'a Meter, Logic),
    work: impl FnOnce(&mut Context<'a>) -> Eval<T>,
) -> Eval<T> {
    let mut context = Context {
        document,
        values,
        meter,
        depth: 0,
        captured: Vec::new(),
        weeks: Vec::new(),
        logic,
        failed: None,
        is_explained: false,
        is_final: false,
        unknown: None,
        doubt: None,
    };
    let value = work(&mut context).map_err(|error| context.explained(error, code));
    for frame in context.captured {
        if let Some(frame) = frame.upgrade() {
            let slots = std::mem::take(&mut *frame.slots.borrow_mut());
            drop(slots);
        }
    }
    value
}

/// Computes `code`, which reads no document, and returns its value as a constant. Returns `None` if
/// it raises an exception, or if the value is large, or neither a scalar nor a time.
pub(super) fn constant(code: &Code) -> Option<Code> {
    const MAX_TEXT_BYTES: usize = 4_096;
    // The budget is small: a lambda may contain thousands of constants, and compiling cannot be
    // cancelled.
    let meter = Meter::default().with_memory(16 * MAX_TEXT_BYTES as u64);
    let document = ValueRef::Object(NO_FIELDS);
    let scalar = |value: Object<'_>| {
        Ok(match value {
            Object::None => Some(Code::None),
            Object::Bool(value) => Some(Code::Bool(value)),
            Object::Int(value) => Some(Code::Int(value)),
            Object::Big(value) => Some(Code::Big((*value).clone())),
            Object::Float(value) => Some(Code::Float(value)),
            Object::Time(time) => Some(Code::Time(Box::new((*time).clone()))),
            Object::Str(text) if text.len() <= MAX_TEXT_BYTES => Some(Code::Str((*text).into())),
            _ => None,
        })
    };
    evaluate((code, &[]), document, (&meter, Mode::Python), scalar).ok().flatten()
}

impl<'a> Context<'a> {
    fn eval(&mut self, code: &'a Code, env: &Env<'a>) -> Eval<Object<'a>> {
        self.meter.step()?;
        Ok(match code {
            Code::None => Object::None,
            Code::Bool(value) => Object::Bool(*value),
            Code::Int(value) => Object::Int(*value),
            Code::Float(value) => Object::Float(*value),
            Code::Str(text) => Object::Str(Text::Borrowed(text)),
            Code::Big(value) => Object::Big(Rc::new(value.clone())),
            Code::Time(time) => (**time).clone().into(),
            Code::Parameter(slot) => scalar(&self.values[*slot]),
            Code::Document => Object::of(self.document),
            Code::Builtin(builtin) => Object::Builtin(*builtin),
            Code::Type(kind) => Object::Type(*kind),
            Code::Variable { depth, slot, name } => variable(env, *depth, *slot, name)?,
            Code::Lambda(lambda) => self.function(lambda, env)?,
            _ => return self.nested(code, env),
        })
    }

    /// Evaluates code that contains other code, one level deeper.
    fn nested(&mut self, code: &'a Code, env: &Env<'a>) -> Eval<Object<'a>> {
        if self.depth >= EVALUATION_DEPTH {
            let message = format!("the lambda nests more than {EVALUATION_DEPTH} levels deep");
            return Err(refused(message));
        }
        self.depth += 1;
        let value = self.compound(code, env);
        self.depth -= 1;
        if let Err(error) = &value {
            self.note_failed(code, error);
        }
        value
    }

    /// Keeps the innermost expression that an error has left, or the whole path that is unknown.
    #[inline(never)]
    fn note_failed(&mut self, code: &'a Code, error: &EvalError) {
        let continues_path = |failed: &Code| {
            matches!(error, EvalError::Unknown(_))
                && code.step().is_some_and(|(owner, _)| std::ptr::eq(owner, failed))
        };
        if self.failed.is_none_or(continues_path) {
            self.failed = Some(code);
        }
    }

    /// The error with which the evaluation of the lambda `whole` ends.
    #[cold]
    fn explained(&self, error: EvalError, whole: &Code) -> EvalError {
        let failed = self.failed.unwrap_or(whole);
        let lambda =
            explanation::Evaluated { whole, document: self.document, parameters: self.values };
        let is_plain = !self.has_unknown() || self.is_explained || self.is_final;
        EvalError::Raised(match error {
            EvalError::Raised(raised) | EvalError::Unknown(raised) if is_plain => raised,
            EvalError::Raised(raised) => explanation::of_raised(&raised, failed, lambda),
            EvalError::Unknown(cause) => explanation::of_unknown(&cause, failed, lambda),
            limit => return limit,
        })
    }

    fn compound(&mut self, code: &'a Code, env: &Env<'a>) -> Eval<Object<'a>> {
        match code {
            Code::Field(owner, name) => {
                let target = self.eval(owner, env)?;
                if let Object::Fields(fields) = &target
                    && let Some(value) = fields.get_near(&name.name, &name.place)
                {
                    return Ok(Object::of(value));
                }
                if let Code::Dict(entries) = &**owner {
                    // A table that is written in the lambda has no missing fields.
                    self.is_final |= entries.is_empty();
                    return self.subscript(&target, &Object::Str(Text::Borrowed(&name.name)));
                }
                let target = self.or_no_fields(target, owner, env)?;
                self.field(&target, &name.name)
            }
            Code::Compare(value, rest)
                if let Some(wanted) = logic::null_test(rest)
                    && self.has_unknown() =>
            {
                Ok(Object::Bool(self.is_none(value, env)? == wanted))
            }
            Code::Compare(first, rest) => self.compare(first, rest, env),
            Code::And(operands) => self.chosen_operand((code, operands), false, env),
            Code::Or(operands) => self.chosen_operand((code, operands), true, env),
            Code::Get(parts) => self.get(parts, env),
            Code::Among { value, constants, container, negated } => {
                let value = self.eval(value, env)?;
                Ok(Object::Bool(self.among(&value, constants, *container)? != *negated))
            }
            Code::Choice(choice) => self.choice(choice, env),
            Code::Unary(operator, operand) => {
                let operand = self.eval(operand, env)?;
                arithmetic::unary(*operator, &operand)
            }
            Code::Binary(operator, left, right) => {
                let left = self.eval(left, env)?;
                let right = self.eval(right, env)?;
                self.binary(*operator, &left, &right)
            }
            Code::Conditional(parts) => self.conditional(parts, env),
            Code::Attribute(owner, name) => {
                let target = self.eval(owner, env)?;
                let target = self.or_no_fields(target, owner, env)?;
                self.attribute(&target, name)
            }
            Code::Subscript(owner, index) => {
                let mut target = self.eval(owner, env)?;
                let index = self.eval(index, env)?;
                if let Object::Str(_) = index {
                    target = self.or_no_fields(target, owner, env)?;
                }
                self.subscript(&target, &index)
            }
            Code::Slice(target, parts) => self.slice(target, parts, env),
            Code::Call(_) if self.has_unknown() && logic::is_quantified(code) => {
                self.truth_value(code, env)
            }
            Code::Call(call) if self.logic.mode == Mode::Filter && logic::aggregates(call) => {
                self.aggregate(call, env)
            }
            Code::Call(call) => self.call_code(call, env),
            Code::MethodCall(call) => self.method_call(call, env),
            Code::Search(call) => self.search_call(call, env),
            Code::FString(parts) => self.fstring(parts, env),
            Code::List(items) => Ok(Object::list(self.elements(items, true, env)?)),
            Code::Tuple(items) => Ok(Object::tuple(self.elements(items, true, env)?)),
            Code::Set(items) => self.set_display(items, env),
            Code::Dict(entries) => self.dict_display(entries, env),
            Code::Comprehension(parts) => self.comprehension(parts, env),
            _ => Ok(Object::None),
        }
    }

    fn compare(
        &mut self,
        first: &'a Code,
        rest: &'a [(Comparator, Code)],
        env: &Env<'a>,
    ) -> Eval<Object<'a>> {
        let mut left = self.eval(first, env)?;
        for (comparator, code) in rest {
            let right = self.eval(code, env)?;
            if !self.holds(*comparator, &left, &right)? {
                return Ok(Object::Bool(false));
            }
            left = right;
        }
        Ok(Object::Bool(true))
    }

    fn holds(&mut self, comparator: Comparator, a: &Object<'a>, b: &Object<'a>) -> Eval<bool> {
        match comparator {
            Comparator::Equal => equal(a, b, self.meter),
            Comparator::NotEqual => Ok(!equal(a, b, self.meter)?),
            Comparator::In => self.contains(b, a),
            Comparator::NotIn => Ok(!self.contains(b, a)?),
            Comparator::Is => Ok(identical(a, b)),
            Comparator::IsNot => Ok(!identical(a, b)),
            _ => ordered(comparator, a, b, self.meter),
        }
    }

    /// Whether `value` equals one of `constants`, which are written in `container`.
    fn among(
        &mut self,
        value: &Object<'a>,
        constants: &'a Constants,
        container: Container,
    ) -> Eval<bool> {
        // A value without a hash raises a `TypeError` in a set or a dict. Python makes an exception
        // for a set that is looked up in a set, and no constant equals a set.
        if let (Container::Set, Object::Set(_)) = (container, value) {
            return Ok(false);
        }
        let hashed = container != Container::Sequence;
        Ok(self.position_among(value, constants, hashed)?.is_some())
    }

    /// `{"a": 1, "b": 2}[key]`.
    fn choice(&mut self, choice: &'a Choice, env: &Env<'a>) -> Eval<Object<'a>> {
        let key = self.eval(&choice.key, env)?;
        // Python evaluates the default even if it is not needed.
        let default = match &choice.otherwise {
            Otherwise::Default(default) => Some(self.eval(default, env)?),
            Otherwise::Raises => None,
        };
        match self.position_among(&key, &choice.keys, true)? {
            Some(at) => self.eval(&choice.values[at], &None),
            None => default.ok_or_else(|| self.key_error(&key)),
        }
    }

    fn function(&mut self, lambda: &'a Lambda, env: &Env<'a>) -> Eval<Object<'a>> {
        self.meter.allocate(64)?;
        let mut defaults = Vec::with_capacity(lambda.defaults.len());
        for default in &lambda.defaults {
            self.depth += 1;
            defaults.push(self.eval(default, env)?);
            self.depth -= 1;
        }
        Ok(Object::Function(Rc::new(Function { lambda, outer: env.clone(), defaults })))
    }

    /// Makes the frame for one run of a lambda or a comprehension.
    fn frame(&mut self, outer: Env<'a>, slots: usize, captured: bool) -> Eval<Rc<Frame<'a>>> {
        self.meter.allocate(64 + 40 * slots as u64)?;
        let frame = Frame::new(outer, slots);
        if captured {
            self.captured.push(Rc::downgrade(&frame));
        }
        Ok(frame)
    }
}

fn scalar(value: &Value) -> Object<'_> {
    match value {
        Value::Null => Object::None,
        Value::Bool(value) => Object::Bool(*value),
        Value::Int(value) => Object::Int(*value),
        Value::Float(value) => Object::Float(*value),
        Value::String(text) => Object::Str(Text::Borrowed(text)),
        Value::Array(_) | Value::Object(_) => unreachable!("lists and dicts are compiled in"),
    }
}

fn variable<'a>(env: &Env<'a>, depth: usize, slot: usize, name: &str) -> Eval<Object<'a>> {
    let value = env.as_ref().and_then(|frame| frame.get(depth, slot));
    value.ok_or_else(|| {
        if depth == 0 {
            let message = format!(
                "cannot access local variable '{name}' where it is not associated with a value"
            );
            return raised("UnboundLocalError", message);
        }
        let message = format!(
            "cannot access free variable '{name}' where it is not associated with a value in \
             enclosing scope"
        );
        raised("NameError", message)
    })
}

/// Python's `is`. The compiler has checked that one side is `None`, a truth value or a type.
fn identical(a: &Object<'_>, b: &Object<'_>) -> bool {
    match (a, b) {
        (Object::None, Object::None) => true,
        (Object::Bool(a), Object::Bool(b)) => a == b,
        (Object::Type(a), Object::Type(b)) => a == b,
        _ => false,
    }
}

/// The error for an object that cannot be iterated over.
fn not_iterable(object: &Object<'_>) -> EvalError {
    object.type_error(format!("'{}' object is not iterable", object.type_name()))
}
