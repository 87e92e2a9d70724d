//! Turns the constants of any lambda into parameters, so that other tests can run their cases that
//! way too. Proves that unusual texts share no program by mistake.

use crate::query::lambda::in_order;
use crate::query::plan::condition::constant;
use crate::query::syntax::ast::{Kind, Node};
use crate::query::syntax::{parser, printer};
use crate::query::{Program, Programs};
use crate::types::{Result, Value};

/// Which constants become parameters.
#[derive(Clone, Copy, Debug)]
pub(super) enum Replaced {
    /// None. The cache finds them in the text.
    Nothing,
    /// Scalars, except the names of fields.
    Operands,
    /// All scalars, and lists of them as a whole.
    Everything,
}

impl Replaced {
    pub(super) const ALL: [Replaced; 3] =
        [Replaced::Nothing, Replaced::Operands, Replaced::Everything];

    /// Compiles a lambda through a cache that has seen it with other values.
    pub(super) fn compile(self, programs: &Programs, text: &str) -> Result<Program> {
        if matches!(self, Replaced::Nothing) {
            let other = text.replace(" 1", " 7").replace(" 'a'", " 'z'");
            let _may_fail = programs.compile(&other);
            return programs.compile(text);
        }

        let (parameter, mut body) = parser::parse(text)?;
        let mut values = Vec::new();
        self.replace(&mut body, &mut values);
        let text = printer::print_lambda(&parameter, &body);
        let values = in_order(values);

        // One other value at a time, so that the code is shared if this parameter is open.
        for at in 0..values.len().min(4) {
            let mut others = values.clone();
            others[at].1 = Value::Int(77);
            let _may_fail = programs.bind(&text, &others, &[]);
        }
        programs.bind(&text, &values, &[])
    }

    fn replace(self, node: &mut Node, values: &mut Vec<(String, Value)>) {
        let is_candidate = match node.kind {
            Kind::Constant(_) | Kind::Unary(..) => true,
            Kind::List(_) => matches!(self, Replaced::Everything),
            _ => false,
        };
        let value = || constant(Program::from_tree("d", node).ok()?.code());
        // `not 1` has a constant value too, but is not written as one.
        let is_same = |value: &Value| Node::of_value(value) == *node;
        if let Some(value) = is_candidate.then(value).flatten().filter(is_same) {
            let name = format!("value_{}", values.len());
            *node = Node::new(Kind::Name(name.clone()), 0);
            return values.push((name, value));
        }

        match (self, &mut node.kind) {
            (Replaced::Operands, Kind::Subscript(target, _)) => self.replace(target, values),
            (Replaced::Operands, Kind::Call(function, _)) if matches!(&function.kind, Kind::Attribute(_, name) if name == "get") =>
                {}
            _ => node.visit_parts(&mut |part| self.replace(part, values)),
        }
    }
}

#[test]
fn a_warm_cache_changes_no_text_and_no_error() {
    let programs = Programs::default();
    let bodies = [
        "d.a == 1",
        "d.a == 01",
        "d.a == 00",
        "d.a == 1_0",
        "d.a == 0x1f",
        "d.a == 1e3",
        "d.a == 1.5",
        "d.a == 1.",
        "d.a == .5",
        "d.a == 1.5.real",
        "d.a == 1j",
        "d.a == -1",
        "d.a == 99999999999999999999999",
        "d.a == 1 # 2",
        "d.a == 1if d else 2",
        "d.a1 == 1",
        "d.a == 'x'",
        "d.a == \"x'\"",
        "d.a == ''",
        "d.a == \'\'\'x\'\'\'",
        "d.a == 'x' 'y'",
        "d.a == 'x' ''",
        "d.a == 'x\\n'",
        "d.a == r'x'",
        "d.a == b'x'",
        "d.a == f'{1}'",
        "d.a == 'x' f'y'",
        "d.a == 'x",
        "d.a == 'x\ny'",
        "d.a == 'é' and d.é == 2",
        "d.a == ('x'\n'y')",
        "d.a == 'x' u''",
        "d.a is 1",
        "d.a is 'x'",
        "d.1",
        "d.a == 1 2",
        "[1 for 1 in d]",
        "(lambda 1: 1)(1)",
        "max(1=2)",
        "d['a':'b']",
        "d.a == 1 and e",
    ];
    // The second time, each text meets the templates of all others.
    for body in bodies.iter().chain(&bodies) {
        let text = format!("lambda d: {body}");
        let shown = |program: Result<Program>| {
            program.map(|it| (it.text().to_owned(), it.with_constants().code().clone()))
        };
        assert_eq!(shown(programs.compile(&text)), shown(Program::compile(&text)), "{body}");
    }
}
