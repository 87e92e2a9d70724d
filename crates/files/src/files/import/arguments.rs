//! Reads the options of an import from text, as the shell and a node get them.

use super::{ImportOptions, OnConflict};
use crate::files::{ColumnType, FileFormat, Header, Mark};

/// A value, or a text that says what is wrong with it.
type Parsed<T> = Result<T, String>;

/// Sets the option that the shell calls `name`. It calls `value` if the option has one.
pub fn set_import_option(
    options: &mut ImportOptions,
    name: &str,
    value: &mut dyn FnMut() -> Parsed<String>,
) -> Parsed<()> {
    const HEADER: &str = "--header-line' or '--no-header";
    let csv = &mut options.csv;
    match name {
        "--format" => once(&mut options.format, Some(format_of_option(&value()?)?), name)?,
        "--encoding" => once(&mut options.encoding, Some(value()?), name)?,

        // Columns and their values.
        "--text" => {
            let as_text = |column: &str| (column.trim().into(), ColumnType::Text);
            csv.types.extend(value()?.split(',').map(as_text));
        }
        "--types" => csv.types.extend(types(&value()?)?),
        "--delimiter" => once(&mut csv.delimiter, Some(character(name, &value()?)?), name)?,
        "--quote" => once(&mut csv.quote, mark(name, &value()?)?, name)?,
        "--header-line" => {
            once(&mut csv.header, Header::Line(number(name, &value()?)?), HEADER)?;
        }
        "--no-header" => once(&mut csv.header, Header::None, HEADER)?,
        "--header-rows" => once(&mut csv.header_rows, Some(number(name, &value()?)?), name)?,
        "--skip-footer" => once(&mut csv.skip_footer, number(name, &value()?)?, name)?,
        "--range" => once(&mut csv.range, Some(value()?), name)?,
        "--amounts" => csv.amounts = true,
        "--decimal" => once(&mut csv.decimal, Some(character(name, &value()?)?), name)?,
        "--thousands" => once(&mut csv.thousands, mark(name, &value()?)?, name)?,
        "--null" => {
            let words = value()?;
            let words = words.split(',').map(str::trim).filter(|word| !word.is_empty());
            csv.null_words.get_or_insert_default().extend(words.map(str::to_owned));
        }

        // JSON and workbooks.
        "--features" => options.features = true,
        "--path" => once(&mut options.path, Some(value()?), name)?,
        "--sheet" => once(&mut options.sheet, Some(value()?), name)?,
        "--keep-extended-json" => options.keep_extended_json = true,
        "--nan-as-text" => options.nan_as_text = true,

        // How the documents are stored.
        "--sort" => options.sort = true,
        "--skip" => options.skip = number(name, &value()?)?,
        "--on-conflict" => {
            let value = value()?;
            options.on_conflict = OnConflict::named(&value).ok_or_else(|| {
                format!("'--on-conflict' is error, skip, replace or merge, not '{value}'")
            })?;
        }
        "--stop-on-error" => options.stop_on_error = true,
        "--keep-metadata" => options.keep_metadata = true,
        _ => return Err(format!("there is no option '{name}'")),
    }
    Ok(())
}

/// Reads the value of `--format`.
pub fn format_of_option(value: &str) -> Parsed<FileFormat> {
    FileFormat::named(value).ok_or_else(|| {
        format!("'--format' is ndjson, json, csv, tsv, parquet, xlsx or bson, not '{value}'")
    })
}

/// Sets an option that still has its default.
fn once<T: Default + PartialEq>(slot: &mut T, value: T, option: &str) -> Parsed<()> {
    let is_first = std::mem::replace(slot, value) == T::default();
    if is_first { Ok(()) } else { Err(format!("'{option}' is given twice")) }
}

fn number(option: &str, text: &str) -> Parsed<u64> {
    let number = text.parse().ok().filter(|_| !text.starts_with('+'));
    number.ok_or_else(|| format!("'{option}' needs a whole number, not '{text}'"))
}

/// Reads one character, or the name of one that is hard to type.
fn character(option: &str, text: &str) -> Parsed<char> {
    match text {
        "tab" | "\\t" => Ok('\t'),
        "space" => Ok(' '),
        _ => text.parse().map_err(|_| format!("'{option}' is one character, not '{text}'")),
    }
}

/// Reads a character, or `none`.
fn mark(option: &str, text: &str) -> Parsed<Mark> {
    if text == "none" { Ok(Mark::None) } else { character(option, text).map(Mark::Char) }
}

/// Reads `COLUMN=TYPE,...`. The name of a column may have commas.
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
    let mut has_type = false;
    let ends_part = |c: char| {
        has_type |= c == '=';
        c == ',' && std::mem::take(&mut has_type)
    };
    text.split(ends_part).map(one).collect()
}
