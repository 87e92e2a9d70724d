//! The real backend: an embedded PSDB or a running cluster, both through the client that every
//! program uses.
//!
//! This module only turns texts into documents and documents into texts. The database checks
//! limits, names and versions. A request takes at most the time limit of the client, retries
//! included.

use std::future::IntoFuture as _;
use std::time::Duration;

use psdb::client::{
    ClusterStatus, Group as ComputedGroup, IndexInfo, ResultPage, Updated, WriteOne,
};
use psdb::env::DiskStats;
use psdb::protocol::{LockInfo, LockLease, MasterInfo, ShardInfo, SkippedDocuments, WorkerInfo};
use psdb::query::PlanTree;
use psdb::{Address, Client, Cluster, Document, DocumentId, Error, Lock, Outcome, Result, ShardId};
use tokio::task::JoinHandle;

use crate::command::{Condition, OnConflict, Page};
use crate::parameters::is_lambda;
use crate::settings::{Location, Settings};
use psdb::files::NewDocument;

use super::{
    Backend, Change, ChangedMany, Cursor, DatabaseSummary, Faults, Find, Group, Groups, Inserted,
    Releases, Reply, Stored,
};

/// How many existing documents an import changes at the same time.
const CHANGES_AT_ONCE: usize = 64;

/// A client, and its cluster if that runs in this process.
pub(crate) struct ClientBackend {
    cluster: Option<Cluster>,
    client: Client,
    /// Whether this is `psdb dev`, which can cause faults.
    dev: bool,
    /// Whether the cluster in this process keeps its data in files.
    on_disk: bool,
}

impl ClientBackend {
    /// A backend for a cluster in this process, with a client as the settings describe it.
    pub(super) fn new(cluster: Cluster, settings: &Settings) -> ClientBackend {
        let client = cluster.client();
        let client = match settings.timeout {
            Some(timeout) => client.with_timeout(timeout),
            None => client,
        };
        let (dev, on_disk) = match &settings.location {
            Location::Memory | Location::Remote(_) => (false, false),
            Location::Directory(_) => (false, true),
            Location::Dev(dev) => (true, dev.data_dir.is_some()),
        };
        ClientBackend { cluster: Some(cluster), client, dev, on_disk }
    }

    /// A backend that has only a client: of a cluster in other processes, or of a transaction.
    pub(super) fn connected(client: Client) -> ClientBackend {
        ClientBackend { cluster: None, client, dev: false, on_disk: false }
    }
}

impl ClientBackend {
    /// Returns the client's query for `find`, and the lambda to apply to each result.
    fn build_query(
        &self,
        database: &str,
        find: Find,
    ) -> (psdb::client::Find<Document>, Option<String>) {
        let database = self.client.database(database);
        let Find { filter, sort, descending, skip, limit, select, strict } = find;
        let mut query = match filter {
            Some(filter) => database.find(filter),
            None => database.find_all(),
        };

        if let Some(key) = sort {
            query = query.sort(key);
        }
        if descending {
            query = query.descending();
        }
        if let Some(limit) = limit {
            query = query.limit(limit);
        }
        if strict {
            query = query.strict();
        }

        (query.skip(skip), select)
    }

    fn lock(&self, name: &str, ttl: Option<Duration>) -> Lock {
        let lock = self.client.lock(name);
        match ttl {
            Some(ttl) => lock.ttl(ttl),
            None => lock,
        }
    }
}

impl Backend for ClientBackend {
    fn create_database<'a>(
        &'a self,
        name: &'a str,
        indexes: &'a [Vec<String>],
        shards: Option<u32>,
        deny_full_scan: bool,
    ) -> Reply<'a, ()> {
        let mut request = self.client.create_database(name);
        for fields in indexes {
            request = request.index_on(fields.iter().cloned());
        }
        if let Some(shards) = shards {
            request = request.shards(shards);
        }
        if deny_full_scan {
            request = request.deny_full_scan();
        }
        Box::pin(async move { request.await.map(|_| ()) })
    }

    fn set_deny_full_scan<'a>(&'a self, database: &'a str, deny: bool) -> Reply<'a, ()> {
        let database = self.client.database(database);
        Box::pin(async move { database.set_deny_full_scan(deny).await })
    }

    fn create_index<'a>(
        &'a self,
        database: &'a str,
        fields: &'a [String],
        name: Option<&'a str>,
    ) -> Reply<'a, IndexInfo> {
        let mut request = self.client.database(database).create_index_on(fields.iter().cloned());
        if let Some(name) = name {
            request = request.name(name);
        }
        Box::pin(request.background().into_future())
    }

    fn list_indexes<'a>(&'a self, database: &'a str) -> Reply<'a, Vec<IndexInfo>> {
        let database = self.client.database(database);
        Box::pin(async move { database.list_indexes().await })
    }

    fn drop_index<'a>(&'a self, database: &'a str, name: &'a str) -> Reply<'a, ()> {
        let database = self.client.database(database);
        Box::pin(async move { database.drop_index(name).await })
    }

    fn check_database<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(async move { self.client.get_database(name).await.map(|_| ()) })
    }

    fn list_databases(&self) -> Reply<'_, Vec<DatabaseSummary>> {
        Box::pin(async move {
            let found = self.client.list_databases().await?;
            let summary = |found: psdb::client::DatabaseSummary| DatabaseSummary {
                name: found.info.name,
                shards: found.info.shards.len() as u64,
                documents: found.documents,
                bytes: found.bytes,
                indexes: found.info.indexes,
                deny_full_scan: found.info.deny_full_scan,
            };
            Ok(found.into_iter().map(summary).collect())
        })
    }

    fn delete_database<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        Box::pin(self.client.delete_database(name))
    }

    fn clear_database<'a>(&'a self, name: &'a str) -> Reply<'a, u64> {
        Box::pin(self.client.clear_database(name))
    }

    fn insert<'a>(&'a self, database: &'a str, document: &'a str) -> Reply<'a, Inserted> {
        Box::pin(async move {
            let inserted = self.client.database(database).insert_json(document).await?;
            Ok(Inserted { id: inserted.id, version: inserted.version })
        })
    }

    fn import<'a>(
        &'a self,
        database: &'a str,
        documents: Vec<NewDocument>,
        on_conflict: OnConflict,
    ) -> Reply<'a, Vec<Result<Stored>>> {
        Box::pin(async move {
            let database = self.client.database(database);
            let changes = matches!(on_conflict, OnConflict::Replace | OnConflict::Merge);
            let kept = if changes { documents.clone() } else { Vec::new() };

            let inserted = database.restore_encoded(documents).await?;
            let mut results = Vec::with_capacity(inserted.len());
            let mut existing = Vec::new();
            for (position, result) in inserted.into_iter().enumerate() {
                results.push(match result {
                    Ok(_) => Ok(Stored::Inserted),
                    Err(Error::DocumentExists { .. }) if on_conflict == OnConflict::Skip => {
                        Ok(Stored::Kept)
                    }
                    Err(error) => {
                        if changes && matches!(error, Error::DocumentExists { .. }) {
                            existing.push(position);
                        }
                        Err(error)
                    }
                });
            }

            change_existing(&database, &kept, &existing, on_conflict, &mut results).await;
            Ok(results)
        })
    }

    fn read<'a>(&'a self, database: &'a str, id: &'a str) -> Reply<'a, String> {
        Box::pin(async move {
            let id = DocumentId::from(id);
            let found: Option<Document> = self.client.database(database).get(&id).await?;
            found.map(|document| document.to_json()).ok_or(Error::DocumentNotFound { id })
        })
    }

    fn find<'a>(&'a self, database: &'a str, find: Find) -> Reply<'a, Box<dyn Cursor>> {
        let (query, select) = self.build_query(database, find);
        Box::pin(async move {
            let cursor: Box<dyn Cursor> = match select {
                Some(select) => Box::new(ValueTexts(query.select(select).await?)),
                None => Box::new(DocumentTexts(query.await?)),
            };
            Ok(cursor)
        })
    }

    fn page<'a>(
        &'a self,
        database: &'a str,
        find: Find,
        page: Page,
    ) -> Reply<'a, ResultPage<String>> {
        let (query, select) = self.build_query(database, find);
        let Page { size, token } = page;
        Box::pin(async move {
            Ok(match select {
                Some(select) => {
                    let page = query.select(select).page_size(size).after(token).await?;
                    page.map(|value| value.to_json())
                }
                None => query.page_size(size).after(token).await?.map(|found| found.to_json()),
            })
        })
    }

    fn explain<'a>(&'a self, database: &'a str, find: Find, analyze: bool) -> Reply<'a, PlanTree> {
        let (query, select) = self.build_query(database, find);
        Box::pin(async move {
            match (select, analyze) {
                (Some(select), false) => query.select(select).explain().await,
                (Some(select), true) => query.select(select).analyze().await,
                (None, false) => query.explain().await,
                (None, true) => query.analyze().await,
            }
        })
    }

    fn group<'a>(&'a self, database: &'a str, group: Group) -> Reply<'a, Box<dyn Groups>> {
        let database = self.client.database(database);
        Box::pin(async move {
            let Group { key, aggregate, filter, strict } = group;
            let mut query = database.group(key, aggregate);
            if let Some(filter) = filter {
                query = query.filter(filter);
            }
            if strict {
                query = query.strict();
            }
            let groups: Box<dyn Groups> = Box::new(query.await?);
            Ok(groups)
        })
    }

    fn update_many<'a>(
        &'a self,
        database: &'a str,
        filter: &'a str,
        patch: &'a str,
    ) -> Reply<'a, ChangedMany> {
        let database = self.client.database(database);
        Box::pin(async move {
            let done = if is_lambda(patch) {
                database.update_many(filter, patch).await?
            } else {
                database.update_many_json(filter, patch).await?
            };
            Ok(ChangedMany { matched: done.matched, changed: done.modified, skipped: done.skipped })
        })
    }

    fn delete_many<'a>(&'a self, database: &'a str, filter: &'a str) -> Reply<'a, ChangedMany> {
        let database = self.client.database(database);
        Box::pin(async move {
            let done = database.delete_many(filter).await?;
            Ok(ChangedMany { matched: done.matched, changed: done.deleted, skipped: done.skipped })
        })
    }

    fn count<'a>(
        &'a self,
        database: &'a str,
        filter: Option<&'a str>,
    ) -> Reply<'a, (u64, SkippedDocuments)> {
        let database = self.client.database(database);
        Box::pin(async move {
            let counted = match filter {
                Some(filter) => database.count(filter).await?,
                None => database.count_all().await?,
            };
            Ok((counted.count, counted.skipped))
        })
    }

    fn update<'a>(&'a self, database: &'a str, change: Change<'a>) -> Reply<'a, u64> {
        let id = DocumentId::from(change.id);
        let database = self.client.database(database);
        let write = if is_lambda(change.document) {
            database.update_one(&id, change.document)
        } else {
            database.update_one_json(&id, change.document)
        };
        change_one(write, change)
    }

    fn replace<'a>(&'a self, database: &'a str, change: Change<'a>) -> Reply<'a, u64> {
        let id = DocumentId::from(change.id);
        let database = self.client.database(database);
        let write = if is_lambda(change.document) {
            database.replace_one(&id, change.document)
        } else {
            database.replace_one_json(&id, change.document)
        };
        change_one(write, change)
    }

    fn delete<'a>(&'a self, database: &'a str, id: &'a str, condition: Condition) -> Reply<'a, ()> {
        let write = self.client.database(database).delete_one(&DocumentId::from(id));
        Box::pin(async move { write_one(write, condition).await.map(|_| ()) })
    }

    fn workers(&self) -> Reply<'_, Vec<WorkerInfo>> {
        Box::pin(self.client.workers())
    }

    fn masters(&self) -> Reply<'_, Vec<MasterInfo>> {
        Box::pin(self.client.masters())
    }

    fn shards(&self) -> Reply<'_, Vec<ShardInfo>> {
        Box::pin(self.client.shards())
    }

    fn status(&self) -> Reply<'_, ClusterStatus> {
        Box::pin(self.client.status())
    }

    fn releases(&self) -> Reply<'_, Releases> {
        Box::pin(self.client.releases())
    }

    fn drain_worker<'a>(&'a self, worker: &'a str, draining: bool) -> Reply<'a, ()> {
        Box::pin(self.client.drain_worker(worker, draining))
    }

    fn remove_worker<'a>(&'a self, worker: &'a str) -> Reply<'a, ()> {
        Box::pin(self.client.remove_worker(worker))
    }

    fn add_master<'a>(&'a self, master: &'a str, address: &'a str) -> Reply<'a, ()> {
        Box::pin(self.client.add_master(master, Address::from(address)))
    }

    fn remove_master<'a>(&'a self, master: &'a str) -> Reply<'a, ()> {
        Box::pin(self.client.remove_master(master))
    }

    fn move_shard<'a>(&'a self, shard: ShardId, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        Box::pin(self.client.move_shard(shard, from, to))
    }

    fn acquire_lock<'a>(
        &'a self,
        name: &'a str,
        ttl: Option<Duration>,
        wait: Option<Duration>,
    ) -> Reply<'a, LockLease> {
        let lock = self.lock(name, ttl).holder(format!("psdb, process {}", std::process::id()));
        let lock = lock.wait(wait.unwrap_or_default());
        Box::pin(async move {
            let guard = lock.acquire().await?;
            Ok(LockLease { token: guard.token(), expires_at: guard.expires_at() })
        })
    }

    fn renew_lock<'a>(
        &'a self,
        name: &'a str,
        token: u64,
        ttl: Option<Duration>,
    ) -> Reply<'a, LockLease> {
        let lock = self.lock(name, ttl);
        Box::pin(async move { lock.renew(token).await })
    }

    fn release_lock<'a>(&'a self, name: &'a str, token: u64) -> Reply<'a, ()> {
        let lock = self.lock(name, None);
        Box::pin(async move { lock.release(token).await })
    }

    fn list_locks(&self) -> Reply<'_, Vec<LockInfo>> {
        Box::pin(self.client.locks())
    }

    fn client(&self) -> Option<&Client> {
        Some(&self.client)
    }

    fn cluster_client(&self) -> Option<&Client> {
        self.cluster.is_none().then_some(&self.client)
    }

    fn faults(&self) -> Option<&dyn Faults> {
        let cluster = self.cluster.as_ref().filter(|_| self.dev)?;
        Some(cluster)
    }

    fn disk_stats(&self) -> Option<DiskStats> {
        let cluster = self.cluster.as_ref().filter(|_| self.on_disk)?;
        Some(cluster.env().disk().stats())
    }

    fn close(&self) -> Reply<'_, ()> {
        Box::pin(async move {
            match &self.cluster {
                Some(cluster) => cluster.close().await,
                None => Ok(()),
            }
        })
    }
}

/// Changes the documents of an import that exist already, at the positions `existing`.
///
/// Several are changed at the same time. Of documents with the same id, the last one wins.
async fn change_existing(
    database: &psdb::client::Database,
    documents: &[NewDocument],
    existing: &[usize],
    on_conflict: OnConflict,
    results: &mut [Result<Stored>],
) {
    let mut running: Vec<(usize, &DocumentId, JoinHandle<Result<Updated>>)> = Vec::new();
    for position in existing {
        let (Some(id), body) = &documents[*position] else { continue };
        if running.len() == CHANGES_AT_ONCE || running.iter().any(|(_, other, _)| *other == id) {
            finish_changes(&mut running, results).await;
        }
        let body = body.to_json();
        let change = match on_conflict {
            OnConflict::Merge => database.update_one_json(id, &body),
            _ => database.replace_one_json(id, &body),
        };
        running.push((*position, id, tokio::spawn(change.into_future())));
    }
    finish_changes(&mut running, results).await;
}

/// Waits for changes that run, and keeps their results.
async fn finish_changes(
    running: &mut Vec<(usize, &DocumentId, JoinHandle<Result<Updated>>)>,
    results: &mut [Result<Stored>],
) {
    for (position, _, change) in running.drain(..) {
        let stopped = |error: tokio::task::JoinError| {
            Err(Error::Internal { reason: error.to_string(), outcome: Outcome::Unknown })
        };
        results[position] = change.await.unwrap_or_else(stopped).map(|_| Stored::Changed);
    }
}

/// Changes one document and returns its new version.
fn write_one<'a>(mut write: WriteOne, condition: Condition) -> Reply<'a, u64> {
    if let Some(version) = condition.version {
        write = write.if_version(version);
    }
    if let Some(created_at) = condition.created_at {
        write = write.if_created_at(created_at);
    }
    Box::pin(async move { Ok(write.await?.version) })
}

fn change_one(write: WriteOne, change: Change<'_>) -> Reply<'_, u64> {
    let write = change.unset.iter().fold(write, WriteOne::unset);
    write_one(if change.upsert { write.upsert() } else { write }, change.condition)
}

/// Documents as JSON texts, in the order of the query.
struct DocumentTexts(psdb::Cursor<Document>);

impl Cursor for DocumentTexts {
    fn next(&mut self) -> Reply<'_, Option<String>> {
        Box::pin(async move {
            let next = self.0.next().await.transpose()?;
            Ok(next.map(|document| document.to_json()))
        })
    }

    fn skipped(&self) -> SkippedDocuments {
        self.0.skipped()
    }
}

/// Selected values as JSON texts, in the order of the query.
struct ValueTexts(psdb::client::SelectedCursor);

impl Cursor for ValueTexts {
    fn next(&mut self) -> Reply<'_, Option<String>> {
        Box::pin(async move {
            let next = self.0.next().await.transpose()?;
            Ok(next.map(|value| value.to_json()))
        })
    }

    fn skipped(&self) -> SkippedDocuments {
        self.0.skipped()
    }
}

impl Groups for psdb::client::GroupCursor {
    fn next(&mut self) -> Reply<'_, Option<ComputedGroup>> {
        Box::pin(async move { psdb::client::GroupCursor::next(self).await.transpose() })
    }

    fn skipped(&self) -> SkippedDocuments {
        psdb::client::GroupCursor::skipped(self)
    }
}
