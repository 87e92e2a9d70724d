//! Compares `since`, `history`, `copy_at` and `undo` with a model: the list of all events.
//!
//! A time names a place in the feed only if all clocks are close. Other seeds have only tokens and
//! single changes.

use std::collections::BTreeMap;

use futures_util::future::{join, join_all};
use psdb_core::client::{Event, EventKind, FeedBatch, FeedPlace, Undo};
use psdb_core::{Client, Database, Document, DocumentId, Error, Result, Timestamp};
use serde_json::json;

use super::readers::{Part, judge_parts};
use super::{Clients, ITEMS};
use crate::transactions::stage::Stage;
use crate::{all_documents, assert_no_mistake, eventually, number};

const COPY: &str = "copy";

pub(super) struct Past<'a> {
    clients: &'a Clients<'a>,
    stage: &'a Stage,
    items: Database,
    whole: &'a Part,
    events: Vec<&'a Event>,
    has_close_clocks: bool,
}

/// The history of a document, and what a `get` had returned before it.
pub(super) struct Told {
    id: DocumentId,
    seen: Option<Document>,
    events: Vec<Event>,
}

/// A place in the list of all events.
#[derive(Clone, Copy, Debug)]
enum Place {
    /// A time as events have it.
    Whole(Timestamp),
    /// The reading of a clock in this millisecond.
    During(Timestamp),
    /// The token of this batch, and how many events it has passed.
    Token { batch: usize, passed: usize },
}

/// What the chosen changes have done to a document. Its states are the values of `n`.
struct Reversal {
    old: Option<u64>,
    present: Option<u64>,
    /// Its state after the last chosen change. Other changes that return to it cancel each other.
    after_chosen: Option<u64>,
    /// Whether other changes between two chosen ones have left another state.
    has_other_change: bool,
    /// Whether one of its changes may be chosen or not.
    is_in_doubt: bool,
}

/// Asks for histories while clients write.
pub(super) async fn ask_for_histories(Clients { stage, writers, .. }: &Clients<'_>) -> Vec<Told> {
    let items = stage.client().database(ITEMS);
    let ask = async |id: DocumentId| -> Result<Told> {
        let seen = items.get(&id).await?;
        Ok(Told { events: items.history(&id).await?.try_collect().await?, id, seen })
    };
    let mut all = Vec::new();
    while stage.next_turn().await {
        stage.setting.pause(200).await;
        match ask(writers.any_id()).await {
            Ok(told) => all.push(told),
            Err(error) => assert!(error.is_retryable(), "a history fails: {error:?}"),
        }
    }
    all
}

impl<'a> Past<'a> {
    pub(super) fn new(clients: &'a Clients<'a>, whole: &'a Part, has_close_clocks: bool) -> Self {
        let stage = clients.stage;
        let events = whole.batches.iter().flat_map(|batch| &batch.events).collect();
        let items = stage.client().database(ITEMS);
        Past { clients, stage, items, whole, events, has_close_clocks }
    }

    pub(super) fn judge_histories(&self, all: &[Told]) {
        for Told { id, seen, events } in all {
            let is_of_it = |event: &&Event| event.id.as_ref() == Some(id);
            let expected: Vec<_> = self.events.iter().copied().filter(is_of_it).collect();
            let told: Vec<_> = events.iter().filter(|it| it.kind != EventKind::Clear).collect();
            assert!(expected.starts_with(&told), "the history is {told:?}, not {expected:?}");

            let is_linked = events
                .windows(2)
                .all(|pair| pair[1].kind == EventKind::Clear || pair[0].after == pair[1].before);
            assert!(is_linked, "a clear is missing or misplaced in {events:?}");
            let is_recent = seen.is_none() || events.iter().any(|event| event.after == *seen);
            assert!(is_recent, "{seen:?} is not in {events:?}");
        }
    }

    /// A reader from a time gets the rest of the feed, and all that it skips is earlier. It tries
    /// `count` random times, and those of the clears.
    pub(super) async fn judge_since(&self, count: usize) {
        if !self.has_close_clocks {
            return;
        }
        let mut times = BTreeMap::new();
        for event in self.events.iter().filter(|event| event.id.is_some()) {
            let last = times.insert(&event.id, event.time);
            assert!(last <= Some(event.time), "{event:?} follows a change at {last:?}");
        }

        let judge = async |time: Timestamp| {
            let watch = |client: Client| client.database(ITEMS).watch().since(time);
            let rest = self.clients.readers.read(watch, None).await.unbroken();

            // Each shard has its own time for a clear, so clears are only counted.
            let received: Vec<_> = rest.batches.iter().flat_map(|batch| &batch.events).collect();
            let mut clears = received.iter().filter(|it| it.kind == EventKind::Clear).count();
            // Only a time within a clear is moved back.
            let early = received.iter().find(|event| event.time < time && clears == 0);
            assert_eq!(early, None, "a reader since {time} gets it");

            let is_skipped = |batch: &&FeedBatch| match batch.events.first() {
                Some(event) if event.kind == EventKind::Clear => {
                    let is_skipped = clears == 0;
                    clears = clears.saturating_sub(1);
                    is_skipped
                }
                first => first.is_some_and(|event| !received.contains(&event)),
            };
            let mut skipped: Vec<_> =
                self.whole.batches.iter().rev().filter(is_skipped).cloned().collect();
            skipped.reverse();

            let late = skipped.iter().map(|batch| &batch.events[0]).find(|it| it.time >= time);
            assert_eq!(late, None, "a reader since {time} skips it");
            judge_parts(&format!("a reader since {time}"), self.whole, &[Part::of(skipped), rest]);
        };
        let clears = self.events.iter().filter(|event| event.kind == EventKind::Clear);
        let in_clears = clears.flat_map(|clear| [clear.time, Timestamp(clear.time.0 + 1)]);
        join_all((0..count).filter_map(|_| self.any_time()).chain(in_clears).map(judge)).await;
    }

    pub(super) async fn judge_copy(&self) {
        let Some(place) = self.any_place() else { return };
        let mut included = Vec::new();
        let mut is_in_doubt = false;
        for (at, event) in self.events.iter().enumerate() {
            match place.is_up_to(at, event) {
                Some(true) => included.push(event),
                Some(false) => {}
                None => is_in_doubt = true,
            }
        }

        let copied = self.items.copy_as_of(self.as_argument(place), COPY).await;
        if is_in_doubt && matches!(copied, Err(Error::InvalidRequest { .. })) {
            return;
        }
        let rest = match place {
            Place::Whole(time) => Place::Whole(Timestamp(time.0 + 1)),
            _ => place,
        };
        let Some(count) = self.unless_cleared(copied, rest) else { return };
        assert!(!is_in_doubt, "the copy at {place:?} has guessed an order");

        let mut expected = BTreeMap::new();
        for event in included {
            match (&event.id, &event.after) {
                (Some(id), Some(after)) => drop(expected.insert(id.clone(), after.clone())),
                (Some(id), None) => drop(expected.remove(id)),
                (None, _) => expected.clear(),
            }
        }
        assert_eq!(
            all_documents(&self.stage.setting, COPY).await,
            expected,
            "the copy at {place:?}"
        );
        assert_eq!(count, expected.len() as u64);
        self.stage.client().delete_database(COPY).await.expect("deletes");
    }

    /// Undoes one change, or some of those since a time or a token.
    pub(super) async fn judge_undo(&self) {
        let Some(since) = self.any_place().filter(|_| !self.stage.one_in(3)) else {
            let last = self.events.iter().rev().take_while(|it| it.kind != EventKind::Clear);
            let Some(event) = last.take(1 + self.stage.below(8) as usize).last() else { return };
            let undo = self.items.undo(event.change.expect("it is in no snapshot"));
            return self.undo(undo, None, |_, other| Some(other.change == event.change)).await;
        };

        let undo = self.items.undo_from(self.as_argument(since));
        let until = self.any_place().filter(|it| !it.is_before(since) && self.stage.one_in(2));
        let undo = until.map(|it| self.as_argument(it)).into_iter().fold(undo, Undo::up_to);
        let kind = self.stage.one_in(4).then(|| EventKind::ALL[self.stage.below(4) as usize]);
        let undo = kind.into_iter().fold(undo, Undo::kind);
        let is_chosen = |at: usize, event: &Event| {
            let all = [
                since.is_from(at, event),
                until.map_or(Some(true), |until| until.is_up_to(at, event)),
                Some(kind.is_none_or(|kind| event.kind == kind)),
            ];
            if all.contains(&Some(false)) { Some(false) } else { all[0].and(all[1]) }
        };
        self.undo(undo, Some(since), is_chosen).await;
    }

    /// Without `since`, it is the undo of one change, which is all or nothing. `is_chosen` returns
    /// `None` if the order is not known.
    async fn undo(
        &self,
        undo: Undo,
        since: Option<Place>,
        is_chosen: impl Fn(usize, &Event) -> Option<bool>,
    ) {
        let all = self.events.iter().enumerate().map(|(at, event)| (is_chosen(at, event), event));
        let from_first = all.skip_while(|(chosen, _)| *chosen == Some(false));
        let is_cut = from_first.clone().any(|(_, event)| event.kind == EventKind::Clear);
        let report = match (undo.plan().await, since) {
            (planned, Some(since)) => self.unless_cleared(planned, since),
            (Err(Error::AcrossClear { .. }), None) if is_cut => None,
            (planned, None) => Some(planned.expect("plans")),
        };
        let Some(report) = report else { return };
        assert!(!is_cut, "{report:?} crosses a clear");

        let mut reversals = BTreeMap::new();
        for (chosen, event) in from_first {
            let id = event.id.clone().expect("it is no clear");
            let [old, present] = [&event.before, &event.after].map(|it| it.as_ref().map(n_of));
            if chosen != Some(false) {
                let first = Reversal {
                    old,
                    present,
                    after_chosen: present,
                    has_other_change: false,
                    is_in_doubt: false,
                };
                reversals.entry(id.clone()).or_insert(first);
            }
            reversals.entry(id).and_modify(|it| it.change(present, chosen));
        }
        let conflicts = reversals.values().filter(|it| it.is_conflict()).count() as u64;
        let writes = writes_of(&reversals, since.is_none()).count() as u64;
        let planned = report.inserted + report.replaced + report.deleted;
        assert_eq!((planned, report.conflicts), (writes, conflicts), "{report:?}");

        // A write between the plan and the undo must survive.
        let id = self.clients.writers.any_id();
        let n = self.stage.next_number();
        self.items.replace_one(&id, &json!({"n": n})).upsert().await.expect("writes");
        reversals.entry(id).and_modify(|it| it.change(Some(n), Some(false)));
        let mut expected = self.numbers().await;
        for (id, reversal) in writes_of(&reversals, since.is_none()) {
            expected.remove(id);
            expected.extend(reversal.old.map(|old| (id.clone(), old)));
        }

        self.apply(&report.plan).await;
        assert_eq!(self.numbers().await, expected, "after {report:?}");
        let again = self.items.apply_undo(&report.plan).await.expect("repeats it");
        assert_eq!(again.examples, [], "the second call writes");
    }

    /// Applies a plan, in some seeds while a worker fails.
    async fn apply(&self, plan: &str) {
        let strike = async {
            if self.stage.one_in(3) {
                self.stage.setting.pause(40).await;
                self.stage.strike_worker().await;
            }
        };
        let is_applied =
            async || self.items.apply_undo(plan).await.inspect_err(assert_no_mistake).is_ok();
        join(eventually(&self.stage.setting, "the undo is applied", is_applied), strike).await;
    }

    async fn numbers(&self) -> BTreeMap<DocumentId, u64> {
        let documents = all_documents(&self.stage.setting, ITEMS).await;
        documents.into_iter().map(|(id, document)| (id, n_of(&document))).collect()
    }

    /// The result of a call that reverses the changes since a place, if no clear forbids it.
    fn unless_cleared<T>(&self, result: Result<T>, since: Place) -> Option<T> {
        let cleared = self.events.iter().rposition(|it| it.kind == EventKind::Clear);
        let is_crossed =
            cleared.is_some_and(|at| since.is_from(at, self.events[at]) != Some(false));
        // Each shard has its own time for a clear.
        let is_refused = |time| since.time().map_or(is_crossed, |since| time >= since);
        match result {
            Err(Error::AcrossClear { time }) if cleared.is_some() && is_refused(time) => None,
            result => {
                let value = result.expect("the feed has all changes");
                assert!(!is_crossed, "{since:?} is before the clear, which is event {cleared:?}");
                Some(value)
            }
        }
    }

    fn any_place(&self) -> Option<Place> {
        match (self.any_time(), self.stage.below(3)) {
            (Some(time), 0) => Some(Place::Whole(time)),
            (Some(time), 1) => Some(Place::During(time)),
            _ if self.whole.batches.is_empty() => None,
            _ => {
                let batch = self.stage.below(self.whole.batches.len() as u64) as usize;
                let passed = self.whole.batches[..=batch].iter().map(|it| it.events.len()).sum();
                Some(Place::Token { batch, passed })
            }
        }
    }

    fn as_argument(&self, place: Place) -> FeedPlace {
        match place {
            Place::Whole(time) => time.into(),
            Place::During(time) => FeedPlace::during(time),
            Place::Token { batch, .. } => {
                FeedPlace::token(self.whole.batches[batch].token().expect("it has no snapshot"))
            }
        }
    }

    /// The time of an event, or the next millisecond.
    fn any_time(&self) -> Option<Timestamp> {
        (self.has_close_clocks && !self.events.is_empty()).then(|| {
            let event = self.events[self.stage.below(self.events.len() as u64) as usize];
            Timestamp(event.time.0 + self.stage.below(2))
        })
    }
}

impl Place {
    fn time(self) -> Option<Timestamp> {
        match self {
            Place::Whole(time) | Place::During(time) => Some(time),
            Place::Token { .. } => None,
        }
    }

    /// Whether the changes from here on have the event with this number; `None` if it is not known.
    fn is_from(self, at: usize, event: &Event) -> Option<bool> {
        match self {
            Place::Whole(time) => Some(event.time >= time),
            Place::During(time) => (event.time != time).then_some(event.time > time),
            Place::Token { passed, .. } => Some(at >= passed),
        }
    }

    /// The same for the changes up to here.
    fn is_up_to(self, at: usize, event: &Event) -> Option<bool> {
        match self {
            Place::Whole(time) => Some(event.time <= time),
            _ => self.is_from(at, event).map(|is_later| !is_later),
        }
    }

    /// A time and a token have no order.
    fn is_before(self, other: Place) -> bool {
        match (self, other) {
            (Place::Token { batch, .. }, Place::Token { batch: other, .. }) => batch < other,
            _ => self.time().zip(other.time()).is_some_and(|(time, other)| time < other),
        }
    }
}

impl Reversal {
    fn change(&mut self, present: Option<u64>, is_chosen: Option<bool>) {
        if is_chosen != Some(false) {
            self.has_other_change |= self.present != self.after_chosen;
            self.after_chosen = present;
        }
        self.present = present;
        self.is_in_doubt |= is_chosen.is_none();
    }

    fn is_conflict(&self) -> bool {
        let is_changed = self.has_other_change || self.present != self.after_chosen;
        self.is_in_doubt || is_changed && self.old != self.present
    }
}

/// The documents that an undo writes.
fn writes_of(
    all: &BTreeMap<DocumentId, Reversal>,
    is_all_or_nothing: bool,
) -> impl Iterator<Item = (&DocumentId, &Reversal)> {
    let is_refused = is_all_or_nothing && all.values().any(Reversal::is_conflict);
    all.iter().filter(move |(_, it)| !is_refused && !it.is_conflict() && it.old != it.present)
}

fn n_of(document: &Document) -> u64 {
    number(document, "n")
}
