//! Translates the text index of a collection of MongoDB.
//!
//! | its `weights` | the field here |
//! |---|---|
//! | `title` | `title` |
//! | `title` and `body` | `lambda d: [d.get("title"), d.get("body")]` |
//! | `$**` | `lambda d: d` |

use super::field;
use crate::client::Language;
use crate::files::document::stored_path;
use crate::query::Lambda;
use crate::{FieldPath, Value};

/// A text index to create.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TextIndex {
    pub(crate) name: String,
    /// A path or a lambda.
    pub(crate) field: String,
    pub(crate) language: Language,
}

/// The text index that `options` describe, and what is different about it here. `None` if it is
/// another kind of index.
pub(super) fn read(options: &Value, name: &str) -> Option<(TextIndex, Vec<String>)> {
    let (Value::Object(key), Value::Object(weights)) =
        (field(options, "key")?, field(options, "weights")?)
    else {
        return None;
    };
    key.iter().find(|(name, _)| name == "_fts")?;
    let (_, first_weight) = weights.first()?;
    let paths: Vec<String> = weights.iter().map(|(path, _)| stored_path(path)).collect();

    let mut differences = Vec::new();
    if weights.iter().any(|(_, weight)| weight != first_weight) {
        differences.push("has the same weight for all its fields here".to_owned());
    }
    if key.iter().any(|(name, _)| name != "_fts" && name != "_ftsx") {
        differences.push("has only its text fields here".to_owned());
    }
    if let Some(path) = paths.iter().find(|path| path.contains('.')) {
        differences.push(format!("lacks documents in which a path such as '{path}' has an array"));
    }

    let language = match field(options, "default_language") {
        Some(Value::String(language)) => language.as_str(),
        _ => "english",
    };
    let language = Language::named(language).unwrap_or_else(|_| {
        differences.push(format!("has no stemming here: PSDB has none for {language:?}"));
        Language::NONE
    });
    Some((TextIndex { name: name.to_owned(), field: text_of(&paths), language }, differences))
}

/// The path or the lambda that has the text of all these paths.
fn text_of(paths: &[String]) -> String {
    match paths {
        _ if paths.iter().any(|path| path.ends_with("$**")) => "lambda d: d".to_owned(),
        [path] => path.clone(),
        _ => {
            let value = |path: &String| {
                let lambda = Lambda::of_path(&FieldPath::new(path));
                lambda.text().trim_start_matches("lambda d: ").to_owned()
            };
            format!("lambda d: [{}]", paths.iter().map(value).collect::<Vec<_>>().join(", "))
        }
    }
}
