//! Formats the events of a change feed, each on one line.

use psdb::client::{Event, EventKind};
use psdb::{Document, Value};

use super::Json;
use super::controls::one_line;

/// The fields that a line for people does not repeat in its documents.
const METADATA: [&str; 4] = ["_id", "_version", "_created_at", "_updated_at"];

/// An event for programs. It has a token if a reader can continue after it.
pub(crate) fn with_token(event: &Event, token: Option<&str>) -> String {
    let json = event.to_json();
    let members = json.strip_suffix('}').expect("an event is an object");
    format!("{members}, \"token\": {}}}", token.map_or(Json::Null, Json::text))
}

/// A token without an event, for programs.
pub(crate) fn progress(token: &str) -> String {
    format!("{{\"kind\": \"progress\", \"token\": {}}}", Json::text(token))
}

/// An event for people: its time, change and kind, the document, and the old values of the fields
/// that have changed.
pub(crate) fn text(event: &Event) -> String {
    let mut parts = vec![event.time.to_string()];
    parts.extend(event.change.map(|change| change.to_string()));
    parts.push(event.kind.as_str().to_owned());
    if event.kind == EventKind::Clear {
        parts.push("all documents".to_owned());
    }

    if let Some(document) = event.after.as_ref().or(event.before.as_ref()) {
        parts.push(format!("{} v{}", document.id().as_str(), document.version()));
        parts.push(Value::Object(own_fields(document)).to_json());
    }
    if let (Some(before), Some(after)) = (&event.before, &event.after) {
        let mut old = own_fields(before);
        old.retain(|(name, value)| after.get(name).as_ref() != Some(value));
        if !old.is_empty() {
            parts.push(format!("was {}", Value::Object(old).to_json()));
        }
    }
    one_line(&parts.join("  ")).into_owned()
}

fn own_fields(document: &Document) -> Vec<(String, Value)> {
    let Value::Object(mut fields) = document.to_value() else { return Vec::new() };
    fields.retain(|(name, _)| !METADATA.contains(&name.as_str()));
    fields
}
