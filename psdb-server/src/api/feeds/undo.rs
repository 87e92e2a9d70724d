//! Reads the request for an undo, and encodes its report.

use psdb::client::{EventKind, Undo, UndoAction, UndoReport};
use psdb::internal::wire::status;
use psdb::proto::v1;
use psdb::{Client, DocumentId};
use tonic::Status;

use super::{place_in, refused};
use crate::api::fields::failed_in;

pub(super) fn read(client: &Client, request: v1::PlanUndoRequest) -> Result<Undo, Status> {
    let database = client.database(&request.database);
    let mut undo = match (&request.change, &request.since) {
        (Some(change), None) => {
            database.undo(change.parse().map_err(|error| failed_in(&error, "change"))?)
        }
        (None, Some(time)) => database.undo_from(place_in("since", time, client)?),
        _ => return Err(refused("change", "an undo needs either change or since")),
    };

    if let Some(time) = &request.until {
        undo = undo.up_to(place_in("until", time, client)?);
    }
    if let Some(id) = request.id {
        undo = undo.document(DocumentId::from(id));
    }
    match v1::EventKind::try_from(request.kind) {
        Ok(v1::EventKind::Unspecified) => Ok(undo),
        Ok(v1::EventKind::Insert) => Ok(undo.kind(EventKind::Insert)),
        Ok(v1::EventKind::Update) => Ok(undo.kind(EventKind::Update)),
        Ok(v1::EventKind::Delete) => Ok(undo.kind(EventKind::Delete)),
        Ok(v1::EventKind::Expire) => Ok(undo.kind(EventKind::Expire)),
        _ => Err(refused("kind", "the kind of an undo is insert, update, delete or expire")),
    }
}

pub(super) fn report(report: UndoReport) -> v1::UndoReport {
    let example = |(id, action): &(DocumentId, UndoAction)| {
        let action = match action {
            UndoAction::Insert => v1::UndoAction::Insert,
            UndoAction::Replace => v1::UndoAction::Replace,
            UndoAction::Delete => v1::UndoAction::Delete,
        };
        v1::UndoExample { id: id.as_str().to_owned(), action: action.into() }
    };
    let conflict = |(id, reason): &(DocumentId, String)| v1::UndoConflict {
        id: id.as_str().to_owned(),
        reason: status::short(reason).into_owned(),
    };
    v1::UndoReport {
        plan: report.plan,
        inserted: report.inserted,
        replaced: report.replaced,
        deleted: report.deleted,
        unchanged: report.unchanged,
        conflicts: report.conflicts,
        examples: report.examples.iter().map(example).collect(),
        conflict_examples: report.conflict_examples.iter().map(conflict).collect(),
        note: report.note.unwrap_or_default(),
    }
}
