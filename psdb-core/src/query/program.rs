//! A compiled lambda, ready to run on encoded documents.
//!
//! **See also:** `parser` and `compiler`, which create it, and `eval`, which runs it.

use std::borrow::Cow;
use std::sync::{Arc, OnceLock};

use super::eval::code::{Code, FieldName};
use super::eval::exception::EvalError;
use super::eval::meter::Meter;
use super::eval::object::Object;
use super::eval::shortcut::{self, Shortcut};
use super::eval::times::{Noting, Times};
use super::eval::{self, compiler};
use super::plan::access_paths::AccessPaths;
use super::plan::condition::{self, KnownCondition};
use super::plan::field::{Field, Indexed};
use super::plan::index_order::IndexOrder;
use super::source::SourceIndex;
use super::syntax::{ast, parser, printer};
use crate::codec::{EncodedDocument, ObjectRef, touch_fields};
use crate::env::lock::{Mutex, rank};
use crate::types::{Result, Value};

/// A compiled lambda. Cloning is cheap, and all shards share it.
///
/// # Examples
///
/// ```
/// use psdb_core::codec::EncodedDocument;
/// use psdb_core::query::Program;
/// use psdb_core::{Limits, Value};
///
/// let program = Program::compile("lambda d: d['age'] + 1")?;
/// let ada = EncodedDocument::from_json(br#"{"age": 36}"#, &Limits::DEFAULT)?;
/// assert_eq!(program.evaluate(&ada), Ok(Value::Int(37)));
/// assert_eq!(program.matches(&ada), Ok(true));
/// # Ok::<(), psdb_core::Error>(())
/// ```
#[derive(Clone, Debug)]
pub struct Program {
    compiled: Arc<CompiledLambda>,
    text: Arc<str>,
}

#[derive(Debug)]
struct CompiledLambda {
    code: Code,
    /// A fast test that decides most documents, if the code has a form for which there is one.
    shortcut: Option<Shortcut>,
    /// The fields that are touched ahead of the evaluation.
    fields: Box<[FieldName]>,
    /// What the planner needs to know about the lambda. It is computed when it is first needed.
    known: OnceLock<Option<KnownCondition>>,
    field: OnceLock<Option<Field>>,
    /// The path of the field that the lambda reads, if it does nothing else.
    path: Option<Box<[FieldName]>>,
    /// The access paths for the indexes of the last plan.
    paths: Mutex<Option<CachedPaths>, rank::AccessPaths>,
    /// The indexes of the last plan that have the order of this lambda. They depend on the filter
    /// too.
    orders: Mutex<Option<CachedOrders>, rank::IndexOrders>,
}

/// Indexes, and the access paths through them.
type CachedPaths = (Arc<[SourceIndex]>, Option<Arc<AccessPaths>>);

/// Indexes, the text of a filter, and the orders that both allow.
type CachedOrders = (Arc<[SourceIndex]>, Option<Arc<str>>, Arc<[IndexOrder]>);

impl Program {
    /// Compiles `lambda d: ...`.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidQuery`] with the column of the part that is not valid, and often a
    /// hint.
    pub fn compile(text: &str) -> Result<Program> {
        let (parameter, body) = parser::parse(text)?;
        Program::from_tree(&parameter, &body)
    }

    /// Compiles a tree that was parsed, or built by hand.
    pub(super) fn from_tree(parameter: &str, body: &ast::Node) -> Result<Program> {
        parser::check_height(body)?;
        let code = compiler::compile(parameter, body)?;
        let text = printer::print_lambda(parameter, body);

        let shortcut = Shortcut::of(&code);
        let fields = shortcut::fields_read(shortcut.as_ref(), &code);
        let path = shortcut::path(&code);

        let known = OnceLock::new();
        let field = OnceLock::new();
        let paths = Mutex::default();
        let orders = Mutex::default();

        let compiled = CompiledLambda { code, shortcut, fields, known, field, path, paths, orders };
        Ok(Program { compiled: Arc::new(compiled), text: text.into() })
    }

    /// The lambda as Python text. Compiling it returns an equal program.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Whether the lambda is true of every document, and never raises.
    pub(super) fn is_always_true(&self) -> bool {
        matches!(self.code(), Code::Bool(true)) || matches!(self.code(), Code::Int(n) if *n != 0)
    }

    pub(super) fn code(&self) -> &Code {
        &self.compiled.code
    }

    /// What must be true of a document if the lambda is true of it, as far as this is known.
    pub(super) fn known_condition(&self) -> Option<&KnownCondition> {
        self.compiled.known.get_or_init(|| condition::of(self.code())).as_ref()
    }

    /// As [`Program::known_condition`], also with conditions on the lambdas of indexes.
    fn condition_with(&self, indexed: &Indexed) -> Option<Cow<'_, KnownCondition>> {
        let plain = self.known_condition();
        if !indexed.is_empty()
            && let Some(more) = condition::with_lambdas(self.code(), indexed)
            && Some(&more) != plain
        {
            return Some(Cow::Owned(more));
        }
        plain.map(Cow::Borrowed)
    }

    /// The access paths through these indexes to the documents for which the lambda is true.
    /// Returns `None` if nothing is known about them. They are computed again only if the indexes
    /// have changed.
    pub(super) fn access_paths(&self, indexes: &Arc<[SourceIndex]>) -> Option<Arc<AccessPaths>> {
        let mut cached = self.compiled.paths.lock();
        if let Some((of, paths)) = &*cached
            && are_same(of, indexes)
        {
            return paths.clone();
        }

        let known = self.condition_with(&Indexed::of(indexes));
        let paths = known.map(|known| Arc::new(AccessPaths::of(&known.condition, indexes)));
        *cached = Some((indexes.clone(), paths.clone()));
        paths
    }

    /// The indexes that have the documents in the order of this lambda, among those for which
    /// `filter` is true. They are computed again only if the filter or the indexes have changed.
    pub(super) fn orders(
        &self,
        filter: Option<&Program>,
        indexes: &Arc<[SourceIndex]>,
    ) -> Arc<[IndexOrder]> {
        let text = filter.map(|filter| &filter.text);
        let mut cached = self.compiled.orders.lock();
        if let Some((of, filtered_by, orders)) = &*cached
            && filtered_by.as_ref() == text
            && are_same(of, indexes)
        {
            return orders.clone();
        }

        let indexed = Indexed::of(indexes);
        let known = filter.and_then(|filter| filter.condition_with(&indexed));
        let field = indexed.field(self.code());
        let orders: Arc<[IndexOrder]> =
            IndexOrder::all(field.as_ref(), known.as_deref(), indexes).into();
        *cached = Some((indexes.clone(), text.cloned(), orders.clone()));
        orders
    }

    /// The field that the lambda reads, if it does nothing else.
    pub(super) fn field(&self) -> Option<&Field> {
        self.compiled.field.get_or_init(|| Field::of(self.code())).as_ref()
    }

    /// Touches the parts of some documents that the evaluation will read first. `documents` is
    /// called several times, and must return the same documents each time.
    pub(super) fn touch<'d, I: Iterator<Item = ObjectRef<'d>>>(&self, documents: impl Fn() -> I) {
        // In most databases, a field is at the same place in all documents. So find the places in
        // the first document.
        if let Some(first) = documents().next() {
            for field in &self.compiled.fields {
                let _ = first.get_near(&field.name, &field.place);
            }
        }
        touch_fields(documents, || self.compiled.fields.iter().map(|field| &field.place));
    }

    /// Whether the value of the lambda on `document` is true in Python.
    ///
    /// # Errors
    ///
    /// [`EvalError::Raised`] when the lambda raises, and [`EvalError::Limit`] when it exceeds a
    /// limit.
    pub fn matches(&self, document: &EncodedDocument) -> Result<bool, EvalError> {
        self.matches_within(document, &Meter::default())
    }

    /// Like [`Program::matches`], within the budgets of `meter`.
    ///
    /// # Errors
    ///
    /// The same as [`Program::matches`], and [`EvalError::Limit`] when the query is cancelled.
    pub fn matches_within<'d>(
        &self,
        document: impl Into<ObjectRef<'d>>,
        meter: &Meter,
    ) -> Result<bool, EvalError> {
        let document = document.into();
        meter.next_document();
        let read = steps_to_read(document);
        if let Some(shortcut) = &self.compiled.shortcut {
            meter.charge(shortcut.tests() + read)?;
            if let Some(matches) = shortcut.matches(document) {
                return Ok(matches);
            }
        } else {
            meter.charge(read)?;
        }
        self.evaluated_truth(document, meter)
    }

    /// The result of [`Program::matches`], always without the shortcut.
    pub(super) fn evaluated_truth<'d>(
        &self,
        document: impl Into<ObjectRef<'d>>,
        meter: &Meter,
    ) -> Result<bool, EvalError> {
        let truth = |value: Object<'_>| Ok(value.truthy());
        eval::evaluate(&self.compiled.code, document.into(), meter, truth)
    }

    #[cfg(test)]
    pub(super) fn has_shortcut(&self) -> bool {
        self.compiled.shortcut.is_some()
    }

    /// The value of the lambda on `document`, as JSON.
    ///
    /// # Errors
    ///
    /// [`EvalError::Raised`] when the lambda raises, and [`EvalError::Limit`] when it exceeds a
    /// limit or its value is not JSON.
    pub fn evaluate(&self, document: &EncodedDocument) -> Result<Value, EvalError> {
        self.evaluate_within(document, &Meter::default())
    }

    /// Like [`Program::evaluate`], within the budgets of `meter`.
    ///
    /// # Errors
    ///
    /// The same as [`Program::evaluate`], and [`EvalError::Limit`] when the query is cancelled.
    pub fn evaluate_within<'d>(
        &self,
        document: impl Into<ObjectRef<'d>>,
        meter: &Meter,
    ) -> Result<Value, EvalError> {
        self.evaluate_noted(document, meter).map(|(value, _)| value)
    }

    /// Like [`Program::evaluate_within`], and also returns which texts of the value are times.
    pub(super) fn evaluate_noted<'d>(
        &self,
        document: impl Into<ObjectRef<'d>>,
        meter: &Meter,
    ) -> Result<(Value, Times), EvalError> {
        let document = document.into();
        meter.next_document();
        meter.charge(steps_to_read(document))?;

        // A lambda that only reads a field needs no evaluation.
        if let Some(path) = &self.compiled.path
            && let Some(value) = shortcut::value_at(document, path)
        {
            meter.charge(path.len() as u64)?;
            return Ok((Object::of(value).to_value(meter)?, Times::default()));
        }

        eval::evaluate(&self.compiled.code, document, meter, |value| {
            let mut noting = Noting::default();
            let value = value.to_noted_value(meter, &mut noting)?;
            Ok((value, noting.done()))
        })
    }
}

/// Whether these are the same indexes.
fn are_same(a: &Arc<[SourceIndex]>, b: &Arc<[SourceIndex]>) -> bool {
    Arc::ptr_eq(a, b) || a == b
}

/// How many steps it costs to read a document, before anything is evaluated. Without this cost, a
/// scan would read thousands of documents of several megabytes before it noticed that it was
/// cancelled.
fn steps_to_read(document: ObjectRef<'_>) -> u64 {
    document.body.len() as u64 >> 12
}
