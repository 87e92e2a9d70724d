//! Tables for a terminal: with a frame, and never wider than the screen.
//!
//! If not everything fits, the times and the version that PSDB adds are left out, then columns from
//! the right. The columns that stay share the width, and longer values are cut. The caller says
//! below the table what is left out.

use std::fmt::Write as _;

use anstyle::Style;
use serde_json::Value;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use super::layout::Colors;
use psdb::files::columns::Fields;

/// A column whose values are cut has at least this width.
const NARROWEST_COLUMN: usize = 12;
/// The frame takes three columns of the screen for each column of the table, and one at the end.
const FRAME: usize = 3;
const METADATA: [&str; 3] = ["_version", "_created_at", "_updated_at"];

/// A table, and what it does not show.
pub(super) struct Grid {
    pub(super) lines: Vec<String>,
    /// The names of the columns that do not fit.
    pub(super) left_out: Vec<String>,
}

/// One column of the table.
struct Column<'a> {
    name: &'a str,
    cells: Vec<String>,
    /// The width of its widest value, or of its name.
    widest: usize,
    is_number: bool,
    /// The width that it gets.
    width: usize,
}

/// Makes a table of documents. `names` are those of all columns.
pub(super) fn grid(names: &[String], rows: &[Fields], width: usize, colors: &Colors) -> Grid {
    let mut columns: Vec<Column<'_>> = names.iter().map(|name| column(name, rows)).collect();

    let fits = |columns: &[Column<'_>]| {
        let widths = columns.iter().map(|column| column.widest + FRAME);
        widths.sum::<usize>() < width
    };
    if !fits(&columns) {
        columns.retain(|column| !METADATA.contains(&column.name));
    }
    share_width(&mut columns, width);

    let is_left_out = |name: &&String| !columns.iter().any(|column| column.name == name.as_str());
    let left_out = names.iter().filter(is_left_out).cloned().collect();
    Grid { lines: lines(&columns, rows.len(), colors), left_out }
}

fn column<'a>(name: &'a str, rows: &[Fields]) -> Column<'a> {
    let cells: Vec<String> = rows.iter().map(|row| cell(row.get(name))).collect();
    let widest = cells.iter().map(|cell| cell.width()).chain([name.width()]).max().unwrap_or(0);
    let is_number = rows.iter().filter_map(|row| row.get(name)).all(Value::is_number);
    Column { name, cells, widest, is_number, width: 0 }
}

/// Decides how wide each column is, and removes those for which there is no place.
fn share_width(columns: &mut Vec<Column<'_>>, width: usize) {
    // Each column gets what it needs at least, from the left.
    let mut free = width.saturating_sub(1);
    let mut shown = 0;
    for column in columns.iter_mut() {
        column.width = column.widest.min(column.name.width().max(NARROWEST_COLUMN));
        if shown > 0 && column.width + FRAME > free {
            break;
        }
        free = free.saturating_sub(column.width + FRAME);
        shown += 1;
    }
    columns.truncate(shown);

    // The rest goes to the columns that need more. Those that need little are first, so that what
    // they leave goes to the others.
    let mut wide: Vec<&mut Column<'_>> =
        columns.iter_mut().filter(|column| column.widest > column.width).collect();
    wide.sort_by_key(|column| column.widest - column.width);
    let mut left = wide.len();
    for column in wide {
        let more = (column.widest - column.width).min(free / left);
        column.width += more;
        free -= more;
        left -= 1;
    }
}

/// The frame, the names and the values.
fn lines(columns: &[Column<'_>], rows: usize, colors: &Colors) -> Vec<String> {
    let frame = colors.dimmed;
    let border = |left: char, middle: char, right: char| {
        let parts: Vec<String> =
            columns.iter().map(|column| "─".repeat(column.width + FRAME - 1)).collect();
        format!("{frame}{left}{}{right}{frame:#}", parts.join(&middle.to_string()))
    };
    let line = |style: Style, text: &dyn Fn(&Column<'_>) -> String| {
        let mut line = format!("{frame}│{frame:#}");
        for column in columns {
            let text = padded(&text(column), column.width, column.is_number);
            // Writing to a String cannot fail.
            let _ = write!(line, " {style}{text}{style:#} {frame}│{frame:#}");
        }
        line
    };

    let mut lines = vec![border('┌', '┬', '┐')];
    lines.push(line(colors.name, &|column| column.name.to_owned()));
    lines.push(border('├', '┼', '┤'));
    lines.extend((0..rows).map(|row| line(Style::new(), &|column| column.cells[row].clone())));
    lines.push(border('└', '┴', '┘'));
    lines
}

/// The text with exactly this width: filled with spaces, or cut.
fn padded(text: &str, width: usize, align_right: bool) -> String {
    let mut cut = text.to_owned();
    if text.width() > width {
        cut.clear();
        for c in text.chars() {
            if cut.width() + c.width().unwrap_or(0) + 1 > width {
                break;
            }
            cut.push(c);
        }
        cut.push('…');
    }
    let spaces = " ".repeat(width.saturating_sub(cut.width()));
    if align_right { spaces + &cut } else { cut + &spaces }
}

/// A value on one line. Control characters would move the cursor.
fn cell(value: Option<&Value>) -> String {
    let text = match value {
        None => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    };
    text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    //! Proves that a table is never wider than the screen, and says what it leaves out.

    use unicode_width::UnicodeWidthStr as _;

    use super::grid;
    use crate::output::layout::Colors;
    use psdb::files::columns::{Columns, Fields, fields};

    fn films() -> (Vec<String>, Vec<Fields>) {
        let rows: Vec<Fields> = [
            concat!(
                r#"{"_id": "ran", "title": "Ran", "year": 1985, "plot": "A lord divides his realm "#,
                r#"among his three sons", "made": {"country": "Japan"}, "_version": 1}"#
            ),
            r#"{"_id": "ikiru", "title": "生きる\n", "year": 1952, "_version": 12}"#,
        ]
        .map(fields)
        .into();
        let mut columns = Columns::default();
        for row in &rows {
            columns.add(row);
        }
        (columns.in_order(), rows)
    }

    #[test]
    fn a_wide_screen_shows_everything() {
        let (names, rows) = films();
        let grid = grid(&names, &rows, 140, &Colors::NONE);
        assert!(grid.left_out.is_empty());
        assert_eq!(grid.lines.len(), 6, "{:#?}", grid.lines);
        assert!(grid.lines[3].contains("A lord divides his realm among his three sons"));
        assert!(
            grid.lines[3].contains(r#"{"country":"Japan"}"#) && grid.lines[4].contains("生きる")
        );
        assert!(
            grid.lines[3].ends_with("        1 │"),
            "numbers are at the right: {:?}",
            grid.lines
        );
    }

    #[test]
    fn no_line_is_wider_than_the_screen() {
        let (names, rows) = films();
        for width in 20..140 {
            let grid = grid(&names, &rows, width, &Colors::NONE);
            let widths: Vec<usize> = grid.lines.iter().map(|line| line.width()).collect();
            assert!(widths[0] <= width, "{width}: {:#?}", grid.lines);
            assert!(widths.iter().all(|other| *other == widths[0]), "{width}: {:#?}", grid.lines);
        }
        let narrow = grid(&names, &rows, 44, &Colors::NONE);
        assert_eq!(narrow.left_out, ["made", "_version"], "{:#?}", narrow.lines);
        assert!(narrow.lines[3].contains("A lord divi"), "{:#?}", narrow.lines);
    }
}
