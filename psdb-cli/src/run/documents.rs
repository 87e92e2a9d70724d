//! Commands on single documents: `insert`, `insert_all`, `read`, `read_by`, `update`, `upsert_by`,
//! `replace` and `delete_doc`.

use psdb::{Document, Value};

use super::{Done, Runner};
use crate::backend::Change;
use crate::command::{self, Condition};
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::plural;

impl Runner {
    pub(super) async fn insert(&mut self, document: &str) -> Done {
        let database = self.current()?;
        let inserted = self.documents().insert(&database, document).await?;
        let id = inserted.id.as_str();
        let fields = vec![("id", Json::text(id)), ("version", inserted.version.into())];
        self.output.answer("insert", &format!("Created document with ID: {}", one_line(id)), fields)
    }

    pub(super) async fn insert_all(&mut self, documents: &str) -> Done {
        let database = self.current_documents()?;
        let Value::Array(documents) = Value::from_json(documents)? else {
            return Err(Failure::usage("'insert_all' needs a JSON array of documents"));
        };
        let inserted = database.insert_all_or_none(documents).await?;

        let text = format!("Created {}", plural(inserted.len() as u64, "documents"));
        let ids = inserted.iter().map(|document| Json::text(document.id.as_str())).collect();
        self.output.answer("insert_all", &text, vec![("ids", Json::List(ids))])
    }

    pub(super) async fn read(&mut self, id: &str) -> Done {
        let database = self.current()?;
        let document = self.documents().read(&database, id).await?;
        self.output.document("read", document)
    }

    /// `value` is JSON, or else it is a string as it stands.
    pub(super) async fn read_by(&mut self, index: String, value: String) -> Done {
        let value = Value::from_json(&value).unwrap_or(Value::String(value));
        let found: Option<Document> = self.current_documents()?.get_by(&index, &value).await?;
        match found {
            Some(document) => self.output.document("read_by", document.to_json()),
            None => Err(Failure::ValueNotFound { index, value: value.to_json() }),
        }
    }

    pub(super) async fn upsert_by(&mut self, index: &str, document: &str) -> Done {
        let database = self.current_documents()?;
        let stored = database.upsert_by(index, &Value::from_json(document)?).await?;
        let verb = if stored.version == 1 { "Created" } else { "Updated" };
        self.change_answer("upsert_by", verb, stored.id.as_str(), stored.version)
    }

    pub(super) async fn update(&mut self, change: &command::Change) -> Done {
        let database = self.current()?;
        let version = self.documents().update(&database, borrowed(change)).await?;
        self.change_answer("update", "Updated", &change.id, version)?;
        self.note_operators(&change.document);
        Ok(())
    }

    /// Points to lambdas if a patch looks like one for MongoDB.
    pub(super) fn note_operators(&mut self, patch: &str) {
        let Ok(Value::Object(fields)) = Value::from_json(patch) else { return };
        let found = fields.iter().find(|(name, _)| name.starts_with('$') || name.contains('.'));
        if let Some((name, _)) = found {
            self.output.note(&format!(
                "note: {name:?} was stored as the name of a field. To compute a value or to set \
                 one inside an object, use a lambda; see 'help update'"
            ));
        }
    }

    pub(super) async fn replace(&mut self, change: &command::Change) -> Done {
        let database = self.current()?;
        let version = self.documents().replace(&database, borrowed(change)).await?;
        self.change_answer("replace", "Replaced", &change.id, version)
    }

    pub(super) async fn delete_document(&mut self, id: &str, condition: Condition) -> Done {
        let database = self.current()?;
        self.documents().delete(&database, id, condition).await?;
        let fields = vec![("id", Json::text(id))];
        self.output.answer("delete_doc", "Document deleted successfully", fields)
    }

    fn change_answer(&mut self, command: &'static str, verb: &str, id: &str, version: u64) -> Done {
        let text = format!("{verb} document {} (version {version})", one_line(id));
        let fields = vec![("id", Json::text(id)), ("version", version.into())];
        self.output.answer(command, &text, fields)
    }
}

fn borrowed(change: &command::Change) -> Change<'_> {
    let command::Change { id, document, condition, upsert, unset } = change;
    Change { id, document, condition: *condition, upsert: *upsert, unset }
}

/// Escapes line feeds in an id, because an answer for people is one line.
fn one_line(id: &str) -> String {
    id.replace('\n', "\\n")
}
