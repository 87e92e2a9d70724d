//! The net effect of some changes: for each document, what it was before the first of them, and
//! what it is at the end of the feed.
//!
//! Each shard is read twice. The first pass keeps only hashes of the last states. The second
//! returns each document at its first change. If a shard has too many documents for that, both
//! passes are repeated for the next range of the hashes of their ids.
//!
//! Invariants:
//! 1. Memory does not grow with the number or the size of the changes.
//! 2. The same spans return the same effects in the same order.

use std::collections::BTreeMap;

use siphasher::sip128::SipHasher13;

use super::source::{FeedSource, Span};
use super::{Event, EventKind};
use crate::client::Document;
use crate::codec::digest;
use crate::protocol::Stamp;
use crate::shard::UniqueKey;
use crate::sorted::SortedMap;
use crate::types::{DocumentId, Error, Result, ShardId};

/// The most documents of one pass. They take about 100 MiB.
const PASS_DOCUMENTS: usize = 1 << 20;
/// About how many bytes the feed needs for a change besides its documents.
const RECORD_BYTES: usize = 64;
/// The most documents of one batch.
pub(super) const BATCH_DOCUMENTS: usize = 2_000;
/// The most bytes of one batch, unless it has one document.
pub(super) const BATCH_BYTES: usize = 4 << 20;

/// Whether an event on a shard is one of the changes.
pub(super) type Chosen<'a> = dyn Fn(ShardId, &Event) -> Certainty + Send + Sync + 'a;

/// An answer that may not be known. Two conditions together have the lower of their answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Certainty {
    No,
    Unknown,
    Yes,
}

/// What the changes have done to one document.
pub(super) struct Net {
    /// Its position among all effects.
    pub(super) number: usize,
    pub(super) id: DocumentId,
    pub(super) before: Option<Document>,
    pub(super) last: Last,
    /// The unique values of its last state, as [`values_of`] returns them.
    pub(super) last_values: Box<[u64]>,
}

/// A document at the end of the feed.
#[derive(Clone, Copy)]
pub(super) struct Last {
    /// The hash of its stored form; 0 if there is no document.
    stored: u64,
    /// The same for its fields without metadata.
    fields: u64,
    bytes: u32,
    /// Whether other changes came after the first chosen one, and do not cancel each other.
    pub(super) has_other_change: bool,
    /// Whether it has a change that may be chosen or not.
    pub(super) is_in_doubt: bool,
}

/// A document during the first pass.
struct Tracked {
    last: Last,
    /// The hash of its fields after the last chosen change.
    chosen_fields: u64,
    values: Box<[u64]>,
}

/// Returns the net effects in batches.
pub(super) struct NetEffects<'a> {
    source: &'a FeedSource,
    chosen: &'a Chosen<'a>,
    /// The indexes for [`Net::last_values`].
    pub(super) unique: &'a [UniqueKey],
    /// The last record of each shard that may cancel an earlier change, as an undo does.
    pub(super) cancels_until: SortedMap<ShardId, Stamp>,
    /// The passes that have not begun, each with its lowest hash.
    passes: Vec<(Span, u128)>,
    /// What is left of the second pass.
    span: Option<Span>,
    events: std::vec::IntoIter<Event>,
    /// The documents of this pass that were not returned yet.
    documents: BTreeMap<u128, Tracked>,
    returned: usize,
    /// What did not fit into the last batch.
    left_over: Option<Net>,
    /// For each shard, the bytes of its span and of the events that reversing its effects adds.
    pub(super) feed_bytes: SortedMap<ShardId, usize>,
    /// Whether a chosen change is a transaction that has also written to other databases.
    pub(super) crosses_databases: bool,
}

impl From<bool> for Certainty {
    fn from(is_true: bool) -> Certainty {
        if is_true { Certainty::Yes } else { Certainty::No }
    }
}

impl std::ops::Not for Certainty {
    type Output = Certainty;

    fn not(self) -> Certainty {
        match self {
            Certainty::No => Certainty::Yes,
            Certainty::Unknown => Certainty::Unknown,
            Certainty::Yes => Certainty::No,
        }
    }
}

impl Last {
    pub(super) fn of(document: Option<&Document>) -> Last {
        let encoded = document.map(Document::encoded);
        Last {
            stored: encoded.map_or(0, |it| digest::hash(it.bytes())),
            fields: encoded.map_or(0, |it| digest::hash(it.without_metadata().bytes())),
            bytes: encoded.map_or(0, |it| it.bytes().len() as u32),
            has_other_change: false,
            is_in_doubt: false,
        }
    }

    pub(super) fn exists(self) -> bool {
        self.bytes > 0
    }

    /// Whether both are the same version of the same document, or both are none.
    pub(super) fn is_same(self, other: Last) -> bool {
        self.stored == other.stored
    }

    pub(super) fn has_fields_of(self, document: Option<&Document>) -> bool {
        self.fields == Last::of(document).fields
    }
}

impl Net {
    /// How many bytes reversing it counts in a transaction.
    pub(super) fn size_bytes(&self) -> usize {
        size(self.before.as_ref()).max(self.last.bytes as usize)
    }
}

impl<'a> NetEffects<'a> {
    pub(super) fn new(source: &'a FeedSource, spans: &[Span], chosen: &'a Chosen<'a>) -> Self {
        NetEffects {
            source,
            chosen,
            unique: &[],
            cancels_until: SortedMap::new(),
            returned: 0,
            crosses_databases: false,
            feed_bytes: SortedMap::new(),
            passes: spans.iter().rev().map(|span| (*span, 0)).collect(),
            span: None,
            events: Vec::new().into_iter(),
            documents: BTreeMap::new(),
            left_over: None,
        }
    }

    /// The next effects whose numbers are wanted; `None` after the last. They fit into one
    /// transaction.
    pub(super) async fn next_batch(
        &mut self,
        is_wanted: &(dyn Fn(usize) -> bool + Sync),
    ) -> Result<Option<Vec<Net>>> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_DOCUMENTS
            && let Some(net) = self.next().await?
        {
            if !is_wanted(net.number) {
                continue;
            }
            bytes += net.size_bytes();
            if bytes > BATCH_BYTES && !batch.is_empty() {
                self.left_over = Some(net);
                break;
            }
            batch.push(net);
        }
        Ok((!batch.is_empty()).then_some(batch))
    }

    async fn next(&mut self) -> Result<Option<Net>> {
        if let Some(net) = self.left_over.take() {
            return Ok(Some(net));
        }
        loop {
            let Some(span) = self.span.as_mut().filter(|_| !self.documents.is_empty()) else {
                let Some((span, lowest)) = self.passes.pop() else { return Ok(None) };
                self.first_pass(span, lowest).await?;
                self.span = Some(span);
                self.events = Vec::new().into_iter();
                continue;
            };
            let Some(event) = self.events.next() else {
                let events = span.next(self.source).await?;
                self.events = events.ok_or_else(Error::feed_replaced)?.into_iter();
                continue;
            };
            if (self.chosen)(span.shard, &event) != Certainty::No
                && let Some(id) = event.id
                && let Some(Tracked { last, values, .. }) = self.documents.remove(&hash(&id))
            {
                if !last.has_other_change && !last.is_in_doubt {
                    *self.feed_bytes.entry(span.shard).or_default() +=
                        RECORD_BYTES + size(event.before.as_ref()) + last.bytes as usize;
                }
                // A document would keep its whole record in memory.
                let before = event.before.map(Document::into_detached);
                let number = self.returned;
                self.returned += 1;
                return Ok(Some(Net { number, id, before, last, last_values: values }));
            }
        }
    }

    /// Finds the last states of the documents with the lowest hashes from `lowest` on.
    async fn first_pass(&mut self, whole: Span, lowest: u128) -> Result<()> {
        let mut span = whole;
        let mut pass = Pass { lowest, ..Pass::default() };
        let cancels_until = self.cancels_until.get(&span.shard).copied();
        let mut bytes = 0;
        while let Some(events) = span.next(self.source).await? {
            for event in events {
                if event.kind == EventKind::Clear && !pass.documents.is_empty() {
                    return Err(Error::AcrossClear { time: event.time });
                }
                bytes += RECORD_BYTES + size(event.before.as_ref()) + size(event.after.as_ref());
                if let Some(id) = &event.id {
                    let chosen = (self.chosen)(span.shard, &event);
                    self.crosses_databases |= event.crosses_databases && chosen == Certainty::Yes;
                    let may_cancel = event.change.map(|it| it.stamp) <= cancels_until;
                    let after = event.after.as_ref();
                    let state = || (Last::of(after), values_of(self.unique, after));
                    pass.note(hash(id), (chosen, may_cancel), &state, PASS_DOCUMENTS);
                }
            }
        }
        self.feed_bytes.entry(span.shard).or_insert(bytes);
        self.passes.extend(pass.first_left_out.map(|lowest| (whole, lowest)));
        self.documents = pass.end();
        Ok(())
    }
}

/// The last states of the documents in one range of hashes.
#[derive(Default)]
struct Pass {
    lowest: u128,
    first_left_out: Option<u128>,
    documents: BTreeMap<u128, Tracked>,
}

impl Tracked {
    /// Whether other changes since the last chosen one have left other fields.
    fn has_other_fields(&self) -> bool {
        self.last.fields != self.chosen_fields
    }
}

impl Pass {
    /// Notes a change, whose result `state` returns. With more than `most` documents, the range
    /// becomes shorter.
    fn note(
        &mut self,
        key: u128,
        (chosen, may_cancel): (Certainty, bool),
        state: &dyn Fn() -> (Last, Box<[u64]>),
        most: usize,
    ) {
        let is_in_range = key >= self.lowest && self.first_left_out.is_none_or(|end| key < end);
        let known = self.documents.get(&key);
        if known.is_none() && (chosen == Certainty::No || !is_in_range) {
            return;
        }

        let (mut last, values) = state();
        let mut chosen_fields = last.fields;
        last.is_in_doubt = chosen == Certainty::Unknown;
        if let Some(known) = known {
            last.is_in_doubt |= known.last.is_in_doubt;
            last.has_other_change = known.last.has_other_change;
            if chosen == Certainty::No {
                last.has_other_change |= !may_cancel;
                chosen_fields = known.chosen_fields;
            } else {
                last.has_other_change |= known.has_other_fields();
            }
        }
        self.documents.insert(key, Tracked { last, chosen_fields, values });
        if self.documents.len() > most {
            self.first_left_out = self.documents.pop_last().map(|(key, _)| key);
        }
    }

    /// The documents after all changes are noted.
    fn end(mut self) -> BTreeMap<u128, Tracked> {
        for tracked in self.documents.values_mut() {
            tracked.last.has_other_change |= tracked.has_other_fields();
        }
        self.documents
    }
}

/// The hashes of the values that a document has in these indexes.
pub(super) fn values_of(unique: &[UniqueKey], document: Option<&Document>) -> Box<[u64]> {
    let claims = unique.iter().filter_map(|index| index.claim_of(document?.encoded()));
    claims.map(|claim| digest::hash(claim.as_str().as_bytes())).collect()
}

fn size(document: Option<&Document>) -> usize {
    document.map_or(0, |document| document.encoded().bytes().len())
}

fn hash(id: &DocumentId) -> u128 {
    SipHasher13::new().hash(id.as_str().as_bytes()).as_u128()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// However many passes it takes, each document is in one, with its last state.
    #[test]
    fn passes_divide_the_documents() {
        for most in [1, 7, 40] {
            let mut found = Vec::new();
            let mut next = Some(0);
            while let Some(lowest) = next {
                let mut pass = Pass { lowest, ..Pass::default() };
                for change in 0..120_u32 {
                    let last = || (Last { bytes: change / 40, ..Last::of(None) }, Box::default());
                    pass.note((change * 17 % 40).into(), (Certainty::Yes, false), &last, most);
                    assert!(pass.documents.len() <= most);
                }
                found.extend(pass.documents.iter().map(|(key, it)| (*key, it.last.bytes)));
                next = pass.first_left_out;
            }
            assert_eq!(found, (0..40).map(|key| (key, 2)).collect::<Vec<_>>());
        }
    }
}
