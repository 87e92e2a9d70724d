//! The options of an import, and the arguments of the shell that stand for them.

use std::path::Path;

use crate::files::text::TextEncoding;
use crate::files::{ColumnType, CsvOptions, FileError, FileFormat, Header, Mark};

/// How to read and store the documents of an import. Begin with the default, and set fields.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ImportOptions {
    /// The format. By default the name of the file decides, and then its content. Only the content
    /// of CSV is not recognized.
    pub format: Option<FileFormat>,
    /// The name of the encoding, such as `windows-1250`. Without it, text must be UTF-8 or have a
    /// byte order mark.
    pub encoding: Option<String>,
    /// How to read CSV. All but the delimiter and the quote also apply to a workbook, and the
    /// type text to Parquet.
    pub csv: CsvOptions,
    /// Import the features of a GeoJSON file.
    pub features: bool,
    /// Import the elements of the array at this path of a JSON file, such as `data.items`.
    pub path: Option<String>,
    /// Store Extended JSON of MongoDB as it is, except in `_id`. By default it becomes plain JSON.
    pub keep_extended_json: bool,
    /// Store `NaN` and `Infinity` of JSON and Parquet as strings. By default they become null.
    pub nan_as_text: bool,
    /// The name of the sheet of a workbook. By default it is the first visible one with values.
    pub sheet: Option<String>,
    /// Store the documents in the order of their ids, which is faster for many random ids. It reads
    /// the whole source first, and needs space for it in the temporary directory.
    pub sort: bool,
    /// The number of documents at the beginning that are left out, failed ones included. With
    /// several files, it counts through all of them.
    pub skip: u64,
    /// What becomes of a document whose `_id` is stored already.
    pub on_conflict: OnConflict,
    /// Keep the versions and times that exported documents have.
    pub keep_metadata: bool,
    /// End at the first document that fails. If the database refused it, later documents of its
    /// batch are stored, and [`resume`](super::ImportError::resume) begins behind them.
    pub stop_on_error: bool,
}

/// What an import does with a document whose `_id` is stored already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OnConflict {
    /// Reports it as failed.
    #[default]
    Error,
    /// Keeps the stored document.
    Skip,
    /// Replaces the stored document.
    Replace,
    /// Sets the fields of the stored document that the new one has.
    Merge,
}

impl ImportOptions {
    /// The arguments for the shell's `import` that mean the same, without quotes.
    ///
    /// ```
    /// use psdb::files::{ImportOptions, OnConflict};
    ///
    /// let mut options = ImportOptions::default();
    /// options.skip = 500;
    /// options.on_conflict = OnConflict::Merge;
    /// assert_eq!(options.to_arguments(), ["--skip", "500", "--on-conflict", "merge"]);
    /// ```
    pub fn to_arguments(&self) -> Vec<String> {
        // These patterns name every field, so a new option does not compile until it is here.
        let ImportOptions {
            format,
            encoding,
            csv,
            features,
            path,
            keep_extended_json,
            nan_as_text,
            sheet,
            sort,
            skip,
            on_conflict,
            keep_metadata,
            stop_on_error,
        } = self;
        let CsvOptions {
            types,
            has_tabs: _,
            may_lack_columns: _,
            delimiter,
            quote,
            header,
            header_rows,
            skip_footer,
            range,
            amounts,
            decimal,
            thousands,
            null_words,
        } = csv;

        let conflict = (*on_conflict != OnConflict::Error).then(|| on_conflict.name().to_owned());
        let mark = |mark: &Mark| match mark {
            Mark::Detected => None,
            Mark::None => Some("none".to_owned()),
            Mark::Char(c) => Some(c.to_string()),
        };
        let header_line = if let Header::Line(line) = header { Some(line) } else { None };
        let values = [
            ("--skip", (*skip > 0).then(|| skip.to_string())),
            ("--format", format.map(|format| format.name().to_owned())),
            ("--encoding", encoding.clone()),
            ("--path", path.clone()),
            ("--sheet", sheet.clone()),
            ("--on-conflict", conflict),
            ("--delimiter", delimiter.map(|c| if c == '\t' { "tab".into() } else { c.into() })),
            ("--quote", mark(quote)),
            ("--header-line", header_line.map(u64::to_string)),
            ("--header-rows", header_rows.map(|rows| rows.to_string())),
            ("--skip-footer", (*skip_footer > 0).then(|| skip_footer.to_string())),
            ("--range", range.clone()),
            ("--decimal", decimal.map(String::from)),
            ("--thousands", mark(thousands)),
            ("--null", null_words.as_ref().map(|words| words.join(","))),
        ];

        let flags = [
            ("--no-header", &(*header == Header::None)),
            ("--amounts", amounts),
            ("--features", features),
            ("--keep-extended-json", keep_extended_json),
            ("--nan-as-text", nan_as_text),
            ("--keep-metadata", keep_metadata),
            ("--sort", sort),
            ("--stop-on-error", stop_on_error),
        ];

        let values = values.into_iter().filter_map(|(name, value)| Some((name, value?)));
        let values = values.chain(type_options(types)).flat_map(|(name, it)| [name.to_owned(), it]);
        let flags = flags.into_iter().filter(|(_, is_set)| **is_set);
        values.chain(flags.map(|(name, _)| name.to_owned())).collect()
    }

    /// The options for the source at `path`, with the format that its name stands for.
    pub(super) fn checked(&self, path: Option<&Path>) -> Result<ImportOptions, FileError> {
        let refuse = |reason: &str| Err(FileError::Options(reason.to_owned()));
        let format = self.format.or_else(|| FileFormat::of(&path?.to_string_lossy()));

        // Options that do not fit the format.
        let is_table = matches!(format, Some(FileFormat::Csv | FileFormat::Tsv | FileFormat::Xlsx));
        let mut csv = self.csv.clone();
        if format == Some(FileFormat::Parquet) {
            csv.types.retain(|(_, kind)| *kind != ColumnType::Text);
        }
        if !is_table && self.sheet.is_none() && csv != CsvOptions::default() {
            let given = ImportOptions { csv, ..ImportOptions::default() };
            let option = given.to_arguments().into_iter().next().unwrap_or_default();
            return refuse(&format!(
                "'{option}' is for CSV and workbooks; add --format csv or --format xlsx"
            ));
        }
        let is_workbook = format == Some(FileFormat::Xlsx) || self.sheet.is_some();
        if is_workbook && (self.csv.delimiter.is_some() || self.csv.quote != Mark::Detected) {
            return refuse("'--delimiter' and '--quote' are for CSV, not for workbooks");
        }
        if self.format == Some(FileFormat::Tsv) && self.csv.delimiter.is_some_and(|c| c != '\t') {
            return refuse(
                "'--format tsv' means tabs; use --format csv with another '--delimiter'",
            );
        }

        // Options that contradict each other, or are wrong by themselves.
        if self.keep_metadata && self.on_conflict != OnConflict::Error {
            return refuse(
                "'--keep-metadata' never changes a stored document, so it cannot be combined with \
                 '--on-conflict' skip, replace or merge",
            );
        }
        if self.features && self.path.is_some() {
            return refuse("'--features' is the same as '--path features'; use one of them");
        }
        self.csv.check().map_err(FileError::Options)?;
        self.known_encoding().map_err(FileError::Options)?;

        let csv = CsvOptions { has_tabs: format == Some(FileFormat::Tsv), ..self.csv.clone() };
        Ok(ImportOptions { format, csv, ..self.clone() })
    }

    pub(in crate::files) fn is_csv(&self) -> bool {
        matches!(self.format, Some(FileFormat::Csv | FileFormat::Tsv))
    }

    /// The encoding that the user has named, or a text that says that there is no such encoding.
    pub(in crate::files) fn known_encoding(&self) -> Result<Option<TextEncoding>, String> {
        let Some(name) = &self.encoding else { return Ok(None) };
        TextEncoding::named(name).map(Some).ok_or_else(|| {
            format!(
                "there is no encoding '{name}'; some names are utf-8, latin1, windows-1250 and \
                 utf-16le"
            )
        })
    }
}

impl OnConflict {
    /// The choice with this name, as in `--on-conflict skip`.
    pub fn named(name: &str) -> Option<OnConflict> {
        let all = [OnConflict::Error, OnConflict::Skip, OnConflict::Replace, OnConflict::Merge];
        all.into_iter().find(|choice| choice.name() == name)
    }

    fn name(self) -> &'static str {
        match self {
            OnConflict::Error => "error",
            OnConflict::Skip => "skip",
            OnConflict::Replace => "replace",
            OnConflict::Merge => "merge",
        }
    }
}

/// `--text` and `--types` with their values. The columns keep their order.
fn type_options(types: &[(String, ColumnType)]) -> impl Iterator<Item = (&'static str, String)> {
    // Only `--types` takes a name with a comma.
    let is_text =
        |(name, kind): &(String, ColumnType)| *kind == ColumnType::Text && !name.contains(',');
    let part = |(column, kind): &(String, ColumnType)| match kind {
        ColumnType::Text if column.contains(',') => format!("{column}=text"),
        ColumnType::Text => column.clone(),
        ColumnType::Number => format!("{column}=number"),
        ColumnType::Boolean => format!("{column}=boolean"),
        ColumnType::Json => format!("{column}=json"),
    };
    types.chunk_by(move |a, b| is_text(a) == is_text(b)).map(move |columns| {
        let option = if is_text(&columns[0]) { "--text" } else { "--types" };
        (option, columns.iter().map(part).collect::<Vec<_>>().join(","))
    })
}
