//! Puts values in place of names in a syntax tree.
//!
//! A name stands for a value where Python would look for a global name. So a variable of a
//! comprehension or of an inner lambda hides a value with the same name, and a value hides a
//! built-in function.
//!
//! A field of an f-string cannot contain every text, because Python allows no backslash there. So
//! `f"{name!r}"` becomes `(lambda name: f"{name!r}")(value)`.
//!
//! `now` and `datetime.now()` stand for the value of a hidden parameter ([`now`]). A text score
//! uses another one, [`STATISTICS`], which never becomes a part of the tree.
//!
//! Invariants:
//! 1. A value is a constant in the new tree. It never becomes a name or an operator.
//! 2. A value is measured before each copy. All copies together fit into their [`Room`].

use std::collections::{BTreeMap, BTreeSet};

use super::ast::{
    Argument, Clause, Comprehension, Conditional, Kind, Node, Parameter, Part, Target,
};
use super::lexer::invalid;
use super::now::{self, NOW};
use super::slots::Slots;
use crate::query::limits::{LIST_TEXT_BYTES, PARAMETER_BYTES, VALUE_BYTES};
use crate::query::search::MODULE;
use crate::query::search::bm25::STATISTICS;
use crate::types::{Error, Result, Value};

/// Returns the value that a name stands for, if there is one.
pub(crate) type Lookup<'v> = dyn Fn(&str) -> Option<&'v Value> + 'v;

/// How often the value of each name is in a tree.
pub(crate) type Copies = BTreeMap<String, usize>;

/// What limits the values in a tree.
#[derive(Clone, Copy)]
pub(crate) enum Room {
    /// The tree is printed, and has to fit into the longest lambda.
    Text,
    /// The tree is compiled.
    Values,
}

impl Room {
    pub(crate) fn bytes(self) -> usize {
        match self {
            Room::Text => LIST_TEXT_BYTES,
            Room::Values => PARAMETER_BYTES,
        }
    }

    /// How many of these bytes a value takes.
    pub(crate) fn taken_by(self, value: &Value) -> usize {
        match self {
            Room::Text => least_text_bytes(value),
            Room::Values => value_bytes(value),
        }
    }

    /// The error for a parameter that does not fit.
    pub(crate) fn exceeded_by(self, name: &str) -> Error {
        let what = match self {
            Room::Text => "the lambda longer",
            Room::Values => "the values of the lambda larger",
        };
        let limit = self.bytes();
        let message =
            format!("the parameter '{name:.64}' makes {what} than the limit of {limit} bytes");
        invalid(message, 1, Some("a value counts each time that the lambda names it"))
    }
}

/// Puts `values` in place of their names in the body of a lambda whose parameter is `parameter`.
/// Those of `slots` without a value stay in the body. Returns the new body, and the names that
/// occur, with the number of copies of each value.
///
/// # Errors
///
/// [`crate::Error::InvalidQuery`] if the values do not fit into `room`.
pub(crate) fn bind(
    parameter: &str,
    body: Node,
    (values, slots): (&Lookup<'_>, &Slots),
    room: Room,
) -> Result<(Node, Copies)> {
    let mut binder = Binder {
        values,
        slots,
        hidden: vec![parameter.to_owned()],
        used: BTreeSet::new(),
        copies: Copies::new(),
        room,
        room_bytes: room.bytes(),
        too_long: None,
        is_searching: false,
    };
    let body = binder.node(body);
    match binder.too_long {
        None => Ok((body, binder.copies)),
        Some(name) => Err(room.exceeded_by(&name)),
    }
}

struct Binder<'l, 'v> {
    values: &'l Lookup<'v>,
    slots: &'l Slots,
    /// The variables that the current node can see.
    hidden: Vec<String>,
    /// The names that were found.
    used: BTreeSet<String>,
    copies: Copies,
    room: Room,
    /// How many bytes further copies of values may have.
    room_bytes: usize,
    /// The first parameter for which there was no room.
    too_long: Option<String>,
    /// Whether names are only noted in `used`, and stay in the tree.
    is_searching: bool,
}

impl<'v> Binder<'_, 'v> {
    fn node(&mut self, node: Node) -> Node {
        let column = node.column;
        Node::new(self.kind(node.kind), column)
    }

    #[allow(clippy::boxed_local, reason = "the parts of an expression are in boxes")]
    fn boxed(&mut self, node: Box<Node>) -> Box<Node> {
        Box::new(self.node(*node))
    }

    fn nodes(&mut self, nodes: Vec<Node>) -> Vec<Node> {
        nodes.into_iter().map(|node| self.node(node)).collect()
    }

    fn kind(&mut self, kind: Kind) -> Kind {
        match kind {
            Kind::Constant(_) => kind,
            Kind::Name(name) if name == "now" && self.is_free(&name) => {
                self.present_time().map_or(Kind::Name(name), |time| time.kind)
            }
            Kind::Name(name) => match self.constant_for(&name) {
                Some(constant) => constant.kind,
                None => Kind::Name(name),
            },
            Kind::FString(parts) => self.fstring(parts),
            Kind::List(items) => Kind::List(self.nodes(items)),
            Kind::Tuple(items) => Kind::Tuple(self.nodes(items)),
            Kind::Set(items) => Kind::Set(self.nodes(items)),
            Kind::And(operands) => Kind::And(self.nodes(operands)),
            Kind::Or(operands) => Kind::Or(self.nodes(operands)),
            Kind::Dict(entries) => {
                let entry = |(key, value): (Option<Node>, _)| {
                    (key.map(|key| self.node(key)), self.node(value))
                };
                Kind::Dict(entries.into_iter().map(entry).collect())
            }
            Kind::Starred(value) => Kind::Starred(self.boxed(value)),
            Kind::Comprehension(parts) => Kind::Comprehension(self.comprehension(*parts)),
            Kind::Attribute(target, name) => Kind::Attribute(self.boxed(target), name),
            Kind::Subscript(target, index) => {
                Kind::Subscript(self.boxed(target), self.boxed(index))
            }
            Kind::Slice(parts) => {
                Kind::Slice(Box::new(parts.map(|part| part.map(|part| self.node(part)))))
            }
            Kind::Call(function, arguments) => {
                // The compiler refuses `now()`.
                let is_now =
                    matches!(&function.kind, Kind::Name(it) if it == "now" && self.is_free(it));
                let function = if is_now { function } else { self.boxed(function) };
                let argument =
                    |Argument { name, value }| Argument { name, value: self.node(value) };
                let arguments = arguments.into_iter().map(argument).collect();
                self.call(function, arguments)
            }
            Kind::Unary(operator, operand) => Kind::Unary(operator, self.boxed(operand)),
            Kind::Binary(operator, left, right) => {
                Kind::Binary(operator, self.boxed(left), self.boxed(right))
            }
            Kind::Compare(first, rest) => {
                let first = self.boxed(first);
                let operand = |(comparator, operand)| (comparator, self.node(operand));
                Kind::Compare(first, rest.into_iter().map(operand).collect())
            }
            Kind::Conditional(parts) => {
                let Conditional { condition, then, otherwise } = *parts;
                Kind::Conditional(Box::new(Conditional {
                    condition: self.node(condition),
                    then: self.node(then),
                    otherwise: self.node(otherwise),
                }))
            }
            Kind::Lambda(parameters, body) => self.lambda(parameters, *body),
        }
    }

    /// Whether a name is neither a variable nor a parameter.
    fn is_free(&self, name: &str) -> bool {
        !self.hidden.iter().any(|hidden| hidden == name)
            && (self.values)(name).is_none()
            && self.slots.of(name).is_none()
    }

    /// The present time as a constant, if there is one.
    fn present_time(&mut self) -> Option<Node> {
        let text = (self.values)(NOW).filter(|_| self.is_free("datetime"))?;
        // It has no escapes, so it may be in a field of an f-string.
        let was_searching = std::mem::replace(&mut self.is_searching, false);
        let fits = self.reserve(NOW, text);
        self.is_searching = was_searching;
        fits.then(|| now::read(Node::of_value(text)))
    }

    /// A call, with the present time in it if it is one such as `datetime.now()`.
    fn call(&mut self, function: Box<Node>, mut arguments: Vec<Argument>) -> Kind {
        if let Kind::Attribute(target, name) = &function.kind
            && matches!(name.as_str(), "bm25" | "relevance")
            && matches!(&target.kind, Kind::Name(it) if it == MODULE && self.is_free(it))
            && (self.values)(STATISTICS).is_some()
        {
            self.copies.insert(STATISTICS.to_owned(), 1);
        }
        if let Kind::Attribute(target, name) = &function.kind
            && let Some(of_timestamp) = now::of_timestamp(name)
            && let Some(kind) = self.type_of_time(target)
            && (kind == "datetime" || name == "today")
            && (name == "now" || arguments.is_empty())
            && let Some(time) = self.present_time()
        {
            let value = now::call(time, "timestamp", Vec::new());
            arguments.insert(0, Argument { name: None, value });
            return now::call((**target).clone(), of_timestamp, arguments).kind;
        }
        Kind::Call(function, arguments)
    }

    /// Returns `datetime` or `date` if `node` names this type.
    fn type_of_time<'n>(&self, node: &'n Node) -> Option<&'n str> {
        let name = match &node.kind {
            Kind::Name(name) if self.is_free(name) => name,
            Kind::Attribute(module, name) if self.type_of_time(module) == Some("datetime") => name,
            _ => return None,
        };
        (name == "datetime" || name == "date").then_some(name)
    }

    /// The value for a name, unless a variable hides it.
    fn value_of(&mut self, name: &str) -> Option<&'v Value> {
        if self.hidden.iter().any(|hidden| hidden == name) {
            return None;
        }
        let value = (self.values)(name)?;
        self.used.insert(name.to_owned());
        Some(value)
    }

    /// The value for a name as a constant, if the name is to be replaced.
    fn constant_for(&mut self, name: &str) -> Option<Node> {
        let value = self.value_of(name)?;
        self.reserve(name, value).then(|| Node::of_value(value))
    }

    /// Reserves room for one copy of a value. Returns whether to make the copy.
    fn reserve(&mut self, name: &str, value: &Value) -> bool {
        if self.is_searching || self.too_long.is_some() {
            return false;
        }
        *self.copies.entry(name.to_owned()).or_default() += 1;
        match self.room_bytes.checked_sub(self.room.taken_by(value)) {
            Some(left) => self.room_bytes = left,
            None => self.too_long = Some(name.to_owned()),
        }
        self.too_long.is_none()
    }

    /// Runs `work` in a scope that has these variables, too.
    fn within<T>(&mut self, names: Vec<String>, work: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.hidden.len();
        self.hidden.extend(names);
        let done = work(self);
        self.hidden.truncate(outer);
        done
    }

    fn lambda(&mut self, parameters: Vec<Parameter>, body: Node) -> Kind {
        // Defaults belong to the scope around the lambda.
        let parameter = |Parameter { name, default }| {
            let default = default.map(|default| self.node(default));
            Parameter { name, default }
        };
        let parameters: Vec<_> = parameters.into_iter().map(parameter).collect();
        let names = parameters.iter().map(|parameter| parameter.name.clone()).collect();
        let body = self.within(names, |binder| binder.node(body));
        Kind::Lambda(parameters, Box::new(body))
    }

    fn comprehension(&mut self, parts: Comprehension) -> Box<Comprehension> {
        let Comprehension { made, element, value, clauses } = parts;
        let mut names = Vec::new();
        for clause in &clauses {
            names_of(&clause.target, &mut names);
        }

        // Only the first source belongs to the scope around the comprehension.
        let mut clauses = clauses.into_iter();
        let first = clauses.next().map(|Clause { target, source, conditions }| Clause {
            target,
            source: self.node(source),
            conditions,
        });
        self.within(names, |binder| {
            let mut bound = Vec::new();
            if let Some(Clause { target, source, conditions }) = first {
                bound.push(Clause { target, source, conditions: binder.nodes(conditions) });
            }
            for Clause { target, source, conditions } in clauses {
                let source = binder.node(source);
                bound.push(Clause { target, source, conditions: binder.nodes(conditions) });
            }
            Box::new(Comprehension {
                made,
                element: binder.node(element),
                value: value.map(|value| binder.node(value)),
                clauses: bound,
            })
        })
    }

    fn fstring(&mut self, parts: Vec<Part>) -> Kind {
        let mut parts: Vec<Part> = parts.into_iter().map(|part| self.plain_field(part)).collect();

        // The names that are left become parameters of a lambda around the f-string.
        let outer_used = std::mem::take(&mut self.used);
        let was_searching = std::mem::replace(&mut self.is_searching, true);
        self.find_in_parts(&mut parts);
        self.is_searching = was_searching;
        let names = std::mem::replace(&mut self.used, outer_used);
        if names.is_empty() || was_searching {
            self.used.extend(names);
            return Kind::FString(parts);
        }

        let values = names.iter().filter_map(|name| self.constant_for(name));
        let arguments = values.map(|value| Argument { name: None, value }).collect();
        let parameter = |name: &String| Parameter { name: name.clone(), default: None };
        let parameters = names.iter().map(parameter).collect();
        let body = Node::new(Kind::FString(parts), 0);
        let lambda = Node::new(Kind::Lambda(parameters, Box::new(body)), 0);
        self.used.extend(names);
        Kind::Call(Box::new(lambda), arguments)
    }

    /// Finds the names in an f-string that stand for values, and puts the present time into it.
    fn find_in_parts(&mut self, parts: &mut [Part]) {
        for part in parts {
            if let Part::Field { value, spec, .. } = part {
                *value = self.node(value.clone());
                self.find_in_parts(spec);
            }
        }
    }

    /// Turns `{name}` into text if the value is a text.
    fn plain_field(&mut self, part: Part) -> Part {
        if let Part::Field { value: Node { kind: Kind::Name(name), .. }, conversion: None, spec } =
            &part
            && spec.is_empty()
            && let Some(value @ Value::String(text)) = self.value_of(name)
            && self.reserve(name, value)
        {
            return Part::Text(text.clone());
        }
        part
    }
}

/// The fewest bytes that a value has in the text of a lambda. The lexer checks the exact length.
fn least_text_bytes(value: &Value) -> usize {
    // Each element has two more bytes: a comma and a space, or the brackets around all elements.
    match value {
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => 1,
        Value::String(text) => text.len() + 2,
        Value::Array(values) => values.iter().map(|value| least_text_bytes(value) + 2).sum(),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| name.len() + 4 + least_text_bytes(value) + 2).sum()
        }
    }
}

/// The bytes of a value, as the limit of parameters counts them.
fn value_bytes(value: &Value) -> usize {
    let inside = match value {
        Value::Null | Value::Bool(_) | Value::Int(_) | Value::Float(_) => 0,
        Value::String(text) => text.len(),
        Value::Array(values) => values.iter().map(value_bytes).sum(),
        Value::Object(fields) => {
            fields.iter().map(|(name, value)| VALUE_BYTES + name.len() + value_bytes(value)).sum()
        }
    };
    VALUE_BYTES + inside
}

/// Adds the names that `for` assigns.
fn names_of(target: &Target, names: &mut Vec<String>) {
    match target {
        Target::Name(name) => names.push(name.clone()),
        Target::Many(targets) => targets.iter().for_each(|target| names_of(target, names)),
    }
}
