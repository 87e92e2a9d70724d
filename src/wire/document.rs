//! Converts the results of writes into protobuf. Documents themselves are sent as JSON text.

use bytes::Bytes;
use prost::Message as _;
use psdb_core::client::{Inserted, Updated};
use psdb_core::internal::protocol::SkippedDocuments;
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

/// Shortens an answer without failures to [`ACCEPTED_BYTES`]: removes the receipts of all results,
/// and then their ids.
pub fn fit(answer: &mut v1::InsertDocumentsResponse) {
    use v1::insert_documents_result::Result as Outcome;
    let steps: [fn(&mut v1::InsertDocumentResponse); 2] =
        [|inserted| inserted.receipt = None, |inserted| inserted.id = String::new()];

    for leave_out in steps {
        if answer.encoded_len() <= ACCEPTED_BYTES {
            return;
        }
        for result in &mut answer.results {
            if let Some(Outcome::Inserted(inserted)) = &mut result.result {
                leave_out(inserted);
            }
        }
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

    /// The last result of an answer with `count` of them, after `fit`.
    fn fitted(count: usize, result: &Outcome) -> Outcome {
        let result = v1::InsertDocumentsResult { result: Some(result.clone()) };
        let mut answer = with_results(vec![result; count]);
        fit(&mut answer);
        assert!(answer.encoded_len() <= ACCEPTED_BYTES, "{count}: {}", answer.encoded_len());
        answer.results.remove(count - 1).result.expect("each document has a result")
    }

    #[test]
    fn an_answer_loses_no_more_than_it_has_to() {
        let id = "0192f0c1-2345-7abc-8def-0123456789ab";
        let whole = inserted(id);
        assert_eq!(fitted(70_000, &whole), whole);

        let without_receipt = v1::InsertDocumentResponse { id: id.into(), ..Default::default() };
        assert_eq!(fitted(90_000, &whole), Outcome::Inserted(without_receipt));
        let empty = Outcome::Inserted(v1::InsertDocumentResponse::default());
        assert_eq!(fitted(FITTING_RESULTS, &whole), empty);
    }
}
