//! `from` and `explain from`: run a pipeline, or show its plan.

use psdb::files;
use psdb::operations::Documents;

use super::{Done, Runner};
use crate::command::Pipeline;

impl Runner {
    pub(super) async fn pipeline(&mut self, Pipeline { source, spec, to, .. }: Pipeline) -> Done {
        let documents = self.documents_of(&source.database);
        if let Some(file) = to {
            let results = files::Export::of(&documents).pipeline(spec);
            return self.write_results("from", results, &file).await;
        }
        let rows = documents.pipeline(spec).await?;
        self.show_rows("from", "results", rows).await
    }

    pub(super) async fn explain_pipeline(&mut self, pipeline: Pipeline, analyze: bool) -> Done {
        let documents = Documents::new(&self.client(), &pipeline.source.database);
        self.show_plan(&documents.explain_pipeline(pipeline.spec, analyze).await?).await
    }
}
