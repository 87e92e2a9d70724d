//! Decides what an undo does to each document, and writes it.
//!
//! With a unique index the feed is read once for the order of the writes (`schedule`), and then
//! once for each pass of that order.
//!
//! Invariant: an undo that is refused as a whole has written nothing.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::net::{Chosen, Last, Net, NetEffects, values_of};
use super::schedule::{Dependencies, Schedule, is_transaction};
use super::source::{FeedSource, Span, States};
use super::{UndoAction, UndoReport};
use crate::client::transaction::Overwrite;
use crate::client::{Database, Document, Transaction};
use crate::protocol::Stamp;
use crate::shard::{Lifetime, UniqueKey};
use crate::sorted::{Gather as _, SortedMap};
use crate::types::{DocumentId, Error, Result, ShardId};

/// How many writes a report names.
const EXAMPLES: usize = 100;
/// How many conflicts it names.
const CONFLICT_EXAMPLES: usize = 1_000;
/// The reason of a conflict with a change whose side of a time is not known.
const IN_DOUBT: &str = "it has changed in the millisecond of the given time, and the order is not \
                        known; give a token of the feed, or undo single changes of its history";
/// The reason of a conflict with the expiry.
const EXPIRED: &str = "its old time has passed, so it would expire at once; first drop or change \
                       the expiry";
/// The note about a transaction over several databases.
const ONLY_A_PART: &str = "it reverses only this database's part of a transaction that has also \
                           written to other databases; undo the rest there";

/// The changes of an undo, and the constraints of their database.
pub(super) struct Reversal<'a> {
    pub(super) source: FeedSource,
    pub(super) states: &'a States,
    pub(super) spans: Vec<Span>,
    pub(super) chosen: Box<Chosen<'a>>,
    /// The last record of each shard when the plan was made.
    pub(super) end: SortedMap<ShardId, Stamp>,
    /// Whether one conflict leaves out all writes.
    pub(super) is_atomic: bool,
    pub(super) unique: Arc<[UniqueKey]>,
    pub(super) lifetime: Option<Lifetime>,
}

/// What becomes of one document.
enum Verdict {
    Write(UndoAction),
    Unchanged,
    Conflict(String),
    /// A conflict with the expiry.
    Expired,
}

/// The documents that a constraint refuses, with the reasons.
type Refusals = BTreeMap<DocumentId, Error>;

impl Reversal<'_> {
    /// Reports what [`Reversal::apply`] would do.
    pub(super) async fn preview(&self, report: &mut UndoReport) -> Result<()> {
        let (_, needed_bytes) = self.survey(report).await?;
        check_expiry(report)?;
        if report.written() == 0 { Ok(()) } else { check_retention(self.states, needed_bytes) }
    }

    /// Writes the old fields, and reports each transaction.
    pub(super) async fn apply(&self, report: &mut UndoReport) -> Result<()> {
        let schedule = if self.unique.is_empty() || self.is_atomic {
            Schedule::any_order()
        } else {
            self.survey(&mut UndoReport::default()).await?.0
        };

        for steps in &schedule.passes {
            let is_wanted = |number| steps.contains(&schedule.step_of(number));
            let mut effects = self.effects();
            let mut transactions: BTreeMap<u32, Vec<Net>> = BTreeMap::new();
            while let Some(batch) = self.next_batch(&mut effects, &is_wanted).await? {
                if !is_transaction(*steps.start()) {
                    report.add(self.reverse(&batch).await?);
                    continue;
                }
                for net in batch {
                    transactions.entry(schedule.step_of(net.number)).or_default().push(net);
                }
            }
            for batch in transactions.into_values() {
                report.add(self.reverse(&batch).await?);
            }
            report.note_parts(&effects);
        }
        check_expiry(report)
    }

    /// Judges all documents by the feed, and orders their writes. Also returns how many bytes the
    /// feed of one shard has to keep meanwhile.
    async fn survey(&self, report: &mut UndoReport) -> Result<(Schedule, usize)> {
        let mut effects = self.effects();
        effects.unique = &self.unique;
        let (mut dependencies, mut batches) = (Dependencies::default(), 0);
        while let Some(batch) = self.next_batch(&mut effects, &|_| true).await? {
            batches += 1;
            let verdicts = self.judge(&batch, None, &Refusals::new());
            for (net, verdict) in verdicts.iter().filter(|_| !self.unique.is_empty()) {
                let restored = match verdict {
                    Verdict::Write(_) => &values_of(&self.unique, net.before.as_ref()),
                    _ => &net.last_values,
                };
                dependencies.add(&net.last_values, restored, net.size_bytes());
            }
            report.add(verdicts);
        }
        report.note_parts(&effects);

        // A single transaction has read all before it writes.
        let needed_bytes = effects.feed_bytes.values().copied().max().filter(|_| batches > 1);
        Ok((dependencies.schedule()?, needed_bytes.unwrap_or(0)))
    }

    fn effects(&self) -> NetEffects<'_> {
        let mut effects = NetEffects::new(&self.source, &self.spans, &*self.chosen);
        effects.cancels_until = self.end.clone();
        effects
    }

    /// The next batch. An atomic undo has only one.
    async fn next_batch(
        &self,
        effects: &mut NetEffects<'_>,
        is_wanted: &(dyn Fn(usize) -> bool + Sync),
    ) -> Result<Option<Vec<Net>>> {
        let Some(mut batch) = effects.next_batch(is_wanted).await? else { return Ok(None) };
        while self.is_atomic
            && let Some(more) = effects.next_batch(is_wanted).await?
        {
            batch.extend(more);
        }
        Ok(Some(batch))
    }

    /// Reverses a batch in one transaction.
    async fn reverse<'n>(&self, batch: &'n [Net]) -> Result<Vec<(&'n Net, Verdict)>> {
        let database = &self.source.database;
        let mut refusals = Refusals::new();
        loop {
            let planned = self.judge(batch, None, &refusals);
            if planned.iter().all(|(_, verdict)| !matches!(verdict, Verdict::Write(_))) {
                return Ok(planned);
            }

            let write = |within, transaction| self.write(within, transaction, batch, &refusals);
            match database.atomically(None, write).await {
                // The rule is new, or depends on the time of the commit.
                Err(Error::RuleViolated { rule, id, reason }) if !refusals.contains_key(&id) => {
                    database.router().forget(database.name());
                    refusals.insert(id.clone(), Error::RuleViolated { rule, id, reason });
                }
                written => return written,
            }
        }
    }

    /// Writes the old fields of a batch inside a transaction.
    async fn write<'n>(
        &self,
        within: Database,
        transaction: Transaction,
        batch: &'n [Net],
        known: &Refusals,
    ) -> Result<Vec<(&'n Net, Verdict)>> {
        let ids: Vec<DocumentId> = batch.iter().map(|net| net.id.clone()).collect();
        let present = within.get_many(&ids).await?;
        let states: Vec<_> = present.iter().map(|it| Last::of(it.as_ref())).collect();
        let verdicts = self.judge(batch, Some(&states), known);
        if verdicts.len() < batch.len() {
            return Ok(verdicts);
        }

        let mut writes = Vec::with_capacity(batch.len());
        for ((Net { id, before, .. }, verdict), stored) in verdicts.iter().zip(present) {
            if let Verdict::Write(_) = verdict {
                let stored = stored.map(|stored| stored.encoded().clone());
                let fields = before.as_ref().map(|before| before.encoded().without_metadata());
                writes.push(Overwrite { id: id.clone(), stored, fields });
            }
        }
        let refused = transaction.overwrite_each(&within, writes, self.is_atomic).await?;
        if refused.is_empty() {
            return Ok(verdicts);
        }

        // The time has advanced, so only the refused documents are judged again.
        let refused: Refusals = refused.into_iter().gather();
        let judged = verdicts.into_iter().map(|(net, verdict)| match refused.get(&net.id) {
            Some(refusal) => (net, Verdict::Conflict(refusal.to_string())),
            None => (net, verdict),
        });
        Ok(self.all_or_none(judged.collect()))
    }

    /// Decides about documents that are in these `present` states, or else as the feed has them.
    fn judge<'n>(
        &self,
        batch: &'n [Net],
        present: Option<&[Last]>,
        refusals: &Refusals,
    ) -> Vec<(&'n Net, Verdict)> {
        let verdict = |net: &Net, present: Last| match (&net.before, present.exists()) {
            // Also if it is as it was before, because the change in doubt may have to stay.
            _ if net.last.is_in_doubt => Verdict::Conflict(IN_DOUBT.into()),
            (before, _) if present.has_fields_of(before.as_ref()) => Verdict::Unchanged,
            (_, exists) if net.last.has_other_change || !present.is_same(net.last) => {
                let done = if exists { "changed" } else { "deleted" };
                Verdict::Conflict(format!("a later write has {done} it"))
            }
            _ if let Some(refusal) = refusals.get(&net.id) => {
                Verdict::Conflict(refusal.to_string())
            }
            (None, _) => Verdict::Write(UndoAction::Delete),
            (Some(before), _) if self.would_expire(before) => Verdict::Expired,
            (Some(_), false) => Verdict::Write(UndoAction::Insert),
            (Some(_), true) => Verdict::Write(UndoAction::Replace),
        };
        let all = batch.iter().enumerate();
        let all = all.map(|(at, net)| (net, verdict(net, present.map_or(net.last, |it| it[at]))));
        self.all_or_none(all.collect())
    }

    /// Leaves out the writes of an atomic undo that has a conflict.
    fn all_or_none<'n>(&self, mut all: Vec<(&'n Net, Verdict)>) -> Vec<(&'n Net, Verdict)> {
        let is_conflict = |it: &Verdict| matches!(it, Verdict::Conflict(_) | Verdict::Expired);
        if self.is_atomic && all.iter().any(|(_, verdict)| is_conflict(verdict)) {
            all.retain(|(_, verdict)| !matches!(verdict, Verdict::Write(_)));
        }
        all
    }

    /// Whether a document would expire as soon as it is written. It gets new times of its own.
    fn would_expire(&self, document: &Document) -> bool {
        let now = self.source.database.router().env().now();
        let is_over = |it: &Lifetime| it.is_over(&document.encoded().without_metadata(), now);
        self.lifetime.as_ref().is_some_and(is_over)
    }
}

/// Refuses an undo that has only documents which would expire at once.
fn check_expiry(report: &UndoReport) -> Result<()> {
    if report.expired == 0
        || report.expired < report.conflicts + report.written() + report.unchanged
    {
        return Ok(());
    }
    let reason = "its documents would expire at once; first drop or change the expiry".into();
    Err(Error::NotReady { what: "this undo".into(), reason })
}

/// Refuses an undo that would push its own changes out of the feed. It could not be continued.
fn check_retention(states: &States, largest_shard_bytes: usize) -> Result<()> {
    let needed = (largest_shard_bytes * states.len()) as u64;
    if states.values().all(|state| needed <= state.settings.bytes) {
        return Ok(());
    }
    let reason = format!(
        "its own writes would push the old documents out of the feed; first raise the \
         retention to at least {} MiB",
        (needed + needed / 4).div_ceil(1 << 20)
    );
    Err(Error::NotReady { what: "this undo".into(), reason })
}

impl UndoReport {
    pub(super) fn written(&self) -> u64 {
        self.inserted + self.replaced + self.deleted
    }

    fn add(&mut self, verdicts: Vec<(&Net, Verdict)>) {
        for (Net { id, .. }, verdict) in verdicts {
            *match verdict {
                Verdict::Write(UndoAction::Insert) => &mut self.inserted,
                Verdict::Write(UndoAction::Replace) => &mut self.replaced,
                Verdict::Write(UndoAction::Delete) => &mut self.deleted,
                Verdict::Unchanged => &mut self.unchanged,
                Verdict::Conflict(_) | Verdict::Expired => &mut self.conflicts,
            } += 1;
            self.expired += u64::from(matches!(verdict, Verdict::Expired));
            match verdict {
                Verdict::Write(action) if self.examples.len() < EXAMPLES => {
                    self.examples.push((id.clone(), action));
                }
                Verdict::Conflict(reason) if self.conflict_examples.len() < CONFLICT_EXAMPLES => {
                    self.conflict_examples.push((id.clone(), reason));
                }
                Verdict::Expired if self.conflict_examples.len() < CONFLICT_EXAMPLES => {
                    self.conflict_examples.push((id.clone(), EXPIRED.into()));
                }
                _ => {}
            }
        }
    }

    fn note_parts(&mut self, effects: &NetEffects<'_>) {
        if effects.crosses_databases {
            self.note = Some(ONLY_A_PART.into());
        }
    }
}
