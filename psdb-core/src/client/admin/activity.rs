//! Asks each worker for its rates, its latencies and its slow queries.

use futures_util::future::join_all;

use crate::client::Client;
use crate::protocol::{MasterRequest, MasterResponse, Reply, WorkerActivity};
use crate::types::Result;

#[doc(hidden)]
impl Client {
    /// Returns what each worker has answered since its start. Workers that do not answer within a
    /// second are left out.
    ///
    /// # Errors
    ///
    /// [`crate::Error::Unavailable`] when no master answers in time.
    pub async fn activity(&self) -> Result<Vec<WorkerActivity>> {
        let (workers, request) = (self.workers().await?, MasterRequest::GetActivity);
        let answers = workers.iter().map(|worker| self.ask_about_itself(&worker.address, &request));
        let answers = join_all(answers).await.into_iter().zip(&workers);
        // Another worker may have the address now.
        let own = answers.filter_map(|(answer, worker)| match answer? {
            Reply::Done(MasterResponse::Activity(it)) if it.name == worker.name => Some(*it),
            _ => None,
        });
        Ok(own.collect())
    }
}
