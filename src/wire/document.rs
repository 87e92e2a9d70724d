//! Converts the results of writes into protobuf. Documents themselves are sent as JSON text.

use bytes::Bytes;
use prost::Message as _;
use psdb_core::client::{Inserted, Updated};
use psdb_core::protocol::SkippedDocuments;
use psdb_core::{Document, Error, Result};

use super::status;
use crate::proto::v1;

/// The longest message that gRPC clients accept by default, in bytes.
pub const ACCEPTED_BYTES: usize = 4 << 20;
/// The most results that [`fit`] can fit into one answer.
pub const FITTING_RESULTS: usize = 1_000_000;

/// Encodes a document; empty if there is none.
pub fn from_found(document: Option<Document>) -> Bytes {
    document.map_or_else(Bytes::new, |document| document.to_json().into())
}

/// Encodes an insertion.
pub fn from_inserted(inserted: &Inserted) -> v1::InsertDocumentResponse {
    v1::InsertDocumentResponse {
        id: inserted.id.as_str().to_owned(),
        receipt: Some(v1::WriteReceipt {
            shard: inserted.shard.0,
            term: inserted.term.0,
            index: inserted.index.0,
            version: inserted.version,
        }),
        document: None,
    }
}

/// Encodes the position of a change in its shard's log.
pub fn from_updated(updated: &Updated) -> v1::WriteReceipt {
    v1::WriteReceipt {
        shard: updated.shard.0,
        term: updated.term.0,
        index: updated.index.0,
        version: updated.version,
    }
}

/// Encodes the result of one of many insertions.
pub fn from_result(result: &Result<Inserted>) -> v1::InsertDocumentsResult {
    use v1::insert_documents_result::Result as Outcome;
    let result = match result {
        Ok(inserted) => Outcome::Inserted(from_inserted(inserted)),
        Err(error) => Outcome::Error(from_error(error)),
    };
    v1::InsertDocumentsResult { result: Some(result) }
}

/// The answer with these results.
pub fn with_results(results: Vec<v1::InsertDocumentsResult>) -> v1::InsertDocumentsResponse {
    use v1::insert_documents_result::Result as Outcome;
    let failed = results.iter().filter(|it| matches!(it.result, Some(Outcome::Error(_)))).count();
    v1::InsertDocumentsResponse { results, failed: failed as u64 }
}

/// Shortens an answer to [`ACCEPTED_BYTES`]: removes parts of all results, the least important part
/// first. Each document still has a result, which is an insertion or an error.
pub fn fit(answer: &mut v1::InsertDocumentsResponse) {
    use v1::insert_documents_result::Result as Outcome;
    let steps: [fn(&mut Outcome); 4] = [
        |result| {
            if let Outcome::Inserted(inserted) = result {
                inserted.receipt = None;
            }
        },
        |result| {
            if let Outcome::Inserted(inserted) = result {
                inserted.id = String::new();
            }
        },
        |result| {
            if let Outcome::Error(error) = result {
                error.message = String::new();
            }
        },
        |result| {
            if let Outcome::Error(error) = result {
                *error = v1::DocumentError::default();
            }
        },
    ];

    for leave_out in steps {
        if answer.encoded_len() <= ACCEPTED_BYTES {
            return;
        }
        answer.results.iter_mut().filter_map(|result| result.result.as_mut()).for_each(leave_out);
    }
}

/// Encodes why one of many documents was refused.
pub fn from_error(error: &Error) -> v1::DocumentError {
    v1::DocumentError {
        code: error.code().as_str().to_owned(),
        reason: status::reason(error).to_owned(),
        message: status::short(&error.to_string()).into_owned(),
        outcome: error.outcome().as_str().to_owned(),
    }
}

/// Encodes the documents on which a lambda raised an error.
pub fn from_skipped(skipped: &SkippedDocuments) -> v1::SkippedDocuments {
    let (first_id, first_error) = match &skipped.first {
        // The error may quote a long text of the document. It must fit into the answer, because
        // other documents may have been changed already.
        Some((id, error)) => (id.as_str().to_owned(), status::short(error).into_owned()),
        None => (String::new(), String::new()),
    };
    v1::SkippedDocuments { count: skipped.count, first_id, first_error }
}

#[cfg(test)]
mod tests {
    //! Proves that an answer about the largest number of documents fits, and that no more than
    //! necessary is removed.

    use v1::insert_documents_result::Result as Outcome;

    use super::*;

    fn inserted(id: &str) -> Outcome {
        let receipt = v1::WriteReceipt { shard: 9, term: 300, index: 70_000, version: 1 };
        let (id, receipt) = (id.into(), Some(receipt));
        Outcome::Inserted(v1::InsertDocumentResponse { id, receipt, document: None })
    }

    fn refused() -> Outcome {
        Outcome::Error(from_error(&Error::DatabaseNotFound { name: "x".repeat(5_000) }))
    }

    /// An answer with `count` results after `fit`; the last result is an error.
    fn fitted(count: usize, result: &Outcome) -> (v1::InsertDocumentsResponse, [Outcome; 2]) {
        let results = std::iter::repeat_n(result.clone(), count - 1).chain([refused()]);
        let results = results.map(|result| v1::InsertDocumentsResult { result: Some(result) });
        let mut answer = with_results(results.collect());
        fit(&mut answer);
        assert!(answer.encoded_len() <= ACCEPTED_BYTES, "{count}: {}", answer.encoded_len());
        assert_eq!(answer.results.len(), count);
        let told = |at: usize| answer.results[at].result.clone().expect("it is one of both");
        let ends = [told(0), told(count - 1)];
        (answer, ends)
    }

    #[test]
    fn an_answer_loses_no_more_than_it_has_to() {
        let id = "0192f0c1-2345-7abc-8def-0123456789ab";
        let whole = inserted(id);
        assert_eq!(fitted(70_000, &whole).1, [whole.clone(), refused()]);

        let without_receipt = v1::InsertDocumentResponse { id: id.into(), ..Default::default() };
        let (_, ends) = fitted(90_000, &whole);
        assert_eq!(ends, [Outcome::Inserted(without_receipt), refused()]);

        let (_, ends) = fitted(FITTING_RESULTS, &whole);
        assert_eq!(ends, [Outcome::Inserted(v1::InsertDocumentResponse::default()), refused()]);

        let (_, [first, _]) = fitted(20_000, &refused());
        let Outcome::Error(error) = first else { panic!("{first:?}") };
        assert_eq!((error.code.as_str(), error.message.as_str()), ("NOT_FOUND", ""));
        let (_, ends) = fitted(FITTING_RESULTS, &refused());
        assert_eq!(ends, [0; 2].map(|_| Outcome::Error(v1::DocumentError::default())));
    }
}
