//! Finds the field of a request that an error is about, for the detail `BadRequest`.
//!
//! The errors of the core say what is wrong, but not in which of several lambdas. So after such an
//! error each lambda is checked alone, and the first one with the same error is named. A request
//! that succeeds pays only for a copy of its lambdas.

use psdb::proto::v1;
use psdb::protocol::IndexDefinition;
use psdb::query::Program;
use psdb::wire::status;
use psdb::{Error, Limits};
use tonic::Status;

use super::parameters::{self, Texts};

/// The fields that may be wrong in a request for documents.
#[derive(Default)]
pub(super) struct Fields {
    /// The path of the message that has the fields, with a dot at its end.
    prefix: &'static str,
    /// The name and the text of each lambda that is set.
    lambdas: Vec<(&'static str, String)>,
    parameters: Texts,
    /// The field with the new content of a document, if that is not `document`.
    patch: Option<&'static str>,
    /// Whether the id of the document is a part of `document`.
    has_id_in_document: bool,
}

impl Fields {
    pub(super) fn of_insert() -> Fields {
        Fields { has_id_in_document: true, ..Fields::default() }
    }

    pub(super) fn of_query(request: &v1::QueryDocumentsRequest) -> Fields {
        Fields::with_parameters(&request.parameters)
            .lambda("filter", request.filter.as_deref())
            .order(request.order.as_ref())
            .lambda("select", request.select.as_deref())
    }

    pub(super) fn of_explain(request: &v1::ExplainQueryRequest) -> Fields {
        let query = request.query.as_ref().map(Fields::of_query).unwrap_or_default();
        Fields { prefix: "query.", ..query }
    }

    pub(super) fn of_group(request: &v1::GroupDocumentsRequest) -> Fields {
        let aggregate = request.aggregate.as_ref().and_then(|found| found.lambda.as_deref());
        Fields::with_parameters(&request.parameters)
            .lambda("filter", request.filter.as_deref())
            .lambda("key", Some(&request.key))
            .lambda("aggregate.lambda", aggregate)
    }

    pub(super) fn of_distinct(request: &v1::ListDistinctValuesRequest) -> Fields {
        Fields::with_parameters(&request.parameters)
            .lambda("filter", request.filter.as_deref())
            .lambda("lambda", Some(&request.lambda))
    }

    pub(super) fn of_update(request: &v1::UpdateDocumentRequest) -> Fields {
        Fields::with_parameters(&request.parameters).patch(&request.patch_lambda)
    }

    pub(super) fn of_update_many(request: &v1::UpdateDocumentsRequest) -> Fields {
        Fields::with_parameters(&request.parameters)
            .lambda("filter", Some(&request.filter))
            .patch(&request.patch_lambda)
    }

    pub(super) fn of_find_and_update(request: &v1::FindAndUpdateDocumentRequest) -> Fields {
        Fields::with_parameters(&request.parameters)
            .lambda("filter", request.filter.as_deref())
            .order(request.order.as_ref())
            .patch(&request.patch_lambda)
    }

    pub(super) fn of_find_and_delete(request: &v1::FindAndDeleteDocumentRequest) -> Fields {
        Fields::with_parameters(&request.parameters)
            .lambda("filter", request.filter.as_deref())
            .order(request.order.as_ref())
    }

    /// Turns an error of the request into a status.
    pub(super) fn status(&self, error: &Error) -> Status {
        let field = self.wrong(error).map(|field| format!("{}{field}", self.prefix));
        status::from_error_in(error, field.as_deref())
    }

    fn with_parameters(parameters: &Texts) -> Fields {
        Fields { parameters: parameters.clone(), ..Fields::default() }
    }

    fn lambda(mut self, field: &'static str, text: Option<&str>) -> Fields {
        self.lambdas.extend(text.map(|text| (field, text.to_owned())));
        self
    }

    fn order(self, order: Option<&v1::SortOrder>) -> Fields {
        self.lambda("order.key", order.map(|order| order.key.as_str()))
    }

    fn patch(self, lambda: &str) -> Fields {
        if lambda.is_empty() {
            return Fields { patch: Some("patch"), ..self };
        }
        Fields { patch: Some("patch_lambda"), ..self }.lambda("patch_lambda", Some(lambda))
    }

    /// The field that is wrong; `None` if it is the usual one for this error.
    fn wrong(&self, error: &Error) -> Option<&'static str> {
        match error {
            Error::Unsettled { cause } => self.wrong(cause),
            Error::InvalidQuery { .. } => self.wrong_lambda(error),
            Error::InvalidDocument { .. } | Error::ReservedField { .. } => self.patch,
            Error::InvalidName { kind, .. } => match kind.as_str() {
                "database name" => Some("database"),
                "_id" if self.has_id_in_document => Some("document"),
                "_id" => Some("id"),
                _ => None,
            },
            _ => None,
        }
    }

    fn wrong_lambda(&self, error: &Error) -> Option<&'static str> {
        let values = parameters::all(&self.parameters).ok()?;
        let mistake = |text: &str| values.fill(text).and_then(|text| Program::compile(&text)).err();
        let found = self.lambdas.iter().find(|(_, text)| mistake(text).as_ref() == Some(error));

        // A node of an earlier release may refuse a lambda that this one accepts.
        found.or(self.lambdas.first()).map(|(field, _)| *field)
    }
}

/// Turns an error of a request with at most one lambda, its `filter`, into a status.
#[allow(clippy::needless_pass_by_value, reason = "map_err passes the error by value")]
pub(super) fn failed(error: Error) -> Status {
    Fields::default().status(&error)
}

/// Turns an error of `CreateDatabase` into a status.
pub(super) fn failed_database(error: &Error, indexes: &[v1::IndexFields]) -> Status {
    let field = indexes.iter().take(Limits::INDEXES).enumerate().find_map(|(number, index)| {
        let position = wrong_index_field(error, &index.fields)?;
        Some(format!("indexes[{number}].fields[{position}]"))
    });
    status::from_error_in(error, field.as_deref())
}

/// Turns an error of `CreateIndex` into a status.
pub(super) fn failed_index(error: &Error, fields: &[String]) -> Status {
    match wrong_index_field(error, fields) {
        Some(position) => status::from_error_in(error, Some(&format!("index.fields[{position}]"))),
        None => Fields::default().status(error),
    }
}

/// The position of the field of an index that has this error.
fn wrong_index_field(error: &Error, fields: &[String]) -> Option<usize> {
    // With these errors the core has accepted the number of fields, which bounds the work here.
    let is_about_a_field = match error {
        Error::InvalidQuery { .. } => true,
        Error::InvalidName { kind, .. } => kind == "index field",
        _ => false,
    };
    if !is_about_a_field {
        return None;
    }
    let mistake = |field: &String| IndexDefinition::new(Some("index"), [field]).err();
    fields.iter().position(|field| mistake(field).as_ref() == Some(error))
}
