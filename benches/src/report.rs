//! The report of a run. Its figures go to the terminal and to a section of a page in
//! `docs/benchmarks`. Its goals go to the terminal only.
//!
//! A section is the text between the lines `<!-- figures: NAME -->` and `<!-- end -->`. The rest of
//! a page is written by hand. `scripts/figures.py` does the same for the scripts.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::machine::machine;
use crate::rate::Rate;

const SECTION_END: &str = "<!-- end -->";

/// All figures of a run.
#[derive(Default)]
pub struct Report {
    /// Questions in the order in which they were asked, each with the rate of every engine.
    rates: Vec<(&'static str, BTreeMap<&'static str, Rate>)>,
    /// Other figures, each with its name.
    figures: Vec<(String, String)>,
    /// Figures divided by other figures, each with its name.
    ratios: Vec<(String, f64)>,
    /// The products that PSDB is compared with, each with its version.
    rivals: Vec<String>,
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

    /// Records the name and the version of a rival.
    pub fn rival(&mut self, version: String) {
        println!("rival: {version}");
        self.rivals.push(version);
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

    /// Replaces the section `name` of a page with `tables`, the recorded figures and the machine.
    /// The page stays as it is if it does not have this section.
    pub fn write_section(&self, page: &str, name: &str, tables: &str) {
        let path = benchmark_page(page);
        let old = fs::read_to_string(&path).expect("the page exists");
        let begin = format!("<!-- figures: {name} -->");
        let Some((before, rest)) = old.split_once(&begin) else {
            println!("{page} has no line '{begin}', and is not written");
            return;
        };
        let section = rest.split_once(SECTION_END).filter(|(old, _)| !old.contains("<!--"));
        let (_, after) = section.expect("the section has its own end");

        let text = self.section(tables);
        let new = format!("{before}{begin}\n\n{text}\n\n{SECTION_END}{after}");
        fs::write(path, new).expect("the page is written");
    }

    fn section(&self, tables: &str) -> String {
        let figures = self.figures.iter().map(|(name, value)| format!("- {name}: {value}\n"));
        let ratios = self.ratios.iter().map(|(name, ratio)| format!("- {name}: {ratio:.2}\n"));
        let list: String = figures.chain(ratios).collect();

        let mut origin = format!("Machine: {}.", machine());
        if !self.rivals.is_empty() {
            origin += &format!(" Beside {}.", self.rivals.join(", "));
        }

        let rates = self.table_of_rates();
        let parts = [tables, &rates, &list, &origin].map(str::trim_end);
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n\n")
    }

    /// The engines are those of the first question.
    fn table_of_rates(&self) -> String {
        let Some((_, first)) = self.rates.first() else { return String::new() };
        let engines: Vec<&str> = first.keys().copied().collect();

        let mut lines = vec![
            format!("| | {} |", engines.join(" | ")),
            format!("|---|{}", "---:|".repeat(engines.len())),
        ];
        for (question, rates) in &self.rates {
            let cell = |engine| match rates.get(engine) {
                Some(rate) => format!("{:.0} ({:.1})", rate.per_second, rate.cpu_micros),
                None => String::new(),
            };
            let cells: Vec<String> = engines.iter().map(cell).collect();
            lines.push(format!("| {question} | {} |", cells.join(" | ")));
        }
        lines.join("\n")
    }
}

/// The path of a file in `docs/benchmarks`.
pub fn benchmark_page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/benchmarks").join(name)
}

/// Writes a number as the manual does: `100,000`.
pub fn with_commas(number: u64) -> String {
    match number / 1_000 {
        0 => number.to_string(),
        thousands => format!("{},{:03}", with_commas(thousands), number % 1_000),
    }
}
