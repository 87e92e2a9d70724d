//! `describe`: the fields of the documents, with their types, how many documents have them, and
//! examples. Notes name the constraints of the database.

use psdb::FieldPath;
use psdb::operations::{Description, FieldInfo};

use super::{Done, Runner};
use crate::output::Json;
use crate::output::controls::one_line;
use crate::output::simple::{counted, plural, table};
use crate::settings::Format;

/// The examples of a field are cut here, so that a row fits on a line of most terminals.
const EXAMPLES_CHARACTERS: usize = 40;

impl Runner {
    pub(super) async fn describe(&mut self, limit: Option<u64>) -> Done {
        let database = self.current()?;
        let limit = limit.unwrap_or(Description::USUAL_DOCUMENTS);
        let source = self.documents()?;
        let mut progress =
            |read| self.output.progress(&format!("read {}", plural(read, "documents")));
        let fields = source.describe(limit, Description::USUAL_EXAMPLES, &mut progress).await?;
        self.output.clear_progress();

        let documents = fields.documents();
        let all = fields.fields();
        let rows: Vec<Vec<String>> = all.iter().map(|field| row(field, documents)).collect();
        let text = table(&["field", "types", "documents", "examples"], &rows);
        let is_json = matches!(self.output.format(), Format::Json | Format::Ndjson);
        let objects = all.iter().map(|field| object(field, documents, is_json)).collect();
        let mut answer = vec![("fields", Json::List(objects))];
        answer.extend(self.age_field(fields.age()).filter(|_| is_json));
        self.output.answer("describe", &text, answer)?;
        self.note_age(fields.age());

        if fields.has_more() {
            let read = plural(documents, "documents");
            self.output
                .note(&format!("note: from the first {read}; 'describe limit N' reads more"));
        }
        if fields.is_cut() {
            let shown = counted(all.len() as u64, "fields");
            let cause = if all.len() < Description::MAX_FIELDS {
                ", since the names of all fields together may have at most 1 MiB here"
            } else {
                ""
            };
            self.output.note(&format!("note: there are more than the {shown} shown{cause}"));
        }
        self.note_constraints(&database).await
    }
}

fn row(field: &FieldInfo, documents: u64) -> Vec<String> {
    let share = match field.documents * 100 / documents.max(1) {
        0 => "under 1 %".to_owned(),
        // A field that some documents do not have is never at 100 %.
        percent => format!("{percent} %"),
    };
    let mut examples = field.examples.join(", ");
    if examples.chars().count() > EXAMPLES_CHARACTERS {
        examples = examples.chars().take(EXAMPLES_CHARACTERS - 1).chain(['\u{2026}']).collect();
    }
    vec![one_line(&written(field)).into_owned(), field.types().join(", "), share, examples]
}

/// A field in JSON, or else as a row of a table, where quotes do the job of `path`.
fn object(field: &FieldInfo, documents: u64, is_json: bool) -> Json {
    let types = field.types().into_iter().map(Json::text).collect();
    let share = field.documents as f64 / documents.max(1) as f64;
    let mut members = vec![
        ("field", Json::text(if is_json { field.name() } else { written(field) })),
        ("types", Json::List(types)),
        ("documents", field.documents.into()),
        ("share", Json::Raw(format!("{share:.4}"))),
        ("examples", Json::List(field.examples.iter().cloned().map(Json::Raw).collect())),
    ];
    if is_json {
        members.push(("path", Json::List(field.path.iter().map(Json::text).collect())));
    }
    Json::Object(members)
}

/// The path of a field, with quotes where the path of an index has them, and around a name that
/// would look like the elements of an array.
fn written(field: &FieldInfo) -> String {
    let mut text = String::new();
    for name in &field.path {
        if !text.is_empty() {
            if name == FieldInfo::ELEMENTS {
                text.push_str(name);
                continue;
            }
            text.push('.');
        }
        let quoted = Json::text(name).to_string();
        let path = FieldPath::parse(&quoted).ok().filter(|_| !name.ends_with(FieldInfo::ELEMENTS));
        text.push_str(&path.map_or(quoted, |path| path.to_string()));
    }
    text
}
