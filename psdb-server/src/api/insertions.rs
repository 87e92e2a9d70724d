//! Inserts a stream of documents.
//!
//! The documents of one message are written together. The next message is read only when they are
//! written, so HTTP/2 slows down a sender that is faster than the disks.
//!
//! Invariants:
//! 1. An answer of gRPC is short enough for clients that accept at most 4 MiB. If a client refused
//!    it, the client would not know that its documents are stored.
//! 2. A failed document does not end the stream, but the call fails at its end.
//!
//! **Not supported:** a stream that is atomic as a whole, outside of a transaction. Documents stay
//! if a later message fails.

use std::sync::{Arc, OnceLock};

use futures_util::stream::unfold;
use prost::Message as _;
use psdb::client::{InsertManyError, Inserted};
use psdb::internal::wire::document::{self, FITTING_RESULTS};
use psdb::internal::wire::failed_documents::FailedDocuments;
use psdb::internal::wire::methods::{Target, Targeted as _};
use psdb::internal::wire::status::from_error_in;
use psdb::operations::Operation;
use psdb::proto::v1;
use psdb::{Error, Outcome, Result};
use tonic::{Code, Request, Status, Streaming};

use super::Api;
use super::fields::Fields;
use super::permit::Permit;
use super::streams::MessageStream;

/// The largest number of results in one answer of an import. They take less than 4 MiB, even if all
/// of them are errors.
const ANSWER_RESULTS: usize = 1_000;

/// Marks a request whose caller is in this process, and accepts an answer of any length.
#[derive(Clone, Default)]
pub(crate) struct WholeAnswer {
    /// The encoded answer of a call whose documents have failed. Its status has no room for it.
    pub(crate) of_failure: Arc<OnceLock<Vec<u8>>>,
}

/// A stream of documents to insert, message by message.
pub(super) struct Insertions {
    api: Api,
    permit: Permit,
    requests: Streaming<v1::InsertDocumentsRequest>,
    /// Empty before the first message.
    database: String,
    /// The id in the first message; `None` before it.
    transaction: Option<String>,
    /// How many documents were inserted until now.
    inserted: u64,
    failed: FailedDocuments,
    whole_answer: Option<WholeAnswer>,
}

impl Insertions {
    /// Begins a stream. Its first message names the database, whose permissions are checked then.
    pub(super) async fn begin(
        api: &Api,
        request: Request<Streaming<v1::InsertDocumentsRequest>>,
    ) -> Insertions {
        let permit = api.permit(&request);
        permit.describe(Operation::InsertMany, "").await;
        Insertions {
            api: api.clone(),
            permit,
            whole_answer: request.extensions().get().cloned(),
            requests: request.into_inner(),
            database: String::new(),
            transaction: None,
            inserted: 0,
            failed: FailedDocuments::by_position(),
        }
    }

    /// Inserts all documents, and answers at the end.
    pub(super) async fn answer_once(mut self) -> Result<v1::InsertDocumentsResponse, Status> {
        let mut all = Vec::new();
        while let Some(results) = self.next(FITTING_RESULTS - all.len()).await? {
            all.extend(results);
        }
        let mut answer = document::with_results(all);
        if let Some(status) = self.failed.status(self.inserted) {
            if let Some(whole) = &self.whole_answer {
                whole.of_failure.get_or_init(|| answer.encode_to_vec());
            }
            return Err(status);
        }
        if self.whole_answer.is_none() {
            document::fit(&mut answer);
        }
        Ok(answer)
    }

    /// Inserts all documents, and answers after each message.
    pub(super) fn answer_each(self) -> MessageStream<v1::InsertDocumentsResponse> {
        let begin = Some((self, Vec::new().into_iter()));
        Box::pin(unfold(begin, |state| async {
            let (mut stream, mut results) = state?;
            while results.len() == 0 {
                match stream.next(usize::MAX).await {
                    Ok(Some(next)) => results = next.into_iter(),
                    Ok(None) => return Some((Err(stream.failed.status(stream.inserted)?), None)),
                    Err(status) => return Some((Err(status), None)),
                }
            }
            let answer = document::with_results(results.by_ref().take(ANSWER_RESULTS).collect());
            Some((Ok(answer), Some((stream, results))))
        }))
    }

    /// Writes the documents of the next message, and returns their results; `None` at the end of
    /// the stream. A message with more than `room` documents is refused.
    async fn next(
        &mut self,
        room: usize,
    ) -> Result<Option<Vec<v1::InsertDocumentsResult>>, Status> {
        let request = match self.requests.message().await {
            Ok(Some(request)) => request,
            Ok(None) => return Ok(None),
            // The message is over the size limit, and was not read.
            Err(status) if status.code() == Code::OutOfRange => {
                let reason = status.message().to_owned();
                return Err(self.cut_short(Error::InvalidRequest { reason }, Some("documents")));
            }
            Err(status) => return Err(status),
        };

        if let Err(error) = check(&mut self.database, &request, room) {
            let is_other = !request.database.is_empty() && request.database != self.database;
            let field = if is_other { "database" } else { "documents" };
            return Err(self.cut_short(error, Some(field)));
        }

        let written = self.write(&request).await.map_err(|error| {
            let fields = Fields::default();
            let field = fields.wrong(&error);
            self.cut_short(error, field)
        })?;

        for result in &written {
            match result {
                Ok(_) => self.inserted += 1,
                Err(error) => self.failed.add(self.inserted + self.failed.count(), error),
            }
        }
        Ok(Some(written.iter().map(document::from_result).collect()))
    }

    /// Writes the documents of a message, if the user still has the permission.
    async fn write(
        &mut self,
        request: &v1::InsertDocumentsRequest,
    ) -> Result<Vec<Result<Inserted>>> {
        let transaction = self.transaction.get_or_insert_with(|| request.transaction.clone());
        if !request.transaction.is_empty() && request.transaction != *transaction {
            let reason = "the first message of a stream names its one transaction".into();
            return Err(Error::InvalidRequest { reason });
        }

        self.permit.note_database(&self.database);
        self.permit.note_transaction(transaction);
        let target = Target { subject: &self.database, transaction, ..request.target() };
        let scope = self.api.scope_of(target, &self.permit).await?;
        let documents = scope.documents(&self.database);
        scope.end(if request.atomic {
            let inserted = documents.insert_all_or_none(&request.documents).await;
            inserted.map(|inserted| inserted.into_iter().map(Ok).collect())
        } else {
            InsertManyError::results_of(documents.insert_each(&request.documents).await)
        })
    }

    /// The error when the rest of the stream is not written. The documents before it stay.
    fn cut_short(&self, cause: Error, field: Option<&str>) -> Status {
        let changed = self.inserted;
        if self.failed.outcome(changed) == Outcome::NotApplied {
            return from_error_in(&cause, field);
        }
        from_error_in(&Error::PartlyDone { changed, cause: Box::new(cause) }, field)
    }
}

/// Checks a message of a stream into `database` before any of its documents is written.
fn check(database: &mut String, request: &v1::InsertDocumentsRequest, room: usize) -> Result<()> {
    if database.is_empty() {
        database.clone_from(&request.database);
    } else if !request.database.is_empty() && request.database != *database {
        let reason = format!(
            "one stream inserts into one database: '{database}', then '{}'",
            request.database
        );
        return Err(Error::InvalidRequest { reason });
    }
    if request.documents.len() > FITTING_RESULTS {
        let count = request.documents.len();
        let reason = format!(
            "a message has {count} documents, the limit is {FITTING_RESULTS}; send several messages \
             to ImportDocuments"
        );
        return Err(Error::InvalidRequest { reason });
    }
    if request.documents.len() > room {
        let reason = format!(
            "InsertDocuments accepts at most {FITTING_RESULTS} documents in one stream, since a \
             longer answer would not fit; use ImportDocuments"
        );
        return Err(Error::InvalidRequest { reason });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    //! Proves that a message is refused before any of its documents is written, when the answer has
    //! no room for its results.

    use super::*;

    #[test]
    fn documents_without_room_for_their_results_are_refused_with_the_way_out() {
        let request = v1::InsertDocumentsRequest {
            database: "items".into(),
            documents: vec!["{}".into(); 2],
            ..Default::default()
        };
        let mut database = String::new();
        assert_eq!(check(&mut database, &request, 2), Ok(()));
        assert_eq!(database, "items");

        let refused = check(&mut database, &request, 1).expect_err("there is no room");
        assert!(refused.to_string().ends_with("use ImportDocuments"), "{refused}");

        let others = v1::InsertDocumentsRequest { database: "others".into(), ..request };
        check(&mut database, &others, 2).expect_err("a stream has one database");
    }

    #[test]
    fn a_message_of_an_import_has_a_limit_too() {
        let documents = vec![bytes::Bytes::new(); FITTING_RESULTS + 1];
        let request = v1::InsertDocumentsRequest { documents, ..Default::default() };
        let refused = check(&mut String::new(), &request, usize::MAX).expect_err("too many");
        assert!(refused.to_string().contains("the limit is 1000000"), "{refused}");
    }
}
