//! `PipelineService`: runs and explains pipelines.
//!
//! The client of the node has all permissions, and a pipeline names several databases. So the
//! permissions for all of them are checked here before anything runs, and a transaction notes them
//! for its commit.
//!
//! **See also:** `steps`, for the messages.

use std::mem::take;

use bytes::Bytes;
use psdb::internal::query::pipeline::StepError;
use psdb::internal::wire::document::from_skipped;
use psdb::internal::wire::methods::{Target, Targeted as _};
use psdb::operations::{Documents, Effect, Operation, Rows};
use psdb::proto::v1;
use psdb::proto::v1::pipeline_service_server::PipelineService;
use psdb::query::pipeline::PipelineSpec;
use psdb::{Error, Result};
use tonic::Request;

use super::fields::Fields;
use super::permit::{Needs, Permit};
use super::reads::{millis, reading, sized};
use super::scope::RequestScope;
use super::streams::{MessageStream, ResultBatches, StreamedResults};
use super::{Answer, Api, parameters, steps};

/// The most bytes of JSON in one result. With it a message stays below the 32 MiB that the manual
/// tells clients to accept.
const RESULT_BYTES: usize = 31 << 20;

/// A pipeline that its user may run.
struct Admitted {
    spec: PipelineSpec,
    documents: Documents,
    scope: RequestScope,
    needs: Needs,
}

impl Api {
    /// Decodes a pipeline, and checks all permissions for it. `operation` is that of the method.
    async fn admit_pipeline(
        &self,
        permit: &Permit,
        operation: Operation,
        mut request: v1::RunPipelineRequest,
    ) -> Result<Admitted, StepError> {
        let steps = steps::read(take(&mut request.steps), take(&mut request.pipelines))?;
        let mut spec = PipelineSpec { steps, strict: request.strict, ..PipelineSpec::default() };
        let source = request.target();
        permit.note_transaction(source.transaction);

        // The target comes last, so that the scope is that of a write if there is one.
        let joined = spec.joined().map(|subject| Target { subject, ..source });
        let into = Target { operation: Operation::PipelineInto, ..source };
        let others: Vec<_> =
            joined.chain(spec.target().map(|subject| Target { subject, ..into })).collect();
        let mut needs = Needs::default();
        for target in others.iter().chain([&source]) {
            needs.add(*target);
        }
        if operation == Operation::Explain {
            permit.describe_as(Effect::Reads, needs.action()).await;
        }
        permit.admit_all(&needs).await?;

        let mut scope = self.scope_of(source, permit).await?;
        for other in others {
            scope = self.scope_of(other, permit).await?;
        }
        spec.parameters = parameters::read(&request.parameters)?;
        let reading = reading(request.at_one_moment, request.max_age_millis)?;
        let documents =
            scope.documents(&request.database).reading(reading).skip_errors(request.skip_errors);
        Ok(Admitted { spec, documents, scope, needs })
    }
}

#[tonic::async_trait]
impl PipelineService for Api {
    type RunPipelineStream = MessageStream<v1::RunPipelineResponse>;

    async fn run_pipeline(
        &self,
        request: Request<v1::RunPipelineRequest>,
    ) -> Answer<Self::RunPipelineStream> {
        let permit = self.permit(&request);
        let request = request.into_inner();
        let fields = Fields::of_pipeline(&request);
        let run = async {
            let Admitted { spec, documents, scope, needs } =
                self.admit_pipeline(&permit, Operation::Pipeline, request).await?;
            let writes = spec.target().is_some();
            let rows = scope.end(documents.run_steps(spec).await)?;
            let messages = ResultBatches::of(Encoded(rows)).into_stream();
            // The insertions are done by now, so a refusal would misreport their outcome.
            Ok(if writes { messages } else { permit.guard(needs, messages) })
        };
        fields.answer_steps(run.await)
    }

    async fn explain_pipeline(
        &self,
        request: Request<v1::ExplainPipelineRequest>,
    ) -> Answer<v1::ExplainPipelineResponse> {
        let permit = self.permit(&request);
        let v1::ExplainPipelineRequest { pipeline, analyze } = request.into_inner();
        let request = pipeline.unwrap_or_default();
        let fields = Fields::of_pipeline(&request).inside("pipeline.");
        let explain = async {
            let admitted = self.admit_pipeline(&permit, Operation::Explain, request).await?;
            let tree = admitted.documents.explain_steps(admitted.spec, analyze).await?;
            let (plan, tree) = (tree.to_string(), tree.to_value().to_json().into());
            Ok(v1::ExplainPipelineResponse { plan, tree })
        };
        fields.answer_steps(explain.await)
    }
}

/// The results of a pipeline, as JSON text.
struct Encoded(Rows);

impl StreamedResults for Encoded {
    type Item = Bytes;
    type Message = v1::RunPipelineResponse;

    async fn next(&mut self) -> Result<Option<(Bytes, usize)>> {
        match self.0.next().await?.map(|row| sized(row.to_json())) {
            Some((_, bytes)) if bytes > RESULT_BYTES => Err(Error::QueryLimit {
                limit: format!(
                    "a result has {bytes} bytes of JSON, and a message can have {RESULT_BYTES}; \
                     select less, or unnest its lists"
                ),
            }),
            next => Ok(next),
        }
    }

    fn message(&mut self, results: Vec<Bytes>, _is_last: bool) -> Self::Message {
        let skipped = Some(from_skipped(&self.0.skipped()));
        v1::RunPipelineResponse { results, skipped, note: None, age_millis: millis(self.0.age()) }
    }
}
