//! Finds the documents in the answer of a service, such as `{"data": {"items": [...]}}`.
//!
//! A path has the names of the fields that lead to the array, with dots between them. Arrays on the
//! way are entered, and a file may have several answers, so all pages of a result are read. Each
//! element of such an array is an answer too. An answer without the array is an error.
//!
//! Invariant: what is not on the path is skipped without being kept in memory.

use std::io;

use super::{Brackets, JsonDocuments, JsonPhase};
use crate::Limits;
use crate::files::csv::notes::escaped;
use crate::files::document_reader::{FileRecord, MAX_LINE_BYTES, invalid};

/// The names that services use for the array of their results.
const USUAL_NAMES: [&str; 12] = [
    "content",
    "data",
    "docs",
    "documents",
    "entries",
    "hits",
    "items",
    "records",
    "result",
    "results",
    "rows",
    "value",
];
/// The names of fields that lead to other pages of a result, in small letters and without signs.
const PAGING_NAMES: [&str; 14] = [
    "hasmore",
    "next",
    "nextcursor",
    "nextpage",
    "nextpagetoken",
    "nexttoken",
    "odatanextlink",
    "page",
    "pagenumber",
    "pagesize",
    "pagination",
    "paging",
    "perpage",
    "totalpages",
];
/// How many other arrays an error names.
const LISTED_ARRAYS: usize = 5;

/// The search for the arrays at a path.
#[derive(Default)]
pub(super) struct ArraySearch {
    path: String,
    /// The objects and arrays that are entered: the closing bracket of each, and the number of
    /// bytes of the path that lead to it.
    levels: Vec<(u8, usize)>,
    /// The line where the current answer begins; `None` before the first.
    line: Option<u64>,
    /// Whether the current answer has the array, or has an array of other answers.
    is_found: bool,
    /// Other arrays that it has.
    others: Vec<String>,
}

impl ArraySearch {
    /// Also accepts a path as `jq` and JSONPath write it: `.items[]`, `$.items[*]`.
    pub(super) fn new(path: &str) -> ArraySearch {
        let path = path.strip_prefix("$.").or_else(|| path.strip_prefix('.')).unwrap_or(path);
        ArraySearch { path: path.replace("[]", "").replace("[*]", ""), ..ArraySearch::default() }
    }

    fn begin_answer(&mut self, line: u64) {
        (self.line, self.is_found) = (Some(line), false);
        self.others.clear();
    }

    /// Goes on after a value. Returns an error if it was an answer without the array.
    fn end_value(&mut self) -> Option<FileRecord> {
        let is_answer = !matches!(self.levels.last(), Some((b'}', _)));
        if !is_answer || std::mem::replace(&mut self.is_found, true) {
            return None;
        }
        Some(FileRecord::new(self.line?, Err(invalid(self.not_found()))))
    }

    fn not_found(&self) -> String {
        let path = &self.path;
        match &self.others[..] {
            [] if path == "features" => "it has no array 'features', so it is not GeoJSON".into(),
            [] => format!("it has no array '{path}'"),
            others => format!("it has no array '{path}'; it has '{}'", others.join("', '")),
        }
    }
}

impl JsonDocuments {
    /// Goes into the next array at the path, or to the end. Returns an error on the way.
    pub(super) fn find_array(&mut self) -> io::Result<Option<FileRecord>> {
        while self.state == JsonPhase::Search {
            match (self.search.levels.last().copied(), self.skip_spaces()?) {
                (None, None) if self.search.line.is_some() => self.state = JsonPhase::End,
                (None, Some(b'{' | b'[')) => {
                    self.search.begin_answer(self.line);
                    self.enter(0)?;
                }
                (None, _) if self.search.line.is_none() => {
                    return Ok(Some(self.stop(self.line, &self.search.not_found())));
                }
                (Some(_), None) => return Ok(Some(self.stop(self.line, "the file is cut off"))),
                (Some(_), Some(b',')) => self.window.consume(1),
                (Some((closing, _)), Some(next)) if next == closing => {
                    self.window.consume(1);
                    self.search.levels.pop();
                    if let Some(refused) = self.search.end_value() {
                        return Ok(Some(refused));
                    }
                }
                (Some((b']', matched)), Some(next)) if next != b'}' => {
                    self.search.begin_answer(self.line);
                    let depth = self.search.levels.len();
                    self.enter(matched)?;
                    if self.search.levels.len() == depth {
                        return Ok(self.search.end_value());
                    }
                }
                (Some((b'}', matched)), Some(b'"')) => match self.field_name()? {
                    Some(name) => self.follow(matched, &name)?,
                    None => return Ok(Some(self.not_json())),
                },
                _ => return Ok(Some(self.not_json())),
            }
        }
        Ok(None)
    }

    /// Reads the name of a field and its colon; `None` if they are not there.
    fn field_name(&mut self) -> io::Result<Option<String>> {
        loop {
            if let Some((name, length)) = string_at_start(self.window.bytes()) {
                self.consume(length);
                let has_colon = self.skip_spaces()? == Some(b':');
                self.window.consume(usize::from(has_colon));
                return Ok(has_colon.then_some(name));
            }
            if self.window.bytes().len() > MAX_LINE_BYTES || !self.window.read_more()? {
                return Ok(None);
            }
        }
    }

    /// Enters the value of the field `name` if it is on the path, and skips it if not.
    fn follow(&mut self, matched: usize, name: &str) -> io::Result<()> {
        let is_array = self.skip_spaces()? == Some(b'[');
        let ArraySearch { path, others, is_found, .. } = &mut self.search;
        match path[matched..].strip_prefix(name) {
            Some("") if is_array => {
                *is_found = true;
                self.window.consume(1);
                self.state = JsonPhase::Elements { is_at_path: true };
                Ok(())
            }
            Some(rest) if rest.starts_with('.') => {
                *is_found |= is_array;
                self.enter(matched + name.len() + 1)
            }
            _ => {
                let other = is_array.then(|| escaped(format!("{}{name}", &path[..matched])));
                let has_room = others.len() < LISTED_ARRAYS;
                others.extend(other.filter(|other| has_room && !others.contains(other)));
                self.skip_value()
            }
        }
    }

    /// Enters the object or array that begins here, or skips another value.
    fn enter(&mut self, matched: usize) -> io::Result<()> {
        let closing = match self.skip_spaces()? {
            _ if self.search.levels.len() >= Limits::DEFAULT.nesting => return self.skip_value(),
            Some(b'{') => b'}',
            Some(b'[') => b']',
            _ => return self.skip_value(),
        };
        self.window.consume(1);
        self.search.levels.push((closing, matched));
        Ok(())
    }

    fn skip_value(&mut self) -> io::Result<()> {
        let mut brackets = Brackets::default();
        loop {
            let end = brackets.end_of_element(self.window.bytes());
            self.consume(end.unwrap_or(self.window.bytes().len()));
            if end.is_some() || !self.window.read_more()? {
                return Ok(());
            }
        }
    }

    fn not_json(&mut self) -> FileRecord {
        self.stop(self.line, "it is not JSON here, so nothing after it was read")
    }
}

/// The path of the documents in an object that seems to be only their wrapper: they have a usual
/// name, or are nearly all of it. `text` may lack its end.
pub(super) fn of_wrapper(text: &[u8]) -> Option<String> {
    let mut names = Vec::new();
    let mut object = text.trim_ascii_start();
    while names.len() < 4 {
        let nested = fields(object).filter(|(_, value)| matches!(value.first(), Some(b'{' | b'[')));
        let (name, value) = nested
            .max_by_key(|(name, value)| (is_usual(name) && has_objects(value), value.len()))?;
        let is_likely = is_usual(&name) || value.len() * 5 >= text.len() * 4;
        names.push(name);
        if value.starts_with(b"[") {
            return (has_objects(value) && is_likely).then(|| escaped(names.join(".")));
        }
        object = value;
    }
    None
}

/// Whether an object has a field that the pages of a result have.
pub(super) fn is_page(text: &[u8]) -> bool {
    fields(text.trim_ascii_start()).any(|(mut name, _)| {
        name.retain(|c| c.is_ascii_alphabetic());
        PAGING_NAMES.contains(&name.to_ascii_lowercase().as_str())
    })
}

fn is_usual(name: &str) -> bool {
    USUAL_NAMES.contains(&name.to_ascii_lowercase().as_str())
}

/// Whether a value is an array that begins with an object.
fn has_objects(value: &[u8]) -> bool {
    value.strip_prefix(b"[").is_some_and(|elements| elements.trim_ascii_start().starts_with(b"{"))
}

/// The name and the text of each field of an object.
fn fields(object: &[u8]) -> impl Iterator<Item = (String, &[u8])> {
    let mut rest = object.strip_prefix(b"{").unwrap_or_default();
    std::iter::from_fn(move || {
        let field = rest.trim_ascii_start();
        let (name, length) = string_at_start(field)?;
        let value = field[length..].trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
        let end = Brackets::default().end_of_element(value).unwrap_or(value.len());
        rest = value[end..].strip_prefix(b",").unwrap_or_default();
        Some((name, &value[..end]))
    })
}

/// The string with which `text` begins, and its length there.
fn string_at_start(text: &[u8]) -> Option<(String, usize)> {
    let mut strings = serde_json::Deserializer::from_slice(text).into_iter::<String>();
    Some((strings.next()?.ok()?, strings.byte_offset()))
}
