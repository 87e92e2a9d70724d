//! The routes, each with the method of gRPC that answers it.
//! `psdb::internal::wire::methods` lists them.
//!
//! A name in a path fills the field with that name, also inside the request's `query` or
//! `pipeline`. If the request has no such field, it fills the field `name`.

use std::sync::LazyLock;

use http::Uri;
use psdb::internal::protocol::Operation;
use psdb::internal::wire::document::ACCEPTED_BYTES;
use psdb::internal::wire::methods::{HTTP_ROUTES, operation_of};

use super::schema::{self, MessageSchema, Method};
use crate::api::{DOCUMENT_MESSAGE_BYTES, PIPELINE_MESSAGE_BYTES};
use BodyContent::{Document, Fields, File, Nothing};

/// What `DB` stands for in the table.
const DATABASE: &str = "/v1/databases/{database}";
/// The largest body of a login, which any caller may send.
const LOGIN_BYTES: usize = 16 << 10;

pub(super) static ROUTES: LazyLock<Vec<HttpRoute>> = LazyLock::new(|| {
    let methods = schema::methods();
    let route =
        |&(line, method, body): &(_, &str, _)| HttpRoute::new(line, methods[method].clone(), body);
    HTTP_ROUTES.iter().map(route).collect()
});

/// What the body of a request is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyContent {
    Nothing,
    /// An object with the fields of the message. All other requests have them in the URL.
    Fields,
    /// The value of this field.
    Document(&'static str),
    /// A file of any length.
    File,
}

pub(super) struct HttpRoute {
    pub(super) verb: http::Method,
    pub(super) path: String,
    pub(super) content: BodyContent,
    pub(super) method: Method,
    /// The path of the method.
    pub(super) target: Uri,
    pub(super) operation: Operation,
    /// Each name in the path, with the field that it fills.
    pub(super) names: Vec<(String, String)>,
    /// The fields that the URL may set.
    pub(super) in_url: MessageSchema,
    /// The fields that the body may set.
    pub(super) in_body: MessageSchema,
}

impl HttpRoute {
    fn new(line: &str, method: Method, body_field: &'static str) -> HttpRoute {
        let (verb, path) = line.split_once(' ').expect("a route has a verb and a path");
        let path = path.replace("DB", DATABASE);
        let target = format!("/psdb.v1.{}/{}", method.service, method.name);
        let content = match (verb, body_field) {
            ("GET" | "DELETE", _) => Nothing,
            (_, "") => Fields,
            (_, "data") => File,
            (_, field) => Document(field),
        };

        let leaves = method.request.leaves();
        let with_field = |name: &str| {
            let field = leaves.iter().find(|(_, field)| field.name == name);
            (name.to_owned(), field.map_or("name", |(path, _)| path).to_owned())
        };
        let names = path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
        let names: Vec<_> = names.map(with_field).collect();

        let of_body: &[&str] = match content {
            Nothing | Fields => &[],
            Document(field) => &[field, "patch_lambda", "document_lambda", "parameters"],
            File => &["data", "last"],
        };
        let taken = names.iter().map(|(_, field)| field.as_str()).chain(of_body.iter().copied());
        let free = taken.fold((*method.request).clone(), |rest, field| rest.without(field));
        let none = MessageSchema::default();
        let (in_url, in_body) = if content == Fields { (none, free) } else { (free, none) };

        HttpRoute {
            verb: verb.parse().expect("the table has usual verbs"),
            operation: operation_of(&target).expect("each method is an operation"),
            target: target.parse().expect("the name of a method is a path"),
            path,
            content,
            method,
            names,
            in_url,
            in_body,
        }
    }

    /// The first route of an operation.
    pub(super) fn of(operation: Operation) -> &'static HttpRoute {
        ROUTES.iter().find(|route| route.operation == operation).expect("the table has it")
    }

    /// Whether its path is that of one document, which has a tag.
    pub(super) fn is_of_document(&self) -> bool {
        self.path.ends_with("{id}")
    }

    /// Whether it is the feed that a browser continues with `Last-Event-ID`.
    pub(super) fn is_resumable(&self) -> bool {
        self.operation == Operation::Watch && self.verb == http::Method::GET
    }

    /// The size of its largest body, unless that is a file.
    pub(super) fn limit_bytes(&self) -> usize {
        match self.method.service.as_str() {
            _ if self.operation.is_open() => LOGIN_BYTES,
            "DocumentService" => DOCUMENT_MESSAGE_BYTES,
            "PipelineService" | "FileService" => PIPELINE_MESSAGE_BYTES,
            _ => ACCEPTED_BYTES,
        }
    }
}

/// Whether this is the path of a feed.
pub(crate) fn is_feed(path: &str) -> bool {
    let parts = path.strip_prefix("/v1/databases/").and_then(|rest| rest.split_once('/'));
    matches!(parts, Some((_database, "changes")))
}

#[cfg(test)]
mod tests {
    //! Proves that each method has a route or a reason, and that the manual lists all routes.

    use std::collections::BTreeSet;

    use psdb::internal::wire::methods::METHODS;

    use super::*;

    #[test]
    fn only_methods_of_open_transactions_and_duplex_streams_have_no_route() {
        let names = METHODS.iter().map(|(_, name, _)| *name);
        let missing: Vec<_> =
            names.filter(|name| HTTP_ROUTES.iter().all(|it| it.1 != *name)).collect();
        assert_eq!(
            missing,
            ["ImportDocuments", "BeginTransaction", "CommitTransaction", "AbortTransaction"]
        );
    }

    #[test]
    fn the_manual_has_each_route_with_its_method() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/operations.md");
        let page = std::fs::read_to_string(path).expect("the manual has this page");
        let rows = page.lines().map(|row| row.split(" | ").collect::<Vec<_>>());
        let rows: Vec<_> = rows.filter(|cells| cells.len() == 9).collect();

        for (line, method, _) in HTTP_ROUTES {
            let row = rows.iter().find(|cells| cells[5].contains(&format!("`{line}`")));
            let has_method = row.is_some_and(|cells| cells[2].contains(&format!("`{method}`")));
            assert!(has_method, "docs/operations.md has no row with {line} and {method}");
        }

        let listed = rows.iter().flat_map(|cells| cells[5].split('`').skip(1).step_by(2));
        let served: BTreeSet<&str> = HTTP_ROUTES.iter().map(|it| it.0).collect();
        assert_eq!(listed.collect::<BTreeSet<_>>(), served);
    }
}
