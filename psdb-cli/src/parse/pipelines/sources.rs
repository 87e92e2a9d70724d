//! Parses what a pipeline reads: a database, a file with its options, values, or a range.
//!
//! No name of a database has a dot or a slash, so such a name is a file. `values` and `range` are
//! databases, unless an array or a number follows.

use std::path::Path;

use psdb::Value;
use psdb::files::ImportOptions;
use psdb::internal::files::set_import_option;
use psdb::query::pipeline::{Step, Subpipeline};

use super::{ExpectedToken, Parsed, PipelineToken, Reader, check_path};
use crate::command::SourceFile;

/// The options of `import` that are about storing.
const FOR_STORING: [&str; 5] =
    ["--dry-run", "--on-conflict", "--keep-metadata", "--stop-on-error", "--sort"];

impl Reader<'_> {
    /// A source, as a pipeline that has at most the step that returns given results.
    pub(super) fn source(&mut self) -> Parsed<Subpipeline> {
        if let Some(step) = self.given()? {
            return Ok(Subpipeline::new("", vec![step]));
        }
        Ok(Subpipeline::new(&self.database_or_file()?.0, Vec::new()))
    }

    /// A database or a file, and the name of the field that a join with it makes.
    pub(super) fn database_or_file(&mut self) -> Parsed<(String, String)> {
        let name = self.words.whole("a database's name or a file", &[ExpectedToken::Database])?;
        if name != "-" && !name.contains(['.', '/', '\\', '*']) {
            return Ok((name.to_owned(), name.to_owned()));
        }
        check_path(name)?;

        let file = SourceFile { name: name.to_owned(), options: self.options()? };
        match self.files.iter().find(|known| known.name == name) {
            None => self.files.push(file),
            Some(known) if *known == file || file.options == ImportOptions::default() => {}
            Some(_) => {
                return Err(format!("write the options of '{name}' where it is named first"));
            }
        }
        let field = Path::new(name).file_prefix().and_then(|it| it.to_str()).unwrap_or(name);
        Ok((name.to_owned(), field.to_owned()))
    }

    /// The options of `import` that come next.
    fn options(&mut self) -> Parsed<ImportOptions> {
        let mut options = ImportOptions::default();
        while matches!(self.words.peek()?, Some(PipelineToken::Bare(it)) if it.starts_with("--")) {
            let word = self.words.whole("an option", &[])?;
            let (name, value) = word.split_once('=').map_or((word, None), |it| (it.0, Some(it.1)));
            if FOR_STORING.contains(&name) {
                return Err(format!("'{name}' is for 'import'; a pipeline only reads the file"));
            }
            let mut value =
                || value.map_or_else(|| self.words.whole("a value", &[]), Ok).map(str::to_owned);
            set_import_option(&mut options, name, &mut value)?;
        }
        Ok(options)
    }

    /// `values ARRAY` or `range START END [by STEP] [as NAME]`, if it comes next.
    fn given(&mut self) -> Parsed<Option<Step>> {
        let mut ahead = self.words.clone();
        let word = ahead.one_of(&["values", "range"])?;
        if word == Some("values")
            && let Some(array) = ahead.array()?
        {
            self.words = ahead;
            let values: psdb::Result<_> = array.iter().map(Value::from_serialize).collect();
            return values.map(|it| Some(Step::Values(it))).map_err(|error| error.to_string());
        }
        let is_integer = |it| matches!(it, PipelineToken::Bare(it) if it.parse::<i128>().is_ok());
        if word != Some("range") || !ahead.peek()?.is_some_and(is_integer) {
            return Ok(None);
        }

        self.words = ahead;
        let (start, end) = (self.integer()?, self.integer()?);
        let step = if self.words.take("by")? { self.integer()? } else { 1 };
        Ok(Some(Step::Range { start, end, step, name: self.given_name()? }))
    }

    fn integer(&mut self) -> Parsed<i64> {
        let text = self.words.text("an integer", &[])?;
        text.parse()
            .map_err(|_| format!("'range START END' needs integers of 64 bits, not '{text}'"))
    }
}
