//! Recognizes what people write because they know SQL or MongoDB, and says how it is written here.
//!
//! **See also:** [`pipelines`](super::pipelines), which has the grammar.

use super::pipelines::{AGGREGATES, string};

/// Whether a command that begins with these words is a statement of SQL or of MongoDB's shell. No
/// valid command is.
pub(super) fn is_other_language(words: &[&str]) -> bool {
    // A word may be a large document.
    let short = |word: &&str| word[..word.floor_char_boundary(256)].to_ascii_lowercase();
    let lower: Vec<_> = words.iter().map(short).collect();
    match lower.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["select" | "with" | "show" | "alter" | "truncate" | "pragma", _, ..]
        | ["explain", "select", ..]
        | ["insert", "into", ..]
        | ["update", _, "set", ..]
        | ["drop", "table" | "database", ..] => true,
        ["delete", "from", table, ..] => table != "--yes",
        ["create", "table" | "database" | "index" | "view", name, ..] => {
            !name.starts_with('[') && !name.contains('=')
        }
        [first, ..] => first.starts_with("db.") || first.starts_with("db["),
        [] => false,
    }
}

/// The hint for a word of other languages that stands where a keyword can.
pub(super) fn of_keyword(word: &str) -> Option<String> {
    let hint = match word.to_ascii_lowercase().as_str() {
        "by" => "'group' and 'sort' have no 'by': write 'group FIELD' or 'sort FIELD'",
        "order" => "write 'sort FIELD' or 'sort FIELD desc'",
        "having" => "write 'where' after 'group': where 'lambda g: g[\"count\"] > 1'",
        "offset" => "write 'skip N'",
        "distinct" => {
            "'group FIELD' returns the distinct values, and 'group count_distinct FIELD' counts them"
        }
        "mean" | "average" => "write 'avg FIELD' in 'group'",
        _ => return None,
    };
    Some(hint.to_owned())
}

/// The hint for a word such as `count(*)`, which would be a field that is always null.
pub(super) fn of_call(word: &str) -> Option<String> {
    let (name, rest) = word.split_once('(')?;
    if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
        return None;
    }
    let is_plain =
        |it: &&str| !it.is_empty() && it.chars().all(|c| c.is_alphanumeric() || c == '_');
    let field = rest.strip_suffix(')').filter(is_plain).unwrap_or("FIELD");
    let spelling = match name.to_ascii_lowercase().as_str() {
        "count" if rest.to_ascii_lowercase().split(' ').next() == Some("distinct") => {
            "count_distinct FIELD".to_owned()
        }
        "count" if matches!(rest, "*)" | "1)" | ")") => "count".to_owned(),
        "count" => format!("count_values {field}"),
        "mean" | "average" => format!("avg {field}"),
        "percentile" => "percentile P FIELD".to_owned(),
        "top" => "top N by FIELD".to_owned(),
        name if AGGREGATES.contains(&name) => format!("{name} {field}"),
        _ => return Some("a function is called in a lambda: 'lambda d: len(d[\"tags\"])'".into()),
    };
    Some(format!("write '{spelling}' in 'group'"))
}

/// The hint for a word without quotes that stands where a field can, and is probably none.
pub(super) fn of_field(word: &str) -> Option<String> {
    match word.strip_prefix('-') {
        Some(field) => Some(format!("for the largest first, write 'sort {field} desc'")),
        None if word == "*" => Some("without 'select', the results have all fields".to_owned()),
        None => of_call(word),
    }
}

/// The lambda for a path with a position in a list, such as `at[2]` or `at.2`. `names` are those of
/// the path `text`.
pub(super) fn of_position(text: &str, names: &[String]) -> Option<String> {
    let mut keys = Vec::new();
    let mut has_position = false;
    for name in names {
        if text.contains(&string(name)) {
            keys.push(string(name));
            continue;
        }
        let mut parts = name.split('[');
        let first = parts.next()?;
        let position = first.parse::<i64>().ok().filter(|_| !keys.is_empty());
        has_position |= position.is_some();
        keys.push(position.map_or_else(|| string(first), |it| it.to_string()));
        for part in parts {
            keys.push(part.strip_suffix(']')?.parse::<i64>().ok()?.to_string());
            has_position = true;
        }
    }
    has_position.then(|| format!("lambda d: d[{}]", keys.join("][")))
}
