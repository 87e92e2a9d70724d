//! `describe`: the fields of the documents, with their types, how many documents have them, and
//! examples. Notes name the constraints of the database.

use psdb::operations::{Description, FieldInfo};

use super::{Done, Runner};
use crate::output::Json;
use crate::output::controls::one_line;
use crate::output::simple::{counted, plural, table};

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
        let objects = all.iter().map(|field| object(field, documents)).collect();
        self.output.answer("describe", &text, vec![("fields", Json::List(objects))])?;

        if fields.has_more() {
            let read = plural(documents, "documents");
            self.output
                .note(&format!("note: from the first {read}; 'describe limit N' reads more"));
        }
        if fields.is_cut() {
            let shown = counted(all.len() as u64, "fields");
            self.output.note(&format!("note: there are more than the {shown} shown"));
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
    vec![one_line(&field.name()).into_owned(), field.types().join(", "), share, examples]
}

fn object(field: &FieldInfo, documents: u64) -> Json {
    let types = field.types().into_iter().map(Json::text).collect();
    let share = field.documents as f64 / documents.max(1) as f64;
    Json::Object(vec![
        ("field", Json::text(field.name())),
        ("types", Json::List(types)),
        ("documents", field.documents.into()),
        ("share", Json::Raw(format!("{share:.4}"))),
        ("examples", Json::List(field.examples.iter().cloned().map(Json::Raw).collect())),
    ])
}
