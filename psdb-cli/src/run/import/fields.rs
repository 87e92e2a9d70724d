//! Shows the fields and types that `import --dry-run` has found.

use psdb::files::FieldTypes;

use crate::output::Json;
use crate::output::simple::table;

/// A table with a line for each field, after a line end. It is empty without fields.
pub(super) fn as_table(fields: &[FieldTypes]) -> String {
    if fields.is_empty() {
        return String::new();
    }
    let row = |it: &FieldTypes| vec![it.name.clone(), types(it), it.documents().to_string()];
    let rows: Vec<_> = fields.iter().map(row).collect();
    format!("\n{}", table(&["field", "type", "documents"], &rows))
}

pub(super) fn as_json(fields: &[FieldTypes]) -> Json {
    let object = |field: &FieldTypes| {
        Json::Object(vec![
            ("name", Json::text(&field.name)),
            ("types", Json::List(field.types.iter().map(|(kind, _)| Json::text(*kind)).collect())),
            ("documents", field.documents().into()),
        ])
    };
    Json::List(fields.iter().map(object).collect())
}

/// The types of a field. If it has more than one, each has its number of documents.
fn types(field: &FieldTypes) -> String {
    if let [(kind, _)] = field.types[..] {
        return kind.to_owned();
    }
    let counted = field.types.iter().map(|(kind, count)| format!("{kind} ({count})"));
    counted.collect::<Vec<_>>().join(", ")
}
