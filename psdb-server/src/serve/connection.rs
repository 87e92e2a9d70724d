//! Reads and writes an accepted connection as its protocol needs.
//!
//! | protocol | handled by |
//! |---|---|
//! | HTTP/2 | `authority` for reads, `gathering` for writes |
//! | HTTP/1, or not known yet | `stalls` |
//!
//! Invariant: only HTTP/1 gets a limit of unsent bytes.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use psdb::tls::Stream;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;

use super::authority::Frames;
use super::gathering::Gathered;
use super::stalls::{Stalls, limit_unsent};
use crate::tls::RemoteCaller;

/// A connection whose first bytes tell its protocol.
pub(crate) struct AcceptedConnection {
    stream: Stream,
    caller: RemoteCaller,
    frames: Frames,
    gathered: Gathered,
    stalls: Stalls,
}

impl AcceptedConnection {
    pub(crate) fn new((stream, caller): (Stream, RemoteCaller)) -> AcceptedConnection {
        let stalls = Stalls::new(caller.usage.clone());
        AcceptedConnection {
            stream,
            caller,
            frames: Frames::default(),
            gathered: Gathered::default(),
            stalls,
        }
    }
}

impl AsyncRead for AcceptedConnection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        if !self.frames.is_http2() {
            self.stalls.read(&read, context)?;
        }
        ready!(read)?;

        let was_http1 = self.frames.is_http1();
        self.frames.pass(&mut buffer.filled_mut()[before..]);
        if self.frames.is_http1() && !was_http1 {
            limit_unsent(self.stream.tcp());
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for AcceptedConnection {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let AcceptedConnection { stream, frames, gathered, stalls, .. } = self.get_mut();
        if frames.is_http2() {
            gathered.poll_write(stream, context, parts)
        } else {
            let wrote = Pin::new(stream).poll_write_vectored(context, parts);
            stalls.wrote(&wrote, context)?;
            wrote
        }
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let AcceptedConnection { stream, gathered, .. } = self.get_mut();
        gathered.poll_flush(stream, context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let AcceptedConnection { stream, gathered, .. } = self.get_mut();
        ready!(gathered.poll_empty(stream, context))?;
        Pin::new(stream).poll_shutdown(context)
    }
}

impl Connected for AcceptedConnection {
    type ConnectInfo = RemoteCaller;

    fn connect_info(&self) -> RemoteCaller {
        self.caller.clone()
    }
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    //! Proves that only HTTP/1 gets a limit of unsent bytes.

    use futures_util::StreamExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;
    use crate::serve::authority::PREFACE;
    use crate::serve::incoming::{Callers, incoming};

    #[tokio::test]
    async fn only_http1_has_a_limit_of_unsent_bytes() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let sockets = incoming(listener, Callers::Clients);
        let mut sockets = Box::pin(crate::tls::with_tls(sockets, None, Callers::Clients));

        for (start, expected) in [(PREFACE, 0), (&b"POST / HTTP/1.1\r\n"[..], 128 << 10)] {
            let mut caller = tokio::net::TcpStream::connect(address).await.expect("connects");
            caller.write_all(start).await.expect("writes");
            let accepted = sockets.next().await.expect("a caller").expect("accepts");
            let mut connection = AcceptedConnection::new(accepted);
            // Both begin with the same byte, so the first read does not tell the protocol.
            for byte in start {
                assert_eq!(connection.read_u8().await.expect("reads"), *byte);
            }

            let limit = socket2::SockRef::from(connection.stream.tcp()).tcp_notsent_lowat();
            assert_eq!(limit.expect("an option"), expected);
        }
    }
}
