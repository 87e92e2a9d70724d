//! The entity tags of documents, and the conditions on them.
//!
//! A tag is the `_version` and the `_created_at` of a document. The version alone begins at 1 again
//! when a document is deleted and inserted.

use http::header::{HeaderName, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use http::{HeaderMap, HeaderValue};
use psdb::Timestamp;
use psdb::internal::protocol::Operation;
use serde::Deserialize;
use tonic::Status;

use super::failure::HttpRefusal;
use super::routes::HttpRoute;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Tag {
    pub(super) version: u64,
    pub(super) created_at: Timestamp,
}

/// What `If-Match` or `If-None-Match` names.
pub(super) enum Tags {
    Any,
    /// Texts that are no tags of PSDB are left out, since they match no document.
    Among(Vec<Tag>),
}

/// The conditions of a request.
#[derive(Default)]
pub(super) struct Preconditions {
    pub(super) required: Option<Tags>,
    pub(super) excluded: Option<Tags>,
}

impl Tag {
    /// The tag of a document, given as JSON.
    pub(super) fn of(document: &[u8]) -> Option<Tag> {
        #[derive(Deserialize)]
        struct Metadata<'d> {
            #[serde(rename = "_version")]
            version: u64,
            #[serde(rename = "_created_at")]
            created_at: &'d str,
        }
        let Metadata { version, created_at } = serde_json::from_slice(document).ok()?;
        Some(Tag { version, created_at: Timestamp::parse(created_at)? })
    }

    pub(super) fn header(self) -> HeaderValue {
        let text = format!("\"{}-{}\"", self.version, self.created_at.0);
        text.try_into().expect("a header may have digits and quotes")
    }

    /// A proxy that compresses an answer marks its tag as weak, and a shell removes quotes.
    fn parse(text: &str) -> Option<Tag> {
        let (version, time) = text.trim_start_matches("W/").trim_matches('"').split_once('-')?;
        // A condition has its time as text, which not every number has.
        let created_at = Timestamp::parse(&Timestamp(time.parse().ok()?).to_string())?;
        Some(Tag { version: version.parse().ok()?, created_at })
    }
}

impl Tags {
    fn read(headers: &HeaderMap, name: &HeaderName) -> Option<Tags> {
        if headers.get(name)? == "*" {
            return Some(Tags::Any);
        }
        let lists = headers.get_all(name).iter().filter_map(|value| value.to_str().ok());
        let texts = lists.flat_map(|list| list.split(',')).map(str::trim);
        Some(Tags::Among(texts.filter_map(Tag::parse).collect()))
    }

    pub(super) fn has(&self, tag: Tag) -> bool {
        match self {
            Tags::Any => true,
            Tags::Among(tags) => tags.contains(&tag),
        }
    }
}

impl Preconditions {
    /// Reads the conditions, and refuses those that a write would ignore.
    pub(super) fn read(route: &HttpRoute, headers: &HeaderMap) -> Result<Preconditions, Status> {
        let (required, excluded) =
            (Tags::read(headers, &IF_MATCH), Tags::read(headers, &IF_NONE_MATCH));
        let can_check = match (&required, &excluded) {
            _ if route.verb == http::Method::GET => true,
            _ if headers.contains_key(IF_UNMODIFIED_SINCE) => false,
            (None, None) => true,
            (Some(Tags::Among(tags)), None) => route.is_of_document() && tags.len() <= 1,
            (Some(Tags::Any), None) => route.is_of_document(),
            (None, Some(Tags::Any)) => route.operation == Operation::Replace,
            _ => false,
        };
        if !can_check {
            return Err(HttpRefusal::INVALID.status(
                "this condition cannot be checked: a write to documents/ID takes If-Match with one \
                 tag or *, and its PUT also If-None-Match: *",
            ));
        }
        Ok(Preconditions { required, excluded })
    }

    /// The tag that a write requires.
    pub(super) fn tag(&self) -> Option<Tag> {
        let Some(Tags::Among(tags)) = &self.required else { return None };
        tags.first().copied()
    }

    /// Whether an error with this reason says that a condition does not hold.
    pub(super) fn explain(&self, reason: &str) -> bool {
        match reason {
            "VERSION_CONFLICT" | "DOCUMENT_NOT_FOUND" => self.required.is_some(),
            "DOCUMENT_EXISTS" => self.excluded.is_some(),
            _ => false,
        }
    }
}
