//! Formats tables, sizes, numbers and times for people.

use std::fmt::Write as _;
use std::time::Duration;

pub(crate) use psdb::internal::duration::{AGE_UNITS, age};
pub(crate) use psdb::internal::types::counted;
use unicode_width::UnicodeWidthStr as _;

/// A cell with more characters does not widen its column. It moves only the rest of its own row.
const WIDEST_COLUMN: usize = 120;

/// Formats rows under a header line. Columns have two spaces between them, and numbers are aligned
/// to the right.
pub(crate) fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let columns = 0..head.len();
    let cell = |row: &[String], column: usize| row.get(column).cloned().unwrap_or_default();

    // Find the width and the alignment of each column.
    let widths: Vec<usize> = columns
        .clone()
        .map(|column| {
            let lengths = rows.iter().map(|row| cell(row, column).chars().count());
            let lengths = lengths.chain([head[column].chars().count()]);
            lengths.filter(|length| *length <= WIDEST_COLUMN).max().unwrap_or(0)
        })
        .collect();
    let align_right: Vec<bool> = columns
        .map(|column| {
            let is_number = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
            rows.iter().all(|row| is_number(&cell(row, column)))
        })
        .collect();

    let line = |cells: &[String]| {
        let mut line = String::new();
        for (column, width) in widths.iter().enumerate() {
            let gap = if column == 0 { "" } else { "  " };
            let text = cell(cells, column);
            // Writing to a String cannot fail.
            let _ = if align_right[column] {
                write!(line, "{gap}{text:>width$}")
            } else {
                write!(line, "{gap}{text:width$}")
            };
        }
        line.truncate(line.trim_end().len());
        line
    };

    let head: Vec<String> = head.iter().map(ToString::to_string).collect();
    std::iter::once(line(&head))
        .chain(rows.iter().map(|row| line(row)))
        .collect::<Vec<_>>()
        .join("\n")
}

/// Formats a number of bytes in a suitable unit, such as `1.5 KiB`.
pub(crate) fn bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut scaled = bytes as f64;
    let mut unit = 0;
    while scaled >= 1024.0 && unit + 1 < UNITS.len() {
        scaled /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} B") } else { format!("{scaled:.1} {}", UNITS[unit]) }
}

/// Formats a number with a comma between thousands, such as `3,201`.
pub(crate) fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::with_capacity(digits.len() * 4 / 3);
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A number with commas between thousands, and what it counts. `things` is the plural.
pub(crate) fn plural(count: u64, things: &str) -> String {
    if count == 1 { counted(count, things) } else { format!("{} {things}", grouped(count)) }
}

/// Formats how long a command took, such as `4 ms` or `2.3 s`.
pub(crate) fn elapsed(time: Duration) -> String {
    match time.as_millis() {
        0 => "under 1 ms".to_owned(),
        millis @ 1..1_000 => format!("{millis} ms"),
        _ => format!("{:.1} s", time.as_secs_f64()),
    }
}

/// Breaks a text between words into lines of at most `width` columns. A longer word has a line of
/// its own.
pub(crate) fn wrapped(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        match lines.last_mut() {
            Some(line) if line.width() + 1 + word.width() <= width => {
                line.push(' ');
                line.push_str(word);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Breaks the paragraphs of a text into lines of at most `width` columns. Indented lines are
/// examples or lists, and stay as they are.
pub(crate) fn paragraphs(text: &str, width: usize) -> String {
    let lines = text.lines().flat_map(|line| {
        if line.starts_with(' ') { vec![line.to_owned()] } else { wrapped(line, width) }
    });
    lines.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    //! Proves that the columns of tables are aligned, and the form of sizes, numbers and times.

    use std::time::Duration;

    use super::{bytes, elapsed, grouped, paragraphs, plural, table, wrapped};

    #[test]
    fn columns_are_aligned() {
        let rows = [
            vec!["worker-1".to_string(), "alive".to_string(), "5".to_string()],
            vec!["w".to_string(), "dead".to_string(), "12345".to_string()],
        ];
        assert_eq!(
            table(&["worker", "status", "docs"], &rows),
            "worker    status   docs\nworker-1  alive       5\nw         dead    12345"
        );
        assert_eq!(table(&["a", "b"], &[]), "a  b");
    }

    #[test]
    fn a_very_long_cell_does_not_widen_its_column() {
        let long = "k".repeat(70_000);
        let rows = [vec![long.clone(), "x".into()], vec!["ab".into(), "y".into()]];
        assert_eq!(table(&["a", "b"], &rows), format!("a   b\n{long}  x\nab  y"));
        assert_eq!(table(&[&long, "b"], &rows[1..]), format!("{long}  b\nab  y"));
    }

    #[test]
    fn sizes_have_units() {
        assert_eq!(bytes(0), "0 B");
        assert_eq!(bytes(1023), "1023 B");
        assert_eq!(bytes(1536), "1.5 KiB");
        assert_eq!(bytes(u64::MAX), "16777216.0 TiB");
    }

    #[test]
    fn numbers_and_times_are_short() {
        for (number, text) in
            [(0, "0"), (999, "999"), (1_000, "1,000"), (u64::MAX, "18,446,744,073,709,551,615")]
        {
            assert_eq!(grouped(number), text);
        }
        assert_eq!(
            (plural(1, "documents"), plural(0, "values")),
            ("1 document".into(), "0 values".into())
        );
        let times = [(0, "under 1 ms"), (17, "17 ms"), (2_340, "2.3 s")];
        for (millis, text) in times {
            assert_eq!(elapsed(Duration::from_millis(millis)), text);
        }
    }

    #[test]
    fn lines_are_broken_between_words() {
        assert_eq!(wrapped("one two three four", 9), ["one two", "three", "four"]);
        assert_eq!(wrapped("extraordinary x", 5), ["extraordinary", "x"]);
        assert_eq!(paragraphs("a b c\n\n  d  e f", 3), "a b\nc\n\n  d  e f");
    }
}
