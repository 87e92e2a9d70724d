//! Turns the description of a pipeline into stages that run.
//!
//! A join gets the other documents in one of three ways:
//!
//! - They are sent to the shards, if they are few and the steps before run there.
//! - Otherwise the client looks them up in batches, if `_id` or an index has the field.
//! - Otherwise the client holds them all in memory.
//!
//! Looking up is preferred to sending if a filter leaves fewer documents than would be sent.

use std::sync::Arc;
use std::time::Duration;

use super::cursor::Results;
use super::notes::Notes;
use super::rerun::Rerunning;
use super::stages::{Computing, Reducing, Stage, Window};
use crate::client::database::Database;
use crate::client::document::Document;
use crate::client::read::cursor::Merge;
use crate::client::read::find::Find;
use crate::client::scope::Scope;
use crate::codec::EncodedDocument;
use crate::protocol::ShardStats;
use crate::query::pipeline::{
    Action, End, JOIN_BYTES, Joining, Label, PipelineSpec, Plan, Planned, Table,
};
use crate::query::{Lambda, PlanTree};
use crate::transport::BoxFuture;
use crate::types::{Error, Feature, FieldPath, Result, Value, read_field_path};

/// The most bytes of documents that one pipeline sends to the shards for its joins.
const SENT_BYTES: u64 = 4 << 20;

/// A pipeline with the database that it begins with.
#[derive(Clone)]
pub(in crate::client) struct Request {
    pub(in crate::client) database: Database,
    pub(in crate::client) spec: PipelineSpec,
    /// How old the documents may be; `None` for reads from the leaders.
    pub(in crate::client) max_age: Option<Duration>,
}

/// A database, as a pipeline reads it.
#[derive(Clone)]
pub(super) struct Reader {
    pub(super) database: Database,
    pub(super) max_age: Option<Duration>,
}

impl Request {
    /// Starts the pipeline.
    #[inline(never)]
    pub(in crate::client) fn run(self) -> BoxFuture<'static, Result<Results>> {
        Box::pin(async move {
            let (source, mut plan) = self.prepare(true).await?;
            let Some((label, Planned::Insert(name))) = plan.steps.back().cloned() else {
                return source.start(plan).await;
            };

            plan.steps.pop_back();
            let target = self.database.sibling(&name);
            target.check_target().await.map_err(|error| label.name(error))?;
            let mut results = source.start(plan).await?;
            target.insert_results(&mut results, &label).await?;
            Ok(results)
        })
    }

    /// Compiles the steps, and plans the joins. With `loads`, they get the documents that they keep
    /// in memory.
    pub(super) async fn prepare(&self, loads: bool) -> Result<(Reader, Plan)> {
        let Request { database, spec, max_age } = self;
        let router = database.router();
        let mut plan = Plan::new(spec, router.programs(), router.env())?;
        database.check_name()?;
        // The first map brings the level, however long a new connection takes.
        router.require_map(router.deadline(database.timeout())).await?;
        plan.asks_for_fields = router.seems_to_have(Feature::NamedFields).await;

        let mut source = Reader { database: database.clone(), max_age: *max_age };
        if loads && matches!(database.scope(), Scope::OneMoment) && spec.joined().next().is_some() {
            let names = spec.joined().chain([database.name()]).map(str::to_owned).collect();
            source.database = database.client().snapshot_of(names).await?.database(database.name());
        }

        let filter = plan.steps.front().and_then(|(_, step)| step.filter());
        // How many bytes may still be sent; `None` once the steps run in the client.
        let mut room = Some(SENT_BYTES);
        for (label, step) in &mut plan.steps {
            match step {
                Planned::Action(Action::Join(join)) => {
                    let planned = source.plan_join(join, filter.as_ref(), &mut room, loads).await;
                    planned.map_err(|error| label.name(error))?;
                }
                Planned::Action(_) => {}
                _ => room = None,
            }
        }
        Ok((source, plan))
    }
}

impl Reader {
    /// Another database, which is read in the same way.
    pub(super) fn sibling(&self, name: &str) -> Reader {
        Reader { database: self.database.sibling(name), max_age: self.max_age }
    }

    /// Its documents that match, or all, in the order of their ids.
    pub(super) async fn find(&self, filter: Option<Lambda>) -> Result<Merge> {
        let find = Find::<Document>::new(self.database.clone(), filter);
        Find { max_age: self.max_age, ..find }.merge(None, false).await
    }

    async fn plan_join(
        &self,
        join: &mut Joining,
        filter: Option<&Lambda>,
        room: &mut Option<u64>,
        loads: bool,
    ) -> Result<()> {
        // The size only decides the plan, so a transaction has not read it.
        let other = self.sibling(&join.database);
        let unscoped: Database = other.database.in_scope(Scope::Plain);
        let ShardStats { documents, bytes } = unscoped.sum_stats(self.max_age).await?;
        join.others = documents;

        let path = read_field_path(&join.path)?;
        let is_indexed = unscoped.can_look_up(&path).await?;
        let mut is_sent = room.is_some_and(|room| bytes <= room);
        if let (true, Some(filter)) = (is_sent && is_indexed && self.max_age.is_none(), filter) {
            let source: Database = self.database.in_scope(Scope::Plain);
            is_sent = expected_documents(&source.explain(filter.clone()).await?) >= documents;
        }

        join.looks_up = is_indexed && !is_sent;
        let too_large = || Error::QueryLimit {
            limit: format!(
                "'{}' takes more than the {JOIN_BYTES} bytes that a join keeps in memory; create an \
                 index in it with: index create {}",
                other.database.name(),
                path.to_argument()
            ),
        };
        if !join.looks_up && bytes > JOIN_BYTES as u64 {
            return Err(too_large());
        }

        let mut sent_bytes = bytes;
        if loads && !join.looks_up {
            let (mut table, mut all) = (Table::default(), other.find(None).await?);
            sent_bytes = 0;
            while let Some(document) = next_document(&mut all).await? {
                // The database may have grown, or a transaction may have written to it.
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

    /// Asks the shards, and puts the stages of the client on top of them.
    pub(super) async fn start(&self, mut plan: Plan) -> Result<Results> {
        let (env, timeout) = (self.database.router().env(), self.database.timeout());
        let notes = Notes::new(self, &plan);
        let segment = plan.next_segment(true);
        let end = segment.end.clone();
        let (shards, age) = Rerunning::ask(self, segment).await?;
        let mut last = after_end(Box::new(shards), end);

        while let Some((label, step)) = plan.steps.front() {
            let (skip, limit) = match step {
                Planned::Skip(count) => (*count, u64::MAX),
                Planned::Limit(count) => (0, *count),
                _ => {
                    let segment = plan.next_segment(false);
                    let end = segment.end.clone();
                    last = after_end(Box::new(Computing::new(last, self, segment)), end);
                    continue;
                }
            };
            last = Box::new(Window::new(last, label.number, skip, limit));
            plan.steps.pop_front();
        }
        Ok(Results::new(last, notes, (env.clone(), timeout), age))
    }
}

impl Database {
    /// Whether the documents with certain values of a field are found without a scan.
    async fn can_look_up(&self, path: &FieldPath) -> Result<bool> {
        let (router, definition) = (self.router(), path.to_definition());
        let has_index = |indexes: &[crate::protocol::IndexDefinition]| {
            indexes
                .iter()
                .any(|index| index.is_listed() && index.key_fields().first() == Some(&definition))
        };
        let deadline = router.deadline(self.timeout());
        if path.names().eq(["_id"])
            || has_index(&router.route(self.name(), deadline).await?.info.indexes)
        {
            return Ok(true);
        }
        // The index may be newer than the route.
        router.forget(self.name());
        Ok(has_index(&router.route(self.name(), deadline).await?.info.indexes))
    }
}

/// Adds the stages that turn the records of a segment into the results of its last step.
fn after_end(records: Box<dyn Stage>, (label, end): (Label, End)) -> Box<dyn Stage> {
    let (number, rows) = match end {
        End::Pass | End::Shuffle(_) => return records,
        End::Sort(_) => (label.number, records),
        End::Group(grouping) => {
            (label.number, Box::new(Reducing::new(records, label, grouping)) as _)
        }
    };
    Box::new(Window::new(rows, number, 0, u64::MAX))
}

/// The next document of a query without `select`.
pub(super) async fn next_document(documents: &mut Merge) -> Result<Option<EncodedDocument>> {
    documents.next().await?.map(|(_, item)| item.into_document()).transpose()
}

/// How many documents all shards expect to read.
fn expected_documents(plan: &PlanTree) -> u64 {
    match plan.get("estimated_documents") {
        Some(Value::Int(count)) => *count as u64,
        _ => plan.inputs.iter().map(expected_documents).sum(),
    }
}
