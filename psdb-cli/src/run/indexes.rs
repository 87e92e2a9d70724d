//! `index` manages the indexes of a database. `configure` allows or refuses queries that look at
//! every document.
//!
//! The shards build a new index by themselves. `index create` asks for their progress until all
//! have finished. Ctrl-C stops only the waiting.

use std::time::Duration;

use psdb::client::IndexInfo;
use psdb::protocol::IndexState;
use psdb::{Error, FieldPath};

use super::{Done, Runner};
use crate::command::Index;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::table;

/// The times between questions for the progress of an index. The last one repeats. The first one is
/// short, because a small index is built quickly.
const PROGRESS_INTERVALS: [Duration; 3] =
    [Duration::from_millis(20), Duration::from_millis(50), Duration::from_millis(100)];

impl Runner {
    pub(super) async fn index(&mut self, index: Index) -> Done {
        let database = self.current()?;
        match index {
            Index::Create { fields, name, wait } => {
                self.create_index(&database, &fields, name.as_deref(), wait).await
            }
            Index::List => {
                let indexes = self.backend.list_indexes(&database).await?;
                let rows: Vec<_> = indexes.iter().map(row).collect();
                let text = table(&["index", "fields", "state", "entries"], &rows);
                self.output.answer("index", &text, fields(&indexes))
            }
            Index::Drop { name } => {
                self.backend.drop_index(&database, &name).await?;
                let left = self.backend.list_indexes(&database).await?;
                self.output.answer("index", &format!("Index '{name}' dropped"), fields(&left))
            }
        }
    }

    async fn create_index(
        &mut self,
        database: &str,
        on: &[String],
        name: Option<&str>,
        wait: bool,
    ) -> Done {
        let created = self.backend.create_index(database, on, name).await?;
        let name = created.name.as_str();
        let mut intervals = PROGRESS_INTERVALS.into_iter();
        let mut interval = PROGRESS_INTERVALS[0];

        loop {
            let indexes = self.backend.list_indexes(database).await.map_err(still_in_effect)?;
            // Another client may drop the index while this one waits.
            let Some(index) = indexes.iter().find(|index| index.name == created.name) else {
                return Err(Error::IndexNotFound { name: name.to_owned() }.into());
            };

            if !wait || index.state == IndexState::Ready {
                self.output.clear_progress();
                let text = match index.state {
                    IndexState::Ready => {
                        format!("Index '{name}' is ready: {} entries", index.entries)
                    }
                    IndexState::Building => format!("Index '{name}' is being built"),
                };
                return self.output.answer("index", &text, fields(&indexes));
            }

            self.output.progress(&format!(
                "index '{name}': {} of {} documents read, {} entries; Ctrl-C stops only the waiting",
                index.documents_done, index.documents, index.entries
            ));
            interval = intervals.next().unwrap_or(interval);
            tokio::time::sleep(interval).await;
        }
    }

    pub(super) async fn configure(&mut self, deny_full_scan: bool) -> Done {
        let database = self.current()?;
        self.backend.set_deny_full_scan(&database, deny_full_scan).await?;
        let text = if deny_full_scan {
            format!("Database '{database}' refuses queries that would look at every document")
        } else {
            format!("Database '{database}' allows all queries")
        };
        let fields = vec![
            ("database", Json::text(database)),
            ("deny_full_scan", Json::Bool(deny_full_scan)),
        ];
        self.output.answer("configure", &text, fields)
    }
}

/// The failure of a question for progress. The shards go on building the index.
fn still_in_effect(error: Error) -> Failure {
    let hint = error.is_retryable().then_some("the index is being built all the same");
    Failure::Database { error, lambda: None, hint, is_write: true }
}

fn state(index: &IndexInfo) -> String {
    match index.state {
        IndexState::Ready => "ready".to_owned(),
        IndexState::Building => "building".to_owned(),
    }
}

fn row(index: &IndexInfo) -> Vec<String> {
    let progress = match index.state {
        IndexState::Ready => String::new(),
        IndexState::Building => format!(" ({} of {})", index.documents_done, index.documents),
    };
    // Fields have the form that 'index create' reads.
    let path = |field: &String| match FieldPath::parse(field) {
        Ok(path) if !FieldPath::is_lambda(field) => path.to_string(),
        _ => field.clone(),
    };
    vec![
        index.name.to_string(),
        index.fields.iter().map(path).collect::<Vec<_>>().join(","),
        state(index) + &progress,
        index.entries.to_string(),
    ]
}

fn fields(indexes: &[IndexInfo]) -> Vec<(&'static str, Json)> {
    let object = |index: &IndexInfo| {
        Json::Object(vec![
            ("name", Json::text(index.name.as_str())),
            ("fields", Json::List(index.fields.iter().map(Json::text).collect())),
            ("state", Json::text(state(index))),
            ("entries", index.entries.into()),
            ("documents_done", index.documents_done.into()),
            ("documents", index.documents.into()),
        ])
    };
    vec![("indexes", Json::List(indexes.iter().map(object).collect()))]
}
