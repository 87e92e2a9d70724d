//! The gaps between a kill and the next acknowledged write, grouped by what was killed.

use std::time::Duration;

use psdb_benches::Report;

/// The gaps of several clusters, in the order in which the clusters were added.
#[derive(Default)]
pub struct Gaps(Vec<(&'static str, Vec<Duration>)>);

impl Gaps {
    pub fn add(&mut self, whose: &'static str, gap: Duration) {
        self.extend(whose, vec![gap]);
    }

    pub fn merge(&mut self, other: Gaps) {
        for (whose, gaps) in other.0 {
            self.extend(whose, gaps);
        }
    }

    fn extend(&mut self, whose: &'static str, more: Vec<Duration>) {
        match self.0.iter_mut().find(|(known, _)| *known == whose) {
            Some((_, gaps)) => gaps.extend(more),
            None => self.0.push((whose, more)),
        }
    }

    /// The gap in seconds that this share of the gaps does not exceed. `None` if there are no gaps.
    pub fn quantile(&self, whose: &str, share: f64) -> Option<f64> {
        let (_, gaps) = self.0.iter().find(|(known, _)| *known == whose)?;
        let mut gaps = gaps.clone();
        gaps.sort_unstable();
        let at = ((gaps.len() as f64 * share).ceil() as usize).clamp(1, gaps.len()) - 1;
        Some(gaps[at].as_secs_f64())
    }

    /// Adds the distribution of each cluster's gaps to the report.
    pub fn report(&self, report: &mut Report) {
        let shares = [("min", 0.0), ("median", 0.5), ("p90", 0.9), ("p99", 0.99), ("max", 1.0)];
        for (whose, gaps) in &self.0 {
            let at = |(name, share)| {
                format!("{name} {:.3} s", self.quantile(whose, share).unwrap_or(f64::NAN))
            };
            let distribution = shares.map(at).join(", ");
            report.figure(format!("{whose}, {} failures", gaps.len()), distribution);
        }
    }
}
