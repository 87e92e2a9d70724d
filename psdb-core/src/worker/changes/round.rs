//! One round: the changes that share a log entry.

use std::collections::BTreeMap;
use std::mem;

use super::Waiting;
use super::plan::{Pace, Planned, Planner, Step};
use crate::codec::EncodedDocument;
use crate::protocol::{
    ChangeOutcome, ChangedDocument, Returned, ShardResponse, Target, WriteOp, Written,
};
use crate::query::Programs;
use crate::raft::{Applied, AppliedTogether, Group, ProposeError, ScopedId};
use crate::shard::{Command, Response, Shard};
use crate::types::{DatabaseId, DocumentId, Error, Result, Timestamp};

/// The most bytes of documents that a round writes, unless a single one is larger.
const ROUND_BYTES: usize = 4 << 20;

/// Commands, each with the request id that makes it apply once.
type Requests = Vec<(Option<ScopedId>, Command)>;

/// The changes of one round, and how far they are.
pub(super) struct Round {
    waiting: Vec<Waiting>,
    /// Why documents must not grow, if the disk is nearly full.
    full: Option<Error>,
    commands: Requests,
    /// The first commands have no caller.
    guards: usize,
    planned: Vec<(Waiting, Planned)>,
    /// Changes that need more time than a short round has.
    long: Vec<Waiting>,
    /// Changes for the next round.
    later: Vec<Waiting>,
}

impl Round {
    pub(super) fn new(waiting: Vec<Waiting>, full: Option<Error>) -> Round {
        Round {
            waiting,
            full,
            commands: Vec::new(),
            guards: 0,
            planned: Vec::new(),
            long: Vec::new(),
            later: Vec::new(),
        }
    }

    /// Plans all changes on the present state of the replica, and answers those that need no write.
    pub(super) fn plan(
        &mut self,
        replica: &Group<Shard>,
        programs: &Programs,
        now: Timestamp,
        pace: &Pace,
    ) {
        let state = replica.state();
        let waiting = mem::take(&mut self.waiting);
        let changes = waiting.len();
        let mut planners: BTreeMap<DatabaseId, Planner<'_>> = BTreeMap::new();
        let mut bytes = 0;

        for waiting in waiting {
            let is_repeated = |(other, _): &(Waiting, _)| other.request.is_same(&waiting.request);
            if bytes > ROUND_BYTES || self.planned.iter().any(is_repeated) {
                self.later.push(waiting);
                continue;
            }
            match replica.first_answer(&waiting.request) {
                Ok(None) => {}
                Ok(Some(first)) => {
                    let answer = repeated(replica, &waiting, first);
                    waiting.answer(answer.map_err(ProposeError::from));
                    continue;
                }
                Err(error) => {
                    waiting.answer(Err(error.into()));
                    continue;
                }
            }

            let planner = match planners.entry(waiting.database) {
                std::collections::btree_map::Entry::Occupied(planner) => planner.into_mut(),
                std::collections::btree_map::Entry::Vacant(place) => {
                    match state.database(waiting.database) {
                        Ok(view) => {
                            let planner = Planner::new(view, programs, now, changes);
                            place.insert(planner.refusing_growth(self.full.clone()))
                        }
                        // The state may be older than the database.
                        Err(_) if !waiting.is_confirmed => {
                            self.later.push(waiting);
                            continue;
                        }
                        Err(error) => {
                            waiting.answer(Err(error.into()));
                            continue;
                        }
                    }
                }
            };

            let step = planner.plan(&waiting.change, pace);
            bytes += self.note(waiting, step, pace);
        }

        // The guards come before all other commands.
        let guards = planners.iter().map(|(database, planner)| (*database, planner.guard()));
        let guards = guards.filter(|(_, operations)| !operations.is_empty());
        self.commands = guards
            .map(|(database, operations)| (None, Command::Write { database, operations }))
            .collect();
        self.guards = self.commands.len();
        let commands = self.planned.iter().map(|(waiting, planned)| command(waiting, planned));
        self.commands.extend(commands);
    }

    /// Sorts a change by what planning it has led to. Returns how many bytes it writes.
    fn note(&mut self, waiting: Waiting, step: Result<Step>, pace: &Pace) -> usize {
        match step {
            Ok(Step::Write(planned)) => {
                let bytes = planned.new.as_ref().map_or(0, |(body, _)| body.bytes().len());
                self.planned.push((waiting, *planned));
                return bytes;
            }
            Ok(Step::Later) => self.later.push(waiting),
            Err(Error::QueryLimit { .. }) if matches!(pace, Pace::Brief) => self.long.push(waiting),
            // The state may be older than the request: look again after the next barrier.
            _ if !waiting.is_confirmed => self.later.push(waiting),
            Ok(Step::NoMatch) => {
                waiting.answer(Ok(ShardResponse::Changed(ChangeOutcome::NoMatch)));
            }
            Err(error) => waiting.answer(Err(error.into())),
        }
        0
    }

    pub(super) fn take_commands(&mut self) -> Requests {
        mem::take(&mut self.commands)
    }

    pub(super) fn take_long(&mut self) -> Vec<Waiting> {
        mem::take(&mut self.long)
    }

    pub(super) fn take_later(&mut self) -> Vec<Waiting> {
        mem::take(&mut self.later)
    }

    /// Answers all changes with an error.
    pub(super) fn fail(self, error: &ProposeError) {
        let planned = self.planned.into_iter().map(|(waiting, _)| waiting);
        for waiting in self.waiting.into_iter().chain(planned).chain(self.long).chain(self.later) {
            waiting.answer(Err(error.clone()));
        }
    }

    /// Answers the changes that were proposed.
    pub(super) fn finish(
        self,
        replica: &Group<Shard>,
        applied: Result<AppliedTogether<Response>, ProposeError>,
    ) {
        let AppliedTogether { time, answers } = match applied {
            Ok(applied) => applied,
            Err(error) => return self.fail(&error),
        };
        let answers = answers.into_iter().skip(self.guards);
        for ((waiting, planned), answer) in self.planned.into_iter().zip(answers) {
            let answer =
                answer.and_then(|applied| outcome(replica, &waiting, planned, applied, time));
            waiting.answer(answer.map_err(ProposeError::from));
        }
    }
}

/// The command for a planned change.
///
/// The answer to a command is all that is known when its request is repeated. It does not name the
/// document. So a change that has searched for its document ends with an operation that changes
/// nothing: no document has version 0, and the refusal names the document.
fn command(waiting: &Waiting, planned: &Planned) -> (Option<ScopedId>, Command) {
    let mut operations = vec![planned.operation.clone()];
    if let Target::First { .. } = &waiting.change.target {
        operations.push(WriteOp::Delete { id: planned.id.clone(), if_version: Some(0) });
    }
    let command = Command::Write { database: waiting.database, operations };
    (Some(waiting.request), command)
}

/// What a write has done: the result of its first operation, and the document that the last one
/// names.
fn written(response: Response) -> Result<(Result<Written>, Option<DocumentId>)> {
    let results = match response {
        Response::Written(results) => results,
        Response::Refused(error) => return Err(error),
        Response::Changed { .. } => return Err(Error::unexpected_response("a shard")),
    };
    let mut results = results.into_iter();
    let first = results.next().ok_or_else(|| Error::unexpected_response("a shard"))?;
    let named = match results.next() {
        Some(Err(Error::VersionConflict { id, .. } | Error::DocumentNotFound { id })) => Some(id),
        _ => None,
    };
    Ok((first, named))
}

/// The outcome of a change that was proposed.
fn outcome(
    replica: &Group<Shard>,
    waiting: &Waiting,
    planned: Planned,
    applied: Applied<Response>,
    time: Timestamp,
) -> Result<ShardResponse> {
    let Applied { term, index, response } = applied;
    let version = planned.version;
    let (result, named) = written(response.clone())?;
    let is_planned = matches!(result, Ok(Written { version: written }) if written == version)
        && named.is_none_or(|named| named == planned.id);
    if !is_planned {
        // Another write came first, or this is the answer to an earlier attempt.
        return repeated(replica, waiting, Applied { term, index, response });
    }

    let document = match waiting.change.returned {
        Returned::Nothing => None,
        Returned::Old => planned.old,
        Returned::New => planned.new.map(|(body, mut metadata)| {
            metadata.updated_at = time;
            if version == 1 {
                metadata.created_at = time;
            }
            body.with_metadata(&metadata)
        }),
    };
    let document = document.map(|document| document.detached().bytes().clone());
    let id = planned.id;
    let changed = ChangedDocument { id, version, term, index, document };
    Ok(ShardResponse::Changed(ChangeOutcome::Changed(changed)))
}

/// The answer to a request that was applied before.
fn repeated(
    replica: &Group<Shard>,
    waiting: &Waiting,
    first: Applied<Response>,
) -> Result<ShardResponse> {
    let Applied { term, index, response } = first;
    let (result, named) = written(response)?;
    let version = match result {
        Ok(written) => written.version,
        Err(
            Error::VersionConflict { .. }
            | Error::DocumentNotFound { .. }
            | Error::DocumentExists { .. },
        ) => return Ok(ShardResponse::Changed(ChangeOutcome::Conflict)),
        Err(error) => return Err(error),
    };
    let id = match (&waiting.change.target, named) {
        (Target::Id(id), _) => id.clone(),
        (Target::First { .. }, Some(id)) => id,
        (Target::First { .. }, None) => return Err(Error::unexpected_response("a shard")),
    };

    // The document may have changed since.
    let document = match waiting.change.returned {
        Returned::Nothing => None,
        Returned::Old | Returned::New => {
            let stored = replica.state().database(waiting.database)?.get(&id)?;
            let is_same = |stored: &EncodedDocument| {
                stored.metadata().is_ok_and(|metadata| metadata.version == version)
            };
            match stored.filter(is_same) {
                Some(stored) if waiting.change.returned == Returned::New => {
                    Some(stored.detached().bytes().clone())
                }
                _ => return Err(Error::ContentLost { id, version }),
            }
        }
    };
    let changed = ChangedDocument { id, version, term, index, document };
    Ok(ShardResponse::Changed(ChangeOutcome::Changed(changed)))
}
