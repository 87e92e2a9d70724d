//! Reverses changes.
//!
//! A *plan* is a text that says which changes are meant, and where the feed ended when it was made.
//! Applying it reads the feed again, and writes the old fields in transactions. No progress is
//! stored: a document that has its old fields is left alone, so the same call continues.
//!
//! Invariant: a document is written only if each of its changes is known to be chosen or not, and
//! other changes after the chosen ones have cancelled each other before the plan was made.
//!
//! **See also:** `reversal`, which decides about the documents and writes them.

use futures_util::future::BoxFuture;
use serde::{Deserialize, Serialize};

use super::net::Certainty;
use super::place::Cut;
use super::reversal::Reversal;
use super::source::{FeedSource, Span, States};
use super::token::{self, Token};
use super::{ChangeId, Event, EventKind, FeedPlace};
use crate::client::Database;
use crate::protocol::Wanted;
use crate::shard::{Lifetime, UniqueKey};
use crate::sorted::SortedMap;
use crate::types::{DocumentId, Error, Result, ShardId, Timestamp, validate_document_id};

/// The key of the checksum of plans.
const PLAN: [u8; 16] = *b"psdb undo plan 2";
/// The same for the plans of earlier releases that have only whole milliseconds.
const MILLISECOND_PLAN: [u8; 16] = *b"psdb undo plan 1";

/// Changes about to be reversed; call [`Undo::plan`].
#[must_use = "nothing happens before `plan` is called"]
pub struct Undo {
    database: Database,
    choice: Choice<FeedPlace>,
}

/// What an undo does to a document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UndoAction {
    /// It was deleted, and is inserted again.
    Insert,
    /// It gets its old fields.
    Replace,
    /// It was inserted, and is deleted.
    Delete,
}

/// What an undo will do, or has done. The numbers count documents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct UndoReport {
    /// The argument of [`Database::apply_undo`].
    pub plan: String,
    /// Those that are inserted again.
    pub inserted: u64,
    /// Those that get their old fields.
    pub replaced: u64,
    /// Those that are deleted.
    pub deleted: u64,
    /// Those that are as they were already.
    pub unchanged: u64,
    /// Those that stay as they are, because of a later change, a constraint, the expiry, or a
    /// change in the millisecond of a clock's reading.
    pub conflicts: u64,
    /// The first 100 writes.
    pub examples: Vec<(DocumentId, UndoAction)>,
    /// The first 1,000 conflicts, each with its reason.
    pub conflict_examples: Vec<(DocumentId, String)>,
    /// A sentence for people, if it reverses only this database's part of a transaction.
    pub note: Option<String>,
    /// How many of the conflicts are with the expiry.
    pub(super) expired: u64,
}

/// Which changes are reversed.
#[derive(Serialize, Deserialize)]
struct Choice<P> {
    change: Option<ChangeId>,
    since: P,
    until: Option<P>,
    document: Option<DocumentId>,
    kind: Option<EventKind>,
}

#[derive(Serialize, Deserialize)]
struct Plan<P = Cut> {
    choice: Choice<P>,
    end: Token,
}

impl UndoAction {
    /// Its name in JSON: `insert`, `replace` or `delete`.
    pub fn as_str(self) -> &'static str {
        match self {
            UndoAction::Insert => "insert",
            UndoAction::Replace => "replace",
            UndoAction::Delete => "delete",
        }
    }
}

impl<T> Database<T> {
    /// Prepares to reverse one write, or what one transaction has done to this database. If one of
    /// its documents has changed since, none is written.
    pub fn undo(&self, change: ChangeId) -> Undo {
        let mut undo = self.undo_since(Timestamp(0));
        undo.choice.change = Some(change);
        undo
    }

    /// Prepares to reverse all changes from a millisecond on, such as that of an event. For a token
    /// or the reading of a clock, call [`Database::undo_from`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use psdb_core::client::{EventKind, Retention};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let users = Cluster::memory().await?.client().create_database("users").await?;
    /// users.enable_feed(Retention::default()).await?;
    /// users.insert_all([json!({"name": "Ada"}), json!({"name": "Bob"})]).await?;
    /// users.delete_many("lambda d: True").await?;
    ///
    /// let since = users.feed_info().await?.expect("it is on").since;
    /// let report = users.undo_since(since).kind(EventKind::Delete).plan().await?;
    /// assert_eq!(report.inserted, 2);
    /// users.apply_undo(&report.plan).await?;
    /// assert_eq!(users.count_all().await?.count, 2);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn undo_since(&self, time: Timestamp) -> Undo {
        self.undo_from(time.into())
    }

    /// Prepares to reverse all changes after a token, or from any kind of time on.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    /// use psdb_core::client::{FeedPlace, Retention};
    /// use serde_json::json;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let users = Cluster::memory().await?.client().create_database("users").await?;
    /// users.enable_feed(Retention::default()).await?;
    /// users.insert_one(&json!({"name": "Ada"})).await?;
    ///
    /// let before = FeedPlace::token(users.feed_token().await?);
    /// users.delete_many("lambda d: True").await?;
    /// users.apply_undo(&users.undo_from(before).plan().await?.plan).await?;
    /// assert_eq!(users.count_all().await?.count, 1);
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn undo_from(&self, place: FeedPlace) -> Undo {
        let choice = Choice { change: None, since: place, until: None, document: None, kind: None };
        Undo { database: self.untyped(), choice }
    }

    /// Carries out a plan of [`Undo::plan`], in transactions of about 2,000 documents. The same
    /// call continues one that was interrupted, and writes nothing twice.
    ///
    /// These are ordinary writes: documents get new versions and times, and the feed has them.
    ///
    /// # Errors
    ///
    /// As [`Undo::plan`], and [`Error::InvalidFeedToken`]. [`Error::PartlyDone`] after some writes.
    pub async fn apply_undo(&self, plan: &str) -> Result<UndoReport> {
        apply(&self.untyped(), plan).await
    }
}

impl Undo {
    /// Leaves out the changes after this millisecond.
    pub fn until(self, time: Timestamp) -> Undo {
        self.up_to(time.into())
    }

    /// Leaves out the changes after a token, or after any kind of time.
    pub fn up_to(mut self, place: FeedPlace) -> Undo {
        self.choice.until = Some(place);
        self
    }

    /// Leaves out the changes of other documents.
    pub fn document(mut self, id: DocumentId) -> Undo {
        self.choice.document = Some(id);
        self
    }

    /// Leaves out the changes of other kinds.
    pub fn kind(mut self, kind: EventKind) -> Undo {
        self.choice.kind = Some(kind);
        self
    }

    /// Returns what the undo will do, and writes nothing. Later changes are not a part of the plan.
    ///
    /// # Errors
    ///
    /// [`Error::FeedOff`], [`Error::FeedGap`], [`Error::AcrossClear`], [`Error::InvalidRequest`],
    /// [`Error::InvalidFeedToken`], [`Error::DatabaseNotFound`], [`Error::Unavailable`].
    /// [`Error::NotReady`] if the retention has no room for the writes of the undo, or if the
    /// expiry would delete all its documents again. [`Error::TransactionLimit`] if more documents
    /// have exchanged unique values in one cycle than a transaction can write.
    pub fn plan(self) -> BoxFuture<'static, Result<UndoReport>> {
        let Undo { database, choice } = self;
        Box::pin(async move {
            let choice = choice.checked()?;
            let (source, states, _) = FeedSource::at_moment(&database).await?;

            let plan = Plan { choice, end: source.end_of(&states) };
            let mut report = UndoReport { plan: plan.to_text(), ..UndoReport::default() };
            plan.reversal(source, &states).await?.preview(&mut report).await?;
            Ok(report)
        })
    }
}

#[inline(never)]
fn apply<'a>(database: &'a Database, text: &'a str) -> BoxFuture<'a, Result<UndoReport>> {
    Box::pin(async move {
        let plan = Plan::from_text(text).ok_or_else(|| Error::InvalidFeedToken {
            reason: "it is no plan of an undo, or was changed; plan the undo again".into(),
        })?;
        plan.end.check_name(database.name())?;

        let mut report = UndoReport { plan: text.into(), ..UndoReport::default() };
        let (source, states) = FeedSource::open(database, None).await?;
        match plan.reversal(source, &states).await?.apply(&mut report).await {
            Ok(()) => Ok(report),
            Err(cause) if report.written() == 0 => Err(cause),
            Err(cause) => Err(Error::PartlyDone { changed: report.written(), cause: cause.into() }),
        }
    })
}

impl Plan {
    /// Checks that the feed still has the changes, and finds them.
    async fn reversal<'a>(
        &'a self,
        mut source: FeedSource,
        states: &'a States,
    ) -> Result<Reversal<'a>> {
        let Plan { choice, end } = self;
        if source.end_of(states).feed != end.feed || states.len() != end.stamps.len() {
            let reason =
                "the plan is from before the feed was switched on, or from before a restore";
            return Err(Error::FeedGap { reason: reason.into() });
        }
        let spans = match choice.change {
            Some(change) => Span::all_from(&source, states, change).await?,
            None => choice.since.spans(&source, states).await?,
        };
        if let Some(until) = &choice.until {
            until.check(&source, states).await?;
        }
        // A directory that was put back from an older copy has other changes at these places.
        for (shard, stamp) in states.keys().zip(&end.stamps) {
            if spans.iter().any(|span| span.shard == *shard) {
                source.page(*shard, *stamp, Wanted::Skip(Timestamp(0))).await?;
            }
        }

        source.wanted = choice.document.clone().map_or(Wanted::All, Wanted::Document);
        let end: SortedMap<_, _> = states.keys().copied().zip(end.stamps.iter().copied()).collect();
        let last = end.clone();
        let chosen = Box::new(move |shard: ShardId, event: &Event| {
            let is_planned = event.change.map(|it| it.stamp) <= last.get(&shard).copied();
            choice.has(states, shard, event).min(is_planned.into())
        });
        let definitions = source.database.definitions().await?;
        Ok(Reversal {
            source,
            states,
            spans,
            chosen,
            end,
            is_atomic: choice.change.is_some(),
            unique: UniqueKey::all(&mut definitions.iter()),
            lifetime: Lifetime::among(&definitions),
        })
    }

    fn to_text(&self) -> String {
        token::seal(PLAN, self)
    }

    fn from_text(text: &str) -> Option<Plan> {
        token::open(PLAN, text).or_else(|| {
            let Plan::<Timestamp> { choice, end } = token::open(MILLISECOND_PLAN, text)?;
            let choice = choice.between(Cut::Before(choice.since), choice.until.map(Cut::after));
            Some(Plan { choice, end })
        })
    }
}

impl<P> Choice<P> {
    /// The same choice between other places.
    fn between<Q>(&self, since: Q, until: Option<Q>) -> Choice<Q> {
        let Choice { change, kind, .. } = *self;
        Choice { change, since, until, document: self.document.clone(), kind }
    }
}

impl Choice<FeedPlace> {
    fn checked(&self) -> Result<Choice<Cut>> {
        use EventKind::{Delete, Expire, Insert, Update};
        self.document.iter().try_for_each(|id| validate_document_id(id.as_str()))?;
        let since = self.since.as_beginning()?;
        let until = self.until.as_ref().map(FeedPlace::as_end).transpose()?;

        let is_reversed = if let (Cut::Token(since), Some(Cut::Token(until))) = (&since, &until) {
            since.feed == until.feed && until.is_behind(since)
        } else {
            let until = self.until.as_ref().and_then(FeedPlace::millisecond);
            until.zip(self.since.millisecond()).is_some_and(|(until, since)| until < since)
        };
        let reason = if !matches!(self.kind, None | Some(Insert | Update | Delete | Expire)) {
            "an undo reverses the kinds insert, update, delete and expire"
        } else if is_reversed {
            "'until' of an undo is before its 'since'"
        } else {
            return Ok(self.between(since, until));
        };
        Err(Error::InvalidRequest { reason: reason.into() })
    }
}

impl Choice<Cut> {
    fn has(&self, states: &States, shard: ShardId, event: &Event) -> Certainty {
        let is_wanted = self.kind.is_none_or(|kind| event.kind == kind)
            && self.change.is_none_or(|change| event.change == Some(change));
        let is_late = |until: &Cut| until.precedes(states, shard, event);
        let is_late = self.until.as_ref().map_or(Certainty::No, is_late);
        self.since.precedes(states, shard, event).min(!is_late).min(is_wanted.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Release 0.1.2 has made this plan. It means the same here.
    #[test]
    fn a_released_plan_of_whole_milliseconds_is_read() {
        let text = "fAP0nQsu7ogEAAAH9-rTF2rgBAAABAWEBAPzPlHmt_VDyBDObrnhzAAEC_dRCy7uiAQAAH3\
                    vlKwmTTI7y3TjcHdf-MQ";
        let plan = Plan::from_text(text).expect("it is valid");
        let before = |time| Timestamp::parse(time).map(Cut::Before);
        assert_eq!(Some(&plan.choice.since), before("2026-12-28T08:36:29.863Z").as_ref());
        assert_eq!(plan.choice.until, before("2030-01-01T00:00:00.251Z"));

        let again = Plan::from_text(&plan.to_text()).expect("it is valid");
        assert_eq!(
            (again.choice.since, again.choice.until),
            (plan.choice.since, plan.choice.until)
        );
    }
}
