//! Writes a [`Definition`] as an [`IndexDefinition`], which is what messages, logs, checkpoints and
//! backups carry, and reads it again.
//!
//! A *mark* is a last entry of `fields` that begins with two zero bytes. No path begins like this,
//! and no name of an index has a zero byte. Here `·` is that byte:
//!
//! | | name | fields |
//! |---|---|---|
//! | unique index | its own | its paths, `··unique`, and perhaps `··if LAMBDA` |
//! | search index | its own | its path, and `··text ANALYSIS LANGUAGE`, `··vector LENGTH` or `··signs LENGTH` |
//! | rule | `·rule NAME` | `··rule LAMBDA` |
//! | expiry | `·expiry` | the path, `··expiry`, and perhaps `··age MILLISECONDS` and `··seconds` or `··auto` |
//! | feed | `·feed` | `··feed ID MILLISECONDS BYTES SHARDS` |
//! | migration | `·migration` | `··migration PHASE NUMBER TURN PEER ALL FEED`, `··to ADDRESS`, `··after TOKEN`, `··feed ` |
//!
//! A pending constraint also has the mark `··pending ATTEMPT`, and then `··ordinary` if its index
//! existed before. A pending rule is called `·new rule NAME`, a pending expiry `·new expiry`.
//! The empty last mark of a migration keeps clients of 0.1.2 from listing it as an index.
//!
//! Invariant: a definition has one form. Any other reads as a definition that is written
//! differently, and `IndexDefinition::checked` refuses it for that.

use crate::protocol::{
    Definition, DefinitionName, FeedSettings, IndexDefinition, MigrationMark, MigrationPhase,
    Pending,
};
use crate::query::search::{Language, SearchKind};
use crate::query::time_field::TimeUnit;
use crate::types::{DatabaseId, IndexName};

const MARK: &str = "\0\0";
const UNIQUE: &str = "\0\0unique";
const CONDITION: &str = "\0\0if ";
const TEXT: &str = "\0\0text ";
const VECTOR: &str = "\0\0vector ";
const SIGNS: &str = "\0\0signs ";
const RULE: &str = "\0\0rule ";
const EXPIRY: &str = "\0\0expiry";
const AGE: &str = "\0\0age ";
const SECONDS: &str = "\0\0seconds";
const AUTO: &str = "\0\0auto";
const FEED: &str = "\0\0feed ";
const MIGRATION: &str = "\0\0migration ";
const TARGET: &str = "\0\0to ";
const TOKEN: &str = "\0\0after ";
const PENDING: &str = "\0\0pending ";
const WAS_ORDINARY: &str = "\0\0ordinary";

const RULE_NAME: &str = "\0rule ";
const PENDING_RULE_NAME: &str = "\0new rule ";
const EXPIRY_NAME: &str = "\0expiry";
const PENDING_EXPIRY_NAME: &str = "\0new expiry";
const FEED_NAME: &str = "\0feed";
const MIGRATION_NAME: &str = "\0migration";

/// The entries of `fields` before the first mark.
pub(crate) fn without_marks(fields: &[String]) -> &[String] {
    &fields[..fields.iter().take_while(|field| !field.starts_with(MARK)).count()]
}

impl<'a> From<&'a IndexName> for DefinitionName<'a> {
    fn from(name: &'a IndexName) -> DefinitionName<'a> {
        match name.as_str() {
            EXPIRY_NAME => DefinitionName::Expiry,
            PENDING_EXPIRY_NAME => DefinitionName::PendingExpiry,
            FEED_NAME => DefinitionName::Feed,
            MIGRATION_NAME => DefinitionName::Migration,
            name if let Some(rule) = name.strip_prefix(RULE_NAME) => DefinitionName::Rule(rule),
            name if let Some(rule) = name.strip_prefix(PENDING_RULE_NAME) => {
                DefinitionName::PendingRule(rule)
            }
            name => DefinitionName::Index(name),
        }
    }
}

impl From<DefinitionName<'_>> for IndexName {
    fn from(name: DefinitionName<'_>) -> IndexName {
        match name {
            DefinitionName::Index(name) => name.into(),
            DefinitionName::Rule(name) => format!("{RULE_NAME}{name}").into(),
            DefinitionName::PendingRule(name) => format!("{PENDING_RULE_NAME}{name}").into(),
            DefinitionName::Expiry => EXPIRY_NAME.into(),
            DefinitionName::PendingExpiry => PENDING_EXPIRY_NAME.into(),
            DefinitionName::Feed => FEED_NAME.into(),
            DefinitionName::Migration => MIGRATION_NAME.into(),
        }
    }
}

impl<'a> From<&'a IndexDefinition> for Definition<'a> {
    fn from(carried: &'a IndexDefinition) -> Definition<'a> {
        let (name, fields) = (carried.name.as_str(), without_marks(&carried.fields));
        let marks = &carried.fields[fields.len()..];
        let mark = |kind| marks.iter().find_map(|mark| mark.strip_prefix(kind));
        let number = |kind| mark(kind)?.parse().ok();
        let pending = number(PENDING)
            .map(|attempt| Pending { attempt, was_ordinary: mark(WAS_ORDINARY).is_some() });

        let defined = match DefinitionName::from(&carried.name) {
            DefinitionName::Index(name)
                if let ([field], [mark]) = (fields, marks)
                    && let Some(kind) = search_kind(mark) =>
            {
                Some(Definition::Search { name, field, kind })
            }
            DefinitionName::Index(name) => mark(UNIQUE).map(|_| Definition::Unique {
                name,
                fields,
                condition: mark(CONDITION),
                pending,
            }),
            DefinitionName::Rule(name) | DefinitionName::PendingRule(name) => {
                let pending = pending.map(|it| Pending { was_ordinary: false, ..it });
                mark(RULE).map(|lambda| Definition::Rule { name, lambda, pending })
            }
            DefinitionName::Expiry | DefinitionName::PendingExpiry => {
                let unit = match (mark(SECONDS), mark(AUTO)) {
                    (Some(_), _) => TimeUnit::Seconds,
                    (None, Some(_)) => TimeUnit::Auto,
                    (None, None) => TimeUnit::Milliseconds,
                };
                let pending = pending.map(|it| Pending { was_ordinary: false, ..it });
                let path = mark(EXPIRY).and(fields.first());
                path.map(|path| Definition::Expiry { path, age_millis: number(AGE), unit, pending })
            }
            DefinitionName::Feed => mark(FEED).and_then(feed_settings).map(Definition::Feed),
            DefinitionName::Migration => {
                migration_mark([MIGRATION, TARGET, TOKEN].map(mark)).map(Definition::Migration)
            }
        };
        defined.unwrap_or(Definition::Index { name, fields })
    }
}

fn search_kind(mark: &str) -> Option<SearchKind> {
    let length = |kind| mark.strip_prefix(kind)?.parse().ok();
    let text = || {
        let (analysis, language) = mark.strip_prefix(TEXT)?.split_once(' ')?;
        Language::named(language).ok().filter(|_| analysis.parse() == Ok(SearchKind::ANALYSIS))
    };
    let vectors = length(VECTOR).map(SearchKind::Vector).or(length(SIGNS).map(SearchKind::Signs));
    vectors.or_else(|| text().map(SearchKind::Text))
}

/// Whether these are the fields of a text index in a language that this build does not have.
pub(crate) fn has_unknown_language(fields: &[String]) -> bool {
    let mut texts = fields.iter().filter_map(|mark| mark.strip_prefix(TEXT)?.split_once(' '));
    texts.any(|(_, language)| Language::named(language).is_err())
}

fn feed_settings(text: &str) -> Option<FeedSettings> {
    let mut numbers = text.split(' ');
    let mut next = || numbers.next()?.parse().ok();
    Some(FeedSettings { id: next()?, age_millis: next()?, bytes: next()?, shards: next()? })
}

fn migration_mark([state, address, token]: [Option<&str>; 3]) -> Option<MigrationMark<'_>> {
    let (phase, numbers) = state?.split_once(' ')?;
    let mut numbers = numbers.split(' ');
    let mut next = || numbers.next()?.parse::<u64>().ok();
    Some(MigrationMark {
        phase: MigrationPhase::ALL.into_iter().find(|known| known.as_str() == phase)?,
        number: next()?,
        turn: next()?,
        peer: next()?,
        takes_all: next()? == 1,
        owns_feed: next()? == 1,
        copy: next().map(DatabaseId),
        address: address?,
        token: token?,
    })
}

impl From<Definition<'_>> for IndexDefinition {
    fn from(definition: Definition<'_>) -> IndexDefinition {
        let mut carried = Vec::new();
        match definition {
            Definition::Index { fields, .. } => carried.extend_from_slice(fields),
            Definition::Unique { fields, condition, .. } => {
                carried.extend_from_slice(fields);
                carried.push(UNIQUE.into());
                carried.extend(condition.map(|lambda| format!("{CONDITION}{lambda}")));
            }
            Definition::Search { field, kind, .. } => {
                let mark = match kind {
                    SearchKind::Text(language) => {
                        format!("{TEXT}{} {language}", SearchKind::ANALYSIS)
                    }
                    SearchKind::Vector(length) => format!("{VECTOR}{length}"),
                    SearchKind::Signs(length) => format!("{SIGNS}{length}"),
                };
                carried.extend([field.into(), mark]);
            }
            Definition::Rule { lambda, .. } => carried.push(format!("{RULE}{lambda}")),
            Definition::Expiry { path, age_millis, unit, .. } => {
                carried.extend([path.into(), EXPIRY.into()]);
                carried.extend(age_millis.map(|age| format!("{AGE}{age}")));
                carried.extend((unit == TimeUnit::Seconds).then(|| SECONDS.into()));
                carried.extend((unit == TimeUnit::Auto).then(|| AUTO.into()));
            }
            Definition::Feed(FeedSettings { id, age_millis, bytes, shards }) => {
                carried.push(format!("{FEED}{id} {age_millis} {bytes} {shards}"));
            }
            Definition::Migration(mark) => {
                let MigrationMark { number, turn, peer, address, token, .. } = mark;
                let phase = mark.phase.as_str();
                let [all, feed] = [mark.takes_all, mark.owns_feed].map(u8::from);
                let copy = mark.copy.map(|id| format!(" {}", id.0)).unwrap_or_default();
                carried.extend([
                    format!("{MIGRATION}{phase} {number} {turn} {peer} {all} {feed}{copy}"),
                    format!("{TARGET}{address}"),
                    format!("{TOKEN}{token}"),
                    FEED.into(),
                ]);
            }
        }
        if let Some(Pending { attempt, was_ordinary }) = definition.pending() {
            carried.push(format!("{PENDING}{attempt}"));
            carried.extend(was_ordinary.then(|| WAS_ORDINARY.into()));
        }
        IndexDefinition { name: definition.name().into(), fields: carried }
    }
}

#[cfg(test)]
mod tests {
    //! Proves that each definition has the form of release 0.1.2, and that no other is accepted.

    use super::*;

    fn carried(name: &str, fields: &[&str]) -> IndexDefinition {
        let fields = fields.iter().map(|field| (*field).to_owned()).collect();
        IndexDefinition { name: name.into(), fields }
    }

    #[test]
    fn each_definition_has_its_released_form() {
        let (name, fields, lambda) = ("n", &["a".to_owned()][..], "lambda d: d['a']");
        let pending = |was_ordinary| Some(Pending { attempt: 7, was_ordinary });
        let search = |kind| Definition::Search { name, field: "a", kind };
        let expiry =
            |age_millis, unit, pending| Definition::Expiry { path: "a", age_millis, unit, pending };
        let english = Language::named("EN").expect("a language");
        let feed = FeedSettings { id: 1, age_millis: 2000, bytes: 3000, shards: 4 };
        let migration = MigrationMark {
            phase: MigrationPhase::Moved,
            number: 1,
            turn: 2,
            peer: 3,
            takes_all: true,
            owns_feed: false,
            copy: Some(DatabaseId(4)),
            address: "psdb://a:1",
            token: "",
        };
        let marks =
            ["\0\0migration moved 1 2 3 1 0 4", "\0\0to psdb://a:1", "\0\0after ", "\0\0feed "];

        for (definition, form) in [
            // Indexes keep their names.
            (Definition::Index { name, fields }, carried("n", &["a"])),
            (
                Definition::Unique { name, fields, condition: None, pending: None },
                carried("n", &["a", "\0\0unique"]),
            ),
            (
                Definition::Unique {
                    name,
                    fields,
                    condition: Some(lambda),
                    pending: pending(true),
                },
                carried(
                    "n",
                    &[
                        "a",
                        "\0\0unique",
                        "\0\0if lambda d: d['a']",
                        "\0\0pending 7",
                        "\0\0ordinary",
                    ],
                ),
            ),
            (search(SearchKind::Text(english)), carried("n", &["a", "\0\0text 1 english"])),
            (search(SearchKind::Vector(3)), carried("n", &["a", "\0\0vector 3"])),
            (search(SearchKind::Signs(3)), carried("n", &["a", "\0\0signs 3"])),
            // The others have reserved names.
            (
                Definition::Rule { name, lambda, pending: None },
                carried("\0rule n", &["\0\0rule lambda d: d['a']"]),
            ),
            (
                Definition::Rule { name, lambda, pending: pending(false) },
                carried("\0new rule n", &["\0\0rule lambda d: d['a']", "\0\0pending 7"]),
            ),
            (
                expiry(Some(5), TimeUnit::Milliseconds, None),
                carried("\0expiry", &["a", "\0\0expiry", "\0\0age 5"]),
            ),
            (
                expiry(None, TimeUnit::Seconds, None),
                carried("\0expiry", &["a", "\0\0expiry", "\0\0seconds"]),
            ),
            (
                expiry(None, TimeUnit::Auto, pending(false)),
                carried("\0new expiry", &["a", "\0\0expiry", "\0\0auto", "\0\0pending 7"]),
            ),
            (Definition::Feed(feed), carried("\0feed", &["\0\0feed 1 2000 3000 4"])),
            (Definition::Migration(migration), carried("\0migration", &marks)),
        ] {
            assert_eq!(IndexDefinition::from(definition), form);
            assert_eq!(form.meaning(), definition);
            assert_eq!(form.clone().checked(), Ok(form));
        }
    }

    #[test]
    fn other_forms_are_refused() {
        for (name, fields) in [
            ("a", &["\0\0unique"][..]),
            ("a", &["\0\0unique", "a"]),
            ("a", &["a", "\0\0unique", "\0\0unique"]),
            ("a", &["a", "\0\0other"]),
            ("a", &["a", "\0\0text 2 english"]),
            ("a", &["a", "\0\0text 1 en"]),
            ("a", &["a", "b", "\0\0text 1 none"]),
            ("a", &["a", "\0\0vector 0"]),
            ("a", &["a", "\0\0vector 3", "\0\0unique"]),
            ("a", &["a", "\0\0pending 7"]),
            ("\0feed", &["\0\0feed 1 2000 3000 4", "\0\0pending 7"]),
            ("a", &["a", "\0\0if lambda d: d['a']"]),
            ("a", &["a", "\0\0unique", "\0\0if lambda d: d['a'] ** 2"]),
            ("a", &["\0\0rule lambda d: d['a']"]),
            ("a", &["a", "\0\0expiry"]),
            ("\0rule a", &["a"]),
            ("\0migration", &["\0\0migration moved 1 2 3 1 0"]),
            ("\0rule ", &["\0\0rule lambda d: d['a']"]),
            ("\0new rule a", &["\0\0rule lambda d: d['a']"]),
            ("\0expiry", &["a", "\0\0expiry", "\0\0age -1"]),
            ("\0expiry", &["a", "\0\0expiry", "\0\0seconds", "\0\0auto"]),
            ("\0expiry", &["a", "\0\0expiry", "\0\0pending 7"]),
            ("\0new expiry", &["a", "\0\0expiry"]),
            ("\0expiry", &["_created_at", "\0\0expiry"]),
            ("\0expiry", &["_version", "\0\0expiry", "\0\0age 1"]),
            ("\0expiry", &["_created_at.a", "\0\0expiry"]),
            ("\0expiry", &["a..b", "\0\0expiry"]),
            ("a", &["a", "b.", "\0\0unique"]),
        ] {
            let definition = carried(name, fields);
            assert!(definition.clone().checked().is_err(), "{definition:?}");
        }
    }
}
