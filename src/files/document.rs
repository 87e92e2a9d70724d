//! Makes a document of the database from a JSON text or a value of a file.
//!
//! The `_id` of another product may be a number or an object. Here it is a text, so it becomes its
//! JSON text: `7` becomes `"7"`. The fields that only PSDB sets are left out, unless the user wants
//! to keep them.
//!
//! A JSON text may have Extended JSON of MongoDB ([`extended_json`](super::extended_json)), which
//! becomes plain JSON. A document that PSDB exported is never changed: it is known by the metadata
//! at its end.

use crate::codec::{EncodedDocument, RESERVED_FIELDS, ValueRef};
use crate::{DocumentId, Error, Limits, Value};

use super::extended_json;

/// A document that is ready to be stored: its id, if it has one, and its other fields. A document
/// that keeps its metadata has all of its fields, in the form in which they are stored.
pub type NewDocument = (Option<DocumentId>, EncodedDocument);

/// Reads the JSON text of one document.
///
/// # Errors
///
/// Errors of a document that the database refuses.
pub(crate) fn from_json(text: &[u8], keep_metadata: bool) -> Result<NewDocument, Error> {
    let document = EncodedDocument::from_json(text, &Limits::DEFAULT)?;
    let has_text_id = matches!(document.get("_id"), None | Some(ValueRef::Str(_)));
    let may_be_extended = memchr::memmem::find(text, b"\"$").is_some();
    if (has_text_id && !may_be_extended) || is_exported(&document) {
        return ready(&document, keep_metadata);
    }
    ready(&with_text_id(extended_json::plain(document.to_value()))?, keep_metadata)
}

/// Separates the id of a document from its other fields. With `keep_metadata` a document with all
/// its metadata stays whole.
///
/// # Errors
///
/// As for [`from_json`].
pub(super) fn ready(document: &EncodedDocument, keep_metadata: bool) -> Result<NewDocument, Error> {
    if keep_metadata && let Some((id, stored)) = document.to_stored()? {
        return Ok((Some(id), stored));
    }
    document.without_reserved().split_id()
}

/// Makes a document from a value, which must be an object.
///
/// # Errors
///
/// As for [`from_json`].
pub(crate) fn from_value(value: Value) -> Result<NewDocument, Error> {
    ready(&with_text_id(value)?, false)
}

fn with_text_id(mut value: Value) -> Result<EncodedDocument, Error> {
    if let Value::Object(fields) = &mut value
        && let Some((_, id)) = fields.iter_mut().find(|(name, _)| name == "_id")
        && matches!(id, Value::Int(_) | Value::Float(_) | Value::Object(_))
    {
        *id = Value::String(id.to_json());
    }
    EncodedDocument::from_value(&value)
}

/// Whether a document has the metadata that only PSDB writes, in its place.
fn is_exported(document: &EncodedDocument) -> bool {
    let root = document.root();
    let count = root.len();
    count > RESERVED_FIELDS.len()
        && RESERVED_FIELDS.iter().all(|field| root.get(field).is_some())
        && root.iter().skip(count - RESERVED_FIELDS.len()).map(|(name, _)| name).eq(RESERVED_FIELDS)
}

#[cfg(test)]
mod tests {
    //! Proves what becomes of ids and of documents that PSDB exported.

    use super::from_json;

    fn read(text: &str) -> (Option<String>, String) {
        let (id, body) = from_json(text.as_bytes(), false).expect("a document");
        (id.map(|id| id.as_str().to_owned()), body.to_json())
    }

    #[test]
    fn ids_become_text() {
        for (id, text) in [
            (r#""a""#, "a"),
            ("7", "7"),
            ("-1.5", "-1.5"),
            (r#"{"$oid": "65a1b2c3d4e5f60718293a4b"}"#, "65a1b2c3d4e5f60718293a4b"),
            (r#"{"$numberLong": "9007199254740993"}"#, "9007199254740993"),
            (r#"{"year": 2024, "n": 1}"#, r#"{"year": 2024, "n": 1}"#),
        ] {
            let document = format!("{{\"_id\": {id}, \"x\": 1}}");
            assert_eq!(read(&document), (Some(text.into()), r#"{"x": 1}"#.into()), "{id}");
        }
        assert!(from_json(br#"{"_id": null}"#, false).is_err());
        assert!(from_json(br#"{"_id": [1]}"#, false).is_err());
    }

    #[test]
    fn an_exported_document_is_not_changed() {
        let fields = r#"{"when": {"$date": "2024-02-29T12:30:00Z"}}"#;
        let (_, imported) = read(fields);
        assert_eq!(imported, r#"{"when": "2024-02-29T12:30:00.000Z"}"#);
        let times = r#""_created_at": "2026-11-22T08:15:30.250Z", "_updated_at": "2026-11-22T08:15:30.250Z""#;
        let exported = format!(
            "{{\"_id\": \"a\", {}, \"_version\": 1, {times}}}",
            &fields[1..fields.len() - 1]
        );
        assert_eq!(read(&exported), (Some("a".into()), fields.into()));
        let (id, kept) = from_json(exported.as_bytes(), true).expect("a document");
        assert_eq!((id, kept.to_json()), (Some("a".into()), exported));
    }
}
