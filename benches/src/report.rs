//! The report of a run. Its figures go to the terminal and to a page in `docs/benchmarks`. Its
//! goals go to the terminal only.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::rate::Rate;

/// All figures of a run.
#[derive(Default)]
pub struct Report {
    /// Questions in the order in which they were asked, each with the rate of every engine.
    rates: Vec<(&'static str, BTreeMap<&'static str, Rate>)>,
    /// Other figures, each with its name.
    figures: Vec<(String, String)>,
    /// Figures divided by other figures, each with its name.
    ratios: Vec<(String, f64)>,
    goals: Vec<(String, bool)>,
}

impl Report {
    pub fn rates(&mut self, question: &'static str, rates: BTreeMap<&'static str, Rate>) {
        println!("{question}");
        for (engine, rate) in &rates {
            let Rate { per_second, cpu_micros } = rate;
            println!("  {engine:8} {per_second:>12.0}/s {cpu_micros:>9.2} CPU-µs");
        }
        self.rates.push((question, rates));
    }

    pub fn figure(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        let value = value.into();
        println!("{name}: {value}");
        self.figures.push((name, value));
    }

    /// Records a ratio for the page.
    pub fn ratio(&mut self, what: &str, ratio: f64) {
        println!("{what}: {ratio:.2}");
        self.ratios.push((what.to_owned(), ratio));
    }

    /// Records a ratio for the page, and whether it reaches its goal.
    pub fn ratio_at_least(&mut self, what: &str, ratio: f64, goal: f64) {
        self.ratios.push((what.to_owned(), ratio));
        self.at_least(what, ratio, goal);
    }

    /// Records a ratio for the page, and whether it stays within its goal.
    pub fn ratio_at_most(&mut self, what: &str, ratio: f64, goal: f64) {
        self.ratios.push((what.to_owned(), ratio));
        self.at_most(what, ratio, goal);
    }

    /// Records whether a figure reaches its goal. This adds nothing to the page.
    pub fn at_least(&mut self, what: &str, figure: f64, goal: f64) {
        self.goals.push((format!("{what}: {figure:.2}, goal at least {goal}"), figure >= goal));
    }

    /// Records whether a figure stays within its goal. This adds nothing to the page.
    pub fn at_most(&mut self, what: &str, figure: f64, goal: f64) {
        self.goals.push((format!("{what}: {figure:.2}, goal at most {goal}"), figure <= goal));
    }

    /// The rate of an engine for a question, or NaN.
    pub fn rate(&self, question: &str, engine: &str) -> f64 {
        let found = self.rates.iter().find(|(asked, _)| *asked == question);
        found.and_then(|(_, rates)| rates.get(engine)).map_or(f64::NAN, |rate| rate.per_second)
    }

    /// How many goals were met, and how many there are.
    pub fn met(&self) -> (usize, usize) {
        (self.goals.iter().filter(|(_, met)| *met).count(), self.goals.len())
    }

    pub fn print_goals(&self) {
        for (goal, met) in &self.goals {
            println!("{} {goal}", if *met { "met   " } else { "missed" });
        }
    }

    /// Writes the page. The text below the old page's line `## What the figures say` is kept.
    pub fn write(&self, path: &Path, head: &str, machine: &[(String, String)]) {
        let marker = "## What the figures say\n";
        let old = fs::read_to_string(path).unwrap_or_default();
        let kept = old.split_once(marker).map_or("\n", |(_, kept)| kept);
        let page = format!("{}{marker}{kept}", self.page(head, machine));
        fs::create_dir_all(path.parent().expect("the page has a folder")).expect("a folder");
        fs::write(path, page).expect("the page is written");
    }

    /// Replaces the text below `## {heading}` in a page that several runs share. The page stays as
    /// it is if it does not have this heading.
    pub fn write_section(
        &self,
        path: &Path,
        heading: &str,
        table: &str,
        machine: &[(String, String)],
    ) {
        let marker = format!("\n## {heading}\n");
        let old = fs::read_to_string(path).unwrap_or_default();
        let Some((before, rest)) = old.split_once(&marker) else {
            println!("{} has no heading '{heading}', and is not written", path.display());
            return;
        };

        let after = rest.find("\n## ").map_or("", |end| &rest[end..]);
        let section = self.page(table, machine);
        let page = format!("{before}{marker}\n{}\n{after}", section.trim_end());
        fs::write(path, page).expect("the page is written");
    }

    fn page(&self, head: &str, machine: &[(String, String)]) -> String {
        let mut page = format!("{head}\n");
        for (name, value) in machine {
            writeln!(page, "- {name}: {value}").expect("a string");
        }

        let engines: Vec<&str> = self
            .rates
            .first()
            .map(|(_, rates)| rates.keys().copied().collect())
            .unwrap_or_default();

        if !engines.is_empty() {
            writeln!(page, "\n| | {} |", engines.join(" | ")).expect("a string");
            writeln!(page, "|---|{}", "---:|".repeat(engines.len())).expect("a string");
        }

        for (question, rates) in &self.rates {
            let cells: Vec<String> = engines
                .iter()
                .map(|engine| match rates.get(engine) {
                    Some(rate) => format!("{:.0} ({:.1})", rate.per_second, rate.cpu_micros),
                    None => String::new(),
                })
                .collect();
            writeln!(page, "| {question} | {} |", cells.join(" | ")).expect("a string");
        }

        if !self.figures.is_empty() {
            page.push('\n');
        }
        for (name, value) in &self.figures {
            writeln!(page, "- {name}: {value}").expect("a string");
        }

        if !self.ratios.is_empty() {
            page.push_str("\n## Ratios\n\n");
        }
        for (name, ratio) in &self.ratios {
            writeln!(page, "- {name}: {ratio:.2}").expect("a string");
        }

        page.push('\n');
        page
    }
}

/// Writes a number as the manual does: `100,000`.
pub fn with_commas(number: u64) -> String {
    match number / 1_000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", with_commas(thousands), number % 1_000),
    }
}
