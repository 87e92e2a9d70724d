//! Finds the first results of a sort that search indexes serve: the threshold algorithm.
//!
//! The indexes take turns. Each names its best candidate, and the lambdas run on that document.
//! This ends when the bounds of the next candidates, put into the key, cannot beat the last result.
//! So a filter never shortens the answer. If it refuses too many, the ordinary plan runs instead.
//!
//! **See also:** `plan::ranking`.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::{Execution, Found, Skipped, id_of};
use crate::codec::EncodedDocument;
use crate::query::Meter;
use crate::query::eval::search::Function;
use crate::query::execute::index_scan::ids;
use crate::query::execute::selection::in_id_order;
use crate::query::execute::top_k::{RankedResult, TopK};
use crate::query::plan::ChosenPlan;
use crate::query::plan::ranking::{Part, Ranking};
use crate::query::search::best::Candidates;
use crate::query::search::text_reader::{Scores, TextCandidates};
use crate::query::search::vector_reader::VectorCandidates;
use crate::query::source::QuerySource;
use crate::types::{DocumentId, PlantedBug, Result, Value, is_planted};

/// How many candidates a first pass keeps besides the results: if nearly all pass, and if not.
const SPARE_CANDIDATES: [usize; 2] = [54, 700];
/// So many documents are read in any case, and beyond that one in [`DOCUMENTS_PER_READ`].
const MIN_READS: u64 = 1_000;
const DOCUMENTS_PER_READ: u64 = 4;
/// The most bytes of the ids of the documents that were read.
const READ_BYTES: usize = 16 << 20;

/// The candidates of one part of the key.
struct Stream<'r> {
    candidates: Box<dyn Candidates + 'r>,
    /// The next one.
    head: Option<(f64, DocumentId)>,
    floor: f64,
    /// Whether no other document can be a result. Otherwise the others have a score of 0.
    is_complete: bool,
    /// Whether the others are results after all, whose keys are unknown: they have no vector.
    omits_unknown: bool,
}

/// The results so far.
struct Reading<'r, S: QuerySource> {
    query: &'r Execution<S>,
    best: TopK,
    skipped: Skipped,
    read: BTreeSet<DocumentId>,
    read_bytes: usize,
}

impl<S: QuerySource> Execution<S> {
    /// The first results, or `None` if the plan without the ranking should run.
    pub(super) fn first_ranked(
        &mut self,
        ranking: &Ranking,
        chosen: &ChosenPlan,
    ) -> Result<Option<VecDeque<Found>>> {
        self.meter.expect(self.remaining)?;
        let among = ranking.among.as_ref().map(|access| ids(&self.source, access, &self.meter));
        let among: Option<Arc<[DocumentId]>> = among.transpose()?.map(Arc::from);
        let streams = ranking.parts.iter().map(|part| self.stream(part, ranking, among.clone()));
        let Some(streams) = streams.collect::<Option<Vec<_>>>() else { return Ok(None) };

        let (best, skipped) = (TopK::new(self.remaining), Skipped::default());
        let mut reading =
            Reading { query: self, best, skipped, read: BTreeSet::new(), read_bytes: 0 };
        let is_done = match ranking.candidates {
            Some(count) => reading.approximate((ranking, chosen), streams, count).map(|()| true)?,
            None => reading.exact((ranking, chosen), streams)?,
        };

        let Reading { best, skipped, .. } = reading;
        if is_done {
            self.skipped = skipped;
        }
        Ok(is_done.then(|| best.in_order()))
    }

    fn stream<'r>(
        &'r self,
        part: &'r Part,
        ranking: &Ranking,
        ids: Option<Arc<[DocumentId]>>,
    ) -> Option<Stream<'r>> {
        let Part { call, index, probe, filters, floor, .. } = part;
        let filter = self.lambdas.filter.as_ref();
        let is_narrowed = ids.is_some() || !filters.is_empty() || floor.is_finite();
        let may_refuse = filter.is_some_and(|it| !it.is_always_true()) && !is_narrowed;
        let spare = SPARE_CANDIDATES[usize::from(may_refuse || ranking.parts.len() > 1)];
        let size = match ranking.candidates {
            Some(count) if filter.is_none() => count.max(self.remaining) as usize,
            count => (count.unwrap_or(0).max(self.remaining) as usize).saturating_add(spare),
        };
        let size = size.min(u32::MAX as usize);

        let (candidates, is_complete): (Box<dyn Candidates>, _) = match (probe, &call.function) {
            (Some(probe), _) => {
                let among = (ids, self.source.count());
                (Box::new(VectorCandidates::new((index, probe), among, size)), true)
            }
            (_, Function::Score(score)) => {
                let (key, _) = self.lambdas.order.as_ref()?;
                let (weights, divisor) = score.weights(key.values())?;
                let scores = Scores { index, query: &score.query, weights, divisor, filters, ids };
                let is_complete = scores.has_all_matches() || *floor > 0.0;
                // Many texts have the same score, and each of them may have the lowest id.
                (Box::new(TextCandidates::new(scores, size.saturating_mul(8))), is_complete)
            }
            _ => return None,
        };
        let omits_unknown = probe.is_some() && !floor.is_finite();
        Some(Stream { candidates, head: None, floor: *floor, is_complete, omits_unknown })
    }
}

impl<S: QuerySource> Reading<'_, S> {
    /// Returns `false` if it gives up.
    fn exact(
        &mut self,
        (ranking, chosen): (&Ranking, &ChosenPlan),
        mut streams: Vec<Stream<'_>>,
    ) -> Result<bool> {
        let Execution { source, meter, remaining, .. } = self.query;
        let most = MIN_READS + 2 * remaining + source.count() / DOCUMENTS_PER_READ;
        let has_room =
            |this: &Self| this.read.len() as u64 <= most && this.read_bytes <= READ_BYTES;
        for (part, stream) in ranking.parts.iter().zip(&mut streams) {
            stream.advance(meter)?;
            part.index.visit_unindexed(meter, &mut |id| {
                if has_room(self) { self.read_once(id.into()) } else { Ok(()) }
            })?;
        }

        let mut bounds = Vec::with_capacity(streams.len());
        for turn in (0..streams.len()).cycle() {
            bounds.clear();
            bounds.extend(streams.iter().map(|it| it.head.as_ref().map_or(0.0, |head| head.0)));
            let key = ranking.best_key(&bounds);
            if !has_room(self) || !key.is_finite() {
                return Ok(false);
            }
            let is_cut =
                is_planted(PlantedBug::FilterAfterLimit) && self.read.len() as u64 >= *remaining;
            let first_id = if is_planted(PlantedBug::TieByCandidate) { "\u{10ffff}" } else { "" };
            let is_over = |stream: &Stream<'_>| stream.head.is_none() && stream.is_complete;
            if streams.iter().any(|stream| is_over(stream) && !stream.omits_unknown) || is_cut {
                return Ok(true);
            }
            if streams.iter().any(is_over) {
                return self.read_unknown(chosen).map(|()| true);
            }
            let key = Value::Float(key);
            if !self.may_take(&key, first_id) {
                return Ok(true);
            }
            if streams.iter().all(|stream| stream.head.is_none()) {
                return self.read_unscored(chosen, &key).map(|()| true);
            }

            if let Some((_, id)) = streams[turn].head.take() {
                if self.may_take(&key, id.as_str()) {
                    self.read_once(id)?;
                }
                streams[turn].advance(meter)?;
            }
        }
        Ok(true)
    }

    /// Reads the candidates until `count` of them have passed the filter.
    fn approximate(
        &mut self,
        (ranking, chosen): (&Ranking, &ChosenPlan),
        mut streams: Vec<Stream<'_>>,
        count: u64,
    ) -> Result<()> {
        let Execution { meter, remaining, .. } = self.query;
        ranking.parts[0].index.visit_unindexed(meter, &mut |id| self.read_once(id.into()))?;
        let mut left = count.max(*remaining);
        while left > 0
            && let Some((_, id)) = streams[0].candidates.next(meter)?
        {
            left -= u64::from(self.read(id.as_str())?);
            self.read.insert(id);
        }
        if left == 0 { Ok(()) } else { self.read_unknown(chosen) }
    }

    /// Fills the places that are left with documents that have no vector.
    fn read_unknown(&mut self, chosen: &ChosenPlan) -> Result<()> {
        let Some((key, descending)) = &self.query.lambdas.order else { return Ok(()) };
        self.read_unscored(chosen, &key.unknown_key(*descending))
    }

    /// Reads documents that no index has named. None of them has a better key than this.
    fn read_unscored(&mut self, chosen: &ChosenPlan, key: &Value) -> Result<()> {
        let Execution { source, meter, .. } = self.query;
        if !self.may_take(key, "") {
            return Ok(());
        }
        meter.expect(chosen.documents)?;
        for document in in_id_order(source, chosen.clone(), None, meter)? {
            let document = document?;
            let id = id_of(&document);
            if !self.may_take(key, id) {
                break;
            }
            if !self.read.contains(&DocumentId::from(id)) {
                self.rank(document)?;
            }
        }
        Ok(())
    }

    fn may_take(&self, key: &Value, id: &str) -> bool {
        self.best.has_room_at(key, id)
    }

    fn read_once(&mut self, id: DocumentId) -> Result<()> {
        if !self.read.contains(&id) {
            self.read(id.as_str())?;
            self.read_bytes += 64 + id.as_str().len();
            self.read.insert(id);
        }
        Ok(())
    }

    /// Returns whether the document passes the filter.
    fn read(&mut self, id: &str) -> Result<bool> {
        // An index has entries for existing documents only, so the document is found.
        self.query.source.document(id)?.map_or(Ok(false), |document| self.rank(document))
    }

    fn rank(&mut self, document: EncodedDocument) -> Result<bool> {
        let Execution { lambdas, after, meter, .. } = self.query;
        let found = lambdas.evaluate(document, &mut self.skipped, meter)?;
        let passes = found.is_some();
        if let Some(found) = found {
            let ranked = RankedResult { found, descending: lambdas.is_descending() };
            self.best.add_after(ranked, after.as_ref(), false)?;
        }
        meter.set_kept(self.best.bytes());
        Ok(passes)
    }
}

impl Stream<'_> {
    fn advance(&mut self, meter: &Meter) -> Result<()> {
        self.head = self.candidates.next(meter)?.filter(|(bound, _)| *bound >= self.floor);
        Ok(())
    }
}
