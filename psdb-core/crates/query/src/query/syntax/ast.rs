//! The syntax tree of a lambda. The parser creates it from text, `expr` builds it in Rust, and the
//! printer turns it into text again.
//!
//! Names are still text here; the compiler resolves them. Every node knows the column at which it
//! begins. Two nodes are equal even if their columns differ, so a tree that is printed and parsed
//! again equals the first one.

use std::cmp::Ordering;

use num_bigint::BigInt;

use crate::types::Value;

/// An expression and its place in the text.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) kind: Kind,
    /// The character at which it begins, from 1. It is 0 if the node was built in Rust.
    pub(crate) column: u32,
    /// How many levels of expressions the node has, including itself.
    pub(crate) height: usize,
}

impl PartialEq for Node {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind
    }
}

/// The kind of an expression, with its parts.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    Constant(Literal),
    Name(String),
    FString(Vec<Part>),
    List(Vec<Node>),
    Tuple(Vec<Node>),
    Set(Vec<Node>),
    /// Keys and values. An entry without a key is `**value`.
    Dict(Vec<(Option<Node>, Node)>),
    /// `*value` in a list, a tuple, a set or a call.
    Starred(Box<Node>),
    Comprehension(Box<Comprehension>),
    Attribute(Box<Node>, String),
    Subscript(Box<Node>, Box<Node>),
    Slice(Box<[Option<Node>; 3]>),
    Call(Box<Node>, Vec<Argument>),
    Unary(Unary, Box<Node>),
    Binary(Binary, Box<Node>, Box<Node>),
    And(Vec<Node>),
    Or(Vec<Node>),
    /// `first op next op next ...`; every operand is evaluated at most once.
    Compare(Box<Node>, Vec<(Comparator, Node)>),
    Conditional(Box<Conditional>),
    Lambda(Vec<Parameter>, Box<Node>),
}

/// A constant in the text.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Literal {
    None,
    Bool(bool),
    Int(BigInt),
    Float(f64),
    Str(String),
}

/// A part of an f-string.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Part {
    Text(String),
    Field { value: Node, conversion: Option<char>, spec: Vec<Part> },
}

/// `element for target in source if condition ...`, in any kind of brackets.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Comprehension {
    pub(crate) made: Made,
    /// The element that is collected. In a dict, the key.
    pub(crate) element: Node,
    /// In a dict, the value.
    pub(crate) value: Option<Node>,
    pub(crate) clauses: Vec<Clause>,
}

/// The kind of value that a comprehension creates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Made {
    List,
    Set,
    Dict,
    Generator,
}

/// `for target in source if conditions`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Clause {
    pub(crate) target: Target,
    pub(crate) source: Node,
    pub(crate) conditions: Vec<Node>,
}

/// The names that `for` assigns.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Target {
    Name(String),
    Many(Vec<Target>),
}

/// `then if condition else otherwise`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Conditional {
    pub(crate) condition: Node,
    pub(crate) then: Node,
    pub(crate) otherwise: Node,
}

/// An argument of a call, by position or by name.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Argument {
    pub(crate) name: Option<String>,
    pub(crate) value: Node,
}

/// A parameter of a lambda.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Parameter {
    pub(crate) name: String,
    pub(crate) default: Option<Node>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unary {
    Not,
    Negative,
    Positive,
    Invert,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Binary {
    Add,
    Subtract,
    Multiply,
    Divide,
    FloorDivide,
    Modulo,
    Power,
    ShiftLeft,
    ShiftRight,
    BitAnd,
    BitOr,
    BitXor,
}

impl Binary {
    pub(crate) const ALL: [Binary; 12] = [
        Binary::Add,
        Binary::Subtract,
        Binary::Multiply,
        Binary::Divide,
        Binary::FloorDivide,
        Binary::Modulo,
        Binary::Power,
        Binary::ShiftLeft,
        Binary::ShiftRight,
        Binary::BitAnd,
        Binary::BitOr,
        Binary::BitXor,
    ];

    /// The operator as text.
    pub(crate) fn symbol(self) -> &'static str {
        match self {
            Binary::Add => "+",
            Binary::Subtract => "-",
            Binary::Multiply => "*",
            Binary::Divide => "/",
            Binary::FloorDivide => "//",
            Binary::Modulo => "%",
            Binary::Power => "**",
            Binary::ShiftLeft => "<<",
            Binary::ShiftRight => ">>",
            Binary::BitAnd => "&",
            Binary::BitOr => "|",
            Binary::BitXor => "^",
        }
    }

    /// How tightly the operator binds. Comparisons have 4.
    pub(crate) fn precedence(self) -> u8 {
        match self {
            Binary::BitOr => 5,
            Binary::BitXor => 6,
            Binary::BitAnd => 7,
            Binary::ShiftLeft | Binary::ShiftRight => 8,
            Binary::Add | Binary::Subtract => 9,
            Binary::Multiply | Binary::Divide | Binary::FloorDivide | Binary::Modulo => 10,
            Binary::Power => 12,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparator {
    Equal,
    NotEqual,
    Less,
    LessEqual,
    Greater,
    GreaterEqual,
    In,
    NotIn,
    Is,
    IsNot,
}

impl Comparator {
    /// The operator as text.
    pub(crate) fn symbol(self) -> &'static str {
        match self {
            Comparator::Equal => "==",
            Comparator::NotEqual => "!=",
            Comparator::Less => "<",
            Comparator::LessEqual => "<=",
            Comparator::Greater => ">",
            Comparator::GreaterEqual => ">=",
            Comparator::In => "in",
            Comparator::NotIn => "not in",
            Comparator::Is => "is",
            Comparator::IsNot => "is not",
        }
    }

    /// Whether the comparison is true for two values of this order. Returns `None` if the operator
    /// does not depend on an order.
    pub(crate) fn holds(self, order: Ordering) -> Option<bool> {
        match self {
            Comparator::Equal => Some(order.is_eq()),
            Comparator::NotEqual => Some(order.is_ne()),
            Comparator::Less => Some(order.is_lt()),
            Comparator::LessEqual => Some(order.is_le()),
            Comparator::Greater => Some(order.is_gt()),
            Comparator::GreaterEqual => Some(order.is_ge()),
            Comparator::In | Comparator::NotIn | Comparator::Is | Comparator::IsNot => None,
        }
    }

    /// The operator with the same meaning after both sides are exchanged: `<` becomes `>`.
    pub(crate) fn mirrored(self) -> Comparator {
        match self {
            Comparator::Less => Comparator::Greater,
            Comparator::LessEqual => Comparator::GreaterEqual,
            Comparator::Greater => Comparator::Less,
            Comparator::GreaterEqual => Comparator::LessEqual,
            other => other,
        }
    }
}

impl Node {
    pub(crate) fn new(kind: Kind, column: u32) -> Node {
        let height = 1 + kind.children_height();
        Node { kind, column, height }
    }

    /// The constant expression that has this value.
    pub(crate) fn of_value(value: &Value) -> Node {
        let node = |kind| Node::new(kind, 0);
        let constant = |literal| node(Kind::Constant(literal));
        // In Python a minus is an operator, also before a number.
        let negative = |literal| node(Kind::Unary(Unary::Negative, Box::new(constant(literal))));
        let text = |text: &str| constant(Literal::Str(text.to_owned()));
        match value {
            Value::Null => constant(Literal::None),
            Value::Bool(value) => constant(Literal::Bool(*value)),
            Value::Int(value) if *value < 0 => negative(Literal::Int(-BigInt::from(*value))),
            Value::Int(value) => constant(Literal::Int(BigInt::from(*value))),
            Value::Float(value) if value.is_nan() => {
                let float = Box::new(node(Kind::Name("float".to_owned())));
                node(Kind::Call(float, vec![Argument { name: None, value: text("nan") }]))
            }
            Value::Float(value) if value.is_sign_negative() => negative(Literal::Float(-value)),
            Value::Float(value) => constant(Literal::Float(*value)),
            Value::String(value) => text(value),
            Value::Array(values) => node(Kind::List(values.iter().map(Node::of_value).collect())),
            Value::Object(fields) => {
                let entry =
                    |(name, value): &(String, Value)| (Some(text(name)), Node::of_value(value));
                node(Kind::Dict(fields.iter().map(entry).collect()))
            }
        }
    }

    /// Calls `visit` with each expression that is a direct part of this one. `visit` must not
    /// change their heights.
    pub(crate) fn visit_parts(&mut self, visit: &mut dyn FnMut(&mut Node)) {
        match &mut self.kind {
            Kind::Constant(_) | Kind::Name(_) => {}
            Kind::FString(parts) => Part::visit_values(parts, visit),
            Kind::List(nodes)
            | Kind::Tuple(nodes)
            | Kind::Set(nodes)
            | Kind::And(nodes)
            | Kind::Or(nodes) => nodes.iter_mut().for_each(visit),
            Kind::Dict(entries) => {
                entries
                    .iter_mut()
                    .flat_map(|(key, value)| key.iter_mut().chain([value]))
                    .for_each(visit);
            }
            Kind::Starred(node) | Kind::Attribute(node, _) | Kind::Unary(_, node) => visit(node),
            Kind::Comprehension(parts) => {
                visit(&mut parts.element);
                parts.value.iter_mut().for_each(&mut *visit);
                for clause in &mut parts.clauses {
                    visit(&mut clause.source);
                    clause.conditions.iter_mut().for_each(&mut *visit);
                }
            }
            Kind::Subscript(a, b) | Kind::Binary(_, a, b) => {
                visit(a);
                visit(b);
            }
            Kind::Slice(parts) => parts.iter_mut().flatten().for_each(visit),
            Kind::Call(function, arguments) => {
                visit(function);
                arguments.iter_mut().map(|argument| &mut argument.value).for_each(visit);
            }
            Kind::Compare(first, rest) => {
                visit(first);
                rest.iter_mut().map(|(_, node)| node).for_each(visit);
            }
            Kind::Conditional(parts) => {
                visit(&mut parts.condition);
                visit(&mut parts.then);
                visit(&mut parts.otherwise);
            }
            Kind::Lambda(parameters, body) => {
                parameters.iter_mut().filter_map(|p| p.default.as_mut()).for_each(&mut *visit);
                visit(body);
            }
        }
    }
}

impl Kind {
    /// The height of the highest child.
    fn children_height(&self) -> usize {
        fn highest<'a>(nodes: impl IntoIterator<Item = &'a Node>) -> usize {
            nodes.into_iter().map(|node| node.height).max().unwrap_or(0)
        }
        match self {
            Kind::Constant(_) | Kind::Name(_) => 0,
            Kind::FString(parts) => parts.iter().map(Part::height).max().unwrap_or(0),
            Kind::List(nodes)
            | Kind::Tuple(nodes)
            | Kind::Set(nodes)
            | Kind::And(nodes)
            | Kind::Or(nodes) => highest(nodes),
            Kind::Dict(entries) => {
                highest(entries.iter().flat_map(|(key, value)| key.iter().chain(Some(value))))
            }
            Kind::Starred(node) | Kind::Attribute(node, _) | Kind::Unary(_, node) => node.height,
            Kind::Comprehension(parts) => {
                let clauses = parts.clauses.iter();
                let clauses =
                    clauses.flat_map(|clause| clause.conditions.iter().chain([&clause.source]));
                highest(clauses.chain([&parts.element]).chain(&parts.value))
            }
            Kind::Subscript(a, b) | Kind::Binary(_, a, b) => a.height.max(b.height),
            Kind::Slice(parts) => highest(parts.iter().flatten()),
            Kind::Call(function, arguments) => {
                function.height.max(highest(arguments.iter().map(|argument| &argument.value)))
            }
            Kind::Compare(first, rest) => {
                first.height.max(highest(rest.iter().map(|(_, node)| node)))
            }
            Kind::Conditional(parts) => highest([&parts.condition, &parts.then, &parts.otherwise]),
            Kind::Lambda(parameters, body) => {
                body.height.max(highest(parameters.iter().filter_map(|p| p.default.as_ref())))
            }
        }
    }
}

impl Part {
    fn visit_values(parts: &mut [Part], visit: &mut dyn FnMut(&mut Node)) {
        for part in parts {
            if let Part::Field { value, spec, .. } = part {
                visit(value);
                Part::visit_values(spec, visit);
            }
        }
    }

    fn height(&self) -> usize {
        match self {
            Part::Text(_) => 0,
            Part::Field { value, spec, .. } => {
                value.height.max(spec.iter().map(Part::height).max().unwrap_or(0))
            }
        }
    }
}
