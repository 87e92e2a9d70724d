//! Puts the columns of a row together again as JSON, with its lists, structs and maps.
//!
//! A nested field has a column for each of its leaves. The levels of its first column say whether
//! it is null or empty, and where a list ends. A null or an empty list has one entry in each of
//! its columns.
//!
//! The forms of lists that older programs wrote are read as `LogicalTypes.md` of Parquet says.

use std::collections::HashSet;
use std::io;
use std::ops::Range;

use parquet::basic::{ConvertedType, Repetition};
use parquet::errors::Result;
use parquet::schema::types::{Type, TypePtr};

use super::column::ColumnCursor;
use super::refusal;
use super::values::{Meaning, Written, write_decimal};
use crate::files::csv::names::column_names;
use crate::files::csv::notes::{NoteTopic, Notes, shown};
use crate::files::csv::{CsvOptions, given_types, write_text};
use crate::files::document_reader::MAX_LINE_BYTES;
use crate::files::source::Remarks;

/// The most levels of a schema. A list takes two.
const MAX_DEPTH: usize = 256;

/// The fields of a row.
pub(super) struct RowShape(Vec<Field>);

/// A row that is being written.
pub(super) struct RowText<'a> {
    pub(super) columns: &'a mut [ColumnCursor],
    pub(super) json: &'a mut Vec<u8>,
    pub(super) notes: &'a mut Notes,
    /// Its number, from 1.
    pub(super) row: u64,
    /// Whether the text is short enough for a document. Otherwise the rest is only consumed.
    pub(super) fits: bool,
}

struct Field {
    /// The name as a JSON string, with a colon.
    key: Vec<u8>,
    node: Node,
    /// Whether a document lacks the field where it is null.
    omits_null: bool,
    /// Whether the user wants each value as text.
    is_text: bool,
}

struct Node {
    /// The positions of its columns. It has at least one.
    columns: Range<usize>,
    /// Below this level of definition it is null.
    definition: i16,
    kind: NodeKind,
}

enum NodeKind {
    /// A value, and the name of the field at the top that has it.
    Leaf(Meaning, String),
    Struct(Vec<Field>),
    /// The level of repetition, and the element. It is empty at the definition of its node.
    List(i16, Box<Node>),
    /// The same for keys with their values.
    Map(i16, Box<[Node; 2]>),
}

/// The levels of a field that is there.
#[derive(Clone, Copy, Default)]
struct Levels {
    definition: i16,
    repetition: i16,
    depth: usize,
}

/// Walks through a schema in the order of its columns.
struct Builder<'a> {
    next_column: usize,
    /// The name of the present field at the top, as a note shows it.
    name: String,
    is_text: bool,
    /// The first field at the top with binary data.
    binary: Option<String>,
    remarks: &'a Remarks,
}

impl RowShape {
    /// The shape of the rows with this schema. In the columns `missing`, null is a missing field.
    pub(super) fn of(
        schema: &Type,
        missing: &HashSet<String>,
        options: &CsvOptions,
        remarks: &Remarks,
    ) -> io::Result<RowShape> {
        let names = names_in(schema, remarks);
        let given = given_types(&names, options).map_err(refusal)?;
        let mut builder =
            Builder { next_column: 0, name: String::new(), is_text: false, binary: None, remarks };

        let mut fields = Vec::new();
        for ((name, field), given) in names.iter().zip(schema.get_fields()).zip(given) {
            // A number in `_id` becomes text later, with a note, but a decimal is rounded first.
            let is_decimal = field.get_basic_info().converted_type() == ConvertedType::DECIMAL;
            let is_text = given.is_some() && (options.gives_type(name) || is_decimal);
            (builder.name, builder.is_text) = (shown(name), is_text);
            let Some(node) = builder.field(field, Levels::default())? else { continue };
            let omits_null = name == "_id" || missing.contains(name);
            fields.push(Field { key: key(name), node, omits_null, is_text });
        }

        if let Some(name) = builder.binary {
            remarks.add(format!(
                "column {name} has binary data, which is stored as base64, as in all such columns; \
                 --text {name} reads it as UTF-8"
            ));
        }
        Ok(RowShape(fields))
    }

    /// Writes the next row.
    pub(super) fn write(&self, text: &mut RowText<'_>) -> Result<()> {
        text.object(&self.0)
    }
}

impl Builder<'_> {
    /// The node of a field; `None` if it has no column.
    fn field(&mut self, field: &Type, outer: Levels) -> io::Result<Option<Node>> {
        if outer.depth > MAX_DEPTH {
            return Err(refusal(format!("column {} is nested too deeply", self.name)));
        }
        let levels = outer.inside(field);
        let node = self.content(field, levels)?;
        // A repeated field by itself is a list that cannot be null.
        Ok(if is_repeated(field) { node.map(|element| list(element, outer)) } else { node })
    }

    /// The node of one occurrence of a field, which has these levels.
    fn content(&mut self, field: &Type, levels: Levels) -> io::Result<Option<Node>> {
        let start = self.next_column;
        let kind = if field.is_primitive() {
            self.next_column += 1;
            let meaning = match Meaning::of(field) {
                Meaning::Binary if self.is_text => Meaning::Text,
                meaning => meaning,
            };
            if meaning == Meaning::Binary {
                self.binary.get_or_insert_with(|| self.name.clone());
            }
            NodeKind::Leaf(meaning, self.name.clone())
        } else if let Some((repeated, is_map)) = entries_of(field) {
            let inner = levels.inside(repeated);
            match (is_map, fields_of(repeated)) {
                (true, [key, value]) => {
                    match (self.field(key, inner)?, self.field(value, inner)?) {
                        (Some(key), Some(value)) => {
                            NodeKind::Map(inner.repetition, Box::new([key, value]))
                        }
                        (key, value) => return Ok(key.or(value).map(|only| list(only, levels))),
                    }
                }
                (_, [element]) if is_map || only_wraps(field, repeated, element) => {
                    return Ok(self.field(element, inner)?.map(|element| list(element, levels)));
                }
                _ => return self.field(repeated, levels),
            }
        } else {
            let mut fields = Vec::new();
            for (name, inner) in names_in(field, self.remarks).iter().zip(field.get_fields()) {
                let Some(node) = self.field(inner, levels)? else { continue };
                fields.push(Field { key: key(name), node, omits_null: false, is_text: false });
            }
            NodeKind::Struct(fields)
        };

        let columns = start..self.next_column;
        Ok((!columns.is_empty()).then_some(Node { columns, definition: levels.definition, kind }))
    }
}

impl Levels {
    fn inside(self, field: &Type) -> Levels {
        let is_required = field.get_basic_info().repetition() == Repetition::REQUIRED;
        Levels {
            definition: self.definition + i16::from(!is_required),
            repetition: self.repetition + i16::from(is_repeated(field)),
            depth: self.depth + 1,
        }
    }
}

impl RowText<'_> {
    fn object(&mut self, fields: &[Field]) -> Result<()> {
        self.json.push(b'{');
        let mut is_first = true;
        for Field { key, node, omits_null, is_text } in fields {
            let is_null = self.is_below(node, node.definition);
            if is_null && *omits_null {
                self.skip(node)?;
                continue;
            }
            self.separate(&mut is_first);
            self.json.extend_from_slice(key);
            if *is_text && !is_null { self.as_text(node) } else { self.value(node) }?;
        }
        self.json.push(b'}');
        Ok(())
    }

    fn value(&mut self, node: &Node) -> Result<()> {
        // A dictionary lets a few bytes of a file stand for any length of text.
        if self.json.len() > MAX_LINE_BYTES {
            self.fits = false;
            self.json.clear();
        }
        if self.is_below(node, node.definition) {
            self.json.extend_from_slice(b"null");
            return self.skip(node);
        }

        match &node.kind {
            NodeKind::Leaf(meaning, name) => {
                let start = self.json.len();
                let stored = self.columns[node.columns.start].take_value()?;
                match meaning.write(stored, self.json)? {
                    Written::Exactly => {}
                    Written::TooLarge => self.fits = false,
                    Written::WithManyDigits => self.notes.add(NoteTopic::Rounded, || {
                        format!(
                            "column {name}: {} in row {} is rounded to about 16 digits, as are all \
                             such numbers; --text {name} keeps the digits",
                            shown(&self.json[start..]),
                            self.row
                        )
                    }),
                }
                Ok(())
            }
            NodeKind::Struct(fields) => self.object(fields),
            NodeKind::List(level, element) => {
                self.entries(node, *level, *b"[]", &mut |text| text.value(element))
            }
            NodeKind::Map(level, pair) => self.entries(node, *level, *b"{}", &mut |text| {
                text.as_text(&pair[0])?;
                text.json.push(b':');
                text.value(&pair[1])
            }),
        }
    }

    /// Writes a list or a map that is not null, with `entry` for each of its entries.
    fn entries(
        &mut self,
        node: &Node,
        repetition: i16,
        [opening, closing]: [u8; 2],
        entry: &mut dyn FnMut(&mut Self) -> Result<()>,
    ) -> Result<()> {
        self.json.push(opening);
        if self.is_below(node, node.definition + 1) {
            self.skip(node)?;
        } else {
            let mut is_first = true;
            while is_first || self.columns[node.columns.start].repeats(repetition) {
                self.separate(&mut is_first);
                entry(self)?;
            }
        }
        self.json.push(closing);
        Ok(())
    }

    /// Writes a string as it is, and any other value as the text of its JSON.
    fn as_text(&mut self, node: &Node) -> Result<()> {
        let start = self.json.len();
        match node.kind {
            NodeKind::Leaf(Meaning::Decimal { scale }, _)
                if !self.is_below(node, node.definition) =>
            {
                let stored = self.columns[node.columns.start].take_value()?;
                write_decimal(stored, scale, self.json)?;
            }
            _ => self.value(node)?,
        }
        if self.fits && self.json.get(start) != Some(&b'"') {
            let text = self.json.split_off(start);
            write_text(&text, self.json);
        }
        Ok(())
    }

    fn is_below(&self, node: &Node, definition: i16) -> bool {
        self.columns[node.columns.start].definition() < definition
    }

    /// Consumes a null or an empty list.
    fn skip(&mut self, node: &Node) -> Result<()> {
        self.columns[node.columns.clone()].iter_mut().try_for_each(ColumnCursor::take_null)
    }

    fn separate(&mut self, is_first: &mut bool) {
        if !std::mem::take(is_first) {
            self.json.push(b',');
        }
    }
}

/// The list of `element` that has these levels when it is empty.
fn list(element: Node, levels: Levels) -> Node {
    let columns = element.columns.clone();
    let kind = NodeKind::List(levels.repetition + 1, Box::new(element));
    Node { columns, definition: levels.definition, kind }
}

/// The repeated field of a group that is marked as a list or a map, and whether it is a map.
fn entries_of(group: &Type) -> Option<(&Type, bool)> {
    let is_map = match group.get_basic_info().converted_type() {
        ConvertedType::LIST => false,
        ConvertedType::MAP | ConvertedType::MAP_KEY_VALUE => true,
        _ => return None,
    };
    let [repeated] = group.get_fields() else { return None };
    is_repeated(repeated).then_some((repeated, is_map))
}

/// Whether the repeated group of a list only wraps the element, and is not the element itself.
fn only_wraps(list: &Type, repeated: &Type, inner: &Type) -> bool {
    let name = repeated.name();
    !is_repeated(inner) && name != "array" && name.strip_suffix("_tuple") != Some(list.name())
}

fn is_repeated(field: &Type) -> bool {
    field.get_basic_info().repetition() == Repetition::REPEATED
}

fn fields_of(field: &Type) -> &[TypePtr] {
    if field.is_group() { field.get_fields() } else { &[] }
}

/// The names of the fields of a group, all different.
pub(super) fn names_in(group: &Type, remarks: &Remarks) -> Vec<String> {
    let names: Vec<_> = group.get_fields().iter().map(|it| Some(it.name().to_owned())).collect();
    column_names(&names, remarks)
}

fn key(name: &str) -> Vec<u8> {
    let mut key = Vec::new();
    write_text(name.as_bytes(), &mut key);
    key.push(b':');
    key
}
