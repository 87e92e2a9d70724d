//! The names of types, and the errors for names that PSDB does not know.
//!
//! **See also:** [`crate::query::eval::object::types`] for built-in functions and methods.

use crate::query::eval::object::{Builtin, Type};
use crate::query::syntax::lexer::invalid;
use crate::types::Error;

/// The type with this name. `NoneType` is not a name in Python.
pub(super) fn type_named(name: &str) -> Option<Type> {
    let named = Type::NAMED.iter().find(|(other, kind)| *other == name && *kind != Type::NoneType);
    named.map(|(_, kind)| *kind)
}

/// Methods of Python's types that PSDB does not support. They are refused by name: on a dict, such
/// a call would read a field instead, which differs from Python.
const PYTHON_METHODS: [&str; 62] = [
    "add",
    "append",
    "as_integer_ratio",
    "bit_count",
    "bit_length",
    "center",
    "clear",
    "close",
    "conjugate",
    "copy",
    "ctime",
    "difference_update",
    "discard",
    "dst",
    "encode",
    "end",
    "expand",
    "expandtabs",
    "extend",
    "format_map",
    "from_bytes",
    "fromhex",
    "fromkeys",
    "groupdict",
    "hex",
    "insert",
    "intersection_update",
    "is_integer",
    "isascii",
    "isdecimal",
    "isidentifier",
    "isnumeric",
    "isprintable",
    "istitle",
    "ljust",
    "maketrans",
    "mro",
    "pop",
    "popitem",
    "remove",
    "reverse",
    "rjust",
    "rpartition",
    "send",
    "setdefault",
    "sort",
    "span",
    "start",
    "strptime",
    "swapcase",
    "symmetric_difference_update",
    "throw",
    "time",
    "timetuple",
    "timetz",
    "to_bytes",
    "translate",
    "tzname",
    "update",
    "utctimetuple",
    "combine",
    "today",
];

/// Whether `name` is a method of Python that PSDB does not support.
pub(super) fn is_python_method(name: &str) -> bool {
    PYTHON_METHODS.contains(&name)
}

/// The error for a method of Python that PSDB does not support, with a hint.
pub(super) fn unsupported_method(name: &str, column: u32) -> Error {
    let hint = match name {
        "append" | "add" | "extend" | "insert" | "update" | "pop" | "remove" | "clear"
        | "setdefault" | "popitem" | "discard" | "sort" | "reverse" => {
            "a lambda changes nothing; make a new value, such as [*old, new] or sorted(old)"
        }
        "center" | "ljust" | "rjust" => "write f\"{text:<10}\", f\"{text:^10}\" or f\"{text:>10}\"",
        _ => "docs/query-language.md lists the methods",
    };
    invalid(format!("method '{name}' is not supported"), column, Some(hint))
}

/// The error for a name that is neither a variable nor a built-in, with a hint.
pub(super) fn unknown_name(name: &str, parameter: &str, column: u32) -> Error {
    let hint = match name {
        "true" => "write True".to_owned(),
        "false" => "write False".to_owned(),
        "null" | "none" | "nil" | "undefined" => "write None".to_owned(),
        "zoneinfo" | "pytz" | "gettz" => "write ZoneInfo(\"Europe/Paris\")".to_owned(),
        "dateutil" => "write relativedelta(months=1) or ZoneInfo(\"Europe/Paris\")".to_owned(),
        "math" | "re" => format!("{name} is a module; write the name of a function after it"),
        "search" => format!(
            "write search.matches(...) for the function, or {parameter}[\"search\"] for a field"
        ),
        "UTC" => "write timezone.utc".to_owned(),
        _ if Builtin::named(&format!("math.{name}")).is_some() => {
            format!("write math.{name} for the function, or {parameter}[\"{name}\"] for a field")
        }
        "eval" | "exec" | "compile" | "open" | "input" | "print" | "getattr" | "setattr"
        | "globals" | "locals" | "vars" | "breakpoint" => "a lambda only computes".to_owned(),
        "frozenset" | "next" | "iter" | "repr" | "ascii" | "format" | "chr" | "ord" | "hash"
        | "id" | "hex" | "oct" | "bin" | "divmod" | "slice" | "bytes" | "complex" | "callable"
        | "hasattr" | "dir" | "super" => {
            "PSDB does not have this function; docs/query-language.md lists what there is"
                .to_owned()
        }
        _ => format!("write {parameter}[\"{name}\"] for a field, or \"{name}\" for a string"),
    };
    invalid(format!("unknown name '{name}'"), column, Some(&hint))
}

/// The error for a method that no value has. The hint has Python's words for those of JavaScript.
pub(crate) fn unknown_method(name: &str, column: u32) -> Error {
    let hint = match name {
        "includes" | "contains" => "write x in d[\"field\"]",
        "length" | "size" | "len" => "write len(d[\"field\"])",
        "some" => "write any(... for x in d[\"field\"])",
        "every" => "write all(... for x in d[\"field\"])",
        "map" | "filter" => "write [... for x in d[\"field\"] if ...]",
        "has" | "hasOwnProperty" | "has_key" => "write \"field\" in d",
        "toLowerCase" => "write lower()",
        "toUpperCase" => "write upper()",
        "startsWith" | "starts_with" => "write startswith()",
        "endsWith" | "ends_with" => "write endswith()",
        "trim" => "write strip()",
        _ => "docs/query-language.md lists the methods",
    };
    invalid(format!("no value has a method '{name:.100}'"), column, Some(hint))
}
