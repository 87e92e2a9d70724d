//! What can be defined for a database: indexes, unique indexes, search indexes, rules, expiry, the
//! feed, and the mark of a migration.
//!
//! All take one way: through the masters to the shards, with one version, and into checkpoints and
//! backups. On that way each is an [`IndexDefinition`], because the released messages have that
//! type. [`IndexDefinition::meaning`] reads it, and `into` writes it.
//!
//! Invariant: the entries of an index depend only on its name, its paths, and its kind or unit.
//!
//! **See also:** `definition_marks` for the translation, and `client::admin::redefine` for the
//! steps that set a constraint.

use super::definition_marks::{has_unknown_language, without_marks};
use super::{FeedSettings, IndexDefinition, IndexStatus, MigrationMark};
use crate::codec::RESERVED_FIELDS;
use crate::query::search::{self, SearchKind};
use crate::query::time_field::TimeUnit;
use crate::query::{Bindings, Predicate};
use crate::types::{Error, FieldPath, Limits, Result, validate_defined_path, validate_rule_name};

/// One definition of a database. Its lambdas come from [`Predicate::checked`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Definition<'a> {
    /// A secondary index.
    Index {
        /// Its name within the database.
        name: &'a str,
        /// The paths that it orders by.
        fields: &'a [String],
    },
    /// An index in which no two documents have the same value.
    Unique {
        /// Its name within the database.
        name: &'a str,
        /// The paths that it orders by.
        fields: &'a [String],
        /// The lambda that says for which documents it holds.
        condition: Option<&'a str>,
        /// Whether it is still being set.
        pending: Option<Pending>,
    },
    /// A text index or a vector index.
    Search {
        /// Its name within the database.
        name: &'a str,
        /// The path of its texts or vectors.
        field: &'a str,
        /// What it has of them.
        kind: SearchKind,
    },
    /// A check constraint.
    Rule {
        /// Its name within the database.
        name: &'a str,
        /// What each document has to satisfy.
        lambda: &'a str,
        /// Whether it is still being set.
        pending: Option<Pending>,
    },
    /// Documents are deleted at a time.
    Expiry {
        /// The field with that time.
        path: &'a str,
        /// What is added to it.
        age_millis: Option<u64>,
        /// What a number in the field counts.
        unit: TimeUnit,
        /// Whether it is still being set. Then it checks writes, and deletes nothing.
        pending: Option<Pending>,
    },
    /// The feed of changes.
    Feed(FeedSettings),
    /// The database migrates to another cluster, or from one.
    Migration(MigrationMark<'a>),
}

/// The state of a new constraint while a client checks the older documents. Shards enforce it, but
/// it may not hold yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pending {
    /// A random number that tells one attempt from another.
    pub attempt: u64,
    /// Whether the index existed before, and stays if the attempt fails.
    pub was_ordinary: bool,
}

impl Pending {
    /// The attempt of a constraint that was ready until a repair dropped writes.
    pub(crate) const AFTER_LOSS: u64 = u64::MAX;
}

/// What tells a definition from the others of its database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DefinitionName<'a> {
    /// An index, unique or not.
    Index(&'a str),
    /// A rule that holds.
    Rule(&'a str),
    /// A pending rule. The rule that it replaces stays meanwhile.
    PendingRule(&'a str),
    /// The one expiry.
    Expiry,
    /// A pending expiry. The expiry that it replaces stays meanwhile.
    PendingExpiry,
    /// The one feed.
    Feed,
    /// The one migration.
    Migration,
}

impl<'a> Definition<'a> {
    /// What tells it from the others of its database.
    pub fn name(self) -> DefinitionName<'a> {
        match self {
            Definition::Index { name, .. }
            | Definition::Unique { name, .. }
            | Definition::Search { name, .. } => DefinitionName::Index(name),
            Definition::Rule { name, pending: None, .. } => DefinitionName::Rule(name),
            Definition::Rule { name, .. } => DefinitionName::PendingRule(name),
            Definition::Expiry { pending: None, .. } => DefinitionName::Expiry,
            Definition::Expiry { .. } => DefinitionName::PendingExpiry,
            Definition::Feed(_) => DefinitionName::Feed,
            Definition::Migration(_) => DefinitionName::Migration,
        }
    }

    /// The attempt to set it, if older documents may still break it.
    pub fn pending(self) -> Option<Pending> {
        match self {
            Definition::Unique { pending, .. }
            | Definition::Rule { pending, .. }
            | Definition::Expiry { pending, .. } => pending,
            Definition::Index { .. }
            | Definition::Search { .. }
            | Definition::Feed(_)
            | Definition::Migration(_) => None,
        }
    }

    fn with_pending(mut self, attempt: Option<Pending>) -> Definition<'a> {
        if let Definition::Unique { pending, .. }
        | Definition::Rule { pending, .. }
        | Definition::Expiry { pending, .. } = &mut self
        {
            *pending = attempt;
        }
        self
    }
}

impl IndexDefinition {
    /// Returns what it defines.
    pub(crate) fn meaning(&self) -> Definition<'_> {
        self.into()
    }

    /// As [`IndexDefinition::new`], for a constraint. It refuses a list in the place of one field,
    /// because the constraint would hold for no document.
    pub(crate) fn for_constraint(name: Option<&str>, fields: &[String]) -> Result<IndexDefinition> {
        let is_list = |field: &&String| FieldPath::split_list(field).is_ok_and(|it| it.len() > 1);
        match fields.iter().find(is_list) {
            None => IndexDefinition::new(name, fields),
            Some(list) => Err(Error::InvalidName {
                kind: "index field".into(),
                name: list.clone(),
                reason: "it has to be one field; a name with a comma needs double quotes".into(),
            }),
        }
    }

    /// Defines a search index on one field. Without a `name` it is called `FIELD:KIND`.
    pub(crate) fn for_search(
        name: Option<&str>,
        fields: &[String],
        kind: SearchKind,
    ) -> Result<IndexDefinition> {
        let plain = IndexDefinition::with_paths(name, fields, search::lambda_path)?;
        let is_list = |field: &String| FieldPath::split_list(field).is_ok_and(|it| it.len() > 1);
        let (false, [field]) = (fields.iter().any(is_list), &plain.fields[..]) else {
            let reason = "a search index has one field; for the texts of several, create it on a \
                          lambda such as lambda d: [d.get('title'), d.get('body')]";
            return Err(Error::InvalidRequest { reason: reason.into() });
        };
        let name = name.map_or_else(|| format!("{}:{}", plain.name, kind.name()), str::to_owned);
        IndexDefinition::from(Definition::Search { name: &name, field, kind }).checked()
    }

    /// The paths that the index orders by. A rule has none.
    pub(crate) fn key_fields(&self) -> &[String] {
        without_marks(&self.fields)
    }

    /// Whether it is anything but a plain index or a search index.
    pub(crate) fn is_constraint(&self) -> bool {
        self.key_fields().len() < self.fields.len() && self.search_kind().is_none()
    }

    /// The kind of a search index.
    pub(crate) fn search_kind(&self) -> Option<SearchKind> {
        if let Definition::Search { kind, .. } = self.meaning() { Some(kind) } else { None }
    }

    /// Whether it is a search index, or has a lambda that names the module `search`.
    pub(crate) fn needs_search(&self) -> bool {
        self.search_kind().is_some() || self.lambdas().any(search::is_used_by)
    }

    /// Whether it needs the feature `stemmers`, and this build lacks that.
    pub(crate) fn lacks_stemmer(&self) -> bool {
        !cfg!(feature = "stemmers")
            && (has_unknown_language(&self.fields)
                || self.lambdas().any(|it| search::lacks_stemmer(it, &Bindings::default())))
    }

    fn lambdas(&self) -> impl Iterator<Item = &str> {
        let of_fields = self.key_fields().iter().filter_map(|field| FieldPath::lambda_in(field));
        of_fields.chain(self.condition()).chain(self.rule().map(|rule| rule.1))
    }

    /// Whether users see it as an index, and queries may use it.
    pub(crate) fn is_listed(&self) -> bool {
        self.is_ordered() || self.search_kind().is_some()
    }

    /// Whether it is an index that has the documents in the order of its fields.
    pub(crate) fn is_ordered(&self) -> bool {
        matches!(self.meaning(), Definition::Index { .. } | Definition::Unique { .. })
    }

    /// Whether shards enforce that its values are unique. It may be pending.
    pub(crate) fn is_unique(&self) -> bool {
        matches!(self.meaning(), Definition::Unique { .. })
    }

    /// The condition of a unique index.
    pub(crate) fn condition(&self) -> Option<&str> {
        if let Definition::Unique { condition, .. } = self.meaning() { condition } else { None }
    }

    /// The name and the lambda of a rule. It may be pending.
    pub(crate) fn rule(&self) -> Option<(&str, &str)> {
        let Definition::Rule { name, lambda, .. } = self.meaning() else { return None };
        Some((name, lambda))
    }

    /// Whether it is a rule or an expiry, which judge each document alone. It may be pending.
    pub(crate) fn checks_documents(&self) -> bool {
        matches!(self.meaning(), Definition::Rule { .. } | Definition::Expiry { .. })
    }

    /// Whether it is an expiry that releases before 0.2.0 would misread.
    pub(crate) fn is_new_kind_of_expiry(&self) -> bool {
        matches!(
            self.meaning(),
            Definition::Expiry { unit: TimeUnit::Auto, .. }
                | Definition::Expiry { pending: Some(_), .. }
        )
    }

    /// The path of an expiry that is not pending, and the age in milliseconds if it has one.
    pub(crate) fn expiry(&self) -> Option<(&str, Option<u64>)> {
        let Definition::Expiry { path, age_millis, pending: None, .. } = self.meaning() else {
            return None;
        };
        Some((path, age_millis))
    }

    /// The unit of an expiry. Any other definition has the default.
    pub(crate) fn time_unit(&self) -> TimeUnit {
        if let Definition::Expiry { unit, .. } = self.meaning() {
            unit
        } else {
            TimeUnit::default()
        }
    }

    /// The settings of the feed.
    pub(crate) fn feed(&self) -> Option<FeedSettings> {
        if let Definition::Feed(settings) = self.meaning() { Some(settings) } else { None }
    }

    /// The mark of a migration.
    pub(crate) fn migration(&self) -> Option<MigrationMark<'_>> {
        if let Definition::Migration(mark) = self.meaning() { Some(mark) } else { None }
    }

    /// Whether shards keep index entries for it.
    pub(crate) fn has_entries(&self) -> bool {
        self.is_listed() || self.expiry().is_some()
    }

    /// Whether older documents may still break it.
    pub(crate) fn is_pending(&self) -> bool {
        self.meaning().pending().is_some()
    }

    /// How a sentence names it, if it is a pending constraint of this database.
    pub(crate) fn pending_in(&self, database: &str) -> Option<String> {
        let (kind, name) = match self.meaning() {
            Definition::Unique { name, pending: Some(_), .. } => ("unique index", name),
            Definition::Rule { name, pending: Some(_), .. } => ("rule", name),
            Definition::Expiry { pending: Some(_), .. } => {
                return Some(format!("the new expiry of database '{database}'"));
            }
            _ => return None,
        };
        Some(format!("the {kind} '{name}' of database '{database}'"))
    }

    /// Whether it is a unique index on a path such as `d["name"]`, which no document has. Releases
    /// before 0.2.0 have accepted that.
    pub(crate) fn misses_its_field(&self) -> bool {
        let is_expression = |field: &String| {
            !field.contains('\0') && crate::query::index_lambda::reads_field(field)
        };
        self.is_unique() && self.key_fields().iter().any(is_expression)
    }

    /// The index with the same entries that constrains nothing.
    pub(crate) fn ordinary(&self) -> IndexDefinition {
        if self.search_kind().is_some() {
            return self.clone();
        }
        IndexDefinition { name: self.name.clone(), fields: self.key_fields().to_vec() }
    }

    /// The indexes among some definitions, none of them unique.
    pub(crate) fn all_ordinary(definitions: &[IndexDefinition]) -> Vec<IndexDefinition> {
        definitions.iter().filter(|it| it.is_listed()).map(IndexDefinition::ordinary).collect()
    }

    /// The same index as a unique one.
    pub(crate) fn to_unique(&self, condition: Option<&str>) -> IndexDefinition {
        let (name, fields) = (self.name.as_str(), self.key_fields());
        Definition::Unique { name, fields, condition, pending: None }.into()
    }

    /// Whether it is a unique index or a rule that all documents are known to satisfy.
    pub(crate) fn is_ready_check(&self) -> bool {
        (self.is_unique() || self.rule().is_some()) && !self.is_pending()
    }

    /// The same constraint, pending in the attempt with this number.
    pub(crate) fn to_pending(&self, attempt: u64, was_ordinary: bool) -> IndexDefinition {
        self.meaning().with_pending(Some(Pending { attempt, was_ordinary })).into()
    }

    /// What a pending definition becomes when all documents satisfy it. Any other stays the same.
    pub(crate) fn confirmed(&self) -> IndexDefinition {
        self.meaning().with_pending(None).into()
    }

    /// What remains of a pending definition when some documents break it.
    pub(crate) fn withdrawn(&self) -> Option<IndexDefinition> {
        self.meaning().pending().filter(|it| it.was_ordinary).map(|_| self.ordinary())
    }

    /// Checks a definition that is no plain index. It may have come over the network.
    pub(super) fn check_marked(&self) -> Result<()> {
        let definition = self.meaning();
        if IndexDefinition::from(definition) != *self {
            return refuse("the definition of a constraint has a form that is not known");
        }
        for field in self.key_fields() {
            check_path(&FieldPath::new(field))?;
        }

        match definition {
            Definition::Index { .. } => Ok(()),
            Definition::Unique { fields, condition, .. } => {
                // A client makes the entries, and does not know what the commit will set there.
                if RESERVED_FIELDS.iter().any(|own| uses(fields, condition, own)) {
                    return refuse(
                        "a unique index cannot use _version, _created_at or _updated_at",
                    );
                }
                condition.map(Predicate::checked).transpose()?;
                self.ordinary().checked().map(drop)
            }
            Definition::Search { name, kind, .. } => {
                if let SearchKind::Vector(length) | SearchKind::Signs(length) = kind
                    && !(1..=Limits::VECTOR_ELEMENTS).contains(&length)
                {
                    let most = Limits::VECTOR_ELEMENTS;
                    return refuse(&format!(
                        "vectors of {length} elements; an index has 1 to {most}"
                    ));
                }
                IndexDefinition::from(Definition::Index { name, fields: self.key_fields() })
                    .checked()
                    .map(drop)
            }
            Definition::Rule { name, lambda, .. } => {
                validate_rule_name(name)?;
                Predicate::checked(lambda).map(drop)
            }
            Definition::Expiry { path, age_millis, .. } => check_expiry(path, age_millis),
            Definition::Migration(mark) => MigrationMark::check_address(mark.address),
            Definition::Feed(FeedSettings { age_millis, bytes, .. }) => {
                if u128::from(age_millis) < Limits::FEED_AGE_MIN.as_millis()
                    || bytes < Limits::FEED_BYTES_MIN
                {
                    return refuse("the retention of a feed is at least 1 second and 1 KiB");
                }
                Ok(())
            }
        }
    }
}

impl IndexStatus {
    /// The paths that the index orders by.
    pub(crate) fn key_fields(&self) -> &[String] {
        without_marks(&self.fields)
    }
}

fn refuse(reason: &str) -> Result<()> {
    Err(Error::InvalidRequest { reason: reason.into() })
}

fn check_path(path: &FieldPath) -> Result<()> {
    if path.names().any(str::is_empty) {
        return refuse("the path of a constraint has an empty name; one dot parts two names");
    }
    let is_own = |name| name == "_id" || RESERVED_FIELDS.contains(&name);
    if path.names().len() > 1 && path.names().next().is_some_and(is_own) {
        return refuse("_id, _version, _created_at and _updated_at have no fields");
    }
    Ok(())
}

fn check_expiry(path: &str, age_millis: Option<u64>) -> Result<()> {
    match (path, age_millis) {
        ("_version", _) => refuse("_version is not a time; expiry needs a time"),
        _ if FieldPath::lambda_in(path).is_some() => {
            refuse("expiry needs a field, not a lambda; store the time in a field")
        }
        ("_created_at" | "_updated_at", None | Some(0)) => {
            refuse("by this field every document would expire at once; add an age")
        }
        _ => validate_defined_path(path),
    }
}

/// Whether a unique index has `field` as a path, or as a word in one of its lambdas.
fn uses(paths: &[String], condition: Option<&str>, field: &str) -> bool {
    let has_word = |lambda: &str| {
        lambda.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == field)
    };
    let is_used = |path: &String| path == field || FieldPath::lambda_in(path).is_some_and(has_word);
    paths.iter().any(is_used) || condition.is_some_and(has_word)
}

#[cfg(test)]
mod tests {
    //! Proves the steps by which a constraint is set.

    use super::{Definition, IndexDefinition};

    const TRUE: &str = "lambda d: d['a']";

    #[test]
    fn a_pending_definition_is_confirmed_or_withdrawn() {
        let index = IndexDefinition::new(None, ["a", "lambda d: d['b'].lower()"]).expect("valid");
        let unique = index.to_unique(Some(TRUE));
        let rule =
            IndexDefinition::from(Definition::Rule { name: "rule 1", lambda: TRUE, pending: None });
        for (wanted, before) in [(&unique, Some(&index)), (&unique, None), (&rule, None)] {
            let pending = wanted.to_pending(7, before.is_some()).checked().expect("valid");
            assert!(pending.is_pending() && !wanted.is_pending());
            assert_eq!((&pending.confirmed(), pending.withdrawn().as_ref()), (wanted, before));
        }
        assert_eq!((unique.key_fields(), unique.condition()), (&index.fields[..], Some(TRUE)));
        assert_eq!(rule.to_pending(7, false).rule(), Some(("rule 1", TRUE)));
        assert!(unique.is_listed() && !rule.is_listed() && !index.is_constraint());
    }
}
