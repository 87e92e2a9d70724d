//! The net effect of some changes: for each document, what it was before the first of them, and
//! what it is at the end of the feed.
//!
//! Each shard is read twice. The first pass keeps only hashes of the last states. The second
//! returns each document at its first change. If a shard has too many documents for that, both
//! passes are repeated for the next range of the hashes of their ids.
//!
//! Invariant: memory does not grow with the number or the size of the changes.

use std::collections::BTreeMap;

use siphasher::sip128::SipHasher13;

use super::source::{Source, Span};
use super::{Event, EventKind};
use crate::client::Document;
use crate::codec::digest;
use crate::types::{DocumentId, Error, Result, ShardId};

/// The most documents of one pass. They take about 100 MiB.
pub(super) const PASS_DOCUMENTS: usize = 1 << 20;
/// The most documents of one batch.
const BATCH_DOCUMENTS: usize = 2_000;
/// The most bytes of one batch, unless it has one document.
const BATCH_BYTES: usize = 4 << 20;

/// Whether an event on a shard is one of the changes.
pub(super) type Chosen<'a> = dyn Fn(ShardId, &Event) -> bool + Sync + 'a;

/// What the changes have done to one document.
pub(super) struct Net {
    pub(super) id: DocumentId,
    pub(super) before: Option<Document>,
    pub(super) last: Last,
}

/// A document at the end of the feed.
#[derive(Clone, Copy)]
pub(super) struct Last {
    /// The hash of its stored form; 0 if there is no document.
    stored: u64,
    /// The same for its fields without metadata.
    fields: u64,
    bytes: u32,
    /// Whether another change came after the first chosen one.
    pub(super) has_other_change: bool,
}

/// Returns the net effects in batches.
pub(super) struct NetEffects<'a> {
    source: &'a Source,
    chosen: &'a Chosen<'a>,
    pass_documents: usize,
    /// The passes that have not begun, each with its lowest hash.
    passes: Vec<(Span, u128)>,
    /// What is left of the second pass.
    span: Option<Span>,
    events: std::vec::IntoIter<Event>,
    /// The documents of this pass that were not returned yet.
    documents: BTreeMap<u128, Last>,
    /// What did not fit into the last batch.
    left_over: Option<Net>,
}

impl Last {
    pub(super) fn of(document: Option<&Document>) -> Last {
        let encoded = document.map(Document::encoded);
        Last {
            stored: encoded.map_or(0, |it| digest::hash(it.bytes())),
            fields: encoded.map_or(0, |it| digest::hash(it.without_metadata().bytes())),
            bytes: encoded.map_or(0, |it| it.bytes().len() as u32),
            has_other_change: false,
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

impl<'a> NetEffects<'a> {
    pub(super) fn new(
        source: &'a Source,
        spans: &[Span],
        chosen: &'a Chosen<'a>,
        pass_documents: usize,
    ) -> Self {
        NetEffects {
            source,
            chosen,
            pass_documents,
            passes: spans.iter().rev().map(|span| (*span, 0)).collect(),
            span: None,
            events: Vec::new().into_iter(),
            documents: BTreeMap::new(),
            left_over: None,
        }
    }

    /// The next effects, which fit into one transaction; `None` after the last.
    pub(super) async fn next_batch(&mut self) -> Result<Option<Vec<Net>>> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_DOCUMENTS
            && let Some(net) = self.next().await?
        {
            let before = net.before.as_ref().map_or(0, |it| it.encoded().bytes().len());
            bytes += before.max(net.last.bytes as usize);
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
            if (self.chosen)(span.shard, &event)
                && let Some(id) = event.id
                && let Some(last) = self.documents.remove(&hash(&id))
            {
                // A document would keep its whole record in memory.
                let before = event.before.map(Document::into_detached);
                return Ok(Some(Net { id, before, last }));
            }
        }
    }

    /// Finds the last states of the documents with the lowest hashes from `lowest` on.
    async fn first_pass(&mut self, whole: Span, lowest: u128) -> Result<()> {
        let mut span = whole;
        let mut first_left_out = None;
        while let Some(events) = span.next(self.source).await? {
            for event in events {
                if event.kind == EventKind::Clear && !self.documents.is_empty() {
                    return Err(Error::AcrossClear { time: event.time });
                }
                let is_in_pass =
                    |key: &u128| *key >= lowest && first_left_out.is_none_or(|end| *key < end);
                let Some(key) = event.id.as_ref().map(hash).filter(is_in_pass) else { continue };

                let is_chosen = (self.chosen)(span.shard, &event);
                let has_other_change = match self.documents.get(&key) {
                    Some(known) => known.has_other_change || !is_chosen,
                    None if is_chosen => false,
                    None => continue,
                };
                self.documents
                    .insert(key, Last { has_other_change, ..Last::of(event.after.as_ref()) });
                if self.documents.len() > self.pass_documents {
                    first_left_out = self.documents.pop_last().map(|(key, _)| key);
                }
            }
        }
        self.passes.extend(first_left_out.map(|lowest| (whole, lowest)));
        Ok(())
    }
}

fn hash(id: &DocumentId) -> u128 {
    SipHasher13::new().hash(id.as_str().as_bytes()).as_u128()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Cluster;
    use crate::client::Retention;

    /// However many passes it takes, each document comes once, with its first and last state.
    #[tokio::test]
    async fn passes_divide_the_documents() -> Result<()> {
        let notes = Cluster::memory().await?.client().create_database("notes").shards(2).await?;
        notes.insert_all((0..40).map(|n| json!({"_id": format!("{n:02}"), "n": 0}))).await?;
        notes.enable_feed(Retention::default()).await?;
        for n in 1..=3 {
            notes.update_many("lambda d: True", &json!({"n": n})).await?;
        }

        let (source, states) = Source::open(&notes, None).await?;
        let spans = states.iter().map(|(shard, it)| Span {
            shard: *shard,
            after: it.floor,
            last: it.last(),
        });
        let spans: Vec<Span> = spans.collect();
        for pass_documents in [1, 7, 40] {
            let mut effects = NetEffects::new(&source, &spans, &|_, _| true, pass_documents);
            let mut ids = Vec::new();
            while let Some(net) = effects.next().await? {
                assert!(effects.documents.len() < pass_documents);
                assert_eq!(net.before.map(|before| before.version()), Some(1));
                assert!(net.last.is_same(Last::of(notes.get(&net.id).await?.as_ref())));
                ids.push(net.id.to_string());
            }
            ids.sort();
            assert_eq!(ids, (0..40).map(|n| format!("{n:02}")).collect::<Vec<_>>());
        }
        Ok(())
    }
}
