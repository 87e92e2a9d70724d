//! The stages that bring results from elsewhere than the shards of the first database: given
//! values, a file, and the pipeline of a `union`.

use futures_util::StreamExt as _;

use super::cursor::Results;
use super::reader::{DocumentFile, Reader};
use super::stages::{Deadline, Stage, compute};
use crate::client::ResultStream;
use crate::codec::EncodedDocument;
use crate::env::Env;
use crate::query::pipeline::{Given, Numbering, Plan, Report};
use crate::query::spill::Records;
use crate::transport::BoxFuture;
use crate::types::Result;

/// Returns values or a range.
pub(super) struct Giving {
    env: Env,
    /// `None` while it computes, and at the end.
    state: Option<Box<(Given, Numbering)>>,
}

/// Returns the documents of a file.
pub(super) struct Reading {
    batches: ResultStream<Vec<EncodedDocument>>,
    numbering: Numbering,
}

/// Returns the results of its input, and then those of another pipeline. One byte in front of their
/// places keeps this order.
pub(super) struct Appending {
    input: Box<dyn Stage>,
    has_input: bool,
    /// The other pipeline. It starts late, so it holds no memory before, and a limit may spare it.
    other: Option<(Reader, Plan)>,
    results: Option<Results>,
}

impl Giving {
    pub(super) fn new(given: Given, env: &Env) -> Giving {
        Giving { env: env.clone(), state: Some(Box::new((given, Numbering::default()))) }
    }
}

impl Stage for Giving {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            let Some(mut state) = self.state.take() else { return Ok(None) };
            let work = move || (state.0.next_page(&mut state.1), state);
            let (page, state) = compute(&self.env, deadline, work).await?;
            let page = Some(page?).filter(|page| !page.is_empty());
            self.state = page.is_some().then_some(state);
            Ok(page)
        })
    }

    fn report(&self) -> Report {
        Report::default()
    }
}

impl Reading {
    pub(super) fn new(file: &dyn DocumentFile) -> Reading {
        Reading { batches: file.read().fuse().boxed(), numbering: Numbering::default() }
    }
}

impl Stage for Reading {
    fn next(&mut self, _: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            let batch = self.batches.next().await.transpose()?;
            batch.map(|batch| self.numbering.records_of(&batch)).transpose()
        })
    }

    fn report(&self) -> Report {
        Report::default()
    }
}

impl Appending {
    pub(super) fn new(input: Box<dyn Stage>, other: Reader, plan: Plan) -> Appending {
        Appending { input, has_input: true, other: Some((other, plan)), results: None }
    }
}

impl Stage for Appending {
    fn next(&mut self, deadline: Deadline) -> BoxFuture<'_, Result<Option<Records>>> {
        Box::pin(async move {
            if self.has_input {
                match self.input.next(deadline).await? {
                    Some(page) => return Ok(Some(page.with_prefix(0))),
                    None => self.has_input = false,
                }
            }
            if let Some((other, plan)) = self.other.take() {
                self.results = Some(other.start(plan, Report::default()).await?);
            }
            let Some(results) = &mut self.results else { return Ok(None) };
            Ok(results.next_page().await?.map(|page| page.with_prefix(1)))
        })
    }

    fn report(&self) -> Report {
        let mut report = self.input.report();
        self.results.iter().for_each(|results| results.add_to(&mut report));
        report
    }
}
