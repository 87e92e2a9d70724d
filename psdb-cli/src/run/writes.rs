//! Changes stored documents: `update`, `replace`, `delete_doc`, `find_and_update`,
//! `find_and_delete`, `update_many` and `delete_many`.
//!
//! **See also:** [`confirm`](crate::shell::confirm), which asks before `delete_many` deletes all
//! documents.

use psdb::DocumentId;
use psdb::internal::protocol::SkippedDocuments;
use psdb::operations::{ChangedMany, Edit, QuerySpec, Returned, WriteSpec};

use super::queries::skipped_fields;
use super::suggestions::Doubt;
use super::{Done, Runner};
use crate::output::Json;
use crate::output::controls::one_line;
use crate::output::simple::counted;

impl Runner {
    pub(super) async fn write_one(&mut self, id: &DocumentId, spec: WriteSpec) -> Done {
        let documents = self.documents()?;
        let (command, verb) = match spec.edit {
            Edit::Update(_) => ("update", "Updated"),
            Edit::Replace(_) => ("replace", "Replaced"),
            Edit::Delete => ("delete_doc", ""),
        };
        let (is_deletion, returned) = (spec.edit == Edit::Delete, spec.returned);
        // A transaction raises a version only once, so there the version 1 does not mean "new".
        let may_create = spec.upsert
            && (self.transaction_state().is_none() || documents.get(id).await?.value.is_none());
        let (receipt, document) = documents.write_one(id, spec).await?;
        if may_create {
            self.transactions.remember(id);
        }

        let mut fields = vec![("id", Json::text(id.as_str()))];
        let text = if is_deletion {
            "Document deleted successfully".to_owned()
        } else {
            let version = receipt.version;
            let verb = if may_create && version == 1 { "Created" } else { verb };
            fields.push(("version", version.into()));
            format!("{verb} document {} (version {version})", one_line(id.as_str()))
        };
        if returned == Returned::Nothing {
            self.output.answer(command, &text, fields)?;
        } else {
            if document.is_none() {
                self.note_beside_json(&text);
            }
            self.output.document(command, document.map(|it| it.to_json()), fields)?;
        }
        Ok(())
    }

    /// It is no failure if nothing matches: a program that waits for jobs meets that all the time.
    pub(super) async fn write_first(&mut self, query: QuerySpec, spec: WriteSpec) -> Done {
        let command = if spec.edit == Edit::Delete { "find_and_delete" } else { "find_and_update" };
        let document = self.documents()?.write_first(query, spec).await?;
        if let Some(document) = document {
            return self.output.document(command, Some(document.to_json()), Vec::new());
        }

        let skipped = SkippedDocuments::default();
        self.output.document(command, None, skipped_fields(&skipped))?;
        self.note_beside_json("note: no document matches");
        self.note_unknown_field(Doubt::NoResult).await;
        Ok(())
    }

    pub(super) async fn write_all(&mut self, query: QuerySpec, spec: WriteSpec) -> Done {
        let (command, verb, field) = match spec.edit {
            Edit::Delete => ("delete_many", "Deleted", "deleted"),
            _ => ("update_many", "Updated", "modified"),
        };
        let ChangedMany { matched, changed, skipped } =
            self.documents()?.write_all(query, spec).await?;

        let text = format!("{verb} {changed} of {}", counted(matched, "matching documents"));
        let mut fields = vec![("matched", matched.into()), (field, changed.into())];
        fields.extend(skipped_fields(&skipped));
        self.output.answer(command, &text, fields)?;
        self.note_skipped(&skipped);
        // A change may have removed the last document that had a field.
        if changed == 0 {
            self.note_unknown_field(Doubt::after(0, &skipped)).await;
        }
        Ok(())
    }
}
