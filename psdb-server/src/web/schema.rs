//! The methods and messages of `psdb.v1`, read from their descriptors.
//!
//! Invariant: no message contains itself, so the depth of a request is that of its message.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FileDescriptorProto, FileDescriptorSet};
use psdb::proto::v1;

/// The numbers by which a descriptor says what a comment belongs to.
const MESSAGES_OF_FILE: i32 = 4;
const SERVICES_OF_FILE: i32 = 6;
const MEMBERS: i32 = 2;
const NESTED_MESSAGES: i32 = 3;

/// A method of a service.
#[derive(Clone)]
pub(super) struct Method {
    pub(super) service: String,
    pub(super) name: String,
    pub(super) comment: String,
    pub(super) request: Arc<MessageSchema>,
    pub(super) response: Arc<MessageSchema>,
    /// Whether it answers with several messages.
    pub(super) streams: bool,
}

/// A message, with the fields that JSON has.
#[derive(Clone, Default)]
pub(super) struct MessageSchema {
    /// Empty if a route has taken some of its fields.
    pub(super) name: String,
    pub(super) fields: Vec<FieldSchema>,
    /// The number of its `request_id`, which is a header in HTTP.
    pub(super) key: Option<u32>,
}

#[derive(Clone)]
pub(super) struct FieldSchema {
    pub(super) name: String,
    pub(super) number: u32,
    pub(super) kind: FieldType,
    pub(super) is_list: bool,
    /// Whether a missing value differs from the default.
    pub(super) is_optional: bool,
    /// Whether it excludes the other such fields of its message.
    pub(super) is_choice: bool,
    pub(super) comment: String,
}

#[derive(Clone)]
pub(super) enum FieldType {
    Text,
    /// Bytes that are JSON text.
    Json,
    Flag,
    /// A whole number up to this one.
    Count(u64),
    /// A whole number of 64 bits, with a sign.
    Integer,
    Fraction,
    /// The names of the values, by their number.
    Named(Vec<String>),
    Message(Arc<MessageSchema>),
    /// A map from names to JSON texts.
    Values,
}

impl MessageSchema {
    pub(super) fn field(&self, name: &str) -> Option<&FieldSchema> {
        self.fields.iter().find(|field| field.name == name)
    }

    /// The same message without the field at a path such as `query.database`.
    pub(super) fn without(&self, path: &str) -> MessageSchema {
        let mut rest = MessageSchema { name: String::new(), ..self.clone() };
        rest.fields.retain(|field| field.name != path);
        if let Some((outer, inner)) = path.split_once('.')
            && let Some(field) = rest.fields.iter_mut().find(|field| field.name == outer)
            && let FieldType::Message(message) = &mut field.kind
        {
            *message = Arc::new(message.without(inner));
        }
        rest
    }

    /// The fields that a URL can set, each with its path.
    pub(super) fn leaves(&self) -> Vec<(String, &FieldSchema)> {
        let mut leaves = Vec::new();
        for field in &self.fields {
            match &field.kind {
                FieldType::Message(_) if field.is_list => {}
                FieldType::Message(inner) => {
                    let inside = |(path, leaf)| (format!("{}.{path}", field.name), leaf);
                    leaves.extend(inner.leaves().into_iter().map(inside));
                }
                _ => leaves.push((field.name.clone(), field)),
            }
        }
        leaves
    }
}

impl FieldSchema {
    /// The name of one element of this list.
    pub(super) fn singular(&self) -> &str {
        self.name.strip_suffix('s').filter(|name| !name.ends_with('s')).unwrap_or(&self.name)
    }
}

/// The number of the field `request_id` in the requests of the method with this path.
pub(crate) fn key_field(path: &str) -> Option<u32> {
    static FIELDS: LazyLock<BTreeMap<String, u32>> = LazyLock::new(|| {
        let keyed =
            |it: Method| Some((format!("/psdb.v1.{}/{}", it.service, it.name), it.request.key?));
        methods().into_values().filter_map(keyed).collect()
    });
    FIELDS.get(path).copied()
}

/// All methods, by their names.
pub(super) fn methods() -> BTreeMap<String, Method> {
    let files =
        FileDescriptorSet::decode(v1::DESCRIPTORS).expect("the build has written them").file;
    let mut types = Types::default();
    for file in &files {
        types.enums.extend(file.enum_type.iter().map(|it| (it.name(), it)));
        types.add(file, ".psdb.v1", &[MESSAGES_OF_FILE], &file.message_type);
    }

    let mut methods = BTreeMap::new();
    for file in &files {
        for (service, outer) in file.service.iter().zip(0..) {
            for (method, inner) in service.method.iter().zip(0..) {
                let method = Method {
                    service: service.name().into(),
                    name: method.name().into(),
                    comment: comment(file, &[SERVICES_OF_FILE, outer, MEMBERS, inner]),
                    request: types.message(method.input_type()),
                    response: types.message(method.output_type()),
                    streams: method.server_streaming(),
                };
                methods.insert(method.name.clone(), method);
            }
        }
    }
    methods
}

/// The descriptors of types. A message has its file and its place there.
#[derive(Default)]
struct Types<'d> {
    messages: BTreeMap<String, (&'d DescriptorProto, &'d FileDescriptorProto, Vec<i32>)>,
    enums: BTreeMap<&'d str, &'d EnumDescriptorProto>,
}

impl<'d> Types<'d> {
    fn add(
        &mut self,
        file: &'d FileDescriptorProto,
        scope: &str,
        place: &[i32],
        messages: &'d [DescriptorProto],
    ) {
        for (message, position) in messages.iter().zip(0..) {
            let name = format!("{scope}.{}", message.name());
            let nested = [place, &[position, NESTED_MESSAGES]].concat();
            self.add(file, &name, &nested, &message.nested_type);
            self.messages.insert(name, (message, file, [place, &[position]].concat()));
        }
    }

    fn message(&self, name: &str) -> Arc<MessageSchema> {
        let (described, file, place) = &self.messages[name];
        let mut message =
            MessageSchema { name: described.name().into(), ..MessageSchema::default() };
        for (field, position) in described.field.iter().zip(0..) {
            let number = field.number() as u32;
            match field.name() {
                "request_id" => message.key = Some(number),
                // In HTTP a transaction is one request, and a batch of a feed is whole.
                "transaction" | "continues" => {}
                name => {
                    let kind = self.kind(field.r#type(), field.type_name());
                    let is_list =
                        field.label() == Label::Repeated && !matches!(kind, FieldType::Values);
                    let is_message = matches!(kind, FieldType::Message(_)) && !is_list;
                    message.fields.push(FieldSchema {
                        name: name.into(),
                        number,
                        kind,
                        is_list,
                        is_optional: is_message || field.oneof_index.is_some(),
                        is_choice: field.oneof_index.is_some() && !field.proto3_optional(),
                        comment: comment(file, &[place, &[MEMBERS, position][..]].concat()),
                    });
                }
            }
        }
        Arc::new(message)
    }

    fn kind(&self, kind: Type, name: &str) -> FieldType {
        let is_map =
            || self.messages[name].0.options.iter().any(prost_types::MessageOptions::map_entry);
        match kind {
            Type::String => FieldType::Text,
            Type::Bytes => FieldType::Json,
            Type::Bool => FieldType::Flag,
            Type::Uint32 => FieldType::Count(u32::MAX.into()),
            Type::Uint64 | Type::Fixed64 => FieldType::Count(u64::MAX),
            Type::Int64 => FieldType::Integer,
            Type::Double => FieldType::Fraction,
            Type::Enum => {
                let values = &self.enums[name.trim_start_matches(".psdb.v1.")].value;
                let prefix = values[0].name().trim_end_matches("UNSPECIFIED").len();
                FieldType::Named(
                    values.iter().map(|it| it.name()[prefix..].to_lowercase()).collect(),
                )
            }
            Type::Message if is_map() => FieldType::Values,
            Type::Message => FieldType::Message(self.message(name)),
            _ => unreachable!("psdb.v1 has no field of the type {kind:?}"),
        }
    }
}

/// The comment before the item at `place`, on one line.
fn comment(file: &FileDescriptorProto, place: &[i32]) -> String {
    let mut locations = file.source_code_info.iter().flat_map(|info| &info.location);
    let text = locations.find(|it| it.path == place).map_or("", |it| it.leading_comments());
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace("JSON text", "JSON")
}
