//! The number of the request that a task works for, for the log.
//!
//! A server gives each request of a client a number. A query that runs within the request sends
//! this number to every shard, as the upper half of its handle. So the log lines of all nodes about
//! one request have the same number.
//!
//! **Not supported:** tasks that a request starts. They have no number.

use std::future::Future;

tokio::task_local! {
    static REQUEST: u32;
}

/// Runs `work` for the request with this number.
pub async fn within_request<F: Future>(number: u32, work: F) -> F::Output {
    REQUEST.scope(number, work).await
}

/// Returns a handle for a query: the number of the present request, or random bits if there is
/// none, and then the lower half of `random`.
pub fn query_handle(random: u64) -> u64 {
    match REQUEST.try_with(|number| *number) {
        Ok(number) => (u64::from(number) << 32) | (random & u64::from(u32::MAX)),
        Err(_) => random,
    }
}

/// The number of the request to which a query's handle belongs, as logs show it.
pub fn shown(handle: u64) -> String {
    format!("{:08x}", handle >> 32)
}

#[cfg(test)]
mod tests {
    //! Proves that a query's handle shows the request that it works for.

    use super::{query_handle, shown, within_request};

    #[tokio::test]
    async fn handles_show_their_request() {
        let random = 0x1234_5678_9abc_def0;
        let inside = within_request(0xfeed, async { query_handle(random) }).await;
        assert_eq!(inside, 0x0000_feed_9abc_def0);
        assert_eq!(shown(inside), "0000feed");
        assert_eq!(query_handle(random), random, "there is no request");
    }
}
