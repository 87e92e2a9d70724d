//! Lets the caller stop an import at each point where it waits.

use std::pin::Pin;
use std::time::Duration;

use crate::files::FileError;

/// The signal to stop. `None` after it has come.
pub(super) struct StopSignal<'a>(Option<Pin<Box<dyn Future<Output = ()> + Send + 'a>>>);

impl<'a> StopSignal<'a> {
    pub(super) fn when(signal: impl Future<Output = ()> + Send + 'a) -> StopSignal<'a> {
        StopSignal(Some(Box::pin(signal)))
    }

    /// Waits for `work`, or drops it at the signal. After the signal it does not begin.
    pub(super) async fn or<T, E: Into<FileError>>(
        &mut self,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, FileError> {
        tokio::select! {
            biased;
            () = self.signal() => Err(FileError::Stopped),
            done = work => done.map_err(Into::into),
        }
    }

    /// Waits for `work`, but at most `grace` after the signal.
    pub(super) async fn or_after<T>(
        &mut self,
        grace: Duration,
        work: impl Future<Output = T>,
    ) -> Result<T, FileError> {
        let late = async {
            self.signal().await;
            tokio::time::sleep(grace).await;
        };
        tokio::select! {
            biased;
            done = work => Ok(done),
            () = late => Err(FileError::Stopped),
        }
    }

    /// Whether a wait has seen the signal.
    pub(super) fn has_come(&self) -> bool {
        self.0.is_none()
    }

    async fn signal(&mut self) {
        if let Some(signal) = &mut self.0 {
            signal.await;
            self.0 = None;
        }
    }
}
