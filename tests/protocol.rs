//! Proves that programs and nodes of a release understand this one: every message, field, value and
//! call of its protocol is still there, under the same number, of the same type. More may be added.
//!
//! `released/COMMIT.txt` has the protocol of that commit, a line each. For a new release, let its
//! sources write a file: `PSDB_RECORD=FILE cargo test -p psdb --test protocol`. A file is not made
//! again afterwards.

use std::collections::BTreeSet;

use prost::Message as _;
use prost_types::field_descriptor_proto::{Label, Type};
use prost_types::{DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorSet};

const RELEASED: &str = include_str!("released/122f30e.txt");

/// What programs speak, and what nodes speak among themselves.
const DESCRIPTORS: [&[u8]; 2] = [
    psdb::proto::v1::DESCRIPTORS,
    include_bytes!(concat!(env!("OUT_DIR"), "/psdb.internal.v1.bin")),
];

#[test]
fn everything_of_a_released_protocol_is_still_there() {
    let today = today();
    if let Ok(file) = std::env::var("PSDB_RECORD") {
        let lines: Vec<&str> = today.iter().map(String::as_str).collect();
        return std::fs::write(file, lines.join("\n") + "\n").expect("the file can be written");
    }
    assert!(RELEASED.lines().count() > 200);
    let missing: Vec<&str> = RELEASED.lines().filter(|line| !today.contains(*line)).collect();
    assert!(missing.is_empty(), "the release had this:\n{}", missing.join("\n"));
}

/// Go's generator refuses a file without `go_package`. The import path has no host, so the code
/// compiles in any module only while no file imports one of another Go package.
#[test]
fn every_file_names_the_go_package_of_its_directory() {
    for (encoded, expected) in
        DESCRIPTORS.into_iter().zip(["psdb/v1;psdbv1", "psdb/internal/v1;internalv1"])
    {
        let set = FileDescriptorSet::decode(encoded).expect("it was compiled");
        assert!(!set.file.is_empty());
        for file in &set.file {
            let named = file.options.as_ref().and_then(|options| options.go_package.as_deref());
            assert_eq!(named, Some(expected), "{}", file.name());
        }
    }
}

fn today() -> BTreeSet<String> {
    let mut lines = BTreeSet::new();
    for encoded in DESCRIPTORS {
        let set = FileDescriptorSet::decode(encoded).expect("it was compiled");
        for file in set.file.iter().filter(|file| file.package().starts_with("psdb.")) {
            let package = file.package();
            file.message_type.iter().for_each(|found| message(package, found, &mut lines));
            file.enum_type.iter().for_each(|found| enumeration(package, found, &mut lines));
            for service in &file.service {
                for call in &service.method {
                    let stream = |is_stream| if is_stream { "stream " } else { "" };
                    lines.insert(format!(
                        "{package}.{}.{}({}{}) returns {}{}",
                        service.name(),
                        call.name(),
                        stream(call.client_streaming()),
                        call.input_type(),
                        stream(call.server_streaming()),
                        call.output_type(),
                    ));
                }
            }
        }
    }
    lines
}

fn message(scope: &str, message: &DescriptorProto, lines: &mut BTreeSet<String>) {
    let name = format!("{scope}.{}", message.name());
    lines.insert(format!("{name} {{}}"));
    for field in &message.field {
        lines.insert(format!("{name} {{ {} }}", described(message, field)));
    }
    message.nested_type.iter().for_each(|nested| self::message(&name, nested, lines));
    message.enum_type.iter().for_each(|nested| enumeration(&name, nested, lines));
}

/// A field as it stands in a `.proto` file, with what it belongs to.
fn described(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let choice = field.oneof_index.filter(|_| !field.proto3_optional());
    let choice = choice.map(|at| format!("oneof {} ", message.oneof_decl[at as usize].name()));
    let label = match field.label() {
        Label::Repeated => "repeated ",
        _ if field.proto3_optional() => "optional ",
        _ => "",
    };
    let kind = match field.r#type() {
        Type::Message | Type::Enum => field.type_name().to_owned(),
        plain => plain.as_str_name().trim_start_matches("TYPE_").to_lowercase(),
    };
    let choice = choice.unwrap_or_default();
    format!("{choice}{label}{kind} {} = {}", field.name(), field.number())
}

fn enumeration(scope: &str, found: &EnumDescriptorProto, lines: &mut BTreeSet<String>) {
    for value in &found.value {
        lines.insert(format!(
            "{scope}.{} {{ {} = {} }}",
            found.name(),
            value.name(),
            value.number()
        ));
    }
}
