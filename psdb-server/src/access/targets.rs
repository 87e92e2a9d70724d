//! Says for the audit log what a request works on.
//!
//! Invariant: each text of a user is shortened by itself, so it cannot push another one out of the
//! line. The log escapes the whole action, so no text can end the line or add a field.

use std::fmt::{Debug, Write as _};

use psdb::protocol::{AccessRequest, IndexDefinition, MasterRequest, Operation};

/// The longest text of a user in a line, in characters. No valid name is longer.
const LONGEST: usize = 300;

/// Describes an operation on a subject, with further fields of its request.
pub(crate) fn describe(
    operation: Operation,
    subject: &str,
    details: &[(&str, &dyn Debug)],
) -> String {
    let mut text = operation.audit_text(shortened(subject));
    for (name, value) in details {
        let value = format!("{value:?}");
        write!(text, ", {name} {}", shortened(&value)).expect("a string accepts every write");
    }
    text
}

/// Describes a message of a Rust client to the masters.
pub(super) fn describe_message(request: &MasterRequest) -> String {
    let Some((operation, subject)) = request.operation() else { return format!("{request:?}") };
    let with = |details: &[(&str, &dyn Debug)]| {
        format!("{operation:?} {}", describe(operation, subject, details))
    };
    match request {
        MasterRequest::Access(AccessRequest::Change { change, .. }) => format!("{change:?}"),
        MasterRequest::ConfigureDatabase { deny_full_scan, .. } => {
            with(&[("deny_full_scan", deny_full_scan)])
        }
        MasterRequest::CreateIndex { index, .. } => with(&[("name", &index.name.as_str())]),
        MasterRequest::DropIndex { index, .. } => with(&[("name", &index.as_str())]),
        MasterRequest::Redefine { known, wanted, .. } => {
            let set: Vec<_> = wanted.iter().filter(|it| !known.contains(it)).map(name).collect();
            let is_gone = |old: &&IndexDefinition| wanted.iter().all(|it| it.name != old.name);
            let dropped: Vec<_> = known.iter().filter(is_gone).map(name).collect();
            let details: [(&str, &dyn Debug); 2] = [("sets", &set), ("drops", &dropped)];
            format!("Redefine {}", describe(operation, subject, &details))
        }
        MasterRequest::SkipTokens { .. } => format!("{request:?}"),
        // The fields of these messages are their targets, such as the name of a worker.
        _ if subject.is_empty() => format!("{request:?}"),
        _ => with(&[]),
    }
}

fn name(definition: &IndexDefinition) -> &str {
    definition.name.as_str()
}

fn shortened(text: &str) -> &str {
    text.char_indices().nth(LONGEST).map_or(text, |(end, _)| &text[..end])
}
