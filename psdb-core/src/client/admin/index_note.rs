//! Finds out whether the path of a new index leads into arrays, where it finds no value.
//!
//! It reads the first documents. A failure means no note.

use std::time::Duration;

use crate::client::Database;
use crate::codec::ValueRef;
use crate::transport::BoxFuture;
use crate::types::{FieldPath, Value};

/// The most documents that are read, and their most bytes.
const SAMPLE_DOCUMENTS: u64 = 200;
const SAMPLE_BYTES: usize = 16 << 20;
/// How long a request for them may take.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Database {
    /// A sentence about a field of an index whose path leads into an array, with the index that
    /// has its elements. Such a path counts as missing.
    #[inline(never)]
    pub fn index_note<'a>(&'a self, fields: &'a [String]) -> BoxFuture<'a, Option<String>> {
        Box::pin(async move {
            let written = fields.iter().filter(|field| !FieldPath::is_lambda(field));
            let paths = written.filter_map(|field| FieldPath::parse(field).ok());
            let paths: Vec<_> = paths.filter(|path| path.names().len() > 1).collect();
            paths.first()?;

            let client = self.client().with_timeout(self.timeout().min(TIMEOUT));
            let sample = client.database(self.name()).find_all().limit(SAMPLE_DOCUMENTS);
            let (mut documents, mut bytes) = (sample.await.ok()?, 0);
            while bytes < SAMPLE_BYTES {
                let document = documents.next().await?.ok()?;
                bytes += document.encoded().bytes().len();
                let root = ValueRef::Object(document.encoded().root());
                if let Some(note) = paths.iter().find_map(|path| note(path, root)) {
                    return Some(note);
                }
            }
            None
        })
    }
}

fn note(path: &FieldPath, mut value: ValueRef<'_>) -> Option<String> {
    let names: Vec<&str> = path.names().collect();
    for (at, name) in names.iter().enumerate() {
        value = match value {
            ValueRef::Object(object) => object.get(name)?,
            ValueRef::Array(_) => {
                let read = |names: &[&str]| -> String {
                    let quoted = names.iter().map(|name| Value::from(*name).to_json());
                    quoted.fold(String::new(), |text, name| text + "[" + &name + "]")
                };
                let (last, parents) = names[at..].split_last()?;
                let (list, last) = (read(&names[..at]), Value::from(*last).to_json());
                return Some(format!(
                    "the path '{path}' leads into an array, so the index has no value for it; to \
                     find documents with any(i{}[{last}] == x for i in d{list}), create the index \
                     on lambda d: [i{0}.get({last}) for i in d{list}]",
                    read(parents)
                ));
            }
            _ => return None,
        };
    }
    None
}
