//! Turns a parsed lambda into code: resolves names, recognizes shapes, computes constants.
//!
//! A name refers to the innermost variable with that name, or else to a parameter or a built-in.
//! Any other name is an error: a misspelt name must not lead to a query that runs and finds
//! nothing. Python features that PSDB does not support are also refused here, with a hint, before
//! any document is read. Where a constant leads to other code, `syntax::fixed` has to know it.
//!
//! Errors that depend on values are found later, by the evaluation ([`eval`]).

mod modules;
mod names;
mod search;

use num_traits::ToPrimitive;

use super::code::{
    Arguments, Call, Choice, Clause, Code, Comprehension, Container, Element, FieldName, Get, Key,
    Lambda, MethodCall, Otherwise, Part, Target,
};
use super::constants::Constants;
use super::object::{Builtin, Method, Type};
use crate::query::eval;
use crate::query::limits::FOLDED_BYTES;
use crate::query::syntax::ast::{self, Comparator, Kind, Literal, Made, Node};
use crate::query::syntax::lexer::invalid;
use crate::query::syntax::slots::Slots;
use crate::types::Result;
pub(crate) use names::unknown_method;

/// Compiles the body of a lambda whose document is called `parameter`. `slots` are the names of its
/// parameters. Also returns how many bytes of texts were computed from constants.
pub(crate) fn compile(parameter: &str, slots: &Slots, body: &Node) -> Result<(Code, usize)> {
    let mut compiler = Compiler::new(parameter, slots, true);
    Ok((compiler.node(body)?, compiler.folded_bytes))
}

/// As [`compile`], but calls with constants stay in the code. So they take the steps that they take
/// in every release.
pub(crate) fn compile_for_index(parameter: &str, body: &Node) -> Result<Code> {
    Compiler::new(parameter, &Slots::default(), false).node(body)
}

/// Compiles nodes and keeps track of the variables that they can see.
struct Compiler<'t> {
    /// The lambda's name for the document.
    parameter: &'t str,
    /// The names of the parameters.
    slots: &'t Slots,
    /// The lambdas and comprehensions around the current node, outermost first.
    scopes: Vec<Scope>,
    /// The bytes of the texts that were computed from constants.
    folded_bytes: usize,
    /// Whether the functions of `datetime` and `math` are called here if they have constants.
    folds_calls: bool,
    /// How many expressions of these modules were constants.
    known: usize,
}

/// The variables of one lambda or comprehension.
#[derive(Default)]
struct Scope {
    /// Python's name for the scope, such as `<listcomp>`.
    label: &'static str,
    names: Vec<String>,
    /// Whether a lambda or a generator inside may hold a reference to the frame of this scope.
    captured: bool,
}

type Nodes<'n> = &'n [Node];

impl<'t> Compiler<'t> {
    fn new(parameter: &'t str, slots: &'t Slots, folds_calls: bool) -> Compiler<'t> {
        Compiler { parameter, slots, scopes: Vec::new(), folded_bytes: 0, folds_calls, known: 0 }
    }

    fn boxed(&mut self, node: &Node) -> Result<Box<Code>> {
        Ok(Box::new(self.node(node)?))
    }

    fn nodes(&mut self, nodes: Nodes<'_>) -> Result<Box<[Code]>> {
        nodes.iter().map(|node| self.node(node)).collect()
    }

    fn optional(&mut self, node: Option<&Node>) -> Result<Option<Code>> {
        node.map(|node| self.node(node)).transpose()
    }

    fn elements(&mut self, nodes: Nodes<'_>) -> Result<Box<[Element]>> {
        nodes.iter().map(|node| self.element(node)).collect()
    }

    fn element(&mut self, node: &Node) -> Result<Element> {
        match &node.kind {
            Kind::Starred(more) => Ok(Element { spread: true, code: self.node(more)? }),
            _ => Ok(Element { spread: false, code: self.node(node)? }),
        }
    }

    fn node(&mut self, node: &Node) -> Result<Code> {
        let known = self.known;
        let code = match &node.kind {
            Kind::Constant(literal) => constant(literal),
            Kind::Name(name) => self.name(name, node.column)?,
            Kind::FString(parts) => Code::FString(self.fstring_parts(parts)?),
            Kind::List(items) => Code::List(self.elements(items)?),
            Kind::Tuple(items) => Code::Tuple(self.elements(items)?),
            Kind::Set(items) => Code::Set(self.elements(items)?),
            Kind::Dict(entries) => {
                let entry = |(key, value): &(Option<Node>, Node)| {
                    Ok((self.optional(key.as_ref())?, self.node(value)?))
                };
                Code::Dict(entries.iter().map(entry).collect::<Result<_>>()?)
            }
            Kind::Starred(_) => {
                return Err(invalid("'*' is not expected here", node.column, None));
            }
            Kind::Comprehension(parts) => self.comprehension(parts)?,
            Kind::Attribute(target, name) => self.attribute(target, name, node.column)?,
            Kind::Subscript(target, index) => self.subscript(target, index)?,
            Kind::Slice(_) => {
                return Err(invalid("a slice is valid only in brackets", node.column, None));
            }
            Kind::Call(function, arguments) => self.call(function, arguments, node.column)?,
            Kind::Unary(operator, operand) => {
                let code = Code::Unary(*operator, self.boxed(operand)?);
                self.fold_constants(code)
            }
            Kind::Binary(operator, left, right) => {
                let code = Code::Binary(*operator, self.boxed(left)?, self.boxed(right)?);
                self.fold_constants(code)
            }
            Kind::And(operands) => Code::And(self.nodes(operands)?),
            Kind::Or(operands) => Code::Or(self.nodes(operands)?),
            Kind::Compare(first, rest) => self.compare(first, rest)?,
            Kind::Conditional(parts) => Code::Conditional(Box::new([
                self.node(&parts.condition)?,
                self.node(&parts.then)?,
                self.node(&parts.otherwise)?,
            ])),
            Kind::Lambda(parameters, body) => self.lambda(parameters, body)?,
        };
        Ok(self.fold_call(code, self.known > known))
    }

    /// Computes an operation on constants once, at compile time. An operation that raises an
    /// exception stays as it is and raises it on every document.
    fn fold_constants(&mut self, code: Code) -> Code {
        let constants = match &code {
            Code::Unary(_, operand) => operand.is_constant(),
            Code::Binary(_, left, right) => left.is_constant() && right.is_constant(),
            Code::Compare(first, rest) => {
                first.is_constant() && rest.iter().all(|(_, operand)| operand.is_constant())
            }
            _ => false,
        };
        if constants { self.computed(code) } else { code }
    }

    /// The value of code that reads nothing, or the code if its value cannot be a constant.
    fn computed(&mut self, code: Code) -> Code {
        let Some(constant) = eval::constant(&code) else { return code };
        if let Code::Str(text) = &constant {
            self.folded_bytes += text.len();
            // Further texts are computed for each document, where the meter counts them.
            if self.folded_bytes > FOLDED_BYTES {
                return code;
            }
        }
        constant
    }

    fn fstring_parts(&mut self, parts: &[ast::Part]) -> Result<Box<[Part]>> {
        let part = |part: &ast::Part| {
            Ok(match part {
                ast::Part::Text(text) => Part::Text(text.as_str().into()),
                ast::Part::Field { value, conversion, spec } => {
                    let value = self.node(value)?;
                    let spec = self.fstring_parts(spec)?;
                    Part::Field { value, conversion: *conversion, spec }
                }
            })
        };
        parts.iter().map(part).collect()
    }

    fn subscript(&mut self, target: &Node, index: &Node) -> Result<Code> {
        let target = self.boxed(target)?;
        if let Kind::Slice(parts) = &index.kind {
            let [start, stop, step] = &**parts;
            let parts = [
                self.optional(start.as_ref())?,
                self.optional(stop.as_ref())?,
                self.optional(step.as_ref())?,
            ];
            return Ok(Code::Slice(target, Box::new(parts)));
        }

        Ok(match self.node(index)? {
            Code::Str(name) => Code::Field(target, FieldName::new(name)),
            index => match constant_dict(&target) {
                Some((keys, values)) => {
                    let otherwise = Otherwise::Raises;
                    Code::Choice(Box::new(Choice { keys, values, key: index, otherwise }))
                }
                None => Code::Subscript(target, Box::new(index)),
            },
        })
    }

    fn compare(&mut self, first: &Node, rest: &[(Comparator, Node)]) -> Result<Code> {
        let mut sides = vec![first];
        sides.extend(rest.iter().map(|(_, node)| node));
        for (at, (comparator, node)) in rest.iter().enumerate() {
            if matches!(comparator, Comparator::Is | Comparator::IsNot) {
                self.check_identity(sides[at], node, node.column)?;
            }
            self.check_not_a_field(sides[at], node)?;
        }

        let first = self.boxed(first)?;
        let rest = rest.iter().map(|(comparator, node)| Ok((*comparator, self.node(node)?)));
        let rest: Box<[_]> = rest.collect::<Result<_>>()?;

        // `x in [1, 2]` needs no list when all elements are constants.
        if let [(comparator @ (Comparator::In | Comparator::NotIn), display)] = &*rest
            && let Some((constants, container)) = constants_of(display)
        {
            let negated = *comparator == Comparator::NotIn;
            let constants = Box::new(constants);
            return Ok(Code::Among { value: first, constants, container, negated });
        }
        Ok(self.fold_constants(Code::Compare(first, rest)))
    }

    /// Refuses `is` unless one side is `None`, a truth value or a type. Each of these exists only
    /// once; the identity of other values is not defined.
    fn check_identity(&mut self, a: &Node, b: &Node, column: u32) -> Result<()> {
        let unique = |node: &Node| match &node.kind {
            Kind::Constant(Literal::None | Literal::Bool(_)) => true,
            Kind::Name(name) => !self.is_bound(name) && names::type_named(name).is_some(),
            Kind::Call(function, _) => {
                matches!(&function.kind, Kind::Name(name) if name == "type" && !self.is_bound(name))
            }
            _ => false,
        };
        if unique(a) || unique(b) {
            return Ok(());
        }
        let hint = Some("write == to compare values; is takes None, True, False or a type");
        Err(invalid("'is' compares identity, which values do not have", column, hint))
    }

    fn comprehension(&mut self, parts: &ast::Comprehension) -> Result<Code> {
        let mut clauses = Vec::new();
        let Some((first, others)) = parts.clauses.split_first() else {
            return Err(invalid("'for' was expected", parts.element.column, None));
        };
        // The first source is outside of the new scope, as in Python.
        let source = self.node(&first.source)?;
        if parts.made == Made::Generator {
            self.scopes.iter_mut().for_each(|scope| scope.captured = true);
        }

        // Everything else sees the variables of all clauses.
        let mut names = Vec::new();
        parts.clauses.iter().for_each(|clause| bound_names(&clause.target, &mut names));
        let label = match parts.made {
            Made::List => "<listcomp>",
            Made::Set => "<setcomp>",
            Made::Dict => "<dictcomp>",
            Made::Generator => "<genexpr>",
        };
        self.scopes.push(Scope { label, names, captured: false });

        clauses.push(self.clause(first, source)?);
        for clause in others {
            let source = self.node(&clause.source)?;
            clauses.push(self.clause(clause, source)?);
        }

        let element = self.node(&parts.element)?;
        let value = self.optional(parts.value.as_ref())?;

        let scope = self.scopes.pop().unwrap_or_default();
        Ok(Code::Comprehension(Box::new(Comprehension {
            made: parts.made,
            element,
            value,
            clauses: clauses.into(),
            slots: scope.names.len(),
            captured: scope.captured,
        })))
    }

    fn clause(&mut self, clause: &ast::Clause, source: Code) -> Result<Clause> {
        let target = self.target(&clause.target);
        Ok(Clause { target, source, conditions: self.nodes(&clause.conditions)? })
    }

    fn target(&self, target: &ast::Target) -> Target {
        match target {
            ast::Target::Name(name) => {
                let names = self.scopes.last().map_or(&[][..], |scope| &scope.names);
                Target::Slot(names.iter().position(|other| other == name).unwrap_or(0))
            }
            ast::Target::Many(targets) => {
                Target::Many(targets.iter().map(|target| self.target(target)).collect())
            }
        }
    }

    fn lambda(&mut self, parameters: &[ast::Parameter], body: &Node) -> Result<Code> {
        // Defaults are evaluated outside of the new scope.
        let defaults = parameters.iter().filter_map(|parameter| parameter.default.as_ref());
        let defaults = defaults.map(|node| self.node(node)).collect::<Result<_>>()?;
        self.scopes.iter_mut().for_each(|scope| scope.captured = true);

        let names: Vec<String> = parameters.iter().map(|p| p.name.clone()).collect();
        let name = self.qualified_name();
        self.scopes.push(Scope { label: "<lambda>", names, captured: false });
        let body = self.node(body)?;
        let scope = self.scopes.pop().unwrap_or_default();

        let parameters = scope.names.iter().map(|name| name.as_str().into()).collect();
        let captured = scope.captured;
        Ok(Code::Lambda(Box::new(Lambda {
            name: name.into(),
            parameters,
            defaults,
            body,
            captured,
        })))
    }

    /// Python's name for a lambda that is written here, such as `<lambda>.<locals>.<lambda>`.
    fn qualified_name(&self) -> String {
        let mut name = "<lambda>".to_owned();
        let mut outer = "<lambda>";
        for label in self.scopes.iter().map(|scope| scope.label).chain(["<lambda>"]) {
            name.push_str(if outer == "<lambda>" { ".<locals>." } else { "." });
            name.push_str(label);
            outer = label;
        }
        name
    }

    fn call(&mut self, function: &Node, given: &[ast::Argument], column: u32) -> Result<Code> {
        if let Kind::Attribute(target, name) = &function.kind
            && self.is_search(target)
        {
            return self.search(name, given, target.column);
        }
        let arguments = self.arguments(given)?;

        if matches!(&function.kind, Kind::Name(name) if name == "now" && !self.is_bound(name)) {
            let hint = Some("write now without parentheses, or datetime.now()");
            return Err(invalid("'now' is a time, not a function", function.column, hint));
        }

        // A call of anything but an attribute, and calls such as `re.search()` or `str.lower()`.
        let Kind::Attribute(target, name) = &function.kind else {
            let function = self.node(function)?;
            return Ok(Code::Call(Box::new(Call { function, arguments })));
        };
        if self.module_name(target).is_some() || self.named_type(target).is_some() {
            let function = self.node(function)?;
            return Ok(Code::Call(Box::new(Call { function, arguments })));
        }

        let method = Method::named(name);
        if method.is_none() && names::is_python_method(name) {
            return Err(names::unsupported_method(name, function.column.max(column)));
        }
        let receiver = self.node(target)?;

        // `get` with one or two plain arguments has a form of its own, which is faster.
        let plain = arguments.by_name.is_empty()
            && arguments.by_position.iter().all(|argument| !argument.spread);
        if method == Some(Method::Get) && plain {
            let mut codes = arguments.by_position.iter().map(|argument| argument.code.clone());
            if let (Some(key), default, None) = (codes.next(), codes.next(), codes.next()) {
                let key = match key {
                    Code::Str(name) => Key::Constant(FieldName::new(name)),
                    key => {
                        if let Some((keys, values)) = constant_dict(&receiver) {
                            let otherwise = Otherwise::Default(default.unwrap_or(Code::None));
                            let choice = Choice { keys, values, key, otherwise };
                            return Ok(Code::Choice(Box::new(choice)));
                        }
                        Key::Computed(key)
                    }
                };
                return Ok(Code::Get(Box::new(Get { target: receiver, key, default })));
            }
        }

        let name = name.as_str().into();
        Ok(Code::MethodCall(Box::new(MethodCall { receiver, name, method, arguments })))
    }

    fn arguments(&mut self, given: &[ast::Argument]) -> Result<Arguments> {
        let mut by_position = Vec::new();
        let mut by_name = Vec::new();
        for argument in given {
            match &argument.name {
                None => by_position.push(self.element(&argument.value)?),
                Some(name) => by_name.push((name.as_str().into(), self.node(&argument.value)?)),
            }
        }
        Ok(Arguments { by_position: by_position.into(), by_name: by_name.into() })
    }

    fn attribute(&mut self, target: &Node, name: &str, column: u32) -> Result<Code> {
        if self.is_search(target) {
            return Err(search::not_called(name, column));
        }
        if let Some(module) = self.module_name(target) {
            return modules::member(module, name, self.is_bound("datetime"), column);
        }

        if let Some(kind) = self.named_type(target) {
            let method = Method::named(name).filter(|method| method.belongs_to(kind));
            if method.is_none() {
                let message = format!("'{}.{name}' is not supported", kind.name());
                return Err(invalid(message, column, None));
            }
        }

        Ok(Code::Attribute(self.boxed(target)?, name.into()))
    }

    fn named_type(&self, node: &Node) -> Option<Type> {
        match &node.kind {
            Kind::Name(name) if !self.is_bound(name) => names::type_named(name),
            _ => None,
        }
    }

    fn is_bound(&self, name: &str) -> bool {
        let mut variables = self.scopes.iter().flat_map(|scope| &scope.names);
        name == self.parameter
            || variables.any(|other| other == name)
            || self.slots.of(name).is_some()
    }

    fn name(&mut self, name: &str, column: u32) -> Result<Code> {
        for (depth, scope) in self.scopes.iter().rev().enumerate() {
            if let Some(slot) = scope.names.iter().position(|other| other == name) {
                return Ok(Code::Variable { depth, slot, name: name.into() });
            }
        }
        if name == self.parameter {
            return Ok(Code::Document);
        }
        if let Some(slot) = self.slots.of(name) {
            return Ok(Code::Parameter(slot));
        }
        if let Some(kind) = names::type_named(name) {
            return Ok(Code::Type(kind));
        }
        match Builtin::named(name) {
            Some(builtin) => Ok(Code::Builtin(builtin)),
            None if name == "now" => {
                Err(modules::no_present_time(name, self.is_bound("datetime"), column))
            }
            None => Err(names::unknown_name(name, self.parameter, column)),
        }
    }
}

fn bound_names(target: &ast::Target, names: &mut Vec<String>) {
    match target {
        ast::Target::Name(name) => {
            if !names.contains(name) {
                names.push(name.clone());
            }
        }
        ast::Target::Many(targets) => {
            for target in targets {
                bound_names(target, names);
            }
        }
    }
}

/// The constants in a written-out list, tuple or set, or the keys of a dict. `None` if anything
/// else is in it.
fn constants_of(display: &Code) -> Option<(Constants, Container)> {
    let (items, container) = match display {
        Code::List(items) | Code::Tuple(items) => (items, Container::Sequence),
        Code::Set(items) => (items, Container::Set),
        dict => return constant_dict(dict).map(|(keys, _)| (keys, Container::Dict)),
    };
    let is_constant =
        |item: &Element| !item.spread && (item.code.is_constant() || item.code.is_constant_key());
    let are_constants = items.iter().all(is_constant);
    let values = || items.iter().map(|item| item.code.clone()).collect();
    are_constants.then(|| (Constants::new(values()), container))
}

/// The keys and the values of a written-out dict that has constants only.
fn constant_dict(code: &Code) -> Option<(Constants, Box<[Code]>)> {
    let Code::Dict(entries) = code else { return None };
    if !code.is_constant_value() {
        return None;
    }
    let keys = entries.iter().filter_map(|(key, _)| key.clone()).collect();
    let values = entries.iter().map(|(_, value)| value.clone()).collect();
    Some((Constants::keys(keys)?, values))
}

fn constant(literal: &Literal) -> Code {
    match literal {
        Literal::None => Code::None,
        Literal::Bool(value) => Code::Bool(*value),
        Literal::Int(value) => match value.to_i128() {
            Some(value) => Code::Int(value),
            None => Code::Big(value.clone()),
        },
        Literal::Float(value) => Code::Float(*value),
        Literal::Str(text) => Code::Str(text.as_str().into()),
    }
}
