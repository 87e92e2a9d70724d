//! The routes, each with the method of gRPC that answers it.
//!
//! A name in a path fills the field with that name, also inside the request's `query` or
//! `pipeline`. If the request has no such field, it fills the field `name`.

use std::sync::LazyLock;

use http::Uri;
use psdb::protocol::Operation;
use psdb::wire::document::ACCEPTED_BYTES;
use psdb::wire::methods::operation_of;

use super::schema::{self, Message, Method};
use crate::api::{DOCUMENT_MESSAGE_BYTES, PIPELINE_MESSAGE_BYTES};
use Content::{Document, Fields, File, Nothing};

/// What `DB` stands for in the table.
const DATABASE: &str = "/v1/databases/{database}";
/// The largest body of a login, which any caller may send.
const LOGIN_BYTES: usize = 16 << 10;

const TABLE: &[(&str, &str, Content)] = &[
    ("GET /v1/databases", "ListDatabases", Nothing),
    ("PUT DB", "CreateDatabase", Fields),
    ("GET DB", "GetDatabase", Nothing),
    ("PATCH DB", "UpdateDatabase", Fields),
    ("DELETE DB", "DeleteDatabase", Nothing),
    ("POST DB/clear", "ClearDatabase", Fields),
    ("GET DB/fields", "DescribeDocuments", Nothing),
    ("POST DB/documents", "InsertDocument", Document("document")),
    ("GET DB/documents", "QueryDocuments", Nothing),
    ("GET DB/documents/{id}", "GetDocument", Nothing),
    ("PUT DB/documents/{id}", "ReplaceDocument", Document("document")),
    ("PATCH DB/documents/{id}", "UpdateDocument", Document("patch")),
    ("DELETE DB/documents/{id}", "DeleteDocument", Nothing),
    ("POST DB/insert_many", "InsertDocuments", Fields),
    ("POST DB/update", "UpdateDocument", Fields),
    ("POST DB/get_by_index", "GetDocumentByIndex", Fields),
    ("POST DB/upsert_by_index", "UpsertDocumentByIndex", Fields),
    ("POST DB/find_and_update", "FindAndUpdateDocument", Fields),
    ("POST DB/find_and_delete", "FindAndDeleteDocument", Fields),
    ("POST DB/update_many", "UpdateDocuments", Fields),
    ("POST DB/delete_many", "DeleteDocuments", Fields),
    ("POST DB/query", "QueryDocuments", Fields),
    ("POST DB/count", "CountDocuments", Fields),
    ("POST DB/group", "GroupDocuments", Fields),
    ("POST DB/distinct", "ListDistinctValues", Fields),
    ("POST DB/explain", "ExplainQuery", Fields),
    ("POST DB/pipeline", "RunPipeline", Fields),
    ("POST DB/explain_pipeline", "ExplainPipeline", Fields),
    ("POST DB/import", "ImportFile", File),
    ("POST DB/export", "ExportFile", Fields),
    ("GET DB/indexes", "ListIndexes", Nothing),
    ("POST DB/indexes", "CreateIndex", Fields),
    ("DELETE DB/indexes/{name}", "DeleteIndex", Nothing),
    ("GET DB/constraints", "ListConstraints", Nothing),
    ("PUT DB/expiry", "SetExpiry", Fields),
    ("DELETE DB/expiry", "DeleteExpiry", Nothing),
    ("POST DB/rules", "SetRule", Fields),
    ("DELETE DB/rules/{name}", "DeleteRule", Nothing),
    ("PUT DB/feed", "EnableFeed", Fields),
    ("DELETE DB/feed", "DisableFeed", Nothing),
    ("GET DB/feed", "GetFeed", Nothing),
    ("GET DB/changes", "Watch", Nothing),
    ("GET DB/history", "GetHistory", Nothing),
    ("POST DB/plan_undo", "PlanUndo", Fields),
    ("POST DB/undo", "ApplyUndo", Fields),
    ("POST DB/copy", "CopyDatabase", Fields),
    ("POST /v1/transaction", "ExecuteBatch", Fields),
    ("POST /v1/transaction/outcome", "GetTransactionOutcome", Fields),
    ("GET /v1/locks", "ListLocks", Nothing),
    ("POST /v1/locks/{name}/acquire", "AcquireLock", Fields),
    ("POST /v1/locks/{name}/renew", "RenewLock", Fields),
    ("POST /v1/locks/{name}/release", "ReleaseLock", Fields),
    ("GET /v1/cluster", "GetStatus", Nothing),
    ("GET /v1/cluster/activity", "GetActivity", Nothing),
    ("GET /v1/cluster/masters", "ListMasters", Nothing),
    ("PUT /v1/cluster/masters/{name}", "AddMaster", Fields),
    ("DELETE /v1/cluster/masters/{name}", "RemoveMaster", Nothing),
    ("GET /v1/cluster/workers", "ListWorkers", Nothing),
    ("POST /v1/cluster/workers/{name}/drain", "DrainWorker", Fields),
    ("DELETE /v1/cluster/workers/{name}", "RemoveWorker", Nothing),
    ("GET /v1/cluster/shards", "ListShards", Nothing),
    ("POST /v1/cluster/shards/{shard}/move", "MoveShard", Fields),
    ("POST /v1/cluster/move_leader", "MoveLeader", Fields),
    ("GET /v1/cluster/faults", "ListFaults", Nothing),
    ("POST /v1/cluster/faults", "CauseFault", Fields),
    ("POST /v1/login", "Login", Fields),
    ("GET /v1/session", "GetSession", Nothing),
    ("GET /v1/users", "ListUsers", Nothing),
    ("POST /v1/require_users", "RequireUsers", Fields),
    ("PUT /v1/users/{user}", "CreateUser", Fields),
    ("DELETE /v1/users/{user}", "DeleteUser", Nothing),
    ("PUT /v1/users/{user}/password", "SetPassword", Fields),
    ("PUT /v1/users/{user}/rights/{right}", "GrantRight", Fields),
    ("DELETE /v1/users/{user}/rights/{right}", "RevokeRight", Nothing),
    ("POST /v1/users/{user}/tokens", "CreateToken", Fields),
    ("DELETE /v1/users/{user}/tokens/{name}", "RevokeToken", Nothing),
];

pub(super) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let methods = schema::methods();
    let route = |&(line, method, content): &(&str, &str, _)| {
        Route::new(line, methods[method].clone(), content)
    };
    TABLE.iter().map(route).collect()
});

/// What the body of a request is.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Content {
    Nothing,
    /// An object with the fields of the message. All other requests have them in the URL.
    Fields,
    /// The value of this field.
    Document(&'static str),
    /// A file of any length.
    File,
}

pub(super) struct Route {
    pub(super) verb: http::Method,
    pub(super) path: String,
    pub(super) content: Content,
    pub(super) method: Method,
    /// The path of the method.
    pub(super) target: Uri,
    pub(super) operation: Operation,
    /// Each name in the path, with the field that it fills.
    pub(super) names: Vec<(String, String)>,
    /// The fields that the URL may set.
    pub(super) in_url: Message,
    /// The fields that the body may set.
    pub(super) in_body: Message,
}

impl Route {
    fn new(line: &str, method: Method, content: Content) -> Route {
        let (verb, path) = line.split_once(' ').expect("a route has a verb and a path");
        let path = path.replace("DB", DATABASE);
        let target = format!("/psdb.v1.{}/{}", method.service, method.name);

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
        let none = Message::default();
        let (in_url, in_body) = if content == Fields { (none, free) } else { (free, none) };

        Route {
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
    pub(super) fn of(operation: Operation) -> &'static Route {
        ROUTES.iter().find(|route| route.operation == operation).expect("the table has it")
    }

    /// Whether its path is that of one document, which has a tag.
    pub(super) fn is_of_document(&self) -> bool {
        self.path.ends_with("{id}")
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

    use psdb::wire::methods::METHODS;

    use super::*;

    #[test]
    fn only_methods_of_open_transactions_and_duplex_streams_have_no_route() {
        let names = METHODS.iter().map(|(_, name, _)| *name);
        let missing: Vec<_> = names.filter(|name| TABLE.iter().all(|it| it.1 != *name)).collect();
        assert_eq!(
            missing,
            ["ImportDocuments", "BeginTransaction", "CommitTransaction", "AbortTransaction"]
        );
    }

    #[test]
    fn the_manual_has_each_route_with_its_method() {
        let rows = TABLE.iter().map(|(line, method, _)| format!("| `{line}` | `{method}` |\n"));
        let table = rows.collect::<Vec<_>>().concat();

        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/http.md");
        let page = std::fs::read_to_string(path).expect("the manual has this page");
        assert!(page.contains(&table), "docs/http.md needs this table:\n\n{table}");
    }
}
