//! What can be defined for a database: indexes, unique indexes, search indexes, rules, expiry, the
//! feed, and the mark of a migration.
//!
//! All take one way: through the masters to the shards, with one version, and into checkpoints and
//! backups. A new kind is a new last variant of [`Definition`].
//!
//! Invariant: the entries of an index depend only on its name, its paths, and its kind or unit.
//!
//! **See also:** `definition_checks`, which makes and checks them; `client::admin::redefine` for
//! the steps that set a constraint.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{FeedSettings, MigrationMark};
use crate::query::index_lambda::Generation;
use crate::query::search::{self, Language, SearchIndex, SearchKind};
use crate::query::time_field::TimeUnit;
use crate::query::{Bindings, index_lambda};
use crate::types::{FieldPath, IndexName};

/// One definition of a database. Its paths are texts for [`FieldPath::new`], and its lambdas come
/// from `Predicate::checked`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Definition {
    /// A secondary index.
    Index {
        /// Its name within the database.
        name: IndexName,
        /// The paths that it orders by.
        fields: Vec<String>,
    },
    /// An index in which no two documents have the same value.
    Unique {
        /// Its name within the database.
        name: IndexName,
        /// The paths that it orders by.
        fields: Vec<String>,
        /// The lambda that says for which documents it holds.
        condition: Option<String>,
        /// Whether it is still being set.
        pending: Option<Pending>,
        /// Whether it has lambdas, and they are evaluated as in a query. One that was stored below
        /// level 6 keeps the evaluation of Python.
        #[serde(default)]
        has_unknown: bool,
    },
    /// A text index or a vector index.
    Search {
        /// Its name within the database.
        name: IndexName,
        /// The path of its texts or vectors.
        field: String,
        /// What it has of them.
        kind: Searched,
    },
    /// A check constraint.
    Rule {
        /// Its name within the database.
        name: String,
        /// What each document has to satisfy.
        lambda: String,
        /// Whether it is still being set.
        pending: Option<Pending>,
        /// Whether its lambda is evaluated as a filter, as for a unique index.
        #[serde(default)]
        has_unknown: bool,
    },
    /// Documents are deleted at a time.
    Expiry {
        /// The field with that time.
        path: String,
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
    Migration(MigrationMark),
}

/// A [`SearchKind`] that every build can read, also one that lacks its language.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Searched {
    /// Words.
    Text {
        /// The name of their language.
        language: String,
        /// The version of the rules that find them.
        analysis: u32,
    },
    /// Vectors of this length.
    Vector(u32),
    /// The signs of vectors of this length.
    Signs(u32),
}

impl From<SearchKind> for Searched {
    fn from(kind: SearchKind) -> Searched {
        match kind {
            SearchKind::Text(language) => {
                Searched::Text { language: language.name().into(), analysis: SearchKind::ANALYSIS }
            }
            SearchKind::Vector(length) => Searched::Vector(length),
            SearchKind::Signs(length) => Searched::Signs(length),
        }
    }
}

/// The state of a new constraint while a client checks the older documents. Shards enforce it, but
/// it may not hold yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DefinitionName {
    /// An index, unique or not.
    Index(IndexName),
    /// A rule that holds.
    Rule(String),
    /// A pending rule. The rule that it replaces stays meanwhile.
    PendingRule(String),
    /// The one expiry.
    Expiry,
    /// A pending expiry. The expiry that it replaces stays meanwhile.
    PendingExpiry,
    /// The one feed.
    Feed,
    /// The one migration.
    Migration,
}

/// The name that a user has given it, or else its kind.
impl fmt::Display for DefinitionName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DefinitionName::Index(name) => name.as_str(),
            DefinitionName::Rule(name) | DefinitionName::PendingRule(name) => name,
            DefinitionName::Expiry | DefinitionName::PendingExpiry => "expiry",
            DefinitionName::Feed => "feed",
            DefinitionName::Migration => "migration",
        })
    }
}

impl Definition {
    /// What tells it from the others of its database.
    pub fn name(&self) -> DefinitionName {
        match self {
            Definition::Index { name, .. }
            | Definition::Unique { name, .. }
            | Definition::Search { name, .. } => DefinitionName::Index(name.clone()),
            Definition::Rule { name, pending: None, .. } => DefinitionName::Rule(name.clone()),
            Definition::Rule { name, .. } => DefinitionName::PendingRule(name.clone()),
            Definition::Expiry { pending: None, .. } => DefinitionName::Expiry,
            Definition::Expiry { .. } => DefinitionName::PendingExpiry,
            Definition::Feed(_) => DefinitionName::Feed,
            Definition::Migration(_) => DefinitionName::Migration,
        }
    }

    /// Its name, if users see it as an index, and queries may use it.
    pub fn index_name(&self) -> Option<&IndexName> {
        match self {
            Definition::Index { name, .. }
            | Definition::Unique { name, .. }
            | Definition::Search { name, .. } => Some(name),
            _ => None,
        }
    }

    /// The attempt to set it, if older documents may still break it.
    pub fn pending(&self) -> Option<Pending> {
        match self {
            Definition::Unique { pending, .. }
            | Definition::Rule { pending, .. }
            | Definition::Expiry { pending, .. } => *pending,
            _ => None,
        }
    }

    fn with_pending(&self, attempt: Option<Pending>) -> Definition {
        let mut changed = self.clone();
        if let Definition::Unique { pending, .. }
        | Definition::Rule { pending, .. }
        | Definition::Expiry { pending, .. } = &mut changed
        {
            *pending = attempt;
        }
        changed
    }

    /// The paths that its index orders by. A rule has none.
    pub(crate) fn key_fields(&self) -> &[String] {
        match self {
            Definition::Index { fields, .. } | Definition::Unique { fields, .. } => fields,
            Definition::Search { field, .. } | Definition::Expiry { path: field, .. } => {
                std::slice::from_ref(field)
            }
            _ => &[],
        }
    }

    /// The same paths as users write them.
    pub(crate) fn shown_fields(&self) -> Vec<String> {
        self.key_fields().iter().map(|field| FieldPath::shown(field)).collect()
    }

    /// Whether it is anything but a plain index or a search index.
    pub(crate) fn is_constraint(&self) -> bool {
        !matches!(self, Definition::Index { .. } | Definition::Search { .. })
    }

    /// The kind of a search index, if this build has it.
    pub(crate) fn search_kind(&self) -> Option<SearchKind> {
        let Definition::Search { kind, .. } = self else { return None };
        match kind {
            Searched::Text { language, analysis } => {
                let language = Language::named(language).ok();
                language.filter(|_| *analysis == SearchKind::ANALYSIS).map(SearchKind::Text)
            }
            Searched::Vector(length) => Some(SearchKind::Vector(*length)),
            Searched::Signs(length) => Some(SearchKind::Signs(*length)),
        }
    }

    /// The search index that this defines, if this build can read it.
    pub(crate) fn search_index(&self, generation: Generation) -> Option<Arc<SearchIndex>> {
        let Definition::Search { name, field, .. } = self else { return None };
        let (path, kind) = (FieldPath::new(field), self.search_kind()?);
        Some(Arc::new(SearchIndex::new(name.clone(), path, kind, generation)))
    }

    /// Whether it needs the feature `stemmers`, and this build lacks that.
    pub(crate) fn lacks_stemmer(&self) -> bool {
        let is_unknown =
            || matches!(self, Definition::Search { .. }) && self.search_kind().is_none();
        let others = self.condition().into_iter().chain(self.rule().map(|rule| rule.1));
        let mut lambdas = self.key_lambdas().chain(others);
        !cfg!(feature = "stemmers")
            && (is_unknown() || lambdas.any(|it| search::lacks_stemmer(it, &Bindings::default())))
    }

    /// Whether a lambda among its paths may have other results below level 4.
    pub(crate) fn needs_functions(&self) -> bool {
        self.key_lambdas().any(index_lambda::needs_functions)
    }

    /// Whether it is an index with a path whose reading may raise.
    pub(crate) fn may_raise(&self) -> bool {
        let may_raise = |field: &String| index_lambda::may_raise(&FieldPath::new(field));
        self.expiry().is_none() && self.key_fields().iter().any(may_raise)
    }

    fn key_lambdas(&self) -> impl Iterator<Item = &str> {
        self.key_fields().iter().filter_map(|field| FieldPath::lambda_in(field))
    }

    /// Whether users see it as an index, and queries may use it.
    pub(crate) fn is_listed(&self) -> bool {
        self.index_name().is_some()
    }

    /// Whether it is an index that has the documents in the order of its fields.
    pub(crate) fn is_ordered(&self) -> bool {
        matches!(self, Definition::Index { .. } | Definition::Unique { .. })
    }

    /// Whether shards enforce that its values are unique. It may be pending.
    pub(crate) fn is_unique(&self) -> bool {
        matches!(self, Definition::Unique { .. })
    }

    /// The condition of a unique index.
    pub(crate) fn condition(&self) -> Option<&str> {
        if let Definition::Unique { condition, .. } = self { condition.as_deref() } else { None }
    }

    /// The name and the lambda of a rule. It may be pending.
    pub(crate) fn rule(&self) -> Option<(&str, &str)> {
        if let Definition::Rule { name, lambda, .. } = self { Some((name, lambda)) } else { None }
    }

    /// Whether it is a rule or an expiry, which judge each document alone. It may be pending.
    pub(crate) fn checks_documents(&self) -> bool {
        matches!(self, Definition::Rule { .. } | Definition::Expiry { .. })
    }

    /// The path of an expiry that is not pending, and the age in milliseconds if it has one.
    pub(crate) fn expiry(&self) -> Option<(&str, Option<u64>)> {
        let Definition::Expiry { path, age_millis, pending: None, .. } = self else { return None };
        Some((path, *age_millis))
    }

    /// The unit of an expiry. Any other definition has the default.
    pub(crate) fn time_unit(&self) -> TimeUnit {
        if let Definition::Expiry { unit, .. } = self { *unit } else { TimeUnit::default() }
    }

    /// The settings of the feed.
    pub(crate) fn feed(&self) -> Option<FeedSettings> {
        if let Definition::Feed(settings) = self { Some(*settings) } else { None }
    }

    /// The mark of a migration.
    pub(crate) fn migration(&self) -> Option<&MigrationMark> {
        if let Definition::Migration(mark) = self { Some(mark) } else { None }
    }

    /// Whether shards keep index entries for it.
    pub(crate) fn has_entries(&self) -> bool {
        self.is_listed() || self.expiry().is_some()
    }

    /// Whether older documents may still break it.
    pub(crate) fn is_pending(&self) -> bool {
        self.pending().is_some()
    }

    /// How a sentence names it, if it is a pending constraint of this database.
    pub(crate) fn pending_in(&self, database: &str) -> Option<String> {
        let what = match self {
            Definition::Unique { name, pending: Some(_), .. } => format!("unique index '{name}'"),
            Definition::Rule { name, pending: Some(_), .. } => format!("rule '{name}'"),
            Definition::Expiry { pending: Some(_), .. } => "new expiry".into(),
            _ => return None,
        };
        Some(format!("the {what} of database '{database}'"))
    }

    /// Whether it is a unique index on a path such as `d["name"]`, which no document has. Releases
    /// before 0.2.0 have accepted that.
    pub(crate) fn misses_its_field(&self) -> bool {
        let is_expression = |it: &String| !it.contains('\0') && index_lambda::reads_field(it);
        self.is_unique() && self.key_fields().iter().any(is_expression)
    }

    /// The same definition without what changes none of its entries: a unique index becomes a plain
    /// one, and an expiry loses its age.
    pub(crate) fn ordinary(&self) -> Definition {
        match self.clone() {
            Definition::Unique { name, fields, .. } => Definition::Index { name, fields },
            Definition::Expiry { path, unit, pending, .. } => {
                Definition::Expiry { path, age_millis: None, unit, pending }
            }
            other => other,
        }
    }

    /// The indexes among some definitions, none of them unique.
    pub(crate) fn all_ordinary(definitions: &[Definition]) -> Vec<Definition> {
        definitions.iter().filter(|it| it.is_listed()).map(Definition::ordinary).collect()
    }

    /// Whether both are indexes with the same entries, whatever their names.
    pub(crate) fn has_entries_of(&self, other: &Definition) -> bool {
        self.is_listed()
            && other.is_listed()
            && self.key_fields() == other.key_fields()
            && self.search_kind() == other.search_kind()
    }

    /// The same plain index as a unique one.
    pub(crate) fn to_unique(&self, condition: Option<&str>) -> Definition {
        let Definition::Index { name, fields } = self.ordinary() else { return self.clone() };
        let has_unknown = condition.is_some() || self.key_lambdas().next().is_some();
        let condition = condition.map(str::to_owned);
        Definition::Unique { name, fields, condition, pending: None, has_unknown }
    }

    /// A new rule.
    pub fn of_rule(name: &str, lambda: &str) -> Definition {
        let (name, lambda) = (name.to_owned(), lambda.to_owned());
        Definition::Rule { name, lambda, pending: None, has_unknown: true }
    }

    /// This constraint with the evaluation of Python, if `known` have it so. Programs set their
    /// constraints at each start, and that must change none.
    pub(crate) fn as_stored_in(&self, known: &[Definition]) -> Definition {
        let mut stored = self.clone();
        if let Definition::Unique { has_unknown, .. } | Definition::Rule { has_unknown, .. } =
            &mut stored
        {
            *has_unknown = false;
        }
        if known.iter().any(|it| it.confirmed() == stored) { stored } else { self.clone() }
    }

    /// Whether it is a unique index or a rule that all documents are known to satisfy.
    pub(crate) fn is_ready_check(&self) -> bool {
        (self.is_unique() || self.rule().is_some()) && !self.is_pending()
    }

    /// The same constraint, pending in the attempt with this number.
    pub(crate) fn to_pending(&self, attempt: u64, was_ordinary: bool) -> Definition {
        self.with_pending(Some(Pending { attempt, was_ordinary }))
    }

    /// What a pending definition becomes when all documents satisfy it. Any other stays the same.
    pub(crate) fn confirmed(&self) -> Definition {
        self.with_pending(None)
    }

    /// What remains of a pending definition when some documents break it.
    pub(crate) fn withdrawn(&self) -> Option<Definition> {
        self.pending().filter(|it| it.was_ordinary).map(|_| self.ordinary())
    }
}

#[cfg(test)]
mod tests {
    //! Proves the steps by which a constraint is set.

    use super::Definition;

    const TRUE: &str = "lambda d: d['a']";

    #[test]
    fn a_pending_definition_is_confirmed_or_withdrawn() {
        let index = Definition::new(None, ["a", "lambda d: d['b'].lower()"]).expect("valid");
        let unique = index.to_unique(Some(TRUE));
        let rule = Definition::of_rule("rule 1", TRUE);
        for (wanted, before) in [(&unique, Some(&index)), (&unique, None), (&rule, None)] {
            let pending = wanted.to_pending(7, before.is_some()).checked().expect("valid");
            assert!(pending.is_pending() && !wanted.is_pending());
            assert_eq!((&pending.confirmed(), pending.withdrawn().as_ref()), (wanted, before));
        }
        assert_eq!((unique.key_fields(), unique.condition()), (index.key_fields(), Some(TRUE)));
        assert_eq!(rule.to_pending(7, false).rule(), Some(("rule 1", TRUE)));
        assert!(unique.is_listed() && !rule.is_listed() && !index.is_constraint());
    }
}
