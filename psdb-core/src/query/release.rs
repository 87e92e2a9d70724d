//! Finds the lambdas that a worker of release 0.1.1 refuses, or for which it has other results.
//!
//! The answer comes from the syntax alone. Where that leaves a doubt about times, a lambda counts
//! as new. A pattern that comes from a document is not seen.
//!
//! **See also:** `client::route::features`, which holds these lambdas back during an upgrade.

use super::eval::object::Method;
use super::eval::regex_syntax;
use super::index_lambda::computes_with_times;
use super::lambda::{Named, value_in};
use super::syntax::ast::{Argument, Binary, Kind, Literal, Node, Part};
use super::syntax::bind::{Room, bind};
use super::syntax::now::NOW;
use super::syntax::parser;
use super::syntax::slots::Slots;
use crate::types::Value;

/// The global names that release 0.1.1 does not have.
const NEW_NAMES: [&str; 4] = ["date", "timedelta", "timezone", "math"];

/// Whether a lambda with these values of its parameters needs release 0.1.2.
pub(super) fn is_new(text: &str, values: &[Named]) -> bool {
    if value_in(values, NOW).is_some() {
        return true;
    }
    let is_module = |name: &str| name == "re" || name == "datetime" || NEW_NAMES.contains(&name);
    let mut words = text.split(|c: char| !c.is_alphanumeric() && c != '_');
    if !words.any(|word| is_module(word) || Method::named(word).is_some_and(Method::is_new)) {
        return false;
    }

    let Ok((parameter, body)) = parser::parse(text) else { return false };
    let slots = Slots::default();
    let value = |name: &str| value_in(values, name);
    let Ok((mut body, _)) = bind(&parameter, body, (&value, &slots), Room::Values) else {
        return true;
    };
    let module = |name: &str| is_module(name).then_some(&Value::Null);
    let Ok((_, used)) = bind(&parameter, body.clone(), (&module, &slots), Room::Values) else {
        return true;
    };
    NEW_NAMES.iter().any(|name| used.contains_key(*name))
        || has(&mut body, &|node| called(node).is_some_and(|(method, _)| method.is_new()))
        || used.contains_key("re") && has(&mut body, &is_new_in_re)
        || used.contains_key("datetime")
            && computes_with_times(&mut body, true)
            && has(&mut body, &is_new_for_times)
}

/// Whether an expression or any part of it passes a test.
fn has(node: &mut Node, test: &dyn Fn(&Node) -> bool) -> bool {
    let mut found = test(node);
    node.visit_parts(&mut |part| found = found || has(part, test));
    found
}

fn is_name(node: &Node, name: &str) -> bool {
    matches!(&node.kind, Kind::Name(it) if it == name)
}

/// The method that an expression calls, and its arguments.
fn called(node: &Node) -> Option<(Method, &[Argument])> {
    let Kind::Call(function, arguments) = &node.kind else { return None };
    let Kind::Attribute(_, name) = &function.kind else { return None };
    Some((Method::named(name)?, arguments))
}

fn is_new_in_re(node: &Node) -> bool {
    match &node.kind {
        Kind::Attribute(target, name) => {
            is_name(target, "re") && !["search", "match", "fullmatch"].contains(&&**name)
        }
        Kind::Call(function, arguments) => match &function.kind {
            Kind::Attribute(target, _) if is_name(target, "re") => arguments.len() > 2,
            Kind::Attribute(_, name) => name == "group" && arguments.len() > 1,
            _ => false,
        },
        Kind::Constant(Literal::Str(text)) => regex_syntax::is_new(text),
        Kind::FString(parts) => {
            parts.iter().any(|part| matches!(part, Part::Text(it) if regex_syntax::is_new(it)))
        }
        _ => false,
    }
}

/// Whether an operation has another result in release 0.1.1 if it meets a time.
fn is_new_for_times(node: &Node) -> bool {
    match (&node.kind, called(node)) {
        (_, Some((Method::IsoFormat, arguments))) => !arguments.is_empty(),
        // That of strings begins with a string, and that of times never does.
        (_, Some((Method::Replace, arguments))) => !arguments.first().is_some_and(|first| {
            first.name.is_none() && matches!(first.value.kind, Kind::Constant(Literal::Str(_)))
        }),
        (Kind::Call(function, _), _) => is_name(function, "datetime"),
        (Kind::Attribute(target, name), _) => {
            ["tzinfo", "format"].contains(&&**name)
                || is_name(target, "datetime") && name != "fromisoformat"
        }
        (Kind::Name(name), _) => name == "format",
        (Kind::Binary(operator, ..), _) => matches!(operator, Binary::Add | Binary::Subtract),
        (Kind::FString(parts), _) => {
            parts.iter().any(|part| matches!(part, Part::Field { spec, .. } if !spec.is_empty()))
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    //! Proves which lambdas wait for the end of an upgrade, and that the others do not.

    use super::is_new;

    fn is_held_back(body: &str) -> bool {
        let text = format!("lambda d: {}", body.replace('T', "datetime.fromisoformat(d.at)"));
        is_new(&text, &[("any_case".into(), "(?i)a".into()), ("timezone".into(), "CET".into())])
    }

    #[test]
    fn lambdas_with_other_results_are_new() {
        for body in [
            "T.replace(hour=0).day == 3",
            "T.isoformat(' ')",
            "T.weekday()",
            "T.tzinfo",
            "(T - T).days",
            "f'{T:%d}'",
            "'{:%d}'.format(T)",
            "[t.replace(2000) for t in [T]]",
            "T < datetime(2024, 1, 1)",
            "datetime.strptime(d.at, '%Y')",
            "f'{math.pi}'",
            "timedelta(1)",
            "re.findall('a', d.s)",
            "re.search('a', d.s, flags=2)",
            "re.search('(?i)' + d.p, d.s)",
            "re.search(any_case, d.s)",
            r"re.search(r'\<a', d.s)",
            "re.search('(a)(b)', d.s).group(1, 2)",
            "re.search('(a)(b)', d.s).groups()",
        ] {
            assert!(is_held_back(body), "{body}");
        }
    }

    #[test]
    fn lambdas_with_the_same_results_are_not() {
        for body in [
            "d.s.replace('a', 'b') + str.replace(d.s, d.a, d.b)",
            "d.date > d['math'] - d.timestamp + len(d.groups)",
            "[date + 1 for date in d.dates]",
            "d.zone == timezone",
            "T.year - 1 > 2000 and T.isoformat() < d.s.replace(d.a, d.b)",
            "max(datetime.fromisoformat(at.replace('Z', '')) for at in d.all) > T",
            "[str(T), f'{T}', isinstance(T, datetime)]",
            r"re.match(r'(?:a)(?P<i>\\<)', d.s).group(1)",
            "d.s == '(?i)'",
        ] {
            assert!(!is_held_back(body), "{body}");
        }
    }
}
