//! The worker's half of a backup: sends the documents of a snapshot, block by block.
//!
//! ```text
//! Snapshot    ─► a consistent snapshot of some databases, kept as a cursor (`cursors`)
//! NextBlocks  ─► its next blocks; without their documents if the client has them
//! ```
//! The hash of a document's id decides whether a block ends behind it. So a change of a document
//! changes its own block and leaves most others as they are.
//!
//! **See also:** `client::backup::save`.

use std::collections::VecDeque;
use std::iter::Peekable;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;

use super::cursors::{Running, Work};
use super::queries::PAGE_BYTES;
use crate::codec::digest;
use crate::protocol::{DatabaseTotals, DocumentBlock, ShardResponse};
use crate::query::id_of;
use crate::shard::{DatabaseView, DocumentsOf, ShardView};
use crate::types::{DatabaseId, Error, Result};
use crate::worker::Core;
use crate::worker::service::Answer;

/// The average size of a block.
const AVERAGE_BLOCK_BYTES: u64 = 256 << 10;
/// The most bytes of a block, unless a single document is larger.
const BLOCK_BYTES: u64 = 1 << 20;
/// The most blocks in one answer.
const BLOCKS_PER_ANSWER: usize = 256;
/// The most bytes that are read for one answer.
const READ_BYTES: u64 = 64 << 20;

/// The documents of a snapshot that were not sent yet.
pub(in crate::worker) struct SnapshotScan {
    /// A block that did not fit into the last answer.
    held: Option<DocumentBlock>,
    current: Option<(DatabaseId, Peekable<DocumentsOf>)>,
    waiting: VecDeque<DatabaseView>,
}

impl Core {
    /// Takes a consistent snapshot of some databases.
    pub(in crate::worker) fn snapshot(
        &self,
        running: Running,
        state: &ShardView,
        databases: &[DatabaseId],
        saved: &[DatabaseTotals],
    ) -> Answer<ShardResponse> {
        let views = databases.iter().map(|database| state.served(*database));
        let mut views = views.collect::<Result<VecDeque<DatabaseView>>>()?;
        let totals = views.iter().map(DatabaseView::totals).collect();
        views.retain(|view| !saved.contains(&view.totals()));
        let scan = SnapshotScan { held: None, current: None, waiting: views };
        let cursor = self.cursors.keep(running, Work::Backup(Box::new(scan)))?;
        Ok(ShardResponse::Snapshot { totals, cursor })
    }

    /// Returns the next blocks of a snapshot, and keeps the rest.
    pub(in crate::worker) async fn blocks(
        &self,
        running: Running,
        mut scan: Box<SnapshotScan>,
        known: Vec<(DatabaseId, u64)>,
    ) -> Answer<ShardResponse> {
        let stop = running.stop();
        let work = move || {
            let (blocks, is_last) = scan.next_blocks(&known, &stop)?;
            Ok((blocks, is_last, scan))
        };
        let (blocks, is_last, scan) = self.cursors.in_turn(&running, work).await?;

        let cursor =
            if is_last { None } else { Some(self.cursors.keep(running, Work::Backup(scan))?) };
        Ok(ShardResponse::Blocks { blocks, cursor })
    }
}

impl SnapshotScan {
    /// The blocks of one answer, and whether they are the last ones.
    fn next_blocks(
        &mut self,
        known: &[(DatabaseId, u64)],
        stop: &AtomicBool,
    ) -> Result<(Vec<DocumentBlock>, bool)> {
        let mut blocks = Vec::new();
        let mut sent_bytes = 0;
        let mut read_bytes = 0;
        while sent_bytes < PAGE_BYTES as u64
            && read_bytes < READ_BYTES
            && blocks.len() < BLOCKS_PER_ANSWER
        {
            if stop.load(Ordering::Relaxed) {
                return Err(Error::Cancelled);
            }
            let Some(mut block) = self.next_block()? else { return Ok((blocks, true)) };

            read_bytes += block.totals.bytes;
            // A copy of a database has blocks with the same digests.
            if known.contains(&(block.totals.database, block.totals.digest)) {
                block.documents = None;
            } else if sent_bytes > 0 && sent_bytes + block.totals.bytes > PAGE_BYTES as u64 {
                self.held = Some(block);
                break;
            } else {
                sent_bytes += block.totals.bytes;
            }
            blocks.push(block);
        }
        Ok((blocks, false))
    }

    /// The next block; `None` behind the last one.
    fn next_block(&mut self) -> Result<Option<DocumentBlock>> {
        if let Some(held) = self.held.take() {
            return Ok(Some(held));
        }
        loop {
            if let Some((database, documents)) = &mut self.current
                && let Some(block) = read_block(*database, documents)?
            {
                return Ok(Some(block));
            }
            let Some(view) = self.waiting.pop_front() else { return Ok(None) };
            self.current = Some((view.id(), view.documents(None).peekable()));
        }
    }
}

/// Reads documents up to the end of a block; `None` if there are no more.
fn read_block(
    database: DatabaseId,
    source: &mut Peekable<DocumentsOf>,
) -> Result<Option<DocumentBlock>> {
    let mut totals = DatabaseTotals::empty(database);
    let mut documents: Vec<Bytes> = Vec::new();
    let mut last = None;
    while let Some(document) = source.next_if(|next| match next {
        Ok(next) => {
            totals.documents == 0 || totals.bytes + next.bytes().len() as u64 <= BLOCK_BYTES
        }
        Err(_) => true,
    }) {
        let document = document?;
        let id = id_of(&document);
        let ends_here = ends_block(id, document.bytes().len());
        totals.add(document.bytes());
        last = Some(id.into());
        documents.push(document.bytes().clone());
        if ends_here {
            break;
        }
    }
    Ok(last.map(|last| DocumentBlock { totals, last, documents: Some(documents) }))
}

/// Whether a block ends behind the document with this id. The larger the document, the more likely,
/// so that blocks have the same size on average whatever their documents are.
fn ends_block(id: &str, document_bytes: usize) -> bool {
    let hash = u128::from(digest::hash(id.as_bytes()));
    hash * u128::from(AVERAGE_BLOCK_BYTES) < (document_bytes as u128) << u64::BITS
}
