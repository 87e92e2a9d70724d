//! Finds the fields that a lambda reads, such as `made.country` in `d["made"].get("country")`.
//!
//! It reads the text, not the meaning: any chain of names in brackets or in `get` that begins at
//! the lambda's variable counts. That is enough for completion and for suggestions.

use crate::parse::scanner::{Kind, Piece, inside, is, pieces};

/// The pieces of a text that are not spaces.
pub(crate) fn without_spaces(text: &str) -> Vec<Piece> {
    let mut pieces = pieces(text);
    pieces.retain(|piece| piece.kind != Kind::Space);
    pieces
}

/// The paths of all fields that a lambda reads, each once.
pub(crate) fn fields_read(lambda: &str) -> Vec<Vec<String>> {
    let pieces = without_spaces(lambda);
    let mut fields = Vec::new();
    for (at, piece) in pieces.iter().enumerate() {
        if piece.kind != (Kind::Text { closed: true }) {
            continue;
        }
        let tested = || is_key_test(lambda, &pieces, at).then(Vec::new);
        let Some(mut path) = parent_of(lambda, &pieces[..at]).or_else(tested) else { continue };
        let Some(name) = name_in(lambda, piece) else { continue };
        path.push(name);
        if !fields.contains(&path) {
            fields.push(path);
        }
    }
    fields
}

/// The variable and the name of each `d.title`, as other languages read a field.
pub(crate) fn attributes_read(lambda: &str) -> Vec<(&str, &str)> {
    let pieces = without_spaces(lambda);
    let attributes = (2..pieces.len()).filter_map(|at| {
        let (variable, name) = (&pieces[at - 2], &pieces[at]);
        let is_read = is_variable(lambda, &pieces[..at - 1])
            && is(lambda, &pieces[at - 1], ".")
            && name.kind == Kind::Name
            && pieces.get(at + 1).is_none_or(|next| !is(lambda, next, "("));
        is_read.then(|| (&lambda[variable.range.clone()], &lambda[name.range.clone()]))
    });
    attributes.collect()
}

/// The name that a string stands for; `None` if it has an escape that JSON does not have.
fn name_in(text: &str, string: &Piece) -> Option<String> {
    let written = inside(text, string);
    if !written.contains('\\') {
        return Some(written.to_owned());
    }
    serde_json::from_str(&format!("\"{written}\"")).ok()
}

/// Whether the text at `at` is the name in `"name" in d` or `"name" not in d`.
fn is_key_test(text: &str, pieces: &[Piece], at: usize) -> bool {
    let is_at = |at: usize, word| pieces.get(at).is_some_and(|piece| is(text, piece, word));
    let end = at + 3 + usize::from(is_at(at + 1, "not"));
    is_at(end - 2, "in")
        && pieces.get(..end).is_some_and(|pieces| is_variable(text, pieces))
        && !is_at(end, "[")
        && !is_at(end, ".")
}

/// Whether the last piece is the variable of the lambda with which the pieces begin.
fn is_variable(text: &str, pieces: &[Piece]) -> bool {
    // A name after a dot is a method or an attribute.
    matches!(pieces, [_, variable, .., before, last]
        if is(text, last, &text[variable.range.clone()]) && !is(text, before, "."))
}

/// If the pieces end with `d["made"][` or `d["made"].get(`, so that the name of a field follows,
/// returns the path before that name: `made`.
pub(crate) fn parent_of(text: &str, pieces: &[Piece]) -> Option<Vec<String>> {
    let (last, before) = pieces.split_last()?;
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

/// The path of the field that the last pieces read. It is empty for a variable alone.
pub(crate) fn path_of(text: &str, pieces: &[Piece]) -> Option<Vec<String>> {
    let last = pieces.last()?;
    if last.kind == Kind::Name {
        return is_variable(text, pieces).then(Vec::new);
    }
    if !is(text, last, "]") && !is(text, last, ")") {
        return None;
    }

    // `get` may have a second argument, so find where the bracket opens.
    let mut depth = 0_usize;
    let open = pieces.iter().rposition(|piece| {
        depth += usize::from(is(text, piece, "]") || is(text, piece, ")"));
        depth -= usize::from(depth > 0 && (is(text, piece, "[") || is(text, piece, "(")));
        depth == 0
    })?;
    let name = pieces.get(open + 1).filter(|piece| matches!(piece.kind, Kind::Text { .. }))?;
    let mut path = parent_of(text, &pieces[..=open])?;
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
