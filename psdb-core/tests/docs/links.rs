//! Checks links to pages and headings, and paths of files.

use std::collections::BTreeSet;
use std::path::Path;

use regex::Regex;

use super::{pages_in, read, repository};

/// Every link in the manual has a target, and every path of the repository exists.
#[test]
fn links_and_paths_of_the_manual_exist() {
    let link = Regex::new(r"\]\(([^)\s]+)\)").expect("a pattern");
    let path = Regex::new(r"`([A-Za-z][\w.-]*/[^`\s*]*)").expect("a pattern");
    let mut checked = 0;
    let mut wrong = Vec::new();

    let folders = [".", "docs", "docs/benchmarks", "docs/internals", "docs/internals/decisions"];
    for page in folders.into_iter().flat_map(pages_in) {
        let text = without_code(&read(&page));
        let folder = Path::new(&page).parent().expect("it is a file");
        let links = link.captures_iter(&text).map(|found| found[1].to_owned());

        for target in links.filter(|target| !target.contains("://")) {
            checked += 1;
            let (file, heading) = target.split_once('#').unwrap_or((&target, ""));
            let file = if file.is_empty() { Path::new(&page).into() } else { folder.join(file) };
            let exists = repository().join(&file).exists();
            if !exists || !heading.is_empty() && !headings(&file).contains(heading) {
                wrong.push(format!("{page}: {target}"));
            }
        }

        // A path in the repository begins with one of its folders. Other paths are on a node.
        for named in path.captures_iter(&text).map(|found| found[1].to_owned()) {
            let folder = named.split('/').next().unwrap_or_default();
            if repository().join(folder).is_dir() && !repository().join(&named).exists() {
                wrong.push(format!("{page}: `{named}`"));
            }
        }
    }

    assert!(checked > 100, "only {checked} links were found");
    assert!(wrong.is_empty(), "these do not exist:\n{}", wrong.join("\n"));
}

/// A page without its code blocks.
fn without_code(page: &str) -> String {
    let mut in_code = false;
    let text = page.lines().filter(|line| {
        let is_fence = line.trim_start().starts_with("```");
        in_code ^= is_fence;
        !in_code && !is_fence
    });
    text.collect::<Vec<_>>().join("\n")
}

/// The names of a page's headings, as links use them.
fn headings(file: &Path) -> BTreeSet<String> {
    let page = without_code(&read(file.to_str().expect("a name in ASCII")));
    let titles = page.lines().filter(|line| line.starts_with('#'));
    let name = |title: &str| {
        let words = title.trim_start_matches('#').trim().to_lowercase();
        let kept = words.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.collect::<String>().replace(' ', "-")
    };
    titles.map(name).collect()
}
