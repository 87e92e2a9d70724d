//! Answers requests for groups and for distinct values, with a stream of batches.
//!
//! **See also:** `psdb::client` combines the groups of several shards.

use std::pin::Pin;

use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::unfold;
use psdb::client::{GroupBy, GroupCursor};
use psdb::proto::v1;
use psdb::protocol::SkippedDocuments;
use psdb::query::Aggregate;
use psdb::wire::document;
use psdb::{Client, Error};
use tonic::Status;

use super::queries::{database, is_full};
use super::{failed, parameters};

type Messages<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;
/// The messages of `GroupDocuments`.
pub(super) type Groups = Messages<v1::GroupDocumentsResponse>;
/// The messages of `ListDistinctValues`.
pub(super) type Values = Messages<v1::ListDistinctValuesResponse>;

/// The key and the value of a group, as JSON.
type Texts = (Bytes, Bytes);

/// Starts to group documents.
pub(super) async fn group(
    client: &Client,
    request: v1::GroupDocumentsRequest,
) -> psdb::Result<Groups> {
    let aggregate = aggregate(request.aggregate.unwrap_or_default())?;
    let database = database(client, &request.database, request.at_one_moment);
    let groups = database.group(request.key, aggregate);
    let groups = with_options(groups, request.filter, request.strict);
    let cursor = bind(groups, &request.parameters)?.await?;
    Ok(stream(cursor, |groups, skipped| {
        let groups = groups.into_iter().map(|(key, value)| v1::Group { key, value });
        v1::GroupDocumentsResponse { groups: groups.collect(), skipped }
    }))
}

/// Starts to list distinct values.
pub(super) async fn distinct(
    client: &Client,
    request: v1::ListDistinctValuesRequest,
) -> psdb::Result<Values> {
    let database = database(client, &request.database, request.at_one_moment);
    let groups = database.distinct(request.lambda);
    let groups = with_options(groups, request.filter, request.strict);
    let cursor = bind(groups, &request.parameters)?.await?;
    Ok(stream(cursor, |groups, skipped| {
        let values = groups.into_iter().map(|(key, _count)| key);
        v1::ListDistinctValuesResponse { values: values.collect(), skipped }
    }))
}

fn bind(groups: GroupBy, values: &parameters::Texts) -> psdb::Result<GroupBy> {
    let values = parameters::read(values)?;
    Ok(values.into_iter().fold(groups, |groups, (name, value)| groups.bind(&name, &value)))
}

fn with_options(groups: GroupBy, filter: Option<String>, strict: bool) -> GroupBy {
    let groups = match filter {
        Some(filter) => groups.filter(filter),
        None => groups,
    };
    if strict { groups.strict() } else { groups }
}

/// Converts the aggregate of a request, and checks whether it has the right arguments.
pub(super) fn aggregate(requested: v1::Aggregate) -> psdb::Result<Aggregate> {
    use v1::AggregateFunction as Function;
    let refuse = |reason: String| Err(Error::InvalidRequest { reason });

    let function = Function::try_from(requested.function);
    let make: fn(String) -> Aggregate = match function {
        Ok(Function::Unspecified | Function::Count) => {
            return match requested.lambda {
                None => Ok(Aggregate::Count),
                Some(_) => refuse("a count takes no lambda".into()),
            };
        }
        Ok(Function::Sum) => Aggregate::Sum,
        Ok(Function::Average) => Aggregate::Average,
        Ok(Function::Min) => Aggregate::Min,
        Ok(Function::Max) => Aggregate::Max,
        Ok(Function::Collect) => Aggregate::Collect,
        Err(_) => {
            return refuse(format!("there is no aggregate function {}", requested.function));
        }
    };

    match requested.lambda {
        Some(lambda) => Ok(make(lambda)),
        None => refuse("an aggregate other than a count needs a lambda".into()),
    }
}

/// Converts groups into a stream of messages.
fn stream<T: Send + 'static>(
    cursor: GroupCursor,
    message: fn(Vec<Texts>, Option<v1::SkippedDocuments>) -> T,
) -> Messages<T> {
    let messages = unfold(Some((cursor, None)), move |state| async move {
        let (mut cursor, mut held) = state?;
        match batch(&mut cursor, &mut held).await {
            Ok((groups, skipped, is_last)) => {
                let skipped = Some(document::from_skipped(&skipped));
                Some((Ok(message(groups, skipped)), (!is_last).then_some((cursor, held))))
            }
            Err(error) => Some((Err(failed(error)), None)),
        }
    });
    Box::pin(messages)
}

/// Reads the groups for one message, and returns whether it is the last one. A group that does not
/// fit is kept in `held` for the next message.
async fn batch(
    cursor: &mut GroupCursor,
    held: &mut Option<Texts>,
) -> psdb::Result<(Vec<Texts>, SkippedDocuments, bool)> {
    let mut groups = Vec::new();
    let mut bytes = 0;
    while !is_full(groups.len(), bytes, 0) {
        let next = match held.take() {
            Some(texts) => Some(texts),
            None => {
                let group = cursor.next().await.transpose()?;
                group.map(|group| (group.key.to_json().into(), group.value.to_json().into()))
            }
        };
        let Some((key, value)) = next else { return Ok((groups, cursor.skipped(), true)) };

        if is_full(groups.len(), bytes, key.len() + value.len()) {
            *held = Some((key, value));
            break;
        }
        bytes += key.len() + value.len();
        groups.push((key, value));
    }
    Ok((groups, cursor.skipped(), false))
}
