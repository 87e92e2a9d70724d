//! Plans and writes one step of a change of all documents that a lambda matches.
//!
//! ```text
//! progress ─► search a snapshot after the last id, or check the conflicts of the step before
//!          ─► a commit for each match: "if it is unchanged" ─► one entry, with the new progress
//! ```
//! The search goes through the ids in order, so it meets each document once, even one that matches
//! again after its change. The leader keeps nothing between two steps: the next one may go to
//! another leader. Other writers of documents that had a conflict wait while these are planned
//! again (`wait_queues`).
//!
//! Invariants:
//! 1. A document is changed only in a state in which it matched.
//! 2. A step is bounded in documents, bytes, copied pages and steps of lambdas. It is planned on a
//!    blocking thread, so other writes wait only for its entry.
//! 3. Every step is logged, also one without commits. So all attempts of a step have one answer.
//!
//! **See also:** `client::write::many`, which sends the steps.

use std::sync::Arc;
use std::time::Duration;

use super::commits::{Received, answered, check_count};
use super::wait_queues::drain;
use crate::codec::EncodedDocument;
use crate::protocol::{Commit, ManyStep, Note, Progress, Reads, ShardResponse, SkippedDocuments};
use crate::query::{
    Among, Asked, BoundPrograms, Meter, Program, Purpose, Skipped, candidates, id_of,
};
use crate::raft::{Group, ProposeError};
use crate::shard::{DatabaseView, Editor, Shard, unchanged};
use crate::types::{
    Code, DatabaseId, DocumentId, Error, Outcome, Result, ShardId, validate_document_id,
};
use crate::worker::Core;
use crate::worker::read::slow_queries::Described;
use crate::worker::service::Answer;

/// The most documents that one step changes.
const STEP_DOCUMENTS: usize = 2_000;
/// A step ends when the documents that it changes have this many bytes.
const STEP_BYTES: usize = 4 << 20;
/// A step ends when it has looked at documents of this many bytes.
const SEARCHED_BYTES: usize = 128 << 20;
/// A step ends when its lambdas have taken this many steps.
const STEP_FUEL: u64 = 20_000_000;

impl Core {
    /// Makes the next step.
    pub(in crate::worker) async fn change_many(
        self: &Arc<Self>,
        replica: &Group<Shard>,
        write: Received,
        mut step: ManyStep,
        timeout: Duration,
    ) -> Answer<ShardResponse> {
        // The progress comes from the client, and goes into the log.
        let Progress { again, after, .. } = &step.progress;
        check_count(again.len())?;
        again.iter().chain(after).try_for_each(|id| validate_document_id(id.as_str()))?;

        let begun = self.env.instant();
        let running = self.cursors.begin(step.handle, write.shard)?;
        replica.read_barrier(timeout).await?;
        if let Some(first) = replica.first_answer(&write.request)? {
            return answered(first);
        }

        let place = (write.shard, write.database);
        self.writes.wait_queues.on(place, std::iter::empty()).pass(&self.env, timeout).await;
        let hold = (!again.is_empty()).then(|| self.writes.wait_queues.take(place, again));
        if hold.is_some() {
            drain(replica, timeout).await?;
        }

        let most = STEP_DOCUMENTS.min(step.max_documents as usize);
        step.max_documents = documents_per_entry(replica, write.database, most) as u32;

        let reads = || vec![Reads::of_filter(place.1, Some(&step.filter), &step.bindings, false)];
        let view = self
            .intents
            .state_without_intents(place.0, replica, &reads, timeout)
            .await?
            .1
            .served(place.1)?;
        let programs = BoundPrograms::new(&self.programs, std::mem::take(&mut step.bindings));
        let described = Described::of_filter(step.handle, &step.filter, &programs);
        let (level, now) = (replica.level(), self.env.now());
        let (source, stop, pages) = (view.clone(), running.stop(), replica.step_pages());
        let plan = move || {
            let editor = Editor::new(&step.edit, &programs, level, now)?;
            let filter = programs.compile(Purpose::Filter, &step.filter)?;
            let meter = Meter::new(Some(stop)).skipping_errors(step.skips_errors);
            StepPlan { filter, editor, meter, pages }.make(&source, step)
        };
        let planned = self.cursors.in_turn(&running, plan).await;

        let took = self.env.instant().elapsed_since(begun);
        if took > self.slow_queries.limit() {
            self.log_slow_query(write.shard, described, view, took).await;
        } else {
            // A snapshot would make the entry copy each page that it changes.
            drop(view);
        }

        let (commits, progress) = planned.map_err(|error| retryable(error, write.shard))?;
        let documents = commits.len();
        let command = write.command(commits, Note::Many(Box::new(progress)));
        let left = timeout.saturating_sub(took);
        match replica.propose_checked(Some(write.request), command, left).await {
            // Other writes have taken disk space since the step was planned. Its next attempt is
            // smaller.
            Err(ProposeError::Failed(full @ Error::DiskFull { .. }))
                if documents_per_entry(replica, write.database, documents) < documents =>
            {
                Err(unavailable(&full, write.shard).into())
            }
            applied => answered(applied?),
        }
    }
}

/// How many documents of a database the next entry should change or delete: `most`, or fewer if a
/// disk has little space for the pages that they copy.
pub(in crate::worker) fn documents_per_entry(
    replica: &Group<Shard>,
    database: DatabaseId,
    most: usize,
) -> usize {
    let pages = replica.step_pages();
    replica.look(|shard| shard.documents_for(database, pages, most)).1
}

/// The commits of one step, while they are planned.
struct StepPlan {
    filter: Program,
    editor: Editor,
    meter: Meter,
    /// How many pages its entry should copy at most.
    pages: u64,
}

/// What a step has found so far.
#[derive(Default)]
struct Matches {
    commits: Vec<Commit>,
    changed_bytes: usize,
    searched_bytes: usize,
    /// The documents on which the filter raised.
    unmatched: Skipped,
    /// The documents on which the patch raised.
    unchanged: SkippedDocuments,
    /// The last document that was looked at, if the step has ended before the last candidate.
    stopped_after: Option<DocumentId>,
}

impl StepPlan {
    /// Returns the commits, and the progress after them. A mistake of the user ends the change, and
    /// is part of the progress. Other errors may not happen again.
    fn make(&self, view: &DatabaseView, step: ManyStep) -> Result<(Vec<Commit>, Progress)> {
        let ManyStep { deny_full_scan, max_documents, mut progress, .. } = step;
        progress.steps = progress.steps.saturating_add(1);
        let among = match &progress.again[..] {
            [] => Among::After(progress.after.clone()),
            again => Among::Ids(again.to_vec()),
        };
        if deny_full_scan && progress.again.is_empty() {
            Asked { filter: Some(&self.filter), ..Asked::default() }.allowed(view)?;
        }

        let found = match self.search(view, &among, max_documents as usize) {
            Ok(found) => found,
            Err(error)
                if error.code() == Code::InvalidArgument
                    || matches!(error, Error::LambdaRaised { .. }) =>
            {
                return Ok((Vec::new(), Progress { failure: Some(error), ..progress }));
            }
            Err(error) => return Err(error),
        };

        progress.skipped.add(SkippedDocuments::of(found.unmatched));
        progress.skipped.add(found.unchanged);
        if progress.again.is_empty() {
            progress.is_searched = found.stopped_after.is_none();
            progress.after = found.stopped_after;
        } else {
            let last =
                progress.again.iter().position(|id| Some(id) == found.stopped_after.as_ref());
            progress.again.drain(..last.map_or(progress.again.len(), |last| last + 1));
        }
        Ok((found.commits, progress))
    }

    /// Plans the documents that match, until the step is full.
    fn search(&self, view: &DatabaseView, among: &Among, max_documents: usize) -> Result<Matches> {
        let mut found = Matches::default();
        let documents = candidates(view, &self.filter, among, &self.meter)?;
        let max_fuel = self.meter.spent() + STEP_FUEL;
        let mut pages = view.page_budget(self.pages);
        for document in documents {
            let (document, before) = (document?, found.commits.len());
            self.consider(&document, &mut found)
                .map_err(|error| naming(error, id_of(&document)))?;
            if found.commits.len() > before {
                pages.spend(&document);
            }

            if found.commits.len() >= max_documents.max(1)
                || pages.is_spent()
                || found.changed_bytes >= STEP_BYTES
                || found.searched_bytes >= SEARCHED_BYTES
                || self.meter.spent() >= max_fuel
            {
                found.stopped_after = Some(id_of(&document).into());
                break;
            }
        }
        Ok(found)
    }

    fn consider(&self, document: &EncodedDocument, found: &mut Matches) -> Result<()> {
        found.searched_bytes += document.bytes().len();
        if !found.unmatched.matches(Some(&self.filter), document, &self.meter)? {
            return Ok(());
        }
        match self.editor.change(document.clone(), &self.meter) {
            Ok(planned) => {
                found.changed_bytes += planned.size_bytes();
                let conditions = vec![unchanged(planned.id, document)];
                found.commits.push(Commit { conditions, mutations: vec![planned.operation] });
            }
            Err(Error::LambdaRaised { id, raised }) if self.meter.skips_errors() => {
                found.unchanged.add(SkippedDocuments { count: 1, first: Some((id, raised)) });
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// A search that was stopped has written nothing, so the next leader can make its step.
fn retryable(error: Error, shard: ShardId) -> Error {
    match error {
        Error::Cancelled => unavailable(&error, shard),
        error => error,
    }
}

/// The error after which the client sends its step again.
fn unavailable(cause: &Error, shard: ShardId) -> Error {
    let (what, reason) = (format!("shard {shard}"), cause.to_string());
    Error::Unavailable { what, reason, outcome: Outcome::NotApplied }
}

/// The same error, which says at which document it happened.
fn naming(error: Error, id: &str) -> Error {
    match error {
        Error::InvalidDocument { reason } => {
            Error::InvalidDocument { reason: format!("'{id}': {reason}") }
        }
        Error::InvalidRequest { reason } => {
            Error::InvalidRequest { reason: format!("{reason} (document '{id}')") }
        }
        Error::QueryLimit { limit } => {
            Error::QueryLimit { limit: format!("{limit} (document '{id}')") }
        }
        error => error,
    }
}
