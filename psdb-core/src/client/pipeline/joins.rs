//! Decides how a join gets the other documents:
//!
//! - They are sent to the shards, if they are few, the steps before run there, and the join has one
//!   key and adds a field.
//! - Otherwise the client looks them up in batches, if `_id` or an index has the field.
//! - Otherwise the client holds them all in memory.
//!
//! Looking up is preferred to sending if a filter leaves fewer documents than would be sent.

use std::sync::Arc;

use super::reader::Reader;
use crate::client::database::Database;
use crate::client::scope::Scope;
use crate::protocol::ShardStats;
use crate::query::pipeline::{JOIN_BYTES, Joining, Table};
use crate::query::{Lambda, PlanTree};
use crate::types::{Error, FieldPath, Result, Value, read_field_path};

/// The most bytes of documents that one pipeline sends to the shards for its joins.
pub(super) const SENT_BYTES: u64 = 4 << 20;

impl Reader {
    /// Plans a join. `filter` is the first step, if it is one. `room` has the bytes that may still
    /// be sent, or `None` once the steps run in the client. With `loads`, the join gets the
    /// documents that it keeps in memory.
    pub(super) async fn plan_join(
        &self,
        join: &mut Joining,
        filter: Option<&Lambda>,
        room: &mut Option<u64>,
        loads: bool,
    ) -> Result<()> {
        join.skips_errors = self.database.skips_errors();
        let other = self.sibling(&join.database);
        let path = read_field_path(&join.path)?;
        let too_large = || {
            let (name, field) = (other.database.name(), path.to_argument());
            let cure = match other.file() {
                Some(_) => "begin the pipeline with that file, or import it".to_owned(),
                None => format!("create an index in it with: index create {field}"),
            };
            let limit = format!(
                "'{name}' takes more than the {JOIN_BYTES} bytes that a join keeps in memory; {cure}"
            );
            Error::QueryLimit { limit }
        };

        let (mut is_sent, mut sent_bytes) = (false, 0);
        if other.file().is_none() {
            // The size only decides the plan, so a transaction has not read it.
            let unscoped: Database = other.database.in_scope(Scope::Plain);
            let ShardStats { documents, bytes } = unscoped.sum_stats(self.max_age).await?;
            (join.others, sent_bytes) = (documents, bytes);

            let is_indexed = unscoped.is_worth_looking_up(join, bytes).await?;
            is_sent = join.can_be_sent() && room.is_some_and(|room| bytes <= room);
            if let (true, Some(filter)) = (is_sent && is_indexed && self.max_age.is_none(), filter)
            {
                let source: Database = self.database.in_scope(Scope::Plain);
                is_sent = expected_documents(&source.explain(filter.clone()).await?) >= documents;
            }
            join.looks_up = is_indexed && !is_sent;
            // A test of existence keeps only the keys.
            if !join.looks_up && join.exists.is_none() && bytes > JOIN_BYTES as u64 {
                return Err(too_large());
            }
        }

        if loads && !join.looks_up {
            let (mut table, mut all) = (Table::default(), other.find(None).await?);
            (join.others, sent_bytes) = (0, 0);
            while let Some(document) = all.next().await? {
                // The database may have grown, or a transaction may have written to it.
                join.others += 1;
                sent_bytes += document.bytes().len() as u64;
                is_sent &= room.is_some_and(|room| sent_bytes <= room);
                join.documents.extend(is_sent.then(|| document.bytes().clone()));
                table.add(join, document)?;
                if table.is_too_large() {
                    return Err(too_large());
                }
            }
            join.table = Arc::new(table);
        }

        join.is_in_client = !is_sent;
        *room = room.filter(|_| is_sent).map(|room| room - sent_bytes);
        if !is_sent {
            join.documents = Vec::new();
        }
        Ok(())
    }
}

impl Database {
    /// Whether a join should look up documents of this database, which has `bytes` of them.
    async fn is_worth_looking_up(&self, join: &Joining, bytes: u64) -> Result<bool> {
        // One of several fields, or a test of existence, may match most documents in each batch.
        let fits = !join.can_be_sent() && bytes <= JOIN_BYTES as u64 / 4;
        for path in join.paths() {
            let path = read_field_path(path)?;
            if path.names().eq(["_id"]) || !fits && self.has_index_on(&path).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether the documents with certain values of a field are found without a scan.
    async fn has_index_on(&self, path: &FieldPath) -> Result<bool> {
        let (router, definition) = (self.router(), path.to_definition());
        let has_index = |indexes: &[crate::protocol::Definition]| {
            indexes
                .iter()
                .any(|index| index.is_ordered() && index.key_fields().first() == Some(&definition))
        };
        let deadline = router.deadline(self.timeout());
        if has_index(&router.route(self.name(), deadline).await?.info.indexes) {
            return Ok(true);
        }
        // The index may be newer than the route.
        router.forget(self.name());
        Ok(has_index(&router.route(self.name(), deadline).await?.info.indexes))
    }
}

/// How many documents all shards expect to read.
fn expected_documents(plan: &PlanTree) -> u64 {
    match plan.get("estimated_documents") {
        Some(Value::Int(count)) => *count as u64,
        _ => plan.inputs.iter().map(expected_documents).sum(),
    }
}
