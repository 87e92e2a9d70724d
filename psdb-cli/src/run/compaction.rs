//! `compact`: returns unused disk space now, and shows the size of each worker.

use psdb::internal::protocol::CompactedWorker;

use super::{Done, Runner};
use crate::output::Json;
use crate::output::simple::{bytes, table};

impl Runner {
    pub(super) async fn compact(&mut self) -> Done {
        self.output.progress("compacting; reads and writes go on");
        let workers = self.client().compact().await;
        self.output.clear_progress();
        let workers = workers?;

        for CompactedWorker { name, note, .. } in &workers {
            if let Some(note) = note {
                self.output.note(&format!("note: worker '{name}': {note}"));
            }
        }
        let rows: Vec<_> = workers.iter().map(row).collect();
        let text = table(&["worker", "before", "after", "freed"], &rows);
        let objects = workers.iter().map(object).collect();
        self.output.answer("compact", &text, vec![("workers", Json::List(objects))])
    }
}

fn row(worker: &CompactedWorker) -> Vec<String> {
    let freed = worker.bytes_before.saturating_sub(worker.bytes_after);
    vec![worker.name.clone(), bytes(worker.bytes_before), bytes(worker.bytes_after), bytes(freed)]
}

fn object(worker: &CompactedWorker) -> Json {
    Json::Object(vec![
        ("name", Json::text(&worker.name)),
        ("bytes_before", worker.bytes_before.into()),
        ("bytes_after", worker.bytes_after.into()),
        ("note", worker.note.clone().map_or(Json::Null, Json::Text)),
    ])
}
