//! Which fields some documents have, with their types and some of their values.
//!
//! A field is a path. The elements of an array are the field `[]` of the array, so `genres[]` has
//! the type of its elements, and `cast[].name` is a field of the objects in an array.
//!
//! **Not supported:** more than [`Description::MAX_FIELDS`] fields. Documents with ids as names of
//! fields would fill the memory.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use psdb_core::query::QuerySpec;
use psdb_core::{Result, Value};

use super::{Documents, Row};

/// The most bytes in the paths of all fields.
const PATH_BYTES: usize = 1 << 20;
/// Longer strings are no examples.
const EXAMPLE_CHARACTERS: usize = 60;
/// After how many documents the progress is reported again.
const PROGRESS_DOCUMENTS: u64 = 1_000;

/// The fields of some documents.
#[derive(Clone, Debug)]
pub struct Description {
    documents: u64,
    has_more: bool,
    age: Duration,
    /// In the order in which they were first seen.
    fields: Vec<FieldInfo>,
    positions: HashMap<Vec<String>, usize>,
    path_bytes: usize,
    max_examples: usize,
    is_cut: bool,
}

/// One field of a [`Description`].
#[derive(Clone, Debug)]
pub struct FieldInfo {
    /// The names from the document down to the field; [`FieldInfo::ELEMENTS`] inside an array.
    pub path: Vec<String>,
    /// The number of documents that have it.
    pub documents: u64,
    /// Different short values, as JSON, in the order in which they were first seen.
    pub examples: Vec<String>,
    /// How often it has each type.
    types: Vec<(&'static str, u64)>,
    known_examples: HashSet<String>,
    /// The number of the last document that has it.
    last_document: u64,
}

impl Documents {
    /// Describes the first `limit` documents in the order of their ids, with at most `examples`
    /// values of each field. `progress` gets the number of documents after each thousand.
    ///
    /// # Examples
    ///
    /// ```
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = psdb::Cluster::memory().await?;
    /// cluster.client().create_database("films").await?;
    /// let films = psdb::operations::Documents::new(&cluster.client(), "films");
    /// films.insert(r#"{"cast": [{"name": "Ripley"}]}"#).await?;
    ///
    /// let description = films.describe(10_000, 3, &mut |_| ()).await?;
    /// let names: Vec<String> = description.fields().iter().map(|field| field.name()).collect();
    /// assert_eq!(names[..4], ["_id", "cast", "cast[]", "cast[].name"]);
    /// # Ok::<(), psdb::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub async fn describe(
        &self,
        limit: u64,
        examples: usize,
        progress: &mut (dyn FnMut(u64) + Send),
    ) -> Result<Description> {
        // One more tells whether there are more.
        let query = QuerySpec { limit: Some(limit.saturating_add(1)), ..QuerySpec::default() };
        let mut rows = self.find(query).await?;
        let mut description = Description { age: rows.age(), ..Description::new(examples) };
        while let Some(Row::Document(document)) = rows.next().await? {
            if description.documents == limit {
                description.has_more = true;
                break;
            }
            description.add(&document.to_value());
            if description.documents.is_multiple_of(PROGRESS_DOCUMENTS) {
                progress(description.documents);
            }
        }
        Ok(description)
    }
}

impl Description {
    /// The largest number of fields that are remembered. Their paths may have 1 MiB together.
    pub const MAX_FIELDS: usize = 1_000;
    /// How many documents are described, unless a user asks for another number.
    pub const USUAL_DOCUMENTS: u64 = 10_000;
    /// How many values of each field are shown to users.
    pub const USUAL_EXAMPLES: usize = 3;

    /// No fields yet. Of each field `max_examples` different values will be kept.
    pub fn new(max_examples: usize) -> Description {
        Description {
            documents: 0,
            has_more: false,
            age: Duration::ZERO,
            fields: Vec::new(),
            positions: HashMap::new(),
            path_bytes: 0,
            max_examples,
            is_cut: false,
        }
    }

    /// Adds the fields of a document.
    pub fn add(&mut self, document: &Value) {
        self.documents += 1;
        if matches!(document, Value::Object(_)) {
            self.add_inside(&mut Vec::new(), document);
        }
    }

    /// The number of documents that were added.
    pub fn documents(&self) -> u64 {
        self.documents
    }

    /// Whether the database has more documents than were read.
    pub fn has_more(&self) -> bool {
        self.has_more
    }

    /// How old the documents may be. Zero unless the read is stale.
    pub fn age(&self) -> Duration {
        self.age
    }

    /// Whether some fields are missing, because there are too many.
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// The field with this path.
    pub fn get(&self, path: &[String]) -> Option<&FieldInfo> {
        self.positions.get(path).map(|position| &self.fields[*position])
    }

    /// The names of the fields inside `parent`, which is empty for those of the documents.
    pub fn names_in(&self, parent: &[String]) -> impl Iterator<Item = &str> {
        let parent = parent.to_vec();
        self.fields.iter().filter_map(move |field| {
            let (name, path) = field.path.split_last()?;
            (path == parent && name != FieldInfo::ELEMENTS).then_some(name.as_str())
        })
    }

    /// All fields. Each comes before the fields inside it.
    pub fn fields(&self) -> Vec<&FieldInfo> {
        // Fields of later documents belong beside their parent, not at the end.
        let rank = |path: &[String]| -> Vec<usize> {
            (1..=path.len())
                .filter_map(|length| self.positions.get(&path[..length]).copied())
                .collect()
        };
        let mut fields: Vec<&FieldInfo> = self.fields.iter().collect();
        fields.sort_by_cached_key(|field| rank(&field.path));
        fields
    }

    /// Adds the members or elements of the value at `path`.
    fn add_inside(&mut self, path: &mut Vec<String>, value: &Value) {
        match value {
            Value::Object(members) => {
                for (name, value) in members {
                    path.push(name.clone());
                    self.add_value(path, value);
                    path.pop();
                }
            }
            Value::Array(elements) => {
                path.push(FieldInfo::ELEMENTS.to_owned());
                for element in elements {
                    self.add_value(path, element);
                }
                path.pop();
            }
            _ => {}
        }
    }

    fn add_value(&mut self, path: &mut Vec<String>, value: &Value) {
        let position = match self.positions.get(path.as_slice()) {
            Some(position) => *position,
            None => {
                // Each name takes a few bytes more, in memory and in an answer.
                let bytes: usize = path.iter().map(|name| name.len() + 4).sum();
                let is_full = self.fields.len() == Description::MAX_FIELDS;
                if is_full || self.path_bytes + bytes > PATH_BYTES {
                    self.is_cut = true;
                    return;
                }
                self.path_bytes += bytes;
                self.positions.insert(path.clone(), self.fields.len());
                self.fields.push(FieldInfo::new(path.clone()));
                self.fields.len() - 1
            }
        };
        self.fields[position].add(value, self.documents, self.max_examples);
        self.add_inside(path, value);
    }
}

impl FieldInfo {
    /// The part of a path that stands for the elements of an array.
    pub const ELEMENTS: &str = "[]";

    /// The path as people write it, such as `made.country` or `cast[].name`.
    pub fn name(&self) -> String {
        let mut name = String::new();
        for part in &self.path {
            if !name.is_empty() && part != FieldInfo::ELEMENTS {
                name.push('.');
            }
            name.push_str(part);
        }
        name
    }

    /// Its types, the most frequent one first: `null`, `boolean`, `integer`, `number`, `string`,
    /// `array` or `object`.
    pub fn types(&self) -> Vec<&'static str> {
        let mut types = self.types.clone();
        types.sort_by_key(|(name, count)| (std::cmp::Reverse(*count), *name));
        types.into_iter().map(|(name, _)| name).collect()
    }

    fn new(path: Vec<String>) -> FieldInfo {
        FieldInfo {
            path,
            documents: 0,
            examples: Vec::new(),
            types: Vec::new(),
            known_examples: HashSet::new(),
            last_document: 0,
        }
    }

    fn add(&mut self, value: &Value, document: u64, max_examples: usize) {
        // An array can have the field several times in one document.
        if self.last_document != document {
            self.last_document = document;
            self.documents += 1;
        }
        let name = type_name(value);
        match self.types.iter_mut().find(|(known, _)| *known == name) {
            Some((_, count)) => *count += 1,
            None => self.types.push((name, 1)),
        }

        let is_short = || match value {
            Value::String(text) => {
                !text.is_empty() && text.chars().nth(EXAMPLE_CHARACTERS).is_none()
            }
            Value::Bool(_) | Value::Int(_) | Value::Float(_) => true,
            Value::Null | Value::Array(_) | Value::Object(_) => false,
        };
        if self.examples.len() < max_examples && is_short() {
            let text = value.to_json();
            if self.known_examples.insert(text.clone()) {
                self.examples.push(text);
            }
        }
    }
}

/// The name of a JSON type. Whole numbers have a name of their own, as in Python.
fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Int(_) => "integer",
        Value::Float(_) => "number",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

#[cfg(test)]
mod tests {
    //! Proves what is remembered of documents with different fields.

    use super::*;

    fn described(documents: impl IntoIterator<Item = String>) -> Description {
        let mut description = Description::new(2);
        for json in documents {
            description.add(&Value::from_json(&json).expect("it is JSON"));
        }
        description
    }

    #[test]
    fn fields_have_types_counts_and_values() {
        let documents = [
            r#"{"name": "Ada", "cast": [{"name": "x"}, {"name": "y"}], "n": null}"#,
            r#"{"name": "Bob", "made": {"in": "France"}, "n": 1}"#,
            r#"{"name": "Cem", "made": {"in": "France", "by": 1.5}, "n": null}"#,
        ];
        let description = described(documents.map(str::to_owned));
        let row = |field: &FieldInfo| {
            let (types, examples) = (field.types().join(" "), field.examples.join(" "));
            format!("{}|{}|{types}|{examples}", field.name(), field.documents)
        };
        assert_eq!(
            description.fields().into_iter().map(row).collect::<Vec<_>>(),
            [
                r#"name|3|string|"Ada" "Bob""#,
                "cast|1|array|",
                "cast[]|1|object|",
                r#"cast[].name|1|string|"x" "y""#,
                "n|3|null integer|1",
                "made|2|object|",
                r#"made.in|2|string|"France""#,
                "made.by|1|number|1.5",
            ]
        );
        assert_eq!(description.names_in(&["made".into()]).collect::<Vec<_>>(), ["in", "by"]);
        assert_eq!(description.names_in(&[]).count(), 4);
        assert!(!description.is_cut());
    }

    #[test]
    fn many_or_long_names_do_not_fill_the_memory() {
        let many = described((0..1_010).map(|n| format!(r#"{{"id-{n}": 1}}"#)));
        assert_eq!((many.fields().len(), many.is_cut()), (1_000, true));
        let long = described((0..20).map(|n| format!(r#"{{"{}{n}": 1}}"#, "x".repeat(100_000))));
        assert_eq!((long.fields().len(), long.is_cut()), (10, true));
    }
}
