//! Checks bytes from outside before they are read as a document.
//!
//! It checks every offset, size, tag, string and table, and that every byte belongs to a value. So
//! it accepts only bytes that `builder` would write. Nesting is limited, so no input exhausts the
//! stack.
//!
//! **See also:** `metadata`, which checks reserved fields and ids.

use super::layout::{
    ARRAY, FALSE, FLOAT, INT, LARGE_INT, NULL, OBJECT, ObjectRef, SORTED_ABOVE, STRING, TRUE,
    VERSION,
};
use super::table::{Table, TableSize};

/// The deepest nesting that is accepted, below the document itself. Writes have a lower limit
/// (`size`), but release 0.1.1 has stored documents as deep as this.
const NESTING: usize = 128;

/// The error says what is wrong.
type Check<T> = Result<T, &'static str>;

/// Checks a whole document.
pub(super) fn check(bytes: &[u8]) -> Check<()> {
    match bytes.split_first() {
        Some((&VERSION, body)) => check_object(body, 0),
        Some(_) => Err("it has another format version"),
        None => Err("it is empty"),
    }
}

fn word(bytes: &[u8], at: usize) -> Check<usize> {
    let end = at.checked_add(4).ok_or("an offset overflows")?;
    let bytes = bytes.get(at..end).ok_or("it is cut short")?;
    Ok(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], bytes[3]]) as usize)
}

/// The table of a body, and the offset at which the items begin. Checks that the table is inside
/// the body. `ordered` returns the length of the order for a number of items.
fn table(body: &[u8], ordered: impl Fn(usize) -> usize) -> Check<(Table<'_>, usize)> {
    let width = TableSize::width_in(body);
    if body.len() < width {
        return Err("a container is cut short");
    }
    let table = Table::of(body);
    let count = table.count();
    if count > body.len() {
        return Err("a table is larger than its container");
    }

    let ordered = ordered(count);
    let size = TableSize { width, numbers: 1 + count + ordered };
    let items = body.len().checked_sub(size.bytes());
    let items = items.ok_or("a table is larger than its container")?;
    if TableSize::of(items, count, ordered).width != width {
        return Err("a table is wider than it must be");
    }
    Ok((table, size.bytes()))
}

fn check_array(body: &[u8], depth: usize) -> Check<()> {
    let (table, mut at) = table(body, |_| 0)?;
    for index in 0..table.count() {
        if table.item(index) != at {
            return Err("an element is not where its offset says");
        }
        at += check_value(&body[at..], depth)?;
    }
    if at == body.len() { Ok(()) } else { Err("bytes of an array belong to no element") }
}

pub(super) fn check_object(body: &[u8], depth: usize) -> Check<()> {
    let ordered = |count| if count > SORTED_ABOVE { count } else { 0 };
    let (table, mut at) = table(body, ordered)?;

    // Check the entries one after the other. Keep the names of a small object.
    let mut names = [&[][..]; SORTED_ABOVE];
    for index in 0..table.count() {
        if table.item(index) != at {
            return Err("a field is not where its offset says");
        }
        let length = word(body, at)?;
        let value = (at + 4).checked_add(length).filter(|value| *value <= body.len());
        let value = value.ok_or("a field's name is cut short")?;
        let name = &body[at + 4..value];
        check_text(name, "a field's name is not UTF-8")?;
        if let Some(place) = names.get_mut(index) {
            *place = name;
        }
        at = value + check_value(&body[value..], depth)?;
    }
    if at != body.len() {
        return Err("bytes of an object belong to no field");
    }

    // Check that the names are different.
    if table.count() > SORTED_ABOVE {
        return check_order(ObjectRef { body }, table);
    }
    let names = &names[..table.count()];
    let is_given_twice = |(at, name)| names[..at].contains(name);
    if names.iter().enumerate().any(is_given_twice) {
        return Err("a field is given twice");
    }
    Ok(())
}

/// Checks that the order in the table sorts the names of an object, and that the names are
/// different. The entries must be valid.
fn check_order(object: ObjectRef<'_>, table: Table<'_>) -> Check<()> {
    let count = table.count();
    let name = |index| object.name_at(table.item(index));
    // If the names strictly ascend, the order has every entry exactly once.
    let mut last = None;
    for rank in 0..count {
        let index = table.ranked(rank);
        let next = (index < count).then(|| name(index));
        if next.is_none() || next <= last {
            return Err("the fields' order is wrong");
        }
        last = next;
    }
    Ok(())
}

/// Checks the value at the start of `bytes` and returns its length.
fn check_value(bytes: &[u8], depth: usize) -> Check<usize> {
    let (&tag, payload) = bytes.split_first().ok_or("a value is missing")?;
    match tag {
        NULL | FALSE | TRUE => Ok(1),
        INT | LARGE_INT | FLOAT => check_number(tag, payload).map(|()| 9),
        STRING | ARRAY | OBJECT => {
            let size = word(payload, 0)?;
            let body = size.checked_add(4).and_then(|end| payload.get(4..end));
            let body = body.ok_or("a value is cut short")?;
            check_sized(tag, body, depth + 1).map(|()| 5 + size)
        }
        _ => Err("a value has an unknown tag"),
    }
}

fn check_text(bytes: &[u8], mistake: &'static str) -> Check<()> {
    // Most texts are short and ASCII, which takes less time to see.
    if bytes.is_ascii() || std::str::from_utf8(bytes).is_ok() { Ok(()) } else { Err(mistake) }
}

fn check_number(tag: u8, payload: &[u8]) -> Check<()> {
    let bytes = payload.first_chunk::<8>().ok_or("a number is cut short")?;
    match tag {
        LARGE_INT if i64::try_from(u64::from_le_bytes(*bytes)).is_ok() => {
            Err("a small integer is encoded as a large one")
        }
        FLOAT if !f64::from_le_bytes(*bytes).is_finite() => Err("a number is not finite"),
        _ => Ok(()),
    }
}

fn check_sized(tag: u8, body: &[u8], depth: usize) -> Check<()> {
    if depth > NESTING {
        return Err("it is nested too deeply");
    }
    match tag {
        STRING => check_text(body, "a string is not UTF-8"),
        ARRAY => check_array(body, depth),
        _ => check_object(body, depth),
    }
}
