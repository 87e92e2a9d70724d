//! Answers queries with a stream of messages, each with a batch of documents or values.
//!
//! A batch is read from the shards only when HTTP/2 can send it. So a slow reader slows down the
//! query, and this node stores no results. The last message has the complete number of skipped
//! documents.
//!
//! **Not supported:** a stream that was interrupted cannot continue; use pages for that.

use std::pin::Pin;

use futures_util::Stream;
use futures_util::stream::unfold;
use prost::Message as _;
use psdb::client::{Cursor, Find, SelectedCursor};
use psdb::proto::v1;
use psdb::protocol::SkippedDocuments;
use psdb::wire::document;
use psdb::{Client, Database, Document, Error};
use tonic::Status;

use super::{failed, parameters};

/// The largest number of results in one message.
pub(super) const BATCH_RESULTS: usize = 256;
/// The largest size of all results in one message. A single result may be larger; then it is alone
/// in its message, so that no message is much longer than the largest result.
pub(super) const BATCH_BYTES: usize = 256 << 10;

/// The messages of one query.
pub(super) type Results =
    Pin<Box<dyn Stream<Item = Result<v1::QueryDocumentsResponse, Status>> + Send>>;

/// The results of a query.
enum QueryResults {
    Documents(Cursor<Document>),
    Values(SelectedCursor),
}

impl QueryResults {
    /// The next result as JSON.
    async fn next(&mut self) -> psdb::Result<Option<String>> {
        match self {
            QueryResults::Documents(cursor) => {
                Ok(cursor.next().await.transpose()?.map(|document| document.to_json()))
            }
            QueryResults::Values(cursor) => {
                Ok(cursor.next().await.transpose()?.map(|value| value.to_json()))
            }
        }
    }

    fn skipped(&self) -> SkippedDocuments {
        match self {
            QueryResults::Documents(cursor) => cursor.skipped(),
            QueryResults::Values(cursor) => cursor.skipped(),
        }
    }
}

/// The database that a request reads.
pub(super) fn database(client: &Client, name: &str, is_at_one_moment: bool) -> Database {
    let database = client.database(name);
    if is_at_one_moment { database.at_one_moment() } else { database }
}

/// Builds the query of a request, without its `select`.
fn build_query(
    client: &Client,
    request: &v1::QueryDocumentsRequest,
) -> psdb::Result<Find<Document>> {
    let database = database(client, &request.database, request.at_one_moment);
    let mut find = match &request.filter {
        Some(filter) => database.find(filter),
        None => database.find_all(),
    };

    if let Some(order) = &request.order {
        find = find.sort(&order.key);
        if order.descending {
            find = find.descending();
        }
    }

    find = find.skip(request.skip);
    if let Some(limit) = request.limit {
        find = find.limit(limit);
    }
    for (name, value) in parameters::read(&request.parameters)? {
        find = find.bind(&name, &value);
    }
    Ok(if request.strict { find.strict() } else { find })
}

/// Starts a query.
pub(super) async fn find(
    client: &Client,
    request: v1::QueryDocumentsRequest,
) -> psdb::Result<Results> {
    if request.page_size > 0 {
        let page = page(client, request).await?;
        return Ok(Box::pin(futures_util::stream::iter(page.into_iter().map(Ok))));
    }
    if !request.page_token.is_empty() {
        let reason = "a page_token without a page_size; say how many results a page has".into();
        return Err(Error::InvalidRequest { reason });
    }

    let results = start(client, request).await?;
    let messages = unfold(Some((results, None)), |state| async {
        let (mut results, mut held) = state?;
        match batch(&mut results, &mut held).await {
            Ok((message, true)) => Some((Ok(message), None)),
            Ok((message, false)) => Some((Ok(message), Some((results, held)))),
            Err(error) => Some((Err(failed(error)), None)),
        }
    });
    Ok(Box::pin(messages))
}

/// Returns all results of a query in one message; `None` if they have more than `room` bytes.
pub(super) async fn all(
    client: &Client,
    request: v1::QueryDocumentsRequest,
    mut room: usize,
) -> psdb::Result<Option<v1::QueryDocumentsResponse>> {
    if request.page_size > 0 || !request.page_token.is_empty() {
        let reason = "a query in a batch has no pages; use skip and limit".into();
        return Err(Error::InvalidRequest { reason });
    }

    let mut results = start(client, request).await?;
    let mut held = None;
    let mut all = v1::QueryDocumentsResponse::default();
    loop {
        let (part, is_last) = batch(&mut results, &mut held).await?;
        let Some(left) = room.checked_sub(part.encoded_len()) else { return Ok(None) };
        room = left;
        all.documents.extend(part.documents);
        all.values.extend(part.values);
        all.skipped = part.skipped;
        if is_last {
            return Ok(Some(all));
        }
    }
}

async fn start(client: &Client, request: v1::QueryDocumentsRequest) -> psdb::Result<QueryResults> {
    let query = build_query(client, &request)?;
    Ok(match request.select {
        Some(select) => QueryResults::Values(query.select(select).await?),
        None => QueryResults::Documents(query.await?),
    })
}

/// Counts the documents that a lambda matches.
pub(super) async fn count(
    client: &Client,
    request: v1::CountDocumentsRequest,
) -> psdb::Result<v1::CountDocumentsResponse> {
    let database = database(client, &request.database, request.at_one_moment);
    let counted = match &request.filter {
        Some(filter) => database.count(parameters::bound(filter, &request.parameters)?).await?,
        None => database.count_all().await?,
    };
    let skipped = Some(document::from_skipped(&counted.skipped));
    Ok(v1::CountDocumentsResponse { count: counted.count, skipped })
}

/// Whether a message with `count` results of `bytes` in total has no room for one of `next` bytes.
pub(super) fn is_full(count: usize, bytes: usize, next: usize) -> bool {
    count >= BATCH_RESULTS || (count > 0 && bytes + next >= BATCH_BYTES)
}

/// Reads the results for one message, and returns whether it is the last one. A result that does
/// not fit is kept in `held` for the next message.
async fn batch(
    results: &mut QueryResults,
    held: &mut Option<String>,
) -> psdb::Result<(v1::QueryDocumentsResponse, bool)> {
    let mut texts = Vec::new();
    let mut bytes = 0;
    let mut is_last = false;
    while !is_full(texts.len(), bytes, 0) {
        let next = match held.take() {
            Some(json) => Some(json),
            None => results.next().await?,
        };
        let Some(json) = next else {
            is_last = true;
            break;
        };
        if is_full(texts.len(), bytes, json.len()) {
            *held = Some(json);
            break;
        }
        bytes += json.len();
        texts.push(json.into());
    }

    let (documents, values) = match results {
        QueryResults::Documents(_) => (texts, Vec::new()),
        QueryResults::Values(_) => (Vec::new(), texts),
    };
    let skipped = Some(document::from_skipped(&results.skipped()));
    let next_page_token = String::new();
    Ok((v1::QueryDocumentsResponse { documents, values, skipped, next_page_token }, is_last))
}

/// Reads one page, and returns it in one or more messages.
async fn page(
    client: &Client,
    request: v1::QueryDocumentsRequest,
) -> psdb::Result<Vec<v1::QueryDocumentsResponse>> {
    let query = build_query(client, &request)?;
    let size = u64::from(request.page_size);
    let token = (!request.page_token.is_empty()).then_some(request.page_token);
    let selects = request.select.is_some();
    let page = match request.select {
        Some(select) => {
            let page = query.select(select).page_size(size).after(token).await?;
            page.map(|value| value.to_json())
        }
        None => query.page_size(size).after(token).await?.map(|document| document.to_json()),
    };

    // Split the page into messages of the usual size.
    let mut messages = vec![v1::QueryDocumentsResponse::default()];
    let mut bytes = 0;
    for json in page.results {
        let last = messages.last().expect("there is one from the start");
        let count = last.documents.len() + last.values.len();
        if is_full(count, bytes, json.len()) {
            messages.push(v1::QueryDocumentsResponse::default());
            bytes = 0;
        }
        bytes += json.len();
        let last = messages.last_mut().expect("there is one from the start");
        let list = if selects { &mut last.values } else { &mut last.documents };
        list.push(json.into());
    }

    let last = messages.last_mut().expect("there is one from the start");
    last.skipped = Some(document::from_skipped(&page.skipped));
    last.next_page_token = page.next_token.unwrap_or_default();
    Ok(messages)
}

/// Returns the plan of a query. With `analyze` the query runs, and the plan has its measurements.
pub(super) async fn explain(
    client: &Client,
    request: v1::ExplainQueryRequest,
) -> psdb::Result<v1::ExplainQueryResponse> {
    let analyze = request.analyze;
    let request = request.query.unwrap_or_default();
    if analyze && !request.transaction.is_empty() {
        let reason = "'analyze' cannot read inside a transaction".into();
        return Err(Error::InvalidRequest { reason });
    }
    let query = build_query(client, &request)?;
    let tree = match (request.select, analyze) {
        (Some(select), false) => query.select(select).explain().await?,
        (Some(select), true) => query.select(select).analyze().await?,
        (None, false) => query.explain().await?,
        (None, true) => query.analyze().await?,
    };
    let plan = tree.to_string();
    Ok(v1::ExplainQueryResponse { plan, tree: tree.to_value().to_json().into() })
}
