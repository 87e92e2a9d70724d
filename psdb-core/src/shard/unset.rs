//! Removes fields from a document by their paths.
//!
//! A path leads through objects by names, and through arrays by positions from 0: `cards.0.pin`. If
//! it leads to nothing, nothing is removed. An element of an array cannot be removed, because the
//! later ones would move.

use crate::codec::{EncodedDocument, RESERVED_FIELDS};
use crate::sorted::Sort as _;
use crate::types::{Error, FieldPath, Result, Value};

/// Reads the paths of a request.
pub(super) fn parse(unset: &[String]) -> Result<Vec<FieldPath>> {
    let parse = |text: &String| {
        let path = FieldPath::parse(text).map_err(|reason| refusal(text, &reason))?;
        if path.names().take(1).any(|name| name == "_id" || RESERVED_FIELDS.contains(&name)) {
            return Err(refusal(text, "every document has this field, so it cannot be removed"));
        }
        Ok(path)
    };
    unset.iter().map(parse).collect()
}

/// The document without the fields at these paths.
pub(super) fn without(body: EncodedDocument, paths: &[FieldPath]) -> Result<EncodedDocument> {
    if paths.is_empty() {
        return Ok(body);
    }
    let mut paths: Vec<Vec<&str>> = paths.iter().map(|path| path.names().collect()).collect();
    paths.sort_small();

    let mut value = body.to_value();
    remove(&mut value, &paths, 0)?;
    EncodedDocument::from_value(&value)
}

/// Removes the fields at sorted paths, whose first `depth` names lead to `value`. It looks at each
/// field once, however many paths there are.
fn remove(value: &mut Value, paths: &[Vec<&str>], depth: usize) -> Result<()> {
    match value {
        Value::Object(fields) => {
            let mut kept = Vec::with_capacity(fields.len());
            for (name, mut inner) in std::mem::take(fields) {
                let start = paths.partition_point(|path| path[depth] < name.as_str());
                let end = paths.partition_point(|path| path[depth] <= name.as_str());
                // A path that ends here is sorted before those that go on.
                match &paths[start..end] {
                    [] => {}
                    [first, ..] if first.len() == depth + 1 => continue,
                    deeper => remove(&mut inner, deeper, depth + 1)?,
                }
                kept.push((name, inner));
            }
            *fields = kept;
        }
        Value::Array(elements) => {
            for same in paths.chunk_by(|a, b| a[depth] == b[depth]) {
                if let Some(element) = elements.get_mut(position(&same[0], depth)?) {
                    remove(element, same, depth + 1)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// The position at which a path goes through an array.
fn position(path: &[&str], depth: usize) -> Result<usize> {
    let is_number = !path[depth].is_empty() && path[depth].bytes().all(|c| c.is_ascii_digit());
    if is_number && path.len() > depth + 1 {
        return Ok(path[depth].parse().unwrap_or(usize::MAX));
    }
    let array = path[..depth].join(".");
    let reason = format!(
        "{array:?} is an array; name a field of one element, as in \"{array}.0.name\", or compute \
         the new array with a lambda"
    );
    Err(refusal(&path.join("."), &reason))
}

fn refusal(path: &str, reason: &str) -> Error {
    Error::InvalidRequest { reason: format!("unset {path:?}: {reason}") }
}
