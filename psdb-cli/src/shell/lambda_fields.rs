//! Finds the fields that a lambda reads, such as `made.country` in `d["made"].get("country")`.
//!
//! It reads the text, not the meaning: any chain of names in brackets or in `get` that begins at
//! the lambda's variable counts. That is enough for completion and for suggestions.

use crate::parse::scanner::{Lexeme, LexemeKind, inside, is, lexemes};

/// The lexemes of a text that are not spaces.
pub(crate) fn without_spaces(text: &str) -> Vec<Lexeme> {
    let mut lexemes = lexemes(text);
    lexemes.retain(|lexeme| lexeme.kind != LexemeKind::Space);
    lexemes
}

/// The paths of all fields that a lambda reads, each once.
pub(crate) fn fields_read(lambda: &str) -> Vec<Vec<String>> {
    let lexemes = without_spaces(lambda);
    let mut fields = Vec::new();
    for (at, lexeme) in lexemes.iter().enumerate() {
        if lexeme.kind != (LexemeKind::Text { closed: true }) {
            continue;
        }
        let tested = || is_key_test(lambda, &lexemes, at).then(Vec::new);
        let Some(mut path) = parent_of(lambda, &lexemes[..at]).or_else(tested) else { continue };
        let Some(name) = name_in(lambda, lexeme) else { continue };
        path.push(name);
        if !fields.contains(&path) {
            fields.push(path);
        }
    }
    fields
}

/// The variable and the name of each `d.title`, as other languages read a field.
pub(crate) fn attributes_read(lambda: &str) -> Vec<(&str, &str)> {
    let lexemes = without_spaces(lambda);
    let attributes = (2..lexemes.len()).filter_map(|at| {
        let (variable, name) = (&lexemes[at - 2], &lexemes[at]);
        let is_read = is_variable(lambda, &lexemes[..at - 1])
            && is(lambda, &lexemes[at - 1], ".")
            && name.kind == LexemeKind::Name
            && lexemes.get(at + 1).is_none_or(|next| !is(lambda, next, "("));
        is_read.then(|| (&lambda[variable.range.clone()], &lambda[name.range.clone()]))
    });
    attributes.collect()
}

/// The name that a string stands for; `None` if it has an escape that JSON does not have.
fn name_in(text: &str, string: &Lexeme) -> Option<String> {
    let written = inside(text, string);
    if !written.contains('\\') {
        return Some(written.to_owned());
    }
    serde_json::from_str(&format!("\"{written}\"")).ok()
}

/// Whether the text at `at` is the name in `"name" in d` or `"name" not in d`.
fn is_key_test(text: &str, lexemes: &[Lexeme], at: usize) -> bool {
    let is_at = |at: usize, word| lexemes.get(at).is_some_and(|lexeme| is(text, lexeme, word));
    let end = at + 3 + usize::from(is_at(at + 1, "not"));
    is_at(end - 2, "in")
        && lexemes.get(..end).is_some_and(|lexemes| is_variable(text, lexemes))
        && !is_at(end, "[")
        && !is_at(end, ".")
}

/// Whether the last lexeme is the variable of the lambda with which the lexemes begin.
fn is_variable(text: &str, lexemes: &[Lexeme]) -> bool {
    // A name after a dot is a method or an attribute.
    matches!(lexemes, [_, variable, .., before, last]
        if is(text, last, &text[variable.range.clone()]) && !is(text, before, "."))
}

/// If the lexemes end with `d["made"][` or `d["made"].get(`, so that the name of a field follows,
/// returns the path before that name: `made`.
pub(crate) fn parent_of(text: &str, lexemes: &[Lexeme]) -> Option<Vec<String>> {
    let (last, before) = lexemes.split_last()?;
    if is(text, last, "[") {
        return path_of(text, before);
    }
    match before {
        [object @ .., dot, get]
            if is(text, last, "(") && is(text, get, "get") && is(text, dot, ".") =>
        {
            path_of(text, object)
        }
        _ => None,
    }
}

/// The path of the field that the last lexemes read. It is empty for a variable alone.
pub(crate) fn path_of(text: &str, lexemes: &[Lexeme]) -> Option<Vec<String>> {
    let last = lexemes.last()?;
    if last.kind == LexemeKind::Name {
        return is_variable(text, lexemes).then(Vec::new);
    }
    if !is(text, last, "]") && !is(text, last, ")") {
        return None;
    }

    // `get` may have a second argument, so find where the bracket opens.
    let mut depth = 0_usize;
    let open = lexemes.iter().rposition(|lexeme| {
        depth += usize::from(is(text, lexeme, "]") || is(text, lexeme, ")"));
        depth -= usize::from(depth > 0 && (is(text, lexeme, "[") || is(text, lexeme, "(")));
        depth == 0
    })?;
    let name =
        lexemes.get(open + 1).filter(|lexeme| matches!(lexeme.kind, LexemeKind::Text { .. }))?;
    let mut path = parent_of(text, &lexemes[..=open])?;
    path.push(name_in(text, name)?);
    Some(path)
}

#[cfg(test)]
mod tests {
    //! Proves which fields a lambda reads.

    use super::fields_read;

    fn names(lambda: &str) -> Vec<String> {
        fields_read(lambda).iter().map(|path| path.join(".")).collect()
    }

    #[test]
    fn fields_are_names_in_brackets_and_in_get() {
        assert_eq!(
            names(r#"lambda d: d["a b"] > 1 and d.get('c', {}).get("e") == "text" or d["a b"]"#),
            ["a b", "c", "c.e"]
        );
        assert_eq!(names(r#"lambda d: d["made"]["by"][0]["name"].lower()"#), ["made", "made.by"]);
        assert_eq!(names(r#"lambda d: "x" in d["tags"] and f(d)["y"] and ["z"]"#), ["tags"]);
        assert_eq!(names(r#"lambda d: "a" in d and "b" not in d or "c" in d.keys()"#), ["a", "b"]);
        assert_eq!(names(r#"lambda d: [c["name"] for c in d["cast"]]"#), ["cast"]);
        assert!(names("lambda d: d[").is_empty() && names("").is_empty());
    }
}
