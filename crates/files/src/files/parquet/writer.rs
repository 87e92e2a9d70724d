//! Writes documents as Parquet, with a column for each field at the top level.
//!
//! A column has the type that all of its values have. Integers beside other numbers are floats. Any
//! other mixture, arrays and objects are JSON. So all documents are read once before, as for CSV.
//!
//! Parquet has null, but no missing field. The file lists the columns in which no document had
//! null, so that an import leaves their fields out again.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::Arc;

use parquet::basic::{Compression, LogicalType, Repetition, Type as Physical};
use parquet::data_type::{BoolType, ByteArray, ByteArrayType, DoubleType, Int64Type};
use parquet::errors::Result;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedColumnWriter, SerializedFileWriter};
use parquet::schema::types::Type;
use serde_json::Value;

use super::MISSING_KEY;
use crate::files::FileError;
use crate::files::columns::{Columns, fields};
use crate::files::csv::notes::shown;

/// A row group ends with this many rows, or when its values take this much memory.
const GROUP_ROWS: u32 = 128 << 10;
const GROUP_BYTES: usize = 32 << 20;
/// The most memory for a value without its text.
const VALUE_BYTES: usize = 64;
/// The description of each column in each row group stays in memory until the end.
const MAX_COLUMNS: usize = 10_000;
/// Up to here, a float can be each integer.
const MAX_EXACT: u64 = 1 << 53;

/// Finds the columns of a file, and their types.
#[derive(Default)]
pub(crate) struct ParquetSurvey {
    columns: Columns,
    seen: HashMap<String, Seen>,
}

/// What the values of a field have shown.
#[derive(Clone, Copy)]
struct Seen {
    /// For each of [`Kind::ALL`], whether it can store all of them.
    fitting: [bool; Kind::ALL.len()],
    has_null: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Text,
    Boolean,
    Signed,
    Unsigned,
    Float,
    Json,
}

/// A Parquet file that is being written.
pub(crate) struct ParquetWriter {
    /// Its bytes are passed on after each row group.
    file: SerializedFileWriter<Vec<u8>>,
    positions: HashMap<String, usize>,
    columns: Vec<Column>,
    /// The size of the present row group.
    rows: u32,
    bytes: usize,
}

/// The values of a column in the present row group. Only the list of its kind has any.
struct Column {
    kind: Kind,
    /// The rows that have a value. Most documents may lack a field, so nulls take no memory.
    rows: Vec<u32>,
    booleans: Vec<bool>,
    integers: Vec<i64>,
    floats: Vec<f64>,
    texts: Vec<ByteArray>,
}

impl ParquetSurvey {
    /// Adds one more document.
    pub(crate) fn add(&mut self, document: &str) {
        if self.seen.len() > MAX_COLUMNS {
            return;
        }
        let fields = fields(document);
        self.columns.add(&fields);
        for (name, value) in fields {
            let seen = self.seen.entry(name).or_insert(Seen::NOTHING);
            seen.has_null |= value.is_null();
            for (fits, kind) in seen.fitting.iter_mut().zip(Kind::ALL) {
                *fits &= value.is_null() || kind.stores(&value);
            }
        }
    }

    /// The writer for all documents that were added.
    pub(crate) fn writer(self) -> Result<ParquetWriter, FileError> {
        if self.seen.len() > MAX_COLUMNS {
            return Err(FileError::Options(format!(
                "the documents have more than {MAX_COLUMNS} different fields, which is too many \
                 for Parquet; select some of them, or write NDJSON"
            )));
        }
        let mut names = self.columns.in_order();
        // Other programs read no file without a column.
        if names.is_empty() {
            names.push("_id".to_owned());
        }
        let seen = |name: String| (self.seen.get(&name).copied().unwrap_or(Seen::NOTHING), name);
        let columns: Vec<_> = names.into_iter().map(seen).collect();
        ParquetWriter::new(&columns).map_err(|error| FileError::Write(io::Error::other(error)))
    }
}

impl Seen {
    const NOTHING: Seen = Seen { fitting: [true; Kind::ALL.len()], has_null: false };

    fn kind(self) -> Kind {
        let mut kinds = Kind::ALL.into_iter().zip(self.fitting);
        kinds.find(|(_, fits)| *fits).map_or(Kind::Json, |(kind, _)| kind)
    }
}

impl Kind {
    /// The kinds before JSON, which stores everything. The first that fits is taken.
    const ALL: [Kind; 5] = [Kind::Text, Kind::Boolean, Kind::Signed, Kind::Unsigned, Kind::Float];

    fn stores(self, value: &Value) -> bool {
        match self {
            Kind::Text => value.is_string(),
            Kind::Boolean => value.is_boolean(),
            Kind::Signed => value.is_i64(),
            Kind::Unsigned => value.is_u64(),
            Kind::Float => {
                value.is_f64() || value.as_i64().is_some_and(|it| it.unsigned_abs() <= MAX_EXACT)
            }
            Kind::Json => true,
        }
    }

    fn field(self, name: &str) -> Result<Type> {
        let (physical, logical) = match self {
            Kind::Text => (Physical::BYTE_ARRAY, Some(LogicalType::String)),
            Kind::Boolean => (Physical::BOOLEAN, None),
            Kind::Signed => (Physical::INT64, None),
            Kind::Unsigned => (Physical::INT64, Some(LogicalType::integer(64, false))),
            Kind::Float => (Physical::DOUBLE, None),
            Kind::Json => (Physical::BYTE_ARRAY, Some(LogicalType::Json)),
        };
        let field = Type::primitive_type_builder(name, physical).with_logical_type(logical);
        field.with_repetition(Repetition::OPTIONAL).build()
    }
}

impl ParquetWriter {
    fn new(columns: &[(Seen, String)]) -> Result<ParquetWriter> {
        let fields = columns.iter().map(|(seen, name)| seen.kind().field(name).map(Arc::new));
        let schema = Type::group_type_builder("schema").with_fields(fields.collect::<Result<_>>()?);
        let without_null = columns.iter().filter(|(seen, _)| !seen.has_null);
        let missing: Value = without_null.map(|(_, name)| name.as_str()).collect();
        let properties = WriterProperties::builder()
            .set_compression(Compression::SNAPPY)
            .set_key_value_metadata(Some(vec![KeyValue::new(
                MISSING_KEY.into(),
                missing.to_string(),
            )]))
            .build();

        Ok(ParquetWriter {
            file: SerializedFileWriter::new(Vec::new(), schema.build()?.into(), properties.into())?,
            positions: columns.iter().map(|(_, name)| name.clone()).zip(0..).collect(),
            columns: columns.iter().map(|(seen, _)| Column::new(seen.kind())).collect(),
            rows: 0,
            bytes: 0,
        })
    }

    /// Adds a document, and writes a row group if that is full.
    pub(crate) fn put(&mut self, target: &mut dyn Write, document: &str) -> io::Result<()> {
        for (name, value) in fields(document).into_iter().filter(|(_, value)| !value.is_null()) {
            let column = self.positions.get(&name).map(|position| &mut self.columns[*position]);
            let Some(column) = column.filter(|column| column.kind.stores(&value)) else {
                return Err(io::Error::other(format!(
                    "the field {} has become new or of another type while it was exported; try \
                     again, or export a snapshot",
                    shown(name)
                )));
            };
            column.push(self.rows, value);
            self.bytes += VALUE_BYTES;
        }
        self.rows += 1;
        self.bytes += document.len();

        if self.rows == GROUP_ROWS || self.bytes >= GROUP_BYTES {
            self.end_group().map_err(io::Error::other)?;
            self.file.flush()?;
            target.write_all(&std::mem::take(self.file.inner_mut()))?;
        }
        Ok(())
    }

    /// Writes the last row group, and the description of the file.
    pub(crate) fn finish(mut self, target: &mut dyn Write) -> io::Result<()> {
        if self.rows > 0 {
            self.end_group().map_err(io::Error::other)?;
        }
        target.write_all(&self.file.into_inner().map_err(io::Error::other)?)
    }

    fn end_group(&mut self) -> Result<()> {
        let mut group = self.file.next_row_group()?;
        for column in &mut self.columns {
            let Some(mut writer) = group.next_column()? else { break };
            std::mem::replace(column, Column::new(column.kind)).write(self.rows, &mut writer)?;
            writer.close()?;
        }
        (self.rows, self.bytes) = (0, 0);
        group.close().map(drop)
    }
}

impl Column {
    fn new(kind: Kind) -> Column {
        let (rows, booleans, integers, floats, texts) = Default::default();
        Column { kind, rows, booleans, integers, floats, texts }
    }

    /// Adds a value that its kind stores.
    fn push(&mut self, row: u32, value: Value) {
        self.rows.push(row);
        match (self.kind, value) {
            (Kind::Text, Value::String(text)) => self.texts.push(text.into_bytes().into()),
            (Kind::Boolean, value) => self.booleans.extend(value.as_bool()),
            (Kind::Signed, value) => self.integers.extend(value.as_i64()),
            (Kind::Unsigned, value) => self.integers.extend(value.as_u64().map(u64::cast_signed)),
            (Kind::Float, value) => self.floats.extend(value.as_f64()),
            (Kind::Text | Kind::Json, value) => {
                self.texts.push(value.to_string().into_bytes().into());
            }
        }
    }

    fn write(self, rows: u32, writer: &mut SerializedColumnWriter<'_>) -> Result<usize> {
        let mut levels = vec![0; rows as usize];
        for row in self.rows {
            levels[row as usize] = 1;
        }
        let levels = Some(&levels[..]);
        match self.kind {
            Kind::Boolean => writer.typed::<BoolType>().write_batch(&self.booleans, levels, None),
            Kind::Signed | Kind::Unsigned => {
                writer.typed::<Int64Type>().write_batch(&self.integers, levels, None)
            }
            Kind::Float => writer.typed::<DoubleType>().write_batch(&self.floats, levels, None),
            Kind::Text | Kind::Json => {
                writer.typed::<ByteArrayType>().write_batch(&self.texts, levels, None)
            }
        }
    }
}
