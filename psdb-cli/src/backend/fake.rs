//! A fake database for tests of the commands.
//!
//! It can fail on demand, and it records all calls. It keeps documents as texts, and does not run
//! lambdas: a filter matches every document.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use psdb::client::{ClusterStatus, Group as ComputedGroup, IndexInfo, Problem, ResultPage};
use psdb::env::DiskStats;
use psdb::protocol::{LockInfo, LockLease, MasterInfo, ShardInfo, SkippedDocuments, WorkerInfo};
use psdb::query::PlanTree;
use psdb::{Error, Result, ShardId, Value};

use super::{
    Backend, Change, ChangedMany, Cursor, DatabaseSummary, Faults, Find, Group, Groups, Inserted,
    Node, Releases, Reply, Stored,
};
use crate::command::{Condition, OnConflict, Page};
use psdb::files::NewDocument;

/// The state of the fake database, which the test reads and changes.
#[derive(Debug, Default)]
pub(crate) struct State {
    /// Documents by database and id.
    pub(crate) databases: BTreeMap<String, BTreeMap<String, String>>,
    /// The errors of the next calls, in order. With `None` a call succeeds.
    pub(crate) failures: VecDeque<Option<Error>>,
    /// All calls, with their arguments.
    pub(crate) calls: Vec<String>,
    /// The skipped documents of every query.
    pub(crate) skipped: SkippedDocuments,
    /// The answers of `workers`, in order. The last one repeats. Without answers here, `workers`
    /// returns a sample.
    pub(crate) workers: VecDeque<Vec<WorkerInfo>>,
    /// The answers of `shards`, in the same way.
    pub(crate) shards: VecDeque<Vec<ShardInfo>>,
    /// The problems that `status` reports.
    pub(crate) problems: Vec<Problem>,
    /// The answers of `index list`, in the same way as those of `workers`.
    pub(crate) indexes: VecDeque<Vec<IndexInfo>>,
}

#[derive(Clone, Default)]
pub(crate) struct FakeBackend {
    pub(crate) state: Arc<Mutex<State>>,
    /// Whether it has faults, like the cluster of `psdb dev`.
    pub(crate) dev: bool,
}

impl FakeBackend {
    /// Records a call. Returns its error, or else the locked state.
    fn call(&self, name: String) -> Result<MutexGuard<'_, State>> {
        let mut state = self.state.lock().expect("no test panics while it holds the lock");
        state.calls.push(name);
        match state.failures.pop_front().flatten() {
            Some(error) => Err(error),
            None => Ok(state),
        }
    }

    /// Records a call, and answers it with `work` unless it must fail.
    fn with<T: Send + 'static>(
        &self,
        name: String,
        work: impl FnOnce(&mut State) -> Result<T>,
    ) -> Reply<'_, T> {
        let result = self.call(name).and_then(|mut state| work(&mut state));
        Box::pin(async { result })
    }
}

/// Stores a new document and returns its id.
fn store(state: &mut State, database: &str, document: &str) -> Result<String> {
    let value: serde_json::Value = serde_json::from_str(document)
        .map_err(|error| Error::InvalidDocument { reason: error.to_string() })?;
    let documents = documents(state, database)?;
    let id = value["_id"].as_str().map_or(format!("id-{}", documents.len() + 1), str::to_string);
    if documents.contains_key(&id) {
        return Err(Error::DocumentExists { id: id.into() });
    }
    documents.insert(id.clone(), document.to_string());
    Ok(id)
}

fn documents<'a>(state: &'a mut State, database: &str) -> Result<&'a mut BTreeMap<String, String>> {
    let missing = || Error::DatabaseNotFound { name: database.to_string() };
    state.databases.get_mut(database).ok_or_else(missing)
}

fn existing<'a>(state: &'a mut State, database: &str, id: &str) -> Result<&'a mut String> {
    let missing = || Error::DocumentNotFound { id: id.into() };
    documents(state, database)?.get_mut(id).ok_or_else(missing)
}

/// Takes the next of `answers`. The last one stays.
fn next<T: Clone>(answers: &mut VecDeque<Vec<T>>, sample: fn() -> T) -> Vec<T> {
    let is_last = answers.len() == 1;
    match if is_last { answers.front().cloned() } else { answers.pop_front() } {
        Some(answer) => answer,
        None => vec![sample()],
    }
}

struct FakeCursor {
    documents: VecDeque<String>,
    skipped: SkippedDocuments,
}

impl Cursor for FakeCursor {
    fn next(&mut self) -> Reply<'_, Option<String>> {
        let next = self.documents.pop_front();
        Box::pin(async { Ok(next) })
    }

    fn skipped(&self) -> SkippedDocuments {
        self.skipped.clone()
    }
}

/// One group with all documents.
struct OneGroup(Option<ComputedGroup>, SkippedDocuments);

impl Groups for OneGroup {
    fn next(&mut self) -> Reply<'_, Option<ComputedGroup>> {
        let next = self.0.take();
        Box::pin(async { Ok(next) })
    }

    fn skipped(&self) -> SkippedDocuments {
        self.1.clone()
    }
}

impl Backend for FakeBackend {
    fn create_database<'a>(
        &'a self,
        name: &'a str,
        indexes: &'a [Vec<String>],
        shards: Option<u32>,
        deny_full_scan: bool,
    ) -> Reply<'a, ()> {
        let deny = if deny_full_scan { " deny_full_scan" } else { "" };
        self.with(format!("create {name} {indexes:?} {shards:?}{deny}"), |state| {
            match state.databases.insert(name.to_string(), BTreeMap::new()) {
                None => Ok(()),
                Some(_) => Err(Error::DatabaseExists { name: name.to_string() }),
            }
        })
    }

    fn set_deny_full_scan<'a>(&'a self, database: &'a str, deny: bool) -> Reply<'a, ()> {
        self.with(format!("deny_full_scan {database} {deny}"), |_| Ok(()))
    }

    fn create_index<'a>(
        &'a self,
        database: &'a str,
        fields: &'a [String],
        name: Option<&'a str>,
    ) -> Reply<'a, IndexInfo> {
        self.with(format!("index {database} {fields:?} {name:?}"), |state| {
            let index = state.indexes.front().and_then(|indexes| indexes.last()).cloned();
            index.ok_or(Error::InvalidRequest { reason: "no index is prepared".into() })
        })
    }

    fn list_indexes<'a>(&'a self, database: &'a str) -> Reply<'a, Vec<IndexInfo>> {
        self.with(format!("indexes {database}"), |state| {
            Ok(next(&mut state.indexes, samples::index))
        })
    }

    fn drop_index<'a>(&'a self, database: &'a str, name: &'a str) -> Reply<'a, ()> {
        self.with(format!("drop {name} of {database}"), |_| Ok(()))
    }

    fn check_database<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        self.with(format!("check {name}"), |state| documents(state, name).map(|_| ()))
    }

    fn list_databases(&self) -> Reply<'_, Vec<DatabaseSummary>> {
        self.with("list".into(), |state| {
            let summary = |(name, documents): (&String, &BTreeMap<_, String>)| DatabaseSummary {
                name: name.clone(),
                shards: 1,
                documents: documents.len() as u64,
                bytes: 10,
                indexes: Vec::new(),
                deny_full_scan: false,
            };
            Ok(state.databases.iter().map(summary).collect())
        })
    }

    fn delete_database<'a>(&'a self, name: &'a str) -> Reply<'a, ()> {
        self.with(format!("delete {name}"), |state| {
            documents(state, name)?;
            state.databases.remove(name);
            Ok(())
        })
    }

    fn clear_database<'a>(&'a self, name: &'a str) -> Reply<'a, u64> {
        self.with(format!("clear {name}"), |state| {
            Ok(std::mem::take(documents(state, name)?).len() as u64)
        })
    }

    fn insert<'a>(&'a self, database: &'a str, document: &'a str) -> Reply<'a, Inserted> {
        self.with("insert".into(), |state| {
            let id = store(state, database, document)?.into();
            Ok(Inserted { id, version: 1 })
        })
    }

    fn import<'a>(
        &'a self,
        database: &'a str,
        documents: Vec<NewDocument>,
        on_conflict: OnConflict,
    ) -> Reply<'a, Vec<Result<Stored>>> {
        self.with(format!("import {}", documents.len()), |state| {
            let mut results = Vec::new();
            for (id, body) in documents {
                let mut document: serde_json::Value =
                    serde_json::from_str(&body.to_json()).expect("the body is JSON");
                if let Some(id) = id {
                    document["_id"] = id.as_str().into();
                }
                let stored = store(state, database, &document.to_string());
                results.push(match stored {
                    Err(Error::DocumentExists { .. }) if on_conflict == OnConflict::Skip => {
                        Ok(Stored::Kept)
                    }
                    other => other.map(|_| Stored::Inserted),
                });
            }
            Ok(results)
        })
    }

    fn read<'a>(&'a self, database: &'a str, id: &'a str) -> Reply<'a, String> {
        self.with("read".into(), |state| existing(state, database, id).cloned())
    }

    fn find<'a>(&'a self, database: &'a str, find: Find) -> Reply<'a, Box<dyn Cursor>> {
        self.with(format!("{find:?}"), |state| {
            let limit = find.limit.unwrap_or(u64::MAX) as usize;
            let all = documents(state, database)?.values().cloned();
            let documents = all.skip(find.skip as usize).take(limit).collect();
            let cursor: Box<dyn Cursor> =
                Box::new(FakeCursor { documents, skipped: state.skipped.clone() });
            Ok(cursor)
        })
    }

    fn page<'a>(
        &'a self,
        database: &'a str,
        find: Find,
        page: Page,
    ) -> Reply<'a, ResultPage<String>> {
        self.with(format!("{page:?} of {find:?}"), |state| {
            let begin: usize = page.token.as_deref().unwrap_or("0").parse().expect("a number");
            let all: Vec<String> = documents(state, database)?.values().cloned().collect();
            let end = all.len().min(begin + page.size as usize);
            let next_token = (end < all.len()).then(|| end.to_string());
            let skipped = state.skipped.clone();
            Ok(ResultPage { results: all[begin..end].to_vec(), next_token, skipped })
        })
    }

    fn explain<'a>(&'a self, database: &'a str, find: Find, analyze: bool) -> Reply<'a, PlanTree> {
        self.with(format!("explain {analyze} {find:?}"), |state| {
            documents(state, database)?;
            let scan = PlanTree::new("scan", "scan of all documents");
            Ok(PlanTree::new("merge", "merge by _id").over([scan]))
        })
    }

    fn count<'a>(
        &'a self,
        database: &'a str,
        filter: Option<&'a str>,
    ) -> Reply<'a, (u64, SkippedDocuments)> {
        self.with(format!("count {filter:?}"), |state| {
            let count = documents(state, database)?.len() as u64;
            let skipped = filter.map(|_| state.skipped.clone()).unwrap_or_default();
            Ok((count, skipped))
        })
    }

    fn group<'a>(&'a self, database: &'a str, group: Group) -> Reply<'a, Box<dyn Groups>> {
        self.with(format!("{group:?}"), |state| {
            let value = Value::Int(documents(state, database)?.len() as i128);
            let all = ComputedGroup { key: Value::String("all".into()), value };
            let groups: Box<dyn Groups> = Box::new(OneGroup(Some(all), state.skipped.clone()));
            Ok(groups)
        })
    }

    fn update_many<'a>(
        &'a self,
        database: &'a str,
        filter: &'a str,
        patch: &'a str,
    ) -> Reply<'a, ChangedMany> {
        self.with(format!("update_many {filter} {patch}"), |state| {
            let matched = documents(state, database)?.len() as u64;
            let changed = matched.saturating_sub(1);
            Ok(ChangedMany { matched, changed, skipped: state.skipped.clone() })
        })
    }

    fn delete_many<'a>(&'a self, database: &'a str, filter: &'a str) -> Reply<'a, ChangedMany> {
        self.with(format!("delete_many {filter}"), |state| {
            let deleted = std::mem::take(documents(state, database)?).len() as u64;
            let skipped = state.skipped.clone();
            Ok(ChangedMany { matched: deleted, changed: deleted, skipped })
        })
    }

    fn update<'a>(&'a self, database: &'a str, change: Change<'a>) -> Reply<'a, u64> {
        self.replace(database, change)
    }

    fn replace<'a>(&'a self, database: &'a str, change: Change<'a>) -> Reply<'a, u64> {
        self.with(format!("{change:?}"), |state| {
            *existing(state, database, change.id)? = change.document.to_string();
            Ok(2)
        })
    }

    fn delete<'a>(&'a self, database: &'a str, id: &'a str, condition: Condition) -> Reply<'a, ()> {
        self.with(format!("delete {id} {:?}", condition.version), |state| {
            existing(state, database, id)?;
            documents(state, database)?.remove(id);
            Ok(())
        })
    }

    fn workers(&self) -> Reply<'_, Vec<WorkerInfo>> {
        self.with("workers".into(), |state| Ok(next(&mut state.workers, samples::worker)))
    }

    fn masters(&self) -> Reply<'_, Vec<MasterInfo>> {
        self.with("masters".into(), |_| Ok(vec![samples::master()]))
    }

    fn shards(&self) -> Reply<'_, Vec<ShardInfo>> {
        self.with("shards".into(), |state| Ok(next(&mut state.shards, samples::shard)))
    }

    fn status(&self) -> Reply<'_, ClusterStatus> {
        self.with("status".into(), |state| {
            Ok(ClusterStatus::new(
                vec![samples::master()],
                next(&mut state.workers, samples::worker),
                next(&mut state.shards, samples::shard),
                state.problems.clone(),
            ))
        })
    }

    fn releases(&self) -> Reply<'_, Releases> {
        let master = (samples::master().name, Some("0.1.1".to_owned()));
        Box::pin(async move { Ok([master, ("worker-1".to_owned(), None)].into()) })
    }

    fn drain_worker<'a>(&'a self, worker: &'a str, draining: bool) -> Reply<'a, ()> {
        self.with(format!("drain {worker} {draining}"), |_| Ok(()))
    }

    fn remove_worker<'a>(&'a self, worker: &'a str) -> Reply<'a, ()> {
        self.with(format!("remove worker {worker}"), |_| Ok(()))
    }

    fn add_master<'a>(&'a self, master: &'a str, address: &'a str) -> Reply<'a, ()> {
        self.with(format!("add master {master} {address}"), |_| Ok(()))
    }

    fn remove_master<'a>(&'a self, master: &'a str) -> Reply<'a, ()> {
        self.with(format!("remove master {master}"), |_| Ok(()))
    }

    fn move_shard<'a>(&'a self, shard: ShardId, from: &'a str, to: &'a str) -> Reply<'a, ()> {
        self.with(format!("move {shard} {from} {to}"), |_| Ok(()))
    }

    fn acquire_lock<'a>(
        &'a self,
        name: &'a str,
        ttl: Option<Duration>,
        wait: Option<Duration>,
    ) -> Reply<'a, LockLease> {
        self.with(format!("acquire {name} {ttl:?} {wait:?}"), |_| Ok(samples::lease()))
    }

    fn renew_lock<'a>(
        &'a self,
        name: &'a str,
        token: u64,
        ttl: Option<Duration>,
    ) -> Reply<'a, LockLease> {
        self.with(format!("renew {name} {token} {ttl:?}"), |_| Ok(samples::lease()))
    }

    fn release_lock<'a>(&'a self, name: &'a str, token: u64) -> Reply<'a, ()> {
        self.with(format!("release {name} {token}"), |_| Ok(()))
    }

    fn list_locks(&self) -> Reply<'_, Vec<LockInfo>> {
        self.with("locks".into(), |_| Ok(vec![samples::lock()]))
    }

    fn client(&self) -> Option<&psdb::Client> {
        None
    }

    fn faults(&self) -> Option<&dyn Faults> {
        self.dev.then_some(self)
    }

    fn disk_stats(&self) -> Option<DiskStats> {
        None
    }

    fn close(&self) -> Reply<'_, ()> {
        self.with("close".into(), |_| Ok(()))
    }
}

impl Faults for FakeBackend {
    fn nodes(&self) -> Reply<'_, Vec<Node>> {
        let node = Node { name: "worker-1".into(), role: "worker", running: false };
        Box::pin(async { Ok(vec![node]) })
    }

    fn kill<'a>(&'a self, node: &'a str) -> Reply<'a, ()> {
        self.with(format!("kill {node}"), |_| Ok(()))
    }

    fn restart<'a>(&'a self, node: &'a str) -> Reply<'a, ()> {
        self.with(format!("restart {node}"), |_| Ok(()))
    }

    fn pause<'a>(&'a self, node: &'a str) -> Reply<'a, ()> {
        self.with(format!("pause {node}"), |_| Ok(()))
    }

    fn partition<'a>(&'a self, left: &'a [&'a str], right: &'a [&'a str]) -> Reply<'a, ()> {
        self.with(format!("partition {left:?} {right:?}"), |_| Ok(()))
    }

    fn heal(&self) {
        drop(self.call("heal".into()).expect("no test makes 'heal' fail"));
    }

    fn drop_percent(&self, percent: u8) {
        drop(self.call(format!("drop {percent}")).expect("no test makes 'drop' fail"));
    }
}

/// Samples of what a cluster reports: a worker, a master, a shard, an index and a lock.
pub(crate) mod samples {
    use psdb::client::IndexInfo;
    use psdb::protocol::{
        IndexState, LockInfo, LockLease, MasterInfo, ShardInfo, WorkerInfo, WorkerStatus,
    };
    use psdb::{LogIndex, NodeId, ShardId, Term, Timestamp};

    pub(super) fn lease() -> LockLease {
        LockLease { token: 17, expires_at: Timestamp(1_795_421_730_250) }
    }

    pub(super) fn lock() -> LockInfo {
        LockInfo {
            name: "jobs".into(),
            token: 17,
            holder: "the importer".into(),
            granted_at: Timestamp(1_795_421_700_250),
            expires_at: lease().expires_at,
            waiting: 2,
        }
    }

    pub(crate) fn index() -> IndexInfo {
        IndexInfo {
            name: "role".into(),
            fields: vec!["role".into()],
            state: IndexState::Ready,
            entries: 7,
            documents_done: 7,
            documents: 7,
        }
    }

    pub(crate) fn worker() -> WorkerInfo {
        WorkerInfo {
            name: "worker-1".into(),
            node: NodeId(1),
            address: "worker-1".into(),
            draining: false,
            zone: None,
            status: WorkerStatus::Suspect,
            shards: 4,
            leaders: 2,
            documents: 7,
            bytes: 2048,
        }
    }

    pub(super) fn master() -> MasterInfo {
        MasterInfo {
            name: "master-1".into(),
            node: NodeId(2),
            address: "master-1".into(),
            leads: true,
            term: Term(3),
            matched: LogIndex(9),
        }
    }

    pub(crate) fn shard() -> ShardInfo {
        ShardInfo {
            shard: ShardId(0),
            leader: None,
            replicas: vec!["worker-1".into(), "worker-2".into()],
            moving: None,
            behind: None,
            term: Term(1),
            applied: LogIndex(5),
            hash: 7,
            databases: 1,
            documents: 7,
            bytes: 2048,
        }
    }
}
