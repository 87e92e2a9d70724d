//! Decodes the requests that read documents, and encodes their answers.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use psdb::client::{ResultPage, Stale};
use psdb::internal::wire::document::{from_found, from_skipped};
use psdb::operations::{Description, Documents, FieldInfo, GroupSpec, Groups, Reading, Row, Rows};
use psdb::proto::v1;
use psdb::query::{Aggregate, QuerySpec, lambda};
use psdb::{Error, Result};

use super::parameters;
use super::streams::{MessageStream, ResultBatches, StreamedResults};

/// Reads a document by its id. The answer is empty if the document does not exist.
pub(super) async fn get(
    documents: Documents,
    request: v1::GetDocumentRequest,
) -> Result<v1::GetDocumentResponse> {
    let documents = documents.reading(reading(false, request.max_age_millis)?);
    let Stale { value, age } = documents.get(&request.id.into()).await?;
    Ok(v1::GetDocumentResponse { document: from_found(value), age_millis: millis(age) })
}

/// As [`get`], with an error if there is no such document.
pub(super) async fn get_existing(
    documents: Documents,
    request: v1::GetDocumentRequest,
) -> Result<v1::GetDocumentResponse> {
    let id = request.id.as_str().into();
    let found = get(documents, request).await?;
    if found.document.is_empty() { Err(Error::DocumentNotFound { id }) } else { Ok(found) }
}

/// Reads a document by a value of a unique index. The answer is empty if no document has it.
pub(super) async fn get_by(
    documents: Documents,
    request: v1::GetDocumentByIndexRequest,
) -> Result<v1::GetDocumentByIndexResponse> {
    let value = parameters::read_value("value", &request.value)?;
    let found = documents.get_by(&request.index, &value).await?;
    Ok(v1::GetDocumentByIndexResponse { document: from_found(found) })
}

/// Starts a query, or reads one of its pages.
pub(super) async fn find(
    documents: Documents,
    mut request: v1::QueryDocumentsRequest,
) -> Result<MessageStream<v1::QueryDocumentsResponse>> {
    let token = Some(std::mem::take(&mut request.page_token)).filter(|token| !token.is_empty());
    let size = u64::from(request.page_size);
    if size == 0 && token.is_some() {
        return Err(refused("a page_token without a page_size; say how many results a page has"));
    }

    let selects = request.select.is_some();
    let (documents, query) = query_of(documents, request)?;
    let source = if size == 0 {
        ReplyRows::All(documents.find(query).await?)
    } else {
        let Stale { value: mut page, age } = documents.page(query, size, token).await?;
        page.results.reverse();
        ReplyRows::Page(page, age)
    };
    Ok(ResultBatches::of(Found { source, selects }).into_stream())
}

/// Returns all results of a query in one message; `None` if they have more than `room` bytes.
pub(super) async fn find_all(
    documents: Documents,
    request: v1::QueryDocumentsRequest,
    mut room: usize,
) -> Result<Option<v1::QueryDocumentsResponse>> {
    if request.page_size > 0 || !request.page_token.is_empty() {
        return Err(refused("a query in a batch has no pages; use skip and limit"));
    }

    let selects = request.select.is_some();
    let (documents, query) = query_of(documents, request)?;
    let source = ReplyRows::All(documents.find(query).await?);
    let mut batches = ResultBatches::of(Found { source, selects });
    let mut all = v1::QueryDocumentsResponse::default();
    while let Some(part) = batches.next().await? {
        let Some(left) = room.checked_sub(part.encoded_len()) else { return Ok(None) };
        room = left;
        all.documents.extend(part.documents);
        all.values.extend(part.values);
        all.skipped = part.skipped;
    }
    Ok(Some(all))
}

pub(super) async fn explain(
    documents: Documents,
    request: v1::ExplainQueryRequest,
) -> Result<v1::ExplainQueryResponse> {
    let (documents, query) = query_of(documents, request.query.unwrap_or_default())?;
    let tree = documents.explain(query, request.analyze).await?;
    Ok(v1::ExplainQueryResponse { plan: tree.to_string(), tree: tree.to_value().to_json().into() })
}

pub(super) async fn count(
    documents: Documents,
    request: v1::CountDocumentsRequest,
) -> Result<v1::CountDocumentsResponse> {
    let documents = documents
        .reading(reading(request.at_one_moment, request.max_age_millis)?)
        .skip_errors(request.skip_errors);
    // Without a filter the parameters have no meaning.
    let query = match request.filter {
        Some(filter) => matching(Some(filter), None, &request.parameters)?,
        None => QuerySpec::default(),
    };
    let Stale { value, age } = documents.count(query).await?;
    let skipped = Some(from_skipped(&value.skipped));
    Ok(v1::CountDocumentsResponse { count: value.count, skipped, age_millis: millis(age) })
}

pub(super) async fn group(
    documents: Documents,
    request: v1::GroupDocumentsRequest,
) -> Result<MessageStream<v1::GroupDocumentsResponse>> {
    let has_list = !request.aggregates.is_empty();
    if has_list && request.aggregate.is_some() {
        return Err(refused("use either aggregate or aggregates"));
    }
    let aggregates = request.aggregate.iter().chain(&request.aggregates).map(aggregate);
    let spec = GroupSpec {
        aggregates: aggregates.collect::<Result<_>>()?,
        filter: request.filter.map(lambda),
        strict: request.strict,
        parameters: parameters::read(&request.parameters)?,
        ..GroupSpec::by(request.key)
    };
    let documents = documents
        .reading(reading(request.at_one_moment, request.max_age_millis)?)
        .skip_errors(request.skip_errors);
    Ok(ResultBatches::of(Grouped { groups: documents.group(spec).await?, has_list }).into_stream())
}

pub(super) async fn distinct(
    documents: Documents,
    request: v1::ListDistinctValuesRequest,
) -> Result<MessageStream<v1::ListDistinctValuesResponse>> {
    let spec = GroupSpec {
        filter: request.filter.map(lambda),
        strict: request.strict,
        parameters: parameters::read(&request.parameters)?,
        ..GroupSpec::by(request.lambda)
    };
    let documents = documents
        .reading(reading(request.at_one_moment, request.max_age_millis)?)
        .skip_errors(request.skip_errors);
    Ok(ResultBatches::of(Keys(documents.group(spec).await?)).into_stream())
}

pub(super) async fn describe(
    documents: Documents,
    request: v1::DescribeDocumentsRequest,
) -> Result<v1::DescribeDocumentsResponse> {
    let documents = documents.reading(reading(request.at_one_moment, request.max_age_millis)?);
    let limit = request.limit.unwrap_or(Description::USUAL_DOCUMENTS);
    let found = documents.describe(limit, Description::USUAL_EXAMPLES, &mut |_| ()).await?;
    let encode = |field: &FieldInfo| v1::FieldDescription {
        path: field.path.clone(),
        types: field.types().into_iter().map(str::to_owned).collect(),
        documents: field.documents,
        examples: field.examples.iter().cloned().map(Bytes::from).collect(),
    };
    Ok(v1::DescribeDocumentsResponse {
        fields: found.fields().into_iter().map(encode).collect(),
        documents: found.documents(),
        has_more_documents: found.has_more(),
        has_more_fields: found.is_cut(),
        age_millis: millis(found.age()),
    })
}

/// The query for the documents that `filter` matches, in this order.
pub(super) fn matching(
    filter: Option<String>,
    order: Option<v1::SortOrder>,
    parameters: &parameters::Texts,
) -> Result<QuerySpec> {
    Ok(QuerySpec {
        filter: filter.map(lambda),
        descending: order.as_ref().is_some_and(|order| order.descending),
        // An order without a key is that of the ids.
        sort: order.filter(|it| !(it.descending && it.key.is_empty())).map(|it| lambda(it.key)),
        parameters: parameters::read(parameters)?,
        ..QuerySpec::default()
    })
}

/// Decodes an aggregate, and checks whether it has the right arguments.
pub(super) fn aggregate(requested: &v1::Aggregate) -> Result<Aggregate> {
    use v1::AggregateFunction as Function;
    let unknown = |_| refused(&format!("there is no aggregate function {}", requested.function));
    let function = Function::try_from(requested.function).map_err(unknown)?;
    Ok(match (function, requested.lambda.clone()) {
        (Function::Unspecified | Function::Count, None) => Aggregate::Count,
        (Function::Unspecified | Function::Count, Some(_)) => {
            return Err(refused("a count takes no lambda"));
        }
        (_, None) => return Err(refused("an aggregate other than a count needs a lambda")),
        (Function::Sum, Some(lambda)) => Aggregate::Sum(lambda),
        (Function::Average, Some(lambda)) => Aggregate::Average(lambda),
        (Function::Min, Some(lambda)) => Aggregate::Min(lambda),
        (Function::Max, Some(lambda)) => Aggregate::Max(lambda),
        (Function::Collect, Some(lambda)) => Aggregate::Collect(lambda),
    })
}

pub(super) fn reading(at_one_moment: bool, max_age_millis: u64) -> Result<Reading> {
    match (at_one_moment, max_age_millis) {
        (false, 0) => Ok(Reading::Latest),
        (true, 0) => Ok(Reading::AtOneMoment),
        (false, millis) => Ok(Reading::Stale(Duration::from_millis(millis))),
        (true, _) => Err(refused("use either at_one_moment or max_age_millis")),
    }
}

pub(super) fn query_of(
    documents: Documents,
    request: v1::QueryDocumentsRequest,
) -> Result<(Documents, QuerySpec)> {
    let query = QuerySpec {
        skip: request.skip,
        limit: request.limit,
        select: request.select.map(lambda),
        strict: request.strict,
        ..matching(request.filter, request.order, &request.parameters)?
    };
    let documents = documents.reading(reading(request.at_one_moment, request.max_age_millis)?);
    Ok((documents.skip_errors(request.skip_errors), query))
}

/// An age in whole milliseconds, rounded up.
pub(super) fn millis(age: Duration) -> u64 {
    u64::try_from(age.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
}

fn refused(reason: &str) -> Error {
    Error::InvalidRequest { reason: reason.into() }
}

/// An item of a stream, with its size.
pub(super) fn sized(json: String) -> (Bytes, usize) {
    let bytes = json.len();
    (json.into(), bytes)
}

/// The results of a query.
struct Found {
    source: ReplyRows,
    selects: bool,
}

enum ReplyRows {
    All(Rows),
    /// What is left of a page, the last result first, and the age of the page.
    Page(ResultPage<Row>, Duration),
}

impl StreamedResults for Found {
    type Item = Bytes;
    type Message = v1::QueryDocumentsResponse;

    async fn next(&mut self) -> Result<Option<(Bytes, usize)>> {
        let row = match &mut self.source {
            ReplyRows::All(rows) => rows.next().await?,
            ReplyRows::Page(page, _) => page.results.pop(),
        };
        Ok(row.map(|row| sized(row.to_json())))
    }

    fn message(&mut self, items: Vec<Bytes>, is_last: bool) -> Self::Message {
        let (skipped, age, token) = match &mut self.source {
            ReplyRows::All(rows) => (from_skipped(&rows.skipped()), rows.age(), None),
            ReplyRows::Page(page, age) => {
                (from_skipped(&page.skipped), *age, page.next_token.take_if(|_| is_last))
            }
        };
        let (documents, values) = if self.selects { (vec![], items) } else { (items, vec![]) };
        v1::QueryDocumentsResponse {
            documents,
            values,
            skipped: Some(skipped),
            next_page_token: token.unwrap_or_default(),
            age_millis: millis(age),
        }
    }
}

/// Groups with their values.
struct Grouped {
    groups: Groups,
    /// Whether the request has `aggregates`.
    has_list: bool,
}

impl StreamedResults for Grouped {
    type Item = v1::Group;
    type Message = v1::GroupDocumentsResponse;

    async fn next(&mut self) -> Result<Option<(v1::Group, usize)>> {
        let Some(row) = self.groups.next().await? else { return Ok(None) };
        let mut values: Vec<Bytes> = row.values.iter().map(|it| it.to_json().into()).collect();
        let value = values.pop_if(|_| !self.has_list).unwrap_or_default();
        let group = v1::Group { key: row.key.to_json().into(), value, values };
        let bytes = group.encoded_len();
        Ok(Some((group, bytes)))
    }

    fn message(&mut self, groups: Vec<v1::Group>, _is_last: bool) -> Self::Message {
        let skipped = Some(from_skipped(&self.groups.skipped()));
        v1::GroupDocumentsResponse { groups, skipped, age_millis: millis(self.groups.age()) }
    }
}

/// The keys of groups.
struct Keys(Groups);

impl StreamedResults for Keys {
    type Item = Bytes;
    type Message = v1::ListDistinctValuesResponse;

    async fn next(&mut self) -> Result<Option<(Bytes, usize)>> {
        Ok(self.0.next().await?.map(|row| sized(row.key.to_json())))
    }

    fn message(&mut self, values: Vec<Bytes>, _is_last: bool) -> Self::Message {
        let skipped = Some(from_skipped(&self.0.skipped()));
        v1::ListDistinctValuesResponse { values, skipped, age_millis: millis(self.0.age()) }
    }
}
