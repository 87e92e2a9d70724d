//! Fills the pages of a query without an order from a scan.
//!
//! The scan reads one document after another. If a sample shows that matches are rare, it has the
//! next documents sifted on several cores (`parallel`), and reads only those that are left.

use std::collections::VecDeque;

use super::{Execution, ExecutorPhase, Found, Skipped, id_of};
use crate::query::execute::parallel::{Sifted, sift};
use crate::query::execute::prefetch::Prefetch;
use crate::query::source::QuerySource;
use crate::types::{DocumentId, Result};

/// How many documents a scan reads before it decides whether matches are rare.
const SAMPLED_DOCUMENTS: u64 = 512;
/// Matches are rare if there is at most one in this many documents.
const RARE: u64 = 32;

impl<S: QuerySource> Execution<S> {
    /// The next page of a scan in `_id` order, and whether it is the last.
    pub(super) fn next_by_scan(
        &mut self,
        mut state: ExecutorPhase,
        max_documents: usize,
        max_bytes: usize,
    ) -> Result<(Vec<Found>, bool)> {
        let remaining = self.remaining;
        let mut page =
            ScanPage { results: Vec::new(), bytes: 0, remaining, max_documents, max_bytes };
        while !page.is_full() {
            state = match state {
                ExecutorPhase::Scan(after) => self.scan_on(after.as_ref(), &mut page)?,
                ExecutorPhase::Sifted(sifted) => self.read_sifted(sifted, &mut page)?,
                _ => break,
            };
        }

        self.remaining = page.remaining;
        let finished = self.remaining == 0 || matches!(state, ExecutorPhase::Ready(_));
        self.state = state;
        Ok((page.results, finished))
    }

    /// Adds the documents after an id to a page, one by one. Returns where to continue: when the
    /// page is full, or when matches are so rare that it pays to sift the next documents.
    fn scan_on(
        &mut self,
        after: Option<&DocumentId>,
        page: &mut ScanPage,
    ) -> Result<ExecutorPhase> {
        let filter = self.lambdas.filter.as_ref();
        let notable =
            |page: &ScanPage, skipped: &Skipped| page.results.len() as u64 + skipped.count;
        let before = notable(page, &self.skipped);

        let mut documents = Prefetch::new(self.source.documents(after), filter);
        let mut read = 0;
        while let Some(document) = documents.next().transpose()? {
            if let Some((key, selected)) =
                self.lambdas.values(document.root(), &mut self.skipped, &self.meter)?
            {
                page.add(Found { key, document: document.clone(), selected });
            }
            if page.is_full() {
                let is_last = documents.next().is_none();
                if is_last {
                    break;
                }
                return Ok(ExecutorPhase::Scan(Some(id_of(&document).into())));
            }

            read += 1;
            if read == SAMPLED_DOCUMENTS
                && (notable(page, &self.skipped) - before) * RARE <= read
                && let Some(filter) = filter
                && let last = id_of(&document).into()
                && let Some(sifted) =
                    sift(&self.source, filter, &last, page.remaining, &self.meter)?
            {
                return Ok(ExecutorPhase::Sifted(sifted));
            }
        }
        Ok(ExecutorPhase::Ready(VecDeque::new()))
    }

    /// Adds the documents that were sifted to a page. Returns where to continue.
    fn read_sifted(&mut self, mut sifted: Sifted, page: &mut ScanPage) -> Result<ExecutorPhase> {
        while let Some(id) = sifted.ids.front() {
            if page.is_full() {
                return Ok(ExecutorPhase::Sifted(sifted));
            }
            if let Some(document) = self.source.document(id.as_str())?
                && let Some(found) =
                    self.lambdas.evaluate(document, &mut self.skipped, &self.meter)?
            {
                page.add(found);
            }
            sifted.ids.pop_front();
        }
        Ok(sifted
            .next
            .map_or(ExecutorPhase::Ready(VecDeque::new()), |next| ExecutorPhase::Scan(Some(next))))
    }
}

/// A page of a scan, while it is filled.
struct ScanPage {
    results: Vec<Found>,
    bytes: usize,
    /// How many more results the query may return.
    remaining: u64,
    max_documents: usize,
    max_bytes: usize,
}

impl ScanPage {
    fn add(&mut self, found: Found) {
        self.remaining -= 1;
        self.bytes += found.page_size();
        self.results.push(found);
    }

    fn is_full(&self) -> bool {
        self.remaining == 0
            || self.results.len() >= self.max_documents
            || self.bytes >= self.max_bytes
    }
}
