//! A stored document as a client reads it, and its conversion into other types.
//!
//! **See also:** [`super::Database`] changes documents.

use std::fmt;

use serde::de::DeserializeOwned;
use serde::ser::Error as _;
use serde::{Serialize, Serializer};

use crate::codec::{EncodedDocument, Metadata, RESERVED_FIELDS, ValueRef};
use crate::types::{DocumentId, Result, Timestamp, Value};

/// A stored document: its fields, and the metadata that PSDB adds.
///
/// It keeps the encoded form, and decodes a field only when you read it.
#[derive(Clone, PartialEq, Eq)]
pub struct Document {
    encoded: EncodedDocument,
    metadata: Metadata,
}

impl Document {
    /// The document's id.
    pub fn id(&self) -> &DocumentId {
        &self.metadata.id
    }

    /// Its version: 1 after the insertion, and one more after every change.
    pub fn version(&self) -> u64 {
        self.metadata.version
    }

    /// When it was inserted.
    pub fn created_at(&self) -> Timestamp {
        self.metadata.created_at
    }

    /// When it was last changed.
    pub fn updated_at(&self) -> Timestamp {
        self.metadata.updated_at
    }

    /// The top-level field called `field`, decoded.
    pub fn get(&self, field: &str) -> Option<Value> {
        self.encoded.get(field).map(ValueRef::to_value)
    }

    /// The whole document, metadata included, decoded.
    pub fn to_value(&self) -> Value {
        self.encoded.to_value()
    }

    /// The whole document, metadata included, as one line of JSON.
    pub fn to_json(&self) -> String {
        self.encoded.to_json()
    }

    /// The same document in memory of its own.
    pub(crate) fn into_detached(self) -> Document {
        Document { encoded: self.encoded.into_detached(), ..self }
    }

    /// Converts the document into any serde type.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidDocument`] when the document does not fit the type.
    pub fn deserialize<T: DeserializeOwned>(&self) -> Result<T> {
        self.encoded.deserialize()
    }
}

#[doc(hidden)]
impl Document {
    /// The encoded form.
    pub fn encoded(&self) -> &EncodedDocument {
        &self.encoded
    }
}

impl fmt::Debug for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Document({})", self.to_json())
    }
}

impl fmt::Display for Document {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_json())
    }
}

impl Serialize for Document {
    /// Serializes all fields, metadata included. So a document that was read can be the argument of
    /// [`super::Database::replace_one`].
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_value().serialize(serializer)
    }
}

/// A document as a type of yours, with the metadata that PSDB adds.
///
/// # Examples
///
/// ```
/// use psdb_core::{Cluster, Stored};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct User {
///     name: String,
/// }
///
/// # tokio::runtime::Runtime::new()?.block_on(async {
/// let cluster = Cluster::memory().await?;
/// let users = cluster.client().create_database("users").await?.typed::<Stored<User>>();
/// let id = users.insert_one(&User { name: "Ada".into() }).await?.id;
///
/// let mut ada = users.get(&id).await?.expect("it exists");
/// ada.value.name.push_str(" Lovelace");
/// users.replace_one(&id, &ada).await?; // only if nobody else has changed it
/// assert!(users.replace_one(&id, &ada).await.is_err(), "this is version 1");
/// # Ok::<(), psdb_core::Error>(())
/// # })?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored<T> {
    /// Its id.
    pub id: DocumentId,
    /// Its version: 1 after the insertion, and one more after every change.
    pub version: u64,
    /// When it was inserted.
    pub created_at: Timestamp,
    /// When it was last changed.
    pub updated_at: Timestamp,
    /// The fields.
    pub value: T,
}

impl<T: DeserializeOwned> FromDocument for Stored<T> {
    const KEEPS_BYTES: bool = false;

    fn from_document(encoded: EncodedDocument) -> Result<Self> {
        let Metadata { id, version, created_at, updated_at } = encoded.metadata()?;
        Ok(Stored { id, version, created_at, updated_at, value: encoded.deserialize()? })
    }
}

impl<T: Serialize> Serialize for Stored<T> {
    /// Serializes the fields with `_id`, `_version` and `_created_at`, which identify what was
    /// read.
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let value = Value::from_serialize(&self.value).map_err(S::Error::custom)?;
        let Value::Object(mut fields) = value else {
            return Err(S::Error::custom("the value is not an object"));
        };
        fields.retain(|(name, _)| name != "_id" && !RESERVED_FIELDS.contains(&name.as_str()));
        fields.insert(0, ("_id".to_owned(), self.id.as_str().into()));
        fields.push((RESERVED_FIELDS[0].to_owned(), self.version.into()));
        fields.push((RESERVED_FIELDS[1].to_owned(), self.created_at.to_string().into()));
        Value::Object(fields).serialize(serializer)
    }
}

/// A type that a [`super::Database`] can return documents as: [`Document`], or any serde type.
pub trait FromDocument: Sized {
    /// Whether the value may keep the encoded document. If not, it is read straight from the page
    /// of an embedded database.
    const KEEPS_BYTES: bool = true;

    /// Converts a stored document.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidDocument`] when the document does not fit.
    fn from_document(encoded: EncodedDocument) -> Result<Self>;
}

impl FromDocument for Document {
    fn from_document(encoded: EncodedDocument) -> Result<Self> {
        let metadata = encoded.metadata()?;
        Ok(Document { encoded, metadata })
    }
}

impl<T: DeserializeOwned> FromDocument for T {
    const KEEPS_BYTES: bool = false;

    fn from_document(encoded: EncodedDocument) -> Result<Self> {
        encoded.deserialize()
    }
}
