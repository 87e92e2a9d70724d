//! Reads one column of a row group, entry by entry.
//!
//! An entry is a value or a null, with two levels. That of *definition* says how many of the
//! optional and repeated fields above it are there. That of *repetition* says which list goes on
//! with it; 0 begins a row.
//!
//! Invariant: the decoded entries are those of whole rows.

use std::sync::Arc;

use parquet::column::reader::{ColumnReader, ColumnReaderImpl, get_column_reader};
use parquet::data_type::DataType;
use parquet::errors::Result;
use parquet::file::metadata::RowGroupMetaData;

use super::pages::{CheckedPages, SharedFile};
use super::values::Stored;
use super::wrong;

/// About how many bytes of a row group are decoded at a time, and at most how many rows.
const BATCH_BYTES: u64 = 4 << 20;
const BATCH_ROWS: u64 = 1_024;
/// The most memory for one decoded entry, without its text.
const ENTRY_BYTES: u64 = 40;

/// A position in a column.
pub(super) struct ColumnCursor {
    values: Box<dyn Values>,
    batch_rows: usize,
    /// The level of definition of an entry that is not null.
    max_definition: i16,
    /// The levels of the decoded entries. There are none if all would be 0.
    definitions: Vec<i16>,
    repetitions: Vec<i16>,
    entries: usize,
    next_entry: usize,
    next_value: usize,
}

/// The decoded values of a column, whatever its type is.
trait Values: Send {
    /// Replaces them by those of the next rows, and returns the number of entries.
    fn read(&mut self, rows: usize, levels: [&mut Vec<i16>; 2]) -> Result<usize>;
    fn get(&self, position: usize) -> Option<Stored<'_>>;
}

struct Typed<T: DataType> {
    reader: ColumnReaderImpl<T>,
    values: Vec<T::T>,
    stored: fn(&T::T) -> Stored<'_>,
}

impl ColumnCursor {
    /// The beginning of each column of a row group.
    pub(super) fn all(file: &Arc<SharedFile>, group: &RowGroupMetaData) -> Result<Vec<Self>> {
        let rows = group.num_rows() as u64;
        let bytes = group.columns().iter().fold(0_u64, |sum, chunk| {
            let decoded = (chunk.num_values() as u64).saturating_mul(ENTRY_BYTES);
            sum.saturating_add(decoded).saturating_add(chunk.uncompressed_size() as u64)
        });
        let batch_rows = (BATCH_BYTES / (bytes / rows.max(1)).max(1)).clamp(1, BATCH_ROWS) as usize;

        let mut all = Vec::with_capacity(group.num_columns());
        for chunk in group.columns() {
            let pages = Box::new(CheckedPages::new(file, chunk, rows as usize)?);
            all.push(ColumnCursor {
                values: values_of(get_column_reader(chunk.column_descr_ptr(), pages)),
                batch_rows,
                max_definition: chunk.column_descr().max_def_level(),
                definitions: Vec::new(),
                repetitions: Vec::new(),
                entries: 0,
                next_entry: 0,
                next_value: 0,
            });
        }
        Ok(all)
    }

    /// Moves on to the next row, and returns whether there is one.
    pub(super) fn begin_row(&mut self) -> Result<bool> {
        if self.next_entry == self.entries {
            self.definitions.clear();
            self.repetitions.clear();
            let levels = [&mut self.definitions, &mut self.repetitions];
            self.entries = self.values.read(self.batch_rows, levels)?;
            (self.next_entry, self.next_value) = (0, 0);
        }
        if self.repeats(1) {
            return Err(wrong("the columns of a list have different lengths"));
        }
        Ok(self.next_entry < self.entries)
    }

    /// The level of definition of the next entry.
    pub(super) fn definition(&self) -> i16 {
        self.definitions.get(self.next_entry).copied().unwrap_or(0)
    }

    /// Whether the next entry belongs to the same list at this level as the last one.
    pub(super) fn repeats(&self, level: i16) -> bool {
        self.repetitions.get(self.next_entry).is_some_and(|own| *own >= level)
    }

    /// Takes the next entry, which has to be null.
    pub(super) fn take_null(&mut self) -> Result<()> {
        if self.next_entry == self.entries || self.definition() >= self.max_definition {
            return Err(wrong("the columns of a field differ in their nulls"));
        }
        self.next_entry += 1;
        Ok(())
    }

    /// Takes the next entry, which has to be a value.
    pub(super) fn take_value(&mut self) -> Result<Stored<'_>> {
        let is_value = self.next_entry < self.entries && self.definition() == self.max_definition;
        let value = self.values.get(self.next_value).filter(|_| is_value);
        self.next_entry += 1;
        self.next_value += 1;
        value.ok_or_else(|| wrong("a value is missing"))
    }
}

impl<T: DataType> Values for Typed<T> {
    fn read(&mut self, rows: usize, levels: [&mut Vec<i16>; 2]) -> Result<usize> {
        let [definitions, repetitions] = levels.map(Some);
        self.values.clear();
        let (_, _, entries) =
            self.reader.read_records(rows, definitions, repetitions, &mut self.values)?;
        Ok(entries)
    }

    fn get(&self, position: usize) -> Option<Stored<'_>> {
        self.values.get(position).map(self.stored)
    }
}

fn values_of(reader: ColumnReader) -> Box<dyn Values> {
    fn typed<T: DataType>(
        reader: ColumnReaderImpl<T>,
        stored: fn(&T::T) -> Stored<'_>,
    ) -> Box<dyn Values> {
        Box::new(Typed { reader, values: Vec::new(), stored })
    }

    match reader {
        ColumnReader::BoolColumnReader(it) => typed(it, |value| Stored::Boolean(*value)),
        ColumnReader::Int32ColumnReader(it) => typed(it, |value| Stored::Int32(*value)),
        ColumnReader::Int64ColumnReader(it) => typed(it, |value| Stored::Int64(*value)),
        ColumnReader::Int96ColumnReader(it) => typed(it, |value| Stored::Int96(value.data())),
        ColumnReader::FloatColumnReader(it) => typed(it, |value| Stored::Float(*value)),
        ColumnReader::DoubleColumnReader(it) => typed(it, |value| Stored::Double(*value)),
        ColumnReader::ByteArrayColumnReader(it) => typed(it, |value| Stored::Bytes(value.data())),
        ColumnReader::FixedLenByteArrayColumnReader(it) => {
            typed(it, |value| Stored::Bytes(value.data()))
        }
    }
}
