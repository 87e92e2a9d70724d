//! `index` manages the indexes of a database. `configure` allows or refuses queries that look at
//! every document.
//!
//! The shards build a new index by themselves. `index create` asks for their progress until all
//! have finished. Ctrl-C stops only the waiting, and so does a nearly full disk after the time
//! limit. A unique index is different: the client claims the values that exist, so the command has
//! to run to its end.

use std::time::Duration;

use psdb::client::{CreateIndex, IndexInfo, SearchKind, UniqueIndex};
use psdb::internal::protocol::IndexState;
use psdb::{Error, FieldPath};
use tokio::time::Instant;

use super::{Done, Runner};
use crate::command::Index;
use crate::failure::Failure;
use crate::output::Json;
use crate::output::simple::{counted, table};

/// The times between questions for the progress of an index. The last one repeats. The first one is
/// short, because a small index is built quickly.
const PROGRESS_INTERVALS: [Duration; 3] =
    [Duration::from_millis(20), Duration::from_millis(50), Duration::from_millis(100)];

impl Runner {
    pub(super) async fn index(&mut self, index: Index) -> Done {
        let database = self.current()?;
        let indexed = self.client().database(&database);
        match index {
            Index::Create { fields, name, kind, wait } => {
                self.create_index(&database, &fields, name.as_deref(), kind, wait).await?;
                self.note_index_fields(&fields).await;
                Ok(())
            }
            Index::CreateUnique { fields: on, name, condition } => {
                let created =
                    self.create_unique(&database, &on, name.as_deref(), condition.as_deref());
                let IndexInfo { name, entries, .. } = created.await?;
                let text =
                    format!("Unique index '{name}' is ready: {}", counted(entries, "entries"));
                self.index_answer(&database, Some(text), &indexed.list_indexes().await?).await?;
                self.note_index_fields(&on).await;
                Ok(())
            }
            Index::List => {
                let indexes = indexed.list_indexes().await?;
                self.index_answer(&database, None, &indexes).await
            }
            Index::Drop { name } => {
                indexed.drop_index(&name).await?;
                let left = indexed.list_indexes().await?;
                self.index_answer(&database, Some(format!("Index '{name}' dropped")), &left).await
            }
        }
    }

    /// Says what is doubtful about the fields of a new index.
    async fn note_index_fields(&mut self, fields: &[String]) {
        if let Some(documents) = self.committed_documents()
            && let Some(note) = documents.database().index_note(fields).await
        {
            self.output.note(&format!("warning: {}", crate::output::controls::one_line(&note)));
        }
        self.note_misspelt_field(fields).await;
    }

    pub(super) async fn create_unique(
        &mut self,
        database: &str,
        on: &[String],
        name: Option<&str>,
        condition: Option<&str>,
    ) -> psdb::Result<IndexInfo> {
        let mut request =
            self.client().database(database).create_index_on(on).unique().exact_outcome();
        if let Some(name) = name {
            request = request.name(name);
        }
        if let Some(condition) = condition {
            request = request.only_if(condition);
        }

        self.output.progress("building the index, and looking for duplicates");
        let created = request.await;
        self.output.clear_progress();
        created
    }

    /// Answers with all indexes. People get `text`, or without it a table.
    async fn index_answer(
        &mut self,
        database: &str,
        text: Option<String>,
        indexes: &[IndexInfo],
    ) -> Done {
        let unique = self.client().database(database).constraints().await?.unique;
        let unique_of = |index: &IndexInfo| unique.iter().find(|found| found.name == index.name);
        let is_building = indexes.iter().any(|index| index.state == IndexState::Building);
        let indexed = self.client().database(database);
        let search = indexed.search_indexes().await?;
        let kind_of =
            |index: &IndexInfo| search.iter().find(|it| it.name == index.name).map(|it| it.kind);
        let full = if is_building { indexed.lack_of_space().await } else { None };
        let waits = |index: &IndexInfo| full.is_some() && index.state == IndexState::Building;
        if let Some(full) = &full {
            self.output.note(&format!("note: an index waits for space: {full}"));
        }

        let text = text.unwrap_or_else(|| {
            let mut rows: Vec<_> =
                indexes.iter().map(|index| row(index, unique_of(index), waits(index))).collect();
            let mut head = vec!["index", "fields", "state", "entries"];
            head.extend((!unique.is_empty()).then_some("unique"));
            if !search.is_empty() {
                head.insert(2, "kind");
                for (row, index) in rows.iter_mut().zip(indexes) {
                    row.insert(2, kind_of(index).map_or("ordinary".into(), |it| it.to_string()));
                }
            }
            table(&head, &rows)
        });
        let objects = indexes
            .iter()
            .map(|index| object(index, kind_of(index), unique_of(index), waits(index)))
            .collect();
        self.output.answer("index", &text, vec![("indexes", Json::List(objects))])
    }

    async fn create_index(
        &mut self,
        database: &str,
        on: &[String],
        name: Option<&str>,
        kind: Option<SearchKind>,
        wait: bool,
    ) -> Done {
        let indexed = self.client().database(database);
        let request = indexed.create_index_on(on).background();
        let request = kind.into_iter().fold(request, CreateIndex::search);
        let created = name.into_iter().fold(request, CreateIndex::name).await?;
        let name = created.name.as_str();
        let mut intervals = PROGRESS_INTERVALS.into_iter();
        let mut interval = PROGRESS_INTERVALS[0];
        let mut full_since = None;
        let still_in_effect =
            |it| Failure::of_progress(it, "the index is being built all the same");

        loop {
            let indexes = indexed.list_indexes().await.map_err(still_in_effect)?;
            // Another client may drop the index while this one waits.
            let Some(index) = indexes.iter().find(|index| index.name == created.name) else {
                return Err(Error::IndexNotFound { name: name.to_owned() }.into());
            };

            if !wait || index.state == IndexState::Ready {
                self.output.clear_progress();
                let text = match index.state {
                    IndexState::Ready => {
                        format!("Index '{name}' is ready: {}", counted(index.entries, "entries"))
                    }
                    IndexState::Building => format!("Index '{name}' is being built"),
                };
                return self.index_answer(database, Some(text), &indexes).await;
            }

            let full = if intervals.len() == 0 { indexed.lack_of_space().await } else { None };
            if let Some(error) = full {
                let since = *full_since.get_or_insert_with(|| {
                    self.output.note(&format!("note: index '{name}' waits for space: {error}"));
                    Instant::now()
                });
                if since.elapsed() >= self.client().timeout() {
                    let hint = Some("the index stays, and is built when there is room");
                    let error = error.unsettled();
                    return Err(Failure::Database { error, lambda: None, hint, is_write: true });
                }
            } else {
                full_since = None;
            }

            self.output.progress(&format!(
                "index '{name}': {} of {} read, {}; Ctrl-C stops only the waiting",
                index.documents_done,
                counted(index.documents, "documents"),
                counted(index.entries, "entries")
            ));
            interval = intervals.next().unwrap_or(interval);
            tokio::time::sleep(interval).await;
        }
    }

    pub(super) async fn configure(&mut self, deny_full_scan: bool) -> Done {
        let database = self.current()?;
        self.client().database(&database).set_deny_full_scan(deny_full_scan).await?;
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

fn state(index: &IndexInfo) -> String {
    match index.state {
        IndexState::Ready => "ready".to_owned(),
        IndexState::Building => "building".to_owned(),
    }
}

/// The fields of an index in the form that `index create` reads.
pub(super) fn field_list(fields: &[String]) -> String {
    let path = |field: &String| match FieldPath::parse(field) {
        Ok(path) if !FieldPath::is_lambda(field) => path.to_string(),
        _ => field.clone(),
    };
    fields.iter().map(path).collect::<Vec<_>>().join(",")
}

fn row(index: &IndexInfo, unique: Option<&UniqueIndex>, waits: bool) -> Vec<String> {
    let progress = match index.state {
        IndexState::Ready => String::new(),
        IndexState::Building => format!(" ({} of {})", index.documents_done, index.documents),
    };
    let unique = match unique {
        None => "no".to_owned(),
        Some(UniqueIndex { is_ready: false, .. }) => "not ready".to_owned(),
        Some(UniqueIndex { condition: Some(lambda), .. }) => format!("where {lambda}"),
        Some(_) => "yes".to_owned(),
    };
    vec![
        index.name.to_string(),
        field_list(&index.fields),
        state(index) + &progress + if waits { ", waits for space" } else { "" },
        match index.unindexed {
            0 => index.entries.to_string(),
            unindexed => format!("{}, {unindexed} unindexed", index.entries),
        },
        unique,
    ]
}

fn object(
    index: &IndexInfo,
    kind: Option<SearchKind>,
    unique: Option<&UniqueIndex>,
    waits: bool,
) -> Json {
    let mut fields = vec![
        ("name", Json::text(index.name.as_str())),
        ("fields", Json::List(index.fields.iter().map(Json::text).collect())),
        ("state", Json::text(state(index))),
        ("entries", index.entries.into()),
        ("documents_done", index.documents_done.into()),
        ("documents", index.documents.into()),
    ];
    fields.extend(kind.map(|kind| ("kind", Json::text(kind.to_string()))));
    fields.extend((index.unindexed > 0).then(|| ("unindexed", index.unindexed.into())));
    fields.extend(waits.then_some(("waits_for_space", Json::Bool(true))));
    // Most indexes are not unique, and do not have these fields.
    if let Some(unique) = unique {
        fields.push(("unique", Json::Bool(unique.is_ready)));
        fields.extend(unique.condition.as_ref().map(|lambda| ("condition", Json::text(lambda))));
    }
    Json::Object(fields)
}
