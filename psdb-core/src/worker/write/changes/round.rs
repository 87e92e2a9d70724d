//! One round: the changes that share a log entry.
//!
//! Invariant: no answer rests on a change that is only planned. A refusal is a commit like any
//! other, whose condition checks its reason, and it is answered after its entry.

use std::mem;

use super::plan::{Pace, Planner, Step};
use super::{ChangeRequest, Lead, Waiting};
use crate::codec::{EncodedDocument, digest};
use crate::protocol::{
    Commit, Committed, DocumentChange, Expected, Kept, Note, Returned, ShardResponse,
};
use crate::raft::{Applied, AppliedTogether, Group, ProposeError, ScopedId};
use crate::shard::{Command, Planned, Response, Shard, ShardView, with_times};
use crate::types::{Code, DatabaseId, DocumentId, Error, PlantedBug, Timestamp, is_planted};
use crate::worker::service::Answer;
use crate::worker::write::commits::answered;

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
    /// The changes that have a command, each with its mutation if it has one.
    proposed: Vec<(Waiting, Option<Box<Planned>>)>,
    /// Changes that need more time than a short round has.
    long: Vec<Waiting>,
    /// Changes for the next round.
    later: Vec<Waiting>,
}

impl Round {
    pub(super) fn new(waiting: Vec<Waiting>, full: Option<Error>) -> Round {
        let (commands, proposed) = (Vec::new(), Vec::new());
        Round { waiting, full, commands, proposed, long: Vec::new(), later: Vec::new() }
    }

    /// Plans all changes on the present state of the replica, and answers those that need no entry.
    pub(super) fn plan(&mut self, replica: &Group<Shard>, now: Timestamp, pace: &Pace) {
        let waiting = mem::take(&mut self.waiting);
        let state = match replica.whole_state() {
            Ok(state) => state,
            Err(error) => {
                return waiting.into_iter().for_each(|w| w.answer(Err(error.clone().into())));
            }
        };
        let (level, changes, full) = (replica.level(), waiting.len(), self.full.take());
        let new_planner = |state: &ShardView, database| {
            let planner = Planner::new(state.served(database)?, (level, now), changes);
            Ok(planner.refusing_growth(full.clone()))
        };
        let mut planners: Vec<(DatabaseId, Planner)> = Vec::new();
        let mut bytes = 0;

        for waiting in waiting {
            let ChangeRequest { write, change, programs, conditions, .. } = &waiting.request;
            let is_repeated =
                |(other, _): &(Waiting, _)| other.request.write.request.is_same(&write.request);
            if bytes > ROUND_BYTES || self.proposed.iter().any(is_repeated) {
                self.later.push(waiting);
                continue;
            }
            if let Some(first) = replica.first_answer(&write.request).transpose() {
                let first = first.map_err(ProposeError::from);
                let answer =
                    first.and_then(|first| respond(replica, &waiting.request, first, None));
                waiting.answer(answer);
                continue;
            }

            let step = match planners.iter_mut().find(|(known, _)| *known == write.database) {
                Some((_, planner)) => planner.plan((change, programs), conditions, pace),
                None => new_planner(&state, write.database).and_then(|mut planner| {
                    let step = planner.plan((change, programs), conditions, pace);
                    planners.push((write.database, planner));
                    step
                }),
            };
            bytes += self.note(waiting, step, pace);
        }
    }

    /// Sorts a change by what planning it has led to. Returns how many bytes it writes.
    fn note(&mut self, waiting: Waiting, step: Result<Step, Error>, pace: &Pace) -> usize {
        let change = &waiting.request.change;
        match step {
            Ok(Step::Write(planned, seen)) => {
                let bytes = planned.size_bytes();
                let (commit, note) = commit_of(&planned, seen, change);
                self.propose(waiting, vec![commit], note, Some(planned));
                return bytes;
            }
            Ok(Step::Long) => self.long.push(waiting),
            Ok(Step::Refused(Error::QueryLimit { .. }, _)) | Err(Error::QueryLimit { .. })
                if matches!(pace, Pace::Brief) =>
            {
                self.long.push(waiting);
            }
            Ok(Step::Refused(error, _))
                if matches!(error.code(), Code::Unavailable | Code::DataLoss)
                    || is_planted(PlantedBug::ErrorBeforeEntry) =>
            {
                waiting.answer(Err(error.into()));
            }
            Ok(Step::Refused(error, seen)) => {
                let check = Commit { conditions: vec![seen], mutations: Vec::new() };
                self.propose(waiting, vec![check], Note::Refused(error), None);
            }

            // No condition checks the rest. So it has to come from a state that is written, and
            // that is not older than the request.
            Ok(Step::Later) => self.later.push(waiting),
            _ if waiting.lead != Lead::Confirmed => {
                self.later.push(Waiting { lead: Lead::Wanted, ..waiting });
            }
            // Logged, so that a late attempt of this request cannot change a document any more.
            Ok(Step::NoMatch) => self.propose(waiting, Vec::new(), Note::NoMatch, None),
            Err(error) => waiting.answer(Err(error.into())),
        }
        0
    }

    fn propose(
        &mut self,
        waiting: Waiting,
        commits: Vec<Commit>,
        note: Note,
        planned: Option<Box<Planned>>,
    ) {
        let write = &waiting.request.write;
        self.commands.push((Some(write.request), write.command(commits, note)));
        self.proposed.push((waiting, planned));
    }

    /// Whether a change of this round has a place in the wait queue of its document.
    pub(super) fn has_holds(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.hold.is_some())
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
        let proposed = self.proposed.into_iter().map(|(waiting, _)| waiting);
        for waiting in self.waiting.into_iter().chain(proposed).chain(self.long).chain(self.later) {
            waiting.answer(Err(error.clone()));
        }
    }

    /// Answers the changes that were proposed. Returns those whose documents have changed since
    /// they were planned, each with the id of its document.
    pub(super) fn finish(
        self,
        replica: &Group<Shard>,
        applied: Result<AppliedTogether<Response>, ProposeError>,
    ) -> Vec<(Waiting, DocumentId)> {
        let mut outdated = Vec::new();
        let answers = match applied {
            Ok(applied) => applied,
            Err(error) => {
                self.fail(&error);
                return outdated;
            }
        };

        for ((waiting, planned), applied) in self.proposed.into_iter().zip(answers) {
            if let Ok(Applied { response: Response::Committed(committed), .. }) = &applied
                && let Some(id) = committed.outdated()
            {
                outdated.push((waiting, id.clone()));
                continue;
            }
            let planned = planned.as_deref();
            let applied = applied.map_err(ProposeError::from);
            let answer = applied.and_then(|it| respond(replica, &waiting.request, it, planned));
            waiting.answer(answer);
        }
        outdated
    }
}

/// The commit that applies a plan if the document is as `seen`, and the note for its answer.
pub(super) fn commit_of(
    planned: &Planned,
    seen: Expected,
    change: &DocumentChange,
) -> (Commit, Note) {
    let commit = Commit { conditions: vec![seen], mutations: vec![planned.operation.clone()] };
    (commit, Note::Change { id: planned.id.clone(), returned: change.returned })
}

/// The answer to a change. `planned` has the plan, if this attempt was proposed.
fn respond(
    replica: &Group<Shard>,
    request: &ChangeRequest,
    applied: Applied<Response>,
    planned: Option<&Planned>,
) -> Answer<ShardResponse> {
    let mut answer = answered(applied)?;
    if let ShardResponse::Committed(committed) = &mut answer {
        add_large_document(replica, request.write.database, committed, planned);
    }
    Ok(answer)
}

/// Adds the returned document to an answer, if it was too large for the answer in the log, and the
/// plan or the shard has it.
pub(super) fn add_large_document(
    replica: &Group<Shard>,
    database: DatabaseId,
    committed: &mut Committed,
    planned: Option<&Planned>,
) {
    let (Kept::TooLarge { digest, created_at, updated_at }, Note::Change { id, returned }) =
        (&committed.document, &committed.memo.note)
    else {
        return;
    };
    let checked = |candidate: &EncodedDocument| {
        let document = with_times(candidate, *created_at, *updated_at).ok()?;
        (digest::hash(document.bytes()) == *digest).then_some(document)
    };
    let of_plan = planned.and_then(|planned| match returned {
        Returned::Old => planned.old.as_ref(),
        _ => planned.new.as_ref(),
    });
    let large = of_plan.and_then(checked).or_else(|| {
        let view = replica.whole_state().ok()?.served(database).ok()?;
        checked(&view.get(id).ok()??)
    });
    if let Some(large) = large {
        committed.document = Kept::Document(large.into_bytes());
    }
}
