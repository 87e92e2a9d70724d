//! What psdb prints about itself: its version, its manual page, and scripts that complete its
//! commands in a system shell.
//!
//! All of it comes from the definition of the command line and from the table of [`help`].

use clap::{CommandFactory as _, ValueHint};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};

use crate::command::SystemShell;
use crate::failure::Failure;
use crate::help::{self, Availability, HelpTopic};
use crate::output::{Json, Output};
use crate::settings::args::CliArguments;

/// The commit that this program was built from; empty if that is not known.
const COMMIT: &str = env!("PSDB_COMMIT");

/// Prints the version and the commit.
pub(crate) fn version(output: &mut Output) -> Result<(), Failure> {
    let version = env!("CARGO_PKG_VERSION");
    let (text, commit) = match COMMIT {
        "" => (format!("psdb {version}"), Json::Null),
        commit => (format!("psdb {version}, commit {commit}"), Json::text(commit)),
    };
    output.text("version", &text, vec![("version", Json::text(version)), ("commit", commit)])
}

/// The script that completes commands and options in a system shell.
pub(crate) fn completion(shell: SystemShell) -> String {
    let shell = match shell {
        SystemShell::Bash => Shell::Bash,
        SystemShell::Zsh => Shell::Zsh,
        SystemShell::Fish => Shell::Fish,
    };
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut program(), "psdb", &mut script);
    String::from_utf8(script).expect("the script is made of texts")
}

/// The program with all its commands. Options stand before the command, so only `dev`, which has
/// options of its own, has them too.
fn program() -> clap::Command {
    let program = CliArguments::command();
    let common: Vec<clap::Arg> = program
        .get_arguments()
        .filter(|option| option.is_global_set())
        .map(|option| option.clone().global(false))
        .collect();
    let program = program.mut_args(|option| option.global(false));
    let program = program.mut_subcommand("dev", |dev| dev.args(common));

    let topics = help::TOPICS.iter().filter(|topic| {
        // `export --offline` is an option of `export` here.
        topic.place != Availability::Dev && !topic.name.contains(' ')
    });
    program.subcommands(topics.map(|topic| {
        let command = clap::Command::new(topic.name).about(topic.summary).disable_help_flag(true);
        match topic.name {
            "import" | "export" => {
                command.arg(clap::Arg::new("FILE").value_hint(ValueHint::FilePath))
            }
            "check" => command.arg(clap::Arg::new("DIR").value_hint(ValueHint::DirPath)),
            "completion" => {
                command.arg(clap::Arg::new("SHELL").value_parser(["bash", "zsh", "fish"]))
            }
            _ => command,
        }
    }))
}

/// The manual page, for `man`.
pub(crate) fn page() -> String {
    let command = CliArguments::command().after_help("");
    let man = Man::new(command);
    let mut page = Vec::new();
    let written = man
        .render_title(&mut page)
        .and_then(|()| man.render_name_section(&mut page))
        .and_then(|()| man.render_synopsis_section(&mut page))
        .and_then(|()| man.render_description_section(&mut page))
        .and_then(|()| man.render_options_section(&mut page))
        .and_then(|()| commands_section().to_writer(&mut page));
    written.expect("memory takes everything");
    String::from_utf8(page).expect("the page is made of texts")
}

fn commands_section() -> Roff {
    let mut section = Roff::new();
    section.control("SH", ["COMMANDS"]);
    for topic in help::TOPICS {
        section.control("TP", []).text([bold(topic.usage)]);
        describe(&mut section, topic);
    }
    section.control("SH", ["ENVIRONMENT"]);
    for (name, meaning) in help::VARIABLES {
        section.control("TP", []).text([bold(name)]).text([roman(meaning)]);
    }
    section.control("SH", ["EXIT STATUS"]).text([roman(help::EXIT_CODES)]);
    section
}

/// The summary and the details. Examples keep their lines.
fn describe(section: &mut Roff, topic: &HelpTopic) {
    section.text([roman(topic.summary)]);
    section.control("RS", []);
    for paragraph in topic.detail.split("\n\n").filter(|paragraph| !paragraph.is_empty()) {
        section.control("PP", []);
        if paragraph.starts_with("  ") {
            section.control("nf", []).text([roman(paragraph)]).control("fi", []);
        } else {
            section.text([roman(paragraph)]);
        }
    }
    section.control("RE", []);
}

#[cfg(test)]
mod tests {
    //! Proves that the page and the scripts have all commands and options.

    use super::{completion, page, program};
    use crate::command::SystemShell;
    use crate::help::{Availability, TOPICS};

    #[test]
    fn scripts_and_the_page_have_all_commands() {
        program().debug_assert();
        let page = page();
        let scripts = [SystemShell::Bash, SystemShell::Zsh, SystemShell::Fish].map(completion);
        for topic in TOPICS.iter().filter(|topic| topic.place == Availability::Everywhere) {
            // The page has another form of quotes and hyphens.
            let summary = topic.summary.split('\'').next().expect("a part").replace('-', "\\-");
            assert!(page.contains(&summary), "{}", topic.name);
            assert!(scripts.iter().all(|script| script.contains(topic.name)), "{}", topic.name);
        }
        for option in ["data-dir", "keep-going"] {
            assert!(scripts.iter().all(|script| script.contains(option)), "{option}");
            assert!(page.contains(&option.replace('-', "\\-")), "{option}");
        }
    }
}
