//! Requests to the masters: databases, workers, shards and masters.
//!
//! **See also:** `database` for documents, `lock` for locks.

use std::future::{Future, IntoFuture};
use std::pin::Pin;

use futures_util::future::join_all;

use super::database_info::DatabaseInfo;
use super::indexes::{CreateIndex, with_shown_fields};
use super::own_databases::hide_own;
use crate::client::{Client, Database};
use crate::protocol::calls::{self, MasterCall};
use crate::protocol::{
    DatabaseEntry, DatabaseState, Definition, MasterInfo, NodeProblem, ShardInfo, ShardStats,
    WorkerInfo, shard_calls,
};
use crate::sorted::SortedMap;
use crate::transport::leader_caller::Attempts;
use crate::types::{
    Address, DatabaseId, Error, RequestId, Result, ShardId, validate_database_name,
};

/// A database and what it holds.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseSummary {
    /// Its name, shards and indexes.
    pub info: DatabaseInfo,
    /// How many documents it holds.
    pub documents: u64,
    /// How many bytes their encoded forms have.
    pub bytes: u64,
}

/// A database about to be created; await it.
#[must_use = "a database is created when this is awaited"]
pub struct CreateDatabase {
    client: Client,
    name: String,
    indexes: Vec<WantedIndex>,
    shards: Option<u32>,
    deny_full_scan: bool,
    /// Whether a database of this name is used if there is one.
    may_exist: bool,
}

/// An index that a database has from its first moment.
#[derive(Clone)]
struct WantedIndex {
    /// `None` for the default name.
    name: Option<String>,
    fields: Vec<String>,
    is_unique: bool,
}

impl CreateDatabase {
    /// Adds an index on one field, a path such as `addr.city`.
    pub fn index(self, field: impl Into<String>) -> Self {
        self.index_on([field.into()])
    }

    /// Adds an index on several fields, ordered by the first, then the next.
    pub fn index_on<F: Into<String>>(mut self, fields: impl IntoIterator<Item = F>) -> Self {
        let fields = fields.into_iter().map(Into::into).collect();
        self.indexes.push(WantedIndex { name: None, fields, is_unique: false });
        self
    }

    /// Adds a unique index on one field, as [`crate::client::CreateIndex::unique`] does.
    pub fn unique(self, field: impl Into<String>) -> Self {
        self.unique_on([field.into()])
    }

    /// Adds an index on several fields whose values are unique together.
    pub fn unique_on<F: Into<String>>(self, fields: impl IntoIterator<Item = F>) -> Self {
        self.unique_named(None, fields.into_iter().map(Into::into).collect())
    }

    /// As [`CreateDatabase::unique_on`], with a name for the index. `None` is the default name.
    pub fn unique_named(mut self, name: Option<String>, fields: Vec<String>) -> Self {
        self.indexes.push(WantedIndex { name, fields, is_unique: true });
        self
    }

    /// Sets how many shards the database uses; by default a quarter of the cluster's. An embedded
    /// database has 4 shards, and by default all its databases share the first one.
    pub fn shards(mut self, shards: u32) -> Self {
        self.shards = Some(shards);
        self
    }

    /// Refuses queries that would read every document, as [`Database::set_deny_full_scan`] does.
    pub fn deny_full_scan(mut self) -> Self {
        self.deny_full_scan = true;
        self
    }

    async fn run(self) -> Result<Database> {
        if !self.may_exist {
            return self.create().await;
        }

        // An idempotency key is that of the creation. Creating an index can be repeated.
        let database = self.client.without_key().database(&self.name);
        let indexes = self.indexes.clone();
        match self.create().await {
            Err(Error::DatabaseExists { .. }) => {}
            Err(denied @ Error::PermissionDenied { .. }) => {
                return match lacks_nothing(&database, &indexes).await {
                    Ok(true) => Ok(database),
                    Err(error) if error.is_unavailable() => Err(error),
                    _ => Err(denied),
                };
            }
            created => return created,
        }
        for WantedIndex { name, fields, is_unique } in indexes {
            let index = name.into_iter().fold(database.create_index_on(fields), CreateIndex::name);
            match if is_unique { index.unique() } else { index }.await {
                Ok(_) => {}
                // Another index on these fields serves queries as well, but may not be unique.
                Err(Error::IndexExists { .. }) if !is_unique => {}
                Err(error) => return Err(error),
            }
        }
        Ok(database)
    }

    async fn create(self) -> Result<Database> {
        self.client.scope.check_alone("creating a database")?;
        validate_database_name(&self.name)?;
        Definition::check_count(self.indexes.len())?;
        let define = |WantedIndex { name, fields, is_unique }: &WantedIndex| {
            super::indexes::check_fields(fields, *is_unique)?;
            if *is_unique {
                Ok(Definition::for_constraint(name.as_deref(), fields)?.to_unique(None))
            } else {
                Definition::new(name.as_deref(), fields)
            }
        };
        let database = self.client.database(&self.name);
        let indexes = match self.indexes.iter().map(define).collect::<Result<Vec<_>>>() {
            Ok(indexes) => indexes,
            Err(error) => return Err(database.refuse_definition(error).await),
        };

        let settings = (self.shards, self.deny_full_scan);
        self.client.create_with(&self.name, &indexes, settings).await?;
        Ok(database)
    }
}

/// Whether the database has these indexes, and the unique ones hold for all documents.
async fn lacks_nothing(database: &Database, indexes: &[WantedIndex]) -> Result<bool> {
    let (router, unique) = (database.router(), database.constraints().await?.unique);
    let route = router.fetch_route(database.name(), router.deadline(database.timeout())).await?;
    let orders = |it: &&Definition| it.is_listed() && !matches!(it, Definition::Search { .. });
    for WantedIndex { fields, is_unique, .. } in indexes {
        let fields = Definition::new(None, fields)?.shown_fields();
        let is_there = if *is_unique {
            unique.iter().any(|it| it.fields == fields && it.is_ready && it.condition.is_none())
        } else {
            route.info.indexes.iter().filter(orders).any(|it| it.shown_fields() == fields)
        };
        if !is_there {
            return Ok(false);
        }
    }
    Ok(true)
}

impl IntoFuture for CreateDatabase {
    type Output = Result<Database>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl Client {
    /// Creates a database, in a cluster on the least-loaded shards; add indexes, then await.
    ///
    /// # Errors
    ///
    /// Awaiting it returns [`crate::Error::DatabaseExists`], [`crate::Error::InvalidName`], or
    /// [`crate::Error::Unavailable`] when no master answers in time.
    pub fn create_database(&self, name: &str) -> CreateDatabase {
        CreateDatabase {
            client: self.clone(),
            name: name.to_owned(),
            indexes: Vec::new(),
            shards: None,
            deny_full_scan: false,
            may_exist: false,
        }
    }

    /// Returns the database of this name, and creates it first if there is none. An index that it
    /// lacks is created too. Its other settings stay as they are. Only creating needs the
    /// permission `admin`.
    ///
    /// # Errors
    ///
    /// As [`Client::create_database`], without [`crate::Error::DatabaseExists`].
    ///
    /// # Examples
    ///
    /// ```
    /// use psdb_core::Cluster;
    ///
    /// # tokio::runtime::Runtime::new()?.block_on(async {
    /// let cluster = Cluster::memory().await?;
    /// for _start_of_the_program in 0..2 {
    ///     let users = cluster.client().open_or_create("users").index("role").await?;
    ///     assert_eq!(users.list_indexes().await?.len(), 1);
    /// }
    /// # Ok::<(), psdb_core::Error>(())
    /// # })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn open_or_create(&self, name: &str) -> CreateDatabase {
        CreateDatabase { may_exist: true, ..self.create_database(name) }
    }

    /// Creates a database with these definitions, and returns its id.
    pub(crate) async fn create_with(
        &self,
        name: &str,
        indexes: &[Definition],
        (shards, deny_full_scan): (Option<u32>, bool),
    ) -> Result<DatabaseId> {
        let (router, deadline) = (&self.router, self.router.deadline(self.timeout));

        let request = |request| calls::CreateDatabase {
            request,
            name: name.to_owned(),
            indexes: indexes.to_vec(),
            shards,
            deny_full_scan,
        };
        let created = router.command_masters_once(&request, deadline, self.idempotency_key).await;
        let created = created.map_err(|error| match error {
            // It was created, and deleted since. The key is used up.
            Error::DatabaseGone { .. } if self.idempotency_key.is_some() => error.unsettled(),
            error => with_shown_fields(error),
        });
        let info = created?;
        let id = info.id;
        // The answer to a retry may show a database that was resharded since.
        match self.idempotency_key {
            Some(_) => router.learn(info),
            None => router.learn_new(info),
        }
        Ok(id)
    }

    /// Returns all databases, sorted by name, each with its exact size from its shards.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Unavailable`] with the shard that did not answer.
    pub async fn list_databases(&self) -> Result<Vec<DatabaseSummary>> {
        let infos = self.ask(calls::ListDatabases {}).await?;
        let sizes = self.sizes_of(&infos).await?;
        let mut summaries = Vec::with_capacity(infos.len());
        for (info, size) in infos.into_iter().map(DatabaseInfo::of).zip(sizes) {
            let found = match size {
                Some(size) => Ok(size),
                None => self.database(&info.name).stats().await,
            };
            match found {
                Ok(ShardStats { documents, bytes }) => {
                    summaries.push(DatabaseSummary { info, documents, bytes });
                }
                // Deleted since it was listed.
                Err(error) if error.is_not_found() => {}
                Err(error) => return Err(error),
            }
        }
        Ok(summaries)
    }

    /// Returns the sizes of databases, with one request to each shard. `None` for a database that
    /// has to be asked alone: it is changing.
    async fn sizes_of(&self, infos: &[DatabaseEntry]) -> Result<Vec<Option<ShardStats>>> {
        let is_ready = |info: &DatabaseEntry| info.state == DatabaseState::Ready;
        let mut sizes: Vec<_> =
            infos.iter().map(|it| is_ready(it).then(ShardStats::default)).collect();
        let mut places: SortedMap<ShardId, Vec<usize>> = SortedMap::new();
        for (place, info) in infos.iter().enumerate().filter(|(_, info)| is_ready(info)) {
            for shard in &info.shards {
                places.entry(*shard).or_default().push(place);
            }
        }

        let deadline = self.router.deadline(self.timeout);
        let asked = places.iter().map(|(shard, places)| {
            let databases = places.iter().map(|place| infos[*place].id).collect();
            self.router.ask_shard(*shard, shard_calls::StatsOf { databases }, deadline)
        });
        for (answer, places) in join_all(asked).await.into_iter().zip(places.values()) {
            let mut parts = match answer {
                Ok(parts) => parts.into_iter(),
                // A database has moved to another cluster, or was deleted with its permission.
                Err(
                    Error::NotReady { .. }
                    | Error::Moved { .. }
                    | Error::Resharded
                    | Error::PermissionDenied { .. },
                ) => Vec::new().into_iter(),
                Err(error) => return Err(error),
            };
            for place in places {
                let both = sizes[*place].zip(parts.next().flatten());
                sizes[*place] = both.map(|(sum, part)| ShardStats {
                    documents: sum.documents + part.documents,
                    bytes: sum.bytes + part.bytes,
                });
            }
        }
        Ok(sizes)
    }

    /// Returns one database's name, shards and indexes.
    ///
    /// # Errors
    ///
    /// [`crate::Error::DatabaseNotFound`], [`crate::Error::Unavailable`].
    pub async fn get_database(&self, name: &str) -> Result<DatabaseInfo> {
        hide_own(name)?;
        self.ask(calls::GetDatabase { name: name.to_owned() }).await.map(DatabaseInfo::of)
    }

    /// Deletes a database with all its documents permanently.
    ///
    /// # Errors
    ///
    /// [`crate::Error::DatabaseNotFound`], [`crate::Error::Unavailable`].
    pub async fn delete_database(&self, name: &str) -> Result<()> {
        hide_own(name)?;
        self.delete_any_database(name).await
    }

    /// Deletes a database of a user, or one of PSDB's own.
    pub(crate) async fn delete_any_database(&self, name: &str) -> Result<()> {
        self.scope.check_alone("deleting a database")?;
        let request = |request| calls::DeleteDatabase { request, name: name.to_owned() };
        self.send_deletion(name, request).await
    }

    /// Deletes a database, and never a later one of its name.
    ///
    /// # Errors
    ///
    /// [`Error::DatabaseNotFound`] if it is deleted already.
    pub(crate) async fn delete_by_id(&self, name: &str, id: DatabaseId) -> Result<()> {
        let request = |request| calls::DeleteDatabaseById { request, name: name.to_owned(), id };
        self.send_deletion(name, request).await
    }

    async fn send_deletion<C: MasterCall<Response = ()>>(
        &self,
        name: &str,
        request: impl Fn(RequestId) -> C + Sync,
    ) -> Result<()> {
        let deadline = self.router.deadline(self.timeout);
        self.router.command_masters_once(&request, deadline, self.idempotency_key).await?;
        self.router.forget(name);
        Ok(())
    }

    /// Deletes all documents of a database and returns how many there were.
    ///
    /// # Errors
    ///
    /// [`crate::Error::DatabaseNotFound`], [`crate::Error::Unavailable`].
    pub async fn clear_database(&self, name: &str) -> Result<u64> {
        hide_own(name)?;
        self.scope.check_alone("clearing a database")?;
        let request = |request| calls::ClearDatabase { request, name: name.to_owned() };
        let deadline = self.router.deadline(self.timeout);
        self.router.command_masters_once(&request, deadline, self.idempotency_key).await
    }

    /// Returns all workers, sorted by name, with their health and load.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Unavailable`] when no master answers in time.
    pub async fn workers(&self) -> Result<Vec<WorkerInfo>> {
        self.ask(calls::ListWorkers {}).await
    }

    /// Returns all masters, and which of them leads.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Unavailable`] when no master answers in time.
    pub async fn masters(&self) -> Result<Vec<MasterInfo>> {
        self.ask(calls::ListMasters {}).await
    }

    /// The problems that nodes and masters report.
    pub(crate) async fn reported_problems(&self) -> Result<Vec<NodeProblem>> {
        self.ask(calls::ListProblems {}).await
    }

    /// Returns all shards, with their replicas, leaders and loads as last reported.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Unavailable`] when no master answers in time.
    pub async fn shards(&self) -> Result<Vec<ShardInfo>> {
        self.ask(calls::ListShards {}).await
    }

    /// Starts to move all replicas off a worker. With `draining` false, the worker may get replicas
    /// again.
    ///
    /// Returns before the replicas have moved; [`Client::workers`] shows how many are left.
    ///
    /// # Errors
    ///
    /// [`crate::Error::NodeNotFound`], [`crate::Error::Unavailable`].
    pub async fn drain_worker(&self, worker: &str, draining: bool) -> Result<()> {
        self.order(calls::DrainWorker { worker: worker.to_owned(), draining }).await
    }

    /// Removes a worker that holds no replica any more from the cluster.
    ///
    /// # Errors
    ///
    /// [`crate::Error::NotReady`] while it holds one, [`crate::Error::NodeNotFound`],
    /// [`crate::Error::Unavailable`].
    pub async fn remove_worker(&self, worker: &str) -> Result<()> {
        self.order(calls::RemoveWorker { worker: worker.to_owned() }).await
    }

    /// Begins to move one replica of a shard from one worker to another, both by name;
    /// [`Client::shards`] shows the move.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidRequest`] when the move is not possible or another replica of this
    /// shard is moving, [`crate::Error::NodeNotFound`], [`crate::Error::Unavailable`].
    pub async fn move_shard(&self, shard: ShardId, from: &str, to: &str) -> Result<()> {
        let from = from.to_owned();
        let to = to.to_owned();
        self.order(calls::MoveShard { shard, from, to }).await
    }

    /// Makes the worker called `to` the leader of `shard`. Without a shard, makes the master called
    /// `to` the leader of the masters. Requests wait meanwhile, usually for some milliseconds.
    ///
    /// The masters move leaders again if some workers lead many more shards than others.
    ///
    /// # Errors
    ///
    /// [`crate::Error::NotReady`] when that node cannot lead now; then the leader stays.
    /// [`crate::Error::InvalidRequest`] when it has no replica of the shard,
    /// [`crate::Error::NodeNotFound`], [`crate::Error::Unavailable`].
    pub async fn move_leader(&self, shard: Option<ShardId>, to: &str) -> Result<()> {
        self.order(calls::MoveLeader { shard, to: to.to_owned() }).await
    }

    /// Adds a master that runs at `address` and was started with `--join`; returns when it votes.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidRequest`] for the name of a removed master,
    /// [`crate::Error::Unavailable`] when the new master does not catch up in time.
    pub async fn add_master(&self, name: &str, address: Address) -> Result<()> {
        self.order(calls::AddMaster { name: name.to_owned(), address }).await
    }

    /// Removes a master permanently; returns when the other masters work without it.
    ///
    /// # Errors
    ///
    /// [`crate::Error::InvalidRequest`] for the last master, [`crate::Error::NodeNotFound`],
    /// [`crate::Error::Unavailable`].
    pub async fn remove_master(&self, name: &str) -> Result<()> {
        self.order(calls::RemoveMaster { name: name.to_owned() }).await
    }

    /// Ends the option of a rollback for an upgrade that masters hold with `--hold-upgrade`.
    /// Returns when the masters and all shards have the features of their release. If they have
    /// them, nothing changes.
    ///
    /// # Errors
    ///
    /// [`crate::Error::NotReady`] while a node has an older release or does not answer; a rollback
    /// then stays possible. [`crate::Error::Unavailable`].
    pub async fn finish_upgrade(&self) -> Result<()> {
        let deadline = self.router.deadline(self.timeout);
        self.order(calls::FinishUpgrade {}).await?;
        self.await_upgrade(deadline).await
    }

    pub(super) async fn order(&self, call: impl MasterCall<Response = ()>) -> Result<()> {
        self.scope.check_alone("changing the cluster")?;
        let deadline = self.router.deadline(self.timeout);
        let mut attempts = Attempts::default();
        self.router.command_masters(call, None, deadline, &mut attempts).await
    }

    pub(crate) async fn ask<C: MasterCall>(&self, call: C) -> Result<C::Response> {
        self.router.ask_masters(call, self.router.deadline(self.timeout)).await
    }
}
