//! Decodes the steps of a pipeline. The core checks whether they have a meaning.

use psdb::proto::v1;
use psdb::query::lambda;
use psdb::query::pipeline::{Function, Join, SortKey, Step, Summary};
use psdb::{Error, Result};

/// Decodes all steps. An error names its step as those of the core do.
pub(super) fn read(steps: Vec<v1::PipelineStep>) -> Result<Vec<Step>> {
    let numbered = steps.into_iter().zip(1_usize..).map(|(requested, number)| {
        let refused = |reason| Error::InvalidRequest { reason: format!("step {number}{reason}") };
        step(requested).map_err(refused)
    });
    numbered.collect()
}

/// Decodes one step. An error is the text after its number.
fn step(requested: v1::PipelineStep) -> Result<Step, String> {
    use v1::pipeline_step::Step as Kind;
    Ok(match requested.step.ok_or(": it is empty, or of an unknown kind")? {
        Kind::Filter(text) => Step::Filter(lambda(text)),
        Kind::Select(text) => Step::Select(lambda(text)),
        Kind::Set(field) => Step::Set { name: field.name, value: lambda(field.value) },
        Kind::Unnest(unnest) => Step::Unnest { list: lambda(unnest.list), name: unnest.name },
        Kind::Join(requested) => Step::Join(join(requested)),
        Kind::Group(group) => Step::Group(summary(group)?),
        Kind::Sort(sort) => Step::Sort(order(sort.keys)),
        Kind::Skip(count) => Step::Skip(count),
        Kind::Limit(count) => Step::Limit(count),
        Kind::Sample(v1::SampleStep { size, seed }) => Step::Sample { size, seed },
        Kind::InsertInto(database) => Step::InsertInto(database),
    })
}

fn join(requested: v1::JoinStep) -> Join {
    let mut join = Join::new(&requested.database, lambda(requested.key));
    join.field = requested.field.unwrap_or(join.field);
    join.name = requested.name.unwrap_or(join.name);
    join.left = requested.left;
    join
}

fn summary(group: v1::GroupStep) -> Result<Summary, String> {
    let mut summary = Summary::all();
    summary.keys.extend(group.keys.into_iter().map(|key| (key.name, lambda(key.value))));
    for (aggregate, number) in group.aggregates.into_iter().zip(1_usize..) {
        let unknown = || format!(" (group): aggregate {number} has no function, or an unknown one");
        let requested = aggregate.function.ok_or_else(unknown)?;
        summary.aggregates.push((aggregate.name, function(requested)));
    }
    Ok(summary)
}

fn function(requested: v1::group_aggregate::Function) -> Function {
    use v1::group_aggregate::Function as Kind;
    match requested {
        Kind::Count(_) => Function::Count,
        Kind::CountValues(text) => Function::CountValues(lambda(text)),
        Kind::CountDistinct(text) => Function::CountDistinct(lambda(text)),
        Kind::Sum(text) => Function::Sum(lambda(text)),
        Kind::Average(text) => Function::Average(lambda(text)),
        Kind::Min(text) => Function::Min(lambda(text)),
        Kind::Max(text) => Function::Max(lambda(text)),
        Kind::Median(text) => Function::Percentile(50.0, lambda(text)),
        Kind::Percentile(it) => Function::Percentile(it.percent, lambda(it.value)),
        Kind::Stddev(text) => Function::Stddev(lambda(text)),
        Kind::Collect(text) => Function::Collect(lambda(text)),
        Kind::Top(top) => {
            Function::Top { size: top.size, by: order(top.keys), of: top.value.map(lambda) }
        }
    }
}

fn order(keys: Vec<v1::SortOrder>) -> Vec<SortKey> {
    let decode = |it: v1::SortOrder| SortKey { key: lambda(it.key), descending: it.descending };
    keys.into_iter().map(decode).collect()
}
