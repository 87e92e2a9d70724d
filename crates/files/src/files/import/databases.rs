//! Finds the database of each batch, and creates the databases and indexes of a dump.
//!
//! A dump of MongoDB can have several collections. Each becomes a database. An index on a path with
//! dots becomes unique only at the end, because it would refuse documents that have an array there.
//!
//! Only what is missing is created, because creating needs more permissions than writing.

use super::ImportEvent;
use super::report::ImportTally;
use crate::client::SearchKind;
use crate::files::FileError;
use crate::files::batches::DocumentBatch;
use crate::files::bson::dump::{Collection, DumpIndex};
use crate::files::bson::text_index::TextIndex;
use crate::internal::client::UniqueValues;
use crate::{Client, Code, Database, Error};

/// The databases that an import writes.
pub(super) struct ImportDatabases<'a> {
    pub(super) client: &'a Client,
    /// The database for documents that name none.
    given: Option<&'a str>,
    /// Whether nothing may be created, and no other database written.
    only_documents: bool,
    /// The database of each collection, from the first batch on. One that is left out has none.
    of_collections: Vec<Option<Database>>,
    /// The indexes that become unique after the documents.
    later: Vec<(Database, DumpIndex)>,
    /// The first collection whose documents cannot be imported.
    lost: Option<String>,
    /// The last answer of [`ImportDatabases::overlap`], with its database.
    overlaps: Option<(String, Option<UniqueValues>)>,
}

impl<'a> ImportDatabases<'a> {
    pub(super) fn new(
        client: &'a Client,
        given: Option<&'a str>,
        only_documents: bool,
    ) -> ImportDatabases<'a> {
        ImportDatabases {
            client,
            given,
            only_documents,
            of_collections: Vec::new(),
            later: Vec::new(),
            lost: None,
            overlaps: None,
        }
    }

    /// The database for the documents of `batch`. The first batch describes all collections.
    pub(super) async fn of(
        &mut self,
        batch: &mut DocumentBatch,
        report: &mut ImportTally<'_>,
    ) -> Result<Database, FileError> {
        if self.of_collections.is_empty() {
            let mut collections = std::mem::take(&mut batch.collections);
            if collections.is_empty() {
                collections.push(Collection::default());
            }
            report.summary.collections = collections.len();
            for collection in collections {
                let database = self.prepare(collection, report).await?;
                report.summary.databases.extend(database.iter().map(|it| it.name().to_owned()));
                self.of_collections.push(database);
            }
        }
        // Only a batch without documents can name a collection that is left out.
        let database = self.of_collections.get(batch.collection).cloned().flatten();
        Ok(database.unwrap_or_else(|| self.client.database("")))
    }

    /// The values that two batches must not share to be stored at the same time; `None` if they
    /// never may. A change also gives up values, which are not known. Several shards work in
    /// parallel anyway, and when one fails, more documents would be stored beyond the point of
    /// resuming.
    pub(super) async fn overlap(
        &mut self,
        database: &Database,
        changes_existing: bool,
    ) -> Option<UniqueValues> {
        let name = database.name();
        if let Some((_, answer)) = self.overlaps.as_ref().filter(|(known, _)| known == name) {
            return answer.clone();
        }
        let is_one = self.client.get_database(name).await.is_ok_and(|it| it.shards.len() == 1);
        let values =
            if is_one { UniqueValues::of_database(database).await.ok().flatten() } else { None };
        let answer = values.filter(|values| values.are_none() || !changes_existing);
        self.overlaps = Some((name.to_owned(), answer.clone()));
        answer
    }

    /// Makes the indexes unique that had to wait for the documents.
    pub(super) async fn finish(&self, report: &mut ImportTally<'_>) -> Result<(), Error> {
        for (database, index) in &self.later {
            make_unique(database, index, report).await?;
        }
        Ok(())
    }

    /// Fails if the documents of a collection were left out.
    pub(super) fn check_complete(self) -> Result<(), FileError> {
        self.lost.map_or(Ok(()), |name| Err(FileError::Collection { name }))
    }

    /// Says which indexes are not unique yet, after an early end.
    pub(super) fn note_unfinished(&self, report: &mut ImportTally<'_>) {
        for (database, index) in &self.later {
            let remark = "does not refuse equal values until the import is complete";
            report.send(note(database, &index.name, remark));
        }
    }

    async fn prepare(
        &mut self,
        collection: Collection,
        report: &mut ImportTally<'_>,
    ) -> Result<Option<Database>, FileError> {
        if self.only_documents && (collection.database.is_some() || !collection.indexes.is_empty())
        {
            let reason = "an archive of mongodump creates databases and indexes; use 'psdb import'";
            return Err(FileError::Options(reason.into()));
        }
        if collection.is_left_out {
            self.lost = self.lost.take().or(collection.lost);
            return Ok(None);
        }
        let database = match &collection.database {
            None => self.client.database(self.given.ok_or(FileError::NoDatabase)?),
            Some(name) => self.existing_or_new(name).await?,
        };

        for index in collection.indexes {
            if index.is_unique && !is_unique_already(&database, &index).await? {
                if index.fields.iter().any(|field| field.contains('.')) {
                    self.later.push((database.clone(), index.clone()));
                } else {
                    make_unique(&database, &index, report).await?;
                }
            }
            create_index(&database, &index, report).await?;
        }
        if let Some(index) = &collection.text_index {
            if self.only_documents {
                let remark = "is left out: this import creates no indexes";
                report.send(note(&database, &index.name, remark));
            } else {
                create_text_index(&database, index, report).await?;
            }
        }
        for text in collection.remarks {
            report.send(ImportEvent::Note { database: Some(database.name().to_owned()), text });
        }
        Ok(Some(database))
    }

    async fn existing_or_new(&self, name: &str) -> Result<Database, Error> {
        let found = match self.client.get_database(name).await {
            Err(Error::DatabaseNotFound { .. }) => {
                self.client.create_database(name).await.map(drop)
            }
            found => found.map(drop),
        };
        match found {
            Ok(()) | Err(Error::DatabaseExists { .. }) => Ok(self.client.database(name)),
            Err(error) => Err(error),
        }
    }
}

async fn is_unique_already(database: &Database, index: &DumpIndex) -> Result<bool, Error> {
    let unique = database.constraints().await?.unique;
    Ok(unique
        .iter()
        .any(|it| it.is_ready && it.fields == index.fields && it.condition == index.condition))
}

/// Creates an index of a dump as an ordinary one, unless its fields have one.
async fn create_index(
    database: &Database,
    index: &DumpIndex,
    report: &mut ImportTally<'_>,
) -> Result<(), Error> {
    if let Some(command) = index.expiry.clone() {
        let (database, index) = (database.name().to_owned(), index.name.clone());
        report.send(ImportEvent::Expiry { database, index, command });
    }

    let existing = database.list_indexes().await?;
    let search = database.search_indexes().await?;
    let mut ordinary =
        existing.iter().filter(|it| search.iter().all(|other| other.name != it.name));
    if ordinary.any(|it| it.fields == index.fields) {
        return Ok(());
    }
    if search.iter().any(|it| it.name.as_str() == index.name) {
        report.send(note(database, &index.name, "is left out: a search index has its name"));
        return Ok(());
    }
    match database.create_index_on(&index.fields).exported().name(&index.name).background().await {
        Ok(_) | Err(Error::IndexExists { .. }) => {}
        Err(error) if error.code() == Code::InvalidArgument => {
            report.send(note(database, &index.name, &format!("is left out: {error}")));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Creates the text index of a dump, unless its field has one. The documents are imported without
/// it if it is refused, as by an older cluster or for a user who may only write.
async fn create_text_index(
    database: &Database,
    index: &TextIndex,
    report: &mut ImportTally<'_>,
) -> Result<(), Error> {
    let TextIndex { name, field, language } = index;
    let existing = database.search_indexes().await?;
    let mut texts = existing.iter().filter(|it| matches!(it.kind, SearchKind::Text(_)));
    if texts.any(|it| it.field == *field || it.name.as_str() == name) {
        return Ok(());
    }

    let request = database.create_index(field).exported().text(language.name()).name(name);
    match request.background().await {
        Ok(_) => {}
        Err(error) if is_refusal_of_index(&error) || !error.is_retryable() => {
            report.send(note(database, name, &format!("is left out: {error}")));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Creates a unique index of a dump, or says why that is not possible.
async fn make_unique(
    database: &Database,
    index: &DumpIndex,
    report: &mut ImportTally<'_>,
) -> Result<(), Error> {
    let mut request = database.create_index_on(&index.fields).exported().unique().name(&index.name);
    if let Some(condition) = &index.condition {
        request = request.only_if(condition.as_str());
    }

    report.send(ImportEvent::Indexing);
    match request.await {
        Ok(_) => {}
        Err(error) if is_refusal_of_index(&error) => {
            let remark = format!("does not refuse equal values here: {error}");
            report.send(note(database, &index.name, &remark));
        }
        Err(error) => return Err(error),
    }
    Ok(())
}

/// Whether the error concerns only a unique index, so that documents can still be imported.
fn is_refusal_of_index(error: &Error) -> bool {
    matches!(
        error,
        Error::Duplicates { .. }
            | Error::IndexExists { .. }
            | Error::NotReady { .. }
            | Error::Moved { .. }
            | Error::Resharded
            | Error::Unclaimed
    ) || error.code() == Code::InvalidArgument
}

fn note(database: &Database, index: &str, remark: &str) -> ImportEvent {
    let text = format!("the index '{index}' {remark}");
    ImportEvent::Note { database: Some(database.name().to_owned()), text }
}
