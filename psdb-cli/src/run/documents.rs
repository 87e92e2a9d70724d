//! Inserts and reads single documents: `insert`, `insert_all`, `read`, `read_by` and `upsert_by`.

use psdb::{DocumentId, Error, Value};

use super::{Done, Runner};
use crate::failure::Failure;
use crate::output::Json;
use crate::output::controls::one_line;
use crate::output::simple::plural;

impl Runner {
    pub(super) async fn insert(&mut self, document: &str) -> Done {
        let inserted = self.documents()?.insert(document).await?;
        self.transactions.remember(&inserted.id);
        let id = inserted.id.as_str();
        let fields = vec![("id", Json::text(id)), ("version", inserted.version.into())];
        self.output.answer("insert", &format!("Created document with ID: {}", one_line(id)), fields)
    }

    pub(super) async fn insert_all(&mut self, array: &str) -> Done {
        let documents = self.documents()?;
        let Value::Array(values) = Value::from_json(array)? else {
            return Err(Failure::usage("'insert_all' needs a JSON array of documents"));
        };
        if let Some(position) = values.iter().position(|it| !matches!(it, Value::Object(_))) {
            let reason = format!("element {} of the array is no object, in braces", position + 1);
            return Err(Error::InvalidDocument { reason }.into());
        }
        let texts: Vec<_> = values.iter().map(|value| value.to_json().into()).collect();
        let inserted = documents.insert_all_or_none(texts.as_slice()).await?;
        for document in &inserted {
            self.transactions.remember(&document.id);
        }

        let text = format!("Created {}", plural(inserted.len() as u64, "documents"));
        let ids = inserted.iter().map(|document| Json::text(document.id.as_str())).collect();
        self.output.answer("insert_all", &text, vec![("ids", Json::List(ids))])
    }

    pub(super) async fn read(&mut self, id: &str) -> Done {
        let id = DocumentId::from(id);
        let found = self.documents()?.get(&id).await?;
        let document = found.value.ok_or(Error::DocumentNotFound { id })?;
        let fields = self.age_field(found.age).into_iter().collect();
        self.output.document("read", Some(document.to_json()), fields)?;
        self.note_age(found.age);
        Ok(())
    }

    /// `value` is JSON, or else it is a string as it stands.
    pub(super) async fn read_by(&mut self, index: String, value: String) -> Done {
        let value = Value::from_json(&value).unwrap_or(Value::String(value));
        match self.documents()?.get_by(&index, &value).await? {
            Some(document) => self.output.document("read_by", Some(document.to_json()), Vec::new()),
            None => Err(Failure::ValueNotFound { index, value: value.to_json() }),
        }
    }

    pub(super) async fn upsert_by(&mut self, index: &str, document: &str) -> Done {
        let documents = self.documents()?;
        // A transaction raises a version only once, so there the version 1 does not mean "new".
        let is_missing = match self.transaction_state().and_then(|_| id_in(document)) {
            Some(id) => Some(documents.get(&id).await?.value.is_none()),
            None => None,
        };
        let stored = documents.upsert_by(index, document).await?;
        let is_new_id = self.transactions.remember(&stored.id);

        let (id, version) = (stored.id.as_str(), stored.version);
        let verb =
            if version == 1 && is_missing.unwrap_or(is_new_id) { "Created" } else { "Updated" };
        let text = format!("{verb} document {} (version {version})", one_line(id));
        let fields = vec![("id", Json::text(id)), ("version", version.into())];
        self.output.answer("upsert_by", &text, fields)
    }
}

/// The `_id` of a document, if it has one.
fn id_in(document: &str) -> Option<DocumentId> {
    let document: serde_json::Value = serde_json::from_str(document).ok()?;
    Some(document.get("_id")?.as_str()?.into())
}
