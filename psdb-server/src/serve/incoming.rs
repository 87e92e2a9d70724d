//! Accepts connections while enough file descriptors are left for the node's own files.
//!
//! A node that cannot open its next log segment fails, so clients must not use all descriptors. The
//! system always assigns the lowest free descriptor. So a connection with a high descriptor is
//! closed at once, and the highest ones stay free for files. The limit for other nodes is higher
//! than that for clients, so that the node takes part in its groups however many clients there are.
//!
//! ```text
//! 0 ... clients, other nodes, files, sockets ... │ other nodes, files │ files only │ limit
//! ```
//! The connection of a refused caller ends before its first request. The caller then tries another
//! node, or tries again later.
//!
//! **See also:** `limiter` limits the number of requests.

use std::future::ready;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::Either;
use futures_util::{Stream, StreamExt as _};
use psdb::internal::env::{descriptors, sleep};
use tokio::net::{TcpListener, TcpStream};
use tonic::transport::server::TcpIncoming;

/// How many descriptors are reserved at most for the node itself.
const MAX_RESERVED: u64 = 4_096;
/// If a quarter of all descriptors is less than [`MAX_RESERVED`], only the quarter is reserved.
const RESERVED_DIVISOR: u64 = 4;
/// The pause in accepting connections after the system had no free descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Who connects to a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Callers {
    Clients,
    Nodes,
}

/// Returns the connections of a listener, without the refused ones.
pub(crate) fn incoming(
    listener: TcpListener,
    callers: Callers,
) -> impl Stream<Item = io::Result<TcpStream>> {
    let limit = descriptors::limit();
    let first_reserved = first_reserved(limit, callers);
    let refusing = AtomicBool::new(false);
    let accepted = TcpIncoming::from(listener).with_nodelay(Some(true));

    let admitted = accepted.filter_map(move |accepted| match accepted {
        Ok(connection) => {
            let is_refused = descriptor_of(&connection).is_some_and(|it| it >= first_reserved);
            // One warning is enough for all connections that are refused in sequence.
            if is_refused && !refusing.swap(is_refused, Ordering::Relaxed) {
                tracing::warn!(
                    limit,
                    "too many connections are open; new ones are refused until some are closed. \
                     Raise the limit of open files (ulimit -n, LimitNOFILE=) for more"
                );
            }
            refusing.store(is_refused, Ordering::Relaxed);
            Either::Left(ready((!is_refused).then_some(Ok(connection))))
        }
        Err(error) if is_exhausted(&error) => {
            tracing::warn!(%error, "a connection could not be accepted");
            Either::Right(async {
                sleep(ACCEPT_PAUSE).await;
                None
            })
        }
        Err(error) => Either::Left(ready(Some(Err(error)))),
    });
    Box::pin(admitted)
}

/// `None` on Windows, where sockets take nothing from files.
#[allow(clippy::unnecessary_wraps, reason = "it depends on the system")]
fn descriptor_of(connection: &TcpStream) -> Option<u64> {
    #[cfg(unix)]
    return Some(std::os::fd::AsRawFd::as_raw_fd(connection) as u64);
    #[cfg(not(unix))]
    {
        let _has_a_handle = connection;
        None
    }
}

/// The lowest descriptor that connections of these callers cannot use.
fn first_reserved(limit: u64, callers: Callers) -> u64 {
    let reserved = MAX_RESERVED.min(limit / RESERVED_DIVISOR);
    match callers {
        Callers::Clients => limit - reserved,
        Callers::Nodes => limit - reserved / 2,
    }
}

/// Whether the process, or the whole system, has no descriptor left.
fn is_exhausted(error: &io::Error) -> bool {
    const ENFILE: i32 = 23;
    const EMFILE: i32 = 24;
    matches!(error.raw_os_error(), Some(ENFILE | EMFILE))
}

#[cfg(test)]
mod tests {
    //! Proves how many descriptors are reserved.

    use super::*;

    #[test]
    fn a_quarter_is_reserved_but_at_most_4096() {
        assert_eq!(first_reserved(1_024, Callers::Clients), 768);
        assert_eq!(first_reserved(1 << 20, Callers::Clients), (1 << 20) - 4_096);
        assert_eq!(first_reserved(u64::MAX, Callers::Clients), u64::MAX - 4_096);
    }

    #[test]
    fn nodes_are_accepted_when_clients_are_not() {
        assert_eq!(first_reserved(1_024, Callers::Nodes), 896);
        assert_eq!(first_reserved(1 << 20, Callers::Nodes), (1 << 20) - 2_048);
    }
}
