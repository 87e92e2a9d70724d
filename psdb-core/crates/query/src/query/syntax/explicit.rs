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
//! text alone ([`Known`]). Where that is not certain, nothing changes.
//!
//! Invariant: doing it again changes nothing.

use super::ast::{Argument, Binary, Comparator, Kind, Literal, Node, Target};
use super::known::{Form, Known};
use super::lexer::invalid;
use super::{parser, printer};
use crate::query::eval::datetime::DateTime;
use crate::query::eval::object::{Method, Type};
use crate::types::{Result, Value};

/// The names in what is written. Where a variable hides one, nothing is.
const USED_NAMES: [&str; 6] = ["datetime", "date", "type", "str", "len", "any"];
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

/// The lambda as it is sent; `None` if that is `text`. Also returns what is known of its result.
/// `argument` is what it gets, and `is_key` says that its results are ordered or grouped.
pub(crate) fn explicit(
    text: &str,
    values: Values<'_>,
    argument: &Known,
    is_key: bool,
) -> Result<(Option<String>, Known)> {
    let parsed = (argument.has_time() || may_change(text)).then(|| parser::parse(text));
    let Some(Ok((parameter, mut body))) = parsed else { return Ok((None, Known::Data)) };

    // The variable of the loops that are written.
    let mut own = "time".to_owned();
    while text.contains(&format!("{own}_")) {
        own.push('_');
    }
    let variables = vec![(parameter.clone(), argument.clone())];
    let mut writer = Writer { values, variables, own: own + "_", is_changed: false, copied: 0 };
    let mut result = writer.node(&mut body);
    if is_key {
        writer.key(&mut body, &mut result);
    }
    if writer.copied > COPIED_BYTES {
        let reason = "the lambda is too large once its times are written out";
        return Err(invalid(reason, 1, Some("nest fewer comparisons and lists of times")));
    }
    Ok((writer.is_changed.then(|| printer::print_lambda(&parameter, &body)), result))
}

/// False if a lambda certainly has no time, and no method of `dict` that is not called.
fn may_change(text: &str) -> bool {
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
    own: String,
    is_changed: bool,
    copied: usize,
}

impl Writer<'_> {
    fn name(&mut self, name: &str) -> Known {
        let Some((_, known)) = self.variables.iter().rev().find(|(other, _)| other == name) else {
            return (self.values)(name).map_or_else(|| Known::of_name(name), of_constant);
        };
        self.copied += known.size_bytes();
        known.clone()
    }

    fn may_write(&self) -> bool {
        let is_variable = |name: &str| self.variables.iter().any(|(other, _)| other == name);
        !USED_NAMES.iter().any(|name| is_variable(name) || (self.values)(name).is_some())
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
        fill(&mut written, node, other.unwrap_or(node));
        (*node, self.is_changed) = (written, true);
    }

    /// Reads a text as a time.
    fn read(&mut self, node: &mut Node, form: Form) {
        if self.may_write() {
            self.write(node, &form.reading("X"), None);
        }
    }

    /// Makes the times in a key of a sort or a group count as times.
    fn key(&mut self, node: &mut Node, known: &mut Known) {
        match (&mut node.kind, &mut *known) {
            (Kind::Tuple(items) | Kind::List(items), Known::Items(each))
                if items.len() == each.len() =>
            {
                items.iter_mut().zip(each).for_each(|(item, known)| self.key(item, known));
            }
            (_, Known::Text(form @ (Form::Time | Form::Either))) if self.may_write() => {
                self.write(node, &format!("X and ({})", form.reading("X")), None);
            }
            _ => {}
        }
    }

    fn node(&mut self, node: &mut Node) -> Known {
        match &mut node.kind {
            _ if self.copied > COPIED_BYTES => Known::Other,
            Kind::Constant(Literal::None) => Known::Nothing,
            Kind::Constant(Literal::Str(text)) => of_text(text),
            Kind::Name(name) => self.name(name),
            Kind::Attribute(..) => self.attribute(node, false),
            Kind::Subscript(target, index) => {
                let target = self.node(target);
                self.node(index);
                match &index.kind {
                    Kind::Constant(Literal::Str(name)) => target.field(name),
                    Kind::Slice(_) => target.slice(),
                    Kind::Constant(Literal::Int(at)) => target.item_at(usize::try_from(at).ok()),
                    _ => target.item(),
                }
            }

            // Here a text can meet a time.
            Kind::Call(..) => self.call(node),
            Kind::Compare(..) => self.compare(node),
            Kind::Binary(operator, left, right) => self.binary(*operator, left, right),

            // These pass on what is known of their parts.
            Kind::Or(operands) => self.each(operands).into_iter().fold(Known::Nothing, Known::or),
            Kind::And(operands) => self.each(operands).pop().unwrap_or(Known::Other),
            Kind::Conditional(parts) => {
                self.node(&mut parts.condition);
                self.node(&mut parts.then).or(self.node(&mut parts.otherwise))
            }
            Kind::List(items) | Kind::Tuple(items) | Kind::Set(items) => {
                let each = self.each(items);
                if items.iter().any(|item| matches!(item.kind, Kind::Starred(_))) {
                    return Known::list(Known::Items(each).item());
                }
                Known::Items(each)
            }
            Kind::Starred(list) => self.node(list).item(),
            Kind::Dict(entries) => self.dict(entries),
            Kind::Comprehension(_) | Kind::Lambda(..) => self.scope(node),
            _ => {
                node.visit_parts(&mut |part| drop(self.node(part)));
                Known::Other
            }
        }
    }

    fn each(&mut self, nodes: &mut [Node]) -> Vec<Known> {
        nodes.iter_mut().map(|node| self.node(node)).collect()
    }

    fn dict(&mut self, entries: &mut [(Option<Node>, Node)]) -> Known {
        let mut dict = Known::Nothing;
        for (key, value) in entries {
            if let Some(key) = key {
                self.node(key);
            }
            dict = match (key.as_ref().map(|key| &key.kind), self.node(value)) {
                (Some(Kind::Constant(Literal::Str(name))), value) => dict.with_field(name, value),
                (None, more) if dict == Known::Nothing => more,
                // It may replace any earlier field.
                _ => Known::Data,
            };
        }
        dict
    }

    /// A comprehension or a lambda, with its variables.
    fn scope(&mut self, node: &mut Node) -> Known {
        let outer = self.variables.len();
        let mut known = Known::Other;
        if let Kind::Lambda(parameters, body) = &mut node.kind {
            parameters
                .iter_mut()
                .flat_map(|it| &mut it.default)
                .for_each(|it| drop(self.argument(it)));
            self.variables.extend(parameters.iter().map(|it| (it.name.clone(), Known::Data)));
            self.node(body);
        } else if let Kind::Comprehension(parts) = &mut node.kind {
            for clause in &mut parts.clauses {
                let item = self.node(&mut clause.source).item();
                self.declare(&clause.target, item);
                self.each(&mut clause.conditions);
            }
            let element = self.node(&mut parts.element);
            let value = parts.value.as_mut().map(|value| self.node(value));
            known = if value.is_none() { Known::list(element) } else { Known::Data };
        }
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
            Kind::Attribute(_, name) if name == "get" => self.attribute(node, true),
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

        let known = owner.clone().attribute(name);
        if DICT_METHODS.contains(&name.as_str()) && owner != Known::Name("dict") {
            let name = Node::of_value(&name.as_str().into());
            *node = Node::new(Kind::Subscript(target.clone(), Box::new(name)), node.column);
            self.is_changed = true;
        }
        known
    }

    fn call(&mut self, node: &mut Node) -> Known {
        let Kind::Call(function, arguments) = &mut node.kind else { return Known::Other };
        let is_method = matches!(function.kind, Kind::Attribute(..));
        let owner = if is_method { self.attribute(function, true) } else { self.node(function) };
        let mut given: Vec<_> =
            arguments.iter_mut().map(|it| self.argument(&mut it.value)).collect();

        if let Kind::Attribute(_, method) = &function.kind {
            return match (method.as_str(), arguments.first().map(|it| &it.value.kind)) {
                ("get", Some(Kind::Constant(Literal::Str(name)))) => {
                    owner.field(name).or(given.into_iter().nth(1).unwrap_or(Known::Nothing))
                }
                _ => owner.result_of(method),
            };
        }
        let Known::Name(name) = owner else { return Known::Other };
        let has_key = arguments.iter().any(|it| it.name.as_deref() == Some("key"));
        let by_position = arguments.iter().filter(|it| it.name.is_none()).count();
        if ["min", "max", "sorted"].contains(&name) && !has_key && self.may_write() {
            match given.first().cloned().map(Known::item) {
                _ if by_position > 1 => {
                    let nodes = arguments.iter_mut().map(|it| &mut it.value);
                    self.same_form(nodes.zip(&mut given).collect());
                }
                Some(Known::Text(form @ (Form::Time | Form::Either))) => {
                    let (mut value, own) = (Node::of_value(&Value::Null), self.own.clone());
                    self.write(&mut value, &format!("lambda {own}: {}", form.reading(&own)), None);
                    arguments.push(Argument { name: Some("key".into()), value });
                }
                _ => {}
            }
        }
        given.truncate(by_position);
        Known::result_of_function(name, given)
    }

    fn binary(&mut self, operator: Binary, left: &mut Node, right: &mut Node) -> Known {
        let (mut a, mut b) = (self.node(left), self.node(right));
        if operator == Binary::Subtract {
            self.same_form(vec![(&mut *left, &mut a), (&mut *right, &mut b)]);
        }
        let has_duration = a == Known::Duration || b == Known::Duration;
        for (node, known) in [(left, &mut a), (right, &mut b)] {
            let is_computed = has_duration || operator == Binary::Subtract;
            if let Known::Text(form) = *known
                && is_computed
            {
                self.read(node, form);
                *known = Known::Time(form);
            }
        }
        Known::of_binary(operator, a, b)
    }

    /// Reads as times the texts among values that meet a time.
    fn same_form(&mut self, operands: Vec<(&mut Node, &mut Known)>) {
        let Some(common) = Known::common_form(operands.iter().map(|it| &*it.1)) else { return };
        for (node, known) in operands {
            if let Some(form) = known.form_to_read(common) {
                self.read(node, form);
                *known = Known::Time(form);
            }
        }
    }

    fn compare(&mut self, node: &mut Node) -> Known {
        let Kind::Compare(first, rest) = &mut node.kind else { return Known::Other };
        let mut a = self.node(first);
        let mut others: Vec<_> = rest.iter_mut().map(|(_, node)| self.node(node)).collect();
        match (&mut rest[..], &others[..]) {
            _ if !self.may_write() => {}
            ([(comparator, right)], [b]) if is_equality(*comparator) => {
                let mut test = (**first).clone();
                if self.equality((&mut test, &a), *comparator, (right, b)) {
                    *node = test;
                }
            }
            (rest, _) if rest.iter().all(|it| it.0.holds(std::cmp::Ordering::Equal).is_some()) => {
                let rest = rest.iter_mut().map(|(_, node)| node).zip(&mut others);
                self.same_form(std::iter::once((&mut **first, &mut a)).chain(rest).collect());
            }
            _ => {}
        }
        Known::Other
    }

    /// Makes `left` the whole test, if that compares a text with a time. Unlike an order, it raises
    /// for no value of another type.
    fn equality(
        &mut self,
        (left, a): (&mut Node, &Known),
        comparator: Comparator,
        (right, b): (&Node, &Known),
    ) -> bool {
        let is_membership = matches!(comparator, Comparator::In | Comparator::NotIn);
        let item = if is_membership { b.clone().item() } else { b.clone() };
        let Some(common) = Known::common_form([a, &item].into_iter()) else { return false };
        let [x, y] = [a, &item].map(|known| known.form_to_read(common));
        if x.is_none() && y.is_none() {
            return false;
        }

        let own = self.own.clone();
        let other = if is_membership && y.is_some() { own.as_str() } else { "Y" };
        let mut tests: Vec<_> = [(x, "X"), (y, other)]
            .iter()
            .filter_map(|(form, name)| form.map(|it| it.test(name)))
            .collect();
        let read = |form: Option<Form>, name: &str| {
            form.map_or(name.to_owned(), |it| format!("({})", it.reading(name)))
        };
        let symbol = if is_membership && y.is_none() { "in" } else { "==" };
        tests.push(format!("{} {symbol} {}", read(x, "X"), read(y, other)));
        let mut template = tests.join(" and ");
        if x.is_some() && y.is_some() {
            // Two nulls are equal, and so are two texts that are no times.
            template = format!("X == {other} or {template}");
        }
        if other == own {
            template = format!("any({template} for {own} in Y)");
        }
        if matches!(comparator, Comparator::NotEqual | Comparator::NotIn) {
            template = format!("not ({template})");
        }
        self.write(left, &template, Some(right));
        true
    }
}

fn is_equality(comparator: Comparator) -> bool {
    use Comparator::{Equal, In, NotEqual, NotIn};
    matches!(comparator, Equal | NotEqual | In | NotIn)
}

fn of_constant(value: &Value) -> Known {
    match value {
        Value::Null => Known::Nothing,
        Value::String(text) => of_text(text),
        Value::Array(values) => {
            Known::list(values.iter().map(of_constant).fold(Known::Nothing, Known::or))
        }
        _ => Known::Other,
    }
}

fn of_text(text: &str) -> Known {
    match DateTime::parse(text) {
        Some(_) => Known::Written(if text.len() > 10 { Form::Time } else { Form::Date }),
        None => Known::Other,
    }
}
