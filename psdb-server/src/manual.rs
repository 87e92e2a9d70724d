//! The manual page, and the scripts that complete commands. Both come from the command line.

use std::io::{self, Write as _};

use clap::CommandFactory as _;
use clap_complete::Shell;
use clap_mangen::Man;

use crate::args::ServerArguments;
use crate::exit::ExitError;

pub(crate) fn completion(shell: Shell) -> Result<(), ExitError> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut ServerArguments::command(), "psdb-server", &mut script);
    print(Ok(script))
}

pub(crate) fn man() -> Result<(), ExitError> {
    print(page())
}

/// One page with the options of all commands. Commands with the same options share a section.
fn page() -> io::Result<Vec<u8>> {
    let program = ServerArguments::command();
    let (man, mut page) = (Man::new(program.clone()), Vec::new());
    man.render_title(&mut page)?;
    man.render_name_section(&mut page)?;
    man.render_synopsis_section(&mut page)?;

    let commands: Vec<_> = program.get_subcommands().collect();
    for same in commands.chunk_by(|a, b| a.get_arguments().eq(b.get_arguments())) {
        let names: Vec<_> = same.iter().map(|command| command.get_name()).collect();
        writeln!(page, ".SH \"{}\"", names.join(", ").to_uppercase())?;
        for command in same {
            let about = command.get_about().unwrap_or_default();
            writeln!(page, ".PP\n\\fB{}\\fR: {about}", command.get_name())?;
        }

        let mut options = Vec::new();
        Man::new(same[0].clone()).render_options_section(&mut options)?;
        page.extend(String::from_utf8_lossy(&options).replace(".SH OPTIONS\n", "").bytes());
    }
    Ok(page)
}

fn print(text: io::Result<Vec<u8>>) -> Result<(), ExitError> {
    let printed = text.and_then(|text| io::stdout().write_all(&text));
    printed.map_err(|error| ExitError::io(format!("could not write: {error}")))
}

#[cfg(test)]
mod tests {
    //! Proves that the page has each option of each command.

    use super::*;

    #[test]
    fn the_page_has_all_options() {
        let page = String::from_utf8(page().expect("renders")).expect("it is text");
        let page = page.replace("\\-", "-");
        for command in ServerArguments::command().get_subcommands() {
            assert!(page.contains(&format!("\\fB{}\\fR: ", command.get_name())));
            for option in command.get_arguments().filter(|it| !it.is_hide_set()) {
                let name = option.get_long().map(|name| format!("--{name}"));
                assert!(name.as_ref().is_none_or(|name| page.contains(name)), "{name:?}");
            }
        }
        assert_eq!(page.matches("--http-proxies").count(), 1);
    }
}
