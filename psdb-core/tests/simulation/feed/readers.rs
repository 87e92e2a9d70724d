//! Readers of the feed. Each part of a reading uses another client, and a reader ends when the
//! writers have finished and its feed stays silent.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use psdb_core::client::{FeedBatch, Watch};
use psdb_core::query::Lambda;
use psdb_core::testing::feed::{Kind, check, check_resumed};
use psdb_core::{Client, Document, DocumentId, Error, lambda};

use super::{COLOURS, ITEMS, Received, assert_holds};
use crate::number;
use crate::transactions::stage::Stage;

/// Without faults, a feed that is silent for so long has no more events.
const SILENCE: Duration = Duration::from_millis(2_500);

/// The colour that a filter asks for; `None` without a filter.
type Colour = Option<u64>;

pub(super) struct Readers<'a> {
    stage: &'a Stage,
    has_all_writes: Cell<bool>,
}

/// What one `watch` returned.
#[derive(Default)]
pub(super) struct Part {
    pub(super) batches: Vec<FeedBatch>,
    /// The error that has ended it.
    pub(super) error: Option<Error>,
    colour: Colour,
    token: Option<String>,
    is_at_end: bool,
}

/// The readings of a client that keeps a copy of the items, or of those of one colour. Each begins
/// with a snapshot, and only the last one goes to the end.
pub(super) struct Copies(Vec<Part>);

impl<'a> Readers<'a> {
    pub(super) fn new(stage: &'a Stage) -> Self {
        Readers { stage, has_all_writes: Cell::new(false) }
    }

    pub(super) fn finish(&self) {
        self.has_all_writes.set(true);
    }

    /// Reads from a token to the end.
    pub(super) async fn rest(&self, database: &str, token: &str) -> Part {
        self.read(|client| client.database(database).watch().after(token), None).await.unbroken()
    }

    /// Reads a few batches at a time, and resumes with another filter.
    pub(super) async fn hop(&self, start: &str) -> Vec<Part> {
        let has_filters = self.stage.one_in(2);
        let mut token = start.to_owned();
        let mut parts: Vec<Part> = Vec::new();
        while !parts.last().is_some_and(|part| part.is_at_end) {
            let colour = self.any_colour().filter(|_| has_filters);
            let part = self.after(&token, colour, Some(1 + self.stage.below(12))).await;
            token = part.token.clone().expect("it has no snapshot");
            parts.push(part);
        }
        parts
    }

    /// Resumes from old tokens of a reader, after all faults.
    pub(super) async fn resume_late(&self, whole: &Part) {
        let resume = async |_| {
            let last = self.stage.below(whole.batches.len() as u64) as usize;
            let token = whole.batches[last].token().expect("it has no snapshot");
            let first = Part::of(whole.batches[..=last].to_vec());
            let rest = self.after(&token, self.any_colour(), None).await;
            judge_parts("a reader of an old token", whole, &[first, rest]);
        };
        join_all((0..whole.batches.len().min(3)).map(resume)).await;
    }

    /// Keeps copies from a feed that has no gaps.
    pub(super) async fn copy_without_gaps(&self) -> Copies {
        Copies(self.copy().await.0.into_iter().map(Part::unbroken).collect())
    }

    /// Keeps a copy, and is sometimes away. It begins again after an error, and now and then.
    pub(super) async fn copy(&self) -> Copies {
        let mut copies: Vec<Part> = Vec::new();
        while !copies.last().is_some_and(|copy| copy.is_at_end) {
            self.stage.next_turn().await;
            self.stage.setting.pause(200).await;
            let colour = self.any_colour();
            let watch = |client: Client| match colour {
                Some(colour) => client.database(ITEMS).live(filter(colour)),
                None => client.database(ITEMS).watch().snapshot(),
            };

            let mut copy = self.read(watch, Some(10)).await;
            while copy.error.is_none() && !copy.is_at_end && !self.stage.one_in(5) {
                self.stage.setting.pause(if self.stage.one_in(3) { 2_000 } else { 10 }).await;
                let token = copy.token.expect("the snapshot is complete");
                let most = (!self.stage.setting.is_over()).then_some(20);
                let next = self.read(|client| watch(client).after(&token), most).await;
                copy = Part { batches: [copy.batches, next.batches].concat(), ..next };
            }
            copies.push(Part { colour, ..copy });
        }
        Copies(copies)
    }

    /// Reads until it has `most` batches, an error that no fault explains, or the end.
    pub(super) async fn read(&self, watch: impl Fn(Client) -> Watch, most: Option<u64>) -> Part {
        loop {
            let mut part = Part::default();
            let had_all_writes = self.has_all_writes.get();
            part.error = self.fill(&mut part, watch(self.any_client()), most).await.err();
            let is_final = part.error.as_ref().is_some_and(|error| !error.is_retryable());
            if had_all_writes || part.token.is_some() || is_final {
                return part;
            }
            self.stage.setting.pause(400).await;
        }
    }

    async fn fill(&self, part: &mut Part, watch: Watch, most: Option<u64>) -> Result<(), Error> {
        let setting = &self.stage.setting;
        let begun = setting.world.env().instant();
        let mut feed = watch.await?;
        part.token = feed.token();
        while !part.is_at_end && most != Some(part.batches.len() as u64) {
            let had_all_writes = self.has_all_writes.get();
            // A call that is dropped must lose nothing.
            let patience = if had_all_writes { SILENCE } else { SILENCE / 10 };
            let next = self.stage.setting.world.timeout(patience, feed.next()).await;
            match next.map(|next| next.expect("only a final error ends a feed")) {
                Ok(Ok(batch)) => part.batches.push(batch),
                Ok(Err(error)) if error.is_retryable() && part.token.is_some() => {
                    self.stage.setting.pause(100).await;
                }
                // A worker has lost the snapshot. Without a token, the caller begins again.
                Ok(Err(lost))
                    if part.token.is_none() && setting.explains_lost_cursor(&lost, begun) =>
                {
                    break;
                }
                Ok(Err(error)) => return Err(error),
                Err(_) => part.is_at_end = had_all_writes,
            }
            part.token = feed.token();
        }
        Ok(())
    }

    async fn after(&self, token: &str, colour: Colour, most: Option<u64>) -> Part {
        let watch = |client: Client| {
            let watch = client.database(ITEMS).watch().after(token);
            colour.map(filter).into_iter().fold(watch, Watch::filter)
        };
        Part { colour, ..self.read(watch, most).await.unbroken() }
    }

    /// A new client, or the one whose readers share their requests.
    fn any_client(&self) -> Client {
        if self.stage.is_embedded || self.stage.one_in(2) {
            return self.stage.client();
        }
        let timeout = Duration::from_secs(1 + self.stage.below(4));
        self.stage.setting.new_client().with_timeout(timeout)
    }

    fn any_colour(&self) -> Colour {
        self.stage.one_in(2).then(|| self.stage.below(COLOURS))
    }
}

impl Part {
    pub(super) fn of(batches: Vec<FeedBatch>) -> Part {
        Part { batches, ..Part::default() }
    }

    pub(super) fn received(&self) -> Received {
        let mut received = Received::default();
        self.batches.iter().for_each(|batch| received.record(batch));
        received
    }

    #[track_caller]
    pub(super) fn unbroken(self) -> Part {
        assert_eq!(self.error, None, "a feed without gaps has ended");
        self
    }

    /// Checks a reader that began with a snapshot, or before the first write.
    pub(super) fn judge_copy(&self, items: &BTreeMap<DocumentId, Document>) {
        assert!(self.error.as_ref().is_none_or(is_gap), "a feed ends with {:?}", self.error);
        let mut matching = items.clone();
        matching.retain(|_, document| has_colour(self.colour, document));
        match check(&self.received(), &matching) {
            Err(violation) if violation.kind == Kind::Diverged && !self.is_at_end => {}
            checked => assert_holds(&format!("a copy of colour {:?}", self.colour), checked),
        }
    }
}

impl Copies {
    pub(super) fn judge(&self, items: &BTreeMap<DocumentId, Document>) {
        self.0.iter().for_each(|copy| copy.judge_copy(items));
    }
}

/// Checks that the parts together have the events of `whole`.
pub(super) fn judge_parts(reader: &str, whole: &Part, parts: &[Part]) {
    let parts: Vec<_> = parts.iter().map(|part| (part.colour, part.received())).collect();
    let matches = |colour: &Colour, document: &Document| has_colour(*colour, document);
    assert_holds(reader, check_resumed(&whole.received(), &parts, matches));
}

fn is_gap(error: &Error) -> bool {
    matches!(error, Error::FeedGap { .. } | Error::FeedOff { .. })
}

fn filter(colour: u64) -> Lambda {
    lambda("lambda d: d['n'] % colours == colour").bind("colours", &COLOURS).bind("colour", &colour)
}

fn has_colour(colour: Colour, document: &Document) -> bool {
    colour.is_none_or(|colour| number(document, "n") % COLOURS == colour)
}
