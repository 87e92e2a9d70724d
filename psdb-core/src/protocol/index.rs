//! The definition of a secondary index, as a user gives it.
//!
//! **See also:** `shard` for building an index, `codec` for its keys, `definition` for unique
//! indexes, rules, expiry and the feed.

use serde::{Deserialize, Serialize};

use crate::query::{Lambda, index_lambda};
use crate::sorted::SortedSet;
use crate::types::{
    Error, FieldPath, IndexName, Limits, Result, read_field_path, validate_defined_path,
    validate_index_name,
};

/// The definition of a secondary index.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexDefinition {
    /// Its name within the database.
    pub name: IndexName,
    /// The fields that it orders by: first by the first one, then by the next. Each is a path for
    /// [`FieldPath::new`].
    pub fields: Vec<String>,
}

impl IndexDefinition {
    /// Defines an index on these fields. Without a `name` it is called after its fields, such as
    /// `role` or `addr.city,age`. A field name that contains a dot must be in quotes
    /// ([`FieldPath::parse`]). A field may be a lambda, such as `lambda d: d['name'].lower()`.
    ///
    /// # Errors
    ///
    /// [`Error::InvalidName`] when the name or a field is not valid, [`Error::InvalidRequest`] when
    /// there are no fields, too many, or one field twice, [`Error::InvalidQuery`] for a lambda.
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::internal::protocol::IndexDefinition;
    ///
    /// let index = IndexDefinition::new(None, ["addr.city", "age"])?;
    /// assert_eq!(index.name.as_str(), "addr.city,age");
    /// assert!(IndexDefinition::new(Some("towns"), ["addr.city"]).is_ok());
    /// assert!(IndexDefinition::new(None, [""; 0]).is_err());
    /// # Ok::<(), psdb_core::Error>(())
    /// ```
    pub fn new<F: Into<String>>(
        name: Option<&str>,
        fields: impl IntoIterator<Item = F>,
    ) -> Result<IndexDefinition> {
        IndexDefinition::with_paths(name, fields, index_lambda::path)
    }

    /// As [`IndexDefinition::new`], with the function that makes a path of a lambda.
    pub(super) fn with_paths<F: Into<String>>(
        name: Option<&str>,
        fields: impl IntoIterator<Item = F>,
        lambda_path: fn(&str) -> Result<FieldPath>,
    ) -> Result<IndexDefinition> {
        let fields: Vec<F> = fields.into_iter().collect();
        check_field_count(fields.len())?;

        let mut definitions = Vec::new();
        let mut names = Vec::new();
        for field in fields {
            let field = field.into();
            let is_lambda = FieldPath::is_lambda(&field);
            let path = if is_lambda {
                lambda_path(&Lambda::explicit_text(&field)?)
            } else {
                read_field_path(&field)
            }?;
            definitions.push(path.to_definition());
            // The default name has quotes only where they are necessary.
            names.push(if is_lambda || field.contains('"') { path.to_string() } else { field });
        }
        let name = name.map_or_else(|| names.join(","), str::to_owned);
        IndexDefinition { name: name.into(), fields: definitions }.checked()
    }

    /// Checks the name and the fields, and returns the definition. It may have come over the
    /// network.
    ///
    /// # Errors
    ///
    /// As for [`IndexDefinition::new`].
    pub(crate) fn checked(self) -> Result<IndexDefinition> {
        if self.key_fields().len() < self.fields.len() {
            return self.check_marked().map(|()| self);
        }
        let IndexDefinition { name, fields } = &self;
        let refuse = |reason: String| Err(Error::InvalidRequest { reason });
        check_field_count(fields.len())?;
        for (position, field) in fields.iter().enumerate() {
            validate_defined_path(field)?;
            FieldPath::lambda_in(field).map(index_lambda::path).transpose()?;
            if fields[..position].contains(field) {
                let field = FieldPath::shown(field);
                return refuse(format!("field {field:?} is in the index twice"));
            }
        }
        validate_index_name(name.as_str())?;
        Ok(self)
    }

    /// Returns whether one of its lambdas may have other results below level 4.
    pub(crate) fn needs_functions(&self) -> bool {
        let mut lambdas = self.key_fields().iter().filter_map(|field| FieldPath::lambda_in(field));
        lambdas.any(index_lambda::needs_functions)
    }

    /// Returns the definition with its fields as users write them, as a plain index.
    pub(crate) fn shown(self) -> IndexDefinition {
        let fields = self.key_fields().iter().map(|field| FieldPath::shown(field)).collect();
        IndexDefinition { fields, ..self }
    }

    /// Checks the number of the indexes of one database. Call it before their lambdas are compiled.
    pub(crate) fn check_count(count: usize) -> Result<()> {
        let limit = Limits::INDEXES;
        if count <= limit {
            return Ok(());
        }
        Err(Error::InvalidRequest {
            reason: format!("{count} indexes; a database has at most {limit}"),
        })
    }

    /// Checks all indexes of one database: their number, that each has fields, and that no name is
    /// used twice.
    pub(crate) fn check_all(indexes: &[IndexDefinition]) -> Result<()> {
        let refuse = |reason: String| Err(Error::InvalidRequest { reason });
        IndexDefinition::check_count(indexes.iter().filter(|index| index.is_listed()).count())?;
        let rules = indexes.iter().filter_map(IndexDefinition::rule).map(|(name, _)| name);
        let (rules, limit) = (rules.collect::<SortedSet<_>>().len(), Limits::RULES);
        if rules > limit {
            return refuse(format!("{rules} rules; a database has at most {limit}"));
        }

        for (position, index) in indexes.iter().enumerate() {
            let (name, fields) = (&index.name, index.key_fields());
            if fields.is_empty() && index.has_entries() {
                return refuse(format!("index '{name}' has no fields"));
            }
            if fields.len() > Limits::INDEX_FIELDS {
                let count = fields.len();
                let limit = Limits::INDEX_FIELDS;
                return refuse(format!("index '{name}' has {count} fields; the limit is {limit}"));
            }
            if indexes[..position].iter().any(|other| other.name == *name) {
                return refuse(format!("index '{name}' is defined twice"));
            }
        }
        Ok(())
    }
}

fn check_field_count(count: usize) -> Result<()> {
    if (1..=Limits::INDEX_FIELDS).contains(&count) {
        return Ok(());
    }
    let reason = format!("an index on {count} fields; 1 to {} are allowed", Limits::INDEX_FIELDS);
    Err(Error::InvalidRequest { reason })
}

#[cfg(test)]
mod tests {
    //! Proves that a definition means the same fields on every node, in every release.

    use super::IndexDefinition;

    #[test]
    fn definitions_are_read_once() {
        let made = IndexDefinition::new(None, ["\"zip.code\"", "\"role\"", "a,b", "addr.city"]);
        let made = made.expect("an index");
        assert_eq!(made.fields, ["\"zip.code\"\0", "role", "a,b", "addr.city"]);
        assert_eq!(made.name.as_str(), "\"zip.code\",role,a,b,addr.city");
        assert_eq!(made.clone().checked(), Ok(made.clone()));
        assert_eq!(made.shown().fields, ["\"zip.code\"", "role", "a,b", "addr.city"]);

        // For the first release quotes are a part of names.
        let first = IndexDefinition { name: "q".into(), fields: vec!["\"a.b\"".into()] };
        assert_eq!(first.clone().checked(), Ok(first.clone()));
        let shown = first.clone().shown().fields;
        assert_eq!(shown, ["\"\\\"a\".b\""]);
        let again = IndexDefinition::new(Some("q"), shown).expect("it is listed as it is written");
        assert_eq!(again.fields, ["\"\\\"a\".b\"\0"]);

        for fields in [vec!["role", "\"role\""], vec!["a\0b"], vec!["\"a"], vec![""], vec![]] {
            assert!(IndexDefinition::new(None, fields.clone()).is_err(), "{fields:?}");
        }
        let damaged = IndexDefinition { name: "q".into(), fields: vec!["\"a\0".into()] };
        assert!(damaged.checked().is_err());
    }

    #[test]
    fn fields_are_counted_before_any_is_compiled() {
        let refused = IndexDefinition::new(None, ["lambda d: (d"; 17]).expect_err("too many");
        assert!(refused.to_string().contains("an index on 17 fields"), "{refused}");
    }
}
