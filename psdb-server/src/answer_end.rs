//! Watches an answer to its end.
//!
//! A gRPC answer has its code in its headers only if the request fails at once. The code of a
//! success, and of a stream that fails later, is in the trailers. A caller that goes away before
//! them gets no code at all.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};

/// Something that waits for the end of an answer. It is dropped when the answer is.
pub(crate) trait Watcher: Send + Unpin + 'static {
    /// Notes the headers of the answer, and later its trailers.
    fn note(&mut self, headers: &HeaderMap);
}

/// Returns the same answer, which `watcher` sees from now on.
pub(crate) fn watch(answer: Response<Body>, mut watcher: impl Watcher) -> Response<Body> {
    watcher.note(answer.headers());
    answer.map(|body| Body::new(Watched { body, watcher }))
}

/// The code in these headers or trailers, if they have one.
pub(crate) fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()))
}

struct Watched<W> {
    body: Body,
    watcher: W,
}

impl<W: Watcher> http_body::Body for Watched<W> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && let Some(trailers) = frame.trailers_ref()
        {
            self.watcher.note(trailers);
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
