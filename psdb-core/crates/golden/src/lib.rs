//! Golden scripts: commands, each with the answer that a person has reviewed.
//!
//! ```text
//! # A leaf that is full splits in the middle.
//! order 4
//! insert 1 2 3 4 5
//! show
//! ---
//! [3]
//! (1 2) (3 4 5)
//!
//! remove 1
//! ...
//! ```
//!
//! A command that has an answer is followed by a line with `---`, the answer, and an empty line.
//! Lines that begin with `#` are comments. Every file is one run from an empty state, and shows one
//! behaviour.
//!
//! With `PSDB_UPDATE_SCRIPTS=1` the tests write the answers into the files instead of comparing
//! them. Review these changes like code.
//!
//! The test that runs a script defines its commands, and describes them in its header.

use std::fs;
use std::path::Path;

/// Runs every script in `folder`, a path below `src`. `run` gets all commands of a script, and
/// returns one answer for each, which may be empty.
pub fn run_scripts(folder: &str, run: impl Fn(&[&str]) -> Vec<String>) {
    // Cargo runs a test in the folder of its package.
    let folder = Path::new("src").join(folder);
    let mut paths: Vec<_> = fs::read_dir(&folder)
        .unwrap_or_else(|error| panic!("{}: {error}", folder.display()))
        .map(|entry| entry.expect("the folder can be listed").path())
        .collect();
    paths.sort();
    assert!(!paths.is_empty(), "{} has no scripts", folder.display());

    for path in paths {
        let expected = fs::read_to_string(&path).expect("a script is UTF-8");
        let lines = without_answers(&expected);
        let commands: Vec<&str> = lines.iter().copied().filter(|line| is_command(line)).collect();

        let answers = run(&commands);
        assert_eq!(answers.len(), commands.len(), "one answer for each command");

        let found = with_answers(&lines, answers);
        if std::env::var_os("PSDB_UPDATE_SCRIPTS").is_some() {
            fs::write(&path, found).expect("a script can be written");
        } else {
            assert_eq!(found, expected, "{}", path.display());
        }
    }
}

fn is_command(line: &str) -> bool {
    !line.is_empty() && !line.starts_with('#')
}

/// The commands and comments of a script, with the empty lines between them.
fn without_answers(script: &str) -> Vec<&str> {
    let mut is_answer = false;
    let mut lines = Vec::new();
    for line in script.lines() {
        match line {
            "---" => is_answer = true,
            "" if is_answer => is_answer = false,
            _ if is_answer => {}
            _ => lines.push(line),
        }
    }
    lines
}

/// The script with an answer below each command that has one.
fn with_answers(lines: &[&str], answers: Vec<String>) -> String {
    let mut answers = answers.into_iter();
    let mut script = String::new();
    for line in lines {
        // The answer before has ended with an empty line already.
        if line.is_empty() && script.ends_with("\n\n") {
            continue;
        }
        script.push_str(line);
        script.push('\n');

        let answer =
            if is_command(line) { answers.next().unwrap_or_default() } else { String::new() };
        if !answer.is_empty() {
            assert!(!answer.contains("\n\n"), "an empty line would end this answer:\n{answer}");
            script.push_str("---\n");
            script.push_str(&answer);
            script.push('\n');
        }
    }
    // The file ends with its last line.
    script.truncate(script.trim_end_matches('\n').len() + 1);
    script
}

#[cfg(test)]
mod tests {
    //! Proves that a script is read and written in the same form.

    use super::*;

    #[test]
    fn an_answer_is_below_its_command() {
        let script =
            "# Two pages.\norder 4\nshow\n---\n(1)\n\n# Then none.\nclear\nshow\n---\n()\n";
        let lines = without_answers(script);
        assert_eq!(lines, ["# Two pages.", "order 4", "show", "# Then none.", "clear", "show"]);
        let answers = ["", "(1)\n", "", "()\n"].map(str::to_owned);
        assert_eq!(with_answers(&lines, answers.to_vec()), script);
    }
}
