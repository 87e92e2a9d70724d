//! The forms of files, by their names.
//!
//! `.gz` and `.zst` at the end say that a file is packed. The ending before them says its form.

use std::path::Path;

/// Endings that promise a format that `export` does not write. Other programs would fail on NDJSON
/// with such a name.
const OTHER_FORMATS: [&str; 46] = [
    "7z", "accdb", "arrow", "avro", "br", "bz2", "cbor", "dbf", "doc", "docx", "duckdb", "feather",
    "geojson", "h5", "hdf5", "htm", "html", "lz4", "lzma", "mdb", "msgpack", "numbers", "ods",
    "odt", "orc", "parquet", "pdf", "pickle", "pkl", "psv", "rar", "sql", "sqlite", "sqlite3",
    "tar", "tgz", "toml", "xls", "xlsb", "xlsm", "xlsx", "xml", "xz", "yaml", "yml", "zip",
];

/// The form of a file of documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Form {
    /// One JSON object on each line.
    Ndjson,
    /// JSON in any arrangement. It is written as an array.
    Json,
    /// Rows of values. They are written with commas between the values.
    Csv,
    /// CSV with tabs between the values.
    Tsv,
    /// What `mongodump` writes. It is not written.
    Bson,
    /// An Excel workbook. It is not written.
    Xlsx,
}

/// How a file is packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    None,
    Gzip,
    Zstd,
}

impl Form {
    /// The form with this name, as in `--format csv`.
    pub fn named(name: &str) -> Option<Form> {
        match name {
            "ndjson" | "jsonl" => Some(Form::Ndjson),
            "json" => Some(Form::Json),
            "csv" => Some(Form::Csv),
            "tsv" => Some(Form::Tsv),
            "bson" => Some(Form::Bson),
            "xlsx" | "xlsm" => Some(Form::Xlsx),
            _ => None,
        }
    }

    /// The name of the form, as in `--format csv`.
    pub fn name(self) -> &'static str {
        match self {
            Form::Ndjson => "ndjson",
            Form::Json => "json",
            Form::Csv => "csv",
            Form::Tsv => "tsv",
            Form::Bson => "bson",
            Form::Xlsx => "xlsx",
        }
    }

    /// The form that the name of a file stands for; `None` if it says nothing.
    pub fn of(file: &str) -> Option<Form> {
        match ending(Packing::of(file).1).to_ascii_lowercase().as_str() {
            "tab" => Some(Form::Tsv),
            ending => Form::named(ending),
        }
    }

    /// The form in which `export` writes a file. `given` is the form that the user named. Also
    /// returns a note for the user, if the ending of the name does not say the form.
    ///
    /// # Errors
    ///
    /// A text that says what is written, for an ending that promises another format.
    pub(crate) fn to_write(
        file: &str,
        given: Option<Form>,
    ) -> Result<(Form, Option<String>), String> {
        let ending = ending(Packing::of(file).1);
        let is_other = OTHER_FORMATS.iter().any(|other| other.eq_ignore_ascii_case(ending));
        match given.or_else(|| Form::of(file)) {
            Some(form) if !matches!(form, Form::Bson | Form::Xlsx) => Ok((form, None)),
            None if !is_other => {
                // A device, a name without an ending, or one that ends with a date needs no note.
                let is_word = ending.starts_with(|c: char| c.is_ascii_alphabetic());
                let note = format!("{file} is written as NDJSON, one JSON value on each line");
                Ok((Form::Ndjson, is_word.then_some(note)))
            }
            _ => Err(format!(
                "this format is not written: {file}. Use a name with .ndjson, .json, .csv or .tsv, \
                 also with .gz or .zst; 'export' also takes --format ndjson, json, csv or tsv"
            )),
        }
    }

    /// The character between the values of a row; `None` for a form without rows.
    pub(crate) fn delimiter(self) -> Option<char> {
        match self {
            Form::Csv => Some(','),
            Form::Tsv => Some('\t'),
            Form::Ndjson | Form::Json | Form::Bson | Form::Xlsx => None,
        }
    }
}

impl Packing {
    /// How a file with this name is packed, and the name without that ending.
    pub(crate) fn of(file: &str) -> (Packing, &str) {
        let packed = [(".gz", Packing::Gzip), (".zst", Packing::Zstd)];
        let found = packed.iter().find_map(|(ending, packing)| {
            let start = file.len().checked_sub(ending.len())?;
            let has_ending = file.get(start..)?.eq_ignore_ascii_case(ending);
            has_ending.then(|| (*packing, &file[..start]))
        });
        found.unwrap_or((Packing::None, file))
    }
}

/// The text after the last dot of a name; empty if it has none.
fn ending(file: &str) -> &str {
    Path::new(file).extension().and_then(|ending| ending.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    //! Proves which form a name stands for.

    use super::{Form, Packing};

    #[test]
    fn the_ending_before_the_packing_decides() {
        for (file, form, packing) in [
            ("x.csv", Some(Form::Csv), Packing::None),
            ("x.CSV.GZ", Some(Form::Csv), Packing::Gzip),
            ("a.b/x.json.zst", Some(Form::Json), Packing::Zstd),
            ("x.jsonl", Some(Form::Ndjson), Packing::None),
            ("x.tab", Some(Form::Tsv), Packing::None),
            ("x.txt", None, Packing::None),
            ("-", None, Packing::None),
            ("gz", None, Packing::None),
            ("é", None, Packing::None),
        ] {
            assert_eq!((Form::of(file), Packing::of(file).0), (form, packing), "{file}");
        }
    }

    #[test]
    fn an_export_refuses_only_endings_that_promise_another_format() {
        for (file, form) in [
            ("-", Form::Ndjson),
            ("backup", Form::Ndjson),
            ("/dev/stdout", Form::Ndjson),
            ("films.2026-12-22", Form::Ndjson),
            ("x.json.gz", Form::Json),
            ("x.tsv", Form::Tsv),
        ] {
            assert_eq!(Form::to_write(file, None), Ok((form, None)), "{file}");
        }
        for file in ["x.txt", "x.BAK", "x.dump.gz", "x.csv.tmp"] {
            let (form, note) = Form::to_write(file, None).expect(file);
            assert!(form == Form::Ndjson && note.is_some(), "{file}");
        }
        for file in ["x.xlsx", "x.parquet", "x.XML", "x.tar.gz", "x.bson.gz"] {
            assert!(
                Form::to_write(file, None).is_err_and(|error| error.contains(".ndjson")),
                "{file}"
            );
            assert_eq!(Form::to_write(file, Some(Form::Csv)), Ok((Form::Csv, None)));
        }
    }
}
