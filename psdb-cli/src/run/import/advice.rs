//! Says what an import that ended early has stored, and which command stores the rest.

use std::borrow::Cow;

use psdb::files::{ImportError, ImportOptions, OnConflict};

use crate::command::Import;

/// The text for the user. It ends with the command, so that the command can be copied.
pub(super) fn how_to_go_on(import: &Import, error: &ImportError) -> String {
    let ImportError { summary, uncertain, passed, resume, .. } = error;
    let stored = match summary.imported() {
        1 => "1 document is stored".to_owned(),
        imported => format!("{imported} documents are stored"),
    };
    let run = if import.options.skip > 0 { " by this run" } else { "" };
    let later = match passed {
        0 => String::new(),
        _ => format!(
            ", including those that follow the failure in its batch. The next import leaves out \
             {passed} that failed"
        ),
    };
    let maybe = match (uncertain, resume.on_conflict) {
        (0, _) => String::new(),
        (_, OnConflict::Skip) => format!(
            ". The next import may find {uncertain} stored already; '--on-conflict skip' leaves \
             out those that have an _id"
        ),
        _ => format!(". The next import may find {uncertain} stored already"),
    };
    // A corrected document may have another place in the sorted order.
    let condition = if resume.sort { ", if the file is unchanged" } else { "" };
    format!("{stored}{run}{later}{maybe}. To go on{condition}: {}", command(&import.files, resume))
}

fn command(files: &[String], options: &ImportOptions) -> String {
    let arguments = options.to_arguments();
    let words = ["import"].into_iter().chain(files.iter().chain(&arguments).map(String::as_str));
    words.map(quoted).collect::<Vec<_>>().join(" ")
}

/// One word for a system shell. Our shell reads it too, unless it needs a backslash.
fn quoted(word: &str) -> Cow<'_, str> {
    let is_plain = |c: char| c.is_alphanumeric() || "._-/:,=+@%".contains(c);
    if !word.is_empty() && !word.starts_with('=') && word.chars().all(is_plain) {
        word.into()
    } else if word.contains('\'') && !word.contains(['"', '$', '`', '\\', '!']) {
        format!("\"{word}\"").into()
    } else {
        format!("'{}'", word.replace('\'', "'\\''")).into()
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the printed command has the same options, in our shell and in that of a system.

    use super::command;
    use crate::command::{Command, Import};
    use crate::{help, parse};

    /// Together, they have every option of `import`.
    const COMMANDS: [&str; 7] = [
        "import 'a b.xlsx' '*.xlsx' --header-rows 2 --skip-footer 3 --range B3:F20 --amounts",
        "import a.csv --delimiter tab --quote \"'\" --header-line 3 --null '-,n. a.' --decimal ,",
        "import a.csv --delimiter ; --quote none --no-header --null '' --thousands space",
        "import a --path 'my data.items' --keep-extended-json --nan-as-text --sheet 'Q1 2026'",
        "import it's $5.txt --format csv --text 'Zip Code,*' --types a=b=number,ok=boolean,l=json \
         --text é --encoding latin1 --skip 7 --on-conflict merge --stop-on-error",
        "import \"it's --old.json\" --features --sort --keep-metadata",
        "import - --on-conflict replace --format bson",
    ];

    fn import(command: Option<Command>) -> Import {
        let Some(Command::Import(import)) = command else { panic!("no import: {command:?}") };
        import
    }

    #[test]
    fn the_samples_have_every_option() {
        let page = help::page(help::topic_of("import").expect("a topic"));
        let words = page.split(|c: char| !c.is_ascii_lowercase() && c != '-');
        for option in words.filter(|word| word.starts_with("--") && *word != "--dry-run") {
            let has_it = |line: &&str| line.split(' ').any(|word| word == option);
            assert!(COMMANDS.iter().any(has_it), "add {option} to a sample");
        }
    }

    #[test]
    fn our_shell_reads_the_same_options() {
        for line in COMMANDS {
            let given = import(parse::line(&line.replace('$', "")).expect(line));
            let printed = command(&given.files, &given.options);
            assert_eq!(import(parse::line(&printed).expect(&printed)), given, "{printed}");
        }
    }

    #[cfg(unix)]
    #[test]
    fn a_system_shell_reads_the_same_options() {
        for line in COMMANDS {
            let given = import(parse::line(line).expect(line));
            let script = format!("printf '%s\\n' {}", command(&given.files, &given.options));
            let ran = std::process::Command::new("sh").args(["-c", &script]).output().expect("sh");
            let words: Vec<_> =
                String::from_utf8_lossy(&ran.stdout).lines().map(String::from).collect();
            assert_eq!(import(Some(parse::arguments(&words).expect(&script))), given, "{script}");
        }
    }
}
