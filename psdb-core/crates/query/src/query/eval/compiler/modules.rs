//! Compiles the members of `re`, `math` and `datetime`, and computes them where they have
//! constants. So an index serves `d["at"] > (now - timedelta(days=7)).timestamp()`.
//!
//! The name `datetime` is both the module and its type: `datetime.datetime.now()` and
//! `datetime.now()` are the same.
//!
//! **See also:** `syntax::fixed`, which puts the values of parameters into such expressions.

use super::{Compiler, names};
use crate::query::eval::code::{Arguments, Code};
use crate::query::eval::datetime::time::Time;
use crate::query::eval::object::{Builtin, Type};
use crate::query::eval::{math, regex_syntax};
use crate::query::syntax::ast::{Kind, Node};
use crate::query::syntax::lexer::invalid;
use crate::query::syntax::now;
use crate::types::{Error, Result};

impl Compiler<'_> {
    /// The module, or the type of the module `datetime`, that `node` names.
    pub(super) fn module_name<'n>(&self, node: &'n Node) -> Option<&'n str> {
        let is_type = |name: &str| names::type_named(name).is_some_and(Type::is_time);
        match &node.kind {
            Kind::Name(name) if !self.is_bound(name) => {
                (name == "re" || name == "math" || is_type(name)).then_some(name)
            }
            Kind::Attribute(target, name) if is_type(name) => {
                (self.module_name(target) == Some("datetime")).then_some(name)
            }
            _ => None,
        }
    }

    /// Refuses `date > "2024"`: the name is that of a type, but a field is meant.
    pub(super) fn check_not_a_field(&self, a: &Node, b: &Node) -> Result<()> {
        for (node, other) in [(a, b), (b, a)] {
            if let (Kind::Name(name), Kind::Constant(_)) = (&node.kind, &other.kind)
                && matches!(self.named_type(node), Some(Type::Date | Type::TimeZone))
            {
                return Err(names::unknown_name(name, self.parameter, node.column));
            }
        }
        Ok(())
    }

    /// Computes an expression of `datetime` or `math` whose parts are constants. `has_known` says
    /// whether such an expression is among its parts.
    pub(super) fn fold_call(&mut self, code: Code, has_known: bool) -> Code {
        let is_known = |code: &Code| {
            code.is_constant() || matches!(code, Code::Time(_)) || code.time_text().is_some()
        };
        let are_known = |Arguments { by_position, by_name }: &Arguments| {
            by_position.iter().all(|it| !it.spread && is_known(&it.code))
                && by_name.iter().all(|(_, code)| is_known(code))
        };
        let is_time = |code: &Code| is_known(code) && !code.is_constant();

        let is_constant = match &code {
            Code::Call(call) => {
                let is_pure = match call.function {
                    Code::Type(Type::Int | Type::Str) | Code::Builtin(Builtin::Round) => has_known,
                    Code::Type(kind) => kind.is_about_time(),
                    Code::Builtin(it) => it.name().contains('.') && !it.name().starts_with("re."),
                    _ => false,
                };
                is_pure && are_known(&call.arguments)
            }
            Code::MethodCall(call) => is_time(&call.receiver) && are_known(&call.arguments),
            Code::Attribute(operand, _) | Code::Unary(_, operand) => is_time(operand),
            Code::Binary(_, a, b) => is_known(a) && is_known(b) && (is_time(a) || is_time(b)),
            _ => false,
        };
        if !is_constant || !self.folds_calls {
            return code;
        }
        self.known += 1;
        // A plan shows this time as it is written.
        if code.time_text().is_some() { code } else { self.computed(code) }
    }
}

/// The code of `module.name`. `is_hidden` says whether a variable is named `datetime`.
pub(super) fn member(module: &str, name: &str, is_hidden: bool, column: u32) -> Result<Code> {
    let full = format!("{module}.{name}");
    let kind = names::type_named(name).filter(|kind| module == "datetime" && kind.is_time());
    let code = (Builtin::named(&full).map(Code::Builtin))
        .or(kind.map(Code::Type))
        .or(math::constant(&full).map(Code::Float))
        .or(regex_syntax::flag_named(&full).map(Code::Int))
        .or(Time::named(&full).map(|time| Code::Time(Box::new(time))));
    code.ok_or_else(|| {
        if module.starts_with("date") && now::of_timestamp(name).is_some() {
            return no_present_time(&full, is_hidden, column);
        }
        let hint = Some("docs/query-language.md lists what re, math and datetime have");
        invalid(format!("'{full}' is not supported"), column, hint)
    })
}

/// The error for `now` in a lambda that has no value for it.
pub(super) fn no_present_time(name: &str, is_hidden: bool, column: u32) -> Error {
    let hint = if is_hidden {
        "give the variable datetime another name"
    } else {
        "indexes and rules depend only on the document; compare with now in the query"
    };
    invalid(format!("'{name}' cannot be used here"), column, Some(hint))
}
