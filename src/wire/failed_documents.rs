//! The status of a call that has tried all of its documents, and has not stored some.
//!
//! Invariant: if any document may be stored, its code is `FAILED_PRECONDITION`. No client or proxy
//! retries that, and a retry would store this document again.

use psdb_core::internal::types::counted;
use psdb_core::{Error, Outcome, Value};
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt as _};

use super::status::{DOMAIN, cut, cut_to_fit, from_error, list_within, reason};

/// The most failures that are kept. No status has room for more.
const LISTED: usize = 20;

/// Counts the failed documents of a call, and keeps the first ones.
#[derive(Debug)]
pub struct FailedDocuments {
    /// What the numbers of the documents are: `position` or `line`.
    place: &'static str,
    count: u64,
    /// How many of them may be stored all the same.
    uncertain: u64,
    /// Whether a retry would not help one of them.
    has_lasting: bool,
    first: Vec<(u64, Error)>,
}

impl FailedDocuments {
    /// For documents that are known by their position in a call, from 0.
    pub fn by_position() -> FailedDocuments {
        FailedDocuments {
            place: "position",
            count: 0,
            uncertain: 0,
            has_lasting: false,
            first: Vec::new(),
        }
    }

    /// For documents that are known by their line in a file.
    pub fn by_line() -> FailedDocuments {
        FailedDocuments { place: "line", ..FailedDocuments::by_position() }
    }

    /// Counts the document at this position or line.
    pub fn add(&mut self, place: u64, error: &Error) {
        self.count += 1;
        self.uncertain += u64::from(error.outcome() == Outcome::Unknown);
        self.has_lasting |= !error.is_retryable();
        if self.first.len() < LISTED {
            self.first.push((place, error.clone()));
        }
    }

    /// How many documents have failed.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The outcome of the call, if it has `stored` other documents.
    pub fn outcome(&self, stored: u64) -> Outcome {
        if stored + self.uncertain > 0 { Outcome::Unknown } else { Outcome::NotApplied }
    }

    /// The status of the call, which has `stored` other documents; `None` if none has failed.
    pub fn status(&self, stored: u64) -> Option<Status> {
        let (at, error) = self.first.first()?;
        if !self.has_lasting && self.outcome(stored) == Outcome::NotApplied {
            return Some(from_error(error));
        }

        let (failed, place) = (counted(self.count, "documents"), self.place);
        let doubt = match self.uncertain {
            0 => String::new(),
            uncertain => format!(" ({uncertain} of them may be stored all the same)"),
        };
        let text = format!(
            "{failed} failed{doubt}, {stored} stored; the first is at {place} {at}: {error}"
        );
        Some(cut_to_fit(|text_bytes| {
            let failures = self.first.iter().map(|(at, error)| {
                Value::Object(vec![
                    (place.to_owned(), Value::Int((*at).into())),
                    ("reason".to_owned(), reason(error).into()),
                    ("outcome".to_owned(), error.outcome().as_str().into()),
                    ("message".to_owned(), (&*cut(&error.to_string(), text_bytes / 8)).into()),
                ])
            });
            let metadata = [
                ("stored", stored.to_string()),
                ("failed", self.count.to_string()),
                ("uncertain", self.uncertain.to_string()),
                ("failures", list_within(failures, text_bytes)),
                ("outcome", self.outcome(stored).as_str().to_owned()),
            ];
            let metadata = metadata.map(|(name, value)| (name.to_owned(), value));
            let details = ErrorDetails::with_error_info("DOCUMENTS_FAILED", DOMAIN, metadata);
            let code = tonic::Code::FailedPrecondition;
            Status::with_error_details(code, cut(&text, text_bytes), details)
        }))
    }
}

#[cfg(test)]
mod tests {
    //! Proves that the status fits into the headers that clients accept, and is never retried.

    use tonic::codegen::http::{HeaderMap, HeaderValue};

    use super::*;
    use crate::wire::status::outcome_of;

    #[test]
    fn many_long_failures_leave_the_counts_and_the_first_ones() {
        let mut failed = FailedDocuments::by_position();
        assert!(failed.status(5).is_none());
        let (what, reason) = ("shard 3".into(), "\u{e9}\"".repeat(5_000));
        let error = Error::Unavailable { what, reason, outcome: Outcome::NotApplied };
        (7..100_006).for_each(|position| failed.add(position, &error));
        let outage = failed.status(0).expect("some have failed");
        assert_eq!(outage.code(), tonic::Code::Unavailable, "a retry repeats nothing");
        failed.add(100_006, &Error::DocumentExists { id: "a".into() });

        for (stored, outcome) in [(0, Outcome::NotApplied), (3, Outcome::Unknown)] {
            let status = failed.status(stored).expect("some have failed");
            assert_eq!(
                (status.code(), outcome_of(&status)),
                (tonic::Code::FailedPrecondition, outcome)
            );
            assert!(status.get_details_retry_info().is_none());
            let mut headers = HeaderMap::new();
            status.add_header(&mut headers).expect("it is valid");
            assert!(headers.values().map(HeaderValue::len).sum::<usize>() < 4_000);

            let metadata = status.get_details_error_info().expect("it has an ErrorInfo").metadata;
            assert_eq!([&metadata["stored"], &metadata["failed"]], [&stored.to_string(), "100000"]);
            let first: serde_json::Value = metadata["failures"].parse().expect("they are JSON");
            assert_eq!([&first[0]["position"], &first[1]["position"]], [7, 8]);
            assert_eq!(first[0]["reason"], "UNAVAILABLE");
        }

        failed.add(100_007, &Error::unexpected_response("a shard"));
        let status = failed.status(0).expect("some have failed");
        assert!(status.message().contains("(1 of them may be stored"), "{}", status.message());
    }
}
