//! Writes the text format of Prometheus, version 0.0.4.
//!
//! ```text
//! # HELP psdb_raft_term The term of the group's leader.
//! # TYPE psdb_raft_term gauge
//! psdb_raft_term{node="w1",shard="3"} 7
//! ```
//! Samples have no time stamps: Prometheus uses the time of the scrape.

use std::fmt::{Display, Write as _};

/// The type of a family of samples.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetricKind {
    /// Only grows, until the process ends.
    Counter,
    /// Goes up and down.
    Gauge,
    /// Counts the observations up to each of several limits.
    Histogram,
}

/// A page that is being written.
#[derive(Debug, Default)]
pub(super) struct Exposition(String);

impl Exposition {
    /// Begins a family. Its samples have to follow.
    pub(super) fn family(&mut self, name: &str, kind: MetricKind, help: &str) {
        let kind = match kind {
            MetricKind::Counter => "counter",
            MetricKind::Gauge => "gauge",
            MetricKind::Histogram => "histogram",
        };
        self.line(format_args!("# HELP {name} {help}\n# TYPE {name} {kind}"));
    }

    /// Adds a sample to the family that was begun last.
    pub(super) fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        if labels.is_empty() {
            return self.line(format_args!("{name} {value}"));
        }
        let labels = labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
        let labels = labels.collect::<Vec<_>>().join(",");
        self.line(format_args!("{name}{{{labels}}} {value}"));
    }

    /// Adds a family with one sample that has no labels.
    pub(super) fn single(&mut self, name: &str, kind: MetricKind, help: &str, value: impl Display) {
        self.family(name, kind, help);
        self.sample(name, &[], value);
    }

    /// Returns the text.
    pub(super) fn finish(self) -> String {
        self.0
    }

    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.0, "{line}").expect("a string takes everything");
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    //! Proves that special characters in a label are escaped.

    use super::*;

    #[test]
    fn labels_are_escaped() {
        let mut page = Exposition::default();
        page.single("a_total", MetricKind::Counter, "Counts.", 1);
        page.sample("b", &[("x", "a\"b\\c\nd"), ("y", "")], 0.5);
        let text = "# HELP a_total Counts.\n# TYPE a_total counter\na_total 1\n\
                    b{x=\"a\\\"b\\\\c\\nd\",y=\"\"} 0.5\n";
        assert_eq!(page.finish(), text);
    }
}
