//! Parses `import` and `export`.
//!
//! The name of the file may have spaces and needs no quotes. Options come before it or after it:
//!
//! ```text
//! import my films.csv --text zip,phone
//! import --text zip "films --old.csv"
//! ```
//! A name with ` --` inside needs quotes.

use super::tokens::Tokens;
use super::{Parsed, Parser, number, once};
use crate::command::{Export, Import, OnConflict};
use psdb::files::csv::ColumnType;
use psdb::files::form::Form;

/// An option, and the text after its `=` if it has one.
type Opt<'a> = (&'a str, Option<&'a str>);

impl<'a> Parser<'a> {
    pub(super) fn import(&mut self) -> Parsed<Import> {
        let mut import = Import::default();
        let mut file = None;
        while let Some((name, value)) = self.option(&mut file)? {
            match name {
                "--format" => once(&mut import.form, self.form(name, value)?, "'--format'")?,
                "--encoding" => {
                    once(&mut import.encoding, self.value(name, value)?, "'--encoding'")?;
                }
                "--text" => {
                    let names = self.value(name, value)?;
                    let names = names.split(',').map(|name| (name.trim().into(), ColumnType::Text));
                    import.types.extend(names);
                }
                "--types" => import.types.extend(types(&self.value(name, value)?)?),
                "--features" => import.features = true,
                "--sort" => import.sort = true,
                "--skip" => import.skip = number("--skip", &self.value(name, value)?)?,
                "--on-conflict" => {
                    import.on_conflict = match self.value(name, value)?.as_str() {
                        "error" => OnConflict::Error,
                        "skip" => OnConflict::Skip,
                        "replace" => OnConflict::Replace,
                        "merge" => OnConflict::Merge,
                        other => {
                            return Err(format!(
                                "'--on-conflict' is error, skip, replace or merge, not '{other}'"
                            ));
                        }
                    };
                }
                "--stop-on-error" => import.stop_on_error = true,
                "--dry-run" => import.dry_run = true,
                "--keep-metadata" => import.keep_metadata = true,
                unknown => return Err(unknown_option(unknown)),
            }
        }
        if import.keep_metadata && import.on_conflict != OnConflict::Error {
            return Err("'--keep-metadata' never changes a stored document, so it cannot be \
                        combined with '--on-conflict' skip, replace or merge"
                .into());
        }
        import.file = self.needed(file)?;
        Ok(import)
    }

    pub(super) fn export(&mut self) -> Parsed<Export> {
        let mut export = Export::default();
        let mut file = None;
        while let Some((name, value)) = self.option(&mut file)? {
            match name {
                "--format" => once(&mut export.form, self.form(name, value)?, "'--format'")?,
                "--for-spreadsheets" => export.for_spreadsheets = true,
                unknown => return Err(unknown_option(unknown)),
            }
        }
        export.file = self.needed(file)?;
        Ok(export)
    }

    /// Takes the next option; `None` at the end. The name of a file before it goes into `file`.
    fn option(&mut self, file: &mut Option<String>) -> Parsed<Option<Opt<'a>>> {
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
            once(file, self.file_name()?, "the file")?;
        }
    }

    /// Takes the name of a file: a text in quotes, or everything up to the next option.
    fn file_name(&mut self) -> Parsed<String> {
        let Tokens::Line(line) = self.tokens else { return self.word("a file") };
        let text = line.trim_ascii_start();
        let end = text.find(" --").unwrap_or(text.len());
        if text.starts_with(['\'', '"']) && text[end..].contains(['\'', '"']) {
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

    fn form(&mut self, name: &str, value: Option<&str>) -> Parsed<Form> {
        let value = self.value(name, value)?;
        Form::named(&value)
            .ok_or_else(|| format!("'{name}' is ndjson, json, csv, tsv or bson, not '{value}'"))
    }

    fn needed(&self, file: Option<String>) -> Parsed<String> {
        let file = file.filter(|file| !file.is_empty());
        file.ok_or_else(|| format!("'{}' needs a file; '-' is a pipe", self.name))
    }
}

/// Reads `COLUMN=TYPE,...`.
fn types(text: &str) -> Parsed<Vec<(String, ColumnType)>> {
    let one = |part: &str| {
        let (name, kind) = part.rsplit_once('=').ok_or_else(|| {
            format!("'--types' needs COLUMN=TYPE, such as price=number, not '{part}'")
        })?;
        let kind = ColumnType::named(kind.trim());
        let kind = kind
            .ok_or_else(|| format!("the type in '{part}' must be text, number, boolean or json"))?;
        Ok((name.trim().to_owned(), kind))
    };
    text.split(',').map(one).collect()
}

fn unknown_option(name: &str) -> String {
    format!("there is no option '{name}'")
}

#[cfg(test)]
mod tests {
    //! Proves that options may be before and after a file, whose name may have spaces.

    use crate::command::{Command, Export, Import, OnConflict};
    use psdb::files::csv::ColumnType;
    use psdb::files::form::Form;

    fn import(line: &str) -> Import {
        match crate::parse::line(line) {
            Ok(Some(Command::Import(import))) => import,
            other => panic!("{line}: {other:?}"),
        }
    }

    #[test]
    fn a_file_may_have_spaces_and_options_around_it() {
        let file = |file: &str| Import { file: file.into(), ..Import::default() };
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
        let expected = Import {
            file: "a.txt".into(),
            form: Some(Form::Csv),
            encoding: Some("latin1".into()),
            types: types.map(|(name, kind)| (name.into(), kind)).into(),
            features: true,
            skip: 7,
            on_conflict: OnConflict::Merge,
            keep_metadata: false,
            sort: false,
            stop_on_error: true,
            dry_run: false,
        };
        assert_eq!(all, expected);

        let kept = Import { file: "a".into(), keep_metadata: true, ..Import::default() };
        assert_eq!(import("import a --keep-metadata --on-conflict error"), kept);

        let words = ["export", "x", "--format", "csv", "--for-spreadsheets"].map(String::from);
        let export = Export { file: "x".into(), form: Some(Form::Csv), for_spreadsheets: true };
        assert_eq!(crate::parse::arguments(&words).expect("valid"), Command::Export(export));
    }

    #[test]
    fn mistakes_are_named() {
        for (line, reason) in [
            ("import", "needs a file"),
            ("import --dry-run", "needs a file"),
            ("import a --format xlsx", "not 'xlsx'"),
            ("import a --skip", "needs a value"),
            ("import a --types price", "COLUMN=TYPE"),
            ("import a --types price=money", "must be text"),
            ("import a --nonsense", "no option '--nonsense'"),
            ("import a --on-conflict maybe", "not 'maybe'"),
            ("import a --keep-metadata --on-conflict skip", "cannot be combined"),
            ("import a --on-conflict replace --keep-metadata", "cannot be combined"),
            ("export a --dry-run", "no option"),
        ] {
            let message = crate::parse::line(line).expect_err(line).message();
            assert!(message.contains(reason), "{line}: {message}");
        }
    }
}
