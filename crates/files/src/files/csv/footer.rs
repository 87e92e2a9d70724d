//! Leaves out the last rows of a table.
//!
//! The end of a text is not known before it is read. So a row is held until as many rows have
//! followed it as the footer has. Empty rows do not count, and rows that cannot be read do.

use std::collections::VecDeque;
use std::io;

use super::rows::{CsvRow, CsvRowError, CsvRowReader};

/// The most memory for the rows that are held.
const MAX_HELD_BYTES: usize = 64 << 20;

/// The rows that may be the footer.
#[derive(Default)]
pub(super) struct Footer {
    rows: u64,
    held: VecDeque<Result<CsvRow, CsvRowError>>,
    held_bytes: usize,
    /// The row that was returned last.
    current: CsvRow,
}

impl Footer {
    pub(super) fn of(rows: u64) -> Footer {
        Footer { rows, ..Footer::default() }
    }

    /// The next row of `reader` above the footer; `None` at the end. It may be a blank one.
    pub(super) fn next_row<'a>(
        &'a mut self,
        reader: &'a mut CsvRowReader,
        is_blank: impl Fn(&CsvRow) -> bool,
    ) -> io::Result<Option<Result<&'a CsvRow, CsvRowError>>> {
        if self.rows == 0 {
            return reader.next_row();
        }

        while self.held.len() as u64 <= self.rows {
            let row = match reader.next_row()? {
                None => return Ok(None),
                Some(Ok(row)) if is_blank(row) => continue,
                Some(row) => row.cloned(),
            };
            self.held_bytes += size_bytes(&row);
            self.held.push_back(row);
            if self.held_bytes > MAX_HELD_BYTES {
                let limit = MAX_HELD_BYTES >> 20;
                let reason =
                    format!("--skip-footer holds more than {limit} MiB of rows; use --range");
                return Err(io::Error::new(io::ErrorKind::InvalidInput, reason));
            }
        }

        let Some(row) = self.held.pop_front() else { return Ok(None) };
        self.held_bytes -= size_bytes(&row);
        Ok(Some(row.map(|row| {
            self.current = row;
            &self.current
        })))
    }
}

fn size_bytes(row: &Result<CsvRow, CsvRowError>) -> usize {
    size_of_val(row) + row.as_ref().map_or_else(|error| error.reason.len(), CsvRow::heap_bytes)
}
