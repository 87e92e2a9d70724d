//! The answer of an export: its bytes, and how many documents it lacks.
//!
//! That number is known only at the end. So it is a header if the file is short or the request has
//! `skipped_first`, and otherwise a trailer.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use futures_util::StreamExt as _;
use futures_util::stream::{iter, try_unfold};
use http::header::{CONTENT_DISPOSITION, CONTENT_TYPE, TRAILER};
use http::{HeaderMap, HeaderName, Version};
use http_body::Frame;
use http_body_util::StreamBody;
use psdb::proto::v1::ExportFileResponse as Part;
use tonic::Status;

use super::answer::{EncodedMessages, decode, gather};
use super::request::HttpCall;

/// The header or trailer with the number of skipped documents.
const SKIPPED: HeaderName = HeaderName::from_static("x-skipped-documents");

/// An error after the first bytes breaks off the answer.
pub(super) async fn answer(
    asked: &HttpCall,
    mut messages: EncodedMessages,
) -> Result<Response, Status> {
    let first: Part = decode(messages.next().await?.unwrap_or_default());
    let mut headers = skipped_in(&first);
    let mut next = messages.next().await?.map(decode::<Part>);

    // Without chunks, only its length tells a whole file from a part.
    let is_long = next.as_ref().is_some_and(|next| !next.data.is_empty());
    let body = if is_long && asked.version != Version::HTTP_10 {
        headers.insert(TRAILER, SKIPPED.into());
        let rest = try_unfold(messages, |mut messages| async move {
            Ok::<_, Status>(messages.next().await?.map(|it| (frame(decode(it)), messages)))
        });
        let beginning = [Frame::data(first.data)].into_iter().chain(next.map(frame));
        Body::new(StreamBody::new(iter(beginning.map(Ok)).chain(rest)))
    } else {
        let mut all = Vec::from(first.data);
        while let Some(part) = next {
            headers.extend(skipped_in(&part));
            gather(asked, &part.data, &mut all, "use HTTP/1.1, also in a proxy")?;
            next = messages.next().await?.map(decode);
        }
        Body::from(all)
    };
    let kind = [(CONTENT_TYPE, &*first.content_type), (CONTENT_DISPOSITION, "attachment")];
    Ok((headers, kind, body).into_response())
}

fn skipped_in(part: &Part) -> HeaderMap {
    part.skipped.iter().map(|skipped| (SKIPPED, skipped.count.into())).collect()
}

/// A message after the first. Only the last can have the skipped documents.
fn frame(part: Part) -> Frame<bytes::Bytes> {
    if part.skipped.is_some() { Frame::trailers(skipped_in(&part)) } else { Frame::data(part.data) }
}
