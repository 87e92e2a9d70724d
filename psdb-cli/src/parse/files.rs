//! Parses `import` and `export`.
//!
//! The name of the file may have spaces and needs no quotes. Options come before it or after it:
//!
//! ```text
//! import my films.csv --text zip,phone
//! import --text zip "films --old.csv"
//! ```
//! A name with ` --` inside needs quotes. Whether `import a.csv b.csv` names one file or two
//! depends on the files that exist, so the command decides that when it runs.

use psdb::files::{ExportOptions, ImportOptions};
use psdb::internal::files::{format_of_option, set_import_option};

use super::scanner;
use super::tokens::Tokens;
use super::{Parsed, Parser, once};
use crate::command::{Export, Import};

/// An option, and the text after its `=` if it has one.
type Opt<'a> = (&'a str, Option<&'a str>);

impl<'a> Parser<'a> {
    pub(super) fn import(&mut self) -> Parsed<Import> {
        let mut options = ImportOptions::default();
        let (mut files, mut dry_run) = (Vec::new(), false);
        while let Some((name, value)) = self.option(&mut files)? {
            match name {
                "--dry-run" => dry_run = true,
                _ => set_import_option(&mut options, name, &mut || self.value(name, value))?,
            }
        }
        Ok(Import { files: self.needed(files)?, options, dry_run })
    }

    pub(super) fn export(&mut self) -> Parsed<Export> {
        let mut options = ExportOptions::default();
        let mut files = Vec::new();
        while let Some((name, value)) = self.option(&mut files)? {
            match name {
                "--format" => once(
                    &mut options.format,
                    format_of_option(&self.value(name, value)?)?,
                    "'--format'",
                )?,
                "--for-spreadsheets" => options.for_spreadsheets = true,
                unknown => return Err(unknown_option(unknown)),
            }
        }
        let [file] = self.needed(files)?.try_into().map_err(|_| "the file is given twice")?;
        Ok(Export { file, options })
    }

    /// Takes the next option; `None` at the end. The names of files before it go into `files`.
    fn option(&mut self, files: &mut Vec<String>) -> Parsed<Option<Opt<'a>>> {
        loop {
            let mut ahead = self.tokens;
            let Some(word) = ahead.word()? else { return Ok(None) };
            if word.starts_with("--") {
                self.tokens = ahead;
                return Ok(Some(match word.split_once('=') {
                    Some((name, value)) => (name, Some(value)),
                    None => (word, None),
                }));
            }
            files.push(self.file_name()?);
        }
    }

    /// Takes the name of a file: a text in quotes, or everything up to the next option.
    fn file_name(&mut self) -> Parsed<String> {
        let Tokens::Line(line) = self.tokens else { return self.word("a file") };
        let text = line.trim_ascii_start();
        let end = text.find(" --").unwrap_or(text.len());
        let ends_word = |after: Option<&str>| after.is_some_and(|it| it.starts_with(' '));
        if scanner::quoted(text)
            .is_some_and(|(_, after)| ends_word(after) || text[end..].contains(['\'', '"']))
        {
            return self.word("a file");
        }
        self.tokens = Tokens::Line(&text[end..]);
        Ok(Tokens::Line(&text[..end]).file().unwrap_or_default().to_owned())
    }

    /// The value of an option: after its `=`, or the next word.
    fn value(&mut self, name: &str, value: Option<&str>) -> Parsed<String> {
        let value = match value {
            Some(value) => Some(value),
            None => self.tokens.word()?,
        };
        value.map(str::to_owned).ok_or_else(|| format!("'{name}' needs a value"))
    }

    fn needed(&self, files: Vec<String>) -> Parsed<Vec<String>> {
        if files.is_empty() || files.iter().any(String::is_empty) {
            return Err(format!("'{}' needs a file; '-' is a pipe", self.name));
        }
        Ok(files)
    }
}

fn unknown_option(name: &str) -> String {
    format!("there is no option '{name}'")
}

#[cfg(test)]
mod tests {
    //! Proves that options may be before and after a file, whose name may have spaces.

    use psdb::files::{ColumnType, FileFormat, ImportOptions, OnConflict};

    use crate::command::{Command, Import};

    fn import(line: &str) -> Import {
        match crate::parse::line(line) {
            Ok(Some(Command::Import(import))) => import,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn a_file_may_have_spaces_and_options_around_it() {
        let file = |file: &str| Import { files: vec![file.into()], ..Import::default() };
        for (line, expected) in [
            ("import my films.csv", "my films.csv"),
            ("import \"my films.csv\"", "my films.csv"),
            ("import 'a --b.csv'", "a --b.csv"),
            ("import it's.csv", "it's.csv"),
            ("import -", "-"),
        ] {
            assert_eq!(import(line), file(expected), "{line}");
            let expected = Import { dry_run: true, ..file(expected) };
            assert_eq!(import(&format!("{line} --dry-run")), expected, "{line}");
            assert_eq!(import(&line.replacen("import", "import --dry-run", 1)), expected, "{line}");
        }
    }

    #[test]
    fn an_import_may_have_several_files() {
        assert_eq!(
            import("import 'a b.csv' \"c.csv\" --sort d e").files,
            ["a b.csv", "c.csv", "d e"]
        );
    }

    #[test]
    fn options_have_values() {
        let all = import(
            "import a.txt --format csv --text \"Zip Code,phone\" --types=price=number,ok=boolean \
             --encoding latin1 --skip 7 --on-conflict merge --stop-on-error --features",
        );
        let types = [
            ("Zip Code", ColumnType::Text),
            ("phone", ColumnType::Text),
            ("price", ColumnType::Number),
            ("ok", ColumnType::Boolean),
        ];
        let mut options = ImportOptions::default();
        (options.format, options.encoding) = (Some(FileFormat::Csv), Some("latin1".into()));
        options.csv.types = types.map(|(name, kind)| (name.into(), kind)).into();
        (options.skip, options.on_conflict) = (7, OnConflict::Merge);
        (options.features, options.stop_on_error) = (true, true);
        assert_eq!(all, Import { files: vec!["a.txt".into()], options, dry_run: false });
        assert!(import("import a --keep-metadata --on-conflict error").options.keep_metadata);

        let words = ["export", "x", "--format", "csv", "--for-spreadsheets"].map(String::from);
        let Ok(Command::Export(export)) = crate::parse::arguments(&words) else { panic!("valid") };
        assert_eq!(
            (export.options.format, export.options.for_spreadsheets),
            (Some(FileFormat::Csv), true)
        );
    }

    #[test]
    fn the_options_of_csv_are_repeated_as_they_were_given() {
        for given in [
            &["--delimiter", "tab", "--quote", "none", "--header-line", "3", "--null", "-,?"][..],
            &["--quote", "'", "--decimal", ",", "--thousands", " ", "--null", "", "--no-header"],
            &["--delimiter", ";", "--thousands", "none", "--types", "a, b=text,c=number"],
        ] {
            let words: Vec<String> =
                ["import", "a"].iter().chain(given).map(|&w| w.into()).collect();
            let Ok(Command::Import(import)) = crate::parse::arguments(&words) else {
                panic!("{given:?}");
            };
            assert_eq!(import.options.to_arguments(), given);
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (line, reason) in [
            ("import", "needs a file"),
            ("import --dry-run", "needs a file"),
            ("import a --format xls", "not 'xls'"),
            ("import a --skip", "needs a value"),
            ("import a --types price", "COLUMN=TYPE"),
            ("import a --types price=money", "must be text"),
            ("import a --delimiter ;;", "one character"),
            ("import a --header-line 2 --no-header", "'--header-line' or '--no-header'"),
            ("import a --nonsense", "no option '--nonsense'"),
            ("import a --on-conflict maybe", "not 'maybe'"),
            ("export 'a' 'b'", "given twice"),
            ("export a --dry-run", "no option"),
        ] {
            let message = crate::parse::line(line).expect_err(line).message();
            assert!(message.contains(reason), "{line}: {message}");
        }
    }
}
