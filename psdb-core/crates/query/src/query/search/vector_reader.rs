//! Reads a vector index: all its codes on several cores, or those of some ids.
//!
//! Invariant: the order of the candidates depends only on their bounds and ids.

use std::sync::{Arc, OnceLock};

use super::best::{Best, Candidates, Passes};
use super::codes::CODE;
pub(in crate::query) use super::codes::Probe;
use super::index::OpenIndex;
use crate::query::Meter;
use crate::types::{DocumentId, Result};

/// The fewest codes that are worth a thread.
const MIN_PART_CODES: u64 = 8 << 10;

/// The documents of a vector index, the nearest first.
pub(in crate::query) struct VectorCandidates<'q> {
    codes: Codes<'q>,
    passes: Passes<DocumentId>,
}

/// The codes that a pass reads.
struct Codes<'q> {
    index: &'q OpenIndex,
    probe: &'q Probe,
    /// Only these documents count.
    ids: Option<Arc<[DocumentId]>>,
    /// About how many there are.
    count: u64,
}

impl<'q> VectorCandidates<'q> {
    /// The candidates among the ascending `ids`, or among all `documents`. The first pass keeps
    /// `size` of them.
    pub(in crate::query) fn new(
        (index, probe): (&'q OpenIndex, &'q Probe),
        (ids, documents): (Option<Arc<[DocumentId]>>, u64),
        size: usize,
    ) -> VectorCandidates<'q> {
        let count = ids.as_ref().map_or(documents, |ids| ids.len() as u64);
        VectorCandidates { codes: Codes { index, probe, ids, count }, passes: Passes::new(size) }
    }
}

impl Candidates for VectorCandidates<'_> {
    fn next(&mut self, meter: &Meter) -> Result<Option<(f64, DocumentId)>> {
        let next = self.passes.next(|begin| self.codes.pass(begin, meter))?;
        Ok(next.map(|candidate| (candidate.bound, candidate.key)))
    }
}

impl Codes<'_> {
    fn pass(
        &self,
        begin: &(dyn Fn() -> Best<DocumentId> + Sync),
        meter: &Meter,
    ) -> Result<Vec<Best<DocumentId>>> {
        meter.expect(self.count)?;
        if let Some(ids) = &self.ids {
            let (mut best, mut key) = (begin(), vec![CODE]);
            for id in ids.iter() {
                key.truncate(1);
                key.extend_from_slice(id.as_str().as_bytes());
                let code = self.index.entries.get(&key)?;
                let entry = code.as_deref().map(|code| (&key[..], code));
                self.offer(entry.as_slice(), &mut best, meter)?;
            }
            return Ok(vec![best]);
        }

        let threads = meter.cores().reserve((self.count / MIN_PART_CODES) as usize);
        let inner = self.index.entries.divide(threads.count())?;
        let inner = inner.into_iter().filter(|key| key.first() == Some(&CODE));
        let ends: Vec<_> = [vec![CODE]].into_iter().chain(inner).chain([vec![CODE + 1]]).collect();

        let new_meter = meter.for_parts();
        let parts: Vec<_> = ends[1..].iter().map(|_| OnceLock::new()).collect();
        threads.run(parts.len(), &|at| {
            let (mut best, meter) = (begin(), new_meter());
            let bounds = (&ends[at][..], &ends[at + 1][..]);
            let offer = &mut |some: &[(&[u8], &[u8])]| self.offer(some, &mut best, &meter);
            let read = self.index.entries.visit_all(bounds, offer);
            parts[at].get_or_init(|| read.map(|()| (best, meter.spent())));
        });
        let parts = parts.into_iter().filter_map(OnceLock::into_inner);
        let (parts, spent): (Vec<_>, Vec<_>) = parts.collect::<Result<_>>()?;
        meter.charge_parts(spent.into_iter())?;
        Ok(parts)
    }

    fn offer(
        &self,
        entries: &[(&[u8], &[u8])],
        best: &mut Best<DocumentId>,
        meter: &Meter,
    ) -> Result<()> {
        meter.copied(entries.len() * entries.first().map_or(0, |(_, code)| code.len()))?;
        for (key, code) in entries {
            let Some(bound) = self.probe.bound(code) else {
                return Err(self.index.entries.damaged(key));
            };
            if best.wants(bound) {
                best.add(bound, self.index.id(key, &key[1..])?.into(), key.len());
            }
        }
        Ok(())
    }
}
