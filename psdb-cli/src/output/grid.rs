//! Tables for a terminal: with a frame, and never wider than the screen.
//!
//! If not everything fits, the times and the version that PSDB adds are left out, then generated
//! ids show only their end, then columns are left out from the right. The columns that stay share
//! the width, and longer values are cut. The caller says below the table what is missing.

use std::fmt::Write as _;

use anstyle::Style;
use serde_json::Value;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use super::controls::one_line;
use super::layout::Colors;
use psdb::internal::files::columns::Fields;

/// A column whose values are cut has at least this width.
const NARROWEST_COLUMN: usize = 12;
/// A longer name is cut if there is no room for it.
const WIDEST_HEAD: usize = 60;
/// The frame takes three columns of the screen for each column of the table, and one at the end.
const FRAME: usize = 3;
/// How many characters at the end of a generated id are shown. Its beginning is only the time.
const ID_END: usize = 6;
const METADATA: [&str; 3] = ["_version", "_created_at", "_updated_at"];

/// A table, and what it does not show.
pub(super) struct Grid {
    pub(super) lines: Vec<String>,
    /// The names of the columns that do not fit.
    pub(super) left_out: Vec<String>,
    /// Whether generated ids show only their end.
    pub(super) has_short_ids: bool,
}

/// One column of the table.
struct Column<'a> {
    name: &'a str,
    /// The name as it is printed.
    head: String,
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
    let is_crowded = !fits(&columns);
    let ids = columns.iter_mut().find(|column| column.name == "_id").filter(|_| is_crowded);
    let has_short_ids = ids.is_some_and(shorten_ids);
    share_width(&mut columns, width);

    let is_left_out = |name: &&String| !columns.iter().any(|column| column.name == name.as_str());
    let left_out = names.iter().filter(is_left_out).cloned().collect();
    Grid { lines: lines(&columns, rows.len(), colors), left_out, has_short_ids }
}

fn column<'a>(name: &'a str, rows: &[Fields]) -> Column<'a> {
    let cells: Vec<String> = rows.iter().map(|row| cell(row.get(name))).collect();
    let head = one_line(name).into_owned();
    let is_number = rows.iter().filter_map(|row| row.get(name)).all(Value::is_number);
    Column { name, widest: widest(&head, &cells), head, cells, is_number, width: 0 }
}

fn widest(head: &str, cells: &[String]) -> usize {
    cells.iter().map(|cell| cell.width()).fold(head.width(), usize::max)
}

/// Keeps only the end of each id that is a UUID. Returns whether there is one.
fn shorten_ids(column: &mut Column<'_>) -> bool {
    let is_uuid = |id: &str| {
        id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
            && id.bytes().all(|byte| byte == b'-' || byte.is_ascii_hexdigit())
    };
    let mut has_one = false;
    for id in column.cells.iter_mut().filter(|id| is_uuid(id)) {
        id.replace_range(..id.len() - ID_END, "…");
        has_one = true;
    }
    column.widest = widest(&column.head, &column.cells);
    has_one
}

/// Decides how wide each column is, and removes those for which there is no place.
fn share_width(columns: &mut Vec<Column<'_>>, width: usize) {
    // Each column gets what it needs at least, from the left.
    let mut free = width.saturating_sub(1);
    let mut shown = 0;
    for column in columns.iter_mut() {
        column.width = column.widest.min(column.head.width().clamp(NARROWEST_COLUMN, WIDEST_HEAD));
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
    lines.push(line(colors.name, &|column| column.head.clone()));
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
    one_line(&text.replace(['\n', '\r', '\t'], " ")).into_owned()
}

#[cfg(test)]
mod tests {
    //! Proves that a table is never wider than the screen, and says what it leaves out.

    use unicode_width::UnicodeWidthStr as _;

    use super::grid;
    use crate::output::layout::Colors;
    use psdb::internal::files::columns::{Columns, Fields, fields};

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
    fn a_generated_id_gives_way_to_the_fields_of_the_user() {
        let id = "01a2b3c8-5b30-7494-9a43-1a3cf03796d8";
        let plot = "A lord divides his realm among his three sons";
        let rows = [fields(&format!(r#"{{"_id": "{id}", "plot": "{plot}"}}"#))];
        let names = ["_id", "plot"].map(str::to_owned);
        for (width, shown) in [(100, id), (60, "…3796d8")] {
            let grid = grid(&names, &rows, width, &Colors::NONE);
            assert_eq!(grid.lines[3], format!("│ {shown} │ {plot} │"));
            assert_eq!(grid.has_short_ids, shown != id);
        }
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
