//! The constraints of a database: its unique indexes, its expiry and its rules.
//!
//! **See also:** `redefine` for the steps that change them, `indexes` for creating a unique index.

use std::time::Duration;

use crate::client::Database;
use crate::client::document::FromDocument;
use crate::protocol::IndexDefinition;
use crate::types::{FieldPath, IndexName, Result};

/// What a database enforces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Constraints {
    /// Its unique indexes, in the order in which they were created.
    pub unique: Vec<UniqueIndex>,
    /// When its documents expire, if they do.
    pub expiry: Option<ExpiryInfo>,
    /// Its rules, in the order in which they were set.
    pub rules: Vec<Rule>,
}

/// An index in which no two documents have the same value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UniqueIndex {
    /// Its name.
    pub name: IndexName,
    /// Its fields, as [`Database::create_index`] takes them.
    pub fields: Vec<String>,
    /// The lambda that says for which documents it holds; `None` for all.
    pub condition: Option<String>,
    /// Whether the documents that are older than the index have been checked.
    pub is_ready: bool,
}

/// A lambda that is true of every document of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// Its name.
    pub name: String,
    /// Its lambda, with the values of its parameters as constants.
    pub lambda: String,
    /// Whether the documents that are older than the rule have been checked.
    pub is_ready: bool,
}

/// When a document expires.
///
/// The field has a time as ISO 8601 text, in UTC unless it has an offset, or as milliseconds since
/// 1970 from 10^11 on. A document without such a value never expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// At the time in a field.
    At {
        /// The path of the field.
        field: String,
    },
    /// When the time in a field has this age.
    After {
        /// The path of the field, which may be `_created_at` or `_updated_at`.
        field: String,
        /// The age. It is rounded up to milliseconds.
        age: Duration,
    },
}

/// The expiry of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ExpiryInfo {
    /// When its documents expire.
    pub expiry: Expiry,
    /// How many documents are not deleted yet, although their time has passed.
    pub backlog: u64,
}

impl Expiry {
    /// A document expires at the time in this field.
    pub fn at(field: impl Into<String>) -> Expiry {
        Expiry::At { field: field.into() }
    }

    /// A document expires when the time in this field has this age.
    pub fn after(field: impl Into<String>, age: Duration) -> Expiry {
        Expiry::After { field: field.into(), age }
    }

    fn of(definition: &IndexDefinition) -> Option<Expiry> {
        let (path, age_millis) = definition.expiry()?;
        let field = FieldPath::shown(path);
        Some(match age_millis {
            None => Expiry::At { field },
            Some(age) => Expiry::After { field, age: Duration::from_millis(age) },
        })
    }
}

impl<T: FromDocument> Database<T> {
    /// The unique indexes, the expiry and the rules of the database; linearizable.
    ///
    /// # Errors
    ///
    /// [`crate::Error::DatabaseNotFound`], [`crate::Error::Unavailable`].
    pub async fn constraints(&self) -> Result<Constraints> {
        self.untyped().read_constraints().await
    }
}

impl Database {
    async fn read_constraints(&self) -> Result<Constraints> {
        let mut found = Constraints::default();
        for definition in self.definitions().await? {
            let is_ready = !definition.is_pending();
            if let Some((name, lambda)) = definition.rule() {
                found.rules.push(Rule { name: name.into(), lambda: lambda.into(), is_ready });
            } else if let Some(expiry) = Expiry::of(&definition) {
                found.expiry = Some(ExpiryInfo { expiry, backlog: 0 });
            } else if definition.is_unique() {
                let condition = definition.condition().map(str::to_owned);
                let IndexDefinition { name, fields } = definition.shown();
                found.unique.push(UniqueIndex { name, fields, condition, is_ready });
            }
        }
        Ok(found)
    }
}
