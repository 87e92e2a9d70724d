//! Runs the steps of a batch as one transaction, and again after a conflict.
//!
//! Invariant: a batch is committed only if its answer fits into 4 MiB. A client that refused the
//! answer would not know that its writes are stored.
//!
//! **See also:** `conditions`. All other steps are answered as the calls of `DocumentService` are.

use std::sync::Arc;

use prost::Message as _;
use psdb::client::Transaction;
use psdb::internal::wire::document::ACCEPTED_BYTES;
use psdb::internal::wire::methods::{Target, Targeted as _};
use psdb::internal::wire::status;
use psdb::operations::{Documents, Operation};
use psdb::proto::v1;
use psdb::proto::v1::batch_result::Result as Done;
use psdb::proto::v1::batch_step::Step;
use psdb::{Client, Error, Result};
use tonic::Status;

use super::permit::{Needs, Permit};
use super::scope::{key_of, with_key};
use super::{changes, conditions, failed, reads};

/// The most bytes that a result needs in an answer besides its own: a tag and a length.
const RESULT_HEAD_BYTES: usize = 5;

/// Why a batch has failed.
enum Failure {
    /// The transaction as a whole has failed.
    Whole(Error),
    /// The step at this position has failed.
    Step(usize, Error),
    /// A condition does not hold.
    Condition { position: usize, name: String, found: String },
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::Whole(error)
    }
}

impl From<Failure> for Status {
    fn from(failure: Failure) -> Status {
        match failure {
            Failure::Whole(error) => failed(error),
            Failure::Step(position, error) => status::from_error_of_step(&error, position),
            Failure::Condition { position, name, found } => {
                status::from_failed_condition(position, &name, &found)
            }
        }
    }
}

/// What each attempt runs.
struct Batch {
    steps: Vec<Step>,
    permit: Permit,
    needs: Needs,
}

/// Checks the form of the steps, and returns the permissions that they need.
pub(super) fn needs(steps: &[v1::BatchStep]) -> Result<Needs, Status> {
    let mut needs = Needs::default();
    for (position, step) in steps.iter().enumerate() {
        let refused = |reason: &str| {
            status::from_error_of_step(&Error::InvalidRequest { reason: reason.into() }, position)
        };
        let step =
            step.step.as_ref().ok_or_else(|| refused("it is empty, or of an unknown kind"))?;
        let target = target_of(step);
        if target.key.is_some() || !target.transaction.is_empty() {
            return Err(refused("a step has no request_id and no transaction of its own"));
        }
        needs.add(target);
    }
    Ok(needs)
}

/// The status of a batch that was not admitted. It names the first step that lacks its permission.
pub(super) async fn refused(permit: &Permit, steps: &[v1::BatchStep], refusal: Error) -> Status {
    for (position, step) in steps.iter().filter_map(|step| step.step.as_ref()).enumerate() {
        match permit.admit(target_of(step).need()).await {
            Ok(_) => {}
            Err(denied @ Error::PermissionDenied { .. }) => {
                return status::from_error_of_step(&denied, position);
            }
            Err(_) => break,
        }
    }
    failed(refusal)
}

/// Runs a batch whose steps have passed [`needs`], and returns their results.
pub(super) async fn run(
    client: &Client,
    permit: Permit,
    needs: Needs,
    request: v1::ExecuteBatchRequest,
) -> Result<Vec<v1::BatchResult>, Status> {
    let key = request.request_id.as_ref().map(key_of).transpose().map_err(failed)?;
    let steps = request.steps.into_iter().filter_map(|step| step.step).collect();
    let batch = Arc::new(Batch { steps, permit, needs });
    let attempt = move |transaction| attempt(batch, transaction);
    Ok(with_key(client.clone(), key.as_ref()).try_transaction(attempt).await?)
}

async fn attempt(
    batch: Arc<Batch>,
    transaction: Transaction,
) -> Result<Vec<v1::BatchResult>, Failure> {
    let client = transaction.client();
    let mut results = Vec::new();
    let mut room = ACCEPTED_BYTES;
    for (position, step) in batch.steps.iter().enumerate() {
        let result = v1::BatchResult { result: run_step(&client, step, position, room).await? };
        let left = room.checked_sub(result.encoded_len() + RESULT_HEAD_BYTES);
        room = left.ok_or_else(|| Failure::Step(position, too_long()))?;
        results.push(result);
    }

    // A permission may have been revoked meanwhile.
    batch.permit.checker().await?(&batch.needs)?;
    Ok(results)
}

/// Runs one step. The result of a query may have `room` bytes.
async fn run_step(
    client: &Client,
    step: &Step,
    position: usize,
    room: usize,
) -> Result<Option<Done>, Failure> {
    let documents = Documents::new(client, target_of(step).subject);
    let done = match step.clone() {
        Step::Require(condition) => match conditions::breach(client, &condition).await {
            Ok(None) => return Ok(None),
            Ok(Some(found)) => {
                return Err(Failure::Condition { position, name: condition.name, found });
            }
            Err(error) => Err(error),
        },
        Step::Get(request) => reads::get(documents, request).await.map(Done::Get),
        Step::GetByIndex(request) => reads::get_by(documents, request).await.map(Done::GetByIndex),
        Step::Query(request) => {
            let all = reads::find_all(documents, request, room).await;
            all.and_then(|all| all.ok_or_else(too_long)).map(Done::Query)
        }
        Step::Count(request) => reads::count(documents, request).await.map(Done::Count),
        Step::Insert(request) => changes::insert(documents, request).await.map(Done::Insert),
        Step::Update(request) => changes::update(documents, request).await.map(Done::Update),
        Step::Replace(request) => changes::replace(documents, request).await.map(Done::Replace),
        Step::Delete(request) => changes::delete(documents, request).await.map(Done::Delete),
        Step::UpsertByIndex(request) => {
            changes::upsert_by(documents, request).await.map(Done::UpsertByIndex)
        }
        Step::FindAndUpdate(request) => {
            changes::find_and_update(documents, request).await.map(Done::FindAndUpdate)
        }
        Step::FindAndDelete(request) => {
            changes::find_and_delete(documents, request).await.map(Done::FindAndDelete)
        }
        Step::UpdateMany(request) => {
            changes::update_many(documents, request).await.map(Done::UpdateMany)
        }
        Step::DeleteMany(request) => {
            changes::delete_many(documents, request).await.map(Done::DeleteMany)
        }
    };
    done.map(Some).map_err(|error| Failure::Step(position, error))
}

fn target_of(step: &Step) -> Target<'_> {
    match step {
        Step::Require(condition) => Target::new(Operation::Query, &condition.database),
        Step::Get(request) => request.target(),
        Step::GetByIndex(request) => request.target(),
        Step::Query(request) => request.target(),
        Step::Count(request) => request.target(),
        Step::Insert(request) => request.target(),
        Step::Update(request) => request.target(),
        Step::Replace(request) => request.target(),
        Step::Delete(request) => request.target(),
        Step::UpsertByIndex(request) => request.target(),
        Step::FindAndUpdate(request) => request.target(),
        Step::FindAndDelete(request) => request.target(),
        Step::UpdateMany(request) => request.target(),
        Step::DeleteMany(request) => request.target(),
    }
}

fn too_long() -> Error {
    let limit =
        format!("the results of a batch have over {ACCEPTED_BYTES} bytes; use BeginTransaction");
    Error::TransactionLimit { limit }
}
