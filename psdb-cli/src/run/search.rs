//! `search` and `explain search`: write the lambdas of a search by words, and run them as a query.
//!
//! The indexes say which field and language are meant. They are read outside of any transaction.

use psdb::Error;
use psdb::operations::QuerySpec;

use super::{Done, Runner};
use crate::command::Search;
use crate::failure::Failure;
use crate::output::controls::one_line;

/// How many results a search has without `--limit`.
const DEFAULT_LIMIT: u64 = 10;

impl Runner {
    pub(super) async fn search(&mut self, search: Search) -> Done {
        let query = self.query_of(search).await?;
        let rows = self.documents()?.find(query).await;
        let rows = rows.map_err(|error| self.without_caret(error.into()))?;
        self.show_rows("search", "documents", rows).await
    }

    pub(super) async fn explain_search(&mut self, search: Search, analyze: bool) -> Done {
        let query = self.query_of(search).await?;
        let done = self.explain(query, analyze).await;
        done.map_err(|failure| self.without_caret(failure))
    }

    async fn query_of(&mut self, search: Search) -> Result<QuerySpec, Failure> {
        // Checked alone, a mistake has its column in the text that the user wrote.
        let bound = |text: Option<String>| text.map(|it| self.parameters.bind_to(&it)).transpose();
        let filter = bound(search.filter)?;
        let select = bound(search.select)?;

        let database = self.client().database(&self.current()?);
        let field =
            database.text_field(search.field.as_deref(), search.language.as_deref()).await?;
        let filter = field.matches(&search.words, search.any_word, filter);
        let filter = filter.map_err(|error| self.without_caret(error.into()))?;
        let score = field.bm25(&search.words);
        // With this lambda, a misspelt field gets the same note as in a query.
        self.lambdas.push(score.text().to_owned());

        if let Some(word) = &search.like_option {
            self.output.note(&format!(
                "note: '{}' is taken as a word; 'help search' lists the options, which stand \
                 before the words",
                one_line(word)
            ));
        }
        Ok(QuerySpec {
            filter: Some(filter),
            sort: Some(score),
            descending: true,
            skip: search.skip.unwrap_or(0),
            limit: Some(search.limit.unwrap_or(DEFAULT_LIMIT)),
            select,
            ..QuerySpec::default()
        })
    }

    /// Keeps a failure from showing a lambda, since its column is in one that the shell wrote.
    fn without_caret(&mut self, failure: Failure) -> Failure {
        if matches!(failure, Failure::Database { error: Error::InvalidQuery { .. }, .. }) {
            self.lambdas.clear();
        }
        failure
    }
}
