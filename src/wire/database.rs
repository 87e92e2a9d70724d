//! Converts databases, indexes and constraints into protobuf.

use std::time::Duration;

use psdb_core::client::{
    Constraints, DatabaseInfo, DatabaseSummary, Expiry, ExpiryInfo, IndexDefinition, IndexInfo,
    SearchKind, TimeUnit,
};
use psdb_core::internal::protocol::{DatabaseState, IndexState, ShardStats};

use crate::proto::v1;

/// Encodes a database with its size.
pub fn from_summary(summary: &DatabaseSummary) -> v1::Database {
    let size = ShardStats { documents: summary.documents, bytes: summary.bytes };
    from_info(&summary.info, size)
}

/// Encodes a database.
pub fn from_info(info: &DatabaseInfo, size: ShardStats) -> v1::Database {
    let state = match info.state {
        DatabaseState::Creating => v1::DatabaseState::Creating,
        DatabaseState::Ready => v1::DatabaseState::Ready,
        DatabaseState::Clearing => v1::DatabaseState::Clearing,
        DatabaseState::Deleting => v1::DatabaseState::Deleting,
    };
    v1::Database {
        name: info.name.clone(),
        id: info.id.0,
        state: state.into(),
        shards: info.shards.iter().map(|shard| shard.0).collect(),
        indexes: info.indexes.iter().map(from_index).collect(),
        documents: size.documents,
        bytes: size.bytes,
        deny_full_scan: info.deny_full_scan,
    }
}

/// Encodes an index.
pub fn from_index(index: &IndexDefinition) -> v1::Index {
    v1::Index {
        name: index.name.as_str().to_owned(),
        fields: index.fields.clone(),
        ..v1::Index::default()
    }
}

/// Encodes an index and how far it is built.
pub fn from_index_info(index: &IndexInfo) -> v1::Index {
    let state = match index.state {
        IndexState::Building => v1::IndexState::Building,
        IndexState::Ready => v1::IndexState::Ready,
    };
    v1::Index {
        name: index.name.as_str().to_owned(),
        fields: index.fields.clone(),
        state: state.into(),
        entries: index.entries,
        documents_done: index.documents_done,
        documents: index.documents,
        unindexed: index.unindexed,
        ..v1::Index::default()
    }
}

/// Encodes the indexes of a database, and which of them are unique.
pub fn from_indexes(indexes: &[IndexInfo], constraints: &Constraints) -> Vec<v1::Index> {
    let encode = |index: &IndexInfo| {
        let unique = constraints.unique.iter().find(|unique| unique.name == index.name);
        let only_if = unique.and_then(|unique| unique.condition.clone());
        v1::Index { unique: unique.is_some(), only_if, ..from_index_info(index) }
    };
    indexes.iter().map(encode).collect()
}

/// Marks an encoded index as a search index of this kind.
pub fn set_search_kind(index: &mut v1::Index, kind: SearchKind) {
    match kind {
        SearchKind::Text(language) => index.text = Some(language.name().to_owned()),
        SearchKind::Vector(dimensions) => index.vector = Some(dimensions),
        SearchKind::Signs(dimensions) => index.signs = Some(dimensions),
    }
}

/// Encodes the constraints of a database.
pub fn from_constraints(constraints: &Constraints) -> v1::ListConstraintsResponse {
    let unique = constraints.unique.iter().map(|index| {
        let state = if index.is_ready { v1::IndexState::Ready } else { v1::IndexState::Building };
        v1::UniqueIndex {
            name: index.name.as_str().to_owned(),
            fields: index.fields.clone(),
            only_if: index.condition.clone(),
            state: state.into(),
        }
    });
    let rules = constraints.rules.iter().map(|rule| v1::Rule {
        name: rule.name.clone(),
        filter: rule.lambda.clone(),
        ready: rule.is_ready,
    });
    v1::ListConstraintsResponse {
        unique: unique.collect(),
        expiry: constraints.expiry.as_ref().map(from_expiry),
        expiry_backlog: constraints.expiry.as_ref().map_or(0, |info| info.backlog),
        rules: rules.collect(),
    }
}

fn from_expiry(info: &ExpiryInfo) -> v1::Expiry {
    let unit =
        if info.unit == TimeUnit::default() { String::new() } else { info.unit.as_str().into() };
    match &info.expiry {
        Expiry::At { field } => v1::Expiry { field: field.clone(), age_millis: None, unit },
        Expiry::After { field, age } => {
            let age_millis = Some(u64::try_from(age.as_millis()).unwrap_or(u64::MAX));
            v1::Expiry { field: field.clone(), age_millis, unit }
        }
    }
}

/// Decodes when documents expire.
pub fn to_expiry(expiry: v1::Expiry) -> Expiry {
    match expiry.age_millis {
        None => Expiry::at(expiry.field),
        Some(millis) => Expiry::after(expiry.field, Duration::from_millis(millis)),
    }
}
