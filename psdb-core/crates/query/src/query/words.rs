//! The names that a lambda can use, for editors that complete them.
//!
//! **See also:** `docs/query-language.md`, which explains each.

use super::eval::object::{Builtin, Method, Type};
use super::search::FUNCTIONS;

/// The names of all methods, such as `startswith`.
pub fn methods() -> impl Iterator<Item = &'static str> {
    Method::ALL.iter().map(|method| method.name())
}

/// The names of all functions, and of the types that can be called, such as `len` and `int`.
pub fn functions() -> impl Iterator<Item = &'static str> {
    let is_callable = |name: &&str| !matches!(*name, "NoneType" | "object");
    let types = Type::NAMED.iter().map(|(name, _)| *name).filter(is_callable);
    Builtin::ALL.iter().map(|function| function.name()).chain(types).chain(FUNCTIONS)
}

#[cfg(test)]
mod tests {
    //! Proves that the names are those of the language.

    use super::{functions, methods};
    use crate::query::Program;

    #[test]
    fn every_name_compiles() {
        for name in methods() {
            let text = format!("lambda d: d['x'].{name}()");
            let compiled = Program::compile(&text);
            // A method may need arguments, but it is known.
            let unknown = compiled.is_err_and(|error| error.to_string().contains("not supported"));
            assert!(!unknown, "{text}");
        }
        for name in functions() {
            let unknown = Program::compile(&format!("lambda d: {name}(d['x'])"))
                .is_err_and(|error| error.to_string().contains("unknown name"));
            assert!(!unknown, "{name}");
        }
    }
}
