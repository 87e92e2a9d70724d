//! The formats of files, by their names.
//!
//! `.gz` and `.zst` at the end say that a file is compressed. The ending before them says its
//! format.

use std::path::Path;

/// Endings that promise a format that `export` does not write. Other programs would fail on NDJSON
/// with such a name.
const OTHER_FORMATS: [&str; 45] = [
    "7z", "accdb", "arrow", "avro", "br", "bz2", "cbor", "dbf", "doc", "docx", "duckdb", "feather",
    "geojson", "h5", "hdf5", "htm", "html", "lz4", "lzma", "mdb", "msgpack", "numbers", "ods",
    "odt", "orc", "pdf", "pickle", "pkl", "psv", "rar", "sql", "sqlite", "sqlite3", "tar", "tgz",
    "toml", "xls", "xlsb", "xlsm", "xlsx", "xml", "xz", "yaml", "yml", "zip",
];

/// The format of a file of documents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileFormat {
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
    /// Apache Parquet. It needs the feature `parquet`.
    Parquet,
}

/// How a file is compressed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FileCompression {
    None,
    Gzip,
    Zstd,
}

impl FileFormat {
    /// The format with this name, as in `--format csv`.
    pub fn named(name: &str) -> Option<FileFormat> {
        match name {
            "ndjson" | "jsonl" => Some(FileFormat::Ndjson),
            "json" => Some(FileFormat::Json),
            "csv" => Some(FileFormat::Csv),
            "tsv" => Some(FileFormat::Tsv),
            "bson" => Some(FileFormat::Bson),
            "xlsx" | "xlsm" => Some(FileFormat::Xlsx),
            "parquet" => Some(FileFormat::Parquet),
            _ => None,
        }
    }

    /// The name of the format, as in `--format csv`.
    pub fn name(self) -> &'static str {
        match self {
            FileFormat::Ndjson => "ndjson",
            FileFormat::Json => "json",
            FileFormat::Csv => "csv",
            FileFormat::Tsv => "tsv",
            FileFormat::Bson => "bson",
            FileFormat::Xlsx => "xlsx",
            FileFormat::Parquet => "parquet",
        }
    }

    /// The format that the name of a file stands for; `None` if it says nothing.
    pub fn of(file: &str) -> Option<FileFormat> {
        match ending(FileCompression::of(file).1).to_ascii_lowercase().as_str() {
            "tab" => Some(FileFormat::Tsv),
            ending => FileFormat::named(ending),
        }
    }

    /// The format in which `export` writes a file. `given` is the format that the user named. Also
    /// returns a note for the user, if the ending of the name does not say the format.
    ///
    /// # Errors
    ///
    /// A text that says what is written, for an ending that promises another format.
    pub(crate) fn to_write(
        file: &str,
        given: Option<FileFormat>,
    ) -> Result<(FileFormat, Option<String>), String> {
        let ending = ending(FileCompression::of(file).1);
        let is_other = OTHER_FORMATS.iter().any(|other| other.eq_ignore_ascii_case(ending));
        match given.or_else(|| FileFormat::of(file)) {
            Some(FileFormat::Parquet) if cfg!(not(feature = "parquet")) => {
                Err("this program is built without the feature 'parquet' of psdb".to_owned())
            }
            Some(format) if !matches!(format, FileFormat::Bson | FileFormat::Xlsx) => {
                Ok((format, None))
            }
            None if !is_other => {
                // A device, a name without an ending, or one that ends with a date needs no note.
                let is_word = ending.starts_with(|c: char| c.is_ascii_alphabetic());
                let note = format!("{file} is written as NDJSON, one JSON value on each line");
                Ok((FileFormat::Ndjson, is_word.then_some(note)))
            }
            _ => Err(format!(
                "this format is not written: {file}. Use a name with .ndjson, .json, .csv, .tsv or \
                 .parquet, also with .gz or .zst; 'export' also takes --format with these names"
            )),
        }
    }

    /// The character between the values of a row; `None` for a format without rows.
    pub(crate) fn delimiter(self) -> Option<char> {
        match self {
            FileFormat::Csv => Some(','),
            FileFormat::Tsv => Some('\t'),
            _ => None,
        }
    }
}

impl FileCompression {
    /// How a file with this name is compressed, and the name without that ending.
    pub(crate) fn of(file: &str) -> (FileCompression, &str) {
        let compressed = [(".gz", FileCompression::Gzip), (".zst", FileCompression::Zstd)];
        let found = compressed.iter().find_map(|(ending, compression)| {
            let start = file.len().checked_sub(ending.len())?;
            let has_ending = file.get(start..)?.eq_ignore_ascii_case(ending);
            has_ending.then(|| (*compression, &file[..start]))
        });
        found.unwrap_or((FileCompression::None, file))
    }
}

/// The text after the last dot of a name; empty if it has none.
fn ending(file: &str) -> &str {
    Path::new(file).extension().and_then(|ending| ending.to_str()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    //! Proves which format a name stands for.

    use super::{FileCompression, FileFormat};

    #[test]
    fn the_ending_before_the_compression_decides() {
        for (file, format, compression) in [
            ("x.csv", Some(FileFormat::Csv), FileCompression::None),
            ("x.CSV.GZ", Some(FileFormat::Csv), FileCompression::Gzip),
            ("a.b/x.json.zst", Some(FileFormat::Json), FileCompression::Zstd),
            ("x.jsonl", Some(FileFormat::Ndjson), FileCompression::None),
            ("x.tab", Some(FileFormat::Tsv), FileCompression::None),
            ("x.txt", None, FileCompression::None),
            ("-", None, FileCompression::None),
            ("gz", None, FileCompression::None),
            ("é", None, FileCompression::None),
        ] {
            assert_eq!(
                (FileFormat::of(file), FileCompression::of(file).0),
                (format, compression),
                "{file}"
            );
        }
    }

    #[test]
    fn an_export_refuses_only_endings_that_promise_another_format() {
        for (file, format) in [
            ("-", FileFormat::Ndjson),
            ("backup", FileFormat::Ndjson),
            ("/dev/stdout", FileFormat::Ndjson),
            ("films.2026-12-22", FileFormat::Ndjson),
            ("x.json.gz", FileFormat::Json),
            ("x.tsv", FileFormat::Tsv),
        ] {
            assert_eq!(FileFormat::to_write(file, None), Ok((format, None)), "{file}");
        }
        for file in ["x.txt", "x.BAK", "x.dump.gz", "x.csv.tmp"] {
            let (format, note) = FileFormat::to_write(file, None).expect(file);
            assert!(format == FileFormat::Ndjson && note.is_some(), "{file}");
        }
        for file in ["x.xlsx", "x.feather", "x.XML", "x.tar.gz", "x.bson.gz"] {
            assert!(
                FileFormat::to_write(file, None).is_err_and(|error| error.contains(".ndjson")),
                "{file}"
            );
            assert_eq!(
                FileFormat::to_write(file, Some(FileFormat::Csv)),
                Ok((FileFormat::Csv, None))
            );
        }
    }
}
