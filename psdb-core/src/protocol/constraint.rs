//! Unique indexes, rules, expiry and the feed, written as definitions of indexes.
//!
//! So they take the way of indexes: through the masters to the shards, with one version, and into
//! checkpoints and backups. A *mark* is a last entry of `fields` that begins with two zero bytes.
//! No path begins like this, and no name of an index has a zero byte. Here `·` is that byte:
//!
//! | | name | fields |
//! |---|---|---|
//! | unique index | its own | its paths, `··unique`, and perhaps `··if LAMBDA` |
//! | rule | `·rule NAME` | `··rule LAMBDA` |
//! | expiry | `·expiry` | the path, `··expiry`, and perhaps `··age MILLISECONDS` |
//! | feed | `·feed` | `··feed ID MILLISECONDS BYTES SHARDS` |
//!
//! A new unique index or rule is *pending* while a client checks the documents that are there:
//! shards enforce it, but it may not hold yet. It then has the mark `··pending N`, with a random
//! number that tells one attempt from another. A pending rule is called `·new rule NAME`, so that
//! the rule that it replaces stays. `··ordinary` says that the index existed before it was pending.
//!
//! Invariant: the entries of an index depend only on its name and its paths.
//!
//! **See also:** `client::admin::constraints`, which takes these steps.

use serde::{Deserialize, Serialize};

use super::{FeedSettings, IndexDefinition};
use crate::codec::RESERVED_FIELDS;
use crate::query::Predicate;
use crate::types::{
    DocumentId, Error, FieldPath, IndexName, Limits, Result, validate_defined_path,
    validate_rule_name,
};

const MARK: &str = "\0\0";
const UNIQUE: &str = "\0\0unique";
const CONDITION: &str = "\0\0if ";
const RULE: &str = "\0\0rule ";
const EXPIRY: &str = "\0\0expiry";
const AGE: &str = "\0\0age ";
const FEED: &str = "\0\0feed ";
const PENDING: &str = "\0\0pending ";
const WAS_ORDINARY: &str = "\0\0ordinary";

const RULE_NAME: &str = "\0rule ";
const PENDING_RULE_NAME: &str = "\0new rule ";
const EXPIRY_NAME: &str = "\0expiry";
const FEED_NAME: &str = "\0feed";

/// How many violators of a rule are named.
pub(crate) const VIOLATOR_EXAMPLES: usize = 10;

/// A question to a shard about the constraints of a database.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConstraintRequest {
    /// Searches the next documents for those that would break a rule.
    Violators {
        /// The lambda of the rule.
        lambda: String,
        /// Where the last answer has ended.
        after: Option<DocumentId>,
    },
    /// Asks how many documents are not deleted yet, although their time has passed.
    Backlog,
}

/// The answer to a [`ConstraintRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConstraintResponse {
    /// What one step of the search has found.
    Violators {
        /// How many documents break the rule.
        count: u64,
        /// The first of them, each with what the lambda has returned or raised.
        examples: Vec<(DocumentId, String)>,
        /// Where the next step begins; `None` after the last document.
        next: Option<DocumentId>,
    },
    /// About how many documents wait.
    Backlog(u64),
}

/// Whether an entry of `fields` is a mark.
pub(crate) fn is_mark(field: &str) -> bool {
    field.starts_with(MARK)
}

/// The entries of `fields` before the first mark.
pub(crate) fn without_marks(fields: &[String]) -> &[String] {
    &fields[..fields.iter().take_while(|field| !is_mark(field)).count()]
}

/// Whether a path begins with a field, or a lambda has its name as a word.
fn mentions(entry: &str, field: &str) -> bool {
    let mut words = entry.split(|c: char| !c.is_alphanumeric() && c != '_');
    if is_mark(entry) || FieldPath::lambda_in(entry).is_some() {
        return words.any(|word| word == field);
    }
    entry == field
}

/// Whether a path goes on after a field that is never an object.
fn is_inside_metadata(path: &FieldPath) -> bool {
    let is_own = |name| name == "_id" || RESERVED_FIELDS.contains(&name);
    path.names().len() > 1 && path.names().next().is_some_and(is_own)
}

impl IndexDefinition {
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

    /// The paths that the index orders by. A rule has none.
    pub(crate) fn key_fields(&self) -> &[String] {
        without_marks(&self.fields)
    }

    /// Whether it is a unique index, a rule, expiry or the feed.
    pub(crate) fn is_constraint(&self) -> bool {
        self.fields.iter().any(|field| is_mark(field))
    }

    /// Whether users see it as an index, and queries may use it.
    pub(crate) fn is_listed(&self) -> bool {
        [RULE, EXPIRY, FEED].iter().all(|kind| self.mark(kind).is_none())
    }

    /// Whether shards enforce that its values are unique. It may be pending.
    pub(crate) fn is_unique(&self) -> bool {
        self.mark(UNIQUE).is_some()
    }

    /// The lambda that says which documents of a unique index claim their values.
    pub(crate) fn condition(&self) -> Option<&str> {
        self.mark(CONDITION)
    }

    /// The name and the lambda of a rule. It may be pending.
    pub(crate) fn rule(&self) -> Option<(&str, &str)> {
        let name = self.name.as_str();
        let name = name.strip_prefix(RULE_NAME).or(name.strip_prefix(PENDING_RULE_NAME));
        name.zip(self.mark(RULE))
    }

    /// The path of expiry, and the age in milliseconds if it has one.
    pub(crate) fn expiry(&self) -> Option<(&str, Option<u64>)> {
        self.mark(EXPIRY)?;
        Some((self.key_fields().first()?, self.mark(AGE).and_then(|age| age.parse().ok())))
    }

    /// The settings of the feed.
    pub(crate) fn feed(&self) -> Option<FeedSettings> {
        let mut numbers = self.mark(FEED)?.split(' ');
        let mut next = || numbers.next()?.parse().ok();
        Some(FeedSettings { id: next()?, age_millis: next()?, bytes: next()?, shards: next()? })
    }

    /// Whether older documents may still break it.
    pub(crate) fn is_pending(&self) -> bool {
        self.mark(PENDING).is_some()
    }

    /// How a sentence names it, if it is a pending constraint of this database.
    pub(crate) fn pending_in(&self, database: &str) -> Option<String> {
        let (kind, name) =
            self.rule().map_or(("unique index", self.name.as_str()), |(name, _)| ("rule", name));
        self.is_pending().then(|| format!("the {kind} '{name}' of database '{database}'"))
    }

    /// The same index without its marks.
    pub(crate) fn ordinary(&self) -> IndexDefinition {
        IndexDefinition { name: self.name.clone(), fields: self.key_fields().to_vec() }
    }

    /// The indexes among some definitions, none of them unique.
    pub(crate) fn all_ordinary(definitions: &[IndexDefinition]) -> Vec<IndexDefinition> {
        definitions.iter().filter(|it| it.is_listed()).map(IndexDefinition::ordinary).collect()
    }

    /// The same index as a unique one. `condition` comes from [`Predicate::checked`].
    pub(crate) fn to_unique(&self, condition: Option<&str>) -> IndexDefinition {
        let mut unique = self.ordinary();
        unique.fields.push(UNIQUE.into());
        unique.fields.extend(condition.map(|lambda| format!("{CONDITION}{lambda}")));
        unique
    }

    /// A rule. `lambda` comes from [`Predicate::checked`].
    pub(crate) fn of_rule(name: &str, lambda: &str) -> IndexDefinition {
        let fields = vec![format!("{RULE}{lambda}")];
        IndexDefinition { name: format!("{RULE_NAME}{name}").into(), fields }
    }

    /// Expiry by the time at `path`.
    pub(crate) fn of_expiry(path: &str, age_millis: Option<u64>) -> IndexDefinition {
        let mut fields = vec![path.to_owned(), EXPIRY.to_owned()];
        fields.extend(age_millis.map(|age| format!("{AGE}{age}")));
        IndexDefinition { name: IndexDefinition::expiry_name(), fields }
    }

    /// The feed.
    pub(crate) fn of_feed(settings: FeedSettings) -> IndexDefinition {
        let FeedSettings { id, age_millis, bytes, shards } = settings;
        let fields = vec![format!("{FEED}{id} {age_millis} {bytes} {shards}")];
        IndexDefinition { name: IndexDefinition::feed_name(), fields }
    }

    /// The name of the definition of the feed.
    pub(crate) fn feed_name() -> IndexName {
        FEED_NAME.into()
    }

    /// The name of the definition of expiry.
    pub(crate) fn expiry_name() -> IndexName {
        EXPIRY_NAME.into()
    }

    /// The same unique index or rule, pending in the attempt with this number.
    pub(crate) fn to_pending(&self, attempt: u64, was_ordinary: bool) -> IndexDefinition {
        let mut pending = self.clone();
        if let Some((name, _)) = self.rule() {
            pending.name = format!("{PENDING_RULE_NAME}{name}").into();
        }
        pending.fields.push(format!("{PENDING}{attempt}"));
        pending.fields.extend(was_ordinary.then(|| WAS_ORDINARY.to_owned()));
        pending
    }

    /// What a pending definition becomes when all documents satisfy it. Any other stays the same.
    pub(crate) fn confirmed(&self) -> IndexDefinition {
        if let Some((name, lambda)) = self.rule() {
            IndexDefinition::of_rule(name, lambda)
        } else if let Some((path, age_millis)) = self.expiry() {
            IndexDefinition::of_expiry(path, age_millis)
        } else if let Some(settings) = self.feed() {
            IndexDefinition::of_feed(settings)
        } else if self.is_unique() {
            self.to_unique(self.condition())
        } else {
            self.ordinary()
        }
    }

    /// What remains of a pending definition when some documents break it.
    pub(crate) fn withdrawn(&self) -> Option<IndexDefinition> {
        self.mark(WAS_ORDINARY).map(|_| self.ordinary())
    }

    /// Checks a definition with marks. It may have come over the network.
    pub(super) fn check_constraint(&self) -> Result<()> {
        let refuse = |reason: &str| Err(Error::InvalidRequest { reason: reason.into() });
        let mut made = self.confirmed();
        if let Some(attempt) = self.mark(PENDING).and_then(|attempt| attempt.parse().ok()) {
            made = made.to_pending(attempt, self.is_unique() && self.withdrawn().is_some());
        }
        if made != *self {
            return refuse("the definition of a constraint has a form that is not known");
        }

        if let Some(FeedSettings { age_millis, bytes, .. }) = self.feed() {
            let is_enough = u128::from(age_millis) >= Limits::FEED_AGE_MIN.as_millis()
                && bytes >= Limits::FEED_BYTES_MIN;
            return if is_enough && !self.is_pending() {
                Ok(())
            } else {
                refuse("the retention of a feed is at least 1 second and 1 KiB")
            };
        }
        if let Some((name, lambda)) = self.rule() {
            validate_rule_name(name)?;
            return Predicate::checked(lambda).map(drop);
        }
        let paths: Vec<_> = self.key_fields().iter().map(|field| FieldPath::new(field)).collect();
        if paths.iter().any(|path| path.names().any(str::is_empty)) {
            return refuse("the path of a constraint has an empty name; one dot parts two names");
        }
        if paths.iter().any(is_inside_metadata) {
            return refuse("_id, _version, _created_at and _updated_at have no fields");
        }
        match self.expiry() {
            Some(("_version", _)) => refuse("_version is not a time; expiry needs a time"),
            Some((path, _)) if FieldPath::lambda_in(path).is_some() => {
                refuse("expiry needs a field, not a lambda; store the time in a field")
            }
            Some(("_created_at" | "_updated_at", None | Some(0))) => {
                refuse("by this field every document would expire at once; add an age")
            }
            Some((path, _)) => validate_defined_path(path),
            // A client takes the claims, and does not know what the commit will set there.
            None if RESERVED_FIELDS
                .iter()
                .any(|own| self.fields.iter().any(|it| mentions(it, own))) =>
            {
                refuse("a unique index cannot use _version, _created_at or _updated_at")
            }
            None => {
                self.condition().map(Predicate::checked).transpose()?;
                self.ordinary().checked().map(drop)
            }
        }
    }

    /// What follows `kind` in the mark that begins with it.
    fn mark(&self, kind: &str) -> Option<&str> {
        self.fields.iter().find_map(|field| field.strip_prefix(kind))
    }
}

#[cfg(test)]
mod tests {
    //! Proves that marks are read as they are written, and that no other form is accepted.

    use super::IndexDefinition;

    const TRUE: &str = "lambda d: d['a']";

    #[test]
    fn a_pending_definition_is_confirmed_or_withdrawn() {
        let index = IndexDefinition::new(None, ["a", "lambda d: d['b'].lower()"]).expect("valid");
        let unique = index.to_unique(Some(TRUE));
        let rule = IndexDefinition::of_rule("rule 1", TRUE);
        for (wanted, before) in [(&unique, Some(&index)), (&unique, None), (&rule, None)] {
            let pending = wanted.to_pending(7, before.is_some()).checked().expect("valid");
            assert!(pending.is_pending() && !wanted.is_pending());
            assert_eq!((&pending.confirmed(), pending.withdrawn().as_ref()), (wanted, before));
        }
        assert_eq!((unique.key_fields(), unique.condition()), (&index.fields[..], Some(TRUE)));
        assert_eq!(rule.to_pending(7, false).rule(), Some(("rule 1", TRUE)));
        assert!(unique.is_listed() && !rule.is_listed() && !index.is_constraint());
    }

    #[test]
    fn other_forms_are_refused() {
        for (name, fields) in [
            ("a", &["\0\0unique"][..]),
            ("a", &["\0\0unique", "a"]),
            ("a", &["a", "\0\0unique", "\0\0unique"]),
            ("a", &["a", "\0\0other"]),
            ("a", &["a", "\0\0if lambda d: d['a']"]),
            ("a", &["a", "\0\0unique", "\0\0if lambda d: d['a'] ** 2"]),
            ("a", &["\0\0rule lambda d: d['a']"]),
            ("a", &["a", "\0\0expiry"]),
            ("\0rule a", &["a"]),
            ("\0rule ", &["\0\0rule lambda d: d['a']"]),
            ("\0new rule a", &["\0\0rule lambda d: d['a']"]),
            ("\0expiry", &["a", "\0\0expiry", "\0\0age -1"]),
            ("\0expiry", &["_created_at", "\0\0expiry"]),
            ("\0expiry", &["_version", "\0\0expiry", "\0\0age 1"]),
            ("\0expiry", &["_created_at.a", "\0\0expiry"]),
            ("\0expiry", &["a..b", "\0\0expiry"]),
            ("a", &["a", "b.", "\0\0unique"]),
        ] {
            let fields = fields.iter().map(|field| (*field).to_owned()).collect();
            let definition = IndexDefinition { name: name.into(), fields };
            assert!(definition.clone().checked().is_err(), "{definition:?}");
        }
    }
}
