//! The search indexes of a database, and the field that a search of words means by default.
//!
//! **See also:** `indexes`, which creates, lists and drops all indexes.

use crate::client::database::Database;
use crate::client::document::FromDocument;
use crate::protocol::Definition;
use crate::query::index_lambda::Generation;
use crate::query::search::{Language, SearchField, SearchKind, VectorLengths};
use crate::types::{Error, FieldPath, IndexName, Result};

/// What is searched in a database without a text index.
const WHOLE_DOCUMENT: &str = "lambda d: d";

/// A text index or a vector index.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SearchIndexInfo {
    /// Its name.
    pub name: IndexName,
    /// Its path or its lambda, as [`Database::create_index`] takes it.
    pub field: String,
    /// What it has of that field.
    pub kind: SearchKind,
}

impl<T: FromDocument> Database<T> {
    /// Returns the text indexes and vector indexes in the order they were created.
    /// [`Database::list_indexes`] says how far they are built.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    pub async fn search_indexes(&self) -> Result<Vec<SearchIndexInfo>> {
        Ok(among(&self.untyped().definitions().await?))
    }

    /// Returns what writes the lambdas for a search of words.
    ///
    /// Without `field`, it is that of the only text index, or the whole document if there is none.
    /// Without `language`, it is that of the text index on the field. An index that another client
    /// has created counts within 5 s.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidRequest`] for an unknown language, and if several text indexes fit;
    /// [`Error::InvalidName`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::{Cluster, Document};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// let films = cluster.client().create_database("films").await?;
    /// films.insert_many([json!({"plot": "Two robots run away"}), json!({"plot": "A shark"})]).await?;
    /// films.create_index("plot").text("english").await?;
    ///
    /// let (plot, words) = (films.text_field(None, None).await?, "running robot");
    /// let find = films.find(plot.matches(words, false, None)?);
    /// let best = find.sort(plot.bm25(words)).descending().limit(10).await?;
    /// assert_eq!(best.try_collect::<Vec<Document>>().await?.len(), 1);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn text_field(
        &self,
        field: Option<&str>,
        language: Option<&str>,
    ) -> Result<SearchField> {
        let field = field.map(SearchField::new).transpose()?;
        let language = language.map(Language::named).transpose()?;
        self.check_name()?;
        let deadline = self.router().deadline(self.timeout());
        let route = self.router().fresh_route(self.name(), deadline).await?;
        choose(&route.info.indexes, field, language)
    }
}

impl Database {
    /// The lengths of its indexed vectors, for the lambdas that run in the client.
    pub(in crate::client) async fn vector_lengths(&self) -> Result<Option<VectorLengths>> {
        let deadline = self.router().deadline(self.timeout());
        let route = self.router().route(self.name(), deadline).await?;
        let indexes = route.info.indexes.iter();
        Ok(VectorLengths::among(indexes.filter_map(|it| it.search_index(Generation::Present))))
    }
}

fn among(definitions: &[Definition]) -> Vec<SearchIndexInfo> {
    let info = |definition: &Definition| {
        let Definition::Search { name, field, .. } = definition else { return None };
        let kind = definition.search_kind()?;
        Some(SearchIndexInfo { name: name.clone(), field: FieldPath::shown(field), kind })
    };
    definitions.iter().filter_map(info).collect()
}

/// Fills in what is not given from the one text index that fits.
fn choose(
    definitions: &[Definition],
    field: Option<SearchField>,
    language: Option<Language>,
) -> Result<SearchField> {
    let mut fitting = Vec::new();
    for SearchIndexInfo { name, field: indexed, kind } in among(definitions) {
        let SearchKind::Text(own) = kind else { continue };
        let indexed = SearchField::new(&indexed)?;
        if field.as_ref().is_none_or(|field| *field == indexed) {
            fitting.push((name, indexed, own));
        }
    }
    if fitting.iter().any(|(.., own)| Some(*own) == language) {
        fitting.retain(|(.., own)| Some(*own) == language);
    }

    match (&fitting[..], field, language) {
        (_, Some(field), Some(language)) => Ok(field.in_language(language)),
        ([(_, indexed, own)], ..) => Ok(indexed.clone().in_language(language.unwrap_or(*own))),
        ([], field, _) => {
            let field = field.map_or_else(|| SearchField::new(WHOLE_DOCUMENT), Ok)?;
            Ok(field.in_language(language.unwrap_or(Language::NONE)))
        }
        (_, field, _) => {
            let names: Vec<_> = fitting.iter().map(|(name, ..)| name.as_str()).collect();
            let missing = if field.is_some() { "language" } else { "field" };
            let reason = format!(
                "there are several text indexes, '{}'; say which {missing} to search",
                names.join("', '")
            );
            Err(Error::InvalidRequest { reason })
        }
    }
}
