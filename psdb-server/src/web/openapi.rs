//! The OpenAPI description. It is made from the routes and messages that also serve the requests.

use std::sync::LazyLock;

use psdb::internal::protocol::Operation;
use serde_json::{Map, Value, json};

use super::routes::{BodyContent, HttpRoute, ROUTES};
use super::schema::{FieldSchema, FieldType, MessageSchema};
use super::{EVENTS, JSON, NDJSON};

pub(super) const PATH: &str = "/v1/openapi.json";

pub(super) static TEXT: LazyLock<String> = LazyLock::new(|| {
    let mut schemas = Schemas(Map::from_iter(
        [("Failure", failure()), ("Fields", any_object()), ("Document", document())]
            .map(|(name, schema)| (name.to_owned(), schema)),
    ));
    let mut paths = json!({});
    for route in &*ROUTES {
        paths[&route.path][route.verb.as_str().to_lowercase()] = schemas.operation(route);
    }
    let description = json!({
        "openapi": "3.1.0",
        "info": {"title": "PSDB", "version": env!("CARGO_PKG_VERSION")},
        "security": [{"token": []}, {}],
        "paths": paths,
        "components": {
            "schemas": schemas.0,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    });
    format!("{description}\n")
});

/// A request may leave out any field, or set it to null. An answer has all but the optional ones.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Request,
    Answer,
}

/// The schemas that have names.
struct Schemas(Map<String, Value>);

impl Schemas {
    fn operation(&mut self, route: &HttpRoute) -> Value {
        let method = &route.method;
        let is_second = ROUTES
            .iter()
            .find(|it| it.target == route.target)
            .is_some_and(|first| !std::ptr::eq(first, route));
        let mut operation = json!({
            "operationId": format!("{}{}", method.name, if is_second { "WithBody" } else { "" }),
            "tags": [method.service.trim_end_matches("Service")],
            "description": method.comment,
            "parameters": self.parameters(route),
            "responses": self.responses(route),
        });

        let (kind, schema) = match route.content {
            BodyContent::Nothing => return operation,
            BodyContent::Fields => (JSON, self.message(&route.in_body, Side::Request)),
            BodyContent::Document(_) => (JSON, reference("Fields")),
            BodyContent::File => ("application/octet-stream", binary()),
        };
        let is_required = matches!(route.content, BodyContent::Document("document"));
        operation["requestBody"] =
            json!({"required": is_required, "content": {kind: {"schema": schema}}});
        operation
    }

    fn parameters(&mut self, route: &HttpRoute) -> Vec<Value> {
        let mut all = Vec::new();
        for (path, field) in route.method.request.leaves() {
            if let Some((name, _)) = route.names.iter().find(|(_, filled)| *filled == path) {
                let schema = self.field(field, Side::Request);
                let mut parameter =
                    json!({"name": name, "in": "path", "required": true, "schema": schema});
                parameter["description"] = json!(format!("Or -, with ?{name}= in the query."));
                all.push(parameter);
            }
        }
        for (name, field) in route.in_url.leaves() {
            let schema = self.field(field, Side::Request);
            all.push(match field.kind {
                FieldType::Json | FieldType::Values => {
                    json!({"name": name, "in": "query", "content": {JSON: {"schema": schema}}})
                }
                _ => json!({"name": name, "in": "query", "schema": schema}),
            });
        }

        let has_key = route.method.request.key.is_some();
        let excludes = matches!(route.operation, Operation::Get | Operation::Replace);
        let is_feed = route.operation == Operation::Watch;
        let texts = [
            (true, "query", "timeout", "How long the request may take, such as 5m."),
            (has_key, "header", "Idempotency-Key", "A write with the same key is applied once."),
            (has_key, "header", "Idempotency-Age", "How many seconds ago it was first sent."),
            (route.is_of_document(), "header", "If-Match", "The ETag that it must have, or *."),
            (excludes, "header", "If-None-Match", "For GET a known ETag; for PUT only *."),
            (
                route.is_resumable(),
                "header",
                "Last-Event-ID",
                "A token. It replaces the start in the URL.",
            ),
        ];
        for (_, place, name, text) in texts.into_iter().filter(|(applies, ..)| *applies) {
            all.push(json!({"name": name, "in": place, "description": text, "schema": {"type": "string"}}));
        }
        if route.operation == Operation::Import {
            let text = "Sends lines while the import runs. The status may then be 200 before it \
                        fails, and only the last line tells.";
            all.push(json!({"name": "progress", "in": "query", "description": text, "schema": {"type": "boolean"}}));
        }
        if route.method.streams && !is_feed && route.operation != Operation::Export {
            // Generated clients read one object, and would send no such header by themselves.
            let schema = json!({"type": "string", "default": JSON});
            let text = format!("{JSON} for one object. Without it, the answer is {NDJSON}.");
            all.push(json!({"name": "Accept", "in": "header", "required": true, "description": text, "schema": schema}));
        }
        all
    }

    fn responses(&mut self, route: &HttpRoute) -> Value {
        let response = &route.method.response;
        let mut done = json!({"description": "The request has succeeded."});
        match route.operation {
            Operation::Export => {
                let kinds = [
                    NDJSON,
                    JSON,
                    "text/csv",
                    "text/tab-separated-values",
                    "application/vnd.apache.parquet",
                ];
                done["content"] = kinds.into_iter().map(|kind| (kind, json!({}))).collect();
            }
            Operation::Watch => {
                // This adds the schemas that the description names.
                self.object(response, Side::Answer);
                done["content"] = json!({EVENTS: {}, NDJSON: {}});
                done["description"] = json!(format!(
                    "With Accept: {EVENTS}, events whose data is a FeedBatch and whose id is its \
                     token; an event with the name failure ends them. Otherwise lines, each with \
                     one batch; the last line has the error."
                ));
            }
            Operation::Get => {
                done["content"][JSON]["schema"] = reference("Document");
                done["headers"]["ETag"] = json!({"required": true, "schema": {"type": "string"}});
            }
            _ => {
                let mut schema = self.object(response, Side::Answer);
                schema["properties"]["ok"] = json!({"type": "boolean"});
                done["content"][JSON]["schema"] = schema;
                if route.method.streams {
                    let lists = response.fields.iter().filter(|field| field.is_list);
                    let names = lists.map(FieldSchema::singular).collect::<Vec<_>>().join(" or ");
                    // As a second type of content, the lines would hide the schema in TypeScript.
                    done["description"] = json!(format!(
                        "One object with Accept: {JSON}. Otherwise lines, each with one {names}; \
                         the last line has ok, the other fields, and the error if there is one."
                    ));
                }
            }
        }

        let codes: &[&str] = match route.operation {
            Operation::Insert | Operation::CreateDatabase => &["201"],
            Operation::Update | Operation::Replace => &["200", "201"],
            _ => &["200"],
        };
        let mut responses: Value = codes.iter().map(|code| (*code, done.clone())).collect();
        if let Some(created) = responses.get_mut("201") {
            created["headers"]["Location"] =
                json!({"required": true, "schema": {"type": "string"}});
        }
        if route.operation == Operation::Get {
            responses["304"] = json!({"description": "The document still has this ETag."});
        }
        for codes in ["4XX", "5XX"] {
            let content = json!({JSON: {"schema": reference("Failure")}});
            responses[codes] =
                json!({"description": "The request has failed.", "content": content});
        }
        if matches!(route.operation, Operation::InsertMany | Operation::Import) {
            let mut schema = failure();
            if let Value::Object(results) = self.object(response, Side::Answer)["properties"].take()
            {
                results.into_iter().for_each(|(name, field)| schema["properties"][name] = field);
            }
            let text = "The request has failed. If it has tried documents, it has their results.";
            responses["4XX"] = json!({"description": text, "content": {JSON: {"schema": schema}}});
        }
        responses
    }

    fn message(&mut self, message: &MessageSchema, side: Side) -> Value {
        let schema = self.object(message, side);
        if message.name.is_empty() {
            return schema;
        }
        let is_input = side == Side::Request && !message.name.ends_with("Request");
        let name = format!("{}{}", message.name, if is_input { "Input" } else { "" });
        self.0.insert(name.clone(), schema);
        reference(&name)
    }

    fn object(&mut self, message: &MessageSchema, side: Side) -> Value {
        let mut properties = Map::new();
        for field in &message.fields {
            let mut schema = self.field(field, side);
            if side == Side::Request && (field.is_list || !matches!(field.kind, FieldType::Json)) {
                schema = json!({"anyOf": [schema, {"type": "null"}]});
            }
            properties.insert(field.name.clone(), schema);
        }

        let present = message.fields.iter().filter(|field| !field.is_optional);
        let present: Vec<_> = present.map(|field| &field.name).collect();
        match side {
            Side::Request => {
                json!({"type": "object", "properties": properties, "additionalProperties": false})
            }
            Side::Answer => {
                json!({"type": "object", "properties": properties, "required": present})
            }
        }
    }

    fn field(&mut self, field: &FieldSchema, side: Side) -> Value {
        let mut schema = match &field.kind {
            FieldType::Text => json!({"type": "string"}),
            FieldType::Json => json!({}),
            FieldType::Flag => json!({"type": "boolean"}),
            FieldType::Count(max) => json!({"type": "integer", "minimum": 0, "maximum": max}),
            FieldType::Integer => {
                json!({"type": "integer", "minimum": i64::MIN, "maximum": i64::MAX})
            }
            FieldType::Fraction => json!({"type": "number"}),
            FieldType::Named(names) => json!({"type": "string", "enum": names}),
            FieldType::Message(message) => self.message(message, side),
            FieldType::Values => any_object(),
        };
        if field.is_list {
            schema = json!({"type": "array", "items": schema});
        }
        if !field.comment.is_empty() {
            schema["description"] = json!(field.comment);
        }
        schema
    }
}

fn reference(name: &str) -> Value {
    json!({"$ref": format!("#/components/schemas/{name}")})
}

/// Without `additionalProperties`, generators would make a type that can have no field.
fn any_object() -> Value {
    json!({"type": "object", "additionalProperties": true})
}

fn document() -> Value {
    let text = json!({"type": "string"});
    let mut schema = any_object();
    schema["required"] = json!(["_id", "_version", "_created_at", "_updated_at"]);
    schema["properties"] = json!({"_id": text, "_version": {"type": "integer"}, "_created_at": text, "_updated_at": text});
    schema
}

fn binary() -> Value {
    json!({"type": "string", "format": "binary"})
}

fn failure() -> Value {
    let error = json!({
        "type": "object",
        "required": ["code", "message", "retryable", "outcome", "reason"],
        "properties": {
            "code": {"type": "string"},
            "message": {"type": "string"},
            "retryable": {"type": "boolean"},
            "outcome": {"type": "string", "enum": ["not_applied", "unknown"]},
            "reason": {"type": "string"},
            "field": {"type": "string", "description": "The field of the request that is wrong."},
            "column": {"type": "integer", "description": "The place in its lambda, from 1."},
            "step": {"type": "integer", "description": "The step of a transaction, from 0."},
        },
    });
    json!({"type": "object", "required": ["ok", "error"], "properties": {"ok": {"type": "boolean"}, "error": error}})
}
