//! `readall`, `query`, `explain`, `count` and `distinct`.
//!
//! Documents are written as they arrive, so a long result needs little memory. Only `json` and
//! `csv` need all documents first. Documents on which a lambda raised an exception are counted, and
//! the first one is named.

use psdb::protocol::SkippedDocuments;

use super::groups::group_of;
use super::{Done, Runner, lambda_failure};
use crate::backend::Find;
use crate::command::{self, Lambda, Page, Query};
use crate::output::{Documents, Json};
use crate::settings::Format;

impl Runner {
    pub(super) async fn read_all(&mut self, limit: Option<u64>, page: Option<Page>) -> Done {
        let find = Find { limit, ..Find::default() };
        match page {
            Some(page) => self.page("readall", find, page, &[]).await,
            None => self.find("readall", find, &[]).await,
        }
    }

    pub(super) async fn query(&mut self, query: Query) -> Done {
        let find = find_of(&query);
        let lambdas = lambdas_of_query(&query);
        match (query.page.clone(), &query.into) {
            (Some(page), _) => self.page("query", find, page, &lambdas).await,
            (None, Some(file)) => self.find_into(find, file, &lambdas).await,
            (None, None) => self.find("query", find, &lambdas).await,
        }
    }

    pub(super) async fn explain(&mut self, query: &Query, analyze: bool) -> Done {
        let database = self.current()?;
        let to_failure = |error| lambda_failure(error, &lambdas_of_query(query));
        let plan = self.backend.explain(&database, find_of(query), analyze).await;
        let plan = plan.map_err(to_failure)?;
        let json = Json::Raw(plan.to_value().to_json());
        self.output.answer("explain", plan.to_string().trim_end(), vec![("plan", json)])
    }

    pub(super) async fn count(&mut self, filter: Option<Lambda>) -> Done {
        let database = self.current()?;
        let lambdas: Vec<&Lambda> = filter.iter().collect();
        let text = filter.as_ref().map(|lambda| lambda.text.as_str());
        let (count, skipped) = self
            .documents()
            .count(&database, text)
            .await
            .map_err(|error| lambda_failure(error, &lambdas))?;

        let mut fields = vec![("count", count.into())];
        if filter.is_some() {
            fields.extend(skipped_fields(&skipped));
        }
        self.output.answer("count", &count.to_string(), fields)?;
        self.note_skipped(&skipped);
        self.note_unknown_fields(&lambdas, count, &skipped).await;
        Ok(())
    }

    pub(super) async fn distinct(&mut self, group: &command::Group) -> Done {
        let lambdas: Vec<&Lambda> = std::iter::once(&group.key).chain(&group.filter).collect();
        let database = self.current()?;
        let to_failure = |error| lambda_failure(error, &lambdas);

        let groups = self.documents().group(&database, group_of(group, None)).await;
        let mut groups = groups.map_err(to_failure)?;
        let mut values = Documents::default();
        let mut count = 0;
        while !self.output.is_closed()
            && let Some(group) = groups.next().await.map_err(to_failure)?
        {
            self.output.push(&mut values, group.key.to_json())?;
            count += 1;
        }

        let skipped = groups.skipped();
        self.output.finish("distinct", "values", values, skipped_fields(&skipped))?;
        self.note_skipped(&skipped);
        self.note_unknown_fields(&lambdas, count, &skipped).await;
        Ok(())
    }

    /// Runs a query and writes all results.
    async fn find(&mut self, command: &'static str, find: Find, lambdas: &[&Lambda]) -> Done {
        let to_failure = |error| lambda_failure(error, lambdas);
        let database = self.current()?;

        let mut cursor = self.documents().find(&database, find).await.map_err(to_failure)?;
        let mut documents = Documents::default();
        let mut count = 0;
        while !self.output.is_closed()
            && let Some(document) = cursor.next().await.map_err(to_failure)?
        {
            self.output.push(&mut documents, document)?;
            count += 1;
        }

        let skipped = cursor.skipped();
        let fields = if lambdas.is_empty() { Vec::new() } else { skipped_fields(&skipped) };
        self.output.finish(command, "documents", documents, fields)?;
        self.note_skipped(&skipped);
        self.note_unknown_fields(lambdas, count, &skipped).await;
        Ok(())
    }

    /// Runs a query and writes one page of results.
    async fn page(
        &mut self,
        command: &'static str,
        find: Find,
        page: Page,
        lambdas: &[&Lambda],
    ) -> Done {
        let to_failure = |error| lambda_failure(error, lambdas);
        let database = self.current()?;

        let page = self.documents().page(&database, find, page).await.map_err(to_failure)?;
        let mut documents = Documents::default();
        for document in page.results {
            self.output.push(&mut documents, document)?;
        }

        let mut fields =
            if lambdas.is_empty() { Vec::new() } else { skipped_fields(&page.skipped) };
        let token = page.next_token.as_ref().map_or(Json::Null, Json::text);
        fields.push(("next_page_token", token));
        self.output.finish(command, "documents", documents, fields)?;
        self.note_skipped(&page.skipped);
        if let Some(token) = &page.next_token
            && self.output.format() != Format::Json
        {
            self.output.note(&format!("note: more follow after {token}"));
        }
        Ok(())
    }

    /// Writes the number of skipped documents to standard error. With `json` the answer has it.
    pub(super) fn note_skipped(&mut self, skipped: &SkippedDocuments) {
        if skipped.count == 0 || self.output.format() == Format::Json {
            return;
        }
        let first = match &skipped.first {
            Some((id, raised)) => format!("; the first is '{id}': {raised}"),
            None => String::new(),
        };
        let count = skipped.count;
        let text = format!("note: skipped {count} documents on which the lambda raised{first}");
        self.output.note(&text);
    }
}

pub(super) fn skipped_fields(skipped: &SkippedDocuments) -> Vec<(&'static str, Json)> {
    let mut fields = vec![("skipped", skipped.count.into())];
    if let Some((id, raised)) = &skipped.first {
        let first = vec![("id", Json::text(id.as_str())), ("message", Json::text(raised))];
        fields.push(("first_error", Json::Object(first)));
    }
    fields
}

fn find_of(query: &Query) -> Find {
    Find {
        filter: Some(query.filter.text.clone()),
        sort: query.sort.as_ref().map(|lambda| lambda.text.clone()),
        descending: query.descending,
        skip: query.skip,
        limit: query.limit,
        select: query.select.as_ref().map(|lambda| lambda.text.clone()),
        strict: query.strict,
    }
}

fn lambdas_of_query(query: &Query) -> Vec<&Lambda> {
    std::iter::once(&query.filter).chain(&query.sort).chain(&query.select).collect()
}
