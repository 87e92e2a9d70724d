//! `Databases`: creates, lists and deletes databases, and defines their indexes and constraints.

use psdb::client::{Constraints, Expiry, IndexInfo, Language, Resharding, SearchKind};
use psdb::internal::protocol::IndexState;
use psdb::query::Lambda;
use pyo3::prelude::*;
use serde_json::json;

use crate::call::{Answer, Call};
use crate::client::Client;
use crate::failure::refused;
use crate::input::Seconds;
use crate::reply::{Reply, data};
use crate::specs::Text;

/// The language of a text index, the dimensions of a vector index, and those of an index of signs.
type Kinds = (Option<String>, Option<u32>, Option<u32>);

#[pyclass(frozen, module = "psdb._native")]
pub(crate) struct Databases(Client);

#[pymethods]
impl Databases {
    #[new]
    fn new(client: &Client) -> Databases {
        Databases(client.clone())
    }

    fn create(
        &self,
        py: Python<'_>,
        name: String,
        indexes: Vec<Vec<Text>>,
        unique: Vec<(Option<String>, Vec<Text>)>,
        shards: Option<u32>,
        deny_full_scan: bool,
        exist_ok: bool,
    ) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let mut create =
                if exist_ok { client.open_or_create(&name) } else { client.create_database(&name) };
            for fields in indexes {
                create = create.index_on(texts(fields)?);
            }
            for (index, fields) in unique {
                create = create.unique_named(index, texts(fields)?);
            }
            if let Some(shards) = shards {
                create = create.shards(shards);
            }
            if deny_full_scan { create.deny_full_scan() } else { create }.await?;
            Ok(Reply::NONE)
        })
    }

    fn list(&self, py: Python<'_>) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let mut all = Vec::new();
            for database in client.list_databases().await? {
                all.push(data!({
                    "name": database.info.name,
                    "shards": database.info.shards.len(),
                    "documents": database.documents,
                    "bytes": database.bytes,
                    "deny_full_scan": database.info.deny_full_scan,
                }));
            }
            Ok(Reply::List(all))
        })
    }

    fn exists(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        self.0.call(py, async move |client| match client.get_database(&name).await {
            Err(error) if !error.is_not_found() => Err(error.into()),
            found => Ok(Reply::Value(found.is_ok().into())),
        })
    }

    fn delete(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.delete_database(&name).await?.into()))
    }

    fn clear(&self, py: Python<'_>, name: String) -> PyResult<Call> {
        self.0.call(py, async move |client| Ok(client.clear_database(&name).await?.into()))
    }

    fn deny_full_scan(&self, py: Python<'_>, name: String, deny: bool) -> PyResult<Call> {
        self.0
            .call(py, async move |it| Ok(it.database(&name).set_deny_full_scan(deny).await?.into()))
    }

    fn reshard(&self, py: Python<'_>, name: String, shards: u32, wait: bool) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let database = client.database(&name);
            let ended = if wait {
                database.reshard(shards).await
            } else {
                database.begin_resharding(shards).await
            };
            Ok(ended?.into())
        })
    }

    fn resharding(&self, py: Python<'_>, name: String, aborts: bool) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let database = client.database(&name);
            let asking = if aborts { database.abort_resharding() } else { database.resharding() };
            Ok(match asking.await? {
                Resharding::Idle { shards } => data!({"state": "idle", "shards": shards}),
                Resharding::Copying { shards, copied, documents } => data!({
                    "state": "copying", "shards": shards, "copied": copied, "documents": documents,
                }),
                Resharding::Switching { shards } => data!({"state": "switching", "shards": shards}),
                Resharding::Aborted { reason } => data!({"state": "aborted", "reason": reason}),
            })
        })
    }

    fn resharding_space(&self, py: Python<'_>, name: String, shards: u32) -> PyResult<Call> {
        self.0
            .call(py, async move |it| Ok(data!(it.database(&name).resharding_space(shards).await?)))
    }

    /// Returns the index, and a note or `None`.
    fn create_index(
        &self,
        py: Python<'_>,
        database: String,
        fields: Vec<Text>,
        name: Option<String>,
        unique: bool,
        only_if: Option<Text>,
        background: bool,
        kind: Kinds,
    ) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let (database, fields) = (client.database(&database), texts(fields)?);
            let mut create = database.create_index_on(fields.clone()).exact_outcome();
            if let Some(name) = name {
                create = create.name(name);
            }
            if let Some(condition) = only_if {
                create = create.only_if(condition.0);
            }
            if unique {
                create = create.unique();
            }
            let kind = search_kind(kind)?;
            if let Some(kind) = kind {
                create = create.search(kind);
            }
            let created = if background { create.background() } else { create }.await?;
            let note = database.index_note(&fields).await;
            Ok(Reply::List(vec![index(&created, kind, None)?, data!(note)]))
        })
    }

    fn indexes(&self, py: Python<'_>, database: String) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            let indexes = client.database(&database).list_indexes().await?;
            let for_search = client.database(&database).search_indexes().await?;
            let kind = |index: &IndexInfo| {
                for_search.iter().find(|it| it.name == index.name).map(|it| it.kind)
            };
            let is_building = indexes.iter().any(|it| it.state == IndexState::Building);
            let full =
                if is_building { client.database(&database).lack_of_space().await } else { None };
            indexes
                .iter()
                .map(|it| index(it, kind(it), full.as_ref()))
                .collect::<Result<_, _>>()
                .map(Reply::List)
        })
    }

    fn drop_index(&self, py: Python<'_>, database: String, name: String) -> PyResult<Call> {
        self.0.call(py, async move |it| Ok(it.database(&database).drop_index(&name).await?.into()))
    }

    fn set_rule(
        &self,
        py: Python<'_>,
        database: String,
        name: String,
        rule: Text,
    ) -> PyResult<Call> {
        self.0.call(py, async move |client| {
            Ok(client.database(&database).set_rule(&name, rule.0).await?.into())
        })
    }

    fn drop_rule(&self, py: Python<'_>, database: String, name: String) -> PyResult<Call> {
        self.0.call(py, async move |it| Ok(it.database(&database).drop_rule(&name).await?.into()))
    }

    fn set_expiry(
        &self,
        py: Python<'_>,
        database: String,
        field: String,
        after: Option<Seconds>,
        unit: Option<String>,
    ) -> PyResult<Call> {
        let expiry = after.map_or_else(|| Expiry::at(&field), |age| Expiry::after(&field, age.0));
        self.0.call(py, async move |it| {
            let database = it.database(&database);
            match unit {
                Some(unit) => Ok(database.set_expiry_in(expiry, unit.parse()?).await?.into()),
                None => Ok(database.set_expiry(expiry).await?.into()),
            }
        })
    }

    fn drop_expiry(&self, py: Python<'_>, database: String) -> PyResult<Call> {
        self.0.call(py, async move |it| Ok(it.database(&database).drop_expiry().await?.into()))
    }

    fn constraints(&self, py: Python<'_>, database: String) -> PyResult<Call> {
        self.0.call(py, async move |it| constraints(&it.database(&database).constraints().await?))
    }
}

/// The fields of an index. A lambda gets its values as constants.
fn texts(fields: Vec<Text>) -> psdb::Result<Vec<String>> {
    fields.iter().map(|field| Lambda::to_text(&field.0)).collect()
}

fn search_kind(kinds: Kinds) -> psdb::Result<Option<SearchKind>> {
    Ok(match kinds {
        (None, None, None) => None,
        (Some(language), None, None) => Some(SearchKind::Text(Language::named(&language)?)),
        (None, Some(dimensions), None) => Some(SearchKind::Vector(dimensions)),
        (None, None, Some(dimensions)) => Some(SearchKind::Signs(dimensions)),
        _ => {
            return Err(refused("an index has one of text, vector and signs; create one for each"));
        }
    })
}

/// `full` is the error for which indexes wait that are being built.
fn index(index: &IndexInfo, kind: Option<SearchKind>, full: Option<&psdb::Error>) -> Answer {
    let (kind, language, dimensions) = match kind {
        None => ("value", None, None),
        Some(SearchKind::Text(language)) => ("text", Some(language.name()), None),
        Some(SearchKind::Vector(dimensions)) => ("vector", None, Some(dimensions)),
        Some(SearchKind::Signs(dimensions)) => ("signs", None, Some(dimensions)),
    };
    let is_ready = index.state == IndexState::Ready;
    Ok(data!({
        "name": index.name.as_str(),
        "fields": index.fields,
        "kind": kind,
        "language": language,
        "dimensions": dimensions,
        "ready": is_ready,
        "entries": index.entries,
        "unindexed": index.unindexed,
        "waits_for_space": full.filter(|_| !is_ready).map(ToString::to_string),
    }))
}

fn constraints(all: &Constraints) -> Answer {
    let unique = all.unique.iter().map(|it| {
        let name = it.name.as_str();
        json!({"name": name, "fields": it.fields, "only_if": it.condition, "ready": it.is_ready})
    });
    let rules = all.rules.iter();
    let rules = rules.map(|it| json!({"name": it.name, "rule": it.lambda, "ready": it.is_ready}));
    let expiry = all.expiry.as_ref().map(|it| {
        let (field, after) = match &it.expiry {
            Expiry::At { field } => (field, None),
            Expiry::After { field, age } => (field, Some(age.as_secs_f64())),
        };
        json!({"field": field, "after": after, "unit": it.unit.as_str(), "backlog": it.backlog})
    });
    let (unique, rules): (Vec<_>, Vec<_>) = (unique.collect(), rules.collect());
    Ok(data!({"unique": unique, "rules": rules, "expiry": expiry}))
}
