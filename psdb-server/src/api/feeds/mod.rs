//! `FeedService`: switches and streams the changes of databases, undoes them, and makes copies.
//!
//! - `events`: the messages of a feed and of a history.
//! - `undo`: the messages of an undo.
//!
//! Invariant: the permission is checked after each message of a stream is made. So a write that
//! follows a revocation is never delivered.

mod events;
mod undo;

use std::time::Duration;

use futures_util::FutureExt as _;
use psdb::client::{FeedPlace, Retention, Watch};
use psdb::internal::protocol::Operation;
use psdb::internal::wire::methods::Target;
use psdb::proto::v1;
use psdb::proto::v1::feed_service_server::FeedService;
use psdb::{Address, Client, DocumentId, Error, Outcome};
use tonic::{Request, Response, Status};

use super::fields::{Fields, failed, failed_in};
use super::permit::{Needs, Permit};
use super::reads::millis;
use super::streams::{MessageStream, ResultBatches, until};
use super::{Answer, Api, DEFAULT_TIMEOUT, parameters};
use crate::limiter::time_left;
use crate::signals::stopped;
use events::FeedMessages;

/// The filter of a request that has none.
const ALL_DOCUMENTS: &str = "lambda d: True";

#[tonic::async_trait]
impl FeedService for Api {
    type WatchStream = MessageStream<v1::WatchResponse>;
    type GetHistoryStream = MessageStream<v1::GetHistoryResponse>;

    async fn enable_feed(
        &self,
        request: Request<v1::EnableFeedRequest>,
    ) -> Answer<v1::EnableFeedResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        let database = client.database(&request.database);

        let age = request.max_age_millis.map(Duration::from_millis);
        let Retention { age, bytes } =
            database.adjust_feed(age, request.max_bytes).await.map_err(failed)?;
        Ok(Response::new(v1::EnableFeedResponse { max_age_millis: millis(age), max_bytes: bytes }))
    }

    async fn disable_feed(
        &self,
        request: Request<v1::DisableFeedRequest>,
    ) -> Answer<v1::DisableFeedResponse> {
        let client = self.admit(&request).await?;
        client.database(&request.get_ref().database).disable_feed().await.map_err(failed)?;
        Ok(Response::new(v1::DisableFeedResponse {}))
    }

    async fn get_feed(&self, request: Request<v1::GetFeedRequest>) -> Answer<v1::GetFeedResponse> {
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        let database = client.database(&request.database);

        let found = database.feed_info().await.map_err(failed)?;
        let token = match found {
            Some(_) if request.with_token => database.feed_token().await.map_err(failed)?,
            _ => String::new(),
        };
        let feed = found.map(|feed| v1::Feed {
            max_age_millis: millis(feed.retention.age),
            max_bytes: feed.retention.bytes,
            changes: feed.changes,
            bytes: feed.bytes,
            since: feed.since.to_string(),
            token,
        });
        Ok(Response::new(v1::GetFeedResponse { feed }))
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Answer<Self::WatchStream> {
        let permit = self.permit(&request);
        let deadline = time_left(request.metadata().as_ref()).map(deadline_exceeded);
        // A distant deadline must not hide that a shard does not answer.
        let client = self.admit(&request).await?.with_timeout(permit.timeout.min(DEFAULT_TIMEOUT));
        let request = request.into_inner();

        let fields = Fields::with_parameters(&request.parameters);
        let watch = filtered(&client, &request).map_err(|error| fields.status(&error))?;
        let feed = with_start(watch, &client, &request)?.await.map_err(|error| match error {
            Error::InvalidFeedToken { .. } if request.since.is_some() => failed_in(&error, "since"),
            Error::InvalidFeedToken { .. } => failed_in(&error, "after"),
            _ => fields.status(&error),
        })?;

        let mut messages = FeedMessages::stream(feed);
        if let Some(deadline) = deadline {
            messages = until(messages, deadline);
        }
        Ok(Response::new(self.while_allowed(permit, Operation::Watch, request.database, messages)))
    }

    async fn get_history(
        &self,
        request: Request<v1::GetHistoryRequest>,
    ) -> Answer<Self::GetHistoryStream> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let v1::GetHistoryRequest { database, id } = request.into_inner();
        let history = client.database(&database).history(&DocumentId::from(id)).await;
        let messages = ResultBatches::of(history.map_err(failed)?).into_stream();
        Ok(Response::new(self.while_allowed(permit, Operation::History, database, messages)))
    }

    async fn plan_undo(
        &self,
        request: Request<v1::PlanUndoRequest>,
    ) -> Answer<v1::PlanUndoResponse> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let database = request.get_ref().database.clone();
        let plan = undo::read(&client, request.into_inner())?.plan();
        let report = permit.unless_revoked(Operation::PlanUndo.need(&database), plan).await;
        let report = report.flatten().map_err(failed)?;
        Ok(Response::new(v1::PlanUndoResponse { report: Some(undo::report(report)) }))
    }

    async fn apply_undo(
        &self,
        request: Request<v1::ApplyUndoRequest>,
    ) -> Answer<v1::ApplyUndoResponse> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        let (database, need) =
            (client.database(&request.database), Operation::Undo.need(&request.database));
        let applied = permit.unless_revoked(need, database.apply_undo(&request.plan)).await;
        let report = applied.map_err(Error::unsettled).flatten().map_err(|error| match error {
            Error::InvalidFeedToken { .. } => failed_in(&error, "plan"),
            _ => failed(error),
        })?;
        Ok(Response::new(v1::ApplyUndoResponse { report: Some(undo::report(report)) }))
    }

    async fn copy_database(
        &self,
        request: Request<v1::CopyDatabaseRequest>,
    ) -> Answer<v1::CopyDatabaseResponse> {
        let permit = self.permit(&request);
        let client = self.admit(&request).await?;
        let request = request.into_inner();
        permit.admit(Operation::Query.need(&request.database)).await.map_err(failed)?;

        let place = place_in("at", &request.at, &client)?;
        let database = client.database(&request.database);
        let copy = async {
            if request.with_constraints {
                database.copy_with_constraints(place, &request.to).await
            } else {
                database.copy_as_of(place, &request.to).await
            }
        };
        // A copy that is dropped deletes its target.
        let copy = permit.unless_revoked(Operation::CopyDatabase.need(&request.to), Box::pin(copy));
        let copied = permit.unless_revoked(Operation::Query.need(&request.database), copy).await;
        let copied = copied.flatten().flatten();
        let documents = copied.map_err(|error| match &error {
            Error::InvalidName { name, .. } if *name == request.to => failed_in(&error, "to"),
            Error::InvalidFeedToken { .. } => failed_in(&error, "at"),
            _ => failed(error),
        })?;
        Ok(Response::new(v1::CopyDatabaseResponse { documents }))
    }
}

impl Api {
    /// Ends a stream when its user loses the permission or the node stops, also while it is idle.
    fn while_allowed<T: Send + 'static>(
        &self,
        permit: Permit,
        operation: Operation,
        database: String,
        messages: MessageStream<T>,
    ) -> MessageStream<T> {
        let mut needs = Needs::default();
        needs.add(Target::new(operation, &database));
        let guarded = permit.clone().guard(needs, messages);

        let stopping = stopped(self.stopping.clone());
        let node = Address::from(&*self.node);
        until(guarded, async move {
            tokio::select! {
                biased;
                refusal = permit.revoked(operation.need(&database)) => refusal,
                () = stopping => Error::ShuttingDown { node },
            }
        })
    }
}

/// The feed of a request, without its start.
fn filtered(client: &Client, request: &v1::WatchRequest) -> psdb::Result<Watch> {
    let database = client.database(&request.database);
    let database = if request.skip_errors { database.skip_errors() } else { database };
    let text = request.filter.as_deref().unwrap_or(ALL_DOCUMENTS);
    let filter = parameters::bound(text, &request.parameters)?;
    let watch = if request.live {
        database.live(filter)
    } else if request.filter.is_some() || !request.parameters.is_empty() {
        database.watch().filter(filter)
    } else {
        database.watch()
    };
    Ok(if request.strict { watch.strict() } else { watch })
}

fn with_start(watch: Watch, client: &Client, request: &v1::WatchRequest) -> Result<Watch, Status> {
    match (&request.after, &request.since, request.snapshot) {
        (None, None, false) => Ok(watch),
        (Some(token), None, false) => Ok(watch.after(token)),
        (None, Some(time), false) => Ok(watch.starting_at(place_in("since", time, client)?)),
        (None, None, true) => Ok(watch.snapshot()),
        (.., snapshot) => {
            let field = if snapshot { "snapshot" } else { "since" };
            Err(refused(field, "a feed has one start: set only one of after, since and snapshot"))
        }
    }
}

/// Returns the error of a feed when this time has passed, counted from the call.
fn deadline_exceeded(after: Duration) -> impl Future<Output = Error> {
    let outcome = Outcome::NotApplied;
    let error = Error::DeadlineExceeded { what: "the feed".into(), after, outcome };
    tokio::time::sleep(after).map(|()| error)
}

/// Reads the time or the token in a field of a request. They share the field, because a node that
/// knows no tokens would ignore a new one, and undo too much.
fn place_in(field: &str, text: &str, client: &Client) -> Result<FeedPlace, Status> {
    psdb::internal::duration::parse_place(text, client.now())
        .map_err(|error| failed_in(&error, field))
}

fn refused(field: &str, reason: &str) -> Status {
    failed_in(&Error::InvalidRequest { reason: reason.into() }, field)
}
