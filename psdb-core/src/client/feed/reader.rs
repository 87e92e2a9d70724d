//! `Feed`: returns the batches of a snapshot, and then those of the changes.
//!
//! Between two polls the pages of changes may be dropped (`route::reader_memory`). The feed then
//! asks again from its token.
//!
//! Invariant: the token is after exactly the batches that were returned.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};

use super::merge::{Counted, Merge};
use super::source::FeedSource;
use super::token::Token;
use super::{Event, EventKind, FeedBatch};
use crate::client::route::reader_memory::{Reservation, Slot};
use crate::client::{Cursor, Document};
use crate::protocol::SkippedDocuments;
use crate::types::{DocumentId, Error, Result, ShardId, Timestamp};

/// A piece of a snapshot ends with the document with which it has this many bytes.
const PIECE_BYTES: usize = 256 << 10;
/// The longest pause of a reader that has lost its pages. So not all ask again at once.
const MAX_RESTART_PAUSE: Duration = Duration::from_millis(200);

/// The changes of a database, as a [`Stream`] without an end.
///
/// After an error for which [`Error::is_retryable`] is true, it goes on where it was. It
/// ends after any other error, and after an error inside its snapshot.
pub struct Feed {
    source: FeedSource,
    shards: Vec<ShardId>,
    token: Token,
    phase: Phase,
    /// Has the [`Steps`] of the changes between two polls.
    slot: Arc<Slot>,
    skipped: SkippedDocuments,
    counted: Vec<Counted>,
    /// The error that follows the last batch.
    raised: Option<Error>,
    /// The memory of the last batch, until the caller asks for the next.
    reserved: Option<Reservation>,
}

enum Phase {
    Snapshot(Steps),
    /// No shard was asked for changes yet.
    BeforeChanges,
    Changes,
    Ended {
        has_token: bool,
    },
}

/// The documents that come first.
pub(super) struct SnapshotScan {
    pub(super) cursor: Cursor<Document>,
    pub(super) time: Timestamp,
    /// The memory of its pages.
    pub(super) reserved: Reservation,
}

type Steps = BoxStream<'static, Step>;

/// A batch, and what belongs to its token.
struct Progress {
    batch: FeedBatch,
    /// What was skipped since the batch before.
    skipped: SkippedDocuments,
    /// The document and the exception of a change that the token has passed.
    raised: Option<(DocumentId, String)>,
    counted: Vec<Counted>,
    reserved: Option<Reservation>,
    /// Where the token is, if that is a later layout.
    layout: Option<Box<(FeedSource, Vec<ShardId>)>>,
}

type Step = Result<Progress>;

impl Feed {
    pub(super) fn new(
        source: FeedSource,
        shards: Vec<ShardId>,
        token: Token,
        snapshot: Option<SnapshotScan>,
    ) -> Feed {
        let phase =
            snapshot.map_or(Phase::BeforeChanges, |it| Phase::Snapshot(it.steps(token.clone())));
        let slot = source.database.router().reader_memory.add_reader();
        let skipped = SkippedDocuments::default();
        let counted = Vec::new();
        Feed { source, shards, token, phase, slot, skipped, counted, raised: None, reserved: None }
    }

    /// Waits for the next batch. If the future is dropped, no batch is lost.
    pub async fn next(&mut self) -> Option<Result<FeedBatch>> {
        StreamExt::next(self).await
    }

    /// The place after the last batch, or of the start; `None` until a snapshot is complete.
    pub fn token(&self) -> Option<String> {
        let has_none = matches!(self.phase, Phase::Snapshot(_) | Phase::Ended { has_token: false });
        (!has_none).then(|| self.token.to_text())
    }

    /// The changes and documents that [`crate::Database::skip_errors`] has left out so far. The
    /// filter has raised on them, or has exceeded a limit.
    pub fn skipped(&self) -> SkippedDocuments {
        self.skipped.clone()
    }

    fn poll_changes(&mut self, context: &mut Context<'_>) -> Poll<Option<Step>> {
        let parked = self.slot.take().and_then(|parked| parked.downcast::<Steps>().ok());
        let mut steps = parked.unwrap_or_else(|| Box::new(self.changes()));
        self.phase = Phase::Changes;
        let step = steps.poll_next_unpin(context);
        self.source.database.router().reader_memory.park(&self.slot, steps, context.waker());
        step
    }

    /// The changes after the token.
    fn changes(&self) -> Steps {
        let (source, shards) = (self.source.clone(), self.shards.clone());
        let (token, counted) = (self.token.clone(), self.counted.clone());
        let has_lost_pages = matches!(self.phase, Phase::Changes);
        let begin = async move {
            if has_lost_pages {
                let env = source.database.router().env();
                env.sleep(MAX_RESTART_PAUSE.mul_f64(env.random_unit())).await;
            }
            // When memory is short, the pages of all shards may never be there at once.
            let merge = Merge::new(source, &shards, (token, &counted), !has_lost_pages);
            stream::unfold(Box::new(merge), |mut merge| async move {
                let known = merge.database();
                let step = merge.next().await.map(|batch| Progress {
                    batch,
                    skipped: std::mem::take(&mut merge.skipped),
                    raised: merge.raised.take(),
                    counted: merge.counted(),
                    reserved: merge.reserved.take(),
                    layout: merge.layout_after(known).map(Box::new),
                });
                Some((step, merge))
            })
        };
        stream::once(begin).flatten().boxed()
    }
}

impl Stream for Feed {
    type Item = Result<FeedBatch>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.reserved = None;
        let raised = self.raised.take();
        let (step, is_in_snapshot) = match &mut self.phase {
            _ if let Some(raised) = raised => (Some(Err(raised)), false),
            Phase::Snapshot(steps) => (ready!(steps.poll_next_unpin(context)), true),
            Phase::BeforeChanges | Phase::Changes => (ready!(self.poll_changes(context)), false),
            Phase::Ended { .. } => (None, false),
        };
        let Some(step) = step else { return Poll::Ready(None) };
        let batch = step.map(|Progress { batch, skipped, raised, counted, reserved, layout }| {
            if let Some(layout) = layout {
                (self.source, self.shards) = *layout;
            }
            self.skipped.add(skipped);
            self.raised = raised.zip(batch.token.as_ref()).map(|((id, raised), token)| {
                let raised =
                    format!("{raised}; the token behind this change is {}", token.to_text());
                Error::LambdaRaised { id, raised }
            });
            (self.counted, self.reserved) = (counted, reserved);
            batch
        });

        match &batch {
            Ok(FeedBatch { token: Some(_), .. }) if is_in_snapshot => {
                self.phase = Phase::BeforeChanges;
            }
            Ok(FeedBatch { token: Some(token), .. }) => self.token.clone_from(token),
            Err(error) if is_in_snapshot || !error.is_retryable() => {
                self.phase = Phase::Ended { has_token: !is_in_snapshot };
                drop(self.slot.take());
            }
            _ => {}
        }
        Poll::Ready(Some(batch))
    }
}

impl std::fmt::Debug for Feed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Feed").field("token", &self.token()).finish_non_exhaustive()
    }
}

impl SnapshotScan {
    /// Its pieces, and then `ready` with the token.
    fn steps(self, token: Token) -> Steps {
        let SnapshotScan { cursor, time, reserved } = self;
        let step = move |(mut cursor, token, reserved): (Cursor<Document>, Token, Reservation)| async move {
            let event = |document: Document| Event {
                id: Some(document.id().clone()),
                after: Some(document),
                ..Event::bare(EventKind::Snapshot, time)
            };
            let step = next_piece(&mut cursor).await.map(|documents| {
                let (batch, skipped) = if documents.is_empty() {
                    let events = vec![Event::bare(EventKind::Ready, time)];
                    (FeedBatch { events, token: Some(token.clone()) }, cursor.skipped())
                } else {
                    let events = documents.into_iter().map(event).collect();
                    (FeedBatch { events, token: None }, SkippedDocuments::default())
                };
                Progress {
                    batch,
                    skipped,
                    raised: None,
                    counted: Vec::new(),
                    reserved: None,
                    layout: None,
                }
            });
            Some((step, (cursor, token, reserved)))
        };
        stream::unfold((cursor, token, reserved), step).boxed()
    }
}

/// The next documents of a snapshot; none at its end.
pub(super) async fn next_piece(cursor: &mut Cursor<Document>) -> Result<Vec<Document>> {
    let mut documents = Vec::new();
    let mut bytes = 0;
    while bytes < PIECE_BYTES
        && let Some(document) = cursor.next().await.transpose()?
    {
        bytes += document.encoded().bytes().len();
        documents.push(document);
    }
    Ok(documents)
}
