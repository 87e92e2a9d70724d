//! Watches an answer, or the body of a request, to its end. This is the only wrapper of bodies.
//!
//! A gRPC answer has its code in its headers only if the request fails at once. The code of a
//! success, and of a stream that fails later, is in the trailers. A caller that goes away before
//! them gets no code at all.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};

/// What a body returns when it is read; `None` at its end.
pub(crate) type NextFrame = Option<Result<Frame<Bytes>, Status>>;

/// Something that waits for the end of a body. It is dropped after the body.
pub(crate) trait Watcher: Send + Unpin + 'static {
    /// Notes the headers of an answer, and later its trailers.
    fn note(&mut self, _headers: &mut HeaderMap) {}

    /// Sees each frame before the reader does. By default it notes the trailers.
    fn see(&mut self, frame: &mut NextFrame, _rest: &mut Body) {
        if let Some(Ok(frame)) = frame
            && let Some(trailers) = frame.trailers_mut()
        {
            self.note(trailers);
        }
    }

    /// Gets the part of the body that is unread when the reader drops it.
    fn finish(&mut self, _rest: &mut Body) {}
}

/// Returns the same answer, which `watcher` sees from now on.
pub(crate) fn watch(mut answer: Response<Body>, mut watcher: impl Watcher) -> Response<Body> {
    watcher.note(answer.headers_mut());
    answer.map(|body| Body::new(WatchedBody { body, watcher }))
}

/// The code in these headers or trailers, if they have one.
pub(crate) fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()))
}

/// A body with its watcher.
pub(crate) struct WatchedBody<W: Watcher> {
    pub(crate) body: Body,
    pub(crate) watcher: W,
}

impl<W: Watcher> http_body::Body for WatchedBody<W> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<NextFrame> {
        let WatchedBody { body, watcher } = self.get_mut();
        let mut frame = ready!(Pin::new(&mut *body).poll_frame(context));
        watcher.see(&mut frame, body);
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl<W: Watcher> Drop for WatchedBody<W> {
    fn drop(&mut self) {
        self.watcher.finish(&mut self.body);
    }
}
