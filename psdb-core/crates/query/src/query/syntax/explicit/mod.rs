//! Writes out what a lambda means beyond Python, so that any node and any stored lambda has only
//! Python's rules.
//!
//! ```text
//! d["at"] > now          datetime.fromisoformat(d["at"]) > now
//! d["at"] == now         type(d["at"]) is str and ... and datetime.fromisoformat(d["at"]) == now
//! d.items                d["items"]
//! sort by d["t"]         d["t"] and datetime.fromisoformat(d["t"])    if a step has computed t
//! ```
//! The client does this once, before a lambda is sent or stored. What is a time follows from the
//! text alone ([`Known`]). This file walks the tree, and `meeting` writes the comparisons.
//!
//! Invariant: for a lambda of documents, doing it again changes nothing.

mod meeting;
mod renaming;

use std::collections::BTreeSet;

use super::ast::{Argument, Binary, Comprehension, Kind, Literal, Made, Node, Target, Unary};
use super::known::{Form, Known};
use super::lexer::{invalid, tokens};
use super::{parser, printer};
use crate::query::eval::datetime::DateTime;
use crate::query::eval::object::{Method, Type};
use crate::query::lambda::{Named, in_order};
use crate::query::limits::TEXT_BYTES;
use crate::types::{Error, Result, Value};
use renaming::Renaming;
pub(crate) use renaming::with_new_name;

/// The built-in names in what is written.
const USED_NAMES: [&str; 18] = [
    "datetime",
    "date",
    "type",
    "isinstance",
    "str",
    "list",
    "tuple",
    "set",
    "dict",
    "len",
    "any",
    "zip",
    "enumerate",
    "map",
    "min",
    "sorted",
    "bool",
    "re",
];
/// The methods of `dict`, which are also plausible names of fields.
const DICT_METHODS: [&str; 4] = ["items", "keys", "values", "get"];
/// The attributes of a time.
const PARTS: [&str; 8] =
    ["year", "month", "day", "hour", "minute", "second", "microsecond", "tzinfo"];

/// The most bytes that are copied: of repeated expressions, and of what is known of variables. Both
/// could otherwise grow exponentially with the nesting.
const COPIED_BYTES: usize = 1 << 20;

/// Returns the value of a parameter.
pub(crate) type Values<'v> = &'v dyn Fn(&str) -> Option<&'v Value>;

/// What becomes of a lambda.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Query,
    /// Its results are ordered or grouped.
    Key,
    /// It defines an index or a rule. One that has worked in release 0.1.2 must keep its text, so
    /// only what certainly compares a text with a time is changed.
    Stored,
}

/// A lambda as it is sent.
pub(crate) struct Explicit {
    /// `None` if the text stays as it is.
    pub(crate) changed: Option<String>,
    /// What is known of its result.
    pub(crate) result: Known,
    renamed: Vec<Renaming>,
}

impl Explicit {
    /// The parameters that the lambda uses, with the names that they have in its new text.
    pub(crate) fn parameters(&self, mut used: Vec<Named>) -> Vec<Named> {
        for (name, _) in &mut used {
            self.renamed.iter().any(|renaming| renaming.declare(name));
        }
        in_order(used)
    }
}

/// Writes out a lambda. `argument` is what it gets.
pub(crate) fn explicit(
    text: &str,
    values: Values<'_>,
    argument: &Known,
    role: Role,
) -> Result<Explicit> {
    explicit_with(text, (values, &[]), argument, role)
}

/// As [`explicit`]. `computed` has the parameters in which a pipeline has computed times.
pub(crate) fn explicit_with(
    text: &str,
    (values, computed): (Values<'_>, &[(String, Known)]),
    argument: &Known,
    role: Role,
) -> Result<Explicit> {
    let mut renamed: Vec<Renaming> = Vec::new();
    loop {
        let has_time = argument.has_time() || !computed.is_empty();
        let parsed = (has_time || may_change(text)).then(|| parser::parse(text));
        let Some(Ok((mut parameter, mut body))) = parsed else {
            return Ok(Explicit { changed: None, result: Known::Data, renamed });
        };
        for renaming in &renamed {
            let is_hidden = renaming.declare(&mut parameter) || values(&renaming.from).is_some();
            renaming.apply(&mut body, is_hidden);
        }
        let values = |name: &str| match renamed.iter().find(|it| it.to == name || it.from == name) {
            Some(renaming) => values(&renaming.from).filter(|_| renaming.to == name),
            None => values(name),
        };
        let mut variables = computed.to_vec();
        for (name, _) in &mut variables {
            renamed.iter().any(|renaming| renaming.declare(name));
        }
        variables.push((parameter.clone(), argument.clone()));

        let mut writer = Writer {
            values: &values,
            variables,
            own: renaming::unused("time", text),
            guesses: role != Role::Stored,
            is_changed: false,
            copied: 0,
            hidden: BTreeSet::new(),
        };
        let result = writer.node(&mut body);
        if role == Role::Key {
            writer.read_computed(&mut body, &result);
        }
        if writer.copied > COPIED_BYTES {
            return Err(too_large());
        }

        let Writer { hidden, is_changed, .. } = writer;
        if hidden.is_empty() {
            let changed = is_changed.then(|| printer::print_lambda(&parameter, &body));
            // The lexer's own error would name the size of a text that the user has not written.
            if changed.as_ref().is_some_and(|it| it.len() > TEXT_BYTES && tokens(it).is_err()) {
                return Err(too_large());
            }
            return Ok(Explicit { changed, result, renamed });
        }
        renamed.extend(hidden.into_iter().map(|name| Renaming::of(name, text)));
    }
}

fn too_large() -> Error {
    let reason = "the lambda is too large once its times are written out";
    invalid(reason, 1, Some("nest fewer comparisons and lists of times"))
}

/// False if a lambda certainly has no time, and no method of `dict` that is not called.
fn may_change(text: &str) -> bool {
    if !text.contains('.') && !text.contains("now") && !text.contains("date") {
        return false;
    }
    let is_in_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut rest = text;
    while let Some(start) = rest.find(is_in_word) {
        let (before, word) = rest.split_at(start);
        let (word, after) = word.split_at(word.find(|c| !is_in_word(c)).unwrap_or(word.len()));
        let is_attribute = before.trim_end().ends_with('.');
        let is_quoted = before.ends_with(['"', '\'']) && after.starts_with(['"', '\'']);
        match word {
            "now" | "datetime" | "date" if !is_attribute && !is_quoted => return true,
            _ if is_attribute && DICT_METHODS.contains(&word) && !after.starts_with('(') => {
                return true;
            }
            _ => rest = after,
        }
    }
    false
}

struct Writer<'v> {
    values: Values<'v>,
    /// The innermost comes last.
    variables: Vec<(String, Known)>,
    /// The variable of the loops that are written.
    own: String,
    /// Whether values that only may be a text and a time are compared as such.
    guesses: bool,
    is_changed: bool,
    copied: usize,
    /// The built-in names that were written where a variable or a parameter hides them.
    hidden: BTreeSet<String>,
}

impl Writer<'_> {
    fn name(&mut self, name: &str) -> Known {
        let Some((_, known)) = self.variables.iter().rev().find(|(other, _)| other == name) else {
            return (self.values)(name).map_or_else(|| Known::of_name(name), of_constant);
        };
        self.copied += known.size_bytes();
        known.clone()
    }

    fn is_variable(&self, name: &str) -> bool {
        self.variables.iter().any(|(other, _)| other == name)
    }

    /// Notes the built-in names that this expression needs, and that are hidden here.
    fn check_names(&mut self, written: &mut Node) {
        if let Kind::Name(name) = &written.kind
            && USED_NAMES.contains(&name.as_str())
            && (self.is_variable(name) || (self.values)(name).is_some())
        {
            self.hidden.insert(name.clone());
        }
        written.visit_parts(&mut |part| self.check_names(part));
    }

    /// Replaces a node by `template`, in which `X` stands for it and `Y` for `other`.
    fn write(&mut self, node: &mut Node, template: &str, other: Option<&Node>) {
        fn fill(node: &mut Node, x: &Node, y: &Node) {
            match &node.kind {
                Kind::Name(name) if name == "X" => *node = x.clone(),
                Kind::Name(name) if name == "Y" => *node = y.clone(),
                _ => node.visit_parts(&mut |part| fill(part, x, y)),
            }
        }
        for (name, part) in [('X', &*node), ('Y', other.unwrap_or(node))] {
            let copies = template.matches(name).count().saturating_sub(1);
            self.copied += copies * printer::print_lambda("X", part).len();
        }
        if self.copied > COPIED_BYTES {
            return;
        }
        let (_, mut written) = parser::parse(&format!("lambda X: {template}")).expect("a template");
        self.check_names(&mut written);
        fill(&mut written, node, other.unwrap_or(node));
        (*node, self.is_changed) = (written, true);
    }

    /// Reads a text as a time.
    fn read(&mut self, node: &mut Node, form: Form) {
        self.write(node, &form.reading("X"), None);
    }

    fn node(&mut self, node: &mut Node) -> Known {
        match &mut node.kind {
            _ if self.copied > COPIED_BYTES => Known::Other,
            Kind::Constant(Literal::None) => Known::Nothing,
            Kind::Constant(Literal::Str(text)) => of_text(text),
            Kind::Constant(_) => Known::Plain,
            Kind::Name(name) => self.name(name),
            Kind::Attribute(..) => self.attribute(node, false),
            Kind::Subscript(target, index) => {
                let (mut owner, key) = (self.node(target), self.node(index));
                if !matches!(owner, Known::List(_) | Known::Items(_)) {
                    self.search((index, &key), (target, &mut owner));
                }
                match &index.kind {
                    Kind::Constant(Literal::Str(name)) => owner.field(name),
                    Kind::Slice(bounds) => owner.slice(positions(bounds)),
                    Kind::Constant(Literal::Int(at)) => owner.item_at(usize::try_from(at).ok()),
                    Kind::Unary(Unary::Negative, back)
                        if let (Kind::Constant(Literal::Int(back)), Known::Items(items)) =
                            (&back.kind, &owner) =>
                    {
                        let back = usize::try_from(back).ok();
                        let at = back.and_then(|back| items.len().checked_sub(back));
                        owner.item_at(at)
                    }
                    _ => owner.entry(),
                }
            }

            // Here a text can meet a time.
            Kind::Call(..) => self.call(node),
            Kind::Compare(..) => self.compare(node),
            Kind::Binary(..) => self.binary(node),

            // These pass on what is known of their parts.
            Kind::Or(operands) => self.each(operands).into_iter().fold(Known::Nothing, Known::or),
            Kind::And(operands) => self.each(operands).pop().unwrap_or(Known::Nothing),
            Kind::Conditional(parts) => {
                self.node(&mut parts.condition);
                self.node(&mut parts.then).or(self.node(&mut parts.otherwise))
            }
            Kind::Set(items) => Known::Set(Box::new(Known::Items(self.each(items)).item())),
            Kind::List(items) | Kind::Tuple(items) => {
                let each = self.each(items);
                if items.iter().any(|item| matches!(item.kind, Kind::Starred(_))) {
                    return Known::list(Known::Items(each).item());
                }
                Known::Items(each)
            }
            Kind::Starred(list) => self.node(list).item(),
            Kind::Dict(entries) => self.dict(Known::Nothing, entries),
            Kind::Comprehension(parts) => self.comprehension(parts),
            Kind::Lambda(..) => self.function(node, &[], &Known::Mixed),

            // These are never a time.
            Kind::Unary(_, operand) => match self.node(operand) {
                Known::Duration => Known::Duration,
                Known::Plain | Known::Data => Known::Plain,
                _ => Known::Other,
            },
            Kind::Slice(_) => {
                node.visit_parts(&mut |part| drop(self.node(part)));
                Known::Plain
            }
            Kind::FString(_) => {
                node.visit_parts(&mut |part| drop(self.node(part)));
                Known::Other
            }
        }
    }

    fn each(&mut self, nodes: &mut [Node]) -> Vec<Known> {
        nodes.iter_mut().map(|node| self.node(node)).collect()
    }

    /// The entries of a dict, on top of `dict`.
    fn dict(&mut self, mut dict: Known, entries: &mut [(Option<Node>, Node)]) -> Known {
        for (key, value) in entries {
            let (known_key, value) = (key.as_mut().map(|key| self.node(key)), self.node(value));
            if let Known::Fields { fields, .. } = &dict {
                self.copied += fields.len() / 8;
            }
            dict = match (key.as_ref().map(|key| &key.kind), known_key) {
                (Some(Kind::Constant(Literal::Str(name))), _) => dict.with_field(name, value),
                (_, Some(key)) => dict.with_all(Known::of_dict(key, value)),
                (_, None) => dict.with_all(value),
            };
        }
        dict
    }

    /// A lambda. Returns what is known of its result. Its first arguments are `given`.
    fn function(&mut self, node: &mut Node, given: &[Known], others: &Known) -> Known {
        let Kind::Lambda(parameters, body) = &mut node.kind else { return self.argument(node) };
        let mut variables = Vec::new();
        for (at, parameter) in parameters.iter_mut().enumerate() {
            let default = parameter.default.as_mut().map_or(Known::Nothing, |it| self.argument(it));
            let known = given.get(at).cloned().unwrap_or_else(|| default.or(others.clone()));
            variables.push((parameter.name.clone(), known));
        }
        let outer = self.variables.len();
        self.variables.extend(variables);
        let known = self.node(body);
        self.variables.truncate(outer);
        known
    }

    fn comprehension(&mut self, parts: &mut Comprehension) -> Known {
        let outer = self.variables.len();
        let copied = copied_dict(parts).map(|name| self.name(name));
        for clause in &mut parts.clauses {
            let item = self.node(&mut clause.source).item();
            self.declare(&clause.target, item);
            self.each(&mut clause.conditions);
        }
        let element = self.node(&mut parts.element);
        let known = match &mut parts.value {
            Some(value) => {
                let value = self.node(value);
                copied.unwrap_or_else(|| Known::of_dict(element, value))
            }
            None if parts.made == Made::Set => Known::Set(Box::new(element)),
            None => Known::list(element),
        };
        self.variables.truncate(outer);
        known
    }

    fn declare(&mut self, target: &Target, known: Known) {
        match target {
            Target::Name(name) => self.variables.push((name.clone(), known)),
            Target::Many(targets) => {
                for (at, target) in targets.iter().enumerate() {
                    self.copied += known.size_bytes();
                    if self.copied > COPIED_BYTES {
                        return;
                    }
                    self.declare(target, known.clone().item_at(Some(at)));
                }
            }
        }
    }

    /// An argument of a call. There `d.get` is the method, as in `max(d, key=d.get)`.
    fn argument(&mut self, node: &mut Node) -> Known {
        match &node.kind {
            Kind::Attribute(_, name) if name == "get" => self.attribute(node, true).entry(),
            _ => self.node(node),
        }
    }

    /// `target.name`. Of a method, returns what is known of its owner.
    fn attribute(&mut self, node: &mut Node, is_method: bool) -> Known {
        let Kind::Attribute(target, name) = &mut node.kind else { return Known::Other };
        let mut owner = self.node(target);
        let of_time = |it: Method| it.belongs_to(Type::DateTime) && !it.belongs_to(Type::Str);
        let is_of_time = PARTS.contains(&name.as_str()) || Method::named(name).is_some_and(of_time);
        if let Known::Text(form) = owner
            && is_of_time
        {
            self.read(target, form);
            owner = Known::Time(form);
        }
        if is_method {
            return owner;
        }
        if owner == Known::Mixed && PARTS.contains(&name.as_str()) {
            return Known::Other;
        }

        let known = owner.clone().attribute(name);
        if DICT_METHODS.contains(&name.as_str()) && owner != Known::Name("dict") {
            let name = Node::of_value(&name.as_str().into());
            *node = Node::new(Kind::Subscript(target.clone(), Box::new(name)), node.column);
            self.is_changed = true;
        }
        known
    }

    fn call(&mut self, node: &mut Node) -> Known {
        let is_written = meeting::is_written(node);
        let Kind::Call(function, arguments) = &mut node.kind else { return Known::Other };
        if is_written {
            arguments[1..].iter_mut().for_each(|it| drop(self.node(&mut it.value)));
            return Known::Mixed;
        }
        let owner = match function.kind {
            Kind::Attribute(..) => self.attribute(function, true),
            Kind::Lambda(..) => Known::Nothing,
            _ => self.node(function),
        };
        let mut given = self.arguments(function, &owner, arguments);
        match (&function.kind, owner) {
            (Kind::Attribute(..), owner) => self.method(node, owner, &given),
            (Kind::Lambda(..), _) => {
                let is_plain = |it: &&Argument| it.name.is_none() && !is_spread(it);
                let (first, others) = given.split_at(arguments.iter().take_while(is_plain).count());
                self.function(function, first, &Known::Items(others.to_vec()).item())
            }
            (_, Known::Name(name)) => {
                if ["min", "max", "sorted"].contains(&name) {
                    self.order(arguments, &mut given);
                }
                result_of_built_in(name, arguments, given)
            }
            (Kind::Name(name), _) if !self.is_variable(name) => Known::Other,
            // A function is known by its result.
            (_, result) => result,
        }
    }

    /// The arguments of a call. A lambda among them gets the items of the others.
    fn arguments(
        &mut self,
        function: &Node,
        owner: &Known,
        arguments: &mut [Argument],
    ) -> Vec<Known> {
        let is_lambda = |it: &Argument| matches!(it.value.kind, Kind::Lambda(..));
        let mut given = Vec::new();
        let mut values = Vec::new();
        for argument in arguments.iter_mut() {
            let known = (!is_lambda(argument)).then(|| self.argument(&mut argument.value));
            values.extend(known.clone().filter(|_| argument.name.is_none()));
            given.push(known.unwrap_or(Known::Nothing));
        }
        if !arguments.iter().any(is_lambda) {
            return given;
        }

        let others = match &function.kind {
            Kind::Lambda(..) if may_change(&printer::print_expression(function)) => Known::Mixed,
            _ => Known::made_of(&given),
        };
        let items = match owner {
            Known::Name("min" | "max") if values.len() > 1 => vec![Known::Items(values).item()],
            Known::Name(_) if !arguments.iter().any(is_spread) => {
                values.into_iter().map(Known::item).collect()
            }
            _ => Vec::new(),
        };
        for (argument, known) in arguments.iter_mut().zip(&mut given).filter(|it| is_lambda(it.0)) {
            self.copied += items.iter().map(Known::size_bytes).sum::<usize>();
            *known = self.function(&mut argument.value, &items, &others);
        }
        given
    }

    fn binary(&mut self, node: &mut Node) -> Known {
        let Kind::Binary(operator, left, right) = &mut node.kind else { return Known::Other };
        let (operator, mut a) = (*operator, self.node(left));
        if let (Binary::BitOr, Kind::Dict(entries)) = (operator, &mut right.kind) {
            return self.dict(a, entries);
        }
        let mut b = self.node(right);
        if operator == Binary::Subtract {
            self.same_form(vec![(&mut **left, &mut a), (&mut **right, &mut b)]);
        }
        let has_duration = a == Known::Duration || b == Known::Duration;
        for (node, known) in [(&mut **left, &mut a), (&mut **right, &mut b)] {
            let is_computed = has_duration || operator == Binary::Subtract;
            if let Known::Text(form) = *known
                && is_computed
            {
                self.read(node, form);
                *known = Known::Time(form);
            }
        }

        let compares = matches!(operator, Binary::Subtract | Binary::BitAnd | Binary::BitXor);
        if compares && a.meets(&b, self.guesses) {
            let operation = format!("{{}} {} {{}}", operator.symbol());
            let (written, known) = self.combine((left, &a), &operation, (right, &b));
            *node = written;
            return known;
        }
        Known::of_binary(operator, a, b)
    }
}

/// The positions of a slice, if its bounds are missing or constants from 0.
fn positions(bounds: &[Option<Node>; 3]) -> Option<(usize, usize)> {
    let [start, end, None] = bounds else { return None };
    let position = |bound: &Option<Node>, missing| match bound.as_ref().map(|it| &it.kind) {
        Some(Kind::Constant(Literal::Int(at))) => usize::try_from(at).ok(),
        other => other.is_none().then_some(missing),
    };
    position(start, 0).zip(position(end, usize::MAX))
}

fn is_spread(argument: &Argument) -> bool {
    matches!(argument.value.kind, Kind::Starred(_))
}

/// The result of a built-in function, where `given` is what is known of each argument.
fn result_of_built_in(name: &str, arguments: &[Argument], mut given: Vec<Known>) -> Known {
    let named = given.split_off(arguments.iter().filter(|it| it.name.is_none()).count());
    let is_maker = ["datetime", "date", "timedelta", "relativedelta"].contains(&name);
    let result = if arguments.iter().any(is_spread) && !is_maker {
        Known::made_of(&given)
    } else {
        Known::result_of_function(name, given)
    };

    let keywords = arguments.iter().filter_map(|it| it.name.as_deref());
    keywords.zip(named).fold(result, |result, (keyword, value)| match (name, keyword) {
        ("dict", _) => result.with_field(keyword, value),
        (_, "default" | "start") => result.or(value),
        _ => result,
    })
}

/// The variable `d` of `{k: v for k, v in d.items() if ...}`.
fn copied_dict(parts: &Comprehension) -> Option<&str> {
    let ([clause], Some(value)) = (&parts.clauses[..], &parts.value) else { return None };
    let Kind::Call(function, _) = &clause.source.kind else { return None };
    let Kind::Attribute(owner, method) = &function.kind else { return None };
    let (Kind::Name(k), Kind::Name(v), Kind::Name(dict)) =
        (&parts.element.kind, &value.kind, &owner.kind)
    else {
        return None;
    };
    let pair = Target::Many(vec![Target::Name(k.clone()), Target::Name(v.clone())]);
    (method == "items" && clause.target == pair).then_some(dict)
}

fn of_constant(value: &Value) -> Known {
    match value {
        Value::Null => Known::Nothing,
        Value::String(text) => of_text(text),
        Value::Array(values) => {
            Known::list(values.iter().map(of_constant).fold(Known::Nothing, Known::or))
        }
        Value::Object(_) => Known::Data,
        _ => Known::Plain,
    }
}

fn of_text(text: &str) -> Known {
    match DateTime::parse(text) {
        Some(_) => Known::Written(if text.len() > 10 { Form::Time } else { Form::Date }),
        None => Known::Plain,
    }
}
