//! Translates the `partialFilterExpression` of an index of MongoDB into a lambda.
//!
//! A filter is a conjunction of tests on fields: equality with a scalar, `$eq`, `$in`, `$gt`,
//! `$gte`, `$lt`, `$lte`, `$exists: true`, and `$type` of strings, numbers and booleans. The lambda
//! raises no exception, whatever the document has.
//!
//! **Not supported:** `$or`, and tests of the elements of arrays: an array does not match.

use crate::Value;
use crate::files::document::stored_path;

/// The lambda for `filter`; `None` if it has something that is not translated.
pub(super) fn lambda(filter: &Value) -> Option<String> {
    let mut tests = Vec::new();
    add_filter(filter, &mut tests)?;
    if tests.is_empty() {
        tests.push("True".to_owned());
    }
    Some(format!("lambda d: {}", tests.join(" and ")))
}

fn add_filter(filter: &Value, tests: &mut Vec<String>) -> Option<()> {
    let Value::Object(fields) = filter else { return None };
    for (name, wanted) in fields {
        match (name.as_str(), wanted) {
            ("$and", Value::Array(all)) => all.iter().try_for_each(|one| add_filter(one, tests))?,
            _ if name.starts_with('$') => return None,
            (path, Value::Object(operators)) if !operators.is_empty() => {
                for (operator, operand) in operators {
                    tests.push(test(path, operator, operand)?);
                }
            }
            (path, value) => tests.push(test(path, "$eq", value)?),
        }
    }
    Some(())
}

/// One operator on the field at `path`.
fn test(path: &str, operator: &str, operand: &Value) -> Option<String> {
    // A JSON string is a string of Python too.
    let quoted = |name: &str| Value::String(name.to_owned()).to_json();
    let path = stored_path(path);
    let mut names = path.split('.').map(quoted);
    let last = names.next_back()?;
    let mut object = "d".to_owned();
    let mut parts = Vec::new();
    for name in names {
        object = format!("{object}.get({name})");
        parts.push(format!("isinstance({object}, dict)"));
    }

    let value = format!("{object}.get({last})");
    let ordered = |sign: &str| {
        let kind = match operand {
            Value::String(_) => "str",
            Value::Int(_) | Value::Float(_) => "(int, float)",
            _ => return None,
        };
        Some(format!("isinstance({value}, {kind}) and {value} {sign} {}", literal(operand)?))
    };
    parts.push(match (operator, operand) {
        ("$exists", Value::Bool(true) | Value::Int(1)) => format!("{last} in {object}"),
        ("$eq", Value::Null | Value::Bool(_)) => format!("{value} is {}", literal(operand)?),
        ("$eq", _) => format!("{value} == {}", literal(operand)?),
        ("$in", Value::Array(values)) => {
            let values = values.iter().map(literal).collect::<Option<Vec<_>>>()?;
            format!("{value} in [{}]", values.join(", "))
        }
        ("$gt", _) => ordered(">")?,
        ("$gte", _) => ordered(">=")?,
        ("$lt", _) => ordered("<")?,
        ("$lte", _) => ordered("<=")?,
        ("$type", Value::String(kind)) => match kind.as_str() {
            "string" | "objectId" | "date" => format!("isinstance({value}, str)"),
            "number" => format!("isinstance({value}, (int, float))"),
            "bool" => format!("isinstance({value}, bool)"),
            _ => return None,
        },
        _ => return None,
    });
    Some(parts.join(" and "))
}

/// A scalar as Python writes it.
fn literal(value: &Value) -> Option<String> {
    Some(match value {
        Value::Null => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Int(_) | Value::Float(_) | Value::String(_) => value.to_json(),
        Value::Array(_) | Value::Object(_) => return None,
    })
}

#[cfg(test)]
mod tests {
    //! Proves that a lambda matches the documents that the manual of MongoDB gives its filter, and
    //! raises no exception.

    use crate::{Cluster, Value};
    use serde_json::json;

    use super::lambda;

    #[tokio::test]
    async fn a_lambda_matches_what_its_filter_matches() {
        let cluster = Cluster::memory().await.expect("it starts");
        let database = cluster.client().create_database("d").await.expect("created");
        let documents = [
            json!({"_id": "a"}),
            json!({"_id": "b", "x": null}),
            json!({"_id": "c", "x": 1}),
            json!({"_id": "d", "x": true, "y": "it's"}),
            json!({"_id": "e", "x": 7.5, "y": "it's"}),
            json!({"_id": "f", "x": "9"}),
            json!({"_id": "g", "x": {"y": 2}}),
        ];
        database.insert_all_or_none(documents).await.expect("inserted");

        for (filter, expected) in [
            ("{}", "abcdefg"),
            (r#"{"x": null}"#, "ab"),
            (r#"{"x": true}"#, "d"),
            (r#"{"x": {"$exists": true}}"#, "bcdefg"),
            (r#"{"x": {"$gt": 1, "$lte": 9}}"#, "e"),
            (r#"{"x": {"$gte": ""}}"#, "f"),
            (r#"{"x": {"$type": "string"}}"#, "f"),
            (r#"{"x": {"$in": ["9", 7.5]}}"#, "ef"),
            (r#"{"x.y": {"$eq": 2}}"#, "g"),
            (r#"{"$and": [{"y": "it's"}, {"x": {"$type": "bool"}}]}"#, "d"),
        ] {
            let text = lambda(&Value::from_json(filter).expect("JSON")).expect(filter);
            let mut found = database.find(text.as_str()).strict().await.expect(&text);
            let mut ids = String::new();
            while let Some(document) = found.next().await {
                let document = document.expect(&text).to_json();
                let document: serde_json::Value = serde_json::from_str(&document).expect("JSON");
                ids.push_str(document["_id"].as_str().expect("an id"));
            }
            assert_eq!(ids, expected, "{filter}: {text}");
        }
        for other in [r#"{"$or": [{"x": 1}]}"#, r#"{"x": [1]}"#, r#"{"x": {"y": 2}}"#, "[]"] {
            assert_eq!(lambda(&Value::from_json(other).expect("JSON")), None, "{other}");
        }
    }
}
