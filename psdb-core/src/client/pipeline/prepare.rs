//! Turns the description of a pipeline into stages that run.
//!
//! The pipelines of `let` run first, one after the other. Those of `union` are planned with the
//! rest, and start when their turn comes.

use std::sync::Arc;
use std::time::Duration;

use super::cursor::Results;
use super::joins::SENT_BYTES;
use super::mistakes::MistakeSearch;
use super::reader::{Files, Reader};
use super::rerun::Rerunning;
use super::sources::{Appending, Giving, Reading};
use super::stages::{Computing, Reducing, Slice, Stage, Windowed};
use crate::client::database::Database;
use crate::client::scope::Scope;
use crate::env::Env;
use crate::query::pipeline::{
    Action, Compiled, End, Label, PipelineSpec, Plan, Planned, Report, Step, StepError,
    Surroundings,
};
use crate::transport::BoxFuture;
use crate::types::{Error, Result, Value};

/// A pipeline with the database that it begins with.
#[derive(Clone)]
pub(in crate::client) struct Request {
    pub(in crate::client) database: Database,
    pub(in crate::client) spec: PipelineSpec,
    /// How old the documents may be; `None` for reads from the leaders.
    pub(in crate::client) max_age: Option<Duration>,
    pub(super) files: Files,
    /// Where the steps in the client run and spill if the database is only in memory.
    pub(super) local_env: Option<Env>,
    /// Why a pipeline that was built cannot run.
    pub(super) mistake: Option<Error>,
}

/// A pipeline that is ready to start.
pub(super) struct Prepared {
    pub(super) source: Reader,
    pub(super) plan: Plan,
    /// What the pipelines of `let` have reported.
    pub(super) before: Report,
}

impl Request {
    pub(in crate::client) fn new(
        database: Database,
        spec: PipelineSpec,
        max_age: Option<Duration>,
    ) -> Request {
        Request { database, spec, max_age, files: Vec::new(), local_env: None, mistake: None }
    }

    /// Starts the pipeline.
    #[inline(never)]
    pub(in crate::client) fn run(self) -> BoxFuture<'static, Result<Results, StepError>> {
        Box::pin(async move {
            let Prepared { source, mut plan, before } = self.prepare(true).await?;
            let Some((label, Planned::Insert(name))) = plan.steps.back().cloned() else {
                return Ok(source.start(plan, before).await?);
            };

            plan.steps.pop_back();
            let target = self.database.sibling(&name);
            target.check_target().await.map_err(|error| label.blame(error.into()))?;
            // A misspelt field must not be found after the first results are stored.
            MistakeSearch::new(&source, &plan).check(&Report::default()).await?;
            let mut results = source.start(plan, before).await?;
            target.insert_results(&mut results, &label).await?;
            Ok(results)
        })
    }

    /// Compiles the steps, and plans the joins. With `loads`, they get the documents that they keep
    /// in memory.
    pub(super) async fn prepare(&self, loads: bool) -> Result<Prepared, StepError> {
        self.mistake.clone().map_or(Ok(()), Err)?;
        let router = self.database.router();
        let files: Vec<_> = self.files.iter().map(|(name, _)| name.as_str()).collect();
        let (programs, env, now) = (router.programs(), router.env(), router.env().now());
        let compile = |values: &[Value]| {
            let (database, files) = (self.database.name(), &files[..]);
            Compiled::of(&self.spec, &Surroundings { programs, env, now, database, files, values })
        };

        let (mut values, mut before) = (Vec::new(), Report::default());
        let mut compiled = compile(&values)?;
        let source = self.reader(&files, loads).await?;
        // Steps with the same score get the same statistics.
        let mut statistics: Vec<(_, Value)> = Vec::new();
        let mut plan = loop {
            match compiled {
                Compiled::Whole(plan) => break plan,
                Compiled::NeedsValue { label, branch, is_field } => {
                    let other = source.sibling(&branch.database);
                    let value = other.only_result(&label, branch.plan, is_field, &mut before).await;
                    values.push(value.map_err(|error| label.blame(error))?);
                }
                Compiled::NeedsStatistics { database, scored } => {
                    let (other, mut all) = (source.sibling(&database), Vec::new());
                    for one in scored {
                        let wanted = (database.clone(), one);
                        if !statistics.iter().any(|(known, _)| *known == wanted) {
                            let one = std::slice::from_ref(&wanted.1);
                            let weights =
                                other.database.text_statistics(one, other.max_age).await?;
                            statistics.push((wanted.clone(), weights));
                        }
                        if let Some((_, Value::Array(weights))) =
                            statistics.iter().find(|it| it.0 == wanted)
                        {
                            all.extend_from_slice(weights);
                        }
                    }
                    values.push(Value::Array(all));
                }
            }
            compiled = compile(&values)?;
        };
        source.plan_steps(&mut plan, loads).await?;
        Ok(Prepared { source, plan, before })
    }

    /// The first source. If it `runs` with several databases, they have one snapshot.
    async fn reader(&self, files: &[&str], runs: bool) -> Result<Reader> {
        let Request { database, spec, max_age, .. } = self;
        let router = database.router();
        let first = Some(database.name()).filter(|it| spec.reads_database() && !files.contains(it));
        if first.is_some() {
            database.check_name()?;
        }
        // The first map brings the level, however long a new connection takes.
        router.require_map(router.deadline(database.timeout())).await?;

        let (mut database, mut max_age) = (database.clone(), *max_age);
        let others: Vec<_> = spec.joined().filter(|name| !files.contains(name)).collect();
        // Each source is read at another time. A union must also not return what its own pipeline
        // has inserted by then.
        let reads_own_results = spec.steps.iter().any(|step| matches!(step, Step::Union(_)))
            && spec.target().is_some_and(|target| others.contains(&target));
        let needs_snapshot = match database.scope() {
            Scope::OneMoment => !others.is_empty(),
            Scope::Plain if max_age.is_some() => reads_own_results,
            Scope::Plain => others.len() + first.iter().count() > 1 || reads_own_results,
            Scope::Snapshot(_) | Scope::Transaction(_) => false,
        };
        if runs && needs_snapshot {
            let names = others.into_iter().chain(first).map(str::to_owned).collect();
            database = database.client().snapshot_of(names).await?.database(database.name());
            max_age = None;
        }

        let local = self.local_env.as_ref().filter(|_| router.env().blocks_inline());
        let env = local.unwrap_or(router.env()).clone();
        Ok(Reader { database, max_age, files: Arc::new(self.files.clone()), env })
    }
}

impl Reader {
    /// Whether the first steps of a plan for this source run on shards.
    pub(super) fn has_shards(&self, plan: &Plan) -> bool {
        plan.reads_documents() && self.file().is_none()
    }

    /// Decides where the steps run.
    fn plan_steps<'a>(
        &'a self,
        plan: &'a mut Plan,
        loads: bool,
    ) -> BoxFuture<'a, Result<(), StepError>> {
        Box::pin(async move {
            let router = self.database.router();
            let deadline = || router.deadline(self.database.timeout());

            let filter = plan.steps.front().and_then(|(_, step)| step.filter());
            // How many bytes may still be sent; `None` once the steps run in the client.
            let mut room = self.has_shards(plan).then_some(SENT_BYTES);
            for (label, step) in &mut plan.steps {
                match step {
                    Planned::Action(Action::Join(join)) => {
                        let planned = self.plan_join(join, filter.as_ref(), &mut room, loads).await;
                        planned.map_err(|error| label.blame(error.into()))?;
                        continue;
                    }
                    Planned::Action(_) => continue,
                    Planned::Union(branch) => {
                        let other = self.sibling(&branch.database);
                        // A wrong name must not be found after the first results.
                        if other.has_shards(&branch.plan) {
                            router.route(&branch.database, deadline()).await?;
                        }
                        other.plan_steps(&mut branch.plan, loads).await?;
                    }
                    _ => {}
                }
                room = None;
            }
            Ok(())
        })
    }

    /// Runs the pipeline of a `let`, and returns its result or the only field of that.
    async fn only_result(
        &self,
        label: &Label,
        mut plan: Plan,
        is_field: bool,
        report: &mut Report,
    ) -> Result<Value, StepError> {
        self.plan_steps(&mut plan, true).await?;

        // The steps that run name themselves, also on the shards.
        let named = |error| StepError { error, step: Some(label.outermost.into()) };
        let mut results = self.start(plan, Report::default()).await.map_err(named)?;
        let value = results.next().await.map_err(named)?.unwrap_or(Value::Null);
        if results.next().await.map_err(named)?.is_some() {
            let reason = "its pipeline has more than one result; end it with 'limit 1', or with \
                          'group collect' for a list";
            return Err(Error::InvalidRequest { reason: reason.into() }.into());
        }
        results.add_to(report);
        Ok(match value {
            Value::Object(mut fields) if is_field => fields.pop().map_or(Value::Null, |it| it.1),
            value => value,
        })
    }

    /// Begins to read, and puts the stages of the client on top of that. `before` goes into the
    /// report.
    pub(super) fn start(&self, mut plan: Plan, before: Report) -> BoxFuture<'_, Result<Results>> {
        Box::pin(async move {
            let mistakes = MistakeSearch::new(self, &plan);
            let (mut age, mut lengths) = (Duration::ZERO, None);
            let given = plan.steps.pop_front_if(|(_, step)| matches!(step, Planned::Given(_)));
            let mut last: Box<dyn Stage> = match (given, self.file()) {
                (Some((label, Planned::Given(given))), _) => {
                    Slice::counting(Box::new(Giving::new(given, &self.env)), &label)
                }
                (_, Some(file)) => Box::new(Reading::new(file)),
                (_, None) => {
                    let segment = plan.next_segment(true);
                    lengths = self.database.vector_lengths().await?;
                    let (end, shards) = (segment.end.clone(), Rerunning::ask(self, segment).await?);
                    age = shards.1;
                    self.after_end(Box::new(shards.0), end)
                }
            };

            while let Some((label, step)) = plan.steps.pop_front() {
                last = match step {
                    Planned::Skip(count) => {
                        Box::new(Slice::new(last, label.number, count, u64::MAX))
                    }
                    Planned::Limit(count) => Box::new(Slice::new(last, label.number, 0, count)),
                    Planned::Union(branch) => {
                        let other = self.sibling(&branch.database);
                        Slice::counting(Box::new(Appending::new(last, other, branch.plan)), &label)
                    }
                    step => {
                        plan.steps.push_front((label, step));
                        let segment = plan.next_segment(false);
                        let end = segment.end.clone();
                        let computing = Computing::new(last, self, segment, lengths.clone());
                        self.after_end(Box::new(computing), end)
                    }
                };
            }
            Ok(Results::new(last, (mistakes, before), (self.env.clone(), self.timeout()), age))
        })
    }

    /// Adds the stages that turn the records of a segment into the results of its last step.
    fn after_end(&self, records: Box<dyn Stage>, (label, end): (Label, End)) -> Box<dyn Stage> {
        let rows: Box<dyn Stage> = match end {
            End::Pass | End::Shuffle(_) => return records,
            End::Sort(_) => records,
            End::Group(grouping) => Box::new(Reducing::new(records, label.clone(), grouping)),
            End::Window(window) => Box::new(Windowed::new(records, self, label.clone(), *window)),
        };
        Slice::counting(rows, &label)
    }
}
