//! Names the columns of a table after the cells of its header.
//!
//! ```text
//! Region,Sales,,Why?,Why?,
//! ,2023,2024,,,                  with --header-rows 2
//! ─► Region, Sales 2023, Sales 2024, Why?, Why?_2, column_6
//! ```
//! Invariant: the names are distinct, and the first column with a name of the header keeps it.

use std::collections::{HashMap, HashSet};

use super::notes::shown;
use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::source::Remarks;

/// The names of the columns. One without a name is named after its position, and a repeated name
/// gets a number.
pub(crate) fn column_names(cells: &[Option<String>], remarks: &Remarks) -> Vec<String> {
    let mut taken: HashSet<String> = cells.iter().flatten().cloned().collect();
    let mut seen = HashSet::new();
    // The last number of each name. It keeps the time linear if all names are equal.
    let mut numbers: HashMap<String, usize> = HashMap::new();
    let (mut repeated, mut first) = (0, None);

    let mut names = Vec::with_capacity(cells.len());
    for (position, cell) in (1..).zip(cells) {
        let wanted = cell.clone().unwrap_or_else(|| format!("column_{position}"));
        if cell.as_ref().map_or_else(|| taken.insert(wanted.clone()), |name| seen.insert(name)) {
            names.push(wanted);
            continue;
        }

        let number = numbers.entry(wanted.clone()).or_insert(1);
        let name = loop {
            *number += 1;
            let name = format!("{wanted}_{number}");
            if taken.insert(name.clone()) {
                break name;
            }
        };
        if cell.is_some() {
            repeated += 1;
            first.get_or_insert_with(|| (position, shown(&wanted), shown(&name)));
        }
        names.push(name);
    }

    if let Some((position, wanted, name)) = first {
        let others = match repeated - 1 {
            0 => String::new(),
            more => format!(", and {more} more repeated names are numbered too"),
        };
        remarks.add(format!(
            "the header repeats the name {wanted}, so column {position} is named {name}{others}"
        ));
    }
    names
}

/// Joins the cells of several rows of a header, from the top down. A name with names below it also
/// spans the empty cells to its right.
///
/// # Errors
///
/// The reason, if the names together are too long for any document.
pub(crate) fn joined(rows: &[Vec<Option<String>>]) -> Result<Vec<Option<String>>, String> {
    let width = rows.iter().map(Vec::len).max().unwrap_or(0);
    let mut names = Vec::with_capacity(width);
    let mut bytes = 0;
    let mut left: Vec<Option<&str>> = vec![None; rows.len()];
    for column in 0..width {
        let mut parts: Vec<_> = rows.iter().map(|row| row.get(column)?.as_deref()).collect();
        for level in 0..rows.len() {
            let heads = |parts: &[Option<&str>]| {
                parts[level + 1..].iter().any(|part| part.is_some() && *part != left[level])
            };
            if parts[level].is_none() && heads(&left) && heads(&parts) {
                parts[level] = left[level];
            }
            if parts[level] != left[level] {
                break;
            }
        }

        // A cell that is merged downwards has its name in each row.
        let mut words: Vec<&str> = parts.iter().copied().flatten().collect();
        words.dedup();
        bytes += words.iter().map(|word| word.len()).sum::<usize>();
        if bytes > MAX_LINE_BYTES {
            return Err("the joined names of the header are longer than a document can be".into());
        }
        names.push((!words.is_empty()).then(|| words.join(" ")));
        left = parts;
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    //! Proves that names are distinct whatever the header has, and which names span others.

    use super::{column_names, joined};
    use crate::files::source::Remarks;

    fn cells(row: &str) -> Vec<Option<String>> {
        row.split(',').map(|cell| (!cell.is_empty()).then(|| cell.to_owned())).collect()
    }

    #[test]
    fn a_number_makes_no_name_that_another_column_has() {
        for (header, expected, notes) in [
            ("a,b,a,a", "a,b,a_2,a_3", 1),
            ("a,a,a_2", "a,a_3,a_2", 1),
            ("a,a_2,a_2,a", "a,a_2,a_2_2,a_3", 1),
            (",column_1", "column_1_2,column_1", 0),
            ("column_2,,column_2", "column_2,column_2_2,column_2_3", 1),
            (",column_1,column_1", "column_1_2,column_1,column_1_3", 1),
            ("column,column,,column", "column,column_2,column_3,column_4", 1),
            ("column,column,column,,", "column,column_2,column_3,column_4,column_5", 1),
            (
                ",column,column,,column,column",
                "column_1,column,column_2,column_4,column_3,column_5",
                1,
            ),
            ("a,A", "a,A", 0),
        ] {
            let remarks = Remarks::default();
            assert_eq!(column_names(&cells(header), &remarks).join(","), expected);
            assert_eq!(remarks.take().len(), notes, "{header}");
        }
        let many = column_names(&vec![Some("a".into()); 50_000], &Remarks::default());
        assert_eq!(many[49_999], "a_50000");
    }

    #[test]
    fn a_name_spans_the_names_below_it() {
        for (rows, expected) in [
            ("Region,Sales,\n,2023,2024", "Region,Sales 2023,Sales 2024"),
            ("Region,Sales,Sales\nRegion,2023,2024", "Region,Sales 2023,Sales 2024"),
            ("id,,size\n,name,cm", "id,name,size cm"),
            ("id,,size\nid,name", "id,name,size"),
            ("a,,\nx,,y", "a x,,y"),
            ("A,,,B\nx,,y,\n1,2,1,3", "A x 1,A x 2,A y 1,B 3"),
        ] {
            let levels: Vec<_> = rows.lines().map(cells).collect();
            assert_eq!(joined(&levels), Ok(cells(expected)), "{rows}");
        }
        assert!(joined(&[vec![Some("x".repeat(1 << 20))], vec![Some("y".into()); 100]]).is_err());
    }
}
